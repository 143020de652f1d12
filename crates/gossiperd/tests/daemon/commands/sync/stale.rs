//! `upload`, `import`, and `rollback` at a node that isn't current.

use std::io::{BufRead as _, BufReader};
use std::process::{Output, Stdio};

use super::*;
use crate::commands::scripts::stderr;

/// Returns three nodes, of which only the last one runs. It has `site=good`, and has missed `site=bad`.
fn nodes_of_which_one_is_stale(cluster: &Cluster) -> Vec<Node> {
    let mut nodes = cluster.nodes(3, &[]);
    nodes[0].api.expect(200, "PUT /v1/topics/t/keys/site?reach=3&timeout=100s", "good");
    nodes[2].stop();
    nodes[0].api.expect(200, "PUT /v1/topics/t/keys/site?reach=2&timeout=100s", "bad");
    nodes[..2].iter_mut().for_each(Node::kill);
    nodes[2].start();
    nodes[2].api.wait_until_started();
    fs::create_dir(cluster.path("source")).unwrap();
    cluster.write("source/site", "good");
    nodes
}

#[track_caller]
fn assert_unconfirmed(output: &Output, stored: &str) {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let error = stderr(output).lines().last().unwrap();
    assert!(error.contains("may lack newer changes") && error.contains(stored), "{output:?}");
}

#[test]
fn a_comparison_with_stale_values_fails_after_the_differing_keys_are_applied() {
    let cluster = Cluster::new();
    let nodes = nodes_of_which_one_is_stale(&cluster);
    let (url, folder) = (format!("--url={}", nodes[2].api.url()), cluster.path("source"));
    let attempt =
        |command: &[&str], input: &str| run(&[command, &[&url, "--timeout=5s"]].concat(), input);
    let line = |key, value| format!(r#"{{"key":"{key}","payload":"{value}"}}"#);
    assert_unconfirmed(&attempt(&["import", "t"], &line("site", "good")), "Nothing was written");
    assert_unconfirmed(&attempt(&["import", "u", "--prune"], &line("k", "v")), "1 change is");
    assert_eq!(stdout(&["keys", "u", &url], ""), ["k=v"]);

    // Neither of these relies on the node's values.
    for (output, warning) in [
        (attempt(&["upload", "t", &folder, "--prune", "--dry-run"], ""), "may be stale"),
        (attempt(&["import", "u"], &line("k", "other")), "may be stale"),
    ] {
        assert!(output.status.success() && stderr(&output).contains(warning), "{output:?}");
        assert!(!stderr(&output).contains("for a current node"), "{output:?}");
    }

    let agent = Agent::new(&cluster, "web", &[&nodes[2]], &[]);
    wait_for_agents(&nodes[2], "t", 1);
    cluster.write("source/fix", "1");
    let output = attempt(&["upload", "t", &folder, WAIT], "");
    assert_unconfirmed(&output, "1 change is stored");
    assert!(String::from_utf8_lossy(&output.stdout).contains("web  applied"), "{output:?}");
    assert_eq!(agent.file("fix").unwrap(), "1");
}

#[test]
fn a_rollback_at_a_stale_node_writes_and_then_fails() {
    let cluster = Cluster::new();
    let nodes = nodes_of_which_one_is_stale(&cluster);
    let url = format!("--url={}", nodes[2].api.url());
    let revision = revisions::prove(&nodes[2]);
    set(&nodes[2], "harmful", "1");
    let rollback = ["rollback", "t", "--to", &revision, "--yes", "--timeout=5s", &url];
    stdout(&[&rollback[..], &["--dry-run"]].concat(), "");
    assert_unconfirmed(&run(&rollback, ""), "1 change is stored");
    assert_eq!(stdout(&["keys", "t", &url], ""), ["site=good"]);
    assert_unconfirmed(&run(&rollback, ""), "Nothing was written");
}

#[test]
fn an_upload_compares_again_once_its_node_is_current() {
    let cluster = Cluster::new();
    let mut nodes = nodes_of_which_one_is_stale(&cluster);
    let url = format!("--url={}", nodes[2].api.url());
    let mut command = Command::new(GOSSIPERD);
    command.args(["upload", "t", &cluster.path("source"), "--timeout=2m", &url]);
    let mut upload = Process(command.stderr(Stdio::piped()).spawn().unwrap());
    let mut notes = BufReader::new(upload.0.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(notes.any(|line| line.starts_with("waiting up to 2m for a current node")));
    nodes[..2].iter_mut().for_each(Node::start);
    assert_eq!(notes.last().unwrap(), "0 added, 1 changed, 0 removed, 0 unchanged");
    assert!(upload.0.wait().unwrap().success());
    assert_eq!(stdout(&["keys", "t", &url], ""), ["site=good"]);
}

#[test]
#[ignore = "waits for 30 seconds; .ci/slow runs it"]
fn slow_an_import_writes_nothing_at_a_node_that_has_never_had_the_data() {
    let cluster = Cluster::new();
    let mut seed = cluster.node("a", &[]);
    set(&seed, "site", "good");
    seed.stop();
    let empty = cluster.node("b", &["--join", &seed.address]);
    cluster.write("file", r#"{"key":"site","payload":"good"}"#);
    let import = ["import", "t", &cluster.path("file"), "--url", &empty.api.url()];
    let mut command = Command::new(GOSSIPERD);
    command.args(import).arg("--timeout=2m").stderr(Stdio::piped());
    let mut patient = Process(command.spawn().unwrap());
    let mut notes = BufReader::new(patient.0.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(notes.any(|line| line.starts_with("waiting up to 2m for a current node")));

    let error = error_of(&[&import[..], &["--timeout=5s"]].concat());
    assert!(error.ends_with("Nothing was written\n"), "{error}");
    seed.start();
    assert_eq!(notes.last().unwrap(), "0 added, 0 changed, 0 removed, 1 unchanged");
    assert!(patient.0.wait().unwrap().success());
}
