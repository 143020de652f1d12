//! Without `--mode`, no change lets more people read a file. With it, each file of the agent has that mode, unless a reload
//! has changed the mode.

use std::process::Command;

use super::*;

fn mode(it: &Machine, key: &str) -> u32 {
    fs::metadata(it.path(key)).unwrap().mode() & 0o7777
}

fn chmod(it: &Machine, key: &str, mode: u32) {
    fs::set_permissions(it.path(key), Permissions::from_mode(mode)).unwrap();
}

#[test]
fn a_file_that_comes_back_has_its_old_mode_and_so_has_its_folder() {
    let mut it = Machine::new();
    it.apply(&["d/a=1", "b=1"]);
    for (key, mode) in [("d", 0o710), ("d/a", 0o640), ("b", 0o600)] {
        chmod(&it, key, mode);
    }
    let modes = |it: &Machine| ["d", "d/a", "b"].map(|key| mode(it, key));
    assert_eq!(it.apply(&["d/a", "b=bad"]), ["b", "d/a"]);
    assert_eq!(modes(&it), [0o710, 0o640, 0o600]);
    it.apply(&["d/a", "b=1"]);
    fs::remove_file(it.path("b")).unwrap();
    it.restart(false, None);
    assert_eq!(it.apply(&["d/a=1", "b=1"]), NONE);
    assert_eq!(modes(&it), [0o710, 0o640, 0o600]);
}

#[test]
fn a_file_that_replaces_a_link_is_as_private_as_its_target() {
    let mut it = Machine::new();
    fs::write(it.path("../secret"), "old").unwrap();
    chmod(&it, "../secret", 0o600);
    symlink("../secret", it.path("key")).unwrap();
    it.restart(true, None);
    assert_eq!((it.apply(&["key=new"]).len(), mode(&it, "key")), (0, 0o600));
}

#[test]
fn a_start_gives_its_mode_to_the_unedited_files_of_the_agent_and_to_no_others() {
    // The second mode is wider than the present one.
    for (is_staged, wanted) in [(false, 0o600), (false, 0o664), (true, 0o600)] {
        let mut it = Machine::new();
        it.settings.stage = is_staged.then(|| "canary".into());
        it.source.is_caught_up = true;
        it.restart(false, Some(0o640));
        fs::write(it.path("theirs"), "1").unwrap();
        let values = it.news(&["own=1", "d/own=1", "edited=1", "link=1", "moved/a=1", "theirs=1"]);
        it.round(values.clone());
        fs::write(it.path("edited"), "mine").unwrap();
        for key in ["link", "moved"] {
            fs::rename(it.path(key), it.path(&format!("../{key}"))).unwrap();
            symlink(format!("../{key}"), it.path(key)).unwrap();
        }
        chmod(&it, "theirs", 0o640);
        it.hooks();

        // No node has answered yet.
        it.restart(false, Some(wanted));
        assert_eq!(["own", "d/own"].map(|key| mode(&it, key)), [wanted; 2]);
        it.round(values.clone());
        assert_eq!(
            ["edited", "../link", "../moved/a", "theirs"].map(|key| mode(&it, key)),
            [0o640; 4]
        );
        assert_eq!((mode(&it, "d"), it.hooks()), (0o750, String::new()));

        fs::write(it.path("edited"), "1").unwrap();
        it.apply(&[]);
        assert_eq!(mode(&it, "edited"), wanted);
        it.restart(true, Some(wanted));
        it.round(values);
        assert_eq!(mode(&it, "theirs"), wanted);
    }
}

#[test]
fn a_file_that_waits_for_a_new_mode_does_not_make_a_restart_touch_the_others() {
    let mut it = Machine::new();
    it.restart(false, Some(0o640));
    let values = it.news(&["edited=1", "key=1"]);
    it.round(values.clone());
    fs::write(it.path("edited"), "mine").unwrap();
    it.restart(false, Some(0o644));
    chmod(&it, "key", 0o600);
    fs::write(it.path("edited"), "1").unwrap();
    it.restart(false, Some(0o644));
    it.round(values);
    assert_eq!(["edited", "key"].map(|key| mode(&it, key)), [0o644, 0o600]);
}

#[test]
fn a_waiting_file_that_is_written_again_keeps_the_mode_of_its_reload() {
    let mut it = Machine::new();
    it.restart(false, Some(0o640));
    let values = it.news(&["key=1"]);
    it.round(values.clone());
    fs::remove_file(it.path("key")).unwrap();
    it.restart(false, Some(0o644));
    it.round(values);
    assert_eq!(mode(&it, "key"), 0o644);
    chmod(&it, "key", 0o600);
    it.restart(false, Some(0o644));
    assert_eq!(mode(&it, "key"), 0o600);
}

#[test]
fn a_file_that_is_taken_over_gets_the_mode_once() {
    let mut it = Machine::new();
    fs::write(it.path("script"), "1").unwrap();
    chmod(&it, "script", 0o644);
    it.restart(true, Some(0o755));
    let values = it.news(&["script=1"]);
    it.round(values.clone());
    assert_eq!(mode(&it, "script"), 0o755);
    chmod(&it, "script", 0o700);
    it.restart(true, Some(0o755));
    it.round(values);
    assert_eq!(mode(&it, "script"), 0o700);
}

#[test]
fn a_mode_adds_nothing_to_the_state_for_the_files_of_others() {
    let mut it = Machine::new();
    fs::write(it.path("theirs"), "1").unwrap();
    let values = it.news(&["theirs=1"]);
    it.round(values.clone());
    let mentions = |it: &Machine| {
        let state = fs::read_to_string(it.path(&format!("{PRIVATE}/state"))).unwrap();
        state.matches("\"theirs\"").count()
    };
    let without_flag = mentions(&it);
    it.restart(false, Some(0o600));
    it.round(values);
    assert_eq!(mentions(&it), without_flag);
}

#[test]
fn a_file_that_waits_through_several_flags_gets_the_last_one() {
    let mut it = Machine::new();
    it.restart(false, Some(0o640));
    let values = it.news(&["edited=1"]);
    it.round(values.clone());
    fs::write(it.path("edited"), "mine").unwrap();
    it.restart(false, Some(0o600));
    it.restart(false, Some(0o644));
    fs::write(it.path("edited"), "1").unwrap();
    it.round(values);
    assert_eq!(mode(&it, "edited"), 0o644);
}

#[test]
fn a_flag_that_is_new_counts_as_changed() {
    let mut it = Machine::new();
    it.apply(&["key=1"]);
    chmod(&it, "key", 0o600);
    it.restart(false, Some(0o640));
    assert_eq!(mode(&it, "key"), 0o640);
}

#[cfg(target_os = "linux")]
mod acls {
    use rustix::fs::{XattrFlags, getxattr, removexattr, setxattr};

    use super::*;

    const ACCESS: &str = "system.posix_acl_access";

    /// The owner may write, the user 33 may read, and nobody else may do anything. See acl(5).
    fn acl(execute: u16) -> Vec<u8> {
        let entries = [(1, 6 | execute), (2, 4 | execute), (4, 0), (16, 4 | execute), (32, 0)];
        let entries = entries.into_iter().flat_map(|(tag, rights): (u16, u16)| {
            let id: u32 = if tag == 2 { 33 } else { u32::MAX };
            [&tag.to_le_bytes()[..], &rights.to_le_bytes(), &id.to_le_bytes()].concat()
        });
        2_u32.to_le_bytes().into_iter().chain(entries).collect()
    }

    /// Returns whether the file system has such attributes.
    fn set(it: &Machine, key: &str, name: &str, value: &[u8]) -> bool {
        setxattr(it.path(key), name, value, XattrFlags::empty()).is_ok()
    }

    fn get(it: &Machine, key: &str, name: &str) -> Option<Vec<u8>> {
        let mut buffer = [0; 256];
        let size = getxattr(it.path(key), name, &mut buffer[..]).ok()?;
        Some(buffer[..size].to_vec())
    }

    #[test]
    fn an_acl_and_other_attributes_outlast_a_change_and_an_undo() {
        let mut it = Machine::new();
        it.apply(&["key=1"]);
        if !set(&it, "key", ACCESS, &acl(0)) || !set(&it, "key", "user.note", b"mine") {
            return eprintln!("skipped: the file system has no ACLs");
        }
        for changes in [&["key=2"][..], &["key", "key=1"]] {
            changes.iter().for_each(|change| _ = it.apply(&[change]));
            assert_eq!(get(&it, "key", ACCESS), Some(acl(0)));
            assert_eq!(get(&it, "key", "user.note").unwrap(), b"mine");
        }
    }

    #[test]
    fn only_a_new_file_inherits_the_default_acl_of_its_folder() {
        let mut it = Machine::new();
        fs::create_dir(it.path("d")).unwrap();
        if !["d", PRIVATE].iter().all(|key| set(&it, key, "system.posix_acl_default", &acl(1))) {
            return eprintln!("skipped: the file system has no ACLs");
        }
        it.apply(&["d/a=1", "d/e/b=1"]);
        assert_eq!([mode(&it, "d/a"), mode(&it, "d/e/b")], [0o640; 2]);
        assert!(get(&it, "d/e/b", ACCESS).is_some());
        removexattr(it.path("d/a"), ACCESS).unwrap();
        it.apply(&["d/a=2"]);
        assert_eq!(get(&it, "d/a", ACCESS), None);
    }

    #[test]
    fn a_new_file_inherits_from_a_folder_that_comes_back() {
        let mut it = Machine::new();
        it.apply(&["d/a=1"]);
        if !set(&it, "d", "system.posix_acl_default", &acl(1)) {
            return eprintln!("skipped: the file system has no ACLs");
        }
        // Only root can choose any group.
        _ = std::os::unix::fs::chown(it.path("d"), None, Some(33));
        chmod(&it, "d", 0o2755);
        let group = fs::metadata(it.path("d")).unwrap().gid();
        it.apply(&["d/a"]);
        assert!(!it.path("d").exists());
        assert_eq!(it.apply(&["d/b=1", "d/e/c=1"]), NONE);
        for key in ["d/b", "d/e/c"] {
            assert_eq!((mode(&it, key), fs::metadata(it.path(key)).unwrap().gid()), (0o640, group));
            assert!(get(&it, key, ACCESS).is_some());
        }
        assert_eq!(fs::read_dir(it.path(PRIVATE)).unwrap().count(), 1);
    }
}

#[test]
fn a_new_file_gets_the_group_of_a_setgid_folder_and_keeps_it_after_an_undo() {
    let mut it = Machine::new();
    fs::create_dir(it.path("d")).unwrap();
    let own = fs::metadata(it.path("d")).unwrap().gid();
    // Root may choose any group, and others one of theirs.
    let groups = String::from_utf8(Command::new("id").arg("-G").output().unwrap().stdout).unwrap();
    let mut groups = groups.split_whitespace().map(|it| it.parse().unwrap()).chain([33]);
    let chown = |gid| std::os::unix::fs::chown(it.path("d"), None, Some(gid)).is_ok();
    let Some(group) = groups.find(|&gid| gid != own && chown(gid)) else {
        return eprintln!("skipped: this user has only one group");
    };
    chmod(&it, "d", 0o2750);
    it.apply(&["d/e/a=1"]);
    assert_eq!(fs::metadata(it.path("d/e/a")).unwrap().gid(), group);
    chmod(&it, "d", 0o750);
    it.apply(&["d/e/a"]);
    it.apply(&["d/e/a=1"]);
    assert_eq!(fs::metadata(it.path("d/e/a")).unwrap().gid(), group);
}

#[test]
fn the_state_moves_to_its_own_folder_and_still_owns_the_files() {
    let mut it = Machine::new();
    it.apply(&["a=1"]);
    it.state_dir = Some(it.home.path().join("state/web"));
    it.restart(false, None);
    assert_eq!(it.apply(&["a=2", "b=1"]), NONE);
    assert_eq!(it.apply(&["a=bad"]), ["a"]);
    assert_eq!((it.files(), it.path(PRIVATE).exists()), (vec!["a=2".into(), "b=1".into()], false));
    let second = Tree::open(Layout { folder: it.path(""), state_dir: None, mode: None });
    assert!(second.is_err() && !it.path(PRIVATE).exists());
    // Someone replaces the folder.
    fs::rename(it.home.path().join("folder"), it.home.path().join("old")).unwrap();
    fs::create_dir(it.path("")).unwrap();
    assert_eq!(it.apply(&["a=3"]), NONE);
    assert_eq!(it.files(), ["a=3", "b=1"]);
}

#[test]
fn only_the_owner_may_read_a_new_private_key_unless_there_is_a_mode() {
    const KEY: &str = "-----BEGIN EC PRIVATE KEY-----\nAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA\n-----END EC PRIVATE KEY-----\n";
    let mut it = Machine::new();
    let key = |name: &str| format!("{name}={KEY}");
    let json = format!(r#"account.json={{"key":{KEY:?}}}"#);
    it.apply(&[&key("a"), &key("d/b"), &json, "plain=-----BEGIN PUBLIC KEY-----"]);
    assert_eq!(["a", "d/b", "account.json"].map(|key| mode(&it, key)), [0o600; 3]);
    fs::write(it.path("../usual"), "").unwrap();
    assert_eq!(mode(&it, "plain"), mode(&it, "../usual") & 0o644);

    // The operator has let the service's group read this key.
    chmod(&it, "a", 0o640);
    assert_eq!(it.apply(&[&(key("a") + "renewed")]), NONE);
    assert_eq!(it.apply(&["a=bad"]), ["a"]);
    assert_eq!(mode(&it, "a"), 0o640);

    it.restart(false, Some(0o644));
    it.apply(&[&key("c")]);
    assert_eq!(mode(&it, "c"), 0o644);
}
