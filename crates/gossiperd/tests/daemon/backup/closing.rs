//! Volumes that accept each write and each sync, and fail only when the file is closed.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use crate::skip;
use crate::support::{Cluster, GOSSIPERD};
use crate::volume::Volume;

/// Builds `closing.c`, and returns the library's path.
fn library(cluster: &Cluster) -> Option<String> {
    if !cfg!(all(target_os = "linux", target_env = "gnu")) {
        skip::for_lack_of("LD_PRELOAD");
        return None;
    }
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/daemon/backup/closing.c");
    let (mut compiler, path) =
        (Command::new(skip::find_program(&["cc"])?), cluster.path("closing.so"));
    assert!(compiler.args(["-shared", "-fPIC", "-o", &path, source]).status().unwrap().success());
    Some(path)
}

fn with_fault(library: &str, fault: &str, pattern: &str) -> Command {
    let mut command = Command::new(GOSSIPERD);
    command.envs([("LD_PRELOAD", library), ("FAULT", fault), ("PATTERN", pattern)]);
    command
}

#[track_caller]
fn assert_fails(command: &mut Command, reason: &str) {
    let output = command.output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && error.contains(reason), "{command:?}: {error}");
}

#[test]
fn no_backup_appears_if_the_volume_has_not_stored_each_file() {
    let cluster = Cluster::new();
    let Some(library) = library(&cluster) else { return };
    let Some(_volume) = Volume::new(cluster.path("other"), 20_000_000) else { return };
    cluster.node("a", &[]).api.publish("t", "1");
    fs::create_dir(cluster.path("same")).unwrap();
    for (parent, fault, pattern, reason) in [
        ("other", "error", "*/other/*.log", "has failed to store a file"),
        ("other", "error", "*/messages.new", "has failed to store a file"),
        ("other", "drop", "*/other/*.log", "has lost the file 0000000001.log"),
        ("other", "shorten", "*/other/*.log", "bytes of the file 0000000001.log"),
        ("same", "error", "*/newest", "has failed to store a file"),
        ("same", "shorten", "*/newest", "bytes of the file 0000000001.log"),
    ] {
        let (data, target) = (cluster.path("a"), cluster.path(&format!("{parent}/monday")));
        let mut backup = with_fault(&library, fault, pattern);
        assert_fails(backup.args(["backup", "--data", &data, &target]), reason);
        assert_eq!(fs::read_dir(cluster.path(parent)).unwrap().count(), 0, "{backup:?}");
    }
}

#[test]
fn a_secret_that_the_volume_has_not_stored_is_an_error() {
    let cluster = Cluster::new();
    let Some(library) = library(&cluster) else { return };
    let (path, secret) = (cluster.path("new.key"), || with_fault(&library, "error", "*/new.key"));
    assert_fails(secret().args(["secret", &path]), "has failed to store a file");
    assert!(!Path::new(&path).exists());
    assert_fails(
        secret().arg("secret").stdout(File::create(&path).unwrap()),
        "can't write to stdout",
    );
}
