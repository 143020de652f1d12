//! The messages and log lines that a run keeps in memory, in case it fails.

use std::collections::VecDeque;
use std::sync::Arc;

use gossiper_core::Instant;

use crate::diagnostic::body::clip;
use crate::network::{DropReason, Envelope};
use crate::run::message::Message;
use crate::testbed::{MessageEvent, Transition};

/// The memory for messages. A flood on the grid of challenge 3d takes a fifth of it.
const BYTES_MAX: usize = 192 << 20;
/// The log lines of all nodes together. Beyond them, each node's last lines replace each other.
const LINES_MAX: usize = 100_000;
/// The story of a hang or a crash quotes so many of the last lines, which is the end of a typical traceback.
pub(super) const LAST_LINES: usize = 5;
/// A log line is cut to two rows of the screen.
pub(super) const LINE_CHARS_MAX: usize = 190;
/// Libraries log each message after words like these.
const ROUTINE_WORDS: [&str; 16] = [
    "debug", "from", "got", "in", "info", "message", "msg", "node", "out", "receive", "received",
    "recv", "send", "sending", "sent", "to",
];

/// A moment on the host's clock, and the number of recorded events until then.
pub(super) type Stamp = (Instant, u64);

pub(super) struct Record {
    pub(super) envelope: Envelope<Message>,
    pub(super) sent: Stamp,
    pub(super) arrived: Option<Stamp>,
    pub(super) dropped: Option<DropReason>,
}

/// A node's answer to a read.
#[derive(Clone, Copy)]
pub(super) struct Read {
    pub(super) at: Stamp,
    /// The number of values in the answer.
    pub(super) values: usize,
}

/// A line that a node has printed.
#[derive(Clone)]
pub(super) struct Line<T> {
    pub(super) at: Stamp,
    pub(super) text: T,
}

/// The beginning of a run, which is usually all of it.
pub(in crate::blackbox::run) struct Transcript {
    /// In the order of sending, and so of their ids.
    pub(super) records: Vec<Record>,
    /// Each node's stderr, without routine lines.
    pub(super) logs: Vec<VecDeque<Line<String>>>,
    /// Each node's answers to reads, also to probes.
    pub(super) reads: Vec<Vec<Read>>,
    /// For each node and value, the number of answers up to the last answer with that value.
    shown: Vec<Vec<u32>>,
    /// The line with the run's first mistake, such as an answer that lacks a field.
    pub(super) mistake: Option<Line<Vec<u8>>>,
    /// When the first message was left out.
    pub(super) full_since: Option<Instant>,
    pub(in crate::blackbox::run) bytes_left: usize,
    events: u64,
}

impl Transcript {
    pub(in crate::blackbox::run) fn new(nodes: usize) -> Self {
        Self {
            records: Vec::new(),
            logs: vec![VecDeque::new(); nodes],
            reads: vec![Vec::new(); nodes],
            shown: vec![Vec::new(); nodes],
            mistake: None,
            full_since: None,
            bytes_left: BYTES_MAX,
            events: 0,
        }
    }

    fn stamp(&mut self, at: Instant) -> Stamp {
        self.events += 1;
        (at, self.events)
    }

    /// Returns the index of a message that has just arrived, if the transcript has that message.
    pub(in crate::blackbox::run) fn on_message(
        &mut self,
        event: &MessageEvent<Message>,
    ) -> Option<u32> {
        let MessageEvent { at, transition, envelope } = event;
        let stamp = self.stamp(*at);
        if *transition == Transition::Sent && !envelope.is_copy {
            // A node that sends one list to several peers has its values kept once.
            let values = &envelope.payload.reading.values;
            let is_shared = self
                .records
                .last()
                .is_some_and(|last| Arc::ptr_eq(&last.envelope.payload.reading.values, values));
            let bytes = size_of::<Record>()
                + envelope.payload.line.len()
                + if is_shared { 0 } else { size_of_val(&**values) };
            self.bytes_left = self.bytes_left.saturating_sub(bytes);
            if self.bytes_left == 0 {
                self.end(*at);
            } else {
                let envelope = envelope.clone();
                self.records.push(Record { envelope, sent: stamp, arrived: None, dropped: None });
            }
        } else if let Ok(place) =
            self.records.binary_search_by_key(&envelope.id, |record| record.envelope.id)
            && self.records[place].arrived.is_none()
        {
            // A message has arrived if the network's duplicate of it has.
            let record = &mut self.records[place];
            match transition {
                Transition::Delivered => {
                    (record.arrived, record.dropped) = (Some(stamp), None);
                    return Some(place as u32);
                }
                Transition::Dropped(cause) => record.dropped = Some(*cause),
                Transition::Sent | Transition::Held | Transition::Resumed => {}
            }
        }
        None
    }

    /// Keeps no further messages.
    pub(in crate::blackbox::run) fn end(&mut self, at: Instant) {
        self.bytes_left = 0;
        self.full_since.get_or_insert(at);
    }

    pub(in crate::blackbox::run) fn on_mistake(&mut self, at: Instant, line: &[u8]) {
        self.mistake = Some(Line { at: self.stamp(at), text: line.to_vec() });
    }

    /// A node has returned these values. Clients have broadcast the values below `end`.
    pub(in crate::blackbox::run) fn on_read(
        &mut self,
        node: usize,
        at: Instant,
        values: &[i64],
        end: u32,
    ) {
        let stamp = self.stamp(at);
        self.bytes_left = self.bytes_left.saturating_sub(size_of::<Read>());
        if self.bytes_left > 0 {
            self.reads[node].push(Read { at: stamp, values: values.len() });
        }
        let (number, shown) = (self.reads[node].len().max(1) as u32, &mut self.shown[node]);
        shown.resize(end as usize, 0);
        for &value in values {
            if 0 <= value && value < i64::from(end) {
                shown[value as usize] = number;
            }
        }
    }

    /// The index of the node's last answer with a value.
    pub(in crate::blackbox::run) fn last_read_with(
        &self,
        node: usize,
        value: u32,
    ) -> Option<usize> {
        (*self.shown[node].get(value as usize)? as usize).checked_sub(1)
    }

    pub(in crate::blackbox::run) fn on_stderr(&mut self, node: usize, at: Instant, line: &str) {
        if is_routine(line) {
            return;
        }
        let (stamp, share) = (self.stamp(at), LINES_MAX / self.logs.len());
        let log = &mut self.logs[node];
        if log.len() == share + LAST_LINES {
            log.remove(share);
        }
        log.push_back(Line { at: stamp, text: clip(line.trim_end(), LINE_CHARS_MAX) });
    }
}

/// Whether a line is empty or only repeats a message, like `Received {c1 n1 {"type":"read"}}`.
pub(super) fn is_routine(line: &str) -> bool {
    let Some((before, message)) = line.split_once('{') else { return line.trim().is_empty() };
    let is_routine_word =
        |word: &str| ROUTINE_WORDS.iter().any(|routine| routine.eq_ignore_ascii_case(word));
    // A single letter is what remains of a name such as `n1`.
    let mut words = before.split(|char: char| !char.is_alphabetic()).filter(|word| word.len() > 1);
    words.all(is_routine_word)
        && ["\"type\"", "'type'", "body"].iter().any(|key| message.contains(key))
}
