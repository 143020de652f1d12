//! The messages of a cluster, on the testbed's wire.

use std::ops::Range;
use std::sync::Arc;

use super::Cluster;
use super::{ClusterConfig, Event};
use crate::lines;
use crate::network::{Address, Envelope, Network};
use crate::recording::Event as Recorded;
use crate::testbed::{self, MessageEvent, Transition, Wire};

/// The memory for messages in flight, including held messages. Further messages are dropped.
const FLIGHT_BYTES_MAX: usize = 256 << 20;
/// The memory that a message takes besides its line, roughly.
const OVERHEAD_BYTES: usize = 256;

/// A message of a node or a client.
#[derive(Clone, Debug)]
pub(super) struct Message {
    /// The names of the sender and the receiver.
    pub(super) src: String,
    pub(super) dest: String,
    /// The line as it was printed; only the body, if the message is the owner's.
    pub(super) line: Arc<[u8]>,
    /// The position of the body in the line.
    pub(super) body: Range<usize>,
}

impl Message {
    pub(super) fn of_body(src: &str, dest: &str, body: &[u8]) -> Self {
        Self { src: src.into(), dest: dest.into(), line: body.into(), body: 0..body.len() }
    }

    pub(super) fn body(&self) -> &[u8] {
        &self.line[self.body.clone()]
    }
}

/// An empty wire.
pub(super) fn wire(config: &ClusterConfig) -> Wire<Message> {
    Wire::new(Network::new(config.nodes.len(), config.latency, config.seed))
        .with_memory(FLIGHT_BYTES_MAX, |message| message.line.len() + OVERHEAD_BYTES)
}

/// The sender and the receiver of a message that has been on the network.
pub(super) fn link(envelope: &Envelope<Message>) -> (usize, usize) {
    match (envelope.from, envelope.to) {
        (Address::Node(from), Address::Node(to)) => (from, to),
        _ => unreachable!("the messages of clients bypass the network"),
    }
}

impl Cluster {
    fn begin(&mut self, message: Message) -> MessageEvent<Message> {
        let [from, to] = [&message.src, &message.dest]
            .map(|name| self.place_of(name).map_or(Address::Client(0), Address::Node));
        self.wire.begin(self.host.now(), from, to, message)
    }

    /// Puts a message between nodes on the network. `kind` is its type.
    pub(super) fn carry(&mut self, message: Message, kind: &str) {
        let sent = self.begin(message);
        let (now, (from, to)) = (sent.at, link(&sent.envelope));
        self.happened.push(Event::Sent { from, to, line: sent.envelope.payload.line.clone() });
        self.tape.record(now, &sent);
        let content = self.tape.last_content(kind, to);
        if let Some(copy) = self.wire.carry(sent, &content) {
            self.tape.record(now, &copy);
        }
    }

    /// Records a message that is delivered without the network, and returns its `id`.
    pub(super) fn bypass(&mut self, message: Message) -> u64 {
        let sent = self.begin(message);
        self.tape.record(sent.at, &sent);
        let delivered = self.wire.bypass(sent);
        self.tape.record(delivered.at, &delivered);
        delivered.envelope.id
    }

    pub(super) fn move_messages(&mut self) {
        let mut events = Vec::new();
        self.wire.advance(self.host.now(), &mut events);
        self.on_events(events);
    }

    /// Records a change of the wire at once, so that it comes before the messages that are sent next.
    pub(super) fn take_events(&mut self) {
        let events = self.wire.take_events();
        self.on_events(events);
    }

    fn on_events(&mut self, events: Vec<testbed::Event<Message>>) {
        for event in events {
            let event = match event {
                testbed::Event::Message(event) => event,
                testbed::Event::Change(change) => {
                    self.record(Recorded::of_change(&change, &self.config.nodes));
                    continue;
                }
            };
            self.tape.record(self.host.now(), &event);
            let (from, to) = link(&event.envelope);
            let Envelope { id, payload: it, .. } = event.envelope;
            match event.transition {
                Transition::Delivered => {
                    self.hand_over(
                        Some(from),
                        to,
                        lines::delivered(id, &it.src, &it.dest, it.body()),
                    );
                }
                Transition::Dropped(reason) => {
                    let line = it.line;
                    self.happened.push(Event::Dropped { from, to, line, reason });
                }
                Transition::Sent | Transition::Held | Transition::Resumed => {}
            }
        }
    }

    /// Writes a line to a node's stdin.
    pub(super) fn hand_over(&mut self, from: Option<usize>, to: usize, line: Arc<[u8]>) {
        if self.is_up(to) {
            self.host.write(to, &line);
            self.host.flush();
            self.happened.push(Event::Arrived { from, to, line });
        }
    }
}
