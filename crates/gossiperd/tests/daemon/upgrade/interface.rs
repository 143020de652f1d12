//! The flags, output, and metrics of the latest release are still there.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use super::{LATEST, daemon_of};
use crate::commands::manual::{commands, flags};
use crate::support::{Cluster, GOSSIPERD, Process};

#[test]
#[ignore = "needs the latest release; .ci/run builds it"]
fn flags_and_metrics_of_the_released_version_are_still_there() {
    let metrics = |program: &str| -> BTreeSet<String> {
        let cluster = Cluster::new();
        let nodes = cluster.nodes_of(program, 2, &[]);
        nodes[0].api.publish("t", "x");
        nodes[0].api.call("GET /v1/topics/t/messages?reader=r", "").unwrap();
        let (_, text) = nodes[0].api.call("GET /metrics", "").unwrap();
        let types = text.lines().filter(|line| line.starts_with("# TYPE"));
        types.map(str::to_owned).collect()
    };
    let (released, new_metrics) = (daemon_of(LATEST), metrics(GOSSIPERD));
    for command in commands(&released) {
        let (old, new) = (flags(&released, &command), flags(GOSSIPERD, &command));
        assert!(old.contains("--help") && old.is_subset(&new), "{command}: {old:?}, {new:?}");
    }
    let old = metrics(&released);
    assert!(old.len() > 10 && old.is_subset(&new_metrics), "{old:?}, {new_metrics:?}");
}

#[test]
#[ignore = "needs the latest release; .ci/run builds it"]
fn pipes_get_what_the_released_commands_gave_them() {
    let (cluster, released) = (Cluster::new(), daemon_of(LATEST));
    let node = cluster.node("a", &[]);
    let payloads: [&[u8]; 5] = [
        b"a=b",
        b"two\nlines\r\n",
        b"\"\\n\"",
        b"\xff\xc3\xa4",
        "\x1b[2J\u{9b}\u{202e}".as_bytes(),
    ];
    for (number, payload) in payloads.into_iter().enumerate() {
        node.api.call(&format!("PUT /v1/topics/a%20b/keys/k%3D%1B{number}"), payload).unwrap();
        node.api.call("POST /v1/topics/a%20b/messages", payload).unwrap();
    }
    node.api.expect(200, "DELETE /v1/topics/a%20b/keys/k%3D%1B0", "");
    node.api.expect(200, "PUT /v1/topics/a%20b/keys/last", "end");
    let command = |program: &str, arguments: &[&str]| {
        let mut command = Command::new(program);
        command.args(arguments).args(["--url", &node.api.url()]).stderr(Stdio::null());
        command
    };

    for arguments in [
        &["keys", "a b"][..],
        &["keys", "a b", "--json"],
        &["topics"],
        &["topics", "--json"],
        &["get", "a b", "k=\x1b1"],
        &["get", "a b", "k=\x1b3"],
        &["get", "a b", "k=\x1b4"],
        &["get", "a b", "missing"],
        &["publish", "t", "x", "--idempotency-key", "k"],
        &["publish", "t", "x", "--idempotency-key", "k", "--reach", "0"],
        &["remove-topic", "missing"],
        &["forget", "nobody"],
        &["set"],
    ] {
        let both = || [&released, GOSSIPERD].map(|it| command(it, arguments).output().unwrap());
        // The node computes a topic's time from its age, so two answers can differ by a millisecond.
        let tries = if arguments[0] == "topics" { 100 } else { 0 };
        let [old, new] =
            (0..tries).map(|_| both()).find(|[old, new]| old == new).unwrap_or_else(both);
        assert_eq!(old, new, "{arguments:?}");
    }

    for arguments in [
        &["subscribe", "a b", "--from-start"][..],
        &["subscribe", "a b", "--from-start", "--json"],
        &["watch", "a b"],
        &["watch", "a b", "--from", "start"],
        &["watch", "a b", "--from", "start", "--json"],
    ] {
        let [old, new] = [&released, GOSSIPERD].map(|program| {
            let process = command(program, arguments).stdout(Stdio::piped()).spawn();
            let mut process = Process(process.unwrap());
            let lines = BufReader::new(process.0.stdout.take().unwrap()).split(b'\n');
            let is_last = |line: &Vec<u8>| line.windows(3).any(|part| part == b"end");
            Vec::from_iter(lines.map(Result::unwrap).take_while(|line| !is_last(line)))
        });
        assert!(old.len() >= 4, "{arguments:?}: {old:?}");
        assert_eq!(old, new, "{arguments:?}");
    }
}
