//! A computed tree in which some nodes turn out to be other programs, which may pass nothing on.

use std::time::Duration;

use gossiper_core::{
    Config, DIALECT, Frame, Input, Message, MessageId, NodeId, Output, Strategy, Topology,
};

use crate::support::bench::{Bench, framed, frames, messages, payload, rumor, values};
use crate::support::config;

/// The receivers and the values of the plain pushes.
fn plain_pushes(outputs: Vec<Output>) -> Vec<(u64, String)> {
    let mut sent = messages(outputs);
    sent.retain(|(_, message)| matches!(message, Message::Broadcast { .. }));
    sent.into_iter().map(|(to, message)| (to, values(&message).remove(0))).collect()
}

#[test]
fn a_node_that_takes_over_from_another_program_sends_its_new_neighbors_the_earlier_values() {
    let mut heir = Bench::new(1, 4, config(Strategy::Tree));
    heir.give(Input::Topology(Topology::computed(NodeId(1))));
    // Node 3 is a gossiper node, which finds what it lacks by a digest.
    heir.receive(3, Message::Ack { of: MessageId(99) });
    assert_eq!(plain_pushes(heir.broadcast("7")), [(0, "7".into())]);

    // The root's answer announces nothing.
    let outputs = heir.receive_plainly(0, 5, Message::Ack { of: MessageId(0) });
    assert_eq!((heir.node.uplink(), plain_pushes(outputs)), (None, vec![(2, "7".into())]));
}

#[test]
fn a_program_that_replaces_a_gossiper_node_gets_the_values_of_the_frames_that_it_refuses() {
    let mut leaf = Bench::on_computed_tree(1, 3, config(Strategy::Tree));
    assert_eq!(plain_pushes(leaf.broadcast("7")), []);
    let outputs = leaf.receive_plainly(0, 5, Message::NotSupported { of: MessageId(0) });
    assert_eq!((leaf.node.uplink(), plain_pushes(outputs)), (None, vec![(0, "7".into())]));
}

#[test]
fn a_member_that_has_left_may_come_back_as_another_program() {
    let mut root = Bench::on_computed_tree(0, 2, config(Strategy::Tree));
    root.give(Input::PeerDown(NodeId(1)));
    root.give(Input::PeerUp(NodeId(1)));
    assert_eq!(plain_pushes(root.broadcast("7")), [(1, "7".into())]);
}

#[test]
fn late_answers_of_another_program_extend_the_time_out_on_a_computed_tree() {
    let mut root = Bench::new(0, 2, config(Strategy::Tree));
    root.broadcast("7");
    root.now = root.now + Duration::from_millis(400);
    root.receive_plainly(1, 5, Message::Ack { of: MessageId(0) });
    root.broadcast("8");
    root.run_for(Duration::from_millis(900));
    assert_eq!(root.node.stats().failures, 0);
    root.run_for(Duration::from_secs(1));
    assert_eq!(root.node.stats().failures, 1);
}

#[test]
fn the_host_finds_the_messages_that_an_acknowledgement_by_value_stands_for() {
    let mut root = Bench::new(0, 3, Config::default());
    root.give_links(&[(0, 1), (0, 2)]);
    root.broadcast("7");
    root.broadcast("8");
    assert_eq!(root.node.awaited_forwards(NodeId(2), b"7"), [MessageId(1)]);
    assert_eq!(root.node.awaited_forwards(NodeId(1), b"8"), [MessageId(2)]);
    assert_eq!(root.node.awaited_forwards(NodeId(1), b"9"), []);
}

#[test]
fn only_a_peer_that_announces_this_version_or_a_later_one_gets_frames() {
    for (version, gets_frames) in [(DIALECT - 1, false), (DIALECT, true), (DIALECT + 1, true)] {
        let mut root = Bench::new(0, 2, config(Strategy::Tree));
        let (dialect, message) = (Some(version), Message::Ack { of: MessageId(99) });
        root.give(Input::Received { from: NodeId(1), id: None, dialect, message });
        assert_eq!(!frames(root.broadcast("7")).is_empty(), gets_frames, "version {version}");
    }
}

/// A gossiper node may have named the rumor before the other program replaced it.
#[test]
fn an_old_rumor_makes_neither_another_program_nor_a_stranger_a_gossiper_node() {
    let mut root = Bench::on_computed_tree(0, 3, config(Strategy::Tree));
    root.receive_plainly(1, 5, Message::NotSupported { of: MessageId(0) });
    let rumors = vec![rumor(1, 1, 0, "7"), rumor(9, 1, 0, "8")];
    root.receive(2, framed(Frame { rumors, ..Frame::default() }));
    for sender in [1, 9] {
        let answers = root.receive_plainly(sender, 6, Message::Sync { payloads: Vec::new() });
        assert!(matches!(answers[..], [Output::Send { dialect: None, .. }]), "{answers:?}");
    }
}

/// The course's nodes take a push without hops for one from the value's origin.
#[test]
fn an_own_value_that_a_neighbor_has_refused_in_a_frame_goes_out_without_hops() {
    for links in [&[(0, 1)][..], &[(0, 1), (1, 2), (2, 0)]] {
        let mut leaf = Bench::on_computed_tree(1, 2, config(Strategy::Tree));
        leaf.give_links(links);
        leaf.broadcast("7");
        let sent = messages(leaf.receive_plainly(0, 5, Message::NotSupported { of: MessageId(0) }));
        assert!(matches!(sent[..], [(0, Message::Broadcast { hops: None, .. })]), "{sent:?}");
    }
}

/// The answers to the first pushes show whether the rest can go out in one frame.
#[test]
fn an_unknown_neighbor_gets_the_first_values_of_one_input_and_the_others_wait() {
    let mut leaf = Bench::new(1, 2, config(Strategy::Tree));
    let payloads = (0..50).map(|value| payload(&value.to_string())).collect();
    let pushed = plain_pushes(leaf.give(Input::Merge { from: NodeId::GUEST, payloads })).len();
    assert!((4..20).contains(&pushed), "{pushed} plain pushes");
    let sent = frames(leaf.receive(0, Message::Ack { of: MessageId(0) }));
    assert!(matches!(&sent[..], [(0, frame)] if frame.rumors.len() == 50 - pushed), "{sent:?}");
}

#[test]
fn a_first_node_that_restarts_as_a_relay_is_the_uplink_whichever_of_its_frames_comes_first() {
    for numbers in [[1, 0], [0, 1]] {
        let mut heir = Bench::on_computed_tree(1, 3, config(Strategy::Tree));
        // A node that names itself as its uplink doesn't relay.
        let uplink = Some(NodeId(0));
        heir.receive(0, framed(Frame { incarnation: 8, number: 1, uplink, ..Frame::default() }));
        assert_eq!(heir.node.uplink(), None);
        for number in numbers {
            heir.receive(0, framed(Frame { incarnation: 9, number, ..Frame::default() }));
        }
        assert_eq!(heir.node.uplink(), Some(NodeId(0)), "frames {numbers:?}");
    }
}
