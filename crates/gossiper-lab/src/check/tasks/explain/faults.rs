//! The rows about the cluster and its network.

use std::collections::BTreeSet;

use crate::check::tasks::message::{Message, Moment, Node, Role, names};
use crate::check::tasks::run::Breach;
use crate::check::tasks::scenario::Faults;
use crate::check::tasks::trace::Trace;
use crate::diagnostic::Event;
use crate::network::DropReason;

/// A sentence names this many nodes, and counts a larger number.
const NAMES_MAX: usize = 4;
/// The links of a larger tree don't fit into a sentence.
const TREE_SIZE_MAX: usize = 7;
/// A journey shows this many of its last fault steps, besides those that have lost one of its messages.
const STEPS_MAX: usize = 4;

/// Whether a message is lost to a fault. Without a tree, most peers only exist as names, and that plays no part.
pub(super) fn is_lost(trace: &Trace, message: &Message) -> bool {
    message.lost.is_some_and(|it| it != DropReason::Down || trace.cluster.tree.is_some())
}

/// The place of the network's state at a moment, in [`Trace::faults`].
pub(super) fn state_at(trace: &Trace, moment: Moment) -> usize {
    trace.faults.partition_point(|(since, _)| *since <= moment).saturating_sub(1)
}

/// The tree, and each state of the network that has lost one of the messages. A journey also has the states in between.
pub(super) fn rows(trace: &Trace, shown: &[&Message], breach: &Breach) -> Vec<(Moment, Event)> {
    let cluster = &trace.cluster;
    let links = cluster.tree.iter().flatten().map(|(one, other)| format!("{one}-{other}"));
    let has_tree = cluster.tree.is_some() && (2..=TREE_SIZE_MAX).contains(&cluster.size);
    let tree = has_tree.then(|| format!("The tree is {}.", links.collect::<Vec<_>>().join(", ")));
    let lost = || shown.iter().copied().filter(|it| is_lost(trace, it));
    let is_hit = |node: &Node| has_tree || lost().any(|it| it.to == *node);
    let dead = cluster.nodes().filter(|it| !trace.logs.contains_key(it)).filter(is_hit);
    let mut sentences = Vec::from_iter(tree.into_iter().chain(subject(dead, "down")));

    let losses = || lost().filter(|it| it.lost != Some(DropReason::Down));
    let mut states = BTreeSet::from_iter(losses().map(|it| state_at(trace, it.sent)));
    if breach.violation.accused.is_some() {
        let start = shown.iter().map(|it| it.sent).min().unwrap_or(breach.found);
        let steps = state_at(trace, start)..=state_at(trace, breach.found);
        let changes = |&state: &usize| {
            state == *steps.start() || trace.faults[state].1 != trace.faults[state - 1].1
        };
        states.extend(steps.clone().rev().filter(changes).take(STEPS_MAX));
    }
    let (mut rows, mut before) = (Vec::new(), &Faults::default());
    for state in [0].into_iter().chain(states.into_iter().filter(|&state| state > 0)) {
        let (since, faults) = &trace.faults[state];
        let losses = Vec::from_iter(losses().filter(|it| state_at(trace, it.sent) == state));
        if state == 0 || faults != before {
            sentences.extend(describe(trace, [before, faults], &losses));
        }
        let (at, text) =
            (Some(since.at.as_millis() as u64), std::mem::take(&mut sentences).join(" "));
        rows.extend((!text.is_empty()).then_some((*since, Event::Fault { at, text })));
        before = faults;
    }
    rows
}

/// Describes a state of the network that follows another one, and has lost these messages.
fn describe(trace: &Trace, [before, faults]: [&Faults; 2], losses: &[&Message]) -> Vec<String> {
    let has_lost = |is_meant: &dyn Fn(&Message) -> bool| losses.iter().any(|it| is_meant(it));
    let cut = faults.cuts.iter().max_by_key(|&&cut| has_lost(&|it| it.link() == Some(cut)));
    let cut = cut.map(|(from, to)| match faults.cuts.len() {
        1 => format!("The link from {from} to {to} is cut."),
        _ => format!("A partition cuts links, such as that from {from} to {to}."),
    });
    let loses_gossip = faults.loses_gossip
        || has_lost(&|it| it.role == Role::Gossip && it.lost == Some(DropReason::Choice));
    let is_limited = faults.is_single_file || has_lost(&|it| it.lost == Some(DropReason::Overflow));
    let lost = [
        (faults.loss > 0.0).then(|| format!("{:.0} % of the messages", faults.loss * 100.0)),
        match faults.unpushed.len() {
            0 => None,
            count if count >= trace.logs.len() => Some("all forwards".to_owned()),
            _ => Some(format!("the forwards to {}", names(faults.unpushed.iter().copied()))),
        },
        loses_gossip.then(|| "the gossip".to_owned()),
        is_limited.then(|| "some copies of a value".to_owned()),
    ];
    let lost = Vec::from_iter(lost.into_iter().flatten()).join(" and ");
    let delay = faults.delay.as_millis();
    let present = [
        subject(faults.isolated.iter().copied(), "cut off"),
        cut,
        (!lost.is_empty()).then(|| format!("The network loses {lost}.")),
        (delay > 0).then(|| format!("Messages take up to {delay} ms.")),
    ];
    let present = Vec::from_iter(present.into_iter().flatten());
    if present.is_empty() && before != faults {
        return vec!["The network works again.".to_owned()];
    }
    let back = before.isolated.iter().copied().filter(|node| !faults.isolated.contains(node));
    subject(back, "back").into_iter().chain(present).collect()
}

/// "n2 is down."
fn subject(nodes: impl Iterator<Item = Node>, state: &str) -> Option<String> {
    let nodes = BTreeSet::from_iter(nodes);
    match nodes.len() {
        0 => None,
        1 => Some(format!("{} is {state}.", names(nodes))),
        2..=NAMES_MAX => Some(format!("{} are {state}.", names(nodes))),
        count => Some(format!("{count} nodes are {state}.")),
    }
}
