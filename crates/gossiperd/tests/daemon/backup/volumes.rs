//! Backups to another volume that fail, are killed, or meet a full node.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use rustix::process::Signal;

use super::{numbers, payload};
use crate::commands::scripts::signal_process;
use crate::support::{Cluster, GOSSIPERD, Node, PATIENCE, Process, error_of, run, wait_until};
use crate::volume::Volume;

fn entries(folder: &Path) -> Vec<PathBuf> {
    Vec::from_iter(fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path()))
}

fn has_links(node: &Node) -> bool {
    let mut files = entries(&node.data.join("log")).into_iter().flat_map(fs::metadata);
    files.any(|file| file.is_file() && file.nlink() > 1)
}

/// Starts a backup, and freezes it while it copies the segments.
fn freeze_a_backup(node: &Node, target: &Path) -> Process {
    let copies =
        || entries(target.parent().unwrap()).into_iter().flat_map(|it| entries(&it.join("log")));
    let start = Instant::now();
    loop {
        let mut command = Command::new(GOSSIPERD);
        command.args(["backup", "--data"]).args([&node.data, target]);
        let mut backup =
            Process(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
        // The process isn't reaped in this loop, so the signal can't reach another one.
        while copies().next().is_none() {
            assert!(start.elapsed() < PATIENCE, "no backup was caught in its copy");
        }
        signal_process(backup.0.id(), Signal::STOP);
        if has_links(node) {
            return backup;
        }
        signal_process(backup.0.id(), Signal::CONT);
        assert!(backup.0.wait().unwrap().success());
        fs::remove_dir_all(target).unwrap();
    }
}

#[test]
fn the_next_backup_works_after_a_full_target_and_after_a_kill() {
    let cluster = Cluster::new();
    let Some(volume) = Volume::new(cluster.path("backups"), 20_000_000) else { return };
    let node = cluster.node("a", &[]);
    (1..=70).for_each(|number| _ = node.api.publish("load", &payload(number)));
    let backups = Path::new(&volume.0);
    let [monday, tuesday] = ["backups/monday", "backups/tuesday"].map(|it| cluster.path(it));
    let [on_monday, on_tuesday] =
        [&monday, &tuesday].map(|target| ["backup", "--data", node.data.to_str().unwrap(), target]);

    let error = error_of(&on_monday);
    assert!(error.contains("the target's volume is full"), "{error}");
    assert!(entries(backups).is_empty() && !has_links(&node));

    // One backup fits, but not beside much of another one.
    assert!(volume.resize(36_000_000));
    let frozen = freeze_a_backup(&node, monday.as_ref());
    let error = error_of(&on_tuesday);
    assert!(error.contains("another backup of this folder is running"), "{error}");
    drop(frozen);
    assert!(!Path::new(&monday).exists());
    assert_eq!(entries(backups).len(), 1, "the partial copy is left");

    node.api.publish("load", &payload(71));
    let output = run(&on_tuesday, "");
    let [stdout, stderr] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    assert!(stderr.starts_with("copied the files to another volume"), "{stderr}");
    assert_eq!(stdout, format!("{tuesday} has all messages that the node had stored\n"));
    assert_eq!(entries(backups), [Path::new(&tuesday)]);
    assert!(!has_links(&node));

    drop(node);
    fs::remove_dir_all(cluster.path("a")).unwrap();
    assert!(
        Command::new("cp").args(["-a", &tuesday, &cluster.path("a")]).status().unwrap().success()
    );
    assert!(numbers(&cluster.node("a", &[]).api).into_iter().eq(1..=71));
}

#[test]
fn a_bind_mount_of_the_nodes_volume_is_not_called_another_volume() {
    let cluster = Cluster::new();
    let Some(_volume) = Volume::new(cluster.path("a"), 80_000_000) else { return };
    let _node = cluster.node("a", &[]);
    let script =
        r#"mkdir bound && mount --bind bound bound && exec "$0" backup --data . bound/monday"#;
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", script, GOSSIPERD]).current_dir(cluster.path("a"));
    let notes = String::from_utf8(command.output().unwrap().stderr).unwrap();
    assert!(notes.starts_with("copied") && notes.contains("is on the node's volume"), "{notes}");
}

#[test]
fn a_full_node_refuses_writes_only_until_the_copy_has_ended_or_was_killed() {
    let cluster = Cluster::new();
    let Some(_volume) = Volume::new(cluster.path("a"), 80_000_000) else { return };
    let node = cluster.node("a", &[]);
    let publish = || node.api.call("POST /v1/topics/load/messages", payload(0)).unwrap();
    let evicted = || node.api.metric("gossiper_messages_evicted_total");
    let publish_until_it_evicts = || {
        let before = evicted();
        wait_until("the node evicts", || (0..10).all(|_| publish().0 == 201) && evicted() > before);
    };
    publish_until_it_evicts();
    let target = PathBuf::from(cluster.path("backups/monday"));
    for signal in [Signal::CONT, Signal::KILL] {
        let mut backup = freeze_a_backup(&node, &target);
        let mut answers = (0..200).map(|_| publish());
        let (_, refusal) = answers.find(|answer| answer.0 != 201).expect("the volume is full");
        assert!(refusal.contains("wait until a running backup has ended"), "{refusal}");
        signal_process(backup.0.id(), signal);
        assert_eq!(backup.0.wait().unwrap().success(), signal == Signal::CONT);
        publish_until_it_evicts();
        assert!(!has_links(&node));
        assert_eq!(fs::remove_dir_all(&target).is_ok(), signal == Signal::CONT);
    }
}
