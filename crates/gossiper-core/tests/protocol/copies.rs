//! Direct copies: who gets one, and why the tree still does all its work.

use std::collections::BTreeSet;

use gossiper_core::{Delivery, Input, NodeId, Output, Payload, RumorId, Via};

use crate::dialogue::{Dialogue, Sent, id, keeping, push_kept, receivers, sequences};
use crate::support::bench::payload;
use crate::trees::{LARGE, SMALL, Scene};

/// The peers that should get a copy of a new value.
fn copy_receivers(mut origin: Scene, size: usize) -> Vec<u64> {
    origin.publish(size);
    origin.bench.node.copy_receivers(0).into_iter().map(|peer| peer.0).collect()
}

fn receive_copy(node: &mut Dialogue, id: RumorId) -> Vec<Output> {
    node.bench.call(|node, now, outbox| node.on_copy(now, id, &Payload::kept(SMALL), outbox))
}

/// The origin pushes a rumor. Returns the peers to which the node passes it on.
fn forwards_of_push(node: &mut Dialogue, id: RumorId) -> Vec<u64> {
    node.receive(id.origin.0, push_kept(&[id], SMALL));
    receivers(&node.take_if(Sent::has_rumors))
}

#[test]
fn the_members_that_are_not_neighbors_get_a_copy_of_a_value_below_one_kibibyte() {
    assert_eq!(copy_receivers(Scene::new(2, 5, 0), LARGE - 1), [1, 3, 4]);
    assert_eq!(copy_receivers(Scene::new(2, 25, 0), SMALL).len(), 23);
}

#[test]
fn there_are_no_copies_outside_of_a_small_mesh_without_zones() {
    let mut on_given_tree = Scene::new(2, 4, 0);
    on_given_tree.bench.give_links(&[(0, 1), (1, 2), (2, 3)]);
    for (case, origin, size) in [
        ("a large value", Scene::new(2, 5, 0), LARGE),
        ("the hub", Scene::new(0, 5, 0), SMALL),
        ("26 members", Scene::new(2, 26, 0), SMALL),
        ("zones", Scene::new(2, 6, 2), SMALL),
        ("a sparse shape", Scene::new(2, 5, 0).sparse(Some(0)), SMALL),
        ("a given tree", on_given_tree, SMALL),
    ] {
        assert_eq!(copy_receivers(origin, size), [0_u64; 0], "{case}");
    }
}

#[test]
fn there_is_no_copy_of_a_value_that_the_node_does_not_hold() {
    let mut origin = Scene::new(2, 5, 0);
    origin.publish(SMALL);
    origin.give(Input::Forget(vec![0]));
    for place in [0, 1, usize::MAX] {
        assert_eq!(origin.bench.node.copy_receivers(place), [], "place {place}");
    }
}

#[test]
fn a_copy_is_delivered_once_as_a_value_of_the_tree_with_one_hop() {
    let mut leaf = Dialogue::in_star(1, 4, keeping());
    for expected in [vec![Output::Deliver { place: 0 }], vec![]] {
        let outputs =
            leaf.bench.call(|node, now, outbox| node.on_copy(now, id(2, 1), &payload("7"), outbox));
        assert_eq!(outputs, expected);
    }
    assert_eq!(leaf.bench.node.delivery(b"7"), Some(Delivery { via: Via::Tree, hops: 1 }));
    assert_eq!(leaf.bench.node.rumor_id(0), Some(id(2, 1)));
}

#[test]
fn a_copy_from_a_stranger_or_a_partitioned_peer_or_the_node_itself_is_dropped() {
    let mut leaf = Dialogue::in_star(1, 4, keeping());
    leaf.give(Input::Partition(BTreeSet::from([NodeId(2)])));
    for origin in [1, 2, 9] {
        assert_eq!(receive_copy(&mut leaf, id(origin, 1)), [], "node {origin}");
    }
}

#[test]
fn a_node_that_got_a_copy_first_forwards_only_the_push_and_only_once() {
    let mut hub = Dialogue::in_star(0, 4, keeping());
    assert_eq!(receive_copy(&mut hub, id(2, 1)), [Output::Deliver { place: 0 }]);
    hub.expect_silence_for(1_000);
    assert_eq!(forwards_of_push(&mut hub, id(2, 1)), [1, 3]);
    assert_eq!(forwards_of_push(&mut hub, id(2, 1)), [0_u64; 0]);
}

#[test]
fn a_leaf_that_got_a_copy_forwards_the_push_after_it_has_become_the_hub() {
    let mut leaf = Dialogue::in_star(1, 5, keeping());
    receive_copy(&mut leaf, id(2, 1));
    leaf.give(Input::Unreachable(NodeId(0)));
    assert_eq!(forwards_of_push(&mut leaf, id(2, 1)), [3, 4]);
    assert_eq!(forwards_of_push(&mut leaf, id(2, 1)), [0_u64; 0]);
}

#[test]
fn a_copy_that_follows_the_push_causes_no_second_forward() {
    let mut hub = Dialogue::in_star(0, 4, keeping());
    assert_eq!(forwards_of_push(&mut hub, id(2, 1)), [1, 3]);
    assert_eq!(receive_copy(&mut hub, id(2, 1)), []);
    assert_eq!(forwards_of_push(&mut hub, id(2, 1)), [0_u64; 0]);
}

#[test]
fn only_the_newest_1024_copies_await_their_push() {
    let mut hub = Dialogue::in_star(0, 3, keeping());
    (1..=1_025).for_each(|sequence| drop(receive_copy(&mut hub, id(2, sequence))));
    hub.receive(2, push_kept(&[1, 2, 1_025].map(|sequence| id(2, sequence)), SMALL));
    assert_eq!(sequences(&hub.take()), [2, 1_025]);
}
