//! How much a node keeps in flight on slow links and on long ones.

use std::time::Duration;

use crate::kept::{cluster, publish};
use crate::support::{Cluster, Network};

/// Two nodes that have met.
fn pair(latency_ms: u64) -> Cluster {
    let mut cluster = cluster(2, Network::steady(latency_ms), 1);
    cluster.run_for(Duration::from_secs(5));
    cluster
}

/// Node 0 publishes so many values of 10 kB at once. Returns how long they take to reach node 1.
fn burst(cluster: &mut Cluster, count: usize) -> Duration {
    let (start, expected) = (cluster.now, cluster.delivered[1].len() + count);
    (0..count).for_each(|_| _ = publish(cluster, 0, 10_000));
    while cluster.delivered[1].len() < expected {
        cluster.run_for(Duration::from_millis(100));
    }
    cluster.now - start
}

#[test]
fn a_burst_fills_a_slow_link_without_making_the_neighbor_look_dead() {
    let mut cluster = pair(20);
    // At 500 kB/s, the burst takes 20 s.
    cluster.byte_time = Duration::from_micros(2);
    let time = burst(&mut cluster, 1_000);
    assert!(time < Duration::from_secs(22), "{time:?}");
    assert_eq!(cluster.node(0).stats().failures, 0);
    assert!(cluster.rumors < 1_050, "{} rumors", cluster.rumors);
}

#[test]
fn a_burst_speeds_up_on_a_long_link_even_if_that_was_short_at_first() {
    for first_latency_ms in [100, 5] {
        let mut cluster = pair(first_latency_ms);
        cluster.network = Network::steady(100);
        // With the 64 KiB of a new link in flight, this would take 30 s.
        let time = burst(&mut cluster, 1_000);
        assert!(time < Duration::from_secs(8), "{time:?} after {first_latency_ms} ms");
    }
}
