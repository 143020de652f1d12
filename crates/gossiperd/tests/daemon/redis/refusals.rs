//! A refused command gets one line in the log for each kind, with a bound.

use super::client::Client;
use super::node;
use crate::support::{Cluster, Node, TOKEN};

/// The commands whose refusals a node has logged. It logs before it replies.
fn refused(node: &Node) -> Vec<String> {
    let command = |line: &str| {
        let (command, _) = line.split_once("refusing ")?.1.split_once(" from the Redis client")?;
        Some(command.to_owned())
    };
    node.logged().lines().filter_map(command).collect()
}

#[test]
fn each_kind_of_refusal_is_logged_once_and_without_its_arguments() {
    let cluster = Cluster::new();
    cluster.write("tokens", &format!("token {TOKEN}\nadmin >\ntoken reader\nread news\n"));
    let node = node(&cluster, &["--token-file", &cluster.path("tokens")]);
    let (mut stranger, mut reader) = (Client::of(&node), Client::of(&node));
    reader.expect("AUTH reader", "+OK");
    let mut expected = Vec::new();
    for (is_stranger, line, command) in [
        (true, "PUBLISH news private", Some("PUBLISH")),
        (true, "private", None),
        (true, "HELLO 3 AUTH private", Some("HELLO")),
        (true, "AUTH private", Some("AUTH")),
        (false, "PUBLISH news private", Some("PUBLISH")),
        (false, "SUBSCRIBE", Some("SUBSCRIBE")),
        (false, "EVAL private 0", Some("EVAL")),
        (false, "EVALSHA private 0", Some("EVALSHA")),
        (false, "SET key private", Some("SET")),
        (false, "CLIENT KILL private", Some("CLIENT KILL")),
        (false, "CLIENT LIST", Some("CLIENT LIST")),
        (false, "CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type internal-ip", None),
        (false, "CONFIG GET private", Some("CONFIG")),
        (false, "MULTI", Some("MULTI")),
        (false, "PING", None),
    ] {
        let client = if is_stranger { &mut stranger } else { &mut reader };
        for line in [line, &line.to_lowercase()] {
            assert!(client.call(line).starts_with('-'), "{line}");
        }
        expected.extend(command);
        assert_eq!(refused(&node), expected, "{line}");
    }
    let log = node.logged();
    assert!(log.contains("gossiper runs no scripts") && !log.contains("private"), "{log}");
}

#[test]
fn invented_commands_neither_flood_the_log_nor_hide_a_known_one() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    let mut client = Client::of(&node);
    for number in 0..200 {
        client.call(&format!("INVENTED{number}"));
        client.call(&format!("CLIENT INVENTED{number}"));
    }
    client.call("EVAL script 0");
    let refused = refused(&node);
    assert_eq!((refused.len(), &*refused[32]), (33, "EVAL"));
    assert_eq!(node.logged().matches("further unknown commands aren't logged").count(), 1);
}
