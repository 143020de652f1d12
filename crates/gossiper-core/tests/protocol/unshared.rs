//! A node repeats its clients' values until some peer has them.

use std::time::Duration;

use gossiper_core::{
    Config, DIALECT, Frame, Input, Instant, Message, MessageId, NodeId, Output, Strategy,
};

use crate::support::bench::{Bench, framed, messages, values};
use crate::support::{Cluster, Network, config, grid_links, tree_links};

const SECOND: Duration = Duration::from_secs(1);

fn has_values_in_a_sync(message: &Message) -> bool {
    matches!(message, Message::Sync { payloads } if !payloads.is_empty())
}

fn repeats(bench: &mut Bench, time: Duration) -> Vec<Vec<String>> {
    let sent = messages(bench.run_for(time)).into_iter().map(|(_, message)| message);
    sent.filter(has_values_in_a_sync).map(|message| values(&message)).collect()
}

#[test]
fn a_value_leaves_a_node_that_hears_nobody() {
    for links in [tree_links(4, 2), grid_links(4)] {
        let mut cluster = Cluster::new(4, Config::default(), Network::steady(5), 1);
        cluster.give_topology(&links);
        for value in 0..80 {
            if value == 40 {
                cluster.is_cut = |_, to| to == 3;
            }
            cluster.broadcast(3, &value.to_string());
            cluster.run_for(SECOND / 10);
        }
        cluster.run_for(SECOND);
        cluster.crash(3);
        cluster.run_for(SECOND * 10);
        assert!((0..3).all(|node| cluster.node(node).payload_count() == 80));
    }
}

#[test]
fn repeats_back_off_and_end_with_the_first_answer() {
    let mut bench = Bench::on_computed_tree(1, 4, Config::default());
    bench.broadcast("1");
    assert_eq!(repeats(&mut bench, SECOND)[0], ["1"]);
    assert!((10..40).contains(&repeats(&mut bench, SECOND * 600).len()));

    bench.broadcast("2");
    let repeat = bench.run_for(SECOND).into_iter().find_map(|output| match output {
        Output::Send { to, id, message, .. } if values(&message) == ["1", "2"] => Some((to, id)),
        _ => None,
    });
    let (peer, of) = repeat.expect("a new value ends the backoff");
    bench.receive(peer.0, Message::SyncOk { of, new_count: 2 });
    assert_eq!(repeats(&mut bench, SECOND * 600).len(), 0);
}

#[test]
fn peers_that_may_be_other_programs_get_no_repeat_in_the_first_interval() {
    let mut bench = Bench::new(1, 3, Config::default());
    bench.give_links(&[(0, 1), (1, 2), (2, 0)]);
    bench.broadcast("1");
    assert_eq!(repeats(&mut bench, SECOND * 99 / 100).len(), 0);
    assert_eq!(repeats(&mut bench, SECOND)[0], ["1"]);
}

#[test]
fn a_repeat_has_a_limited_size() {
    for (width, most) in [(1, 1_024), (1_024, 64)] {
        let mut bench = Bench::on_computed_tree(1, 4, Config::default());
        for value in 0..2_000 {
            bench.broadcast(&format!("{value:width$}"));
        }
        let repeat = repeats(&mut bench, SECOND * 2).remove(0);
        assert_eq!(repeat.len(), most);
        assert_eq!(repeat[0].trim(), (2_000 - 1_024).to_string(), "only the latest values count");
    }
}

/// The node must not remember all repeats, because it may be cut off for months.
#[test]
fn a_late_answer_ends_the_repeats_only_if_it_is_for_one_of_the_last_sixteen() {
    for (age, is_settled) in [(15, true), (16, false)] {
        let mut bench = Bench::on_computed_tree(1, 4, Config::default());
        bench.broadcast("1");
        let outputs = bench.run_for(SECOND * 1_200).into_iter().rev();
        let mut sent = outputs.filter_map(|output| match output {
            Output::Send { to, id, message, .. } if has_values_in_a_sync(&message) => {
                Some((to, id))
            }
            _ => None,
        });
        let (peer, of) = sent.nth(age).expect("there is a repeat in each minute");
        bench.receive(peer.0, Message::SyncOk { of, new_count: 1 });
        assert_eq!(repeats(&mut bench, SECOND * 120).is_empty(), is_settled, "repeat {age}");
    }
}

#[test]
fn a_value_that_any_peer_has_acknowledged_is_not_repeated() {
    // Node 1 answers a frame in the first case, and a plain push in the second. Node 2 is silent.
    let mut framed = Bench::on_computed_tree(0, 3, Config::default());
    let mut outputs = framed.broadcast("1");
    outputs.retain(|output| matches!(output, Output::Send { to: NodeId(1), .. }));
    framed.acknowledge(outputs);

    let mut plain = Bench::new(0, 3, Config::default());
    plain.give_links(&[(0, 1), (0, 2)]);
    plain.broadcast("1");
    plain.receive(1, Message::Ack { of: MessageId(0) });
    plain.receive(2, Message::Ack { of: MessageId(99) });

    for mut bench in [framed, plain] {
        assert_eq!(repeats(&mut bench, SECOND * 10).len(), 0);
        assert_eq!(bench.node.stats().failures, 1);
    }
}

#[test]
fn repeats_go_to_all_peers_in_turn() {
    let mut bench = Bench::on_computed_tree(1, 4, Config::default());
    bench.broadcast("1");
    let mut sent = messages(bench.run_for(SECOND * 60));
    sent.retain(|(_, message)| has_values_in_a_sync(message));
    assert_eq!(Vec::from_iter(sent.iter().map(|(to, _)| *to))[..5], [2, 3, 0, 2, 3]);
}

/// Node 0 of three, whose only neighbor is node 1. Node 2 speaks frames, so it gets the repeats.
fn with_a_silent_neighbor(config: Config) -> Bench {
    let mut bench = Bench::new(0, 3, config);
    bench.give_links(&[(0, 1)]);
    bench.receive(2, Message::Ack { of: MessageId(99) });
    bench
}

/// Wakes the node until it sends this peer a repeat. Returns the time in milliseconds, and the number.
fn next_repeat(bench: &mut Bench, peer: u64) -> (u128, MessageId) {
    loop {
        assert!(bench.now < Instant::START + SECOND * 600, "the node sends no further repeat");
        for output in bench.wake().1 {
            if let Output::Send { to, id, message, .. } = output
                && to == NodeId(peer)
                && has_values_in_a_sync(&message)
            {
                return ((bench.now - Instant::START).as_millis(), id);
            }
        }
    }
}

/// The times are those that PROTOCOL.md promises.
#[test]
fn the_wait_between_repeats_follows_the_settings_and_doubles_up_to_a_minute() {
    let waits = |config: Config| {
        let mut bench = with_a_silent_neighbor(config);
        bench.broadcast("1");
        let mut last = 0;
        [(); 10].map(|()| {
            let (at, _) = next_repeat(&mut bench, 2);
            at - std::mem::replace(&mut last, at)
        })
    };
    let usual = [750, 750, 1_500, 3_000, 6_000, 12_000, 24_000, 48_000, 60_000, 60_000];
    assert_eq!(waits(Config::default()), usual);
    assert_eq!(waits(Config { ack_timeout: SECOND * 2, ..Config::default() })[0], 3_000);
    assert_eq!(waits(Config { gossip_interval: SECOND * 4, ..Config::default() })[0], 3_000);
}

#[test]
fn a_node_without_a_neighbor_left_repeats_after_one_time_out() {
    let mut bench = Bench::new(0, 2, Config::default());
    bench.give(Input::Topology(gossiper_core::Topology::computed(NodeId(0))));
    bench.receive(1, Message::Ack { of: MessageId(99) });
    bench.after(1_000, Input::Unreachable(NodeId(1)));
    bench.broadcast("1");
    assert_eq!(next_repeat(&mut bench, 1).0, 1_500);
}

#[test]
fn an_answer_ends_the_repeats_only_for_the_values_that_the_peer_got() {
    let mut bench = with_a_silent_neighbor(Config::default());
    bench.broadcast("1");
    let (_, of) = next_repeat(&mut bench, 2);
    bench.broadcast("2");
    bench.receive(2, Message::SyncOk { of, new_count: 1 });
    let mut sent = messages(bench.run_for(SECOND));
    sent.retain(|(to, message)| *to == 2 && has_values_in_a_sync(message));
    assert_eq!(Vec::from_iter(sent.iter().map(|(_, repeat)| values(repeat))), [["2"]]);
}

/// At first, the long round trips cause time-outs. These must not make the node repeat later values.
#[test]
fn nothing_is_repeated_while_distant_neighbors_answer_in_time() {
    let mut cluster = Cluster::new(4, Config::default(), Network::steady(600), 1);
    cluster.give_topology(&grid_links(4));
    for value in 0..20 {
        if value == 10 {
            cluster.record();
        }
        cluster.broadcast(3, &value.to_string());
        cluster.run_for(SECOND * 3);
    }
    assert!(cluster.node(3).stats().failures > 0);
    assert_eq!(cluster.sent().find(|(.., message)| has_values_in_a_sync(message)), None);
}

#[test]
fn only_a_hybrid_node_with_a_tree_and_with_plain_messages_repeats() {
    let only_frames = Config { only_frames: true, ..Config::default() };
    for (config, has_tree, is_repeated) in [
        (Config::default(), true, true),
        (Config::default(), false, false),
        (config(Strategy::Tree), true, false),
        (only_frames, true, false),
    ] {
        let mut bench = Bench::new(0, 2, config.clone());
        if has_tree {
            bench.give_links(&[(0, 1)]);
        }
        bench.receive(1, framed(Frame { number: 1, ..Frame::default() }));
        bench.give(Input::Unreachable(NodeId(1)));
        bench.broadcast("1");
        let sent = repeats(&mut bench, SECOND * 3);
        assert_eq!(!sent.is_empty(), is_repeated, "{config:?}, has_tree: {has_tree}");
    }
}

/// With a fanout of 0, rounds send nothing, so each sync with values is a repeat.
#[test]
fn a_peer_that_has_never_answered_gets_repeats_only_if_a_computed_tree_has_tried_it() {
    let (ring, line) = (Vec::from_iter((0..30).map(|it| (it, (it + 1) % 30))), [(0, 1), (1, 2)]);
    for (links, is_computed) in [(&ring[..], true), (&line[..], false)] {
        let mut bench = Bench::new(1, 30, Config { fanout: 0, ..Config::default() });
        bench.give_links(links);
        let mut outputs = bench.broadcast("1");
        outputs.extend(bench.run_for(SECOND * 4));
        let (mut tried, mut has_repeated) = (Vec::new(), false);
        for output in outputs {
            let Output::Send { to, dialect, message, .. } = output else { continue };
            if has_values_in_a_sync(&message) {
                assert!(tried.contains(&to) && dialect == Some(DIALECT), "{to} after {tried:?}");
                has_repeated = true;
            }
            tried.push(to);
        }
        assert_eq!(has_repeated, is_computed);
    }
}
