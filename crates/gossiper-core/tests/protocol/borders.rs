//! One node's requests to its peers across zones, and its work for them. Node n is in zone n mod
//! the number of zones, so the nodes 0, 1, 2 … are the borders.

use std::time::Duration;

use gossiper_core::{Frame, Input, NodeId, Strategy, Zone, Zones};

use crate::support::bench::{Bench, framed, frames, messages};
use crate::support::config;
use crate::trees::{LARGE, SMALL, Scene};

/// The peers that a border asks to relay, each with the node that it names to that peer.
fn requests(border: &Scene) -> Vec<(u64, u64)> {
    let request = |(&peer, frame): (&u64, &Frame)| Some((peer, frame.uplink?.0));
    border.last_frames.iter().filter_map(request).collect()
}

#[test]
fn a_border_asks_other_zones_and_one_of_its_own_nodes_to_relay_to_the_zones_that_it_has_lost() {
    // Each zone has two nodes. A relay that hears its own name takes the border as its child.
    for (zones, lost, expected) in [
        (5, 0, vec![]),
        (5, 1, vec![(2, 1), (3, 1), (5, 1)]),
        (5, 2, vec![(3, 1), (4, 2), (5, 1)]),
        (8, 2, vec![(3, 1), (4, 2), (5, 1), (6, 2), (8, 1)]),
        (8, 4, vec![(5, 5), (6, 6), (8, 1)]),
    ] {
        let mut border = Scene::new(0, 2 * zones, zones);
        for zone in 1..=lost {
            border.lose(zone + zones);
            border.lose(zone);
        }
        assert_eq!(requests(&border), expected, "{lost} of {zones} zones are lost");
        let reached = Vec::from_iter(lost + 1..=zones);
        assert_eq!(border.publish(SMALL), reached, "{lost} of {zones} zones are lost");
    }
}

#[test]
fn a_border_asks_for_a_detour_until_the_successor_of_a_lost_entry_has_answered() {
    let mut border = Scene::new(0, 6, 3);
    border.announce(4, Some(1));
    assert_eq!(border.publish(SMALL), [1, 2, 3]);
    assert_eq!(border.lose(1), [4]);
    assert_eq!(requests(&border), [(2, 1), (3, 1)]);
    border.answer(4);
    assert_eq!(requests(&border), []);
}

/// Otherwise, it would wait a time-out for each node of a lost zone.
#[test]
fn a_border_skips_the_far_nodes_that_its_host_has_lost_even_if_it_has_never_used_them() {
    let mut border = Scene::new(1, 6, 2);
    border.lose(2);
    border.publish(SMALL);
    assert_eq!(border.lose(0), [4]);
}

#[test]
fn a_sparse_border_asks_for_a_detour_to_a_zone_in_which_it_has_no_peer() {
    let without = |mut border: Scene, peers: [u64; 2]| {
        peers.into_iter().for_each(|peer| drop(border.give(Input::PeerDown(NodeId(peer)))));
        requests(&border)
    };
    assert_eq!(without(Scene::new(0, 9, 4).sparse(None), [1, 5]), [(2, 1), (3, 1)]);
    assert_eq!(without(Scene::new(0, 9, 4).sparse(None), [4, 8]), [], "that is its own zone");
    assert_eq!(without(Scene::new(0, 9, 4), [1, 5]), [], "in a mesh, that zone is gone");
}

#[test]
fn a_relay_passes_only_the_askers_values_to_the_zone_that_it_names() {
    let mut relay = Scene::new(2, 8, 4);
    relay.announce(0, Some(1));
    assert_eq!(relay.relay(0, 4, SMALL), [1, 6]);
    assert_eq!(relay.relay(3, 3, SMALL), [6]);
    assert_eq!(relay.lose(1), [5]);
    assert_eq!(relay.relay(0, 4, SMALL), [5, 6]);
    relay.announce(0, None);
    assert_eq!(relay.relay(0, 4, SMALL), [6]);
}

#[test]
fn a_node_that_its_border_asks_carries_only_the_values_of_its_own_zone_across() {
    let mut mate = Scene::new(3, 9, 3);
    mate.announce(0, Some(1));
    assert_eq!(mate.publish(SMALL), [0, 1]);
    assert_eq!(mate.relay(0, 6, SMALL), [1]);
    assert_eq!(mate.relay(0, 2, SMALL), [0_u64; 0]);
    assert_eq!(mate.lose(1), [4]);
}

#[test]
fn the_request_of_a_suspect_lapses() {
    let mut mate = Scene::new(6, 9, 3);
    mate.announce(0, Some(1));
    mate.lose(0);
    assert_eq!(mate.publish(SMALL), [3]);
}

#[test]
fn a_child_in_another_zone_gets_all_values_and_its_own_go_to_all_zones() {
    let mut border = Scene::new(2, 8, 4);
    border.announce(4, Some(2));
    for size in [SMALL, LARGE] {
        assert_eq!(border.relay(3, 3, size), [4, 6], "{size} bytes");
        assert_eq!(border.relay(4, 4, size), [0, 1, 3, 6], "{size} bytes");
    }
}

#[test]
fn a_border_serves_both_borders_of_a_split_zone_and_joins_them() {
    let mut border = Scene::new(0, 9, 3);
    for (peer, uplink) in [(1, None), (4, None), (7, Some(1)), (3, None)] {
        border.announce(peer, uplink);
    }
    assert_eq!(border.publish(SMALL), [1, 2, 3, 4, 6]);
    assert_eq!(border.relay(4, 4, SMALL), [1, 3, 6]);
    assert_eq!(border.relay(4, 2, SMALL), [3, 6], "the border of zone 2 serves node 1 itself");
    assert_eq!(border.relay(7, 7, SMALL), [3, 6], "node 7 serves its own border");

    let mut mate = Scene::new(3, 9, 3);
    mate.announce(4, None);
    assert_eq!(mate.publish(SMALL), [0], "only a border crosses");
}

#[test]
fn the_heir_of_a_border_carries_only_the_values_of_its_own_zone_across() {
    for size in [SMALL, LARGE] {
        let mut heir = Scene::new(3, 6, 3);
        assert_eq!(heir.publish(size), [0]);
        assert_eq!(heir.lose(0), [1, 2]);

        let mut heir = Scene::new(3, 6, 3);
        assert_eq!(heir.relay(1, 1, size), [0]);
        assert_eq!(heir.lose(0), [0_u64; 0]);
    }
    let mut border = Scene::new(0, 6, 3);
    border.publish(SMALL);
    assert_eq!(border.lose(3), [0_u64; 0], "the other zones have the value");
}

#[test]
fn a_large_value_that_a_lost_border_has_left_behind_goes_to_its_tree_and_to_the_next_border() {
    // The value of node 6 starts at node 12, and that of node 9 at node 3, the next border. The value
    // of node 3 would start at node 9, whose children take its place.
    for (origin, lost_before, expected) in
        [(6, None, vec![3, 12]), (9, None, vec![3]), (3, Some(9), vec![1, 2, 6, 12])]
    {
        let mut scene = Scene::new(origin, 15, 3);
        if let Some(peer) = lost_before {
            scene.announce(peer, Some(0));
            scene.lose(peer);
        }
        assert_eq!(scene.publish(LARGE), [0]);
        assert_eq!(scene.lose(0), expected, "from {origin}");
        assert_eq!(scene.bench.node.stats().direct_deliveries, expected.len() as u64);
    }
}

#[test]
fn a_sparse_node_takes_an_uplink_in_another_zone_only_if_its_host_proposes_that() {
    for (proposed, uplink) in [(None, 1), (Some(3), 3), (Some(2), 2)] {
        let mut scene = Scene::new(5, 8, 2).sparse(proposed);
        scene.announce(6, Some(5));
        assert_eq!(scene.uplink(), Some(uplink));
        assert_eq!(scene.publish(LARGE), [uplink, 6]);
    }
}

#[test]
fn an_entry_that_is_also_a_detour_gets_one_plain_push() {
    let mut border = Bench::new(0, 4, config(Strategy::Tree));
    border.node.set_zones(Zones::new((0..4).map(|node| (NodeId(node), Zone(node % 3)))));
    border.receive(3, framed(Frame { number: 1, uplink: Some(NodeId(1)), ..Frame::default() }));
    let receivers = messages(border.broadcast("7")).into_iter().map(|(to, _)| to);
    assert_eq!(Vec::from_iter(receivers), [1, 2]);
}

#[test]
fn the_rounds_of_a_border_prefer_the_first_other_zone_and_its_own_nodes_that_answer() {
    let mut border = Scene::new(0, 12, 4);
    border.announce(6, None);
    border.publish(SMALL);
    border.lose(4);
    border.bench.now = border.bench.now + Duration::from_millis(10);
    let mut asked = [0; 12];
    for _ in 0..100 {
        frames(border.bench.give(Input::Round)).iter().for_each(|&(to, _)| asked[to as usize] += 1);
    }
    assert_eq!(Vec::from_iter((0..12).filter(|&peer| asked[peer] > 40)), [1, 8], "{asked:?}");
}
