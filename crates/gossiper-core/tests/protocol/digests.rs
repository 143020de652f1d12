//! With which neighbors a node compares what it holds, and when.

use std::collections::BTreeSet;

use gossiper_core::{Config, Frame, Input, Message, NodeId, Shape, Strategy};

use crate::dialogue::{
    Dialogue, Sent, acknowledging, only_links, pauses, push, receivers, sign_of_life, times,
    unlinked, unpaced,
};
use crate::support::bench::{Bench, agreeing_answer, payload};
use crate::support::config;

const MINUTE: u64 = 60_000;

/// A node of a star without rounds, at its start.
fn starting(me: u64) -> Dialogue {
    Dialogue::new(Bench::on_computed_tree(me, 9, config(Strategy::Tree)))
}

/// Node 1 of the given tree 0 - 1 - 2. Its neighbors announce frames only after it has got the tree.
fn on_a_line(strategy: Strategy, speakers: &[u64]) -> Dialogue {
    let mut node = Dialogue::new(Bench::new(1, 3, config(strategy)));
    node.bench.give_links(&[(0, 1), (1, 2)]);
    for &peer in speakers {
        node.receive(peer, not_relaying(peer, sign_of_life()));
    }
    node
}

/// A peer that names itself as its uplink doesn't relay on a computed tree. On a given tree, all do so.
fn not_relaying(peer: u64, frame: Frame) -> Frame {
    Frame { uplink: Some(NodeId(peer)), ..frame }
}

/// Acknowledges a frame, and claims to hold nothing.
fn disagreeing(sent: &Sent) -> Option<Frame> {
    Some(acknowledging([sent]))
}

#[test]
fn after_a_second_each_node_shows_its_uplink_one_digest_at_a_time_of_its_own() {
    let first_digest = |me| {
        let mut leaf = starting(me);
        leaf.wait_in_agreement(10 * MINUTE);
        let sent = leaf.take_one();
        assert!(sent.to == 0 && sent.has_digest(), "{sent:?}");
        sent.at
    };
    let times = Vec::from_iter(BTreeSet::from_iter((1..9).map(first_digest)));
    assert!(times.len() == 8 && times.iter().all(|at| (1_000..1_250).contains(at)), "{times:?}");
    assert!(times[7] - times[0] > 125, "{times:?}");
    starting(0).expect_silence_for(10 * MINUTE);
}

#[test]
fn a_node_shows_no_digest_to_an_uplink_whose_latest_summary_equals_its_own() {
    for frame in [sign_of_life(), unlinked()] {
        let mut leaf = starting(3);
        leaf.broadcast();
        let sent = leaf.take_one();
        leaf.receive(0, acknowledging([&sent]));
        leaf.receive(0, Frame { summary: sent.frame.summary, ..frame });
        leaf.expect_silence_for(10 * MINUTE);
    }
}

#[test]
fn on_a_given_tree_a_node_compares_only_with_an_uplink_that_speaks_frames_and_never_in_a_flood() {
    let compared = |strategy, speakers: &[u64]| {
        let mut node = on_a_line(strategy, speakers);
        node.broadcast();
        for sent in node.take() {
            node.receive(sent.to, not_relaying(sent.to, acknowledging([&sent])));
        }
        for (peer, of) in [(0, 0), (2, 1)].into_iter().filter(|_| speakers.is_empty()) {
            node.receive_plainly(peer, Message::Ack { of: gossiper_core::MessageId(of) });
        }
        node.wait_answering(MINUTE, |sent| {
            Some(not_relaying(sent.to, agreeing_answer(&sent.frame)))
        });
        assert!(!node.plain.iter().any(|(_, message)| matches!(message, Message::Sync { .. })));
        let sent = node.take();
        assert!(sent.iter().all(|sent| sent.frame.uplink == Some(NodeId(1))));
        Vec::from_iter(sent.iter().filter(|sent| sent.has_digest()).map(|sent| sent.to))
    };
    assert_eq!(compared(Strategy::Tree, &[0, 2]), [0]);
    assert_eq!(compared(Strategy::Tree, &[]), [0_u64; 0]);
    assert_eq!(compared(Strategy::Flood, &[0, 2]), [0_u64; 0]);
}

#[test]
fn a_node_compares_with_a_child_that_does_not_relay() {
    let mut root = starting(0);
    root.receive(4, not_relaying(4, push(1)));
    root.wait_in_agreement(100);
    root.take().iter().for_each(|sent| root.acknowledge(sent));
    root.wait(1_000);
    assert_eq!(receivers(&root.take_if(Sent::has_digest)), [4]);
}

#[test]
fn comparisons_that_change_nothing_become_rarer_until_the_node_learns_a_value() {
    let mut leaf = starting(3);
    for _ in 0..2 {
        leaf.broadcast();
        let sent = leaf.take_one();
        leaf.receive(0, acknowledging([&sent]));
        leaf.wait_answering(5 * MINUTE, disagreeing);
        let digests = leaf.take();
        assert!(digests[0].at - sent.at < 1_500, "{:?}", times(&digests));
        let pauses = pauses(&digests);
        let is_doubled = |before: &u64, after: &u64| *after >= (2 * before - 1).min(MINUTE);
        assert!(pauses[0] < 2_000 && pauses.is_sorted_by(is_doubled), "{pauses:?}");
        assert!(pauses.last().is_some_and(|last| (MINUTE..MINUTE + 1_000).contains(last)));
    }
}

#[test]
fn a_comparison_waits_for_a_quiet_moment() {
    let loads: [fn(&mut Dialogue); 2] = [
        |leaf| leaf.receive(0, sign_of_life()),
        |leaf| {
            // The host has got a value from the uplink, so nothing goes to that.
            let payloads = vec![payload(&leaf.now().to_string())];
            leaf.give(Input::Merge { from: NodeId(0), payloads });
        },
    ];
    for load in loads {
        let mut leaf = starting(3);
        leaf.wait_in_agreement(2_000);
        leaf.take();
        leaf.broadcast();
        let sent = leaf.take_one();
        leaf.receive(0, acknowledging([&sent]));
        for _ in 0..10 {
            leaf.expect_silence_for(450);
            load(&mut leaf);
        }
        leaf.expect_silence_for(500);
        leaf.wait(250);
        assert!(leaf.take_one().has_digest());
    }
}

#[test]
fn a_node_that_returns_to_its_first_uplink_tells_the_other_and_stops_comparing_with_it() {
    let mut leaf = starting(3);
    leaf.wait_in_agreement(2_000);
    leaf.give(Input::Unreachable(NodeId(0)));
    let to_heir = leaf.take_if(|sent| sent.to == 1);
    assert!(matches!(&to_heir[..], [sent] if sent.has_digest()), "{to_heir:?}");
    leaf.acknowledge(&to_heir[0]);

    leaf.wait_in_agreement(2_000);
    let to_heir = leaf.take_if(|sent| sent.to == 1);
    assert_eq!(Vec::from_iter(to_heir.iter().map(|sent| sent.frame.uplink)), [Some(NodeId(0))]);
    leaf.broadcast();
    let sent = leaf.take_one();
    leaf.acknowledge(&sent);
    leaf.expect_silence_for(10 * MINUTE);
}

#[test]
fn a_node_of_a_sparse_tree_introduces_itself_to_its_uplink_at_once() {
    let mut leaf = Bench::new(3, 5, Config { only_frames: true, ..only_links() });
    leaf.node.set_shape(Shape::Sparse { uplink: Some(NodeId(2)) });
    leaf.give_links(&[(3, 0), (0, 1), (1, 3)]);
    let mut leaf = Dialogue::new(leaf);
    leaf.wait(0);
    let sent = leaf.take_one();
    assert_eq!((sent.to, sent.frame.uplink), (2, Some(NodeId(2))));
}

#[test]
fn a_lost_digest_is_sent_again_a_time_out_later() {
    // The later frame overtakes the digest narrowly, or shows at once that the digest is lost.
    for pause in [10, 100] {
        let mut root = Dialogue::in_star(0, 2, unpaced());
        root.receive(1, sign_of_life());
        root.receive(1, Frame { incarnation: 10, ..sign_of_life() });
        let digest = root.take_one();
        assert!(digest.has_digest());
        let arrived = |sent: &Sent| Frame { incarnation: 10, ..acknowledging([sent]) };
        for pause in [pause, 100] {
            root.wait(pause);
            root.broadcast();
            let sent = root.take_one();
            root.receive(1, arrived(&sent));
        }
        root.wait_answering(MINUTE, |sent| Some(arrived(sent)));
        let again = root.take_one();
        assert_eq!((again.has_digest(), again.at - digest.at), (true, 500));
    }
}

#[test]
fn if_too_many_values_wait_for_a_link_the_oldest_are_left_to_a_digest() {
    for (count, first) in [(8_192, 1), (8_193, 2)] {
        let mut root = Dialogue::in_star(0, 2, Config { only_frames: true, ..unpaced() });
        root.add_kept(count, 1);
        root.wait(0);
        let sent = root.take_one();
        assert_eq!(sent.sequences(), Vec::from_iter(first..=count as u64));
        assert_eq!(sent.has_digest(), first > 1);
    }
}

#[test]
fn a_value_that_waits_for_the_pace_does_not_go_to_a_neighbor_that_has_sent_it_meanwhile() {
    let mut root = Dialogue::in_star(0, 3, only_links());
    (0..4).for_each(|_| root.broadcast());
    root.take();
    root.receive(1, push(1));
    root.receive(2, push(1));
    root.wait(200);
    assert_eq!(receivers(&root.take_if(Sent::has_rumors)), [0_u64; 0]);
}
