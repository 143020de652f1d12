//! Plays one run of the command, and writes its folder.

use std::fs::File;
use std::io::BufWriter;
use std::sync::atomic::AtomicBool;
use std::time::SystemTime;

use gossiper_lab::fault::Kind;
use gossiper_lab::process::{self, Hosted, ProcessConfig, Report};
use gossiper_lab::run::{About, Files, Results, Run, RunConfig};
use gossiper_lab::verdict::Verdict;
use gossiper_lab::{in_memory, report, testbed};

use super::challenge::ChallengeArg;
use super::folder::Folder;
use super::{Program, TestArgs, memory, plan, say_err};
use crate::exit::{self, Failure, bad, crash};
use crate::program;

/// `net.jsonl` is written in pieces of this size.
const JOURNAL_BUFFER_BYTES: usize = 1 << 20;

/// A run that has a folder, and hasn't started yet.
pub(super) struct Session<'a> {
    args: &'a TestArgs,
    program: &'a Program,
    hosted: testbed::Program,
    pub(super) config: RunConfig,
    pub(super) about: About,
    pub(super) folder: Folder,
    /// Whether no other run takes place in this process at the same time.
    pub(super) is_alone: bool,
}

/// A run that is over.
pub(super) struct Played {
    pub(super) results: Results,
    pub(super) files: Files,
    pub(super) folder: Folder,
}

impl<'a> Session<'a> {
    pub(super) fn new(
        args: &'a TestArgs,
        program: &'a Program,
        hosted: testbed::Program,
        config: RunConfig,
    ) -> Result<Self, Failure> {
        if program.in_memory.is_none() && config.faults.has(Kind::Pause) {
            hosted.allow_pauses().map_err(bad)?;
        }
        let started = SystemTime::now();
        let folder =
            Folder::make(args.out.as_deref(), args.workload().name(), started).map_err(crash)?;
        let about = plan::about(args, &config, program, started);
        Ok(Self { args, program, hosted, config, about, folder, is_alone: true })
    }

    /// Plays the run until it is over, or `stop` is set.
    pub(super) fn play(
        self,
        stop: &AtomicBool,
        observer: &mut dyn FnMut(Report<'_>),
    ) -> Result<Played, Failure> {
        let Self { args, program, hosted, config, about, folder, is_alone } = self;
        let unlimited = |it: ChallengeArg| it.without_limits(plan::deviations(args, &config, it));
        let outcome = args.challenge.and_then(unlimited);
        let net = File::create(folder.path().join("net.jsonl")).map_err(crash)?;
        let net = Box::new(BufWriter::with_capacity(JOURNAL_BUFFER_BYTES, net));
        let run = Run::new(config, net).map_err(bad).inspect_err(|_| folder.discard())?;
        let hosted = if let Some(node) = &program.in_memory {
            let start = |_, starts| memory::InMemory::new(node, starts);
            let run = in_memory::play(run, start, stop, observer).run;
            Hosted { run, lateness_ms: Vec::new(), last_lines: Vec::new(), failure: None }
        } else {
            let process = ProcessConfig {
                log_folder: folder.path().join("node-logs"),
                reports_stderr: args.log_stderr,
                owns_children: is_alone,
            };
            process::play(run, hosted, &process, stop, observer)
                .map_err(|error| args.clock.failure(&program::shown(&program.command), error))
                .inspect_err(|_| folder.discard())?
        };
        let (mut results, files) =
            hosted.run.finish(About { lateness_ms: hosted.lateness_ms, ..about });
        results.challenge = results.challenge.or(outcome);
        results.is_crash |= hosted.failure.is_some();
        Ok(Played { results, files, folder })
    }
}

impl Played {
    /// Writes the run's files and its report.
    pub(super) fn save(&self) -> Result<(), Failure> {
        let folder = self.folder.path();
        self.results.write(folder).map_err(crash)?;
        self.files.write(folder).map_err(crash)?;
        self.files.write_evidence(&self.results, folder).map_err(crash)?;
        // Without a report, there are still the results.
        if let Err(error) = report::write(folder) {
            say_err(&format!("there is no report: {error}"));
        }
        self.folder.point_latest();
        Ok(())
    }
}

/// The verdict on the run's challenge, or else on the run itself.
pub(super) fn verdict(results: &Results) -> Verdict {
    let run = results.figures.valid;
    results.challenge.as_ref().and_then(|challenge| challenge.verdict(run)).unwrap_or(run)
}

pub(super) fn exit_code(results: &Results) -> u8 {
    if results.is_crash { exit::CRASHED } else { verdict(results).exit_code() }
}
