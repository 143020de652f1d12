//! No report of progress, no notice, and no copy harms a node, whoever has sent it and whatever it claims.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use allocation_counter::measure;
use gossiper_core::{
    Config, Frame, Input, Instant, Message, Node, NodeId, Notice, Outbox, Output, Payload, RumorId,
    Shape, Unfinished, Zone, Zones,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::dialogue::{id, keeping, push_kept};
use crate::progress::{BULK, MEGABYTE};
use crate::properties::{MEMBERS, input, rumor_id};
use crate::support::bench::{Bench, agreeing_answer, framed, payload};
use crate::support::{STRATEGIES, cases, config};
use crate::trees::{LARGE, SMALL};

/// A call of the host to node 0.
#[derive(Clone, Debug)]
enum Call {
    Input(Input),
    Arriving(NodeId, usize),
    Notice(NodeId, Notice),
    Copy(RumorId, Payload),
    /// A peer pushes a rumor of this size.
    Push(u64, RumorId, usize),
    /// A peer acknowledges the node's last frame.
    Answer(u64),
    Zones(u64),
    Shape(Shape),
}

/// The node itself, its peers, a stranger, and the guest.
fn anyone() -> impl Strategy<Value = NodeId> {
    prop_oneof![12 => (0..=MEMBERS).prop_map(NodeId), 1 => Just(NodeId::GUEST)]
}

/// Mostly the few rumors that the node is likely to hold.
fn likely_id() -> impl Strategy<Value = RumorId> {
    prop_oneof![4 => (0..3_u64, 1..5_u64).prop_map(|(origin, sequence)| id(origin, sequence)), 1 => rumor_id()]
}

fn size() -> impl Strategy<Value = usize> {
    select(&[0, 1, SMALL, LARGE, BULK, MEGABYTE, MEGABYTE, u32::MAX as usize])
}

fn notice() -> impl Strategy<Value = Notice> {
    let pace = select(vec![Duration::ZERO, Duration::from_secs(1), Duration::MAX]);
    let rumors = || vec(likely_id(), 0..4);
    prop_oneof![
        4 => prop_oneof![size(), Just(usize::MAX)].prop_map(|arrived| Notice::Arriving { arrived }),
        1 => Just(Notice::Coming),
        2 => (rumors(), rumors()).prop_map(|(pushed, repaired)| Notice::UnderWay { pushed, repaired }),
        2 => (rumors(), rumors()).prop_map(|(pushed, repaired)| Notice::Awaiting { pushed, repaired }),
        2 => (anyone(), rumors(), pace).prop_map(|(to, rumors, pace)| Notice::Slow { to, rumors, pace }),
        2 => (anyone(), rumors()).prop_map(|(to, rumors)| Notice::Served { to, rumors }),
    ]
}

fn call() -> impl Strategy<Value = Call> {
    let copied = prop_oneof![size().prop_map(Payload::kept), select(&["7", "8"]).prop_map(payload)];
    let shape = prop_oneof![
        Just(Shape::Mesh),
        proptest::option::of(anyone()).prop_map(|uplink| Shape::Sparse { uplink })
    ];
    prop_oneof![
        8 => input().prop_map(Call::Input),
        6 => size().prop_map(|size| Call::Input(Input::Broadcast(Payload::kept(size)))),
        1 => anyone().prop_map(|peer| Call::Input(Input::Unreachable(peer))),
        1 => vec(0..9_usize, 0..3).prop_map(|places| Call::Input(Input::Forget(places))),
        8 => (anyone(), prop_oneof![size(), Just(usize::MAX)]).prop_map(|(from, len)| Call::Arriving(from, len)),
        24 => (anyone(), notice()).prop_map(|(from, notice)| Call::Notice(from, notice)),
        4 => (likely_id(), copied).prop_map(|(id, payload)| Call::Copy(id, payload)),
        6 => (1..MEMBERS, likely_id(), size()).prop_map(|(from, id, size)| Call::Push(from, id, size)),
        8 => (1..MEMBERS).prop_map(Call::Answer),
        1 => (1..3_u64).prop_map(Call::Zones),
        1 => shape.prop_map(Call::Shape),
    ]
}

/// The host of node 0. Its bench fails the test if the node never rests.
struct Host {
    bench: Bench,
    last_frames: BTreeMap<u64, Frame>,
    delivered: BTreeSet<usize>,
}

impl Host {
    fn call(&mut self, call: Call) {
        let bench = &mut self.bench;
        let outputs = match call {
            Call::Input(input) => bench.give(input),
            Call::Arriving(from, len) => bench.call(|node, now, outbox| {
                node.on_arriving(now, from, Unfinished { arrived: len / 2, len }, outbox)
            }),
            Call::Notice(from, notice) => {
                bench.call(|node, now, outbox| node.on_notice(now, from, notice, outbox))
            }
            Call::Copy(id, payload) => {
                bench.call(|node, now, outbox| node.on_copy(now, id, &payload, outbox))
            }
            Call::Push(from, id, size) => bench.receive(from, framed(push_kept(&[id], size))),
            Call::Answer(from) => match self.last_frames.get(&from) {
                Some(frame) => bench.receive(from, framed(agreeing_answer(frame))),
                None => Vec::new(),
            },
            Call::Zones(count) => {
                let zones = (0..MEMBERS).map(|node| (NodeId(node), Zone(1 + node % count)));
                bench.call(|node, _, _| node.set_zones(Zones::new(zones)))
            }
            Call::Shape(shape) => bench.call(|node, _, _| node.set_shape(shape)),
        };
        self.bench.node.check_invariants();
        self.check(outputs);
    }

    fn check(&mut self, outputs: Vec<Output>) {
        for (to, notice) in self.bench.take_notices() {
            assert!(self.bench.node.peers().any(|peer| peer.0 == to), "{notice:?} goes to {to}");
        }
        for output in outputs {
            match output {
                Output::Deliver { place } => assert!(self.delivered.insert(place), "{place} twice"),
                Output::Send { to, message, .. } => {
                    assert_ne!(to, NodeId(0), "the node sends itself {message:?}");
                    if let Message::Frame(frame) = message {
                        self.last_frames.insert(to.0, *frame);
                    }
                }
                Output::Undelivered { .. } | Output::Missed { .. } => {}
            }
        }
    }

    fn wait(&mut self, time: Duration) {
        let outputs = self.bench.run_for(time);
        self.check(outputs);
    }
}

proptest! {
    #![proptest_config(cases(64))]

    #[test]
    fn no_call_breaks_an_invariant_or_keeps_the_node_from_resting(
        strategy in prop_oneof![Just(gossiper_core::Strategy::Hybrid), select(&STRATEGIES)],
        calls in vec((select(&[0, 0, 5, 50, 100, 300]), call()), 0..80),
    ) {
        let bench = Bench::on_computed_tree(0, MEMBERS, config(strategy));
        let mut host = Host { bench, last_frames: BTreeMap::new(), delivered: BTreeSet::new() };
        for (wait_ms, call) in calls {
            host.wait(Duration::from_millis(wait_ms));
            host.call(call);
        }
        host.wait(Duration::from_secs(3));
        let Bench { node, now, .. } = &host.bench;
        prop_assert!(!node.awaits_bulk(*now));
        prop_assert_eq!(node.payload_count(), host.delivered.len());
    }
}

/// Returns how many bytes a node gains during the second of two equally long series of steps.
fn growth(config: Config, steps: u64, mut step: impl FnMut(&mut Node, u64, &mut Outbox)) -> i64 {
    let mut node = Node::new(NodeId(0), &[NodeId(1)], config, 1, 1, Instant::START);
    let mut run = |numbers: std::ops::Range<u64>| {
        numbers.for_each(|number| step(&mut node, number, &mut Outbox::default()));
    };
    run(0..steps);
    measure(|| run(steps..2 * steps)).bytes_current
}

#[test]
fn a_node_keeps_nothing_about_the_packets_and_notices_of_peers_that_have_left() {
    let bytes = growth(keeping(), 200, |node, number, outbox| {
        let (now, peer) = (Instant::START, NodeId(2 + number));
        node.handle(now, Input::PeerUp(peer), outbox);
        node.handle(now, Input::Unreachable(peer), outbox);
        node.on_arriving(now, peer, Unfinished { arrived: 1, len: MEGABYTE }, outbox);
        node.on_notice(now, peer, Notice::Arriving { arrived: 1 }, outbox);
        let (pushed, repaired) = (vec![id(1, 1)], Vec::new());
        node.on_notice(now, peer, Notice::Awaiting { pushed, repaired }, outbox);
        node.handle(now, Input::PeerDown(peer), outbox);
    });
    assert!(bytes < 1_000, "{bytes} bytes");
}
