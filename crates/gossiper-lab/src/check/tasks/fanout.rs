//! The fanout task: a node pushes each new value to K random peers, once.
//!
//! The task leaves K open, and the type of the push. K is what the node does with most values.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::choice::{self, CHOICES, CLUSTER};
use super::message::{Message, Node, Value};
use super::network::{Network, PATIENCE};
use super::{Broken, Checked, Rules, Subject, Violation};
use crate::text::counted;

const ORIGIN: Node = Node(1);
/// Values for the origin. Some peer gets at least a fifteenth of them to relay.
const VALUES: usize = 400;
/// Ticks in which a surplus push shows up. A later one only lets a mistake pass.
const SETTLE: u32 = 4;

pub(super) fn check(rules: &mut Rules, subject: Subject<'_>) -> Result<(), Broken> {
    let mut network = Network::new(subject, CLUSTER);
    let (values, fanout) =
        rules.check("A new value goes to K different peers, not to the node itself", || {
            network.start(ORIGIN)?;
            let values = broadcast_many(&mut network, VALUES)?;
            let fanout = usual_fanout(&mut network, &values)?;
            expect_pushes(&mut network, ORIGIN, &values, fanout)?;
            Ok((values, fanout))
        })?;
    rules.check("The peers are chosen at random", || is_random(&mut network, values))?;
    let (relay, received) = rules
        .check("A peer stores the value, and sends it on, but not back", || {
            relays(&mut network, fanout)
        })?;
    rules.check("A known value is never sent again", || {
        ignores_duplicates(&mut network, relay, &received)
    })?;
    drop(network);
    rules.check("With few peers, a value goes to those that there are", || {
        few_peers(subject, fanout)
    })
}

/// Whether the node sends different values to different peers, without a topology.
pub(super) fn chooses_peers(subject: Subject<'_>) -> bool {
    let mut network = Network::new(subject, CLUSTER);
    let started = network.start(ORIGIN).and_then(|()| broadcast_many(&mut network, 20));
    // If the node fails here after it has chosen peers, the rules report its mistake.
    let _ = started.and_then(|_| settle(&mut network));
    let choices = choices(&network);
    let differ = |a: &BTreeSet<Node>, b: &BTreeSet<Node>| !a.is_subset(b) && !b.is_subset(a);
    choices.iter().any(|one| choices.iter().any(|other| differ(one, other)))
}

/// Waits until the pushes have ended, unless the node goes on without end.
fn settle(network: &mut Network<'_>) -> Checked {
    for _ in 0..PATIENCE / SETTLE {
        let since = network.log.len();
        network.pause(SETTLE)?;
        if !network.log[since..].iter().any(Message::is_push) {
            break;
        }
    }
    Ok(())
}

/// The peers that the origin has sent each value to.
fn choices(network: &Network<'_>) -> Vec<BTreeSet<Node>> {
    pushes(network, ORIGIN).values().map(|pushes| receivers(pushes)).collect()
}

fn broadcast_many(network: &mut Network<'_>, count: usize) -> Checked<Vec<Value>> {
    let values: Vec<Value> = (0..count).map(|_| network.new_value()).collect();
    broadcast_all(network, &values)?;
    Ok(values)
}

fn broadcast_all(network: &mut Network<'_>, values: &[Value]) -> Checked {
    let request = |value| network.request(ORIGIN, json!({"type": "broadcast", "message": value}));
    let requests: Vec<_> = values.iter().map(request).collect();
    requests.iter().try_for_each(|request| network.answer(request).map(drop))
}

/// A node's pushes of each value.
fn pushes<'a>(network: &'a Network<'_>, node: Node) -> BTreeMap<Value, Vec<&'a Message>> {
    let mut pushes: BTreeMap<Value, Vec<&Message>> = BTreeMap::new();
    for push in network.log.iter().filter(|it| it.from == Some(node) && it.is_push()) {
        push.values.iter().for_each(|&value| pushes.entry(value).or_default().push(push));
    }
    pushes
}

fn receivers(pushes: &[&Message]) -> BTreeSet<Node> {
    pushes.iter().filter_map(|push| push.to).collect()
}

/// Waits for the origin's pushes, and returns how many it sends of most values.
fn usual_fanout(network: &mut Network<'_>, values: &[Value]) -> Checked<usize> {
    network.wait(PATIENCE, |network| pushes(network, ORIGIN).len() == values.len())?;
    settle(network)?;
    let mut counts: Vec<usize> = pushes(network, ORIGIN).values().map(Vec::len).collect();
    counts.sort_unstable();
    // The upper quartile, because a slow node may not have sent all pushes of its last values.
    counts.get(counts.len() * 3 / 4).copied().ok_or_else(|| {
        let text =
            "n1 sends a new value to no peer; send it in a `gossip` to K of the other `node_ids`";
        Violation::new(text.into(), network.broadcast_of(values[0]))
    })
}

/// Waits until a node has sent each value to `fanout` different peers, and to no more.
fn expect_pushes(
    network: &mut Network<'_>,
    node: Node,
    values: &[Value],
    fanout: usize,
) -> Checked {
    network.wait(PATIENCE, |network| {
        let pushes = pushes(network, node);
        values.iter().all(|value| pushes.get(value).is_some_and(|it| it.len() >= fanout))
    })?;
    let all = pushes(network, node);
    for &value in values {
        let pushes = all.get(&value).map_or(&[][..], Vec::as_slice);
        let peers = receivers(pushes).len();
        let text = if peers < pushes.len() {
            format!(
                "{node} sends {value} to the same peer more than once; send it once to K different peers"
            )
        } else if peers != fanout {
            format!(
                "{node} sends {value} to {}, but K is {fanout} for other values",
                counted(peers, "peer")
            )
        } else {
            continue;
        };
        let cause = network.log.iter().find(|it| it.to == Some(node) && it.has(value));
        return Err(Violation::new(text, cause.into_iter().chain(pushes.iter().copied())));
    }
    Ok(())
}

fn is_random(network: &mut Network<'_>, values: Vec<Value>) -> Checked {
    // A node that batches has made few choices so far. It makes one for each value that comes alone.
    for _ in 0..CHOICES {
        if choice::never_chosen(&choices(network)).is_empty() {
            break;
        }
        let since = network.log.len();
        let value = network.broadcast(ORIGIN)?;
        let is_pushed = |it: &Message| it.is_push() && it.has(value);
        if !network.wait(PATIENCE, |network| network.log[since..].iter().any(is_pushed))? {
            break;
        }
    }
    let Some(text) = choice::flaw(&choices(network)) else { return Ok(()) };
    let pushes = pushes(network, ORIGIN);
    Err(Violation::new(text, values.iter().flat_map(|value| &pushes[value]).copied()))
}

/// Starts the peer that the origin chose most often, and delivers its pushes. Returns both.
fn start_relay(network: &mut Network<'_>) -> Checked<(Node, Vec<Message>)> {
    let received =
        |peer: Node| network.log.iter().filter(move |it| it.is_push() && it.to == Some(peer));
    let relay = network.nodes().into_iter().max_by_key(|&peer| received(peer).count());
    let relay = relay.expect("a cluster has nodes");
    let received: Vec<Message> = received(relay).cloned().collect();
    network.start(relay)?;
    received.iter().for_each(|push| network.deliver(push));
    if let Some(last) = received.last() {
        network.expect_stored(last, last.values[0])?;
    }
    Ok((relay, received))
}

fn relays(network: &mut Network<'_>, fanout: usize) -> Checked<(Node, Vec<Message>)> {
    let (relay, received) = start_relay(network)?;
    let values: Vec<Value> = received.iter().flat_map(|push| push.values.clone()).collect();
    let has_pushed = network.wait(PATIENCE, |network| !pushes(network, relay).is_empty())?;
    if !has_pushed {
        let text = format!(
            "{relay} doesn't send on what a peer sent it; treat that like a client's value"
        );
        return Err(Violation::new(text, received.first()));
    }
    expect_pushes(network, relay, &values, fanout)?;
    expect_none_back(network, relay)?;
    Ok((relay, received))
}

fn expect_none_back(network: &Network<'_>, relay: Node) -> Checked {
    let on = |link| network.log.iter().filter(move |it| it.is_push() && it.link() == Some(link));
    let Some(back) = on((relay, ORIGIN)).next() else { return Ok(()) };
    let value = back.values[0];
    let text =
        format!("{relay} sends {value} back to n1, where it came from; leave the source out");
    Err(Violation::new(
        text,
        on((ORIGIN, relay)).find(|it| it.has(value)).into_iter().chain([back]),
    ))
}

/// Repeats values to the origin as a client, and to the relay as another peer would.
fn ignores_duplicates(network: &mut Network<'_>, relay: Node, received: &[Message]) -> Checked {
    let since = network.log.len();
    let repeated = &received[..received.len().min(3)];
    let values: Vec<Value> = repeated.iter().flat_map(|push| push.values.clone()).collect();
    broadcast_all(network, &values)?;
    let other = network.nodes().into_iter().find(|node| ![ORIGIN, relay].contains(node));
    for push in repeated {
        let duplicate = Message { at: network.now(), from: other, ..push.clone() };
        network.deliver(&duplicate);
        network.log.push(duplicate);
    }
    network.pause(2 * SETTLE)?;
    for node in [ORIGIN, relay] {
        let is_again = |it: &&Message| it.from == Some(node) && it.is_push();
        let mut again = network.log[since..].iter().filter(is_again);
        if let Some((push, value)) =
            again.find_map(|push| Some((push, *values.iter().find(|&&value| push.has(value))?)))
        {
            let text = format!(
                "{node} knew {value}, and sends it again; forward a value only if it is new"
            );
            let cause = network.log[since..].iter().find(|it| it.to == Some(node) && it.has(value));
            let first = pushes(network, node)[&value][0];
            return Err(Violation::new(text, [first, push].into_iter().chain(cause)));
        }
        if let Some(read) = network.last_read(node)
            && let Some(pair) = read.values.windows(2).find(|pair| pair[0] == pair[1])
        {
            return Err(Violation::new(format!("{node} lists {} twice", pair[0]), [read]));
        }
    }
    Ok(())
}

/// In a cluster of two, the origin has fewer peers than K, and the relay has none but the source.
fn few_peers(subject: Subject<'_>, fanout: usize) -> Checked {
    let mut network = Network::new(subject, 2);
    network.start(ORIGIN)?;
    let value = network.broadcast(ORIGIN)?;
    if !network.wait(PATIENCE, |network| !pushes(network, ORIGIN).is_empty())? {
        let text = format!(
            "n1 has one peer, and doesn't send to it; K = {fanout} is only the upper limit"
        );
        return Err(Violation::new(text, network.broadcast_of(value)));
    }
    let (relay, _) = start_relay(&mut network)?;
    network.pause(SETTLE)?;
    expect_pushes(&mut network, ORIGIN, &[value], 1)?;
    expect_none_back(&network, relay)
}
