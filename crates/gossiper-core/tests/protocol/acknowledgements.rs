//! When a node acknowledges frames, and what it concludes from its neighbor's acknowledgements.

use std::time::Duration;

use gossiper_core::{Acked, Config, Frame, Input, Message, MessageId, NodeId, Strategy};

use crate::dialogue::{
    Dialogue, Sent, acknowledging, only_links, push, receivers, sequences, sign_of_life, times,
    unlinked, unpaced,
};
use crate::support::bench::{Bench, agreeing_answer, payload};
use crate::support::config;

fn leaf() -> Dialogue {
    Dialogue::in_star(3, 5, only_links())
}

/// A root with one child. Unlike a leaf, it doesn't ask a silent neighbor for an early answer.
fn root() -> Dialogue {
    Dialogue::in_star(0, 2, unpaced())
}

fn acked(sent: &Sent) -> &Acked {
    sent.frame.acked.as_ref().expect("the frame acknowledges something")
}

#[test]
fn while_frames_keep_coming_one_acknowledgement_goes_out_in_two_seconds() {
    let mut leaf = leaf();
    for number in 1..=20 {
        leaf.receive(0, push(number));
        leaf.wait(150);
    }
    leaf.wait(60_000);
    let told = |sent: &Sent| (sent.at, acked(sent).upto, acked(sent).delay.as_millis());
    // Frame 14 has come at 2,950 ms, and the last one at 3,850 ms.
    assert_eq!(Vec::from_iter(leaf.take().iter().map(told)), [(3_000, 14, 50), (4_100, 20, 250)]);
}

#[test]
fn with_a_long_pace_an_acknowledgement_waits_for_the_next_batch_but_not_for_two() {
    let pace = Duration::from_millis(400);
    let mut leaf = Dialogue::in_star(3, 5, Config { pace, ..only_links() });
    leaf.receive(0, push(1));
    leaf.expect_silence_for(450);
    leaf.wait(300);
    assert_eq!(acked(&leaf.take_one()).upto, 1);
}

#[test]
fn a_question_is_answered_at_once_and_an_answer_is_not_answered() {
    let mut leaf = leaf();
    leaf.receive(0, sign_of_life());
    leaf.expect_silence_for(10_000);
    leaf.receive(0, Frame { number: 2, asks: true, ..sign_of_life() });
    assert_eq!(acked(&leaf.take_one()).upto, 2);
    leaf.expect_silence_for(10_000);
}

#[test]
fn a_question_that_waits_for_the_pace_is_answered_although_other_frames_follow() {
    let mut relay = Dialogue::in_star(0, 3, only_links());
    (0..4).for_each(|_| relay.broadcast());
    relay.take();
    relay.receive(1, Frame { asks: true, ..push(1) });
    relay.receive(1, push(2));
    relay.wait(100);
    assert_eq!(receivers(&relay.take()), [1, 2]);
}

#[test]
fn a_gap_is_reported_once_unless_the_missing_frame_was_only_overtaken() {
    let mut leaf = leaf();
    leaf.receive(0, push(2));
    leaf.expect_silence_for(30);
    leaf.receive(0, push(1));
    leaf.expect_silence_for(200);
    leaf.wait(1_000);
    leaf.take_one();

    // Further frames don't postpone the report.
    for number in 4..7 {
        leaf.receive(0, push(number));
        leaf.wait(20);
    }
    let report = leaf.take_one();
    assert_eq!((acked(&report).upto, &acked(&report).beyond), (2, &vec![(4, 6)]));
    leaf.expect_silence_for(10_000);
}

#[test]
fn the_frames_of_a_restarted_neighbor_count_from_the_beginning() {
    let mut relay = Dialogue::in_star(0, 3, unpaced());
    relay.receive(2, Frame { number: 50, floor: 51, uplink: Some(NodeId(1)), ..sign_of_life() });
    relay.broadcast();
    assert_eq!(receivers(&relay.take()), [1], "node 1 serves node 2");

    relay.receive(2, Frame { incarnation: 10, floor: 1, asks: true, ..sign_of_life() });
    let answer = relay.take_one();
    assert_eq!((acked(&answer).incarnation, acked(&answer).upto), (10, 1));
    assert!(answer.has_digest(), "the neighbor may hold values that only its digest would show");
    relay.broadcast();
    assert_eq!(receivers(&relay.take()), [1, 2]);

    let uplink = Some(NodeId(1));
    relay.receive(2, Frame { incarnation: 10, number: 2, floor: 3, uplink, ..sign_of_life() });
    relay.broadcast();
    assert_eq!(receivers(&relay.take()), [1]);
}

#[test]
fn a_frame_outside_of_the_link_shows_a_restart_too_but_the_first_frame_does_not() {
    let mut root = root();
    root.broadcast();
    root.take_one();
    root.receive(1, unlinked());
    root.expect_silence_for(100);
    root.receive(1, Frame { incarnation: 10, ..unlinked() });
    assert_eq!(root.take_one().sequences(), [1]);
}

/// Broadcasts a value after each of these pauses. Returns when the silent neighbor fails, counted from
/// the first value.
fn time_to_failure(mut node: Dialogue, pauses: &[u64]) -> u64 {
    let start = node.now();
    node.broadcast();
    for &pause in pauses {
        node.wait(pause);
        node.broadcast();
    }
    node.wait(5_000);
    node.failures[0].0 - start
}

#[test]
fn the_time_out_begins_when_the_neighbor_has_to_acknowledge() {
    assert_eq!(time_to_failure(root(), &[]), 500);
    assert_eq!(time_to_failure(root(), &[200, 250]), 450 + 500, "after the last frame of a row");
    assert_eq!(time_to_failure(root(), &[200, 251]), 200 + 500, "a pause ends the row");
    assert_eq!(time_to_failure(root(), &[100; 40]), 2_000 + 500, "a row counts for two seconds");
    assert_eq!(time_to_failure(leaf(), &[100; 40]), 300 + 500, "a leaf asks its silent uplink");
}

#[test]
fn a_leaf_does_not_hurry_an_uplink_that_it_hears() {
    let mut leaf = leaf();
    for _ in 0..10 {
        leaf.broadcast();
        leaf.wait(100);
        leaf.receive(0, sign_of_life());
    }
    assert_eq!(times(&leaf.take_if(|sent| sent.frame.asks)), [0_u64; 0]);
}

#[test]
fn a_neighbor_that_is_heard_gets_one_more_chance_for_each_loss() {
    let mut root = root();
    for sequence in 1..=3 {
        root.broadcast();
        root.wait(100);
        root.receive(1, sign_of_life());
        root.wait(400);
        let [first, again] = &root.take()[..] else { panic!("value {sequence} went out once") };
        assert_eq!((first.frame.asks, again.frame.asks), (false, true));
        assert_eq!((again.at - first.at, again.sequences()), (500, vec![sequence]));
        if sequence < 3 {
            root.acknowledge(again);
        }
    }
    // The neighbor may be able to send, but not to receive.
    let repeated_at = root.now();
    root.wait(100);
    root.receive(1, sign_of_life());
    root.wait(1_000);
    assert_eq!(root.failures, [(repeated_at + 500, 1)]);
}

#[test]
fn a_plain_push_to_a_neighbor_that_has_since_announced_frames_is_repeated_in_a_frame() {
    let mut root = Dialogue::new(Bench::new(0, 2, config(Strategy::Tree)));
    root.broadcast();
    root.wait(100);
    root.receive(1, sign_of_life());
    root.wait(400);
    assert_eq!((root.take_one().sequences(), root.awaited()), (vec![1], 1));
    assert_eq!(root.failures, []);
}

#[test]
fn a_long_round_trip_extends_the_time_out_of_its_link_and_a_delayed_acknowledgement_does_not() {
    let mut root = Dialogue::in_star(0, 3, unpaced());
    root.broadcast();
    root.wait(400);
    for (sent, delay_ms) in root.take().iter().zip([0, 390]) {
        let mut answer = agreeing_answer(&sent.frame);
        answer.acked.as_mut().unwrap().delay = Duration::from_millis(delay_ms);
        root.receive(sent.to, answer);
    }
    // A new link assumes the round trips of the others.
    root.give(Input::PeerUp(NodeId(3)));
    root.receive_message(3, Message::Ack { of: MessageId(999) });
    let start = root.now();
    root.broadcast();
    root.wait(3_000);
    let waited = |peer| root.failures.iter().find(|&&(_, to)| to == peer).unwrap().0 - start;
    assert_eq!(waited(2), 500);
    assert!(waited(1) > 1_000 && waited(3) > 1_000, "{:?}", root.failures);
}

#[test]
fn an_acknowledgement_counts_only_for_this_start_and_with_few_enough_ranges() {
    let mut root = root();
    root.broadcast();
    let number = root.take_one().frame.number;
    let mut awaited_after = |incarnation, other_ranges| {
        let beyond = [vec![(0, 0); other_ranges], vec![(number, number)]].concat();
        let acked = Some(Acked { incarnation, beyond, ..Acked::default() });
        root.receive(1, Frame { acked, ..sign_of_life() });
        root.awaited()
    };
    assert_eq!([awaited_after(2, 0), awaited_after(1, 256), awaited_after(1, 255)], [1, 1, 0]);
}

#[test]
fn a_frame_is_lost_only_if_a_much_later_one_has_arrived_and_then_nobody_waits_for_it() {
    let mut root = root();
    for pause in [0, 30, 20] {
        root.wait(pause);
        root.broadcast();
    }
    let sent = root.take();
    assert!(sent.iter().all(|later| later.frame.floor == sent[0].frame.number));
    root.receive(1, acknowledging([&sent[2]]));
    let again = root.take_one();
    assert_eq!((again.sequences(), again.frame.floor), (vec![1], sent[1].frame.number));
    assert!(!again.has_digest());

    root.acknowledge(&again);
    root.receive(1, Frame { number: 2, asks: true, ..sign_of_life() });
    let answer = root.take_one().frame;
    assert_eq!((answer.number, answer.floor), (again.frame.number, again.frame.number + 1));
}

/// A root whose two values have timed out. Returns it with their first frames.
fn repeating() -> (Dialogue, Vec<Sent>) {
    let mut root = root();
    (0..2).for_each(|_| root.broadcast());
    let first = root.take();
    root.wait(100);
    root.receive(1, sign_of_life());
    root.wait(400);
    assert_eq!(root.take_one().sequences(), [1, 2]);
    (root, first)
}

#[test]
fn a_lost_copy_does_not_matter_if_the_originals_and_newer_values_have_arrived() {
    for pause in [0, 10] {
        let (mut root, first) = repeating();
        root.wait(pause);
        (0..3).for_each(|_| root.broadcast());
        let newer = root.take();
        root.receive(1, acknowledging(first.iter().chain(&newer)));
        assert_eq!(root.awaited(), 0);
        root.expect_silence_for(60_000);
    }
}

#[test]
fn a_copy_that_still_waits_for_the_link_does_not_go_out_once_the_original_has_arrived() {
    let mut root = root();
    // Only one of these fits into a frame, and a time-out sends two frames.
    for letter in ["a", "b", "c"] {
        root.give(Input::Broadcast(payload(&letter.repeat(150_000))));
    }
    let first = root.take();
    root.wait(100);
    root.receive(1, sign_of_life());
    root.wait(399);
    root.bench.after(1, Input::Wakeup);
    assert!(root.bench.node.is_holding_back());
    root.receive(1, acknowledging(&first));
    root.wait(100);
    assert_eq!(sequences(&root.take()), [0_u64; 0]);
}

#[test]
fn a_neighbor_that_dies_after_a_late_acknowledgement_is_found_out() {
    let (mut root, first) = repeating();
    root.receive(1, acknowledging(&first));
    root.wait(10_000);
    let probe = root.take().pop().expect("a suspect is probed");
    assert!(probe.frame.asks && probe.has_digest() && probe.at > 8_000, "{probe:?}");
}

#[test]
fn a_node_gives_up_no_more_values_than_it_must_and_a_digest_looks_for_them() {
    let mut root = Dialogue::in_star(0, 3, Config { awaited_max: 4, ..unpaced() });
    (0..3).for_each(|_| root.broadcast());
    assert_eq!((root.awaited(), root.bench.node.stats().awaits_given_up), (4, 2));
    root.wait(100);
    assert_eq!(receivers(&root.take_if(Sent::has_digest)), [1]);
}
