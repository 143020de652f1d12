//! `gossiper test`: plays a run, and prints the results.

mod args;
mod challenge;
mod folder;
mod kills;
mod memory;
mod progress;
mod summary;

use std::fs;
use std::io::{BufWriter, Write as _, stderr};
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use gossiper_lab::challenge::Parameters;
use gossiper_lab::fault::{Event, FaultPlan, Intensity, Kind, PlanConfig};
use gossiper_lab::in_memory;
use gossiper_lab::input;
use gossiper_lab::load::Workload;
use gossiper_lab::network::{Distribution, Latency};
use gossiper_lab::process::{self, Hosted, ProcessConfig};
use gossiper_lab::recording::NODES_MAX;
use gossiper_lab::report;
use gossiper_lab::run::{About, Run, RunConfig};
use gossiper_lab::testbed;
use gossiper_lab::verdict::Verdict;
use gossiper_maelstrom::Settings;

use self::args::TargetArg;
pub(crate) use self::args::TestArgs;
use self::challenge::{ChallengeArg, WorkloadArg};
use self::folder::Folder;
use self::progress::Progress;
use crate::exit::{self, Failure, bad, crash};
use crate::flags::note;
use crate::program;

/// Maelstrom's defaults. A challenge may have others.
const TIME_LIMIT: Duration = Duration::from_secs(60);
const RATE_HZ: f64 = 5.0;
/// `net.jsonl` is written in pieces of this size.
const JOURNAL_BUFFER_BYTES: usize = 1 << 20;

/// Runs the command.
pub(crate) fn run(args: &TestArgs) -> ExitCode {
    exit::with(try_run(args))
}

fn try_run(args: &TestArgs) -> Result<u8, Failure> {
    let seed = match args.seed {
        Some(seed) => seed,
        // A short seed is easy to repeat, and there are enough of them.
        None => u64::from(getrandom::u32().map_err(crash)?),
    };
    let program = Program::of(args, seed).map_err(bad)?;
    for flag in args.maelstroms_flags() {
        note(&format!("gossiper test doesn't have Maelstrom's {flag}, so your nodes get it"));
    }
    let config = config(args, seed)?;
    let name = program::shown(&program.command);
    let hosted_program = match program.in_memory {
        Some(_) => testbed::Program::new(program.command.clone()),
        None => args.clock.program(program.command.clone(), &name)?,
    };
    if program.in_memory.is_none() && config.faults.has(Kind::Pause) {
        hosted_program.allow_pauses().map_err(bad)?;
    }
    let started = SystemTime::now();
    let workload = args.workload();
    let folder = Folder::make(args.out.as_deref(), workload.name(), started).map_err(crash)?;
    let deviations = args.challenge.map(|challenge| deviations(args, &config, challenge));
    let about = about(args, &config, &program, started, deviations.clone());
    say(&summary::head(&config, workload, &about, args.clock.clock()));

    let net = fs::File::create(folder.path().join("net.jsonl")).map_err(crash)?;
    let net = Box::new(BufWriter::with_capacity(JOURNAL_BUFFER_BYTES, net));
    let run = match workload {
        WorkloadArg::UniqueIds => Run::with_unique_ids(config, net),
        WorkloadArg::Other(_) => Run::new(config, net),
    };
    let run = run.map_err(|error| {
        folder.discard();
        bad(error)
    })?;
    let interrupted = testbed::os::interrupts().map_err(crash)?;
    let mut progress = Progress::new(run.config());
    // Print the folder only after the nodes have started, because it is removed if they can't.
    let mut place = Some(format!("results in {}", folder.path().display()));
    let mut observe = |report: &process::Report<'_>| {
        if let Some(place) = place.take() {
            say(&place);
        }
        progress.on(report);
    };
    let played = if let Some(node) = &program.in_memory {
        let start = |_, starts| memory::InMemory::new(node, starts);
        let hosted = in_memory::play(run, start, &interrupted, &mut |report| observe(&report));
        Ok(Hosted {
            run: hosted.run,
            lateness_ms: Vec::new(),
            last_lines: Vec::new(),
            failure: None,
        })
    } else {
        let process = ProcessConfig {
            command: program.command,
            log_folder: folder.path().join("node-logs"),
            reports_stderr: args.log_stderr,
            owns_children: true,
        };
        process::play_program(run, hosted_program, &process, &interrupted, &mut |report| {
            observe(&report)
        })
    };
    progress.finish();
    let hosted = played.map_err(|error| {
        folder.discard();
        args.clock.failure(&name, error)
    })?;

    let about = About { lateness_ms: hosted.lateness_ms, ..about };
    let suspects = summary::suspects(&hosted.run, &hosted.last_lines);
    let has_traceback = !hosted.run.nodes_with_tracebacks().is_empty();
    let (mut results, files) = hosted.run.finish(about);
    if let (Some(ChallengeArg::UniqueIds), Some(deviations)) = (args.challenge, deviations) {
        results.challenge = Some(ChallengeArg::of_unique_ids(deviations));
    }
    results.write_with_clock(folder.path(), args.clock.clock()).map_err(crash)?;
    files.write(folder.path()).map_err(crash)?;
    // Without a report, there are still the results.
    if let Err(error) = report::write(folder.path()) {
        say_err(&format!("there is no report: {error}"));
    }
    folder.point_latest();
    folder.prune_store(args.keep);
    say(&summary::tail(&results, &suspects, has_traceback, folder.path()));
    if results.figures.valid == Verdict::Invalid && results.plan.nodes.len() <= NODES_MAX {
        say(&format!("watch   {}", args.watch_command(folder.path())));
    }
    let is_crash = results.is_crash || hosted.failure.is_some();
    let run = results.figures.valid;
    let of_challenge = results.challenge.as_ref().and_then(|challenge| challenge.verdict(run));
    Ok(if is_crash { exit::CRASHED } else { of_challenge.unwrap_or(run).exit_code() })
}

/// The program that the nodes run.
struct Program {
    /// The program and its arguments.
    command: Vec<String>,
    /// The program as the user typed it.
    shown: String,
    /// The settings of nodes in virtual time.
    in_memory: Option<Settings>,
}

impl Program {
    fn of(args: &TestArgs, seed: u64) -> Result<Self, String> {
        let Some(command) = program::named(args.bin.as_ref(), &args.program, &args.args)? else {
            return Self::own(args, seed);
        };
        let shown = program::shown(&command)
            + if args.clock.is_virtual() { ", in virtual time" } else { "" };
        Ok(Self { command, shown, in_memory: None })
    }

    fn own(args: &TestArgs, seed: u64) -> Result<Self, String> {
        let workload = args.workload();
        let does = match workload {
            WorkloadArg::Other(Workload::Broadcast) => None,
            WorkloadArg::Other(Workload::Echo) => Some("echoes"),
            WorkloadArg::UniqueIds => Some("generates ids"),
        };
        if let Some(does) = does {
            return Err(format!(
                "this program's own node only does broadcast: give a node program that {does}, as \
                 in: gossiper test -w {workload} ./node.py"
            ));
        }
        let mut command = program::own()?;
        command.extend(["--seed".into(), seed.to_string()]);
        command.extend(args.args.iter().cloned());
        let mut shown = format!("gossiper node {}", args.args.join(" ")).trim_end().to_owned();
        let mut in_memory = None;
        if args.clock.races {
            return Err("--races is for Python programs: name one, such as node.py".into());
        }
        if args.clock.is_virtual() {
            if args.log_stderr {
                return Err("--log-stderr cannot be used with --virtual for gossiper's own node, \
                            which then runs in memory"
                    .into());
            }

            let words = std::iter::once("gossiper").chain(command[1..].iter().map(String::as_str));
            in_memory = Some(memory::settings(words)?);
            shown.push_str(", in virtual time");
        }
        Ok(Self { command, shown, in_memory })
    }
}

fn config(args: &TestArgs, seed: u64) -> Result<RunConfig, Failure> {
    let preset = args.challenge.map(|challenge| challenge.parameters());
    let of_preset = |field: fn(&Parameters) -> f64| preset.as_ref().map(field);
    let count = args.node_count.or(preset.map(|preset| preset.nodes));
    let nodes = RunConfig::node_names(count);
    let time_limit = args.time_limit.or(preset.map(|preset| preset.time_limit));
    let time_limit = time_limit.unwrap_or(TIME_LIMIT);
    let mean_ms = args.latency.or(preset.map(|preset| preset.latency_ms)).unwrap_or(0);
    let faults = fault_plan(args, &nodes, time_limit, seed)?;
    Ok(RunConfig {
        workload: match args.workload() {
            WorkloadArg::UniqueIds => Workload::Echo,
            WorkloadArg::Other(workload) => workload,
        },
        time_limit,
        rate_hz: args.rate.or(of_preset(|preset| preset.rate_hz)).unwrap_or(RATE_HZ),
        concurrency: args.concurrency.of(nodes.len()),
        latency: Latency { mean_ms, distribution: args.latency_dist },
        topology: args.topology,
        quiet: args.quiet.or(preset.and_then(|preset| preset.quiet)),
        faults,
        availability_min: args
            .availability
            .or(args.challenge.and_then(|challenge| challenge.availability())),
        seed,
        probes: !args.no_probes,
        log_net_send: args.log_net_send,
        log_net_recv: args.log_net_recv,
        nodes,
    })
}

fn fault_plan(
    args: &TestArgs,
    nodes: &[String],
    time_limit: Duration,
    seed: u64,
) -> Result<FaultPlan, Failure> {
    if let Some(path) = &args.fault_plan {
        let text = input::read(path)
            .map_err(|error| bad(format!("cannot read {}: {error}", path.display())))?;
        let plan = FaultPlan::from_json_with_names(&text, nodes)
            .map_err(|error| bad(format!("{}: {error}", path.display())))?;
        let is_late = |event: &&Event| u128::from(event.at_ms) > time_limit.as_millis();
        let late = plan.events().iter().filter(is_late).count();
        if late > 0 {
            let is_are = if late == 1 { "event comes" } else { "events come" };
            note(&format!(
                "{late} {is_are} after the time limit in {}, and will not happen",
                path.display()
            ));
        }
        return Ok(plan);
    }
    if args.nemesis_target.is_some() && !kinds(args).iter().any(|kind| kind.has_target()) {
        return Err(bad(
            "--nemesis-target has no effect: add a --nemesis that hits some of the nodes, \
                        partition, one-way, kill, or pause, or leave it out",
        ));
    }
    let plan = PlanConfig {
        nodes: nodes.len(),
        kinds: kinds(args),
        time_limit,
        interval: args.nemesis_interval,
        target: args.nemesis_target.unwrap_or(TargetArg::Random).target(),
        intensity: Intensity::default(),
    };
    kills::draw_spaced(&plan, seed).map_err(bad)
}

/// The kinds of faults from the command line or the challenge.
fn kinds(args: &TestArgs) -> Vec<Kind> {
    let has_partitions =
        args.challenge.is_some_and(|challenge| challenge.parameters().has_partitions);
    match args.nemesis.is_empty() && has_partitions {
        true => vec![Kind::Partition],
        false => args.nemesis.clone(),
    }
}

fn about(
    args: &TestArgs,
    config: &RunConfig,
    program: &Program,
    started: SystemTime,
    deviations: Option<Vec<String>>,
) -> About {
    let nemesis = match &args.fault_plan {
        Some(path) => vec![path.display().to_string()],
        None => kinds(args).iter().map(Kind::to_string).collect(),
    };
    About {
        command: crate::cli::command_line(Some(config.seed)),
        program: program.shown.clone(),
        nemesis,
        nemesis_interval: args.nemesis_interval,
        nemesis_target: args.nemesis_target.unwrap_or(TargetArg::Random).name().into(),
        challenge: match args.challenge {
            Some(ChallengeArg::Broadcast(challenge)) => deviations.map(|all| (challenge, all)),
            _ => None,
        },
        started: humantime::format_rfc3339_seconds(started).to_string(),
        lateness_ms: Vec::new(),
    }
}

/// The parameters that differ from the challenge's.
fn deviations(args: &TestArgs, config: &RunConfig, challenge: ChallengeArg) -> Vec<String> {
    let kinds = kinds(args);
    let run = Parameters {
        nodes: config.nodes.len(),
        time_limit: config.time_limit,
        rate_hz: config.rate_hz,
        latency_ms: config.latency.mean_ms,
        has_partitions: args.fault_plan.is_none() && kinds.contains(&Kind::Partition),
        quiet: config.quiet,
    };
    let mut deviations = run.deviations_from(&challenge.parameters());
    if args.fault_plan.is_some() {
        deviations.push("a plan of faults".into());
    }
    let others = kinds.iter().filter(|&&kind| kind != Kind::Partition);
    deviations.extend(others.map(|kind| format!("the fault {kind}")));
    if args.workload() != challenge.workload() {
        deviations.push(format!("workload {}", args.workload()));
    }
    if let (Some(own), Some(min)) = (challenge.availability(), config.availability_min)
        && min < own
    {
        deviations.push(format!("a required availability of {min}"));
    }
    if config.latency.distribution != Distribution::Constant {
        deviations.push(format!("{} latency", config.latency.distribution));
    }
    deviations
}

/// Prints to stdout, in color if it is a terminal and NO_COLOR isn't set. If its reader is gone,
/// that isn't an error.
fn say(text: &str) {
    let _ = writeln!(anstream::stdout().lock(), "{text}");
}

fn say_err(text: &str) {
    let _ = writeln!(stderr().lock(), "{text}");
}
