//! Plays several scenarios side by side.
//!
//! In real time, runs mostly wait, so many share the machine, and each counts as soon as it ends. In
//! virtual time, a run keeps about one core busy, and the runs count in the order of their scenarios.
//! So neither the machine's load nor its number of cores changes the result.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use super::capacity::{self, Gauge, Terms};
use super::player;
use super::run::{Aim, Run};
use super::scenario::Scenario;
use super::subject::Subject;
use crate::testbed;

/// How often to look whether the machine can carry a further scenario.
const POLL: Duration = Duration::from_millis(50);

enum Event {
    Waits(usize, String),
    /// A panic of the checker comes here too. Otherwise, the search would wait for that run forever.
    Ended(usize, thread::Result<Box<Run>>),
}

/// How several scenarios share the machine.
pub(super) struct Schedule {
    pub(super) aim: Aim,
    pub(super) terms: Terms,
    /// The scenarios that run at a time in real time, at most.
    pub(super) width: usize,
    /// The others start only when the first has ended, except for this many.
    pub(super) head: usize,
    pub(super) deadline: Option<Instant>,
}

/// Plays scenarios until `wanted` returns something, and returns that. Reports to `say` how many
/// runs have ended, and what the oldest run is waiting for.
pub(super) fn play_all<T>(
    subject: &Subject<'_>,
    scenarios: &[Scenario],
    schedule: &Schedule,
    say: impl Fn(usize, &str),
    mut wanted: impl FnMut(Run) -> Option<T>,
) -> Option<T> {
    let gauges: &[Gauge] = &Vec::from_iter(scenarios.iter().map(|_| Gauge::new(schedule.terms)));
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let width = if subject.is_virtual() { cores } else { schedule.width };
    let (sender, events) = channel();
    thread::scope(|scope| {
        let mut waits: BTreeMap<usize, String> = BTreeMap::new();
        let (mut next, mut ended) = (0, 0);
        let mut finished: BTreeMap<usize, Run> = BTreeMap::new();
        let found = 'all: loop {
            while let Some(scenario) = scenarios.get(next) {
                let processes = |place: usize| scenarios[place].cluster.running.len();
                let running: Vec<_> =
                    waits.keys().map(|&it| (&gauges[it], processes(it))).collect();
                let is_full = waits.len() >= width
                    || !capacity::admits(&running, processes(next), testbed::free_memory);
                if is_full || next >= schedule.head && waits.contains_key(&0) {
                    break;
                }
                let (sender, place) = (sender.clone(), next);
                testbed::os::spawn(scope, move || {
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
                    finished.insert(place, *run.unwrap_or_else(|panic| resume_unwind(panic)));
                    waits.remove(&place);
                }
                Err(_) => {}
            }
            while let Some(first) = finished.first_entry()
                && (!subject.is_virtual() || *first.key() == ended)
            {
                if let Some(found) = wanted(first.remove()) {
                    break 'all Some(found);
                }
                ended += 1;
            }
        };
        gauges.iter().for_each(Gauge::cancel);
        found
    })
}
