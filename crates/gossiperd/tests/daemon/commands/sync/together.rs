//! Several changes in one request, and the commands that send it.

use std::io::Write as _;
use std::net::TcpStream;

use super::*;

const POST: &str = "POST /v1/topics/t/keys";

fn keys(node: &Node) -> Vec<String> {
    stdout(&["keys", "t", "--url", &node.api.url()], "")
}

fn lines(count: usize, value: &str) -> String {
    String::from_iter(
        (0..count).map(|key| format!("{{\"key\":\"{key}\",\"payload\":\"{value}\"}}\n")),
    )
}

fn has(node: &Node, key: &str) -> bool {
    node.api.call(&format!("GET /v1/topics/t/keys/{key}"), "").unwrap().0 == 200
}

/// Sends a request that announces this length, and doesn't read the answer.
fn send(node: &Node, body: &str, length: usize) -> TcpStream {
    let mut stream = TcpStream::connect(node.api.url().trim_start_matches("http://")).unwrap();
    write!(stream, "{POST} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{body}")
        .unwrap();
    stream
}

/// Uploads this many files, and returns the command's stderr.
fn upload(cluster: &Cluster, node: &Node, count: usize, text: &str) -> String {
    fs::create_dir_all(cluster.path("source")).unwrap();
    (0..count).for_each(|it| cluster.write(&format!("source/{it}"), text));
    let output = run(
        &[
            "upload",
            "t",
            &cluster.path("source"),
            "--prune",
            "--timeout=2m",
            "--url",
            &node.api.url(),
        ],
        "",
    );
    assert!(output.status.success(), "{output:?}");
    assert_eq!(node.api.get("/v1/topics")["topics"][0]["keys"], count);
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn the_node_finishes_a_whole_request_whose_client_has_left_and_ignores_a_partial_one() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "old", "1");
    drop(send(&node, "{\"key\":\"partial\",\"payload\":\"1\"}\n", 100));
    let body = lines(5_000, "new") + r#"{"key":"old","removed":true}"#;
    let client = send(&node, &body, body.len());
    wait_until("the node has started", || has(&node, "0"));
    drop(client);
    wait_until("the node has finished", || !has(&node, "old"));
    assert_eq!(keys(&node).len(), 5_000);
}

#[test]
fn a_node_that_stops_first_finishes_the_request_that_it_has_begun() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    let body = lines(5_000, "new");
    let client = send(&node, &body, body.len());
    wait_until("the node has started", || has(&node, "0"));
    drop(client);
    node.stop();
    // A stop has a time limit, which an overloaded machine can exceed.
    let has_warned = node.logged().contains("repeat that upload");
    node.start();
    node.api.wait_until_started();
    assert!(keys(&node).len() == 5_000 || has_warned);
}

#[test]
fn a_node_that_is_frozen_beyond_the_time_limit_of_its_stop_warns() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    // The stop waits for this peer.
    signal_process(nodes[1].pid(), Signal::STOP);
    let node = &mut nodes[0];
    node.api.publish("t", "unconfirmed");
    let was_connected = |log: &str| !log.contains("the connection to b has ended");
    signal_process(node.pid(), Signal::TERM);
    wait_until("the node is stopping", || node.logged().contains("stopping"));
    signal_process(node.pid(), Signal::STOP);
    std::thread::sleep(Duration::from_secs(4));
    signal_process(node.pid(), Signal::CONT);
    assert_eq!(node.wait_for_exit(), Some(0));
    let log = node.logged();
    let (_, since_signal) = log.split_once("stopping").unwrap();
    assert!(since_signal.contains("WARN") || !was_connected(&log), "{log}");
}

#[test]
fn one_invalid_line_or_unmet_condition_changes_nothing_and_a_retry_writes_once() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "old", "1");
    let large = format!(r#"{{"key":"k","payload":"{}"}}"#, "x".repeat((1 << 20) + 1));
    for (status, line) in [
        (400, "text"),
        (400, r#"{"key":"k"}"#),
        (400, r#"{"key":"","payload":""}"#),
        (400, r#"{"key":"\u0000","payload":""}"#),
        (400, r#"{"key":"0","removed":true}"#),
        (400, r#"{"key":"k","payload":"","removed":true}"#),
        (400, r#"{"key":"k","payload":"","lifetime_ms":0}"#),
        (400, r#"{"key":"k","payload":"","unknown":1}"#),
        (400, r#"{"key":"k","payload_base64":"!"}"#),
        (412, r#"{"key":"old","payload":"","if_absent":true}"#),
        (412, r#"{"key":"old","removed":true,"if_match":"a-b-1"}"#),
        (413, &large),
    ] {
        let answer = node.api.expect(status, POST, &(lines(1, "new") + line));
        assert!(answer["error"].as_str().unwrap().starts_with("line 2"), "{answer}");
    }
    node.api.expect(413, POST, &lines(10_001, ""));
    assert_eq!(keys(&node), ["old=1"]);

    let body = "{\"key\":\"old\",\"removed\":true}\r\n{\"key\":\"k\",\"payload_base64\":\"Mg==\",\"if_absent\":true}";
    let [first, retry] =
        [(); 2].map(|()| node.api.expect_with(200, POST, "Idempotency-Key: x\r\n", body));
    assert_eq!(first, retry);
    assert_eq!(node.api.get("/v1/topics/t/keys")["keys"][0]["id"], first["ids"][1]);
    assert_eq!(keys(&node), ["k=2"]);
}

#[test]
fn a_condition_that_fails_after_a_part_is_stored_is_a_conflict_and_stops_the_rest() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let send =
        |status, body: &str| node.api.expect_with(status, POST, "Idempotency-Key: x\r\n", body);
    let [a, b] =
        ["a", "b"].map(|key| format!(r#"{{"key":"{key}","payload":"ours","if_absent":true}}"#));
    set(&node, "old", "1");
    // The first attempt stores only one line, and another writer comes before the second attempt.
    send(200, &a);
    set(&node, "b", "theirs");
    let answer = send(409, &[&a, &b, r#"{"key":"old","removed":true}"#].join("\n"));
    let start = r#"line 2, for the key "b", has failed after 1 of 3 changes"#;
    assert!(answer["error"].as_str().unwrap().starts_with(start), "{answer}");
    assert_eq!(keys(&node), ["a=ours", "b=theirs", "old=1"]);
}

#[test]
fn only_an_upload_beyond_the_limits_of_a_batch_takes_several_requests() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "old", "1");
    assert!(!upload(&cluster, &node, 3, &"a".repeat(1 << 20)).contains("warning"));
    assert!(
        upload(&cluster, &node, 16, &"b".repeat(1 << 20))
            .contains("16 MiB, so the keys are written in several requests")
    );
}
