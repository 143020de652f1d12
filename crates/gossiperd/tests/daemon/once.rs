//! Batches, and requests that are repeated.

pub(crate) mod abandoned;

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};
use std::thread;

use crate::support::{Api, Cluster, GOSSIPERD, Process, start, stdout, wait_until};

#[test]
fn a_repeated_request_gets_the_same_answer_at_any_node() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let key = "Idempotency-Key: k\r\n";
    for route in ["messages", "batch"] {
        let request = format!("POST /v1/topics/t/{route}?reach=2&timeout=100s");
        let first = nodes[0].api.expect_with(201, &request, key, "1\n2");
        nodes[0].kill();
        nodes[0].start();
        for node in &nodes {
            assert_eq!(node.api.expect_with(201, &request, key, "1\n2"), first);
            node.api.expect_with(422, &request, key, "1\n2\n3");
        }
    }
    assert_eq!(nodes[1].api.payloads("t"), ["1\n2", "1", "2"]);
    assert_eq!(nodes[1].api.get("/v1/topics")["topics"][0]["name"], "t");
}

#[test]
fn both_copies_of_a_retry_show_their_request_in_pages_and_plain_streams() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let (publish, key) = ("POST /v1/topics/t/messages", "Idempotency-Key: k\r\n");
    nodes[1].kill();
    nodes[0].api.expect_with(201, publish, key, "order");
    let urls = format!("{},{}", nodes[0].api.url(), nodes[1].api.url());
    let (_subscriber, mut lines) = start(&["subscribe", "t", "--from-start", "--url", &urls]);
    assert_eq!(lines.next().unwrap(), "order");
    let page = nodes[0].api.get("/v1/topics/t/messages");
    nodes[0].kill();
    nodes[1].start();
    nodes[1].api.expect_with(201, publish, key, "order");
    let mut events = nodes[1].api.events("t", page["next"].as_str()).unwrap();
    let (first, second) =
        (&page["messages"][0], events.find(|it| it.data["id"].is_string()).unwrap().data);
    nodes[1].api.publish("t", "next");
    assert_eq!(lines.next().unwrap(), "next", "the command drops the second copy");
    assert_ne!(first["id"], second["id"]);
    assert!(
        first["request"].is_string() && first["request"] == second["request"],
        "{first} {second}"
    );
}

#[test]
fn lines_have_idempotency_keys_only_on_request() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let publish = ["publish", "t", "--url", &node.api.url(), "--idempotency-key", "k"];
    stdout(&publish[..4], "a\nb\nc");
    let events = node.api.events_from("/v1/events?topic=t&from=start", "").unwrap();
    assert!(events.take(3).all(|event| event.data["request"].is_null()));
    let first = stdout(&publish, "1\n2");
    assert_eq!(stdout(&publish, "1\n2\n3\n4")[..2], first);
    assert_eq!(node.api.payloads("t"), ["a", "b", "c", "1", "2", "3", "4"]);
}

#[test]
fn a_batch_is_checked_as_a_whole() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    for body in ["\n".repeat(10_001), format!("fine\n{}", "x".repeat((1 << 20) + 1))] {
        node.api.expect(413, "POST /v1/topics/t/batch", &body);
    }
    node.api.expect(202, "POST /v1/topics/t/batch?reach=2&timeout=10ms", "a\r\n\nb\n");
    assert_eq!(node.api.payloads("t"), ["a", "", "b"]);
}

#[test]
fn lines_arrive_once_and_in_order_although_the_node_crashes() {
    const LINES: usize = 20_000;
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    let mut command = Command::new(GOSSIPERD);
    command.args(["publish", "t", "--idempotency-key", "k", "--url", &node.api.url()]);
    let mut process =
        Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
    let mut input = process.0.stdin.take().unwrap();
    let mut ids = BufReader::new(process.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    // A whole line doesn't wait for the rest of the next one.
    for part in ["0\n1", "\n2"] {
        input.write_all(part.as_bytes()).unwrap();
        ids.next().unwrap();
    }
    let rest = String::from_iter((3..LINES).map(|number| format!("\n{number}")));
    thread::spawn(move || input.write_all(rest.as_bytes()).unwrap());
    let count = thread::spawn(move || ids.count());
    node.api.events("t", None).unwrap().nth(2_100);
    node.kill();
    node.start();
    assert_eq!(count.join().unwrap(), LINES - 2);
    assert!(process.0.wait().unwrap().success());
    let events = node.api.events("t", None).unwrap().take(LINES);
    assert!(events.map(|event| event.payload().parse::<usize>().unwrap()).eq(0..LINES));
    assert_eq!(node.api.get("/v1/topics")["topics"][0]["messages"], LINES);
}

#[test]
fn idempotency_keys_outlive_their_messages_also_at_a_node_that_joins() {
    let (cluster, limit) = (Cluster::new(), ["--retain-count", "10"]);
    let mut first = cluster.node("a", &limit);
    // These fill more than a segment.
    let lines = format!("{}\n", "x".repeat(2_000)).repeat(5_000);
    let publish = |api: &Api, key| {
        let header = format!("Idempotency-Key: {key}\r\n");
        api.expect_with(201, "POST /v1/topics/t/batch", &header, &lines)
    };
    let ids = ["k", "l"].map(|key| publish(&first.api, key));
    wait_until("the limit holds", || first.api.metric("gossiper_retained_bytes") < 30_000.0);
    first.kill();
    first.start();
    let joined = cluster.node("b", &[&limit[..], &["--join", &first.address]].concat());
    wait_until("it has the keys", || joined.api.metric("gossiper_idempotency_keys") == 10_002.0);
    for api in [&first.api, &joined.api] {
        assert_eq!(["k", "l"].map(|key| publish(api, key)), ids);
        assert_eq!(api.metric("gossiper_idempotency_keys"), 10_002.0);
    }
}
