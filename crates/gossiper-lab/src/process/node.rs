//! A child process and its three pipes. No operation blocks.

use std::io::{self, Read, Write};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use gossiper_core::Instant;
use gossiper_wire::LINE_BYTES_MAX;
use memchr::memchr;
use mio::unix::pipe::{Receiver, Sender};
use mio::{Interest, Registry, Token};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use super::log::Log;
use super::script::check_script;

/// Bytes that are read at a time; as many as a pipe holds on Linux.
pub(super) const READ_BYTES_MAX: usize = 64 << 10;
/// Bytes that may wait for a node that doesn't read its stdin.
const WAITING_BYTES_MAX: usize = 256 << 20;
/// How long a node may run after closing its stdout.
const CLOSED_GRACE: Duration = Duration::from_secs(1);

/// A pipe of a node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Pipe {
    Stdin,
    Stdout,
    Stderr,
}

impl Pipe {
    fn token(self, place: usize) -> Token {
        Token(place * 3 + self as usize)
    }

    /// The node and the pipe of a token.
    pub(super) fn of(token: Token) -> (usize, Self) {
        let pipe = match token.0 % 3 {
            0 => Self::Stdin,
            1 => Self::Stdout,
            _ => Self::Stderr,
        };
        (token.0 / 3, pipe)
    }
}

/// The result of reading a pipe.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Printed {
    /// There was something, and there may be more.
    Some,
    /// There is nothing now.
    Nothing,
    /// The pipe is closed.
    End,
}

/// A running node. Dropping it kills its process group.
#[derive(Debug)]
pub(super) struct Node {
    child: Child,
    pid: Pid,
    stdin: Option<Sender>,
    stdout: Receiver,
    stderr: Receiver,
    /// Bytes for stdin, and how many of them were written.
    waiting: Vec<u8>,
    written: usize,
    /// An incomplete line.
    line: Vec<u8>,
    /// Whether the incomplete line is too long, and skipped.
    is_skipping: bool,
    log: Log,
    /// The due times of messages since the last flush.
    pub(super) due: Vec<Instant>,
    /// When stdout was closed.
    pub(super) closed: Option<Instant>,
}

impl Node {
    /// Starts a node in its own process group, and registers its pipes.
    pub(super) fn start(
        command: &[String],
        place: usize,
        log: &Path,
        registry: &Registry,
    ) -> io::Result<Self> {
        check_script(&command[0])?;
        let log = Log::open(log)?;
        let mut child = Command::new(&command[0])
            .args(&command[1..])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()?;
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(stdin), Some(stdout), Some(stderr)) = pipes else {
            unreachable!("all three were asked for");
        };
        let mut node = Self {
            pid: Pid::from_child(&child),
            child,
            stdin: Some(Sender::from(stdin)),
            stdout: Receiver::from(stdout),
            stderr: Receiver::from(stderr),
            waiting: Vec::new(),
            written: 0,
            line: Vec::new(),
            is_skipping: false,
            log,
            due: Vec::new(),
            closed: None,
        };
        node.stdout.set_nonblocking(true)?;
        node.stderr.set_nonblocking(true)?;
        registry.register(&mut node.stdout, Pipe::Stdout.token(place), Interest::READABLE)?;
        registry.register(&mut node.stderr, Pipe::Stderr.token(place), Interest::READABLE)?;
        if let Some(stdin) = &mut node.stdin {
            stdin.set_nonblocking(true)?;
            registry.register(stdin, Pipe::Stdin.token(place), Interest::WRITABLE)?;
        }
        Ok(node)
    }

    /// The number of the process, which is also that of its group.
    pub(super) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Queues a line.
    pub(super) fn write(&mut self, line: &[u8]) {
        if self.stdin.is_some() {
            self.waiting.extend_from_slice(line);
            self.waiting.push(b'\n');
        }
    }

    /// Writes as much as the node reads. The error, which follows the node's name, says that too
    /// much is waiting.
    pub(super) fn flush(&mut self) -> Result<(), String> {
        while let Some(stdin) = &mut self.stdin
            && self.written < self.waiting.len()
        {
            match stdin.write(&self.waiting[self.written..]) {
                Ok(bytes) => self.written += bytes,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // The node has closed its stdin or ended. Its exit status will show it.
                Err(_) => self.stdin = None,
            }
        }
        let left = self.waiting.len() - self.written;
        if left == 0 || self.stdin.is_none() {
            self.waiting.clear();
            self.written = 0;
        } else if self.written > self.waiting.len() / 2 {
            self.waiting.drain(..self.written);
            self.written = 0;
        }
        if left > WAITING_BYTES_MAX {
            let mib = WAITING_BYTES_MAX >> 20;
            return Err(format!("does not read its stdin: more than {mib} MiB wait for it."));
        }
        Ok(())
    }

    /// Reads once, and passes on complete lines.
    pub(super) fn read_stdout(
        &mut self,
        buffer: &mut [u8],
        mut on_line: impl FnMut(&[u8]),
    ) -> Printed {
        let bytes = match self.stdout.read(buffer) {
            Ok(0) => {
                // The last line may have no line end.
                let line = std::mem::take(&mut self.line);
                if !line.is_empty() {
                    on_line(&line);
                }
                return Printed::End;
            }
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Printed::Nothing,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Printed::Some,
            Err(_) => return Printed::End,
        };
        let mut rest = &buffer[..bytes];
        while let Some(end) = memchr(b'\n', rest) {
            let (line, after) = (&rest[..end], &rest[end + 1..]);
            rest = after;
            if self.is_skipping {
                self.is_skipping = false;
            } else if self.line.is_empty() {
                on_line(without_return(line));
            } else {
                self.line.extend_from_slice(line);
                on_line(without_return(&self.line));
                self.line.clear();
            }
        }
        if !self.is_skipping {
            self.line.extend_from_slice(rest);
            if self.line.len() > LINE_BYTES_MAX {
                // The beginning is enough to report it.
                on_line(&self.line[..READ_BYTES_MAX]);
                self.line = Vec::new();
                self.is_skipping = true;
            }
        }
        Printed::Some
    }

    /// The bytes that the node has printed since its last line break.
    pub(super) fn unfinished_line(&self) -> &[u8] {
        &self.line
    }

    /// Reads once, into the log.
    pub(super) fn read_stderr(&mut self, buffer: &mut [u8], on_line: impl FnMut(&str)) -> Printed {
        let bytes = match self.stderr.read(buffer) {
            Ok(0) => return Printed::End,
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Printed::Nothing,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Printed::Some,
            Err(_) => return Printed::End,
        };
        let text = &buffer[..bytes];
        self.log.take(text, on_line);
        Printed::Some
    }

    /// The last lines of its stderr.
    pub(super) fn last_lines(&self) -> String {
        self.log.last_lines()
    }

    /// How it has ended, or `None`.
    pub(super) fn ended(&mut self) -> Option<String> {
        // An error would mean that there is no such child.
        self.child.try_wait().ok().flatten().map(status_text)
    }

    /// How it has ended, or that it has closed its stdout and runs on.
    pub(super) fn gone(&mut self, now: Instant) -> Option<String> {
        let is_closed = self.closed.is_some_and(|at| now >= at + CLOSED_GRACE);
        self.ended().or_else(|| is_closed.then(|| "closed its stdout".into()))
    }

    /// Pauses the whole process group, because a node may be a script that has started another
    /// program. Don't call this after the node has ended, because another process may have its
    /// number.
    pub(super) fn pause(&self) {
        self.signal(Signal::STOP);
        // The process may have left its group.
        let _ = kill_process(self.pid, Signal::STOP);
    }

    /// Lets it continue. Don't call this after the node has ended.
    pub(super) fn resume(&self) {
        self.signal(Signal::CONT);
        let _ = kill_process(self.pid, Signal::CONT);
    }

    /// Kills it, and waits for its end.
    pub(super) fn kill(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    fn signal(&self, signal: Signal) {
        // An empty group is not an error.
        let _ = kill_process_group(self.pid, signal);
    }

    /// Closes stdin, so that the node ends.
    pub(super) fn close_stdin(&mut self, registry: &Registry) {
        if let Some(mut stdin) = self.stdin.take() {
            let _ = registry.deregister(&mut stdin);
        }
    }

    /// Unregisters and closes all pipes.
    pub(super) fn close(&mut self, registry: &Registry) {
        self.close_stdin(registry);
        let _ = registry.deregister(&mut self.stdout);
        let _ = registry.deregister(&mut self.stderr);
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Removes the carriage return of a Windows line end.
fn without_return(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\r").unwrap_or(line)
}

fn status_text(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit code {code}"),
        (None, Some(signal)) => format!("signal {signal}"),
        (None, None) => status.to_string(),
    }
}
