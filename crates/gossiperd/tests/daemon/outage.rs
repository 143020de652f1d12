//! Subscribers at a node that can't store.

#![cfg(target_os = "linux")]

use std::io;

use rustix::process::{Pid, Resource, Rlimit, prlimit};

use crate::support::{Cluster, Node, wait_until};

const CAUSE: &str = ": the node can't store messages: ";

pub(crate) fn limit_files(node: &Node, current: Option<u64>) {
    let limit = Rlimit { current, maximum: None };
    prlimit(Pid::from_raw(node.pid() as i32), Resource::Fsize, limit).unwrap();
}

/// The blocks of a stream, which must end and say why.
fn blocks(node: &Node, query: &str, headers: &str) -> Vec<String> {
    let (status, body) = node.api.send(&format!("GET /v1/events?{query}"), headers, b"").unwrap();
    let text = io::read_to_string(body).unwrap();
    let mut blocks = Vec::from_iter(text.split_terminator("\n\n").map(str::to_owned));
    assert!(status == 200 && blocks.pop().unwrap().starts_with(CAUSE), "{text}");
    blocks
}

#[test]
fn streams_end_after_their_history_until_the_node_stores_again() {
    let cluster = Cluster::new();
    let (nodes, alone) = (cluster.nodes(2, &[]), Cluster::new());
    let (healthy, sick, alone) = (&nodes[0], &nodes[1], alone.node("z", &[]));
    healthy.api.expect(200, "PUT /v1/topics/flags/keys/k?reach=2&timeout=100s", "on");
    healthy.api.expect(201, "POST /v1/topics/t/batch?reach=2&timeout=100s", &"old\n".repeat(3_000));
    let open = sick.api.events_from("/v1/topics/t/events", "").unwrap();
    let mut undisturbed = alone.api.events("t", None).unwrap();
    limit_files(&alone, Some(1));
    alone.api.expect(503, "POST /v1/topics/other/messages", "refused");
    limit_files(sick, Some(1));
    healthy.api.publish("t", "meanwhile");
    let position = open.start.clone();
    assert_eq!(open.count(), 0);

    let history = blocks(sick, "topic=t&from=start", "");
    assert_eq!(history.iter().filter(|it| it.contains(r#""payload":"old""#)).count(), 3_000);
    assert!(history.iter().any(|it| it == "event: live\ndata: {}"));
    // Clients would take an event with an id for a recovery, and stop backing off.
    let resumed = blocks(sick, &format!("topic=t&from={position}"), "");
    assert!(resumed.iter().all(|it| !(it.contains("id: ") && it.contains("data: "))));
    let values = blocks(sick, "topic=flags&from=latest", "").concat();
    assert!(values.contains(r#""payload":"on""#) && !values.contains("event: live"), "{values}");
    let again = blocks(sick, "topic=flags&from=latest", &format!("Last-Event-ID: {position}\r\n"));
    assert!(again.is_empty(), "{again:?}");

    limit_files(sick, None);
    wait_until("a stream goes on", || {
        let mut events = sick.api.events("t", Some(&position)).unwrap();
        events.next().is_some_and(|event| event.payload() == "meanwhile")
    });
    // A node without other members misses nothing.
    limit_files(&alone, None);
    alone.api.wait_until_ready();
    alone.api.publish("t", "new");
    assert_eq!(undisturbed.next().unwrap().payload(), "new");
}

#[test]
fn a_key_does_not_end_because_the_node_has_missed_its_renewal() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    let (healthy, sick) = (&nodes[0], &nodes[1]);
    let mut events = sick.api.events_from("/v1/events?topic=workers&from=latest", "").unwrap();
    assert_eq!(events.next().unwrap().kind, "live");
    let start = std::time::Instant::now();
    healthy.api.expect(200, "PUT /v1/topics/workers/keys/w?lifetime=2s&reach=2&timeout=100s", "up");
    limit_files(sick, Some(1));
    sick.api.expect(503, "POST /v1/topics/other/messages", "refused");
    // On a slow machine, the key can end before the disk fails.
    let is_in_time = start.elapsed().as_secs() < 2;
    assert!(events.all(|event| event.kind != "removed") || !is_in_time);
}
