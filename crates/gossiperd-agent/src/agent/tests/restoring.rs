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
fn each_file_has_a_later_second_than_the_file_that_it_replaces() {
    let mut it = Machine::new();
    it.apply(&["a=1"]);
    // With this time, the test doesn't depend on how many changes fit into a second.
    let ahead = SystemTime::now() + Duration::from_hours(1);
    File::open(it.path("a")).unwrap().set_modified(ahead).unwrap();
    let first = metadata(&it, "a").mtime();
    assert_eq!(it.apply(&["a=bad"]), ["a"]);
    assert_eq!(metadata(&it, "a").mtime(), first + 2, "the rejected file had the second between");
    it.apply(&["a=2"]);
    assert_eq!(metadata(&it, "a").mtime(), first + 3);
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
