//! Gossip brings every value to every node that it can reach.
//!
//! No deadline fits all timers and all luck, so the rule counts chances. For a value, the nodes form
//! two sides: those that have it, and those that lack it. Gossip may push or pull, so the rule is broken
//! only when both sides have had their chances.

use std::collections::{BTreeMap, BTreeSet};

use super::rule::{Findings, Judged, Need, Rule};
use crate::check::tasks::message::{Message, Moment, Node, Role, Value, names};
use crate::check::tasks::trace::Trace;
use crate::check::tasks::violation::{Lead, Violation};
use crate::recording::Cause;

pub(super) const CONVERGES: Rule =
    Rule::new("converges", "All nodes converge although messages are lost", |trace, findings| {
        spreads(trace, findings, Need::Rounds)
    })
    .given(&["stores", "random"]);
pub(super) const REPAIRS: Rule = Rule::new(
    "repairs",
    "Gossip brings a value to every live node that the tree has missed",
    |trace, findings| spreads(trace, findings, Need::Time),
)
.ours("gossip must also cross a dead node, so it can't keep to the tree")
.given(&["whole-lists", "timer"]);

/// Chance spares the other side with a probability below e⁻²¹ < 10⁻⁹.
const SURPRISE: f64 = 21.0;
/// The messages that one exchange may take, as in digest, request, values.
const EXCHANGE: usize = 3;

fn spreads(trace: &Trace, findings: &mut Findings, need: Need) -> Judged {
    // The chances below hold only if gossip can pass between any two connected nodes.
    let (_, faults) = trace.network();
    if faults.loses_gossip || !faults.cuts.is_empty() {
        return Ok(());
    }
    let nodes = trace.connected();
    let mut splits: BTreeMap<Vec<Node>, Value> = BTreeMap::new();
    for node in &nodes {
        for &(_, value) in &trace.logs[node].listed {
            let lacking: Vec<Node> =
                nodes.iter().copied().filter(|it| !trace.logs[it].lists(value)).collect();
            let arrivals = &trace.logs[node].values[&value].arrivals;
            findings.cases += usize::from(
                trace.all(arrivals).all(|it| !matches!(it.role, Role::Client | Role::Push)),
            );
            if !lacking.is_empty() {
                splits.entry(lacking).or_insert(value);
            }
        }
    }
    for (lacking, value) in splits {
        findings.need = Some(need);
        let having: Vec<Node> = nodes.iter().copied().filter(|it| !lacking.contains(it)).collect();
        // Whenever a node learns something, the gossip may have a new job to do first.
        let learned = nodes.iter().filter_map(|it| trace.logs[it].listed.last()).map(|it| it.0);
        let since = learned.chain([trace.network().0]).max().unwrap_or_default();
        if !trace.has_timer_fired(since) {
            continue;
        }
        let (Some(why), Some(_)) =
            (spent(trace, since, &having, &lacking), spent(trace, since, &lacking, &having))
        else {
            continue;
        };
        let text = format!("{value} never reaches {}", names(lacking.iter().copied()));
        let is_across = |it: &&Message| {
            it.link().is_some_and(|(from, to)| having.contains(&from) && lacking.contains(&to))
        };
        let recent = || trace.messages.iter().rev().take_while(|it| it.sent > since);
        let offer = recent().filter(is_across).find(|it| it.delivered.is_some() && it.has(value));
        let origin = trace.messages.iter().find(|it| it.is_injected && it.has(value));
        if let Some(offer) = offer {
            let read = offer.to.node().and_then(|to| trace.all(&trace.logs[&to].reads).next_back());
            let text = format!("{text}, although a `{}` brings it there", offer.kind());
            return Err(Violation::new(text, origin.into_iter().chain([offer]).chain(read))
                .see([Lead::handled(offer), Lead::sent(offer)]));
        }
        let lost = trace.messages.iter().filter(is_across).find(|it| it.has(value));
        let gossip = recent().filter(|it| {
            !matches!(it.role, Role::Client | Role::Reply)
                && having.iter().any(|&node| it.from == node)
        });
        let violation = Violation::new(
            format!("{text}: {why}"),
            origin.into_iter().chain(lost).chain(gossip.take(3)),
        );
        // Gossip that gets across has the wrong content. Otherwise, it has the wrong receivers.
        let leads = match recent().filter(is_across).find(|it| it.role != Role::Reply) {
            Some(across) => {
                let arrival =
                    across.from.node().and_then(|it| trace.copies(it, value, trace.now).next());
                [Lead::sent(across)].into_iter().chain(arrival.map(Lead::handled)).collect()
            }
            None => vec![Lead::Timer(having[0], since.at), Lead::Setup(having[0])],
        };
        return Err(violation.see(leads).overdue(trace, having[0], since).waited(trace.time_limit));
    }
    Ok(())
}

/// Why one side can no longer be expected to reach the other, if that is so.
fn spent(trace: &Trace, since: Moment, side: &[Node], other: &[Node]) -> Option<&'static str> {
    let sent = side.iter().flat_map(|node| trace.all(&trace.logs[node].gossip));
    let mut sent: Vec<&Message> = sent.filter(|it| it.sent > since).collect();
    sent.sort_by_key(|it| it.id);
    if sent.last().is_none_or(|last| trace.has_timer_fired(last.sent)) {
        return Some("the nodes that have it don't gossip");
    }
    // A node may send a peer each value in a message of its own, so a tick has one draw for each link.
    let draws: BTreeSet<_> = sent.iter().map(|it| (it.sent.tick, it.from, it.to)).collect();
    let is_across =
        |it: &&&Message| it.delivered.is_some() && other.iter().any(|&node| it.to == node);
    let contacts: Vec<&Message> = sent.iter().filter(is_across).copied().collect();
    let arrives = 1.0 - trace.network().1.loss;
    let crosses =
        |it: &&&Message| it.lost != Some(Cause::Loss) && other.iter().any(|&node| it.to == node);
    let last_contact = sent.iter().rev().find(crosses).map_or(since, |it| it.sent);
    let misses = draws.iter().filter(|draw| draw.0 > last_contact.tick).count();
    let chance = (arrives * other.len() as f64 / (trace.cluster.size - 1) as f64).min(0.5);
    // Within the side, only one message of an exchange is a draw.
    let inner = draws
        .iter()
        .filter(|draw| draw.0 > last_contact.tick && side.iter().any(|&it| draw.2 == it));
    let misses = misses - inner.count() * (EXCHANGE - 1) / EXCHANGE;
    if misses as f64 * -(1.0 - chance).ln() > SURPRISE {
        return Some("the nodes that have it never gossip with those that lack it");
    }
    // Gossip may carry a sample of the values. It is stuck once it has repeated each of them often.
    let (mut seen, mut repeats, mut ticks) = (BTreeSet::new(), 0, BTreeSet::new());
    let mut previous: &[Value] = &[];
    for contact in contacts {
        let before = seen.len();
        if previous != &*contact.values {
            seen.extend(contact.values.iter().copied());
        }
        previous = &contact.values;
        if seen.len() > before {
            (repeats, ticks) = (0, BTreeSet::new());
        }
        repeats += if contact.values.is_empty() { seen.len() } else { contact.values.len() };
        ticks.insert(contact.sent.tick);
    }
    let needed = SURPRISE / arrives.powi(EXCHANGE as i32 - 1);
    let is_stuck = ticks.len() as f64 > needed && repeats as f64 >= needed * seen.len() as f64;
    is_stuck.then_some("the gossip leaves it out")
}
