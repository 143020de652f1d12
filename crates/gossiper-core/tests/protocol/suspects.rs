//! How a node treats a neighbor that has stopped answering, or that turns out to be another program.

use std::collections::BTreeSet;

use gossiper_core::{Config, Frame, Input, Message, MessageId, NodeId, Output, Strategy};

use crate::dialogue::{
    Dialogue, Sent, only_links, pauses, push, receivers, sequences, sign_of_life, times, unpaced,
};
use crate::support::bench::{Bench, framed, messages, payload};
use crate::support::config;

const MINUTE: u64 = 60_000;

/// The answer to a message that the node no longer waits for.
const LATE_ANSWER: Message = Message::Ack { of: MessageId(999) };
const REFUSAL: Message = Message::NotSupported { of: MessageId(0) };

/// A node of a star that has measured a short round trip, and has just lost this neighbor.
fn suspecting(me: u64, suspect: u64) -> Dialogue {
    let mut node = Dialogue::in_star(me, 5, unpaced());
    node.broadcast();
    node.take().iter().for_each(|sent| node.acknowledge(sent));
    node.give(Input::Unreachable(NodeId(suspect)));
    node
}

#[test]
fn probes_begin_soon_and_become_rarer_until_there_is_one_per_minute() {
    let mut root = suspecting(0, 1);
    let since = root.now();
    root.wait(10 * MINUTE);
    let probes = root.take();
    assert!(probes.iter().all(|probe| probe.to == 1 && probe.frame.asks && probe.has_digest()));
    assert!((1..100).contains(&(probes[0].at - since)), "{:?}", times(&probes));
    for (probe, pause) in probes.iter().zip(pauses(&probes)) {
        let silence = probe.at - since;
        let (least, most) = ((silence / 5).clamp(500, MINUTE), (silence / 3).clamp(500, MINUTE));
        assert!((least..=most).contains(&pause), "{pause} ms after a silence of {silence} ms");
    }
    assert_eq!(pauses(&probes).last(), Some(&MINUTE));
}

#[test]
fn the_neighbors_of_a_dead_node_probe_it_at_different_times() {
    let second_probe = |me| {
        let mut leaf = suspecting(me, 0);
        leaf.wait(1_000);
        pauses(&leaf.take_if(|sent| sent.to == 0 && sent.is_on_link()))[0]
    };
    let pauses = BTreeSet::from_iter((1..5).map(second_probe));
    assert!(pauses.len() == 4 && pauses.iter().all(|ms| (500..=750).contains(ms)), "{pauses:?}");
}

#[test]
fn a_suspect_is_probed_at_once_if_it_asks_or_if_the_host_reaches_it_again() {
    let signs: [fn(&mut Dialogue); 2] = [
        |root| root.give(Input::PeerUp(NodeId(1))),
        |root| root.receive(1, Frame { asks: true, ..sign_of_life() }),
    ];
    for sign in signs {
        let mut root = suspecting(0, 1);
        root.wait(MINUTE);
        root.take();
        sign(&mut root);
        root.wait(0);
        assert!(root.take_one().frame.asks);
        root.broadcast();
        assert_eq!(receivers(&root.take()), [2, 3, 4], "it hasn't shown that it hears the root");
    }
}

#[test]
fn a_suspect_that_is_back_gets_only_new_values_and_need_not_wait_for_the_probes_that_it_has_missed()
{
    let answers: [fn(&mut Dialogue, &Sent); 2] =
        [Dialogue::acknowledge, |root, _| root.receive_message(1, LATE_ANSWER)];
    for answer in answers {
        let mut root = suspecting(0, 1);
        root.broadcast();
        root.take().iter().for_each(|sent| root.acknowledge(sent));
        root.wait(MINUTE);
        let probe = root.take().pop().unwrap();
        answer(&mut root, &probe);
        root.broadcast();
        let sent = root.take_if(|sent| sent.to == 1);
        assert!(sent[0].frame.floor > probe.frame.number, "{sent:?}");
        assert_eq!(sequences(&sent), [3], "the digest finds the value that it has missed");
    }
}

#[test]
fn a_suspect_that_is_back_is_compared_with_once_more() {
    let mut root = suspecting(0, 1);
    root.wait(100);
    let probe = root.take_one();
    root.acknowledge(&probe);
    root.wait_in_agreement(MINUTE);
    assert!(root.take_one().has_digest());
}

#[test]
fn a_suspect_that_may_be_another_program_is_probed_with_empty_syncs() {
    let mut leaf = Dialogue::new(Bench::new(1, 2, config(Strategy::Tree)));
    leaf.broadcast();
    leaf.wait(600);
    assert_eq!(leaf.plain[1..], [(0, Message::Sync { payloads: vec![] })]);
    assert_eq!((leaf.bench.node.uplink(), &leaf.failures[..]), (None, &[(500, 0)][..]));

    // The answer comes from a gossiper node, which couldn't be sent a digest so far.
    leaf.wait(2_400);
    leaf.receive_message(0, LATE_ANSWER);
    assert_eq!(leaf.bench.node.uplink(), Some(NodeId(0)));
    assert!(leaf.take_one().has_digest());
}

/// Broadcasts a value on a leaf whose peers are all silent. Returns how long it waits for each uplink.
fn waits_for_uplinks(mut leaf: Dialogue) -> Vec<u64> {
    let mut last = leaf.now();
    leaf.broadcast();
    leaf.wait(2 * MINUTE);
    leaf.failures.iter().map(|&(at, _)| at - std::mem::replace(&mut last, at)).collect()
}

#[test]
fn a_node_that_has_never_got_an_answer_waits_twice_as_long_for_each_further_uplink() {
    let waits = waits_for_uplinks(Dialogue::in_star(8, 9, unpaced()));
    assert_eq!(waits, [500, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 32_000]);

    let mut leaf = Dialogue::in_star(8, 9, unpaced());
    leaf.give(Input::Unreachable(NodeId(0)));
    let digest = leaf.take_if(|sent| sent.to == 1).remove(0);
    leaf.acknowledge(&digest);
    assert_eq!(waits_for_uplinks(leaf), [500; 7]);
}

#[test]
fn the_nodes_behind_a_silent_program_get_the_value_in_the_messages_that_they_understand() {
    let mut node = Bench::new(0, 4, only_links());
    node.give_links(&[(0, 1), (1, 2), (1, 3)]);
    node.receive(2, LATE_ANSWER);
    node.broadcast("7");
    node.after(100, Input::Broadcast(payload("8")));
    let outputs = node.after(400, Input::Wakeup);
    let report = Output::Undelivered { neighbor: NodeId(1), payload: payload("7"), direct: 2 };
    assert!(outputs.contains(&report), "{outputs:?}");
    let sent = messages(outputs);
    let [(3, Message::Broadcast { .. }), (2, Message::Frame(frame))] = &sent[..] else {
        panic!("{sent:?}")
    };
    assert_eq!(frame.rumors.len(), 1, "the second value isn't overdue yet");
}

#[test]
fn a_refused_frame_is_repeated_as_any_program_would_have_sent_its_values() {
    let plain_push = |value, hops| Message::Broadcast { payload: payload(value), hops, id: None };
    let without_names = |node: &mut Dialogue| {
        let mut sent = std::mem::take(&mut node.plain);
        for (_, message) in &mut sent {
            if let Message::Broadcast { id, .. } = message {
                *id = None;
            }
        }
        sent
    };
    let mut node = Dialogue::new(Bench::new(0, 4, unpaced()));
    node.bench.give_links(&[(0, 1), (0, 2), (2, 3)]);
    (1..4).for_each(|peer| node.receive_message(peer, LATE_ANSWER));
    node.broadcast();
    node.give(Input::Unreachable(NodeId(2)));
    node.receive(3, push(1));

    node.receive_plainly(1, REFUSAL);
    let expected = [(1, plain_push("0", None)), (1, plain_push("pushed 1", Some(2)))];
    assert_eq!(without_names(&mut node), expected);
    // Node 3 isn't a neighbor, so this is a direct delivery.
    node.receive_plainly(3, REFUSAL);
    assert_eq!(without_names(&mut node), [(3, plain_push("0", Some(0)))]);
    assert_eq!(node.awaited(), 3, "two forwards to node 1, and the second value's to node 2");
}

#[test]
fn a_refusal_of_a_plain_message_does_not_say_that_the_uplink_is_another_program() {
    let mut leaf = Dialogue::new(Bench::new(1, 3, config(Strategy::Tree)));
    leaf.receive_plainly(0, REFUSAL);
    assert_eq!(leaf.bench.node.uplink(), Some(NodeId(0)));
}

#[test]
fn frames_from_a_peer_that_does_not_announce_them_get_no_answer_and_keep_no_timer_running() {
    let mut root = Dialogue::new(Bench::new(0, 2, config(Strategy::Tree)));
    root.receive_plainly(1, framed(Frame { asks: true, rumors: vec![], ..push(2) }));
    root.expect_silence_for(0);
    assert_eq!((root.bench.node.next_wakeup(), &root.plain[..]), (None, &[][..]));
}

#[test]
fn another_program_gets_no_empty_sync_in_place_of_a_digest() {
    let mut root = Dialogue::in_star(0, 2, Config { awaited_max: 0, ..unpaced() });
    // The root gives this value up, so it owes a digest.
    root.broadcast();
    root.receive_plainly(1, REFUSAL);
    root.wait(MINUTE);
    assert_eq!(root.plain, []);
}

#[test]
fn a_value_that_another_program_has_not_acknowledged_is_repeated_although_nobody_is_a_suspect() {
    let mut node = Dialogue::new(Bench::new(0, 3, Config::default()));
    node.bench.give_links(&[(0, 1), (1, 2)]);
    node.receive_message(2, LATE_ANSWER);
    node.broadcast();
    node.wait(750);
    assert_eq!(node.plain.last(), Some(&(2, Message::Sync { payloads: vec![payload("0")] })));
}
