//! A tree that the host gives.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::Place;
use crate::NodeId;
use crate::members::Roster;

/// The links between nodes, as far as one node knows them. They may cover the whole cluster or only
/// the node's own neighbors, and they may or may not form a tree.
#[derive(Clone, Debug)]
pub struct Topology {
    me: NodeId,
    /// The neighbors of each node. A link counts at both ends, even if only one end lists it.
    links: BTreeMap<NodeId, Vec<NodeId>>,
    has_cycle: bool,
    /// For each other node, the neighbor on the way to it.
    hops: BTreeMap<NodeId, NodeId>,
    /// Whether this is one tree with every member in it.
    is_whole: bool,
}

impl Topology {
    /// Creates a topology from the links that each node lists, as seen by `me`. A link counts even
    /// if only one end lists it. Links from a node to itself are ignored.
    #[must_use]
    pub fn new(me: NodeId, named: &[(NodeId, Vec<NodeId>)]) -> Self {
        let mut links: BTreeMap<NodeId, Vec<NodeId>> = BTreeMap::new();
        let mut seen = BTreeSet::new();
        // This node's own links come first, so that its neighbors keep the order in which it lists
        // them.
        let (own, others): (Vec<_>, Vec<_>) = named.iter().partition(|(node, _)| *node == me);
        for (node, neighbors) in own.into_iter().chain(others) {
            links.entry(*node).or_default();
            for neighbor in neighbors.iter().filter(|&neighbor| neighbor != node) {
                if seen.insert((*node.min(neighbor), *node.max(neighbor))) {
                    links.entry(*node).or_default().push(*neighbor);
                    links.entry(*neighbor).or_default().push(*node);
                }
            }
        }
        Self { me, has_cycle: has_cycle(&links), links, hops: BTreeMap::new(), is_whole: false }
    }

    /// Asks the node `me` to compute its tree from the member list. Nodes with the same member list
    /// compute the same shallow tree, and adapt it when members join, leave, or fall silent.
    ///
    /// This is the usual choice for [`Strategy::Hybrid`](crate::Strategy::Hybrid), which pushes to
    /// random peers until it gets a topology. The strategies without a tree have no use for it:
    /// `Gossip` ignores every topology, and `Flood` would find no neighbors here.
    #[must_use]
    pub fn computed(me: NodeId) -> Self {
        // A node replaces every topology that isn't a tree with the computed one.
        Self::own_links(me, &[], true)
    }

    /// Creates a topology from the links of `me` alone. If the whole topology has a cycle, a node
    /// needs no more than that, and in a large cluster, the whole would take too much memory on
    /// every node.
    #[must_use]
    pub fn own_links(me: NodeId, neighbors: &[NodeId], has_cycle: bool) -> Self {
        Self { has_cycle, ..Self::new(me, &[(me, neighbors.to_vec())]) }
    }

    /// Whether there are two ways between some pair of nodes.
    #[must_use]
    pub fn has_cycle(&self) -> bool {
        self.has_cycle
    }

    /// Whether this node is part of the topology.
    pub(crate) fn names_me(&self) -> bool {
        self.links.contains_key(&self.me)
    }

    /// Finds the ways from this node to all others, in a cluster with these `peers`.
    pub(crate) fn explore(&mut self, peers: impl IntoIterator<Item = NodeId>) {
        self.hops.clear();
        let mut ahead: Vec<(NodeId, NodeId)> =
            self.neighbors().iter().map(|&neighbor| (neighbor, neighbor)).collect();
        while let Some((node, hop)) = ahead.pop() {
            if self.hops.insert(node, hop).is_none() {
                let further = self.neighbors_of(node).iter().filter(|&&far| far != self.me);
                ahead.extend(further.map(|&far| (far, hop)));
            }
        }
        self.is_whole = !self.has_cycle
            && self.links.keys().all(|node| *node == self.me || self.hops.contains_key(node))
            && peers.into_iter().all(|peer| self.hops.contains_key(&peer));
    }

    fn neighbors_of(&self, node: NodeId) -> &[NodeId] {
        self.links.get(&node).map_or(&[], Vec::as_slice)
    }
}

impl Topology {
    pub(crate) fn neighbors(&self) -> &[NodeId] {
        self.neighbors_of(self.me)
    }

    /// The nodes that may be behind a neighbor: those on its side of the tree, or all nodes if the
    /// tree isn't fully known. The neighbor itself isn't included.
    pub(crate) fn behind(&self, neighbor: NodeId, members: &Roster) -> Vec<NodeId> {
        if !self.is_whole || !self.neighbors().contains(&neighbor) {
            return members.peers().filter(|&peer| peer != neighbor).collect();
        }
        let behind = self.hops.iter().filter(|&(&node, &hop)| hop == neighbor && node != neighbor);
        behind.map(|(&node, _)| node).collect()
    }

    pub(crate) fn hop_toward(&self, node: NodeId) -> Option<NodeId> {
        self.hops.get(&node).copied().filter(|_| self.is_whole)
    }

    pub(super) fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Finds the node's place, which doesn't depend on who answers. Its uplink is the neighbor on the way to the first node
    /// of the tree, so each link has one upper end.
    pub(super) fn place(&self) -> Place {
        let first = self.hops.first_key_value().filter(|&(&first, _)| first < self.me);
        let mut neighbors = self.neighbors().to_vec();
        neighbors.sort_unstable();
        Place { uplink: first.map(|(_, &hop)| hop), neighbors, ..Place::default() }
    }
}

/// In a forest, the number of links is the number of nodes minus the number of trees. Any further
/// link closes a cycle.
fn has_cycle(links: &BTreeMap<NodeId, Vec<NodeId>>) -> bool {
    let mut reached = BTreeSet::new();
    let mut trees = 0;
    for &start in links.keys() {
        if !reached.insert(start) {
            continue;
        }
        trees += 1;
        let mut ahead = alloc::vec![start];
        while let Some(node) = ahead.pop() {
            ahead.extend(links[&node].iter().filter(|&&far| reached.insert(far)));
        }
    }
    let ends: usize = links.values().map(Vec::len).sum();
    ends / 2 + trees != links.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Members;

    fn nodes(numbers: &[u64]) -> Vec<NodeId> {
        numbers.iter().map(|&number| NodeId(number)).collect()
    }

    fn topology(me: u64, named: &[(u64, &[u64])], members: &[u64]) -> Topology {
        let named: Vec<_> = named.iter().map(|(node, far)| (NodeId(*node), nodes(far))).collect();
        let mut topology = Topology::new(NodeId(me), &named);
        topology.explore(roster(me, members).peers());
        topology
    }

    fn roster(me: u64, members: &[u64]) -> Roster {
        Roster::new(NodeId(me), Members::new(nodes(members)))
    }

    #[test]
    fn behind_a_neighbor_lies_its_side_of_the_tree_without_itself() {
        let line: &[(u64, &[u64])] = &[(0, &[1]), (1, &[0, 2, 4]), (2, &[1, 3]), (3, &[2])];
        let all = &[0, 1, 2, 3, 4];
        let line = topology(1, line, all);
        assert_eq!(line.neighbors(), nodes(&[0, 2, 4]));
        assert_eq!(line.behind(NodeId(2), &roster(1, all)), nodes(&[3]));
        assert_eq!(line.behind(NodeId(0), &roster(1, all)), []);
        assert_eq!(line.hop_toward(NodeId(3)), Some(NodeId(2)));
        assert_eq!(line.hop_toward(NodeId(1)), None);
    }

    #[test]
    fn a_link_named_at_one_end_is_a_link_at_both() {
        assert_eq!(topology(1, &[(0, &[1]), (1, &[])], &[0, 1]).neighbors(), nodes(&[0]));
    }

    #[test]
    fn own_neighbors_keep_the_order_in_which_they_were_named() {
        let star: &[(u64, &[u64])] = &[(1, &[5]), (5, &[3, 1, 2, 3, 5])];
        assert_eq!(topology(5, star, &[]).neighbors(), nodes(&[3, 1, 2]));
    }

    #[test]
    fn everyone_may_lie_behind_a_neighbor_in_a_part_of_a_tree() {
        let all = &[0, 1, 2, 3];
        for named in [&[(0, &[1][..])][..], &[(0, &[1]), (2, &[3])]] {
            let part = topology(0, named, all);
            assert!(!part.has_cycle());
            assert_eq!(part.behind(NodeId(1), &roster(0, all)), nodes(&[2, 3]));
            assert_eq!(part.hop_toward(NodeId(1)), None);
        }
    }

    #[test]
    fn own_links_tell_nothing_else_but_whether_there_is_a_cycle() {
        for has_cycle in [false, true] {
            let mut own = Topology::own_links(NodeId(1), &nodes(&[4, 0]), has_cycle);
            own.explore(nodes(&[0, 2, 4]));
            assert_eq!((own.neighbors(), own.has_cycle()), (&nodes(&[4, 0])[..], has_cycle));
            assert_eq!(own.hop_toward(NodeId(0)), None);
        }
    }

    #[test]
    fn two_ways_are_a_cycle_and_a_link_named_twice_is_not() {
        assert!(!topology(0, &[(0, &[1]), (1, &[0])], &[1]).has_cycle());
        assert!(topology(0, &[(0, &[1]), (1, &[2]), (2, &[0])], &[1, 2]).has_cycle());
        assert!(topology(0, &[(0, &[]), (1, &[2]), (2, &[3]), (3, &[1])], &[1]).has_cycle());
    }
}
