//! Health, the gate, and new machines, on real folders. `simulation.rs` has the rules themselves.

mod rollbacks;
mod survivors;

use futures_util::FutureExt as _;
use gossiperd_api::rollout::change::override_value;

use super::*;

impl Machine {
    /// It is unhealthy while a file has the word `sick`. Its soak ends with its first probe.
    fn canary() -> Self {
        let mut it = Self::new();
        it.health = Some(format!("! grep -rq --exclude-dir={PRIVATE} sick folder"));
        (it.settings.stage, it.settings.soak) = (Some("canary".into()), Some(Duration::ZERO));
        it.source.is_caught_up = true;
        it.restart(false, None);
        it
    }

    fn fleet() -> Self {
        let mut it = Self::new();
        (it.settings.stage, it.settings.after) = (Some("fleet".into()), Some("canary".into()));
        (it.settings.soak, it.source.is_caught_up) = (Some(Duration::ZERO), true);
        it.restart(false, None);
        it
    }

    /// Takes steps until the agent has a verdict on its files.
    fn soak(&mut self) -> Output {
        loop {
            let output = self.step(News::new());
            let Status { report, heartbeat, .. } = output.status.as_ref().unwrap();
            if report.rollout.unhealthy.is_some() || heartbeat.runs.as_ref().unwrap().healthy_ms > 0
            {
                return output;
            }
        }
    }

    fn hear(&mut self, canary: Output) {
        let Status { report, heartbeat, .. } = canary.status.unwrap();
        self.roster.reports.insert("web1".into(), Some(report.rollout));
        self.roster.heartbeats.insert("canary/web1/0".into(), heartbeat);
    }

    /// `gossiperd override`.
    fn release(&mut self, version: u64) {
        let value = override_value(&self.history.lock().unwrap().iter().cloned().collect());
        (self.source.release, self.source.released_at) = (Some(value.into()), Some(version));
    }

    /// The newest change of each key, as a node sends them to an agent that starts.
    fn values(&self) -> News {
        self.history
            .lock()
            .unwrap()
            .iter()
            .map(|(key, it)| (key.clone(), Some(it.clone())))
            .collect()
    }

    fn join(&mut self, other: &Self) -> Output {
        self.history.lock().unwrap().clone_from(&other.history.lock().unwrap());
        self.source.is_caught_up = true;
        self.step(other.values())
    }
}

#[test]
fn an_unhealthy_set_is_rolled_back_after_a_crash_and_stays_out_until_it_is_written_again() {
    let mut it = Machine::canary();
    it.apply(&["a=1", "d/b=1"]);
    it.soak();
    it.apply(&["a=sick", "d/b", "c=1"]);
    assert_eq!(it.files(), ["a=sick", "c=1"]);
    it.restart(false, None);
    it.hooks();
    // No node answers.
    it.source.has_values = false;
    it.step(News::new());
    it.step(News::new());
    assert_eq!((it.files(), it.hooks()), (vec!["a=1".into(), "d/b=1".into()], "reload".into()));

    it.restart(false, None);
    it.source.has_values = true;
    let errors = it.round(it.values());
    assert!(errors["a"].ends_with("(it has gone back to the previous files)"), "{errors:?}");
    // Only that revision is barred, so its innocent files come with the correction.
    assert_eq!(it.apply(&["a=2"]), NONE);
    assert_eq!(it.files(), ["a=2", "c=1"]);
}

#[test]
fn the_renewal_of_a_ttl_does_not_bring_an_unhealthy_value_back() {
    let mut it = Machine::canary();
    it.apply(&["a=1"]);
    it.soak();
    for _ in 0..2 {
        let mut news = it.news(&["a=sick"]);
        news.values_mut().flatten().flat_map(|it| &mut it.value).for_each(|it| it.has_ttl = true);
        it.hooks();
        it.round(news);
        it.soak();
    }
    assert_eq!((it.files(), it.hooks()), (vec!["a=1".into()], String::new()));
}

#[test]
fn files_that_were_taken_over_come_back_with_the_last_good_revision() {
    let mut it = Machine::canary();
    it.apply(&["b=1"]);
    it.soak();
    fs::write(it.path("a"), "by hand").unwrap();
    it.restart(true, None);
    it.apply(&["a=sick", "b=1"]);
    it.apply(&[]);
    assert_eq!(it.files(), ["a=by hand", "b=1"]);
}

#[test]
fn a_later_stage_takes_whole_sets_and_an_override_counts_for_one_change() {
    let (mut canary, mut fleet) = (Machine::canary(), Machine::fleet());
    canary.apply(&["a=1", "b=1"]);
    let report = fleet.join(&canary).status.unwrap().report;
    assert!(report.keys.is_empty() && report.rollout.held.is_some() && fleet.files().is_empty());
    fleet.hear(canary.soak());
    fleet.join(&canary);
    assert_eq!(fleet.files(), ["a=1", "b=1"]);

    // The canary rejects the revision, so the fleet takes nothing. It still repairs its own set.
    canary.apply(&["c=bad"]);
    canary.apply(&["b"]);
    fleet.hear(canary.soak());
    fs::remove_file(fleet.path("a")).unwrap();
    let held = fleet.join(&canary).status.unwrap().report.rollout.held.unwrap();
    assert!(held.starts_with("the stage canary has failed at web1: check: "), "{held}");
    assert_eq!(fleet.files(), ["a=1", "b=1"]);

    fleet.release(canary.version);
    assert_eq!(fleet.apply(&[]), ["b", "c"]);
    canary.apply(&["c=2"]);
    fleet.join(&canary);
    assert_eq!(fleet.files(), ["a=1", "b=1"]);
    fleet.release(canary.version);
    fleet.apply(&[]);
    assert_eq!(fleet.files(), ["a=1", "c=2"]);
}

#[test]
fn an_override_does_not_pass_the_removal_of_keys_that_were_added_after_it() {
    let (mut canary, mut fleet) = (Machine::canary(), Machine::fleet());
    canary.apply(&["a=1"]);
    fleet.join(&canary);
    fleet.release(canary.version);
    fleet.apply(&[]);
    for change in ["b=1", "c=1"] {
        canary.apply(&[change]);
        fleet.hear(canary.soak());
        fleet.join(&canary);
    }
    canary.apply(&["b", "c"]);
    fleet.join(&canary);
    assert_eq!(fleet.files(), ["a=1", "b=1", "c=1"]);
    fleet.release(canary.version);
    fleet.apply(&[]);
    assert_eq!(fleet.files(), ["a=1"]);
}

#[test]
fn an_override_passes_a_removal_from_a_clock_that_is_ahead() {
    let (mut canary, mut fleet) = (Machine::canary(), Machine::fleet());
    canary.apply(&["a=1", "b=1"]);
    fleet.hear(canary.soak());
    fleet.join(&canary);
    let behind = canary.version;
    canary.version += 60_000;
    canary.apply(&["b"]);
    fleet.join(&canary);
    assert_eq!(fleet.files(), ["a=1", "b=1"]);
    fleet.release(behind);
    fleet.apply(&[]);
    assert_eq!(fleet.files(), ["a=1"]);
}

#[test]
fn a_canary_whose_file_was_edited_vouches_for_nothing() {
    let mut it = Machine::canary();
    it.apply(&["a=1"]);
    it.soak();
    fs::write(it.path("a"), "edited").unwrap();
    let heartbeat = it.step(News::new()).status.unwrap().heartbeat;
    assert_eq!((heartbeat.runs.unwrap().healthy_ms, heartbeat.failure.is_some()), (0, true));
}

#[test]
fn a_new_machine_takes_the_set_that_the_earlier_stage_has_soaked() {
    let mut canary = Machine::canary();
    canary.apply(&["a=1", "b=1"]);
    canary.apply(&["a=2"]);
    canary.soak();
    let news = canary.news(&["a=sick", "b", "c=1"]);
    // First during the soak, and then after the rollback.
    for output in [canary.step(news), canary.soak()] {
        let mut fleet = Machine::fleet();
        fleet.hear(output);
        let output = fleet.join(&canary);
        assert_eq!((fleet.files(), output.is_filled), (vec!["a=2".into(), "b=1".into()], true));
        let held = output.status.unwrap().report.rollout.held.unwrap();
        assert!(held.ends_with("(it has fallen back to earlier files)"), "{held}");
    }
}

#[test]
fn a_canary_that_fails_while_the_agent_reads_a_history_still_holds_the_revision() {
    for (is_new, fails) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut canary, mut fleet) = (Machine::canary(), Machine::fleet());
        canary.apply(&["a=1"]);
        fleet.hear(canary.soak());
        if is_new {
            // The machine needs the history to rebuild the revision that the canary has soaked.
            canary.news(&["a=2"]);
            fleet.hear(canary.step(canary.values()));
        } else {
            // The machine needs the history for a copy of its own revision's file.
            fleet.join(&canary);
            fs::write(fleet.path("a"), "edited").unwrap();
            fleet.restart(true, None);
            canary.apply(&["a=2"]);
            fleet.hear(canary.soak());
        }
        let (before, mut roster) = (fleet.files(), fleet.roster.clone());
        roster.heartbeats.values_mut().for_each(|it| it.failure = fails.then(|| "health".into()));
        fleet.agent.as_mut().unwrap().peers_after_history =
            Some(roster.peers("me", Some("fleet"), Some("canary")));
        fleet.join(&canary);
        assert!(fleet.agent.as_ref().unwrap().peers_after_history.is_none());
        assert_eq!(fleet.files() == before, fails, "is_new: {is_new}");
    }
}

#[test]
fn a_new_machine_takes_the_newest_values_that_pass_its_check() {
    let mut old = Machine::new();
    for changes in [
        &["a=1", "b=1", "x=1"][..],
        &["a=2", "b=2"],
        &["a=bad", "b=3", "c=3"],
        &["x=2"],
        &["x=bad"],
    ] {
        old.apply(changes);
    }
    let mut new = Machine::new();
    let output = new.join(&old);
    assert_eq!((new.files(), output.is_filled), (old.files(), true));
    assert_eq!(new.files(), ["a=2", "b=2", "x=2"]);
    let errors = new.round(News::new());
    assert!(errors["a"].ends_with("(it has fallen back to earlier files)"), "{errors:?}");
    assert_eq!(new.hooks().matches("reload").count(), 1);
}

#[test]
fn a_new_machine_also_gets_the_files_that_a_rejected_import_has_removed() {
    let (mut old, mut new) = (Machine::new(), Machine::new());
    for changes in [&["mime=1", "site=1", "gone=1"][..], &["gone"], &["www=bad", "site"]] {
        old.apply(changes);
    }
    new.join(&old);
    assert_eq!(new.apply(&[]), ["site", "www"]);
    assert_eq!([new.files(), old.files()], [["mime=1", "site=1"]; 2]);
}

#[test]
fn the_files_of_another_cluster_never_come_back() {
    let mut it = Machine::canary();
    it.source.cluster = serde_json::from_str(r#"["0000000000000001"]"#).unwrap();
    it.apply(&["a=staging"]);
    it.soak();
    it.restart(true, None);
    it.source.cluster = serde_json::from_str(r#"["0000000000000002"]"#).unwrap();
    it.apply(&["a=sick"]);
    it.soak();
    assert_eq!(it.files(), ["a=sick"]);
}

#[test]
fn a_folder_for_which_no_value_passes_is_searched_again_except_with_once() {
    for (once, checks) in [(false, "check check check check"), (true, "check check")] {
        let (mut old, mut new) = (Machine::new(), Machine::new());
        new.settings.once = once;
        new.restart(false, None);
        old.apply(&["a=bad"]);
        old.apply(&["a=bad too"]);
        assert!(!new.join(&old).is_filled);
        new.apply(&[]);
        assert_eq!(new.hooks(), checks);
    }
}

#[test]
fn a_change_whose_check_has_hung_does_not_delay_other_changes() {
    let mut batches = Batches::new(Duration::ZERO);
    let keys = ["hangs".to_owned(), "other".to_owned()];
    let (stamp, mut attempts) = (Stamp::default(), Vec::new());
    for count in 1..=2 {
        batches.update(
            keys[..count].iter().map(|key| (key, &stamp)).collect(),
            &[],
            Duration::ZERO,
        );
        let mut attempt = async |keys: &[&str]| {
            attempts.push(keys.join(" "));
            if keys == ["other"] { Ok(()) } else { Err(batches::Setback::Hung(String::new())) }
        };
        batches.apply(false, &mut attempt).now_or_never().unwrap();
    }
    assert_eq!(attempts, keys);
}

#[test]
fn a_rejected_value_is_checked_again_only_before_the_agent_is_ready() {
    for mut it in [Machine::new(), Machine::canary()] {
        it.source.is_caught_up = true;
        it.apply(&["a=1", "b=1"]);
        it.apply(&["a=bad"]);
        (it.health, it.settings.check_retries) = (None, 3);
        for (is_node_late, expected) in [(false, "Check Ready"), (true, "Ready")] {
            it.restart(false, None);
            if is_node_late {
                let source = std::mem::take(&mut it.source);
                it.step(News::new());
                it.source = source;
            }
            assert!(it.round(it.values())["a"].starts_with("check: "));
            assert_eq!(it.apply(&[]), ["a"]);
            assert_eq!(it.agent.as_ref().unwrap().events.join(" "), expected);
        }
        // Nor does the repair of another file bring it along.
        it.hooks();
        fs::remove_file(it.path("b")).unwrap();
        assert_eq!((it.apply(&[]).len(), it.hooks()), (1, "check reload".into()));
    }
}

#[test]
fn without_a_health_command_a_reload_that_keeps_failing_is_rolled_back() {
    let mut it = Machine::canary();
    it.health = None;
    it.restart(false, None);
    it.apply(&["a=1"]);
    fs::write(it.path("../stopped"), "").unwrap();
    it.apply(&["a=2"]);
    it.apply(&[]);
    assert_eq!(it.files(), ["a=2"]);
    assert!(it.round(News::new())["a"].ends_with("(it has gone back to the previous files)"));
    assert_eq!(it.files(), ["a=1"]);
}

#[test]
fn a_revision_gets_its_check_retries_and_is_barred_after_the_last() {
    let mut it = Machine::canary();
    it.settings.check_retries = 2;
    it.restart(false, None);
    it.apply(&["a=1"]);
    it.hooks();
    assert_eq!(
        [&["a=bad"][..], &[], &[], &[]].map(|changes| it.apply(changes).len()),
        [0, 0, 1, 1]
    );
    assert_eq!(it.hooks(), "check check check");
}

#[test]
fn a_new_machine_that_has_fallen_back_is_ready_only_after_its_last_retry() {
    for mut it in [Machine::new(), Machine::canary()] {
        (it.source.is_caught_up, it.settings.ready_when_filled) = (true, true);
        (it.health, it.settings.check_retries) = (None, 2);
        it.restart(false, None);
        it.news(&["a=1"]);
        let mut news = it.news(&["a=bad"]);
        let (history, host) = (it.history.lock().unwrap().clone(), it.agent.as_mut().unwrap());
        for _ in 0..60 {
            let reply = Reply::Step(std::mem::take(&mut news), it.source.clone());
            host.step(reply, &Peers { is_known: true, ..Peers::default() }, &history);
            host.now += STEP_EVERY;
        }
        assert!(host.events.join(" ").ends_with("Check Ready Reload"), "{:?}", host.events);
        assert_eq!(it.files(), ["a=1"]);
    }
}

#[test]
fn the_retries_of_a_first_check_end_before_the_agent_is_ready() {
    for mut it in [Machine::new(), Machine::canary()] {
        it.source.is_caught_up = true;
        it.apply(&["a=1"]);
        (it.health, it.settings.check_retries) = (None, 10);
        it.restart(false, None);
        let (mut news, host) = (it.news(&["a=bad"]), it.agent.as_mut().unwrap());
        for _ in 0..60 {
            let reply = Reply::Step(std::mem::take(&mut news), it.source.clone());
            host.step(reply, &Peers { is_known: true, ..Peers::default() }, &[]);
            host.now += STEP_EVERY;
        }
        assert_eq!(host.events.join(" "), "Check Check Check Check Ready");
    }
}

#[test]
fn an_isolated_node_fills_a_folder_if_it_has_been_current_and_its_newest_values_pass() {
    for (has_been_current, once, newest, is_filled) in [
        (true, false, "a=2", true),
        (false, false, "a=2", false),
        (true, true, "a=2", false),
        (true, false, "a=bad", false),
        (true, false, "a", false),
    ] {
        let mut it = Machine::new();
        (it.source.has_stale_values, it.settings.once) = (has_been_current, once);
        it.restart(false, None);
        it.news(&["a=1"]);
        let news = it.news(&[newest]);
        assert_eq!(it.step(news).is_filled, is_filled, "{has_been_current} {once} {newest}");
    }
}
