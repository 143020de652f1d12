//! The guarantees of a host's calls to its node.

use std::collections::BTreeSet;
use std::time::Duration;

use gossiper_core::{
    Config, Input, Instant, Message, MessageId, NodeId, Outbox, Output, Payload, Refusal, Shape,
    Strategy, Topology, Zone, Zones,
};

use crate::support::bench::{Bench, frames, messages, payload};
use crate::support::config;

#[test]
#[should_panic(expected = "the host's clock went back")]
fn a_clock_that_goes_back_is_the_hosts_bug() {
    let mut bench = Bench::new(0, 2, Config::default());
    bench.after(1, Input::Wakeup);
    bench.now = Instant::START;
    bench.give(Input::Wakeup);
}

/// The node may have restarted, and lack everything.
#[test]
fn a_node_that_gets_no_input_wakes_up_to_ask_its_uplink() {
    let mut leaf = Bench::new(1, 2, config(Strategy::Tree));
    let sent = messages(leaf.run_for(Duration::from_secs(2)));
    assert!(matches!(sent[..], [(0, Message::Sync { .. }), ..]), "{sent:?}");
}

#[test]
fn a_setting_sends_nothing_and_leaves_what_is_due_to_the_next_wake_up() {
    for setting in [
        Input::Topology(Topology::computed(NodeId(1))),
        Input::Configure { fanout: Some(3), gossip_interval: None },
        Input::Partition(BTreeSet::new()),
        Input::PeerUp(NodeId(3)),
        Input::Forget(Vec::new()),
        Input::Unreadable(9),
    ] {
        let mut leaf = Bench::on_computed_tree(1, 3, Config::default());
        // Four leave at once, and the fifth waits for the pace.
        (0..5).for_each(|value| drop(leaf.broadcast(&value.to_string())));
        assert_eq!(leaf.after(200, setting.clone()), [], "{setting:?}");
        let (waited_ms, outputs) = leaf.wake();
        assert_eq!((waited_ms, frames(outputs).len()), (0, 1), "{setting:?}");
    }
}

#[test]
fn an_unreadable_payload_causes_no_output_even_while_values_wait_to_be_pushed() {
    let mut bench = Bench::new(0, 100, config(Strategy::Flood));
    let payloads = (0..50).map(|value| payload(&value.to_string())).collect();
    bench.give(Input::Merge { from: NodeId(1), payloads });
    assert!(bench.node.is_holding_back());
    assert_eq!(bench.give(Input::Unreadable(99)).len(), 0);
}

#[test]
fn gathered_values_share_a_frame_at_a_wake_up_that_is_due_at_once() {
    let mut leaf = Bench::on_computed_tree(1, 3, Config::default());
    let mut outbox = Outbox::default();
    assert!(outbox.is_empty());
    for value in ["7", "8"] {
        leaf.node.gather(leaf.now, Input::Broadcast(payload(value)), &mut outbox);
    }
    assert!(!outbox.is_empty());
    assert_eq!(Vec::from_iter(outbox.drain()), [0, 1].map(|place| Output::Deliver { place }));
    let (waited_ms, outputs) = leaf.wake();
    let lengths = frames(outputs).into_iter().map(|(to, frame)| (to, frame.rumors.len()));
    assert_eq!((waited_ms, Vec::from_iter(lengths)), (0, vec![(0, 2)]));
}

#[test]
fn the_hosts_own_messages_share_the_nodes_numbers_and_count_if_they_go_to_a_peer() {
    let mut bench = Bench::new(0, 2, Config::default());
    let numbers = [None, Some(NodeId(1)), None].map(|to| bench.node.number_message(to));
    assert_eq!(numbers, [0, 1, 2].map(MessageId));
    assert!(matches!(bench.broadcast("7")[..], [_, Output::Send { id: MessageId(3), .. }]));
    assert_eq!(bench.node.stats().messages_sent, 2);
}

#[test]
fn two_nodes_have_the_same_digest_exactly_if_they_hold_the_same_values() {
    let digest_of = |me, values: [&str; 2]| {
        let mut bench = Bench::new(me, 2, Config::default());
        values.into_iter().for_each(|value| drop(bench.broadcast(value)));
        bench.node.set_digest()
    };
    assert_eq!(digest_of(0, ["7", "8"]), digest_of(1, ["8", "7"]));
    assert_ne!(digest_of(0, ["7", "8"]), digest_of(0, ["7", "9"]));
}

#[test]
fn by_default_a_payload_has_at_most_15_mib() {
    let (bench, max) = (Bench::new(0, 1, Config::default()), 15 << 20);
    let refusal = bench.node.refusal(&Payload::new(&vec![0; max + 1]));
    assert_eq!(refusal, Some(Refusal::TooLarge { len: max + 1, max }));
}

#[test]
fn new_zones_are_due_at_once_and_the_same_zones_change_nothing() {
    let zones = Zones::new([(NodeId(0), Zone(7)), (NodeId(1), Zone(8))]);
    let mut root = Bench::on_computed_tree(0, 3, config(Strategy::Tree));
    root.node.set_zones(zones.clone());
    assert_eq!(root.wake().0, 0);
    let due = root.node.next_wakeup();
    root.node.set_zones(zones);
    assert!(due > Some(root.now) && root.node.next_wakeup() == due);
}

#[test]
fn a_shape_is_sparse_with_or_without_an_uplink() {
    let shapes = [None, Some(NodeId(0))].map(|uplink| Shape::Sparse { uplink });
    assert!(shapes.into_iter().all(Shape::is_sparse) && !Shape::Mesh.is_sparse());
}
