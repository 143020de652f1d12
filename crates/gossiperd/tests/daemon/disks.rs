//! Disks that fail, or damage what they have stored.

use std::fs;

use serde_json::json;

use crate::support::{Cluster, Node, wait_until};

const KEY: &str = "/v1/topics/flags/keys/k";

/// Flips a bit of the value, which the node must not have in memory.
pub(crate) fn damage(node: &Node, value: &str) {
    let mut files = fs::read_dir(node.data.join("log")).unwrap().map(|file| file.unwrap().path());
    let is_found = files.any(|path| {
        let mut bytes = fs::read(&path).unwrap();
        let at = bytes.windows(value.len()).position(|it| it == value.as_bytes());
        at.inspect(|&at| bytes[at] ^= 1).inspect(|_| fs::write(&path, &bytes).unwrap()).is_some()
    });
    assert!(is_found);
}

fn set_keys(node: &Node, reach: usize) {
    // Connections don't repeat a message of this size, unless a peer asks for it.
    let large = format!("precious{}", ".".repeat(20_000));
    for (key, value) in [("k", "older"), ("k", &large), ("other", "fine")] {
        node.api.expect(
            200,
            &format!("PUT /v1/topics/flags/keys/{key}?reach={reach}&timeout=100s"),
            value,
        );
    }
}

#[test]
fn a_damaged_value_comes_back_from_a_peer_with_its_id_and_position() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    set_keys(&nodes[0], 2);
    let before = nodes[1].api.get("/v1/topics/flags/messages");
    nodes[1].stop();
    damage(&nodes[1], "precious");
    nodes[1].start();
    // Nobody reads it.
    let repaired = || nodes[1].api.metric("gossiper_messages_repaired_total");
    wait_until("the node has repaired it", || repaired() == 1.0);
    wait_until("the copy is stored", || nodes[1].logged().contains("repaired 1 damaged"));
    nodes.iter_mut().for_each(|node| node.kill());
    nodes[1].start();
    assert_eq!(nodes[1].api.get("/v1/topics/flags/messages"), before);
}

#[test]
fn without_a_copy_only_the_damaged_key_fails_and_it_is_named() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    set_keys(&node, 1);
    node.stop();
    damage(&node, "precious");
    node.start();
    let error = node.api.expect(503, &format!("GET {KEY}"), "");
    assert!(
        error["error"].as_str().unwrap().contains(r#"key "k" in "flags" is damaged"#),
        "{error}"
    );
    wait_until("the log names it", || node.logged().contains(r#"key "k" of "flags""#));
    assert_eq!(node.api.metric("gossiper_damaged_messages"), 1.0);
    let keys = &node.api.get("/v1/topics/flags/keys")["keys"];
    assert_eq!([&keys[0]["damaged"], &keys[1]["payload"]], [&json!(true), &json!("fine")]);
    let newest = node.api.get("/v1/topics/flags/newest");
    assert_eq!(
        [&newest["truncated"], &newest["messages"][1]["payload"]],
        [&json!(true), &json!("older")]
    );

    let mut events = node.api.events_from("/v1/events?topic=flags&from=latest", "").unwrap();
    let damaged = events.next().unwrap();
    assert_eq!(
        (&*damaged.kind, damaged.data),
        ("truncated", json!({ "topic": "flags", "key": "k" }))
    );
    assert_eq!(events.next().unwrap().payload(), "fine");
    node.api.expect(200, &format!("PUT {KEY}"), "new");
    assert_eq!(events.next().unwrap().payload(), "new");
    assert_eq!(events.next().unwrap().kind, "live");
}

#[test]
fn a_damaged_message_without_a_copy_keeps_no_node_from_catching_up_or_leaving() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    set_keys(&node, 1);
    node.stop();
    damage(&node, "precious");
    node.start();
    let new = cluster.node("b", &["--join", &node.address]);
    new.api.wait_for_members(2);
    wait_until("it has caught up", || new.api.call("GET /v1/caught-up", "").unwrap().0 == 200);
    wait_until("it has the later key", || new.api.payloads("flags") == ["older", "fine"]);
    node.api.expect(200, "POST /v1/leave", "");
}

#[test]
fn a_watcher_stops_waiting_for_a_damaged_value_when_its_ttl_ends() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    node.api.expect(200, &format!("PUT {KEY}?lifetime=12s"), "precious");
    node.api.publish("t", "later");
    node.stop();
    damage(&node, "precious");
    node.start();
    let events = node.api.events_from("/v1/events?topic=flags&from=latest", "").unwrap();
    let kinds = Vec::from_iter(events.map(|event| event.kind).take_while(|kind| kind != "live"));
    assert!(kinds.iter().all(|kind| kind == "truncated" || kind == "removed"), "{kinds:?}");
    node.api.expect(404, &format!("GET {KEY}"), "");
}

#[cfg(target_os = "linux")]
#[test]
fn a_node_that_cannot_store_is_down_for_the_others_and_can_be_read() {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    let cluster = Cluster::new();
    let nodes = cluster.nodes(3, &[]);
    let (healthy, sick) = (&nodes[0], &nodes[2]);
    healthy.api.expect(200, &format!("PUT {KEY}?reach=3&timeout=100s"), "on");
    let limit = |current| {
        let limit = Rlimit { current, maximum: None };
        prlimit(Pid::from_raw(sick.pid() as i32), Resource::Fsize, limit).unwrap();
    };
    limit(Some(1));
    healthy.api.publish("t", "meanwhile");
    healthy.api.wait_for_members(2);
    assert_eq!(healthy.api.get("/v1/caught-up?timeout=100s"), json!({ "with": ["b"] }));
    healthy.api.events_from("/v1/topics/t/events?reader=r&from=now", "").unwrap();

    assert_eq!(sick.api.expect(200, &format!("GET {KEY}"), ""), "on");
    for path in ["/v1/caught-up?timeout=100s", "/v1/topics/t/events?reader=new&from=now"] {
        let error = sick.api.expect(503, &format!("GET {path}"), "");
        assert!(error["error"].as_str().unwrap().contains("can't store"), "{error}");
    }
    limit(None);
    healthy.api.wait_for_members(3);
    wait_until("it has caught up", || sick.api.payloads("t") == ["meanwhile"]);
}
