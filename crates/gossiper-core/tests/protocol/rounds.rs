//! A node with a tree skips most rounds while the tree works, and none after a sign that it has failed.

use std::time::Duration;

use gossiper_core::{
    Config, Frame, Input, Message, MessageId, NodeId, Output, Shape, Strategy, Topology, Zone,
    Zones,
};

use crate::dialogue::{Dialogue, receivers, sign_of_life};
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

/// The rounds in 400 intervals, in each of which the node learns two values.
fn rounds_under_load(mut bench: Bench) -> u64 {
    for value in 0..800 {
        let outputs = bench.broadcast(&value.to_string());
        bench.acknowledge(outputs);
        bench.run_in_agreement(INTERVAL / 2);
    }
    bench.node.stats().rounds
}

#[test]
fn under_load_a_working_tree_leaves_one_round_in_twenty_or_one_in_as_many_as_there_are_peers() {
    let star = |me, members| Bench::on_computed_tree(me, members, Config::default());
    let mut sparse = star(3, 5);
    sparse.node.set_shape(Shape::Sparse { uplink: Some(NodeId(0)) });
    for (bench, expected) in
        [(star(3, 100), 10..35), (star(3, 5), 75..125), (star(0, 5), 75..125), (sparse, 10..35)]
    {
        let rounds = rounds_under_load(bench);
        assert!(expected.contains(&rounds), "{rounds} rounds instead of {expected:?}");
    }
}

/// A node that holds one value, which it has pushed to no neighbor. So no link speaks.
fn holding_a_value(mut bench: Bench) -> Dialogue {
    bench.node.restore([(rumor(9, 1, 0, "").id.unwrap(), 10)], &[]);
    Dialogue::new(bench)
}

/// How many peers the node asks in each of its first intervals, outside of its links.
fn asked_per_interval<const N: usize>(mut node: Dialogue) -> [usize; N] {
    [(); N].map(|()| {
        node.wait(1_000);
        node.take_if(|sent| !sent.is_on_link()).len()
    })
}

#[test]
fn rounds_are_full_until_the_uplink_has_spoken_except_at_the_start_of_a_computed_tree() {
    // With this time-out, no neighbor becomes a suspect.
    let config = Config { ack_timeout: INTERVAL * 100, ..Config::default() };
    let computed = |me| holding_a_value(Bench::on_computed_tree(me, 25, config.clone()));
    let given = || {
        let mut bench = Bench::new(1, 25, config.clone());
        bench.give_links(&[(0, 1), (1, 2)]);
        holding_a_value(bench)
    };
    let hearing = |mut node: Dialogue, peer| {
        node.receive(peer, sign_of_life());
        asked_per_interval::<4>(node)
    };
    assert!(matches!(asked_per_interval(computed(3)), [0 | 1, 2, 2, 2]));
    assert_eq!(asked_per_interval(computed(0)), [2; 4]);
    assert_eq!(hearing(given(), 2), [2; 4]);
    for asked in [hearing(computed(3), 0), hearing(computed(0), 7), hearing(given(), 0)] {
        assert!(asked.iter().all(|&peers| peers < 2), "{asked:?}");
    }
}

#[test]
fn beside_another_program_rounds_become_rarer_after_eight_quiet_intervals() {
    let mut bench = Bench::new(1, 2, Config::default());
    bench.give_links(&[(0, 1)]);
    bench.broadcast("7");
    assert_eq!(rounds_in(&mut bench, 7), 7);
    let rounds = rounds_in(&mut bench, 60);
    assert!((4..20).contains(&rounds), "{rounds} rounds");
}

#[test]
fn a_difference_is_no_sign_of_a_failed_tree_while_the_value_is_fresh_or_if_no_rumor_is_sent() {
    let shows_nothing = || framed(Frame { streams: Some(Vec::new()), ..Frame::default() });
    let mut leaf = calm_leaf();
    let outputs = leaf.broadcast("8");
    leaf.acknowledge(outputs);
    leaf.run_in_agreement(INTERVAL);
    leaf.receive(9, shows_nothing());
    assert!(rounds_in(&mut leaf, 5) < 3);

    for (has_forgotten, expected) in [(true, 0..3), (false, 5..6)] {
        let mut leaf = holding_a_value(Bench::on_computed_tree(3, 25, Config::default())).bench;
        leaf.run_in_agreement(INTERVAL * 100 + INTERVAL / 2);
        leaf.give(Input::Forget(Vec::from_iter(has_forgotten.then_some(0))));
        assert_eq!(frames(leaf.receive(9, shows_nothing())).len(), 1);
        assert!(expected.contains(&rounds_in(&mut leaf, 5)), "forgotten: {has_forgotten}");
    }
}

#[test]
fn only_the_loss_of_the_uplink_starts_a_round_and_only_on_a_node_that_has_rounds() {
    for (me, lost, strategy) in [(0, 1, Strategy::Hybrid), (3, 0, Strategy::Tree)] {
        let mut bench = Bench::on_computed_tree(me, 5, config(strategy));
        bench.give(Input::Unreachable(NodeId(lost)));
        assert_eq!(bench.node.stats().rounds, 0);
    }
}

#[test]
fn a_node_without_values_asks_one_peer_in_a_round_unless_its_uplink_knows_that_it_is_a_child() {
    let asked = |me, shape| {
        let mut node = Dialogue::new(Bench::on_computed_tree(me, 25, Config::default()));
        node.bench.node.set_shape(shape);
        // After this, no round is skipped.
        node.give(Input::PeerUp(NodeId(25)));
        node.receive_message(25, Message::Ack { of: MessageId(999) });
        node.wait_in_agreement(3_000);
        receivers(&node.take_if(|sent| !sent.is_on_link())).len()
    };
    let sparse = Shape::Sparse { uplink: Some(NodeId(2)) };
    assert_eq!([asked(0, Shape::Mesh), asked(3, sparse), asked(3, Shape::Mesh)], [3, 3, 0]);
}

/// How many values the node's syncs have, and whether each announces frames.
fn syncs(outputs: Vec<Output>) -> Vec<(usize, bool)> {
    let syncs = outputs.into_iter().filter_map(|output| match output {
        Output::Send { message: Message::Sync { payloads }, dialect, .. } => {
            Some((payloads.len(), dialect.is_some()))
        }
        _ => None,
    });
    syncs.collect()
}

#[test]
fn on_a_computed_tree_a_timed_round_sends_all_values_only_to_a_known_other_program() {
    let mut root = Bench::new(0, 2, Config::default());
    root.give(Input::Topology(Topology::computed(NodeId(0))));
    root.receive_plainly(1, 5, Message::Gossip { payload: payload("7"), hops: 0, id: None });
    assert_eq!(syncs(root.give(Input::Round)), [(1, false)], "a client's round is the course's");
    assert_eq!(syncs(root.run_for(INTERVAL)), [(0, true)]);
    root.receive_plainly(1, 6, Message::SyncOk { of: MessageId(1), new_count: 0 });
    assert_eq!(syncs(root.run_for(INTERVAL)), [(1, true)]);
}

#[test]
fn without_a_tree_the_fifth_timed_sync_is_the_first_to_announce_frames() {
    let mut node = Bench::new(0, 2, config(Strategy::Gossip));
    node.broadcast("7");
    assert!((0..6).all(|_| syncs(node.give(Input::Round)) == [(1, false)]));
    assert_eq!(syncs(node.run_for(INTERVAL * 4)), [(1, false); 4]);
    assert_eq!(syncs(node.run_for(INTERVAL)), [(1, true)]);
}

#[test]
fn a_node_without_values_stops_asking_a_peer_that_is_another_program() {
    let mut node = Bench::new(0, 2, config(Strategy::Gossip));
    assert_eq!(syncs(node.run_for(INTERVAL)), [(0, true)]);
    node.receive_plainly(1, 5, Message::SyncOk { of: MessageId(0), new_count: 0 });
    assert_eq!(node.run_for(INTERVAL * 10), []);
}

#[test]
fn a_sync_has_up_to_a_mebibyte_or_a_single_value_and_a_dropped_one_skips_nothing() {
    let mut node = Bench::new(0, 2, config(Strategy::Gossip));
    for (letter, size) in [("a", 1 << 19), ("b", 1 << 19), ("c", 1), ("d", (1 << 20) + 1)] {
        node.broadcast(&letter.repeat(size));
    }
    node.give(Input::Partition([NodeId(1)].into()));
    node.give(Input::Round);
    node.give(Input::Partition([].into()));
    let sizes = (0..4).flat_map(|_| syncs(node.give(Input::Round))).map(|(values, _)| values);
    assert_eq!(Vec::from_iter(sizes), [2, 1, 1, 2]);
}
