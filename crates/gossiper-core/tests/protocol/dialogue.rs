//! A node whose peers the test plays, with a record of when the node has sent which frame.

use std::time::Duration;

use gossiper_core::{
    Acked, Config, Frame, Input, Instant, Message, NodeId, Notice, Output, Payload, Rumor, RumorId,
    StreamDigest, Topology, Unfinished, Zone, Zones,
};

use crate::support::bench::{Bench, agreeing_answer, framed, payload, rumor};

/// A report that all but the end of a packet has arrived, whatever its size.
pub(crate) const ARRIVING: Notice = Notice::Arriving { arrived: usize::MAX };

/// A frame that the node has sent. All times of a dialogue are milliseconds since the node's start.
#[derive(Clone, Debug)]
pub(crate) struct Sent {
    pub(crate) at: u64,
    pub(crate) to: u64,
    pub(crate) frame: Frame,
}

impl Sent {
    /// The sequence numbers of the frame's rumors.
    pub(crate) fn sequences(&self) -> Vec<u64> {
        self.frame.rumors.iter().map(|rumor| rumor.id.expect("it has a name").sequence).collect()
    }

    pub(crate) fn has_rumors(&self) -> bool {
        !self.frame.rumors.is_empty()
    }

    pub(crate) fn has_digest(&self) -> bool {
        self.frame.streams.is_some()
    }

    pub(crate) fn is_on_link(&self) -> bool {
        self.frame.number > 0
    }
}

pub(crate) struct Dialogue {
    pub(crate) bench: Bench,
    sent: Vec<Sent>,
    /// The plain messages, each with its receiver.
    pub(crate) plain: Vec<(u64, Message)>,
    /// When the node has reported a value as undelivered, and to which neighbor.
    pub(crate) failures: Vec<(u64, u64)>,
}

impl Dialogue {
    pub(crate) fn new(bench: Bench) -> Self {
        Self { bench, sent: Vec::new(), plain: Vec::new(), failures: Vec::new() }
    }

    /// A node of a star around node 0, one second after its start.
    pub(crate) fn in_star(me: u64, members: u64, config: Config) -> Self {
        let mut node = Self::new(Bench::on_computed_tree(me, members, config));
        node.bench.node.enable_notices();
        node.wait(1_000);
        node
    }

    /// Node 0 of two that [keep](keeping) their payloads. Unlike in a star of two, large values have trees of their own.
    pub(crate) fn in_pair() -> Self {
        let mut node = Self::in_star(0, 2, keeping());
        node.give(Input::Topology(Topology::computed(NodeId(0))));
        node
    }

    /// A node that [keeps](keeping) its payloads, with the even nodes in one zone and the odd nodes in another.
    pub(crate) fn in_two_zones(me: u64, members: u64) -> Self {
        let mut node = Self::in_star(me, members, keeping());
        node.bench
            .node
            .set_zones(Zones::new((0..members).map(|node| (NodeId(node), Zone(1 + node % 2)))));
        node.wait_in_agreement(1_000);
        node.take();
        node
    }

    pub(crate) fn now(&self) -> u64 {
        (self.bench.now - Instant::START).as_millis() as u64
    }

    pub(crate) fn awaited(&self) -> usize {
        self.bench.node.awaited().forwards
    }

    /// Takes the frames that the node has sent since the last call.
    pub(crate) fn take(&mut self) -> Vec<Sent> {
        std::mem::take(&mut self.sent)
    }

    /// Like [`take`](Self::take), but returns only the frames of one kind.
    pub(crate) fn take_if(&mut self, is_wanted: impl Fn(&Sent) -> bool) -> Vec<Sent> {
        self.take().into_iter().filter(is_wanted).collect()
    }

    /// Like [`take`](Self::take), if the node has sent exactly one frame.
    #[track_caller]
    pub(crate) fn take_one(&mut self) -> Sent {
        assert_eq!(self.sent.len(), 1, "the node should have sent one frame: {:?}", self.sent);
        self.sent.remove(0)
    }

    #[track_caller]
    pub(crate) fn expect_silence_for(&mut self, ms: u64) {
        self.wait(ms);
        assert!(self.sent.is_empty(), "the node should have been silent: {:?}", self.sent);
    }

    /// Returns the frames that the outputs add to the record.
    fn record(&mut self, outputs: Vec<Output>) -> Vec<Sent> {
        let (at, before) = (self.now(), self.sent.len());
        for output in outputs {
            match output {
                Output::Send { to, message: Message::Frame(frame), .. } => {
                    self.sent.push(Sent { at, to: to.0, frame: *frame });
                }
                Output::Send { to, message, .. } => self.plain.push((to.0, message)),
                Output::Undelivered { neighbor, .. } => self.failures.push((at, neighbor.0)),
                Output::Deliver { .. } | Output::Missed { .. } => {}
            }
        }
        self.sent[before..].to_vec()
    }

    pub(crate) fn give(&mut self, input: Input) {
        let outputs = self.bench.give(input);
        self.record(outputs);
    }

    /// A client broadcasts a new, small value.
    pub(crate) fn broadcast(&mut self) {
        self.give(Input::Broadcast(payload(&self.bench.node.payload_count().to_string())));
    }

    /// The host adds kept payloads in one input, so that they are all ready to leave together.
    pub(crate) fn add_kept(&mut self, count: usize, size: usize) {
        self.give(Input::Merge { from: NodeId::GUEST, payloads: vec![Payload::kept(size); count] });
    }

    pub(crate) fn receive(&mut self, from: u64, frame: Frame) {
        self.receive_message(from, framed(frame));
    }

    /// A message comes from a peer that speaks frames.
    pub(crate) fn receive_message(&mut self, from: u64, message: Message) {
        let outputs = self.bench.receive(from, message);
        self.record(outputs);
    }

    /// A message comes from a peer that announces nothing.
    pub(crate) fn receive_plainly(&mut self, from: u64, message: Message) {
        let outputs = self.bench.receive_plainly(from, 7, message);
        self.record(outputs);
    }

    /// The host reports that a packet of `len` bytes from a peer has advanced.
    pub(crate) fn report_arriving(&mut self, from: u64, len: usize) {
        let packet = Unfinished { arrived: len / 2, len };
        let outputs = self
            .bench
            .call(|node, now, outbox| node.on_arriving(now, NodeId(from), packet, outbox));
        self.record(outputs);
        self.wait(0);
    }

    pub(crate) fn receive_notice(&mut self, from: u64, notice: Notice) {
        let outputs =
            self.bench.call(|node, now, outbox| node.on_notice(now, NodeId(from), notice, outbox));
        self.record(outputs);
        self.wait(0);
    }

    /// Time passes, and these peers report every 100 ms that a packet from the node is advancing.
    pub(crate) fn wait_sending_to(&mut self, ms: u64, peers: &[u64]) {
        for _ in 0..ms / 100 {
            self.wait(100);
            peers.iter().for_each(|&peer| self.receive_notice(peer, ARRIVING));
        }
    }

    /// A frame's receiver acknowledges all frames up to that one, and claims to hold the same as the node.
    pub(crate) fn acknowledge(&mut self, sent: &Sent) {
        self.receive(sent.to, agreeing_answer(&sent.frame));
    }

    /// Time passes, and the peers stay silent.
    pub(crate) fn wait(&mut self, ms: u64) {
        self.wait_answering(ms, |_| None);
    }

    /// Time passes, and the peers acknowledge at once what the node sends meanwhile.
    pub(crate) fn wait_in_agreement(&mut self, ms: u64) {
        self.wait_answering(ms, |sent| Some(agreeing_answer(&sent.frame)));
    }

    /// Time passes, and the receiver of each numbered frame gives this answer at once.
    pub(crate) fn wait_answering(&mut self, ms: u64, answer: impl Fn(&Sent) -> Option<Frame>) {
        let end = self.bench.now + Duration::from_millis(ms);
        while self.bench.node.next_wakeup().is_some_and(|due| due <= end) {
            let (_, outputs) = self.bench.wake();
            let mut unanswered = self.record(outputs);
            while let Some(sent) = unanswered.pop() {
                if let Some(answer) = answer(&sent).filter(|_| sent.frame.is_numbered()) {
                    let outputs = self.bench.receive(sent.to, framed(answer));
                    unanswered.extend(self.record(outputs));
                }
            }
        }
        self.bench.now = end;
    }
}

/// Settings under which only the links speak. Neither a round nor a first digest comes for ten hours.
pub(crate) fn only_links() -> Config {
    Config { gossip_interval: Duration::from_secs(36_000), ..Config::default() }
}

/// Like [`only_links`], and values never wait for the pace.
pub(crate) fn unpaced() -> Config {
    Config { pace: Duration::ZERO, ..only_links() }
}

/// Like [`unpaced`], for a host that keeps the payloads.
pub(crate) fn keeping() -> Config {
    Config { only_frames: true, ..unpaced() }
}

/// A peer's frame on a link that needs no acknowledgement.
pub(crate) fn sign_of_life() -> Frame {
    Frame { incarnation: 9, number: 1, floor: 2, ..Frame::default() }
}

/// A peer's frame on a link, with a new value. The peer still waits for all earlier frames.
pub(crate) fn push(number: u64) -> Frame {
    let rumors: Vec<Rumor> = vec![rumor(1, number, 1, &format!("pushed {number}"))];
    Frame { number, floor: 1, rumors, ..sign_of_life() }
}

/// A rumor of its origin's first start.
pub(crate) fn id(origin: u64, sequence: u64) -> RumorId {
    RumorId { origin: NodeId(origin), incarnation: 1, sequence }
}

/// A peer's frame on a link, with kept payloads of this size. Its number is the first rumor's sequence number.
pub(crate) fn push_kept(ids: &[RumorId], size: usize) -> Frame {
    let rumors =
        ids.iter().map(|&id| Rumor { id: Some(id), hops: 0, payload: Payload::kept(size) });
    Frame { number: ids[0].sequence, floor: 1, rumors: rumors.collect(), ..sign_of_life() }
}

/// Acknowledges these frames, and no others.
pub(crate) fn acknowledging<'a>(arrived: impl IntoIterator<Item = &'a Sent>) -> Frame {
    let beyond = arrived.into_iter().map(|sent| (sent.frame.number, sent.frame.number)).collect();
    Frame { acked: Some(Acked { incarnation: 1, beyond, ..Acked::default() }), ..sign_of_life() }
}

/// A peer's frame outside of a link.
pub(crate) fn unlinked() -> Frame {
    Frame { incarnation: 9, ..Frame::default() }
}

/// A peer's digest outside of a link.
pub(crate) fn showing(streams: impl IntoIterator<Item = StreamDigest>) -> Frame {
    Frame { streams: Some(Vec::from_iter(streams)), ..unlinked() }
}

/// The first rumors of a node's first start.
pub(crate) fn stream(origin: u64, upto: u64) -> StreamDigest {
    StreamDigest { origin: NodeId(origin), incarnation: 1, upto, beyond: vec![] }
}

pub(crate) fn times(sent: &[Sent]) -> Vec<u64> {
    sent.iter().map(|sent| sent.at).collect()
}

/// The time from each frame to the next.
pub(crate) fn pauses(sent: &[Sent]) -> Vec<u64> {
    sent.windows(2).map(|pair| pair[1].at - pair[0].at).collect()
}

pub(crate) fn receivers(sent: &[Sent]) -> Vec<u64> {
    sent.iter().map(|sent| sent.to).collect()
}

/// The sequence numbers of the rumors in all these frames.
pub(crate) fn sequences(sent: &[Sent]) -> Vec<u64> {
    sent.iter().flat_map(Sent::sequences).collect()
}
