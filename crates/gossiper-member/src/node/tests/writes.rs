//! Conditions and retries while earlier writes aren't stored yet.

use std::io;
use std::time::Duration;

use super::*;
use crate::format::meaning::{Draft, Replaced};
use crate::model::guard::Guard;
use crate::model::random::Random;
use crate::model::seeds::for_seeds;

type Answer = oneshot::Receiver<Result<RumorId, Arc<io::Error>>>;

fn expects(value: Option<RumorId>) -> Condition {
    match value {
        Some(id) => Condition { if_match: Some(OneOf::Of(vec![id])), if_none_match: None },
        None => Condition { if_match: None, if_none_match: Some(OneOf::Any) },
    }
}

fn is_present() -> Condition {
    Condition { if_match: Some(OneOf::Any), if_none_match: None }
}

impl Host {
    /// Gives the node a write, and the disk nothing.
    fn begin(&mut self, meaning: Draft, condition: Option<Condition>) -> Answer {
        let (publisher, answer) = oneshot::channel();
        let record = Record::new("t", self.now.wall().0 as u64, b"");
        let input = match condition {
            Some(condition) => Input::ChangeIf { record, meaning, condition, publisher },
            None => Input::Change { record, meaning, publisher },
        };
        self.node.handle(input, self.now);
        answer
    }

    fn finish(&mut self, mut answer: Answer) -> Result<RumorId, Unmet> {
        let mut guard = Guard::default();
        loop {
            guard.step();
            match answer.try_recv() {
                Ok(result) => {
                    return result.map_err(|it| *it.get_ref().unwrap().downcast_ref().unwrap());
                }
                Err(_) => self.wake_up(),
            }
        }
    }

    /// The key's value, and the state that its write has replaced.
    fn value(&self) -> Option<(RumorId, Option<Replaced>)> {
        let log = &self.node.cx.log;
        let stored = log.load(log.value("t", "k", self.now.at)?.1).unwrap().unwrap();
        let Some(Meaning::Value { extras, .. }) = stored.record.meaning() else { unreachable!() };
        Some((stored.id, extras.replaces))
    }
}

#[test]
fn a_node_at_its_memory_budget_removes_a_key_whose_value_has_not_arrived() {
    let mut host = Host::new();
    host.node.cx.log.set_memory_budget(0);
    for (ttl, succeeds) in [(None, false), (Some(0), true)] {
        let mut answer = host.begin(Draft::value("k", ttl), None);
        host.wake_up();
        assert_eq!(answer.try_recv().unwrap().is_ok(), succeeds);
    }
}

#[test]
fn conditions_hold_as_if_each_write_were_stored_at_once() {
    // In the last two seeds, the clock goes back, and a plain write must beat a conditional one that isn't stored yet.
    for_seeds((0..100).chain([17_990_760_760_072, 17_990_760_760_484]), |seed| {
        let (mut host, mut random) = (Host::new(), Random(seed));
        for _ in 0..10 {
            if random.bits() % 2 == 0 {
                // The next change needs a higher version, and is held back.
                host.set();
                host.overwrite();
            }
            let stored = host.value().map(|(id, _)| id);
            let (mut has_value, mut is_stored, mut writes) = (stored.is_some(), true, Vec::new());
            for _ in 0..5 {
                let (condition, holds) = match random.bits() % 4 {
                    0 => (None, true),
                    1 => (Some(is_present()), has_value),
                    2 if stored.is_some() => (Some(expects(stored)), is_stored),
                    _ => (Some(expects(None)), !has_value),
                };
                let sets = random.bits() % 3 > 0;
                let meaning = Draft::value("k", if sets { None } else { Some(0) });
                if random.chance(4) {
                    // The time of day is set back.
                    host.now.time -= Duration::from_millis(random.pick(&[1, 500, 5_000]));
                }
                writes.push((host.begin(meaning, condition), holds, sets));
                if holds {
                    (has_value, is_stored) = (sets, false);
                }
            }
            let mut value = stored;
            for (answer, holds, sets) in writes {
                match host.finish(answer) {
                    Ok(id) if holds => value = sets.then_some(id),
                    Err(unmet) if !holds => assert_eq!(unmet.value, value, "seed {seed}"),
                    other => panic!("seed {seed}: {other:?}"),
                }
            }
            assert_eq!(host.value().map(|(id, _)| id), value, "seed {seed}");
        }
    });
}

#[test]
fn a_conditional_write_names_the_change_that_it_replaces() {
    let mut host = Host::new();
    let created = host.begin(Draft::value("k", None), Some(expects(None)));
    let created = host.finish(created).unwrap();
    assert_eq!(host.value(), Some((created, Some(Replaced::Nothing))));
    let removal = host.begin(Draft::value("k", Some(0)), None);
    let again = host.begin(Draft::value("k", None), Some(expects(None)));
    let [removal, again] = [removal, again].map(|answer| host.finish(answer).unwrap());
    assert_eq!(host.value(), Some((again, Some(Replaced::Change(removal)))));
}

#[test]
fn a_condition_sees_a_removal_of_the_topic_that_is_not_stored() {
    let mut host = Host::new();
    host.set();
    let old = host.value().map(|(id, _)| id);
    let removal = host.node.cx.log.clearing("t", host.now.wall()).remove(0);
    host.begin(removal, None);
    let answers = [old, None].map(|it| host.begin(Draft::value("k", None), Some(expects(it))));
    let [stale, created] = answers.map(|answer| host.finish(answer));
    assert_eq!(stale.unwrap_err().value, None);
    assert_eq!(host.value().map(|(id, _)| id), Some(created.unwrap()));
}

#[test]
fn a_write_beats_a_peers_removal_of_the_topic_that_covers_an_unstored_write() {
    let mut host = Host::new();
    host.begin(Draft::value("k", None), None);
    // The disk gets this write only later, so the log shows the removal first.
    let (earlier, version) = (host.node.submit(host.now.at), Version(host.now.wall().0 as u64));
    host.receive(Meaning::Clear { upto: Vec::new(), version });
    let later = host.begin(Draft::value("k", None), None);
    host.worker.carry_out(vec![earlier], host.now);
    let later = host.finish(later).unwrap();
    assert_eq!(host.value(), Some((later, None)));
}

#[test]
fn a_retry_finds_a_first_attempt_that_is_held_back_or_not_stored() {
    let mut host = Host::new();
    host.set();
    host.overwrite();
    let write = || Draft::value_once("t", "k", None, "name", b"");
    let first = host.begin(write(), None);
    let later = host.begin(Draft::value("k", None), None);
    let retry = host.begin(write(), Some(expects(None)));
    let [first, later, retry] = [first, later, retry].map(|answer| host.finish(answer).unwrap());
    assert_eq!((retry, host.value()), (first, Some((later, None))));
}
