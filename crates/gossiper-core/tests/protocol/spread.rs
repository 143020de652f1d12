//! Where a new value goes without a tree, and what it carries on its way.

use std::collections::BTreeSet;

use gossiper_core::{Config, Frame, Input, Message, NodeId, Payload, RumorId, Strategy};

use crate::support::bench::{Bench, framed, frames, messages, payload, rumor};
use crate::support::config;

/// The rule of the course's first task, for every place of the node and of the source in the list.
#[test]
fn a_new_value_goes_to_k_random_peers_and_never_back_to_its_source() {
    const MEMBERS: u64 = 5;
    let pairs = (0..MEMBERS).flat_map(|me| (0..=MEMBERS).map(move |source| (me, source)));
    for (me, source) in pairs {
        let others = BTreeSet::from_iter((0..MEMBERS).filter(|&peer| peer != me && peer != source));
        for (strategy, fanout, expected) in [
            (Strategy::Gossip, 1, 1),
            (Strategy::Hybrid, 2, 2),
            (Strategy::Gossip, 9, others.len()),
            (Strategy::Flood, 1, others.len()),
        ] {
            let case = format!("{strategy:?} with fanout {fanout}, from {source} through {me}");
            let mut bench = Bench::new(me, MEMBERS, Config { fanout, ..config(strategy) });
            // The source is a peer, a stranger, or the node's own client.
            let mut give = |value: &str| {
                let gossip = Message::Gossip { payload: payload(value), hops: 0, id: None };
                let outputs = if source == me {
                    bench.broadcast(value)
                } else {
                    bench.receive(source, gossip)
                };
                Vec::from_iter(messages(outputs).into_iter().map(|(to, _)| to))
            };
            let mut ever_drawn = BTreeSet::new();
            for value in (0..30).map(|value| value.to_string()) {
                let receivers = give(&value);
                let distinct = BTreeSet::from_iter(receivers.iter().copied());
                assert_eq!((receivers.len(), distinct.len()), (expected, expected), "{case}");
                assert_eq!(give(&value), [0_u64; 0], "{case}: a known value goes nowhere");
                ever_drawn.extend(distinct);
            }
            assert_eq!(ever_drawn, others, "{case}");
        }
    }
}

#[test]
fn a_new_fanout_holds_for_the_next_value() {
    let mut bench = Bench::new(0, 9, config(Strategy::Gossip));
    bench.give(Input::Configure { fanout: Some(5), gossip_interval: None });
    assert_eq!(messages(bench.broadcast("7")).len(), 5);
}

/// Otherwise, each receiver would give the value a name of its own, and all digests would differ.
#[test]
fn a_value_from_another_program_goes_on_under_one_name() {
    let mut relay = Bench::on_computed_tree(0, 4, Config::default());
    let push = Message::Broadcast { payload: payload("7"), hops: None, id: None };
    let sent = frames(relay.receive_plainly(1, 5, push)).into_iter();
    let sent = Vec::from_iter(sent.map(|(to, frame)| (to, frame.rumors)));
    assert_eq!(sent, [2, 3].map(|to| (to, vec![rumor(0, 1, 1, "7")])));
}

#[test]
fn a_random_push_carries_its_name_to_a_peer_that_understands_it() {
    let mut bench = Bench::new(0, 3, config(Strategy::Gossip));
    // Node 1 has named a rumor, so it is a gossiper node. Node 2 announces that it is one.
    let rumors = vec![rumor(1, 1, 0, "7")];
    bench.receive(2, framed(Frame { rumors, ..Frame::default() }));
    let id = Some(RumorId { origin: NodeId(0), incarnation: 1, sequence: 1 });
    let gossip = Message::Gossip { payload: payload("8"), hops: 0, id };
    assert_eq!(messages(bench.broadcast("8")), [(1, gossip.clone()), (2, gossip)]);
}

#[test]
fn a_payload_that_is_forgotten_before_it_has_left_is_not_sent() {
    let config = Config { only_frames: true, ..Config::default() };
    let mut bench = Bench::on_computed_tree(0, 2, config);
    // Four leave at once, and the others wait for the pace.
    (0..6).for_each(|_| drop(bench.give(Input::Broadcast(Payload::kept(5)))));
    bench.give(Input::Forget(vec![4]));
    let sent = frames(bench.give(Input::Flush)).into_iter().flat_map(|(_, frame)| frame.rumors);
    assert_eq!(Vec::from_iter(sent.map(|rumor| rumor.payload.place())), [Some(5)]);
}

#[test]
fn a_guest_gets_only_an_answer_which_counts_as_no_message_to_a_peer() {
    let mut bench = Bench::new(0, 1, Config::default());
    let sync = Message::Sync { payloads: vec![payload("7"), payload("8"), payload("7")] };
    let answers = messages(bench.receive(NodeId::GUEST.0, sync));
    assert!(matches!(answers[..], [(_, Message::SyncOk { new_count: 2, .. })]), "{answers:?}");
    assert_eq!(bench.node.stats().messages_sent, 0);
}
