//! A node program, and the clock that it runs by.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, SystemTime};
use std::{env, io};

use serde::{Deserialize, Serialize};

use super::launcher::{self, Launcher};
use super::observations::SpanId;
use super::{Error, Escape, Host, Output, os, script};
use crate::lines;
use crate::topology::Topology;

/// In a rehearsal, a node has this long after each request. Its timers get six seconds in all.
const REHEARSAL_PAUSE: Duration = Duration::from_secs(1);

/// The clock of a host and its nodes.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Clock {
    /// The nodes are plain processes.
    #[default]
    Real,
    /// Time jumps to the next event once all nodes wait. The same seed gives the same run.
    Virtual,
    /// The nodes' time is virtual, but keeps pace with real time unless it is frozen.
    Paced,
}

impl Clock {
    /// `real` or `virtual`, for results.
    pub fn name(self) -> &'static str {
        if self == Self::Real { "real" } else { "virtual" }
    }
}

/// A node program. Its clones share their fork servers, so make one program for all runs.
#[derive(Clone, Debug)]
pub struct Program {
    command: Vec<String>,
    folder: Option<PathBuf>,
    clock: Clock,
    /// `None` exactly if the clock is real.
    launcher: Option<Launcher>,
    may_supervise: bool,
    may_fork: bool,
    pub(super) may_run_ahead: bool,
    pub(crate) has_races: bool,
    pub(crate) is_observed: bool,
    /// The spans in which an observed node also reports the values that its statements read.
    pub(crate) focus: Vec<Range<SpanId>>,
    /// The busy loop because of which the program runs in real time.
    pub(crate) busy_loop: Option<Escape>,
    /// When this value was made. A source file that is newer doesn't match the running nodes.
    pub(crate) created: SystemTime,
}

impl Program {
    /// A program with its arguments, in real time and in the current folder.
    pub fn new(command: Vec<String>) -> Self {
        let clock = Clock::Real;
        Self {
            command,
            folder: None,
            clock,
            launcher: None,
            may_supervise: false,
            may_fork: true,
            may_run_ahead: true,
            has_races: false,
            is_observed: false,
            focus: Vec::new(),
            busy_loop: None,
            created: SystemTime::now(),
        }
    }

    /// A program in real time whose nodes run in this folder.
    pub fn in_folder(command: Vec<String>, folder: PathBuf) -> Self {
        Self { folder: Some(folder), ..Self::new(command) }
    }

    /// The same program under another clock. No process is started.
    ///
    /// # Errors
    ///
    /// If the clock isn't real, and the command doesn't start a Python file.
    pub fn with_clock(&self, clock: Clock) -> Result<Self, Escape> {
        let may_supervise = self.may_supervise && !self.has_races;
        let launcher = (clock != Clock::Real)
            .then(|| Launcher::of(&self.command, self.folder(), may_supervise));
        let launcher = launcher.transpose().map_err(|why| match why == Escape::foreign() {
            true if self.has_races => Escape::new("isn't a Python file, which --races needs"),
            true if clock == Clock::Paced => {
                Escape::new("isn't a Python file, which `play` needs for virtual time")
            }
            _ => why,
        })?;
        Ok(Self { clock, launcher, ..self.clone() })
    }

    /// Sets whether [`Self::with_clock`] also accepts other languages, where the system has a supervisor.
    /// This is internal, because the running program must have the command [`SUPERVISE`](super::SUPERVISE).
    #[must_use]
    pub fn with_supervisor(self, may_supervise: bool) -> Self {
        Self { may_supervise, ..self }
    }

    /// Whether the nodes run under the supervisor, which doesn't observe their lines.
    pub(crate) fn is_supervised(&self) -> bool {
        matches!(self.launcher, Some(Launcher::Supervisor))
    }

    /// Sets whether threads also switch at writes and flushes, by the seed. Real time ignores it.
    #[must_use]
    pub fn with_races(self, has_races: bool) -> Self {
        Self { has_races, ..self }
    }

    /// The same program, whose nodes report the lines that they run. Real time ignores it.
    pub(crate) fn observed(&self) -> Self {
        Self { is_observed: true, ..self.clone() }
    }

    /// Whether the nodes can report the lines that they run. Only Python in virtual time can.
    pub(crate) fn is_observable(&self) -> bool {
        matches!(self.launcher, Some(Launcher::Python(_)))
    }

    /// The same observed program, whose nodes also report their values in these spans.
    pub(crate) fn focused(self, focus: impl IntoIterator<Item = Range<SpanId>>) -> Self {
        Self { focus: focus.into_iter().collect(), ..self }
    }

    /// Gives each node an interpreter of its own, as on systems that can't fork.
    #[must_use]
    pub fn without_forks(self) -> Self {
        Self { may_fork: false, ..self }
    }

    /// Ignores every [`Forecast`](super::Forecast), which makes a run slower, and shows that it stays the same.
    #[must_use]
    pub fn without_forecasts(self) -> Self {
        Self { may_run_ahead: false, ..self }
    }

    /// The program and its arguments.
    pub fn command(&self) -> &[String] {
        &self.command
    }

    /// The clock.
    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// Whether the nodes can be paused.
    ///
    /// # Errors
    ///
    /// In real time, on a system that can't stop a process. The text names the fault and the reason.
    pub fn allow_pauses(&self) -> Result<(), String> {
        match os::PAUSE_REFUSAL.filter(|_| self.clock == Clock::Real) {
            Some(why) => Err(format!(
                "the fault `pause` is impossible in real time, because {why}. A Python node can be \
                 paused in virtual time, with --virtual"
            )),
            None => Ok(()),
        }
    }

    /// The same program in virtual time, after a rehearsal: one node gets a few requests, twice, in
    /// separate processes. That finds most escapes before a run, and those that only show as
    /// different output.
    ///
    /// # Errors
    ///
    /// If the program can't run in virtual time, or can't be started.
    pub fn rehearsed(&self) -> Result<Self, Error> {
        let program = self.with_clock(Clock::Virtual);
        if program.as_ref().map_or(true, Self::is_supervised) {
            // That a file is missing, or can't be started, is a more useful error than an escape.
            Host::new(self.clone(), 1, 0)?.start(0, None)?;
        }
        let program = program?;
        let mut spawned = None;
        let forked = thread::scope(|scope| {
            os::spawn(scope, || spawned = Some(rehearse(program.clone().without_forks())));
            rehearse(program.clone())
        });
        if Some(forked?) != spawned.transpose()? {
            return Err(Escape::differs().into());
        }
        Ok(program)
    }

    fn folder(&self) -> &Path {
        self.folder.as_deref().unwrap_or(Path::new("."))
    }

    pub(super) fn start(&self) -> io::Result<os::Started> {
        if let Some(Launcher::Python(python)) = &self.launcher {
            return python.start(self.folder(), self.may_fork, self.is_observed);
        }
        let unnamed = || io::Error::new(io::ErrorKind::InvalidInput, "no program is named");
        let (program, args) = self.command.split_first().ok_or_else(unnamed)?;
        script::refuse_flawed(program)?;
        let mut command = if self.is_supervised() {
            launcher::supervised(program)?
        } else {
            Command::new(program)
        };
        command.args(args);
        self.ask_for_backtraces(&mut command);
        if let Some(folder) = &self.folder {
            command.current_dir(folder);
        }
        os::Child::spawn(command)
    }

    /// Without a backtrace, a panic in one of Rust's libraries names no line of the program.
    fn ask_for_backtraces(&self, command: &mut Command) {
        if env::var_os("RUST_BACKTRACE").is_some_and(|style| style != "0") {
            return;
        }
        command.env("RUST_BACKTRACE", "1");
        // A sound node may log an error. With its backtrace, that takes a tenth of a second of real time.
        if self.clock == Clock::Real && env::var_os("RUST_LIB_BACKTRACE").is_none() {
            command.env("RUST_LIB_BACKTRACE", "0");
        }
    }
}

/// A command as the user has typed it. A source that must be compiled starts through the hidden command
/// `run` of this process's program, and this function leaves those two words out.
pub fn as_typed(command: &[String]) -> &[String] {
    let is_own = |program: &str| env::current_exe().is_ok_and(|own| own == Path::new(program));
    match command {
        [program, run, _, ..] if run == "run" && is_own(program) => &command[2..],
        _ => command,
    }
}

/// A hash of the lines that one node prints, and of their times.
fn rehearse(program: Program) -> Result<u64, Error> {
    let names: Vec<String> = (1..=9).map(|number| format!("n{number}")).collect();
    let requests = [
        ("init", &*lines::init_fields(&names, 0)),
        ("read", ""),
        ("broadcast", r#""message":0"#),
        // A node for a task without a topology may end here.
        ("topology", &*lines::topology_fields(&names, Topology::Tree4)),
        ("broadcast", r#""message":1"#),
        ("read", ""),
    ];
    let (mut host, mut hash) = (Host::new(program, 1, 0)?, DefaultHasher::new());
    host.start(0, None)?;
    for (id, (kind, fields)) in (1..).zip(requests) {
        let (line, body) = lines::request("c1", "n1", kind, fields, id);
        host.write(0, &lines::delivered(id, "c1", "n1", &line[body]));
        let end = host.now() + REHEARSAL_PAUSE;
        while host.now() < end {
            host.wait(end)?;
            while let Some((_, output)) = host.take() {
                if let Output::Line(line) = output {
                    (host.now(), line).hash(&mut hash);
                }
            }
        }
    }
    Ok(hash.finish())
}
