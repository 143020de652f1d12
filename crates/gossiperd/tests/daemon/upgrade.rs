//! A cluster of a released version becomes one of this version, node by node. The tests in this file
//! begin with version 0.1.
//!
//! A test that needs a released daemon is ignored, and scripts select it by its name. If the name has
//! `older_release`, `.ci/older-releases` runs the test. Otherwise, the name must have `released`, the
//! test may only need [`LATEST`], and `.ci/run` runs it.

mod edits;
mod expired;
mod interface;
mod load;
mod round_trip;
mod zones;

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use self::load::Retries;
use crate::support::{Cluster, GOSSIPERD, Node, payloads, stdout, wait_until};

const NODES: usize = 3;

/// The last row of the table in `docs/internals/compatibility.md`.
pub(crate) const LATEST: &str = "0.13.0";

/// The other rows of that table.
const OLDER: [&str; 11] = [
    "0.1.0", "0.4.0", "0.4.1", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0", "0.11.0",
    "0.12.0",
];

/// The path of a released daemon, from a variable such as `GOSSIPERD_0_13_0`.
pub(crate) fn daemon_of(version: &str) -> String {
    let variable = format!("GOSSIPERD_{}", version.replace('.', "_"));
    std::env::var(&variable)
        .unwrap_or_else(|_| panic!("run `export {variable}=$(.ci/released {version})` first"))
}

/// A position that a client has kept, and the messages that come after it.
struct Kept {
    node: usize,
    position: String,
    rest: Vec<String>,
}

impl Kept {
    /// Lets a client of each node read in pages, and keep all positions that it gets.
    fn read(nodes: &[Node]) -> Vec<Self> {
        let mut kept = Vec::new();
        for (node, Node { api, .. }) in nodes.iter().enumerate() {
            let all = api.payloads("kept");
            let mut page = api.get("/v1/topics/kept/messages?limit=7");
            let mut read = 0;
            while !payloads(&page).is_empty() {
                read += payloads(&page).len();
                let position = page["next"].as_str().unwrap().to_owned();
                page = api.get(&format!("/v1/topics/kept/messages?limit=7&after={position}"));
                kept.push(Self { node, position, rest: all[read..].to_vec() });
            }
            let mut events = api.events("kept", None).unwrap();
            let event = events.by_ref().nth(9).unwrap();
            kept.push(Self { node, position: event.id, rest: all[10..].to_vec() });
        }
        kept
    }

    fn check(&self, nodes: &[Node]) {
        let path = format!("/v1/topics/kept/messages?limit=1000&after={}", self.position);
        let page = nodes[self.node].api.get(&path);
        assert_eq!(payloads(&page), self.rest, "after {}", self.position);
        assert_eq!(page["truncated"], false);
    }
}

#[test]
#[ignore = "needs version 0.1.0; .ci/older-releases builds it"]
fn a_cluster_of_an_older_release_is_upgraded_node_by_node_and_loses_nothing() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes_of(&daemon_of("0.1.0"), NODES as u8, &[]);
    let ids: Vec<_> = (0..60)
        .map(|number| nodes[number % NODES].api.publish("kept", &number.to_string()))
        .collect();
    wait_until("all nodes have all", || {
        nodes.iter().all(|node| node.api.payloads("kept").len() == ids.len())
    });
    let mut kept = Kept::read(&nodes);

    load::during(&mut nodes, Retries::None, |nodes| {
        for node in 0..NODES {
            thread::sleep(Duration::from_millis(300));
            nodes[node].stop();
            nodes[node].run(GOSSIPERD);
            nodes[node].api.wait_for_members(NODES);
            // Positions that the mixed cluster gives out are kept as well.
            kept.extend(Kept::read(nodes));
        }
    });

    kept.iter().for_each(|kept| kept.check(&nodes));
    // A member that is slow to answer counts as lacking the message.
    for id in &ids {
        wait_until("all members confirm the message", || {
            let answer = nodes[0].api.get(&format!("/v1/messages/{id}"));
            answer["lacking"].as_array().unwrap().is_empty()
        });
    }
}

#[test]
#[ignore = "needs version 0.1.0; .ci/older-releases builds it"]
fn lines_are_published_at_an_older_release_and_beside_one() {
    let cluster = Cluster::new();
    let old = cluster.node_of(&daemon_of("0.1.0"), "a", &[]);
    let new = cluster.node("b", &["--join", &old.address]);
    new.api.wait_for_members(2);
    new.api.expect(409, "PUT /v1/topics/t/keys/k", "");
    for node in [&old, &new] {
        stdout(&["publish", &node.name, "--reach", "2", "--url", &node.api.url()], "1\n2\n3\n");
        assert_eq!(old.api.payloads(&node.name), ["1", "2", "3"]);
    }
}

#[test]
#[ignore = "needs version 0.1.0, and --release for its 105 processes"]
fn an_old_cluster_grows_past_a_hundred_nodes_while_it_is_upgraded() {
    let (cluster, mut sent) = (Cluster::new(), BTreeSet::new());
    let mut nodes = cluster.nodes_of(&daemon_of("0.1.0"), 8, &[]);
    let seed = nodes[1].address.clone();
    let mut publish = |nodes: &[Node]| {
        for node in [&nodes[sent.len() / 2 % 8], &nodes[nodes.len() - 1]] {
            // Old and new nodes forward large messages on different trees.
            let payload = format!("{:1$}", sent.len(), if sent.len() % 5 == 0 { 2_000 } else { 0 });
            node.api.publish("load", &payload);
            sent.insert(payload);
        }
    };
    let upgrade = |node: &mut Node| {
        node.stop();
        node.run(GOSSIPERD);
    };
    for number in 0..97 {
        if number % 25 == 0 {
            upgrade(&mut nodes[1 + number / 25]);
        }
        nodes.push(cluster.node(&format!("new{number}"), &["--join", &seed]));
        publish(&nodes);
    }
    let direct =
        |node: &Node| node.api.get("/v1/members").to_string().matches(r#""direct":true"#).count();
    nodes.iter().for_each(|node| node.api.wait_for_members(105));
    wait_until("new nodes keep few connections", || {
        nodes[8..].iter().all(|node| direct(node) < 25)
    });
    let late = cluster.node_of(&daemon_of("0.1.0"), "late", &["--join", &seed]);
    wait_until("an old version is refused", || nodes[1].logged().contains("late can't join"));
    drop(late);
    for node in [0, 5, 6, 7] {
        publish(&nodes);
        upgrade(&mut nodes[node]);
    }
    for node in &nodes {
        wait_until("each node has all", || node.api.payloads("load").len() >= sent.len());
        assert_eq!(BTreeSet::from_iter(node.api.payloads("load")), sent);
    }
    nodes[104].api.expect(201, "POST /v1/topics/t/messages?reach=105&timeout=30s", "");
}
