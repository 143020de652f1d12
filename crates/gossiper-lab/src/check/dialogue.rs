//! A dialogue with one plain process on the testbed's host, for cases and samples.

use std::collections::{BTreeMap, VecDeque};
use std::thread;
use std::time::{Duration, Instant};

use serde::de::IgnoredAny;

use super::stderr::Stderr;
use crate::lines::flaw;
use crate::testbed::os::ExitStatus;
use crate::testbed::{Error, Host, Output, Program};

/// The printed lines that are kept while the dialogue waits for something else, and their bytes.
/// Beyond that, the node has to wait. A correct node never gets there.
const LINES_KEPT_MAX: usize = 100_000;
const BYTES_KEPT_MAX: usize = 256 << 20;
/// How long a process may take to end after it has closed its stdout, and how long its children may
/// keep its pipes after it has ended.
pub(super) const EXIT_GRACE: Duration = Duration::from_millis(500);
/// A node that prints a backtrace gets this long, and is asked this often whether it still computes.
const BACKTRACE_TIME_MAX: Duration = Duration::from_secs(3);
const BACKTRACE_POLL: Duration = Duration::from_millis(20);
/// The host has a single node.
const NODE: usize = 0;

/// The next event on the node's stdout.
#[derive(Debug)]
pub(super) enum Printed {
    /// One line, without its line feed.
    Line(Vec<u8>),
    /// There was no line before the deadline.
    Nothing,
    /// The node has closed it, so it has ended or soon will.
    Closed,
    /// A line was too long.
    TooLong,
}

/// A running node. Bytes move only during calls. Dropping it kills the node and its process group.
#[derive(Debug)]
pub(super) struct Dialogue {
    host: Host,
    /// The number of lines sent.
    sent: u64,
    is_open: bool,
    printed: VecDeque<Printed>,
    printed_bytes: usize,
    stderr: Stderr,
}

impl Dialogue {
    /// Starts `command` with additional arguments.
    pub(super) fn start(command: &[String], args: &[String]) -> Result<Self, Error> {
        let mut host = Host::new(Program::new([command, args].concat()), 1, 0)?;
        host.keep_raw();
        host.start(NODE, None)?;
        let (printed, stderr) = Default::default();
        Ok(Self { host, sent: 0, is_open: true, printed, printed_bytes: 0, stderr })
    }

    /// Sends a line, and adds the line feed. If the node has ended, its missing output will show it.
    pub(super) fn send(&mut self, line: Vec<u8>) {
        self.send_verbatim(&with_id(line, self.sent));
    }

    /// Like [`Self::send`], without adding Maelstrom's `id`.
    pub(super) fn send_verbatim(&mut self, line: &[u8]) {
        self.sent += 1;
        self.host.write(NODE, line);
        self.host.flush();
    }

    /// Closes stdin after everything was written.
    pub(super) fn close(&mut self) {
        self.is_open = false;
        self.host.close_stdin(NODE);
        self.host.flush();
    }

    /// Whether stdin is still open on this side.
    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }

    /// The next line from stdout, or nothing before the deadline.
    pub(super) fn next_line(&mut self, deadline: Instant) -> Printed {
        self.run_until(deadline, |it| !it.printed.is_empty() || !it.host.has_stdout(NODE));
        let none = if self.host.has_stdout(NODE) { Printed::Nothing } else { Printed::Closed };
        let printed = self.printed.pop_front().unwrap_or(none);
        if let Printed::Line(line) = &printed {
            self.printed_bytes -= line.len();
        }
        printed
    }

    /// Lets the node run for this long. Its lines are kept for [`Self::next_line`].
    pub(super) fn sleep(&mut self, time: Duration) {
        let end = Instant::now() + time;
        self.run_until(end, |_| false);
        thread::sleep(end.saturating_duration_since(Instant::now()));
    }

    /// Whether it has printed a whole message, but no line break after it.
    pub(super) fn lacks_line_break(&self) -> bool {
        flaw::lacks_line_break(self.host.unfinished_line(NODE))
    }

    /// Waits for the process to end. Its lines are kept for [`Self::next_line`].
    pub(super) fn wait_for_exit(&mut self, deadline: Instant) -> Option<ExitStatus> {
        self.run_until(deadline, |it| it.host.exit_status(NODE).is_some());
        self.host.exit_status(NODE)
    }

    /// How the process has ended. Waits a moment for it, because this is called after an error.
    pub(super) fn ended(&mut self) -> Option<ExitStatus> {
        self.wait_for_exit(Instant::now());
        let grace = if self.host.has_stdout(NODE) { Duration::ZERO } else { EXIT_GRACE };
        self.wait_for_exit(Instant::now() + grace)
    }

    /// Whether a line of stderr contains `text`, now or before the deadline.
    pub(super) fn wait_for_stderr(&mut self, text: &str, deadline: Instant) -> bool {
        self.run_until(deadline, |it| it.stderr.has(text) || !it.host.is_up(NODE));
        self.stderr.has(text)
    }

    /// How long the process has waited for a CPU, as far as the system tells.
    pub(super) fn starved(&self) -> Duration {
        self.host.starved(NODE)
    }

    /// All that it has written to stderr until now.
    pub(super) fn stderr(&mut self) -> &Stderr {
        if self.host.exit_status(NODE).is_some() {
            self.run_until(Instant::now() + EXIT_GRACE, |it| !it.host.is_up(NODE));
        }
        self.host.drain_stderr(NODE);
        self.take_output();
        self.await_backtrace();
        self.stderr.on_ended(&self.host, NODE);
        &self.stderr
    }

    /// Rust prints a panic at once, but needs a tenth of a second of CPU time for its backtrace.
    fn await_backtrace(&mut self) {
        let deadline = Instant::now() + BACKTRACE_TIME_MAX;
        while self.stderr.traceback().is_some_and(|it| it.has_backtrace())
            && Instant::now() < deadline
        {
            let is_running = self.host.activity(NODE).is_some_and(|(_, is_running)| is_running);
            self.run_until(Instant::now() + BACKTRACE_POLL, |_| false);
            if !is_running {
                break;
            }
        }
    }

    /// Moves bytes until `is_done`, until the deadline, or until no more lines can be kept. Even after
    /// the deadline, it looks at the pipes once, because this thread may have been waiting for a CPU.
    fn run_until(&mut self, deadline: Instant, is_done: impl Fn(&Self) -> bool) {
        while !is_done(self)
            && self.printed.len() < LINES_KEPT_MAX
            && self.printed_bytes < BYTES_KEPT_MAX
        {
            let left = deadline.saturating_duration_since(Instant::now());
            if self.host.wait(self.host.now() + left).is_err() {
                // Without pipes, the dialogue is over, as if the node had closed its stdout.
                self.host.kill(NODE);
            }
            self.take_output();
            if left.is_zero() {
                break;
            }
        }
    }

    fn take_output(&mut self) {
        while let Some((_, output)) = self.host.take() {
            match output {
                Output::Line(line) => {
                    self.printed_bytes += line.len();
                    self.printed.push_back(Printed::Line(line.to_vec()));
                }
                Output::TooLong(_) => self.printed.push_back(Printed::TooLong),
                Output::Stderr(line) => self.stderr.push(line),
                Output::Unfinished | Output::Clogged(_) | Output::Ended(_) => {}
            }
        }
    }
}

/// Adds Maelstrom's `id` to a message that has none, because some programs can't parse a message
/// without it. Other lines stay as they are.
fn with_id(line: Vec<u8>, id: u64) -> Vec<u8> {
    let fields = serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(&line).unwrap_or_default();
    let has = |key| fields.contains_key(key);
    if has("id") || !["src", "dest", "body"].into_iter().all(has) {
        return line;
    }
    let rest = line.trim_ascii_start().strip_prefix(b"{").unwrap_or_default();
    // A line without spaces stays one, so that it equals that of `gossiper test`.
    let space = if rest.starts_with(br#""src":""#) { "" } else { " " };
    [format!(r#"{{"id":{space}{id},{space}"#).as_bytes(), rest].concat()
}
