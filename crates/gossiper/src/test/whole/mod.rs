//! `gossiper test --challenge 3`: plays the runs that decide 3a to 3e.
//!
//! Each run has a name that `--challenge` accepts, so a short command repeats it. The four small runs
//! take place together. Each run with 25 nodes has the machine to itself, and counts for 3d and 3e.

mod table;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use gossiper_lab::challenge::Challenge::{
    EfficientI, EfficientII, FaultTolerant, MultiNode, SingleNode,
};
use gossiper_lab::challenge::Partition::{Early, Late};
use gossiper_lab::process::Report;
use gossiper_lab::testbed::{self, Strays};
use gossiper_lab::verdict::Verdict;

use self::table::{Finding, Table};
use super::challenge::ChallengeArg::{self, Broadcast, Partitioned};
use super::progress::Progress;
use super::session::{self, Played, Session};
use super::{Program, TestArgs, plan, say};
use crate::exit::{self, Failure, bad, crash};

/// The runs of a stage take place together. A stage usually takes 30 s.
const STAGES: [(&str, &[ChallengeArg]); 4] = [
    (
        "3a to 3c",
        &[
            Broadcast(SingleNode),
            Broadcast(MultiNode),
            Partitioned(FaultTolerant, Early),
            Partitioned(FaultTolerant, Late),
        ],
    ),
    ("3d and 3e, limits", &[Broadcast(EfficientI)]),
    ("3d and 3e, early partition", &[Partitioned(EfficientI, Early)]),
    ("3d and 3e, late partition", &[Partitioned(EfficientI, Late)]),
];
/// In real time, runs are cut off after this time, so that the command ends within three minutes.
const TIME_MAX: Duration = Duration::from_secs(170);

/// The settings that all runs share.
struct Whole<'a> {
    args: &'a TestArgs,
    program: &'a Program,
    hosted: testbed::Program,
    seed: u64,
    interrupted: &'a AtomicBool,
    started: Instant,
}

pub(super) fn run(args: &TestArgs, program: &Program, seed: u64) -> Result<u8, Failure> {
    if let Some(flag) = args.parameter_flag() {
        return Err(bad(format!(
            "--challenge 3 sets the parameters of its runs. Leave out {flag}, or name one part, such \
             as --challenge 3c"
        )));
    }
    let hosted = program.hosted(args)?;
    testbed::allow_files_for(EfficientI.parameters().nodes).map_err(crash)?;
    let interrupted = &testbed::os::interrupts().map_err(crash)?;
    let whole = Whole { args, program, hosted, seed, interrupted, started: Instant::now() };
    let clock = if args.clock.is_virtual() { "" } else { ", in real time: about two minutes" };
    say(&format!("seed {seed}\nchallenge 3 with {}{clock}", program.shown));

    let mut table = Table::default();
    for ((title, parts), number) in STAGES.into_iter().zip(1..) {
        // After an invalid run with 25 nodes, no further run can change a row.
        if table.has_invalid_run(EfficientI) {
            break;
        }
        if !whole.must_stop() {
            let label = format!("[{number}/{}] {title}", STAGES.len());
            for (&part, played) in parts.iter().zip(whole.play_stage(&label, parts)?) {
                whole.record(part, played, &mut table)?;
            }
        }
        if whole.must_stop() {
            let is_interrupted = interrupted.load(Ordering::Relaxed);
            table.cut = Some(if is_interrupted {
                "you interrupted the test"
            } else {
                "three minutes weren't enough"
            });
            break;
        }
    }
    let failure = table.failure();
    if let Some(shown) = failure.map(|it| &table.runs[it.run]).or(table.runs.last()) {
        shown.folder.point_latest();
        shown.folder.prune_store(args.keep.max(table.runs.len()));
    }
    say(&table.text(program.may_hide_races(args)));
    let is_slow = |it: &Finding| table.runs[it.run].files.blames_machine(&it.results);
    if failure.is_none() && table.findings.iter().any(is_slow) {
        program.recommend_virtual_time(args, interrupted);
    }
    let otherwise = if table.is_passed() { 0 } else { exit::UNDECIDED };
    Ok(failure.map_or(otherwise, |it| session::exit_code(&it.results)))
}

impl Whole<'_> {
    fn must_stop(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed)
            || !self.args.clock.is_virtual() && self.started.elapsed() > TIME_MAX
    }

    /// Runs that take place together may slow each other down: 16 nodes with an endless loop overload an
    /// idle machine. So the first run that blames the machine is repeated alone. There is no time for more.
    fn play_stage(&self, label: &str, parts: &[ChallengeArg]) -> Result<Vec<Played>, Failure> {
        let mut runs = self.play(label, parts)?;
        let slow = runs.iter().position(|it| it.files.blames_machine(&it.results));
        if let Some(slow) = slow.filter(|_| parts.len() > 1 && !self.must_stop()) {
            runs[slow].folder.discard();
            let label = format!("{} again, alone", parts[slow]);
            runs[slow] = self.play(&label, &[parts[slow]])?.remove(0);
        }
        Ok(runs)
    }

    /// Plays these runs at the same time. The last run shows the progress.
    fn play(&self, label: &str, parts: &[ChallengeArg]) -> Result<Vec<Played>, Failure> {
        let _strays = Strays::adopt();
        let all: Vec<TestArgs> = parts.iter().map(|&part| self.args.for_part(part)).collect();
        let sessions = all.iter().map(|args| {
            let config = plan::config(args, self.seed)?;
            Session::new(args, self.program, self.hosted.clone(), config)
        });
        let sessions = sessions.collect::<Result<Vec<_>, _>>()?;
        let stop = AtomicBool::new(false);
        let is_logged = self.args.log_stderr || self.args.log_net_send || self.args.log_net_recv;
        let play = |mut session: Session<'_>, is_shown: bool| {
            // `record` applies the limits, because 3d and 3e have different ones.
            (session.is_alone, session.about.challenge) = (false, None);
            let mut progress = is_shown.then(|| Progress::new(&session.config).labelled(label));
            let played = session.play(&stop, &mut |report| {
                stop.fetch_or(self.must_stop(), Ordering::Relaxed);
                let is_wanted = is_logged || matches!(report, Report::Tick(..));
                progress.iter_mut().filter(|_| is_wanted).for_each(|it| it.on(&report));
            });
            progress.iter().for_each(Progress::finish);
            played.inspect_err(|_| stop.store(true, Ordering::Relaxed))
        };
        thread::scope(|scope| {
            let start =
                |(session, number)| scope.spawn(move || play(session, number == parts.len()));
            let threads: Vec<_> = sessions.into_iter().zip(1..).map(start).collect();
            let ends = threads.into_iter().map(|thread| thread.join());
            ends.map(|end| end.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
        })
    }

    /// Judges a run for each challenge that it counts for, and saves the most urgent result.
    fn record(
        &self,
        part: ChallengeArg,
        mut played: Played,
        table: &mut Table,
    ) -> Result<(), Failure> {
        let (Broadcast(own) | Partitioned(own, _)) = part else { return Ok(()) };
        let partition = part.partition();
        let judge = |challenge| {
            let mut results = played.results.clone();
            if partition.is_none() {
                played.files.judge(&mut results, challenge, Vec::new());
            }
            let part = partition.map_or(Broadcast(challenge), |it| Partitioned(challenge, it));
            results.plan.command = part.command_line(self.seed);
            Finding { challenge, partition, results, run: table.runs.len() }
        };
        let challenges = [own].into_iter().chain((own == EfficientI).then_some(EfficientII));
        let mut findings: Vec<Finding> = challenges.map(judge).collect();
        findings.sort_by_key(Finding::rank);
        played.results = findings[0].results.clone();
        played.save()?;
        // A run that was cut off says nothing, unless it had already failed.
        findings.retain(|it| !self.must_stop() || it.results.figures.valid != Verdict::Unknown);
        table.findings.extend(findings);
        table.runs.push(played);
        Ok(())
    }
}
