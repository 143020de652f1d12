//! Plays the scenarios of a seed, confirms what they find, and makes a scenario that fails smaller.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use super::capacity::{Gauge, Terms};
use super::message::Node;
use super::rules::{self, CONDUCT};
use super::run::{Aim, Run};
use super::scenario::Scenario;
use super::schedule::{Schedule, play_all};
use super::subject::Subject;
use super::violation::Holdup;
use super::{generate, player, shrink};
use crate::check::results::Phase;
use crate::traceback::Traceback;

/// How often a scenario is played again to confirm a violation that load could have faked.
const REPEATS: u64 = 2;
/// Shrinking takes this long at most, or twice as long as the run that failed.
const SHRINK_TIME: Duration = Duration::from_secs(8);
/// In virtual time, that limit holds for each run, and all runs together have this [cost](Run::cost).
const SHRINK_COST: u64 = 60_000;
/// Smaller scenarios that are tried at a time.
const SHRINK_WIDTH: usize = 6;

/// The results of a search's runs. Rules are named by their place in the task's list.
#[derive(Default)]
pub(super) struct Evidence {
    /// The rules that are proven broken, each with a seed and a run that shows it.
    pub(super) broken: BTreeMap<usize, (u64, Rc<Run>)>,
    /// The rules that one run has broken, but no rerun.
    pub(super) suspects: BTreeSet<usize>,
    /// The rules that a run with several nodes and without misconduct has put to the test.
    pub(super) tested: BTreeSet<usize>,
    /// The rules that a run has given up waiting for.
    pub(super) undecided: BTreeSet<usize>,
    pub(super) played: usize,
    /// The runs that didn't reach the end of their scenario.
    pub(super) cut_short: usize,
    /// Of those, the runs that a node's misconduct has ended.
    pub(super) aborted: usize,
    /// Why the remaining scenarios weren't played.
    pub(super) stopped: Option<&'static str>,
    pub(super) traceback: Option<(Node, Traceback)>,
    pub(super) holdup: Option<Holdup>,
    /// Whether the search has ended because the nodes kept requests waiting.
    pub(super) is_slow: bool,
}

impl Evidence {
    /// Plays the scenarios of a seed.
    pub(super) fn gather(
        &mut self,
        subject: &Subject<'_>,
        seed: u64,
        aim: Aim,
        say: &dyn Fn(Phase, &str),
    ) {
        let scenarios = generate::scenarios(subject.task, seed);
        if self.stopped.is_some() || subject.is_halted() {
            return;
        }
        let terms = || Terms { broken: subject.broken_rules(), end: None };
        let schedule = Schedule { aim, terms: &terms, width: usize::MAX, head: 3, deadline: None };
        let progress = |ended, what: &str| {
            let all = scenarios.len();
            say(
                Phase::Playing(ended, all),
                &format!("{ended} of {all} scenarios played; waiting for {what}"),
            )
        };
        play_all(subject, &scenarios, &schedule, progress, |run| {
            self.add(subject, seed, Rc::new(run), say);
            let is_found = |&rule: &usize| match aim {
                Aim::FirstFailure => subject.fails_by(rule),
                aim => aim == Aim::Rule(rule),
            };
            if self.broken.keys().any(is_found) {
                self.stopped.get_or_insert("the search ended at the first failure");
            }
            self.stopped
        });
    }

    pub(super) fn add(
        &mut self,
        subject: &Subject<'_>,
        seed: u64,
        run: Rc<Run>,
        say: &dyn Fn(Phase, &str),
    ) {
        self.played += 1;
        self.cut_short += usize::from(!run.is_complete);
        self.aborted += usize::from(run.breaches.contains_key(&CONDUCT));
        self.undecided.extend(run.undecided);
        if self.traceback.as_ref().is_none_or(|it| !is_own_crash(&it.1)) {
            let is_worse = |it: &(Node, Traceback)| self.traceback.is_none() || is_own_crash(&it.1);
            self.traceback = run.traceback.clone().filter(is_worse).or(self.traceback.take());
        }
        self.holdup = self.holdup.take().or_else(|| run.holdup.clone());
        if run.is_slow {
            self.is_slow = true;
            self.stopped.get_or_insert("undecided, because the nodes keep requests waiting");
        }
        if run.scenario.cluster.size > 1 && !run.breaches.contains_key(&CONDUCT) {
            self.tested.extend((0..run.cases.len()).filter(|&it| run.cases[it] > 0));
        }
        let rules = rules::of(subject.task);
        // A race may not come back, but no load on the machine can fake the crash that it has caused.
        self.accept(subject, seed, &run, |rule| {
            !rules[rule].needs_repeat || follows_crash(&run, rule)
        });
        let mut seen: BTreeSet<usize> = run.breaches.keys().copied().collect();
        for &rule in run.breaches.keys() {
            self.suspects.insert(rule);
            for repeat in 1..=REPEATS {
                if self.stopped.is_some()
                    || subject.is_broken(rule)
                    || subject.broken_premise(rule).is_some()
                {
                    break;
                }
                say(
                    Phase::Confirming,
                    "a rule seems broken; playing the scenario again, in case that was a coincidence",
                );
                // In virtual time, only another seed changes the nodes' timing and their choices.
                let offset = if subject.is_virtual() { repeat } else { 0 };
                let scenario = Scenario {
                    seed: run.scenario.seed.wrapping_add(offset),
                    ..run.scenario.clone()
                };
                let gauge = Gauge::new(Terms { broken: subject.broken_rules(), end: None });
                let again = player::play(subject, &scenario, Aim::Rule(rule), &gauge, &|_| {});
                let again = Rc::new(again);
                self.accept(subject, seed, &again, |it| {
                    !rules[it].needs_repeat || seen.contains(&it) || follows_crash(&again, it)
                });
                seen.extend(again.breaches.keys());
                self.suspects.extend(again.breaches.keys());
            }
        }
    }

    /// Takes the breaches of a run that need no further proof.
    fn accept(
        &mut self,
        subject: &Subject<'_>,
        seed: u64,
        run: &Rc<Run>,
        is_proven: impl Fn(usize) -> bool,
    ) {
        for (&rule, breach) in run.breaches.iter().filter(|&(&rule, _)| is_proven(rule)) {
            subject.set_broken(rule);
            self.broken.entry(rule).or_insert_with(|| (seed, Rc::clone(run)));
            if breach.violation.ends_search {
                self.stopped = Some("the search ended, because a node hangs or floods the network");
            }
        }
    }
}

/// Whether an exception has ended a node's thread, and not because the machine lacks something.
pub(super) fn is_own_crash(traceback: &Traceback) -> bool {
    traceback.is_uncaught() && !traceback.is_shortage()
}

/// Whether a run has broken a rule after a node's own crash, on a machine that has refused the nodes nothing.
fn follows_crash(run: &Run, rule: usize) -> bool {
    let tracebacks = || run.breaches[&rule].stderr.values().filter_map(|it| it.0.as_ref());
    tracebacks().any(Traceback::is_uncaught) && !tracebacks().any(Traceback::is_shortage)
}

/// Returns the smallest run that was found to break the same rule.
pub(super) fn shrink(
    subject: &Subject<'_>,
    rule: usize,
    mut run: Rc<Run>,
    say: &dyn Fn(&str),
) -> Rc<Run> {
    let time = SHRINK_TIME.max(2 * run.breaches[&rule].found.at);
    let schedule = Schedule {
        aim: Aim::Rule(rule),
        terms: &|| Terms { broken: 0, end: Some(time) },
        width: SHRINK_WIDTH,
        head: usize::MAX,
        deadline: (!subject.is_virtual()).then(|| Instant::now() + time),
    };
    // Many cuts of a smaller scenario lead to a scenario that has been tried before.
    let mut tried = Vec::new();
    let (mut cost, mut last) = (0, None);
    loop {
        let scenario = run.scenario.prefix(run.breaches[&rule].steps_played);
        let progress = |_, _: &str| {
            say(&format!("a rule is broken; shrinking the scenario ({})", scenario.summary()))
        };
        let (cuts, candidates): (Vec<_>, Vec<_>) = shrink::candidates(&scenario, last)
            .into_iter()
            .filter(|(_, candidate)| !tried.contains(candidate))
            .unzip();
        let decide = |other: Run| {
            cost += other.cost;
            tried.push(other.scenario.clone());
            match subject.is_virtual() && cost > SHRINK_COST {
                true => Some(None),
                false => other.breaches.contains_key(&rule).then_some(Some(other)),
            }
        };
        match play_all(subject, &candidates, &schedule, progress, decide) {
            Some(Some(smaller)) => {
                last = candidates
                    .iter()
                    .position(|it| *it == smaller.scenario)
                    .map(|place| cuts[place]);
                run = Rc::new(smaller);
            }
            _ => break,
        }
    }
    run
}
