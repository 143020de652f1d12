//! Whole clusters on links with limited rates, whose hosts report progress and carry notices and copies.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossiper_core::{
    Config, Frame, Input, Instant, NodeId, Notice, Output, PROGRESS_INTERVAL, Payload, RumorId,
    Unfinished,
};
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, proptest};
use proptest::sample::select;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};

use crate::progress::MEGABYTE;
use crate::support::bench::{Bench, framed, frames};
use crate::support::cases;
use crate::trees::{LARGE, SMALL};

/// The step of the clock, which is also the latency of each link.
const TICK: Duration = Duration::from_millis(20);

/// Rates in bytes per tick: 10 Mbit/s and 1 Gbit/s.
const SLOW: usize = 25_000;
const FAST: usize = 100 * SLOW;

#[derive(Clone, Copy, Debug)]
struct Rates {
    up: usize,
    down: usize,
}

enum Packet {
    Frame(Frame),
    Notice(Notice),
    Copy(RumorId, usize),
}

impl Packet {
    /// The bytes of the packet's payloads.
    fn len(&self) -> usize {
        match self {
            Self::Frame(frame) => frame.rumors.iter().map(|rumor| rumor.payload.size()).sum(),
            Self::Notice(_) => 0,
            Self::Copy(_, size) => *size,
        }
    }
}

/// One direction of a connection, which carries its packets in order.
#[derive(Default)]
struct Stream {
    packets: VecDeque<Packet>,
    /// How many bytes of the first packet have arrived.
    arrived: usize,
    /// How long the first packet has advanced without a report.
    unreported: Duration,
}

struct Mesh {
    nodes: Vec<Bench>,
    rates: Vec<Rates>,
    streams: BTreeMap<(usize, usize), Stream>,
    /// How many of 100 notices and copies get lost, and how many of 100 frames.
    hint_loss: u32,
    frame_loss: u32,
    rng: ChaCha8Rng,
    /// The bytes of all payloads that the nodes have sent.
    bytes: usize,
    /// How often a node has served another node's child.
    reliefs: usize,
}

impl Mesh {
    fn new(rates: Vec<Rates>, seed: u64) -> Self {
        let config =
            Config { only_frames: true, pace: Duration::from_millis(1), ..Config::default() };
        let members = rates.len() as u64;
        let nodes =
            (0..members).map(|me| Bench::on_computed_tree(me, members, config.clone())).collect();
        let (streams, rng) = (BTreeMap::new(), ChaCha8Rng::seed_from_u64(seed));
        let mut mesh =
            Self { nodes, rates, streams, hint_loss: 0, frame_loss: 0, rng, bytes: 0, reliefs: 0 };
        mesh.run_for(Duration::from_secs(2));
        mesh
    }

    fn now(&self) -> Instant {
        self.nodes[0].now
    }

    fn publish(&mut self, origin: usize, size: usize) {
        let bench = &mut self.nodes[origin];
        let place = bench.node.payload_count();
        let outputs = bench.give(Input::Broadcast(Payload::kept(size)));
        let id = bench.node.rumor_id(place).expect("the node names its values");
        for to in bench.node.copy_receivers(place) {
            self.send(origin, to.0, Packet::Copy(id, size));
        }
        self.carry_out(origin, outputs);
    }

    fn carry_out(&mut self, from: usize, outputs: Vec<Output>) {
        for (to, notice) in self.nodes[from].take_notices() {
            self.reliefs += usize::from(matches!(notice, Notice::Served { .. }));
            self.send(from, to, Packet::Notice(notice));
        }
        for (to, frame) in frames(outputs) {
            let notice = self.nodes[from].node.notice_before_digest(self.now(), NodeId(to));
            if let Some(notice) = notice.filter(|_| frame.streams.is_some()) {
                self.send(from, to, Packet::Notice(notice));
            }
            self.send(from, to, Packet::Frame(frame));
        }
    }

    fn send(&mut self, from: usize, to: u64, packet: Packet) {
        self.bytes += packet.len();
        let loss =
            if matches!(packet, Packet::Frame(_)) { self.frame_loss } else { self.hint_loss };
        if self.rng.next_u32() % 100 >= loss {
            self.streams.entry((from, to as usize)).or_default().packets.push_back(packet);
        }
    }

    /// Advances the clock. The streams with payloads share the rates of their ends equally.
    fn tick(&mut self) {
        let outputs = Vec::from_iter(self.nodes.iter_mut().map(|bench| bench.run_for(TICK)));
        self.streams.retain(|_, stream| !stream.packets.is_empty());
        let (mut uploads, mut downloads) = (vec![0; self.nodes.len()], vec![0; self.nodes.len()]);
        for (&(from, to), stream) in &self.streams {
            let is_loaded = usize::from(stream.packets.iter().any(|packet| packet.len() > 0));
            uploads[from] += is_loaded;
            downloads[to] += is_loaded;
        }
        let mut outputs = Vec::from_iter(outputs.into_iter().enumerate());
        for (&(from, to), stream) in &mut self.streams {
            let up = self.rates[from].up / uploads[from].max(1);
            let down = self.rates[to].down / downloads[to].max(1);
            outputs.push((to, stream.advance(up.min(down), from as u64, &mut self.nodes[to])));
        }
        outputs.into_iter().for_each(|(node, outputs)| self.carry_out(node, outputs));
    }

    fn run_for(&mut self, time: Duration) {
        (0..time.div_duration_f64(TICK) as usize).for_each(|_| self.tick());
    }

    /// Runs until these nodes hold `count` values, and returns how long that took.
    #[track_caller]
    fn run_until_held(&mut self, nodes: &[usize], count: usize) -> Duration {
        let start = self.now();
        while let Some(node) =
            nodes.iter().find(|&&node| self.nodes[node].node.payload_count() != count)
        {
            assert!(self.now() - start < Duration::from_secs(120), "node {node} lacks a value");
            self.tick();
        }
        self.now() - start
    }

    /// Node 0 publishes ten megabytes one by one, so that each other node is a relay twice. Returns the longest
    /// time that a value took to the nodes other than node 5.
    fn worst_delay(&mut self) -> Duration {
        let delays = (1..=10).map(|count| {
            self.publish(0, MEGABYTE);
            let delay = self.run_until_held(&[1, 2, 3, 4], count);
            self.run_until_held(&[5], count);
            self.run_for(Duration::from_millis(200));
            delay
        });
        delays.max().expect("there are ten")
    }
}

impl Stream {
    /// Carries this many bytes to the receiver, and returns its outputs.
    fn advance(&mut self, bytes: usize, from: u64, to: &mut Bench) -> Vec<Output> {
        let mut outputs = Vec::new();
        self.arrived += bytes;
        self.unreported += TICK;
        while let Some(len) = self.packets.front().map(Packet::len) {
            if self.arrived < len {
                if self.unreported >= PROGRESS_INTERVAL {
                    self.unreported = Duration::ZERO;
                    outputs.extend(to.call(|node, now, outbox| {
                        node.on_arriving(
                            now,
                            NodeId(from),
                            Unfinished { arrived: self.arrived, len },
                            outbox,
                        )
                    }));
                }
                return outputs;
            }
            (self.arrived, self.unreported) = (self.arrived - len, Duration::ZERO);
            outputs.extend(match self.packets.pop_front().expect("it has a length") {
                Packet::Frame(frame) => to.receive(from, framed(frame)),
                Packet::Notice(notice) => {
                    to.call(|node, now, outbox| node.on_notice(now, NodeId(from), notice, outbox))
                }
                Packet::Copy(id, size) => {
                    to.call(|node, now, outbox| node.on_copy(now, id, &Payload::kept(size), outbox))
                }
            });
        }
        self.arrived = 0;
        outputs
    }
}

/// Six fast nodes, except that node 5 has these rates.
fn beside(odd: Rates) -> Mesh {
    Mesh::new([vec![Rates { up: FAST, down: FAST }; 5], vec![odd]].concat(), 1)
}

#[test]
fn on_equal_links_each_node_gets_one_copy_and_only_the_first_value_causes_a_relief() {
    let mut mesh = Mesh::new(vec![Rates { up: SLOW, down: SLOW }; 6], 1);
    // Without any measurement, the origin has to try whether its other links are faster.
    mesh.publish(0, MEGABYTE);
    mesh.run_until_held(&[1, 2, 3, 4, 5], 1);
    mesh.run_for(Duration::from_secs(1));
    mesh.reliefs = 0;
    for count in 2..=6 {
        mesh.publish(0, MEGABYTE);
        mesh.run_until_held(&[1, 2, 3, 4, 5], count);
    }
    mesh.run_for(Duration::from_secs(2));
    assert_eq!((mesh.reliefs, mesh.bytes), (0, 6 * 5 * MEGABYTE));
    assert!(mesh.nodes.iter().all(|bench| bench.node.stats().failures == 0));
}

#[test]
fn a_node_that_receives_slowly_delays_the_others_by_about_a_time_out_at_most() {
    // A megabyte takes 1.6 s to node 5.
    let mut mesh = beside(Rates { up: FAST, down: SLOW / 2 });
    let delay = mesh.worst_delay();
    assert!(delay < Duration::from_millis(700), "{delay:?}");
    // Until the origin has measured its own link to node 5, the relay seems to be the slow one.
    assert!(mesh.bytes <= (10 * 5 + 1) * MEGABYTE, "{} bytes", mesh.bytes);
}

#[test]
fn a_node_that_sends_slowly_delays_the_others_by_less_than_a_second() {
    // Node 5 needs 3.2 s for the copies to its four children.
    let delay = beside(Rates { up: SLOW, down: FAST }).worst_delay();
    assert!(delay < Duration::from_secs(1), "{delay:?}");
}

fn rates() -> impl Strategy<Value = Rates> {
    let rate = || select(&[SLOW, 4 * SLOW, FAST]);
    (rate(), rate()).prop_map(|(up, down)| Rates { up, down })
}

proptest! {
    #![proptest_config(cases(24))]

    #[test]
    fn every_value_reaches_every_node_whichever_notices_and_copies_get_lost(
        rates in vec(rates(), 3..8),
        writes in vec((0..8_usize, select(&[SMALL, LARGE, MEGABYTE / 4, MEGABYTE]), 0..500_u64), 1..8),
        hint_loss in select(&[0, 20, 60, 100]),
        frame_loss in select(&[0, 10]),
        seed in any::<u64>(),
    ) {
        let nodes = Vec::from_iter(0..rates.len());
        let mut mesh = Mesh { hint_loss, frame_loss, ..Mesh::new(rates, seed) };
        for &(origin, size, pause_ms) in &writes {
            mesh.publish(origin % nodes.len(), size);
            mesh.run_for(Duration::from_millis(pause_ms));
        }
        mesh.run_until_held(&nodes, writes.len());
    }
}
