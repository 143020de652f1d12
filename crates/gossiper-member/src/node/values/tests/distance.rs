//! How large the parts of a fetch get on links with a delay and a rate.

use std::cell::Cell;
use std::rc::Rc;

use super::*;
use crate::node::tests::cluster::Link;

const KIB: u64 = 1 << 10;

/// Node 0 has values of 20 kB, and node 1 is about to fetch them over such a link.
fn pair(values: usize, round_trip_ms: u64, kbit: u64) -> Cluster {
    let mut cluster = Cluster::new(2);
    for key in numbers(0..values) {
        cluster.set(0, &key, &"v".repeat(20_000));
    }
    cluster.link = Some(Link { delay: Duration::from_millis(round_trip_ms / 2), kbit });
    cluster
}

/// Returns how long node 1 takes to get the values, and the size of the largest part that it asks for.
fn fetch(cluster: &mut Cluster) -> (Duration, u64) {
    let largest = Rc::new(Cell::new(0));
    let seen = largest.clone();
    cluster.loses = Box::new(move |packet| {
        if let Packet::Values(Exchange::Fetch(fetch)) = packet {
            seen.set(seen.get().max(fetch.bytes));
        }
        false
    });
    let time = cluster.run_until(|it| it.status(1).has_values);
    (time, largest.get())
}

#[test]
fn a_distant_node_takes_at_most_twice_the_transfer_time_and_ten_round_trips() {
    for (round_trip_ms, kbit) in [(300, 10_000), (600, 10_000), (600, 100_000), (900, 10_000)] {
        let mut cluster = pair(140, round_trip_ms, kbit);
        join(&mut cluster, 1, 0);
        let (time, _) = fetch(&mut cluster);
        let transfer_ms = 140 * 20_000 * 8 / kbit;
        let most = Duration::from_millis(2 * transfer_ms + 10 * round_trip_ms);
        assert!(time < most, "{time:?} at {round_trip_ms} ms and {kbit} kbit/s");
        assert_eq!(cluster.hosts[1].log.key_count("flags"), 140);
    }
}

/// At 1 Mbit/s, new messages wait about half a second behind a part of 64 KiB.
#[test]
fn parts_stay_small_on_a_slow_link() {
    for round_trip_ms in [10, 80, 300] {
        let mut cluster = pair(30, round_trip_ms, 1_000);
        join(&mut cluster, 1, 0);
        assert_eq!(fetch(&mut cluster).1, 64 * KIB, "at {round_trip_ms} ms");
    }
}

#[test]
fn a_late_first_offer_does_not_make_a_near_peer_distant() {
    let mut cluster = pair(30, 10, 1_000);
    cluster.loses = Box::new(|packet| matches!(packet, Packet::Values(Exchange::Offer(_))));
    join(&mut cluster, 1, 0);
    cluster.run_for(SECOND / 2);
    assert_eq!(fetch(&mut cluster).1, 64 * KIB);
}

#[test]
fn a_peer_that_is_always_slow_to_answer_gets_no_larger_parts() {
    let mut cluster = pair(10, 3_000, 10_000);
    join(&mut cluster, 1, 0);
    assert_eq!(fetch(&mut cluster).1, 32 * KIB);
}
