//! Timers: they keep running, with and without traffic.

use std::collections::BTreeSet;

use super::rule::{Findings, Judged, Rule, Strikes};
use super::{rounds, tree};
use crate::check::tasks::message::{Message, Moment, Node, Role};
use crate::check::tasks::trace::Trace;
use crate::check::tasks::violation::{Lead, Violation};
use crate::text::counted;

const LIMIT: &str = "the interval must be shorter than the time limit";

pub(super) const ROUNDS: Rule =
    Rule::new("timer", "A timer makes a round in every interval", timed_rounds)
        .ours(LIMIT)
        .repeated()
        .given(&["all-values", "steady"]);
pub(super) const GOSSIP: Rule =
    Rule::new("timer", "Gossip runs on a timer while a node lacks a value", timed_gossip)
        .ours(LIMIT);

/// Rounds of a wrong size must show this many times.
const WRONG_ROUNDS: usize = 6;

/// Says what a node has got during a pause of its timer. A timer may need input, or may be put off by input.
fn inputs(trace: &Trace, node: Node, since: Moment) -> Option<String> {
    let mut later = trace.messages.iter().rev().take_while(|it| it.sent > since);
    // A node that sends something else on its own has a timer that fires.
    if later.any(|it| it.from == node && !matches!(it.role, Role::Client | Role::Reply)) {
        return None;
    }
    let (beats, from) = (trace.now.beat - since.beat, since.at.as_millis());
    if trace.now.tick - since.tick < beats / 2 {
        return Some(format!(
            "For most of the time after {from} ms, {node} got no input, not even a `read`."
        ));
    }
    let inputs = trace.inputs(node, since..trace.now).filter(|it| it.role != Role::Reply);
    let inputs: Vec<&Message> = inputs.filter(|it| it.is_injected).collect();
    let kind = inputs.last()?.kind();
    let count = inputs.iter().filter(|it| it.kind() == kind).count();
    (count > beats as usize / 4).then(|| format!("After {from} ms, {node} got {count} `{kind}`."))
}

fn timed_rounds(trace: &Trace, findings: &mut Findings) -> Judged {
    for (&node, log) in trace.logs.iter().filter(|_| trace.cluster.size > 1) {
        let Some(&(first, value)) = log.listed.first() else { continue };
        let full = || {
            trace
                .all(&log.gossip)
                .filter(|it| !it.values.is_empty() && rounds::is_full(trace, node, it))
        };
        findings.cases += full().filter(|it| it.is_timed).count();
        let since = full().next_back().map_or(first, |it| it.sent);
        if trace.has_timer_fired(since) {
            let text = format!(
                "{node} has values, but after {} ms, its timer sends no `gossip_sync` with them for more than {:?}",
                since.at.as_millis(),
                trace.time_limit
            );
            let notes = Vec::from_iter(inputs(trace, node, since));
            let violation = Violation { notes, ..Violation::new(text, []) };
            return Err(violation.overdue(node, value, since).see([Lead::Started(node)]));
        }
    }
    round_sizes(trace)
}

/// The timed rounds of a node that stand apart: no other sync is within two beats of theirs.
fn lone_rounds(trace: &Trace, node: Node) -> Vec<Vec<&Message>> {
    let syncs: Vec<&Message> = trace.all(&trace.logs[&node].gossip).collect();
    let is_lone = |round: &&[&Message]| {
        let (first, last) = (round[0].sent.beat, round[round.len() - 1].sent.beat);
        let is_timed = round.iter().all(|it| it.is_timed && !it.values.is_empty());
        is_timed && last <= first + 1 && last + 2 <= trace.now.beat
    };
    let rounds = syncs.chunk_by(|one, next| next.sent.beat < one.sent.beat + 2);
    rounds.filter(is_lone).map(<[_]>::to_vec).collect()
}

/// A timed round goes to K different peers too. Load can split or merge a few rounds, but not all.
fn round_sizes(trace: &Trace) -> Judged {
    let Some(fanout) = trace.logs.keys().find_map(|&node| rounds::fanout(trace, node)) else {
        return Ok(());
    };
    let rounds: Vec<_> = trace.logs.keys().flat_map(|&node| lone_rounds(trace, node)).collect();
    if rounds.len() >= WRONG_ROUNDS
        && rounds.iter().all(|it| it.len() != fanout && it.len() == rounds[0].len())
    {
        let (node, peers) = (rounds[0][0].from, counted(rounds[0].len(), "peer"));
        let text =
            format!("the timer of {node} sends to {peers}, but `gossip_round` reports {fanout}");
        // Several timers that fire together look like one large round.
        let started = node.node().filter(|_| rounds[0].len() > fanout).map(Lead::Started);
        let answers = trace.logs.keys().flat_map(|&it| trace.answered(it, "gossip_round"));
        let reports = answers.map(|it| it.1).filter(|it| it.fields["peers_contacted"] == fanout);
        let report = reports.min_by_key(|it| it.from != node);
        return Err(Violation::new(text, report.into_iter().chain(rounds[0].iter().copied()))
            .see([Lead::sent(rounds[0][0])])
            .see(started));
    }
    let mut strikes = Strikes::out_at(WRONG_ROUNDS / 2);
    for round in rounds.iter().filter(|it| it.len() == fanout) {
        if round.iter().map(|it| it.to).collect::<BTreeSet<_>>().len() < fanout {
            let text = format!(
                "the timer of {} sends to a peer more than once in one round",
                round[0].from
            );
            strikes.add(|| Violation::new(text, round.iter().copied()))?;
        }
    }
    Ok(())
}

/// Nodes that know that their peers have everything may fall silent, and gossip may pull as well as push.
/// So this rule asks only that some node gossips while some node lacks a value.
fn timed_gossip(trace: &Trace, findings: &mut Findings) -> Judged {
    let gossip = trace.logs.values().filter_map(|log| trace.all(&log.gossip).next_back());
    let last = gossip.max_by_key(|it| it.sent);
    findings.cases += usize::from(last.is_some());
    // Without a `read`, the checker doesn't know whether the last gossip has brought the value.
    if last
        .is_some_and(|it| it.delivered.is_some() && trace.barrier_after(it.arrived(), 1).is_none())
    {
        return Ok(());
    }
    for (&holder, log) in &trace.logs {
        let lacking = |&(since, value)| {
            let node = trace.logs.iter().find(|(_, log)| !log.values.contains_key(&value))?.0;
            Some((since, value, node))
        };
        let Some((since, value, node)) = log.listed.iter().find_map(lacking) else { continue };
        let since = last.map_or(since, |it| since.max(it.sent));
        if trace.has_timer_fired(since) {
            let limit = trace.time_limit;
            let text = format!("{node} lacks {value}, and no node gossips for more than {limit:?}");
            let (known, notes) =
                (&log.values[&value], Vec::from_iter(inputs(trace, holder, since)));
            let violation = Violation { notes, ..Violation::new(text, last) }
                .overdue(holder, value, since)
                .see([Lead::Started(holder)]);
            let has_late_push =
                trace.all(&known.pushes).any(|it| it.sent.at > since.at + tree::PROMPT);
            return Err(if has_late_push { violation.note(tree::GOSSIP_MARK) } else { violation });
        }
    }
    Ok(())
}
