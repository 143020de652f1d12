//! The examples cope with input that the tasks don't mention.

use std::io::Write as _;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::{TASKS, gossiper, python, root};

/// Gives an example `init` and these messages of a client. Returns the bodies of its replies to them.
fn replies(python: &str, example: &str, bodies: &[Value]) -> Vec<Value> {
    let mut child = Command::new(python)
        .arg("-S")
        .arg(root().join(format!("examples/{example}.py")))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let init = json!({"type": "init", "msg_id": 0, "node_id": "n1", "node_ids": ["n1"]});
    for body in [&init].into_iter().chain(bodies) {
        let message = json!({"src": "c1", "dest": "n1", "body": body});
        writeln!(child.stdin.as_mut().unwrap(), "{message}").unwrap();
    }
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{example}");
    let body = |line| serde_json::from_str::<Value>(line).unwrap()["body"].take();
    String::from_utf8(output.stdout).unwrap().lines().skip(1).map(body).collect()
}

#[test]
fn values_can_be_lists_and_objects_and_a_request_without_an_id_gets_no_reply() {
    let Some(python) = python() else { return };
    let values = [json!([1, 2]), json!({"a": [3]}), json!("1"), json!(1), json!(true)];
    let broadcast = |value| json!({"type": "broadcast", "message": value});
    let mut bodies: Vec<Value> = values.iter().chain(&values).map(broadcast).collect();
    bodies.push(json!({"type": "read", "msg_id": 1}));
    for example in TASKS.into_iter().chain(["starter", "everyone", "push_pull"]) {
        let replies = replies(&python, example, &bodies);
        assert_eq!(replies.len(), 1, "{example}: {replies:?}");
        assert_eq!(replies[0]["messages"], json!(values), "{example}");
    }
}

#[test]
fn a_sync_stores_each_value_once() {
    let Some(python) = python() else { return };
    let bodies = [
        json!({"type": "gossip_sync", "messages": [[1], {"a": 2}, [1]]}),
        json!({"type": "read", "msg_id": 1}),
    ];
    for example in ["rounds", "push_pull", "hybrid"] {
        let read = &replies(&python, example, &bodies)[0];
        assert_eq!(read["messages"], json!([[1], {"a": 2}]), "{example}");
    }
}

#[test]
fn the_failure_example_bypasses_a_node_in_a_topology_with_cycles() {
    let Some(python) = python() else { return };
    let args = ["play", "--nodes", "4", "--topology", "total", &python, "examples/failure.py"];
    let script = "kill n2\nn1 broadcast 1\nwait 1\nsleep 1s\nn1 check_acks\n";
    let (code, text) = gossiper(&args, script);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("n1: check_acks_ok") && !text.contains("direct_sent=0"), "{text}");
}

/// Plays a script to an example in virtual time, and returns the output.
fn play(example: &[&str], script: &str) -> String {
    let (code, text) = gossiper(&[&["play", "--virtual"], example].concat(), script);
    assert_eq!(code, Some(0), "{text}");
    text
}

#[test]
fn the_orphans_in_the_failure_example_do_not_bypass_their_dead_parent_again() {
    let Some(_) = python() else { return };
    let script = "kill n2\nn1 broadcast 7\nsleep 3s\nn1 failure_stats\nn4 failure_stats\n";
    let text = play(&["--topology", "tree2", "examples/failure.py"], script);
    for counts in
        ["n1: failure_stats_ok direct_deliveries=2", "n4: failure_stats_ok direct_deliveries=0"]
    {
        assert!(text.contains(&format!("{counts} total_failures=1")), "{text}");
    }
}

#[test]
fn the_fanout_example_pushes_to_as_many_peers_as_its_argument_says_and_counts_them() {
    let Some(_) = python() else { return };
    let script = "n1 broadcast 7\nn1 broadcast 7\nwait 7\nn1 gossip_stats\nn2 gossip_stats\n";
    let text = play(&["examples/fanout.py", "4"], script);
    for counts in [
        "n1: gossip_stats_ok broadcasts_received=2 gossip_messages_sent=4 messages_per_op=2.0",
        "n2: gossip_stats_ok broadcasts_received=0 gossip_messages_sent=3 messages_per_op=0",
    ] {
        assert!(text.contains(&format!("{counts} unique_messages=1")), "{text}");
    }
}

#[test]
fn the_node_that_tells_everyone_retries_until_each_peer_has_answered() {
    let Some(_) = python() else { return };
    let script = "loss 100%\nn1 broadcast 7\nsleep 2s\nheal\nwait 7\nsleep 1s\ntrace\nsleep 2s\n";
    let text = play(&["examples/everyone.py"], script);
    let (_, afterwards) = text.split_once("every running node has 7").expect(&text);
    assert!(!afterwards.contains("tell"), "{text}");
}

#[test]
fn the_pulling_example_fetches_a_value_and_passes_the_rounds_task() {
    let Some(_) = python() else { return };
    let script = "n1 broadcast 7\nn2 broadcast 8\nn2 gossip_round\nwait 7\n";
    let text = play(&["--nodes", "2", "examples/push_pull.py", "600"], script);
    assert!(text.contains("7 reached n2 in a \"gossip_missing\" message"), "{text}");
    let (code, text) =
        gossiper(&["check", "examples/push_pull.py", "--task", "rounds", "--strict"], "");
    assert_eq!(code, Some(0), "{text}");
}
