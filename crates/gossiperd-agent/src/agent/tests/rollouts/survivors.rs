//! Hooks that the agent can't kill. The tests' host panics if a hook starts beside a survivor that should block it.

use super::*;

impl Machine {
    fn host(&mut self) -> &mut Host {
        self.agent.as_mut().unwrap()
    }

    fn end_survivor(&mut self) {
        assert!(self.host().survivors.pop().is_some());
    }
}

#[test]
fn no_rollback_waits_for_a_survivor_and_no_later_revision_is_blamed_for_it() {
    for (hook, bad_change) in [(Hook::Check, "a=bad"), (Hook::Reload, "a=2")] {
        let mut it = Machine::canary();
        it.apply(&["a=1"]);
        it.soak();
        it.host().unkillable = Some(hook);
        if hook == Hook::Reload {
            fs::write(it.path("../stopped"), "").unwrap();
        }
        it.apply(&[bad_change]);
        for _ in 0..3 {
            it.apply(&[]);
        }
        assert_eq!((it.apply(&[]), it.files()), (vec!["a".into()], vec!["a=1".into()]), "{hook:?}");

        let news = it.news(&["a=3"]);
        let report = it.step(news).status.unwrap().report;
        assert!(report.rollout.held.unwrap().contains("can't kill"), "{hook:?}");
        assert_eq!((report.errors, it.files()), (vec![], vec!["a=1".into()]), "{hook:?}");

        _ = fs::remove_file(it.path("../stopped"));
        it.end_survivor();
        assert_eq!(it.apply(&[]), NONE);
        assert_eq!(it.soak().status.unwrap().report.failure(), None);
        assert_eq!(it.files(), ["a=3"]);
    }
}

/// A canary whose health command has hung with a bad file, and is still running.
fn canary_with_surviving_probe() -> Machine {
    let mut it = Machine::canary();
    it.apply(&["a=1"]);
    it.soak();
    it.host().unkillable = Some(Hook::Health);
    it.apply(&["a=sick"]);
    it.hooks();
    it.apply(&[]);
    assert_eq!(it.host().survivors.len(), 1);
    it
}

#[test]
fn a_surviving_health_command_delays_only_the_next_health_command() {
    let mut it = canary_with_surviving_probe();
    assert_eq!((it.files(), it.hooks()), (vec!["a=1".into()], "reload".into()));
    assert_eq!(it.apply(&["a=3"]), NONE);
    assert_eq!((it.files(), it.hooks()), (vec!["a=3".into()], "check reload".into()));
    // No revision passes without its probes.
    assert!((0..3).all(|_| it.step(News::new()).status.unwrap().report.rollout.soaking));
    it.end_survivor();
    assert!(!it.soak().status.unwrap().report.rollout.soaking);
}

#[test]
fn one_surviving_probe_excuses_no_bad_change_but_a_second_one_does() {
    for (probes, kept) in [(1, "a=1"), (2, "a=sick")] {
        let mut it = Machine::canary();
        it.health =
            Some(format!("! test -e outage && ! grep -rq --exclude-dir={PRIVATE} sick folder"));
        it.restart(false, None);
        it.apply(&["a=1"]);
        it.soak();
        it.host().unkillable = Some(Hook::Health);
        fs::write(it.path("../outage"), "").unwrap();
        for _ in 0..probes {
            it.host().survivors.clear();
            it.apply(&[]);
            assert_eq!(it.host().survivors.len(), 1);
        }
        fs::remove_file(it.path("../outage")).unwrap();
        it.apply(&["a=sick"]);
        assert_eq!(it.files(), ["a=sick"]);
        it.end_survivor();
        it.apply(&[]);
        assert_eq!(it.files(), [kept], "after {probes} probes");
    }
}

#[test]
fn a_check_that_survives_beside_a_health_command_blocks_the_next_change() {
    let mut it = canary_with_surviving_probe();
    it.host().unkillable = Some(Hook::Check);
    it.apply(&["a=bad"]);
    it.apply(&["a=3"]);
    assert_eq!((it.host().survivors.len(), it.files()), (2, vec!["a=1".into()]));
    it.end_survivor();
    assert_eq!((it.apply(&[]).len(), it.files()), (0, vec!["a=3".into()]));
}

#[test]
fn a_surviving_reload_stays_a_failure_and_sees_no_unchecked_file() {
    let mut it = Machine::new();
    it.host().unkillable = Some(Hook::Reload);
    fs::write(it.path("../stopped"), "").unwrap();
    assert_eq!(it.apply(&["a=1"]), ["a"]);
    fs::remove_file(it.path("../stopped")).unwrap();
    assert_eq!((it.apply(&["b=1"]), it.files()), (vec!["a".into()], vec!["a=1".into()]));
    it.end_survivor();
    assert_eq!(it.apply(&[]), NONE);
    assert_eq!(it.hooks(), "check reload check reload");
}

#[test]
fn a_bisection_goes_on_after_each_surviving_check() {
    let mut it = Machine::new();
    it.apply(&["first=1"]);
    it.host().unkillable = Some(Hook::Check);
    let batches = ["a=1", "b=bad", "c=1", "d=1", "e=1"].map(|change| it.news(&[change]));
    let mut output = it.step(batches.into_iter().flatten().collect());
    for _ in 0..3 {
        assert!(output.is_undecided && it.step(News::new()).is_undecided);
        it.end_survivor();
        output = it.step(News::new());
        if it.host().survivors.is_empty() {
            break;
        }
    }
    assert!(!output.is_undecided && output.is_loaded);
    assert_eq!(it.apply(&[]), ["b"]);
    assert_eq!(it.files(), ["a=1", "c=1", "d=1", "e=1", "first=1"]);
}
