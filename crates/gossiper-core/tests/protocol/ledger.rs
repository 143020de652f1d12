//! Compares a node's reports of its rumors, to its host and its peers, with a simple ledger.

use std::collections::{BTreeMap, BTreeSet};

use gossiper_core::{
    Config, Frame, Input, NodeId, Output, Payload, Rumor, RumorId, Strategy, StreamDigest,
};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};

use crate::support::bench::{Bench, framed, frames};

/// The highest sequence number that a stream can have.
const LAST: u64 = u32::MAX as u64;

fn id(origin: u64, incarnation: u64, sequence: u64) -> RumorId {
    RumorId { origin: NodeId(origin), incarnation, sequence }
}

/// Rumors of the first start of node 2.
fn rumors(upto: u64, beyond: &[(u64, u64)]) -> StreamDigest {
    StreamDigest { origin: NodeId(2), incarnation: 1, upto, beyond: beyond.to_vec() }
}

/// A node whose host keeps the payloads. It pushes nothing, so all its frames are answers.
fn keeper() -> Bench {
    let config =
        Config { strategy: Strategy::Gossip, only_frames: true, fanout: 0, ..Config::default() };
    Bench::new(0, 4, config)
}

fn receive(bench: &mut Bench, id: RumorId) -> Vec<Output> {
    let rumors = vec![Rumor { id: Some(id), hops: 0, payload: Payload::kept(10) }];
    bench.receive(1, framed(Frame { rumors, ..Frame::default() }))
}

/// A node's answer to a digest.
#[derive(Default)]
struct Answer {
    rumors: Vec<Rumor>,
    forgotten: Vec<StreamDigest>,
    asks_for_more: bool,
}

fn answer(bench: &mut Bench, digest: Vec<StreamDigest>) -> Answer {
    let shown = Frame { streams: Some(digest), asks: true, ..Frame::default() };
    let mut answer = Answer::default();
    for (_, frame) in frames(bench.receive(1, framed(shown))) {
        answer.rumors.extend(frame.rumors);
        answer.forgotten.extend(frame.forgotten);
        answer.asks_for_more |= frame.streams.is_some();
    }
    answer
}

/// Writes sorted rumors as ranges, as lists of missing and of forgotten rumors do.
fn as_ranges<'a>(ids: impl IntoIterator<Item = &'a RumorId>) -> Vec<StreamDigest> {
    let mut streams = BTreeMap::<_, Vec<(u64, u64)>>::new();
    for id in ids {
        let ranges = streams.entry((id.origin, id.incarnation)).or_default();
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == id.sequence => *last = id.sequence,
            _ => ranges.push((id.sequence, id.sequence)),
        }
    }
    let digest =
        |((origin, incarnation), beyond)| StreamDigest { origin, incarnation, upto: 0, beyond };
    streams.into_iter().map(digest).collect()
}

/// Writes sorted rumors as a node's digest does, in which `upto` stands for a range from 1.
fn as_digest<'a>(ids: impl IntoIterator<Item = &'a RumorId>) -> Vec<StreamDigest> {
    let mut digest = as_ranges(ids);
    for stream in digest.iter_mut().filter(|stream| stream.beyond[0].0 == 1) {
        stream.upto = stream.beyond.remove(0).1;
    }
    digest
}

/// Each rumor that a node has ever held, with its place unless the rumor is forgotten.
type Ledger = BTreeMap<RumorId, Option<usize>>;

fn is_held(ledger: &Ledger, id: &RumorId) -> bool {
    ledger.get(id).is_some_and(Option::is_some)
}

/// Compares what the host learns about some rumors of one stream with the ledger.
fn expect_of_host(bench: &mut Bench, ledger: &Ledger, asked: &[RumorId]) {
    let node = &mut bench.node;
    assert_eq!((node.held(), node.rumor_count()), (as_digest(ledger.keys()), ledger.len() as u64));
    for id in asked {
        assert_eq!(node.holds(*id), is_held(ledger, id), "{id:?}");
    }
    let rumors = &as_digest(asked)[0];
    let missing = as_ranges(asked.iter().filter(|id| !ledger.contains_key(id)));
    assert_eq!(node.missing(rumors).as_slice(), missing);
    assert_eq!(node.offers_any(rumors), asked.iter().any(|id| is_held(ledger, id)));
}

/// Compares the answer to a peer that holds `theirs` with the ledger.
fn expect_of_peer(bench: &mut Bench, ledger: &Ledger, theirs: &BTreeSet<RumorId>) {
    let answer = answer(bench, as_digest(theirs));
    let (held, forgotten): (Vec<&RumorId>, Vec<_>) =
        ledger.keys().filter(|id| !theirs.contains(id)).partition(|id| is_held(ledger, id));
    let mut sent = Vec::from_iter(answer.rumors.iter().map(|it| (it.id, it.payload.place())));
    sent.sort_unstable();
    assert_eq!(sent, Vec::from_iter(held.into_iter().map(|id| (Some(*id), ledger[id]))));
    assert_eq!(answer.forgotten, as_ranges(forgotten));
    assert_eq!(answer.asks_for_more, theirs.iter().any(|id| !ledger.contains_key(id)));
}

#[test]
fn a_node_knows_exactly_what_it_holds_has_forgotten_and_lacks_in_any_order_of_events() {
    let stream = |(origin, incarnation)| {
        Vec::from_iter((1..=14).chain([LAST - 1, LAST]).map(|it| id(origin, incarnation, it)))
    };
    let streams = [(2, 1), (2, 2), (3, 1)].map(stream);
    for seed in 0..20 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut draw = |below: usize| rng.next_u32() as usize % below;
        let (mut bench, mut ledger) = (keeper(), Ledger::new());
        for _ in 0..70 {
            let (stream, first) = (&streams[draw(3)], draw(16));
            let mut some = Vec::from_iter(stream[first..].iter().copied().take(1 + draw(5)));
            some.retain(|&id| id == stream[first] || draw(3) > 0);
            let (id, place) = (some[0], bench.node.payload_count());
            match draw(6) {
                0..=2 if ledger.contains_key(&id) => assert_eq!(receive(&mut bench, id), []),
                0..=2 => {
                    assert_eq!(receive(&mut bench, id), [Output::Deliver { place }]);
                    ledger.insert(id, Some(place));
                }
                3 | 4 => {
                    let places = some.iter().filter_map(|id| ledger.get_mut(id)?.take());
                    bench.give(Input::Forget(places.collect()));
                }
                _ => {
                    bench.node.give_up(&as_digest(&some)[0]);
                    some.iter().for_each(|&id| _ = ledger.entry(id).or_default());
                }
            }
            expect_of_host(&mut bench, &ledger, &streams[draw(3)][draw(8)..8 + draw(9)]);
            let mut theirs = BTreeSet::from_iter(ledger.keys().copied().filter(|_| draw(3) > 0));
            theirs.insert(streams[draw(3)][draw(16)]);
            expect_of_peer(&mut bench, &ledger, &theirs);
        }
    }
}

#[test]
fn a_stream_ends_at_the_highest_sequence_number() {
    let mut bench = keeper();
    bench.node.give_up(&rumors(LAST - 2, &[]));
    for sequence in [LAST, LAST + 1, LAST - 1] {
        receive(&mut bench, id(2, 1, sequence));
    }
    assert_eq!((bench.node.held(), bench.node.rumor_count()), (vec![rumors(LAST, &[])], LAST));
    assert!(bench.node.holds(id(2, 1, LAST)) && !bench.node.holds(id(2, 1, 2 * LAST + 1)));
    assert!(!bench.node.holds(id(2, 1, 0)));
    assert_eq!(bench.node.give_up(&rumors(0, &[(LAST + 1, LAST + 9)])), None);
}

#[test]
fn ranges_that_overlap_or_run_backward_are_given_up_once() {
    let mut bench = keeper();
    let given_up = bench.node.give_up(&rumors(2, &[(0, 2), (5, 7), (9, 3), (7, 8), (6, 6)]));
    let sequences = given_up.iter().flat_map(StreamDigest::ranges).flat_map(|(a, b)| a..=b);
    assert_eq!(Vec::from_iter(sequences.take(9)), [1, 2, 5, 6, 7, 8]);
    assert_eq!(bench.node.rumor_count(), 6);
}

#[test]
fn no_peer_can_make_a_node_miss_or_ask_for_its_own_next_rumors() {
    let mut bench = keeper();
    let own = StreamDigest { origin: NodeId(0), ..rumors(5, &[]) };
    assert_eq!(bench.node.give_up(&own), None);
    assert!(!answer(&mut bench, vec![own, rumors(0, &[])]).asks_for_more);
    bench.give(Input::Broadcast(Payload::kept(10)));
    assert_eq!(bench.node.rumor_id(0), Some(id(0, 1, 1)));
}

#[test]
fn a_node_with_too_many_streams_gives_up_nothing_of_a_further_one() {
    let mut bench = Bench::new(0, 4, Config { streams_max: 1, ..Config::default() });
    assert_eq!((bench.node.give_up(&rumors(5, &[])), bench.node.rumor_count()), (None, 0));
}

/// If the rumors of one origin came first, the peer would hold back those that depend on others.
#[test]
fn a_peer_gets_each_origins_rumors_in_order_and_the_origins_in_the_order_of_arrival() {
    let mut bench = keeper();
    let arrived = [id(3, 1, 1), id(2, 2, 1), id(2, 1, 2), id(2, 1, 1), id(3, 1, 2), id(2, 2, 2)];
    arrived.iter().for_each(|&id| _ = receive(&mut bench, id));
    let sent = answer(&mut bench, vec![]).rumors;
    let places = Vec::from_iter(sent.iter().filter_map(|rumor| rumor.payload.place()));
    assert_eq!(places, [0, 3, 2, 1, 4, 5]);
}

/// Nodes with the same summary never compare, so a rumor that it overlooks would stay missing.
#[test]
fn the_summary_tells_apart_kept_rumors_that_differ_in_any_part_of_their_names() {
    let digest_of = |ids: &[RumorId]| {
        let mut bench = keeper();
        bench.node.restore(ids.iter().map(|&id| (id, 10)), &[]);
        bench.node.set_digest().0
    };
    let others = [id(2, 1, 2), id(2, 1, 3), id(2, 2, 2), id(3, 1, 2)];
    let digests = BTreeSet::from_iter(others.map(|other| digest_of(&[id(2, 1, 1), other])));
    assert_eq!(digests.len(), others.len());
    assert_eq!(digest_of(&others), digest_of(&[others[3], others[1], others[2], others[0]]));
}

#[test]
fn skipped_places_change_neither_the_summary_nor_the_digest() {
    let (mut skipping, mut other) = (keeper(), keeper());
    for sequence in 1..=3 {
        receive(&mut skipping, id(2, 1, sequence));
        receive(&mut other, id(2, 1, sequence));
        skipping.node.skip_places(10);
    }
    let state = |bench: &mut Bench| (bench.node.set_digest(), bench.node.rumor_count());
    assert_eq!(state(&mut skipping), state(&mut other));
    assert_eq!(skipping.node.rumor_id(22), Some(id(2, 1, 3)));
}
