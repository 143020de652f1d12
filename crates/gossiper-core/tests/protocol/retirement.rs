//! Which incarnations leave the digests, and when they come back.

use std::time::Duration;

use gossiper_core::{
    Frame, Input, Message, NodeId, Output, Payload, Rumor, RumorId, Strategy, StreamDigest,
};

use crate::support::bench::{Bench, framed, frames};
use crate::support::config;

/// Node 1 is a member, and this node has left the cluster.
const GONE: u64 = 7;

fn id(origin: u64, incarnation: u64, sequence: u64) -> RumorId {
    RumorId { origin: NodeId(origin), incarnation, sequence }
}

/// A node that has had one rumor of each of these streams, and still has those that are `live`.
fn with_streams(streams: &[(u64, u64)], live: &[(u64, u64)]) -> Bench {
    let mut bench = Bench::new(0, 2, config(Strategy::Gossip));
    let rumors = streams.iter().map(|&(origin, incarnation)| (id(origin, incarnation, 1), 100));
    bench.node.restore(rumors, &[]);
    let expired = (0..streams.len()).filter(|&place| !live.contains(&streams[place]));
    bench.give(Input::Forget(expired.collect()));
    bench
}

/// The origins and incarnations in the node's digest.
fn listed(bench: &Bench) -> Vec<(u64, u64)> {
    bench.node.check_invariants();
    bench.node.held().iter().map(|stream| (stream.origin.0, stream.incarnation)).collect()
}

/// Whether the node delivers a rumor that a peer sends.
fn delivers(bench: &mut Bench, id: RumorId) -> bool {
    let rumors = vec![Rumor { id: Some(id), hops: 0, payload: Payload::kept(100) }];
    let outputs = bench.receive(1, framed(Frame { rumors, ..Frame::default() }));
    outputs.iter().any(|output| matches!(output, Output::Deliver { .. }))
}

#[test]
fn a_digest_keeps_the_spent_streams_that_tell_an_absent_node_what_it_has_missed() {
    let streams = [(0, 5), (1, 10), (1, 20), (1, 30), (1, 40), (1, 50), (GONE, 15), (GONE, 45)];
    let mut bench = with_streams(&streams, &[(1, 30)]);
    // The last stream of each member stays, and so does the one before a stream with rumors.
    let needed = [(0, 5), (1, 20), (1, 30), (1, 50)];
    let retirement = bench.node.retire(1, 100);
    assert_eq!(listed(&bench), [&needed[..], &[(GONE, 45)]].concat(), "the newest other one stays");
    assert_eq!(retirement.retired, [(NodeId(1), 10), (NodeId(GONE), 15), (NodeId(1), 40)]);
    assert_eq!(bench.node.retire(0, 100).retired, [(NodeId(GONE), 45)]);
    assert_eq!(listed(&bench), needed);

    bench.give(Input::PeerUp(NodeId(GONE)));
    assert_eq!(bench.node.retire(0, 100).retired, []);
    assert_eq!(listed(&bench), [&needed[..], &[(GONE, 45)]].concat(), "the member is back");
}

#[test]
fn a_retired_stream_that_a_peer_offers_again_is_listed_for_an_hour_and_not_delivered_twice() {
    let mut bench = with_streams(&[(GONE, 1)], &[]);
    bench.node.retire(0, 100);
    assert!(!delivers(&mut bench, id(GONE, 1, 1)));
    for (minutes, expected) in [(59, vec![(GONE, 1)]), (1, vec![])] {
        bench.now = bench.now + Duration::from_secs(60 * minutes);
        bench.give(Input::Wakeup);
        bench.node.retire(0, 100);
        assert_eq!(listed(&bench), expected);
    }
}

#[test]
fn giving_up_rumors_of_a_retired_stream_lists_it_again() {
    let mut bench = with_streams(&[(GONE, 1)], &[]);
    bench.node.retire(0, 100);
    let rumors = StreamDigest { origin: NodeId(GONE), incarnation: 1, upto: 3, beyond: vec![] };
    bench.node.give_up(&rumors);
    assert_eq!((bench.node.held(), bench.node.rumor_count()), (vec![rumors], 3));
}

#[test]
fn beyond_the_limit_the_node_drops_the_streams_that_retired_first() {
    let mut bench = with_streams(&[(GONE, 1), (GONE, 2), (GONE, 3)], &[]);
    assert_eq!(bench.node.retire(0, 2).dropped, [(NodeId(GONE), 1)]);
    assert_eq!((listed(&bench), bench.node.retire(0, 2).dropped), (vec![], vec![]));
    assert!(delivers(&mut bench, id(GONE, 1, 1)) && !delivers(&mut bench, id(GONE, 2, 1)));
    assert_eq!(listed(&bench), [(GONE, 1), (GONE, 2)]);
}

#[test]
fn an_own_incarnation_without_rumors_is_dropped_once_the_next_has_begun() {
    let mut bench = with_streams(&[], &[]);
    assert_eq!(bench.node.retire(9, 9).dropped, []);
    bench.node.begin_incarnation(2);
    assert_eq!(bench.node.retire(9, 9).dropped, [(NodeId(0), 1)]);
}

#[test]
fn a_new_rumor_in_a_plain_message_lists_its_retired_stream_again() {
    let (payload, id) = (Payload::kept(100), Some(id(GONE, 1, 2)));
    for message in [
        Message::Gossip { payload: payload.clone(), hops: 0, id },
        Message::Broadcast { payload, hops: None, id },
    ] {
        let mut bench = with_streams(&[(GONE, 1)], &[]);
        bench.node.retire(0, 100);
        bench.receive(1, message);
        bench.node.retire(0, 100);
        assert_eq!((bench.node.rumor_count(), listed(&bench)), (2, vec![(GONE, 1)]));
    }
}

#[test]
fn only_a_peer_that_lists_a_retired_stream_hears_of_it_and_none_hears_of_a_dropped_one() {
    let gone = |upto, beyond| StreamDigest { origin: NodeId(GONE), incarnation: 1, upto, beyond };
    let forgotten_for = |bench: &mut Bench, digest| {
        let answer = bench.receive(1, framed(Frame { streams: Some(digest), ..Frame::default() }));
        Vec::from_iter(frames(answer).into_iter().flat_map(|(_, frame)| frame.forgotten))
    };
    let mut bench = with_streams(&[], &[]);
    bench.node.give_up(&gone(3, vec![]));
    assert_eq!(forgotten_for(&mut bench, vec![]), [gone(0, vec![(1, 3)])]);
    bench.node.retire(0, 1);
    assert_eq!(forgotten_for(&mut bench, vec![]), []);
    assert_eq!(forgotten_for(&mut bench, vec![gone(1, vec![])]), [gone(0, vec![(2, 3)])]);
    bench.node.retire(0, 0);
    assert_eq!(forgotten_for(&mut bench, vec![gone(1, vec![])]), []);
}

/// A host's clock may go back, so its present incarnation needn't be its highest one.
#[test]
fn the_stream_that_a_node_feeds_never_retires() {
    let mut bench = with_streams(&[(0, 5)], &[]);
    bench.give(Input::Broadcast(Payload::kept(100)));
    bench.give(Input::Forget(vec![1]));
    bench.node.retire(0, 100);
    assert_eq!(listed(&bench), [(0, 1), (0, 5)]);
}

#[test]
fn a_node_that_has_published_nothing_since_its_start_still_lists_its_previous_stream() {
    let mut bench = with_streams(&[(0, 0)], &[]);
    bench.node.retire(0, 100);
    assert_eq!(listed(&bench), [(0, 0)]);
}

#[test]
fn a_second_copy_of_a_rumor_does_not_keep_a_listed_stream_from_retiring() {
    let mut bench = with_streams(&[(GONE, 1)], &[]);
    assert!(!delivers(&mut bench, id(GONE, 1, 1)));
    assert_eq!(bench.node.retire(0, 100).retired, [(NodeId(GONE), 1)]);
}

#[test]
fn a_peer_whose_history_begins_with_a_retired_stream_is_asked_for_the_rest() {
    let mut bench = with_streams(&[(GONE, 1)], &[]);
    bench.node.retire(0, 100);
    let rumors = vec![Rumor { id: Some(id(GONE, 1, 1)), hops: 0, payload: Payload::kept(100) }];
    let part = framed(Frame { rumors, asks: true, ..Frame::default() });
    assert_eq!(frames(bench.receive(1, part.clone()))[0].1.streams, Some(bench.node.held()));
    assert_eq!(bench.receive(1, part), [], "the second copy is no progress");
}

#[test]
#[should_panic(expected = "the incarnation 5 is in use")]
fn a_host_cannot_begin_an_incarnation_twice() {
    with_streams(&[(0, 5)], &[]).node.begin_incarnation(5);
}
