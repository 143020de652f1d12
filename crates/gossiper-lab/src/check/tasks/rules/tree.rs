//! The rules about the tree that the failure task and the hybrid task share.

use std::time::Duration;

use super::rule::{Findings, Judged, Rule};
use crate::check::tasks::message::{Message, Moment, Node, Role, Value};
use crate::check::tasks::trace::{Known, Trace};
use crate::check::tasks::violation::{Lead, Violation};
use crate::task::Task;

pub(super) const FORWARDS: Rule =
    Rule::new("forwards", "A new value goes to every neighbor except the source", forwards);
pub(super) const NOT_BACK: Rule = Rule::new(
    "not-back",
    "A value goes neither back to its source nor to the node itself",
    not_back,
)
.advice();

pub(super) const GOSSIP_MARK: &str =
    "A message counts as a forward if it has the type and the fields of the node's forwards.";

/// A push this soon after the value is a forward, because no timeout can have caused it.
pub(super) const PROMPT: Duration = Duration::from_millis(150);
/// An acknowledgement that a node has handled this soon after it got the value was in time.
pub(super) const IN_TIME: Duration = Duration::from_millis(420);

/// A value at a node that got it the ordinary way: from a client, or in a forward along the tree. What
/// a node does with a value from a direct delivery or from gossip is its own choice.
pub(super) struct Relay<'a> {
    pub(super) node: Node,
    pub(super) value: Value,
    pub(super) known: &'a Known,
    /// The message that arrived first. No timeout for the value can start before its delivery.
    pub(super) cause: &'a Message,
}

pub(super) fn relays(trace: &Trace) -> impl Iterator<Item = Relay<'_>> {
    let ordinary = trace.knowledge().filter(|&(node, value, _)| is_ordinary(trace, node, value));
    ordinary.map(|(node, value, known)| Relay {
        node,
        value,
        known,
        cause: &trace[known.arrivals[0]],
    })
}

fn is_ordinary(trace: &Trace, node: Node, value: Value) -> bool {
    let arrivals = &trace.logs[&node].values[&value].arrivals;
    let is_forward = |it: &Message| match it.from.node() {
        None => true,
        Some(from) => {
            let first = || forward(trace, trace.logs[&from].values.get(&value)?, node);
            trace.cluster.is_link(from, node)
                && first().is_some_and(|first| first.id == it.id)
                && is_ordinary(trace, from, value)
        }
    };
    !arrivals.is_empty() && trace.all(arrivals).all(is_forward)
}

/// A node's first push of a value to one peer.
pub(in crate::check::tasks) fn forward<'a>(
    trace: &'a Trace,
    known: &'a Known,
    to: Node,
) -> Option<&'a Message> {
    trace.all(&known.pushes).find(|it| it.to == to)
}

impl<'a> Relay<'a> {
    /// The neighbors that the node must forward the value to.
    pub(super) fn onward(&self, trace: &'a Trace) -> impl Iterator<Item = Node> + use<'a> {
        let arrivals = trace.all(&self.known.arrivals);
        trace
            .cluster
            .neighbors(self.node)
            .filter(move |&it| arrivals.clone().all(|arrival| arrival.from != it))
    }

    /// A push that the tree has no place for, and that came less than `limit` after the value.
    pub(super) fn expect_none_astray(&self, trace: &Trace, limit: Duration) -> Judged {
        let (node, value) = (self.node, self.value);
        for push in
            trace.all(&self.known.pushes).filter(|it| it.sent.at < self.cause.arrived().at + limit)
        {
            if push.to.node().is_some_and(|to| !trace.cluster.is_link(node, to)) {
                let got = self.cause.arrived().at.as_millis();
                let after = push.sent.at.as_millis() - got;
                let text = format!(
                    "{node} got {value} at {got} ms, and only {after} ms later sends it to {}, which isn't its neighbor",
                    push.to
                );
                // A push without any delay has the wrong receiver, and a later push has the wrong deadline.
                let earlier =
                    if after < 2 { Lead::Setup(node) } else { Lead::Sent(self.known.pushes[0]) };
                let violation =
                    Violation::new(text, [self.cause, push]).see([Lead::wrong(push), earlier]);
                return Err(if trace.task == Task::Hybrid {
                    violation.note(GOSSIP_MARK)
                } else {
                    violation
                });
            }
        }
        Ok(())
    }
}

fn forwards(trace: &Trace, findings: &mut Findings) -> Judged {
    for relay in relays(trace) {
        let Relay { node, value, known, cause } = relay;
        for neighbor in relay.onward(trace) {
            findings.cases += 1;
            let is_unclear =
                |it: &Message| it.role == Role::Unclear && it.to == neighbor && it.has(value);
            // A node needn't forward a value to a neighbor that has sent it meanwhile.
            if forward(trace, known, neighbor).is_some()
                || trace.came_from(node, neighbor, &[value])
                || trace.all(&trace.logs[&node].gossip).any(is_unclear)
            {
                continue;
            }
            findings.owes(trace, cause.arrived(), || {
                let text = format!("{node} doesn't forward {value} to its neighbor {neighbor}");
                Violation::new(text, [cause])
                    .unhandled(cause, Some(value))
                    .see([Lead::Setup(node), Lead::sent(cause)])
            })?;
        }
    }
    Ok(())
}

/// The moment from which the sender certainly knows that a push has arrived, or has no reason to doubt it.
pub(super) fn confirmed(trace: &Trace, push: &Message) -> Option<Moment> {
    if trace.task == Task::Failure {
        // Two barriers, because a node with threads may answer the first before it handles the acknowledgement.
        let last = trace.answers(push).max_by_key(|it| (it.delivered.is_none(), it.delivered))?;
        return trace.barrier_after(last.delivered?, 2);
    }
    // A hybrid node may have acknowledgements of any kind, so only a sound network confirms a push.
    let confirmed = trace.barrier_after(push.delivered?, 3)?;
    let (_, faults) = trace.faults.iter().rev().find(|(since, _)| *since < push.sent)?;
    let has_changed = trace.faults.iter().any(|(since, _)| (push.sent..confirmed).contains(since));
    let loses = faults.loss > 0.0 || faults.loses_gossip || !faults.cuts.is_empty();
    (!loses && faults.delay.is_zero() && !has_changed).then_some(confirmed)
}

fn not_back(trace: &Trace, findings: &mut Findings) -> Judged {
    for Relay { node, value, known, cause } in relays(trace) {
        for push in trace.all(&known.pushes) {
            findings.cases += 1;
            let text = if push.to == node {
                format!("{node} sends {value} to itself")
            } else if trace.source(known) == Some(push.to)
                && push.sent.at < cause.arrived().at + PROMPT
            {
                format!("{node} sends {value} back to {}, where it came from", push.to)
            } else {
                continue;
            };
            return Err(Violation::new(text, [cause, push]));
        }
    }
    Ok(())
}
