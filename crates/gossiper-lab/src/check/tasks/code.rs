//! Leads from a violation to the lines of the program, with the observations of its replay.

use std::collections::BTreeSet;
use std::time::Duration;

use super::message::{Message, Node};
use super::observed::Code;
use super::trace::Trace;
use super::violation::{Lead, Violation};
use crate::check::listing::{Listing, Place, describe, quote};
use crate::testbed::observations::{Observations, Span, SpanId, State, ThreadKind};

impl Code {
    /// The messages of a violation, each with its line.
    pub(super) fn excerpt(&self, trace: &Trace, violation: &Violation) -> Vec<String> {
        let lines = |message: &Message| {
            let code = self.line_of(message).map(|it| format!("{:10}{}", "", quote(it)));
            [message.to_string()].into_iter().chain(code)
        };
        trace.all(&violation.messages).flat_map(lines).collect()
    }

    /// Shows the code that the leads of a violation point to.
    pub(super) fn explain(&self, trace: &Trace, violation: &Violation) -> Vec<String> {
        let mut leads = match violation.leads.is_empty() {
            true => self.usual_leads(trace, violation),
            false => violation.leads.clone(),
        };
        // Inputs of one type have the same handler.
        let mut kinds = BTreeSet::new();
        leads.retain(|it| !matches!(*it, Lead::Handled(id) if !kinds.insert(trace[id].kind())));
        let mut places: Vec<_> = leads.iter().map(|&it| self.place(trace, it)).collect();
        let has_first = places.first().is_some_and(Option::is_some);
        // The code around the last work of a timer should have led to the next round.
        if let Some(&Lead::Timer(node, since)) = leads.first()
            && let Some(listing) = self.listing(node)
            && has_stopped(listing.seen, since)
        {
            places.insert(1, timed_span(listing.seen, since).and_then(|it| listing.came_from(it)));
        }
        let mut lines = describe(places.into_iter().flatten());
        for lead in leads {
            if let Lead::Threads(node) = lead
                && let Some(listing) = self.listing(node)
            {
                // The threads explain why the expected code hasn't run.
                let place = if has_first && !listing.has_stuck_thread() { lines.len() } else { 0 };
                lines.splice(place..place, listing.threads());
            }
        }
        lines
    }

    /// Says how to start a timer, if a node certainly has none.
    pub(super) fn timer_advice(&self, node: Node) -> Option<String> {
        let seen = self.nodes.get(&node).filter(|it| it.lacks_timer())?;
        let start = match seen.threads.iter().any(|it| it.kind == ThreadKind::Task) {
            true => "asyncio.create_task(timer())",
            false => "threading.Thread(target=timer, daemon=True).start()",
        };
        Some(format!(
            "In this run, {node} starts no timer. The course's samples need none, but the task does. \
             For a function timer() that sleeps and sends in a loop, the start at `init` is {start}."
        ))
    }

    /// Unless the rule says otherwise, the last message of a node is the wrong one. If the excerpt has an
    /// earlier input of that node, the message is wrong in the light of that input.
    fn usual_leads(&self, trace: &Trace, violation: &Violation) -> Vec<Lead> {
        let mut shown = trace.all(&violation.messages).rev();
        let Some(wrong) = shown.find(|it| !it.is_injected) else { return Vec::new() };
        let span = self.origins.get(&wrong.id).map(|it| it.span);
        let input = shown.find(|it| it.to == wrong.from && it.delivered.is_some());
        let earlier = input.filter(|it| self.handling(it) != span).map(|it| Lead::Handled(it.id));
        [Lead::Sent(wrong.id)].into_iter().chain(earlier).collect()
    }

    fn handling(&self, message: &Message) -> Option<SpanId> {
        self.nodes.get(&message.to.node()?)?.handling(*self.inputs.get(&message.id)?)
    }

    fn listing(&self, node: Node) -> Option<Listing<'_>> {
        Some(Listing { node: Some(node.to_string()), seen: self.nodes.get(&node)? })
    }

    fn place(&self, trace: &Trace, lead: Lead) -> Option<Place> {
        let listing = self.listing(match lead {
            Lead::Sent(id) | Lead::TimerBefore(id) => trace[id].from.node()?,
            Lead::Handled(id) => trace[id].to.node()?,
            Lead::Setup(node)
            | Lead::Started(node)
            | Lead::LastInput(node)
            | Lead::LastOutput(node)
            | Lead::Timer(node, _)
            | Lead::Threads(node) => node,
        })?;
        let seen = listing.seen;
        let is_setup = |it: &&Span| matches!(it.kind.as_deref(), Some("init" | "topology"));
        match lead {
            Lead::Sent(id) => listing.sent(self.origins.get(&id)?, Some(trace[id].kind())),
            Lead::Handled(id) => listing.ran(seen.span(self.handling(&trace[id])?)?),
            Lead::Setup(_) => listing.ran(seen.spans().rfind(is_setup)?),
            Lead::Started(_) => seen.spans().rev().find_map(|it| listing.started(it)),
            Lead::LastInput(_) => listing.ran(seen.spans().rfind(|it| it.kind.is_some())?),
            Lead::LastOutput(_) => listing.sent(self.last_origin.as_ref()?, None),
            Lead::Timer(_, since) => listing.ran(timed_span(seen, since)?),
            Lead::TimerBefore(id) => {
                let earlier =
                    timed_spans(seen).filter(|it| Duration::from_nanos(it.at) <= trace[id].sent.at);
                listing.ran(earlier.max_by_key(|it| seen.own_lines(it).len())?)
            }
            Lead::Threads(_) => None,
        }
    }
}

fn timed_spans(seen: &Observations) -> impl DoubleEndedIterator<Item = &Span> {
    seen.spans().filter(|it| it.is_timed || it.kind.as_deref() == Some("check_acks"))
}

/// The span in which a timer has got furthest since a time, or else its last span before that time.
fn timed_span(seen: &Observations, since: Duration) -> Option<&Span> {
    let timed = || timed_spans(seen);
    let later = timed().filter(|it| Duration::from_nanos(it.at) > since);
    later.rev().max_by_key(|it| seen.own_lines(it).len()).or_else(|| timed().next_back())
}

/// Whether a node's timer hasn't run since a time, or its thread has returned.
fn has_stopped(seen: &Observations, since: Duration) -> bool {
    timed_span(seen, since).is_none_or(|it| Duration::from_nanos(it.at) <= since)
        || seen
            .threads
            .iter()
            .any(|it| matches!(it.state, State::Returned) && !seen.serves_inputs(it))
}
