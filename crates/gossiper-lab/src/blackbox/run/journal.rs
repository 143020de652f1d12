//! A run's view of the testbed's stream of events: `net.jsonl`, and the counts of messages.

use std::fmt;
use std::io::{self, Write};

use gossiper_core::Instant;

use super::message::{Kinds, Message};
use crate::network::{Address, DropReason, Envelope};
use crate::testbed::{MessageEvent, Transition};

/// A longer body is left out.
const BODY_BYTES_MAX: usize = 1024;

/// Nothing more is written beyond this size.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// Messages and bytes.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Volume {
    pub(super) messages: u64,
    pub(super) bytes: u64,
}

impl Volume {
    fn add(&mut self, bytes: usize) {
        self.messages += 1;
        self.bytes += bytes as u64;
    }
}

/// When a message arrived or was dropped, and why it was dropped.
type End = (Instant, Option<DropReason>);

/// Writes a line for each message when its fate is known.
pub(super) struct Journal {
    /// The nodes' names, which need no escaping in JSON.
    nodes: Vec<String>,
    out: Box<dyn Write + Send>,
    /// The first error. Nothing is written after it.
    error: Option<io::Error>,
    line: Vec<u8>,
    written: u64,
    pub(super) servers: Volume,
    pub(super) clients: Volume,
    /// Messages between nodes, by type.
    pub(super) kinds: Vec<Volume>,
    /// Messages between nodes, by sender, and by receiver if they were delivered.
    pub(super) sent: Vec<Volume>,
    pub(super) received: Vec<Volume>,
    /// Messages that didn't arrive, by receiver and by reason, in the order of [`DropReason::ALL`].
    pub(super) dropped: Vec<[u64; DropReason::ALL.len()]>,
}

impl Journal {
    pub(super) fn new(nodes: Vec<String>, out: Box<dyn Write + Send>) -> Self {
        let count = nodes.len();
        Self {
            nodes,
            out,
            error: None,
            line: Vec::new(),
            written: 0,
            servers: Volume::default(),
            clients: Volume::default(),
            kinds: Vec::new(),
            sent: vec![Volume::default(); count],
            received: vec![Volume::default(); count],
            dropped: vec![[0; DropReason::ALL.len()]; count],
        }
    }

    /// Takes the next event about a message. `start` is the start of the main phase, or the earliest
    /// possible one.
    pub(super) fn record(&mut self, event: &MessageEvent<Message>, start: Instant, kinds: &Kinds) {
        let MessageEvent { at, transition, envelope } = event;
        let dropped = match transition {
            Transition::Sent if !envelope.is_copy => return self.count_sent(envelope),
            Transition::Sent | Transition::Held | Transition::Resumed => return,
            Transition::Delivered => None,
            Transition::Dropped(cause) => Some(*cause),
        };
        if let (Address::Node(_), Address::Node(to)) = (envelope.from, envelope.to) {
            match dropped {
                None => self.received[to].add(envelope.payload.line.len()),
                Some(reason) => self.dropped[to][reason as usize] += 1,
            }
        }
        self.write(envelope, Some((*at, dropped)), start, kinds);
    }

    fn count_sent(&mut self, envelope: &Envelope<Message>) {
        let (from, to, message) = (envelope.from, envelope.to, &envelope.payload);
        let bytes = message.line.len();
        let (Address::Node(from), Address::Node(_)) = (from, to) else {
            self.clients.add(bytes);
            return;
        };
        self.servers.add(bytes);
        self.sent[from].add(bytes);
        let kind = usize::from(message.kind.0);
        if self.kinds.len() <= kind {
            self.kinds.resize(kind + 1, Volume::default());
        }
        self.kinds[kind].add(bytes);
    }

    /// Writes the line of a message. It has no `end` if it is still in flight when the run is over.
    pub(super) fn write(
        &mut self,
        envelope: &Envelope<Message>,
        end: Option<End>,
        start: Instant,
        kinds: &Kinds,
    ) {
        if self.error.is_some() || self.is_full() {
            return;
        }
        self.line.clear();
        let written = write_line(&mut self.line, envelope, &self.nodes, end, start, kinds);
        self.written += self.line.len() as u64;
        self.error = written.and_then(|()| self.out.write_all(&self.line)).err();
    }

    /// Whether the file has reached its limit.
    pub(super) fn is_full(&self) -> bool {
        self.written > FILE_BYTES_MAX
    }

    /// Writes what is buffered. Returns the first error, if there was one.
    pub(super) fn finish(&mut self) -> Option<io::Error> {
        self.error.take().or_else(|| self.out.flush().err())
    }
}

fn write_line(
    line: &mut Vec<u8>,
    envelope: &Envelope<Message>,
    nodes: &[String],
    end: Option<End>,
    start: Instant,
    kinds: &Kinds,
) -> io::Result<()> {
    let Envelope { id, from, to, sent, is_copy, payload, .. } = envelope;
    let (src, dest, sent_ms) = (Name(*from, nodes), Name(*to, nodes), Ms(*sent, start));
    write!(line, r#"{{"id":{id},"src":"{src}","dest":"{dest}","sent_ms":{sent_ms}"#)?;
    if let Some((at, _)) = end {
        write!(line, r#","ended_ms":{}"#, Ms(at, start))?;
    }
    let fate = end.map_or("open", |(_, dropped)| match dropped {
        None => "delivered",
        Some(DropReason::Cut) => "cut",
        Some(DropReason::Loss | DropReason::Choice) => "loss",
        Some(DropReason::Down) => "down",
        Some(DropReason::Overflow) => "overflow",
    });
    line.extend_from_slice(br#","type":"#);
    serde_json::to_writer(&mut *line, kinds.name(payload.kind))?;
    write!(line, r#","bytes":{},"fate":"{fate}""#, payload.line.len())?;
    if *is_copy {
        line.extend_from_slice(br#","copy":true"#);
    }
    if payload.body.len() <= BODY_BYTES_MAX {
        line.extend_from_slice(br#","body":"#);
        line.extend_from_slice(&payload.line[payload.body.clone()]);
        if let (Address::Node(_), Address::Node(_)) = (from, to) {
            line.extend_from_slice(br#","values":"#);
            serde_json::to_writer(&mut *line, &*payload.reading.values)?;
        }
    }
    line.extend_from_slice(b"}\n");
    Ok(())
}

/// A node's or client's name.
pub(super) struct Name<'a>(pub(super) Address, pub(super) &'a [String]);

impl fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Address::Node(node) => f.write_str(&self.1[node]),
            Address::Client(client) => write!(f, "c{client}"),
        }
    }
}

/// The time in ms between two moments, which may be negative.
struct Ms(Instant, Instant);

impl fmt::Display for Ms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (at, start) = (self.0.0, self.1.0);
        let sign = if at < start { "-" } else { "" };
        let us = at.abs_diff(start) / 1000;
        write!(f, "{sign}{}.{:03}", us / 1000, us % 1000)
    }
}
