//! A node that joins or restarts empty gives the current value, and no other answer before.

use std::thread;
use std::time::{Duration, Instant};

use crate::support::{Api, Cluster, Node, free_address, wait_until};

const FLAG: &str = "/v1/topics/flags/keys/kill";

fn set(node: &Node, value: &str) {
    node.api.expect(200, &format!("PUT {FLAG}"), value);
}

/// The first answer other than "try again".
fn get(api: &Api, path: &str) -> (u16, String) {
    loop {
        let answer = api.call(&format!("GET {path}"), "").unwrap();
        if answer.0 != 503 {
            return answer;
        }
    }
}

/// Starts a node whose flag has an old value before so many megabytes of messages, and the current one after.
fn flag_behind_history(cluster: &Cluster, megabytes: usize) -> Node {
    let node = cluster.node("a", &[]);
    set(&node, "old");
    let batch = format!("{}\n", "x".repeat(9_999)).repeat(100);
    for _ in 0..megabytes {
        node.api.expect(201, "POST /v1/topics/logs/batch", &batch);
    }
    set(&node, "current");
    node
}

fn message_count(node: &Node, topic: &str) -> u64 {
    let answer = node.api.get("/v1/topics");
    let found = answer["topics"].as_array().unwrap().iter().find(|it| it["name"] == topic);
    found.map_or(0, |it| it["messages"].as_u64().unwrap())
}

#[test]
fn a_node_that_joins_gives_only_the_current_value_also_after_a_crash() {
    let cluster = Cluster::new();
    let a = flag_behind_history(&cluster, 20);
    let mut b = cluster.node("b", &["--join", &a.address]);
    let mut watcher = b.api.events_from("/v1/topics/flags/events?from=latest", "").unwrap();
    assert_eq!(get(&b.api, FLAG), (200, "current".into()));
    assert_eq!(watcher.next().unwrap().payload(), "current");
    assert_eq!(watcher.next().unwrap().kind, "live");
    set(&a, "next");
    assert_eq!(watcher.next().unwrap().payload(), "next");

    b.kill();
    b.start();
    assert_eq!(get(&b.api, FLAG), (200, "next".into()));
    let messages = b.api.events("flags", None).unwrap().filter(|event| event.kind != "live");
    let payloads = Vec::from_iter(messages.take(3).map(|event| event.payload().to_owned()));
    assert_eq!(payloads, ["old", "current", "next"]);
    assert_eq!(message_count(&b, "logs"), 2_000);
}

#[test]
fn a_node_that_restarts_empty_is_not_kept_waiting_by_its_dead_connections() {
    let cluster = Cluster::new();
    let a = cluster.node_in_memory("a", &[]);
    let unnamed = a.address.trim_start_matches("a@");
    let [_b, mut c] = ["b", "c"].map(|name| cluster.node_in_memory(name, &["--join", unnamed]));
    c.api.wait_for_members(3);
    set(&a, "on");
    let before = a.logged().len();
    c.kill();
    c.start();
    let mut watcher = c.api.events_from("/v1/topics/flags/events?from=latest", "").unwrap();
    assert_eq!(watcher.next().unwrap().payload(), "on");
    assert_eq!(watcher.next().unwrap().kind, "live");
    c.api.wait_for_members(3);
    // The new connection has replaced the old one, which otherwise ends only after five seconds.
    let logged = a.logged().split_off(before);
    assert!(logged.contains("replaced another connection to c"), "{logged}");
}

#[test]
fn a_watcher_that_returns_to_an_emptied_first_node_sees_no_removal() {
    let cluster = Cluster::new();
    let mut a = cluster.node_in_memory("a", &[]);
    let _b = cluster.node_in_memory("b", &["--join", &a.address]);
    a.api.expect(200, &format!("PUT {FLAG}?reach=2&timeout=100s"), "on");
    let path = "/v1/topics/flags/events?from=latest";
    let live = a.api.events_from(path, "").unwrap().find(|event| event.kind == "live").unwrap();
    a.kill();
    a.start();
    let mut watcher = a.api.events_from(path, &format!("Last-Event-ID: {}\r\n", live.id)).unwrap();
    assert_eq!(watcher.next().unwrap().kind, "restarted");
    assert_eq!(watcher.next().unwrap().payload(), "on");
}

#[test]
fn a_node_is_not_ready_before_it_has_the_values_of_the_node_that_it_joins() {
    let cluster = Cluster::new();
    let mut a = cluster.node("a", &[]);
    set(&a, "on");
    a.stop();
    let mut b = cluster.node("b", &["--join", &a.address]);
    b.api.expect(200, "PUT /v1/topics/flags/keys/mine", "on");
    b.kill();
    b.start();
    b.api.expect(503, "GET /readyz", "");
    assert!(b.api.metric(r#"gossiper_status{status="catching_up"}"#) > 0.0);
    thread::scope(|scope| {
        let answer = scope.spawn(|| get(&b.api, FLAG));
        a.start();
        assert_eq!(answer.join().unwrap(), (200, "on".into()));
    });
    b.api.wait_until_ready();
}

#[test]
fn a_node_that_joins_only_itself_is_a_cluster_of_one() {
    let cluster = Cluster::new();
    let address = free_address();
    let by_name = address.replace("127.0.0.1", "a@localhost");
    let arguments =
        ["--listen", &address, "--http", "127.0.0.1:0", "--join", &address, "--join", &by_name];
    let node = cluster.node_with(&[crate::support::GOSSIPERD], "a", &arguments);
    assert_eq!(get(&node.api, FLAG).0, 404);
    // If it had waited for 30 seconds, it would be isolated.
    let answer = Vec::from_iter(node.api.raw(&format!("GET {FLAG} HTTP/1.0\r\n\r\n")));
    assert!(answer.iter().any(|line| line.eq_ignore_ascii_case("gossiper-status: caught_up")));
    assert!(node.api.metric(r#"gossiper_status{status="caught_up"}"#) > 0.0);
}

/// Prints how long it takes until something is true, and returns that.
fn measure(what: &str, start: Instant, mut is_true: impl FnMut() -> bool) -> Duration {
    while !is_true() {
        thread::sleep(Duration::from_millis(2));
    }
    eprintln!("{what}: {:.2} s", start.elapsed().as_secs_f64());
    start.elapsed()
}

#[test]
#[ignore = "a measurement: run it with --release --nocapture"]
fn measure_a_join_beside_900_megabytes() {
    let cluster = Cluster::new();
    let a = flag_behind_history(&cluster, 900);
    let start = Instant::now();
    let b = cluster.node("b", &["--join", &a.address]);
    assert_eq!(get(&b.api, FLAG), (200, "current".into()));
    let first = measure("the current value", start, || true);
    wait_until("history arrives", || message_count(&b, "logs") > 5_000);
    let changed = Instant::now();
    set(&a, "next");
    let next = measure("a change during the history", changed, || get(&b.api, FLAG).1 == "next");
    measure("the whole history", start, || message_count(&b, "logs") == 90_000);
    assert!(first.max(next) < Duration::from_secs(1));
}

#[test]
#[ignore = "a measurement: run it with --release --nocapture"]
fn measure_a_restart_without_data() {
    let cluster = Cluster::new();
    let a = cluster.node_in_memory("a", &[]);
    let unnamed = a.address.trim_start_matches("a@");
    let [_b, mut c] = ["b", "c"].map(|name| cluster.node_in_memory(name, &["--join", unnamed]));
    c.api.wait_for_members(3);
    c.kill();
    let start = Instant::now();
    c.start();
    let time = measure("connected to both members", start, || c.api.connected().len() == 3);
    assert!(time < Duration::from_millis(500));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement: run it with --release --nocapture"]
async fn measure_a_join_with_a_million_keys() {
    let cluster = Cluster::new();
    let secret = gossiper_net::Secret::from_file(cluster.path("cluster.key")).unwrap();
    let builder = gossiper_net::Gossiper::builder().name("a").store(cluster.path("a"));
    let writer = builder.start(secret, "127.0.0.1:0".parse().unwrap(), []).await.unwrap();
    let writers = (0..1_000).map(|part| {
        let topic = writer.topic("flags");
        tokio::spawn(async move {
            for key in part * 1_000..(part + 1) * 1_000 {
                topic.set(&format!("user/{key}"), format!("{key:032}")).await.unwrap();
            }
        })
    });
    for task in Vec::from_iter(writers) {
        task.await.unwrap();
    }
    writer.shutdown().await;
    let a = cluster.node("a", &[]);
    a.api.wait_until_ready();
    let start = Instant::now();
    let b = cluster.node("b", &["--join", &a.address]);
    assert_eq!(get(&b.api, "/v1/topics/flags/keys/user/999999").0, 200);
    let time = measure("all values", start, || true);
    measure("the whole history", start, || message_count(&b, "flags") == 1_000_000);
    assert!(time < Duration::from_secs(10));
}
