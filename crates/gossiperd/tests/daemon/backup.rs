//! Backups of running nodes, and nodes that start on them.

mod closing;
mod volumes;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use serde_json::Value;

use crate::skip;
use crate::support::{Api, Cluster, Node, error_of, run, short, wait_until};
use crate::volume::Volume;

/// Large messages and a small retention, so that the node removes and reuses files all the time.
const PAYLOAD_BYTES: usize = 500_000;
const RETENTION: [&str; 2] = ["--retain-count", "40"];
const BACKUPS: u64 = 5;
/// How many messages are published between two backups.
const BETWEEN: u64 = 30;

fn payload(number: u64) -> String {
    format!("{number:010}{}", ".".repeat(PAYLOAD_BYTES - 10))
}

fn number(message: &Value) -> u64 {
    let text = message["payload"].as_str().unwrap();
    assert_eq!(text.len(), PAYLOAD_BYTES);
    text[..10].parse().unwrap()
}

/// Returns what the command has said on stderr.
fn backup(cluster: &Cluster, node: &Node, name: &str) -> String {
    let output = run(&["backup", "--data", node.data.to_str().unwrap(), &cluster.path(name)], "");
    let notes = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{notes}");
    notes
}

/// Puts a backup in the place of a node's folder, and starts the node.
fn restore(cluster: &Cluster, node: &mut Node, name: &str) {
    fs::remove_dir_all(&node.data).unwrap();
    assert!(Command::new("mv").arg(cluster.path(name)).arg(&node.data).status().unwrap().success());
    node.start();
}

/// Reads all messages, in pages.
fn numbers(api: &Api) -> Vec<u64> {
    let (mut numbers, mut after) = (Vec::new(), String::new());
    loop {
        let page = api.get(&format!("/v1/topics/load/messages?limit=1000{after}"));
        let messages = page["messages"].as_array().unwrap();
        if messages.is_empty() {
            return numbers;
        }
        numbers.extend(messages.iter().map(number));
        after = format!("&after={}", page["next"].as_str().unwrap());
    }
}

/// Returns what a client gets that has handled the message at this position, or `None` if the node
/// doesn't know the position.
fn resume(api: &Api, position: &str) -> Option<u64> {
    let path = format!("/v1/topics/load/messages?limit=1&after={position}");
    let (status, body) = api.call(&format!("GET {path}"), "").unwrap();
    if status == 400 {
        assert!(body.contains("doesn't know the position"), "{body}");
        return None;
    }
    let page: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(page["truncated"], false);
    Some(number(&page["messages"][0]))
}

#[test]
fn backups_under_load_are_whole_and_know_their_positions() {
    let cluster = Cluster::new();
    // Every other backup goes to another volume.
    let _volume = Volume::new(cluster.path("1"), 1 << 30);
    let name = |count: u64| format!("{}/backup-{count}", count % 2);
    let mut node = cluster.node("a", &RETENTION);
    let (stored, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    let (mut before, mut positions) = (Vec::new(), BTreeMap::new());
    thread::scope(|scope| {
        scope.spawn(|| {
            for number in 1.. {
                if is_over.load(Ordering::Relaxed) {
                    break;
                }
                node.api.publish("load", &payload(number));
                stored.store(number, Ordering::Relaxed);
            }
        });
        let follower = scope.spawn(|| {
            let mut positions = BTreeMap::new();
            for event in node.api.events("load", None).unwrap() {
                if event.kind.is_empty() {
                    positions.insert(number(&event.data), event.id);
                }
                if positions.keys().next_back() >= Some(&((BACKUPS + 1) * BETWEEN)) {
                    break;
                }
            }
            positions
        });
        for count in 1..=BACKUPS {
            wait_until("there are more messages", || {
                stored.load(Ordering::Relaxed) >= count * BETWEEN
            });
            before.push(stored.load(Ordering::Relaxed));
            backup(&cluster, &node, &name(count));
        }
        positions = follower.join().unwrap();
        is_over.store(true, Ordering::Relaxed);
    });

    for (count, before) in (1..).zip(before) {
        node.kill();
        restore(&cluster, &mut node, &name(count));
        let numbers = numbers(&node.api);
        let (first, last) = (numbers[0], *numbers.last().unwrap());
        assert!(last >= before, "{last} is older than {before}");
        assert!(numbers.iter().copied().eq(first..=last), "{numbers:?}");
        assert!(numbers.len() >= 20, "{numbers:?}");
        // The restored node gives its next positions to other messages, and removes as many.
        (1..=3).for_each(|_| _ = node.api.publish("load", &payload(0)));
        for (&number, position) in positions.range(first + 3..) {
            let expected = match number {
                _ if number > last => None,
                _ if number == last => Some(0),
                _ => Some(number + 1),
            };
            assert_eq!(resume(&node.api, short(position)), expected, "message {number} of {last}");
            assert_eq!(resume(&node.api, position), expected.or(Some(0)), "{number} of {last}");
        }
        if let Some((_, position)) =
            positions.last_key_value().filter(|(newest, _)| **newest > last)
        {
            let event = node.api.events("load", Some(short(position))).unwrap().next().unwrap();
            assert_eq!(event.kind, "restarted");
        }
    }
}

#[test]
fn a_backup_under_another_name_is_another_member() {
    let cluster = Cluster::new();
    let a = cluster.node("a", &[]);
    let id = a.api.publish("t", "1");
    let notes = backup(&cluster, &a, "b");
    assert!(notes.starts_with("linked the files"), "{notes}");
    a.api.publish("t", "2");
    let b = cluster.node("b", &["--join", &a.address]);
    b.api.wait_for_members(2);
    b.api.publish("t", "3");
    for node in [&a, &b] {
        wait_until("both have everything", || node.api.payloads("t").len() == 3);
    }
    let first = &b.api.get("/v1/topics/t/messages")["messages"][0];
    assert_eq!([&first["id"], &first["publisher"]], [&id, "a"]);
    wait_until("both logs say so", || {
        a.logged().contains("b runs on a copy of this node's data")
            && b.logged().contains("a still runs")
    });
}

#[test]
fn a_backup_replaces_nothing() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.publish("t", "1");
    let data = node.data.to_str().unwrap();
    let existing = cluster.path("existing");
    fs::write(&existing, "precious").unwrap();
    let error = error_of(&["backup", "--data", data, &existing]);
    assert!(error.contains("exists already"), "{error}");
    assert_eq!(fs::read_to_string(existing).unwrap(), "precious");
    let log = cluster.path("a/log/backup-1");
    let error = error_of(&["backup", "--data", data, &log]);
    assert!(error.contains("choose another one"), "{error}");
}

#[test]
fn an_error_says_why_a_folder_cannot_be_backed_up() {
    let cluster = Cluster::new();
    for (file, reason) in [
        ("other/website", "this isn't the data folder of a node"),
        ("released/messages.sqlite", "version 0.1 has written the data folder"),
        ("upgrading/old.sqlite", "upgrade isn't complete"),
    ] {
        let (path, backup) = (cluster.path(file), cluster.path("backup"));
        let folder = Path::new(&path).parent().unwrap();
        let arguments = ["backup", "--data", folder.to_str().unwrap(), &backup];
        let error = error_of(&arguments);
        assert!(error.contains("there is no such data folder"), "{error}");
        fs::create_dir(folder).unwrap();
        fs::write(&path, "content").unwrap();
        let error = error_of(&arguments);
        assert!(error.contains(reason), "{file}: {error}");
    }
}

#[test]
fn what_root_creates_belongs_to_the_owner_of_the_data_folder() {
    const OWNER: u32 = 65_534;
    let cluster = Cluster::new();
    let data = cluster.path("a");
    fs::create_dir(&data).unwrap();
    if chown(&data, Some(OWNER), Some(OWNER)).is_err() {
        skip::for_lack_of("root, to give a folder away");
        return;
    }
    let node = cluster.node("a", &[]);
    node.api.publish("t", "1");
    let _volume = Volume::new(cluster.path("other"), 1 << 30);
    ["backup", "other/backup"].iter().for_each(|name| _ = backup(&cluster, &node, name));
    let folders = ["a", "a/log", "backup", "backup/log", "other/backup", "other/backup/log"];
    for folder in folders.map(|folder| cluster.path(folder)) {
        let metadata = fs::metadata(&folder).unwrap();
        assert_eq!(metadata.uid(), OWNER, "{folder}");
        assert_eq!(metadata.mode() & 0o077, 0, "{folder}");
        for file in fs::read_dir(folder).unwrap().map(Result::unwrap) {
            assert_eq!(file.metadata().unwrap().uid(), OWNER, "{:?}", file.path());
        }
    }
}
