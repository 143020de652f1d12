//! A node repeats its clients' values until some peer has them.

use std::time::Duration;

use gossiper_core::{Config, Message, MessageId, NodeId, Output};

use crate::support::bench::{Bench, messages, values};
use crate::support::{Cluster, Network, grid_links, tree_links};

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
        assert_eq!(repeats(&mut bench, SECOND * 2)[0].len(), most);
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
