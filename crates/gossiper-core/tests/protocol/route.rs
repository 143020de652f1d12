//! A node reports the route of each value to its host.

use std::time::Duration;

use gossiper_core::NodeId;

use crate::kept::{cluster, publish};
use crate::support::{Cluster, Network};
use crate::trees::{LARGE, SMALL, Scene};
use crate::zones::{mesh, sparse};

/// Publishes a value, and counts the pushes that their receivers take for bypasses.
fn bypasses(cluster: &mut Cluster, publisher: usize, size: usize) -> usize {
    cluster.pushes.clear();
    publish(cluster, publisher, size);
    cluster.run_for(Duration::from_secs(2));
    let bypasses = cluster.pushes.iter().filter(|push| {
        let Some(node) = &cluster.nodes[push.to] else { return false };
        node.is_bypass(NodeId(push.from as u64), node.payload_count() - 1)
    });
    bypasses.count()
}

#[test]
fn a_push_counts_as_a_bypass_only_if_a_node_has_failed() {
    let mut star = cluster(8, Network::steady(5), 1);
    star.run_for(Duration::from_secs(5));
    for (kind, mut cluster) in [("star", star), ("zones", mesh(8, 2)), ("sparse", sparse(8, 2))] {
        for (publisher, size) in [(0, 100), (6, 100), (0, 10_000), (6, 10_000)] {
            assert_eq!(bypasses(&mut cluster, publisher, size), 0, "{kind}: from {publisher}");
        }
        cluster.crash(0);
        assert!(bypasses(&mut cluster, 7, 100) > 0, "{kind}");
    }
}

#[test]
fn a_push_is_a_bypass_unless_the_intact_tree_has_that_link() {
    // The peers from which a value of node 1 is no bypass. With zones, node n is in zone n mod 3.
    for (kind, mut scene, size, expected) in [
        ("a leaf", Scene::new(4, 9, 0), SMALL, vec![0]),
        ("a sparse node", Scene::new(6, 9, 0).sparse(Some(2)), SMALL, vec![2, 7, 8]),
        ("a border", Scene::new(0, 9, 3), SMALL, vec![1, 3, 4, 6, 7]),
        ("a leaf of a zone", Scene::new(3, 9, 3), SMALL, vec![0]),
        ("the start of a large value's tree", Scene::new(3, 9, 3), LARGE, vec![0]),
        ("the end of a large value's tree", Scene::new(6, 9, 3), LARGE, vec![0, 3]),
        ("a sparse node of a zone", Scene::new(6, 9, 3).sparse(Some(3)), SMALL, vec![3]),
    ] {
        scene.relay(1, 1, size);
        let node = &scene.bench.node;
        let usual = node.peers().filter(|&peer| !node.is_bypass(peer, 0));
        assert_eq!(Vec::from_iter(usual.map(|peer| peer.0)), expected, "{kind}");
    }
}
