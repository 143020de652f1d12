//! A cluster's view of the testbed's stream: entries of a recording, with their meanings. Beyond the
//! rate that a person's browser can take, messages are marked as skipped.

use std::collections::BTreeMap;
use std::time::Duration;

use gossiper_core::Instant;

use super::transport::Message;
use crate::dialect::Role;
use crate::network::Envelope;
use crate::recording::{Entry, Event, Head};
use crate::recording::{Observer, Seen};
use crate::testbed::Content;
use crate::testbed::{Key, MessageEvent, Transition, key};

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
struct Ticket {
    /// The number in the recording.
    number: u64,
    is_skipped: bool,
}

#[derive(Debug)]
pub(super) struct Tape {
    observer: Observer,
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
    /// The messages in flight.
    tickets: BTreeMap<Key, Ticket>,
}

impl Tape {
    pub(super) fn new(head: &Head, start: Instant, nodes: usize) -> Self {
        Self {
            observer: Observer::new(head),
            entries: Vec::new(),
            start,
            window_end: start + WINDOW,
            messages: 0,
            bytes: 0,
            lines: vec![0; nodes],
            skipped_messages: 0,
            skipped_lines: 0,
            numbers: 0,
            tickets: BTreeMap::new(),
        }
    }

    pub(super) fn push(&mut self, now: Instant, event: Event) {
        self.add(now, event, false);
    }

    fn add(&mut self, now: Instant, event: Event, is_skipped: bool) -> &mut Seen {
        let seen = self.observer.see(Entry::new(now - self.start, event));
        self.entries.push_mut(Seen { is_skipped, ..seen })
    }

    /// Takes the next event about a message.
    pub(super) fn record(&mut self, now: Instant, event: &MessageEvent<Message>) {
        let MessageEvent { transition, envelope, .. } = event;
        let (key, message) = (key(envelope), &envelope.payload);
        if *transition == Transition::Sent {
            let ticket = self.issue(message);
            self.tickets.insert(key, ticket);
        }
        let ticket = match transition {
            Transition::Delivered | Transition::Dropped(_) => self.tickets.remove(&key),
            Transition::Sent | Transition::Held | Transition::Resumed => {
                self.tickets.get(&key).copied()
            }
        };
        let Some(Ticket { number: id, is_skipped }) = ticket else {
            return;
        };
        let sent = || {
            let (from, to) = (message.src.clone(), message.dest.clone());
            let body = String::from_utf8_lossy(message.body()).into();
            Event::Sent { id, from, to, body, copy: envelope.is_copy, purpose: None, source: None }
        };
        // Only the observer needs the whole body.
        let seen = self.add(now, Event::of(*transition, id, sent), is_skipped);
        if let Event::Sent { body, .. } = &mut seen.entry.event {
            *body = if is_skipped { String::new() } else { shortened(message.body()) };
        }
    }

    /// The content of the message that has just been recorded. It has this type and this receiver.
    pub(super) fn last_content<'a>(&self, kind: &'a str, to: usize) -> Content<'a> {
        match self.entries.last().and_then(|it| it.meaning.as_ref()) {
            Some(meaning) => self.observer.content(kind, to, meaning),
            None => Content::new(kind, Role::Other, std::iter::empty()),
        }
    }

    /// Numbers a new message, and counts it against the limits.
    fn issue(&mut self, message: &Message) -> Ticket {
        let is_skipped = self.messages >= MESSAGES_MAX || self.bytes >= BYTES_MAX;
        self.numbers += 1;
        self.skipped_messages += u64::from(is_skipped);
        self.messages += 1;
        self.bytes += if is_skipped { 0 } else { message.body.len().min(TEXT_BYTES_MAX) };
        Ticket { number: self.numbers, is_skipped }
    }

    /// The number of a message in flight.
    pub(super) fn number(&self, envelope: &Envelope<Message>) -> u64 {
        self.tickets[&key(envelope)].number
    }

    /// Records how a node's list of values differs from its previous one.
    pub(super) fn listed(&mut self, now: Instant, place: usize, list: &[String]) {
        let events = self.observer.compare(place, list);
        events.into_iter().for_each(|event| self.push(now, event));
    }

    pub(super) fn stderr(&mut self, now: Instant, place: usize, name: &str, line: &str) {
        self.lines[place] += 1;
        if self.lines[place] > LINES_MAX {
            self.skipped_lines += 1;
        } else {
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
    use crate::network::{Address, Latency, Network};
    use crate::recording::Recording;
    use crate::testbed::Wire;

    #[test]
    fn a_flood_is_counted_instead_of_recorded() {
        let now = Instant::START;
        let head = Recording::new("", vec!["n1".into(), "n2".into()], None).head;
        let mut tape = Tape::new(&head, now, 2);
        let mut wire = Wire::new(Network::new(2, Latency::default(), 1));
        let message = Message::of_body("n1", "n2", b"{}");
        let mut sent = || wire.begin(now, Address::Node(0), Address::Node(1), message.clone());
        for _ in 0..10_000 {
            tape.record(now, &sent());
            tape.stderr(now, 0, "n1", "again");
        }
        tape.stderr(now, 1, "n2", "a quiet node is still heard");
        let entries = tape.take(now + WINDOW).into_iter().filter(|it| !it.is_skipped);
        let entries: Vec<Entry> = entries.map(|it| it.entry).collect();
        assert_eq!(entries.len(), MESSAGES_MAX + LINES_MAX + 2);
        assert_eq!(entries.last().unwrap().event, Event::Skipped { messages: 7000, lines: 9900 });
        tape.record(now + WINDOW, &sent());
        assert!(!tape.take(now + WINDOW)[0].is_skipped);
    }
}
