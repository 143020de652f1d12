//! Values that a node of a tree sends more often than the task needs.
//!
//! The tasks with a tree don't forbid a spare copy, so that is advice. They do tie the fallback to a
//! missing acknowledgement, and no task allows traffic without end.

use std::collections::BTreeMap;

use super::rule::{Findings, Judged, Need, Rule, Strikes};
use super::tree::{IN_TIME, confirmed, forward};
use crate::check::tasks::message::{End, Id, Message, Node, Value};
use crate::check::tasks::trace::{Known, Trace};
use crate::check::tasks::violation::{Lead, Violation};
use crate::task::Task;

pub(super) const ENDS: Rule =
    Rule::new("ends", "The forwarding of a value comes to an end", ends).implied().repeated();
pub(super) const ONLY_SILENT: Rule = Rule::new(
    "only-silent",
    "A neighbor that acknowledges in time isn't bypassed",
    |trace, findings| once(trace, findings, |(from, to)| !trace.cluster.is_link(from, to)),
)
.ours("an acknowledgement within 420 ms is in time")
.repeated()
.given(&["not-early"]);
pub(super) const ONCE: Rule =
    Rule::new("once", "A forward that has arrived in time is not sent again", |trace, findings| {
        once(trace, findings, |(from, to)| {
            trace.task == Task::Hybrid || trace.cluster.is_link(from, to)
        })
    })
    .advice()
    .repeated()
    .given(&["ends"]);

/// A node that sends a peer this many copies without any cause would go on forever.
const SPARE_COPIES: usize = 6;
/// After the first spare copy, the rule waits this many times the patience for further ones. That is
/// one patience for each copy that it needs.
const SPARE_WAITS_MAX: u32 = SPARE_COPIES as u32;
/// A value may be circling once a node has received it this often.
const CIRCLING_COPIES: usize = 48;

/// A node's pushes of a value, from the first one that follows forwards which were all confirmed in time.
fn needless<'a>(trace: &Trace, node: Node, known: &'a Known, findings: &mut Findings) -> &'a [Id] {
    let Some(cause) = trace.all(&known.arrivals).next() else { return &[] };
    // The moment from which all earlier pushes were confirmed.
    let mut settled = cause.sent;
    for (place, push) in trace.all(&known.pushes).enumerate() {
        let Some(to) = push.to.node() else { continue };
        let is_first = forward(trace, known, to).is_none_or(|first| first.id == push.id);
        if place > 0 && settled < push.sent && !(is_first && trace.cluster.is_link(node, to)) {
            return &known.pushes[place..];
        }
        let in_time = confirmed(trace, push).filter(|it| it.at < cause.arrived().at + IN_TIME);
        let Some(in_time) = in_time else { break };
        findings.cases += 1;
        settled = settled.max(in_time);
    }
    &[]
}

/// Objects to needless pushes on the links that `is_judged` selects.
fn once(
    trace: &Trace,
    findings: &mut Findings,
    is_judged: impl Fn((Node, Node)) -> bool,
) -> Judged {
    let mut strikes = Strikes::out_at(2);
    for (node, value, known) in trace.knowledge() {
        let pushes = trace.all(needless(trace, node, known, findings));
        let Some(first) = pushes.clone().next() else { continue };
        // Later pushes may be the right reaction to the loss of a needless one.
        let mut together = pushes.take_while(|it| it.sent.at < first.sent.at + IN_TIME / 4);
        if let Some(push) = together.find(|it| it.link().is_some_and(&is_judged)) {
            strikes.add(|| again(trace, value, known, push))?;
        }
    }
    Ok(())
}

/// Whether neither a push nor its acknowledgement was lost, so that it calls for no retry.
fn is_through(trace: &Trace, push: &Message) -> bool {
    push.delivered.is_some() && trace.answers(push).all(|it| it.lost.is_none())
}

fn ends(trace: &Trace, findings: &mut Findings) -> Judged {
    for (node, value, known) in trace.knowledge() {
        findings.cases += known.pushes.len();
        let copies = known.arrivals.len() + known.repeats.len();
        let spare = trace
            .all(needless(trace, node, known, findings))
            .take_while(|it| is_through(trace, it));
        if let Some(first) = spare.clone().next()
            && spare.clone().filter(|it| it.to == first.to).count() >= SPARE_COPIES * copies
        {
            let text = format!(
                "{node} keeps sending {value} to {}, although every copy arrives",
                first.to
            );
            let ack = first.answer.map(|it| &trace[it]);
            return Err(Violation::new(
                text,
                ack.into_iter().chain(spare.filter(|it| it.to == first.to)),
            )
            .see([Lead::wrong(first)])
            .see(ack.map(Lead::handled))
            .see([Lead::Sent(known.pushes[0])]));
        }
        // Only a silence after the last spare copy shows that a slow timer has stopped sending them.
        let is_within = |copy: Option<&Message>, waits: u32| {
            copy.is_some_and(|it| trace.now.tick < it.sent.tick + waits * trace.patience())
        };
        if is_within(spare.clone().next(), SPARE_WAITS_MAX) && is_within(spare.last(), 1) {
            findings.need.get_or_insert(Need::Time);
        }
        if known.repeats.len() >= CIRCLING_COPIES {
            // A path with more links than the cluster has nodes has a cycle. Retries make no path longer.
            let path = longest_path(trace, value);
            if path.len() > trace.cluster.size + 1 {
                let text =
                    format!("{value} goes round in circles, and has reached {node} {copies} times");
                let leads = [Lead::handled(path[path.len() - 2]), Lead::sent(path[path.len() - 1])];
                return Err(Violation::new(text, path).see(leads));
            }
        }
    }
    Ok(())
}

/// The longest chain of pushes of a value, in which each was sent after the one before had arrived.
fn longest_path(trace: &Trace, value: Value) -> Vec<&Message> {
    let known = trace.logs.values().filter_map(|log| log.values.get(&value));
    let pushes = known.flat_map(|it| trace.all(&it.pushes)).filter(|it| is_through(trace, it));
    let mut events: Vec<_> = pushes.flat_map(|it| [(it.sent, it), (it.arrived(), it)]).collect();
    events.sort_by_key(|&(moment, _)| moment);
    let mut to_node: BTreeMap<End, Vec<&Message>> = BTreeMap::new();
    let mut in_flight: BTreeMap<Id, Vec<&Message>> = BTreeMap::new();
    for (_, push) in events {
        match in_flight.remove(&push.id) {
            None => {
                let before = to_node.entry(push.from).or_default();
                in_flight.insert(push.id, [before, &[push][..]].concat());
            }
            Some(path) if path.len() > to_node.get(&push.to).map_or(0, Vec::len) => {
                to_node.insert(push.to, path);
            }
            Some(_) => {}
        }
    }
    to_node.into_values().max_by_key(Vec::len).unwrap_or_default()
}

fn again(trace: &Trace, value: Value, known: &Known, push: &Message) -> Violation {
    let first =
        push.to.node().and_then(|to| forward(trace, known, to)).filter(|it| it.id != push.id);
    let first = first.unwrap_or(&trace[known.pushes[0]]);
    let ack = first.answer.map(|it| &trace[it]);
    let repeat = trace
        .all(&known.repeats)
        .rev()
        .find(|it| it.arrived() < push.sent && it.sent.tick + 2 >= push.sent.tick);
    // A direct message is the answer to a missing acknowledgement, whatever else has arrived.
    let is_direct = push.link().is_some_and(|(from, to)| !trace.cluster.is_link(from, to));
    let Message { from, to, .. } = push;
    let text = match is_direct && trace.task == Task::Failure {
        true => format!(
            "{from} sends {value} directly to {to}, although its forwards were acknowledged in time"
        ),
        false => format!("{from} sends {value} again, although its forwards have arrived"),
    };
    let violation = Violation::new(text, [first, push].into_iter().chain(ack).chain(repeat));
    match ack.filter(|_| repeat.is_none() || is_direct) {
        Some(ack) => violation.see([Lead::handled(ack), Lead::sent(first), Lead::wrong(push)]),
        None => violation,
    }
}
