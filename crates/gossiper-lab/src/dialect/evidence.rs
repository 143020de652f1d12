//! Remembers which values each node has got, and from which peers. The role of a message depends on this evidence, and so do
//! the faults that look at a message's content.
//!
//! For example, if n1 has just pushed 42 to n2, then a message with 42 from n2 to n1 is an acknowledgement, whatever its type.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value as Json;

use super::{Role, words};

/// The failure task's timeout of 500 ms, with a margin for coarse clocks. From then on, a message with a value may be a direct
/// delivery.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(480);

/// The last message in which a peer has offered a value to a node.
#[derive(Clone, Copy, Debug)]
struct Offer {
    peer: usize,
    at: Duration,
    /// The acknowledgements that the node had sent to that peer by then.
    acks: u64,
}

/// The history of one value at one node.
#[derive(Debug, Default)]
struct Known {
    offers: Vec<Offer>,
    /// The messages that have offered the value, those of clients included.
    copies: usize,
    /// Whether the node has listed or pushed the value. Until then, any message may be the one that it learns the value from.
    /// Afterwards, only pushes and broadcasts count as offers.
    is_shown: bool,
}

/// The pushes of one peer to a node.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    /// The `msg_id` of the last push.
    last_push: Option<i64>,
    /// The number of acknowledgements that the node has sent.
    acks: u64,
}

/// The evidence about a node since its last start.
#[derive(Debug)]
struct Node<V> {
    known: BTreeMap<V, Known>,
    links: BTreeMap<usize, Link>,
}

impl<V> Default for Node<V> {
    fn default() -> Self {
        Self { known: BTreeMap::new(), links: BTreeMap::new() }
    }
}

/// The evidence about all nodes of a cluster, which are given by index. `V` is the caller's type for a value.
///
/// A node keeps one offer for each value and peer, the latest. That offer is unacknowledged while its `acks` equals the link's.
#[derive(Debug)]
pub(crate) struct Evidence<V>(Vec<Node<V>>);

impl<V: Clone + Ord> Evidence<V> {
    pub(crate) fn new(nodes: usize) -> Self {
        Self((0..nodes).map(|_| Node::default()).collect())
    }

    /// A node has been killed or started, and knows nothing.
    pub(crate) fn forget(&mut self, node: usize) {
        self.0[node] = Node::default();
    }

    /// A node has shown that it has these values, for example in an answer to `read`.
    pub(crate) fn on_shown(&mut self, node: usize, values: &[V]) {
        for value in values {
            self.0[node].known.entry(value.clone()).or_default().is_shown = true;
        }
    }

    /// A node has sent a message with these [fields](super::Outline::fields) to a peer.
    pub(crate) fn on_sent(
        &mut self,
        link: (usize, usize),
        role: Role,
        fields: &Json,
        values: &[V],
    ) {
        let (from, to) = link;
        if role == Role::Push {
            return self.on_shown(from, values);
        }
        // `gossip_ok` may answer gossip, and `received` may mean anything, unless they name the push.
        let link = self.0[from].links.entry(to).or_default();
        let mut others = fields.as_object().into_iter().flatten().filter(|(it, _)| *it != "msg_id");
        let names_push = link.last_push.is_some_and(|id| others.any(|(_, it)| *it == id));
        link.acks += u64::from(match role {
            Role::Reply => names_push || !words::says(fields, &words::GOSSIP),
            Role::Other => names_push,
            _ => false,
        });
    }

    /// A node has got a message of a peer, or a client's broadcast if there is no `peer`.
    pub(crate) fn on_delivered(
        &mut self,
        at: Duration,
        (peer, to): (Option<usize>, usize),
        (role, msg_id): (Role, Option<i64>),
        values: &[V],
    ) {
        let node = &mut self.0[to];
        let offer = peer.map(|peer| {
            let link = node.links.entry(peer).or_default();
            if role == Role::Push {
                link.last_push = msg_id;
            }
            Offer { peer, at, acks: link.acks }
        });
        for value in values {
            let known = node.known.entry(value.clone()).or_default();
            if !known.is_shown || matches!(role, Role::Client | Role::Push) {
                known.copies += 1;
                known.offers.retain(|it| Some(it.peer) != peer);
                known.offers.extend(offer);
            }
        }
    }

    /// How often a node has been offered a value; `None` if it has never had the value.
    pub(crate) fn copies(&self, node: usize, value: &V) -> Option<usize> {
        self.0[node].known.get(value).map(|known| known.copies)
    }

    /// The peers that have offered a value to a node.
    pub(crate) fn sources(&self, node: usize, value: &V) -> impl Iterator<Item = usize> {
        self.offers(node, value).map(|offer| offer.peer)
    }

    /// Whether `peer` has offered all of these values to `node`.
    pub(crate) fn came_from(&self, node: usize, peer: usize, values: &[V]) -> bool {
        values.iter().all(|value| self.sources(node, value).any(|it| it == peer))
    }

    /// Whether `node` may be acknowledging these values if it sends them to `peer` now. If it has acknowledged them long ago, it is
    /// rather delivering them directly to everyone, their source included.
    pub(super) fn may_acknowledge(
        &self,
        now: Duration,
        (node, peer): (usize, usize),
        values: &[V],
    ) -> bool {
        let acks = self.0[node].links.get(&peer).map_or(0, |link| link.acks);
        let is_open = |it: &Offer| it.peer == peer && (it.acks == acks || now < it.at + TIMEOUT);
        values.iter().all(|value| self.offers(node, value).any(is_open))
    }

    fn offers(&self, node: usize, value: &V) -> impl Iterator<Item = &Offer> {
        self.0[node].known.get(value).into_iter().flat_map(|known| &known.offers)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_offer_stays_open_until_it_is_acknowledged_and_has_timed_out() {
        for (role, answer, is_ack) in [
            (Role::Reply, json!({"type": "broadcast_ok"}), true),
            (Role::Reply, json!({"type": "gossip_ok", "in_reply_to": 7}), true),
            (Role::Reply, json!({"type": "gossip_ok", "in_reply_to": 8}), false),
            (Role::Other, json!({"type": "received", "for": 7}), true),
            (Role::Other, json!({"type": "heartbeat", "msg_id": 7}), false),
        ] {
            let mut evidence = Evidence::new(3);
            evidence.on_delivered(Duration::ZERO, (Some(0), 1), (Role::Push, Some(7)), &[42]);
            evidence.on_sent((1, 0), role, &answer, &[]);
            assert!(evidence.may_acknowledge(TIMEOUT / 2, (1, 0), &[42]));
            assert!(!evidence.may_acknowledge(TIMEOUT / 2, (1, 2), &[42]));
            assert_eq!(evidence.may_acknowledge(TIMEOUT, (1, 0), &[42]), !is_ack, "{answer}");
            assert!(evidence.came_from(1, 0, &[42]));
        }
    }

    #[test]
    fn gossip_offers_a_value_only_until_the_node_has_shown_it() {
        let mut evidence = Evidence::new(3);
        evidence.on_delivered(Duration::ZERO, (Some(0), 1), (Role::Gossip, None), &[42]);
        evidence.on_shown(1, &[42]);
        evidence.on_delivered(Duration::ZERO, (Some(2), 1), (Role::Gossip, None), &[42]);
        assert_eq!((evidence.copies(1, &42), evidence.came_from(1, 2, &[42])), (Some(1), false));
        evidence.on_delivered(Duration::ZERO, (Some(2), 1), (Role::Push, None), &[42]);
        assert_eq!((evidence.copies(1, &42), evidence.came_from(1, 2, &[42])), (Some(2), true));
        evidence.forget(1);
        assert_eq!(evidence.copies(1, &42), None);
    }
}
