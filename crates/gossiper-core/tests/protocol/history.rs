//! The frames in which a node sends kept payloads to a peer that catches up.

use gossiper_core::{Config, Input, NodeId, Payload, RumorId, Strategy, StreamDigest};

use crate::dialogue::{Dialogue, Sent, sequences, showing, stream, unpaced};
use crate::support::bench::Bench;
use crate::support::config;

const KIB: usize = 1 << 10;

fn id(origin: u64, incarnation: u64, sequence: u64) -> RumorId {
    RumorId { origin: NodeId(origin), incarnation, sequence }
}

/// A root without rounds that has restored so many rumors of node 2.
fn holder(count: u64, size: usize) -> Dialogue {
    let mut bench = Bench::new(0, 3, Config { only_frames: true, ..config(Strategy::Tree) });
    bench.node.restore((1..=count).map(|sequence| (id(2, 1, sequence), size)), &[]);
    Dialogue::new(bench)
}

/// Node 1 shows a digest. Returns the answer.
fn answer(node: &mut Dialogue, streams: impl IntoIterator<Item = StreamDigest>) -> Vec<Sent> {
    node.receive(1, showing(streams));
    node.take_if(|sent| !sent.is_on_link())
}

fn lengths(sent: &[Sent]) -> Vec<usize> {
    sent.iter().map(|sent| sent.frame.rumors.len()).collect()
}

#[test]
fn each_answer_makes_room_for_more_frames_and_no_rumor_goes_out_twice() {
    let mut node = holder(2_000, KIB);
    let mut sent = answer(&mut node, []);
    assert_eq!(lengths(&sent), [32; 4]);
    assert_eq!(lengths(&answer(&mut node, [])), [0_usize; 0], "nothing has arrived yet");
    let mut arrived = 0;
    while let Some(frame) = sent.get(arrived) {
        let upto = frame.sequences().pop().unwrap();
        node.wait((frame.at + 100).saturating_sub(node.now()));
        sent.extend(answer(&mut node, [stream(2, upto)]));
        arrived += 1;
    }
    assert_eq!(sequences(&sent), Vec::from_iter(1..=2_000));
    assert!(sent.iter().all(|sent| sent.frame.is_history()), "each frame asks for a digest");
    assert!(node.now() < 1_200, "a fixed window would take 1,600 ms, and this took {}", node.now());
}

#[test]
fn an_answer_that_fits_into_one_frame_needs_no_digest_and_is_repeated_on_request() {
    let mut node = holder(3, KIB);
    for _ in 0..2 {
        let sent = answer(&mut node, []);
        assert_eq!((lengths(&sent), sent[0].frame.asks), (vec![3], false));
    }
}

#[test]
fn a_lost_frame_is_sent_again_when_the_later_ones_have_arrived() {
    let mut node = holder(100, KIB);
    assert_eq!(lengths(&answer(&mut node, [])), [32, 32, 32, 4]);
    let with_gap = |last| [StreamDigest { beyond: vec![(65, last)], ..stream(2, 32) }];
    assert_eq!(sequences(&answer(&mut node, with_gap(96))), [0_u64; 0]);
    assert_eq!(sequences(&answer(&mut node, with_gap(100))), Vec::from_iter(33..=64));
}

/// The frames may only be queued on a slow link.
#[test]
fn a_few_of_the_frames_that_do_not_arrive_are_sent_again_after_seconds() {
    // Before the first answer, after a quick one, and after a slow one.
    for (round_trip, patience) in [(None, 3_000), (Some(10), 2_000), (Some(1_000), 4_000)] {
        let mut node = holder(1_000, KIB);
        answer(&mut node, []);
        let upto = round_trip.map_or(0, |_| 32);
        if let Some(round_trip) = round_trip {
            node.wait(round_trip);
            answer(&mut node, [stream(2, upto)]);
        }
        node.wait(patience - node.now());
        assert_eq!(lengths(&answer(&mut node, [stream(2, upto)])), [0_usize; 0]);
        node.wait(1);
        let again = answer(&mut node, [stream(2, upto)]);
        assert_eq!((lengths(&again), again[0].sequences()[0]), (vec![8, 8], upto + 1));
    }
}

#[test]
fn a_peer_with_a_long_digest_gets_longer_frames_up_to_a_limit() {
    let first_frame = |streams: u64| {
        let digest = (10..10 + streams).map(|origin| stream(origin, 1));
        lengths(&answer(&mut holder(100, 64 * KIB), digest))[0]
    };
    // A frame has at least one rumor, and at most 4 MiB.
    assert_eq!([first_frame(1), first_frame(1_024), first_frame(17_000)], [1, 4, 64]);
}

#[test]
fn a_peer_does_not_get_the_rumors_of_its_present_start() {
    let mut node = Dialogue::new(Bench::new(0, 3, config(Strategy::Tree)));
    node.bench.node.restore([(id(1, 8, 1), 10), (id(1, 9, 1), 10), (id(1, 9, 2), 10)], &[]);
    assert_eq!(sequences(&answer(&mut node, [])), [1]);
}

#[test]
fn forgotten_rumors_are_named_once_and_need_no_digest_in_return() {
    let gone = |sent: &[Sent]| {
        let streams = sent.iter().flat_map(|sent| &sent.frame.forgotten);
        Vec::from_iter(streams.flat_map(StreamDigest::ranges))
    };
    let mut node = holder(300, KIB);
    // These follow the last rumor of the first window.
    node.give(Input::Forget((128..140).collect()));
    assert_eq!(gone(&answer(&mut node, [])), [(129, 140)]);
    node.wait(100);
    let next = answer(&mut node, [stream(2, 32)]);
    assert_eq!((gone(&next), sequences(&next)[0]), (vec![], 141));

    node.give(Input::Forget((140..300).collect()));
    node.wait(10);
    let last = answer(&mut node, [stream(2, 64)]);
    assert_eq!((gone(&last).len(), last[0].frame.asks), (1, false));
}

/// A peer that learns of a later start waits for the rest of the earlier one.
#[test]
fn the_forgotten_beginning_of_a_start_is_not_named_while_a_rumor_of_an_earlier_start_must_wait() {
    let named = |forgotten: usize, is_unreadable: bool| {
        // With rounds, a large rumor waits until it has settled.
        let mut node = Dialogue::new(Bench::new(0, 3, config(Strategy::Gossip)));
        let ids = [id(2, 1, 1), id(2, 2, 1), id(2, 2, 2), id(3, 1, 1)];
        node.bench.node.restore(ids.map(|id| (id, 2 * KIB)), &[]);
        node.give(Input::Forget(vec![forgotten]));
        if is_unreadable {
            node.give(Input::Unreadable(0));
        }
        answer(&mut node, []).iter().any(|sent| !sent.frame.forgotten.is_empty())
    };
    assert!(!named(1, false));
    assert!(named(1, true), "an unreadable rumor may never come");
    assert!(named(2, false), "that isn't the beginning");
    assert!(named(3, false), "that is another origin");
}

#[test]
fn a_busy_link_leaves_room_only_for_rumors_that_are_older_than_its_own() {
    let mut root = Dialogue::in_star(0, 2, Config { only_frames: true, ..unpaced() });
    root.add_kept(1, 10);
    let first = root.take_one();
    root.acknowledge(&first);
    // The link doesn't carry a rumor that has come from its other end.
    let from_peer = |root: &mut Dialogue| {
        root.give(Input::Merge { from: NodeId(1), payloads: vec![Payload::kept(10)] });
    };
    root.add_kept(1, 64 * KIB);
    from_peer(&mut root);
    assert_eq!(sequences(&answer(&mut root, [])), [1, 3]);
    root.add_kept(1, 10);
    assert_eq!(sequences(&answer(&mut root, [])), [1]);
}
