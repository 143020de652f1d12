//! The fanout task: a node pushes each new value to K random peers, once.
//!
//! The task leaves K open, and it may depend on the size of the cluster. So K is the largest number
//! of peers that a value has gone to in this run.

use std::collections::{BTreeMap, BTreeSet};

use super::chance::{self, Choice, Series};
use super::rule::{Findings, Judged, Rule};
use crate::check::tasks::message::{End, Message, Node, Value};
use crate::check::tasks::trace::{Known, Trace};
use crate::check::tasks::violation::{Lead, Violation};
use crate::text::counted;

pub(super) const NOT_BACK: Rule =
    Rule::new("not-back", "A value never goes back to its source", not_back);
pub(super) const ONCE: Rule =
    Rule::new("once", "A known value is never sent again, and no peer gets a value twice", once);
pub(super) const TO_K_PEERS: Rule = Rule::new(
    "k-peers",
    "A new value goes to K different peers, or to all if there are fewer",
    to_k_peers,
);
pub(super) const RANDOM: Rule =
    Rule::new("random", "The peers are chosen at random for each value", random)
        .ours("K is at most 14, and every peer has the same chance")
        .given(&["once", "k-peers"]);

fn not_back(trace: &Trace, findings: &mut Findings) -> Judged {
    for (node, value, known) in trace.knowledge().filter(|(_, _, it)| !it.pushes.is_empty()) {
        let Some(End::Node(source)) = trace.source(known) else { continue };
        findings.cases += 1;
        if let Some(back) = trace.all(&known.pushes).find(|it| it.to == source) {
            // After a second arrival, the mistake is that the node sends the value at all.
            if trace.all(&known.repeats).all(|it| it.arrived() > back.sent) {
                let text = format!("{node} sends {value} back to {source}, where it came from");
                return Err(Violation::new(text, [&trace[known.arrivals[0]], back]));
            }
        }
    }
    Ok(())
}

/// Whether a node got the value a second time before its last push, which may then be a reaction.
fn is_repeated(trace: &Trace, known: &Known) -> bool {
    let repeat = trace.all(&known.repeats).next().map(Message::arrived);
    known.arrivals.len() > 1
        || repeat.zip(known.pushes.last()).is_some_and(|(at, &it)| at < trace[it].sent)
}

fn fanout(trace: &Trace) -> usize {
    let clear = trace.knowledge().filter(|(_, _, known)| !is_repeated(trace, known));
    clear.map(|(_, _, known)| known.pushes.len()).max().unwrap_or(0).max(1)
}

fn once(trace: &Trace, findings: &mut Findings) -> Judged {
    let fanout = fanout(trace);
    // K is known once some value that came only once has had all the peers to choose from.
    let is_sample =
        |it: &Known| !is_repeated(trace, it) && matches!(trace.source(it), Some(End::Client(_)));
    let has_sample = trace.knowledge().any(|(_, _, known)| is_sample(known));
    for (node, value, known) in trace.knowledge() {
        findings.cases += known.repeats.len().min(known.pushes.len());
        let pushes = || trace.all(&known.pushes);
        let earlier = |push: &Message| pushes().find(|it| it.to == push.to && it.id < push.id);
        let twice = pushes().find_map(|push| Some([earlier(push)?, push]));
        // Either the handler of the last copy doesn't ask whether the value is new, or that of the first didn't note it.
        let leads = |push: &Message| {
            let copies = trace.copies(node, value, push.sent).rev();
            copies.map(Lead::handled).chain([Lead::wrong(push)]).collect::<Vec<_>>()
        };
        let again = || {
            // If every node has got the value twice, K is unknown, and only the last push is certainly spare.
            let last = &trace[known.pushes[known.pushes.len() - 1]];
            let cause = trace.all(&known.arrivals).chain(trace.all(&known.repeats));
            let cause = cause.rev().find(|it| it.arrived() < last.sent);
            let shown =
                [&trace[known.arrivals[0]], &trace[known.pushes[0]], last].into_iter().chain(cause);
            Violation::new(format!("{node} knew {value}, and sends it again"), shown)
                .see(leads(last))
        };
        match twice {
            _ if known.arrivals.is_empty() => {}
            // Among the first K pushes, a peer may as well have been drawn twice.
            Some(_) if is_repeated(trace, known) && known.pushes.len() > fanout => {
                return Err(again());
            }
            Some(twice) => {
                let text = format!("{node} sends {value} to {} more than once", twice[0].to);
                let is_reaction = trace.copies(node, value, twice[1].sent).count() > 1;
                return Err(Violation::new(text, twice)
                    .see([Lead::wrong(twice[1])])
                    .see(leads(twice[1]).into_iter().filter(|_| is_reaction)));
            }
            None if known.pushes.len() > fanout && has_sample => {
                // Other values may still be on their way to K peers.
                findings.owes(trace, trace[known.pushes[fanout]].sent, again)?;
            }
            None => {}
        }
    }
    Ok(())
}

/// How many peers a value may have passed on its way to a node. The node may leave out each of them,
/// because "the value's source" may be its sender or its origin.
fn sources(trace: &Trace, node: Node, value: Value) -> usize {
    let (mut passed, mut open) = (BTreeSet::from([node]), vec![node]);
    while let Some(next) = open.pop() {
        let known = trace.logs.get(&next).and_then(|log| log.values.get(&value));
        let senders = known
            .into_iter()
            .flat_map(|it| trace.all(&it.arrivals))
            .filter_map(|it| it.from.node());
        open.extend(senders.filter(|&it| passed.insert(it)));
    }
    passed.len() - 1
}

fn to_k_peers(trace: &Trace, findings: &mut Findings) -> Judged {
    let (fanout, peers) = (fanout(trace), trace.cluster.size - 1);
    for (node, value, known) in trace.knowledge() {
        let Some(first) = trace.all(&known.arrivals).next() else { continue };
        let is_relay = trace.all(&known.arrivals).any(|it| it.link().is_some());
        findings.cases += 1;
        if known.pushes.len() >= fanout || known.pushes.len() + sources(trace, node, value) >= peers
        {
            continue;
        }
        findings.owes(trace, first.arrived(), || {
            let second = match trace.all(&known.pushes).next() {
                Some(push) => Lead::sent(push),
                None if is_relay => Lead::sent(first),
                None => Lead::Setup(node),
            };
            let broken =
                |text| Violation::new(text, [first]).unhandled(first, Some(value)).see([second]);
            match known.pushes.len() {
                0 if is_relay => {
                    broken(format!("{node} doesn't send on {value}, which a peer sent it"))
                }
                0 => broken(format!("{node} sends the new value {value} to no peer")),
                sent => broken(format!(
                    "{node} sends {value} to {}, but another value went to {fanout}",
                    counted(sent, "peer")
                )),
            }
        })?;
    }
    Ok(())
}

fn random(trace: &Trace, findings: &mut Findings) -> Judged {
    let (fanout, peers) = (fanout(trace), trace.cluster.size - 1);
    if trace.cluster.size < chance::CLUSTER_MIN {
        return Ok(());
    }
    // A program may choose in one way for clients' values, and in another for those of peers.
    let [mut origins, mut relays] = [(); 2].map(|()| BTreeMap::<Node, Vec<Choice>>::new());
    for (node, value, known) in trace.knowledge().filter(|(_, _, it)| it.pushes.len() == fanout) {
        let Some(source) = trace.source(known) else { continue };
        let is_relay = source.node().is_some();
        let receivers: BTreeSet<Node> =
            trace.all(&known.pushes).filter_map(|it| it.to.node()).collect();
        let choice = Choice {
            peers: receivers,
            among: fanout.max(peers - sources(trace, node, value)),
            after: trace[known.arrivals[0]].arrived(),
            before: trace[known.pushes[0]].sent,
            messages: known.pushes.clone(),
        };
        if is_relay { &mut relays } else { &mut origins }.entry(node).or_default().push(choice);
    }
    let busiest = origins.iter().max_by_key(|(_, choices)| choices.len()).map(|(&node, _)| node);
    let [origins, relays] = [origins, relays].map(|all| {
        all.into_iter().map(|(node, choices)| Series::new(node, choices)).collect::<Vec<_>>()
    });
    chance::judge(trace, &origins, findings)?;
    chance::judge(trace, &relays, findings)?;
    // Where many nodes run, each further choice would cost a whole broadcast.
    if let Some(series) =
        origins.iter().find(|it| Some(it.node) == busiest && trace.logs.len() == 1)
    {
        series.ask_for_more(trace, findings);
    }
    Ok(())
}
