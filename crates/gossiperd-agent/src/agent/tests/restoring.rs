//! Programs that watch or cache a file notice each change, and each rollback.

use std::fs::File;
use std::time::SystemTime;

use super::*;

fn metadata(it: &Machine, key: &str) -> fs::Metadata {
    fs::symlink_metadata(it.path(key)).unwrap()
}

#[test]
fn a_restored_file_is_a_new_file_with_the_old_access() {
    let mut it = Machine::new();
    it.apply(&["changed=1", "removed=1"]);
    let originals = ["changed", "removed"].map(|key| {
        // Only root can give a file away, and not every file system has attributes.
        _ = std::os::unix::fs::chown(it.path(key), Some(47_114), Some(47_115));
        _ = rustix::fs::setxattr(it.path(key), "user.note", b"1", rustix::fs::XattrFlags::empty());
        fs::set_permissions(it.path(key), Permissions::from_mode(0o4750)).unwrap();
        // An open file keeps its inode's number from being used again.
        (key, File::open(it.path(key)).unwrap())
    });
    assert_eq!(it.apply(&["changed=bad", "removed"]), ["changed", "removed"]);
    assert_eq!(it.files(), ["changed=1", "removed=1"]);
    for (key, original) in originals {
        assert_eq!(original.metadata().unwrap().nlink(), 0, "a watch of {key} goes on");
        let access = |file| crate::access::Access::of(file).unwrap();
        assert_eq!(access(&File::open(it.path(key)).unwrap()), access(&original));
    }
    assert_eq!(fs::read_dir(it.path(PRIVATE)).unwrap().count(), 1);
}

#[test]
fn a_link_that_a_rejected_file_has_replaced_comes_back() {
    let mut it = Machine::new();
    fs::write(it.path("../target"), "old").unwrap();
    symlink("../target", it.path("key")).unwrap();
    it.restart(true, None);
    assert_eq!(it.apply(&["key=bad"]), ["key"]);
    assert_eq!(fs::read_link(it.path("key")).unwrap(), Path::new("../target"));
}

#[test]
fn a_change_gets_a_later_second_than_the_file_that_it_replaces() {
    let mut it = Machine::new();
    it.apply(&["a=0"]);
    for value in 1..5 {
        let before = metadata(&it, "a").mtime();
        it.apply(&[&format!("a={value}")]);
        assert!(metadata(&it, "a").mtime() > before);
    }
}

#[test]
fn far_ahead_of_the_clock_only_a_rollback_adds_a_second() {
    let mut it = Machine::new();
    it.apply(&["a=1"]);
    let ahead = metadata(&it, "a").mtime() + 3_600;
    let time = SystemTime::UNIX_EPOCH + Duration::from_secs(ahead as u64);
    File::open(it.path("a")).unwrap().set_modified(time).unwrap();
    it.apply(&["a=2"]);
    assert_eq!(metadata(&it, "a").modified().unwrap(), time + Duration::from_millis(1));
    assert_eq!(it.apply(&["a=bad"]), ["a"]);
    assert_eq!(metadata(&it, "a").mtime(), ahead + 1);
}

#[test]
fn a_restored_file_has_the_present_time_if_that_is_later() {
    let mut it = Machine::new();
    it.apply(&["a=1"]);
    let created = metadata(&it, "a").mtime();
    File::open(it.path("a")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    assert_eq!(it.apply(&["a", "b=bad"]), ["a", "b"]);
    assert!(metadata(&it, "a").mtime() >= created);
}
