//! Follows the leads of a violation to the work of the nodes, with the observations of its replay.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::check::code::focus::{Focus, Viewer};
use crate::check::code::threads::Owed;
use crate::check::code::{excerpts, relevance};
use crate::check::tasks::message::{Id, Message, Node};
use crate::check::tasks::trace::Trace;
use crate::check::tasks::violation::{Lead, Violation};
use crate::testbed::observations::{Span, State, ThreadKind};
use crate::traceback::Traceback;

/// A timer that runs this long after its work was due has certainly seen that it is due.
const MARGIN: Duration = Duration::from_millis(60);

/// The work that explains a violation.
#[derive(Default)]
pub(super) struct Leads<'a> {
    pub(super) foci: Vec<Focus<'a>>,
    /// For each focus, the message that it has sent, or else the one that it has handled.
    pub(super) messages: Vec<Id>,
    /// A sentence for each thread that keeps a node from its work.
    pub(super) threads: Vec<String>,
}

impl<'a> Leads<'a> {
    /// A traceback is the better explanation than any lead.
    pub(super) fn follow(
        trace: &'a Trace,
        violation: &Violation,
        crash: Option<(Node, &Traceback)>,
    ) -> Self {
        let (foci, threads) = match crash {
            Some((node, it)) => {
                (Vec::from_iter(viewer(trace, node).and_then(|seen| seen.crashed(it))), Vec::new())
            }
            None => candidates(trace, violation),
        };
        let (mut foci, mut messages) = (excerpts::choose(foci), Vec::new());
        for focus in &mut foci {
            let is_its = |span: Option<&Span>| span.is_some_and(|it| std::ptr::eq(it, focus.span));
            let sent = violation.leads.iter().find_map(|lead| match *lead {
                Lead::Sent(id) => is_its(sending(trace, &trace[id])).then_some(id),
                _ => None,
            });
            let input = trace.messages.iter().find(|it| is_its(handling(trace, it)));
            messages.extend(sent.or(input.map(|it| it.id)));
            focus.at = input.map_or(focus.at, |it| it.arrived().at.as_millis() as u64);
        }
        Self { foci, messages, threads }
    }
}

fn candidates<'a>(trace: &'a Trace, violation: &Violation) -> (Vec<Focus<'a>>, Vec<String>) {
    let mut leads = violation.leads(trace);
    // Inputs of one type have the same handler.
    let mut kinds = BTreeSet::new();
    leads.retain(|it| !matches!(*it, Lead::Handled(id) if !kinds.insert(trace[id].kind())));
    let mut foci: Vec<_> = leads.iter().flat_map(|&it| foci(trace, it, violation.field)).collect();
    let mut sentences = Vec::new();
    for &lead in &leads {
        let Lead::Threads(node) = lead else { continue };
        let Some(viewer) = viewer(trace, node) else { continue };
        let owed = match leads[0] {
            Lead::Timer(_, since) => Owed::Timer { has_stopped: has_stopped(&viewer, since) },
            Lead::Handled(id) => Owed::Reaction(handling(trace, &trace[id])),
            _ => Owed::Reaction(None),
        };
        // The threads explain why the expected code hasn't run.
        for culprit in viewer.culprits(owed).into_iter().rev() {
            sentences.insert(0, culprit.sentence);
            let place = usize::from(!culprit.is_stuck).min(foci.len());
            foci.splice(place..place, culprit.foci);
        }
    }
    (foci, sentences)
}

fn viewer(trace: &Trace, node: Node) -> Option<Viewer<'_>> {
    Some(Viewer { node: Some(node.to_string()), seen: trace.code.nodes.get(&node)? })
}

fn handling<'a>(trace: &'a Trace, message: &Message) -> Option<&'a Span> {
    let seen = trace.code.nodes.get(&message.to.node()?)?;
    seen.span(seen.handling(*trace.code.inputs.get(&message.id)?)?)
}

fn sending<'a>(trace: &'a Trace, message: &Message) -> Option<&'a Span> {
    trace.code.nodes.get(&message.from.node()?)?.span(trace.code.origins.get(&message.id)?.span)
}

fn foci<'a>(trace: &'a Trace, lead: Lead, field: Option<&str>) -> Vec<Focus<'a>> {
    let Some(viewer) = lead.node(trace).and_then(|it| viewer(trace, it)) else { return Vec::new() };
    let (seen, code) = (viewer.seen, &trace.code);
    let ran = |span| viewer.ran(span);
    let input = |kind| seen.spans().rfind(|it| it.kind.as_deref() == Some(kind));
    let focus = match lead {
        Lead::Sent(id) | Lead::Wrong(id) => {
            let mut focus =
                code.origins.get(&id).and_then(|it| viewer.sent(it, lead == Lead::Wrong(id)));
            let field = field.filter(|it| trace[id].fields.get(it).is_some());
            focus.iter_mut().for_each(|it| it.field = field.map(str::to_owned));
            focus
        }
        Lead::Handled(id) => handling(trace, &trace[id]).map(ran),
        Lead::Setup(_) => {
            return ["topology", "init"]
                .into_iter()
                .filter_map(input)
                .map(|it| ran(it).optional())
                .collect();
        }
        Lead::Started(_) if seen.lacks_timer() => input("init").map(ran),
        Lead::Started(_) => seen.spans().rev().find_map(|it| viewer.started(it)),
        Lead::LastInput(_) => seen.spans().rfind(|it| it.kind.is_some()).map(ran),
        Lead::LastOutput(_) => code.last_origin.as_ref().and_then(|it| viewer.printed(it)),
        Lead::Timer(_, since) => timed(&viewer, since),
        Lead::TimerBefore(id) => {
            let earlier = timers(&viewer).filter(|it| at(it) <= trace[id].sent.at);
            earlier.max_by_key(relevance::size)
        }
        Lead::Threads(_) => None,
    };
    focus.into_iter().collect()
}

fn at(focus: &Focus<'_>) -> Duration {
    Duration::from_nanos(focus.span.at)
}

/// The turns of a node's timers, and the requests that stand in for them.
fn timers<'a>(viewer: &Viewer<'a>) -> impl DoubleEndedIterator<Item = Focus<'a>> {
    let spans =
        viewer.seen.spans().filter(|it| it.is_timed || it.kind.as_deref() == Some("check_acks"));
    spans.map(|it| viewer.ran(it))
}

/// The turn in which a timer has got furthest since a time, or else its last turn before that time.
fn timed<'a>(viewer: &Viewer<'a>, since: Duration) -> Option<Focus<'a>> {
    let later = timers(viewer).filter(|it| at(it) > since).rev();
    let furthest = later.max_by_key(|it| (relevance::size(it), at(it) >= since + MARGIN));
    furthest.or_else(|| timers(viewer).next_back())
}

/// Whether a node's timer hasn't run since a time, or its thread has returned.
fn has_stopped(viewer: &Viewer<'_>, since: Duration) -> bool {
    let seen = viewer.seen;
    timers(viewer).next_back().is_none_or(|it| at(&it) <= since + MARGIN)
        || seen
            .threads
            .iter()
            .any(|it| matches!(it.state, State::Returned) && !seen.serves_inputs(it))
}

/// Says how to start a timer, if a node certainly has none.
pub(super) fn timer_advice(trace: &Trace, node: Node) -> Vec<String> {
    let Some(seen) = trace.code.nodes.get(&node).filter(|it| it.lacks_timer()) else {
        return Vec::new();
    };
    let start = match seen.threads.iter().any(|it| it.kind == ThreadKind::Task) {
        true => "asyncio.create_task(timer())",
        false => "threading.Thread(target=timer, daemon=True).start()",
    };
    vec![
        format!(
            "In this run, {node} starts no timer. The course's samples need none, but the task does."
        ),
        format!("Start a loop that sleeps and sends: {start}"),
    ]
}
