//! `subscribe --reader` acknowledges what its consumer has got, and nothing else.

use std::fs::{self, File};
use std::io::{self, PipeReader, Read as _};
use std::process::{Command, Stdio};

use rustix::io::ioctl_fionread;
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

/// Takes all that the pipe has, as a buffered stdin does.
fn read_once(pipe: &mut PipeReader) -> String {
    let mut buffer = [0; 8192];
    let length = pipe.read(&mut buffer).unwrap();
    str::from_utf8(&buffer[..length]).unwrap().into()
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
fn a_message_is_acknowledged_once_the_next_has_been_read() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.expect(201, "POST /v1/topics/t/batch", "1\n2\n3\n4");
    let (mut consumer, pipe) = io::pipe().unwrap();
    let mut process = spawn(&node, pipe);
    for message in ["1\n", "2\n", "3\n"] {
        assert_eq!(read_once(&mut consumer), message);
    }
    wait_until("two are acknowledged", || unacknowledged(&node) == ["3", "4"]);
    // The consumer crashes on the third message.
    drop(consumer);
    assert_eq!(process.0.wait().unwrap().code(), Some(1));
    assert_eq!(unacknowledged(&node), ["3", "4"]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux tells a writer what is left in a pipe")]
fn each_run_begins_with_the_message_on_which_its_consumer_has_crashed() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.expect(201, "POST /v1/topics/t/batch", "1\n2\n3\n4");
    for read in [["1\n", "2\n"], ["2\n", "3\n"]] {
        let (mut consumer, pipe) = io::pipe().unwrap();
        let mut process = spawn(&node, pipe);
        assert_eq!(read.map(|_| read_once(&mut consumer)), read);
        drop(consumer);
        assert_eq!(process.0.wait().unwrap().code(), Some(1));
    }
    // A message can be larger than the pipe.
    let large = "x".repeat(1 << 20);
    node.api.publish("t", &large);
    assert!(subscribe(&node, &["--history"]) == ["3", "4", &large]);
    assert!(unacknowledged(&node).is_empty());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux tells a writer what is left in a pipe")]
fn the_last_message_is_acknowledged_once_it_has_been_read() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (mut consumer, pipe) = io::pipe().unwrap();
    let mut process = spawn(&node, pipe);
    node.api.publish("t", "1");
    assert_eq!(read_once(&mut consumer), "1\n");
    wait_until("it is acknowledged", || unacknowledged(&node).is_empty());

    // A signal ends the wait for a consumer that doesn't read on.
    node.api.expect(201, "POST /v1/topics/t/batch", "2\n3\n4\n5");
    assert_eq!([read_once(&mut consumer), read_once(&mut consumer)], ["2\n", "3\n"]);
    wait_until("the next is in the pipe", || ioctl_fionread(&consumer).unwrap() > 0);
    kill_process(Pid::from_child(&process.0), Signal::TERM).unwrap();
    assert_eq!(process.0.wait().unwrap().code(), Some(143));
    wait_until("one more is acknowledged", || unacknowledged(&node) == ["3", "4", "5"]);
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
