//! The lines that say whether a single run passes its challenge.

use std::fmt::Write as _;

use gossiper_lab::challenge::{Challenge, LimitOutcome};
use gossiper_lab::run::{Files, Results};
use gossiper_lab::verdict::Verdict;

use super::summary::colored;

/// Follows a pass in virtual time, which can hide a deadlock.
pub(super) const RACES: &str =
    "This ran in virtual time. Real time also tries races between threads: leave out --virtual.";
/// Follows a run for which the machine was too slow.
pub(super) const VIRTUAL: &str = "This program also runs in virtual time, where the machine's speed doesn't matter: add --virtual.";
/// Short names for the limits of 3d and 3e, in their order.
const LIMITS: [&str; 3] = ["messages/op", "median", "maximum"];
const NO_PARTITIONS: &str =
    "  This run hasn't tried partitions, which 3d and 3e also demand. --challenge 3 tries them.\n";

/// The words that follow "undecided, because", if the machine or gossiper itself can explain a failure.
pub(super) fn excuse(results: &Results, files: &Files) -> Option<&'static str> {
    let slow = files.blames_machine(results).then_some("this machine was too slow");
    slow.or(files
        .blames_trial(results)
        .then_some("the search for circling values disturbed the nodes"))
}

/// The line with the outcome. Most runs without a challenge have none.
pub(super) fn headline(results: &Results, files: &Files) -> String {
    let excused = excuse(results, files).map(|why| format!("undecided, because {why}"));
    let Some(challenge) = &results.challenge else {
        return excused
            .map_or(String::new(), |it| format!("Result: {}\n", colored(Verdict::Unknown, &it)));
    };
    let verdict = challenge.verdict(results.figures.valid);
    let outcome = excused.unwrap_or_else(|| match verdict {
        Some(Verdict::Valid) => "passed".to_owned(),
        Some(Verdict::Invalid) => "not passed".to_owned(),
        Some(Verdict::Unknown) => "undecided".to_owned(),
        None => format!("undecided, because this run had {}", challenge.deviations.join(", ")),
    });
    let outcome = colored(verdict.unwrap_or(Verdict::Unknown), &outcome);
    format!("Challenge {}: {outcome}\n", challenge.name)
}

/// The [`headline`] if there is one, each figure with its limit, and an empty line.
pub(super) fn lines(results: &Results, files: &Files) -> String {
    let mut text = headline(results, files);
    let Some(challenge) = &results.challenge else {
        return if text.is_empty() { text } else { text + "\n" };
    };
    let verdict = challenge.verdict(results.figures.valid);
    if verdict.is_none() && !challenge.limits.is_empty() {
        text.push_str("  For comparison, its limits:\n");
    }
    let is_decided = verdict.is_some_and(|it| it != Verdict::Unknown);
    for limit in challenge.limits.iter().filter(|limit| limit.measured.is_some()) {
        let word = match (is_decided, limit.passed) {
            (true, true) => "passed",
            (true, false) => "FAILED",
            (false, true) => "below the limit",
            (false, false) => "not below the limit",
        };
        let _ =
            writeln!(text, "  {:<24}{:<12}{:<14}{word}", limit.what, measured(limit), bound(limit));
    }
    if verdict.is_some()
        && !challenge.limits.is_empty()
        && results.figures.valid != Verdict::Invalid
    {
        text.push_str(NO_PARTITIONS);
    }
    text + "\n"
}

/// The limits of 3d and 3e, for a run that has their parameters but names no challenge.
pub(super) fn published(results: &Results) -> String {
    let [first, second] = [Challenge::EfficientI, Challenge::EfficientII]
        .map(|challenge| challenge.outcome(&results.figures, Vec::new()).limits);
    let mut text = format!("\n{:<38}{:<22}3e\n", "The limits of the challenges", "3d");
    let cell = |it: &LimitOutcome| {
        format!("{:<11}{}", bound(it), if it.passed { "met" } else { "missed" })
    };
    for (first, second) in first.iter().zip(&second) {
        let _ = writeln!(
            text,
            "  {:<24}{:<12}{:<22}{}",
            first.what,
            measured(first),
            cell(first),
            cell(second)
        );
    }
    text + NO_PARTITIONS.trim_end()
}

/// The measured figures in one line, with each limit that they miss.
pub(super) fn figures(limits: &[LimitOutcome]) -> String {
    let known = limits.iter().zip(LIMITS).filter(|(limit, _)| limit.measured.is_some());
    let figures = known.map(|(limit, name)| match limit.passed {
        true => format!("{name} {}", measured(limit)),
        false => format!("{name} {} (limit {})", measured(limit), limit.limit),
    });
    figures.collect::<Vec<_>>().join(", ")
}

/// The [`figures`] of a single run. A run without a challenge has no limit to miss.
pub(super) fn figures_of(results: &Results) -> String {
    if let Some(challenge) = &results.challenge {
        return figures(&challenge.limits);
    }
    let mut limits = Challenge::EfficientI.outcome(&results.figures, Vec::new()).limits;
    limits.iter_mut().for_each(|limit| limit.passed = true);
    if results.figures.net.servers.messages > 0 { figures(&limits) } else { String::new() }
}

/// A figure with its unit.
pub(super) fn measured(limit: &LimitOutcome) -> String {
    match limit.measured {
        Some(measured) if limit.unit.is_empty() => format!("{measured:.2}"),
        Some(measured) => format!("{measured:.0} {}", limit.unit),
        None => "unknown".into(),
    }
}

fn bound(limit: &LimitOutcome) -> String {
    format!("< {} {}", limit.limit, limit.unit)
}
