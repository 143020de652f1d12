//! Leads from a violation to the lines of the program, with the observations of its replay.

use std::collections::BTreeMap;
use std::time::Duration;

use super::message::{Id, Message, Node};
use super::rules::Violation;
use super::trace::Trace;
use crate::check::listing::{Listing, quote};
use crate::testbed::SourceLine;
use crate::testbed::observations::{Digest, Observations, Origin, Span, SpanId, ThreadKind};
use crate::text::cut;

/// A part of a node's work that explains a violation. The rule that finds the violation names it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Lead {
    /// The line that has sent this message. If it is the only lead, the lines before it are shown too.
    Sent(Id),
    /// The lines with which the receiver has handled this message.
    Handled(Id),
    /// The lines for a node's last input.
    LastInput(Node),
    /// The line that has printed a node's last output.
    LastOutput(Node),
    /// The lines that a node's timer, or a `check_acks` in its place, has run since this time.
    Timer(Node, Duration),
    /// Where each thread of a node waits, or has ended.
    Threads(Node),
}

/// The link between the messages of a trace and the code of its nodes. It is empty unless the run was observed.
#[derive(Default)]
pub(super) struct Code {
    pub(super) nodes: BTreeMap<Node, Observations>,
    /// The messages that the nodes have sent, and those that they have received.
    pub(super) origins: BTreeMap<Id, Origin>,
    pub(super) inputs: BTreeMap<Id, Digest>,
    /// The origin of the last line that any node has printed.
    pub(super) last_origin: Option<Origin>,
}

impl Code {
    /// The line that has caused a message.
    pub(super) fn line_of(&self, message: &Message) -> Option<&SourceLine> {
        let seen = self.nodes.get(&message.from.node()?)?;
        seen.line(seen.cause(self.origins.get(&message.id)?)?)
    }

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
        let leads = match violation.leads.is_empty() {
            true => self.usual_leads(trace, violation),
            false => violation.leads.clone(),
        };
        leads.iter().filter_map(|&it| self.show(trace, it, leads.len() == 1)).flatten().collect()
    }

    /// Whether a node certainly has no timer: it has never slept, and has started no thread or task for one.
    pub(super) fn lacks_timer(&self, node: Node) -> bool {
        self.nodes.get(&node).is_some_and(|seen| {
            let count = |kind| seen.threads.iter().filter(|it| it.kind == kind).count();
            // The main function of an asyncio program is a task.
            !seen.has_timer && count(ThreadKind::Thread) == 0 && count(ThreadKind::Task) <= 1
        })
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

    fn show(&self, trace: &Trace, lead: Lead, is_alone: bool) -> Option<Vec<String>> {
        let node = match lead {
            Lead::Sent(id) => trace[id].from.node()?,
            Lead::Handled(id) => trace[id].to.node()?,
            Lead::LastInput(node)
            | Lead::LastOutput(node)
            | Lead::Timer(node, _)
            | Lead::Threads(node) => node,
        };
        let seen = self.nodes.get(&node)?;
        let listing = Listing { node: node.to_string(), seen };
        let up_to =
            |origin: &Origin| Some(listing.span(seen.span(origin.span)?, seen.cause(origin)));
        let span = match lead {
            Lead::Sent(id) if is_alone => return up_to(self.origins.get(&id)?),
            Lead::Sent(id) => {
                let (at, kind) = (trace[id].sent.at.as_millis(), cut(trace[id].kind(), 40));
                let title = format!("At {at} ms, {node} sent the `{kind}` here:");
                return Some(vec![title, format!("> {}", quote(self.line_of(&trace[id])?))]);
            }
            Lead::LastOutput(_) => return up_to(self.last_origin.as_ref()?),
            Lead::Threads(_) => return Some(listing.threads()),
            Lead::Handled(id) => seen.span(self.handling(&trace[id])?),
            Lead::LastInput(_) => seen.spans().rfind(|it| it.kind.is_some()),
            Lead::Timer(_, since) => timed_span(seen, since),
        };
        Some(listing.span(span?, None))
    }
}

/// The span in which a timer has got furthest since a time, or else its last span before that time.
fn timed_span(seen: &Observations, since: Duration) -> Option<&Span> {
    let timed =
        || seen.spans().filter(|it| it.is_timed || it.kind.as_deref() == Some("check_acks"));
    let later = timed().filter(|it| Duration::from_nanos(it.at) > since);
    later.rev().max_by_key(|it| seen.own_lines(it).len()).or_else(|| timed().next_back())
}
