//! Rounds on a real folder, with real hooks.

mod access;
mod costs;
mod host;
mod restoring;
mod rollouts;

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gossiperd_api::rollout::change::{Change, Value};
use gossiperd_api::rollout::report::Stamp;
use gossiperd_api::rollout::stage::{Peers, Roster};
use tempfile::TempDir;

use self::host::Host;
use super::super::folder::Step;
use super::super::hook::Hooks;
use super::super::tree::{Found, Layout, PRIVATE, Tree};
use super::*;

const GATHER_MS: u64 = 100;

/// An agent whose check refuses the word `bad`, and the word `needs` unless a file `base` exists.
struct Machine {
    home: TempDir,
    agent: Option<Host>,
    version: u64,
    /// Every change that [`Self::news`] has made, oldest first.
    history: Arc<Mutex<Vec<(String, Change)>>>,
    /// These take effect at the next restart.
    settings: Settings,
    health: Option<String>,
    state_dir: Option<PathBuf>,
    source: Source,
    roster: Roster,
}

impl Machine {
    fn new() -> Self {
        let mut machine = Self {
            home: tempfile::tempdir().unwrap(),
            agent: None,
            version: 0,
            history: Arc::default(),
            settings: Settings { gather: Duration::from_millis(GATHER_MS), ..Settings::default() },
            health: None,
            state_dir: None,
            source: Source { has_values: true, ..Source::default() },
            roster: Roster {
                has_reports: Some(true),
                has_heartbeats: [("canary".into(), true)].into(),
                ..Roster::default()
            },
        };
        fs::create_dir(machine.path("")).unwrap();
        machine.restart(false, None);
        machine
    }

    fn path(&self, key: &str) -> PathBuf {
        self.home.path().join("folder").join(key)
    }

    fn restart(&mut self, takes_over: bool, mode: Option<u32>) {
        self.agent = None;
        let home = self.home.path().display();
        let has = |word| format!("grep -rl --exclude-dir={PRIVATE} {word} folder");
        let (bad, needs) = (has("bad"), has("needs"));
        let check = format!(
            "cd {home}; echo check >>log; ! {bad} && {{ [ -e folder/base ] || ! {needs}; }}"
        );
        let hooks = Hooks {
            check: Some(check),
            reload: Some(format!("cd {home}; echo reload >>log; [ ! -e stopped ]")),
            health: self.health.as_ref().map(|it| format!("cd {home}; {it}")),
            timeout: Duration::from_secs(120),
            ..Hooks::default()
        };
        let settings = Settings { take_over: takes_over, ..self.settings.clone() };
        self.agent = Some(Host::new(self.open(mode), hooks, settings));
    }

    fn open(&self, mode: Option<u32>) -> Folder {
        // A hook of another test shares the lock from its fork to its exec.
        loop {
            match Tree::open(Layout {
                folder: self.path(""),
                state_dir: self.state_dir.clone(),
                mode,
            }) {
                Err(error) if error.to_string().contains("uses it") => std::thread::yield_now(),
                tree => return Folder::open(Box::new(tree.unwrap()), "t").unwrap(),
            }
        }
    }

    /// Changes that are made together, after a pause. `a=1` sets a key, and `a` removes it.
    fn news(&mut self, changes: &[&str]) -> News {
        self.version += GATHER_MS + 1;
        let change = |text: &&str| {
            let (key, value) = text.split_once('=').map_or((*text, None), |it| (it.0, Some(it.1)));
            let stamp =
                Stamp { id: Some(format!("a-1-{}", self.version)), version: Some(self.version) };
            let change = Change { stamp, value: value.map(|it| Value::new(it.into())) };
            self.history.lock().unwrap().push((key.into(), change.clone()));
            (key.into(), Some(change))
        };
        changes.iter().map(change).collect()
    }

    /// A step with a round.
    fn step(&mut self, news: News) -> Output {
        let agent = self.agent.as_mut().unwrap();
        agent.now += ROUND_EVERY;
        let peers =
            self.roster.peers("me", self.settings.stage.as_deref(), self.settings.after.as_deref());
        agent.step(Reply::Step(news, self.source.clone()), &peers, &self.history.lock().unwrap())
    }

    /// Returns the keys that aren't applied, with their errors.
    fn round(&mut self, news: News) -> BTreeMap<String, String> {
        let Report { keys, errors, .. } = self.step(news).status.unwrap().report;
        keys.into_iter().filter_map(|(key, it)| Some((key, errors[it.error?].clone()))).collect()
    }

    /// Returns the keys that aren't applied.
    fn apply(&mut self, changes: &[&str]) -> Vec<String> {
        let news = self.news(changes);
        self.round(news).into_keys().collect()
    }

    /// The hooks that have run since the last call.
    fn hooks(&self) -> String {
        let log = self.home.path().join("log");
        let text = fs::read_to_string(&log).unwrap_or_default();
        fs::write(log, "").unwrap();
        text.trim().replace('\n', " ")
    }

    /// Files as `a=1`, and empty folders as `a/`.
    fn files(&self) -> Vec<String> {
        fn list(path: &Path, name: &str, files: &mut Vec<String>) {
            let Ok(entries) = fs::read_dir(path) else {
                return files.push(format!("{name}={}", fs::read_to_string(path).unwrap()));
            };
            let names =
                Vec::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()));
            if names.is_empty() {
                files.push(format!("{name}/"));
            }
            for child in names.iter().filter(|it| *it != PRIVATE) {
                list(&path.join(child), format!("{name}/{child}").trim_start_matches('/'), files);
            }
        }
        let mut files = Vec::new();
        list(&self.path(""), "", &mut files);
        files.sort();
        files
    }
}

const NONE: [&str; 0] = [];

#[test]
fn only_a_changed_file_runs_the_hooks() {
    let mut it = Machine::new();
    assert_eq!(it.apply(&["a=1", "d/e/b=2", "never"]), NONE);
    assert_eq!(it.hooks(), "check reload");
    let inode = fs::metadata(it.path("a")).unwrap().ino();
    it.apply(&["a=1"]);
    it.restart(false, None);
    it.apply(&["a=1", "d/e/b=2"]);
    assert_eq!((it.hooks(), fs::metadata(it.path("a")).unwrap().ino()), (String::new(), inode));
    it.apply(&["d/e/b"]);
    assert_eq!((it.hooks(), it.files()), ("check reload".into(), vec!["a=1".into()]));
    fs::remove_file(it.path("a")).unwrap();
    it.apply(&[]);
    assert_eq!(it.files(), ["a=1"]);
    assert_eq!(fs::read_dir(it.path(PRIVATE)).unwrap().count(), 1);
}

#[test]
fn a_bad_value_holds_back_its_batch_and_no_other() {
    let mut it = Machine::new();
    it.apply(&["a=1", "b=1", "c=1"]);
    it.hooks();
    assert_eq!(it.apply(&["a=bad", "b", "d/e=2"]), ["a", "b", "d/e"]);
    it.apply(&[]);
    assert_eq!(it.hooks(), "check");
    assert_eq!(it.apply(&["c=2"]), ["a", "b", "d/e"]);
    assert_eq!(it.files(), ["a=1", "b=1", "c=2"]);
    assert_eq!(it.apply(&["a=1"]), NONE);
    assert_eq!(it.files(), ["a=1", "c=2", "d/e=2"]);
}

#[test]
fn a_later_change_can_repair_a_rejected_one_beside_a_bad_one() {
    let mut it = Machine::new();
    it.apply(&["user=needs"]);
    it.apply(&["x=bad"]);
    assert_eq!(it.apply(&["base=1"]), ["x"]);
    assert_eq!(it.files(), ["base=1", "user=needs"]);
}

#[test]
fn a_backlog_is_bisected_and_reloaded_once() {
    let mut it = Machine::new();
    let mut news = News::new();
    for number in 0..64 {
        news.extend(it.news(&[&format!("k{number}={}", if number == 5 { "bad" } else { "1" })]));
    }
    assert_eq!(Vec::from_iter(it.round(news).into_keys()), ["k5"]);
    assert_eq!((it.files().len(), it.hooks()), (63, "check ".repeat(13) + "reload"));
}

#[test]
fn no_key_leaves_the_folder() {
    let mut it = Machine::new();
    let outside = it.home.path().join("outside");
    fs::create_dir(&outside).unwrap();
    fs::write(outside.join("file"), "theirs").unwrap();
    symlink(&outside, it.path("door")).unwrap();
    symlink(outside.join("file"), it.path("link")).unwrap();
    it.restart(true, None);
    let absolute = format!("{}/x=1", outside.display());
    let keys = ["../outside/x=1", &absolute, "door/file=1", "a//b=1", "./a=1", "a/=1", "..=1"];
    assert_eq!(it.apply(&keys).len(), keys.len());
    assert_eq!(
        it.apply(&[".gossiper-sync/state=1", "a\nb=1", "link=1", "$(a) b=1"]).len(),
        keys.len() + 2
    );
    assert_eq!(it.files(), ["$(a) b=1", "door/file=theirs", "link=1"]);
}

#[test]
fn a_folder_that_was_moved_away_gets_no_more_changes() {
    let mut it = Machine::new();
    it.apply(&["a=1"]);
    let moved = it.home.path().join("moved");
    fs::rename(it.home.path().join("folder"), &moved).unwrap();
    assert_eq!(it.apply(&["a=2"]), ["a"]);
    fs::create_dir(it.path("")).unwrap();
    assert_eq!(it.apply(&[]), NONE);
    assert_eq!((it.files(), fs::read(moved.join("a")).unwrap()), (vec!["a=2".into()], b"1".into()));
}

#[test]
fn foreign_and_edited_files_stay_unless_they_are_taken_over() {
    let mut it = Machine::new();
    it.apply(&["edited=1"]);
    for name in ["edited", "same", "other", "removed", "no-key"] {
        fs::write(it.path(name), "x").unwrap();
    }
    let before = it.files();
    assert_eq!(it.apply(&["edited", "same=x", "other=2", "removed"]), ["edited", "other"]);
    assert_eq!(it.apply(&["same=2"]), ["edited", "other", "same"]);
    assert_eq!(it.files(), before);
    it.restart(true, None);
    assert_eq!(it.apply(&["other=bad"]), ["other"]);
    assert_eq!(it.files(), before);
    assert_eq!(it.apply(&["edited", "same=2", "other=2", "removed"]), NONE);
    assert_eq!(it.files(), ["no-key=x", "other=2", "removed=x", "same=2"]);
}

#[test]
fn a_removal_is_not_applied_while_the_foreign_file_with_its_value_stays() {
    let mut it = Machine::new();
    fs::write(it.path("a"), "1").unwrap();
    assert_eq!(it.apply(&["a=1"]), NONE);
    assert_eq!(it.apply(&["a"]), ["a"]);
    fs::remove_file(it.path("a")).unwrap();
    assert_eq!(it.apply(&[]), NONE);
    fs::write(it.path("a"), "theirs").unwrap();
    assert_eq!(it.apply(&[]), NONE);
    assert_eq!(it.files(), ["a=theirs"]);
}

#[test]
fn a_value_beyond_the_limit_of_the_api_is_rolled_back() {
    let mut it = Machine::new();
    it.apply(&["a=1"]);
    assert_eq!(it.apply(&[&format!("a=bad{}", "\n".repeat(2 << 20))]), ["a"]);
    assert_eq!(fs::metadata(it.path("a")).unwrap().len(), 1);
}

#[test]
fn a_file_and_a_folder_of_one_name_take_turns() {
    let mut it = Machine::new();
    assert_eq!(it.apply(&["a=1", "a/b=1"]), ["a/b"]);
    assert_eq!(it.apply(&["a", "a/b=bad"]), ["a", "a/b"]);
    assert_eq!(it.files(), ["a=1"]);
    assert_eq!(it.apply(&["a/b=2"]), NONE);
    assert_eq!(it.apply(&["a=3"]), ["a"]);
    assert_eq!(it.apply(&["a=bad", "a/b"]), ["a", "a/b"]);
    assert_eq!(it.files(), ["a/b=2"]);
    assert_eq!(it.apply(&["a=4"]), NONE);
    assert_eq!(it.files(), ["a=4"]);
}

#[test]
fn files_keep_their_modes_unless_one_is_given() {
    let mut it = Machine::new();
    let mode = |it: &Machine, key| fs::metadata(it.path(key)).unwrap().mode() & 0o777;
    it.apply(&["a=1"]);
    fs::set_permissions(it.path("a"), Permissions::from_mode(0o600)).unwrap();
    it.apply(&["a=2"]);
    assert_eq!(mode(&it, "a"), 0o600);
    it.restart(false, Some(0o660));
    it.apply(&["a=3", "d/b=1"]);
    assert_eq!(["a", "d", "d/b", PRIVATE].map(|key| mode(&it, key)), [0o660, 0o770, 0o660, 0o700]);
}

#[test]
fn older_changes_and_unknown_keys_leave_the_files_alone_after_a_restart() {
    let mut it = Machine::new();
    let mut old = it.news(&["a=old", "b", "gone=old"]);
    it.apply(&["a=1", "b=1", "c=1", "gone"]);
    it.restart(false, None);
    old.insert("c".into(), None);
    it.round(old);
    assert_eq!(it.files(), ["a=1", "b=1", "c=1"]);
}

#[test]
fn a_failed_reload_is_repeated_also_after_a_restart() {
    let mut it = Machine::new();
    let stopped = it.home.path().join("stopped");
    fs::write(&stopped, "").unwrap();
    assert_eq!(it.apply(&["a=1"]), ["a"]);
    it.restart(false, None);
    fs::remove_file(stopped).unwrap();
    assert_eq!(it.apply(&["a=1"]), NONE);
    it.apply(&[]);
    assert_eq!(it.hooks(), "check reload reload");
}

#[test]
fn a_rollback_after_a_crash_spares_a_file_that_was_repaired_by_hand() {
    let mut it = Machine::new();
    it.apply(&["a=1", "b=1", "c=1"]);
    let news = it.news(&["a=2", "b=2", "c", "d/e=2"]);
    it.agent = None;
    let mut folder = it.open(None);
    let steps = Vec::from_iter(news.iter().map(|(key, change)| {
        let (change, old): (_, Found) = (change.as_ref().unwrap(), folder.look(key).unwrap());
        let bytes = change.value.as_ref().map(|_| &b"2"[..]);
        Step { key, old, bytes, record: crate::folder::Record::of(change) }
    }));
    folder.begin(&steps).unwrap();
    drop(folder);
    assert_eq!(it.files(), ["a=2", "b=2", "d/e=2"]);
    fs::write(it.path("b"), "repaired").unwrap();
    it.restart(false, None);
    assert_eq!(it.files(), ["a=1", "b=repaired", "c=1"]);
}

#[test]
fn a_hook_that_hangs_is_killed_and_its_output_is_bounded() {
    let hooks = |check: &str, timeout| Hooks {
        check: Some(check.into()),
        reload: None,
        health: None,
        timeout,
        ..Hooks::default()
    };
    let error =
        hooks("sleep 600 & sleep 600", Duration::from_millis(50)).run(Hook::Check).unwrap_err();
    assert_eq!(error, "check: killed after 50ms");
    let error = hooks("seq 100000; echo why >&2; exit 3", Duration::from_secs(120))
        .run(Hook::Check)
        .unwrap_err();
    assert!(error.len() < 1_100 && error.ends_with("100000\nwhy"), "{error}");
}

#[test]
fn a_single_sync_tells_systemd_nothing() {
    for once in [true, false] {
        let mut it = Machine::new();
        (it.settings.once, it.source.is_caught_up) = (once, true);
        it.restart(false, None);
        assert_eq!((it.apply(&["a=1"]).len(), it.hooks()), (0, "check reload".into()));
        assert_eq!(it.agent.unwrap().events.contains(&"Ready".into()), !once);
    }
}
