//! How nodes report rumors that they have forgotten.

use std::collections::BTreeSet;
use std::time::Duration;

use gossiper_core::{
    Config, Frame, Input, Message, NodeId, Payload, RumorId, StreamDigest, Topology,
};

use crate::kept::{cluster, publish, start};
use crate::support::bench::{Bench, framed, frames};
use crate::support::{Cluster, Network, name_of};

/// Node 0 publishes this many rumors while the last node is down. Returns their names.
fn publish_without_the_last(cluster: &mut Cluster, count: usize) -> Vec<RumorId> {
    let last = cluster.nodes.len() - 1;
    cluster.crash(last);
    (0..last).for_each(|place| cluster.input(place, Input::PeerDown(NodeId(last as u64))));
    let ids = (0..count).map(|_| publish(cluster, 0, 10)).collect();
    cluster.run_for(Duration::from_secs(20));
    ids
}

fn start_the_last(cluster: &mut Cluster) {
    let last = cluster.nodes.len() - 1;
    start(cluster, last);
    (0..last).for_each(|place| cluster.input(place, Input::PeerUp(NodeId(last as u64))));
}

/// Where a node has the rumors that meet a condition.
fn places(cluster: &Cluster, node: usize, meets: impl Fn(u64) -> bool) -> Vec<usize> {
    let node = cluster.node(node);
    let is_one = |&at: &usize| node.rumor_id(at).is_some_and(|id| meets(id.sequence));
    (0..node.payload_count()).filter(is_one).collect()
}

fn names(ids: &[RumorId], meets: impl Fn(u64) -> bool) -> BTreeSet<Vec<u8>> {
    ids.iter().filter(|id| meets(id.sequence)).map(|&id| name_of(id)).collect()
}

#[test]
fn a_new_node_catches_up_quickly_where_kept_and_forgotten_rumors_alternate() {
    let mut cluster = cluster(2, Network::STEADY, 1);
    let ids = publish_without_the_last(&mut cluster, 40_000);
    let expired = places(&cluster, 0, |sequence| sequence % 2 == 0);
    cluster.input(0, Input::Forget(expired));
    cluster.record();
    start_the_last(&mut cluster);
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(cluster.delivered[1].len(), 20_000);
    assert!(cluster.delivered[1].keys().eq(&names(&ids, |sequence| sequence % 2 == 1)));
    let is_digest =
        |message: &Message| matches!(message, Message::Frame(it) if it.streams.is_some());
    let digests =
        cluster.sent().filter(|&(from, _, message)| from == 1 && is_digest(message)).count();
    assert!(digests < 10, "{digests} digests");
}

/// Nodes 0 and 1 can't read a rumor in five, but node 2 can.
#[test]
fn a_node_misses_only_what_is_forgotten() {
    let mut cluster = cluster(4, Network::STEADY, 1);
    let ids = publish_without_the_last(&mut cluster, 2_000);
    for node in 0..3 {
        let expired = places(&cluster, node, |sequence| sequence % 2 == 0);
        cluster.input(node, Input::Forget(expired));
        if node < 2 {
            let damaged = places(&cluster, node, |sequence| sequence % 5 == 0);
            damaged.into_iter().for_each(|at| cluster.input(node, Input::Unreadable(at)));
        }
    }
    start_the_last(&mut cluster);
    cluster.run_for(Duration::from_secs(60));
    assert!(cluster.delivered[3].keys().eq(&names(&ids, |sequence| sequence % 2 == 1)));
    let missed = cluster.missed.iter().flat_map(|(_, rumors)| &rumors.beyond);
    let missed = missed.flat_map(|&(first, last)| first..=last).collect::<BTreeSet<_>>();
    assert!(missed.into_iter().eq((1..=1_000).map(|number| number * 2)));
}

/// The new node never gets these, so its digests have hundreds of gaps.
#[test]
fn rumors_that_nobody_can_read_hold_up_no_later_ones() {
    let mut cluster = cluster(2, Network::STEADY, 1);
    let ids = publish_without_the_last(&mut cluster, 20_000);
    let is_damaged = |sequence| sequence < 1_000 && sequence % 2 == 0;
    for at in places(&cluster, 0, is_damaged) {
        cluster.input(0, Input::Unreadable(at));
    }
    start_the_last(&mut cluster);
    cluster.run_for(Duration::from_secs(60));
    assert!(cluster.delivered[1].keys().eq(&names(&ids, |sequence| !is_damaged(sequence))));
}

#[test]
fn a_digest_is_answered_with_what_is_held_and_what_is_forgotten() {
    let config = Config { only_frames: true, ..Config::default() };
    let mut bench = Bench::new(0, 3, config);
    let id = |sequence| RumorId { origin: NodeId(2), incarnation: 1, sequence };
    let digest = |beyond: &[(u64, u64)]| {
        let RumorId { origin, incarnation, .. } = id(1);
        StreamDigest { origin, incarnation, upto: 0, beyond: beyond.to_vec() }
    };
    // The node has forgotten 2, 4, 6, 7, and 12, and lacks 8 to 10.
    let held = [1, 3, 5, 11, 13].map(|sequence| (id(sequence), 100));
    bench.node.restore(held, &[digest(&[(1, 7), (11, 13)])]);
    bench.give(Input::Unreadable(2));
    bench.give(Input::Topology(Topology::computed(NodeId(0))));
    // This one is on its way to all neighbors.
    bench.give(Input::Broadcast(Payload::kept(100)));
    let mut answer = |beyond: &[(u64, u64)]| {
        let frame = Frame { streams: Some(vec![digest(beyond)]), ..Frame::default() };
        let mut frames = frames(bench.receive(1, framed(frame)));
        frames.retain(|(to, frame)| *to == 1 && frame.number == 0 && frame.streams.is_none());
        assert_eq!(frames.len(), 1, "{frames:?}");
        let Frame { rumors, forgotten, .. } = frames.remove(0).1;
        let rumors: Vec<u64> =
            rumors.iter().map(|rumor| rumor.id.expect("it has a name").sequence).collect();
        (rumors, forgotten)
    };
    let forgotten = [digest(&[(2, 2), (6, 7), (12, 12)])];
    assert_eq!(answer(&[(4, 4)]), (vec![1, 3, 11, 13], forgotten.to_vec()));
    // A node that holds all the others doesn't get them again.
    assert_eq!(answer(&[(1, 5), (8, 13)]), (vec![], vec![digest(&[(6, 7)])]));
}
