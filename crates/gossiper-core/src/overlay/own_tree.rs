//! Trees for large rumors.
//!
//! On the shared tree, the inner nodes upload nearly all bytes. For a large rumor, the origin sends
//! one copy to a first node, and a tree of the other members starts there. The first node changes
//! after a few rumors, so all nodes upload about the same.

use alloc::vec::Vec;

use super::View;
use crate::members::Roster;
use crate::{NodeId, RumorId};

/// Rumors from this size on have a tree of their own. Below, the shared tree needs fewer messages.
pub(crate) const LARGE: usize = 1024;

/// Rumors in a row take the same tree up to about this many bytes, so that they share frames.
const RUN: usize = 32 * 1024;

/// With more children, a rumor takes fewer hops, and each node needs longer to upload all copies.
const CHILDREN: usize = 4;

/// The tree of one rumor.
///
/// The root sends one copy, to rank 0. All members except the root and the origin have a rank. The
/// children of rank r are the ranks 4·r + 1 to 4·r + 4.
#[derive(Debug)]
pub(crate) struct OwnTree<'a> {
    members: &'a Roster,
    /// The origin's place, if it is a member.
    origin: Option<usize>,
    /// The root's place: that of the origin, or 0.
    root: Option<usize>,
    /// Which node the tree starts at.
    first: usize,
}

impl<'a> OwnTree<'a> {
    /// Creates a tree whose root is the origin. `size` is the rumor's size in bytes.
    pub(crate) fn new(members: &'a Roster, id: RumorId, size: usize) -> Self {
        Self::with_root(members, members.place_of(id.origin), id, size)
    }

    /// Creates a tree whose root is the first member. In a zone, all rumors pass that node anyway.
    pub(super) fn below_first(members: &'a Roster, id: RumorId, size: usize) -> Self {
        Self::with_root(members, Some(0), id, size)
    }

    fn with_root(members: &'a Roster, root: Option<usize>, id: RumorId, size: usize) -> Self {
        let mut tree = Self { members, origin: members.place_of(id.origin), root, first: 0 };
        let run = id.sequence / (RUN / size).max(1) as u64;
        // Rumors that several nodes publish at the same time take different trees.
        let turn = run.wrapping_add(tree.origin.unwrap_or_default() as u64);
        tree.first = (turn % tree.count().max(1) as u64) as usize;
        tree
    }

    /// The member that has to get the rumor before the tree can start, unless the origin starts it.
    pub(crate) fn distant_root(&self) -> Option<NodeId> {
        self.root.filter(|_| self.root != self.origin).map(|place| self.members.at(place))
    }

    /// The places that have no rank, in rising order.
    fn unranked(&self) -> impl Iterator<Item = usize> {
        self.root.into_iter().chain(self.origin.filter(|_| self.origin != self.root))
    }

    fn count(&self) -> usize {
        self.members.len() - self.unranked().count()
    }

    fn at(&self, rank: usize) -> NodeId {
        let mut place = (self.first + rank) % self.count();
        for unranked in self.unranked() {
            place += usize::from(place >= unranked);
        }
        self.members.at(place)
    }

    pub(crate) fn children(&self, node: NodeId) -> impl Iterator<Item = NodeId> + use<'_, 'a> {
        let ranks = match self.members.place_of(node) {
            place if place == self.root => 0..1,
            Some(place) if Some(place) != self.origin => {
                let place = place - self.unranked().filter(|&unranked| unranked < place).count();
                let rank = (place + self.count() - self.first) % self.count();
                rank * CHILDREN + 1..rank * CHILDREN + CHILDREN + 1
            }
            _ => 0..0,
        };
        ranks.take_while(|&rank| rank < self.count()).map(|rank| self.at(rank))
    }

    /// Whether one node is the parent of the other.
    pub(super) fn leads(&self, from: NodeId, to: NodeId) -> bool {
        self.children(from).any(|child| child == to)
    }

    /// Returns the nodes that should get the rumor from `node`, or from another node that replaces
    /// it. The children of a suspect take its place. So do those of a peer that may not pass the
    /// rumor on, but it gets the rumor too.
    pub(crate) fn next_hops(&self, node: NodeId, view: &impl View) -> Vec<NodeId> {
        let mut ahead: Vec<NodeId> = self.children(node).collect();
        let mut hops = Vec::new();
        while let Some(child) = ahead.pop() {
            if view.is_suspect(child) || view.is_leaf(child) {
                ahead.extend(self.children(child));
            }
            if !view.is_suspect(child) {
                hops.push(child);
            }
        }
        hops
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::Members;

    struct Sees {
        suspects: BTreeSet<NodeId>,
        leaves: BTreeSet<NodeId>,
    }

    impl View for Sees {
        fn is_suspect(&self, peer: NodeId) -> bool {
            self.suspects.contains(&peer)
        }

        fn is_leaf(&self, peer: NodeId) -> bool {
            self.leaves.contains(&peer)
        }

        fn uplink_of(&self, _: NodeId) -> Option<NodeId> {
            None
        }

        fn remarkable(&self) -> impl Iterator<Item = NodeId> {
            self.suspects.union(&self.leaves).copied()
        }
    }

    proptest! {
        #[test]
        fn every_node_that_answers_gets_a_rumor_once(
            count in 1..60_u64,
            origin in 0..70_u64,
            sequence in 1..1_000_u64,
            size in LARGE..2 * RUN,
            suspects in proptest::collection::btree_set((0..60_u64).prop_map(NodeId), 0..10),
            leaves in proptest::collection::btree_set((0..60_u64).prop_map(NodeId), 0..3),
        ) {
            let origin = NodeId(origin);
            let members = Members::new((0..count).map(NodeId).collect());
            let suspects = suspects.into_iter().filter(|&suspect| suspect != origin).collect();
            let view = Sees { suspects, leaves };
            let id = RumorId { origin, incarnation: 1, sequence };
            let roster = Roster::new(NodeId(0), members);
            let tree = OwnTree::new(&roster, id, size);
            let mut reached = BTreeSet::from([origin]);
            let mut ahead = Vec::from([origin]);
            if origin.0 >= count {
                // A node that has left. Its successor starts the tree.
                ahead = Vec::from([tree.at(0)]);
                prop_assume!(!view.is_suspect(ahead[0]));
                reached.insert(ahead[0]);
            }
            while let Some(node) = ahead.pop() {
                let hops = tree.next_hops(node, &view);
                if view.remarkable().next().is_none() {
                    prop_assert!(hops.len() <= CHILDREN);
                }
                for hop in hops {
                    prop_assert!(reached.insert(hop), "{hop} gets it twice");
                    // Another program may pass nothing on.
                    ahead.extend(Some(hop).filter(|&hop| !view.is_leaf(hop)));
                }
            }
            for node in (0..count).map(NodeId) {
                prop_assert_eq!(reached.contains(&node), !view.is_suspect(node), "{}", node);
            }
        }
    }
}
