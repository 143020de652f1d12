//! The rounds task: a node sends all its values to K random peers, on request and on a timer.
//!
//! The timer runs during the whole check, so a single `gossip_sync` never has a certain cause. To tell
//! what an input causes, the rules look at bursts of that input, and subtract what the timer may have
//! sent meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use super::chance::{self, Choice, Series};
use super::rule::{Findings, Judged, Rule, Strikes, between, count};
use crate::check::tasks::message::{Message, Moment, Node};
use crate::check::tasks::trace::{PATIENCE, TICK, Trace};
use crate::check::tasks::violation::{Lead, Violation};
use crate::text::{self, counted};

pub(super) const NEW_COUNT: Rule =
    Rule::new("new-count", "`new_count` is the number of new values in a `gossip_sync`", new_count)
        .given(&["stores"]);
pub(super) const ALL_VALUES: Rule =
    Rule::new("all-values", "A round sends all known values", all_values)
        .ours("a shorter `gossip_sync` may push new values, or answer a peer's");
pub(super) const ON_REQUEST: Rule =
    Rule::new("on-request", "`gossip_round` sends to K different peers, and reports K", on_request)
        .repeated()
        .given(&["all-values", "steady"]);
pub(super) const NOT_EMPTY: Rule =
    Rule::new("not-empty", "A `gossip_round` without values sends nothing", not_empty)
        .ours("a timed round may send an empty list, to ask for values")
        .repeated();
pub(super) const RANDOM: Rule =
    Rule::new("random", "The peers are chosen at random for each round", random)
        .ours("K is at most 14, and every peer has the same chance")
        .given(&["on-request"]);
pub(super) const NO_ECHO: Rule =
    Rule::new("no-echo", "Syncs don't trigger each other endlessly", no_echo)
        .ours("a chain of eight syncs without news counts as endless")
        .implied()
        .given(&["steady"]);

/// The inputs in a burst.
pub(in crate::check::tasks) const BURST: usize = 100;
/// Messages sent up to this many ticks after a node's last answer still belong to the burst.
pub(in crate::check::tasks) const AFTERMATH: u32 = 2;
/// During a burst, a timer may fire this many times as often as in quiet times.
const TIMER_MARGIN: f64 = 3.0;
/// Of each node's timed rounds, this many are judged. A fast timer makes thousands.
const ROUNDS_JUDGED: usize = 100;
/// A wrong `new_count` names this many of the values that the node knew.
const KNOWN_SHOWN: usize = 4;
const CHAIN_MAX: usize = 8;
/// A timer may copy the values, and be starved before it sends them. So a sync may lack the values
/// of this many last ticks.
const LAG: u32 = PATIENCE / 2;

fn new_count(trace: &Trace, findings: &mut Findings) -> Judged {
    for (node, log) in &trace.logs {
        for sync in trace.all(&log.heard) {
            let Some(answer) = sync.answer.map(|it| &trace[it]) else { continue };
            let is_alone = |value| {
                let mut arrivals = trace.all(&log.values[value].arrivals);
                arrivals.all(|it| it.id == sync.id || it.arrived() > answer.sent)
            };
            let (low, high) =
                (sync.news.iter().filter(|it| is_alone(*it)).count(), sync.news.len());
            let new = count(answer, "new_count")?;
            findings.cases += 1;
            if !(low..=high).contains(&new) {
                let text = format!(
                    "{node} didn't know {} of these values, but its `new_count` is {new}",
                    between(low, high)
                );
                let old = sync.values.iter().find(|it| !sync.news.contains(it));
                let earlier = old.and_then(|it| trace.all(&log.values[it].arrivals).next());
                return Err(Violation::new(text, earlier.into_iter().chain([sync, answer]))
                    .about("new_count")
                    .note(known_before(trace, *node, sync)));
            }
        }
    }
    Ok(())
}

/// Says which values of a sync its receiver knew already, and how many others.
fn known_before(trace: &Trace, node: Node, sync: &Message) -> String {
    let old = Vec::from_iter(sync.values.iter().filter(|it| !sync.news.contains(it)));
    let mut names = Vec::from_iter(old.iter().take(KNOWN_SHOWN).map(ToString::to_string));
    names.extend((old.len() > KNOWN_SHOWN).then(|| format!("{} more", old.len() - KNOWN_SHOWN)));
    let these = match names.is_empty() {
        true => "none".to_owned(),
        false => text::names(&Vec::from_iter(names.iter().map(String::as_str))),
    };
    let log = &trace.logs[&node];
    let listed = &log.listed[..log.listed_while(|it| it < sync.sent)];
    let others = match listed.iter().filter(|&&(_, value)| !sync.has(value)).count() {
        0 => String::new(),
        count => format!(" It also knew {}.", counted(count, "other value")),
    };
    format!("Of the values in this sync, {node} already knew {these}.{others}")
}

/// Whether a sync has all values that its sender has had for a while.
pub(super) fn is_full(trace: &Trace, node: Node, sync: &Message) -> bool {
    sync.covers >= trace.logs[&node].listed_while(|it| it.tick + LAG <= sync.sent.tick)
}

pub(super) fn lacks(trace: &Trace, node: Node, sync: &Message) -> Violation {
    let log = &trace.logs[&node];
    let (_, value) = log.listed[sync.covers];
    let text = format!(
        "{node} knows {}, but its `gossip_sync` lacks {value}",
        counted(log.listed_while(|it| it < sync.sent), "value")
    );
    let shown = trace.all(&log.values[&value].arrivals).take(1).chain([sync]);
    Violation::new(text, shown)
        .see([Lead::wrong(sync)])
        .see(log.values[&value].arrivals.first().map(|&it| Lead::Handled(it)))
}

fn all_values(trace: &Trace, findings: &mut Findings) -> Judged {
    for (&node, log) in &trace.logs {
        let (mut pushed, mut answered) = (BTreeSet::new(), BTreeSet::new());
        for sync in trace.all(&log.gossip) {
            findings.cases += 1;
            if is_full(trace, node, sync) {
                continue;
            }
            let mut asked =
                trace.all(&log.heard).filter(|it| it.from == sync.to && it.arrived() < sync.sent);
            let is_answer = asked.any(|it| answered.insert(it.id));
            let is_new = |value| {
                log.values
                    .get(value)
                    .and_then(|it| it.listed)
                    .is_none_or(|it| it.tick + trace.patience() > sync.sent.tick)
            };
            let is_push = !sync.values.is_empty()
                && sync.values.iter().all(|it| is_new(it) && pushed.insert((sync.to, *it)));
            // A node may push a client's value without asking whether it is new.
            let is_echo = |value| {
                let mut repeats =
                    log.values.get(value).into_iter().flat_map(|it| trace.all(&it.repeats));
                repeats.any(|it| {
                    it.sent < sync.sent && it.sent.tick + trace.patience() > sync.sent.tick
                })
            };
            let is_repeat = !sync.values.is_empty() && sync.values.iter().all(is_echo);
            if !is_answer && !is_push && !is_repeat {
                return Err(lacks(trace, node, sync));
            }
        }
    }
    Ok(())
}

/// K, as the node has reported it for its first round with values.
pub(super) fn fanout(trace: &Trace, node: Node) -> Option<usize> {
    let (_, answer) = rounds_with_values(trace, node).into_iter().next()?;
    count(answer, "peers_contacted").ok().filter(|&it| it > 0)
}

fn rounds_with_values(trace: &Trace, node: Node) -> Vec<(&Message, &Message)> {
    let mut rounds = trace.answered(node, "gossip_round");
    rounds.retain(|(request, _)| trace.logs[&node].listed_while(|it| it < request.sent) > 0);
    rounds
}

fn on_request(trace: &Trace, findings: &mut Findings) -> Judged {
    let peers = trace.cluster.size - 1;
    for (&node, log) in &trace.logs {
        let rounds = rounds_with_values(trace, node);
        let fanout = fanout(trace, node).unwrap_or(peers.min(1));
        // Each round takes the first K syncs after its request that no earlier round has taken.
        let mut syncs = trace.all(&log.gossip);
        let mut lacks_syncs = false;
        for (place, &(request, answer)) in rounds.iter().enumerate() {
            findings.cases += 1;
            count(answer, "messages_sent")?;
            let reported = count(answer, "peers_contacted")?;
            if reported != fanout || reported > peers {
                let text = format!(
                    "{node} has values and {}, and reports {reported} as `peers_contacted`",
                    counted(peers, "peer")
                );
                return Err(Violation::new(text, [rounds[0].1, answer]).about("peers_contacted"));
            }
            let known = log.listed_while(|it| it < request.sent);
            let is_round = |it: &&Message| it.sent > request.sent && it.covers >= known;
            if syncs.by_ref().filter(is_round).take(fanout).count() < fanout {
                findings.owes(trace, answer.sent, || {
                    let later = || trace.all(&log.gossip).filter(|it| it.sent > request.sent);
                    if let Some(sync) = later().next_back().filter(|it| it.covers < known) {
                        return lacks(trace, node, sync);
                    }
                    let (asked, sent) = (rounds.len(), trace.all(&log.gossip).filter(|it| it.sent > rounds[0].0.sent));
                    let text = format!(
                        "{node} reports {} in each of {}, but its {} `gossip_sync` are enough for only {place}",
                        counted(fanout, "peer"),
                        counted(asked, "round"),
                        sent.count()
                    );
                    Violation::new(text, [request, answer]).unhandled(request, None)
                })?;
                lacks_syncs = true;
                break;
            }
        }
        for burst in bursts(trace, node, rounds.iter().copied()) {
            if burst.caused > burst.inputs * fanout + burst.inputs / 3 {
                let text = format!(
                    "{node} reports {} in each of {} rounds, but sends {} `gossip_sync`",
                    counted(fanout, "peer"),
                    burst.inputs,
                    burst.syncs.len()
                );
                return Err(Violation::new(text, [burst.answer].into_iter().chain(burst.syncs)));
            }
        }
        // Two rounds with one peer each would look like one round that has the same peer twice.
        if !lacks_syncs {
            different_peers(trace, node, fanout)?;
        }
    }
    Ok(())
}

/// A node's syncs, grouped by the values in them. A new value before each round marks that round.
fn marked(trace: &Trace, node: Node) -> impl Iterator<Item = Vec<&Message>> {
    let mut groups: BTreeMap<usize, Vec<&Message>> = BTreeMap::new();
    // Once a peer has written to the node, a sync may be an answer instead of a part of a round.
    let log = &trace.logs[&node];
    let first = trace.all(&log.heard).find(|it| !it.is_injected).map(Message::arrived);
    for sync in trace.all(&log.gossip).take_while(|it| first.is_none_or(|first| it.sent < first)) {
        if sync.values.len() > 1 && sync.covers + 1 >= sync.values.len() {
            groups.entry(sync.values.len()).or_default().push(sync);
        }
    }
    groups.into_values()
}

fn different_peers(trace: &Trace, node: Node, fanout: usize) -> Judged {
    // A timed round that straddles a new value can spoil a group.
    let mut strikes = Strikes::out_at(5.max(marked(trace, node).count() / 20));
    for group in marked(trace, node) {
        let to = |sync: &Message| group.iter().filter(|it| it.to == sync.to).count();
        if let Some(sync) =
            group.iter().take(4 * fanout).find(|it| to(it) > group.len().div_ceil(fanout.max(1)))
        {
            let text = format!(
                "{node} reports {fanout} peers for each round, but {} of its {} `gossip_sync` with these values go to {}",
                to(sync),
                group.len(),
                sync.to
            );
            strikes.add(|| {
                Violation::new(text, group.iter().copied().filter(|it| it.to == sync.to))
            })?;
        }
    }
    Ok(())
}

/// Many equal inputs at once, and the syncs that followed them.
struct Burst<'a> {
    inputs: usize,
    input: &'a Message,
    answer: &'a Message,
    syncs: Vec<&'a Message>,
    /// The syncs that the timer can't account for.
    caused: usize,
}

/// Finds the bursts among answered inputs. There are none until the timer's rate is known.
fn bursts<'a>(
    trace: &'a Trace,
    node: Node,
    inputs: impl Iterator<Item = (&'a Message, &'a Message)>,
) -> Vec<Burst<'a>> {
    let log = &trace.logs[&node];
    if log.quiet < TICK * 10 {
        return Vec::new();
    }
    let timed = trace.all(&log.gossip).filter(|it| it.is_timed).count();
    let rate = (timed + fanout(trace, node).unwrap_or(1)) as f64 / log.quiet.as_secs_f64();
    let inputs: Vec<_> = inputs.collect();
    let burst = |group: &[(&'a Message, &'a Message)]| {
        let (input, answer) = group[0];
        let last = group.iter().map(|(_, answer)| answer.sent).max()?;
        let end = trace.barriers.iter().find(|it| it.ended.tick >= last.tick + AFTERMATH)?.ended;
        let syncs: Vec<_> =
            trace.all(&log.gossip).filter(|it| (input.sent..end).contains(&it.sent)).collect();
        let by_timer = TIMER_MARGIN * rate * (end.at - input.sent.at).as_secs_f64();
        let caused = syncs.len().saturating_sub(by_timer as usize);
        Some(Burst { inputs: group.len(), input, answer, syncs, caused })
    };
    let groups = inputs.chunk_by(|(one, _), (next, _)| one.id + 1 == next.id);
    groups.filter(|group| group.len() >= BURST).filter_map(burst).collect()
}

fn not_empty(trace: &Trace, findings: &mut Findings) -> Judged {
    for (&node, log) in &trace.logs {
        let arrivals = log.values.values().filter_map(|it| trace.all(&it.arrivals).next());
        let first = arrivals.map(Message::arrived).min();
        let mut rounds = trace.answered(node, "gossip_round");
        rounds.retain(|(_, answer)| first.is_none_or(|first| answer.sent < first));
        for &(request, answer) in &rounds {
            count(answer, "peers_contacted")?;
            if count(answer, "messages_sent")? > 0 {
                let text = format!("{node} has no values, so `messages_sent` must be 0");
                return Err(Violation::new(text, [request, answer]).about("messages_sent"));
            }
        }
        for burst in bursts(trace, node, rounds.into_iter()) {
            findings.cases += burst.inputs;
            if burst.caused > burst.inputs / 2 {
                let text = format!(
                    "{node} has no values, but sends an empty `gossip_sync` on `gossip_round`"
                );
                return Err(Violation::new(text, [burst.input, burst.syncs[0]]));
            }
        }
    }
    Ok(())
}

/// A node's reaction to a burst of syncs without news.
pub(in crate::check::tasks) enum Reaction<'a> {
    /// It sends far fewer syncs than it gets.
    Silence,
    /// It sends as many syncs as it gets. These are one of the inputs, and the most common reaction.
    Echo([&'a Message; 2]),
    /// It sends many syncs, but its timer may account for them.
    Unclear,
}

pub(in crate::check::tasks) fn reactions(trace: &Trace, node: Node) -> Vec<Reaction<'_>> {
    let stale =
        trace.all(&trace.logs[&node].heard).filter(|it| it.is_injected && it.news.is_empty());
    let bursts = bursts(trace, node, stale.filter_map(|it| Some((it, &trace[it.answer?]))));
    let content = |sync: &Message| {
        let mut fields = sync.fields.clone();
        fields.as_object_mut().map(|fields| fields.remove("msg_id"));
        (fields.to_string(), sync.values.len())
    };
    let reactions = bursts.into_iter().map(|burst| {
        let mut alike: BTreeMap<_, Vec<&Message>> = BTreeMap::new();
        burst.syncs.iter().for_each(|&it| alike.entry(content(it)).or_default().push(it));
        let is_many = |count: usize| count * 3 > burst.inputs * 2;
        match alike.into_values().max_by_key(Vec::len) {
            Some(common) if is_many(burst.caused) => Reaction::Echo([burst.input, common[0]]),
            _ if is_many(burst.syncs.len()) => Reaction::Unclear,
            _ => Reaction::Silence,
        }
    });
    reactions.collect()
}

fn no_echo(trace: &Trace, findings: &mut Findings) -> Judged {
    for &node in trace.logs.keys() {
        let mut chain = Vec::new();
        for reaction in reactions(trace, node) {
            match reaction {
                Reaction::Silence => {
                    findings.cases += 1;
                    chain.clear();
                }
                Reaction::Echo(pair) => chain.push(pair),
                Reaction::Unclear => {}
            }
            if chain.len() >= CHAIN_MAX {
                let text = format!(
                    "each `gossip_sync` makes {node} send another, even without a new value, so they never end"
                );
                return Err(Violation::new(text, chain.into_iter().flatten().take(4)));
            }
        }
    }
    Ok(())
}

fn random(trace: &Trace, findings: &mut Findings) -> Judged {
    if trace.cluster.size < chance::CLUSTER_MIN {
        return Ok(());
    }
    let mut timed = Vec::new();
    for (&node, log) in &trace.logs {
        let Some(fanout) = fanout(trace, node) else { continue };
        let choice = |syncs: &[&Message]| {
            let peers: BTreeSet<Node> = syncs.iter().filter_map(|it| it.to.node()).collect();
            let at: Moment = syncs[0].sent;
            let messages = syncs.iter().map(|it| it.id).collect();
            let choice =
                Choice { peers, among: trace.cluster.size - 1, after: at, before: at, messages };
            (choice.peers.len() == fanout).then_some(choice)
        };
        let groups = marked(trace, node).filter_map(|group| choice(group.get(..fanout)?));
        let series = Series::new(node, groups.collect());
        if trace.logs.len() == 1 {
            series.ask_for_more(trace, findings);
        }
        chance::judge(trace, &[series], findings)?;
        let syncs: Vec<&Message> = trace.all(&log.gossip).collect();
        let stretches = syncs.split(|it| !it.is_timed);
        let rounds = stretches.flat_map(|stretch| stretch.chunks_exact(fanout));
        timed.push(Series::new(node, rounds.filter_map(choice).take(ROUNDS_JUDGED).collect()));
    }
    chance::judge(trace, &timed, findings)
}
