//! A node that has never had the cluster's data doesn't say that a key has no value.

use std::io::Read as _;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Output;

use super::{FLAG, host, silent_seed, wait_until_current};
use crate::support::{Cluster, GOSSIPERD, Node, PATIENCE, run, wait_until};

const REASON: &str = "has never had";

fn back_up(cluster: &Cluster, node: &Node, name: &str) -> Output {
    run(&["backup", "--data", node.data.to_str().unwrap(), &cluster.path(name)], "")
}

fn assert_no_backup(cluster: &Cluster, node: &Node) {
    let output = back_up(cluster, node, "refused");
    assert!(!output.status.success() && !Path::new(&cluster.path("refused")).exists());
    assert!(String::from_utf8_lossy(&output.stderr).contains(REASON), "{output:?}");
}

#[test]
fn a_backup_fails_until_the_node_has_had_the_data() {
    let cluster = Cluster::new();
    let mut a = cluster.node("a", &[]);
    assert!(back_up(&cluster, &a, "without-seeds").status.success());
    a.api.expect(200, &format!("PUT {FLAG}"), "off");
    a.stop();

    let mut b = cluster.node("b", &["--join", host(&a)]);
    b.api.expect(200, "PUT /v1/topics/flags/keys/mine", "on");
    assert_no_backup(&cluster, &b);
    b.stop();
    assert_no_backup(&cluster, &b);

    a.start();
    b.start();
    wait_until_current([&b]);
    wait_until("b has stored that it is current", || {
        back_up(&cluster, &b, "of-b").status.success()
    });
}

#[test]
fn a_node_that_has_given_up_its_seed_can_be_backed_up() {
    let (cluster, (_socket, silent)) = (Cluster::new(), silent_seed());
    let mut node = cluster.node("a", &["--join", &silent]);
    node.api.expect(200, &format!("PUT {FLAG}"), "off");
    assert_no_backup(&cluster, &node);
    node.stop();

    let node = cluster.node("a", &[]);
    wait_until("the node has stored that it expects no other node", || {
        back_up(&cluster, &node, "alone").status.success()
    });
}

#[test]
fn a_node_without_seeds_and_one_that_has_been_current_know_that_a_key_is_absent() {
    let (cluster, (_socket, silent)) = (Cluster::new(), silent_seed());
    let assert_serves = |node: &Node| {
        node.api.wait_until_ready();
        node.api.expect(404, &format!("GET {FLAG}"), "");
        assert_eq!(node.api.get("/v1/topics/flags/keys")["keys"], serde_json::json!([]));
    };
    let mut a = cluster.node("a", &[]);
    assert_serves(&a);
    let mut b = cluster.node("b", &["--join", host(&a), "--join", &silent]);
    wait_until_current([&b]);
    a.stop();
    b.stop();
    b.start();
    assert_serves(&b);
    assert!(back_up(&cluster, &b, "of-b").status.success());
}

#[test]
#[ignore = "waits for 30 seconds; .ci/slow runs it"]
fn slow_an_empty_node_refuses_what_depends_on_absent_keys_until_its_seed_answers() {
    let cluster = Cluster::new();
    let mut a = cluster.node("a", &[]);
    a.api.expect(200, &format!("PUT {FLAG}"), "off");
    a.stop();
    let systemd = UnixDatagram::bind(cluster.path("notify")).unwrap();
    systemd.set_read_timeout(Some(PATIENCE)).unwrap();
    let socket = format!("NOTIFY_SOCKET={}", cluster.path("notify"));
    let flags = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--join", host(&a)];
    let mut b = cluster.node_with(&["env", &socket, GOSSIPERD], "b", &flags);
    wait_until("systemd is notified", || {
        let mut text = [0; 256];
        let length = systemd.recv(&mut text).unwrap();
        text[..length].starts_with(b"READY=1")
    });

    let (mine, batch) = ("/v1/topics/flags/keys/mine", "POST /v1/topics/flags/keys");
    for _ in 0..2 {
        b.api.expect(200, &format!("PUT {mine}"), "on");
        b.api.expect_with(200, &format!("PUT {mine}"), "If-Match: *\r\n", "again");
        assert_eq!(b.api.expect(200, &format!("GET {mine}"), ""), "again");
        b.api.expect(200, batch, r#"{"key":"old","removed":true}"#);
        b.api.publish("news", "tea");
        assert_eq!(b.api.connected(), ["b"]);
        assert_eq!(b.api.metric(r#"gossiper_status{status="isolated"}"#), 1.0);
        for (request, headers, body) in [
            (&*format!("GET {FLAG}"), "", ""),
            (&format!("PUT {FLAG}"), "If-None-Match: *\r\n", "on"),
            (&format!("DELETE {FLAG}"), "If-Match: *\r\n", ""),
            (batch, "", r#"{"key":"kill","payload":"on","if_absent":true}"#),
            ("GET /v1/topics", "", ""),
            ("GET /v1/topics/flags/keys", "", ""),
            ("GET /v1/topics/flags/history/kill", "", ""),
            ("GET /v1/topics/flags/rollout", "", ""),
            ("GET /v1/topics/flags/revisions", "", ""),
            ("DELETE /v1/topics/flags/keys?prefix=k", "", ""),
            ("DELETE /v1/topics/flags", "", ""),
            ("GET /v1/readers", "", ""),
            ("GET /v1/topics/news/events?reader=billing", "", ""),
        ] {
            let error = b.api.expect_with(503, request, headers, body)["error"].to_string();
            assert!(error.contains(REASON), "{request}: {error}");
        }
        wait_until("/readyz names the cause", || {
            b.api.expect(503, "GET /readyz", "").to_string().contains(REASON)
        });
        let get = run(&["get", "flags", "kill", "--timeout", "2s", "--url", &b.api.url()], "");
        assert_eq!(get.status.code(), Some(3), "{get:?}");
        assert_no_backup(&cluster, &b);
        b.stop();
        b.start();
        b.api.wait_until_started();
    }

    // Up to its first heartbeat, a watch sends neither a value nor `live`.
    let watch = "GET /v1/topics/flags/events?from=latest&heartbeat=1s";
    let mut stream = b.api.send(watch, "", b"").unwrap().1.bytes().map(Result::unwrap);
    let mut read_until = |end: &str| {
        let mut text = String::new();
        while !text.ends_with(end) {
            text.push(stream.next().unwrap().into());
        }
        text
    };
    assert!(!read_until(":\n\n").contains("data:"));
    a.start();
    assert!(read_until("event: live").contains(r#""payload":"off""#));
    b.api.wait_until_ready();
    assert_eq!(b.api.expect(200, &format!("GET {FLAG}"), ""), "off");
    b.api.expect(404, "GET /v1/topics/flags/keys/typo", "");
}
