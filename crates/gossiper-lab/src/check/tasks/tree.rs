//! The tree that the failure task and the hybrid task share, and the rule that values follow it.
//!
//! ```text
//! n1
//! ├─ n2
//! │  ├─ n4
//! │  │  └─ n6
//! │  └─ n5
//! └─ n3
//! ```

use std::time::Duration;

use serde_json::json;

use super::message::{Message, Node, Value};
use super::network::{Network, PATIENCE};
use super::{Checked, Subject, Violation};

pub(super) const NODES: [Node; 6] = [Node(1), Node(2), Node(3), Node(4), Node(5), Node(6)];
pub(super) const ROOT: Node = Node(1);
const LINKS: [(usize, usize); 5] = [(1, 2), (1, 3), (2, 4), (2, 5), (4, 6)];

/// No acknowledgement is overdue this soon after a broadcast: the time-out of 500 ms, less a margin
/// for coarse clocks.
pub(super) const TOO_EARLY: Duration = Duration::from_millis(480);

pub(super) fn neighbors(node: Node) -> Vec<Node> {
    let ends = LINKS.into_iter().flat_map(|(one, other)| [(one, other), (other, one)]);
    ends.filter(|&(near, _)| near == node.0).map(|(_, far)| Node(far)).collect()
}

/// The links that a value from `origin` travels, each after the one that leads to it.
pub(super) fn links_from(origin: Node) -> Vec<(Node, Node)> {
    let mut links: Vec<_> = neighbors(origin).into_iter().map(|next| (origin, next)).collect();
    let mut done = 0;
    while let Some(&(source, node)) = links.get(done) {
        let onward = neighbors(node).into_iter().filter(|&next| next != source);
        links.extend(onward.map(|next| (node, next)));
        done += 1;
    }
    links
}

/// A cluster in which these nodes run and know the tree.
pub(super) fn start<'a>(subject: Subject<'a>, running: &[Node]) -> Checked<Network<'a>> {
    let mut network = Network::new(subject, NODES.len());
    let names = |node| neighbors(node).iter().map(Node::to_string).collect::<Vec<_>>().into();
    let topology: serde_json::Map<_, _> =
        NODES.into_iter().map(|node| (node.to_string(), names(node))).collect();
    for &node in running {
        network.start(node)?;
        network.ask(node, json!({"type": "topology", "topology": topology}))?;
    }
    Ok(network)
}

/// Whether a message is a forward along the tree, or a direct delivery.
pub(super) fn is_forward(message: &Message) -> bool {
    message.is_push() && !message.is_gossip()
}

/// Lets values from `origin` travel along the tree only. Acknowledgements of any type travel back.
/// So it is certain where each node gets a value from, even if a slow machine causes time-outs.
pub(super) fn deliver_along(network: &mut Network<'_>, origin: Node) {
    let links = links_from(origin);
    network.deliver_if(move |message| {
        message.link().is_some_and(|(from, to)| {
            links.contains(&(from, to)) && is_forward(message)
                || links.contains(&(to, from)) && !message.is_gossip()
        })
    });
}

/// Broadcasts a value, and waits until it has followed the tree to every node.
pub(super) fn spread(network: &mut Network<'_>, origin: Node) -> Checked<Value> {
    deliver_along(network, origin);
    let value = network.broadcast(origin)?;
    follow(network, origin, value)?;
    Ok(value)
}

/// Waits until a value has followed the tree to every node, and has gone nowhere else.
pub(super) fn follow(network: &mut Network<'_>, origin: Node, value: Value) -> Checked {
    let links = links_from(origin);
    let on = |network: &Network<'_>, link| {
        let mut forwards = network.log.iter().filter(|it| is_forward(it) && it.has(value));
        forwards.find(|it| it.link() == Some(link)).cloned()
    };
    let mut forwards: Vec<Message> = network.broadcast_of(value).cloned().into_iter().collect();
    for &(from, to) in &links {
        network.wait(PATIENCE, |network| on(network, (from, to)).is_some())?;
        let Some(forward) = on(network, (from, to)) else {
            let text = format!(
                "{from} doesn't forward {value} to its neighbor {to}; send it a `broadcast`"
            );
            let sent = network
                .log
                .iter()
                .filter(|it| it.from == Some(from) && is_forward(it) && it.has(value));
            return Err(Violation::new(
                text,
                forwards.iter().filter(|it| it.to == Some(from)).chain(sent),
            ));
        };
        forwards.push(forward);
    }
    network.read_all()?;
    forwards.iter().try_for_each(|forward| network.expect_stored(forward, value))?;
    // Later ones may be direct deliveries, and messages of other types may be acknowledgements.
    let is_astray = |it: &&Message| {
        is_forward(it)
            && it.has(value)
            && it.kind() == forwards[1].kind()
            && it.at < forwards[0].at + TOO_EARLY
            && it.link().is_some_and(|link| !links.contains(&link))
    };
    let Some((astray, (from, to))) =
        network.log.iter().filter(is_astray).find_map(|it| Some((it, it.link()?)))
    else {
        return Ok(());
    };
    let text = match links.contains(&(to, from)) {
        true => {
            format!("{from} sends {value} back to {to}, where it came from; leave the source out")
        }
        false => format!(
            "{from} sends {value} to {to}, which isn't its neighbor in `topology`, before any \
             acknowledgement is 500 ms late"
        ),
    };
    Err(Violation::new(text, forwards.iter().filter(|it| it.to == Some(from)).chain([astray])))
}
