//! `gossiper sim --swarm --network`: plays whole nodes of the network, with everything that machines go
//! through.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use gossiper_lab::testbed::os;
use gossiper_sim::{
    Breach, Counts, Effect, Faults, Guarantee, Hunt, Scenario, hunt_with, play_traced, shrink,
};

use super::plan::{styled_bar, threads};
use super::swarm::{numbered, say};
use super::{SimArgs, print, read};
use crate::exit::{self, Failure, bad, crash};

/// The default number of seeds.
const SEEDS: u64 = 1_000;

/// Most runs for reducing a failure.
const SHRINK_PLAYS_MAX: u64 = 500;

/// At most this many failures are listed.
const TOLD_MAX: usize = 20;

/// Plays seeds, or the file of an earlier failure.
pub(super) fn run(args: &SimArgs) -> Result<u8, Failure> {
    match (&args.replay, args.seed) {
        (Some(path), _) => {
            let scenario = Scenario::from_json(&read(path)?);
            play(args, &scenario.map_err(|error| bad(format!("{}: {error}", path.display())))?)
        }
        (None, Some(seed)) if args.trace => play(args, &Scenario::draw_with(seed, faults(args))),
        (None, _) => hunt_seeds(args),
    }
}

fn faults(args: &SimArgs) -> Faults {
    if args.exotic { Faults::Exotic } else { Faults::Ordinary }
}

fn hunt_seeds(args: &SimArgs) -> Result<u8, Failure> {
    let first = args.seed.unwrap_or(1);
    let seeds = args.seeds.unwrap_or(if args.seed.is_some() { 1 } else { SEEDS });
    let bar = styled_bar(seeds, "{bar:30.cyan} {pos} of {len} seeds{msg}, {eta} left");
    let failed = AtomicU64::new(0);
    let hunt = hunt_with(faults(args), first, seeds, threads(args), &|seed, breach| {
        if let Some(breach) = breach {
            say(&bar, &format!("seed {seed} failed: {breach}; repeat with: {}", again(args, seed)));
            bar.set_message(format!(", {} failed", failed.fetch_add(1, Ordering::Relaxed) + 1));
        }
        bar.inc(1);
    });
    bar.finish_and_clear();
    let frequent = if args.exotic { Vec::new() } else { hunt.tally.too_frequent() };
    for effect in &frequent {
        let ((count, seed), most) = (hunt.tally.effects[effect], effect.seeds_max(seeds));
        let command = again(args, seed);
        say(
            &bar,
            &format!(
                "{count} seeds have the effect {effect:?}, but only {most} may; see one with: {command} --trace"
            ),
        );
    }
    let Some((seed, breach)) = hunt.failures.first().cloned() else {
        print(&if args.json { json(&hunt, &frequent, None) } else { table(first, &hunt) })?;
        return Ok(if frequent.is_empty() { 0 } else { exit::FAILED });
    };
    say(&bar, &format!("shrinking seed {seed}"));
    let (scenario, breach, plays) =
        shrink(Scenario::draw_with(seed, faults(args)), breach, SHRINK_PLAYS_MAX);
    let path = args.out.clone().unwrap_or_else(|| PathBuf::from(format!("network-{seed}.json")));
    fs::write(&path, scenario.to_json() + "\n")
        .map_err(|error| crash(format!("cannot write {}: {error}", path.display())))?;
    print(&if args.json {
        json(&hunt, &frequent, Some(&path))
    } else {
        failure(args, first, &hunt, &breach, plays, &path)
    })?;
    Ok(exit::FAILED)
}

/// The command that repeats a seed.
fn again(args: &SimArgs, seed: u64) -> String {
    let exotic = if args.exotic { " --exotic" } else { "" };
    format!("gossiper sim --swarm --network{exotic} --seed {seed}")
}

fn play(args: &SimArgs, scenario: &Scenario) -> Result<u8, Failure> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    let mut is_read = args.trace;
    // If the reader is gone, as with `head`, the exit code still follows.
    let mut tell = |at_ms: u64, line: String| {
        is_read = is_read && writeln!(out, "{at_ms:>8} ms  {line}").is_ok();
    };
    let outcome =
        if args.trace { play_traced(scenario, &mut tell) } else { gossiper_sim::play(scenario) };
    for (effect, case) in &outcome.effects {
        tell(case.at_ms, format!("allowed effect {effect:?}: {}", case.what));
    }
    drop(out);
    let (breaches, ms) = (outcome.breaches, outcome.reunited_ms);
    let figures = String::from_iter(outcome.figures.values().map(|figure| format!("\n{figure}")));
    print(&if args.json {
        serde_json::json!({
            "breaches": breaches,
            "reunited_ms": ms,
            "effects": outcome.effects,
            "figures": outcome.figures,
        })
        .to_string()
    } else if breaches.is_empty() {
        format!("kept every guarantee: the cluster healed within {ms} ms\n\n{scenario}{figures}")
    } else {
        let lines: Vec<_> = breaches.iter().map(Breach::to_string).collect();
        format!("{}\n\n{scenario}{figures}", lines.join("\n"))
    })?;
    Ok(if breaches.is_empty() { 0 } else { exit::FAILED })
}

fn list(counts: &Counts) -> String {
    Vec::from_iter(counts.0.iter().map(|(name, count)| format!("{name} {count}"))).join(", ")
}

fn guarantees(seeds: &BTreeMap<Guarantee, u64>) -> String {
    Vec::from_iter(seeds.iter().map(|(name, count)| format!("{name:?} {count}"))).join(", ")
}

/// The summary of runs without failures.
fn table(first: u64, hunt: &Hunt) -> String {
    let tally = &hunt.tally;
    let mut text = format!("{}: all kept every guarantee\n", numbered(first, tally.seeds));
    let mut row = |name: &str, told: String| {
        let _ = write!(text, "\n{name:<23} {told}");
    };
    row("with", list(&tally.features));
    row("faults", list(&tally.faults));
    row("limits reached", list(&tally.limits));
    row("guarantees checked", guarantees(&tally.checked));
    for (effect, (count, seed)) in &tally.effects {
        row(
            &format!("effect {effect:?}"),
            format!("in {count} of the seeds, first in seed {seed}"),
        );
    }
    tally.totals.0.iter().for_each(|(name, count)| row(name, count.to_string()));
    for (name, (share, seed)) in &tally.budgets {
        row(name, format!("{share} % of the budget, seed {seed}"));
    }
    let (ms, seed) = tally.slowest;
    row("slowest to reunite", format!("{ms} ms, seed {seed}"));
    text
}

/// The summary of runs with failures.
fn failure(
    args: &SimArgs,
    first: u64,
    hunt: &Hunt,
    breach: &Breach,
    plays: u64,
    path: &Path,
) -> String {
    let failures = &hunt.failures;
    let mut text = format!("{}: {} failed\n", numbered(first, hunt.tally.seeds), failures.len());
    let _ = writeln!(text, "broken: {}", guarantees(&hunt.tally.broken));
    for (seed, breach) in failures.iter().take(TOLD_MAX) {
        let _ = write!(text, "\n{breach}\n  {}\n", again(args, *seed));
    }
    if failures.len() > TOLD_MAX {
        let _ = write!(text, "\nand {} more\n", failures.len() - TOLD_MAX);
    }
    let _ = write!(
        text,
        "\nThe first was shrunk in {plays} plays\n  {breach}\n  gossiper sim --swarm --network \
         --replay {}",
        os::quote(&path.display().to_string())
    );
    text
}

fn json(hunt: &Hunt, frequent: &[Effect], path: Option<&Path>) -> String {
    let failures = hunt
        .failures
        .iter()
        .map(|(seed, breach)| serde_json::json!({"seed": seed, "breach": breach}));
    serde_json::json!({
        "tally": hunt.tally,
        "failures": failures.collect::<Vec<_>>(),
        "smallest": path,
        "too_frequent": frequent,
    })
    .to_string()
}
