//! A node doesn't store a change whose client has given up on it.

use std::fs;
use std::io::{self, Write as _};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::support::{Cluster, Node, PATIENCE, wait_until};

const FLAG: &str = "/v1/topics/flags/keys/checkout";
const KEYED: &str = "Idempotency-Key: first\r\n";
/// How long a node that isn't caught up waits for a close.
const PAUSE: Duration = Duration::from_millis(250);

/// Each route that changes a key.
const CHANGES: [(&str, &str); 4] = [
    ("PUT /v1/topics/flags/keys/checkout", "on"),
    ("PUT /v1/topics/flags/keys/checkout?lifetime=1h", "on"),
    ("DELETE /v1/topics/flags/keys/checkout", ""),
    ("POST /v1/topics/flags/keys", r#"{"key":"checkout","payload":"on"}"#),
];

/// Runs `meanwhile` while none of the node's threads does.
pub(crate) fn while_frozen<T>(node: &Node, meanwhile: impl FnOnce() -> T) -> T {
    let pid = Pid::from_raw(node.pid() as i32).unwrap();
    kill_process(pid, Signal::STOP).unwrap();
    wait_until("the node is frozen", || {
        let threads = fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().flatten();
        let mut states = threads.filter_map(|it| fs::read_to_string(it.path().join("status")).ok());
        states.all(|it| it.contains("State:\tT"))
    });
    let result = meanwhile();
    kill_process(pid, Signal::CONT).unwrap();
    result
}

fn send(node: &Node, (request, body): (&str, &str), headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(&node.api.0).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let length = body.len();
    let text = format!("{request} HTTP/1.1\r\nContent-Length: {length}\r\n{headers}\r\n{body}");
    stream.write_all(text.as_bytes()).unwrap();
    stream
}

fn value(node: &Node) -> String {
    node.api.call(&format!("GET {FLAG}"), "").unwrap().1
}

fn has_status(node: &Node, status: &str) -> bool {
    node.api.metric(&format!("gossiper_status{{status=\"{status}\"}}")) > 0.0
}

#[test]
fn a_thawed_node_does_not_undo_a_later_write() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    nodes[0].api.expect(200, &format!("PUT {FLAG}?reach=2&timeout=100s"), "first");
    while_frozen(&nodes[0], || {
        for (number, change) in CHANGES.into_iter().enumerate() {
            drop(send(&nodes[0], change, &format!("Idempotency-Key: {number}\r\n")));
        }
        nodes[1].api.expect(200, &format!("PUT {FLAG}"), "off");
    });
    wait_until("the node has dropped the changes, and has the later one", || {
        assert_eq!(value(&nodes[1]), "off");
        let (_, metrics) = nodes[0].api.call("GET /metrics", "").unwrap();
        metrics.contains("gossiper_http_errors_total{status=\"408\"} 4\n")
            && value(&nodes[0]) == "off"
    });
    assert!(nodes[0].logged().contains("has abandoned"));
}

#[test]
fn a_half_closed_connection_loses_only_a_change_with_an_idempotency_key() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.wait_until_ready();
    let like_nc = |change, headers| {
        let stream = while_frozen(&node, || {
            let stream = send(&node, change, headers);
            stream.shutdown(Shutdown::Write).unwrap();
            stream
        });
        io::read_to_string(stream).unwrap()
    };
    for change in CHANGES {
        node.api.expect(200, &format!("PUT {FLAG}"), "off");
        let answer = like_nc(change, KEYED);
        assert!(answer.starts_with("HTTP/1.1 408") && answer.contains("keep the connection open"));
        assert_eq!(value(&node), "off");
        assert!(like_nc(change, "").starts_with("HTTP/1.1 200"));
        assert_ne!(value(&node), "off");
    }
    assert!(like_nc(("POST /v1/topics/t/messages", "tea"), KEYED).starts_with("HTTP/1.1 201"));
}

#[test]
fn only_a_node_that_is_not_caught_up_waits_for_a_late_close() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let time_of_write = |node: &Node, value: &str| {
        let (start, key) = (Instant::now(), format!("Idempotency-Key: {value}\r\n"));
        node.api.expect_with(200, &format!("PUT {FLAG}"), &key, value);
        start.elapsed()
    };
    let mut values = (0..).map(|number: u32| number.to_string());
    wait_until("a write takes no pause", || {
        time_of_write(&nodes[0], &values.next().unwrap()) < PAUSE
    });

    nodes[1].stop();
    let node = &nodes[0];
    wait_until("the node is isolated", || has_status(node, "isolated"));
    for change in CHANGES {
        wait_until("this thread has closed in time", || {
            let off = values.next().unwrap();
            assert!(time_of_write(node, &off) >= PAUSE);
            let start = Instant::now();
            let stream = send(node, change, &format!("Idempotency-Key: late-{off}\r\n"));
            std::thread::sleep(PAUSE / 5);
            stream.shutdown(Shutdown::Write).unwrap();
            let is_in_time = start.elapsed() < PAUSE / 2;
            let answer = io::read_to_string(stream).unwrap();
            assert!(!is_in_time || answer.starts_with("HTTP/1.1 408") && value(node) == off);
            is_in_time
        });
    }
}

#[test]
fn a_batch_whose_client_leaves_while_it_is_stored_makes_all_its_changes() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let line = |key| format!("{{\"key\":\"{key}\",\"payload\":\"x\"}}\n");
    let body = String::from_iter((0..10_000).map(line));
    let count = || node.api.get("/v1/topics")["topics"][0]["keys"].as_u64().unwrap_or(0);
    let stream = send(&node, ("POST /v1/topics/t/keys", &body), KEYED);
    wait_until("the node has begun to store", || count() > 0);
    drop(stream);
    wait_until("all keys are stored", || count() == 10_000);
}
