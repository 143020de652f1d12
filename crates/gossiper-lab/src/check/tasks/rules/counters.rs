//! The counters of the failure task, which the task names but doesn't define.
//!
//! A *reading* of a counter is a [`Unit`] and a [`Span`]. A counter is right if one reading explains
//! all of a node's answers in a run. The first unit and the first span are the reading of gossiper's
//! own node, which is only advice.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::ledger::{Awaited, Ledger, SLACK, ledgers};
use super::poll::{Poll, next_probe};
use super::rule::{Findings, Judged, Rule, Strikes, between, count};
use super::{fallback, tree};
use crate::check::tasks::message::{Message, Moment, Role, Value};
use crate::check::tasks::trace::Trace;
use crate::check::tasks::violation::{Lead, Violation};
use crate::text::counted;

pub(super) const TIMEOUTS: Rule = Rule::new(
    "timeouts",
    "`timed_out` and `total_failures` count the timeouts",
    |trace, findings| timeouts(trace, &ledgers(trace), ANY, findings),
)
.ours("they may count forwards, values, or neighbors, and 560 ms count as 500")
.repeated()
.given(&["not-early", "only-silent", "not-late"]);
pub(super) const DIRECT: Rule = Rule::new(
    "direct-count",
    "`direct_sent` and `direct_deliveries` count the direct messages",
    |trace, findings| direct(trace, &ledgers(trace), ANY, findings),
)
.repeated()
.given(&["not-early"]);
pub(super) const PENDING: Rule = Rule::new(
    "pending",
    "`pending` counts what awaits an acknowledgement",
    |trace, findings| pending(trace, &ledgers(trace), ANY, findings),
)
.ours("it may count forwards, values, or neighbors, with or without those that have just timed out")
.repeated()
.given(&["timeouts"]);
pub(super) const CONVENTIONAL: Rule =
    Rule::new("same-counts", "The counters mean the same as those of gossiper's own node", |trace, findings| {
        let ledgers = ledgers(trace);
        [timeouts, direct, pending].iter().try_for_each(|judge| judge(trace, &ledgers, OURS, findings))
    })
    .ours("they count forwards, `check_acks` reports all since the last `check_acks`, and `pending` includes `timed_out`")
    .advice()
    .repeated()
    .given(&["direct-count", "pending"]);

/// A count must be wrong in this many answers.
pub(in crate::check::tasks) const WRONG_ANSWERS: usize = 3;

/// The unit in which a node counts timeouts.
#[derive(Clone, Copy, PartialEq)]
enum Unit {
    Forward,
    /// A value, however many neighbors are silent.
    Value,
    /// A neighbor, once for good.
    Neighbor,
    /// A neighbor, once in each search for timeouts.
    NeighborPerSearch,
}

/// The time that a count covers.
#[derive(Clone, Copy, PartialEq)]
enum Span {
    SinceLastAnswer,
    SinceStart,
    /// Only what this `check_acks` has found, without what a timer has found.
    ThisRequest,
}

#[derive(Clone, Copy, PartialEq)]
struct Readings {
    units: &'static [Unit],
    spans: &'static [Span],
}

const OURS: Readings = Readings { units: &[Unit::Forward], spans: &[Span::SinceLastAnswer] };
const ANY: Readings = Readings {
    units: &[Unit::Forward, Unit::Value, Unit::Neighbor, Unit::NeighborPerSearch],
    spans: &[Span::SinceLastAnswer, Span::SinceStart, Span::ThisRequest],
};

/// Passes if one of the readings does. Otherwise, returns the violation of the first.
fn any<T: Copy>(readings: &[T], judge: impl Fn(T) -> Judged) -> Judged {
    judge(readings[0])
        .or_else(|first| readings[1..].iter().find_map(|&it| judge(it).ok()).ok_or(first))
}

/// How many of the sorted items come before the limit.
fn before<T: Ord>(sorted: &[T], limit: &T) -> usize {
    sorted.partition_point(|it| it < limit)
}

fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.collect();
    items.sort();
    items
}

impl Unit {
    /// Of forwards in the order in which they were sent, those that certainly add one to a count.
    fn certain<'a>(
        self,
        forwards: impl Iterator<Item = &'a Awaited<'a>>,
    ) -> impl Iterator<Item = &'a Awaited<'a>> {
        let (mut values, mut found) = (BTreeSet::new(), BTreeMap::new());
        forwards.filter(move |it| match self {
            Self::Forward => true,
            Self::Value => values.insert(it.value),
            Self::Neighbor => found.insert(it.push.to, Duration::MAX).is_none(),
            Self::NeighborPerSearch => {
                let is_apart = found.get(&it.push.to).is_none_or(|&at| at < it.earliest);
                if is_apart {
                    found.insert(
                        it.push.to,
                        it.overdue.map_or(Duration::MAX, |answer| answer.sent.at),
                    );
                }
                is_apart
            }
        })
    }
}

/// One answer's claim about all that has happened since the start.
struct Claim<'a> {
    asked: Moment,
    answer: &'a Message,
    /// The last answer that added to a sum.
    last_change: Option<&'a Message>,
    count: usize,
    field: &'static str,
    span: Span,
}

impl<'a> Claim<'a> {
    fn is_below(&self, low: usize) -> bool {
        self.count < low && self.span != Span::ThisRequest
    }

    fn wrong(&self, truth: String, shown: impl Iterator<Item = &'a Message>) -> Violation {
        let verb = if self.span == Span::SinceStart { "is" } else { "add up to" };
        let text = format!("{truth}, but its `{}` {verb} {}", self.field, self.count);
        Violation::new(text, [self.answer].into_iter().chain(self.last_change).chain(shown))
            .about(self.field)
    }
}

fn claims<'a>(
    answers: &[(&'a Message, &'a Message)],
    field: &'static str,
    span: Span,
) -> Result<Vec<Claim<'a>>, Violation> {
    let (mut sum, mut last_change) = (0usize, None);
    let claim = |&(request, answer): &(&'a Message, &'a Message)| {
        let new = count(answer, field)?;
        sum = if span == Span::SinceStart { new } else { sum.saturating_add(new) };
        last_change = if new > 0 { Some(answer) } else { last_change };
        Ok(Claim { asked: request.sent, answer, last_change, count: sum, field, span })
    };
    answers.iter().map(claim).collect()
}

/// A timer may find any timeout first, so [`Span::ThisRequest`] has no lower bound in general. `due` is
/// the part of the count that certainly belongs to a request.
fn own_finds<'a>(
    trace: &'a Trace,
    ledger: &'a Ledger<'a>,
    field: &'static str,
    due: impl Fn(&Poll<'a>) -> usize,
) -> Judged {
    // A slow timer may fire together with one of the requests.
    let mut strikes = Strikes::out_at(2);
    for poll in Poll::all(trace, ledger) {
        if count(poll.answer, field)? < due(&poll) {
            let text = format!("`{field}` leaves out what `check_acks` has found");
            strikes.add(|| Violation::new(text, [poll.answer]).about(field))?;
        }
    }
    Ok(())
}

fn timeouts(
    trace: &Trace,
    ledgers: &[Ledger<'_>],
    readings: Readings,
    findings: &mut Findings,
) -> Judged {
    for ledger in ledgers {
        findings.cases += ledger.pushes.iter().filter(|it| it.overdue.is_some()).count();
        let totals = claims(
            &trace.answered(ledger.node, "failure_stats"),
            "total_failures",
            Span::SinceStart,
        )?;
        any(readings.units, |unit| timeouts_in(trace, ledger, unit, &totals))?;
        any(readings.spans, |span| {
            let claims = claims(&ledger.checks, "timed_out", span)?;
            any(readings.units, |unit| {
                if span == Span::ThisRequest {
                    own_finds(trace, ledger, "timed_out", |poll| {
                        let found = unit.certain(poll.own_finds().into_iter()).count();
                        found.max(usize::from(poll.admits_a_bypass()))
                    })?;
                }
                timeouts_in(trace, ledger, unit, &claims)
            })
        })?;
        findings.need = findings.need.or_else(|| next_probe(trace, ledger));
    }
    Ok(())
}

fn timeouts_in(trace: &Trace, ledger: &Ledger<'_>, unit: Unit, claims: &[Claim<'_>]) -> Judged {
    let (node, pushes) = (ledger.node, || ledger.pushes.iter());
    let overdue = unit.certain(pushes().filter(|it| it.overdue.is_some()));
    let certain = sorted(overdue.filter_map(|it| Some(it.overdue?.sent)));
    let mut possible =
        sorted(pushes().filter(|it| it.may_fail).map(|it| (it.earliest, it.push.to)));
    let mut receivers = BTreeSet::new();
    // A neighbor that has answered meanwhile may time out again.
    let has_answered: BTreeSet<_> =
        pushes().filter(|it| it.acknowledged.is_some()).map(|it| it.push.to).collect();
    possible.retain(|(_, to)| {
        unit != Unit::Neighbor || receivers.insert(*to) || has_answered.contains(to)
    });
    let mut strikes = Strikes::out_at(WRONG_ANSWERS);
    for claim in claims {
        let answered = claim.answer.sent;
        let low = certain.partition_point(|&it| it < claim.asked || it == answered);
        let high = possible.partition_point(|&(earliest, _)| earliest < answered.at);
        if claim.is_below(low) {
            strikes.add(|| {
                let truth = format!(
                    "{} of {node} had no acknowledgement within 500 ms",
                    counted(low, "forward")
                );
                let late =
                    pushes().rev().filter(|it| it.overdue.is_some_and(|it| it.sent <= answered));
                let reaction = |it: &Awaited<'_>| {
                    fallback::reactions(trace, it.push, it.value).next().map(Lead::sent)
                };
                // The code that has reacted to a timeout should have counted it.
                let counter =
                    late.clone().find_map(reaction).unwrap_or(Lead::TimerBefore(claim.answer.id));
                let ignored = late.clone().find(|it| reaction(it).is_none());
                let leads = ignored.map(|it| fallback::leads(trace, it.push, it.value));
                let leads = leads.into_iter().flatten().filter(|it| !matches!(it, Lead::Setup(_)));
                claim
                    .wrong(truth, late.map(|it| it.push).take(3))
                    .see(leads)
                    .see([counter, Lead::wrong(claim.answer)])
            })?;
        } else if claim.count > high {
            strikes.add(|| {
                let truth = format!(
                    "at most {} of {node} can have been 500 ms without an acknowledgement",
                    counted(high, "message")
                );
                let recent =
                    pushes().rev().filter(|it| it.is_forward && it.push.sent < answered).take(2);
                let shown =
                    recent.flat_map(|it| [Some(it.push), it.push.answer.map(|ack| &trace[ack])]);
                claim
                    .wrong(truth, shown.flatten())
                    .see([Lead::TimerBefore(claim.answer.id)])
                    .see(last_ack(trace, ledger, answered))
                    .see([Lead::wrong(claim.answer)])
            })?;
        }
    }
    Ok(())
}

fn direct(
    trace: &Trace,
    ledgers: &[Ledger<'_>],
    readings: Readings,
    findings: &mut Findings,
) -> Judged {
    for ledger in ledgers {
        let (node, pushes) = (ledger.node, || ledger.pushes.iter());
        let forwarded: BTreeSet<Value> =
            pushes().filter(|it| it.is_forward).map(|it| it.value).collect();
        // A repeated direct message, or one to a neighbor, may count or not.
        let is_direct = |it: &&Awaited<'_>| {
            let to = it.push.to.node().filter(|&to| !trace.cluster.is_link(node, to));
            let first = to.and_then(|to| tree::forward(trace, it.known, to));
            first.is_some_and(|first| first.id == it.push.id)
                && it.value == it.push.values[0]
                && forwarded.contains(&it.value)
        };
        let certain = sorted(pushes().filter(is_direct).map(|it| it.push.sent.tick + SLACK));
        let possible = sorted(pushes().filter(|it| !it.is_forward).map(|it| it.push.sent.tick));
        findings.cases += before(&certain, &trace.now.tick);
        let judge = |claims: Vec<Claim<'_>>| {
            let mut strikes = Strikes::out_at(WRONG_ANSWERS);
            for claim in claims {
                let until = claim.answer.sent.tick + SLACK;
                let (low, high) = (before(&certain, &claim.asked.tick), before(&possible, &until));
                if claim.is_below(low) || claim.count > high && until <= trace.now.tick {
                    let noun = if (low, high) == (1, 1) { "message" } else { "messages" };
                    let truth = format!("{node} has sent {} direct {noun}", between(low, high));
                    let shown = pushes()
                        .filter(|it| !it.is_forward && it.push.sent.tick < until)
                        .map(|it| it.push)
                        .take(4);
                    strikes.add(|| {
                        // Without any direct message, the node has counted something that it has received or forwarded.
                        let input = trace
                            .inputs(node, Moment::default()..claim.asked)
                            .rfind(|it| !it.values.is_empty() && it.role != Role::Reply);
                        let counter =
                            shown.clone().next().map(Lead::sent).or(input.map(Lead::handled));
                        claim
                            .wrong(truth, shown)
                            .see(counter)
                            .see([Lead::wrong(claim.answer), Lead::TimerBefore(claim.answer.id)])
                    })?;
                }
            }
            Ok(())
        };
        judge(claims(
            &trace.answered(node, "failure_stats"),
            "direct_deliveries",
            Span::SinceStart,
        )?)?;
        any(readings.spans, |span| {
            if span == Span::ThisRequest {
                own_finds(trace, ledger, "direct_sent", |poll| {
                    poll.own_pushes().filter(is_direct).count()
                })?;
            }
            judge(claims(&ledger.checks, "direct_sent", span)?)
        })?;
    }
    Ok(())
}

fn pending(
    trace: &Trace,
    ledgers: &[Ledger<'_>],
    readings: Readings,
    findings: &mut Findings,
) -> Judged {
    // A node that sends a forward again still awaits it, and its first retry may come late.
    let has_retried = |it: &Awaited<'_>| {
        let first = it.push.to.node().and_then(|to| tree::forward(trace, it.known, to));
        first.is_some_and(|first| first.id != it.push.id)
    };
    let retries = ledgers.iter().any(|ledger| ledger.pushes.iter().any(has_retried));
    for ledger in ledgers {
        findings.cases += ledger.pushes.iter().filter(|it| it.overdue.is_some()).count();
        // From these moments on, the node certainly no longer awaits a push.
        let gone = sorted(ledger.pushes.iter().filter_map(|it| {
            let expired = it
                .overdue
                .filter(|it| !retries && it.sent.tick + 3 * SLACK <= trace.now.tick)
                .map(|it| it.sent);
            let unawaited = (!it.may_fail && it.push.answer.is_none()).then_some(it.push.sent);
            [tree::confirmed(trace, it.push), expired, unawaited].into_iter().flatten().min()
        }));
        let sent = sorted(ledger.pushes.iter().map(|it| it.push.sent.tick));
        any(readings.units, |unit| {
            let mut strikes = Strikes::out_at(WRONG_ANSWERS);
            for &(request, answer) in &ledger.checks {
                let (pending, timed_out) = (count(answer, "pending")?, count(answer, "timed_out")?);
                let is_awaited = |it: &&Awaited<'_>| {
                    it.is_forward
                        && answer.sent.at < it.earliest
                        && it.push.sent < request.sent
                        && it.value == it.push.values[0]
                        && it.acknowledged.is_none_or(|it| it > answer.sent)
                };
                let awaited = || unit.certain(ledger.pushes.iter().filter(is_awaited));
                let until = answer.sent.tick + 2;
                let low = awaited().count();
                let mut high = before(&sent, &until).saturating_sub(before(&gone, &request.sent));
                if matches!(unit, Unit::Neighbor | Unit::NeighborPerSearch) {
                    high = high.min(trace.cluster.size);
                }
                let included = if readings == OURS { timed_out } else { 0 };
                if pending < included.saturating_add(low)
                    || pending > timed_out.saturating_add(high) && until <= trace.now.tick
                {
                    strikes.add(|| {
                        let node = ledger.node;
                        let awaits = |count| counted(count, "acknowledgement");
                        let truth = if pending < low {
                            format!("{node} awaits at least {}", awaits(low))
                        } else if pending < included.saturating_add(low) {
                            let least = included.saturating_add(low);
                            format!("with the {timed_out} in `timed_out`, {node} has awaited at least {}", awaits(least))
                        } else if timed_out == 0 {
                            format!("{node} awaits at most {}", awaits(high))
                        } else {
                            format!("{node} awaits at most {} besides the {timed_out} in `timed_out`", awaits(high))
                        };
                        let text = format!("{truth}, but its `pending` is {pending}");
                        let recent = ledger.pushes.iter().rev().filter(|it| it.push.sent < request.sent).take(2);
                        let recent = recent.flat_map(|it| [Some(it.push), it.push.answer.map(|ack| &trace[ack])]);
                        let shown = awaited().map(|it| it.push).chain(recent.flatten());
                        let missing = awaited().next().filter(|_| pending < low);
                        Violation::new(text, [answer].into_iter().chain(shown))
                            .about("pending")
                            .see(pending_leads(trace, ledger, answer, missing))
                    })?;
                }
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// The leads for a `pending` that lacks a forward, or else is too high.
fn pending_leads(
    trace: &Trace,
    ledger: &Ledger<'_>,
    answer: &Message,
    missing: Option<&Awaited<'_>>,
) -> impl Iterator<Item = Lead> {
    let leads = match missing {
        Some(Awaited { push, .. }) => [
            fallback::other_ack(trace, push).map(Lead::handled),
            Some(Lead::sent(push)),
            Some(Lead::wrong(answer)),
        ],
        None => [
            Some(Lead::wrong(answer)),
            last_ack(trace, ledger, answer.sent),
            Some(Lead::TimerBefore(answer.id)),
        ],
    };
    leads.into_iter().flatten()
}

/// The handler of the last acknowledgement that a node has received before a moment.
fn last_ack(trace: &Trace, ledger: &Ledger<'_>, before: Moment) -> Option<Lead> {
    trace
        .inputs(ledger.node, Moment::default()..before)
        .rfind(|it| it.role == Role::Reply)
        .map(Lead::handled)
}
