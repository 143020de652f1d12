//! Anti-entropy leaves out a large value that is still on its way.

use std::collections::BTreeSet;

use gossiper_core::{Config, Input, NodeId, Notice, POSTPONED_MAX, Payload, Strategy};

use crate::dialogue::{
    ARRIVING, Dialogue, id, keeping, push_kept, sequences, showing, sign_of_life,
};
use crate::progress::{BULK, MEGABYTE};
use crate::support::config;
use crate::trees::SMALL;

fn awaits_bulk(node: &Dialogue) -> bool {
    node.bench.node.awaits_bulk(node.bench.now)
}

fn says_waiting_to(node: &Dialogue, to: u64) -> bool {
    node.bench.node.notice_before_digest(node.bench.now, NodeId(to)) == Some(Notice::Waiting)
}

/// Takes the notices, and returns the peers that hear of a value on its way.
fn told_of_coming(node: &mut Dialogue) -> Vec<u64> {
    let notices = node.bench.take_notices().into_iter();
    notices.filter(|(_, notice)| *notice == Notice::Coming).map(|(to, _)| to).collect()
}

/// Node 1 of three, which has received a smaller value of node 0 as rumor 1, and bulk data as rumor 3.
fn holder(strategy: Strategy) -> Dialogue {
    let mut node = Dialogue::in_star(1, 3, Config { only_frames: true, ..config(strategy) });
    node.receive(0, push_kept(&[id(0, 1)], BULK - 1));
    node.receive(0, push_kept(&[id(0, 3)], BULK));
    node.wait_in_agreement(3_000);
    node
}

/// Returns the rumors of node 0 that node 2 gets for an empty digest.
fn repaired(node: &mut Dialogue) -> Vec<u64> {
    node.take();
    node.receive(2, showing([]));
    sequences(&node.take_if(|sent| sent.to == 2 && !sent.is_on_link()))
}

#[test]
fn a_node_awaits_bulk_data_for_a_second_after_its_last_progress() {
    let signs: [fn(&mut Dialogue); 2] =
        [|leaf| leaf.report_arriving(0, BULK), |leaf| leaf.receive_notice(2, Notice::Coming)];
    for sign in signs {
        let mut leaf = Dialogue::in_star(1, 4, keeping());
        leaf.report_arriving(0, BULK - 1);
        assert!(
            !awaits_bulk(&leaf) && !says_waiting_to(&leaf, 3),
            "small values fill such a packet"
        );
        sign(&mut leaf);
        leaf.wait(999);
        assert!(awaits_bulk(&leaf) && says_waiting_to(&leaf, 3));
        leaf.wait(1);
        assert!(!awaits_bulk(&leaf) && !says_waiting_to(&leaf, 3));
    }
}

#[test]
fn the_only_sender_of_bulk_data_is_not_told_that_the_node_waits() {
    let mut leaf = Dialogue::in_star(1, 4, keeping());
    leaf.report_arriving(2, MEGABYTE);
    assert_eq!([0, 2].map(|to| says_waiting_to(&leaf, to)), [true, false]);
    leaf.report_arriving(3, MEGABYTE);
    assert!(says_waiting_to(&leaf, 2));
}

#[test]
fn a_node_awaits_nothing_from_a_peer_whose_connection_has_ended() {
    for end in [Input::PeerDown, Input::Unreachable] {
        let mut leaf = Dialogue::in_star(1, 4, keeping());
        leaf.report_arriving(2, MEGABYTE);
        leaf.give(end(NodeId(2)));
        assert!(!awaits_bulk(&leaf));
    }
}

#[test]
fn a_value_from_before_the_nodes_start_is_never_postponed() {
    let mut node = Dialogue::in_star(1, 3, Config { only_frames: true, ..Config::default() });
    node.bench.node.restore([(id(0, 1), MEGABYTE)], &[]);
    node.wait_in_agreement(3_000);
    node.receive_notice(2, Notice::Waiting);
    assert_eq!(repaired(&mut node), [1]);
}

#[test]
fn a_stranger_or_a_partitioned_peer_cannot_make_a_node_wait() {
    let mut leaf = Dialogue::in_star(1, 4, keeping());
    leaf.give(Input::Partition(BTreeSet::from([NodeId(2)])));
    for from in [1, 2, 9, NodeId::GUEST.0] {
        leaf.report_arriving(from, MEGABYTE);
        leaf.receive_notice(from, Notice::Coming);
    }
    assert!(!awaits_bulk(&leaf));
    assert_eq!(leaf.bench.take_notices(), []);
}

#[test]
fn a_node_asks_for_everything_for_a_few_seconds_after_a_neighbor_has_failed() {
    for (is_heard_again, expected) in [(false, [true, false, false, true]), (true, [true; 4])] {
        let mut hub = Dialogue::in_star(0, 4, keeping());
        hub.receive(1, sign_of_life());
        hub.give(Input::Unreachable(NodeId(1)));
        let mut waits = [999, 1, 4_999, 1].into_iter();
        let says = expected.map(|_| {
            hub.wait(waits.next().expect("there are four"));
            if is_heard_again {
                hub.report_arriving(1, SMALL);
            }
            hub.receive_notice(2, Notice::Coming);
            says_waiting_to(&hub, 3)
        });
        assert_eq!(says, expected);
    }
}

#[test]
fn a_waiting_peer_gets_smaller_values_at_once_and_bulk_data_for_its_next_digest() {
    let mut node = holder(Strategy::Hybrid);
    node.receive_notice(2, Notice::Waiting);
    assert_eq!(repaired(&mut node), [1]);
    node.receive_notice(0, Notice::Waiting);
    assert_eq!(repaired(&mut node), [1, 3]);
}

#[test]
fn a_peer_that_keeps_waiting_gets_a_lost_large_value_after_a_bounded_time() {
    let mut node = holder(Strategy::Hybrid);
    let bound = POSTPONED_MAX.as_millis() as u64;
    // The node has had the value since its first second. It dates its values by its rounds.
    node.wait_in_agreement(bound + 1_999 - node.now());
    node.receive_notice(2, Notice::Waiting);
    assert_eq!(repaired(&mut node), [1]);
    node.wait_in_agreement(1);
    node.receive_notice(2, Notice::Waiting);
    assert_eq!(repaired(&mut node), [1, 3]);
}

/// No later round would bring the value.
#[test]
fn a_node_without_rounds_postpones_nothing() {
    let mut node = holder(Strategy::Tree);
    node.receive_notice(2, Notice::Waiting);
    assert_eq!(repaired(&mut node), [1, 3]);
}

#[test]
fn a_peer_gets_no_further_large_value_while_the_nodes_own_frame_advances_toward_it() {
    let mut node = holder(Strategy::Hybrid);
    node.receive_notice(2, ARRIVING);
    assert_eq!(repaired(&mut node), [1, 3], "no frame is in flight");
    // In the tree of this rumor, node 1 is the parent of node 2.
    node.receive(0, push_kept(&[id(0, 4)], MEGABYTE));
    node.wait_sending_to(3_000, &[2]);
    node.wait(999);
    assert_eq!(repaired(&mut node), [1]);
    node.wait(1);
    assert_eq!(repaired(&mut node), [1, 3]);
}

#[test]
fn the_nodes_behind_a_relay_hear_a_few_times_per_second_that_their_value_is_coming() {
    // The relay is node 2, and it has grandchildren.
    let mut origin = Dialogue::in_star(0, 9, keeping());
    origin.add_kept(1, MEGABYTE);
    let told = [100, 249, 1].map(|ms| {
        origin.wait(ms);
        origin.receive_notice(2, ARRIVING);
        told_of_coming(&mut origin)
    });
    let behind = vec![1, 3, 4, 5, 6, 7, 8];
    assert_eq!(told, [behind.clone(), vec![], behind]);
}

#[test]
fn a_whole_zone_hears_that_a_large_value_is_coming_to_its_border() {
    for (size, expected) in [(MEGABYTE, &[3, 5][..]), (SMALL, &[])] {
        let mut border = Dialogue::in_two_zones(0, 6);
        border.give(Input::Broadcast(Payload::kept(size)));
        border.wait_sending_to(100, &[1]);
        assert_eq!(told_of_coming(&mut border), expected, "{size} bytes");
    }
}
