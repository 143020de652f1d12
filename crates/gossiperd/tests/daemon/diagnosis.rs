//! `gossiperd members` and the log name the cause of an incident.

use std::fs;
use std::process::Command;

use serde_json::Value;

use crate::support::{Cluster, Node, TOKEN, run, stdout, wait_until};

const TROUBLESHOOTING: &str = include_str!("../../../../docs/daemon/troubleshooting.md");

/// Waits until the line of a member has these words, and returns the member as JSON.
fn wait_for_words(at: &Node, member: &str, words: &str) -> Value {
    let url = at.api.url();
    wait_until(&format!("{} says of {member}: {words}", at.name), || {
        let lines = stdout(&["members", "--url", &url], "");
        lines.iter().any(|line| line.starts_with(&format!("{member} ")) && line.contains(words))
    });
    let lines = stdout(&["members", "--json", "--url", &url], "");
    let mut members = lines.iter().map(|line| line.parse::<Value>().unwrap());
    members.find(|it| it["name"] == member).unwrap()
}

#[test]
fn a_stop_and_another_secret_are_named_at_both_ends() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let me = wait_for_words(&nodes[0], "a", "lag 0  status caught_up");
    assert_eq!([&me["status"], &me["error"]], [&"caught_up".into(), &Value::Null]);
    nodes[1].stop();
    let b = wait_for_words(&nodes[0], "b", "ago: it has shut down");
    assert!(b["reason"] == "stopped" && b["last_worked_s"].is_u64(), "{b}");

    assert!(run(&["secret", &cluster.path("other.key")], "").status.success());
    nodes[1].set_flag("--secret-file", Some(&cluster.path("other.key")));
    nodes[1].start();
    assert_eq!(wait_for_words(&nodes[0], "b", "another secret")["reason"], "refused");
    assert_eq!(wait_for_words(&nodes[1], "a", "another secret")["reason"], "refused");

    nodes[1].set_flag("--secret-file", Some(&cluster.path("cluster.key")));
    nodes[1].start();
    nodes[0].api.wait_for_members(2);
    wait_for_words(&nodes[0], "b", "in ten minutes");
    // Both nodes have dialed. A handshake that ends late replaces the connection, and the member is down for that moment.
    wait_until("b counts as working", || {
        wait_for_words(&nodes[0], "b", "")["last_worked_s"].is_null()
    });
}

#[test]
fn a_healthy_node_repeats_the_error_of_a_members_disk() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    nodes[1].api.expect(201, "POST /v1/topics/t/messages?reach=2&timeout=100s", "before");
    fs::remove_dir_all(&nodes[1].data).unwrap();
    fs::create_dir(&nodes[1].data).unwrap();
    wait_until("b fails", || {
        nodes[1].api.call("POST /v1/topics/t/messages", "x").unwrap().0 == 503
    });
    let own = wait_for_words(&nodes[1], "b", "status isolated  it can't store messages: ");
    let seen = wait_for_words(&nodes[0], "b", "it can't store messages: ");
    assert!(seen["error"].as_str().unwrap().contains("b/log"), "{seen}");
    assert!(own["behind"].is_null(), "an isolated node can't know its lag: {own}");
    assert_eq!([&own["reason"], &seen["reason"]], ["not_storing"; 2]);
    assert_eq!(wait_for_words(&nodes[1], "a", "can't store")["reason"], "local_not_storing");
}

#[test]
fn two_nodes_with_one_name_are_called_that() {
    // With a name in `--join`, the twin dials. Without one, it asks to be dialed.
    std::thread::scope(|scope| {
        for prefix in ["", "a@"] {
            scope.spawn(move || {
                let (cluster, elsewhere) = (Cluster::new(), Cluster::new());
                let nodes = cluster.nodes(2, &[]);
                fs::copy(cluster.path("cluster.key"), elsewhere.path("cluster.key")).unwrap();
                let seed = nodes[0].address.replace("a@", prefix);
                let twins = [&nodes[1], &elsewhere.node("b", &["--join", &seed])];
                let seen = wait_for_words(&nodes[0], "b", "two nodes have this name");
                for twin in twins {
                    assert!(seen["error"].as_str().unwrap().contains(&twin.address[2..]), "{seen}");
                }
                let reason = |it: &Node| {
                    let members = it.api.get("/v1/members")["members"].take();
                    members
                        .as_array()
                        .unwrap()
                        .iter()
                        .any(|it| it["name"] == "b" && it["reason"] == "same_name")
                };
                wait_until("the one that is left out says so", || twins.into_iter().any(reason));
            });
        }
    });
}

#[test]
fn a_new_node_names_its_silent_seeds_and_the_way_out() {
    let (cluster, other) = (Cluster::new(), Cluster::new());
    let stranger = other.node("x", &[]);
    let seed = &stranger.address[2..];
    let node = cluster.node("a", &["--join", seed]);
    let me =
        wait_for_words(&node, "a", &format!("{seed} (the node at its address has another secret"));
    assert!(me["reason"] == "waiting" && me["silent_seeds"][0] == seed, "{me}");
    for advice in
        ["replace it with a running member", "to bootstrap a new, empty cluster", "--advertise"]
    {
        assert!(me["error"].as_str().unwrap().contains(advice), "{me}");
    }
    let url = node.api.url();
    let warning =
        String::from_utf8(run(&["set", "t", "k", "v", "--url", &url], "").stderr).unwrap();
    assert!(warning.contains("`gossiperd members` shows the cause"), "{warning}");
}

#[test]
fn a_node_answers_the_manuals_probe_for_udp() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    let probe = TROUBLESHOOTING.lines().skip_while(|line| !line.contains("/dev/udp/"));
    let probe = Vec::from_iter(probe.take_while(|line| *line != "```")).join("\n");
    let probe = probe.replace("7000", node.address.rsplit_once(':').unwrap().1);
    let says = || Command::new("bash").args(["-c", &probe]).env("peer", "127.0.0.1").output();
    wait_until("it answers", || says().unwrap().stdout == b"UDP is answered\n");
    node.kill();
    assert_eq!(says().unwrap().stdout, b"UDP isn't answered\n");
}

#[test]
fn every_node_logs_the_removal_of_a_topic_once_with_its_author() {
    let cluster = Cluster::new();
    cluster.write("token", &format!("token {TOKEN}\n# name: dana\nadmin >"));
    let mut nodes = cluster.nodes(3, &["--token-file", &cluster.path("token")]);
    nodes[0].api.expect(200, "PUT /v1/topics/a%0Ab/keys/k?reach=3&timeout=100s", "on");
    nodes[2].stop();
    nodes[1].api.expect(200, "DELETE /v1/topics/a%0Ab", "");
    nodes[2].start();
    let count = |node: &Node| {
        node.logged().matches(r#"the topic "a\nb" was removed by "dana" through b at 2"#).count()
    };
    wait_until("all have logged it", || nodes.iter().all(|node| count(node) > 0));
    nodes[0].stop();
    nodes[0].start();
    nodes[1].api.expect(201, "POST /v1/topics/t/messages?reach=3&timeout=100s", "later");
    assert_eq!(Vec::from_iter(nodes.iter().map(count)), [1; 3]);
}

#[test]
fn only_an_acknowledgement_changes_a_readers_timestamp() {
    const SERIES: &str = r#"gossiper_reader_acknowledged_timestamp_seconds{reader="r"}"#;
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    let url = nodes[0].api.url();
    let read = || stdout(&["subscribe", "t", "--reader", "r", "--history", "--url", &url], "");
    nodes[0].api.publish("t", "first");
    read();
    let before = nodes[0].api.metric(SERIES);
    nodes[0].api.publish("t", "second");
    wait_until("a second is over", || nodes[0].api.metric("gossiper_clock_seconds") > before + 1.0);
    assert_eq!(nodes[0].api.metric(SERIES), before);
    assert_eq!(read(), ["second"]);
    nodes[0].api.expect(201, "POST /v1/topics/t/messages?reach=2&timeout=100s", "third");
    wait_until("the other node knows", || nodes[1].api.metric(SERIES) > before);
}
