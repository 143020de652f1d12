//! The runs of a comparison, and the comparison that their outcomes give.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use gossiper_lab::compare::{self, Comparison, Design, LOAD, Measurement, Setting};
use gossiper_lab::process::{self, ProcessConfig, Report};
use gossiper_lab::testbed::Program;

use super::args::{CompareArgs, RUNS_MAX};
use super::contender;
use crate::exit::{Failure, bad, crash};
use crate::flags::ClockArgs;

/// A cluster has the machine to itself for this long after its broadcasts should have ended.
const SETTLING: Duration = Duration::from_millis(300);

/// One run.
pub(super) struct Job<'a> {
    pub(super) setting: Setting,
    /// The number in the first node's name.
    first_name: usize,
    pub(super) name: &'a str,
    pub(super) program: &'a Program,
    pub(super) seed: u64,
}

/// The measurement of a run, or why it ended early. `None` if it was interrupted or never started.
pub(super) type Outcome = Option<Result<Measurement, String>>;

/// The runs that the arguments ask for: each program runs in each setting, once for each seed.
pub(super) struct Plan<'a> {
    args: &'a CompareArgs,
    pub(super) design: Design,
    settings: Vec<Setting>,
    /// Each program, with its name in the table.
    programs: Vec<(String, Program)>,
}

impl<'a> Plan<'a> {
    /// Checks the arguments, and that each program can run under the chosen clock.
    pub(super) fn new(args: &'a CompareArgs) -> Result<Self, Failure> {
        let design = args.design().map_err(bad)?;
        let settings = args.settings().map_err(bad)?;
        let contenders = contender::all(&args.programs, &args.strategy, &args.arg).map_err(bad)?;
        let runs = (settings.len() * contenders.len()) as u64 * args.seeds;
        if runs > RUNS_MAX {
            return Err(bad(format!(
                "{runs} runs are more than {RUNS_MAX}: vary fewer values, or lower --seeds"
            )));
        }
        let programs = contenders.into_iter().map(|it| {
            let program = args.clock.program(it.command, &it.name)?;
            Ok((it.name, program))
        });
        Ok(Self { args, design, settings, programs: programs.collect::<Result<_, _>>()? })
    }

    /// All runs, in the order of the table's rows.
    pub(super) fn jobs(&self) -> Vec<Job<'_>> {
        let mut jobs = Vec::new();
        for &setting in &self.settings {
            let first_name = self.args.first_name(setting.nodes);
            for (name, program) in &self.programs {
                let seeds = (0..self.args.seeds).map(|place| self.args.seed.wrapping_add(place));
                jobs.extend(seeds.map(|seed| Job { setting, first_name, name, program, seed }));
            }
        }
        jobs
    }

    /// Sums up the outcomes of [`Self::jobs`]. `command` repeats the comparison.
    pub(super) fn comparison(&self, outcomes: &[Outcome], command: String) -> Comparison {
        let (seeds, clock) = (self.args.seeds as usize, self.args.clock.clock().name());
        let mut comparison = Comparison { clock, ..Comparison::new(&self.design, seeds, command) };
        for (jobs, outcomes) in self.jobs().chunks(seeds).zip(outcomes.chunks(seeds)) {
            let played: Vec<_> = outcomes.iter().flatten().cloned().collect();
            comparison.add(jobs[0].setting, jobs[0].name, &played);
        }
        comparison
    }
}

/// Plays one run. Calls `on_settled` from the time on at which another cluster may start.
pub(super) fn play(
    design: &Design,
    job: &Job<'_>,
    logs: &Path,
    clock: ClockArgs,
    stop: &AtomicBool,
    mut on_settled: impl FnMut(),
) -> Result<Outcome, Failure> {
    let config =
        ProcessConfig { log_folder: logs.to_owned(), reports_stderr: false, owns_children: false };
    let run = design.run_from(job.first_name, &job.setting, job.seed).map_err(crash)?;
    let mut observe = |report: Report<'_>| {
        if let Report::Tick(run, now) = report
            && run.main_since().is_some_and(|start| now >= start + LOAD + SETTLING)
        {
            on_settled();
        }
    };
    let hosted = process::play(run, job.program.clone(), &config, stop, &mut observe)
        .map_err(|error| clock.failure(job.name, error))?;
    let measured = compare::measure(hosted.run, hosted.lateness_ms);
    Ok(Some(measured).filter(|it| it.is_ok() || !stop.load(Ordering::Relaxed)))
}
