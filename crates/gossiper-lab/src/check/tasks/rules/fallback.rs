//! Leads to the code that has decided the fate of a forward without an acknowledgement.
//!
//! Three parts of a program share such a forward: one records it, one clears it at an acknowledgement, and
//! one finds its timeout. The node's later messages and counters show how far the forward has got.

use std::time::Duration;

use super::ledger::OVERDUE;
use crate::check::tasks::message::{Message, Node, Role, Value};
use crate::check::tasks::trace::{TOO_EARLY, Trace};
use crate::check::tasks::violation::Lead;

/// The time for which a node awaits an acknowledgement.
const TIMEOUT: Duration = Duration::from_millis(500);

/// If a lost forward has had no fallback, its sender's answer to the first `check_acks` that must have found the timeout.
pub(super) fn idle_check<'a>(
    trace: &'a Trace,
    forward: &'a Message,
    value: Value,
) -> Option<&'a Message> {
    let node = forward.from.node().filter(|_| reactions(trace, forward, value).next().is_none())?;
    let checks = trace.answered(node, "check_acks").into_iter();
    let mut answers = checks.map(|it| it.1).filter(|it| it.sent.at > forward.sent.at + TIMEOUT);
    let counted = answers.clone().find(|it| it.fields["timed_out"] != 0);
    counted.or_else(|| answers.find(|it| it.sent.at >= forward.sent.at + OVERDUE))
}

/// The last node that has a value on the path from the value's origin to another node.
pub(super) fn last_holder(trace: &Trace, origin: Node, goal: Node, value: Value) -> Node {
    let mut open = vec![(origin, origin, origin)];
    while let Some((node, parent, holder)) = open.pop() {
        if node == goal {
            return holder;
        }
        let has_value = trace.logs.get(&node).is_some_and(|log| log.lists(value));
        let children = trace.cluster.neighbors(node).filter(|&child| child != parent);
        open.extend(children.map(|child| (child, node, if has_value { node } else { holder })));
    }
    origin
}

/// The leads for a forward whose fallback is missing or incomplete, the likeliest first.
pub(super) fn leads(trace: &Trace, forward: &Message, value: Value) -> Vec<Lead> {
    let Some((node, silent)) = forward.link() else { return Vec::new() };
    let later =
        || trace.messages[forward.id + 1..].iter().filter(|it| it.from == node && !it.is_injected);
    let pushes = || later().filter(|it| it.role == Role::Push);
    let is_next_to =
        |node: Node, it: &Message| it.to.node().is_some_and(|to| trace.cluster.is_link(node, to));
    let (timer, setup) = (Lead::Timer(node, forward.sent.at + TIMEOUT), Lead::Setup(node));

    // The fallback has run. Either it has missed nodes, or its receivers don't pass the value on.
    if let Some(first) = reactions(trace, forward, value).next() {
        let behind = reactions(trace, forward, value)
            .find(|it| it.delivered.is_some() && is_next_to(silent, it));
        let rival = pushes().find(|it| it.id < first.id && it.has(value) && it.lost.is_some());
        let second = behind.map(Lead::handled).or(rival.map(Lead::sent));
        return [Lead::sent(first)].into_iter().chain(second).chain([setup]).collect();
    }
    let is_positive = |it: &Message, field| it.fields[field].as_u64().is_some_and(|it| it > 0);
    let checks = || later().filter(|it| it.kind() == "check_acks_ok");
    let has_counted = checks().any(|it| is_positive(it, "timed_out"));
    let still_waits = checks().next_back().is_some_and(|it| is_positive(it, "pending"));
    let ack = other_ack(trace, forward).map(Lead::handled);
    let next = pushes().find(|it| it.sent.at < forward.sent.at + TOO_EARLY && is_next_to(node, it));
    if still_waits && !has_counted {
        return [timer, Lead::sent(forward)].into_iter().chain(ack).collect();
    }
    if has_counted && ack.is_none() && next.is_none() {
        return vec![timer, setup];
    }
    // The node has forgotten the forward, at an acknowledgement or at a later forward.
    ack.into_iter().chain([Lead::sent(next.unwrap_or(forward)), timer]).collect()
}

/// The sender's pushes of the value after the timeout of a forward.
pub(super) fn reactions<'a>(
    trace: &'a Trace,
    forward: &'a Message,
    value: Value,
) -> impl Iterator<Item = &'a Message> {
    let known = forward.from.node().and_then(|it| trace.logs[&it].values.get(&value));
    let pushes = known.into_iter().flat_map(|it| trace.all(&it.pushes));
    pushes.filter(|it| it.sent.at >= forward.sent.at + TOO_EARLY)
}

/// The first acknowledgement of another push that the sender has handled while it awaited this forward.
pub(super) fn other_ack<'a>(trace: &'a Trace, forward: &Message) -> Option<&'a Message> {
    trace.inputs(forward.from.node()?, forward.sent..trace.now).find(|it| {
        it.role == Role::Reply
            && Some(it.id) != forward.answer
            && it.arrived().at < forward.sent.at + TOO_EARLY
    })
}

/// Of some lost pushes, the forward whose receiver is nearest to a node in the tree.
pub(super) fn nearest<'a>(trace: &Trace, node: Node, lost: &[&'a Message]) -> Option<&'a Message> {
    let (mut reached, mut place) = (vec![node], 0);
    while let Some(&next) = reached.get(place) {
        let further: Vec<_> =
            trace.cluster.neighbors(next).filter(|it| !reached.contains(it)).collect();
        let forward =
            lost.iter().find(|it| it.to == next && further.iter().any(|&from| it.from == from));
        if forward.is_some() {
            return forward.copied();
        }
        reached.extend(further);
        place += 1;
    }
    None
}
