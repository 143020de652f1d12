//! Where a new value goes: along the tree, or to random peers.
//!
//! The steps of the course's first task, **fanout**, stand here:
//!
//! 1. Only a new value is spread. `insert` in `receive.rs` recognizes a value that the node knows.
//! 2. Without a tree, [`Node::spread`] chooses K random peers, where K is `config.fanout`. It calls
//!    [`Node::draw_peers`] at the end of this file, which leaves out the value's source.
//! 3. [`Node::gossip`] sends the value to each of those peers.
//!
//! In the third and the fourth task, [`Node::spread_on_tree`] forwards the value to the neighbors instead.

use alloc::vec::Vec;

use smallvec::SmallVec;

use crate::link::PLAIN_MAX;
use crate::node::Node;
use crate::overlay::{LARGE, Overlay, OwnTree, Place};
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
                    self.flood(to, value, from.is_some());
                }
            }
            (Strategy::Flood, overlay) => {
                for to in overlay.neighbors().to_vec() {
                    if Some(to) != from {
                        self.flood(to, value, from.is_some());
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
        for to in self.next_hops(value, from) {
            let is_served = side.is_some()
                && self.overlay.hop_toward(to) == side
                && !self.overlay.neighbors().contains(&to);
            if Some(to) == from || is_served {
                continue;
            }
            let may_speak_frames = match self.speaks(to) {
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

    /// Returns the nodes that get a value from this one. The list may include the sender.
    fn next_hops(&self, value: ValueIx, from: Option<NodeId>) -> SmallVec<[NodeId; 8]> {
        let mut hops = match self.own_tree(value) {
            Some(tree) => {
                let hops = self.hops_of_large(value, &tree, from).into_iter();
                hops.filter(|&to| !self.is_served(value, to)).collect()
            }
            None => SmallVec::from_slice(&self.place.neighbors),
        };
        if self.overlay.has_zones() {
            hops.extend(self.overlay.across(&self.place, self.origin_of(value), from));
            hops.sort_unstable();
            hops.dedup();
        }
        hops
    }

    /// Returns the nodes that get a large value from this one. In a zone, the value first rises to the
    /// border, which starts its tree. Children in other zones aren't in that tree.
    fn hops_of_large(
        &self,
        value: ValueIx,
        tree: &OwnTree<'_>,
        from: Option<NodeId>,
    ) -> Vec<NodeId> {
        let is_inbound = from.is_some_and(|from| self.overlay.is_far(from));
        // If the sender has relieved this border, the zone's next member has started the tree.
        let is_relieved = is_inbound
            && self.place.uplink.is_none()
            && self.zone_mates_of(self.me).take(1).any(|next| self.is_served(value, next));
        let mut hops = Vec::new();
        if !is_relieved {
            hops = self.hops_below(tree, self.me);
            if is_inbound || from.is_none_or(|from| self.place.is_child(from)) {
                hops.extend(self.hops_to_root(value, tree));
            }
        }
        hops.extend(self.place.neighbors.iter().filter(|&&peer| self.overlay.is_far(peer)));
        hops
    }

    /// Returns the next hop on the way to a tree's root. A node that has taken over from the root starts
    /// the tree itself, and so does one that relieves its uplink.
    fn hops_to_root(&self, value: ValueIx, tree: &OwnTree<'_>) -> Vec<NodeId> {
        let uplink = self.place.uplink.filter(|&uplink| !self.is_served(value, uplink));
        match (tree.distant_root(), uplink) {
            (None, _) => Vec::new(),
            (Some(_), Some(uplink)) => Vec::from([uplink]),
            (Some(root), None) => self.hops_below(tree, root),
        }
    }

    /// Returns the nodes that get a value from `node` on its own tree, except this one.
    pub(crate) fn hops_below(&self, tree: &OwnTree<'_>, node: NodeId) -> Vec<NodeId> {
        let mut hops = tree.next_hops(node, &self.watched());
        hops.retain(|&hop| hop != self.me);
        hops
    }

    /// Returns the nodes that get a value in place of a peer that has just become a suspect. `before` is
    /// this node's place until then.
    pub(crate) fn heirs(&self, value: ValueIx, suspect: NodeId, before: &Place) -> Vec<NodeId> {
        let was_uplink = before.uplink == Some(suspect);
        let mut heirs = Vec::new();
        if let Some(tree) = self.own_tree(value) {
            heirs = self.hops_below(&tree, suspect);
            if was_uplink {
                heirs.extend(self.hops_to_root(value, &tree));
            }
        } else {
            let is_heir = |&heir: &NodeId| {
                before.neighbors.binary_search(&heir).is_err()
                    || was_uplink && self.place.uplink == Some(heir)
            };
            heirs.extend(self.place.neighbors.iter().copied().filter(is_heir));
        }
        if self.overlay.is_far(suspect) {
            let is_successor = |&peer: &NodeId| self.zones.of(peer) == self.zones.of(suspect);
            heirs.extend(self.place.crossings.targets().filter(is_successor));
        } else if was_uplink && self.overlay.has_zones() {
            heirs.extend(self.overlay.across(&self.place, self.origin_of(value), None));
        }
        heirs.sort_unstable();
        heirs.dedup();
        heirs
    }

    /// The name of a value, if it has one.
    pub(crate) fn id_of(&self, value: ValueIx) -> Option<RumorId> {
        self.store.name(value).map(|name| self.streams.id_of(name))
    }

    /// The node that has named a value.
    pub(crate) fn origin_of(&self, value: ValueIx) -> Option<NodeId> {
        self.id_of(value).map(|id| id.origin)
    }

    /// The tree of a value, if it is large enough for one of its own.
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

    /// Pushes a value to a neighbor once, and awaits no acknowledgement.
    fn flood(&mut self, to: NodeId, value: ValueIx, has_traveled: bool) {
        if self.config.only_frames {
            return self.push_in_frame(to, value);
        }
        self.push_plainly(to, value, has_traveled);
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

    /// Draws up to `count` peers at random, but never `besides`.
    pub(crate) fn draw_peers(&mut self, count: usize, besides: Option<NodeId>) -> Vec<NodeId> {
        let skipped = besides.and_then(|besides| self.members.number_of(besides));
        let bound = self.members.peer_count() - usize::from(skipped.is_some());
        let sample = self.rng.sample(bound, count);
        let number = |drawn| drawn + usize::from(skipped.is_some_and(|skipped| drawn >= skipped));
        sample.into_iter().map(|drawn| self.members.peer(number(drawn))).collect()
    }
}
