//! Readers only move forward, and only the topics that may have lost messages report it.

use std::thread;

use serde_json::json;

use crate::support::{Api, Cluster, Node, payloads, wait_until};

const BATCH: &str = "POST /v1/topics/orders/batch?reach=2&timeout=100s";
const REMOVE: &str = "DELETE /v1/readers/billing";

fn page(api: &Api, limit: usize) -> serde_json::Value {
    api.get(&format!("/v1/topics/orders/messages?reader=billing&limit={limit}"))
}

fn unread(api: &Api) -> usize {
    payloads(&page(api, 1_000)).len()
}

fn acknowledge(api: &Api, count: usize) {
    let body = json!({ "position": page(api, count)["next"] }).to_string();
    api.expect(204, "POST /v1/readers/billing", &body);
}

fn is_truncated(api: &Api, topic: &str) -> bool {
    api.get(&format!("/v1/topics/{topic}/messages"))["truncated"] == true
}

fn wait_until_caught_up(nodes: &[Node]) {
    for node in nodes {
        wait_until("the node has caught up with all others", || {
            let with = &node.api.get("/v1/caught-up?timeout=100s")["with"];
            with.as_array().unwrap().len() == nodes.len() - 1
        });
    }
}

/// Both nodes know a reader with 100 unread messages. Each then acts while the other is down.
fn apart(first: impl FnOnce(&Api), second: impl FnOnce(&Api)) -> [usize; 2] {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    nodes[0].api.expect(201, BATCH, &"x\n".repeat(100));
    assert_eq!(unread(&nodes[0].api), 100);
    wait_until_caught_up(&nodes);
    nodes[1].stop();
    first(&nodes[0].api);
    nodes[0].stop();
    nodes[1].start();
    second(&nodes[1].api);
    nodes[0].start();
    wait_until_caught_up(&nodes);
    [0, 1].map(|at| unread(&nodes[at].api))
}

#[test]
fn a_late_acknowledgement_at_another_node_takes_no_reader_back() {
    assert_eq!(apart(|a| acknowledge(a, 90), |b| acknowledge(b, 10)), [10, 10]);
}

#[test]
fn a_removal_resets_a_reader_although_another_node_acknowledges_later() {
    let recreate = |a: &Api| {
        acknowledge(a, 50);
        a.expect(204, REMOVE, "");
        acknowledge(a, 5);
    };
    assert_eq!(apart(recreate, |b| acknowledge(b, 90)), [95, 95]);
}

#[test]
fn an_acknowledgement_that_moves_nothing_publishes_nothing() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.expect(201, "POST /v1/topics/orders/batch", "1\n2\n3");
    let body = json!({ "position": page(&node.api, 1)["next"] }).to_string();
    acknowledge(&node.api, 2);
    let stored = || node.api.metric("gossiper_internal_bytes");
    let before = stored();
    node.api.expect(204, "POST /v1/readers/billing", &body);
    assert_eq!((stored(), unread(&node.api)), (before, 1));
}

#[test]
fn a_reader_moves_on_from_the_replacement_of_a_dead_machine() {
    let (cluster, flags) = (Cluster::new(), ["--retain-total", "100000"]);
    let mut nodes = cluster.nodes(2, &flags);
    // The limit may remove the first messages at once, and then no node counts toward their `reach`.
    let batch = format!("{}\n", "x".repeat(100)).repeat(1_000);
    nodes[0].api.expect(201, "POST /v1/topics/orders/batch", &batch);
    wait_until_caught_up(&nodes);
    wait_until("the limit removes messages", || is_truncated(&nodes[0].api, "orders"));
    nodes[1].stop();
    nodes[1] = cluster.node("new", &[&flags[..], &["--join", &nodes[0].address]].concat());
    wait_until_caught_up(&nodes);
    acknowledge(&nodes[1].api, 1_000);
    wait_until_caught_up(&nodes);
    assert_eq!([0, 1].map(|at| unread(&nodes[at].api)), [0, 0]);
    assert!(!is_truncated(&nodes[1].api, "other"));
}

#[test]
fn only_the_topic_that_has_lost_messages_reports_it_at_a_returning_node_and_at_its_successor() {
    let (cluster, flags) = (Cluster::new(), ["--retain-topic", "beats:count=2"]);
    let mut nodes = cluster.nodes(2, &flags);
    nodes[0].api.expect(201, BATCH, "first");
    nodes[1].stop();
    nodes[0].api.expect(201, "POST /v1/topics/beats/batch", &"alive\n".repeat(30));
    nodes[0].api.publish("orders", "second");
    wait_until("heartbeats expire", || is_truncated(&nodes[0].api, "beats"));
    let reports = |api: &Api| ["beats", "orders", "unused"].map(|topic| is_truncated(api, topic));
    nodes[1].start();
    wait_until_caught_up(&nodes);
    assert_eq!(reports(&nodes[1].api), [true, false, false]);

    // The second node has never had these messages, and passes on the topics that it has learned.
    nodes[0].kill();
    nodes[1].stop();
    nodes[1].start();
    wait_until("it still knows", || reports(&nodes[1].api) == [true, false, false]);
    nodes[0] = cluster.node("new", &[&flags[..], &["--join", &nodes[1].address]].concat());
    wait_until("the new node has the orders", || nodes[0].api.payloads("orders").len() == 2);
    assert_eq!(reports(&nodes[0].api), [true, false, false]);
}

#[test]
fn expired_acknowledgements_truncate_no_topic_at_a_new_node() {
    let (cluster, flags) =
        (Cluster::new(), ["--retain-count", "1", "--retain-topic", "orders:forever"]);
    let first = cluster.node("a", &flags);
    first.api.expect(201, "POST /v1/topics/orders/batch", "1\n2\n3\n4\n5");
    acknowledge(&first.api, 1);
    acknowledge(&first.api, 1);
    acknowledge(&first.api, 1);
    let stored = first.api.metric("gossiper_internal_bytes");
    first.api.publish("clock", "1");
    first.api.publish("clock", "2");
    wait_until("a tick has passed", || is_truncated(&first.api, "clock"));
    assert!(first.api.metric("gossiper_internal_bytes") <= stored);
    let new = cluster.node("new", &[&flags[..], &["--join", &first.address]].concat());
    wait_until("it has the last message", || new.api.payloads("clock") == ["2"]);
    let page = page(&new.api, 10);
    assert_eq!(
        (payloads(&page), &page["truncated"]),
        (vec!["4".into(), "5".into()], &json!(false))
    );
}

#[test]
fn a_reader_that_opens_at_a_new_node_waits_for_its_acknowledgements() {
    let cluster = Cluster::new();
    let mut a = cluster.node("a", &[]);
    a.api.expect(201, "POST /v1/topics/orders/batch", &"old\n".repeat(20));
    acknowledge(&a.api, 20);
    a.api.expect(201, "POST /v1/topics/orders/messages", "new");
    a.stop();
    let b = cluster.node("b", &["--join", &a.address]);
    thread::scope(|scope| {
        let first = scope.spawn(|| {
            let mut events =
                b.api.events_from("/v1/events?topic=orders&reader=billing", "").unwrap();
            events.find(|event| event.kind.is_empty()).unwrap().payload().to_owned()
        });
        a.start();
        assert_eq!(first.join().unwrap(), "new");
    });
}
