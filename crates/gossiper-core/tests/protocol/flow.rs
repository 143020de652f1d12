//! How much a node keeps in flight on slow links and on long ones.

use std::time::Duration;

use gossiper_core::{Config, Frame, Input};

use crate::dialogue::{Dialogue, Sent, only_links, sequences, sign_of_life, unpaced};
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
        assert!(
            cluster.now - start < Duration::from_secs(60),
            "the burst hasn't arrived in a minute"
        );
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

const KIB: usize = 1 << 10;

/// A root with one child and the short frames of a real network.
fn root() -> Dialogue {
    Dialogue::in_star(0, 2, Config { only_frames: true, ..unpaced() })
}

/// How many values each frame has, and whether the frame asks for an acknowledgement.
fn shapes(sent: &[Sent]) -> Vec<(usize, bool)> {
    sent.iter().map(|sent| (sent.frame.rumors.len(), sent.frame.asks)).collect()
}

#[test]
fn a_new_link_takes_two_full_frames_and_asks_for_an_answer_when_it_is_half_full() {
    let mut root = root();
    (0..2).for_each(|_| root.add_kept(1, 8 * KIB));
    root.add_kept(20, 8 * KIB);
    assert_eq!(shapes(&root.take()), [(1, false), (1, false), (4, true), (2, true)]);
    root.expect_silence_for(400);
}

#[test]
fn a_full_link_still_acknowledges_and_that_needs_no_answer() {
    let mut root = root();
    root.add_kept(20, 8 * KIB);
    root.take();
    root.receive(1, Frame { number: 2, asks: true, ..sign_of_life() });
    assert_eq!(shapes(&root.take()), [(0, false)]);
}

#[test]
fn a_link_takes_more_only_after_values_have_waited_for_it_and_the_answers_were_prompt() {
    // Each burst is answered after the given time. Returns how many values the link then takes at once.
    let capacity_after = |bursts: &[(usize, u64)]| {
        let mut root = root();
        for &(count, round_trip) in bursts {
            root.add_kept(count, 8 * KIB);
            root.wait(round_trip);
            while let Some(last) = root.take().pop() {
                root.acknowledge(&last);
            }
        }
        root.add_kept(100, 8 * KIB);
        root.take().iter().map(|sent| sent.frame.rumors.len()).sum::<usize>()
    };
    let at_first = capacity_after(&[]);
    assert_eq!(capacity_after(&[(at_first - 1, 10), (at_first, 10), (1, 60)]), at_first);
    assert!(capacity_after(&[(at_first + 1, 10)]) > at_first);
    assert!(capacity_after(&[(1, 10), (1, 150)]) < at_first);
}

#[test]
fn a_batch_of_short_frames_is_as_large_as_one_long_frame() {
    let mut root = Dialogue::in_star(0, 2, Config { only_frames: true, ..only_links() });
    // This lifts the limit on what is in flight.
    root.give(Input::Flush);
    for _ in 0..2 {
        root.add_kept(20, 32 * KIB);
        assert_eq!(root.take().len(), 8);
    }
}

#[test]
fn values_that_have_timed_out_no_longer_fill_the_link() {
    let mut root = root();
    root.add_kept(2, 32 * KIB);
    root.take();
    root.wait(100);
    root.receive(1, sign_of_life());
    root.wait(400);
    assert_eq!(sequences(&root.take()), [1, 2]);
}
