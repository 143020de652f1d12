//! Plays many random runs, and reduces the first failure.

use std::fmt::Write as _;
use std::fs;
use std::io::{self, Write as _};
use std::panic;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use gossiper_lab::swarm::{
    self, Breach, Case, Hunt, Outcome, Scenario, Seen, Shrunk, Tally, core_node,
};
use gossiper_lab::testbed::os;
use gossiper_lab::text::counted;
use indicatif::ProgressBar;

use super::plan::{styled_bar, threads};
use super::{SimArgs, print, read};
use crate::exit::{self, Failure, bad, crash};

/// The default number of seeds.
const SEEDS: u64 = 1_000;

/// Most runs for reducing a failure. They take some seconds.
const SHRINK_PLAYS_MAX: u64 = 4_000;

/// At most this many failures are listed.
const TOLD_MAX: usize = 20;

/// A panic of a node is reported as a failure of its seed. Reducing that failure causes a thousand more
/// panics, which would all be printed.
pub(super) fn quietly<T>(play: impl FnOnce() -> T) -> T {
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| {}));
    let result = play();
    panic::set_hook(hook);
    result
}

/// Plays seeds, or the file of an earlier failure.
pub(super) fn run(args: &SimArgs) -> Result<u8, Failure> {
    match (&args.replay, args.seed) {
        (Some(path), _) => replay(args, path),
        (None, Some(seed)) if args.trace => play(args, &Case::draw(seed)),
        (None, _) => hunt(args),
    }
}

fn hunt(args: &SimArgs) -> Result<u8, Failure> {
    let first = args.seed.unwrap_or(1);
    let seeds = args.seeds.unwrap_or(if args.seed.is_some() { 1 } else { SEEDS });
    let bar = styled_bar(seeds, "{bar:30.cyan} {pos} of {len} seeds{msg}, {eta} left");
    let failed = AtomicU64::new(0);
    let hunt = Case::hunt(first, seeds, threads(args), &core_node, &|seed, breach| {
        if let Some(breach) = breach {
            // Print failures at once, in case the user interrupts the run.
            say(&bar, &format!("seed {seed} failed: {breach}; repeat with: {}", again(seed)));
            bar.set_message(format!(", {} failed", failed.fetch_add(1, Ordering::Relaxed) + 1));
        }
        bar.inc(1);
    });
    bar.finish_and_clear();
    let Some((seed, breach)) = hunt.failures.first().cloned() else {
        print(&match args.json {
            true => json(&hunt, None),
            false => table(first, &hunt.tally),
        })?;
        return Ok(0);
    };
    say(&bar, &format!("shrinking seed {seed}"));
    let failed = Case::draw(seed);
    let (smallest, breach, plays) = failed.clone().shrink(breach, &core_node, SHRINK_PLAYS_MAX);
    let path = args.out.clone().unwrap_or_else(|| PathBuf::from(format!("swarm-{seed}.json")));
    fs::write(&path, smallest.to_json() + "\n")
        .map_err(|error| crash(format!("cannot write {}: {error}", path.display())))?;
    let shrunk = Shrunk { scenario: smallest.scenario, breach, plays };
    print(&match args.json {
        true => json(&hunt, Some((&shrunk, &path))),
        false => failure(first, &hunt, &failed.scenario, &shrunk, &path),
    })?;
    Ok(exit::FAILED)
}

/// Prints a line above the progress bar.
pub(super) fn say(bar: &ProgressBar, text: &str) {
    let line = text.lines().collect::<Vec<_>>().join(" ");
    // If stderr is closed, the results still go to stdout.
    bar.suspend(|| drop(writeln!(io::stderr(), "{line}")));
}

/// The command that repeats a seed.
fn again(seed: u64) -> String {
    format!("gossiper sim --swarm --seed {seed}")
}

fn replay(args: &SimArgs, path: &Path) -> Result<u8, Failure> {
    let case = Case::from_json(&read(path)?);
    play(args, &case.map_err(|error| bad(format!("{}: {error}", path.display())))?)
}

fn play(args: &SimArgs, case: &Case) -> Result<u8, Failure> {
    let scenario = &case.scenario;
    let mut out = io::BufWriter::new(io::stdout().lock());
    let mut is_read = true;
    // If the reader is gone, as with `head`, the exit code still follows.
    let mut tell = |line: &str| is_read = is_read && writeln!(out, "{line}").is_ok();
    let trace = args.trace.then_some(&mut tell as &mut swarm::Trace<'_>);
    let Outcome { breach, seen } = case.play(&core_node, trace).map_err(bad)?;
    drop(out);
    let text = match (&breach, args.json) {
        (_, true) => serde_json::json!({
            "breach": breach.as_ref().map(told),
            "messages": seen.messages,
            "agreed_ms": seen.agreed_ms,
            "agreement_ms_max": seen.agreement_ms_max,
        })
        .to_string(),
        (Some(breach), false) => format!("{breach}\n\n{}", outline(scenario)),
        (None, false) => format!("{}\n\n{}", kept(&seen), outline(scenario)),
    };
    print(&text)?;
    Ok(if breach.is_some() { exit::FAILED } else { 0 })
}

/// The text for a scenario without a failure.
fn kept(seen: &Seen) -> String {
    match seen.agreed_ms {
        Some(agreed_ms) => format!(
            "kept every promise: the nodes agreed {agreed_ms} ms after the last fault, within the limit of {} ms",
            seen.agreement_ms_max
        ),
        None => "kept every promise; agreement was not promised".into(),
    }
}

/// The summary of runs without failures.
fn table(first: u64, tally: &Tally) -> String {
    let mut text = format!("{}: all kept every promise\n", numbered(first, tally.seeds));
    let mut row = |name: &str, told: String| {
        let _ = write!(text, "\n{name:<22}{told}");
    };
    let list = |of: &std::collections::BTreeMap<&str, u64>| {
        of.iter().map(|(name, seeds)| format!("{name} {seeds}")).collect::<Vec<_>>().join(", ")
    };
    row("protocols", list(&tally.strategies));
    row("with", list(&tally.features));
    row("nodes", tally.nodes.to_string());
    row("broadcasts", tally.broadcasts.to_string());
    row("messages", format!("{}, of which {} were lost", tally.messages, tally.lost));
    row("deaths", tally.deaths.to_string());
    row("events", tally.events.to_string());
    row("promised agreement", tally.promised.to_string());
    let share = |most: Option<(u64, u64)>| match most {
        Some((share, seed)) => {
            format!("{:.1} % of the limit, seed {seed}", share as f64 / 10.0)
        }
        None => "-".into(),
    };
    row(
        "above 0.1 when idle",
        format!("{} of {} that may skip rounds", tally.talkative, tally.thrifty),
    );
    row("slowest to agree", share(tally.slowest));
    row("loudest when idle", share(tally.loudest));
    text
}

/// The summary of runs with failures.
fn failure(first: u64, hunt: &Hunt, failed: &Scenario, shrunk: &Shrunk, path: &Path) -> String {
    let seeds = hunt.tally.seeds;
    let mut text = format!("{}: {} failed\n", numbered(first, seeds), hunt.failures.len());
    for (seed, breach) in hunt.failures.iter().take(TOLD_MAX) {
        let _ = write!(text, "\n{breach}\n  {}\n", again(*seed));
    }
    if hunt.failures.len() > TOLD_MAX {
        let _ = write!(text, "\nand {} more\n", hunt.failures.len() - TOLD_MAX);
    }
    let _ = write!(
        text,
        "\nThe first was {}\nShrunk in {} plays to {}\n  {}\n  gossiper sim --swarm --replay {}",
        outline(failed),
        shrunk.plays,
        outline(&shrunk.scenario),
        shrunk.breach,
        os::quote(&path.display().to_string())
    );
    text
}

/// Describes a scenario.
fn outline(scenario: &Scenario) -> String {
    format!(
        "{} on {}, {}, {} of faults, {}, {}, calm at {} ms",
        counted(scenario.nodes, "node"),
        scenario.topology,
        counted(scenario.broadcasts.len(), "broadcast"),
        counted(scenario.faults.events().len(), "event"),
        counted(scenario.jolts.len(), "jolt"),
        counted(scenario.odd.len(), "odd node"),
        scenario.calm_at_ms
    )
}

pub(super) fn numbered(first: u64, seeds: u64) -> String {
    match seeds {
        1 => format!("seed {first}"),
        _ => format!("{seeds} seeds from {first} on"),
    }
}

fn told(breach: &Breach) -> serde_json::Value {
    serde_json::json!({
        "check": breach.check.name(),
        "at_ms": breach.at.0 as f64 / 1e6,
        "node": breach.node,
        "what": breach.what,
    })
}

fn json(hunt: &Hunt, shrunk: Option<(&Shrunk, &Path)>) -> String {
    let failures = hunt.failures.iter().map(|(seed, breach)| {
        let mut told = told(breach);
        told["seed"] = (*seed).into();
        told
    });
    let shrunk = shrunk.map(|(shrunk, path)| {
        serde_json::json!({
            "file": path.display().to_string(),
            "plays": shrunk.plays,
            "breach": told(&shrunk.breach),
        })
    });
    let all = serde_json::json!({
        "tally": hunt.tally,
        "failures": failures.collect::<Vec<_>>(),
        "shrunk": shrunk,
    });
    format!("{all:#}")
}
