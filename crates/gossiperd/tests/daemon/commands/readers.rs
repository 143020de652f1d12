//! `subscribe --reader` acknowledges what its consumer has got, and nothing else.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::support::{
    Cluster, GOSSIPERD, Node, Process, error_of, payloads, start, stdout, wait_until,
};

fn subscribe(node: &Node, flags: &[&str]) -> Vec<String> {
    stdout(&[&["subscribe", "t", "--reader", "r", "--url", &node.api.url()], flags].concat(), "")
}

fn spawn(node: &Node, stdout: impl Into<Stdio>) -> Process {
    let mut command = Command::new(GOSSIPERD);
    let command = command.args(["subscribe", "t", "--reader", "r", "--url", &node.api.url()]);
    Process(command.stdout(stdout).spawn().unwrap())
}

fn unacknowledged(node: &Node) -> Vec<String> {
    payloads(&node.api.get("/v1/topics/t/messages?reader=r"))
}

#[test]
fn each_run_resumes_after_the_last_at_any_node() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    nodes[0].api.expect(201, "POST /v1/topics/t/batch?reach=2&timeout=100s", "1\n2\n3\n4");
    assert_eq!(subscribe(&nodes[0], &["--count", "1"]), ["1"]);
    assert_eq!(subscribe(&nodes[0], &["--count", "2"]), ["2", "3"]);
    wait_until("the other node knows", || unacknowledged(&nodes[1]) == ["4"]);
    assert_eq!(subscribe(&nodes[1], &["--history"]), ["4"]);
    assert!(subscribe(&nodes[1], &["--history"]).is_empty());

    let error = error_of(&["subscribe", "u", "--reader", "r", "--url", &nodes[0].api.url()]);
    assert!(error.contains("the reader follows t"), "{error}");
}

#[test]
fn only_a_new_reader_skips_the_history() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.publish("t", "old");
    assert!(subscribe(&node, &["--from-now", "--history"]).is_empty());
    node.api.publish("t", "new");
    assert_eq!(subscribe(&node, &["--from-now", "--history"]), ["new"]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux tells a writer what is left in a pipe")]
fn messages_that_are_still_in_the_pipe_come_again() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.expect(201, "POST /v1/topics/t/batch", "1\n2\n3\n4");
    let (mut consumer, pipe) = io::pipe().unwrap();
    let mut process = spawn(&node, pipe);
    // This takes two messages, and a part of the third.
    consumer.read_exact(&mut [0; 5]).unwrap();
    wait_until("two are acknowledged", || unacknowledged(&node) == ["3", "4"]);
    drop(consumer);
    assert_eq!(process.0.wait().unwrap().code(), Some(1));
    assert_eq!(unacknowledged(&node), ["3", "4"]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
fn a_message_that_cannot_be_written_is_not_acknowledged() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.publish("t", "1");
    assert_eq!(spawn(&node, File::create("/dev/full").unwrap()).0.wait().unwrap().code(), Some(1));
    assert_eq!(unacknowledged(&node), ["1"]);
}

#[test]
fn a_signal_acknowledges_what_is_written() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.publish("t", "1");
    let mut process = spawn(&node, File::create(cluster.path("out")).unwrap());
    wait_until("it is written", || fs::read(cluster.path("out")).unwrap() == b"1\n");
    kill_process(Pid::from_child(&process.0), Signal::TERM).unwrap();
    assert_eq!(process.0.wait().unwrap().code(), Some(143));
    wait_until("it is acknowledged", || unacknowledged(&node).is_empty());
}

#[test]
fn a_restart_of_the_node_repeats_nothing() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    let (_process, mut lines) =
        start(&["subscribe", "t", "--reader", "r", "--url", &node.api.url()]);
    for payload in ["1", "2", "3"] {
        node.api.publish("t", payload);
        assert_eq!(lines.next().unwrap(), payload);
        node.kill();
        node.start();
    }
}
