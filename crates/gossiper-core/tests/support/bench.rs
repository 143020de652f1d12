//! One node, driven by hand.

use std::time::Duration;

use gossiper_core::{
    Acked, Config, DIALECT, Frame, Input, Instant, Message, MessageId, Node, NodeId, Notice,
    Outbox, Output, Payload, Rumor, RumorId, Topology,
};

use super::guard::{Guard, check_at_the_end};

/// A node with a clock of its own.
pub(crate) struct Bench {
    pub(crate) node: Node,
    pub(crate) now: Instant,
    me: NodeId,
    outbox: Outbox,
    guard: Guard,
}

impl Drop for Bench {
    fn drop(&mut self) {
        check_at_the_end([&self.node]);
    }
}

impl Bench {
    /// A node without a topology that knows nothing about its peers.
    pub(crate) fn new(me: u64, members: u64, config: Config) -> Self {
        let ids: Vec<NodeId> = (0..members).map(NodeId).collect();
        let me = NodeId(me);
        let node = Node::new(me, &ids, config, 1, 1, Instant::START);
        Self { node, now: Instant::START, me, outbox: Outbox::default(), guard: Guard::default() }
    }

    /// A node on a computed tree, whose peers have all shown that they speak frames.
    pub(crate) fn on_computed_tree(me: u64, members: u64, config: Config) -> Self {
        let mut bench = Self::new(me, members, config);
        let ring: Vec<_> = (0..members).map(|node| (node, (node + 1) % members)).collect();
        bench.give_links(&ring);
        for peer in (0..members).filter(|&peer| peer != me) {
            bench.receive(peer, Message::Ack { of: MessageId(999) });
        }
        bench
    }

    /// Gives the node a topology with these links.
    pub(crate) fn give_links(&mut self, links: &[(u64, u64)]) {
        let link = |&(one, other)| (NodeId(one), vec![NodeId(other)]);
        let named: Vec<_> = links.iter().map(link).collect();
        assert_eq!(self.give(Input::Topology(Topology::new(self.me, &named))), []);
    }

    pub(crate) fn give(&mut self, input: Input) -> Vec<Output> {
        self.call(|node, now, outbox| node.handle(now, input, outbox))
    }

    /// Calls a method of the node that takes the time and an outbox.
    pub(crate) fn call(
        &mut self,
        call: impl FnOnce(&mut Node, Instant, &mut Outbox),
    ) -> Vec<Output> {
        call(&mut self.node, self.now, &mut self.outbox);
        let outputs = Vec::from_iter(self.outbox.drain());
        self.guard.on_input(&self.node, self.now, &outputs);
        outputs
    }

    /// Takes the notices since the last call, each with its receiver.
    pub(crate) fn take_notices(&mut self) -> Vec<(u64, Notice)> {
        self.outbox.drain_notices().map(|(to, notice)| (to.0, notice)).collect()
    }

    /// Something happens so many milliseconds later.
    pub(crate) fn after(&mut self, wait_ms: u64, input: Input) -> Vec<Output> {
        self.now = self.now + Duration::from_millis(wait_ms);
        self.give(input)
    }

    pub(crate) fn broadcast(&mut self, value: &str) -> Vec<Output> {
        self.give(Input::Broadcast(payload(value)))
    }

    /// A message comes from a peer that speaks frames.
    pub(crate) fn receive(&mut self, from: u64, message: Message) -> Vec<Output> {
        let (id, dialect) = (Some(MessageId(7)), Some(DIALECT));
        self.give(Input::Received { from: NodeId(from), id, dialect, message })
    }

    /// A message comes from a peer that announces nothing.
    pub(crate) fn receive_plainly(&mut self, from: u64, id: u64, message: Message) -> Vec<Output> {
        let (from, id) = (NodeId(from), Some(MessageId(id)));
        self.give(Input::Received { from, id, dialect: None, message })
    }

    /// Waits until the node wants to be woken, and wakes it. Gives how many milliseconds that took.
    pub(crate) fn wake(&mut self) -> (u64, Vec<Output>) {
        let before = self.now;
        self.now = self.node.next_wakeup().expect("something is due").max(self.now);
        ((self.now - before).as_millis() as u64, self.give(Input::Wakeup))
    }

    /// Lets everything happen that is due within this time.
    pub(crate) fn run_for(&mut self, time: Duration) -> Vec<Output> {
        let end = self.now + time;
        let mut outputs = Vec::new();
        while self.node.next_wakeup().is_some_and(|due| due <= end) {
            outputs.extend(self.wake().1);
        }
        self.now = end;
        outputs
    }

    /// The peers acknowledge these frames at once, and all that follow from that. They are a star around
    /// node 0, and claim to hold the same as the node. Returns all those frames.
    pub(crate) fn acknowledge(&mut self, outputs: Vec<Output>) -> Vec<(u64, Frame)> {
        let (mut sent, mut next) = (frames(outputs), 0);
        while let Some((peer, frame)) = sent.get(next) {
            next += 1;
            if frame.is_numbered() {
                let (peer, answer) = (*peer, agreeing_answer(frame));
                let uplink = (peer != 0).then_some(NodeId(0));
                sent.extend(frames(self.receive(peer, framed(Frame { uplink, ..answer }))));
            }
        }
        sent
    }

    /// Like [`run_for`](Self::run_for), with peers that [acknowledge](Self::acknowledge) every frame.
    pub(crate) fn run_in_agreement(&mut self, time: Duration) -> Vec<(u64, Frame)> {
        let end = self.now + time;
        let mut sent = Vec::new();
        while self.node.next_wakeup().is_some_and(|due| due <= end) {
            let (_, outputs) = self.wake();
            sent.extend(self.acknowledge(outputs));
        }
        self.now = end;
        sent
    }
}

pub(crate) fn payload(value: &str) -> Payload {
    Payload::new(value.as_bytes())
}

/// A rumor of the first start of its origin.
pub(crate) fn rumor(origin: u64, sequence: u64, hops: u32, value: &str) -> Rumor {
    let id = RumorId { origin: NodeId(origin), incarnation: 1, sequence };
    Rumor { id: Some(id), hops, payload: payload(value) }
}

/// Acknowledges a frame, and claims to hold the same as its sender.
pub(crate) fn agreeing_answer(frame: &Frame) -> Frame {
    let Frame { incarnation, number, summary, .. } = *frame;
    let acked = Some(Acked { incarnation, upto: number, ..Acked::default() });
    Frame { incarnation: 9, number: 1, floor: 2, acked, summary, ..Frame::default() }
}

/// A frame as a message.
pub(crate) fn framed(frame: Frame) -> Message {
    Message::Frame(Box::new(frame))
}

/// The messages in an outbox, with their receivers.
pub(crate) fn messages(outputs: Vec<Output>) -> Vec<(u64, Message)> {
    let sent = outputs.into_iter().filter_map(|output| match output {
        Output::Send { to, message, .. } => Some((to.0, message)),
        _ => None,
    });
    sent.collect()
}

/// The frames in an outbox, with their receivers.
pub(crate) fn frames(outputs: Vec<Output>) -> Vec<(u64, Frame)> {
    let frames = messages(outputs).into_iter().filter_map(|(to, message)| match message {
        Message::Frame(frame) => Some((to, *frame)),
        _ => None,
    });
    frames.collect()
}

/// The values in a message.
pub(crate) fn values(message: &Message) -> Vec<String> {
    let payloads: Vec<&Payload> = match message {
        Message::Broadcast { payload, .. } | Message::Gossip { payload, .. } => vec![payload],
        Message::Sync { payloads } => payloads.iter().collect(),
        Message::Frame(frame) => frame.rumors.iter().map(|rumor| &rumor.payload).collect(),
        _ => vec![],
    };
    payloads.iter().map(|payload| String::from_utf8_lossy(payload.bytes()).into_owned()).collect()
}
