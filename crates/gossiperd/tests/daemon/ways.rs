//! The way of a message, and the state of the cluster.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::{Api, Cluster, wait_until};

/// Waits until the members are in these states, and returns them.
fn members(api: &Api, path: &str, states: &[&str]) -> Vec<Value> {
    let mut members = Vec::new();
    wait_until(&format!("{path} says {states:?}"), || {
        members.clone_from(api.get(path).get("members").and_then(Value::as_array).unwrap());
        members.iter().map(|member| &member["state"]).eq(states)
    });
    members
}

/// Returns the path of the message's way.
fn publish(api: &Api, payload: &str) -> String {
    format!("/v1/messages/{}/way", api.publish("t", payload))
}

/// Gossip can overtake any single message, so this test tries until one takes the expected way.
#[test]
fn a_message_takes_the_tree_bypasses_a_dead_node_and_reaches_it_later() {
    let cluster = Cluster::new();
    let mut nodes = cluster.without_copies(3);
    let api = &nodes[2].api.clone();
    // A large message has a tree of its own.
    for size in [1, 2_000] {
        wait_until("a message takes the tree", || {
            let mut way = members(api, &publish(api, &"x".repeat(size)), &["arrived"; 3]);
            way.sort_by_key(|it| (it["hops"].as_u64(), it["after_us"].as_u64()));
            assert!(way.is_sorted_by_key(|it| it["after_us"].as_u64().unwrap()), "{way:?}");
            way.iter().map(|it| &it["via"]).eq(&["published", "tree", "tree"])
                && way[2]["from"] == way[1]["name"]
        });
    }
    wait_until("a message bypasses the root, which catches up", || {
        nodes[0].kill();
        nodes[1..].iter().for_each(|node| node.api.wait_for_members(2));
        let path = publish(api, "x");
        members(api, &path, &["down", "arrived", "arrived"]);
        wait_until("the root is behind", || {
            let all = members(api, "/v1/cluster", &["down", "up", "up"]);
            all[0]["behind"].as_u64() > Some(0) && all[2]["uplink"] == "b"
        });
        nodes[0].start();
        let way = members(api, &path, &["arrived"; 3]);
        way[0]["via"] == "catch_up" && way[1]["via"] == "direct"
    });
}

/// The tree can overtake any single copy, so this test tries, too.
#[test]
fn a_lone_message_reaches_a_member_as_a_direct_copy() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(3, &[]);
    let api = &nodes[2].api;
    wait_until("a copy arrives", || {
        // A faster series of messages would count as load.
        thread::sleep(Duration::from_millis(200));
        let at_b = &members(api, &publish(api, "x"), &["arrived"; 3])[1];
        if at_b["copy"] == true {
            assert_eq!((&at_b["via"], &at_b["from"]), (&"tree".into(), &"c".into()));
            assert_eq!(at_b["hops"], 1);
        }
        at_b["copy"] == true
    });
}

#[test]
fn a_node_remembers_ten_thousand_ways() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let [first, second] = ["1", "2"].map(|payload| publish(&node.api, payload));
    node.api.expect(201, "POST /v1/topics/t/batch", &"x\n".repeat(9_999));
    members(&node.api, &first, &["held"]);
    members(&node.api, &second, &["arrived"]);
    members(&node.api, &first.replace("/way", "000000/way"), &["missing"]);
    node.api.expect(400, "GET /v1/messages/x/way", "");
}

#[test]
fn clients_share_their_questions() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    let (api, way) = (&nodes[0].api, publish(&nodes[0].api, "x"));
    wait_until("a survey is older than its request", || {
        let asked = Instant::now();
        api.get("/v1/cluster")["age_ms"].as_u64() > Some(asked.elapsed().as_millis() as u64)
    });
    wait_until("answers agree to the microsecond", || {
        let first = members(api, &way, &["arrived"; 2]);
        (0..3).all(|_| members(api, &way, &["arrived"; 2]) == first)
    });
}
