//! The rules that all tasks share.

use std::collections::BTreeSet;

use super::{Findings, Judged, Need, Rule, Violation};
use crate::check::Task;
use crate::check::tasks::message::{Message, Role};
use crate::check::tasks::trace::Trace;

/// The network checks most of this rule as it reads each line, because a run can't go on without it.
pub(super) const CONDUCT: Rule = Rule::new(
    "conduct",
    "A node keeps running, answers the checker's requests, and sends only to others",
    |trace, findings| {
        findings.cases = trace.messages.len();
        answers_only_requests(trace)
    },
)
.ours("a timer pauses for at least 2 ms")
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
            return Err(Violation::new(text, [message]).advise("never answer a reply"));
        }
    }
    Ok(())
}

pub(super) const STORES: Rule =
    Rule::new("stores", "`read` lists every value that a node has received, once", stores);

fn stores(trace: &Trace, findings: &mut Findings) -> Judged {
    for (node, log) in &trace.logs {
        let mut listed = log.listed.iter().peekable();
        let mut known = 0;
        for read in trace.all(&log.reads) {
            while listed.next_if(|(moment, _)| *moment <= read.sent).is_some() {
                known += 1;
            }
            if let Some(pair) = read.values.windows(2).find(|pair| pair[0] == pair[1]) {
                let known = &log.values[&pair[0]];
                let shown = trace.all(&known.arrivals).chain(trace.all(&known.repeats)).take(3);
                let violation =
                    Violation::new(format!("{node} lists {} twice", pair[0]), shown.chain([read]));
                return Err(violation.advise("store a value only if it is new"));
            }
            if read.values.len() < known
                && let Some((_, lost)) = log.listed.iter().find(|(_, value)| !read.has(*value))
            {
                let earlier = trace.all(&log.reads).find(|it| it.has(*lost));
                let text = format!("{node} has listed {lost}, but doesn't any more");
                return Err(Violation::new(text, earlier.into_iter().chain([read]))
                    .advise("keep every value"));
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
                    read,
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
                Violation::new(text, [offer].into_iter().chain(read))
                    .advise("store every new value, wherever it comes from")
            })?;
        }
    }
    Ok(())
}

/// Whether the receiver must store the values of a message. Gossip of a node's own design may merely
/// name values, and so may the other messages of the rounds task.
fn is_offer(trace: &Trace, message: &Message) -> bool {
    match trace.task {
        Task::Rounds => matches!(message.role, Role::Client | Role::Gossip),
        _ => matches!(message.role, Role::Client | Role::Push),
    }
}
