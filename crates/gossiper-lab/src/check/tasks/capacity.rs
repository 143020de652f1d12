//! Decides whether the machine can carry one more scenario.
//!
//! A copy of a program may be a small binary or a JVM, so no fixed number of processes fits. The runs
//! themselves are the measure: a further one starts only while those under way answer promptly.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The processes of the program that run at a time, at most.
const PROCESSES_MAX: usize = 48;
/// The nodes of a run are struggling if they take this long to answer a `read`.
const LAG_MAX: Duration = Duration::from_millis(250);
/// A process may grow to this many times the memory with which it has started.
const GROWTH: u64 = 3;

/// The link between a run and the search that has started it.
#[derive(Default)]
pub(super) struct Gauge {
    pub(super) terms: Terms,
    /// Gets every line of the nodes' stderr, after the name of its node.
    pub(super) log: Option<fn(&str)>,
    readings: Mutex<Readings>,
}

/// The inputs of a run in virtual time, besides its subject and scenario. Real time ignores them.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Terms {
    /// A bit for each rule that was proven broken before the run.
    pub(super) broken: u32,
    /// The run is given up at this time.
    pub(super) end: Option<Duration>,
}

#[derive(Clone, Copy, Default)]
struct Readings {
    is_cancelled: bool,
    /// The bytes of the largest process, once all have answered `init`.
    memory: Option<u64>,
    /// When the nodes got the requests that they haven't answered yet.
    asked: Option<Instant>,
    /// How long the last answers took.
    lag: Duration,
    /// A bit for each rule without which the run would have taken another course.
    steering: u32,
}

impl Gauge {
    pub(super) fn new(terms: Terms) -> Self {
        Self { terms, ..Self::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Readings> {
        self.readings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn cancel(&self) {
        self.lock().is_cancelled = true;
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.lock().is_cancelled
    }

    /// Notes that the run does something that it wouldn't do if one of these rules were known to be broken.
    pub(super) fn on_steered(&self, rules: u32) {
        self.lock().steering |= rules;
    }

    pub(super) fn is_steered_by(&self, rules: u32) -> bool {
        self.lock().steering & rules != 0
    }

    pub(super) fn on_started(&self, memory: u64) {
        self.lock().memory = Some(memory);
    }

    pub(super) fn on_asked(&self) {
        self.lock().asked = Some(Instant::now());
    }

    pub(super) fn on_answered(&self) {
        let mut readings = self.lock();
        readings.lag = readings.asked.take().map_or(Duration::ZERO, |it| it.elapsed());
    }
}

/// Whether a scenario with this many processes may start beside the `running` ones, which come with
/// their numbers of processes. A scenario that would run alone always may.
pub(super) fn admits(
    running: &[(&Gauge, usize)],
    processes: usize,
    free_memory: impl Fn() -> Option<u64>,
) -> bool {
    let mut largest = 0;
    for (gauge, _) in running {
        let Readings { memory, asked, lag, .. } = *gauge.lock();
        match memory {
            Some(memory) if asked.map_or(lag, |it| lag.max(it.elapsed())) < LAG_MAX => {
                largest = largest.max(memory)
            }
            _ => return false,
        }
    }
    let total = processes + running.iter().map(|&(_, processes)| processes).sum::<usize>();
    running.is_empty()
        || total <= PROCESSES_MAX
            && free_memory().is_none_or(|free| free >= GROWTH * largest * processes as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scenario_waits_for_starts_for_answers_and_for_memory_unless_it_is_alone() {
        let gauge = Gauge::default();
        let beside = |processes, free| admits(&[(&gauge, 4)], processes, || free);
        assert!(!beside(1, None));
        gauge.on_started(100);
        assert!(beside(16, None) && beside(16, Some(4800)));
        assert!(!beside(16, Some(4799)) && !beside(PROCESSES_MAX, None));
        gauge.lock().lag = LAG_MAX;
        assert!(!beside(1, None));
        assert!(admits(&[], 100, || Some(0)));
    }
}
