//! Hooks that the agent can't kill. The tests' host panics if another hook starts beside one.

use super::*;

impl Machine {
    fn host(&mut self) -> &mut Host {
        self.agent.as_mut().unwrap()
    }

    fn end_survivor(&mut self) {
        assert!(self.host().survivor.take().is_some());
    }
}

#[test]
fn no_rollback_waits_for_a_survivor_and_no_later_revision_is_blamed_for_it() {
    for (hook, bad_change) in
        [(Hook::Check, "a=bad"), (Hook::Reload, "a=2"), (Hook::Health, "a=sick")]
    {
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
        if it.host().survivor.is_none() {
            break;
        }
    }
    assert!(!output.is_undecided && output.is_loaded);
    assert_eq!(it.apply(&[]), ["b"]);
    assert_eq!(it.files(), ["a=1", "c=1", "d=1", "e=1", "first=1"]);
}
