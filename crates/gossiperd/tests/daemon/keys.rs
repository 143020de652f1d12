//! Topics that hold state.

mod edits;
mod history;

use std::thread;

use serde_json::json;

use crate::network::Network;
use crate::support::{Cluster, Node, error_of, run, stdout, wait_until};

fn set(node: &Node, key: &str, value: &str) {
    node.api.expect(200, &format!("PUT /v1/topics/t/keys/{key}"), value);
}

#[test]
fn keys_and_topics_work_from_a_terminal() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    let [a, b] = [0, 1].map(|at| nodes[at].api.url());
    stdout(&["set", "t", "k", "-1", "--reach", "2", "--url", &a], "");
    stdout(&["set", "t", "raw", "--reach", "2", "--url", &a], b"\xff\n");
    assert_eq!(run(&["get", "t", "raw", "--url", &b], "").stdout, b"\xff\n");
    assert_eq!(stdout(&["keys", "t", "--url", &b], ""), ["k=-1", r"raw=\xff\n"]);
    for (after, next, more) in [("", "k", true), ("k", "raw", false)] {
        let page = nodes[1].api.get(&format!("/v1/topics/t/keys?limit=1&after={after}"));
        assert_eq!((&page["next"], &page["more"]), (&json!(next), &json!(more)));
    }
    stdout(&["remove", "t", "k", "--reach", "2", "--url", &b], "");
    assert!(error_of(&["get", "t", "k", "--url", &a]).contains("no value"));
    stdout(&["remove-topic", "*", "--url", &a], "");
    assert!(stdout(&["topics", "--url", &a], "")[0].contains(" 1 keys"));
    stdout(&["remove-topic", "t", "--url", &a], "");
    wait_until("the topic is gone", || stdout(&["topics", "--url", &b], "").is_empty());
}

#[test]
fn a_stream_has_the_newest_values_and_then_changes() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "k", "old");
    set(&node, "k", "new");
    let path = "/v1/events?topic=c.*&topic=t&from=latest";
    let mut events = node.api.events_from(path, "").unwrap();
    assert_eq!(events.next().unwrap().payload(), "new");
    assert_eq!(events.next().unwrap().kind, "live");
    set(&node, "k?lifetime=200ms", "brief");
    let removed = events.find(|event| event.kind == "removed").unwrap();
    let brief = &node.api.get("/v1/topics/t/history/k")["changes"][0];
    let (id, version) = (&brief["id"], &brief["version"]);
    let expiry =
        json!({ "topic": "t", "key": "k", "reason": "expired", "id": id, "version": version });
    assert_eq!(removed.data, expiry);
    node.api.expect(404, "GET /v1/topics/t/keys/k", "");
    let last = format!("Last-Event-ID: {}\r\n", removed.id);
    assert_eq!(node.api.events_from(path, &last).unwrap().next().unwrap().kind, "restarted");
}

#[test]
fn three_nodes_agree_after_concurrent_changes_a_partition_and_a_crash() {
    let Some(network) = Network::start(3) else { return };
    let cluster = Cluster::new();
    let mut nodes = [1, 2, 3].map(|number| network.node(&cluster, number, &[]));
    nodes.iter().for_each(|node| node.api.wait_for_members(3));
    let change = |nodes: &[Node], round: &str| {
        thread::scope(|scope| {
            for node in nodes {
                let value = format!("{round} {}", node.name);
                scope.spawn(move || (0..20).for_each(|key| set(node, &key.to_string(), &value)));
            }
        })
    };
    set(&nodes[0], "gone?reach=3&timeout=100s", "x");
    change(&nodes, "together");
    network.cut(|from, to| (from == 3) != (to == 3));
    nodes[2].api.wait_for_members(1);
    change(&nodes, "apart");
    nodes[0].api.expect(200, "DELETE /v1/topics/t/keys/gone", "");
    set(&nodes[2], "alone", "apart");
    for at in [0, 2] {
        nodes[at].kill();
        nodes[at].start();
    }
    assert_eq!(nodes[2].api.get("/v1/caught-up")["with"], json!([]));
    network.cut(|_, _| false);
    let [a, b, c] = nodes.each_ref().map(|node| {
        wait_until("it has caught up with both", || {
            node.api.get("/v1/caught-up?timeout=100s")["with"][1].is_string()
        });
        node.api.get("/v1/topics/t/keys")["keys"].as_array().unwrap().clone()
    });
    assert_eq!((&a, &a, a.len()), (&b, &c, 21));
    assert!(a.iter().all(|it| it["payload"].as_str().unwrap().starts_with("apart")), "{a:?}");
}
