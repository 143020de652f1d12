//! Trees: which nodes push to each other, and which node takes over when one fails.
//!
//! The host gives a tree, or all nodes compute the same one from the member list. Next to the
//! computed tree, each large rumor has a tree of its own.

mod computed;
mod given;
mod own_tree;
mod shape;

use alloc::vec::Vec;

pub(crate) use computed::Computed;
pub use computed::TREE_CHILDREN_MAX;
pub use given::Topology;
pub(crate) use own_tree::{LARGE, OwnTree};
pub use shape::Shape;
pub(crate) use shape::sparse_place;

use crate::NodeId;
use crate::members::Roster;

/// The overlay that a node pushes on.
#[derive(Debug)]
pub(crate) enum Overlay {
    /// No tree. Values go to random peers.
    Random,
    Given(Topology),
    Computed(Computed),
}

/// A node's peers, as far as an overlay needs to know them.
pub(crate) trait View {
    /// Whether a peer doesn't answer.
    fn is_suspect(&self, peer: NodeId) -> bool;

    /// Whether a peer is another program, which may not pass values on.
    fn is_leaf(&self, peer: NodeId) -> bool;

    /// A peer's latest uplink.
    fn uplink_of(&self, peer: NodeId) -> Option<NodeId>;

    /// All peers that any of the methods above says something about, and possibly others.
    fn remarkable(&self) -> impl Iterator<Item = NodeId>;
}

/// A node's place in the tree, given which peers answer. All lists are sorted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Place {
    /// The neighbor through which the node reaches the rest of the cluster; `None` if it reaches
    /// the others itself.
    pub(crate) uplink: Option<NodeId>,
    /// The nodes that the node pushes to, including the uplink.
    pub(crate) neighbors: Vec<NodeId>,
}

impl Overlay {
    /// The node's neighbors in the tree, whether they answer or not.
    pub(crate) fn neighbors(&self) -> &[NodeId] {
        match self {
            Self::Random => &[],
            Self::Given(topology) => topology.neighbors(),
            Self::Computed(tree) => tree.neighbors(),
        }
    }

    /// Whether a tree brings the node values. A given one that links it to no other node doesn't.
    pub(crate) fn is_tree(&self) -> bool {
        match self {
            Self::Random => false,
            Self::Given(topology) => !topology.neighbors().is_empty(),
            Self::Computed(_) => true,
        }
    }

    /// Whether pushes between this node and a peer are direct deliveries. On a given tree, these
    /// are the pushes between nodes that aren't neighbors.
    pub(crate) fn is_direct(&self, peer: NodeId) -> bool {
        matches!(self, Self::Given(topology) if !topology.neighbors().contains(&peer))
    }

    /// Finds the node's place in the tree.
    pub(crate) fn place(&self, members: &Roster, view: &impl View) -> Place {
        match self {
            Self::Random => Place::default(),
            Self::Given(topology) => topology.place(members, view),
            Self::Computed(tree) => tree.place(view),
        }
    }

    /// The neighbor that is on the way to a node, if the host gave the tree.
    pub(crate) fn hop_toward(&self, node: NodeId) -> Option<NodeId> {
        match self {
            Self::Given(topology) => topology.hop_toward(node),
            Self::Random | Self::Computed(_) => None,
        }
    }

    /// The member list has changed. A given tree stays as it is.
    pub(crate) fn on_members_changed(&mut self, members: &Roster) {
        match self {
            Self::Random => {}
            Self::Given(topology) => topology.explore(members.peers()),
            Self::Computed(tree) => *tree = Computed::new(members.clone()),
        }
    }
}
