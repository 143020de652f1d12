//! Plays the runs of a comparison, several at a time.
//!
//! Nodes mostly wait, so clusters can share a machine. They are busy only while they start and while
//! they push the first values, and the times of those pushes are the most sensitive figures. So a
//! cluster starts only after the previous one has finished its broadcasts. In virtual time, runs
//! can't disturb each other.

use std::io::{IsTerminal as _, Write as _, stderr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use std::{fs, thread};

use gossiper_lab::compare::Design;
use gossiper_lab::testbed::{self, Strays};
use indicatif::{ProgressBar, ProgressStyle};

use super::plan::{Job, Outcome, play};
use crate::exit::{Failure, crash};
use crate::flags::ClockArgs;

/// Plays all jobs on `threads` threads, until `stop` is set. The outcomes have the jobs' order. The
/// error says why a program couldn't be started at all, or can't run in virtual time.
pub(super) fn play_all(
    design: &Design,
    jobs: &[Job<'_>],
    threads: usize,
    clock: ClockArgs,
    stop: &AtomicBool,
) -> Result<Vec<Outcome>, Failure> {
    let nodes = jobs.iter().map(|job| job.setting.nodes).max().unwrap_or_default();
    testbed::allow_files_for((nodes + 1) * threads).map_err(crash)?;
    let _strays = Strays::adopt();
    let logs = std::env::temp_dir().join(format!("gossiper-compare-{}", std::process::id()));
    // The first seed of every row comes first, so that a broken program shows early.
    let mut order: Vec<usize> = (0..jobs.len()).collect();
    order.sort_by_key(|&place| jobs[place].seed.wrapping_sub(jobs[0].seed));
    let queue = Mutex::new(order.into_iter());
    let outcomes = Mutex::new(vec![None; jobs.len()]);
    let progress = Progress::new(jobs.len());
    let work = || -> Result<(), Failure> {
        loop {
            // Only the thread that holds the queue's lock may start a cluster.
            let mut turn = queue.lock().unwrap_or_else(PoisonError::into_inner);
            let Some(place) = turn.next().filter(|_| !stop.load(Ordering::Relaxed)) else {
                return Ok(());
            };
            let mut turn = (!clock.is_virtual()).then_some(turn);
            let folder = logs.join(place.to_string());
            let outcome = play(design, &jobs[place], &folder, clock, stop, || drop(turn.take()));
            let _ = fs::remove_dir_all(folder);
            let outcome = outcome.inspect_err(|_| stop.store(true, Ordering::Relaxed))?;
            if outcome.is_some() {
                progress.count();
            }
            outcomes.lock().unwrap_or_else(PoisonError::into_inner)[place] = outcome;
        }
    };
    let result = thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|worker| {
            worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    });
    progress.bar.finish_and_clear();
    let _ = fs::remove_dir(logs);
    result.map(|()| outcomes.into_inner().unwrap_or_else(PoisonError::into_inner))
}

/// A bar on a terminal, and otherwise a line for each quarter of the runs.
struct Progress {
    bar: ProgressBar,
    runs: u64,
}

impl Progress {
    fn new(runs: usize) -> Self {
        let style = ProgressStyle::with_template("{bar:30.cyan} {pos} of {len} runs, {elapsed}")
            .unwrap_or_else(|_| ProgressStyle::default_bar());
        let bar = ProgressBar::new(runs as u64).with_style(style.progress_chars("━╸─"));
        bar.enable_steady_tick(Duration::from_millis(500));
        Self { bar, runs: runs as u64 }
    }

    fn count(&self) {
        self.bar.inc(1);
        let done = self.bar.position();
        if !stderr().is_terminal() && done.is_multiple_of(self.runs.div_ceil(4)) {
            let _ = writeln!(stderr(), "{done} of {} runs", self.runs);
        }
    }
}
