//! The links to other gossiper nodes. Each test gives a node inputs and expects the exact outputs.

use std::collections::BTreeSet;
use std::time::Duration;

use gossiper_core::{
    Acked, Config, Frame, Input, Instant, Message, MessageId, NodeId, Output, Rumor, Summary,
};

use crate::support::bench::{Bench, framed, frames, messages, rumor, values};

fn config() -> Config {
    // Without rounds, because these would repair what the links miss.
    Config { gossip_interval: Duration::from_secs(36_000), ..Config::default() }
}

/// A node of a computed tree, which is a star with 0 at its center.
fn bench(me: u64, members: u64) -> Bench {
    Bench::on_computed_tree(me, members, config())
}

/// A frame from a peer that has no earlier frames in flight and seems to hold the same as this
/// node.
fn from_peer(bench: &Bench, number: u64, rumors: Vec<Rumor>) -> Frame {
    let count = bench.node.payload_count() as u64;
    Frame {
        incarnation: 9,
        number,
        floor: 1,
        rumors,
        summary: Summary { hash: 1, count },
        ..Frame::default()
    }
}

fn acked(upto: u64) -> Option<Acked> {
    Some(Acked { incarnation: 1, upto, ..Acked::default() })
}

/// The values that go to each peer.
fn pushed(outputs: Vec<Output>) -> Vec<(u64, Vec<String>)> {
    let sent = messages(outputs).into_iter().map(|(to, message)| (to, values(&message)));
    sent.filter(|(_, values)| !values.is_empty()).collect()
}

fn to_each<const N: usize>(peers: [u64; N], values: &[&str]) -> Vec<(u64, Vec<String>)> {
    peers.map(|to| (to, values.iter().map(ToString::to_string).collect())).into()
}

#[test]
fn a_leaf_pushes_to_its_uplink_alone_and_says_so() {
    let mut leaf = bench(3, 5);
    let sent = frames(leaf.broadcast("7"));
    let [(0, frame)] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!(frame.rumors, [rumor(3, 1, 0, "7")]);
    assert_eq!((frame.uplink, frame.summary.count), (Some(NodeId(0)), 1));
    assert!(frame.is_numbered() && frame.floor == frame.number);
}

#[test]
fn a_relay_pushes_to_all_but_the_sender() {
    let mut relay = bench(0, 5);
    let frame = from_peer(&relay, 1, vec![rumor(3, 1, 0, "a")]);
    let sent = frames(relay.receive(3, framed(frame)));
    assert_eq!(sent.iter().map(|(to, _)| *to).collect::<Vec<_>>(), [1, 2, 4]);
    assert!(sent.iter().all(|(_, frame)| frame.rumors == [rumor(3, 1, 1, "a")]));
}

#[test]
fn four_values_leave_at_once_and_the_next_ones_wait_for_the_pace() {
    let mut relay = bench(0, 3);
    for value in ["a", "b", "c", "d"] {
        assert_eq!(pushed(relay.broadcast(value)), to_each([1, 2], &[value]));
    }
    assert_eq!(pushed(relay.broadcast("e")), []);
    assert_eq!(pushed(relay.broadcast("f")), []);
    assert!(relay.node.is_holding_back());
    let outputs = relay.run_for(Duration::from_millis(150));
    assert_eq!(pushed(outputs), to_each([1, 2], &["e", "f"]));
    for peer in [1, 2] {
        let frame = from_peer(&relay, 1, vec![]);
        relay.receive(peer, framed(Frame { acked: acked(u64::MAX), ..frame }));
    }
    // After a pause they leave at once again.
    relay.now = relay.now + Duration::from_secs(1);
    for value in ["g", "h", "i", "j"] {
        assert_eq!(pushed(relay.broadcast(value)), to_each([1, 2], &[value]));
    }
}

#[test]
fn an_acknowledgement_rides_and_goes_alone_only_after_a_pause() {
    let mut leaf = bench(3, 5);
    let frame = from_peer(&leaf, 1, vec![rumor(1, 1, 1, "a")]);
    assert_eq!(frames(leaf.receive(0, framed(frame))), []);
    let sent = frames(leaf.broadcast("7"));
    assert_eq!(sent[0].1.acked.as_ref().map(|acked| (acked.incarnation, acked.upto)), Some((9, 1)));
    let number = sent[0].1.number;
    let frame = from_peer(&leaf, 2, vec![rumor(1, 2, 1, "b")]);
    leaf.receive(0, framed(Frame { acked: acked(number), ..frame }));
    let (waited_ms, outputs) = leaf.wake();
    let sent = frames(outputs);
    assert_eq!((waited_ms, sent.len(), sent[0].1.is_numbered()), (250, 1, false));
    assert_eq!(sent[0].1.acked.as_ref().map(|acked| acked.upto), Some(2));
}

#[test]
fn a_gap_is_reported_soon() {
    let mut leaf = bench(3, 5);
    for number in [1, 3] {
        let frame = from_peer(&leaf, number, vec![rumor(1, number, 1, &number.to_string())]);
        leaf.receive(0, framed(frame));
    }
    let (waited_ms, outputs) = leaf.wake();
    let acked = frames(outputs).remove(0).1.acked.unwrap();
    assert_eq!((acked.upto, acked.beyond), (1, vec![(3, 3)]));
    assert!(waited_ms < 250, "sooner than a usual acknowledgement: {waited_ms} ms");
}

#[test]
fn a_lost_frame_is_sent_again() {
    let mut relay = bench(0, 3);
    let mut numbers = Vec::new();
    for value in ["a", "b", "c"] {
        numbers.extend(frames(relay.broadcast(value)).first().map(|(_, frame)| frame.number));
        relay.now = relay.now + Duration::from_millis(220);
    }
    let beyond = vec![(numbers[2], numbers[2])];
    let acked = Some(Acked { incarnation: 1, upto: numbers[0], beyond, ..Acked::default() });
    let frame = from_peer(&relay, 1, vec![]);
    let mut outputs = relay.receive(1, framed(Frame { acked, ..frame }));
    outputs.extend(relay.run_for(Duration::from_millis(20)));
    let to_one = pushed(outputs).into_iter().filter(|(to, _)| *to == 1);
    assert_eq!(to_one.collect::<Vec<_>>(), to_each([1], &["b"]));
}

/// A leaf whose values have timed out, although its uplink is alive. Returns it with the numbers of
/// their first frames, and with the values that it has sent again.
fn timed_out(values: &[String]) -> (Bench, Vec<u64>, Vec<String>) {
    let mut leaf = bench(3, 5);
    let sent = values.iter().flat_map(|value| frames(leaf.broadcast(value)));
    let numbers = sent.map(|(_, frame)| frame.number).collect();
    leaf.now = leaf.now + Duration::from_millis(1);
    let frame = from_peer(&leaf, 1, vec![]);
    leaf.receive(0, framed(frame));
    let again = loop {
        if let Some((_, values)) = pushed(leaf.wake().1).pop() {
            break values;
        }
    };
    (leaf, numbers, again)
}

#[test]
fn a_late_acknowledgement_settles_the_copy_that_is_in_flight() {
    let (mut leaf, numbers, again) = timed_out(&["7".into()]);
    assert_eq!((again, leaf.node.awaited().forwards), (vec!["7".into()], 1));
    let frame = from_peer(&leaf, 1, vec![]);
    leaf.receive(0, framed(Frame { acked: acked(numbers[0]), ..frame }));
    assert_eq!(leaf.node.awaited().forwards, 0);
    assert_eq!(pushed(leaf.run_for(Duration::from_secs(60))), []);
}

#[test]
fn a_late_acknowledgement_settles_the_copy_that_has_not_left_yet() {
    // Only one of these fits into a frame.
    let (mut leaf, numbers, again) = timed_out(&["a", "b"].map(|it| it.repeat(150_000)));
    assert_eq!((numbers.len(), again.len()), (2, 1));
    let frame = from_peer(&leaf, 1, vec![]);
    let mut outputs = leaf.receive(0, framed(Frame { acked: acked(numbers[1]), ..frame }));
    outputs.extend(leaf.run_for(Duration::from_secs(60)));
    assert_eq!(pushed(outputs).len(), 0);
}

#[test]
fn the_successor_of_a_silent_uplink_gets_what_that_did_not_acknowledge() {
    let mut leaf = bench(3, 5);
    leaf.broadcast("7");
    let (waited_ms, mut outputs) = leaf.wake();
    assert_eq!(waited_ms, 500);
    let undelivered = |output: &Output| {
        matches!(output, Output::Undelivered { neighbor: NodeId(0), direct: 1, .. })
    };
    assert!(outputs.iter().any(undelivered), "{outputs:?}");
    outputs.extend(leaf.run_for(Duration::from_millis(150)));
    let sent = frames(outputs).into_iter().filter(|(_, frame)| !frame.rumors.is_empty());
    let sent: Vec<_> = sent.map(|(to, frame)| (to, frame.uplink)).collect();
    assert_eq!(sent, [(1, Some(NodeId(1)))]);
}

#[test]
fn the_next_in_line_pushes_to_everyone_when_the_relay_is_silent() {
    let mut second = bench(1, 5);
    second.broadcast("7");
    let mut outputs = second.wake().1;
    outputs.extend(second.run_for(Duration::from_millis(150)));
    assert_eq!(pushed(outputs), to_each([2, 3, 4], &["7"]));
}

#[test]
fn an_older_frame_does_not_say_who_the_uplink_is_now() {
    let mut relay = bench(0, 5);
    for (number, uplink) in [(3, 0), (2, 1)] {
        let frame = from_peer(&relay, number, vec![]);
        relay.receive(3, framed(Frame { uplink: Some(NodeId(uplink)), ..frame }));
    }
    assert_eq!(pushed(relay.broadcast("a")), to_each([1, 2, 3, 4], &["a"]));
}

#[test]
fn a_suspect_that_answers_a_probe_is_the_uplink_again() {
    let mut leaf = bench(3, 5);
    leaf.broadcast("7");
    leaf.wake();
    let probe = loop {
        let sent = frames(leaf.wake().1);
        if let Some((_, frame)) = sent.into_iter().find(|(to, _)| *to == 0) {
            break frame;
        }
    };
    assert!(probe.asks && probe.streams.is_some());
    let frame = from_peer(&leaf, 1, vec![]);
    leaf.receive(0, framed(Frame { acked: acked(probe.number), ..frame }));
    let mut outputs = leaf.broadcast("8");
    outputs.extend(leaf.run_for(Duration::from_millis(150)));
    let sent = frames(outputs);
    let pushed: Vec<_> = sent.iter().filter(|(_, frame)| !frame.rumors.is_empty()).collect();
    assert!(matches!(&pushed[..], [(0, frame)] if frame.uplink == Some(NodeId(0))), "{sent:?}");
}

#[test]
fn neighbors_that_never_answer_cost_few_messages() {
    let mut relay = Bench::on_computed_tree(0, 3, Config { awaited_max: 100, ..config() });
    let mut sent = 0;
    for value in 0..12_000 {
        sent += messages(relay.broadcast(&value.to_string())).len();
        sent += messages(relay.run_for(Duration::from_millis(50))).len();
        assert!(relay.node.awaited().forwards <= 100);
    }
    assert_eq!(relay.node.awaited().forwards, 0, "suspects are not awaited");
    // Each of the two gets some pushes, and then a probe each time its silence has grown by an
    // eighth.
    let probes = (600.0_f64 / 0.5).ln() / 1.125_f64.ln();
    assert!(f64::from(u32::try_from(sent).unwrap()) < 2.0 * (probes + 20.0), "{sent} messages");
}

#[test]
fn what_was_awaited_on_an_earlier_tree_counts_as_well() {
    let mut node = Bench::on_computed_tree(0, 3, Config { awaited_max: 4, ..config() });
    node.give_links(&[(0, 1), (1, 2)]);
    (0..3).for_each(|value| drop(node.broadcast(&value.to_string())));
    assert_eq!(node.node.awaited().forwards, 3);
    node.give_links(&[(0, 1), (1, 2), (2, 0)]);
    (3..6).for_each(|value| drop(node.broadcast(&value.to_string())));
    let stats = node.node.stats();
    assert!(node.node.awaited().forwards <= 4 && stats.awaits_given_up > 0, "{stats:?}");
}

#[test]
fn a_flush_brings_out_values_and_fires_no_timer() {
    let mut fired = 0;
    for later_ms in (0..1_000).step_by(10) {
        // This node has pushed values to a silent relay, owes it an acknowledgement, and holds
        // other values.
        let mut leaf = bench(3, 5);
        for number in [1, 3] {
            let frame = from_peer(&leaf, number, vec![rumor(1, number, 1, &number.to_string())]);
            leaf.receive(0, framed(frame));
        }
        (10..16).for_each(|value| drop(leaf.broadcast(&value.to_string())));
        leaf.run_for(Duration::from_millis(later_ms));
        leaf.broadcast("20");
        leaf.now = leaf.now + Duration::from_millis(20);
        let mut outputs = Vec::new();
        while leaf.node.is_holding_back() {
            outputs.extend(leaf.give(Input::Flush));
        }
        outputs.extend(leaf.give(Input::Flush));
        for (_, frame) in frames(outputs) {
            assert!(!frame.rumors.is_empty(), "after {later_ms} ms: {frame:?}");
        }
        fired += leaf.give(Input::Wakeup).len();
    }
    assert!(fired > 0, "what was due is done when the node is woken");
}

#[test]
fn a_node_without_a_tree_answers_frames_and_comes_to_rest() {
    let mut node = Bench::new(2, 3, config());
    let frame = from_peer(&node, 5, vec![rumor(1, 1, 0, "a")]);
    node.receive(0, framed(Frame { asks: true, ..frame }));
    node.run_for(Duration::from_secs(60));
    assert_eq!(messages(node.run_for(Duration::from_secs(3_600))), []);
}

#[test]
fn neighbors_that_may_speak_frames_get_a_burst_in_few_messages() {
    let mut node = Bench::new(0, 2, config());
    node.give_links(&[(0, 1), (1, 2), (2, 0)]);
    let sent: Vec<Output> =
        (0..1_000).flat_map(|value| node.broadcast(&value.to_string())).collect();
    assert!(pushed(sent).len() < 20, "the others wait");
    // The answer shows whether the neighbor understands frames.
    let mut outputs = node.receive(1, Message::Ack { of: MessageId(0) });
    outputs.extend(node.run_for(Duration::from_millis(400)));
    let sent = pushed(outputs).into_iter().filter(|(to, _)| *to == 1);
    let sent: Vec<Vec<String>> = sent.map(|(_, values)| values).collect();
    let got: BTreeSet<&String> = sent.iter().flatten().collect();
    assert!(got.len() > 980 && sent.len() < 10, "{} values, {} messages", got.len(), sent.len());
    assert!(node.now > Instant::START);
}

#[test]
fn a_relay_acknowledges_a_value_only_when_it_has_passed_it_on() {
    let mut relay = bench(0, 5);
    ["a", "b", "c", "d"].iter().for_each(|value| _ = relay.broadcast(value));
    let frame = Frame { asks: true, ..from_peer(&relay, 1, vec![rumor(3, 1, 0, "e")]) };
    assert_eq!(frames(relay.receive(3, framed(frame))), [], "the value waits for the pace");
    let (_, outputs) = relay.wake();
    let sent = frames(outputs);
    assert_eq!(sent.iter().map(|(to, _)| *to).collect::<Vec<_>>(), [1, 2, 3, 4]);
    let acked = sent[2].1.acked.as_ref().map(|acked| acked.upto);
    assert_eq!((acked, sent[2].1.rumors.len()), (Some(1), 0));
}

#[test]
fn a_neighbor_that_restarts_gets_the_values_on_their_way_again_at_once() {
    let mut leaf = bench(3, 5);
    let frame = from_peer(&leaf, 1, vec![rumor(1, 1, 1, "a")]);
    leaf.receive(0, framed(frame));
    assert_eq!(pushed(leaf.broadcast("b")), to_each([0], &["b"]));
    let restarted = Frame { incarnation: 10, ..from_peer(&leaf, 1, vec![rumor(1, 2, 1, "c")]) };
    assert_eq!(pushed(leaf.receive(0, framed(restarted))), to_each([0], &["b"]));
}

#[test]
fn an_uplink_that_dies_while_values_keep_going_to_it_is_bypassed_soon() {
    let mut leaf = bench(3, 5);
    let mut sent = pushed(leaf.broadcast("0"));
    for value in 1..11 {
        sent.extend(pushed(leaf.run_for(Duration::from_millis(100))));
        sent.extend(pushed(leaf.broadcast(&value.to_string())));
    }
    let has_first = |(to, values): &(u64, Vec<String>)| *to == 1 && values.contains(&"0".into());
    assert!(sent.iter().any(has_first), "{sent:?}");
}
