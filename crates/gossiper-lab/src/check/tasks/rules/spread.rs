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
use crate::network::DropReason;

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
.given(&["whole-lists", "timer"]);

const OFF_TREE: &str =
    "gossiper's choice: gossip must also cross a dead node, so it can't keep to the tree.";

/// Why one side can no longer be expected to reach the other.
#[derive(Clone, Copy)]
enum Spent {
    /// It has sent no gossip since this moment.
    Silent(Moment),
    /// Its gossip has gone only to other nodes since this moment.
    Apart(Moment),
    /// Its gossip gets across, but keeps repeating other values.
    Stuck,
}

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
            // The checker's own syncs show nothing about the nodes' gossip.
            let is_gossip = |it: &Message| !it.is_injected && it.role != Role::Push;
            findings.cases += usize::from(trace.all(arrivals).all(is_gossip));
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
        return Err(unreached(trace, value, since, [&having, &lacking], why));
    }
    Ok(())
}

/// Describes a value that the connected nodes that have it haven't brought to the others since a moment.
fn unreached(
    trace: &Trace,
    value: Value,
    since: Moment,
    [having, lacking]: [&[Node]; 2],
    why: Spent,
) -> Violation {
    let text = format!("{value} never reaches {}", names(lacking.iter().copied()));
    let recent = trace.messages.iter().rev().take_while(|it| it.sent > since);
    let mut across = recent.filter(|it| {
        it.link().is_some_and(|(from, to)| having.contains(&from) && lacking.contains(&to))
    });
    let sender = |message: &Message| message.from.node().unwrap_or(having[0]);
    if let Some(offer) = across.clone().find(|it| it.delivered.is_some() && it.has(value)) {
        let read = offer.to.node().and_then(|to| trace.all(&trace.logs[&to].reads).next_back());
        let text = format!("{text}, although a `{}` brings it there", offer.kind());
        return Violation::new(text, [offer].into_iter().chain(read))
            .see([Lead::handled(offer), Lead::sent(offer)])
            .accuse(sender(offer), Some(value), since);
    }
    let (holders, is_one) = (names(having.iter().copied()), having.len() == 1);
    let has_other_holder = trace
        .network()
        .1
        .isolated
        .iter()
        .any(|node| trace.logs.get(node).is_some_and(|log| log.lists(value)));
    let connected = if has_other_holder { "connected " } else { "" };
    let reason = match why {
        Spent::Silent(last) => {
            let verbs = if is_one { "has it, but sends" } else { "have it, but send" };
            format!("{holders} {verbs} no gossip after {} ms", last.at.as_millis())
        }
        Spent::Apart(last) => format!(
            "after {} ms, the {connected}nodes that have it never gossip with those that lack it",
            last.at.as_millis()
        ),
        Spent::Stuck => "the gossip leaves it out".to_owned(),
    };
    // Gossip that gets across has the wrong content. Otherwise, it has the wrong receivers.
    let across = across.find(|it| it.role != Role::Reply);
    let holder = across.map_or(having[0], sender);
    let leads = match across {
        Some(across) => {
            let arrival = trace.copies(holder, value, trace.now).next();
            [Lead::sent(across)].into_iter().chain(arrival.map(Lead::handled)).collect()
        }
        None => vec![Lead::Timer(holder, since.at), Lead::Setup(holder)],
    };
    let violation =
        Violation::new(format!("{text}: {reason}"), []).see(leads).overdue(holder, value, since);
    let mut gossip = trace.all(&trace.logs[&holder].gossip).filter_map(Message::link);
    let keeps_to_tree = gossip.all(|(from, to)| trace.cluster.is_link(from, to));
    match why {
        Spent::Apart(_) if keeps_to_tree && trace.cluster.tree.is_some() => {
            violation.note(OFF_TREE)
        }
        _ => violation,
    }
}

/// Why one side can no longer be expected to reach the other, if that is so.
fn spent(trace: &Trace, since: Moment, side: &[Node], other: &[Node]) -> Option<Spent> {
    let sent = side.iter().flat_map(|node| trace.all(&trace.logs[node].gossip));
    let mut sent: Vec<&Message> = sent.filter(|it| it.sent > since).collect();
    sent.sort_by_key(|it| it.id);
    if sent.last().is_none_or(|last| trace.has_timer_fired(last.sent)) {
        return Some(Spent::Silent(sent.last().map_or(since, |last| last.sent)));
    }
    // A node may send a peer each value in a message of its own, so a tick has one draw for each link.
    let draws: BTreeSet<_> = sent.iter().map(|it| (it.sent.tick, it.from, it.to)).collect();
    let is_across =
        |it: &&&Message| it.delivered.is_some() && other.iter().any(|&node| it.to == node);
    let contacts: Vec<&Message> = sent.iter().filter(is_across).copied().collect();
    let arrives = 1.0 - trace.network().1.loss;
    let crosses = |it: &&&Message| {
        it.lost != Some(DropReason::Loss) && other.iter().any(|&node| it.to == node)
    };
    let last_contact = sent.iter().rev().find(crosses).map_or(since, |it| it.sent);
    let misses = draws.iter().filter(|draw| draw.0 > last_contact.tick).count();
    let chance = (arrives * other.len() as f64 / (trace.cluster.size - 1) as f64).min(0.5);
    // Within the side, only one message of an exchange is a draw.
    let inner = draws
        .iter()
        .filter(|draw| draw.0 > last_contact.tick && side.iter().any(|&it| draw.2 == it));
    let misses = misses - inner.count() * (EXCHANGE - 1) / EXCHANGE;
    if misses as f64 * -(1.0 - chance).ln() > SURPRISE {
        return Some(Spent::Apart(last_contact));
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
    is_stuck.then_some(Spent::Stuck)
}
