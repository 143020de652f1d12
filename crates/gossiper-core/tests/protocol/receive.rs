//! A node records the values that arrive, and forwards some of them.

use std::ops::Range;
use std::time::Duration;

use gossiper_core::{
    Config, Delivery, Frame, Input, Message, MessageId, NodeId, Output, Payload, Rumor, RumorId,
    Strategy, Via,
};

use crate::support::bench::{Bench, framed, frames, messages, payload, rumor, values};
use crate::support::config;

/// Rumors of a node that has left, in a frame that belongs to no link.
fn repair(sequences: Range<u64>) -> Frame {
    let rumors = sequences.map(|sequence| rumor(9, sequence, 4, &sequence.to_string())).collect();
    Frame { incarnation: 9, rumors, ..Frame::default() }
}

fn on_link(frame: Frame) -> Frame {
    Frame { number: 1, floor: 1, ..frame }
}

fn received(message: Message) -> Input {
    Input::Received { from: NodeId(1), id: None, dialect: None, message }
}

#[test]
fn a_value_is_recorded_counted_and_passed_on_as_its_first_copy_has_arrived() {
    let (value, id) = (|| payload("1"), None);
    let ways = [
        (Input::Broadcast(value()), Via::Tree, 0),
        (received(Message::Broadcast { payload: value(), hops: Some(2), id }), Via::Tree, 3),
        (received(Message::Gossip { payload: value(), hops: 3, id }), Via::Gossip, 4),
        (received(Message::Sync { payloads: vec![value()] }), Via::Gossip, 1),
        (Input::Merge { from: NodeId(1), payloads: vec![value()] }, Via::Gossip, 1),
        (received(framed(on_link(repair(1..2)))), Via::Tree, 5),
        (received(framed(repair(1..2))), Via::Gossip, 5),
    ];
    for (first, via, hops) in ways.clone() {
        let mut root = Bench::on_computed_tree(0, 3, Config::default());
        let (to, frame) = frames(root.give(first.clone())).pop().expect("it is passed on");
        assert_eq!((to, frame.rumors[0].hops), (2, hops), "{first:?}");
        for (later, ..) in ways.clone() {
            let sent = frames(root.give(later));
            assert!(sent.iter().all(|(_, frame)| frame.rumors.is_empty()), "{first:?}: {sent:?}");
        }
        assert_eq!(root.node.delivery(b"1"), Some(Delivery { via, hops }), "{first:?}");
        let counts = (root.node.stats().tree_deliveries, root.node.stats().gossip_deliveries);
        assert_eq!(counts, if via == Via::Tree { (1, 0) } else { (0, 1) }, "{first:?}");
    }
}

#[test]
fn a_kept_payload_that_the_host_merges_has_a_name_at_once_and_is_pushed_on() {
    let merge = || Input::Merge { from: NodeId(1), payloads: vec![Payload::kept(5)] };
    let mut root = Bench::on_computed_tree(0, 3, Config::default());
    assert!(matches!(frames(root.give(merge()))[..], [(2, _)]));

    let mut alone = Bench::new(0, 1, Config::default());
    alone.give(merge());
    assert_eq!(alone.node.rumor_id(0), rumor(0, 1, 0, "").id);
}

#[test]
fn a_value_that_two_nodes_have_named_keeps_its_first_name() {
    let mut bench = Bench::new(0, 3, Config::default());
    for origin in [1, 2] {
        let id = rumor(origin, 1, 0, "7").id;
        bench.receive(origin, Message::Gossip { payload: payload("7"), hops: 0, id });
    }
    assert_eq!((bench.node.rumor_id(0), bench.node.held().len()), (rumor(1, 1, 0, "7").id, 2));
}

#[test]
fn a_value_that_waits_for_a_neighbor_stays_here_if_that_neighbor_sends_it() {
    let mut leaf = Bench::on_computed_tree(1, 3, Config::default());
    // Four leave at once, and the others wait for the pace.
    (1..=6).for_each(|value| drop(leaf.broadcast(&value.to_string())));
    leaf.receive(0, framed(on_link(repair(5..6))));
    let sent = messages(leaf.give(Input::Flush));
    assert_eq!(Vec::from_iter(sent.iter().flat_map(|(_, message)| values(message))), ["6"]);
}

#[test]
fn a_known_value_is_acknowledged_even_in_a_form_that_the_node_could_not_keep() {
    let mut bench = Bench::new(0, 2, Config { payload_bytes_max: 3, ..Config::default() });
    bench.broadcast("7");
    let push =
        Message::Broadcast { payload: Payload::with_key(b"7.000", b"7"), hops: None, id: None };
    let ack = Message::Ack { of: MessageId(5) };
    assert_eq!(messages(bench.receive_plainly(1, 5, push)), [(1, ack)]);
    assert_eq!(bench.node.stats().payloads_refused, 0);
}

/// How many values a root pushes on after a message from node 1, and the peers to which it sends a
/// digest on their link. It has held `held` values before.
fn passed_on(held: u64, message: Message) -> (usize, Vec<u64>) {
    let mut root = Bench::on_computed_tree(0, 3, config(Strategy::Tree));
    let outputs = root.receive(1, framed(repair(1..held + 1)));
    root.acknowledge(outputs);
    root.run_in_agreement(Duration::from_secs(9));
    let outputs = root.receive(1, message);
    let mut sent = root.acknowledge(outputs);
    sent.extend(root.run_in_agreement(Duration::from_secs(9)));
    let digests = sent.iter().filter(|(_, frame)| frame.number > 0 && frame.streams.is_some());
    (sent.iter().map(|(_, frame)| frame.rumors.len()).sum(), digests.map(|&(to, _)| to).collect())
}

#[test]
fn a_node_that_has_only_caught_up_sends_its_other_neighbors_a_digest_instead_of_the_values() {
    let history = |sequences| framed(Frame { asks: true, ..repair(sequences) });
    let sync = |count: u64| {
        let payloads = repair(1..count + 1).rumors.into_iter().map(|rumor| rumor.payload);
        Message::Sync { payloads: payloads.collect() }
    };
    for (case, held, message, expected) in [
        ("one batch", 0, framed(repair(1..65)), (64, vec![])),
        ("more than a batch", 0, framed(repair(1..66)), (0, vec![2])),
        ("half of all values", 100, framed(repair(101..201)), (100, vec![])),
        ("most of all values", 100, framed(repair(101..202)), (0, vec![2])),
        ("a part of a history", 100, history(101..102), (0, vec![2])),
        ("a known part of a history", 100, history(1..2), (0, vec![])),
        ("a short sync", 0, sync(64), (64, vec![])),
        ("a long sync", 0, sync(65), (0, vec![2])),
    ] {
        assert_eq!(passed_on(held, message), expected, "{case}");
    }
}

/// Each push would take a message of its own.
#[test]
fn without_a_tree_more_than_a_batch_of_values_is_left_to_the_rounds() {
    let mut bench = Bench::new(0, 3, config(Strategy::Gossip));
    for (sequences, pushes) in [(1..65, 64), (65..129, 64), (129..194, 0)] {
        assert_eq!(messages(bench.receive(1, framed(repair(sequences)))).len(), pushes);
    }
}

#[test]
fn a_node_goes_on_catching_up_after_a_part_that_only_lists_a_retired_stream_again() {
    let id = |origin| RumorId { origin: NodeId(origin), incarnation: 1, sequence: 1 };
    let mut bench = Bench::new(0, 2, config(Strategy::Gossip));
    bench.node.restore([(id(9), 100), (id(1), 100)], &[]);
    bench.give(Input::Forget(vec![0]));
    bench.node.retire(0, 100);
    let rumors = [9, 1].map(|it| Rumor { id: Some(id(it)), hops: 0, payload: Payload::kept(100) });
    let part = framed(Frame { rumors: rumors.into(), asks: true, ..Frame::default() });
    let answers = [part.clone(), part].map(|part| frames(bench.receive(1, part)).len());
    assert_eq!(answers, [1, 0], "the second part brings no progress");
}

#[test]
fn only_a_repair_that_brings_a_value_in_a_quiet_moment_counts_as_a_failed_tree() {
    for (case, arrivals, is_failure) in [
        ("a repair", vec![repair(2..3)], true),
        ("a push", vec![on_link(repair(2..3))], false),
        ("a repair of a known value", vec![repair(1..2)], false),
        ("a repair under load", vec![on_link(repair(2..3)), repair(3..4)], false),
    ] {
        let mut leaf = Bench::on_computed_tree(3, 25, Config::default());
        leaf.receive(0, framed(on_link(repair(1..2))));
        leaf.run_in_agreement(Duration::from_millis(9_500));
        arrivals.into_iter().for_each(|frame| drop(leaf.receive(0, framed(frame))));
        let before = leaf.node.stats().rounds;
        leaf.run_in_agreement(Duration::from_secs(5));
        assert_eq!(leaf.node.stats().rounds - before == 5, is_failure, "{case}");
    }
}

#[test]
fn a_sync_from_a_gossiper_node_begins_a_comparison() {
    let mut bench = Bench::new(0, 2, config(Strategy::Gossip));
    let answers = messages(bench.receive(1, Message::Sync { payloads: Vec::new() }));
    let [(1, Message::SyncOk { .. }), (1, Message::Frame(frame))] = &answers[..] else {
        panic!("{answers:?}")
    };
    assert!(frame.asks);
}

#[test]
fn a_strangers_frame_brings_values_but_gets_no_answer_and_no_link() {
    let mut bench = Bench::new(0, 1, config(Strategy::Tree));
    let frame = Frame { asks: true, streams: Some(Vec::new()), ..on_link(repair(1..2)) };
    assert_eq!(bench.receive(7, framed(frame)), [Output::Deliver { place: 0 }]);
    assert_eq!(bench.node.next_wakeup(), None);
}
