//! Rollbacks of folders that someone else, or an earlier release, has changed.

use super::*;
use crate::simulation::disk::Memory;

#[test]
fn a_file_that_was_changed_by_hand_comes_back_as_the_good_revision_has_it() {
    for by_hand in [None, Some("sick")] {
        let mut it = Machine::canary();
        it.apply(&["a=1", "b=1"]);
        it.soak();
        match by_hand {
            Some(text) => fs::write(it.path("a"), text).unwrap(),
            None => fs::remove_file(it.path("a")).unwrap(),
        }
        // The agent is down meanwhile, so it never sees the service fail before the change.
        it.restart(false, None);
        it.apply(&["a=sick"]);
        it.soak();
        assert_eq!(it.files(), ["a=1", "b=1"]);
        // The topic still has the bad value.
        fs::remove_file(it.path("a")).unwrap();
        it.apply(&[]);
        assert_eq!(it.files(), ["a=1", "b=1"]);
    }
}

#[test]
fn an_override_does_not_cost_a_machine_its_way_back() {
    let mut it = Machine::canary();
    it.apply(&["a=1", "b=1"]);
    it.soak();
    fs::remove_file(it.path("a")).unwrap();
    let news = it.news(&["a", "b=sick"]);
    it.release(it.version);
    it.agent.as_mut().unwrap().is_history_down = true;
    let held = it.step(news).status.unwrap().report.rollout.held;
    assert_eq!(held.unwrap(), "can't read the history of a: 503");
    it.agent.as_mut().unwrap().is_history_down = false;
    it.apply(&[]);
    assert_eq!(it.files(), ["b=sick"]);
    it.apply(&[]);
    assert_eq!(it.files(), ["a=1", "b=1"]);
}

#[test]
fn the_removal_of_a_file_that_is_gone_already_needs_the_check() {
    let mut it = Machine::canary();
    it.apply(&["a=needs", "base=1"]);
    it.soak();
    fs::remove_file(it.path("base")).unwrap();
    it.history.lock().unwrap().clear();
    it.hooks();
    assert_eq!((it.apply(&["base"]), it.hooks()), (vec!["base".into()], "check".into()));
}

#[test]
fn a_rollback_waits_for_an_edited_file_and_leaves_a_foreign_one() {
    let mut it = Machine::canary();
    it.apply(&["a=1", "b=1"]);
    it.soak();
    fs::write(it.path("theirs"), "1").unwrap();
    it.apply(&["a=sick", "b=2", "theirs=1"]);
    fs::write(it.path("b"), "mine").unwrap();
    it.hooks();
    assert_eq!((it.apply(&[]), it.hooks()), (vec!["b".into()], String::new()));
    assert_eq!(it.files(), ["a=sick", "b=mine", "theirs=1"]);
    fs::remove_file(it.path("b")).unwrap();
    let rollout = it.step(News::new()).status.unwrap().report.rollout;
    assert_eq!(it.files(), ["a=1", "b=1", "theirs=1"]);
    assert_eq!((rollout.revision, it.hooks()), (rollout.good, "reload".into()));
}

#[test]
fn a_set_that_version_0_5_0_has_never_loaded_is_rolled_back_after_an_upgrade() {
    let mut it = Machine::canary();
    it.health = None;
    it.restart(false, None);
    it.apply(&["a=1"]);
    fs::write(it.path("../stopped"), "").unwrap();
    it.apply(&["a=2"]);
    // Without `--health`, that version calls each set proven.
    let path = it.path(PRIVATE).join("state");
    let mut state: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let revisions = state.as_object_mut().unwrap().remove("revisions").unwrap();
    state["trial"] = serde_json::json!({
        "set": revisions["runs"]["set"],
        "health": "Unknown",
        "is_proven": true,
        "credit_ms": 0,
        "is_disturbed": false,
        "previous": {"set": revisions["fallback"], "healthy_ms": 5_000},
    });
    fs::write(path, state.to_string()).unwrap();
    it.restart(false, None);
    let claim = it.step(it.values()).status.unwrap().claim.unwrap();
    assert!(claim.good.is_none());
    it.apply(&[]);
    it.apply(&[]);
    assert_eq!(it.files(), ["a=1"]);
}

#[test]
fn a_revision_that_fills_the_disk_is_rolled_back() {
    let (mut it, disk) = (Machine::canary(), Memory::default());
    let full = it.path("../full");
    let hooks = Hooks {
        check: None,
        reload: None,
        health: Some(format!("[ ! -e '{}' ]", full.display())),
        timeout: Duration::from_secs(120),
        ..Hooks::default()
    };
    it.agent = Some(Host::new(
        Folder::open(Box::new(disk.clone()), "t").unwrap(),
        hooks,
        it.settings.clone(),
    ));
    it.apply(&["a=1"]);
    it.soak();
    it.apply(&["a=2"]);
    let used = disk.contents().private.values().map(Vec::len).sum();
    disk.contents().capacity = Some(used);
    fs::write(full, "").unwrap();
    it.apply(&[]);
    it.apply(&[]);
    assert_eq!(disk.contents().files["a"], "1");
}
