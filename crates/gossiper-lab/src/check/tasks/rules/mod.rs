//! The rules of the tasks. Each rule is a sentence, and a function that judges a [`Trace`].
//!
//! A rule knows nothing about the scenario, so it holds in any run. It either finds a violation, or
//! counts the cases that it has judged, and says what it needs to decide the open ones.

mod basics;
mod chance;
mod counters;
mod failure;
mod fallback;
mod fanout;
mod frequency;
mod hybrid;
mod ledger;
mod lists;
mod poll;
mod repeats;
pub(super) mod rounds;
mod rule;
mod spread;
mod timer;
mod tree;

pub(super) use self::counters::WRONG_ANSWERS;
pub(super) use self::ledger::{OVERDUE, SLACK};
pub(super) use self::poll::PROBE_GAP;
use self::rule::Rule;
pub(super) use self::rule::{Findings, Need};
pub(super) use self::tree::forward;
use super::subject::Subject;
use crate::check::results::{Criterion, Source};
use crate::task::Task;

/// The place of the rule about a node's conduct, in every task. A run can't go on once it is broken.
pub(super) const CONDUCT: usize = 0;

/// The rules of a task: causes before their symptoms, and advice last.
pub(super) fn of(task: Task) -> &'static [Rule] {
    use self::basics::{CONDUCT, STORES};
    match task {
        Task::Fanout => {
            &[CONDUCT, STORES, fanout::NOT_BACK, fanout::ONCE, fanout::TO_K_PEERS, fanout::RANDOM]
        }
        Task::Rounds => &[
            CONDUCT,
            STORES,
            rounds::NEW_COUNT,
            rounds::ALL_VALUES,
            frequency::STEADY,
            rounds::ON_REQUEST,
            rounds::NOT_EMPTY,
            rounds::RANDOM,
            rounds::NO_ECHO,
            timer::ROUNDS,
            spread::CONVERGES,
        ],
        Task::Failure => &[
            CONDUCT,
            STORES,
            tree::FORWARDS,
            failure::ACKNOWLEDGES,
            repeats::ENDS,
            failure::NOT_EARLY,
            repeats::ONLY_SILENT,
            failure::BYPASSES,
            failure::NOT_LATE,
            counters::TIMEOUTS,
            counters::DIRECT,
            counters::PENDING,
            tree::NOT_BACK,
            repeats::ONCE,
            counters::CONVENTIONAL,
            failure::LOGS,
        ],
        Task::Hybrid => &[
            CONDUCT,
            STORES,
            lists::STORED_WHOLE,
            tree::FORWARDS,
            hybrid::ALONG_TREE,
            hybrid::AT_ONCE,
            repeats::ENDS,
            timer::GOSSIP,
            frequency::STEADY,
            spread::REPAIRS,
            hybrid::DELIVERY_INFO,
            hybrid::STATS,
            tree::NOT_BACK,
            repeats::ONCE,
            hybrid::GOSSIP_HOPS,
        ],
    }
}

/// The place of the rule that promises what a scenario waits for: pushes, or timed rounds.
pub(super) fn of_timer(task: Task) -> Option<usize> {
    let ids = [fanout::TO_K_PEERS.id, timer::ROUNDS.id, timer::GOSSIP.id];
    of(task).iter().position(|rule| ids.contains(&rule.id))
}

/// The place of the rule that circling values break.
pub(super) fn of_circles(task: Task) -> Option<usize> {
    let id = if task == Task::Fanout { fanout::ONCE.id } else { repeats::ENDS.id };
    of(task).iter().position(|rule| rule.id == id)
}

/// The first broken rule that the rule at `place` takes for granted, directly or through others.
pub(super) fn broken_premise(
    task: Task,
    place: usize,
    is_broken: &dyn Fn(usize) -> bool,
) -> Option<usize> {
    let rules = of(task);
    let mut premises = (0..place).filter(|&it| rules[place].premises.contains(&rules[it].id));
    premises.find_map(|it| broken_premise(task, it, is_broken).or(is_broken(it).then_some(it)))
}

/// A bit for each rule that is among the `broken` bits, or that has a premise among them.
pub(super) fn closed(task: Task, broken: u32) -> u32 {
    let is_broken = |place: usize| broken & (1 << place) != 0;
    let is_closed =
        |&place: &usize| is_broken(place) || broken_premise(task, place, &is_broken).is_some();
    (0..of(task).len()).filter(is_closed).map(|place| 1 << place).sum()
}

impl Task {
    /// The task's rules and its advice, in the order of the report.
    pub fn rules(self) -> impl Iterator<Item = Criterion> {
        of(self).iter().map(|rule| Criterion {
            id: rule.id.to_owned(),
            name: rule.sentence.to_owned(),
            source: if rule.is_advice() { Source::Advice } else { Source::Task },
        })
    }
}

impl Subject<'_> {
    pub(super) fn broken_premise(&self, rule: usize) -> Option<usize> {
        broken_premise(self.task, rule, &|it| self.is_broken(it))
    }

    /// Whether the program fails the check if it breaks this rule.
    pub(super) fn fails_by(&self, rule: usize) -> bool {
        self.is_strict || !of(self.task)[rule].is_advice()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_unique_and_premises_are_earlier_requirements() {
        for rules in Task::ALL.map(of) {
            for (place, rule) in rules.iter().enumerate() {
                let earlier = |id| rules[..place].iter().find(|it| it.id == id);
                assert!(earlier(rule.id).is_none(), "{}", rule.id);
                for &premise in rule.premises {
                    assert!(earlier(premise).is_some_and(|it| !it.is_advice()), "{}", rule.id);
                }
            }
        }
    }
}
