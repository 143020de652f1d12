//! Turns the command's arguments into the parameters of a run.

use std::time::{Duration, SystemTime};

use gossiper_lab::challenge::Parameters;
use gossiper_lab::fault::{Event, FaultPlan, Intensity, Kind, PlanConfig};
use gossiper_lab::input;
use gossiper_lab::network::{Distribution, Latency};
use gossiper_lab::run::{About, RunConfig};

use super::args::TargetArg;
use super::challenge::ChallengeArg;
use super::{Program, TestArgs, kills};
use crate::exit::{Failure, bad};
use crate::flags::note;

/// Maelstrom's defaults. A challenge may have others.
const TIME_LIMIT: Duration = Duration::from_secs(60);
const RATE_HZ: f64 = 5.0;

pub(super) fn config(args: &TestArgs, seed: u64) -> Result<RunConfig, Failure> {
    let preset = args.challenge.map(|challenge| challenge.parameters());
    let of_preset = |field: fn(&Parameters) -> f64| preset.as_ref().map(field);
    let nodes = match args.nodes {
        Some(nodes) => nodes.names(),
        None => RunConfig::node_names(preset.map(|preset| preset.nodes)),
    };
    let time_limit = args.time_limit.or(preset.map(|preset| preset.time_limit));
    let time_limit = time_limit.unwrap_or(TIME_LIMIT);
    let mean_ms = args.latency.or(preset.map(|preset| preset.latency_ms)).unwrap_or(0);
    let faults = fault_plan(args, &nodes, time_limit, seed)?;
    Ok(RunConfig {
        workload: args.workload(),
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
    if let Some(partition) = args.challenge.and_then(ChallengeArg::partition) {
        if args.fault_plan.is_some() || !args.nemesis.is_empty() || args.nemesis_target.is_some() {
            let name = partition.name();
            return Err(bad(format!(
                "this challenge has fixed faults. To choose your own, leave out `-{name}`"
            )));
        }
        return partition.plan(nodes.len()).map_err(bad);
    }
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

pub(super) fn about(
    args: &TestArgs,
    config: &RunConfig,
    program: &Program,
    started: SystemTime,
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
            Some(named @ ChallengeArg::Broadcast(challenge)) => {
                Some((challenge, deviations(args, config, named)))
            }
            _ => None,
        },
        clock: args.clock.clock(),
        started: humantime::format_rfc3339_seconds(started).to_string(),
        lateness_ms: Vec::new(),
    }
}

/// The parameters that differ from the challenge's.
pub(super) fn deviations(
    args: &TestArgs,
    config: &RunConfig,
    challenge: ChallengeArg,
) -> Vec<String> {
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
