//! Gives each rule its outcome after a search: it passes, it fails, or it wasn't reached.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use super::message::Node;
use super::network::WAITS_FACTOR;
use super::rules::{self, CONDUCT};
use super::run::Run;
use super::search::{self, Evidence};
use super::settings::Search;
use super::subject::Subject;
use super::violation::{Holdup, Lead};
use super::{replay, save};
use crate::check::listing::quote;
use crate::check::report::{Failure, Outcome, Severity};
use crate::check::results::{News, Status};
use crate::text::counted;
use crate::traceback::Traceback;

/// The result of a search.
pub(in crate::check) struct Verdicts {
    /// The lines that show a node's traceback, if there was one.
    pub(in crate::check) traceback: Vec<String>,
    /// The outcome of each rule, in the order of the task's list.
    pub(in crate::check) rules: Vec<Outcome>,
    /// A sentence about the whole search.
    pub(in crate::check) remark: String,
    /// Whether the search has given up on slow nodes before it has found a failure.
    pub(in crate::check) is_slow: bool,
}

impl Verdicts {
    /// Also shrinks and saves the first failure, which is the likeliest cause of the others.
    pub(super) fn new(
        subject: &Subject<'_>,
        evidence: Evidence,
        search: Search<'_>,
        took: Duration,
    ) -> Self {
        let rules = rules::of(subject.task);
        let first = evidence.broken.keys().copied().find(|&rule| subject.fails_by(rule));
        let outcome = |rule: usize| {
            if let Some(premise) = subject.broken_premise(rule) {
                return Outcome::not_reached(&format!(
                    "it builds on \"{}\"",
                    rules[premise].sentence
                ));
            }
            let Some((seed, run)) = evidence.broken.get(&rule) else {
                if let Some(holdup) = evidence.holdup.as_ref().filter(|_| rule == CONDUCT) {
                    return Outcome::Fail(Box::new(warning(subject, holdup)));
                }
                return doubt(&evidence, rule, first.is_some())
                    .map_or(Outcome::Pass { took }, Outcome::not_reached);
            };
            let (mut run, is_first) = (Rc::clone(run), first == Some(rule));
            if is_first && search.shrinks && !run.breaches[&rule].violation.ends_search {
                let say = |what: &str| {
                    (search.progress)(&format!("{}, seed {seed}: {what}", subject.task.name()))
                };
                run = search::shrink(subject, rule, run, &say);
            }
            let run = replay::with_code(subject, &run, rule).map_or(run, Rc::new);
            Outcome::Fail(Box::new(failure(
                subject,
                rule,
                &run,
                *seed,
                search.folder.filter(|_| is_first && !subject.is_halted()),
            )))
        };
        let rules = (0..rules.len()).map(outcome).collect();
        Self {
            rules,
            is_slow: evidence.is_slow && first.is_none(),
            remark: remark(subject, &evidence, first.is_some(), search, took),
            traceback: describe(evidence.traceback),
        }
    }
}

/// Tells the listener which rules are broken so far. With the `evidence` of a finished search, also
/// tells which rules have passed, so that no result waits for the shrinking of a failure.
pub(super) fn preview(subject: &Subject<'_>, evidence: Option<&Evidence>, search: Search<'_>) {
    for (place, rule) in rules::of(subject.task).iter().enumerate() {
        let is_passed = |it: &Evidence| {
            doubt(it, place, false).is_none() && (place != CONDUCT || it.holdup.is_none())
        };
        let status = match subject.is_broken(place) {
            _ if subject.broken_premise(place).is_some() => Status::NotReached,
            true if subject.fails_by(place) => Status::Fail,
            true => Status::Note,
            false if evidence.is_some_and(is_passed) => Status::Pass,
            false => continue,
        };
        (search.listener)(News::Preview(rule.id, status));
    }
}

/// Why a rule can't be called passed, although it isn't proven broken.
fn doubt(evidence: &Evidence, rule: usize, has_failed: bool) -> Option<&'static str> {
    if evidence.stopped.is_some() {
        evidence.stopped
    } else if evidence.suspects.contains(&rule) {
        Some(
            "one run seemed to break it, but two reruns didn't; a busy machine or a coincidence may be the cause",
        )
    } else if evidence.undecided.contains(&rule) {
        Some("a run ended early, while this rule was still waiting for the nodes")
    } else if evidence.tested.contains(&rule) {
        None
    } else if evidence.broken.contains_key(&CONDUCT) {
        Some("the runs that test it ended at the first rule")
    } else if has_failed {
        Some("the nodes sent nothing that puts it to the test")
    } else {
        Some("no run has put it to the test; this machine or this program may be too slow")
    }
}

fn remark(
    subject: &Subject<'_>,
    evidence: &Evidence,
    has_failed: bool,
    search: Search<'_>,
    took: Duration,
) -> String {
    let (clock, took) = (subject.program.clock().name(), took.as_secs_f64());
    let played = format!("{} in {clock} time", counted(evidence.played, "scenario"));
    if evidence.is_slow {
        let limit = subject.time_limit * WAITS_FACTOR;
        return format!(
            "The search ended after {played} ({took:.1} s): in one scenario, requests had waited for \
their answers for {limit:?} in all. That is {WAITS_FACTOR} times --time-limit, without the waits for a CPU"
        );
    }
    let cut_short = match evidence.cut_short {
        0 => String::new(),
        count if has_failed => format!(", of which {count} ended early"),
        count => format!(", but {count} ended early, because the nodes send so many messages"),
    };
    if has_failed {
        return format!("These results come from {played}{cut_short} ({took:.1} s)");
    }
    let seeds = match search.seeds {
        1 => format!("seed {}", search.seed),
        count => format!("{count} seeds"),
    };
    format!(
        "{played} from {seeds} proved no rule broken{cut_short} ({took:.1} s); --seeds tries more"
    )
}

pub(super) fn describe(traceback: Option<(Node, Traceback)>) -> Vec<String> {
    let Some((node, Traceback { error, lines, .. })) = traceback else { return Vec::new() };
    let lines = lines.iter().map(|line| format!("  | {line}"));
    [format!("{node} wrote a traceback to stderr: {error}")].into_iter().chain(lines).collect()
}

/// Describes a thread that sleeps with a lock. Virtual time can't show its full harm.
fn warning(subject: &Subject<'_>, Holdup { node, kind, waited, lines }: &Holdup) -> Failure {
    let ([sleeper, waiter], waited) = (lines.each_ref().map(|it| it.number), waited.as_millis());
    let text = format!(
        "line {sleeper} sleeps while its thread holds a lock, and a `{kind}` to {node} has waited \
         {waited} ms for that lock at line {waiter}; release the lock before the sleep"
    );
    let note = "In real time, a thread that takes its lock again at once can keep requests waiting \
                for minutes. Only --strict makes this a failure.";
    Failure {
        severity: if subject.is_strict { Severity::Error } else { Severity::Warning },
        notes: vec![note.to_owned()],
        ..Failure::of_rule(
            rules::of(subject.task)[CONDUCT].sentence,
            text,
            lines.each_ref().map(quote).into(),
        )
    }
}

/// Describes the rule that a run breaks, and saves the run.
pub(super) fn failure(
    subject: &Subject<'_>,
    place: usize,
    run: &Run,
    seed: u64,
    folder: Option<&Path>,
) -> Failure {
    let (rule, breach) = (&rules::of(subject.task)[place], &run.breaches[&place]);
    let violation = &breach.violation;
    // The nodes that the violation names come first.
    let words: Vec<&str> = violation.text.split(|it: char| !it.is_alphanumeric()).collect();
    let logs =
        breach.stderr.iter().filter(|(_, (_, lines))| !lines.is_empty() && !rule.is_advice());
    let log = logs.min_by_key(|(node, (traceback, _))| {
        (
            traceback.is_none(),
            words.iter().position(|&word| word == node.to_string()).unwrap_or(usize::MAX),
        )
    });
    let has_traceback = log.is_some_and(|(_, (traceback, _))| traceback.is_some());
    let (trace, code) = (&run.trace, &run.trace.code);
    let mut failure =
        Failure::of_rule(rule.sentence, violation.text.clone(), code.excerpt(trace, violation));
    // A traceback is the better explanation.
    if !has_traceback && subject.fails_by(place) {
        failure.code = code.explain(trace, violation);
        if rules::of_timer(subject.task) == Some(place)
            && let Some(&Lead::Timer(node, _)) = violation.leads.first()
        {
            failure.code.extend(code.timer_advice(node));
        }
        let busy_loop = subject.program.busy_loop.as_ref();
        failure
            .code
            .extend(busy_loop.map(|why| format!("In virtual time, gossiper saw that {why}.")));
    }
    if let Some((node, (traceback, lines))) = log {
        (failure.stderr_of, failure.stderr) = (Some(node.to_string()), lines.clone());
        failure.traceback.clone_from(traceback);
    }
    if !subject.fails_by(place) {
        failure.severity = Severity::Advice;
        failure.notes.push(rule.provenance());
        return failure;
    }
    let scenario = run.scenario.prefix(breach.steps_played).summary();
    failure.notes.clone_from(&violation.notes);
    failure
        .notes
        .extend([rule.provenance(), format!("The scenario, from seed {seed}: {scenario}.")]);
    if let Some(folder) = folder {
        let path = folder.join(format!("{}-seed-{seed}.play", subject.task.name()));
        match save::write(subject, run, place, seed, &path) {
            Ok(commands) => {
                failure.notes.extend(commands);
                failure.saved = Some(path);
            }
            Err(error) => failure
                .notes
                .push(format!("The run can't be saved as {}: {error}.", path.display())),
        }
    }
    failure
}
