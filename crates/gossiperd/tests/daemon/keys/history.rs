//! The history of keys, conflicts, and prefixes.

use serde_json::{Value, json};

use super::set;
use crate::support::{Cluster, Node, wait_until};

fn history(node: &Node, key: &str) -> Vec<Value> {
    node.api.get(&format!("/v1/topics/t/history/{key}"))["changes"].as_array().unwrap().clone()
}

fn texts(items: &[Value], field: &str) -> Vec<String> {
    items.iter().map(|it| it[field].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_key_lists_its_changes_in_pages_that_every_node_continues() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    set(&nodes[0], "a/b?reach=2&timeout=100s", "one");
    set(&nodes[1], "a/b?reach=2&timeout=100s", "two");
    set(&nodes[1], "a", "other");
    nodes[0].api.expect(200, "DELETE /v1/topics/t/keys/a/b?reach=2&timeout=100s", "");
    let first = nodes[0].api.get("/v1/topics/t/history/a/b?limit=1");
    let newest = &first["changes"][0];
    assert_eq!([&newest["removed"], &newest["current"], &first["more"]], [&json!(true); 3]);
    let rest = history(&nodes[1], &format!("a/b?after={}", first["next"].as_str().unwrap()));
    assert_eq!(texts(&rest, "payload"), ["two", "one"]);
    assert_eq!(texts(&rest, "publisher"), [nodes[1].name.as_str(), nodes[0].name.as_str()]);
    assert!(rest.iter().all(|it| it["current"].is_null() && it["version"].is_u64()));
    assert!(history(&nodes[0], "unknown").is_empty());
    nodes[0].api.expect(400, "GET /v1/topics/t/history/a?after=7", "");
}

#[test]
fn two_nodes_that_each_accept_a_conditional_write_both_show_the_conflict() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    set(&nodes[0], "k?reach=2&timeout=100s", "base");
    let base = texts(&history(&nodes[0], "k"), "id").remove(0);
    nodes[1].api.get("/v1/caught-up");
    let write = |node: &Node, value: &str| {
        let head = format!(
            "PUT /v1/topics/t/keys/k HTTP/1.0\r\nIf-Match: \"{base}\"\r\nContent-Length: 1"
        );
        let status = node.api.raw(&format!("{head}\r\n\r\n{value}")).next().unwrap();
        assert!(status.contains(" 200 "), "{status}");
    };
    nodes[1].kill();
    write(&nodes[0], "x");
    nodes[0].kill();
    nodes[1].start();
    write(&nodes[1], "y");
    nodes[0].start();
    for node in &nodes {
        // The value can arrive before the history, which has the conflicts.
        wait_until("it has both writes in its history", || {
            history(node, "k").get(1).is_some_and(|it| it["conflict_with"].is_array())
        });
        let changes = history(node, "k");
        assert_eq!(texts(&changes, "payload"), ["y", "x", "base"]);
        assert_eq!(changes[0]["conflict_with"], json!([changes[1]["id"]]));
        assert_eq!(changes[1]["conflict_with"], json!([changes[0]["id"]]));
        assert!(changes[2]["conflict_with"].is_null());
        let mut metrics = node.api.raw("GET /metrics HTTP/1.0\r\n\r\n");
        assert!(metrics.any(|line| line == "gossiper_write_conflicts_total 1"));
    }
}

#[test]
fn a_prefix_lists_and_removes_only_its_keys() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    for key in ["a", "a/", "a/1", "a/2", "a0", "b"] {
        set(&node, key, "v");
    }
    let list = |query: &str| {
        let page = node.api.get(&format!("/v1/topics/t/keys?{query}"));
        (texts(page["keys"].as_array().unwrap(), "key").join(" "), page["more"] == true)
    };
    assert_eq!(list("prefix=a/&limit=2"), ("a/ a/1".into(), true));
    assert_eq!(list("prefix=a/&after=a/1&limit=1"), ("a/2".into(), false));
    for query in ["", "?prefix="] {
        node.api.expect(400, &format!("DELETE /v1/topics/t/keys{query}"), "");
    }
    node.api.expect_with(400, "DELETE /v1/topics/t/keys?prefix=a/", "Idempotency-Key: 1\r\n", "");
    for removed in [3, 0] {
        let answer = node.api.expect(200, "DELETE /v1/topics/t/keys?prefix=a/", "");
        assert_eq!(answer, json!({ "removed": removed }));
    }
    assert_eq!(list(""), ("a a0 b".into(), false));
    assert_eq!(history(&node, "a/1")[0]["removed"], true);
}
