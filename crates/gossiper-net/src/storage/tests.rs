//! Tests that need a real folder. Those of the log's rules are in `gossiper-member`.

pub(crate) mod volume;

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::UNIX_EPOCH;
use std::{env, fs};

use gossiper_core::{NodeId, RumorId};

use super::*;
use crate::record::Record;

/// Tells a test that runs as a process of its own which folder to use.
const FOLDER: &str = "GOSSIPER_TEST_FOLDER";

/// Copies a folder that no node uses.
pub(crate) fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (path, copy) = (entry.as_ref().unwrap().path(), to.join(entry.unwrap().file_name()));
        if path.is_dir() {
            copy_folder(&path, &copy);
        } else {
            fs::copy(path, copy).unwrap();
        }
    }
}

#[test]
fn two_processes_cannot_share_a_folder() {
    let folder = tempfile::tempdir().unwrap();
    let _first = open(folder.path(), Retentions::default()).unwrap();
    let second = open(folder.path(), Retentions::default());
    assert!(matches!(second, Err(StoreError::InUse(_))));
}

#[test]
fn nothing_is_acknowledged_in_a_file_that_was_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let mut writer = open(&data, Retentions::default()).unwrap();
    writer.commit().unwrap();
    for file in fs::read_dir(data.join("log")).unwrap() {
        fs::remove_file(file.unwrap().path()).unwrap();
    }
    assert!(crate::backup(&data, folder.path().join("backup")).is_err());
    let id = RumorId { origin: NodeId(1), incarnation: 7, sequence: 1 };
    writer.add(id, Record::new("t", now().wall().0 as u64, b""), now().at);
    assert!(writer.commit().is_err());
    assert!((0..3).any(|_| writer.commit().is_ok()));
    drop(writer);
    assert_eq!(open(&data, Retentions::default()).unwrap().log().restored().count(), 1);
}

#[test]
fn a_killed_process_loses_nothing_that_it_has_acknowledged() {
    let folder = tempfile::tempdir().unwrap();
    let mut stored = 0;
    for round in 1..=5 {
        let mut child = Command::new(env::current_exe().unwrap())
            .args(["--exact", "--ignored", "--nocapture", "storage::tests::until_it_is_killed"])
            .env(FOLDER, folder.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        let mut acknowledged = lines.filter_map(|line| line.parse::<usize>().ok());
        // This kills it in the middle of a write, or shortly before or after one.
        let some = acknowledged.nth(10 * round).unwrap();
        child.kill().unwrap();
        let last = acknowledged.last().unwrap_or(some);
        child.wait().unwrap();
        let writer = open(folder.path(), Retentions::default()).unwrap();
        let sequences = Vec::from_iter(writer.log().restored().map(|(id, _)| id.sequence));
        assert!(sequences.len() >= last && last > stored, "{} of {last}", sequences.len());
        assert!(sequences.iter().copied().eq(1..=sequences.len() as u64));
        stored = sequences.len();
    }
}

#[test]
#[ignore = "a part of a_killed_process_loses_nothing_that_it_has_acknowledged"]
fn until_it_is_killed() {
    let Some(folder) = env::var_os(FOLDER) else { return };
    let mut writer = open(Path::new(&folder), Retentions::default()).unwrap();
    let time_ms = now().time.duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
    let stored = writer.log().restored().count() as u64;
    for start in (stored + 1..).step_by(20) {
        for sequence in start..start + 20 {
            let id = RumorId { origin: NodeId(1), incarnation: 7, sequence };
            writer.add(id, Record::new("t", time_ms, &[7; 100]), now().at);
        }
        writer.commit().unwrap();
        println!("{}", start + 19);
    }
}
