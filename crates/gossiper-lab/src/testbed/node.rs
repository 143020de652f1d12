//! A running node: its process, and the lines in its three pipes. No operation blocks.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read as _};
use std::time::Instant as WallClock;

use gossiper_core::Instant;
use gossiper_wire::LINE_BYTES_MAX;
use memchr::memchr;

use super::Output;
use super::log::Log;
use super::os::{self, Pipe};
use super::stdin::Stdin;
use super::turns::Turns;

/// Bytes that are read at a time; as many as a pipe holds on Linux.
pub(super) const READ_BYTES_MAX: usize = 64 << 10;
/// A written case may expect an answer that is longer than the protocol allows.
const RAW_LINE_BYTES_MAX: usize = 4 * LINE_BYTES_MAX;

/// The output that the host's owner hasn't taken yet, with the index of each node.
pub(super) type Outputs = VecDeque<(usize, Output)>;

/// A running node. Dropping it kills the node.
#[derive(Debug)]
pub(super) struct Node {
    place: usize,
    pub(super) child: os::Child,
    pub(super) stdin: Stdin,
    stdout: os::Reader,
    stderr: os::Reader,
    /// The bytes that the node has printed since its last line break.
    pub(super) unfinished: Vec<u8>,
    /// Whether the unfinished line is too long, and skipped.
    is_skipping: bool,
    pub(super) log: Log,
    /// See [`Host::keep_raw`](super::Host::keep_raw).
    is_raw: bool,
    /// When stdout was closed.
    pub(super) closed: Option<Instant>,
    pub(super) is_stderr_closed: bool,
    /// `None` in real time.
    pub(super) turns: Option<Turns>,
    /// The real time of the start, until the first turn is over.
    pub(super) starting_since: Option<WallClock>,
}

impl Node {
    pub(super) fn new(place: usize, started: os::Started, log: Log, is_raw: bool) -> Self {
        let os::Started { child, stdin, stdout, stderr } = started;
        Self {
            place,
            child,
            stdin: Stdin::new(stdin),
            stdout,
            stderr,
            unfinished: Vec::new(),
            is_skipping: false,
            log,
            is_raw,
            closed: None,
            is_stderr_closed: false,
            turns: None,
            starting_since: Some(WallClock::now()),
        }
    }

    /// Reads once from stdout or stderr. The bytes may be empty; `None` is the end of the pipe.
    pub(super) fn read<'a>(&mut self, pipe: Pipe, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
        let reader = if pipe == Pipe::Stdout { &mut self.stdout } else { &mut self.stderr };
        loop {
            match reader.read(buffer) {
                Ok(bytes @ 1..) => return Some(&buffer[..bytes]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Some(&[]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                _ => return None,
            }
        }
    }

    /// Passes on the lines that these bytes of stdout or stderr complete.
    pub(super) fn split(&mut self, pipe: Pipe, mut bytes: &[u8], outputs: &mut Outputs) {
        let mut pass = |output| outputs.push_back((self.place, output));
        if pipe == Pipe::Stderr {
            return self.log.take(bytes, |line| pass(Output::Stderr(line.into())));
        }
        // Windows ends a line with a carriage return, too.
        let (end, bytes_max): (&[u8], _) =
            if self.is_raw { (b"", RAW_LINE_BYTES_MAX) } else { (b"\r", LINE_BYTES_MAX) };
        let whole = |line: &[u8]| Output::Line(line.strip_suffix(end).unwrap_or(line).into());
        while let Some(end) = memchr(b'\n', bytes) {
            if self.is_skipping {
                self.is_skipping = false;
            } else if self.unfinished.is_empty() {
                pass(whole(&bytes[..end]));
            } else {
                self.unfinished.extend_from_slice(&bytes[..end]);
                pass(whole(&self.unfinished));
                self.unfinished.clear();
            }
            bytes = &bytes[end + 1..];
        }
        if !self.is_skipping && !bytes.is_empty() {
            self.unfinished.extend_from_slice(bytes);
            self.is_skipping = self.unfinished.len() > bytes_max;
            pass(match self.is_skipping {
                true => {
                    Output::TooLong(std::mem::take(&mut self.unfinished)[..READ_BYTES_MAX].into())
                }
                false => Output::Unfinished,
            });
        }
    }

    /// Stdout has ended. Its last line may have no line break.
    pub(super) fn on_closed(&mut self, now: Instant, outputs: &mut Outputs) {
        self.closed.get_or_insert(now);
        if !self.unfinished.is_empty() {
            self.split(Pipe::Stdout, b"\n", outputs);
        }
    }
}
