//! A node reports the route of each value to its host.

use std::time::Duration;

use gossiper_core::NodeId;

use crate::kept::{cluster, publish};
use crate::support::{Cluster, Network};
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
