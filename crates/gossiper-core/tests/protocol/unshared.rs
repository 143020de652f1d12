//! A node repeats its clients' values until some peer has them.

use std::time::Duration;

use gossiper_core::{Config, Message, Output};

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
