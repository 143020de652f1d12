//! The hybrid task: a tree brings a value fast, and gossip brings it where the tree has failed.
//!
//! The task leaves open the messages and the interval of the gossip, whether forwards are
//! acknowledged, and how many hops a value from gossip has, as long as it has one.

use std::collections::BTreeSet;

use serde_json::json;

use super::message::{Message, Node, VALUES, Value, names};
use super::network::{Network, TICK};
use super::tree::{self, NODES, ROOT, is_forward};
use super::{Broken, Checked, Rules, Subject, Violation};

const CUT_OFF: Node = Node(5);
const DEAD: Node = Node(2);

/// A forward is prompt within this many ticks. A timer may be about to fire, so it takes two in a row.
const PROMPT: u32 = 3;
const PROMPT_ATTEMPTS: usize = 8;
/// After this many gossip messages, one must have brought the value. Even if an exchange takes three,
/// chance spares one of five peers with a probability of (4/5)¹⁰⁰ < 10⁻⁹.
const GOSSIP_MAX: usize = 300;
/// Gossip keeps to the tree if this many messages in a row go to neighbors. At most two of a live
/// node's five peers are neighbors, so chance starts such a row with a probability of (2/5)²⁵ < 2 · 10⁻¹⁰,
/// even if an exchange takes three messages.
const ALONG_TREE_MAX: usize = 75;

pub(super) fn check(rules: &mut Rules, subject: Subject<'_>) -> Result<(), Broken> {
    let (mut network, mut values) = rules.check("A value follows the tree at once", || {
        let mut network = tree::start(subject, &NODES)?;
        let mut values = vec![(ROOT, tree::spread(&mut network, ROOT)?)];
        values.push((Node(6), tree::spread(&mut network, Node(6))?));
        values.extend(is_prompt(&mut network)?.into_iter().map(|value| (ROOT, value)));
        Ok((network, values))
    })?;
    rules.check("`delivery_info` reports the tree, and the hops from the origin", || {
        values
            .iter()
            .try_for_each(|&(origin, value)| expect_tree_paths(&mut network, origin, value))
    })?;
    let missed = rules.check("Gossip reaches a node that was cut off", || repairs(&mut network))?;
    rules.check("`delivery_info` reports gossip, and keeps a value's first arrival", || {
        keeps_first_arrival(&mut network, missed, values[0].1)
    })?;
    values.push((ROOT, missed));
    rules.check("`hybrid_stats` counts each value once, by its first arrival", || {
        expect_totals(&mut network, ROOT, [values.len(), 0])?;
        expect_totals(&mut network, Node(3), [values.len(), 0])?;
        expect_totals(&mut network, CUT_OFF, [values.len() - 1, 1])
    })?;
    rules.check("A value reaches the nodes behind a dead one", || passes_dead_node(&mut network))
}

/// Returns the values that it took.
fn is_prompt(network: &mut Network<'_>) -> Checked<Vec<Value>> {
    tree::deliver_along(network, ROOT);
    let (mut values, mut in_a_row, mut late) = (Vec::new(), 0, 0);
    while in_a_row < 2 && values.len() < PROMPT_ATTEMPTS {
        let value = network.broadcast(ROOT)?;
        if network.wait(PROMPT, |network| first_forward(network, value).is_some())? {
            in_a_row += 1;
        } else {
            (in_a_row, late) = (0, value);
        }
        tree::follow(network, ROOT, value)?;
        values.push(value);
    }
    if in_a_row == 2 {
        return Ok(values);
    }
    let text = format!("n1 holds {late} back; forward a new value when it arrives, not on a timer");
    Err(Violation::new(
        text,
        network.broadcast_of(late).into_iter().chain(first_forward(network, late)),
    ))
}

fn first_forward<'a>(network: &'a Network<'_>, value: Value) -> Option<&'a Message> {
    network.log.iter().find(|it| is_forward(it) && it.has(value))
}

fn expect_tree_paths(network: &mut Network<'_>, origin: Node, value: Value) -> Checked {
    let mut distances = [0; NODES.len() + 1];
    expect_path(network, origin, value, Some(0))?;
    for (from, to) in tree::links_from(origin) {
        distances[to.0] = distances[from.0] + 1;
        expect_path(network, to, value, Some(distances[to.0]))?;
    }
    Ok(())
}

/// Checks `delivery_info`: the tree with these hops, or else gossip.
fn expect_path(
    network: &mut Network<'_>,
    node: Node,
    value: Value,
    tree_hops: Option<usize>,
) -> Checked {
    let answer = network.ask(node, json!({"type": "delivery_info", "value": value}))?;
    let hops = answer.count("hops")?;
    let path = if tree_hops.is_some() { "tree" } else { "gossip" };
    let text = match tree_hops {
        _ if answer.body["value"] != value => format!("`value` must be {value}, as in the request"),
        _ if answer.body["delivered_via"] != path => {
            format!(
                "{value} first reached {node} by {path}, so `delivered_via` must be \"{path}\" for good"
            )
        }
        Some(expected) if hops != expected => format!(
            "{node} reports {hops} hops for {value} instead of {expected}; the origin has 0, and each link adds one"
        ),
        None if hops == 0 => format!("{value} came to {node} from a peer, so `hops` is at least 1"),
        _ => return Ok(()),
    };
    let mut arrivals = network.log.iter().filter(|it| it.to == Some(node) && it.has(value));
    let cause = arrivals.find(|it| it.from.is_none() || is_forward(it) == tree_hops.is_some());
    Err(Violation::new(text, cause.into_iter().chain([&answer])))
}

/// Tells gossip, whatever it is called, from the tree's traffic. A forward must have been seen.
fn gossip_filter(network: &Network<'_>) -> impl Fn(&Message) -> bool + Clone + use<> {
    let forward = first_forward(network, VALUES.start);
    let forward = forward.map(|it| it.kind().to_owned()).unwrap_or_default();
    move |it: &Message| {
        let is_of_tree = it.kind() == forward
            || ["broadcast", "direct"].iter().any(|word| it.kind().contains(word));
        it.link().is_some() && (it.is_gossip() || !is_of_tree)
    }
}

/// Broadcasts a value while a leaf is cut off, and then lets only gossip through. Returns the value.
fn repairs(network: &mut Network<'_>) -> Checked<Value> {
    let links = tree::links_from(ROOT);
    network.deliver_if(move |message| {
        message.link().is_some_and(|(from, to)| {
            let is_back = links.contains(&(to, from)) && !message.is_gossip();
            to != CUT_OFF && (links.contains(&(from, to)) && is_forward(message) || is_back)
        })
    });
    let value = network.broadcast(ROOT)?;
    let others = || NODES.into_iter().filter(|&node| node != CUT_OFF);
    network.wait(network.timer_patience(), |network| {
        others().all(|node| network.lists(node, value))
    })?;
    network.pause(2)?;

    // Repeated forwards and direct deliveries stay lost.
    let is_gossip = gossip_filter(network);
    network.deliver_if(is_gossip.clone());
    let healed = network.log.len();
    let (mut draws, mut silent_ticks) = (0, 0);
    let text = loop {
        let since = network.log.len();
        if network.wait(1, |network| network.lists(CUT_OFF, value))? {
            return Ok(value);
        }
        let gossip: Vec<&Message> =
            network.log[since..].iter().filter(|it| is_gossip(it)).collect();
        // A node may send a peer each value in a message of its own.
        let drawn: BTreeSet<_> = gossip
            .iter()
            .filter(|it| !it.is_reply() && it.from != Some(CUT_OFF))
            .map(|it| it.link())
            .collect();
        draws += drawn.len();
        silent_ticks = if gossip.iter().all(|it| it.is_reply()) { silent_ticks + 1 } else { 0 };
        let offer = gossip.iter().find(|it| it.to == Some(CUT_OFF) && it.has(value));
        if let Some(offer) = offer.map(|&offer| offer.clone()) {
            return network.expect_stored(&offer, value).map(|()| value);
        } else if silent_ticks > network.timer_patience() {
            let silence = TICK * network.timer_patience();
            break format!(
                "no node gossips for {silence:?}; send all values to random peers in every interval"
            );
        } else if draws > GOSSIP_MAX || network.log.len() > healed + 100 * GOSSIP_MAX {
            break "no gossip brings it there; send all values, and draw peers from all nodes"
                .to_owned();
        }
    };
    let text = format!("the forward of {value} to {CUT_OFF} was lost, and {text}");
    let lost =
        network.log.iter().find(|it| it.to == Some(CUT_OFF) && is_forward(it) && it.has(value));
    let gossip = network.log[healed..].iter().filter(|it| is_gossip(it) && !it.is_reply());
    Err(Violation::new(text, lost.into_iter().chain(gossip.take(3))))
}

/// Broadcasts a value while an inner node is dead. Gossip or a direct delivery may get it past that.
fn passes_dead_node(network: &mut Network<'_>) -> Checked {
    network.deliver_if(|message| message.from != Some(DEAD) && message.to != Some(DEAD));
    let is_gossip = gossip_filter(network);
    let is_draw = |it: &&Message| is_gossip(it) && !it.is_reply() && it.from != Some(DEAD);
    let start = network.log.len();
    let value = network.broadcast(ROOT)?;
    let lacking = |network: &Network<'_>| {
        let live = NODES.into_iter().filter(|&node| node != DEAD);
        live.filter(|&node| !network.lists(node, value)).collect::<Vec<_>>()
    };
    let patience = network.timer_patience();
    let (mut across, mut silent_ticks) = (0, 0);
    // The draws and the ticks since gossip last left the tree.
    let (mut along, mut ticks_along) = (0, 0);
    let advice = loop {
        let since = network.log.len();
        if network.wait(1, |network| lacking(network).is_empty())? {
            return Ok(());
        }
        let drawn: BTreeSet<_> =
            network.log[since..].iter().filter(is_draw).filter_map(Message::link).collect();
        let far = drawn.iter().filter(|(from, to)| !tree::neighbors(*from).contains(to)).count();
        across += far;
        (along, ticks_along) =
            if far > 0 { (0, 0) } else { (along + drawn.len(), ticks_along + 1) };
        silent_ticks = if drawn.is_empty() { silent_ticks + 1 } else { 0 };
        if silent_ticks > patience {
            break "no node gossips any more; send all values to random peers in every interval";
        } else if along > ALONG_TREE_MAX && ticks_along > patience {
            break "gossip goes only to neighbors in the tree; draw peers from all nodes";
        } else if across > 2 * GOSSIP_MAX {
            // Twice as many, because at first only two of the five live nodes have the value.
            break "no gossip brings it there; send all values, and draw peers from all nodes";
        }
    };
    let text =
        format!("with {DEAD} dead, {value} never reaches {}: {advice}", names(lacking(network)));
    let gossip = network.log[start..].iter().filter(is_draw).take(4);
    Err(Violation::new(text, network.broadcast_of(value).into_iter().chain(gossip)))
}

/// Lets the lost forward arrive after all, and lets gossip repeat a value that came by the tree.
fn keeps_first_arrival(network: &mut Network<'_>, missed: Value, earlier: Value) -> Checked {
    expect_path(network, CUT_OFF, missed, None)?;
    let mut to_leaf = network.log.iter().filter(|it| it.to == Some(CUT_OFF) && it.has(missed));
    let lost = to_leaf.find(|it| is_forward(it)).cloned();
    let mut gossip = network.log.iter().rev().filter(|it| it.is_gossip() && it.has(earlier));
    let repeated = gossip.find(|it| it.to == Some(CUT_OFF)).cloned();
    lost.iter().chain(&repeated).for_each(|message| network.deliver(message));
    network.pause(2)?;
    expect_path(network, CUT_OFF, missed, None)?;
    expect_path(network, CUT_OFF, earlier, Some(2))
}

fn expect_totals(network: &mut Network<'_>, node: Node, [tree, gossip]: [usize; 2]) -> Checked {
    let answer = network.ask(node, json!({"type": "hybrid_stats"}))?;
    let expected =
        [("tree_deliveries", tree), ("gossip_deliveries", gossip), ("total", tree + gossip)];
    for (field, count) in expected {
        if answer.count(field)? != count {
            let text = format!(
                "{node} first got {tree} values from clients or the tree, and {gossip} by gossip, so \
                 `{field}` must be {count}"
            );
            return Err(Violation::new(text, [&answer]));
        }
    }
    Ok(())
}
