//! Dialogues with neighbors that may be other programs: one input, the exact outbox.

use std::collections::BTreeSet;
use std::time::Duration;

use gossiper_core::{
    Config, DIALECT, Input, Instant, Message, MessageId, NodeId, Output, Strategy, Topology,
};

use crate::support::bench::{Bench, messages, payload, values};
use crate::support::config;

fn bench(members: u64, strategy: Strategy) -> Bench {
    Bench::new(0, members, config(strategy))
}

/// A hybrid node at one end of the line 0 - 1 - 2 - …
fn on_a_line(members: u64) -> Bench {
    let mut bench = bench(members, Strategy::Hybrid);
    bench.give_links(&(1..members).map(|node| (node - 1, node)).collect::<Vec<_>>());
    bench
}

fn deliver(place: usize) -> Output {
    Output::Deliver { place }
}

fn send(to: u64, id: u64, message: Message) -> Output {
    Output::Send { to: NodeId(to), id: MessageId(id), dialect: None, message }
}

fn push(value: &str, hops: Option<u32>) -> Message {
    Message::Broadcast { payload: payload(value), hops, id: None }
}

fn ack(of: u64) -> Message {
    Message::Ack { of: MessageId(of) }
}

fn receivers(outputs: Vec<Output>) -> Vec<u64> {
    messages(outputs).into_iter().map(|(to, _)| to).collect()
}

#[test]
fn a_new_value_goes_to_all_neighbors_but_the_sender() {
    let mut bench = bench(4, Strategy::Hybrid);
    bench.give_links(&[(0, 1), (0, 2), (0, 3)]);
    assert_eq!(
        bench.receive_plainly(2, 5, push("7", Some(1))),
        [
            deliver(0),
            send(2, 0, ack(5)),
            send(1, 1, push("7", Some(2))),
            send(3, 2, push("7", Some(2))),
        ]
    );
}

#[test]
fn a_duplicate_is_acknowledged_again_and_not_forwarded() {
    let mut bench = on_a_line(3);
    bench.broadcast("7");
    assert_eq!(bench.receive_plainly(1, 5, push("7", None)), [send(1, 1, ack(5))]);
    assert_eq!(bench.broadcast("7"), []);
}

#[test]
fn a_value_from_its_origin_has_traveled_one_hop() {
    let mut bench = on_a_line(3);
    assert_eq!(bench.broadcast("7"), [deliver(0), send(1, 0, push("7", None))]);
    bench.receive_plainly(1, 5, push("8", None));
    assert_eq!(bench.node.delivery(b"8").unwrap().hops, 1);
}

#[test]
fn a_silent_neighbor_is_bypassed_after_the_time_out_and_not_before() {
    let mut bench = on_a_line(4);
    bench.broadcast("7");
    assert_eq!(bench.after(499, Input::Wakeup), []);
    assert_eq!(bench.node.next_wakeup(), Some(Instant::START + Duration::from_millis(500)));
    let undelivered = Output::Undelivered { neighbor: NodeId(1), payload: payload("7"), direct: 2 };
    assert_eq!(
        bench.after(1, Input::Wakeup),
        [send(2, 1, push("7", Some(0))), send(3, 2, push("7", Some(0))), undelivered]
    );
    assert_eq!(bench.node.awaited().forwards, 0);
    // Neither a late acknowledgement nor one of an unknown message changes anything.
    assert_eq!(bench.receive_plainly(1, 6, ack(0)), []);
    assert_eq!(bench.receive_plainly(1, 7, ack(99)), []);
    assert_eq!((bench.node.stats().failures, bench.node.stats().direct_deliveries), (1, 2));
}

#[test]
fn only_the_neighbor_itself_acknowledges_what_it_was_sent() {
    let mut bench = on_a_line(3);
    bench.broadcast("7");
    bench.receive_plainly(2, 5, ack(0));
    assert_eq!(bench.node.awaited().forwards, 1);
    bench.receive_plainly(1, 6, ack(0));
    bench.receive_plainly(1, 6, ack(0));
    assert_eq!(bench.node.awaited().forwards, 0);
    assert_eq!(bench.after(600, Input::CheckAcks), []);
}

#[test]
fn a_part_of_a_tree_sends_a_bypassing_value_to_everyone_not_known_to_have_it() {
    let mut bench = bench(6, Strategy::Tree);
    bench.give_links(&[(0, 1), (0, 2), (0, 3)]);
    bench.receive_plainly(1, 5, push("7", None));
    bench.receive_plainly(2, 6, ack(1));
    bench.receive_plainly(4, 7, Message::Gossip { payload: payload("7"), hops: 0, id: None });
    // Nodes 1 and 4 have sent the value themselves, 2 has acknowledged it, and 3 is silent.
    let direct = messages(bench.after(500, Input::Wakeup));
    assert_eq!(direct, [(5, push("7", Some(1)))]);
}

#[test]
fn a_value_that_came_directly_is_forwarded_toward_its_sender_but_without_a_bypass() {
    let mut bench = on_a_line(5);
    let forwarded = messages(bench.receive_plainly(3, 5, push("7", Some(0))));
    assert_eq!(forwarded, [(3, ack(5)), (1, push("7", Some(1)))]);
    assert_eq!(messages(bench.after(500, Input::Wakeup)), []);
    assert_eq!((bench.node.stats().failures, bench.node.stats().direct_deliveries), (1, 0));
}

#[test]
fn a_value_that_has_bypassed_one_dead_node_bypasses_the_next() {
    let mut bench = bench(5, Strategy::Tree);
    bench.give_links(&[(1, 2), (2, 0), (0, 3), (3, 4)]);
    // 2 and 3 are dead. 1 delivers only to the next node behind 2.
    bench.receive_plainly(1, 5, push("7", Some(0)));
    assert_eq!(messages(bench.after(500, Input::Wakeup)), [(4, push("7", Some(1)))]);
}

#[test]
fn a_value_that_came_by_gossip_bypasses_a_silent_neighbor_but_not_to_its_sender() {
    let mut bench = on_a_line(5);
    bench.receive_plainly(3, 5, Message::Gossip { payload: payload("7"), hops: 0, id: None });
    bench.receive_plainly(3, 6, Message::Sync { payloads: vec![payload("8")] });
    assert_eq!(receivers(bench.after(500, Input::Wakeup)), [2, 4, 2, 4]);
}

#[test]
fn two_silent_neighbors_do_not_cause_a_direct_delivery_twice() {
    let mut bench = bench(5, Strategy::Tree);
    bench.give_links(&[(0, 1), (0, 2)]);
    bench.broadcast("7");
    let direct = receivers(bench.after(500, Input::Wakeup));
    let different: BTreeSet<u64> = direct.iter().copied().collect();
    assert!(different.contains(&3) && different.contains(&4));
    assert_eq!(direct.len(), different.len(), "{direct:?}");
    assert_eq!(bench.node.stats().direct_deliveries, direct.len() as u64);
}

#[test]
fn a_topology_that_changes_meanwhile_leaves_no_node_out() {
    let mut bench = on_a_line(3);
    bench.broadcast("7");
    bench.give_links(&[(0, 2), (2, 1)]);
    assert_eq!(messages(bench.after(500, Input::Wakeup)), [(2, push("7", Some(0)))]);
}

#[test]
fn a_topology_without_the_node_is_none() {
    let mut bench = bench(3, Strategy::Hybrid);
    bench.give_links(&[(1, 2)]);
    let pushed = messages(bench.broadcast("7"));
    assert!(pushed.iter().all(|(_, message)| matches!(message, Message::Gossip { .. })));
    assert_eq!(pushed.len(), 2);
    // If a topology lists the node without neighbors, the node has none.
    bench.give(Input::Topology(Topology::new(NodeId(0), &[(NodeId(0), vec![])])));
    assert_eq!(messages(bench.broadcast("8")), []);
}

#[test]
fn hundreds_of_silent_neighbors_are_bypassed_a_part_at_a_time() {
    let mut bench = bench(402, Strategy::Tree);
    bench.give_links(&(1..401).map(|node| (0, node)).collect::<Vec<_>>());
    for value in 0..20 {
        bench.broadcast(&value.to_string());
    }
    bench.now = bench.now + Duration::from_millis(500);
    let mut direct = 0;
    while bench.node.next_wakeup().is_some_and(|due| due <= bench.now) {
        let outputs = bench.give(Input::Wakeup);
        assert!(outputs.len() < 8_000, "{} at once", outputs.len());
        direct += messages(outputs).len();
    }
    // Each node gets a value at most once more.
    assert!((20..=20 * 401).contains(&direct), "{direct} direct deliveries");
}

#[test]
fn what_one_message_causes_comes_out_a_part_at_a_time() {
    let mut bench = bench(25, Strategy::Flood);
    let payloads = (0..5_000).map(|value| payload(&value.to_string())).collect();
    let mut sent = messages(bench.receive_plainly(1, 5, Message::Sync { payloads })).len();
    assert!(sent < 5_000 && bench.node.is_holding_back());
    assert_eq!(bench.node.next_wakeup(), Some(bench.now));
    while bench.node.is_holding_back() {
        sent += messages(bench.give(Input::Flush)).len();
    }
    // The answer, and each value to the 23 others.
    assert_eq!(sent, 1 + 5_000 * 23);
}

#[test]
fn a_peer_that_goes_down_is_bypassed_at_once() {
    let mut bench = on_a_line(3);
    bench.broadcast("7");
    let direct = messages(bench.give(Input::PeerDown(NodeId(1))));
    assert_eq!(direct, [(2, push("7", Some(0)))]);
    assert_eq!(messages(bench.after(600, Input::Wakeup)), []);
}

#[test]
fn too_many_awaited_values_give_up_the_oldest_and_count_it() {
    let config = Config { awaited_max: 3, ..config(Strategy::Tree) };
    let mut bench = Bench::new(0, 2, config);
    bench.give_links(&[(0, 1)]);
    (0..5).for_each(|value| drop(bench.broadcast(&value.to_string())));
    assert_eq!((bench.node.awaited().forwards, bench.node.stats().awaits_given_up), (3, 2));
}

#[test]
fn a_partition_drops_messages_which_have_no_number_and_are_awaited_all_the_same() {
    let mut bench = on_a_line(3);
    bench.give(Input::Partition(BTreeSet::from([NodeId(1)])));
    assert_eq!(bench.broadcast("7"), [deliver(0)]);
    assert_eq!(bench.receive_plainly(1, 5, push("8", None)), []);
    assert_eq!((bench.node.stats().partition_drops, bench.node.awaited().forwards), (2, 1));
    bench.give(Input::Partition(BTreeSet::new()));
    // The next message has the number that the dropped one would have had. Its acknowledgement
    // doesn't count for the other.
    assert_eq!(bench.broadcast("9"), [deliver(1), send(1, 0, push("9", None))]);
    bench.receive_plainly(1, 6, ack(0));
    let direct = messages(bench.after(500, Input::Wakeup));
    assert_eq!(direct, [(2, push("7", Some(0)))]);
}

#[test]
fn a_payload_that_is_too_large_is_refused_and_not_acknowledged() {
    let mut bench = Bench::new(0, 2, Config { payload_bytes_max: 3, ..Config::default() });
    assert!(bench.node.refusal(&payload("1234")).is_some());
    assert_eq!(bench.receive_plainly(1, 5, push("1234", None)), []);
    assert_eq!(bench.receive_plainly(1, 6, push("123", None)).len(), 2);
    assert_eq!(bench.node.stats().payloads_refused, 1);
}

#[test]
fn a_round_sends_a_plain_peer_everything_and_an_empty_node_sends_nothing() {
    let mut bench = bench(2, Strategy::Gossip);
    assert_eq!(bench.give(Input::Round), []);
    bench.broadcast("7");
    bench.broadcast("8");
    let sync = Message::Sync { payloads: vec![payload("7"), payload("8")] };
    assert_eq!(messages(bench.give(Input::Round)), [(1, sync)]);
    assert_eq!(bench.node.stats().rounds, 2);
}

#[test]
fn timed_rounds_begin_one_interval_after_the_start_and_are_not_made_up_for() {
    let mut bench = bench(2, Strategy::Hybrid);
    bench.broadcast("7");
    assert_eq!(bench.after(999, Input::Wakeup), []);
    assert_eq!(bench.after(1, Input::Wakeup).len(), 1);
    assert_eq!(bench.after(5_500, Input::Wakeup).len(), 1);
    assert_eq!(bench.node.next_wakeup(), Some(bench.now + Duration::from_secs(1)));
}

#[test]
fn a_new_interval_counts_from_the_last_round() {
    let mut bench = bench(2, Strategy::Hybrid);
    bench.broadcast("7");
    let configure =
        |ms| Input::Configure { fanout: None, gossip_interval: Some(Duration::from_millis(ms)) };
    for _ in 0..3 {
        bench.after(20, configure(100));
    }
    assert_eq!(messages(bench.after(39, Input::Wakeup)).len(), 0);
    assert_eq!(messages(bench.after(1, Input::Wakeup)).len(), 1);
    bench.give(configure(60_000));
    assert_eq!(messages(bench.after(59_999, Input::Wakeup)).len(), 0);
    assert_eq!(messages(bench.after(1, Input::Wakeup)).len(), 1);
}

#[test]
fn the_first_four_pushes_announce_nothing_and_the_next_one_announces_frames() {
    let mut bench = on_a_line(2);
    let announced = (0..5).map(|value| {
        let outputs = bench.broadcast(&value.to_string());
        let Some(Output::Send { dialect, .. }) = outputs.get(1) else { panic!("{outputs:?}") };
        *dialect
    });
    assert_eq!(announced.collect::<Vec<_>>(), [None, None, None, None, Some(DIALECT)]);
}

#[test]
fn answers_announce_nothing_to_a_peer_that_has_not_announced_itself() {
    let mut bench = on_a_line(2);
    for number in 0..9 {
        let outputs = bench.receive_plainly(1, number, push(&number.to_string(), None));
        assert_eq!(outputs[1..], [send(1, number, ack(number))]);
    }
}

#[test]
fn a_large_sync_is_cut_and_goes_on_in_the_next_round() {
    let mut bench = bench(2, Strategy::Gossip);
    let large = "x".repeat(600 << 10);
    for first in ["a", "b", "c"] {
        bench.broadcast(&format!("{first}{large}"));
    }
    let rounds = (0..4).flat_map(|_| messages(bench.give(Input::Round)));
    let synced = rounds.flat_map(|(_, message)| values(&message));
    assert_eq!(synced.map(|value| value[..1].to_owned()).collect::<String>(), "abca");
}

#[test]
fn a_peer_that_does_not_know_frames_gets_plain_messages_again() {
    let mut bench = bench(2, Strategy::Gossip);
    bench.broadcast("7");
    bench.receive(1, ack(99));
    assert!(matches!(messages(bench.give(Input::Round))[..], [(1, Message::Frame(_))]));
    bench.receive_plainly(1, 5, Message::NotSupported { of: MessageId(1) });
    assert!(matches!(messages(bench.give(Input::Round))[..], [(1, Message::Sync { .. })]));
}

#[test]
fn a_plain_neighbor_gets_all_of_a_burst_however_long() {
    let mut bench = bench(2, Strategy::Hybrid);
    bench.give_links(&[(0, 1)]);
    let payloads = (0..12_000).map(|value| payload(&value.to_string())).collect();
    let mut outputs = bench.give(Input::Merge { from: NodeId(7), payloads });
    let mut got = BTreeSet::new();
    for _ in 0..1_000 {
        for output in std::mem::take(&mut outputs) {
            let Output::Send { id, message: message @ Message::Broadcast { .. }, .. } = output
            else {
                continue;
            };
            got.extend(values(&message));
            outputs.extend(bench.receive_plainly(1, 5, ack(id.0)));
        }
        outputs.extend(bench.give(Input::Wakeup));
    }
    assert_eq!((got.len(), bench.node.awaited().forwards), (12_000, 0));
}

/// The rounds that a node counts in 300 quiet intervals, and the syncs that it sends.
fn quiet_rounds(mut bench: Bench) -> (u64, usize) {
    bench.broadcast("7");
    let sent = messages(bench.run_for(Duration::from_secs(300)));
    // An empty sync is a probe.
    let syncs = sent
        .iter()
        .filter(|(_, it)| matches!(it, Message::Sync { payloads } if !payloads.is_empty()));
    (bench.node.stats().rounds, syncs.count())
}

#[test]
fn without_a_tree_every_round_takes_place() {
    let with_links = |strategy, links: &[(u64, u64)]| {
        let mut bench = Bench::new(0, 5, Config { strategy, ..Config::default() });
        bench.give_links(links);
        bench
    };
    for bench in [
        with_links(Strategy::Hybrid, &[]),
        with_links(Strategy::Hybrid, &[(0, 0), (1, 2)]),
        with_links(Strategy::Gossip, &[]),
        with_links(Strategy::Gossip, &[(0, 1), (1, 2)]),
    ] {
        assert_eq!(quiet_rounds(bench), (300, 600));
    }
}

#[test]
fn skipped_rounds_are_not_counted() {
    let mut bench = Bench::new(0, 3, Config::default());
    bench.give_links(&[(0, 1), (1, 2)]);
    let (rounds, syncs) = quiet_rounds(bench);
    assert!((1..100).contains(&rounds), "{rounds}");
    assert_eq!(syncs as u64, 2 * rounds);
}

#[test]
fn a_topology_that_leaves_the_node_out_keeps_the_previous_one() {
    let mut bench = Bench::new(0, 3, Config::default());
    bench.give_links(&[(0, 1), (1, 2)]);
    bench.give_links(&[(1, 2)]);
    assert_eq!(messages(bench.broadcast("7")), [(1, push("7", None))]);
}

#[test]
fn a_slow_acknowledgement_does_not_extend_the_time_out_on_a_given_tree() {
    let mut bench = Bench::new(0, 3, Config { strategy: Strategy::Tree, ..Config::default() });
    bench.give_links(&[(0, 1), (1, 2)]);
    bench.broadcast("7");
    bench.after(400, Input::Wakeup);
    bench.receive_plainly(1, 0, ack(0));
    bench.broadcast("8");
    assert_eq!(bench.after(499, Input::CheckAcks), []);
    assert_eq!(messages(bench.after(1, Input::CheckAcks)), [(2, push("8", Some(0)))]);
}

#[test]
fn no_timed_traffic_comes_before_a_long_interval_has_passed() {
    for me in 0..3 {
        let gossip_interval = Duration::from_secs(60);
        let mut bench = Bench::new(me, 3, Config { gossip_interval, ..Config::default() });
        bench.give_links(&[(0, 1), (1, 2), (2, 0)]);
        assert_eq!(bench.run_for(Duration::from_millis(59_999)), []);
    }
}
