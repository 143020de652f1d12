//! Where a new value goes: along the tree, or to random peers.
//!
//! The steps of the course's first task, **fanout**, stand here:
//!
//! 1. Only a new value is spread. `insert` in `receive.rs` recognizes a value that the node knows.
//! 2. Without a tree, [`Node::spread`] chooses K random peers, where K is `config.fanout`. It calls
//!    [`Node::draw_peers`], which leaves out the value's source.
//! 3. [`Node::gossip`] sends the value to each of those peers.
//!
//! Nodes send each other `gossip`. A client sends `broadcast`, `read`, and `gossip_stats`, and `requests.rs` in `gossiper-maelstrom`
//! answers those.
//!
//! In the third and the fourth task, `tasks/failure.rs` forwards the value to the neighbors instead.

use alloc::vec::Vec;

use crate::link::PLAIN_MAX;
use crate::node::Node;
use crate::overlay::Overlay;
use crate::peers::Speaks;
use crate::store::ValueIx;
use crate::{Frame, Message, MessageId, NodeId, RumorId, Strategy};

impl Node {
    /// Pushes a new value to all peers that should get it from this node, but not back to the peer
    /// that it came from.
    pub(crate) fn spread(&mut self, value: ValueIx, from: Option<NodeId>) {
        if !self.store.has(value) {
            return;
        }
        match (self.config.strategy, &self.overlay) {
            (Strategy::Flood, Overlay::Random) => {
                for to in self.draw_peers(usize::MAX, from) {
                    self.push_once(to, value, from.is_some());
                }
            }
            (Strategy::Flood, overlay) => {
                for to in overlay.neighbors().to_vec() {
                    if Some(to) != from {
                        self.push_once(to, value, from.is_some());
                    }
                }
            }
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

    fn spread_on_computed_tree(&mut self, value: ValueIx, from: Option<NodeId>) {
        for to in self.next_hops(value, from) {
            if Some(to) == from {
                continue;
            }
            let may_speak_frames = match self.speaks(to) {
                Speaks::Frames => true,
                Speaks::Unknown => self.link(to).plain.len() >= PLAIN_MAX,
                Speaks::Plain => false,
            };
            if may_speak_frames {
                self.link(to).owe(value);
            } else {
                let (id, now) = (self.push_plainly(to, value, from.is_some()), self.now);
                self.link(to).plain.on_sent(id, now, value);
            }
        }
    }

    /// The name of a value, if it has one.
    pub(crate) fn id_of(&self, value: ValueIx) -> Option<RumorId> {
        self.store.name(value).map(|name| self.streams.id_of(name))
    }

    /// The node that has named a value.
    pub(crate) fn origin_of(&self, value: ValueIx) -> Option<NodeId> {
        self.id_of(value).map(|id| id.origin)
    }

    /// Pushes a value in a message of its own. On the value's first hop, `has_traveled` is false.
    pub(crate) fn push_plainly(
        &mut self,
        to: NodeId,
        value: ValueIx,
        has_traveled: bool,
    ) -> Option<MessageId> {
        let payload = self.store.payload(value);
        let hops = has_traveled.then(|| self.store.delivery(value).hops);
        let (announces, id) = self.announcement(to, value);
        self.send(to, Message::Broadcast { payload, hops, id }, announces)
    }

    /// Pushes a value to a neighbor once, and awaits no acknowledgement.
    pub(crate) fn push_once(&mut self, to: NodeId, value: ValueIx, has_traveled: bool) {
        if self.config.only_frames {
            return self.push_in_frame(to, value);
        }
        self.push_plainly(to, value, has_traveled);
    }

    /// Pushes a value with its name, in a frame that belongs to no link. The receiver doesn't answer.
    fn push_in_frame(&mut self, to: NodeId, value: ValueIx) {
        let rumors = Vec::from([self.rumor(value)]);
        self.send_unnumbered(to, Frame { rumors, ..Frame::default() });
    }

    /// Returns whether a push should announce that this node understands frames, and the rumor's
    /// name if so.
    fn announcement(&mut self, to: NodeId, value: ValueIx) -> (bool, Option<RumorId>) {
        let is_computed = self.overlay.is_computed();
        let announces = self.peers.announces_on_push(to, is_computed, self.now);
        let name = self.store.name(value).filter(|_| announces);
        (announces, name.map(|name| self.streams.id_of(name)))
    }
}
