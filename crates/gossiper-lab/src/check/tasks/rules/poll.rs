//! Tells the work of a `check_acks` from the work of the node's timer.
//!
//! A direct message that leaves during a request needn't belong to the request, even if no time passes.
//! A timer may be due in that instant, and an event loop may look at its deadlines whenever a line
//! wakes it. So a request is credited with a timeout in only three cases:
//!
//! - The forward was already overdue when the node answered another request, and the node left it alone.
//! - The answer itself claims the timeout.
//! - The request is a *probe*: the node has left the forward alone at another request, [`PROBE_GAP`] earlier.
//!   Each probe comes at another age of its forward, so a deadline can fall into only one of these gaps.

use std::ops::Range;
use std::time::Duration;

use super::ledger::{Awaited, Ledger, OVERDUE};
use super::rule::Need;
use crate::check::tasks::message::{Message, Moment};
use crate::check::tasks::trace::Trace;

/// The time between the two requests of a probe.
pub(in crate::check::tasks) const PROBE_GAP: Duration = Duration::from_micros(217);
/// The ages of the forwards in the probes of one node, in milliseconds. A fast timer seldom comes first.
const PROBE_AGES: [u64; 6] = [501, 502, 503, 504, 505, 506];

/// Asks for a probe if a node bypasses a dead neighbor in the instant of a `check_acks`, but never reports a timeout.
pub(super) fn next_probe(trace: &Trace, ledger: &Ledger<'_>) -> Option<Need> {
    let is_suspect = trace.cluster.neighbors(ledger.node).all(|it| !trace.logs.contains_key(&it))
        && ledger.checks.iter().all(|(_, answer)| answer.fields["timed_out"] == 0)
        && Poll::all(trace, ledger).any(|it| it.is_instant());
    let probes = ledger.checks.iter().filter(|(it, _)| {
        request_before(trace, ledger, it.sent)
            .is_some_and(|last| last.sent.at + PROBE_GAP == it.sent.at)
    });
    let age = PROBE_AGES.get(is_suspect.then(|| probes.count())?)?;
    Some(Need::Probe(ledger.node, Duration::from_millis(*age)))
}

fn request_before<'a>(
    trace: &'a Trace,
    ledger: &Ledger<'_>,
    moment: Moment,
) -> Option<&'a Message> {
    let requests = &trace.logs[&ledger.node].requests;
    trace.all(&requests[..requests.partition_point(|&it| trace[it].sent < moment)]).next_back()
}

/// A `check_acks` during which a node has bypassed a neighbor.
pub(super) struct Poll<'a> {
    trace: &'a Trace,
    ledger: &'a Ledger<'a>,
    pub(super) answer: &'a Message,
    /// The node's previous `check_acks`, and the answer to it.
    previous: Option<(&'a Message, &'a Message)>,
    /// From the request to the end of the next barrier.
    span: Range<Moment>,
    /// The forwards whose bypass has started in that span.
    bypassed: Vec<&'a Awaited<'a>>,
}

impl<'a> Poll<'a> {
    pub(super) fn all(trace: &'a Trace, ledger: &'a Ledger<'a>) -> impl Iterator<Item = Self> {
        let overdue = ledger.pushes.iter().filter(|it| it.overdue.is_some());
        let bypasses: Vec<_> =
            overdue.filter_map(|it| Some((it, it.bypass(trace)?.sent))).collect();
        ledger.checks.iter().enumerate().filter_map(move |(place, &(request, answer))| {
            let span = request.sent..trace.barrier_after(request.sent, 1)?;
            let within = bypasses.iter().filter(|(_, sent)| span.contains(sent));
            let bypassed: Vec<_> = within.map(|&(forward, _)| forward).collect();
            let previous = ledger.checks[..place].last().copied();
            (!bypassed.is_empty()).then_some(Self {
                trace,
                ledger,
                answer,
                previous,
                span,
                bypassed,
            })
        })
    }

    /// The forwards that this request has certainly found overdue.
    pub(super) fn own_finds(&self) -> Vec<&'a Awaited<'a>> {
        let claims_all = self.claims_every_timeout();
        self.bypassed.iter().copied().filter(|it| claims_all || self.was_left_alone(it)).collect()
    }

    /// The pushes with which this request has reacted to its own finds.
    pub(super) fn own_pushes(&self) -> impl Iterator<Item = &'a Awaited<'a>> {
        let found = self.own_finds();
        self.ledger.pushes.iter().filter(move |it| {
            self.span.contains(&it.push.sent) && found.iter().any(|found| found.value == it.value)
        })
    }

    /// Whether the answer reports direct messages, which takes at least one timeout.
    pub(super) fn admits_a_bypass(&self) -> bool {
        self.claim("direct_sent") > 0
    }

    fn was_left_alone(&self, forward: &Awaited<'_>) -> bool {
        let Some(last) = request_before(self.trace, self.ledger, self.span.start) else {
            return false;
        };
        let is_probe = last.sent.at + PROBE_GAP == self.span.start.at
            && last.answer.is_some_and(|it| self.trace[it].sent.at == last.sent.at);
        is_probe && self.is_instant()
            || forward.overdue.is_some_and(|it| it.id == self.answer.id)
                && last.sent.at >= forward.push.sent.at + OVERDUE
    }

    /// Whether no time has passed during the request, which happens only in virtual time.
    fn is_instant(&self) -> bool {
        self.span.start.at == self.span.end.at
    }

    /// Whether `timed_out` is so high that no timeout is left for a timer.
    fn claims_every_timeout(&self) -> bool {
        let since = self.previous.map(|(request, _)| request.sent.at).unwrap_or_default();
        let possible = self.ledger.pushes.iter().filter(|it| {
            it.may_fail
                && it.push.sent < self.span.start
                && it.earliest <= self.span.end.at
                && it.push.sent.at + OVERDUE > since
        });
        self.claim("timed_out") >= possible.count().max(self.bypassed.len())
    }

    /// A count of the answer, or 0 if it may be about other timeouts than those of the span. That is so
    /// if the count may be a running total, or if time has passed during the request.
    fn claim(&self, field: &str) -> usize {
        let is_new = self.previous.is_none_or(|(_, answer)| answer.fields[field] == 0);

        self.answer.fields[field].as_u64().filter(|_| is_new && self.is_instant()).unwrap_or(0)
            as usize
    }
}
