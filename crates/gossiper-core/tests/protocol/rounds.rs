//! A node with a tree skips most rounds while the tree works, and none after a sign that it has failed.

use std::time::Duration;

use gossiper_core::{
    Config, Frame, Input, Message, MessageId, NodeId, Output, Shape, Strategy, Zone, Zones,
};

use crate::support::bench::{Bench, framed, frames, messages, payload, rumor};
use crate::support::config;

const INTERVAL: Duration = Duration::from_secs(1);

/// A leaf of a star of 25, which has agreed with all peers about one value for 100 intervals.
fn calm_leaf() -> Bench {
    let mut leaf = Bench::on_computed_tree(3, 25, Config::default());
    let outputs = leaf.broadcast("7");
    leaf.acknowledge(outputs);
    leaf.run_in_agreement(INTERVAL * 100 + INTERVAL / 2);
    leaf
}

fn rounds_in(bench: &mut Bench, intervals: u32) -> u64 {
    let before = bench.node.stats().rounds;
    bench.run_in_agreement(INTERVAL * intervals);
    bench.node.stats().rounds - before
}

#[test]
fn after_each_sign_of_a_failed_tree_five_rounds_in_a_row_take_place() {
    type Sign = fn(&mut Bench) -> Vec<Output>;
    let signs: [(&str, Sign); 6] = [
        ("a member joins", |leaf| leaf.give(Input::PeerUp(NodeId(25)))),
        ("the uplink leaves", |leaf| leaf.give(Input::PeerDown(NodeId(0)))),
        ("a connection breaks", |leaf| leaf.give(Input::Unreachable(NodeId(9)))),
        ("the zones change", |leaf| {
            leaf.node.set_zones(Zones::new((0..25).map(|node| (NodeId(node), Zone(1)))));
            Vec::new()
        }),
        ("a comparison brings a value", |leaf| {
            leaf.receive(9, framed(Frame { rumors: vec![rumor(9, 1, 0, "8")], ..Frame::default() }))
        }),
        ("a peer lacks an old value", |leaf| {
            leaf.receive(9, framed(Frame { streams: Some(Vec::new()), ..Frame::default() }))
        }),
    ];
    for (name, sign) in signs {
        let mut leaf = calm_leaf();
        let outputs = sign(&mut leaf);
        leaf.acknowledge(outputs);
        assert_eq!(rounds_in(&mut leaf, 5), 5, "{name}");
        assert!(rounds_in(&mut leaf, 40) < 8, "{name}: the rounds stay frequent");
    }
}

#[test]
fn while_the_tree_works_a_round_asks_one_peer_and_rounds_grow_rarer() {
    let mut leaf = calm_leaf();
    let before = leaf.node.stats().rounds;
    let sent = leaf.run_in_agreement(INTERVAL * 3_000);
    let rounds = leaf.node.stats().rounds - before;
    // One round in twenty would be 150.
    assert!((3..40).contains(&rounds), "{rounds} rounds");
    assert_eq!(sent.len() as u64, rounds);
    assert!(sent.iter().all(|(_, frame)| frame.asks && frame.streams.is_none()));
}

#[test]
fn beside_another_program_one_round_in_twenty_takes_place_forever() {
    let mut bench = Bench::new(1, 2, Config::default());
    bench.give_links(&[(0, 1)]);
    bench.broadcast("7");
    bench.run_for(INTERVAL * 100);
    let rounds = rounds_in(&mut bench, 2_000);
    assert!((70..130).contains(&rounds), "{rounds} rounds");
}

/// If its uplink dies, no other node knows that this node needs the values.
#[test]
fn a_node_of_a_sparse_tree_skips_no_round_while_it_hears_no_values() {
    let mut leaf = calm_leaf();
    leaf.node.set_shape(Shape::Sparse { uplink: Some(NodeId(2)) });
    assert!(leaf.node.next_wakeup().is_some_and(|due| due <= leaf.now));
    assert_eq!((leaf.node.uplink(), rounds_in(&mut leaf, 30)), (Some(NodeId(2)), 30));
}

#[test]
fn a_node_of_a_sparse_tree_compares_with_a_new_peer_at_once() {
    let mut leaf = calm_leaf();
    leaf.node.set_shape(Shape::Sparse { uplink: Some(NodeId(2)) });
    leaf.run_in_agreement(INTERVAL);
    leaf.give(Input::PeerUp(NodeId(25)));
    let sent = messages(leaf.run_for(INTERVAL / 10));
    assert!(sent.iter().any(|&(to, _)| to == 25), "{sent:?}");
}

#[test]
fn a_node_that_loses_its_uplink_asks_random_peers_at_once() {
    let mut leaf = calm_leaf();
    let sent = frames(leaf.give(Input::Unreachable(NodeId(0))));
    let questions = sent.iter().filter(|(_, frame)| frame.number == 0 && frame.asks);
    assert_eq!((leaf.node.uplink(), questions.count()), (Some(NodeId(1)), 2));
}

#[test]
fn a_node_counts_broadcasts_refusals_and_the_round_in_which_it_last_learned() {
    let mut bench = Bench::new(0, 2, config(Strategy::Gossip));
    bench.broadcast("7");
    bench.run_for(INTERVAL * 3);
    bench.receive_plainly(1, 5, Message::Sync { payloads: vec![payload("8")] });
    bench.run_for(INTERVAL * 2);
    bench.broadcast("7");
    bench.receive_plainly(1, 6, Message::NotSupported { of: MessageId(0) });
    let stats = bench.node.stats();
    assert_eq!((stats.rounds, stats.last_learning_round), (5, 3));
    assert_eq!((stats.broadcasts_received, stats.not_supported), (2, 1));
}
