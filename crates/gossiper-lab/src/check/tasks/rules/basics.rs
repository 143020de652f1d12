//! The rules that all tasks share.

use std::collections::BTreeSet;

use super::rule::{Findings, Judged, Need, Rule};
use crate::check::tasks::message::{Message, Role, Value};
use crate::check::tasks::trace::Trace;
use crate::check::tasks::violation::{Lead, Violation};
use crate::task::Task;

/// The network checks most of this rule as it reads each line, because a run can't go on without it.
pub(super) const CONDUCT: Rule = Rule::new(
    "conduct",
    "A node keeps running, answers the checker's requests, and sends only to others",
    |trace, findings| {
        findings.cases = trace.messages.len();
        answers_only_requests(trace)
    },
)
.implied();

/// A node that answers its peers' replies with its last answer floods the network, but slowly on a busy machine. The
/// checker sends `read` all the time, so that answer soon goes to a peer that hasn't asked.
fn answers_only_requests(trace: &Trace) -> Judged {
    let mut asked = BTreeSet::new();
    for message in &trace.messages {
        let Some((from, to)) = message.link() else { continue };
        asked.extend(message.fields["msg_id"].as_i64().map(|number| (from, to, number)));
        let answered =
            message.fields["in_reply_to"].as_i64().filter(|_| message.kind() == "read_ok");
        if answered.is_some_and(|number| !asked.contains(&(to, from, number))) {
            let text = format!("{from} sends {to} a `read_ok` that {to} hasn't asked for");
            return Err(Violation::new(text, [message]));
        }
    }
    Ok(())
}

pub(super) const STORES: Rule =
    Rule::new("stores", "`read` lists every value that a node has received, once", stores);

const OMITTED_ZERO: &str = "The sender has left out the field for the value 0, so the receiver must read a missing field as 0.";

fn stores(trace: &Trace, findings: &mut Findings) -> Judged {
    for (node, log) in &trace.logs {
        let mut listed = log.listed.iter().peekable();
        let mut known = 0;
        for read in trace.all(&log.reads) {
            while listed.next_if(|(moment, _)| *moment <= read.sent).is_some() {
                known += 1;
            }
            if let Some(pair) = read.values.windows(2).find(|pair| pair[0] == pair[1]) {
                let copies: Vec<_> =
                    trace.copies(*node, pair[0], read.sent).rev().take(3).collect();
                let violation = Violation::new(
                    format!("{node} lists {} twice", pair[0]),
                    copies.iter().copied().chain([read]),
                );
                return Err(violation
                    .see(copies.into_iter().map(Lead::handled))
                    .see([Lead::wrong(read)]));
            }
            if read.values.len() < known
                && let Some((_, lost)) = log.listed.iter().find(|(_, value)| !read.has(*value))
            {
                let earlier = trace.all(&log.reads).find(|it| it.has(*lost));
                let text = format!("{node} has listed {lost}, but doesn't any more");
                let cause = displacing(trace, read, *lost);
                let since =
                    trace.barriers.iter().rfind(|it| it.ended < read.sent).map(|it| it.began);
                let round =
                    trace.all(&log.gossip).rfind(|it| since < Some(it.sent) && it.sent < read.sent);
                let lead =
                    cause.map_or(Lead::Timer(*node, read.sent.at), |it| Lead::Handled(it.id));
                return Err(Violation::new(text, earlier.into_iter().chain(cause).chain([read]))
                    .see([lead])
                    .see(round.map(Lead::sent))
                    .see([Lead::wrong(read)]));
            }
        }
    }
    for (node, value, known) in trace.knowledge() {
        findings.cases += 1;
        if known.listed.is_some() {
            let was_sent = || {
                trace
                    .logs
                    .values()
                    .any(|it| it.values.get(&value).is_some_and(|it| !it.arrivals.is_empty()))
            };
            if known.arrivals.is_empty() && !was_sent() {
                let read = trace.all(&trace.logs[&node].reads).find(|it| it.has(value));
                return Err(Violation::new(
                    format!("{node} lists {value}, which nobody has broadcast"),
                    read.and_then(|it| displacing(trace, it, value)).into_iter().chain(read),
                ));
            }
        } else if let Some(offer) = trace.all(&known.arrivals).find(|it| is_offer(trace, it)) {
            // No `read` has followed the value yet. Asking now would end a silence that tests a timer.
            if trace.barrier_after(offer.arrived(), 1).is_none() {
                findings.need.get_or_insert(Need::Time);
                continue;
            }
            findings.owes(trace, offer.arrived(), || {
                let text = format!(
                    "{node} was sent {value} in a `{}`, but `read` doesn't list it",
                    offer.kind()
                );
                let read = trace.logs[&node].reads.last().map(|&it| &trace[it]);
                let violation = Violation::new(text, [offer].into_iter().chain(read))
                    .see([Lead::Handled(offer.id)])
                    .see(read.map(Lead::wrong));
                match value == 0 && offer.reading.omits_zero {
                    true => violation.see([Lead::sent(offer)]).note(OMITTED_ZERO),
                    false => violation,
                }
            })?;
        }
    }
    Ok(())
}

/// The input after which a `read` has lost or invented a value. The barrier before has found no change, so
/// the input has come since then. Of several, a message with other values is the likeliest cause.
fn displacing<'a>(trace: &'a Trace, read: &Message, lost: Value) -> Option<&'a Message> {
    let since = trace.barriers.iter().rfind(|it| it.ended < read.sent)?.began;
    let inputs = trace.inputs(read.from.node()?, since..read.sent);
    inputs.max_by_key(|it| (!it.has(lost), !it.values.is_empty(), it.role != Role::Reply))
}

/// Whether the receiver must store the values of a message. Gossip of a node's own design may merely
/// name values, and so may the other messages of the rounds task.
fn is_offer(trace: &Trace, message: &Message) -> bool {
    match trace.task {
        Task::Rounds => matches!(message.role, Role::Client | Role::Gossip),
        _ => matches!(message.role, Role::Client | Role::Push),
    }
}
