//! Responses and streams say how current their node is.

use std::sync::mpsc;
use std::thread;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::commands::scripts::signal;
use crate::support::{Cluster, Node, wait_until};

/// The status line and the `Gossiper-*` headers about the node.
fn head(node: &Node, path: &str) -> String {
    let lines = node.api.raw(&format!("GET {path} HTTP/1.0\r\n\r\n"));
    let lines = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
    let header = |name: &str| {
        let name = format!("gossiper-{name}: ");
        lines.iter().find_map(|line| line.strip_prefix(&name)).unwrap_or("-")
    };
    assert!(header("features").starts_with("status"), "{lines:?}");
    let code = &lines[0][9..12];
    format!("{code} {} {}/{}", header("status"), header("members-up"), header("members"))
}

/// The kinds and the data of a stream's events. A heartbeat has the kind `:`.
fn events(node: &Node, query: &str) -> impl Iterator<Item = (String, Value)> + use<> {
    let mut kind = None;
    let lines = node.api.raw(&format!("GET /v1/events?{query} HTTP/1.0\r\n\r\n"));
    lines.filter_map(move |line| {
        if let Some(name) = line.strip_prefix("event: ") {
            kind = Some(name.to_owned());
        }
        if line == ":" {
            return Some((line, Value::Null));
        }
        let data = line.strip_prefix("data: ")?.parse().unwrap();
        Some((kind.take().unwrap_or("message".into()), data))
    })
}

#[test]
fn responses_and_streams_follow_the_status() {
    let cluster = Cluster::new();
    let a = cluster.node("a", &[]);
    assert_eq!(head(&a, "/v1/topics/t/keys/k"), "404 caught_up 1/1");
    assert_eq!(head(&a, "/v1/nothing"), "404 caught_up 1/1");
    let mut stream = events(&a, "topic=t&from=latest&status=true");
    let mut quiet = events(&a, "topic=t&from=latest");
    let status = |word, up, all| {
        ("status".to_owned(), json!({ "status": word, "members_up": up, "members": all }))
    };
    assert_eq!(stream.next().unwrap(), status("caught_up", 1, 1));
    let mut b = cluster.node("b", &["--join", &a.address]);
    assert!(stream.any(|event| event == status("caught_up", 2, 2)));
    b.kill();
    let mut isolated = status("isolated", 1, 2);
    isolated.1["has_been_current"] = true.into();
    assert!(stream.any(|event| event == isolated));
    assert_eq!(head(&a, "/v1/topics/t/keys"), "200 isolated 1/2");
    assert_eq!(head(&a, "/v1/topics/t/events"), "200 isolated 1/2");

    a.api.expect(200, "PUT /v1/topics/t/keys/k", "v");
    let kinds = quiet.by_ref().map(|(kind, _)| kind).filter(|kind| kind != ":");
    assert!(kinds.take(2).eq(["live", "message"]));
}

#[test]
fn caught_up_comes_after_the_values_that_it_vouches_for() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    nodes[1].api.expect(404, "GET /v1/topics/t/keys/0", "");
    nodes[1].stop();
    for key in 0..50 {
        nodes[0].api.expect(200, &format!("PUT /v1/topics/t/keys/{key}"), &"x".repeat(20_000));
    }
    signal(&nodes[0], Signal::STOP);
    nodes[1].start();
    let mut stream = events(&nodes[1], "topic=t&from=latest&status=true");
    assert_ne!(stream.next().unwrap().1["status"], "caught_up");
    signal(&nodes[0], Signal::CONT);
    let before = stream.take_while(|(_, data)| data["status"] != "caught_up");
    assert_eq!(before.filter(|(kind, _)| kind == "message").count(), 50);
}

#[test]
fn a_pointer_that_overtakes_its_target_is_marked() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    nodes[1].api.expect(404, "GET /v1/topics/t/keys/target", "");
    nodes[1].stop();
    // Otherwise, the changes wait on the link, and arrive in their order.
    wait_until("it is down", || {
        nodes[0].api.get("/v1/members")["members"][1]["connected"] == false
    });
    for (key, value) in [("target", "1"), ("pointer", "target"), ("target", "2")] {
        nodes[0].api.expect(200, &format!("PUT /v1/topics/t/keys/{key}"), value);
    }
    signal(&nodes[0], Signal::STOP);
    nodes[1].start();
    let mut stream = events(&nodes[1], "topic=t&from=latest");
    assert!(stream.any(|(kind, _)| kind == "live"));
    signal(&nodes[0], Signal::CONT);
    let changes = stream.filter(|(kind, _)| kind == "message").take(2);
    let changes = changes.map(|(_, data)| json!([data["payload"], data["together"]]));
    assert_eq!(Value::from_iter(changes), json!([["target", true], ["2", null]]));
}

#[test]
fn a_new_node_holds_back_reads_of_keys_until_it_has_the_values() {
    let cluster = Cluster::new();
    let a = cluster.node("a", &[]);
    a.api.expect(200, "PUT /v1/topics/t/keys/k", "on");
    signal(&a, Signal::STOP);
    let b = cluster.node("b", &["--join", &a.address]);
    wait_until("it has started", || head(&b, "/v1/members").starts_with("200"));
    assert_eq!(head(&b, "/v1/members"), "200 catching_up 1/1");
    let (sender, answers) = mpsc::channel();
    for path in ["/v1/topics/t/keys/k", "/v1/topics/t/keys", "/v1/topics"] {
        let (api, sender) = (b.api.clone(), sender.clone());
        thread::spawn(move || sender.send(api.call(&format!("GET {path}"), "").unwrap()));
    }
    let mut stream = events(&b, "topic=t&from=latest&status=true&heartbeat=1s");
    assert_eq!(stream.next().unwrap().1["status"], "catching_up");
    assert_eq!(stream.next().unwrap().0, ":");
    b.api.expect(200, "PUT /v1/topics/other/keys/k", "writes don't wait");
    assert!(answers.try_recv().is_err());

    signal(&a, Signal::CONT);
    for (status, body) in answers.iter().take(3) {
        let has_it = body == "on" || body.contains(r#""on""#) || body.contains(r#""name":"t""#);
        assert!(status == 200 && has_it, "{status} {body}");
    }
    let kinds = stream.map(|(kind, _)| kind).filter(|kind| kind != ":" && kind != "status");
    assert!(kinds.take(2).eq(["message", "live"]));
}

#[test]
fn heartbeats_have_a_range() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    for route in ["/v1/events?topic=t&", "/v1/topics/t/events?", "/v1/members/events?"] {
        for (period, status) in
            [("1s", 200), ("15s", 200), ("999ms", 400), ("16s", 400), ("1", 400)]
        {
            let request = format!("GET {route}heartbeat={period}");
            assert_eq!(node.api.send(&request, "", b"").unwrap().0, status, "{request}");
        }
    }
    node.api.expect(400, "GET /v1/events?topic=t&status=1", "");
}

#[test]
fn changes_have_versions_and_removals_say_why() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let write = |request: &str| node.api.expect(200, request, "")["id"].clone();
    write("PUT /v1/topics/t/keys/a/held?lifetime=1h");
    write("PUT /v1/topics/t/keys/b/other");
    let listed = &node.api.get("/v1/topics/t/keys")["keys"];
    assert!(listed[1]["version"].is_u64() && listed[1].get("expires_in_ms").is_none(), "{listed}");
    let stream = events(&node, "topic=t&from=latest&prefix=a/");
    let mut stream = stream.filter(|(kind, _)| kind != ":");
    let held = stream.next().unwrap().1;
    assert_eq!(held["version"], listed[0]["version"]);
    for value in [&held, &listed[0]] {
        assert!((3_000_000..=3_600_000).contains(&value["expires_in_ms"].as_u64().unwrap()));
    }
    assert_eq!(stream.next().unwrap().0, "live");

    write("DELETE /v1/topics/t/keys/b/other");
    let tombstone = write("DELETE /v1/topics/t/keys/a/held");
    let removed = stream.next().unwrap().1;
    assert_eq!((&removed["reason"], &removed["id"]), (&"removed".into(), &tombstone));
    assert!(removed["version"].as_u64() > held["version"].as_u64());
    let brief = write("PUT /v1/topics/t/keys/a/brief?lifetime=200ms");
    let expired = stream.find(|(kind, _)| kind == "removed").unwrap().1;
    assert_eq!((&expired["reason"], &expired["id"]), (&"expired".into(), &brief));
    node.api.expect(400, "GET /v1/topics/t/events?from=start&prefix=a/", "");
}
