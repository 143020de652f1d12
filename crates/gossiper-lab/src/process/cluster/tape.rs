//! Turns what happens in a cluster into a stream of events with their meanings. Beyond the rate that
//! a person's browser can take, messages are marked as skipped.

use std::time::Duration;

use gossiper_core::Instant;

use crate::dialect::{Observer, Role, Seen};
use crate::recording::{Entry, Event, Head};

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

/// The tape's metadata for one message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket {
    /// The number in the recording.
    pub(super) number: u64,
    pub(super) role: Role,
    pub(super) is_skipped: bool,
}

#[derive(Debug)]
pub(super) struct Tape {
    /// `None` if the owner wants no recording.
    observer: Option<Observer>,
    entries: Vec<Seen>,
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
    pub(super) fn new(head: Option<&Head>, start: Instant, nodes: usize) -> Self {
        Self {
            observer: head.map(Observer::new),
            entries: Vec::new(),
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

    pub(super) fn push(&mut self, now: Instant, event: Event) {
        self.add(now, event, false);
    }

    /// Adds an event, and returns it unless the tape is off.
    pub(super) fn add(
        &mut self,
        now: Instant,
        event: Event,
        is_skipped: bool,
    ) -> Option<&mut Seen> {
        let seen = self.observer.as_mut()?.see(Entry::new(now - self.start, event));
        self.entries.push(Seen { is_skipped, ..seen });
        self.entries.last_mut()
    }

    /// Gives a message its number and its role, and records it.
    pub(super) fn sent(
        &mut self,
        now: Instant,
        from: &str,
        to: &str,
        body: &[u8],
        copy: bool,
    ) -> Ticket {
        self.numbers += 1;
        let is_skipped = self.messages >= MESSAGES_MAX || self.bytes >= BYTES_MAX;
        let mut ticket = Ticket { number: self.numbers, role: Role::Other, is_skipped };
        if self.observer.is_none() {
            return ticket;
        }
        let kept = if is_skipped { String::new() } else { shortened(body) };
        self.skipped_messages += u64::from(is_skipped);
        self.messages += 1;
        self.bytes += kept.len();
        let (from, to, body) = (from.into(), to.into(), String::from_utf8_lossy(body).into());
        let event = Event::Sent { id: self.numbers, from, to, body, copy, purpose: None };
        // The observer needs the whole body.
        if let Some(Seen { entry, meaning: Some(meaning), .. }) = self.add(now, event, is_skipped)
            && let Event::Sent { body, .. } = &mut entry.event
        {
            (*body, ticket.role) = (kept, meaning.role);
        }
        ticket
    }

    /// Records a message that doesn't cross the network.
    pub(super) fn handed(&mut self, now: Instant, from: &str, to: &str, body: &[u8]) {
        let Ticket { number, is_skipped, .. } = self.sent(now, from, to, body, false);
        self.add(now, Event::Delivered { id: number }, is_skipped);
    }

    /// Records how a node's list of values differs from its previous one.
    pub(super) fn listed(&mut self, now: Instant, place: usize, list: &[String]) {
        let events = self.observer.as_mut().map(|observer| observer.compare(place, list));
        events.into_iter().flatten().for_each(|event| self.push(now, event));
    }

    pub(super) fn stderr(&mut self, now: Instant, place: usize, name: &str, line: &str) {
        self.lines[place] += 1;
        if self.lines[place] > LINES_MAX {
            self.skipped_lines += 1;
        } else if self.observer.is_some() {
            self.push(now, Event::Stderr { node: name.into(), line: shortened(line.as_bytes()) });
        }
    }

    /// The entries since the last call.
    pub(super) fn take(&mut self, now: Instant) -> Vec<Seen> {
        if now >= self.window_end {
            (self.window_end, self.messages, self.bytes) = (now + WINDOW, 0, 0);
            self.lines.fill(0);
            let messages = std::mem::take(&mut self.skipped_messages);
            let lines = std::mem::take(&mut self.skipped_lines);
            if messages + lines > 0 {
                self.push(now, Event::Skipped { messages, lines });
            }
        }
        std::mem::take(&mut self.entries)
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
    use crate::recording::Recording;

    #[test]
    fn a_flood_is_counted_instead_of_recorded() {
        let now = Instant::START;
        let head = Recording::new("", vec!["n1".into(), "n2".into()], None).head;
        let mut tape = Tape::new(Some(&head), now, 2);
        for _ in 0..10_000 {
            tape.sent(now, "n1", "n2", b"{}", false);
            tape.stderr(now, 0, "n1", "again");
        }
        tape.stderr(now, 1, "n2", "a quiet node is still heard");
        let entries = tape.take(now + WINDOW).into_iter().filter(|it| !it.is_skipped);
        let entries: Vec<Entry> = entries.map(|it| it.entry).collect();
        assert_eq!(entries.len(), MESSAGES_MAX + LINES_MAX + 2);
        assert_eq!(entries.last().unwrap().event, Event::Skipped { messages: 7000, lines: 9900 });
        assert!(!tape.sent(now + WINDOW, "n1", "n2", b"{}", false).is_skipped);
    }
}
