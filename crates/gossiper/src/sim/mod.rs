//! `gossiper sim`: plays scenarios, and prints their figures.

mod args;
mod network;
mod plan;
mod size;
mod swarm;
mod table;

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;

use gossiper_core::Instant;
use gossiper_lab::fault::{Action, Event, FaultPlan};
use gossiper_lab::input;
use gossiper_lab::network::{Latency, Sites};
use gossiper_lab::simulation::report::{Comparison, Wrong, comparison_page};
use gossiper_lab::simulation::{
    self, Cluster, LoadPlan, Results, Scenario, ScenarioError, Trouble, ZONED_NODES_MAX, Zoning,
    strategy_name,
};
use gossiper_lab::topology::Topology;
use gossiper_maelstrom::{Config, Strategy};

pub(crate) use self::args::SimArgs;
use crate::cli::command_line;
use crate::exit::{self, Failure, bad, crash};

/// Runs the command.
pub(crate) fn run(args: &SimArgs) -> ExitCode {
    exit::with(try_run(args))
}

fn try_run(args: &SimArgs) -> Result<u8, Failure> {
    // The parser allows these next to a flag that --swarm excludes.
    for (flag, given) in [
        ("--seeds", args.seeds.is_some()),
        ("--out", args.out.is_some()),
        ("--replay", args.replay.is_some()),
        ("--trace", args.trace),
    ] {
        if given && !args.swarm {
            return Err(bad(format!("{flag} needs --swarm, which draws its own scenarios")));
        }
    }
    if args.hide_zones && args.zones.is_none() {
        return Err(bad("--hide-zones needs --zones"));
    }
    for (flag, path) in [("--report", &args.report), ("--out", &args.out)] {
        if let Some(path) = path {
            expect_writable(path).map_err(|error| bad(format!("{flag} {error}")))?;
        }
    }
    if args.swarm {
        return swarm::quietly(|| if args.network { network::run(args) } else { swarm::run(args) });
    }
    if let Some(path) = &args.plan {
        return plan::run(args, path);
    }
    let nodes = args.nodes;
    if let Some(senders) = args.senders.filter(|&senders| senders > nodes) {
        return Err(bad(format!("--senders {senders}: the cluster has {nodes} --nodes")));
    }
    let seed = match args.seed {
        Some(seed) => seed,
        // A short seed is easy to repeat, and there are enough of them.
        None => u64::from(getrandom::u32().map_err(crash)?),
    };
    let latency = latency(args).map_err(bad)?;
    if args.network {
        return size::run(args, latency, seed);
    }
    if args.zones.is_some() && nodes > ZONED_NODES_MAX {
        return Err(bad(format!(
            "--nodes {nodes}: --zones is for {ZONED_NODES_MAX} nodes at most"
        )));
    }
    let wrong = wrong(args)?;
    let load = LoadPlan {
        broadcasts: args.broadcasts,
        rate_hz: args.rate,
        senders: args.senders.unwrap_or(args.nodes),
    };
    let config = config(args, Strategy::default());
    let scenario = Scenario {
        nodes: args.nodes,
        stagger: config.gossip_interval,
        config,
        topology: args.topology.unwrap_or(Topology::Grid),
        latency,
        bandwidth: args.bandwidth,
        value_bytes: args.bytes.unwrap_or(0),
        faults: wrong.draw(args.nodes, seed).map_err(|error| match wrong {
            // The error starts with the key, which is also the flag.
            Wrong::Trouble(_) => bad(format!("--{error}")),
            _ => bad(error),
        })?,
        broadcasts: load.draw(args.nodes, seed),
        settle: args.settle.unwrap_or(args::SETTLE),
        seed,
    };
    let strategies = args.strategy.list();
    let with = |&strategy: &Strategy| {
        let config = Config { strategy, ..scenario.config.clone() };
        Scenario { config, ..scenario.clone() }
    };
    let scenarios: Vec<Scenario> = strategies.iter().map(with).collect();
    // Check everything before the first run.
    scenarios.iter().try_for_each(Scenario::check).map_err(bad)?;
    if args.seed.is_none() {
        // If stderr is closed, the results are still useful.
        let _ = writeln!(io::stderr(), "repeat with: {}", command_line(Some(seed)));
    }
    if !args.json {
        print(&table::head(args, &scenarios))?;
    }
    if let Some(path) = &args.report {
        let play = |each| Ok(play(args, each)?.results());
        let comparison = Comparison::play(&scenario, strategies, &wrong, play);
        let comparison = comparison.map_err(bad)?;
        let page = comparison_page(&comparison, &command_line(Some(seed)));
        show(args, &comparison.cases[0].runs)?;
        write_report(path, &page)?;
        return Ok(exit_code(comparison.cases.iter().flat_map(|case| &case.runs)));
    }
    let mut results = Vec::new();
    for scenario in scenarios {
        results.push(play(args, scenario).map_err(bad)?.results());
    }
    show(args, &results)?;
    Ok(exit_code(results.iter()))
}

/// Plays a run, with a progress bar on a terminal.
fn play(args: &SimArgs, scenario: Scenario) -> Result<Cluster, ScenarioError> {
    let name = strategy_name(scenario.config.strategy);
    let mut cluster = match zoning(args) {
        Some(zoning) => Cluster::in_zones(plan::threads(args), scenario, zoning)?,
        None => Cluster::on_threads(plan::threads(args), scenario)?,
    };
    let in_s = |at: Instant| at.0 / 1_000_000_000;
    let end_s = in_s(cluster.times().1);
    let bar = plan::styled_bar(end_s, "{bar:30.cyan} {msg}: {pos} of {len} s of virtual time");
    bar.set_message(name);
    let mut shown_s = 0;
    while cluster.advance() {
        let now_s = in_s(cluster.times().0);
        if now_s > shown_s {
            shown_s = now_s;
            bar.set_position(now_s);
        }
    }
    bar.finish_and_clear();
    Ok(cluster)
}

fn zoning(args: &SimArgs) -> Option<Zoning> {
    args.zones.map(|sites| Zoning::new(sites, !args.hide_zones))
}

/// The settings of the nodes.
fn config(args: &SimArgs, strategy: Strategy) -> Config {
    let usual = Config::default();
    Config {
        strategy,
        fanout: args.fanout.unwrap_or(usual.fanout),
        gossip_interval: args.gossip_interval.unwrap_or(usual.gossip_interval),
        ack_timeout: args.ack_timeout.unwrap_or(usual.ack_timeout),
        pace: args.pace.unwrap_or(usual.pace),
        ..usual
    }
}

/// Prints the results.
fn show(args: &SimArgs, results: &[Results]) -> Result<(), Failure> {
    print(&if args.json { simulation::json(results) } else { table::table(results) })
}

/// Checks before a run whether its file can be written. Leaves no new file behind.
fn expect_writable(path: &Path) -> Result<(), String> {
    let is_new = !path.exists();
    OpenOptions::new()
        .append(true)
        .create(true)
        .open(path)
        .map_err(|error| format!("{} cannot be written: {error}", path.display()))?;
    // A link to a missing file stays. Only the new file is removed.
    if let Some(made) = is_new.then(|| fs::canonicalize(path).ok()).flatten() {
        // If this fails, the report will replace the empty file.
        let _ = fs::remove_file(made);
    }
    Ok(())
}

/// Writes a report, and prints its path to stderr.
fn write_report(path: &Path, page: &str) -> Result<(), Failure> {
    fs::write(path, page).map_err(|error| crash(format!("{}: {error}", path.display())))?;
    // If stderr is closed, the report still exists.
    let _ = writeln!(io::stderr(), "report in {}", path.display());
    Ok(())
}

/// Prints results. If the reader is gone, as with `head`, that isn't an error, because the exit
/// code and the report still follow.
fn print(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written.map_err(crash),
    }
}

/// The exit code. Explains an undecided result on stderr.
fn exit_code<'a>(results: impl Iterator<Item = &'a Results> + Clone) -> u8 {
    if results.clone().any(|each| !each.is_sound()) {
        return exit::FAILED;
    }
    let void = results.clone().filter(|each| each.broadcasts == 0).count();
    if void == 0 {
        return 0;
    }
    let all = results.count();
    let whole = if void == all { String::new() } else { format!(" in {void} of {all} runs") };
    // If stderr is closed, the exit code is enough.
    let _ = writeln!(
        io::stderr(),
        "nothing was broadcast{whole}: no node was up to take a value when one came"
    );
    exit::UNDECIDED
}

fn latency(args: &SimArgs) -> Result<Latency, String> {
    let is_world = args.zones == Some(Sites::World);
    let usual = if is_world { Latency::world() } else { Latency::range(10, 50) };
    let latency = args.latency.unwrap_or(usual);
    if args.zones.is_some() && is_world != (latency == Latency::world()) {
        return Err(
            "--zones world and --latency world belong together: write both, or neither".into()
        );
    }
    let shaped = args.latency_dist.map_or(Ok(latency), |shape| latency.shaped(shape));
    let hint = match args.latency {
        Some(_) => "",
        None => "; that is the default latency. Add a mean such as --latency 30",
    };
    shaped.map_err(|problem| format!("--latency-dist: {problem}{hint}"))
}

fn wrong(args: &SimArgs) -> Result<Wrong, Failure> {
    let Some(path) = &args.fault_plan else {
        let trouble = Trouble { loss: args.loss, crash: args.crash, partition: args.partition };
        let is_asked = trouble != Trouble::default();
        return Ok(if is_asked { Wrong::Trouble(trouble) } else { Wrong::Unasked });
    };
    let text = read(path)?;
    let names: Vec<String> = (0..args.nodes).map(|node| format!("n{node}")).collect();
    let plan = FaultPlan::from_json_with_names(&text, &names).map_err(|error| {
        let hint = match path.extension().is_some_and(|it| it.eq_ignore_ascii_case("toml")) {
            true => "; to run a plan of many runs, leave out --fault-plan",
            false => "",
        };
        bad(format!("{}: {error}{hint}", path.display()))
    })?;
    let starts = |event: &Event| match &event.action {
        Action::Start(fault) => fault.group().is_none_or(|group| !group.nodes.is_empty()),
        _ => false,
    };
    if !plan.events().iter().any(starts) {
        let path = path.display();
        return Err(bad(format!(
            "{path} starts no fault that hits a node. For a run without faults, leave out --fault-plan"
        )));
    }
    Ok(Wrong::Plan(plan))
}

/// Reads a file from the command line.
fn read(path: &Path) -> Result<String, Failure> {
    let cannot = |error| bad(format!("cannot read {}: {error}", path.display()));
    input::read(path).map_err(cannot)
}
