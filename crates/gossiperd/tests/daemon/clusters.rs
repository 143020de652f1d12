//! Which cluster a data folder belongs to, and when a node may leave its cluster.

mod leaving;

use std::fs;

use crate::support::{Cluster, Node, run, wait_until};

const KEY: &str = "/v1/topics/config/keys/database";

fn change_secret(cluster: &Cluster) {
    fs::remove_file(cluster.path("cluster.key")).unwrap();
    assert!(run(&["secret", &cluster.path("cluster.key")], "").status.success());
}

fn value(node: &Node) -> String {
    node.api.call(&format!("GET {KEY}"), "").unwrap().1
}

fn set(node: &Node, value: &str) {
    node.api.expect(200, &format!("PUT {KEY}"), value);
}

#[test]
fn members_refuse_the_folder_of_another_cluster_unless_a_flag_merges_them() {
    let (production, test) = (Cluster::new(), Cluster::new());
    let live = production.node("live", &[]);
    set(&live, "production");
    let mut moved = test.node("moved", &[]);
    set(&moved, "test");
    moved.stop();
    fs::copy(production.path("cluster.key"), test.path("cluster.key")).unwrap();

    let refusals = |node: &Node| node.logged().matches("belong to different clusters").count();
    // With the member's name, the node dials. Without, it is dialed back.
    for (attempt, join) in [(1, &*live.address), (2, live.address.split_once('@').unwrap().1)] {
        let moved = test.node("moved", &["--join", join]);
        wait_until("both have said why", || refusals(&live) > 0 && refusals(&moved) == attempt);
        assert_eq!(live.api.get("/v1/members")["members"].as_array().unwrap().len(), 1);
        assert_eq!([value(&live), value(&moved)], ["production", "test"]);
    }

    let mut moved = test.node("moved", &["--join", &live.address, "--merge-clusters"]);
    wait_until("its value has spread", || value(&live) == "test");
    moved.stop();
    test.node("moved", &["--join", &live.address]).api.wait_for_members(2);
}

#[test]
fn a_change_of_the_secret_locks_out_neither_absent_nor_new_nodes() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    nodes[0].api.expect(200, &format!("PUT {KEY}?reach=2&timeout=100s"), "before");
    nodes.iter_mut().for_each(|node| node.stop());
    change_secret(&cluster);
    // These two are the first with the new secret, and find each other first.
    let early = cluster.node("early", &[]);
    let earlier = cluster.node("earlier", &["--join", &early.address]);
    earlier.api.wait_for_members(2);
    let first = cluster.node("a", &["--join", &early.address]);
    wait_until("all three have the value", || value(&earlier) == "before");
    earlier.api.wait_for_members(3);

    // This one accepts a write before it joins.
    let mut late = cluster.node("late", &[]);
    set(&late, "after");
    late.stop();
    let late = cluster.node("late", &["--join", &first.address]);
    wait_until("its write has spread", || value(&earlier) == "after");
    let absent = cluster.node("b", &["--join", &late.address]);
    absent.api.wait_for_members(5);
}

#[test]
fn a_node_leaves_only_if_others_still_hold_its_messages() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let small = cluster.node("b", &["--retain-total", "10000", "--join", &node.address]);
    let lines = format!("{}\n", "x".repeat(100)).repeat(1_000);
    node.api.expect(201, "POST /v1/topics/orders/batch", &lines);
    // The other node may not have evicted any yet.
    let error = node.api.expect(409, "POST /v1/leave", "");
    assert_eq!(small.api.payloads("orders").len(), 88);
    assert!(
        error["error"].as_str().unwrap().contains("has 912 of this node's messages"),
        "{error}"
    );

    let large = cluster.node("c", &["--join", &node.address]);
    wait_until("it has all", || large.api.payloads("orders").len() == 1_000);
    node.api.expect(200, "POST /v1/leave", "");
}

#[test]
fn a_node_may_leave_although_a_full_topic_begins_with_other_messages_elsewhere() {
    let cluster = Cluster::new();
    let limit = ["--retain-count", "150"];
    let [mut a, b] = ["a", "b"].map(|name| cluster.node(name, &limit));
    for node in [&a, &b] {
        node.api.expect(201, "POST /v1/topics/t/batch", &"x\n".repeat(100));
    }
    a.stop();
    let a = cluster.node("a", &[&limit[..], &["--join", &b.address]].concat());
    wait_until("both are full", || [&a, &b].iter().all(|it| it.api.payloads("t").len() == 150));
    a.api.expect(200, "POST /v1/leave", "");
}

#[test]
fn a_node_stays_if_its_peer_keeps_less_of_a_full_topic() {
    let cluster = Cluster::new();
    let a = cluster.node("a", &["--retain-topic", "orders:count=1000"]);
    let b = cluster.node("b", &["--retain-topic", "orders:count=88", "--join", &a.address]);
    a.api.expect(
        201,
        "POST /v1/topics/logs/batch",
        &format!("{}\n", "x".repeat(9_999)).repeat(500),
    );
    a.api.expect(201, "POST /v1/topics/orders/batch", &"x\n".repeat(1_001));
    let counts = || [&a, &b].map(|node| node.api.payloads("orders").len());
    wait_until("both are full", || counts() == [1_000, 88]);
    a.api.expect(409, "POST /v1/leave", "");
}
