//! Nodes that stop, crash, or lose their data.

use std::fs;
use std::fs::File;
use std::io::Write as _;
use std::io::{BufRead as _, BufReader};
use std::net::TcpStream;

use crate::support::{Cluster, GOSSIPERD, Node, wait_until};

#[test]
fn a_killed_node_keeps_what_it_has_acknowledged_and_gets_the_rest() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(3, &[]);
    let mut expected = Vec::new();
    for round in 0..6 {
        // Each node is killed twice, the first one too, which the others joined.
        let (killed, other) = (round % 3, (round + 1) % 3);
        for (node, payload) in [(killed, format!("{round} before")), (other, format!("{round} on"))]
        {
            nodes[node].api.publish("t", &payload);
            expected.push(payload);
        }
        nodes[killed].kill();
        nodes[other].api.publish("t", &format!("{round} away"));
        expected.push(format!("{round} away"));
        nodes[killed].start();
    }
    expected.sort();
    for node in &nodes {
        wait_until("it has all messages", || node.api.payloads("t").len() >= expected.len());
        let mut payloads = node.api.payloads("t");
        payloads.sort();
        assert_eq!(payloads, expected, "{}", node.name);
    }
}

#[test]
fn a_node_that_stops_ends_its_streams_and_loses_nothing() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    let mut events = node.api.events("t", None).unwrap();
    node.api.publish("t", "1");
    assert_eq!(events.next().unwrap().payload(), "1");
    node.stop();
    assert!(events.next().is_none());
    node.start();
    assert_eq!(node.api.payloads("t"), ["1"]);
}

#[test]
fn a_client_that_stalls_does_not_keep_a_node_from_stopping() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    let mut client = TcpStream::connect(&node.api.0).unwrap();
    let request =
        "POST /v1/topics/t/messages HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\n1";
    client.write_all(request.as_bytes()).unwrap();
    // The node handles requests in the order of their connections.
    node.api.publish("t", "2");
    node.stop();
}

#[test]
fn a_stream_skips_messages_that_are_lost() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    node.api.publish("t", "1");
    node.stop();
    node.start();
    fs::write(node.data.join("log/0000000001.log"), "").unwrap();
    node.api.publish("t", "2");
    let mut events = node.api.events("t", None).unwrap();
    assert_eq!(events.next().unwrap().kind, "truncated");
    assert_eq!(events.next().unwrap().payload(), "2");
}

#[test]
fn a_node_that_lost_its_data_gets_everything_again() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(3, &[]);
    for number in 0..30 {
        nodes[number % 3].api.publish("t", &number.to_string());
    }
    wait_until("all nodes have all", || {
        nodes.iter().all(|node| node.api.payloads("t").len() == 30)
    });
    // It was the first one, so it has no `--join`.
    nodes[0].kill();
    fs::remove_dir_all(&nodes[0].data).unwrap();
    nodes[0].start();
    let api = nodes[0].api.clone();
    wait_until("it has all messages again", || api.payloads("t").len() == 30);
    api.publish("t", "new");
    for node in &nodes {
        wait_until("the new message arrives", || node.api.payloads("t").len() == 31);
        node.api.wait_for_members(3);
        let members = node.api.get("/v1/members");
        assert_eq!(members["members"].as_array().unwrap().len(), 3, "{members}");
    }
}

#[test]
fn a_cluster_survives_a_power_failure() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(3, &[]);
    let ids: Vec<_> = nodes.iter().map(|node| node.api.publish("t", &node.name)).collect();
    nodes.iter_mut().for_each(Node::kill);
    // The node that the others joined at first is the last one to be back.
    nodes.iter_mut().rev().for_each(Node::start);
    for node in &nodes {
        for id in &ids {
            let request = format!("GET /v1/messages/{id}");
            wait_until("all nodes have the message", || {
                node.api.call(&request, "").unwrap().1.contains(r#""lacking":[]"#)
            });
        }
        let mut payloads = node.api.payloads("t");
        payloads.sort();
        assert_eq!(payloads, ["a", "b", "c"]);
    }
}

#[test]
fn a_node_goes_on_if_nothing_reads_its_log() {
    let cluster = Cluster::new();
    let unread = ["bash", "-c", r#"exec "$0" "$@" 2> >(true)"#, GOSSIPERD];
    let free = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let node = cluster.node_with(&unread, "a", &free);
    let other = cluster.node("b", &["--join", &node.address]);
    // It logs the connection.
    other.api.wait_for_members(2);
    node.api.publish("t", "1");
    wait_until("the other node has it", || other.api.payloads("t") == ["1"]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs GNU dd")]
fn a_node_goes_on_if_the_reader_of_its_log_is_stuck() {
    let cluster = Cluster::new();
    let pipe = cluster.path("pipe");
    // `dd` fills the pipe, and then fails.
    let script = r#"mkfifo "$0" && exec 2<>"$0"
        dd if=/dev/zero of="$0" oflag=nonblock 2>/dev/null; exec "$@""#;
    let free = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let a = cluster.node_with(&["sh", "-c", script, &pipe, GOSSIPERD], "a", &free);
    let mut b = cluster.node("b", &["--join", &a.address]);
    a.api.publish("t", "1");
    wait_until("b has the message", || b.api.payloads("t") == ["1"]);

    let mut log = BufReader::new(File::open(pipe).unwrap());
    log.fill_buf().unwrap();
    b.stop();
    b.start();
    assert!(log.lines().next().unwrap().unwrap().contains("lines were dropped"));
}

#[test]
fn a_stop_answers_a_wait_for_other_nodes_with_503_and_ends_in_time() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let api = nodes[0].api.clone();
    std::thread::scope(|scope| {
        for (request, body) in [
            ("POST /v1/topics/t/messages", "tea"),
            ("POST /v1/topics/t/batch", "coffee"),
            ("PUT /v1/topics/t/keys/a", "on"),
            ("POST /v1/topics/t/keys", r#"{"key":"b","payload":"on"}"#),
        ] {
            let api = &api;
            scope.spawn(move || {
                let answer = api.expect(503, &format!("{request}?reach=3&timeout=1h"), body);
                assert!(answer.to_string().contains("has stored the write"), "{answer}");
            });
        }
        wait_until("the writes are stored", || nodes[1].api.payloads("t").len() == 4);
        nodes[0].stop();
    });
}

#[test]
fn a_stop_answers_no_replicated_write_with_202() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let api = nodes[0].api.clone();
    std::thread::scope(|scope| {
        for writer in 0..8 {
            let (api, request) =
                (&api, format!("PUT /v1/topics/t/keys/{writer}?reach=2&timeout=1h"));
            scope.spawn(move || {
                // After the stop, the connection fails.
                while let Ok((status, body)) = api.call(&request, "on") {
                    assert!(matches!(status, 200 | 503), "{status}: {body}");
                }
            });
        }
        wait_until("the writers are busy", || nodes[1].api.payloads("t").len() > 50);
        nodes[0].stop();
    });
}
