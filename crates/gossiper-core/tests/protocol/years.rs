//! Numbers that a cluster takes years to reach.

use std::time::Duration;

use gossiper_core::Input;

use crate::kept::{cluster, publish, start};
use crate::support::{Cluster, Network};

/// The first node starts many times, and publishes once each time. `tidy` runs seven times.
fn start_often(cluster: &mut Cluster, starts: usize, tidy: impl Fn(&mut Cluster)) {
    for incarnation in 1..=starts {
        cluster.nodes[0].as_mut().unwrap().begin_incarnation(100 + incarnation as u64);
        publish(cluster, 0, 100);
        if incarnation % (starts / 7) == 0 {
            cluster.run_for(Duration::from_secs(5));
            tidy(cluster);
        }
    }
    assert_eq!(cluster.delivered[1].len(), starts);
    assert_eq!(cluster.node(1).stats().names_refused, 0);
}

fn pair(streams_max: usize) -> Cluster {
    let mut cluster = cluster(2, Network::STEADY, 1);
    cluster.config.streams_max = streams_max;
    (0..2).for_each(|place| start(&mut cluster, place));
    cluster
}

#[test]
fn starts_whose_rumors_have_expired_leave_the_digest() {
    expire_often(pair(2_000), 2_100, 256);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_70_000_starts_whose_rumors_have_expired_leave_the_digest() {
    expire_often(cluster(2, Network::STEADY, 1), 70_000, 8_192);
}

/// There are more `starts` than the nodes can tell apart at once.
fn expire_often(mut cluster: Cluster, starts: usize, retired_max: usize) {
    start_often(&mut cluster, starts, |cluster| {
        for place in 0..2 {
            cluster.input(place, Input::Forget((0..cluster.node(place).payload_count()).collect()));
            cluster.nodes[place].as_mut().unwrap().retire(256, retired_max);
            assert_eq!(cluster.node(place).held().len(), 256 + 1);
        }
    });
}

#[test]
fn a_new_node_gets_the_rumors_of_2_100_starts() {
    join_after(2_100);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_a_new_node_gets_the_rumors_of_70_000_starts() {
    join_after(70_000);
}

fn join_after(starts: usize) {
    let mut cluster = pair(100_000);
    start_often(&mut cluster, starts, |_| ());
    start(&mut cluster, 1);
    cluster.run_for(Duration::from_secs(20));
    assert_eq!(cluster.delivered[1].len(), starts);
}

#[test]
#[cfg(target_pointer_width = "64")]
fn places_go_beyond_32_bits() {
    let (mut cluster, first) = (cluster(2, Network::STEADY, 1), (1 << 32) - 5);
    cluster.nodes.iter_mut().flatten().for_each(|node| node.skip_places(first));
    let ids: Vec<_> = (0..10).map(|_| publish(&mut cluster, 0, 100)).collect();
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(cluster.node(1).rumor_id(first + 9), Some(ids[9]));
    cluster.input(0, Input::Forget((first..first + 7).collect()));
    start(&mut cluster, 1);
    cluster.run_for(Duration::from_secs(5));
    assert!(ids.iter().filter(|&&id| cluster.node(1).holds(id)).eq(&ids[7..]));
}
