//! The texts that `gossiper test` prints before and after a run.

use std::fmt::Write as _;
use std::io::{IsTerminal as _, stdout};
use std::path::Path;

use anstyle::AnsiColor;
use gossiper_lab::figures::{Ops, Quantiles};
use gossiper_lab::run::{About, Files, Results, RunConfig};
use gossiper_lab::testbed::Clock;
use gossiper_lab::text::counted;
use gossiper_lab::verdict::Verdict;

use super::outcome;
use gossiper_lab::load::Workload;

/// Describes the run before it starts, beginning with its seed.
pub(super) fn head(config: &RunConfig, workload: Workload, about: &About, clock: Clock) -> String {
    let mut text = format!("seed {}\n", config.seed);
    let _ = write!(
        text,
        "{workload} on {} of {}: {} operations a second for {} s, {} ms between nodes, {}",
        counted(config.nodes.len(), "node"),
        about.program,
        config.rate_hz,
        config.time_limit.as_secs_f64(),
        config.latency.mean_ms,
        config.topology,
    );
    // In virtual time, the description of the program names the clock.
    if clock == Clock::Real {
        text.push_str(", in real time");
    }
    if !about.nemesis.is_empty() {
        let hub = if about.nemesis_target == "hub" { ", aimed at the hub" } else { "" };
        let _ = write!(text, "\nfaults: {}{hub}", about.nemesis.join(", "));
    }
    text
}

/// The end of a run's output, whose last lines are `after`.
///
/// A failure ends with one screen that has the verdict and the evidence. A terminal gets only that
/// screen. A pipe first gets all reasons and figures, which scripts read.
pub(super) fn tail(results: &Results, files: &Files, folder: &Path, after: &str) -> String {
    let report = folder.join("report.html");
    let logs = match files.quotes_stderr(results) {
        true => format!("logs    {}\n", folder.join("node-logs").display()),
        false => String::new(),
    };
    let end =
        format!("\nrepeat  {}\nreport  {}\n{logs}{after}", results.plan.command, report.display());
    let end = end.trim_end();
    let run = results.figures.valid;
    let of_challenge = results.challenge.as_ref().and_then(|it| it.verdict(run));
    let whole = reasons_and_figures(results, files);
    let is_enough = !files.has_evidence(results) && height(&whole) + height(end) <= ROWS;
    if of_challenge.unwrap_or(run) != Verdict::Invalid || is_enough {
        return whole + end;
    }
    let (mut before, mut heading) = (String::new(), String::new());
    if stdout().is_terminal() {
        if run == Verdict::Invalid {
            // The evidence of an invalid run matters more than its figures, so those get only one row.
            heading = outcome::headline(results, files);
            let figures = outcome::figures_of(results);
            heading.extend((!figures.is_empty()).then(|| format!("  {figures}\n")));
            let _ = writeln!(heading, "{}", colored(run, "INVALID"));
        } else {
            heading = outcome::lines(results, files);
            heading.pop();
        }
    } else {
        before = whole;
        let _ = writeln!(heading, "{} {}", colored(Verdict::Invalid, "FAIL"), subject(results));
    }
    let rows = ROWS.saturating_sub(height(&heading) + height(end) + 1);
    format!("{before}\n{heading}\n{}\n{end}", files.failure(results, rows))
}

/// The challenge of a failed run, and what the run has missed.
fn subject(results: &Results) -> String {
    let invalid = "the run is INVALID";
    let Some(challenge) = results.challenge.as_ref().filter(|it| it.deviations.is_empty()) else {
        return format!("{}: {invalid}", results.plan.workload);
    };
    let missed = challenge.limits.iter().filter(|it| !it.passed);
    let missed =
        missed.map(|it| format!("{} {} (limit {})", it.what, outcome::measured(it), it.limit));
    match results.figures.valid {
        Verdict::Valid => format!("{}: {}", challenge.name, missed.collect::<Vec<_>>().join(", ")),
        _ => format!("{}: {invalid}", challenge.name),
    }
}

/// The rows that a text takes on the screen.
pub(super) fn height(text: &str) -> usize {
    let plain = anstream::adapter::strip_str(text).to_string();
    plain.lines().map(|line| line.chars().count().div_ceil(COLUMNS).max(1)).sum()
}

/// The verdict, its reasons, and the figures.
fn reasons_and_figures(results: &Results, files: &Files) -> String {
    let figures = &results.figures;
    let mut text = String::from("\n");
    text += &outcome::lines(results, files);
    let verdict = match figures.valid {
        Verdict::Valid => "valid",
        Verdict::Invalid => "INVALID",
        Verdict::Unknown => "unknown",
    };
    let _ = writeln!(text, "{}", colored(figures.valid, verdict));
    for reason in &results.reasons {
        // A reason with a node's last lines has several lines.
        let _ = writeln!(text, "  {}", reason.replace('\n', "\n    "));
    }
    let of_challenge = results.challenge.as_ref().and_then(|it| it.verdict(figures.valid));
    if figures.valid == Verdict::Valid && of_challenge == Some(Verdict::Invalid) {
        text.push_str("  The run is correct, but the challenge also requires the limits above.\n");
    }
    if figures.ops.invoked > 0 {
        row(&mut text, "operations", &operations(figures.ops));
    }
    let servers = figures.net.servers;
    if let (Some(messages), Some(bytes)) = (servers.msgs_per_op, servers.bytes_per_op)
        && servers.messages > 0
    {
        row(&mut text, "messages per operation", &format!("{messages:.2}  ({bytes:.0} bytes)"));
    }
    if !results.plan.nemesis.is_empty() && servers.messages > 0 {
        let dropped: u64 =
            results.nodes.iter().map(|node| node.dropped).map(|d| d.cut + d.loss + d.down).sum();
        row(&mut text, "dropped by faults", &format!("{dropped} of {} messages", servers.messages));
    }
    let set = figures.set;
    if set.attempted > 0 {
        row(&mut text, "values", &values(results));
    }
    if set.lost > 0 && results.incomplete > set.lost {
        row(&mut text, "", "as in Maelstrom, only values that the very last read lacks are lost");
    }
    let whole = |ms: u64| ms.to_string();
    let tenths = |ms: f64| if ms.is_finite() { format!("{ms:.1}") } else { "never".into() };
    // Maelstrom leaves lost values out, which would make the rest look good.
    if set.lost == 0 {
        latencies(&mut text, "stable latency", figures.stable_latency_ms, whole);
    }
    // A single node has none.
    let propagation = figures.propagation_ms.filter(|times| times.max > 0.0);
    latencies(&mut text, "propagation", propagation, tenths);
    if propagation.is_some() && !results.plan.probes {
        row(&mut text, "", "as far as the clients' reads show");
    }
    // Without latency and faults, any delay is excess.
    if results.incomplete == 0 && figures.ideal_ms.is_some_and(|times| times.max > 0.0) {
        latencies(&mut text, "  at best", figures.ideal_ms, tenths);
        latencies(&mut text, "  excess", figures.excess_ms, tenths);
    }
    if set.attempted == 0 {
        latencies(&mut text, "answers", results.answer_ms, tenths);
    }
    if let Some(late) = results.host.lateness_ms.filter(|late| late.p99 > LATE_MS) {
        let _ = writeln!(
            text,
            "  This machine was too slow for this run: it delivered 1 % of all messages at least {:.0} ms late. \
             Latencies are too high by about as much.",
            late.p99
        );
    }
    text
}

/// A word in the color of its verdict.
pub(super) fn colored(verdict: Verdict, word: &str) -> String {
    let color = match verdict {
        Verdict::Valid => AnsiColor::Green,
        Verdict::Invalid => AnsiColor::Red,
        Verdict::Unknown => AnsiColor::Yellow,
    };
    let style = color.on_default().bold();
    format!("{style}{word}{style:#}")
}

/// The screen that a failure is made for, without the row of the prompt.
const COLUMNS: usize = 100;
pub(super) const ROWS: usize = 29;
/// Lateness in ms from which on the machine distorts the figures.
const LATE_MS: f64 = 10.0;

/// The number of operations, and how they ended.
fn operations(ops: Ops) -> String {
    if ops.ok == ops.invoked {
        return format!("{}, all ok", ops.invoked);
    }
    let ends = [(ops.ok, "ok"), (ops.failed, "failed"), (ops.unknown, "unknown")];
    let ends = ends.iter().filter(|(count, _)| *count > 0);
    let ends: Vec<String> = ends.map(|(count, end)| format!("{count} {end}")).collect();
    format!("{}: {}", ops.invoked, ends.join(", "))
}

/// The number of values, and what went wrong with some.
fn values(results: &Results) -> String {
    let set = results.figures.set;
    // Before the final reads, values may still be on their way.
    let or_0 = |count| if results.phases_ms.last_reads.is_some() { count } else { 0 };
    let problems = [
        (or_0(results.incomplete), "not on every node"),
        (set.lost, "lost"),
        (or_0(set.never_read), "never read"),
        (set.duplicated, "duplicated"),
        (set.orphaned, "orphaned"),
    ];
    let mut text = format!("{} broadcast", set.attempted);
    // Some nodes may not have shown their values.
    let is_known = results.nodes.iter().all(|node| u64::from(node.values) == set.attempted);
    let is_fine = results.incomplete + set.never_read == 0;
    if is_known && is_fine && problems.iter().all(|&(count, _)| count == 0) {
        text.push_str(", all of them reached every node");
    }
    for (count, problem) in problems.into_iter().filter(|&(count, _)| count > 0) {
        let _ = write!(text, ", {count} {problem}");
    }
    text
}

fn row(text: &mut String, name: &str, figure: &str) {
    let _ = writeln!(text, "  {name:<24}{figure}");
}

fn latencies<T: Copy>(
    text: &mut String,
    name: &str,
    quantiles: Option<Quantiles<T>>,
    show: impl Fn(T) -> String,
) {
    let Some(all) = quantiles else { return };
    let [median, p95, p99, max] = [all.median, all.p95, all.p99, all.max].map(show);
    // Higher quantiles can only be worse.
    let figure = match median == "never" {
        true => format!("median {median}"),
        false => format!("median {median} ms, 95 % {p95}, 99 % {p99}, maximum {max}"),
    };
    row(text, name, &figure);
}
