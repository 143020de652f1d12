//! The node's invariants hold whatever its host calls and whatever its peers send, in any order.

use std::time::Duration;

use gossiper_core::{
    Config, Input, Message, NodeId, Payload, Shape, Strategy as Protocol, StreamDigest, Topology,
    Zone, Zones,
};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::properties::{MEMBERS, input, stream};
use crate::support::bench::Bench;
use crate::support::{STRATEGIES, cases};

#[derive(Clone, Debug)]
enum Call {
    Handle(Input),
    SetZones(Vec<u64>),
    SetShape(Shape),
    Retire { spent_max: usize, retired_max: usize },
    GiveUp(StreamDigest),
    ReportLost(usize),
    OfferAgain(usize),
}

fn call() -> impl Strategy<Value = Call> {
    let (peer, place) = ((0..MEMBERS).prop_map(NodeId), 0_usize..8);
    let sparse = option::of(peer.clone()).prop_map(|uplink| Shape::Sparse { uplink });
    prop_oneof![
        12 => input().prop_map(Call::Handle),
        1 => peer.prop_map(|peer| Call::Handle(Input::Unreachable(peer))),
        1 => vec(place.clone(), 0..9).prop_map(|places| Call::Handle(Input::Forget(places))),
        1 => place.clone().prop_map(|place| Call::Handle(Input::Unreadable(place))),
        1 => vec(0_u64..3, 0..6).prop_map(Call::SetZones),
        1 => prop_oneof![Just(Shape::Mesh), sparse].prop_map(Call::SetShape),
        2 => (0_usize..2, 0_usize..4)
            .prop_map(|(spent_max, retired_max)| Call::Retire { spent_max, retired_max }),
        1 => stream().prop_map(Call::GiveUp),
        1 => place.clone().prop_map(Call::ReportLost),
        1 => place.prop_map(Call::OfferAgain),
    ]
}

fn payloads(input: &mut Input) -> Vec<&mut Payload> {
    match input {
        Input::Broadcast(payload) => vec![payload],
        Input::Merge { payloads, .. } => payloads.iter_mut().collect(),
        Input::Received { message, .. } => match message {
            Message::Broadcast { payload, .. } | Message::Gossip { payload, .. } => vec![payload],
            Message::Sync { payloads } => payloads.iter_mut().collect(),
            Message::Frame(frame) => frame.rumors.iter_mut().map(|it| &mut it.payload).collect(),
            _ => vec![],
        },
        _ => vec![],
    }
}

/// The generated payloads are one byte each. The host keeps those whose byte is below `kept_below`.
fn play(me: u64, strategy: Protocol, kept_below: u8, calls: Vec<(u64, Call)>) {
    let mut bench = Bench::new(me, MEMBERS, Config { strategy, ..Config::default() });
    bench.give(Input::Topology(Topology::computed(NodeId(me))));
    for (wait_ms, call) in calls {
        bench.run_for(Duration::from_millis(wait_ms));
        match call {
            // The generated topologies are those of node 0.
            Call::Handle(Input::Topology(_)) if me != 0 => {}
            Call::Handle(mut input) => {
                for payload in payloads(&mut input) {
                    let byte = payload.bytes()[0];
                    if byte < kept_below {
                        *payload = Payload::kept(usize::from(byte).pow(4));
                    }
                }
                bench.give(input);
            }
            Call::SetZones(zones) => {
                let zones = (0..).map(NodeId).zip(zones.into_iter().map(Zone));
                bench.node.set_zones(Zones::new(zones));
            }
            Call::SetShape(shape) => bench.node.set_shape(shape),
            Call::Retire { spent_max, retired_max } => {
                _ = bench.node.retire(spent_max, retired_max)
            }
            Call::GiveUp(rumors) => _ = bench.node.give_up(&rumors),
            Call::ReportLost(place) => bench.node.report_lost(place),
            Call::OfferAgain(place) => bench.node.offer_again(place),
        }
        bench.node.check_invariants();
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..cases(50) })]

    #[test]
    fn no_call_breaks_an_invariant_whoever_keeps_the_payloads(
        me in 0..MEMBERS,
        strategy in prop::sample::select(&STRATEGIES[..]),
        calls in vec((0_u64..700, call()), 0..60),
    ) {
        for kept_below in [0, 17, u8::MAX] {
            play(me, strategy, kept_below, calls.clone());
        }
    }
}
