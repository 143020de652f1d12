//! People and other programs interfere with the machine of a running node.

use std::os::unix::fs::chown;
use std::process::Command;
use std::thread;
use std::time::Duration;

use crate::skip;
use crate::support::{Cluster, GOSSIPERD, Node, error_of, wait_until};

/// Runs a script in the folder that has the nodes' data folders.
fn shell(cluster: &Cluster, script: &str) {
    let status = Command::new("sh").args(["-ec", script]).current_dir(cluster.path("")).status();
    assert!(status.unwrap().success(), "{script}");
}

/// Starts the node `a`, which has the message `before`.
fn node_with_a_message(cluster: &Cluster) -> Node {
    let node = cluster.node("a", &[]);
    node.api.wait_until_ready();
    node.api.publish("t", "before");
    node
}

/// Publishes a message until the node acknowledges it. Earlier attempts may be stored, too.
fn insist(node: &Node, payload: &str) {
    let publish = || node.api.call("POST /v1/topics/t/messages", payload).unwrap().0;
    wait_until("the node stores again", || publish() == 201);
}

/// The messages that a node has after a crash, without repetitions.
fn after_crash(node: &mut Node) -> Vec<String> {
    node.kill();
    node.start();
    node.api.wait_until_ready();
    let mut payloads = node.api.payloads("t");
    payloads.dedup();
    payloads
}

#[test]
fn a_node_never_acknowledges_what_it_writes_to_files_that_were_replaced() {
    // A backup is restored as rsync does it, and as cp does.
    for script in ["mv backup/log/*.log a/log", "cp backup/log/*.log a/log"] {
        let cluster = Cluster::new();
        let mut node = node_with_a_message(&cluster);
        shell(&cluster, &format!("'{GOSSIPERD}' backup --data a backup; {script}"));
        insist(&node, "after");
        assert!(node.logged().contains("restart the node"), "{script}");
        assert_eq!(after_crash(&mut node), ["before", "after"], "{script}");
    }
}

#[test]
fn a_node_leaves_a_folder_alone_that_has_taken_the_place_of_its_own() {
    for script in [
        // The folder goes to another volume, and comes back.
        "cp -a a copy; rm -r a; mv copy a",
        // A backup is restored, but the node wasn't stopped.
        "mv a old; cp -a backup a",
    ] {
        let cluster = Cluster::new();
        let mut node = node_with_a_message(&cluster);
        shell(&cluster, &format!("'{GOSSIPERD}' backup --data a backup; {script}"));
        shell(&cluster, "cksum a/log/*.log > sums");
        // The node tries again each second.
        for _ in 0..8 {
            let (status, body) = node.api.call("POST /v1/topics/t/messages", "after").unwrap();
            assert!(status == 503 && body.contains("restart the node"), "{script}: {body}");
            thread::sleep(Duration::from_millis(500));
        }
        shell(&cluster, "cksum a/log/*.log | cmp - sums");
        assert_eq!(after_crash(&mut node), ["before"], "{script}");
    }
}

#[test]
fn a_folder_stays_locked_without_its_lock_file() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.wait_until_ready();
    shell(&cluster, "rm a/lock");
    let (key, data) = (cluster.path("cluster.key"), cluster.path("a"));
    let free = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let error = error_of(&[&["serve", "--secret-file", &key, "--data", &data], &free[..]].concat());
    assert!(error.contains("another process uses the data folder"), "{error}");
}

#[test]
fn a_copy_with_hard_links_does_not_damage_its_original() {
    let cluster = Cluster::new();
    let mut original = node_with_a_message(&cluster);
    shell(&cluster, "mkdir -p b/log; ln a/log/*.log b/log");
    // With the same secret, the copy would join its original.
    shell(&cluster, &format!("rm cluster.key; '{GOSSIPERD}' secret cluster.key"));
    let mut copy = cluster.node("b", &[]);
    copy.api.wait_until_ready();
    original.api.publish("t", "original");
    copy.api.publish("t", "copy");
    original.kill();
    assert_eq!(after_crash(&mut copy), ["before", "copy"]);
    copy.kill();
    assert_eq!(after_crash(&mut original), ["before", "original"]);
    assert!(!(original.logged() + &copy.logged()).contains("ERROR"));
}

#[test]
fn files_of_other_programs_are_left_alone() {
    let cluster = Cluster::new();
    let mut node = node_with_a_message(&cluster);
    let names = "1.log 17.log +1.log 20261225.log error.log ._0000000001.log 0000000001.log.gz";
    shell(&cluster, &format!("cd a/log; mkdir lost+found; for it in {names}; do date > $it; done"));
    assert_eq!(after_crash(&mut node), ["before"]);
    assert!(!node.logged().contains("ERROR"));
    shell(
        &cluster,
        &format!("'{GOSSIPERD}' backup --data a backup; cd a/log; cat {names} >/dev/null"),
    );
}

#[test]
fn a_node_that_may_start_no_more_threads_goes_on() {
    // The limit counts all threads of a user, and doesn't apply to root.
    const USER: u32 = 47_113;
    let cluster = Cluster::new();
    let as_user = format!("setpriv --reuid {USER} --regid {USER} --clear-groups");
    if !cfg!(target_os = "linux") || chown(cluster.path(""), Some(USER), Some(USER)).is_err() {
        skip::for_lack_of("Linux and root");
        return;
    }
    if !skip::has_programs(&["setpriv", "prlimit"]) {
        return;
    }
    // That user may not be able to reach the build folder.
    let program = cluster.path("gossiperd");
    shell(&cluster, &format!("cp '{GOSSIPERD}' gossiperd; chown {USER} cluster.key"));
    let command = Vec::from_iter(as_user.split(' ').chain([program.as_str()]));
    let free = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let mut node = cluster.node_with(&command, "a", &free);
    node.api.wait_until_ready();
    node.api.expect(200, "PUT /v1/topics/t/keys/k", "1");
    shell(&cluster, &format!("{as_user} prlimit --pid {} --nproc=1", node.pid()));
    // Idle threads end after ten seconds.
    thread::sleep(Duration::from_secs(11));
    shell(&cluster, &format!("kill -HUP {}", node.pid()));
    wait_until("it has reloaded", || node.logged().contains("reloaded the secrets"));
    node.api.expect(200, "GET /v1/topics/t/keys/k", "");
    node.stop();
    assert!(!node.logged().contains("panicked"));
}
