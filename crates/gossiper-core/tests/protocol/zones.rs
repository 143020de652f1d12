//! Clusters with zones. Node n stands in site n mod the number of sites, so nodes 0, 1, 2 … are the borders.

use std::time::Duration;

use gossiper_core::{Config, Input, NodeId, Payload, RumorId, Shape, Zone, Zones};
use proptest::prelude::*;

use crate::support::{Cluster, Network, cases, grid_links, name_of};

/// The latency between sites.
const FAR_MS: u64 = 80;
const SMALL: usize = 900;
const LARGE: usize = 10_000;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn zones_of(sites: &[u64]) -> Zones {
    Zones::new((0..).map(NodeId).zip(sites.iter().copied().map(Zone)))
}

/// Nodes with the settings of the network, which don't know their zones yet.
fn unaware(nodes: usize, sites: usize) -> Cluster {
    let config = Config { only_frames: true, pace: ms(1), ..Config::default() };
    let mut cluster = Cluster::new(nodes, config, Network::steady(FAR_MS), 1);
    cluster.sites = (0..nodes).map(|node| (node % sites) as u64).collect();
    cluster.give_topology(&[grid_links(nodes), vec![(0, nodes - 1)]].concat());
    cluster
}

fn settle(mut cluster: Cluster) -> Cluster {
    let zones = zones_of(&cluster.sites);
    for place in 0..cluster.nodes.len() {
        cluster.change(place, |node| node.set_zones(zones.clone()));
    }
    cluster.run_for(ms(10_000));
    cluster
}

pub(crate) fn mesh(nodes: usize, sites: usize) -> Cluster {
    settle(unaware(nodes, sites))
}

/// Each zone is a binary tree. Borders are connected to each other, and all nodes form a ring.
pub(crate) fn sparse(nodes: usize, sites: usize) -> Cluster {
    let mut cluster = unaware(nodes, sites);
    // A node that loses peers before it has measured a round trip assumes a slow network.
    cluster.run_for(ms(3_000));
    let uplink =
        |node: usize| (node >= sites).then(|| (node / sites - 1) / 2 * sites + node % sites);
    let needs = |node: usize, other: usize| {
        uplink(node) == Some(other) || node.max(other) < sites || (node + 1) % nodes == other
    };
    for node in 0..nodes {
        for other in (0..nodes).filter(|&other| !needs(node, other) && !needs(other, node)) {
            cluster.input(node, Input::PeerDown(NodeId(other as u64)));
        }
        let uplink = uplink(node).map(|uplink| NodeId(uplink as u64));
        cluster.change(node, |node| node.set_shape(Shape::Sparse { uplink }));
    }
    settle(cluster)
}

/// Publishes a value, and returns its name.
fn publish(cluster: &mut Cluster, place: usize, size: usize) -> RumorId {
    let at = cluster.node(place).payload_count();
    cluster.input(place, Input::Broadcast(Payload::kept(size)));
    cluster.node(place).rumor_id(at).expect("it has a name")
}

/// Publishes a value, and returns how many ms it takes to each node that is up.
fn times(cluster: &mut Cluster, place: usize, size: usize) -> Vec<(usize, u64)> {
    cluster.pushes.clear();
    let (start, name) = (cluster.now, name_of(publish(cluster, place, size)));
    cluster.run_for(ms(3_000));
    let time = |node: usize| match cluster.delivered[node].get(&name) {
        Some(&at) => (at - start).as_millis() as u64,
        None => u64::MAX,
    };
    let up = (0..cluster.nodes.len()).filter(|&node| cluster.nodes[node].is_some());
    up.map(|node| (node, time(node))).collect()
}

fn slowest(cluster: &mut Cluster, place: usize, size: usize) -> u64 {
    times(cluster, place, size).into_iter().map(|(_, ms)| ms).max().expect("nodes are up")
}

/// The sites from and to which copies have gone, sorted.
fn crossings(cluster: &Cluster) -> Vec<(u64, u64)> {
    let pushes = cluster.pushes.iter().filter(|push| !push.is_lost);
    let ways = pushes.map(|push| (cluster.sites[push.from], cluster.sites[push.to]));
    let mut ways = Vec::from_iter(ways.filter(|(from, to)| from != to));
    ways.sort_unstable();
    ways
}

#[test]
fn a_value_goes_directly_to_each_other_zone_and_reaches_each_node_once() {
    for (mut cluster, sites) in
        [(mesh(8, 2), 2), (mesh(5, 5), 5), (mesh(60, 2), 2), (sparse(40, 4), 4)]
    {
        let nodes = cluster.nodes.len();
        for (place, size) in
            [0, 1, 4, nodes - 1].into_iter().flat_map(|it| [(it, SMALL), (it, LARGE)])
        {
            let home = cluster.sites[place];
            for (node, ms) in times(&mut cluster, place, size) {
                let direct = if cluster.sites[node] == home { 0 } else { FAR_MS };
                assert!(ms < direct + 10, "{size} bytes from {place} to {node} take {ms} ms");
            }
            let others = (0..sites).filter(|&site| site != home);
            assert_eq!(crossings(&cluster), Vec::from_iter(others.map(|site| (home, site))));
            // In a deep tree, a large value passes an inner node on its way up, and again on its way down.
            let spare = usize::from(size == LARGE && nodes / sites as usize > 25);
            assert!(cluster.pushes.len() < nodes + spare, "{:?}", cluster.pushes);
        }
    }
}

#[test]
fn under_load_anti_entropy_sends_nothing_to_other_zones() {
    expect_only_pushes_to_cross(100);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_under_a_long_load_anti_entropy_sends_nothing_to_other_zones() {
    expect_only_pushes_to_cross(600);
}

fn expect_only_pushes_to_cross(count: usize) {
    for mut cluster in [mesh(12, 3), sparse(24, 3)] {
        for number in 0..count {
            publish(&mut cluster, number % 11, [SMALL, LARGE][number % 2]);
            // Rounds of all nodes, as after a failure, meet values that are on their way.
            cluster.input(number % 12, Input::Round);
            cluster.run_for(ms(20));
        }
        cluster.run_for(ms(5_000));
        assert!(cluster.delivered.iter().all(|values| values.len() == count));
        assert_eq!(crossings(&cluster).len(), 2 * count);
    }
}

#[test]
fn rounds_prefer_the_own_zone_and_still_reach_the_others() {
    let mut cluster = mesh(20, 4);
    publish(&mut cluster, 0, SMALL);
    cluster.run_for(ms(10_000));
    cluster.record();
    for _ in 0..200 {
        cluster.input(9, Input::Round);
    }
    let asked = |node: usize| cluster.sent().filter(|&(_, to, _)| to == node).count();
    let (near, far): (Vec<_>, Vec<_>) = (0..20).filter(|&it| it != 9).partition(|it| it % 4 == 1);
    assert!(far.iter().all(|&node| asked(node) > 0));
    assert!(near.into_iter().map(asked).sum::<usize>() > far.into_iter().map(asked).sum());
}

#[test]
fn values_go_around_a_dead_border() {
    for (dead, size) in [(0, SMALL), (0, LARGE), (1, SMALL), (1, LARGE)] {
        let mut cluster = mesh(12, 3);
        cluster.crash(dead);
        // The publisher's side and the heir each wait for one time-out.
        let first = slowest(&mut cluster, 9, size);
        assert!(first < 1_500, "{first} ms without node {dead}");
        assert!(slowest(&mut cluster, 9, size) < FAR_MS + 10);
        assert_eq!(crossings(&cluster), [(0, 1), (0, 2)]);
        cluster.start(dead);
        cluster.give_topology(&grid_links(12));
        let mut cluster = settle(cluster);
        assert!(slowest(&mut cluster, 9, size) < FAR_MS + 10);
        assert_eq!(crossings(&cluster), [(0, 1), (0, 2)]);
    }
}

#[test]
fn zones_that_do_not_reach_each_other_go_through_a_third() {
    for (mut cluster, size) in [(mesh(30, 3), SMALL), (mesh(30, 3), LARGE), (sparse(30, 3), SMALL)]
    {
        cluster.is_cut = |from, to| from % 3 + to % 3 == 1;
        for (place, ways) in [(9, [(0, 2), (2, 1)]), (10, [(1, 2), (2, 0)])] {
            // One time-out is enough, however many nodes the other zone has.
            let first = slowest(&mut cluster, place, size);
            assert!(first < 1_200, "the first value takes {first} ms");
            cluster.run_for(ms(20_000));
            assert!(slowest(&mut cluster, place, size) < 2 * FAR_MS + 10);
            assert_eq!(crossings(&cluster), ways);
        }
        cluster.is_cut = |_, _| false;
        cluster.run_for(ms(30_000));
        assert!(slowest(&mut cluster, 9, size) < FAR_MS + 10);
        assert_eq!(crossings(&cluster), [(0, 1), (0, 2)]);
    }
}

#[test]
fn values_follow_a_chain_of_zones() {
    let mut cluster = mesh(8, 4);
    cluster.is_cut = |from, to| (from % 4).abs_diff(to % 4) > 1;
    for place in 0..4 {
        times(&mut cluster, place, SMALL);
    }
    for place in 4..8 {
        assert!(slowest(&mut cluster, place, SMALL) < 3 * FAR_MS + 10, "from {place}");
    }
}

#[test]
fn a_border_that_is_cut_off_from_other_zones_sends_through_its_own() {
    let mut cluster = mesh(8, 2);
    cluster.is_cut = |from, to| from.min(to) == 0 && from.max(to) % 2 == 1;
    for place in [0, 2, 6, 1, 7] {
        assert!(slowest(&mut cluster, place, SMALL) < 1_500, "from {place}");
        assert!(slowest(&mut cluster, place, SMALL) < FAR_MS + 10, "from {place}");
    }
}

#[test]
fn a_zone_that_is_split_is_joined_through_another() {
    let mut cluster = mesh(4, 2);
    cluster.is_cut = |from, to| from + to == 2 && from != to;
    times(&mut cluster, 2, SMALL);
    for place in 0..4 {
        assert!(slowest(&mut cluster, place, SMALL) < 2 * FAR_MS + 10, "from {place}");
    }
}

#[test]
fn a_lost_zone_costs_the_others_nothing() {
    let mut cluster = mesh(16, 4);
    for dead in [0, 4, 8, 12] {
        cluster.crash(dead);
    }
    for place in [5, 6, 7] {
        times(&mut cluster, place, SMALL);
    }
    assert!(slowest(&mut cluster, 5, SMALL) < FAR_MS + 10);
    let mut ways = crossings(&cluster);
    ways.retain(|&(_, to)| to != 0);
    assert_eq!(ways, [(1, 2), (1, 3)]);
}

#[test]
fn nodes_without_a_zone_act_like_one_more() {
    let mut cluster = unaware(9, 3);
    let zones = Zones::new((0..9).filter(|it| it % 3 > 0).map(|it| (NodeId(it), Zone(it % 3))));
    for place in 0..9 {
        cluster.change(place, |node| node.set_zones(zones.clone()));
    }
    cluster.run_for(ms(10_000));
    for place in [6, 7] {
        assert!(slowest(&mut cluster, place, LARGE) < FAR_MS + 10);
        assert_eq!(crossings(&cluster).len(), 2);
    }
}

#[test]
fn when_the_zones_go_the_shared_tree_is_back() {
    let mut cluster = mesh(8, 2);
    for place in 0..8 {
        cluster.change(place, |node| node.set_zones(Zones::default()));
    }
    cluster.run_for(ms(10_000));
    assert_eq!(slowest(&mut cluster, 7, SMALL), 2 * FAR_MS);
    assert_eq!(cluster.pushes.len(), 7);
}

proptest! {
    #![proptest_config(cases(24))]

    /// An empty list is what a node of an earlier release knows.
    #[test]
    fn every_value_arrives_under_load_whatever_each_node_believes(
        beliefs in prop::collection::vec(prop::collection::vec(0..3_u64, 0..9), 8),
    ) {
        let mut cluster = unaware(8, 2);
        for (place, belief) in beliefs.iter().enumerate() {
            cluster.change(place, |node| node.set_zones(zones_of(belief)));
        }
        cluster.run_for(ms(10_000));
        let names = Vec::from_iter((0..16).map(|it| publish(&mut cluster, it / 2, [SMALL, LARGE][it % 2])));
        let is_done = |cluster: &Cluster| {
            (0..8).all(|node| names.iter().all(|&name| cluster.node(node).holds(name)))
        };
        for step in 0.. {
            if is_done(&cluster) {
                break;
            }
            prop_assert!(step < 1_000);
            publish(&mut cluster, step % 8, SMALL);
            cluster.run_for(ms(300));
        }
    }
}
