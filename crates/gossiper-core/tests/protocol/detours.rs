//! Ways around a slow link of the shared tree: the link to the uplink, or to the border of another zone.

use std::collections::BTreeSet;

use gossiper_core::{Input, NodeId, Notice, Payload};

use crate::dialogue::{Dialogue, Sent, id, keeping, push_kept, receivers, times};
use crate::progress::MEGABYTE;
use crate::relief::{pushed_to, relief_notices, served};
use crate::trees::SMALL;

/// A long packet from a peer advances after each of these pauses. Returns the node's comparisons meanwhile.
fn comparisons(node: &mut Dialogue, from: u64, pauses_ms: &[u64]) -> Vec<Sent> {
    for &pause in pauses_ms {
        node.wait(pause);
        node.report_arriving(from, MEGABYTE);
    }
    node.take_if(|sent| !sent.is_on_link() && sent.frame.asks)
}

/// Node 0 publishes a value, and all neighbors except the entry, node 1, acknowledge it at once.
fn publish(border: &mut Dialogue, size: usize) {
    border.give(Input::Broadcast(Payload::kept(size)));
    border.take_if(|sent| sent.to != 1).iter().for_each(|sent| border.acknowledge(sent));
}

#[test]
fn a_node_compares_with_other_members_once_long_packets_have_held_up_its_uplink_for_a_time_out() {
    let mut leaf = Dialogue::in_star(1, 4, keeping());
    let asked = comparisons(&mut leaf, 0, &[50; 21]);
    assert_eq!(times(&asked), [1_550, 1_800, 2_050]);
    let asked = comparisons(&mut leaf, 0, &[250; 20]);
    assert_eq!(BTreeSet::from_iter(receivers(&asked)), BTreeSet::from([2, 3]));
}

#[test]
fn a_long_packet_to_the_uplink_causes_comparisons_too() {
    let mut leaf = Dialogue::in_star(1, 3, keeping());
    leaf.wait_sending_to(600, &[0]);
    assert_eq!(receivers(&leaf.take()), [2]);
}

#[test]
fn a_node_compares_only_over_links_that_its_own_long_packets_leave_free() {
    let mut relay = Dialogue::in_star(2, 5, keeping());
    relay.receive(1, push_kept(&[id(1, 4)], MEGABYTE));
    assert_eq!(pushed_to(&mut relay), [0, 3, 4]);
    relay.wait_sending_to(3_000, &[0, 3, 4]);
    let asked = relay.take_if(|sent| !sent.is_on_link() && sent.frame.asks);
    assert!(receivers(&asked).iter().filter(|&&to| to == 1).count() >= 8, "{asked:?}");
}

#[test]
fn a_long_packet_on_another_link_causes_no_comparison() {
    let mut hub = Dialogue::in_star(0, 4, keeping());
    assert_eq!(times(&comparisons(&mut hub, 1, &[100; 20])), [0_u64; 0]);
}

#[test]
fn progress_after_a_pause_of_more_than_one_and_a_half_seconds_counts_anew() {
    for (pause_ms, expected) in [(1_500, 1), (1_501, 0)] {
        let mut leaf = Dialogue::in_star(1, 4, keeping());
        assert_eq!(comparisons(&mut leaf, 0, &[100, pause_ms]).len(), expected);
    }
}

#[test]
fn a_border_compares_with_the_unsuspected_members_behind_a_slow_entry() {
    let mut border = Dialogue::in_two_zones(0, 8);
    border.give(Input::Unreachable(NodeId(5)));
    let asked = comparisons(&mut border, 1, &[250; 20]);
    assert_eq!(BTreeSet::from_iter(receivers(&asked)), BTreeSet::from([3, 7]));
}

#[test]
fn the_next_member_of_a_zone_gets_large_and_small_values_in_place_of_a_slow_entry() {
    let mut border = Dialogue::in_two_zones(0, 6);
    [MEGABYTE, SMALL].into_iter().for_each(|size| publish(&mut border, size));
    border.wait_sending_to(500, &[1]);
    // Node 3 hears that it needn't pass the large value to its own border.
    assert_eq!(relief_notices(&mut border), [(1, served(3, 1)), (3, served(1, 1))]);
    let push = border.take_if(Sent::has_rumors).remove(0);
    assert_eq!((push.to, push.sequences()), (3, vec![1]));
    border.acknowledge(&push);
    border.wait_sending_to(500, &[1]);
    let push = border.take_if(Sent::has_rumors).remove(0);
    assert_eq!((push.to, push.sequences()), (3, vec![2]));
    let notices = border.bench.take_notices();
    assert!(
        notices.contains(&(1, served(3, 2))) && !notices.contains(&(3, served(1, 2))),
        "{notices:?}"
    );
    assert!(!notices.contains(&(5, Notice::Coming)), "the zone no longer waits for the entry");
}

#[test]
fn small_values_alone_cause_no_relief_of_an_entry() {
    let mut border = Dialogue::in_two_zones(0, 6);
    publish(&mut border, SMALL);
    border.wait_sending_to(1_000, &[1]);
    assert_eq!(relief_notices(&mut border), []);
}

/// In the zone of the odd nodes, the tree of rumor 1 starts at node 5.
#[test]
fn the_member_that_relieves_a_border_starts_the_zones_tree_in_its_place() {
    let forwards = |me, other: Option<u64>| {
        let mut node = Dialogue::in_two_zones(me, 8);
        other.into_iter().for_each(|other| node.receive_notice(0, served(other, 1)));
        node.receive(0, push_kept(&[id(0, 1)], MEGABYTE));
        pushed_to(&mut node)
    };
    assert_eq!([forwards(1, None), forwards(3, None)], [vec![5], vec![1]]);
    assert_eq!([forwards(1, Some(3)), forwards(3, Some(1))], [vec![], vec![5]]);
    assert_eq!(forwards(1, Some(7)), [5], "only the next member stands for the zone");
}

#[test]
fn a_border_starts_the_tree_for_a_value_of_its_own_zone_even_if_the_next_member_is_served() {
    let mut border = Dialogue::in_two_zones(1, 8);
    border.receive_notice(7, Notice::Served { to: NodeId(3), rumors: vec![id(7, 2)] });
    border.receive(7, push_kept(&[id(7, 2)], MEGABYTE));
    assert_eq!(pushed_to(&mut border), [0, 5]);
}
