//! Nodes on small volumes. Each test runs as a process of its own, so that it can mount a volume that
//! no other process sees.

use std::env;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use tokio::time::sleep;

use crate::{Admission, Currency, Event, Gossiper, PublishError, Retention, Secret, Since, skip};

/// Tells such a process where its volume is.
pub(crate) const VOLUME: &str = "GOSSIPER_TEST_VOLUME";

/// Runs an ignored test with a volume of this size.
pub(crate) fn with_volume(size: &str, test: &str) {
    if !skip::has_programs(&["unshare", "mount"]) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let mount = r#"mount -t tmpfs -o "size=$0" tmpfs "$GOSSIPER_TEST_VOLUME" && exec "$@""#;
    let run = |program: &[&str]| {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-c", mount, size]).args(program);
        command.env(VOLUME, folder.path()).output()
    };
    if !run(&["true"]).is_ok_and(|output| output.status.success()) {
        skip::for_lack_of("user namespaces, to mount a volume");
        return;
    }
    let program = env::current_exe().unwrap();
    let program = [program.to_str().unwrap(), "--exact", "--ignored", "--nocapture", test];
    let output = run(&program).unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"));
}

/// Starts a node that keeps this many bytes of messages on the volume.
async fn start(volume: &str, bytes: u64) -> Gossiper {
    let secret = Secret::generate();
    let local = "127.0.0.1:0".parse().unwrap();
    let endpoint = crate::endpoint(secret.key_for("a"), local).await.unwrap();
    let node = Gossiper::builder().name("a").admit(Admission::secret(secret));
    let node = node.store(PathBuf::from(volume).join("data"));
    node.retain(Retention { bytes, ..Retention::default() }).spawn(endpoint).await.unwrap()
}

async fn publish(node: &Gossiper, bytes: usize) -> Result<(), PublishError> {
    node.topic("t").publish(vec![7; bytes]).await.map(|_| ())
}

async fn count(node: &Gossiper) -> usize {
    let mut history = node.topic("t").history(Since::Start).unwrap();
    let mut count = 0;
    while let Some(event) = history.next().await {
        count += usize::from(matches!(event.unwrap(), Event::Message(_)));
    }
    count
}

#[test]
fn a_volume_that_is_larger_than_the_retention_is_never_full() {
    with_volume("48m", "storage::tests::volume::with_a_small_retention");
}

#[tokio::test]
#[ignore = "a part of a_volume_that_is_larger_than_the_retention_is_never_full"]
async fn with_a_small_retention() {
    let Ok(volume) = env::var(VOLUME) else { return };
    for _ in 0..2 {
        let node = start(&volume, 4_000_000).await;
        for number in 0..3_000 {
            let result = publish(&node, 20_000).await;
            assert!(result.is_ok(), "message {number}: {result:?}");
        }
        node.shutdown().await;
    }
}

#[test]
fn a_full_volume_costs_the_oldest_messages() {
    with_volume("100m", "storage::tests::volume::with_more_messages_than_fit");
}

#[tokio::test]
#[ignore = "a part of a_full_volume_costs_the_oldest_messages"]
async fn with_more_messages_than_fit() {
    let Ok(volume) = env::var(VOLUME) else { return };
    let node = start(&volume, 1 << 30).await;
    for number in 0..200 {
        let result = publish(&node, 1_000_000).await;
        assert!(result.is_ok(), "message {number}: {result:?}");
    }
    let stored = count(&node).await;
    assert!((90..105).contains(&stored), "{stored}");
    node.shutdown().await;
    let node = start(&volume, 1 << 30).await;
    assert_eq!(count(&node).await, stored, "nothing else is lost");
    node.shutdown().await;
    let node = start(&volume, 20_000_000).await;
    for number in 0..50 {
        let result = publish(&node, 1_000_000).await;
        assert!(result.is_ok(), "message {number}: {result:?}");
    }
    while count(&node).await > 19 {
        sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn a_node_goes_on_when_other_files_leave_room_again() {
    with_volume("100m", "storage::tests::volume::with_other_files");
}

#[tokio::test]
#[ignore = "a part of a_node_goes_on_when_other_files_leave_room_again"]
async fn with_other_files() {
    let Ok(volume) = env::var(VOLUME) else { return };
    let node = start(&volume, 1 << 30).await;
    publish(&node, 10).await.unwrap();
    let path = PathBuf::from(&volume).join("other");
    let mut other = File::create(&path).unwrap();
    let full = io::copy(&mut io::repeat(7), &mut other).unwrap_err();
    assert_eq!(full.kind(), io::ErrorKind::StorageFull);
    let error = publish(&node, 1_000_000).await.unwrap_err().to_string();
    assert!(error.contains("free some space"), "{error}");
    assert!(!node.stats().await.unwrap().is_storing);
    assert_eq!(count(&node).await, 1, "removing its only message wouldn't help");
    fs::remove_file(path).unwrap();
    drop(other);
    while publish(&node, 1_000_000).await.is_err() {
        sleep(Duration::from_millis(100)).await;
    }
    assert!(node.stats().await.unwrap().is_storing);
}

#[test]
fn a_full_volume_costs_no_messages_that_a_backup_keeps_there() {
    with_volume("10m", "storage::tests::volume::with_a_backup");
}

#[tokio::test]
#[ignore = "a part of a_full_volume_costs_no_messages_that_a_backup_keeps_there"]
async fn with_a_backup() {
    let Ok(volume) = env::var(VOLUME) else { return };
    let node = start(&volume, 1 << 30).await;
    for _ in 0..100 {
        publish(&node, 20_000).await.unwrap();
    }
    let volume = PathBuf::from(volume);
    crate::backup(volume.join("data"), volume.join("backup")).unwrap();
    let mut stored = 100;
    // The volume has no room for more than 500.
    while stored < 600 && publish(&node, 20_000).await.is_ok() {
        stored += 1;
    }
    for _ in 0..10 {
        let error = publish(&node, 20_000).await.unwrap_err().to_string();
        assert!(error.contains("move the backup to another volume"), "{error}");
    }
    assert_eq!(count(&node).await, stored);
    node.shutdown().await;
    let node = start(volume.to_str().unwrap(), 1 << 30).await;
    assert!(count(&node).await >= stored);
    fs::remove_dir_all(volume.join("backup")).unwrap();
    while publish(&node, 20_000).await.is_err() {
        sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn only_the_growth_of_the_log_evicts_from_a_shared_volume() {
    with_volume("20m", "storage::tests::volume::with_four_fifths_of_other_files");
}

#[tokio::test]
#[ignore = "a part of only_the_growth_of_the_log_evicts_from_a_shared_volume"]
async fn with_four_fifths_of_other_files() {
    let Ok(volume) = env::var(VOLUME) else { return };
    let node = start(&volume, 1 << 30).await;
    let evicted = async || node.stats().await.unwrap().messages_evicted;
    for _ in 0..50 {
        publish(&node, 10_000).await.unwrap();
        node.topic("debug").publish(vec![7; 10_000]).await.unwrap();
    }
    let mut other = File::create(PathBuf::from(&volume).join("other")).unwrap();
    io::copy(&mut io::repeat(7), &mut other).unwrap_err();
    let mut stored = 50;
    while stored < 100 && publish(&node, 10_000).await.is_ok() {
        stored += 1;
    }
    let error = publish(&node, 10).await.unwrap_err().to_string();
    assert!(error.contains("other files have taken its space"), "{error}");
    assert_eq!(node.status().state, Currency::Isolated);
    assert_eq!((count(&node).await, evicted().await), (stored, 0));

    assert!(node.topic("debug").clear().await.unwrap());
    for _ in 0..10 {
        publish(&node, 10_000).await.unwrap();
    }
    assert_eq!(evicted().await, 0);

    other.set_len(16 << 20).unwrap();
    for _ in 0..600 {
        publish(&node, 10_000).await.unwrap();
    }
    assert!(evicted().await > 200 && count(&node).await > 300);
}
