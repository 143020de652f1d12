//! When a node in virtual time runs, and the host's side of the protocol with its bootstrap.
//!
//! All numbers are decimal, and times are nanoseconds.
//!
//! | pipe | message | meaning |
//! | --- | --- | --- |
//! | stdin | `SEED EPOCH RACES\n` | The settings, once. |
//! | stdin | `NOW BYTES CLOSED\n` and the bytes | A turn: the time, a batch of lines, and whether stdin ends. |
//! | stderr | `\0gossiper:idle FREE TIMER POLLS\n` | All threads wait. The work lasts until `FREE`, and the next timer is due at `TIMER`. `POLLS` counts the turn's looks at the clock and at files. |
//! | stderr | `\0gossiper:escape REASON\n` | The node has ended, because it would have left virtual time. |
//!
//! A node writes nothing between a report and its next turn, so a report is always at the end of
//! its stderr. Stdout belongs to the program alone.

use std::collections::VecDeque;
use std::io::Write as _;

use gossiper_core::Instant;
use memchr::memrchr;

use super::Escape;

/// The lines of one turn. Further lines wait, so that timers also fire under a flood.
const BATCH_LINES_MAX: usize = 128;
/// No report is longer.
const REPORT_BYTES_MAX: usize = 1024;
const NEVER: Instant = Instant(u64::MAX);

/// The state of a node between its turns.
#[derive(Debug)]
pub(super) struct Turns {
    lines: VecDeque<Box<[u8]>>,
    /// The bytes of `lines`.
    pub(super) waiting_bytes: usize,
    /// Whether stdin ends after `lines`, and whether the node knows that.
    is_closing: bool,
    is_closed: bool,
    pub(super) is_paused: bool,
    /// The node is busy until this time.
    pub(super) free: Instant,
    timer: Instant,
    /// Whether the last turn had one line, no timer, and no look at the clock.
    was_plain: bool,
}

impl Turns {
    /// A node whose first turn is at `start`.
    pub(super) fn new(start: Instant) -> Self {
        Self {
            lines: VecDeque::new(),
            waiting_bytes: 0,
            is_closing: false,
            is_closed: false,
            is_paused: false,
            free: start,
            timer: start,
            was_plain: false,
        }
    }

    pub(super) fn push(&mut self, line: &[u8]) {
        if !self.is_closing {
            self.waiting_bytes += line.len();
            self.lines.push_back(line.into());
        }
    }

    pub(super) fn close(&mut self) {
        self.is_closing = true;
    }

    /// The earliest time of the next turn; `None` if the node has nothing to do.
    pub(super) fn due(&self) -> Option<Instant> {
        let has_input = !self.lines.is_empty() || self.is_closing != self.is_closed;
        let due = if has_input { self.free } else { self.free.max(self.timer) };
        (!self.is_paused && due != NEVER).then_some(due)
    }

    /// See [`Host::idle_until`](super::Host::idle_until).
    pub(super) fn idle_until(&self) -> Option<Instant> {
        (self.was_plain && self.lines.is_empty()).then_some(self.timer)
    }

    /// The message that begins a turn.
    pub(super) fn begin(&mut self, now: Instant) -> Vec<u8> {
        let count = self.lines.len().min(BATCH_LINES_MAX);
        let bytes: usize = self.lines.iter().take(count).map(|line| line.len()).sum();
        self.waiting_bytes -= bytes;
        self.was_plain = count == 1 && now < self.timer;
        self.is_closed = self.is_closing && count == self.lines.len();
        let mut turn = Vec::with_capacity(bytes + count + 48);
        let _ = writeln!(turn, "{} {} {}", now.0, bytes + count, u8::from(self.is_closed));
        for line in self.lines.drain(..count) {
            turn.extend_from_slice(&line);
            turn.push(b'\n');
        }
        turn
    }

    /// Takes a report from the end of the turn's stderr. Returns whether the turn is over.
    pub(super) fn end(&mut self, stderr: &mut Vec<u8>) -> Result<bool, Escape> {
        let Some((start, report)) = report(stderr) else { return Ok(false) };
        if let Some(reason) = report.strip_prefix("escape ") {
            return Err(Escape::new(reason.replace(char::is_control, " ")));
        }
        let mut numbers = report.strip_prefix("idle ").unwrap_or_default().split(' ');
        let [Some(free), Some(timer), Some(polls)] =
            [(); 3].map(|()| numbers.next()?.parse::<u64>().ok())
        else {
            return Ok(false);
        };
        (self.free, self.timer) = (Instant(free), Instant(timer));
        self.was_plain &= polls == 0;
        stderr.truncate(start);
        Ok(true)
    }
}

/// The position and the text of the report at the end of `stderr`.
fn report(stderr: &[u8]) -> Option<(usize, &str)> {
    let skipped = stderr.len().saturating_sub(REPORT_BYTES_MAX);
    let start = skipped + memrchr(0, &stderr[skipped..])?;
    let text = stderr[start..].strip_prefix(b"\0gossiper:")?.strip_suffix(b"\n")?;
    Some((start, str::from_utf8(text).ok()?))
}
