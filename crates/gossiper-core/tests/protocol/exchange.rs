//! How two nodes compare what they hold, and exchange what differs.

use std::collections::BTreeSet;
use std::time::Duration;

use gossiper_core::{
    Config, Frame, Input, Message, NodeId, Rumor, RumorId, Strategy, StreamDigest, Summary, Via,
};

use crate::dialogue::{
    Dialogue, Sent, acknowledging, only_links, receivers, sequences, showing, stream, unlinked,
    unpaced,
};
use crate::support::bench::{Bench, framed, frames, messages, payload, rumor};
use crate::support::config;

const OTHER: Summary = Summary { hash: 1, count: 1 };

fn bench(members: u64) -> Bench {
    Bench::new(0, members, config(Strategy::Gossip))
}

/// A frame outside of a link, which brings rumors.
fn brings(rumors: Vec<Rumor>) -> Message {
    framed(Frame { incarnation: 1, rumors, summary: OTHER, ..Frame::default() })
}

fn asks(summary: Summary) -> Message {
    framed(Frame { incarnation: 1, summary, asks: true, ..Frame::default() })
}

fn shows(streams: Vec<StreamDigest>, asks: bool) -> Message {
    let streams = Some(streams);
    framed(Frame { incarnation: 1, summary: OTHER, asks, streams, ..Frame::default() })
}

/// The digest that the node answers a peer that holds something else.
fn digest(bench: &mut Bench) -> Vec<StreamDigest> {
    let answer = frames(bench.receive(2, asks(Summary { hash: 1, count: 0 })));
    let [(2, Frame { streams: Some(streams), .. })] = &answer[..] else { panic!("{answer:?}") };
    streams.clone()
}

#[test]
fn nodes_that_agree_exchange_one_summary() {
    let mut bench = bench(2);
    bench.receive(1, brings(vec![rumor(1, 1, 0, "7")]));
    let round = frames(bench.give(Input::Round));
    let [(1, frame)] = &round[..] else { panic!("{round:?}") };
    assert_eq!((frame.asks, &frame.streams, frame.rumors.len()), (true, &None, 0));
    assert_eq!(bench.receive(1, asks(frame.summary)), []);
}

#[test]
fn an_exchange_moves_what_differs_both_ways() {
    let mut bench = bench(2);
    bench.broadcast("7");
    bench.broadcast("8");
    let answer = frames(bench.receive(1, asks(OTHER)));
    let [(1, shown)] = &answer[..] else { panic!("{answer:?}") };
    assert_eq!((&shown.streams, shown.asks), (&Some(vec![stream(0, 2)]), true));
    // It has the first of these two, and one of its own.
    let answer = frames(bench.receive(1, shows(vec![stream(0, 1), stream(1, 1)], true)));
    let [(1, missing), (1, shown)] = &answer[..] else { panic!("{answer:?}") };
    assert_eq!(missing.rumors, [rumor(0, 2, 0, "8")]);
    assert_eq!((&shown.streams, shown.asks), (&Some(vec![stream(0, 2)]), false));
    assert_eq!(bench.receive(1, shows(vec![stream(0, 2), stream(1, 1)], false)), []);
}

#[test]
fn a_value_without_a_name_is_named_before_it_is_shown() {
    let mut bench = bench(3);
    bench.receive_plainly(1, 5, Message::Broadcast { payload: payload("7"), hops: None, id: None });
    assert_eq!(digest(&mut bench), [stream(0, 1)]);
}

#[test]
fn a_value_whose_name_makes_no_sense_gets_another() {
    let made_up =
        |origin, sequence| Some(RumorId { origin: NodeId(origin), incarnation: 1, sequence });
    let mut bench = bench(3);
    bench.broadcast("mine");
    let names = [made_up(1, 0), made_up(1, 1 << 40), made_up(0, 1), made_up(0, 9)];
    for (number, id) in (0..).zip(names) {
        let payload = payload(&number.to_string());
        bench.receive_plainly(1, number, Message::Gossip { payload, hops: 0, id });
    }
    assert_eq!(digest(&mut bench), [stream(0, 5)]);
    assert_eq!(bench.node.stats().names_refused, 2);
}

#[test]
fn a_value_from_an_exchange_counts_as_gossip_and_one_hop_more() {
    let mut bench = bench(2);
    bench.receive(1, brings(vec![rumor(1, 1, 2, "7")]));
    let delivery = bench.node.delivery(b"7").unwrap();
    assert_eq!((delivery.via, delivery.hops), (Via::Gossip, 3));
}

#[test]
fn a_node_that_lacks_much_asks_one_peer_at_a_time() {
    let mut bench = bench(4);
    let ahead = || asks(Summary { hash: 1, count: 1_000_000 });
    assert_eq!(messages(bench.receive(1, ahead())).len(), 1);
    assert_eq!(messages(bench.receive(2, ahead())).len(), 0);
    bench.now = bench.now + Duration::from_millis(500);
    assert_eq!(messages(bench.receive(3, ahead())).len(), 1);
}

#[test]
fn an_exchange_fits_into_one_frame_that_says_whether_more_is_missing() {
    let mut bench = bench(2);
    for value in 0..10_000 {
        bench.broadcast(&value.to_string());
    }
    let mut sent_for = |streams| {
        let answer = frames(bench.receive(1, shows(streams, false))).into_iter();
        answer.map(|(_, frame)| (frame.rumors.len(), frame.asks)).collect::<Vec<_>>()
    };
    assert_eq!(sent_for(vec![]), [(8_192, true)]);
    assert_eq!(sent_for(vec![stream(0, 8_192)]), [(1_808, false)]);
}

#[test]
fn a_node_that_lacks_more_goes_on_with_the_same_peer() {
    let mut bench = bench(3);
    let mut digests_after = |from, sequence| {
        let rumors = vec![rumor(9, sequence, 2, &sequence.to_string())];
        let part = Frame { incarnation: 1, rumors, asks: true, ..Frame::default() };
        let answer = frames(bench.receive(from, framed(part))).into_iter();
        answer.filter_map(|(to, frame)| frame.streams.map(|_| to)).collect::<Vec<_>>()
    };
    assert_eq!(digests_after(1, 1), [1]);
    assert_eq!(digests_after(1, 2), [1]);
    assert_eq!(digests_after(2, 3), [0_u64; 0]);
}

#[test]
fn a_node_that_has_caught_up_pushes_nothing_value_by_value() {
    let mut bench = Bench::new(0, 3, Config::default());
    bench.give_links(&[(0, 1), (0, 2)]);
    let many = (1..=1_000).map(|sequence| rumor(1, sequence, 0, &sequence.to_string()));
    assert_eq!(messages(bench.receive(1, brings(many.collect()))), []);
    let pushed = messages(bench.receive(1, brings(vec![rumor(7, 1, 0, "short")])));
    assert!(matches!(pushed[..], [(2, Message::Broadcast { .. })]), "{pushed:?}");
}

#[test]
fn a_node_that_knows_nothing_asks_in_timed_rounds_only() {
    let mut bench = Bench::new(0, 2, Config::default());
    bench.receive(1, Message::Ack { of: gossiper_core::MessageId(99) });
    assert_eq!(bench.give(Input::Round), []);
    let asked = frames(bench.after(1_000, Input::Wakeup));
    assert!(matches!(&asked[..], [(1, frame)] if frame.asks && frame.summary.count == 0));
}

#[test]
fn a_peer_that_is_not_ahead_gets_a_digest_although_the_node_catches_up_with_another() {
    let mut bench = bench(3);
    bench.broadcast("7");
    assert_eq!(frames(bench.receive(1, asks(Summary { hash: 1, count: 9 }))).len(), 1);
    assert_eq!(frames(bench.receive(2, asks(OTHER))).len(), 1);
}

#[test]
fn a_neighbor_that_is_ahead_while_the_node_catches_up_with_another_gets_a_digest_on_its_link() {
    let mut root = Dialogue::in_star(0, 3, only_links());
    for peer in [1, 2] {
        root.receive(peer, Frame { asks: true, summary: OTHER, ..unlinked() });
    }
    let sent = root.take_if(Sent::has_digest);
    assert_eq!(Vec::from_iter(sent.iter().map(Sent::is_on_link)), [false, true]);
}

#[test]
fn only_a_question_outside_of_a_link_or_a_useful_part_of_a_history_gets_a_digest() {
    let part = |sequence: u64, asks| Frame {
        rumors: vec![rumor(1, sequence, 0, &sequence.to_string())],
        asks,
        ..unlinked()
    };
    let mut node = Dialogue::in_star(0, 2, only_links());
    for (frame, gets_digest) in [
        (unlinked(), false),
        (Frame { number: 1, asks: true, ..unlinked() }, false),
        (part(1, false), false),
        (part(1, true), false),
        (showing([stream(1, 9)]), false),
        (part(2, true), true),
    ] {
        node.receive(1, Frame { summary: OTHER, ..frame.clone() });
        assert_eq!(node.take().iter().any(Sent::has_digest), gets_digest, "{frame:?}");
    }
}

/// Only a node that makes names up can cause such a difference.
#[test]
fn nodes_whose_names_agree_but_whose_values_differ_exchange_everything() {
    let mut node = Dialogue::in_star(0, 2, only_links());
    // The peer itself has named the value, so by name it can't lack it.
    let id = RumorId { origin: NodeId(1), incarnation: 9, sequence: 1 };
    node.receive(
        1,
        Frame { rumors: vec![Rumor { id: Some(id), ..rumor(1, 1, 0, "7") }], ..unlinked() },
    );
    node.give(Input::Round);
    let own = node.take_one().frame.summary;
    let mut answers = |streams: Vec<StreamDigest>, summary| {
        node.receive(1, Frame { summary, ..showing(streams) });
        Vec::from_iter(node.take().into_iter().map(|sent| (sent.sequences(), sent.frame.streams)))
    };
    let everything = [(vec![1], None)];
    assert_eq!(answers(vec![stream(5, 0)], own), []);
    assert_eq!(answers(vec![stream(5, 0)], OTHER), everything);
    assert_eq!(answers(vec![stream(5, 0)], Summary { count: 2, ..own }), [(vec![], Some(vec![]))]);
    assert_eq!(answers(vec![], own), everything);
    assert_eq!(answers(vec![], OTHER), everything);
}

/// Otherwise, rumors that the peer can't keep would hold up all others forever.
#[test]
fn the_answers_to_the_same_digest_begin_with_different_streams() {
    let mut bench = bench(2);
    bench.receive(1, brings(vec![rumor(7, 1, 0, "a"), rumor(8, 1, 0, "b")]));
    let first_origin = |_| {
        let answer = frames(bench.receive(1, shows(vec![], false))).remove(0).1;
        answer.rumors[0].id.unwrap().origin
    };
    assert_eq!(BTreeSet::from_iter((0..20).map(first_origin)).len(), 2);
}

#[test]
fn the_answer_to_a_digest_names_a_value_that_has_no_name_yet() {
    let mut bench = bench(3);
    bench.receive_plainly(1, 5, Message::Broadcast { payload: payload("7"), hops: None, id: None });
    let answer = frames(bench.receive(2, shows(vec![], false))).remove(0).1;
    assert_eq!(answer.rumors, [rumor(0, 1, 1, "7")]);
}

#[test]
fn the_answer_to_a_digest_leaves_out_what_is_on_its_way() {
    // Value 1 is in a plain message, 2 has arrived, 3 to 5 are in frames, and 6 waits for the pace.
    let mut root = Dialogue::new(Bench::new(0, 2, config(Strategy::Tree)));
    root.broadcast();
    root.receive(1, unlinked());
    (0..5).for_each(|_| root.broadcast());
    let sent = root.take();
    root.receive(1, acknowledging([&sent[0]]));
    root.receive(1, showing([]));
    assert_eq!(sequences(&root.take()), [2]);
}

#[test]
fn the_answer_to_a_digest_waits_while_new_values_fill_the_link() {
    let mut root = Dialogue::in_star(0, 2, Config { only_frames: true, ..unpaced() });
    root.broadcast();
    let first = root.take_one();
    root.acknowledge(&first);
    let mut answers_after = |letter: &str| {
        root.give(Input::Broadcast(payload(&letter.repeat(64 << 10))));
        root.receive(1, showing([]));
        receivers(&root.take_if(|sent| !sent.is_on_link())).len()
    };
    // The first of these fills the link, and the second waits.
    assert_eq!([answers_after("a"), answers_after("b")], [1, 0]);
}

/// The tree probably brings the value meanwhile, and a second copy of a large value is expensive.
#[test]
fn a_large_value_goes_out_for_a_digest_only_after_a_whole_interval_or_after_a_failure() {
    let offered = |strategy, size, event: fn(&mut Dialogue)| {
        let mut leaf = Dialogue::in_star(3, 5, config(strategy));
        leaf.wait_in_agreement(500);
        leaf.give(Input::Broadcast(payload(&"x".repeat(size))));
        leaf.take().iter().for_each(|sent| leaf.acknowledge(sent));
        event(&mut leaf);
        leaf.take();
        leaf.receive(4, showing([]));
        leaf.take().iter().any(Sent::has_rumors)
    };
    assert!(!offered(Strategy::Hybrid, 1_024, |leaf| leaf.wait_in_agreement(1_000)));
    assert!(offered(Strategy::Hybrid, 1_024, |leaf| leaf.wait_in_agreement(2_000)));
    assert!(offered(Strategy::Hybrid, 1_024, |leaf| leaf.give(Input::Unreachable(NodeId(2)))));
    assert!(offered(Strategy::Hybrid, 1_023, |_| ()));
    assert!(offered(Strategy::Tree, 1_024, |_| ()), "no round would bring it");
}
