//! Records what happens in a cluster, at a rate that a person's browser can take.

use std::time::Duration;

use gossiper_core::Instant;

use crate::recording::{Entry, Event};

/// The limits hold for this time.
const WINDOW: Duration = Duration::from_secs(1);
/// Messages between nodes per window. Flooding one value among 50 nodes takes 2,401.
const MESSAGES_MAX: usize = 3000;
/// The bytes of their bodies per window.
const BYTES_MAX: usize = 2 << 20;
/// Lines of stderr per node and window.
const LINES_MAX: usize = 100;
/// A longer body or line is cut.
const TEXT_BYTES_MAX: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct Tape {
    /// `None` if the owner wants no recording.
    entries: Option<Vec<Entry>>,
    /// The time 0 of the recording.
    pub(super) start: Instant,
    window_end: Instant,
    messages: usize,
    bytes: usize,
    lines: Vec<usize>,
    skipped_messages: u64,
    skipped_lines: u64,
    numbers: u64,
}

impl Tape {
    pub(super) fn new(is_on: bool, start: Instant, nodes: usize) -> Self {
        Self {
            entries: is_on.then(Vec::new),
            start,
            window_end: start + WINDOW,
            messages: 0,
            bytes: 0,
            lines: vec![0; nodes],
            skipped_messages: 0,
            skipped_lines: 0,
            numbers: 0,
        }
    }

    pub(super) fn is_on(&self) -> bool {
        self.entries.is_some()
    }

    pub(super) fn push(&mut self, now: Instant, event: Event) {
        if let Some(entries) = &mut self.entries {
            entries.push(Entry::new(now - self.start, event));
        }
    }

    /// Gives a message its number, and records it unless there are too many. Returns the number, and
    /// whether the message is recorded.
    pub(super) fn sent(
        &mut self,
        now: Instant,
        from: &str,
        to: &str,
        body: &[u8],
        copy: bool,
    ) -> (u64, bool) {
        self.numbers += 1;
        if !self.is_on() {
            return (self.numbers, false);
        }
        if self.messages >= MESSAGES_MAX || self.bytes >= BYTES_MAX {
            self.skipped_messages += 1;
            return (self.numbers, false);
        }
        let (from, to, body) = (from.to_owned(), to.to_owned(), shortened(body));
        self.messages += 1;
        self.bytes += body.len();
        self.push(now, Event::Sent { id: self.numbers, from, to, body, copy });
        (self.numbers, true)
    }

    /// Records a message that doesn't cross the network.
    pub(super) fn handed(&mut self, now: Instant, from: &str, to: &str, body: &[u8]) {
        if let (id, true) = self.sent(now, from, to, body, false) {
            self.push(now, Event::Delivered { id });
        }
    }

    pub(super) fn stderr(&mut self, now: Instant, place: usize, name: &str, line: &str) {
        self.lines[place] += 1;
        if self.lines[place] > LINES_MAX {
            self.skipped_lines += 1;
        } else if self.is_on() {
            self.push(now, Event::Stderr { node: name.into(), line: shortened(line.as_bytes()) });
        }
    }

    /// The entries since the last call.
    pub(super) fn take(&mut self, now: Instant) -> Vec<Entry> {
        if now >= self.window_end {
            (self.window_end, self.messages, self.bytes) = (now + WINDOW, 0, 0);
            self.lines.fill(0);
            let messages = std::mem::take(&mut self.skipped_messages);
            let lines = std::mem::take(&mut self.skipped_lines);
            if messages + lines > 0 {
                self.push(now, Event::Skipped { messages, lines });
            }
        }
        self.entries.as_mut().map(std::mem::take).unwrap_or_default()
    }
}

fn shortened(text: &[u8]) -> String {
    let head = String::from_utf8_lossy(&text[..text.len().min(TEXT_BYTES_MAX)]);
    match text.len() {
        0..=TEXT_BYTES_MAX => head.into_owned(),
        bytes => format!("{head}… ({bytes} bytes)"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_instead_of_recorded() {
        let now = Instant::START;
        let mut tape = Tape::new(true, now, 2);
        for _ in 0..10_000 {
            tape.sent(now, "n1", "n2", b"{}", false);
            tape.stderr(now, 0, "n1", "again");
        }
        tape.stderr(now, 1, "n2", "a quiet node is still heard");
        let entries = tape.take(now + WINDOW);
        assert_eq!(entries.len(), MESSAGES_MAX + LINES_MAX + 2);
        assert_eq!(entries.last().unwrap().event, Event::Skipped { messages: 7000, lines: 9900 });
        assert!(tape.sent(now + WINDOW, "n1", "n2", b"{}", false).1);
    }
}
