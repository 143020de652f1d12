//! Trees: which nodes push to each other, and which node takes over when one fails.
//!
//! The host gives a tree, or all nodes compute the same one from the member list, or each node
//! of a large cluster chooses its uplink. Next to the computed tree, each large rumor has a tree of
//! its own.

mod computed;
mod given;
mod own_tree;
mod shape;
mod sparse;

use alloc::vec::Vec;

use computed::Computed;
pub use computed::TREE_CHILDREN_MAX;
pub use given::Topology;
pub(crate) use own_tree::{LARGE, OwnTree};
pub use shape::Shape;
use sparse::Sparse;

use crate::members::Roster;
use crate::{NodeId, RumorId};

/// The overlay that a node pushes on.
#[derive(Debug)]
pub(crate) enum Overlay {
    /// No tree. Values go to random peers.
    Random,
    Given(Topology),
    Computed(Computed),
    Sparse(Sparse),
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

/// Which end of a link notices that it belongs to the tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Attachment {
    /// A node knows its children, and serves those of a dead neighbor.
    ByParent,
    /// A node knows only the children that have introduced themselves. If it dies, they just see
    /// silence.
    ByChild,
}

impl Overlay {
    /// Chooses the tree that nodes find without a given topology.
    pub(crate) fn computed(members: &Roster, shape: Shape) -> Self {
        match shape {
            Shape::Mesh => Self::Computed(Computed::new(members.clone())),
            Shape::Sparse { uplink } => Self::Sparse(Sparse { wanted: uplink }),
        }
    }

    /// Whether the nodes find the tree by themselves.
    pub(crate) fn is_computed(&self) -> bool {
        !matches!(self, Self::Random | Self::Given(_))
    }

    pub(crate) fn attachment(&self) -> Attachment {
        match self {
            Self::Random | Self::Given(_) | Self::Computed(_) => Attachment::ByParent,
            Self::Sparse(_) => Attachment::ByChild,
        }
    }

    /// The node's neighbors in the tree, whether they answer or not.
    pub(crate) fn neighbors(&self) -> &[NodeId] {
        match self {
            Self::Random => &[],
            Self::Given(topology) => topology.neighbors(),
            Self::Computed(tree) => tree.neighbors(),
            Self::Sparse(tree) => tree.wanted.as_slice(),
        }
    }

    /// Whether a tree brings the node values. A given one that links it to no other node doesn't.
    pub(crate) fn is_tree(&self) -> bool {
        match self {
            Self::Random => false,
            Self::Given(topology) => !topology.neighbors().is_empty(),
            Self::Computed(_) | Self::Sparse(_) => true,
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
            Self::Sparse(tree) => tree.place(members, view),
        }
    }

    /// The tree of a large rumor, if such rumors have their own.
    pub(crate) fn own_tree(&self, id: RumorId, size: usize) -> Option<OwnTree<'_>> {
        match self {
            Self::Computed(tree) => Some(OwnTree::new(tree.members(), id, size)),
            Self::Random | Self::Given(_) | Self::Sparse(_) => None,
        }
    }

    /// Whether a rumor would have come from another peer if all nodes answered.
    pub(crate) fn is_bypass(&self, me: NodeId, from: NodeId, own: Option<OwnTree<'_>>) -> bool {
        match (self, own) {
            (Self::Sparse(tree), _) => tree.is_bypass(me, from),
            (_, Some(tree)) => !tree.children(from).any(|child| child == me),
            (_, None) => !self.neighbors().contains(&from),
        }
    }

    /// The neighbor that is on the way to a node, if the host gave the tree.
    pub(crate) fn hop_toward(&self, node: NodeId) -> Option<NodeId> {
        match self {
            Self::Given(topology) => topology.hop_toward(node),
            _ => None,
        }
    }

    /// The member list or the shape has changed. A given tree stays as it is.
    pub(crate) fn update(&mut self, members: &Roster, shape: Shape) {
        match self {
            Self::Random => {}
            Self::Given(topology) => topology.explore(members.peers()),
            _ => *self = Self::computed(members, shape),
        }
    }
}
