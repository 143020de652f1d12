//! Plays a failure in virtual time again: to make sure that it comes back, and to observe its code.

use std::time::Duration;

use super::capacity::Gauge;
use super::message::{End, Moment};
use super::player;
use super::run::{Aim, Run};
use super::subject::Subject;
use crate::testbed::Escape;
use crate::testbed::observations::SpanId;

/// A node that seems merely slow gets this many times the time limit.
const LIMIT_FACTOR: u32 = 3;

/// Plays a run again, up to its breach of a rule. If the nodes act differently, something outside of
/// virtual time decides what they do, and the search is halted.
pub(super) fn confirm(subject: &Subject<'_>, run: &Run, rule: usize) {
    let found = |run: &Run| run.breaches.get(&rule).map(|it| it.found);
    if subject.is_virtual() && repeat(subject, run, rule).and_then(|it| found(&it)) != found(run) {
        subject.halt(Escape::differs().into());
    }
}

/// The same run with the lines of the program, and with the values in these spans. The observer may disturb a program, for example one that
/// recurses deeply. Such a failure is reported without lines, so the observer never changes a verdict.
pub(super) fn with_code(
    subject: &Subject<'_>,
    run: &Run,
    rule: usize,
    spans: &[SpanId],
) -> Option<Run> {
    let focus = spans.iter().map(|&it| it..it.saturating_add(1));
    let program =
        &subject.program.is_observable().then(|| subject.program.observed().focused(focus))?;
    let (forwards, broken) = (subject.forwards.clone(), subject.broken_rules().into());
    let mut again =
        repeat(&Subject { program, forwards, broken, error: None.into(), ..*subject }, run, rule)?;
    // The first run has the true stderr: the observer takes the errors that asyncio would log.
    let own = again.breaches.insert(rule, run.breaches[&rule].clone());
    // Equal messages don't prove that a crash has come back. The first observation, which has no spans, settles that.
    if spans.is_empty() && own.is_none_or(|own| own.found != run.breaches[&rule].found) {
        confirm(subject, run, rule);
    }
    Some(again)
}

/// A longer time limit under which the scenario of a breach breaks no rule. Most missing messages never come, so only such
/// a trial shows that the limit plays a part. In real time, the trial would take too long.
pub(super) fn sufficient_limit(subject: &Subject<'_>, run: &Run, rule: usize) -> Option<Duration> {
    let breach = &run.breaches[&rule];
    if !subject.is_virtual() || !breach.violation.is_timeout {
        return None;
    }
    let (time_limit, forwards) = (subject.time_limit * LIMIT_FACTOR, subject.forwards.clone());
    let patient =
        Subject { time_limit, forwards, broken: 0.into(), error: None.into(), ..*subject };
    let scenario = run.scenario.prefix(breach.steps_played);
    let again = player::play(&patient, &scenario, Aim::FirstFailure, &Gauge::default(), &|_| {});
    (again.is_complete && again.cases[rule] > 0).then_some(time_limit)
}

/// A second run that has the same messages up to the breach of a rule.
fn repeat(subject: &Subject<'_>, run: &Run, rule: usize) -> Option<Run> {
    let again = match run.is_judged() {
        true => {
            player::play(subject, &run.scenario, Aim::Rule(rule), &Gauge::new(run.terms), &|_| {})
        }
        false => player::observe(subject, &run.scenario),
    };
    let end = run.breaches[&rule].found;
    let is_alike = messages(&again, end).eq(messages(run, end));
    is_alike.then_some(again)
}

fn messages(run: &Run, end: Moment) -> impl Iterator<Item = (End, End, &str, Moment)> {
    let earlier = run.trace.messages.iter().take_while(move |it| it.sent <= end);
    earlier.map(|it| (it.from, it.to, &*it.body, it.sent))
}
