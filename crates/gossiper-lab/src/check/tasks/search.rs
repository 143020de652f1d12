//! Plays many scenarios side by side, confirms what they find, and makes a scenario that fails smaller.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use super::capacity::{self, Gauge};
use super::message::Node;
use super::player::{self, Aim, Run};
use super::rules::{self, CONDUCT};
use super::scenario::Scenario;
use super::{Subject, generate, shrink};
use crate::testbed;
use crate::traceback::Traceback;

/// How often to look whether the machine can carry a further scenario.
const POLL: Duration = Duration::from_millis(50);
/// How often a scenario is played again to confirm a violation that load could have faked.
const REPEATS: usize = 2;
/// Shrinking takes this long at most, or twice as long as the run that failed.
const SHRINK_TIME: Duration = Duration::from_secs(8);
/// Smaller scenarios that are tried at a time.
const SHRINK_WIDTH: usize = 6;

enum Event {
    Waits(usize, String),
    /// A panic of the checker comes here too. Otherwise, the search would wait for that run forever.
    Ended(usize, thread::Result<Box<Run>>),
}

/// How several scenarios share the machine.
struct Schedule {
    aim: Aim,
    /// The scenarios that run at a time, at most.
    width: usize,
    /// The others start only when the first has ended, except for this many.
    head: usize,
    deadline: Option<Instant>,
}

/// Plays scenarios until `wanted` returns something, and returns that. Reports to `say` how many
/// runs have ended, and what the oldest run is waiting for.
fn play_all<T>(
    subject: &Subject<'_>,
    scenarios: &[Scenario],
    schedule: &Schedule,
    say: impl Fn(usize, &str),
    mut wanted: impl FnMut(Run) -> Option<T>,
) -> Option<T> {
    let gauges: &[Gauge] = &Vec::from_iter(scenarios.iter().map(|_| Gauge::default()));
    let (sender, events) = channel();
    thread::scope(|scope| {
        let mut waits: BTreeMap<usize, String> = BTreeMap::new();
        let (mut next, mut ended) = (0, 0);
        let found = loop {
            while let Some(scenario) = scenarios.get(next) {
                let processes = |place: usize| scenarios[place].cluster.running.len();
                let running: Vec<_> =
                    waits.keys().map(|&it| (&gauges[it], processes(it))).collect();
                let is_full = waits.len() >= schedule.width
                    || !capacity::admits(&running, processes(next), testbed::free_memory);
                if is_full || next >= schedule.head && waits.contains_key(&0) {
                    break;
                }
                let (sender, place) = (sender.clone(), next);
                scope.spawn(move || {
                    // The receiver outlives these threads.
                    let say = |what: &str| drop(sender.send(Event::Waits(place, what.to_owned())));
                    let play = || {
                        Box::new(player::play(
                            subject,
                            scenario,
                            schedule.aim,
                            &gauges[place],
                            &say,
                        ))
                    };
                    drop(sender.send(Event::Ended(place, catch_unwind(AssertUnwindSafe(play)))));
                });
                waits.insert(place, "the nodes to start".to_owned());
                next += 1;
            }
            let Some((_, oldest)) = waits.first_key_value() else { break None };
            say(ended, oldest);
            if subject.is_halted() || schedule.deadline.is_some_and(|it| it <= Instant::now()) {
                break None;
            }
            match events.recv_timeout(POLL) {
                Ok(Event::Waits(place, what)) => drop(waits.insert(place, what)),
                Ok(Event::Ended(place, run)) => {
                    if let Some(found) = wanted(*run.unwrap_or_else(|panic| resume_unwind(panic))) {
                        break Some(found);
                    }
                    waits.remove(&place);
                    ended += 1;
                }
                Err(_) => {}
            }
        };
        gauges.iter().for_each(Gauge::cancel);
        found
    })
}

/// What the runs of a search have shown. Rules are named by their place in the task's list.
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
    /// Why the remaining scenarios weren't played.
    pub(super) stopped: Option<&'static str>,
    pub(super) traceback: Option<(Node, Traceback)>,
}

impl Evidence {
    /// Plays the scenarios of a seed.
    pub(super) fn gather(
        &mut self,
        subject: &Subject<'_>,
        seed: u64,
        aim: Aim,
        say: &dyn Fn(&str),
    ) {
        let scenarios = generate::scenarios(subject.task, seed);
        let schedule = Schedule { aim, width: usize::MAX, head: 3, deadline: None };
        let progress = |ended, what: &str| {
            say(&format!("{ended} of {} scenarios played; waiting for {what}", scenarios.len()))
        };
        play_all(subject, &scenarios, &schedule, progress, |run| {
            self.add(subject, seed, Rc::new(run), say);
            if aim == Aim::FirstFailure && self.broken.keys().any(|&it| subject.fails_by(it)) {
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
        say: &dyn Fn(&str),
    ) {
        self.played += 1;
        self.cut_short += usize::from(!run.is_complete);
        self.undecided.extend(run.undecided);
        self.traceback = self.traceback.take().or_else(|| run.traceback.clone());
        if run.scenario.cluster.size > 1 && !run.breaches.contains_key(&CONDUCT) {
            self.tested.extend((0..run.cases.len()).filter(|&it| run.cases[it] > 0));
        }
        let rules = rules::of(subject.task);
        self.accept(subject, seed, &run, |rule| !rules[rule].needs_repeat);
        let mut seen: BTreeSet<usize> = run.breaches.keys().copied().collect();
        for &rule in run.breaches.keys() {
            self.suspects.insert(rule);
            for _ in 0..REPEATS {
                if self.stopped.is_some()
                    || subject.is_broken(rule)
                    || subject.broken_premise(rule).is_some()
                {
                    break;
                }
                say(
                    "a rule seems broken; playing the scenario again, in case the machine was busy",
                );
                let again = player::play(
                    subject,
                    &run.scenario,
                    Aim::Rule(rule),
                    &Gauge::default(),
                    &|_| {},
                );
                let again = Rc::new(again);
                self.accept(subject, seed, &again, |it| {
                    !rules[it].needs_repeat || seen.contains(&it)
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

/// Returns the smallest run that was found to break the same rule.
pub(super) fn shrink(
    subject: &Subject<'_>,
    rule: usize,
    mut run: Rc<Run>,
    say: &dyn Fn(&str),
) -> Rc<Run> {
    let deadline = Some(Instant::now() + SHRINK_TIME.max(2 * run.breaches[&rule].found.at));
    let schedule =
        Schedule { aim: Aim::Rule(rule), width: SHRINK_WIDTH, head: usize::MAX, deadline };
    loop {
        let scenario = run.scenario.prefix(run.breaches[&rule].steps_played);
        let progress = |_, _: &str| {
            say(&format!("a rule is broken; shrinking the scenario ({})", scenario.summary()))
        };
        let is_alike = |other: Run| other.breaches.contains_key(&rule).then_some(other);
        match play_all(subject, &shrink::candidates(&scenario), &schedule, progress, is_alike) {
            Some(smaller) => run = Rc::new(smaller),
            None => return run,
        }
    }
}
