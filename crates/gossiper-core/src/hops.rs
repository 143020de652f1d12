//! Which nodes get a value from this one along a computed tree, and which nodes get it in place of a suspect.

use alloc::vec::Vec;

use smallvec::SmallVec;

use crate::NodeId;
use crate::link::PLAIN_MAX;
use crate::node::Node;
use crate::overlay::Place;
use crate::peers::Speaks;
use crate::store::ValueIx;

impl Node {
    /// Pushes a new value to its next hops, but not back to the peer that it came from.
    pub(crate) fn spread_on_computed_tree(&mut self, value: ValueIx, from: Option<NodeId>) {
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

    /// Returns the nodes that get a value from this one. The list may include the sender.
    pub(crate) fn next_hops(&self, value: ValueIx, from: Option<NodeId>) -> SmallVec<NodeId, 8> {
        let mut hops = match self.own_tree(value) {
            Some(tree) => {
                let hops = self.hops_of_large(value, &tree, from).into_iter();
                hops.filter(|&to| !self.is_served(value, to)).collect()
            }
            None => SmallVec::from(&self.place.neighbors[..]),
        };
        if self.overlay.has_zones() {
            hops.extend(self.overlay.across(&self.place, self.origin_of(value), from));
            hops.sort_unstable();
            hops.dedup();
        }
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
}
