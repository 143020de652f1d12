//! Nodes that leave at once, under load, or beside the latest release.

use std::{fs, thread};

use crate::support::{Cluster, Events, GOSSIPERD, Node, stdout, wait_until};
use crate::upgrade::{LATEST, daemon_of};

/// Publishes until the node refuses, and returns the acknowledged payloads.
fn publish_until_refused(node: &Node) -> Vec<String> {
    let is_acknowledged = |payload: &String| {
        let (status, body) = node.api.call("POST /v1/topics/orders/messages", payload).unwrap();
        assert!(status == 201 || status == 503 && body.contains("is leaving"), "{status}: {body}");
        status == 201
    };
    (0..).map(|number| format!("{}-{number}", node.name)).take_while(is_acknowledged).collect()
}

fn leave(node: &Node) {
    stdout(&["leave", "--url", &node.api.url()], "");
}

#[test]
fn two_nodes_that_leave_at_once_wait_for_the_one_that_stays() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(3, &[]);
    let (stayer, leavers) = nodes.split_last_mut().unwrap();
    stayer.stop();
    leavers[0].api.expect(201, "POST /v1/topics/orders/messages?reach=2&timeout=100s", "first");
    let mut acknowledged = thread::scope(|scope| {
        for node in &*leavers {
            scope.spawn(|| leave(node));
        }
        let acknowledged = Vec::from_iter(leavers.iter().flat_map(publish_until_refused));
        let readiness =
            Vec::from_iter(leavers.iter().map(|it| it.api.call("GET /readyz", "").unwrap()));
        stayer.start();
        for (status, body) in readiness {
            assert!(status == 503 && body.contains("is leaving"), "{status}: {body}");
        }
        acknowledged
    });
    acknowledged.push("first".into());
    let mut kept = stayer.api.payloads("orders");
    kept.sort();
    acknowledged.sort();
    assert_eq!(kept, acknowledged);
}

#[test]
fn a_node_stays_beside_one_without_a_disk_and_accepts_writes_again() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let volatile = cluster.node_in_memory("b", &["--join", &node.address]);
    node.api.expect(201, "POST /v1/topics/orders/messages?reach=2&timeout=100s", "first");
    node.api.expect(409, "POST /v1/leave", "");
    node.api.publish("orders", "second");
    node.api.wait_until_ready();
    leave(&volatile);
}

#[test]
fn the_last_member_has_caught_up_although_the_node_that_it_joined_has_left() {
    let cluster = Cluster::new();
    let leaver = cluster.node("a", &[]);
    let mut node = cluster.node("b", &["--join", &leaver.address]);
    node.api.wait_for_members(2);
    node.api.wait_until_ready();
    leave(&leaver);
    let is_current = |node: &Node| {
        node.api.wait_until_ready();
        let (_, stream) = node.api.send("GET /v1/events?topic=t&status=true", "", b"").unwrap();
        let status = Events::of(stream).next().unwrap().data;
        status["status"] == "caught_up" && status["members"] == 1
    };
    wait_until("the last member has caught up", || is_current(&node));
    node.stop();
    node.start();
    wait_until("it has caught up after its restart", || is_current(&node));
}

#[test]
fn a_node_counts_former_members_until_it_loses_its_data() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    let leaver = cluster.node("b", &["--join", &node.address]);
    node.api.wait_for_members(2);
    let counts = |node: &Node| {
        node.api.wait_until_ready();
        let (_, stream) = node.api.send("GET /v1/events?topic=t&status=true", "", b"").unwrap();
        let status = Events::of(stream).next().unwrap().data;
        (status["members"].as_u64().unwrap(), status["former_members"].as_u64())
    };
    leave(&leaver);
    wait_until("the member has left", || counts(&node) == (1, Some(1)));
    node.stop();
    node.start();
    assert_eq!(counts(&node), (1, Some(1)));
    node.stop();
    fs::remove_dir_all(&node.data).unwrap();
    node.start();
    assert_eq!(counts(&node), (1, None));
}

#[test]
fn a_node_that_has_left_gets_the_history_back_in_an_empty_folder() {
    let cluster = Cluster::new();
    let other = cluster.node("a", &[]);
    let mut node = cluster.node("b", &["--join", &other.address]);
    node.api.wait_for_members(2);
    node.api.publish("orders", "first");
    leave(&node);
    node.stop();
    fs::remove_dir_all(&node.data).unwrap();
    node.start();
    wait_until("the history is back", || node.api.payloads("orders") == ["first"]);
    node.api.expect(201, "POST /v1/topics/orders/messages?reach=2&timeout=100s", "second");
}

#[test]
#[ignore = "needs the latest release; .ci/run builds it"]
fn a_cluster_of_the_released_version_upgrades_leaves_and_rolls_back() {
    let (cluster, released) = (Cluster::new(), daemon_of(LATEST));
    let mut nodes = cluster.nodes_of(&released, 3, &["--retain-topic", "full:count=50"]);
    let mut published = Vec::new();
    let mut publish = |node: &Node| {
        published.push(published.len().to_string());
        node.api.publish("orders", published.last().unwrap());
        node.api.expect(201, "POST /v1/topics/full/batch", &"x\n".repeat(40));
    };
    let restart = |node: &mut Node, program| {
        node.stop();
        node.run(program);
    };
    nodes.iter().for_each(&mut publish);
    // First a new node leaves among old ones, and then an old one beside a new one.
    for (upgraded, leaver) in [(2, 2), (0, 1)] {
        restart(&mut nodes[upgraded], GOSSIPERD);
        nodes[leaver].api.wait_for_members(leaver + 1);
        publish(&nodes[leaver]);
        leave(&nodes[leaver]);
    }
    restart(&mut nodes[0], &released);
    publish(&nodes[0]);
    wait_until("the last node has all", || {
        nodes[0].api.payloads("orders").len() == published.len()
    });
}
