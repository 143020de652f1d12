//! A tree that all nodes compute from the member list.

use alloc::vec::Vec;
use core::ops::Range;

use super::{Place, View};
use crate::NodeId;
use crate::members::Roster;

/// How many children an inner node of a computed tree has. Up to 25 nodes form a star, in which a
/// value takes two hops at most; 601 nodes take four hops. With more children, values take fewer
/// hops, but inner nodes send more.
pub const TREE_CHILDREN_MAX: usize = 24;

/// The complete tree over the sorted members. The first is the root, and the children of the member
/// at place r are at the places 24·r + 1 to 24·r + 24.
#[derive(Clone, Debug)]
pub(crate) struct Computed {
    members: Roster,
    neighbors: Vec<NodeId>,
}

impl Computed {
    pub(crate) fn new(members: Roster) -> Self {
        let my_place = members.my_place();
        let children = children(my_place, members.len());
        let neighbors = parent(my_place).into_iter().chain(children).map(|place| members.at(place));
        Self { neighbors: neighbors.collect(), members }
    }

    pub(super) fn members(&self) -> &Roster {
        &self.members
    }

    pub(crate) fn neighbors(&self) -> &[NodeId] {
        &self.neighbors
    }

    /// The possible uplinks of the member at `place`, best first: its ancestors in the tree, then
    /// all other members before it in the list. So two nodes are never each other's uplink.
    fn uplinks_of(place: usize) -> impl Iterator<Item = usize> {
        let above = move || core::iter::successors(parent(place), |&above| parent(above));
        above().chain((0..place).filter(move |&other| !above().any(|above| above == other)))
    }

    /// Finds the node's place.
    ///
    /// A node's uplink is the first of its [`uplinks_of`](Self::uplinks_of) that answers and
    /// relays. A node without one reaches everyone itself. Usually, this is the first member, and
    /// the second one if the first is silent.
    ///
    /// A node pushes to every peer whose uplink it is. If a peer has announced its uplink, that
    /// counts. Otherwise, the node assumes that the peer suspects the same nodes as itself.
    ///
    /// The node knows nothing about most peers, and these have their place from the tree alone. So
    /// the cost depends on how many peers it has links to, not on the size of the cluster.
    pub(super) fn place(&self, view: &impl View) -> Place {
        let (members, me) = (&self.members, self.members.my_place());
        let relays = |node: NodeId| !view.is_suspect(node) && !view.is_leaf(node);
        let uplink = Self::uplinks_of(me).map(|place| members.at(place)).find(|&node| relays(node));
        let mut found = Place { uplink, ..Place::default() };
        for place in self.candidates(view, uplink) {
            let peer = members.at(place);
            if view.is_suspect(peer) {
                continue;
            }
            let is_leaf = view.is_leaf(peer);
            let is_mine = match view.uplink_of(peer).filter(|_| !is_leaf) {
                Some(told) if told == members.me() => true,
                Some(told) if relays(told) => false,
                _ => Self::uplinks_of(place)
                    .chain(0..if is_leaf { members.len() } else { 0 })
                    .find(|&other| other == me || relays(members.at(other)))
                    .is_some_and(|other| other == me),
            };
            if is_mine || uplink == Some(peer) {
                found.neighbors.push(peer);
            }
        }
        found
    }

    /// The places of all nodes that this node may have to push to, in rising order: its uplink, its
    /// children, the peers that it knows something about, and the children of those that don't
    /// relay. All others have an uplink that relays.
    fn candidates(&self, view: &impl View, uplink: Option<NodeId>) -> Vec<usize> {
        let (members, me) = (&self.members, self.members.my_place());
        let children = |place| children(place, members.len());
        let mut places: Vec<usize> = children(me).collect();
        places.extend(uplink.and_then(|uplink| members.place_of(uplink)));
        for peer in view.remarkable() {
            let Some(place) = members.place_of(peer) else { continue };
            places.push(place);
            if view.is_suspect(peer) || view.is_leaf(peer) {
                places.extend(children(place));
            }
        }
        places.sort_unstable();
        places.dedup();
        places.retain(|&place| place != me);
        places
    }
}

fn parent(place: usize) -> Option<usize> {
    place.checked_sub(1).map(|above| above / TREE_CHILDREN_MAX)
}

fn children(place: usize, count: usize) -> Range<usize> {
    let first = place * TREE_CHILDREN_MAX + 1;
    first.min(count)..(first + TREE_CHILDREN_MAX).min(count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Members;
    use alloc::collections::{BTreeMap, BTreeSet};
    use proptest::collection::vec;
    use proptest::prelude::*;

    /// The peers as one node sees them.
    #[derive(Clone, Default)]
    struct Opinion {
        suspects: BTreeSet<NodeId>,
        leaves: BTreeSet<NodeId>,
        uplinks: BTreeMap<NodeId, NodeId>,
        /// Peers that the node knows nothing about, but lists as remarkable.
        others: Vec<NodeId>,
    }

    impl View for Opinion {
        fn is_suspect(&self, peer: NodeId) -> bool {
            self.suspects.contains(&peer)
        }

        fn is_leaf(&self, peer: NodeId) -> bool {
            self.leaves.contains(&peer)
        }

        fn uplink_of(&self, peer: NodeId) -> Option<NodeId> {
            self.uplinks.get(&peer).copied()
        }

        fn remarkable(&self) -> impl Iterator<Item = NodeId> {
            let known = self.suspects.iter().chain(&self.leaves).chain(self.uplinks.keys());
            known.chain(&self.others).copied()
        }
    }

    fn nodes(numbers: impl IntoIterator<Item = u64>) -> Vec<NodeId> {
        numbers.into_iter().map(NodeId).collect()
    }

    fn tree(me: u64, count: u64) -> Computed {
        Computed::new(Roster::new(NodeId(me), Members::new(nodes(0..count))))
    }

    fn suspecting(suspects: impl IntoIterator<Item = u64>) -> Opinion {
        Opinion { suspects: nodes(suspects).into_iter().collect(), ..Opinion::default() }
    }

    #[test]
    fn while_everyone_answers_both_ends_know_each_link_of_one_tree() {
        for count in [1, 2, 25, 26, 700] {
            let mut ends = 0;
            for me in 0..count {
                let place = tree(me, count).place(&Opinion::default());
                let parent = (me > 0).then(|| NodeId((me - 1) / TREE_CHILDREN_MAX as u64));
                assert_eq!(place.uplink, parent);
                for far in &place.neighbors {
                    let far = tree(far.0, count).place(&Opinion::default());
                    assert!(far.neighbors.contains(&NodeId(me)));
                }
                ends += place.neighbors.len() as u64;
            }
            assert_eq!(ends, 2 * (count - 1));
        }
    }

    #[test]
    fn the_next_in_line_takes_over_from_a_suspect() {
        let heir = tree(1, 5).place(&suspecting([0]));
        assert_eq!((heir.uplink, heir.neighbors), (None, nodes([2, 3, 4])));
        let other = tree(3, 5).place(&suspecting([0]));
        assert_eq!((other.uplink, other.neighbors), (Some(NodeId(1)), nodes([1])));
        // In a deeper tree, the root takes the children of an inner node.
        let root = tree(0, 60).place(&suspecting([1]));
        assert_eq!(root.neighbors, nodes((2..=24).chain(25..=48)));
    }

    #[test]
    fn the_first_node_that_relays_pushes_to_those_that_do_not() {
        let opinion = Opinion { leaves: nodes([0, 1, 4]).into_iter().collect(), ..suspecting([]) };
        let first = tree(2, 6).place(&opinion);
        assert_eq!((first.uplink, first.neighbors), (None, nodes([0, 1, 3, 4, 5])));
        let other = tree(3, 6).place(&opinion);
        assert_eq!((other.uplink, other.neighbors), (Some(NodeId(2)), nodes([2])));
    }

    #[test]
    fn a_peer_is_believed_about_its_uplink_unless_that_is_a_suspect() {
        let uplinks = BTreeMap::from([(NodeId(3), NodeId(2))]);
        let mut opinion = Opinion { uplinks, ..suspecting([]) };
        assert_eq!(tree(2, 5).place(&opinion).neighbors, nodes([0, 3]));
        assert_eq!(tree(0, 5).place(&opinion).neighbors, nodes([1, 2, 4]));
        opinion.suspects.insert(NodeId(2));
        assert_eq!(tree(0, 5).place(&opinion).neighbors, nodes([1, 3, 4]));
    }

    proptest! {
        #[test]
        fn peers_of_which_nothing_is_known_make_no_difference(
            (me, count) in (1..80_u64).prop_flat_map(|count| (0..count, Just(count))),
            suspects in vec(0..80_u64, 0..6),
            leaves in vec(0..80_u64, 0..6),
            uplinks in vec((0..80_u64, 0..80_u64), 0..6),
        ) {
            let is_other = |number: &u64| *number != me;
            let uplinks = uplinks.into_iter().filter(|(peer, _)| is_other(peer));
            let opinion = Opinion {
                suspects: nodes(suspects.into_iter().filter(is_other)).into_iter().collect(),
                leaves: nodes(leaves.into_iter().filter(is_other)).into_iter().collect(),
                uplinks: uplinks.map(|(peer, uplink)| (NodeId(peer), NodeId(uplink))).collect(),
                others: Vec::new(),
            };
            let all = Opinion { others: nodes(0..count), ..opinion.clone() };
            let tree = tree(me, count);
            prop_assert_eq!(tree.place(&opinion), tree.place(&all));
        }
    }
}
