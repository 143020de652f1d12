//! Gives each rule its outcome after a search: it passes, it fails, or it wasn't reached.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use super::network::WAITS_FACTOR;
use super::rules::{self, CONDUCT};
use super::run::Run;
use super::search::{self, Evidence, is_own_crash};
use super::settings::Search;
use super::subject::Subject;
use super::{explain, replay, save};
use crate::check::report::{Failure, Outcome};
use crate::check::results::{Extent, News, Phase, Status};
use crate::diagnostic::{Diagnostic, Severity};
use crate::text::counted;

/// The result of a search.
pub(in crate::check) struct Verdicts {
    /// A node's traceback, if there was one.
    pub(in crate::check) traceback: Option<Diagnostic>,
    pub(in crate::check) extent: Extent,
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
                if let Some(warning) =
                    (rule == CONDUCT).then(|| warning(subject, &evidence)).flatten()
                {
                    return warning.into();
                }
                return doubt(&evidence, rule, first.is_some())
                    .map_or(Outcome::Pass { took }, Outcome::not_reached);
            };
            let found = run;
            let (mut run, is_first) = (Rc::clone(found), first == Some(rule));
            if is_first && search.shrinks && !run.breaches[&rule].violation.ends_search {
                (search.listener)(News::Phase(Phase::Shrinking));
                let say = |what: &str| {
                    (search.progress)(&format!("{}, seed {seed}: {what}", subject.task.name()))
                };
                run = search::shrink(subject, rule, run, &say);
            }
            // An observed run is a replay too, and so is the saved scenario of a rerun.
            let observed = explain::observe(subject, &run, rule);
            if observed.is_none() && search.rerun.is_none_or(|rerun| rerun.scenario != run.scenario)
            {
                replay::confirm(subject, &run, rule);
            }
            let may_retry = is_first && search.shrinks;
            let limit = may_retry.then(|| replay::sufficient_limit(subject, &run, rule)).flatten();
            // Shrinking may have removed the fault that makes any limit too short, such as the loss of all gossip.
            let limit = limit.and_then(|_| replay::sufficient_limit(subject, found, rule));
            let run = observed.map_or(run, Rc::new);
            let folder = search.folder.filter(|_| is_first && !subject.is_halted());
            Outcome::Fail(Box::new(failure(subject, rule, &run, *seed, folder, limit)))
        };
        let rules = (0..rules.len()).map(outcome).collect();
        Self {
            rules,
            is_slow: evidence.is_slow && first.is_none(),
            remark: remark(subject, &evidence, first.is_some(), search, took),
            traceback: evidence
                .traceback
                .as_ref()
                .map(|it| explain::traceback(subject.program, it)),
            extent: Extent {
                scenarios: evidence.played,
                cut_short: evidence.cut_short,
                is_slow: evidence.is_slow,
            },
        }
    }
}

/// Tells the listener which rules are broken so far. With the `evidence` of a finished search, also
/// tells which rules have passed, so that no result waits for the shrinking of a failure.
pub(super) fn preview(subject: &Subject<'_>, evidence: Option<&Evidence>, search: Search<'_>) {
    for (place, rule) in rules::of(subject.task).iter().enumerate() {
        let is_passed = |it: &Evidence| {
            doubt(it, place, false).is_none()
                && (place != CONDUCT || warning(subject, it).is_none())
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
    } else if 2 * evidence.aborted > evidence.played {
        Some("most scenarios ended at the first rule, before it could be judged")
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
    // Under the supervisor, one thread runs at a time, and there is no --races.
    let races = if subject.program.is_supervised() {
        ", and --real-time also tries races between threads"
    } else {
        ""
    };
    format!(
        "{played} from {seeds} found no broken rule{cut_short} ({took:.1} s); --seeds tries more{races}"
    )
}

/// A warning about the nodes' conduct, although no run has broken that rule.
fn warning(subject: &Subject<'_>, evidence: &Evidence) -> Option<Diagnostic> {
    let rule = rules::of(subject.task)[CONDUCT].sentence;
    // A broken rule shows the crash in its own run.
    let has_failed = evidence.broken.keys().any(|&it| subject.fails_by(it));
    let crash = evidence.traceback.as_ref().filter(|it| is_own_crash(&it.1) && !has_failed);
    let mut warning = match crash {
        Some(crash) => {
            Diagnostic { rule: rule.to_owned(), ..explain::traceback(subject.program, crash) }
        }
        None => match evidence.holdup.as_ref()? {
            // The wait may be harmless, so even --strict doesn't fail the node for it.
            holdup if holdup.lines.is_none() => return Some(explain::holdup(rule, holdup)),
            holdup => explain::holdup(rule, holdup),
        },
    };
    warning.severity = if subject.is_strict { Severity::Error } else { Severity::Warning };
    warning.hint("Only --strict makes this a failure.", Some("--strict"));
    Some(warning)
}

/// Describes the rule that a run breaks, and saves the run. Under the `sufficient` time limit, the run breaks no rule.
fn failure(
    subject: &Subject<'_>,
    place: usize,
    run: &Run,
    seed: u64,
    folder: Option<&Path>,
    sufficient: Option<Duration>,
) -> Failure {
    let (rule, mut saved) = (&rules::of(subject.task)[place], None);
    let mut draft = Diagnostic::new(rule.sentence, "");
    draft.background.push(rule.provenance());
    if subject.fails_by(place) {
        let scenario = run.scenario.prefix(run.breaches[&place].steps_played).summary();
        draft.background.push(format!("The scenario, from seed {seed}: {scenario}."));
    }
    if let Some(limit) = sufficient {
        let text =
            format!("With --time-limit {}s, this scenario breaks no rule.", limit.as_secs_f64());
        draft.hint(text, Some("--time-limit"));
    }
    if let Some(folder) = folder {
        let path = folder.join(format!("{}-seed-{seed}.play", subject.task.name()));
        match save::write(subject, run, place, seed, &path) {
            Ok([watch, rerun]) => {
                (draft.next.watch, draft.next.rerun, saved) =
                    (Some(watch), Some(rerun), Some(path));
            }
            Err(error) => {
                draft.hint(format!("The run can't be saved as {}: {error}.", path.display()), None)
            }
        }
    }
    Failure { saved, ..explain::breach(subject, run, place, draft).into() }
}
