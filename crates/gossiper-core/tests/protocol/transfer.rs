//! How fast a node catches up, and how long new rumors wait meanwhile.

use std::time::Duration;

use gossiper_core::{Acked, Config, Frame, Input, NodeId, Payload, StreamDigest};

use crate::kept::{cluster, publish, start};
use crate::support::bench::{Bench, framed, frames};
use crate::support::{Cluster, Network, name_of};

/// The history has 100 MB, which take ten seconds at the speed of the link.
const RUMORS: usize = 10_000;

/// The last of three nodes begins to catch up.
fn catching_up(latency_ms: u64) -> Cluster {
    let mut cluster = cluster(3, Network::steady(latency_ms), 1);
    (0..RUMORS).for_each(|_| _ = publish(&mut cluster, 1, 10_000));
    cluster.run_for(Duration::from_secs(60));
    cluster.byte_time = Duration::from_nanos(100);
    start(&mut cluster, 2);
    cluster
}

#[test]
fn catching_up_fills_a_link_with_a_long_round_trip() {
    let mut cluster = catching_up(150);
    let before = cluster.rumors;
    cluster.run_for(Duration::from_secs(15));
    assert_eq!(cluster.delivered[2].len(), RUMORS);
    // The other peer sees some digests, too, and answers them.
    assert!(cluster.rumors - before < RUMORS * 5 / 4, "{} rumors", cluster.rumors - before);
}

#[test]
fn new_rumors_take_about_twice_as_long_while_a_node_catches_up() {
    expect_short_waits(&[50]);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_new_rumors_take_about_twice_as_long_at_other_latencies() {
    expect_short_waits(&[10, 150]);
}

fn expect_short_waits(latencies_ms: &[u64]) {
    for &latency_ms in latencies_ms {
        let (mut cluster, mut published) = (catching_up(latency_ms), Vec::new());
        cluster.run_for(Duration::from_secs(1));
        for _ in 0..80 {
            published.push((name_of(publish(&mut cluster, 0, 100)), cluster.now));
            cluster.run_for(Duration::from_millis(100));
        }
        assert!((RUMORS / 2..RUMORS).contains(&cluster.delivered[2].len()));
        cluster.run_for(Duration::from_secs(10));
        let waits = published.iter().map(|(name, at)| cluster.delivered[2][name] - *at);
        let waits = waits.map(|wait| wait.div_duration_f64(Duration::from_millis(latency_ms)));
        let (mean, most) = (waits.clone().sum::<f64>() / 80.0, waits.fold(0.0, f64::max));
        assert!(mean < 2.25 && most < 3.5, "{mean} times {latency_ms} ms, and at most {most}");
    }
}

#[test]
fn a_busy_link_skips_the_rumors_that_a_digest_lists() {
    let config = Config { only_frames: true, pace: Duration::ZERO, ..Config::default() };
    let mut node = Bench::on_computed_tree(0, 2, config);
    let outputs = (0..20).flat_map(|_| node.give(Input::Broadcast(Payload::kept(20_000))));
    let sent = frames(outputs.collect());
    assert_eq!(sent.len(), 4, "the others wait for an acknowledgement");

    // The peer has got most of them from another node.
    let (origin, beyond) = (NodeId(0), vec![(12, 14), (16, 20)]);
    let streams = Some(vec![StreamDigest { origin, incarnation: 1, upto: 10, beyond }]);
    let frame = Frame { incarnation: 9, ..Frame::default() };
    let mut outputs = node.receive(1, framed(Frame { streams, ..frame.clone() }));
    let acked = Some(Acked { incarnation: 1, upto: sent[3].1.number, ..Acked::default() });
    outputs.extend(node.receive(1, framed(Frame { number: 1, floor: 2, acked, ..frame })));
    let rumors = frames(outputs).into_iter().flat_map(|(_, frame)| frame.rumors);
    assert_eq!(Vec::from_iter(rumors.map(|rumor| rumor.id.unwrap().sequence)), [11, 15]);
}
