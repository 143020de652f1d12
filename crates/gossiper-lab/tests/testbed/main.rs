//! The host, with real Python processes under each clock.
//!
//! `GOSSIPER_PYTHONS` names the interpreters, separated as in `PATH`. The default is the system's.

mod bootstrap;
mod escapes;
mod forecasts;
mod host;

use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{env, fs, process};

use gossiper_core::Instant;
use gossiper_lab::testbed::{Clock, Error, Host, Output, Program, os};

/// Every script begins with these two lines. The second one undoes `PYTHONUNBUFFERED`.
const PRELUDE: &str = "import os, queue, random, select, sys, threading, time
sys.stdout.reconfigure(write_through=False); say = lambda *words: print(*words, flush=True)
";

/// A Python file in a folder of its own.
struct Script(PathBuf);

impl Script {
    fn new(source: &str) -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let name =
            format!("gossiper testbed {} {}", process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let folder = env::temp_dir().join(name);
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("node.py"), format!("{PRELUDE}{source}\n")).unwrap();
        Self(folder)
    }

    /// The script under each interpreter.
    fn programs(&self, clock: Clock) -> Vec<Program> {
        let pythons = env::var("GOSSIPER_PYTHONS").unwrap_or(os::PYTHON_NAMES[0].into());
        let program = |python| {
            let command = [python, "node.py", "an argument"].map(String::from).into();
            Program::in_folder(command, self.0.clone()).with_clock(clock).unwrap()
        };
        pythons.split(if cfg!(windows) { ';' } else { ':' }).map(program).collect()
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Output with its time.
type Trace = Vec<(Instant, String)>;

fn shown(output: Output) -> String {
    match output {
        Output::Line(line) => String::from_utf8_lossy(&line).into_owned(),
        Output::Stderr(line) => format!("stderr: {line}"),
        Output::Ended(status) => status,
        other => format!("{other:?}"),
    }
}

/// Lets time pass.
fn pass(host: &mut Host, time: Duration) -> Result<Trace, Error> {
    let (end, mut trace) = (host.now() + time, Trace::new());
    while host.now() < end {
        host.wait(end)?;
        while let Some((_, output)) = host.take() {
            trace.push((host.now(), shown(output)));
        }
    }
    Ok(trace)
}

/// Plays one node for 100 virtual seconds. It gets `a` after 10 s, `b` after 20 s, and the end of
/// its stdin after 30 s.
fn play(program: Program, seed: u64) -> Result<Trace, Error> {
    let mut host = Host::new(program, 1, seed)?;
    host.start(0, None)?;
    let mut trace = pass(&mut host, Duration::from_secs(10))?;
    for line in [b"a", b"b"] {
        host.write(0, line);
        trace.extend(pass(&mut host, Duration::from_secs(10))?);
    }
    host.close_stdin(0);
    trace.extend(pass(&mut host, Duration::from_secs(70))?);
    Ok(trace)
}

/// Each output after its time in whole seconds: "10 a, 30 exit code 0".
fn summary(trace: &Trace) -> String {
    let lines =
        trace.iter().map(|(at, text)| format!("{} {text}", (*at - Instant::START).as_secs()));
    lines.collect::<Vec<_>>().join(", ")
}
