//! Zones in the list, in the events, and in the connections of a large cluster.

use super::*;
use crate::cluster::members::Zoning;

const ZONES: [&str; 3] = ["asia", "eu", "us"];

fn zoned(number: usize) -> Member {
    member(&format!("n{number}"), number as u64).in_zone(ZONES[number % 3].parse().ok())
}

/// Node `n` is in zone `n % 3`.
fn cluster_of(count: usize) -> Cluster {
    let mut cluster = Cluster::new();
    for number in 0..count {
        let mut node = Links::new(zoned(number), 1, Vec::new(), number as u64, cluster.now);
        node.join(key("n0"), "n0".into(), cluster.now);
        cluster.nodes.push(node);
    }
    cluster.run(SOON);
    cluster
}

/// The running nodes without an uplink. This checks that they are connected, and that all other uplinks are
/// in their node's zone.
fn borders(cluster: &Cluster) -> Vec<u64> {
    let mut borders = Vec::new();
    for (number, node) in (0..).zip(&cluster.nodes).filter(|(_, node)| !node.is_closing) {
        match node.shape() {
            Shape::Sparse { uplink: Some(uplink) } => assert_eq!(uplink.0 % 3, number % 3),
            _ => borders.push(number),
        }
    }
    for &border in &borders {
        let peers = cluster.connected(border as usize);
        assert!(borders.iter().all(|other| *other == border || peers.contains(other)));
    }
    borders
}

#[test]
fn the_node_hears_of_zones_before_it_hears_of_peers() {
    use Event::{Known, Up, Zone};
    let mut cluster = cluster_of(2);
    let [asia, eu] = [0, 1].map(|number| zoned(number).zone().map(|zone| zone.id()));
    let (me, peer, active) = (NodeId(0), NodeId(1), Event::Zoning(Zoning::Active));
    let events = cluster.nodes[0].events();
    assert_eq!(events, [Zone(me, asia), Zone(peer, eu), active, Known(peer), Up(peer)]);
    assert_eq!(cluster.nodes[0].events(), []);
    cluster.remove(1..2);
    assert_eq!(cluster.nodes[0].events()[..2], [Zone(peer, None), active]);
}

#[test]
#[ignore = "a large cluster, which .ci/slow runs"]
fn slow_each_zone_of_a_large_cluster_has_a_tree_and_a_border_that_is_replaced() {
    let mut cluster = cluster_of(90);
    assert_eq!(borders(&cluster), [0, 1, 2]);
    assert!(matches!(cluster.degrees(), (..=8, ..=40)), "{:?}", cluster.degrees());
    cluster.kill(1);
    cluster.run(SOON);
    assert_eq!(borders(&cluster), [0, 2, 4]);
}

#[test]
#[ignore = "a large cluster, which .ci/slow runs"]
fn slow_a_list_that_an_earlier_release_has_stored_gets_its_zones_back() {
    let mut cluster = cluster_of(82);
    let strip = |it: &Member| Member { placement: Default::default(), ..it.clone() };
    let stored = cluster.nodes[40].members.records().map(strip).collect();
    let mut upgraded = Links::new(zoned(40), 2, stored, 40, cluster.now);
    let greeting = cluster.nodes[0].greeting(cluster.now);
    assert_eq!(upgraded.greeting(cluster.now).sparse, greeting.sparse, "the lists seem equal");
    upgraded.connected(1_000, greeting, true, cluster.now).unwrap();
    cluster.nodes[0].connected(1_000, upgraded.greeting(cluster.now), false, cluster.now).unwrap();
    for output in cluster.nodes[0].outputs() {
        if let Output::Tell { to: NodeId(40), members } = output {
            upgraded.learn(NodeId(0), members, cluster.now);
        }
    }
    assert!(upgraded.members.records().eq(cluster.nodes[0].members.records()));
    assert_eq!(upgraded.members.zoning(), Zoning::Active);
}
