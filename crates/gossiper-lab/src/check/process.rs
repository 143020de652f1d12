//! A child process with its lines on channels.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::ops::Range;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{
    Receiver, RecvTimeoutError, Sender, SyncSender, TryRecvError, channel, sync_channel,
};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use memchr::memrchr;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::de::IgnoredAny;

use crate::lines::{self, flaw};
use crate::process::{Guard, check_script};
use crate::traceback::{Detector, Traceback};

/// Printed lines that wait in the queue, before the node has to wait. A correct node never gets
/// there.
const LINES_QUEUED_MAX: usize = 4096;
/// The same limit in bytes, for a node that prints huge lines.
const BYTES_QUEUED_MAX: usize = 16 << 20;
/// Printed lines that are kept while waiting for something else.
const LINES_KEPT_MAX: usize = 100_000;
/// After this time without input, a node gets a line from its reserve.
const INPUT_PAUSE: Duration = Duration::from_millis(7);
/// Longest line from a node: four times the protocol's 16 MiB.
const LINE_BYTES_MAX: u64 = 64 << 20;
/// An unfinished line is kept up to this length, which is enough for most answers.
const UNFINISHED_BYTES_MAX: usize = 4096;
/// Lines of stderr that `expect_stderr` can search.
const STDERR_LINES_MAX: usize = 1000;
/// Bytes kept of one line of stderr.
const STDERR_LINE_BYTES_MAX: usize = 4096;
/// How often to check whether the process has ended. There is no portable way to be notified.
const EXIT_POLL: Duration = Duration::from_millis(2);
/// How long the pipes of an ended process may stay open, because its children may still have them.
pub(super) const PIPES_GRACE: Duration = Duration::from_millis(500);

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

/// A child process. Dropping it kills the process and everything that it has started.
#[derive(Debug)]
pub(super) struct Process {
    child: Child,
    guard: Guard,
    /// Lines for stdin; `None` once it is closed.
    input: Option<Sender<Input>>,
    /// The number of lines sent.
    sent: u64,
    lines: Receiver<Printed>,
    /// The bytes of those lines.
    queued: Arc<AtomicUsize>,
    /// Lines that came while waiting for the exit.
    kept: VecDeque<Printed>,
    is_closed: bool,
    /// The bytes that the process has printed since its last line break.
    unfinished: Arc<Mutex<Vec<u8>>>,
    stderr: Arc<Stderr>,
}

/// A stdout that keeps what was read since the last line break.
struct Stdout {
    pipe: ChildStdout,
    unfinished: Arc<Mutex<Vec<u8>>>,
}

impl Read for Stdout {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.pipe.read(buffer)?;
        let mut unfinished = self.unfinished.lock().unwrap_or_else(PoisonError::into_inner);
        let mut rest = &buffer[..bytes];
        if let Some(end) = memrchr(b'\n', rest) {
            unfinished.clear();
            rest = &rest[end + 1..];
        }
        let room = UNFINISHED_BYTES_MAX - unfinished.len();
        unfinished.extend_from_slice(&rest[..rest.len().min(room)]);
        Ok(bytes)
    }
}

#[derive(Debug, Default)]
struct Stderr {
    state: Mutex<StderrState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct StderrState {
    lines: VecDeque<String>,
    /// The number of all lines, with those that are no longer kept.
    count: u64,
    /// For each [`wording`], the lines from its first use to its last.
    wordings: BTreeMap<String, Range<u64>>,
    tracebacks: Detector,
    is_closed: bool,
}

impl Process {
    /// Starts `command` with additional arguments. Each event on its stdout unparks the calling thread,
    /// so that one thread can wait for several processes.
    pub(super) fn start(command: &[String], args: &[String]) -> io::Result<Process> {
        let (program, own_args) = command
            .split_first()
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "no program is named"))?;
        check_script(program)?;
        let mut guard = Guard::start()?;
        let mut child = Command::new(program)
            .args(own_args)
            .args(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()?;
        guard.watch(child.id());
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(stdin), Some(stdout), Some(stderr)) = pipes else {
            unreachable!("all three were asked for");
        };
        let (input, queue) = channel();
        let (printed, lines) = sync_channel(LINES_QUEUED_MAX);
        let log = Arc::new(Stderr::default());
        // The threads end when the pipes close or the channels do.
        thread::spawn(move || write_lines(stdin, &queue));
        let unfinished = Arc::<Mutex<Vec<u8>>>::default();
        let stdout = Stdout { pipe: stdout, unfinished: Arc::clone(&unfinished) };
        let queued = Arc::default();
        let (owner, counter) = (thread::current(), Arc::downgrade(&queued));
        thread::spawn(move || {
            read_lines(stdout, printed, &counter, &owner);
            owner.unpark();
        });
        thread::spawn({
            let log = Arc::clone(&log);
            move || log.read(stderr)
        });
        Ok(Process {
            child,
            guard,
            input: Some(input),
            sent: 0,
            lines,
            queued,
            kept: VecDeque::new(),
            is_closed: false,
            unfinished,
            stderr: log,
        })
    }

    /// Sends a line, and adds the line feed. If the node has ended, its missing output will show
    /// it.
    pub(super) fn send(&mut self, line: Vec<u8>) {
        self.send_verbatim(with_id(line, self.sent));
    }

    /// Like [`Process::send`], without adding Maelstrom's `id`.
    pub(super) fn send_verbatim(&mut self, mut line: Vec<u8>) {
        self.sent += 1;
        line.push(b'\n');
        if let Some(input) = &self.input {
            let _ = input.send(Input::Line(line));
        }
    }

    /// Sends a message with this JSON body.
    pub(super) fn send_message(&mut self, src: &str, dest: &str, body: &str) {
        let line = [&lines::delivered(self.sent, src, dest, body.as_bytes()), &b"\n"[..]].concat();
        self.sent += 1;
        if let Some(input) = &self.input {
            let _ = input.send(Input::Line(line));
        }
    }

    /// Keeps messages with these bodies in reserve, in place of the earlier reserve. The node gets
    /// one whenever its input has paused, even if the calling thread is waiting for a CPU.
    pub(super) fn reserve(&mut self, src: &str, dest: &str, bodies: &[String]) {
        let lines = bodies.iter().map(|body| {
            self.sent += 1;
            [&lines::delivered(self.sent - 1, src, dest, body.as_bytes()), &b"\n"[..]].concat()
        });
        let reserve = Input::Reserve(lines.collect());
        if let Some(input) = &self.input {
            let _ = input.send(reserve);
        }
    }

    /// Closes stdin after everything was written.
    pub(super) fn close(&mut self) {
        self.input = None;
    }

    /// Whether stdin is still open on this side.
    pub(super) fn is_open(&self) -> bool {
        self.input.is_some()
    }

    /// The next line from stdout, or nothing before the deadline.
    pub(super) fn next_line(&mut self, deadline: Instant) -> Printed {
        if let Some(kept) = self.kept.pop_front() {
            return kept;
        }
        self.receive(deadline)
    }

    /// The next line from stdout, if it is there already.
    pub(super) fn ready_line(&mut self) -> Printed {
        match self.lines.try_recv() {
            Ok(printed) => self.dequeued(printed),
            Err(TryRecvError::Empty) => Printed::Nothing,
            Err(TryRecvError::Disconnected) => self.receive(Instant::now()),
        }
    }

    /// Whether it has printed a whole message, but no line break after it.
    pub(super) fn lacks_line_break(&self) -> bool {
        let unfinished = self.unfinished.lock().unwrap_or_else(PoisonError::into_inner);
        flaw::lacks_line_break(&unfinished)
    }

    fn dequeued(&self, printed: Printed) -> Printed {
        if let Printed::Line(line) = &printed {
            self.queued.fetch_sub(line.len(), Ordering::Relaxed);
        }
        printed
    }

    fn receive(&mut self, deadline: Instant) -> Printed {
        if self.is_closed {
            return Printed::Closed;
        }
        let left = deadline.saturating_duration_since(Instant::now());
        match self.lines.recv_timeout(left) {
            Ok(printed) => self.dequeued(printed),
            Err(RecvTimeoutError::Timeout) => Printed::Nothing,
            Err(RecvTimeoutError::Disconnected) => {
                self.is_closed = true;
                Printed::Closed
            }
        }
    }

    /// Waits for the process to end. Lines that it prints meanwhile are kept for
    /// [`Process::next_line`].
    pub(super) fn wait_for_exit(&mut self, deadline: Instant) -> Option<ExitStatus> {
        loop {
            // Keeps reading lines, because a node blocks if its output isn't read.
            match self.receive((Instant::now() + EXIT_POLL).min(deadline)) {
                Printed::Nothing => {}
                Printed::Closed => thread::sleep(EXIT_POLL),
                printed if self.kept.len() < LINES_KEPT_MAX => self.kept.push_back(printed),
                _ => return None,
            }
            if let Ok(Some(status)) = self.child.try_wait() {
                return Some(status);
            }
            if Instant::now() >= deadline {
                return None;
            }
        }
    }

    /// The remaining lines of a process that has ended.
    pub(super) fn rest(&mut self) -> Vec<Vec<u8>> {
        let deadline = Instant::now() + PIPES_GRACE;
        let mut lines = Vec::new();
        while lines.len() < LINES_KEPT_MAX {
            match self.next_line(deadline) {
                Printed::Line(line) => lines.push(line),
                Printed::Nothing | Printed::Closed | Printed::TooLong => break,
            }
        }
        lines
    }

    /// How the process has ended. Waits a moment for it, because this is called after an error.
    pub(super) fn ended(&mut self) -> Option<ExitStatus> {
        let grace = if self.is_closed { PIPES_GRACE } else { Duration::ZERO };
        self.wait_for_exit(Instant::now() + grace)
    }

    /// Whether a line of stderr contains `text`, now or before the deadline.
    pub(super) fn wait_for_stderr(&self, text: &str, deadline: Instant) -> bool {
        let mut state = self.stderr.lock();
        loop {
            if state.lines.iter().any(|line| line.contains(text)) {
                return true;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if state.is_closed || left.is_zero() {
                return false;
            }
            state = self.stderr.wait(state, left);
        }
    }

    /// How long the process has waited for a CPU, by the thread that has waited longest. Only Linux tells.
    pub(super) fn starved(&self) -> Duration {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.child.id()));
        let waits = threads.into_iter().flatten().filter_map(|thread| {
            let figures = std::fs::read_to_string(thread.ok()?.path().join("schedstat")).ok()?;
            figures.split(' ').nth(1)?.parse().ok()
        });
        Duration::from_nanos(waits.max().unwrap_or(0))
    }

    /// The bytes of memory that it occupies. Only Linux tells.
    pub(super) fn memory(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()));
        let kibibytes = |line: &str| {
            line.strip_prefix("VmRSS:")?.split_whitespace().next()?.parse::<u64>().ok()
        };
        status.unwrap_or_default().lines().find_map(kibibytes).unwrap_or(0) << 10
    }

    /// How many lines it has written to stderr.
    pub(super) fn stderr_lines(&self) -> u64 {
        self.stderr.lock().count
    }

    /// For each [`wording`] on its stderr, the lines from the first use to the last.
    pub(super) fn stderr_wordings(&self) -> Vec<Range<u64>> {
        self.stderr.lock().wordings.values().cloned().collect()
    }

    /// The first traceback or panic on its stderr.
    pub(super) fn traceback(&self) -> Option<Traceback> {
        self.stderr.lock().tracebacks.first().cloned()
    }

    /// The last `count` lines of stderr.
    pub(super) fn stderr_tail(&mut self, count: usize) -> Vec<String> {
        let deadline = Instant::now() + PIPES_GRACE;
        let has_ended = matches!(self.child.try_wait(), Ok(Some(_)));
        let mut state = self.stderr.lock();
        while has_ended && !state.is_closed && Instant::now() < deadline {
            state = self.stderr.wait(state, deadline - Instant::now());
        }
        let skipped = state.lines.len().saturating_sub(count);
        state.lines.iter().skip(skipped).cloned().collect()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.input = None;
        // An error means that the group is empty.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.kill();
        let _ = self.child.wait();
        self.guard.forget(self.child.id());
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

/// A line of a log without its numbers, except 0: "n2 took 15 ms" becomes "n# took # ms".
fn wording(line: &str) -> String {
    let runs = line.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit());
    let runs = runs.flat_map(|run| if run[0].is_ascii_digit() && run != b"0" { b"#" } else { run });
    String::from_utf8_lossy(&runs.copied().collect::<Vec<u8>>()).into_owned()
}

/// A job for the thread that writes to stdin.
#[derive(Debug)]
enum Input {
    Line(Vec<u8>),
    Reserve(VecDeque<Vec<u8>>),
}

fn write_lines(mut stdin: ChildStdin, queue: &Receiver<Input>) {
    let mut reserve = VecDeque::new();
    loop {
        let patience = if reserve.is_empty() { Duration::MAX } else { INPUT_PAUSE };
        let line = match queue.recv_timeout(patience) {
            Ok(Input::Line(line)) => line,
            Ok(Input::Reserve(lines)) => {
                reserve = lines;
                continue;
            }
            Err(RecvTimeoutError::Timeout) => reserve.pop_front().unwrap_or_default(),
            Err(RecvTimeoutError::Disconnected) => return,
        };
        if stdin.write_all(&line).and_then(|()| stdin.flush()).is_err() {
            return;
        }
    }
}

fn read_lines(
    stdout: impl Read,
    printed: SyncSender<Printed>,
    queued: &Weak<AtomicUsize>,
    owner: &Thread,
) {
    let mut stdout = BufReader::new(stdout);
    loop {
        let mut line = Vec::new();
        match stdout.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line) {
            Ok(0) | Err(_) => return,
            Ok(_) => {}
        }
        let is_whole = line.pop_if(|last| *last == b'\n').is_some();
        let is_too_long = !is_whole && line.len() as u64 == LINE_BYTES_MAX;
        while queued.upgrade().is_some_and(|it| it.load(Ordering::Relaxed) > BYTES_QUEUED_MAX) {
            thread::sleep(EXIT_POLL);
        }
        queued.upgrade().map(|it| it.fetch_add(line.len(), Ordering::Relaxed));
        let sent = printed.send(if is_too_long { Printed::TooLong } else { Printed::Line(line) });
        owner.unpark();
        if sent.is_err() || is_too_long {
            return;
        }
    }
}

impl Stderr {
    fn lock(&self) -> MutexGuard<'_, StderrState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait<'a>(
        &self,
        state: MutexGuard<'a, StderrState>,
        timeout: Duration,
    ) -> MutexGuard<'a, StderrState> {
        self.changed.wait_timeout(state, timeout).unwrap_or_else(PoisonError::into_inner).0
    }

    /// Reads stderr until its end, so that a node that logs a lot isn't blocked.
    fn read(&self, stderr: impl Read) {
        let mut stderr = BufReader::new(stderr);
        let mut line = Vec::new();
        loop {
            line.clear();
            let read = stderr.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line);
            if !matches!(read, Ok(1..)) {
                break;
            }
            line.truncate(STDERR_LINE_BYTES_MAX);
            let text = String::from_utf8_lossy(&line).trim_end().to_owned();
            let mut state = self.lock();
            // Once there are too many wordings, all further lines share one.
            let is_full = state.wordings.len() >= STDERR_LINES_MAX;
            let (wording, number) =
                (if is_full { "\n".into() } else { wording(&text) }, state.count);
            state.wordings.entry(wording).or_insert(number..number).end = number + 1;
            state.count += 1;
            state.tracebacks.push(&text);
            if state.lines.len() == STDERR_LINES_MAX {
                state.lines.pop_front();
            }
            state.lines.push_back(text);
            self.changed.notify_all();
        }
        self.lock().is_closed = true;
        self.changed.notify_all();
    }
}
