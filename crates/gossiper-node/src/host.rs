//! A node on stdin and stdout with a real clock.
//!
//! One thread reads stdin, and another one writes stdout. Between them, the main loop waits for
//! input or the next wake-up, and passes it to the session.

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use gossiper_maelstrom::{Instant, Session, Settings};
use log::{error, info, warn};

use crate::reader::{self, Chunk};
use crate::writer::Writer;
use crate::{CRASHED, NodeArgs, logger};

/// While there is more input, answers are collected up to this size.
const GATHER_BYTES: usize = 256 * 1024;

/// How long the loop waits if nothing is planned.
const IDLE: Duration = Duration::from_secs(3_600);

/// Runs a node until stdin ends. Call this once per process, because it installs the logger.
pub fn run(args: &NodeArgs) -> ExitCode {
    let logger = logger::start(args.log_level());
    let code = match args.settings() {
        Ok(settings) => serve(settings),
        Err(why) => {
            error!("cannot draw a random seed: {why}; give one with --seed");
            CRASHED.into()
        }
    };
    logger.finish();
    code
}

fn serve(settings: Settings) -> ExitCode {
    if io::stdin().is_terminal() {
        info!("type a JSON message, or Ctrl-D to end; --help has examples");
    }
    let clock = Clock::start();
    let mut session = Session::new(settings);
    let mut writer = Writer::start(io::stdout());
    let input = reader::start(io::stdin());
    let served = run_loop(&mut session, &clock, &input, &mut writer);
    match served.and_then(|()| writer.finish()) {
        Ok(()) => {
            let lines = session.line_counts();
            info!("stdin has ended after {} lines, {} of them skipped", lines.read, lines.rejected);
            if let Some(losses) = session.losses() {
                warn!("in all: {losses}");
            }
            ExitCode::SUCCESS
        }
        Err(why) => {
            error!("cannot write to stdout: {why}; the node ends");
            CRASHED.into()
        }
    }
}

/// Runs until stdin ends or stdout can't be written.
fn run_loop(
    session: &mut Session,
    clock: &Clock,
    input: &Receiver<Chunk>,
    writer: &mut Writer,
) -> io::Result<()> {
    let mut out = Vec::new();
    loop {
        let due = session.next_wakeup();
        let wait = due.map_or(IDLE, |due| due - clock.now());
        match input.recv_timeout(wait) {
            Ok(Chunk::Lines(lines)) => {
                on_lines(session, clock.now(), &lines, &mut out, writer)?;
            }
            Ok(Chunk::Oversized) => session.on_oversized_line(),
            Ok(Chunk::Failed(why)) => warn!("cannot read stdin: {why}; taken as its end"),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return end(session, clock, writer),
        }
        // Timers must work even if input never stops.
        let now = clock.now();
        if session.next_wakeup().is_some_and(|due| due <= now) {
            session.on_wakeup(now, &mut out);
        }
        writer.write(&mut out)?;
    }
}

/// Sends what the node still holds back. No more timers run.
fn end(session: &mut Session, clock: &Clock, writer: &mut Writer) -> io::Result<()> {
    let mut out = Vec::new();
    loop {
        let is_more = session.flush(clock.now(), &mut out);
        writer.write(&mut out)?;
        if !is_more {
            return Ok(());
        }
    }
}

fn on_lines(
    session: &mut Session,
    now: Instant,
    lines: &[u8],
    out: &mut Vec<u8>,
    writer: &mut Writer,
) -> io::Result<()> {
    let mut start = 0;
    for end in memchr::memchr_iter(b'\n', lines).chain([lines.len()]) {
        // After whole lines, the last piece is empty. At the end of stdin, it may be a line without
        // its line feed.
        if end > start || end < lines.len() {
            session.on_line(now, &lines[start..end], out);
        }
        start = end + 1;
        if out.len() >= GATHER_BYTES {
            writer.write(out)?;
        }
    }
    Ok(())
}

/// The time since the start of the process.
struct Clock(std::time::Instant);

impl Clock {
    fn start() -> Self {
        Self(std::time::Instant::now())
    }

    fn now(&self) -> Instant {
        Instant::START + self.0.elapsed()
    }
}
