//! Where a large value goes along its [own tree](OwnTree).

use alloc::vec::Vec;

use crate::NodeId;
use crate::node::Node;
use crate::overlay::{LARGE, OwnTree};
use crate::store::ValueIx;

impl Node {
    /// The tree of a value, if it is large enough for one of its own.
    pub(crate) fn own_tree(&self, value: ValueIx) -> Option<OwnTree<'_>> {
        let size = self.store.size(value);
        let name = self.store.name(value).filter(|_| size >= LARGE)?;
        self.overlay.own_tree(self.streams.id_of(name), size)
    }

    /// Whether a value has a tree of its own.
    pub(crate) fn is_large(&self, value: ValueIx) -> bool {
        self.own_tree(value).is_some()
    }

    /// Returns the nodes that get a large value from this one. In a zone, the value first rises to the
    /// border, which starts its tree. Children in other zones aren't in that tree.
    pub(crate) fn hops_of_large(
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
    pub(crate) fn hops_to_root(&self, value: ValueIx, tree: &OwnTree<'_>) -> Vec<NodeId> {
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
}
