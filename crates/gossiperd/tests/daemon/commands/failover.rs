//! Commands with several URLs, and `watch` while its nodes fail.

use std::collections::VecDeque;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use gossiperd_client::Target;
use gossiperd_client::pages::each_key;
use gossiperd_client::remote::Remote;
use rustix::process::Signal;

use super::scripts::{signal, stderr};
use crate::support::{Cluster, GOSSIPERD, Node, Process, error_of, run, start, stdout, wait_until};

fn urls<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> String {
    Vec::from_iter(nodes.into_iter().map(|node| node.api.url())).join(",")
}

fn words<'a>(command: &'a str, url: &'a str) -> Vec<&'a str> {
    command.split(' ').chain(["--url", url]).collect()
}

#[test]
fn commands_pass_a_dead_node_and_never_write_to_a_frozen_one() {
    let (cluster, other) = (Cluster::new(), Cluster::new());
    let (frozen, healthy) = (other.node_in_memory("z", &[]), cluster.node("a", &[]));
    // This socket refuses connections. A free port could go to the node of another test.
    let dead = tokio::net::TcpSocket::new_v4().unwrap();
    dead.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{} {}", dead.local_addr().unwrap(), urls([&frozen, &healthy]));
    signal(&frozen, Signal::STOP);
    for write in ["set t k v", "set t gone v", "remove t gone", "publish t m", "remove-topic u"] {
        stdout(&words(write, &url), "");
    }
    assert_eq!(stdout(&words("get t k", &url), ""), ["v"]);
    assert_eq!(stdout(&words("keys t", &url), ""), ["k=v"]);
    assert_eq!(run(&words("get t gone", &url), "").status.code(), Some(1));
    assert_eq!(stdout(&words("subscribe t --history", &url), "").last().unwrap(), "m");
    assert!(error_of(&words("leave", &url)).contains("only one --url"));

    signal(&frozen, Signal::CONT);
    assert_eq!(frozen.api.get("/v1/topics")["topics"], serde_json::json!([]));
    drop((frozen, healthy));
    let output = run(&words("get t k", &url), "");
    assert_eq!(output.status.code(), Some(3));
    assert_eq!(stderr(&output).matches("can't reach").count(), 3, "{output:?}");
}

#[test]
fn a_subscriber_resumes_at_another_node_without_gaps_or_repeats() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let url = urls(&nodes);
    let (_process, mut lines) = start(&words("subscribe t --from-start", &url));
    nodes[0].api.expect(201, "POST /v1/topics/t/batch?reach=2&timeout=100s", "1\n2");
    assert!(lines.by_ref().take(2).eq(["1", "2"]));
    nodes[0].kill();
    assert_eq!(stdout(&words("publish t", &url), "3\n4\n").len(), 2);
    assert!(lines.take(2).eq(["3", "4"]));
}

#[test]
fn watch_leaves_a_frozen_node_and_can_leave_out_renewals() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(3, &[]);
    let set = |node: &Node, key: &str, value: &str| {
        node.api.expect(200, &format!("PUT /v1/topics/t/keys/{key}?reach=2&timeout=100s"), value);
    };
    set(&nodes[0], "a/kill", "on");
    set(&nodes[0], "b/other", "left out");
    let url = urls(&nodes);
    let (_process, lines) = start(&words("watch t --prefix a/ --changes --status", &url));
    let mut lines = lines.filter(|line| !matches!(&**line, "current" | "stale"));
    assert!(lines.by_ref().take(2).eq(["t a/kill=on", "live"]));
    set(&nodes[0], "a/kill", "on");
    signal(&nodes[0], Signal::STOP);
    set(&nodes[1], "a/kill", "off");
    assert_eq!(lines.next().unwrap(), "t a/kill=off");
}

#[test]
fn watch_waits_for_its_node_and_keeps_its_keys_when_that_restarts_empty() {
    let cluster = Cluster::new();
    let peer = cluster.node("a", &[]);
    peer.api.expect(200, "PUT /v1/topics/t/keys/kill", "on");
    let mut node = cluster.node_in_memory("b", &["--join", &peer.address]);
    node.kill();
    let url = node.api.url();
    let (_process, mut lines) = start(&words("watch t --wait", &url));
    node.start();
    assert_eq!(lines.next().unwrap(), "t kill=on");

    signal(&peer, Signal::STOP);
    node.kill();
    node.start();
    signal(&peer, Signal::CONT);
    wait_until("the node has the value", || {
        node.api.call("GET /v1/topics/t/keys/kill", "").unwrap().0 == 200
    });
    peer.api.expect(200, "PUT /v1/topics/t/keys/last", "end");
    let between = Vec::from_iter(lines.take_while(|line| line != "t last=end"));
    assert!(between.iter().all(|line| line == "t kill=on"), "{between:?}");
}

#[test]
fn watch_keeps_its_keys_when_two_nodes_restart_empty_and_only_find_each_other() {
    let cluster = Cluster::new();
    let mut first = cluster.node_in_memory("a", &[]);
    let mut second = cluster.node_in_memory("b", &["--join", &first.address]);
    let third = cluster.node("c", &["--join", &first.address]);
    second.api.wait_for_members(3);
    second.api.expect(200, "PUT /v1/topics/t/keys/kill?reach=3&timeout=100s", "on");
    let url = second.api.url();
    let (_process, mut lines) = start(&words("watch t --status", &url));
    assert!(lines.any(|line| line == "current"));

    signal(&third, Signal::STOP);
    second.kill();
    first.kill();
    first.start();
    second.start();
    let mut seen = Vec::from_iter(lines.by_ref().take_while(|line| line != "live"));
    second.api.expect(200, "PUT /v1/topics/t/keys/last", "end");
    seen.extend(lines.take_while(|line| line != "t last=end"));
    seen.retain(|line| line.starts_with("t "));
    seen.dedup();
    assert_eq!(seen, ["t kill=on"]);
}

#[test]
fn reads_warn_at_an_isolated_node_and_prefer_a_current_one() {
    let (cluster, other) = (Cluster::new(), Cluster::new());
    let (mut nodes, current) = (cluster.nodes(2, &[]), other.node("z", &[]));
    nodes[0].api.expect(200, "PUT /v1/topics/t/keys/k", "old");
    current.api.expect(200, "PUT /v1/topics/t/keys/k", "new");
    let (isolated, both) = (nodes[0].api.url(), urls([&nodes[0], &current]));
    let (_process, lines) = start(&words("watch t --changes", &both));
    nodes[1].kill();
    wait_until("get warns", || stderr(&run(&words("get t k", &isolated), "")).contains("isolated"));
    for (command, code) in [("get t k", 0), ("get t missing", 1), ("keys t", 0), ("export t", 0)] {
        let output = run(&words(command, &isolated), "");
        assert_eq!(output.status.code(), Some(code));
        assert!(stderr(&output).contains("is isolated, with 1 of 2 members up"), "{output:?}");
    }
    for command in ["set u k v", "remove u k", "remove-topic u"] {
        let output = run(&words(command, &isolated), "");
        assert!(output.status.success() && stderr(&output).contains("is isolated"), "{output:?}");
    }
    // `upload` reads several lists.
    std::fs::create_dir(cluster.path("folder")).unwrap();
    cluster.write("folder/k", "1");
    let upload = format!("upload u {} --wait-applied=1ms", cluster.path("folder"));
    let notes = error_of(&words(&upload, &isolated));
    assert_eq!(notes.matches("warning: this may be stale").count(), 1, "{notes}");
    let output = run(&words("get t k", &both), "");
    assert_eq!((&output.stdout[..], stderr(&output)), (&b"new"[..], ""));
    assert!(lines.into_iter().any(|line| line == "t k=new"));
}

#[test]
fn a_reader_whose_node_dies_passes_an_isolated_node() {
    let clusters = [(); 3].map(|()| Cluster::new());
    let mut first = clusters[0].node("z", &[]);
    let (mut split, healthy) = (clusters[1].nodes(2, &[]), clusters[2].nodes(2, &[]));
    split[1].stop();
    let isolated = split[0].api.url();
    wait_until("get warns", || error_of(&words("get t k", &isolated)).contains("isolated"));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    // On a busy machine, a search can be too slow for the read that has started it.
    wait_until("the read after the crash gets a current answer", || {
        first.api.wait_until_ready();
        let (urls, timeout) =
            (vec![urls([&first, &split[0], &healthy[0]])], Duration::from_secs(60));
        let target = Target { urls, token_file: None, ca_file: None, timeout };
        let remote = Remote::for_reads(&target).unwrap();
        let read = || {
            runtime.block_on(each_key(&remote, "t", "", |_| Ok(()))).unwrap();
            remote.chosen()
        };
        let before = read();
        first.kill();
        let after = read();
        first.start();
        (before, after) == (0, 2)
    });
}

#[test]
fn a_busy_publisher_leaves_an_isolated_node_and_sends_no_line_twice() {
    let (cluster, other) = (Cluster::new(), Cluster::new());
    let (mut nodes, healthy) = (cluster.nodes(2, &[]), other.nodes(2, &[]));
    let mut command = Command::new(GOSSIPERD);
    command.args(words("publish t", &urls([&nodes[0], &healthy[0]])));
    let mut process =
        Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
    let mut ids = BufReader::new(process.0.stdout.take().unwrap()).lines();
    let mut count = 0;
    let mut publish = || {
        writeln!(process.0.stdin.as_ref().unwrap(), "line").unwrap();
        ids.next().unwrap().unwrap();
        count += 1;
    };
    let stored =
        |node: &Node| node.api.get("/v1/topics")["topics"][0]["messages"].as_u64().unwrap_or(0);
    publish();
    nodes[1].stop();
    wait_until("the publisher has moved", || {
        publish();
        stored(&healthy[0]) > 0
    });
    assert_eq!(stored(&nodes[0]) + stored(&healthy[0]), count);
}

#[test]
fn a_write_passes_a_node_that_knows_no_other_member() {
    let (cluster, other) = (Cluster::new(), Cluster::new());
    let (mut nodes, empty) = (cluster.nodes(3, &[]), other.node("z", &[]));
    let url = urls([&nodes[0], &empty, &nodes[1]]);
    nodes[0].stop();
    // On a busy machine, the last node can be too slow for a single write.
    wait_until("a member gets the write", || {
        stdout(&words("set t k v", &url), "");
        nodes[1].api.call("GET /v1/topics/t/keys/k", "").unwrap().0 == 200
    });
}

/// A load balancer that gives each new connection to the next of its present targets.
fn balancer(targets: Arc<Mutex<VecDeque<String>>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let pipe = |mut from: TcpStream, mut to: TcpStream| {
        thread::spawn(move || {
            _ = io::copy(&mut from, &mut to);
            _ = to.shutdown(Shutdown::Both);
        });
    };
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let mut targets = targets.lock().unwrap();
            targets.rotate_left(1);
            let Ok(server) = TcpStream::connect(targets.back().unwrap()) else { continue };
            pipe(client.try_clone().unwrap(), server.try_clone().unwrap());
            pipe(server, client);
        }
    });
    url
}

#[test]
fn behind_a_load_balancer_streams_leave_an_isolated_node_unless_it_is_the_only_one() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(3, &[]);
    let address = |node: &Node| node.api.url().replace("http://", "");
    let targets = Arc::new(Mutex::new(VecDeque::from([address(&nodes[2])])));
    let url = balancer(targets.clone());
    nodes[2].api.expect(200, "PUT /v1/topics/t/keys/k?reach=3&timeout=100s", "before");
    let (_subscriber, mut messages) = start(&words("subscribe t --from-start", &url));
    let (_watcher, mut changes) = start(&words("watch t --changes", &url));
    assert!(messages.next().unwrap().ends_with("before"));
    assert_eq!(changes.next().unwrap(), "t k=before");

    // With another secret, a node is as isolated as behind a firewall.
    assert!(run(&["secret", &cluster.path("other.key")], "").status.success());
    nodes[2].stop();
    nodes[2].set_flag("--secret-file", Some(&cluster.path("other.key")));
    nodes[2].start();
    nodes[0].api.expect(200, "PUT /v1/topics/t/keys/k?reach=2&timeout=100s", "after");
    nodes[2].api.publish("t", "alone");
    assert_eq!(messages.next().unwrap(), "alone");

    targets.lock().unwrap().push_back(address(&nodes[0]));
    assert!(messages.next().unwrap().ends_with("after"));
    assert!(changes.any(|line| line == "t k=after"));
}
