//! Zones: the flag, what shows them, waiting for them, and the way of messages between them.

use std::process::Command;

use serde_json::{Value, json};

use crate::support::{Api, Cluster, GOSSIPERD, Node, error_of, start, stdout, wait_until};

/// Starts nodes named `a`, `b`, and so on, in these zones. An empty one stands for none.
pub(crate) fn nodes_in(cluster: &Cluster, zones: &[&str]) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for (name, &zone) in ('a'..).zip(zones) {
        let mut arguments = if zone.is_empty() { Vec::new() } else { vec!["--zone", zone] };
        if let Some(first) = nodes.first() {
            arguments.extend(["--join", &first.address]);
        }
        nodes.push(cluster.node(&name.to_string(), &arguments));
    }
    for node in &nodes {
        node.api.wait_for_members(zones.len());
    }
    nodes
}

/// The zone of each member in an answer, in the order of their names.
pub(crate) fn zones_in(answer: &Value) -> Vec<&str> {
    let mut members = Vec::from_iter(answer["members"].as_array().unwrap());
    members.sort_by_key(|member| member["name"].as_str());
    members.iter().map(|member| member["zone"].as_str().unwrap_or_default()).collect()
}

/// Publishes until pushes alone bring a message to all nodes that are up, and it crosses between zones
/// only so often. On a busy machine, a single message can take any way.
pub(crate) fn wait_for_crossings(api: &Api, crossings: usize) {
    wait_until("a message enters each zone once", || {
        let path = format!("/v1/messages/{}/way", api.publish("probe", ""));
        let mut members = Vec::new();
        wait_until("the message has spread", || {
            members = api.get(&path)["members"].as_array().unwrap().clone();
            members.iter().all(|it| it["state"] == "arrived" || it["state"] == "down")
        });
        let zone_of = |name| &members.iter().find(|it| it["name"] == name).unwrap()["zone"];
        let received = Vec::from_iter(members.iter().filter(|it| it["from"].is_string()));
        let crossed = received.iter().filter(|it| *zone_of(it["from"].clone()) != it["zone"]);
        crossed.count() == crossings
            && received.iter().all(|it| it["via"] == "tree" || it["via"] == "direct")
    });
}

#[test]
fn members_metrics_and_traces_show_zones() {
    let cluster = Cluster::new();
    let mut nodes = nodes_in(&cluster, &["eu", "us", ""]);
    let api = nodes[0].api.clone();
    let id = api.publish("t", "x");
    for path in ["/v1/members", "/v1/cluster", &format!("/v1/messages/{id}/way")] {
        assert_eq!(zones_in(&api.get(path)), ["eu", "us", ""], "{path}");
    }
    let lines = stdout(&["members", "--url", &api.url()], "");
    assert_eq!(
        Vec::from_iter(lines.iter().map(|it| it.split(" zone ").nth(1)?.split(' ').next())),
        [Some("eu"), Some("us"), None]
    );
    assert_eq!(api.metric(r#"gossiper_zone_info{zone="eu"}"#), 1.0);

    nodes[1].kill();
    nodes[2].kill();
    nodes[0].start();
    assert_eq!(zones_in(&api.get("/v1/members")), ["eu", "us", ""], "the list is on disk");
    assert_eq!(api.metric(r#"gossiper_zone_members{zone="us"}"#), 1.0);
    assert_eq!(api.metric(r#"gossiper_zone_members_connected{zone="us"}"#), 0.0);

    for (node, zone) in [(1, None), (2, Some("asia"))] {
        nodes[node].set_flag("--zone", zone);
        nodes[node].start();
    }
    for node in &nodes {
        wait_until("all know the new zones", || {
            zones_in(&node.api.get("/v1/members")) == ["eu", "", "asia"]
        });
    }
}

#[test]
fn a_write_waits_for_zones_and_nodes_without_one_do_not_count() {
    let cluster = Cluster::new();
    let mut nodes = nodes_in(&cluster, &["eu", "eu", "", "us"]);
    let (api, url) = (nodes[2].api.clone(), nodes[2].api.url());
    let writes = [
        (201, "POST /v1/topics/t/messages"),
        (201, "POST /v1/topics/t/batch"),
        (200, "PUT /v1/topics/t/keys/k"),
        (200, "DELETE /v1/topics/t/keys/k"),
    ];
    for (status, write) in writes {
        let answer = api.expect(status, &format!("{write}?zones=2&timeout=100s"), "x");
        assert_eq!(answer["zones"], json!(["eu", "us"]), "{write}");
        let refusal = api.expect(400, &format!("{write}?zones=0"), "x");
        assert_eq!(refusal["error"], "zones: invalid value: integer `0`, expected 1 or more");
    }
    let both = api.expect(201, "POST /v1/topics/t/messages?zones=1&reach=4&timeout=100s", "");
    assert_eq!(both["lacking"], json!([]));
    stdout(&["set", "t", "k", "v", "--zones", "2", "--url", &url], "");

    nodes[3].kill();
    for (_, write) in writes {
        let answer = nodes[0].api.expect(202, &format!("{write}?zones=2&timeout=300ms"), "x");
        assert!(!answer["zones"].to_string().contains("us"), "{answer}");
    }
    let error = error_of(&["publish", "t", "x", "--zones", "2", "--url", &nodes[0].api.url()]);
    assert!(error.contains("stored, but not in 2 zones yet, only in eu"), "{error}");
}

#[test]
fn messages_enter_each_zone_once_also_after_its_border_has_died() {
    let cluster = Cluster::new();
    let mut nodes = nodes_in(&cluster, &["eu", "eu", "us", "us", "us"]);
    wait_for_crossings(&nodes[4].api, 1);
    for (border, publisher) in [(2, 1), (0, 4)] {
        nodes[border].kill();
        let write = "POST /v1/topics/t/messages?zones=2&timeout=100s";
        nodes[publisher].api.expect(201, write, &border.to_string());
        wait_for_crossings(&nodes[publisher].api, 1);
    }
    for node in [0, 2] {
        nodes[node].start();
    }
    for node in &nodes {
        wait_until("each node has both", || node.api.payloads("t").len() == 2);
    }
}

#[test]
fn a_wrong_name_is_refused_with_the_rule() {
    let cluster = Cluster::new();
    for zone in ["eu west", "eu,us", "eu\r", "\"eu\""] {
        let mut serve = Command::new(GOSSIPERD);
        serve.args(["serve", "--in-memory", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
        serve.args(["--secret-file", &cluster.path("cluster.key")]).env("GOSSIPERD_ZONE", zone);
        let output = serve.output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2));
        assert!(
            error.contains(&format!("{zone:?} can't be a zone's name: use 1 to 64")),
            "{error}"
        );
    }
}

#[test]
fn dev_puts_its_node_into_the_first_zone() {
    let address = crate::support::free_address();
    let (_dev, mut lines) = start(&["dev", "--nodes", "1", "--zone", "eu,us", "--http", &address]);
    lines.next().unwrap();
    assert_eq!(zones_in(&Api(address).get("/v1/members")), ["eu"]);
}
