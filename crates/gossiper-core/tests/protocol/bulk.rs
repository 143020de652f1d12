//! Anti-entropy leaves out a large value that is still on its way, and no other.

use std::collections::BTreeSet;

use gossiper_core::{Config, Input, NodeId, Notice, Payload, RumorId, Strategy};

use crate::dialogue::{ARRIVING, Dialogue, Sent, id, keeping, push_kept, sequences, showing};
use crate::progress::{BULK, MEGABYTE};
use crate::support::bench::Bench;
use crate::support::config;
use crate::trees::{LARGE, SMALL};

/// Rumors of node 0.
fn ids(sequences: &[u64]) -> Vec<RumorId> {
    sequences.iter().map(|&sequence| id(0, sequence)).collect()
}

fn under_way(pushed: &[u64], repaired: &[u64]) -> Notice {
    Notice::UnderWay { pushed: ids(pushed), repaired: ids(repaired) }
}

fn awaiting(pushed: &[u64], repaired: &[u64]) -> Notice {
    Notice::Awaiting { pushed: ids(pushed), repaired: ids(repaired) }
}

/// The sequence numbers of the rumors that the node awaits.
fn awaited(node: &Dialogue) -> Vec<u64> {
    let (node, now) = (&node.bench.node, node.bench.now);
    let awaited = node.awaited_bulk(now);
    assert_eq!(node.awaits_bulk(now), !awaited.is_empty());
    awaited.iter().map(|id| id.sequence).collect()
}

/// Takes the notices, and returns those that name values on their way.
fn names(node: &mut Dialogue) -> Vec<(u64, Notice)> {
    let mut notices = node.bench.take_notices();
    notices.retain(|(_, notice)| matches!(notice, Notice::UnderWay { .. }));
    notices
}

/// Takes the notices, and returns the peers that hear of a value's progress.
fn told_of_coming(node: &mut Dialogue) -> Vec<u64> {
    let notices = node.bench.take_notices().into_iter();
    notices.filter(|(_, notice)| *notice == Notice::Coming).map(|(to, _)| to).collect()
}

/// Node 1 of three, which holds the large rumors 1, 3, and 7 of node 0, and the small rumor 5. It needn't pass any of them on.
fn holder(strategy: Strategy) -> Dialogue {
    let mut node = Dialogue::in_star(1, 3, Config { only_frames: true, ..config(strategy) });
    for (sequence, size) in [(1, BULK), (3, LARGE), (5, LARGE - 1), (7, BULK)] {
        node.receive(0, push_kept(&[id(0, sequence)], size));
    }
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
fn a_named_value_is_awaited_for_a_second_after_its_senders_last_progress() {
    let signs: [fn(&mut Dialogue); 2] =
        [|leaf| leaf.report_arriving(2, SMALL), |leaf| leaf.receive_notice(2, Notice::Coming)];
    for sign in signs {
        let mut leaf = Dialogue::in_star(1, 4, keeping());
        leaf.receive_notice(2, under_way(&[4], &[2]));
        leaf.report_arriving(3, MEGABYTE);
        assert_eq!(awaited(&leaf), [0_u64; 0], "only another sender has advanced");
        sign(&mut leaf);
        leaf.wait(999);
        assert_eq!(awaited(&leaf), [4, 2]);
        let notice = leaf.bench.node.notice_before_digest(leaf.bench.now, NodeId(3));
        assert_eq!(notice, Some(awaiting(&[4], &[2])));
        leaf.wait(1);
        assert_eq!(awaited(&leaf), [0_u64; 0]);
        assert_eq!(leaf.bench.node.notice_before_digest(leaf.bench.now, NodeId(3)), None);
    }
}

#[test]
fn only_two_peers_at_a_time_may_send_further_large_repairs() {
    let mut leaf = Dialogue::in_star(1, 5, keeping());
    let notices = [(3, 2), (4, 5)].map(|(from, sequence)| {
        leaf.receive_notice(from, under_way(&[], &[sequence]));
        leaf.report_arriving(from, MEGABYTE);
        [2, 4].map(|to| leaf.bench.node.notice_before_digest(leaf.bench.now, NodeId(to)).unwrap())
    });
    let with_one = [awaiting(&[], &[2]), awaiting(&[], &[2])];
    assert_eq!(notices, [with_one, [awaiting(&[2], &[]), awaiting(&[], &[2, 5])]]);
}

#[test]
fn a_name_ends_when_its_value_arrives_or_its_sender_names_others() {
    let mut leaf = Dialogue::in_star(1, 4, keeping());
    leaf.receive_notice(2, under_way(&[4, 6], &[]));
    leaf.report_arriving(2, MEGABYTE);
    leaf.receive(3, push_kept(&[id(0, 4)], BULK));
    assert_eq!(awaited(&leaf), [6]);
    leaf.receive_notice(2, under_way(&[9], &[]));
    assert_eq!(awaited(&leaf), [9]);
}

#[test]
fn a_node_awaits_nothing_from_a_peer_whose_connection_has_ended() {
    for end in [Input::PeerDown, Input::Unreachable] {
        let mut leaf = Dialogue::in_star(1, 4, keeping());
        leaf.receive_notice(2, under_way(&[1], &[]));
        leaf.report_arriving(2, MEGABYTE);
        leaf.give(end(NodeId(2)));
        assert_eq!(awaited(&leaf), [0_u64; 0]);
    }
}

#[test]
fn a_stranger_or_a_partitioned_peer_cannot_make_a_node_wait() {
    let mut leaf = Dialogue::in_star(1, 4, keeping());
    leaf.give(Input::Partition(BTreeSet::from([NodeId(2)])));
    for from in [1, 2, 9, NodeId::GUEST.0] {
        leaf.receive_notice(from, under_way(&[1], &[]));
        leaf.report_arriving(from, MEGABYTE);
        leaf.receive_notice(from, Notice::Coming);
    }
    assert_eq!(awaited(&leaf), [0_u64; 0]);
    assert_eq!(leaf.bench.take_notices(), []);
}

#[test]
fn an_answer_leaves_out_the_named_values_and_the_large_ones_behind_a_pushed_value() {
    let other_stream = Notice::Awaiting { pushed: vec![id(2, 1)], repaired: vec![id(2, 3)] };
    for (notice, expected) in [
        (awaiting(&[3], &[]), &[1, 5][..]),
        (awaiting(&[], &[3]), &[1, 5, 7]),
        (awaiting(&[8], &[2]), &[1, 3, 5, 7]),
        (other_stream, &[1, 3, 5, 7]),
        (awaiting(&[], &[]), &[1, 3, 5, 7]),
    ] {
        let mut node = holder(Strategy::Hybrid);
        node.receive_notice(2, notice.clone());
        assert_eq!(repaired(&mut node), expected, "after {notice:?}");
    }
}

#[test]
fn the_names_count_only_for_their_senders_next_digest() {
    let mut node = holder(Strategy::Hybrid);
    node.receive_notice(2, awaiting(&[1], &[]));
    assert_eq!(repaired(&mut node), [5]);
    node.receive_notice(0, awaiting(&[1], &[]));
    assert_eq!(repaired(&mut node), [1, 3, 5, 7]);
}

/// No later round would bring the value.
#[test]
fn a_node_without_rounds_postpones_nothing() {
    let mut node = holder(Strategy::Tree);
    node.receive_notice(2, awaiting(&[1], &[]));
    assert_eq!(repaired(&mut node), [1, 3, 5, 7]);
}

#[test]
fn an_answer_names_its_large_values() {
    let mut node = holder(Strategy::Hybrid);
    names(&mut node);
    repaired(&mut node);
    assert_eq!(names(&mut node), [(2, under_way(&[], &[1, 3, 7]))]);
}

#[test]
fn a_frame_of_8_kib_names_its_large_values_and_the_next_ones_in_the_queue() {
    let named = |count, size| {
        let mut origin = Dialogue::in_pair();
        origin.add_kept(count, size);
        names(&mut origin)
    };
    assert_eq!(named(1, (8 << 10) - 1), []);
    assert_eq!(named(20, LARGE - 1), []);
    assert_eq!(named(1, 8 << 10), [(1, under_way(&[1], &[]))]);
    assert_eq!(named(9, MEGABYTE), [(1, under_way(&[1, 2, 3, 4], &[]))]);
}

#[test]
fn a_host_that_has_never_asked_for_notices_gets_none() {
    let mut origin = Dialogue::new(Bench::on_computed_tree(0, 4, keeping()));
    origin.add_kept(9, MEGABYTE);
    origin.receive(1, showing([]));
    origin.wait(5_000);
    assert_eq!(origin.bench.take_notices(), []);
}

/// No later notice could overtake the frame.
#[test]
fn an_origin_also_names_the_values_that_it_is_sending_to_other_relays() {
    let mut origin = Dialogue::in_star(0, 4, keeping());
    (0..2).for_each(|_| origin.add_kept(1, MEGABYTE));
    assert_eq!(names(&mut origin), [(2, under_way(&[1], &[])), (3, under_way(&[1, 2], &[]))]);
}

#[test]
fn a_sender_withdraws_its_names_when_other_packets_advance() {
    let mut origin = Dialogue::in_pair();
    origin.add_kept(1, MEGABYTE);
    let sent = origin.take_one();
    origin.acknowledge(&sent);
    names(&mut origin);
    origin.wait_sending_to(100, &[1]);
    assert_eq!(names(&mut origin), [(1, under_way(&[], &[]))]);
}

#[test]
fn an_origin_repairs_no_value_that_it_is_still_sending_to_the_relay() {
    let mut origin = Dialogue::in_star(0, 3, Config { only_frames: true, ..Config::default() });
    origin.add_kept(2, MEGABYTE);
    origin.wait_sending_to(3_000, &[1, 2]);
    origin.take();
    origin.receive(1, showing([]));
    origin.receive(2, showing([]));
    assert_eq!(sequences(&origin.take_if(Sent::has_rumors)), [0_u64; 0]);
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
