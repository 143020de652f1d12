//! Makes sure that a failure in virtual time comes back when its scenario is played again.

use super::Subject;
use super::capacity::Gauge;
use super::message::{End, Moment};
use super::player::{self, Aim, Run};
use crate::testbed::Escape;

/// Plays a run again, up to its breach of a rule. If the nodes act differently, something outside of
/// virtual time decides what they do, and the search is halted.
pub(super) fn confirm(subject: &Subject<'_>, run: &Run, rule: usize) {
    if !subject.is_virtual() {
        return;
    }
    let again = match run.is_judged() {
        true => {
            player::play(subject, &run.scenario, Aim::Rule(rule), &Gauge::new(run.terms), &|_| {})
        }
        false => player::observe(subject, &run.scenario),
    };
    let end = run.breaches[&rule].found;
    let is_alike = again.breaches.get(&rule).is_some_and(|it| it.found == end)
        && messages(&again, end).eq(messages(run, end));
    if !is_alike {
        subject.halt(Escape::differs().into());
    }
}

fn messages(run: &Run, end: Moment) -> impl Iterator<Item = (End, End, &str, Moment)> {
    let earlier = run.trace.messages.iter().take_while(move |it| it.sent <= end);
    earlier.map(|it| (it.from, it.to, &*it.body, it.sent))
}
