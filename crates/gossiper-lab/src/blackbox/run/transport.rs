//! Messages on their way: from a node's stdout to the network, and from there to a node's stdin.

use std::sync::Arc;

use gossiper_core::Instant;

use super::clients::Asked;
use super::flow::Passage;
use super::journal::Name;
use super::message::Message;
use super::{Cut, Order, Phase, Run, UNDER_WAY_BYTES_MAX};
use crate::dialect::Reading;
use crate::lines::{self, Parsed};
use crate::network::{self, Address, DropReason, Envelope};
use crate::testbed::Content;
use crate::testbed::{Event, MessageEvent, Transition};
use crate::verdict::What;

/// An unfinished line is kept up to this length, which is enough for most answers.
const UNFINISHED_BYTES_MAX: usize = 4096;
/// Only the values in this many bytes of messages are counted one by one, so that a long run stays fast.
const COUNTED_BYTES_MAX: usize = 64 << 20;

impl Run {
    /// A node has printed a line. `line` has no line end.
    pub fn on_line(&mut self, now: Instant, node: usize, line: &[u8]) {
        self.advance(now);
        // Output of a process that was killed, or is about to be, doesn't count.
        if self.phase == Phase::Over || self.voided.contains(&node) || self.faults.is_down(node) {
            return;
        }
        let was_faultless = self.misconducts.list().is_empty();
        self.route(now, node, line);
        if was_faultless && !self.misconducts.list().is_empty() {
            self.transcript.on_mistake(now, line);
        }
    }

    /// Reads a node's line as a message, with its fields and its receiver.
    fn read_line<'a>(
        &mut self,
        now: Instant,
        node: usize,
        line: &'a [u8],
    ) -> Result<(Message, Parsed<'a>, Address), What> {
        let (config, clients) = (&self.config, self.clients.len());
        let find = |dest: &str| config.address(dest, clients);
        let (parsed, to) = lines::read(line, &config.nodes[node], find)?;
        let kind = if parsed.kind.is_empty() { "(no type)" } else { &*parsed.kind };
        let kind = self.kinds.of(kind);
        let body = parsed.body_start..parsed.body_start + parsed.body.len();
        let reading = match to {
            Address::Node(dest) => {
                self.dialect.read(now - Instant::START, (node, dest), parsed.body)
            }
            Address::Client(_) => Reading::default(),
        };
        Ok((Message { line: line.into(), body, kind, reading, broadcast: None }, parsed, to))
    }

    fn route(&mut self, now: Instant, node: usize, line: &[u8]) {
        let (message, parsed, to) = match self.read_line(now, node, line) {
            Ok(read) => read,
            Err(what) => {
                // It may have been an answer. The mistake explains more than silence would.
                self.silences.forgive(node);
                return self.note(node, what);
            }
        };
        match to {
            Address::Client(client) if client == self.clients.prober() => {
                self.on_answer(node, client, &parsed);
            }
            Address::Client(client) => {
                self.send(Address::Node(node), to, message);
                self.on_answer(node, client, &parsed);
            }
            Address::Node(dest) => {
                self.probes.on_contact(node, now);
                self.machine.sends.all.add(self.since_start(now));
                if message.reading.is_reply {
                    self.silences.on_peer_answer(node, now);
                } else {
                    self.probes.on_initiative(node, now);
                    self.on_initiative(node, message.reading.shape.format);
                }
                if dest != node {
                    self.propagation.sent(
                        node as u32,
                        self.values_at_stake(&message),
                        self.since_start(now),
                    );
                }
                self.send_or_hold((node, dest), message);
            }
        }
    }

    /// Records the text that a node has printed since its last line break. This can explain why it seems
    /// silent.
    pub fn on_unfinished_line(&mut self, node: usize, text: &[u8]) {
        let unfinished = &mut self.unfinished[node];
        unfinished.clear();
        unfinished.extend_from_slice(&text[..text.len().min(UNFINISHED_BYTES_MAX)]);
    }

    pub(super) fn move_messages(&mut self) {
        let mut events = std::mem::take(&mut self.events);
        self.wire.advance(self.now, &mut events);
        for event in events.drain(..) {
            // The run saves no events about nodes and faults, because replaying `faults.jsonl` repeats them.
            let Event::Message(event) = event else { continue };
            let record = self.record(&event);
            let MessageEvent { at, transition, envelope } = event;
            let Address::Node(node) = envelope.to else { continue };
            if let Address::Node(from) = envelope.from {
                let arrived = (transition == Transition::Delivered).then_some(at);
                self.observe((from, node), &envelope, arrived, record);
            }
            if let (Address::Node(_), false) = (envelope.from, envelope.is_copy) {
                let bytes = envelope.payload.line.len();
                self.under_way_bytes = self.under_way_bytes.saturating_sub(bytes);
            }
            match transition {
                Transition::Delivered => self.hand_over(node, at, &envelope, record),
                Transition::Dropped(DropReason::Overflow) => self.on_overflow(envelope.from),
                _ => {}
            }
        }
        self.events = events;
    }

    /// Returns the message's index in the transcript, if it has arrived and is kept there.
    fn record(&mut self, event: &MessageEvent<Message>) -> Option<u32> {
        self.journal.record(event, self.phases.main.unwrap_or(self.now), &self.kinds);
        // A comparison explains no failure.
        self.experiment.is_none().then(|| self.transcript.on_message(event))?
    }

    /// Collects evidence from a message between nodes whose fate is known.
    fn observe(
        &mut self,
        (from, to): (usize, usize),
        envelope: &Envelope<Message>,
        arrived: Option<Instant>,
        record: Option<u32>,
    ) {
        let Envelope { sent, payload: message, .. } = envelope;
        let Reading { is_reply, values, .. } = &message.reading;
        let passage =
            Passage { from, to, sent: *sent, arrived, is_reply: *is_reply, values, record };
        self.flow.on_passage(&passage);
        if envelope.is_copy {
            return;
        }
        self.watch_for_circling(&passage, message);
        self.counted_bytes += message.body.len();
        if self.counted_bytes > COUNTED_BYTES_MAX {
            self.machine.sends.is_partial = true;
            return;
        }
        let (sender, round_trip) =
            ((from, self.since_start(*sent)), self.config.mean_latency(2.0, 0.0));
        self.machine.sends.on_sent(sender, *is_reply, values, round_trip);
    }

    fn hand_over(
        &mut self,
        node: usize,
        at: Instant,
        envelope: &Envelope<Message>,
        record: Option<u32>,
    ) {
        let Envelope { id, from, payload: message, .. } = envelope;
        self.probes.on_given(node, at);
        if let Some(value) = message.broadcast {
            self.machine.sends.on_under_way(&[value], self.since_start(at));
            self.probes.on_origin(node, value);
            self.probes.on_broadcast(value, at);
            self.dialect.evidence.on_broadcast(node, &[value]);
            if !self.flow.on_broadcast(value, node, at, record) {
                self.transcript.end(at);
            }
            self.losses.on_broadcast(node, value, self.since_start(at));
            self.propagation.broadcast(value, node as u32, self.since_start(at));
        }
        let line = self.line(*id, *from, node, message);
        if self.config.log_net_recv {
            let line = String::from_utf8_lossy(&line);
            self.orders.push(Order::Say(format!("{} gets {line}", self.config.nodes[node])));
        }
        let is_part_of_set_up = match from {
            Address::Client(_) => matches!(self.kinds.name(message.kind), "init" | "topology"),
            // A node may ask its peers for their values before it answers `init`.
            Address::Node(_) => message.reading.is_reply,
        };
        if is_part_of_set_up {
            self.orders.push(Order::Write { node, due: Some(at), line });
        } else {
            self.write_or_hold(node, *from, Some(at), line);
        }
        match from {
            Address::Node(peer) => {
                let reading = &message.reading;
                self.dialect.on_delivered(
                    at - Instant::START,
                    (*peer, node),
                    reading,
                    !reading.is_reply,
                );
                if !reading.is_reply {
                    self.silences.on_peer_request(node);
                }
                self.probes.on_handed(node, at, &reading.values);
                self.propagation.delivered(node as u32, self.values_at_stake(message));
            }
            Address::Client(_) if self.faults.is_paused(node) => {}
            Address::Client(_) => {
                self.silences.on_request(node, message.broadcast.is_some(), at);
            }
        }
    }

    /// A message as its receiver gets it.
    pub(super) fn line(&self, id: u64, from: Address, to: usize, message: &Message) -> Arc<[u8]> {
        let nodes = &self.config.nodes;
        lines::delivered(id, Name(from, nodes), &nodes[to], &message.line[message.body.clone()])
    }

    pub(super) fn on_overflow(&mut self, from: Address) {
        if let Address::Node(node) = from {
            self.note(node, What::Flooded);
            let name = &self.config.nodes[node];
            let cause = format!(
                "{name} sends faster than its peers can take it: {} messages wait for one of \
                 them.",
                network::QUEUE_MAX
            );
            self.end_because_of(node, Cut::Stopped(cause.into()));
        }
    }

    pub(super) fn send(&mut self, from: Address, to: Address, message: Message) {
        if let (Address::Node(node), Address::Node(_)) = (from, to) {
            self.count_traffic(&message);
            self.under_way_bytes += message.line.len();
            if self.under_way_bytes > UNDER_WAY_BYTES_MAX {
                self.note(node, What::Flooded);
                let mib = UNDER_WAY_BYTES_MAX >> 20;
                let cause = format!(
                    "{} floods the network: more than {mib} MiB of messages are under way.",
                    self.config.nodes[node]
                );
                self.end_because_of(node, Cut::Stopped(cause.into()));
                return;
            }
        }
        let sent = self.begin(from, to, message);
        // No fault of a plan looks at a message's content.
        if let Some(copy) = self.wire.carry(sent, &Content::UNKNOWN) {
            self.record(&copy);
        }
    }

    /// Hands a client's request to a node, ahead of the messages that wait for that node.
    pub(super) fn send_at_once(&mut self, client: usize, node: usize, request: Message) {
        let sent = self.begin(Address::Client(client), Address::Node(node), request);
        let delivered = self.wire.bypass(sent);
        let record = self.record(&delivered);
        self.hand_over(node, self.now, &delivered.envelope, record);
    }

    /// Records that a message is sent, and returns that event.
    fn begin(&mut self, from: Address, to: Address, message: Message) -> MessageEvent<Message> {
        if self.config.log_net_send {
            let line = String::from_utf8_lossy(&message.line);
            self.orders.push(Order::Say(format!("sent: {line}")));
        }
        let sent = self.wire.begin(self.now, from, to, message);
        self.record(&sent);
        sent
    }

    /// Notes and returns a client's request.
    pub(super) fn request(
        &mut self,
        client: usize,
        node: usize,
        kind: &str,
        fields: &str,
        asked: Asked,
    ) -> Message {
        let id = self.clients.ask(client, node, asked, self.now + asked.timeout());
        let name = &self.config.nodes[node];
        let (line, body) = lines::request(&format!("c{client}"), name, kind, fields, id);
        Message {
            line,
            body,
            kind: self.kinds.of(kind),
            reading: Reading::default(),
            broadcast: None,
        }
    }
}
