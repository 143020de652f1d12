//! Failures that once kept values back or flooded a cluster.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use gossiper_core::{Config, Frame, Input, Message, MessageId, NodeId, Strategy, Summary};

use crate::support::bench::{Bench, agreeing_answer, framed, frames, messages, values};
use crate::support::{Cluster, Network, grid_links, tree_links};

/// Longer than any test, so that rounds don't help.
const NEVER: Duration = Duration::from_secs(36_000);

fn without_rounds() -> Config {
    Config { gossip_interval: NEVER, ..Config::default() }
}

fn expect_agreement(cluster: &Cluster, values: impl IntoIterator<Item = usize>) {
    for value in values {
        assert_eq!(cluster.lacking(&value.to_string()), [0_usize; 0], "value {value}");
    }
}

/// A quiet cluster sends at most one message per node every ten seconds.
fn expect_quiet(cluster: &mut Cluster) {
    cluster.messages = 0;
    cluster.run_for(Duration::from_secs(100));
    let most = cluster.nodes.len() * 10;
    assert!(cluster.messages <= most, "{} messages in 100 s", cluster.messages);
}

#[test]
fn an_idle_cluster_is_quiet_whatever_the_latency() {
    expect_quiet_at_each_latency(0..1);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_an_idle_cluster_is_quiet_with_more_seeds() {
    expect_quiet_at_each_latency(1..3);
}

fn expect_quiet_at_each_latency(seeds: Range<u64>) {
    let all_pairs: Vec<_> =
        (0..25).flat_map(|one| (0..one).map(move |other| (one, other))).collect();
    for (latency_ms, most) in
        [(0, 3_000), (300, 3_000), (600, 5_000), (1_000, 5_000), (2_000, 5_000)]
    {
        for seed in seeds.clone() {
            let mut cluster =
                Cluster::new(25, Config::default(), Network::steady(latency_ms), seed);
            cluster.give_topology(&all_pairs);
            for value in 0..8 {
                cluster.broadcast(value * 7 % 25, &value.to_string());
                cluster.run_for(Duration::from_millis(250));
            }
            cluster.run_for(Duration::from_secs(800));
            expect_agreement(&cluster, 0..8);
            let sent = cluster.messages;
            assert!(sent <= most, "{latency_ms} ms, seed {seed}: {sent} messages");
        }
    }
}

#[test]
fn a_node_that_restarts_with_a_smaller_incarnation_catches_up() {
    for place in [0, 7] {
        let mut cluster = Cluster::new(25, Config::default(), Network::steady(10), 1);
        cluster.give_topology(&grid_links(25));
        for value in 0..100 {
            cluster.broadcast(value * 7 % 25, &value.to_string());
            cluster.run_for(Duration::from_millis(50));
        }
        cluster.crash(place);
        cluster.run_for(Duration::from_secs(2));
        cluster.start_as(place, 0);
        cluster.give_topology(&grid_links(25));
        cluster.broadcast(place, "100");
        cluster.run_for(Duration::from_secs(5));
        expect_agreement(&cluster, 0..=100);
        cluster.run_for(Duration::from_secs(60));
        expect_quiet(&mut cluster);
    }
}

#[test]
fn equal_hashes_with_different_counts_are_compared() {
    let mut leaf = Bench::on_computed_tree(3, 5, without_rounds());
    let Summary { hash, count } = frames(leaf.broadcast("7"))[0].1.summary;
    let asked = |leaf: &mut Bench, count| {
        let summary = Summary { hash, count };
        let frame = Frame { incarnation: 9, summary, asks: true, ..Frame::default() };
        frames(leaf.receive(1, framed(frame)))
    };
    assert_eq!(asked(&mut leaf, count), []);
    for other in [count - 1, count + 1] {
        let answer = asked(&mut leaf, other);
        assert!(answer.iter().any(|(to, frame)| *to == 1 && frame.streams.is_some()), "{answer:?}");
    }
}

#[test]
fn a_value_that_two_clients_broadcast_keeps_no_node_awake() {
    let mut cluster = Cluster::new(9, Config::default(), Network::steady(50), 1);
    cluster.give_topology(&grid_links(9));
    for value in 0..50 {
        cluster.broadcast(value % 9, &value.to_string());
        cluster.broadcast((value + 4) % 9, &value.to_string());
        cluster.run_for(Duration::from_millis(20));
    }
    cluster.run_for(Duration::from_secs(60));
    expect_agreement(&cluster, 0..50);
    expect_quiet(&mut cluster);
}

#[test]
fn a_host_that_wakes_its_nodes_once_per_second_still_bypasses_a_crashed_relay() {
    for config in [Config::default(), without_rounds()] {
        let mut cluster = Cluster::new(25, config, Network::steady(10), 1);
        cluster.tick = Duration::from_secs(1);
        cluster.give_topology(&grid_links(25));
        for value in 0..20 {
            if value == 10 {
                cluster.crash(0);
            }
            cluster.broadcast(1 + value * 7 % 24, &value.to_string());
            cluster.run_for(Duration::from_millis(300));
        }
        cluster.run_for(Duration::from_secs(4));
        expect_agreement(&cluster, 10..20);
    }
}

/// Lets two nodes exchange values, changes something about their link, and loses the next frame.
/// Under load, only the acknowledgements tell that it is missing.
fn loses_a_frame_after(change: impl Fn(&mut Cluster)) {
    let mut cluster = Cluster::new(2, without_rounds(), Network::steady(10), 1);
    cluster.give_topology(&[(0, 1)]);
    let exchange = |cluster: &mut Cluster, values: Range<usize>| {
        for value in values {
            cluster.broadcast(value % 2, &value.to_string());
            cluster.run_for(Duration::from_millis(120));
        }
    };
    exchange(&mut cluster, 0..40);
    change(&mut cluster);
    exchange(&mut cluster, 40..44);
    cluster.network.loss = 1.0;
    cluster.broadcast(0, "lost");
    cluster.run_for(Duration::from_millis(5));
    assert!(cluster.pushes.last().is_some_and(|push| push.is_lost));
    cluster.network.loss = 0.0;
    exchange(&mut cluster, 44..52);
    assert_eq!(cluster.lacking("lost"), [0_usize; 0]);
}

fn reconnect(cluster: &mut Cluster) {
    cluster.input(0, Input::PeerDown(NodeId(1)));
    cluster.input(0, Input::PeerUp(NodeId(1)));
}

#[test]
fn a_link_that_is_set_up_again_is_not_acknowledged_what_never_arrived() {
    loses_a_frame_after(reconnect);
}

#[test]
fn a_link_that_is_set_up_again_after_a_partition_is_not_acknowledged_what_never_arrived() {
    loses_a_frame_after(|cluster| {
        cluster.input(0, Input::Partition(BTreeSet::from([NodeId(1)])));
        cluster.broadcast(0, "late");
        cluster.run_for(Duration::from_secs(1_000));
        cluster.input(0, Input::Partition(BTreeSet::new()));
        cluster.run_for(Duration::from_secs(200));
        assert_eq!(cluster.lacking("late"), [0_usize; 0]);
        reconnect(cluster);
    });
}

#[test]
fn a_tree_that_gives_way_to_a_cycle_is_not_acknowledged_what_never_arrived() {
    loses_a_frame_after(|cluster| cluster.give_topology(&[(0, 1), (1, 2), (2, 0)]));
}

#[test]
fn a_peer_that_goes_down_leaves_what_it_is_owed_to_its_successor() {
    let mut leaf = Bench::on_computed_tree(3, 5, without_rounds());
    let given: Vec<String> = (0..20).map(|value| value.to_string()).collect();
    given.iter().for_each(|value| drop(leaf.broadcast(value)));
    assert!(leaf.node.is_holding_back());
    let mut outputs = leaf.give(Input::PeerDown(NodeId(0)));
    outputs.extend(leaf.run_for(Duration::from_millis(400)));
    let sent = messages(outputs).into_iter().filter(|(to, _)| *to == 1);
    let got: BTreeSet<String> = sent.flat_map(|(_, message)| values(&message)).collect();
    assert_eq!(got, given.into_iter().collect());
}

#[test]
fn a_peer_that_goes_down_on_a_large_tree_is_bypassed_a_part_at_a_time() {
    let (members, count) = (1_000, 100);
    let mut bench = Bench::new(0, members, without_rounds());
    let links: Vec<_> = (1..members).map(|node| (node - 1, node)).collect();
    bench.give_links(&links);
    (0..count).for_each(|value| drop(bench.broadcast(&value.to_string())));
    let mut outputs = bench.give(Input::PeerDown(NodeId(1)));
    let mut got = vec![BTreeSet::new(); members as usize];
    loop {
        assert!(outputs.len() < 3 * 4_096, "{} outputs at once", outputs.len());
        for (to, message) in messages(outputs) {
            got[to as usize].extend(values(&message));
        }
        if bench.node.next_wakeup().is_none_or(|due| due > bench.now) {
            break;
        }
        outputs = bench.give(Input::Wakeup);
    }
    assert!(got[2..].iter().all(|got| got.len() == count));
}

#[test]
fn a_cluster_with_more_starts_than_it_can_name_agrees_and_is_quiet() {
    let config = Config { streams_max: 40, ..Config::default() };
    let mut cluster = Cluster::new(10, config, Network::steady(10), 1);
    cluster.give_topology(&grid_links(10));
    let starts = 80;
    for start in 0..starts {
        let place = start * 3 % 10;
        cluster.crash(place);
        cluster.run_for(Duration::from_millis(300));
        cluster.start(place);
        cluster.give_topology(&grid_links(10));
        cluster.broadcast(place, &start.to_string());
        cluster.run_for(Duration::from_millis(1_700));
    }
    cluster.run_for(Duration::from_secs(30));
    expect_agreement(&cluster, 0..starts);
    cluster.run_for(Duration::from_secs(60));
    expect_quiet(&mut cluster);
}

/// Acknowledges everything, claims to hold whatever the sender holds, and forwards nothing.
fn flatterer(_: NodeId, id: MessageId, message: Message) -> Vec<Message> {
    match message {
        Message::Broadcast { .. } => vec![Message::Ack { of: id }],
        Message::Sync { .. } => vec![Message::SyncOk { of: id, new_count: 0 }],
        Message::Frame(frame) if frame.is_numbered() => vec![framed(agreeing_answer(&frame))],
        _ => vec![],
    }
}

#[test]
fn a_relay_that_acknowledges_everything_and_forwards_nothing_delays_values_by_seconds() {
    for seed in 0..20 {
        let mut cluster = Cluster::new(5, Config::default(), Network::steady(10), seed);
        cluster.crash(0);
        cluster.impostors.insert(0, flatterer);
        cluster.give_topology(&grid_links(5));
        for value in 0..50 {
            cluster.broadcast(1 + value % 4, &value.to_string());
            cluster.run_for(Duration::from_millis(100));
        }
        cluster.run_for(Duration::from_secs(20));
        expect_agreement(&cluster, 0..50);
        // A silence makes comparisons rare.
        cluster.run_for(Duration::from_secs(300));
        cluster.broadcast(3, "50");
        cluster.run_for(Duration::from_secs(30));
        expect_agreement(&cluster, 50..51);
    }
}

#[test]
fn no_duration_makes_a_node_panic_or_spin() {
    survive_extreme_durations(&[Strategy::Flood, Strategy::Tree, Strategy::Hybrid]);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_no_duration_makes_a_node_without_a_tree_panic_or_spin() {
    survive_extreme_durations(&[Strategy::Gossip]);
}

fn survive_extreme_durations(strategies: &[Strategy]) {
    let extremes = |number: u32| {
        (0..3).map(move |bit| [Duration::MAX, Duration::ZERO][(number >> bit & 1) as usize])
    };
    for (strategy, number) in
        strategies.iter().flat_map(|&it| (0..8).map(move |number| (it, number)))
    {
        let mut extremes = extremes(number);
        let mut next = || extremes.next().expect("there are three");
        let (ack_timeout, gossip_interval, pace) = (next(), next(), next());
        let config = Config { strategy, ack_timeout, gossip_interval, pace, ..Config::default() };
        for links in [tree_links(5, 2), grid_links(5)] {
            let mut cluster = Cluster::new(5, config.clone(), Network::steady(10), 1);
            cluster.give_topology(&links);
            for value in 0..10 {
                cluster.broadcast(value % 5, &value.to_string());
                cluster.run_for(Duration::from_millis(30));
            }
            cluster.crash(0);
            cluster.broadcast(1, "10");
            cluster.run_for(Duration::from_secs(1));
            // A thousand rounds per second are the most.
            assert!(cluster.inputs < 50_000, "{config:?}: {} inputs", cluster.inputs);
        }
    }
}
