//! Zones in the list and in the events.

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

#[test]
fn the_node_hears_of_zones_before_it_hears_of_peers() {
    use Event::{Known, TakesShortcuts, Up, Zone};
    let mut cluster = cluster_of(2);
    let [asia, eu] = [0, 1].map(|number| zoned(number).zone().map(|zone| zone.id()));
    let (me, peer, active) = (NodeId(0), NodeId(1), Event::Zoning(Zoning::Active));
    let events = cluster.nodes[0].events();
    assert_eq!(
        events,
        [Zone(me, asia), Zone(peer, eu), active, Known(peer), Up(peer), TakesShortcuts(peer)]
    );
    assert_eq!(cluster.nodes[0].events(), []);
    cluster.remove(1..2);
    assert_eq!(cluster.nodes[0].events()[..2], [Zone(peer, None), active]);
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
