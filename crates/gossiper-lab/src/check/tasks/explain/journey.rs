//! The one rule for the rows of a missing value or message.
//!
//! The report shows each holder's first receipt of the value, the lost attempts to bring it to a node that lacked it, and what
//! the [accused](Accused) node has sent its peers. Alike messages share a row. `faults` adds every fault step.

use std::collections::BTreeMap;

use super::faults::{is_lost, state_at};
use crate::check::tasks::message::{Message, Moment, Node, Role};
use crate::check::tasks::run::Breach;
use crate::check::tasks::trace::{TICK, Trace};
use crate::check::tasks::violation::Accused;
use crate::text::counted;

/// The parts of a journey, in the order in which they get the rows of a screen.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Part {
    /// The accused node gets the value.
    Receipt,
    /// The accused node sends the value, gossips, or sends whatever else it has sent first.
    Deed,
    /// Another node's message with the value is lost.
    Attempt,
    /// Another node gets the value.
    OtherReceipt,
}

/// The rows of a breach's journey, the most useful first. The parts take turns, and the deeds get two rows in each turn.
pub(super) fn rows<'a>(trace: &'a Trace, breach: &Breach) -> Vec<Vec<&'a Message>> {
    let Some(Accused { node, value, since }) = breach.violation.accused else { return Vec::new() };
    let receipt = |holder: Node| {
        let known = trace.logs.get(&holder)?.values.get(&value?)?;
        trace.all(&known.arrivals).next().filter(|first| first.arrived() <= breach.found)
    };
    let start = receipt(node).map_or(since, |first| since.min(first.arrived()));
    let has_value = |message: &Message| value.is_some_and(|value| message.has(value));
    // A push of other values is only of interest right after the receipt, where it may be a spoiled copy.
    let is_related = |message: &Message| match message.role {
        _ if is_bare_answer(message) => false,
        Role::Push => {
            value.is_none() || has_value(message) || message.sent.at < start.at + TICK / 2
        }
        _ => true,
    };
    let mut rows = BTreeMap::<_, Vec<&Message>>::new();
    for message in trace.messages.iter().take_while(|message| message.sent <= breach.found) {
        let Some(to) = message.to.node() else { continue };
        let is_receipt = receipt(to).is_some_and(|first| first.id == message.id);
        let is_needed = || receipt(to).is_none_or(|first| message.sent < first.arrived());
        let part = if is_receipt && to == node {
            Part::Receipt
        } else if is_deed(message, node, start) && (is_receipt || is_related(message)) {
            Part::Deed
        } else if is_lost(trace, message) && has_value(message) && is_needed() {
            Part::Attempt
        } else if is_receipt {
            Part::OtherReceipt
        } else {
            continue;
        };
        let is_on_tree = message.link().is_some_and(|(from, to)| trace.cluster.is_link(from, to));
        let is_forward = message.role == Role::Push && is_on_tree;
        let content = (message.from, message.kind(), has_value(message), message.values.is_empty());
        let fate = (is_lost(trace, message), is_receipt, state_at(trace, message.sent));
        let is_owed = part == Part::Deed && message.sent > since;
        rows.entry((part, content, is_forward, is_owed, fate)).or_default().push(message);
    }
    let mut rows = Vec::from_iter(
        rows.into_iter().map(|((part, _, _, is_owed, _), row)| (part, is_owed, row)),
    );
    rows.sort_by_key(|(part, is_owed, row)| {
        let is_aside = !has_value(row[0]) && row[0].role == Role::Push;
        (*part, is_aside, !is_owed, row[0].id)
    });
    let mut counts = BTreeMap::<Part, usize>::new();
    let turn = |(part, _, row)| {
        let count = counts.entry(part).or_default();
        *count += 1;
        (if part == Part::Deed { (*count - 1) / 2 } else { *count - 1 }, row)
    };
    let mut rows = Vec::from_iter(rows.into_iter().map(turn));
    rows.sort_by_key(|&(turn, _)| turn);
    rows.into_iter().map(|(_, row)| row).collect()
}

/// Says that the accused node has sent its peers nothing, or nothing with the value. No row can show that.
pub(super) fn omission(trace: &Trace, breach: &Breach) -> Option<String> {
    let Accused { node, value, since } = breach.violation.accused?;
    let messages = trace.messages.iter().take_while(|message| message.sent <= breach.found);
    let sent = Vec::from_iter(messages.filter(|message| is_deed(message, node, since)));
    let [from, to] = [since, breach.found].map(|moment| moment.at.as_millis());
    let what = if sent.is_empty() {
        "nothing".to_owned()
    } else if breach.violation.lacks_reply {
        return None;
    } else if sent.iter().all(|message| is_bare_answer(message)) {
        "only replies".to_owned()
    } else {
        let value = value.filter(|&value| sent.iter().all(|message| !message.has(value)))?;
        format!("{}, in which gossiper finds no {value}", counted(sent.len(), "message"))
    };
    Some(format!("From {from} to {to} ms, {node} sent its peers {what}."))
}

/// Whether a node has sent a message to a peer after a moment.
fn is_deed(message: &Message, node: Node, since: Moment) -> bool {
    message.from == node && message.sent > since && !message.is_injected && message.link().is_some()
}

/// Whether a message only confirms another one.
fn is_bare_answer(message: &Message) -> bool {
    message.role == Role::Reply && (message.paired.is_some() || message.values.is_empty())
}
