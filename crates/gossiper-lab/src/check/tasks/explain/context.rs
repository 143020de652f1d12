//! Follows the leads of a violation to further messages, for a report that has no code to show.

use crate::check::tasks::message::{Id, Message, Moment, Node, Role};
use crate::check::tasks::progress::Progress;
use crate::check::tasks::run::Breach;
use crate::check::tasks::trace::Trace;
use crate::check::tasks::violation::Lead;

/// A report shows this many of the messages that a node has sent its peers right after an input.
const REACTIONS_MAX: usize = 3;
/// The report follows this many leads, and each lead to a wrong message.
const LEADS_MAX: usize = 3;

/// The messages around a violation's own.
#[derive(Default)]
pub(super) struct Context {
    /// The inputs that the nodes were handling, and the messages that the leads name.
    pub(super) decisive: Vec<Id>,
    /// Messages for spare rows, the most useful first.
    pub(super) optional: Vec<Id>,
}

impl Context {
    pub(super) fn of(trace: &Trace, breach: &Breach) -> Self {
        let (mut it, end) = (Self::default(), breach.found);
        for (place, lead) in breach.violation.leads(trace).into_iter().enumerate() {
            match lead {
                Lead::Wrong(id) => it.decisive.extend(occasion(trace, &trace[id])),
                _ if place >= LEADS_MAX => {}
                Lead::Sent(id) => {
                    it.decisive.push(id);
                    it.optional.extend(occasion(trace, &trace[id]));
                }
                Lead::Handled(id) => {
                    it.decisive.push(id);
                    it.optional.extend(trace[id].answer);
                    it.optional.extend(reactions(trace, &trace[id]));
                }
                Lead::LastOutput(node) => it.decisive.extend(current(trace, node, end)),
                Lead::Timer(node, _) | Lead::LastInput(node) => {
                    let last = to_peers(trace, node).rfind(|it| it.sent <= end);
                    it.optional.extend(last.into_iter().flat_map(|it| last_round(trace, node, it)));
                    // A round that a request has caused must not look like the work of the timer.
                    let round = last.filter(|_| matches!(lead, Lead::Timer(..)));
                    it.optional.extend(round.into_iter().flat_map(|it| occasion(trace, it)));
                }
                Lead::Setup(_) | Lead::Started(_) | Lead::TimerBefore(_) | Lead::Threads(_) => {}
            }
        }
        // A journey has the messages between nodes.
        let has_journey = breach.violation.accused.is_some();
        it.optional.retain(|&id| trace[id].sent <= end && (trace[id].is_injected || !has_journey));
        it
    }
}

/// The inputs that a node may have been handling when it sent a message.
fn occasion(trace: &Trace, message: &Message) -> Vec<Id> {
    let Some(node) = message.from.node().filter(|_| !message.is_injected && !message.is_timed)
    else {
        return Vec::new();
    };
    let inputs = || trace.inputs(node, Moment::default()..message.sent);
    let request = inputs().rfind(|it| it.answer == Some(message.id));
    let value = message.values.first().filter(|_| message.role == Role::Push);
    match request.or_else(|| trace.copies(node, *value?, message.sent).next_back()) {
        Some(input) => vec![input.id],
        // The trace doesn't have the `read` of a barrier.
        None if message.link().is_none() && message.kind() == "read_ok" => Vec::new(),
        None => current(trace, node, message.sent),
    }
}

/// A message, and the copies that other peers have got just before. One copy alone would look like a mistake.
fn last_round(trace: &Trace, node: Node, last: &Message) -> Vec<Id> {
    let is_copy = |it: &&Message| {
        it.to != last.to
            && (it.sent.beat, it.kind(), &it.values) == (last.sent.beat, last.kind(), &last.values)
    };
    let earlier = to_peers(trace, node).rev().skip_while(|it| it.id >= last.id);
    let round = [last].into_iter().chain(earlier.take_while(is_copy));
    round.take(REACTIONS_MAX).map(|it| it.id).collect()
}

fn current(trace: &Trace, node: Node, at: Moment) -> Vec<Id> {
    Progress::of(trace, node, at, at).current().map(|it| it.id).collect()
}

/// The messages that the receiver of an input has sent its peers before the next barrier has ended.
fn reactions(trace: &Trace, input: &Message) -> Vec<Id> {
    let (Some(node), Some(since)) = (input.to.node(), input.delivered) else { return Vec::new() };
    let period = since..trace.barrier_after(since, 1).unwrap_or(trace.now);
    let is_related =
        |it: &&Message| input.values.is_empty() || input.values.iter().any(|&value| it.has(value));
    let sent = to_peers(trace, node).filter(|it| period.contains(&it.sent));
    sent.filter(is_related).take(REACTIONS_MAX).map(|it| it.id).collect()
}

fn to_peers(trace: &Trace, node: Node) -> impl DoubleEndedIterator<Item = &Message> {
    trace
        .messages
        .iter()
        .filter(move |it| it.from == node && !it.is_injected && it.link().is_some())
}
