//! The hybrid task: a tree brings a value fast, and each node reports how a value first arrived.

use std::collections::{BTreeMap, BTreeSet};

use super::rule::{Findings, Judged, Rule, between, count};
use super::tree;
use super::tree::PROMPT;
use crate::check::tasks::message::{Id, Message, Moment, Node, Role, Value};
use crate::check::tasks::trace::{Known, PATIENCE, Trace};
use crate::check::tasks::violation::{Lead, Violation};
use crate::text::counted;

pub(super) const ALONG_TREE: Rule =
    Rule::new("along-tree", "A forward keeps to the tree", along_tree)
        .ours("a node may deliver directly after 150 ms");
pub(super) const AT_ONCE: Rule = Rule::new(
    "at-once",
    "A new value follows the tree at once",
    at_once,
)
.ours("most forwards must leave within 150 ms, or proportionally later under a higher time limit")
.repeated();
pub(super) const DELIVERY_INFO: Rule = Rule::new(
    "delivery-info",
    "`delivery_info` reports the path and the hops of a value's first arrival",
    delivery_info,
)
.given(&["stores"]);
pub(super) const STATS: Rule =
    Rule::new("stats", "`hybrid_stats` counts each value once, by its first arrival", stats)
        .given(&["delivery-info"]);
pub(super) const GOSSIP_HOPS: Rule =
    Rule::new("gossip-hops", "A value from gossip has at least one hop", gossip_hops).advice();

/// A forward is late after [`PROMPT`], if the node has also answered requests in this many ticks.
const PROMPT_TICKS: u32 = 3;
const LATE_FORWARDS: usize = 4;

fn along_tree(trace: &Trace, findings: &mut Findings) -> Judged {
    tree::relays(trace).try_for_each(|relay| {
        findings.cases += 1;
        relay.expect_none_astray(trace, PROMPT)
    })
}

fn at_once(trace: &Trace, findings: &mut Findings) -> Judged {
    let limit = PROMPT * trace.patience() / PATIENCE;
    // A program may treat clients' values in one way, and those of neighbors in another.
    for is_origin in [true, false] {
        let (mut prompt, mut late) = (0, Vec::new());
        for relay in tree::relays(trace).filter(|it| it.cause.is_broadcast() == is_origin) {
            let Some(forward) = trace.all(&relay.known.pushes).next() else { continue };
            // Under load, a node may batch. So only a value that came alone counts.
            let arrived = relay.cause.arrived();
            let log = &trace.logs[&relay.node];
            let company = log.listed_while(|it| it.tick <= arrived.tick + 1)
                - log.listed_while(|it| it.tick < arrived.tick);
            if forward.sent.tick < arrived.tick + PROMPT_TICKS
                || forward.sent.at < arrived.at + limit
            {
                prompt += 1;
            } else if company <= 1 {
                late.push((relay, forward));
            }
        }
        findings.cases += prompt;
        if late.len() >= LATE_FORWARDS && late.len() > prompt {
            let (relay, forward) = &late[0];
            let held = forward.sent.at.as_millis() - relay.cause.arrived().at.as_millis();
            let text = format!("{} holds {} back for {held} ms", relay.node, relay.value);
            return Err(Violation::new(text, [relay.cause, forward]));
        }
    }
    Ok(())
}

/// Whether a node may report a value from this message as delivered by the tree, and as delivered by gossip.
fn paths(trace: &Trace, message: &Message) -> [bool; 2] {
    let is_link = message.link().is_some_and(|(from, to)| trace.cluster.is_link(from, to));
    match message.role {
        Role::Client => [true, false],
        // The task doesn't say how a direct delivery counts.
        Role::Push => [true, !is_link || message.reading.hints.says_direct],
        Role::Unclear => [true, true],
        Role::Gossip | Role::Reply | Role::Other => [false, true],
    }
}

/// The same for a value. If the checker couldn't find it in any message, it came in encoded gossip.
fn possible_paths(trace: &Trace, known: &Known) -> [bool; 2] {
    let paths = trace.all(&known.arrivals).map(|it| paths(trace, it));
    let [by_tree, by_gossip] =
        paths.fold([false; 2], |all, one| [all[0] | one[0], all[1] | one[1]]);
    [by_tree, by_gossip || !by_tree]
}

/// The first answer of each node about each value.
fn first_reports(trace: &Trace) -> BTreeMap<(Node, Value), &Message> {
    let answers = trace.logs.keys().flat_map(|&node| {
        trace.answered(node, "delivery_info").into_iter().map(move |it| (node, it))
    });
    let mut reports = BTreeMap::new();
    for (node, (request, answer)) in answers {
        reports.entry((node, request.values[0])).or_insert(answer);
    }
    reports
}

/// The hops that a value may have made when a message delivers it. A relay may pass on any copy that it
/// has received. `None` leaves them open, because gossip or a direct message may be part of the path.
fn true_hops(
    trace: &Trace,
    message: &Message,
    value: Value,
    cache: &mut BTreeMap<Id, Option<BTreeSet<usize>>>,
) -> Option<BTreeSet<usize>> {
    let Some((from, to)) = message.link() else { return Some([0].into()) };
    if message.role != Role::Push || message.is_injected || !trace.cluster.is_link(from, to) {
        return None;
    }
    if !cache.contains_key(&message.id) {
        let known = &trace.logs[&from].values[&value];
        let copies = trace.all(&known.arrivals).chain(trace.all(&known.repeats));
        let copies = copies.filter(|it| it.arrived() < message.sent);
        let hops: Option<Vec<_>> = copies.map(|it| true_hops(trace, it, value, cache)).collect();
        // Without any arrival, the relay has the value from gossip that the checker can't read.
        let hops = hops.filter(|_| !known.arrivals.is_empty());
        cache.insert(message.id, hops.map(|all| all.iter().flatten().map(|it| it + 1).collect()));
    }
    cache[&message.id].clone()
}

fn gossip_hops(trace: &Trace, findings: &mut Findings) -> Judged {
    for ((node, value), answer) in first_reports(trace) {
        let known = &trace.logs[&node].values[&value];
        // A wrong path breaks another rule.
        if answer.fields["delivered_via"] == "gossip" && possible_paths(trace, known)[1] {
            findings.cases += 1;
            if count(answer, "hops")? == 0 {
                let text = format!("{node} reports that {value} came by gossip, but with 0 `hops`");
                let arrivals = trace.all(&known.arrivals).filter(|it| paths(trace, it)[1]);
                return Err(Violation::new(text, arrivals.take(1).chain([answer])).about("hops"));
            }
        }
    }
    Ok(())
}

fn delivery_info(trace: &Trace, findings: &mut Findings) -> Judged {
    let reports = first_reports(trace);
    for (&node, log) in &trace.logs {
        for (request, answer) in trace.answered(node, "delivery_info") {
            findings.cases += 1;
            let value = request.values[0];
            let (known, first, path) =
                (&log.values[&value], reports[&(node, value)], &answer.fields["delivered_via"]);
            let [by_tree, by_gossip] = possible_paths(trace, known);
            let cache = &mut BTreeMap::new();
            let of_tree = trace.all(&known.arrivals).filter(|it| paths(trace, it)[0]);
            let due: Option<Vec<_>> =
                of_tree.map(|it| true_hops(trace, it, value, cache)).collect();
            let due: BTreeSet<usize> = due.into_iter().flatten().flatten().collect();
            // A later copy that has come by the reported path may have replaced the record of the first.
            let later = || {
                let copies = trace
                    .copies(node, value, answer.sent)
                    .filter(|it| Some(&it.id) != known.arrivals.first());
                copies.max_by_key(|it| paths(trace, it)[usize::from(*path != "tree")])
            };
            let arrival = trace.all(&known.arrivals).next();
            let handlers = || later().into_iter().chain(arrival).map(Lead::handled);
            let text = if answer.fields["value"] != value {
                format!("`value` must be {value}, as in the request")
            } else if answer.fields.get("hops").is_none() {
                "`delivery_info_ok` needs the field `hops`".to_owned()
            } else if *path != first.fields["delivered_via"]
                || *path == "tree" && answer.fields["hops"] != first.fields["hops"]
            {
                return Err(Violation::new(
                    format!("{node} changes its report about {value}"),
                    [first, answer].into_iter().chain(later()),
                )
                .see(later().map(Lead::handled))
                .see([Lead::wrong(answer)]));
            } else if !(*path == "tree" && by_tree || *path == "gossip" && by_gossip) {
                let path = if by_tree { "tree" } else { "gossip" };
                let text = format!(
                    "{value} first reached {node} by {path}, so `delivered_via` must be \"{path}\" for good"
                );
                let shown = arrival.into_iter().chain(later()).chain([answer]);
                return Err(Violation::new(text, shown)
                    .about("delivered_via")
                    .see(handlers())
                    .see([Lead::wrong(answer)]));
            } else if *path == "tree"
                && let Some(least) = due.first()
                && let hops = count(answer, "hops")?
                && !due.contains(&hops)
            {
                let text = format!(
                    "{node} reports {} for {value} instead of {least}: the origin has 0, and each link adds one",
                    counted(hops, "hop")
                );
                return Err(Violation::new(
                    text,
                    [answer].into_iter().chain(trace.route(known, value)),
                )
                .about("hops")
                .see(handlers())
                .see(arrival.map(Lead::sent))
                .see([Lead::wrong(answer)]));
            } else {
                continue;
            };
            return Err(Violation::new(text, [request, answer]));
        }
    }
    Ok(())
}

fn stats(trace: &Trace, findings: &mut Findings) -> Judged {
    let reports = first_reports(trace);
    for (&node, log) in &trace.logs {
        for (request, answer) in trace.answered(node, "hybrid_stats") {
            findings.cases += 1;
            let [mut tree, mut gossip, mut total] = [[0; 2]; 3];
            for (&value, known) in &log.values {
                let is_certain = known.listed.is_some_and(|it| it < request.sent);
                let paths = match reports.get(&(node, value)) {
                    Some(report) => {
                        ["tree", "gossip"].map(|it| report.fields["delivered_via"] == it)
                    }
                    None => possible_paths(trace, known),
                };
                let is_possible =
                    trace.all(&known.arrivals).next().is_none_or(|it| it.arrived() < answer.sent);
                for (bounds, [may, other]) in [
                    (&mut tree, paths),
                    (&mut gossip, [paths[1], paths[0]]),
                    (&mut total, [true, false]),
                ] {
                    bounds[0] += usize::from(is_certain && may && !other);
                    bounds[1] += usize::from(is_possible && may);
                }
            }
            let counts = [
                count(answer, "tree_deliveries")?,
                count(answer, "gossip_deliveries")?,
                count(answer, "total")?,
            ];
            let leads = || {
                let counter =
                    miscounted(trace, node, answer, [(counts[0], tree), (counts[1], gossip)]);
                counter.map(Lead::handled).into_iter().chain([Lead::wrong(answer)])
            };
            if counts[0] + counts[1] != counts[2] {
                return Err(Violation::new(
                    "`total` must be the sum of both kinds of delivery".into(),
                    [answer],
                )
                .about("total")
                .see(leads()));
            }
            // Encoded gossip shows only in a later `read`.
            let is_complete = trace.barrier_after(answer.sent, 1).is_some();
            let fields = ["tree_deliveries", "gossip_deliveries", "total"].into_iter().zip(counts);
            for ((field, count), [low, high]) in fields.zip([tree, gossip, total]) {
                if count < low || count > high && is_complete {
                    let text = format!(
                        "of its values, {node} first got {} from clients or the tree, and {} by gossip, so `{field}` must be {}",
                        between(tree[0], tree[1]),
                        between(gossip[0], gossip[1]),
                        between(low, high)
                    );
                    let copies = log.values.values().flat_map(|it| {
                        trace.all(&it.arrivals).take(1).chain(trace.all(&it.repeats).take(1))
                    });
                    let copies = copies.filter(|it| it.arrived() < answer.sent);
                    return Err(Violation::new(text, [answer].into_iter().chain(copies))
                        .about(field)
                        .see(leads()));
                }
            }
        }
    }
    Ok(())
}

/// The input whose handler should have counted a value, or shouldn't have. `counts` has the reported
/// number and its bounds, for the tree and for gossip.
fn miscounted<'a>(
    trace: &'a Trace,
    node: Node,
    answer: &Message,
    counts: [(usize, [usize; 2]); 2],
) -> Option<&'a Message> {
    let low = counts.iter().position(|(count, [low, _])| count < low);
    let high = counts.iter().position(|(count, [_, high])| count > high);
    let inputs = trace.inputs(node, Moment::default()..answer.sent);
    let copies = inputs.filter(|it| {
        !it.values.is_empty()
            && it.role != Role::Reply
            && (it.link().is_some() || it.is_broadcast())
    });
    copies.max_by_key(|it| match low {
        Some(path) => (paths(trace, it)[path], !it.news.is_empty()),
        None => (it.news.len() < it.values.len(), high.is_some_and(|path| paths(trace, it)[path])),
    })
}
