//! The failure task: a node bypasses a neighbor that doesn't acknowledge a forward within 500 ms.

use std::collections::BTreeSet;

use super::ledger::ledgers;

use super::rule::{Findings, Judged, Rule, Strikes};
use super::{fallback, tree};
use crate::check::tasks::message::{Message, Node, Role, names};
use crate::check::tasks::trace::{TOO_EARLY, Trace};
use crate::check::tasks::violation::{Lead, Violation};

pub(super) const ACKNOWLEDGES: Rule =
    Rule::new("acknowledges", "Every forward is acknowledged", acknowledges);
pub(super) const NOT_EARLY: Rule =
    Rule::new("not-early", "For 500 ms, a value keeps to the tree", not_early)
        .ours("480 ms count as 500");
pub(super) const BYPASSES: Rule =
    Rule::new("bypasses", "The nodes behind a silent neighbor get the value directly", bypasses)
        .ours("direct messages may go to everyone, to the whole subtree, or to the children if those forward the value and silent children are bypassed too")
        .given(&["forwards"]);
pub(super) const NOT_LATE: Rule =
    Rule::new("not-late", "After 500 ms, `check_acks` triggers the fallback", not_late)
        .ours("560 ms count as 500, and the direct messages may leave until the next `check_acks`")
        .repeated();
pub(super) const LOGS: Rule = Rule::new("logs", "Each failed forward is logged to stderr", logs)
    .ours("the line must differ in more than its numbers from the lines before the first timeout")
    .advice()
    .repeated()
    .given(&["timeouts"]);

const NAMING: &str =
    "gossiper's choice: an acknowledgement repeats its forward's `msg_id`, value, or ticket.";

fn acknowledges(trace: &Trace, findings: &mut Findings) -> Judged {
    for relay in tree::relays(trace) {
        for forward in relay.onward(trace).filter_map(|to| tree::forward(trace, relay.known, to)) {
            let Some(delivered) = forward.delivered else { continue };
            findings.cases += 1;
            if forward.answer.is_none() {
                findings.owes(trace, delivered, || {
                    let (to, value) = (forward.to, relay.value);
                    let earlier =
                        to.node().and_then(|to| trace.copies(to, value, delivered).next());
                    let known =
                        if earlier.is_some() { ", a value that it already has" } else { "" };
                    let text = format!("{to} doesn't acknowledge a forward of {value}{known}");
                    let later = &trace.messages[forward.id..];
                    let settles = |ack: &Message| {
                        trace.messages.iter().any(|push| push.answer == Some(ack.id))
                    };
                    let back = later
                        .iter()
                        .filter(|it| it.sent > delivered && it.role != Role::Push)
                        .filter(|it| (it.from, it.to) == (forward.to, forward.from))
                        .find(|it| !settles(it));
                    let violation = Violation::new(text, [forward].into_iter().chain(back))
                        .unhandled(forward, Some(relay.value))
                        .see(back.map(Lead::sent));
                    match back {
                        Some(_) => violation.unanswered().note(NAMING),
                        None => violation.unanswered(),
                    }
                })?;
            }
        }
    }
    Ok(())
}

fn not_early(trace: &Trace, findings: &mut Findings) -> Judged {
    for relay in tree::relays(trace) {
        // The trace shows this only if the node answered a request in the last part of the 500 ms.
        let began = relay.cause.arrived();
        let last = trace.barriers.partition_point(|it| it.ended.at < began.at + TOO_EARLY);
        findings.cases +=
            usize::from(last > 0 && trace.barriers[last - 1].began.at > began.at + TOO_EARLY / 2);
        relay.expect_none_astray(trace, TOO_EARLY)?;
    }
    Ok(())
}

fn not_late(trace: &Trace, findings: &mut Findings) -> Judged {
    let mut strikes = Strikes::out_at(3);
    for ledger in ledgers(trace) {
        // One starved thread delays all direct messages of a `check_acks`, so they are one strike.
        let mut late_answers = BTreeSet::new();
        for awaited in &ledger.pushes {
            let Some((answer, direct)) = awaited.overdue.zip(awaited.bypass(trace)) else {
                continue;
            };
            findings.cases += 1;
            // A node may answer first, and leave the direct messages to another thread.
            let later = ledger.checks.partition_point(|(request, _)| request.sent <= answer.sent);
            let checks = ledger.checks[later - 1..].windows(2);
            let ignored = checks.take_while(|pair| pair[1].0.sent < direct.sent).map(|it| it[0].1);
            // In virtual time, no thread starves, so each further `check_acks` without effect is a strike, too.
            for ignored in ignored.take(if trace.is_virtual { usize::MAX } else { 1 }) {
                if !late_answers.insert(ignored.id) {
                    continue;
                }
                let Message { from, to, sent, .. } = awaited.push;
                let after = (direct.sent.at - sent.at).as_millis();
                let text = format!(
                    "{from} bypasses the silent {to} only after {after} ms, although it got `check_acks` earlier"
                );
                strikes.add(|| {
                    let request = ledger.checks.iter().find(|it| it.1.id == answer.id);
                    Violation::new(text, [awaited.push, answer, direct])
                        .see(request.map(|it| Lead::handled(it.0)))
                        .see([direct, awaited.push].map(Lead::sent))
                })?;
            }
        }
    }
    Ok(())
}

fn bypasses(trace: &Trace, findings: &mut Findings) -> Judged {
    for origin in tree::relays(trace).filter(|it| it.cause.is_broadcast()) {
        let value = origin.value;
        let known = || trace.logs.values().filter_map(|log| log.values.get(&value));
        let pushes = || known().flat_map(|known| trace.all(&known.pushes));
        let later =
            trace.faults.iter().rposition(|(since, _)| *since < origin.cause.sent).unwrap_or(0);
        let was_isolated =
            |node: &Node| trace.faults[later..].iter().any(|(_, it)| it.isolated.contains(node));
        findings.cases += usize::from(pushes().any(|it| it.lost.is_some()));
        for (node, log) in &trace.logs {
            // The task has no remedy for the node whose own message is lost.
            if log.values.contains_key(&value)
                || was_isolated(node)
                || was_isolated(&origin.node)
                || pushes().any(|it| it.to == *node && it.lost.is_some())
            {
                continue;
            }
            // Each dead node on the way may take a timeout of its own.
            let firsts = known().flat_map(|known| {
                trace.all(&known.pushes).filter(|push| {
                    push.to
                        .node()
                        .and_then(|to| tree::forward(trace, known, to))
                        .is_some_and(|it| it.id == push.id)
                })
            });
            let since = firsts.map(Message::arrived).max().unwrap_or(origin.cause.sent);
            findings.owes(trace, since, || {
                let lost = || pushes().filter(|it| it.lost.is_some());
                let forward = fallback::nearest(trace, *node, &lost().collect::<Vec<_>>());
                // A silent node in another branch doesn't stand in this node's way.
                let in_the_way = lost().filter(|it| forward.is_none_or(|near| near.to == it.to));
                let silent: BTreeSet<Node> = in_the_way.filter_map(|it| it.to.node()).collect();
                let text = match silent.is_empty() {
                    true => {
                        format!("{value} never reaches {node}, although no copy of it was lost")
                    }
                    false => {
                        format!("{value} never reaches {node} behind the silent {}", names(silent))
                    }
                };
                let holder = fallback::last_holder(trace, origin.node, *node, value);
                let receipt = trace.all(&trace.logs[&holder].values[&value].arrivals).next();
                let since = receipt.unwrap_or(origin.cause).arrived();
                let Some(forward) = forward else {
                    return Violation::new(text, []).overdue(holder, value, since);
                };
                let check = fallback::idle_check(trace, forward, value);
                Violation::new(text, [forward].into_iter().chain(check))
                    .see(fallback::leads(trace, forward, value))
                    .see(forward.from.node().map(Lead::Threads))
                    .accuse(
                        holder,
                        Some(value),
                        if forward.from == holder { forward.sent } else { since },
                    )
            })?;
        }
    }
    Ok(())
}

fn logs(trace: &Trace, findings: &mut Findings) -> Judged {
    for ledger in ledgers(trace) {
        let lines = |barrier: usize| {
            barrier.checked_sub(1).map_or(0, |it| trace.barriers[it].stderr_lines[&ledger.node])
        };
        let lines_before = |at| lines(trace.barriers.partition_point(|it| it.ended.at < at));
        let Some(first) = ledger.pushes.iter().map(|it| it.earliest).min() else { continue };
        // A wording that the node used before anything could time out isn't about a timeout.
        let wordings = trace.wordings.get(&ledger.node).into_iter().flatten();
        let last = wordings.filter(|it| it.start >= lines_before(first)).map(|it| it.end).max();
        for awaited in &ledger.pushes {
            let Some(overdue) = awaited.overdue else { continue };
            findings.cases += 1;
            if last.is_none_or(|last| last <= lines_before(awaited.earliest)) {
                findings.owes(trace, overdue.sent, || {
                    let text = format!(
                        "a forward from {} to {} times out without a word",
                        ledger.node, awaited.push.to
                    );
                    Violation::new(text, [awaited.push])
                })?;
            }
        }
    }
    Ok(())
}
