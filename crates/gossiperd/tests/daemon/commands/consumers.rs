//! How consumers learn their cluster's state, and follow a cluster restored from a backup.

use std::fs;
use std::time::UNIX_EPOCH;

use rustix::process::Signal;
use serde_json::Value;

use super::editing::Shell;
use super::scripts::{signal, stderr};
use crate::support::{Cluster, Node, run, start, stdout, wait_until};

/// The `cluster` of each status event.
fn cluster_ids(node: &Node) -> impl Iterator<Item = Value> + use<> {
    let lines = node.api.raw("GET /v1/events?topic=none&status=true HTTP/1.0\r\n\r\n");
    let data = lines.filter_map(|line| line.strip_prefix("data: ")?.parse::<Value>().ok());
    data.filter(|data| data["status"].is_string()).map(|mut data| data["cluster"].take())
}

#[test]
fn a_node_names_its_cluster_from_its_first_message_on_and_through_a_rotation() {
    let (cluster, other) = (Cluster::new(), Cluster::new());
    let (node, stranger) = (cluster.node("a", &[]), other.node("z", &[]));
    let mut ids = cluster_ids(&node);
    assert_eq!(ids.next(), Some(Value::Null));
    node.api.publish("t", "first");
    stranger.api.publish("t", "first");
    let first = ids.find(Value::is_array).unwrap();
    assert_eq!(first.as_array().unwrap().len(), 1);
    assert_ne!(cluster_ids(&stranger).find(Value::is_array).unwrap(), first);

    fs::remove_file(cluster.path("cluster.key")).unwrap();
    stdout(&["secret", &cluster.path("cluster.key")], "");
    signal(&node, Signal::HUP);
    let rotated = ids.find(|ids| *ids != first).unwrap();
    assert!(rotated.as_array().is_some_and(|ids| ids.len() == 2 && ids.contains(&first[0])));
    let empty = cluster.node("b", &["--join", &node.address]);
    assert_eq!(cluster_ids(&empty).find(Value::is_array).unwrap(), rotated);
}

#[test]
fn a_watcher_follows_a_restored_cluster_only_after_republish() {
    let mut shell = Shell::new();
    for command in ["set t flag good", "set t gone good", "set t old v", "remove t old"] {
        shell.ok(command);
    }
    for command in
        ["set t held v --ttl 1h", "set files a good", "set t.applied web1 {}", "publish log m"]
    {
        shell.ok(command);
    }
    let (data, backup) = (shell.cluster.path("a"), shell.cluster.path("backup"));
    stdout(&["backup", "--data", &data, &backup], "");
    let url = shell.node.api.url();
    let (_process, mut lines) =
        start(&["watch", "t", "files", "--changes", "--status", "--url", &url]);
    assert!(lines.any(|line| line == "current"));
    for command in ["set t flag wrong", "remove t gone", "remove-topic files"] {
        shell.ok(command);
    }
    assert!(lines.any(|line| line == "files a removed"));
    shell.node.stop();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&backup, &data).unwrap();
    shell.node.start();
    shell.ok("set t marker v");
    let seen = Vec::from_iter(lines.by_ref().take_while(|line| line != "t marker=v"));
    assert!(seen.iter().all(|line| line == "stale" || line == "current"), "{seen:?}");
    if seen.last().is_some_and(|line| line == "current") {
        assert_eq!(lines.next().unwrap(), "stale");
    }

    let newest =
        |key: &str| shell.ok(&format!("history {key} --json --count 1")).parse::<Value>().unwrap();
    let (tombstone, report) = (newest("t old"), newest("t.applied web1"));
    let counts = |text: String| Vec::from_iter(text.split_whitespace()).join(" ");
    let expected = "files 1 values 0 removals t 4 values 1 removals";
    assert_eq!(counts(shell.ok("republish --all --dry-run")), expected);
    assert_eq!(newest("t old"), tombstone);
    assert_eq!(counts(shell.ok("republish --all")), expected);
    let mut changes = Vec::from_iter(lines.by_ref().filter(|line| line.contains(' ')).take(3));
    changes.sort();
    assert_eq!(changes, ["files a=good", "t flag=good", "t gone=good"]);
    assert!(newest("t old")["version"].as_u64() > tombstone["version"].as_u64());
    assert!((1..3_600_000).contains(&newest("t held")["lifetime_ms"].as_u64().unwrap()));
    assert_eq!(newest("t.applied web1"), report);
}

#[test]
fn a_watcher_keeps_a_key_that_was_first_set_after_the_backup_until_it_is_removed() {
    let mut shell = Shell::new();
    shell.ok("set t old v");
    let (data, backup) = (shell.cluster.path("a"), shell.cluster.path("backup"));
    stdout(&["backup", "--data", &data, &backup], "");
    shell.ok("set t switch off");
    let url = shell.node.api.url();
    let (_process, mut lines) = start(&["watch", "t", "--json", "--url", &url]);
    let mut read_until = |wanted: &str| {
        let mut events = lines.by_ref().map(|line| line.parse::<Value>().unwrap());
        let event = events.find(|it| it["event"] == wanted || it["event"] == "removed").unwrap();
        assert_eq!(event["event"], wanted, "{event}");
        event
    };
    read_until("live");
    shell.node.stop();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&backup, &data).unwrap();
    shell.node.start();
    // The second stream asks for all tombstones.
    for event in ["restarted", "restarted", "live"] {
        read_until(event);
    }
    shell.ok("republish t");
    shell.ok("set t marker v");
    while read_until("message")["key"] != "marker" {}
    shell.ok("remove t switch");
    let removal = read_until("removed");
    assert!(removal["key"] == "switch" && removal["id"].is_string(), "{removal}");
}

#[test]
fn republish_refuses_to_run_while_a_member_is_down() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(3, &[]);
    let id = nodes[0].api.expect(200, "PUT /v1/topics/t/keys/k", "v")["id"].take();
    nodes[1].kill();
    let url = nodes[0].api.url();
    wait_until("it is down", || nodes[0].api.metric("gossiper_members_connected") < 3.0);
    for topics in ["t", "--all"] {
        let output = run(&["republish", topics, "--url", &url, "--timeout", "2s"], "");
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(stderr(&output).contains("2 of 3 members up"), "{output:?}");
    }
    assert_eq!(nodes[0].api.get("/v1/topics/t/keys")["keys"][0]["id"], id);
}

#[test]
fn a_metric_has_the_clock_of_the_node() {
    let shell = Shell::new();
    let now = || UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    let (before, shown) = (now(), shell.node.api.metric("gossiper_clock_seconds"));
    assert!((before - 0.001..now() + 0.001).contains(&shown), "{shown}");
}
