//! Where a new value goes: along the tree, or to random peers.

use alloc::vec::Vec;

use crate::link::PLAIN_MAX;
use crate::node::Node;
use crate::overlay::{LARGE, Overlay, OwnTree};
use crate::peers::Speaks;
use crate::store::ValueIx;
use crate::{Message, MessageId, NodeId, RumorId, Strategy};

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
                    self.push_plainly(to, value, from.is_some());
                }
            }
            (Strategy::Flood, overlay) => {
                for to in overlay.neighbors().to_vec() {
                    if Some(to) != from {
                        self.push_plainly(to, value, from.is_some());
                    }
                }
            }
            (_, Overlay::Random) => {
                for to in self.draw_peers(self.config.fanout, from) {
                    self.gossip(to, value);
                }
            }
            _ => self.spread_on_tree(value, from),
        }
    }

    fn spread_on_tree(&mut self, value: ValueIx, from: Option<NodeId>) {
        let is_computed = self.overlay.is_computed();
        // If the sender has bypassed a suspect, it also delivers to the other nodes on its side.
        let side = from.and_then(|from| self.overlay.hop_toward(from));
        let own_tree = self.own_tree_hops(value, self.me);
        for to in own_tree.unwrap_or_else(|| self.place.neighbors.clone()) {
            let is_served = side.is_some()
                && self.overlay.hop_toward(to) == side
                && !self.overlay.neighbors().contains(&to);
            if Some(to) == from || is_served {
                continue;
            }
            let may_speak_frames = match self.peers.speaks(to) {
                Speaks::Frames => true,
                Speaks::Unknown => is_computed && self.link(to).plain.len() >= PLAIN_MAX,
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

    /// If a value is large enough for a tree of its own, returns the nodes that get it from `node`
    /// there.
    pub(crate) fn own_tree_hops(&self, value: ValueIx, node: NodeId) -> Option<Vec<NodeId>> {
        let mut hops = self.own_tree(value)?.next_hops(node, &self.watched());
        hops.retain(|&hop| hop != self.me);
        Some(hops)
    }

    pub(crate) fn own_tree(&self, value: ValueIx) -> Option<OwnTree<'_>> {
        let size = self.store.size(value);
        let name = self.store.name(value).filter(|_| size >= LARGE)?;
        self.overlay.own_tree(self.streams.id_of(name), size)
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

    fn gossip(&mut self, to: NodeId, value: ValueIx) {
        let (payload, hops) = (self.store.payload(value), self.store.delivery(value).hops);
        let (announces, id) = self.announcement(to, value);
        self.send(to, Message::Gossip { payload, hops, id }, announces);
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
