//! A host that keeps the payloads repairs a damaged disk through its node.

use gossiper_core::{
    Config, Frame, Input, NodeId, Outbox, Output, Payload, Refusal, Rumor, RumorId, Strategy,
    StreamDigest,
};

use crate::support::bench::{Bench, framed, frames};
use crate::support::config;

fn id(sequence: u64) -> RumorId {
    RumorId { origin: NodeId(2), incarnation: 1, sequence }
}

fn rumors(ranges: &[(u64, u64)]) -> StreamDigest {
    StreamDigest { origin: NodeId(2), incarnation: 1, upto: 0, beyond: ranges.to_vec() }
}

fn sequences(frame: &Frame) -> Vec<u64> {
    frame.rumors.iter().map(|rumor| rumor.id.expect("it has a name").sequence).collect()
}

/// A node with the rumors 1, 2, and 5 of node 2, at the places 0, 1, and 2.
fn holder() -> Bench {
    let mut bench = Bench::new(0, 3, config(Strategy::Gossip));
    bench.node.restore([1, 2, 5].map(|sequence| (id(sequence), 100)), &[]);
    bench
}

fn brings(sequence: u64) -> Frame {
    let rumors = vec![Rumor { id: Some(id(sequence)), hops: 2, payload: Payload::kept(100) }];
    Frame { rumors, ..Frame::default() }
}

/// The rumors that a peer without any gets, and those that it must give up.
fn offer(bench: &mut Bench) -> (Vec<u64>, Vec<StreamDigest>) {
    let digest = Frame { streams: Some(Vec::new()), ..Frame::default() };
    let (_, answer) = frames(bench.receive(1, framed(digest))).remove(0);
    (sequences(&answer), answer.forgotten)
}

/// The frames that a method of the node puts into the host's outbox.
fn sent_by(call: impl FnOnce(&mut Outbox)) -> Vec<(u64, Frame)> {
    let mut outbox = Outbox::default();
    call(&mut outbox);
    frames(outbox.drain().collect())
}

#[test]
fn peers_wait_for_an_unreadable_payload_until_it_is_lost_and_get_it_once_it_is_repaired() {
    let mut bench = holder();
    bench.node.report_lost(1);
    assert_eq!(offer(&mut bench), (vec![1, 2, 5], vec![]), "a readable payload can't be lost");

    bench.give(Input::Unreadable(1));
    assert_eq!(offer(&mut bench), (vec![1, 5], vec![]));
    assert!(!bench.node.offers_any(&rumors(&[(2, 4)])));
    assert!(bench.node.offers_any(&rumors(&[(2, 5)])));

    bench.node.report_lost(1);
    assert_eq!(offer(&mut bench), (vec![1, 5], vec![rumors(&[(2, 2)])]));

    bench.node.offer_again(1);
    assert_eq!(offer(&mut bench), (vec![1, 2, 5], vec![]));

    bench.give(Input::Unreadable(1));
    bench.node.report_lost(1);
    bench.give(Input::Forget(vec![1, 2]));
    assert_eq!(offer(&mut bench), (vec![1], vec![rumors(&[(2, 2), (5, 5)])]));
}

#[test]
fn a_peer_gets_the_last_rumor_of_a_range_on_request() {
    let mut bench = holder();
    let mut last_of = |range| {
        let sent = sent_by(|outbox| bench.node.send_last(NodeId(1), &rumors(&[range]), outbox));
        Vec::from_iter(sent.iter().map(|(to, frame)| (*to, sequences(frame))))
    };
    assert_eq!(last_of((1, 4)), [(1, vec![2])]);
    assert_eq!(last_of((1, 9)), [(1, vec![5])]);
    assert_eq!(last_of((3, 4)), []);
}

#[test]
fn the_host_can_choose_another_peer_to_catch_up_with_at_any_time() {
    let mut bench = holder();
    for peer in [1, 2] {
        let sent = sent_by(|outbox| bench.node.catch_up_with(NodeId(peer), outbox));
        let digests = Vec::from_iter(sent.into_iter().map(|(to, frame)| (to, frame.streams)));
        assert_eq!(digests, [(peer, Some(bench.node.held()))]);
    }
}

#[test]
fn rumors_that_the_host_gives_up_count_as_held_and_are_never_delivered() {
    let mut bench = holder();
    let (wanted, missing) = (rumors(&[(2, 6)]), rumors(&[(3, 4), (6, 6)]));
    assert_eq!(bench.node.missing(&wanted), Some(missing.clone()));
    assert_eq!(bench.node.give_up(&wanted), Some(missing));
    assert_eq!((bench.node.missing(&wanted), bench.node.rumor_count()), (None, 6));
    assert_eq!(bench.receive(1, framed(brings(4))), []);

    assert_eq!(bench.receive(1, framed(brings(7)))[0], Output::Deliver { place: 3 });
    assert_eq!((bench.node.hops(3), bench.node.hops(4)), (Some(3), None));
}

#[test]
fn a_full_node_refuses_a_kept_payload_and_counts_it() {
    let mut bench = holder();
    bench.node.skip_places(usize::MAX - 4);
    assert_eq!(bench.node.refusal(&Payload::kept(100)), None);
    bench.receive(1, framed(brings(3)));
    assert_eq!(bench.node.refusal(&Payload::kept(100)), Some(Refusal::Full));
    assert_eq!(bench.receive(1, framed(brings(4))), []);
    assert_eq!(bench.node.stats().payloads_refused, 1);
    assert_eq!(bench.node.missing(&rumors(&[(1, 5)])), Some(rumors(&[(4, 4)])));
}

#[test]
fn a_kept_payload_whose_name_is_unusable_is_counted() {
    let mut bench = Bench::new(0, 3, Config::default());
    bench.node.restore([(id(1), 100), (id(1), 100)], &[]);
    assert_eq!(bench.receive(1, framed(brings(0))), []);
    assert_eq!((bench.node.payload_count(), bench.node.stats().names_refused), (2, 2));
}
