//! The course's first task, **fanout**: push each new value to K random peers.
//!
//! 1. Only a new value is spread. [`Node::on_gossip`] takes a peer's push, and drops a value that the node knows.
//! 2. Without a tree, [`Node::spread`] chooses K random peers, where K is `config.fanout`. It calls
//!    [`Node::draw_peers`], which leaves out the value's source.
//! 3. [`Node::gossip`] sends the value to each of those peers.
//!
//! Nodes send each other `gossip`. A client sends `broadcast`, `read`, and `gossip_stats`, and `requests.rs` in
//! `gossiper-maelstrom` answers those.

use alloc::vec::Vec;

use crate::node::Node;
use crate::overlay::Overlay;
use crate::receive::Learned;
use crate::store::{Delivery, ValueIx, Via};
use crate::{Message, NodeId, Payload, RumorId, Strategy};

impl Node {
    /// Handles a push from a peer that has drawn this node. It gets no answer.
    pub(crate) fn on_gossip(
        &mut self,
        from: NodeId,
        payload: &Payload,
        hops: u32,
        name: Option<RumorId>,
    ) {
        let delivery = Delivery { via: Via::Gossip, hops: hops.saturating_add(1) };
        if let Learned::New(value) = self.learn(from, payload, name, delivery) {
            self.push_later(value, Some(from));
        }
    }

    /// Pushes a new value to all peers that should get it from this node, but not back to the peer
    /// that it came from.
    pub(crate) fn spread(&mut self, value: ValueIx, from: Option<NodeId>) {
        if !self.store.has(value) {
            return;
        }
        match (self.config.strategy, &self.overlay) {
            (Strategy::Flood, _) => self.flood(value, from),
            (_, Overlay::Random) => {
                for to in self.draw_peers(self.config.fanout, from) {
                    self.gossip(to, value);
                }
            }
            (_, Overlay::Given(_)) => self.spread_on_given_tree(value, from),
            _ => self.spread_on_computed_tree(value, from),
        }
    }

    /// Draws up to `count` peers at random, but never `besides`.
    pub(crate) fn draw_peers(&mut self, count: usize, besides: Option<NodeId>) -> Vec<NodeId> {
        let skipped = besides.and_then(|besides| self.members.number_of(besides));
        let bound = self.members.peer_count() - usize::from(skipped.is_some());
        let sample = self.rng.sample(bound, count);
        let number = |drawn| drawn + usize::from(skipped.is_some_and(|skipped| drawn >= skipped));
        sample.into_iter().map(|drawn| self.members.peer(number(drawn))).collect()
    }

    /// Pushes a value to a peer that was drawn at random.
    fn gossip(&mut self, to: NodeId, value: ValueIx) {
        if self.config.only_frames {
            return self.push_in_frame(to, value);
        }
        let (payload, hops) = (self.store.payload(value), self.store.delivery(value).hops);
        let (announces, id) = self.announcement(to, value);
        self.send(to, Message::Gossip { payload, hops, id }, announces);
    }
}
