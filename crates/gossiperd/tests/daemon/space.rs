//! The client that fills the space gets the error, and other topics keep their messages.

use crate::support::{Cluster, GOSSIPERD, wait_until};

fn pinned(kind: &str) -> String {
    format!("gossiper_pinned_bytes{{kind=\"{kind}\"}}")
}

#[test]
fn values_beyond_the_total_limit_leave_half_of_it_to_messages() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &["--retain-total", "500000"]);
    node.api.expect(201, "POST /v1/topics/orders/batch", &"an order\n".repeat(1_000));
    for key in 0..8 {
        node.api.expect(200, &format!("PUT /v1/topics/large/keys/{key}"), &"x".repeat(100_000));
    }
    node.api.expect(200, "DELETE /v1/topics/large/keys/0", "");
    node.api.publish("removed", "x");
    node.api.expect(200, "DELETE /v1/topics/removed", "");
    node.api.get("/v1/topics/orders/messages?reader=r");
    // These exceed the other half, so their end shows that the limit was applied.
    (0..3).for_each(|_| _ = node.api.publish("logs", &"x".repeat(100_000)));
    wait_until("the limit is applied", || node.api.payloads("logs").len() < 3);
    assert_eq!(node.api.payloads("orders").len(), 1_000);

    let list = node.api.get("/v1/topics");
    assert_eq!(list["topics"][0]["pinned_bytes"].as_u64().unwrap() / 100_000, 7, "{list}");
    for kind in ["values", "tombstones", "removed_topics", "readers"] {
        let bytes = list["pinned"][kind].as_f64().unwrap();
        assert!(bytes > 0.0 && bytes == node.api.metric(&pinned(kind)), "{kind}");
    }
    assert_eq!(node.api.metric("gossiper_pinned_share_bytes"), 250_000.0);
}

#[test]
fn a_node_in_memory_refuses_values_at_its_total_limit_but_takes_those_of_peers() {
    let cluster = Cluster::new();
    let other = cluster.node("a", &[]);
    let node = cluster.node_in_memory("b", &["--retain-total", "500000", "--join", &other.address]);
    node.api.wait_for_members(2);
    let value = "x".repeat(100_000);
    for key in 0..5 {
        node.api.expect(200, &format!("PUT /v1/topics/large/keys/{key}"), &value);
    }
    let error = node.api.expect(507, "PUT /v1/topics/large/keys/5", &value);
    assert!(error["error"].as_str().unwrap().contains("remove keys"), "{error}");
    assert_eq!(node.api.metric("gossiper_pinned_refusing"), 1.0);
    node.api.expect(200, "PUT /v1/topics/large/keys/4", &value);
    node.api.expect(200, "PUT /v1/topics/flags/keys/new", "on");
    node.api.publish("large", "a message");

    other.api.expect(200, "PUT /v1/topics/large/keys/6?reach=2&timeout=100s", &value);
    node.api.expect(200, "GET /v1/topics/large/keys/6", "");
    for key in 0..4 {
        node.api.expect(200, &format!("DELETE /v1/topics/large/keys/{key}"), "");
    }
    let set = || node.api.call("PUT /v1/topics/large/keys/5", &value).unwrap().0;
    wait_until("it has space again", || set() == 200);
}

#[test]
fn the_patterns_of_a_new_reader_are_limited() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let patterns = String::from_iter((0..9).map(|it| format!("&topic={it}{}", "x".repeat(499))));
    let error = node.api.expect(413, &format!("GET /v1/events?reader=r{patterns}"), "");
    assert!(error["error"].as_str().unwrap().contains("4096 bytes"), "{error}");
    assert_eq!(node.api.get("/v1/readers")["readers"], serde_json::json!([]));
}

#[test]
fn the_default_budget_follows_a_limit_on_data() {
    let cluster = Cluster::new();
    let limited = ["sh", "-c", "ulimit -d 1000000; exec \"$0\" \"$@\"", GOSSIPERD];
    let free = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let node = cluster.node_with(&limited, "a", &free);
    node.api.wait_until_ready();
    // On a machine with many cores, their stacks lower it further.
    let budget = node.api.metric("gossiper_memory_budget_bytes");
    assert!((100e6..598e6).contains(&budget), "{budget}");
}

#[test]
fn the_memory_budget_refuses_only_new_keys_outside_small_topics() {
    let cluster = Cluster::new();
    let other = cluster.node("a", &[]);
    let mut node = cluster.node("b", &["--memory-budget", "1MB", "--join", &other.address]);
    node.api.wait_for_members(2);
    let key = |number: usize| format!("/v1/topics/large/keys/{number:01000}");
    node.api.expect(200, "PUT /v1/topics/switch/keys/first", "on");
    node.api.expect(201, "POST /v1/topics/orders/batch", &"x\n".repeat(10_000));
    let is_refused =
        |&it: &usize| node.api.call(&format!("PUT {}", key(it)), "v").unwrap().0 == 507;
    let refused = (0..500).find(is_refused).expect("the budget ends");
    assert_eq!(node.api.metric("gossiper_memory_refusals_total"), 1.0);
    other.api.expect(200, &format!("PUT {}?reach=2&timeout=100s", key(999)), "v");
    for round in 0..2 {
        node.api.expect(507, &format!("PUT {}", key(refused)), "v");
        let error = node.api.expect(507, "PUT /v1/topics/new/keys/k", "v");
        assert!(error["error"].as_str().unwrap().contains("memory budget"), "{error}");
        node.api.expect(200, &format!("PUT /v1/topics/switch/keys/{round}"), "on");
        node.api.expect(200, &format!("PUT {}", key(999)), "a longer value");
        node.api.expect(200, &format!("DELETE {}", key(round)), "");
        node.api.publish("new", "a message");
        node.kill();
        node.start();
    }
    node.api.expect(200, "DELETE /v1/topics/large", "");
    node.api.expect(200, "PUT /v1/topics/new/keys/k", "v");
}

#[test]
#[cfg(target_os = "linux")]
fn full_memory_evicts_old_messages_and_refuses_only_a_topic_that_keeps_all() {
    let cluster = Cluster::new();
    let limited =
        ["sh", "-c", "ulimit -d 262144; TOKIO_WORKER_THREADS=1 exec \"$0\" \"$@\"", GOSSIPERD];
    let flags = [
        "--in-memory",
        "--listen",
        "127.0.0.1:0",
        "--http",
        "127.0.0.1:0",
        "--retain-topic",
        "audit:forever",
    ];
    let payload = "x".repeat(200_000);
    let node = cluster.node_with(&limited, "a", &flags);
    node.api.wait_until_ready();
    assert!(node.logged().contains("by RLIMIT_DATA"), "{}", node.logged());
    let fitting = node.api.metric("gossiper_memory_room_bytes") as usize / payload.len();
    node.api.publish("small", "stays");
    for _ in 0..fitting + 10 {
        node.api.publish("logs", &payload);
    }
    wait_until("it evicts", || node.api.metric("gossiper_messages_evicted_total") > 0.0);
    let is_refused =
        |_: &usize| node.api.call("POST /v1/topics/audit/messages", &payload).unwrap().0 == 507;
    let accepted = (0..fitting).find(is_refused).expect("the room ends");
    assert!(accepted >= fitting / 2 - 1, "{accepted} of {fitting}");
    assert_eq!(node.api.get("/v1/topics")["topics"][0]["messages"], accepted);
    assert_eq!(node.api.payloads("small"), ["stays"]);
    node.api.publish("logs", "goes on");

    let node = cluster.node_with(&limited, "b", &[&flags[..], &["--no-memory-eviction"]].concat());
    node.api.wait_until_ready();
    for _ in 0..fitting + 10 {
        node.api.publish("audit", &payload);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_node_that_is_too_small_for_the_keys_names_its_limit_while_it_fetches_and_while_it_loads() {
    let cluster = Cluster::new();
    let large = cluster.node("a", &[]);
    // These keys take 30 MB, and the limit leaves the index 25 MB.
    for thousands in 0..20 {
        let line = |it| format!("{{\"key\":\"{thousands:02}{it:0998}\",\"payload\":\"on\"}}\n");
        large.api.expect(200, "POST /v1/topics/t/keys", &String::from_iter((0..1_000).map(line)));
    }
    let limited =
        ["sh", "-c", "ulimit -d 162000; TOKIO_WORKER_THREADS=1 exec \"$0\" \"$@\"", GOSSIPERD];
    let flags = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--join", &large.address];
    let mut small = cluster.node_with(&limited, "b", &flags);
    let warning = "too little memory for the cluster's keys";
    wait_until("it warns", || small.logged().contains(warning));
    small.api.wait_until_ready();
    small.stop();
    let first_start = small.logged();
    assert!(first_start.contains("but RLIMIT_DATA of "), "{first_start}");
    assert_eq!(first_start.matches(warning).count(), 1);
    small.start();
    let logged = small.logged();
    let first_line = logged[first_start.len()..].lines().next().unwrap();
    assert!(
        first_line.contains(warning) && first_line.contains("restart the node with"),
        "{logged}"
    );
}
