//! Trees: which nodes push to each other, and which node takes over when one fails.
//!
//! The host gives a tree, or all nodes compute the same one from the member list, or each node
//! of a large cluster chooses its uplink. Next to the computed tree, each large rumor has a tree of
//! its own. With zones, each zone has such trees, and their roots push to each other.

mod computed;
mod given;
mod own_tree;
mod shape;
mod sparse;
mod zoned;

use alloc::boxed::Box;
use alloc::vec::Vec;

use computed::Computed;
pub use computed::TREE_CHILDREN_MAX;
pub use given::Topology;
pub(crate) use own_tree::{LARGE, OwnTree};
pub use shape::Shape;
use sparse::Sparse;
use zoned::{Crossings, Zoned};

use crate::members::Roster;
use crate::{NodeId, RumorId, Zones};

/// The overlay that a node pushes on.
#[derive(Debug)]
pub(crate) enum Overlay {
    /// No tree. Values go to random peers.
    Random,
    Given(Topology),
    Computed(Computed),
    Sparse(Sparse),
    Zoned(Box<Zoned>),
}

/// Which tree a node pushes on, and how much of it the node knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TreeKind {
    /// There is no tree, and values go to random peers.
    None,
    /// The host has given one tree with all members. So the node knows which nodes lie behind each neighbor.
    Whole,
    /// The host has given other links, such as only the node's own. Any node may lie behind a neighbor.
    Partial,
    /// The nodes compute a tree from the member list.
    Computed,
}

/// A node's peers, as far as an overlay needs to know them.
pub(crate) trait View {
    /// Whether a peer doesn't answer.
    fn is_suspect(&self, peer: NodeId) -> bool;

    /// Whether a peer is another program, which may not pass values on.
    fn is_leaf(&self, peer: NodeId) -> bool;

    /// A peer's latest uplink.
    fn uplink_of(&self, peer: NodeId) -> Option<NodeId>;

    /// Whether a peer has announced that it has no uplink.
    fn is_root(&self, _peer: NodeId) -> bool {
        false
    }

    /// Whether a peer has answered since another one became a suspect.
    fn has_outlasted(&self, _peer: NodeId, _suspect: NodeId) -> bool {
        true
    }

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
    pub(crate) crossings: Crossings,
}

impl Place {
    /// All nodes that the node pushes any values to.
    pub(crate) fn targets(&self) -> impl Iterator<Item = NodeId> {
        self.neighbors.iter().copied().chain(self.crossings.targets())
    }

    pub(crate) fn is_child(&self, peer: NodeId) -> bool {
        self.uplink != Some(peer) && self.neighbors.binary_search(&peer).is_ok()
    }

    /// The uplink in the node's frames to a peer.
    pub(crate) fn announced_to(&self, peer: NodeId) -> Option<NodeId> {
        self.uplink.or_else(|| self.crossings.requests.get(&peer).copied())
    }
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
    pub(crate) fn computed(members: &Roster, shape: Shape, zones: &Zones) -> Self {
        match shape {
            _ if !zones.is_empty() => Self::Zoned(Box::new(Zoned::new(members, shape, zones))),
            Shape::Mesh => Self::Computed(Computed::new(members.clone())),
            Shape::Sparse { uplink } => Self::Sparse(Sparse { wanted: uplink }),
        }
    }

    pub(crate) fn kind(&self) -> TreeKind {
        match self {
            Self::Random => TreeKind::None,
            Self::Given(topology) if topology.is_whole() => TreeKind::Whole,
            Self::Given(_) => TreeKind::Partial,
            Self::Computed(_) | Self::Sparse(_) | Self::Zoned(_) => TreeKind::Computed,
        }
    }

    /// Whether the host has given the tree.
    pub(crate) fn is_given(&self) -> bool {
        matches!(self, Self::Given(_))
    }

    /// Whether the nodes find the tree by themselves.
    pub(crate) fn is_computed(&self) -> bool {
        !matches!(self, Self::Random | Self::Given(_))
    }

    pub(crate) fn attachment(&self) -> Attachment {
        match self {
            Self::Random | Self::Given(_) | Self::Computed(_) => Attachment::ByParent,
            Self::Sparse(_) => Attachment::ByChild,
            Self::Zoned(zoned) => zoned.attachment(),
        }
    }

    pub(crate) fn has_zones(&self) -> bool {
        matches!(self, Self::Zoned(_))
    }

    /// Whether a node is in another zone.
    pub(crate) fn is_far(&self, node: NodeId) -> bool {
        matches!(self, Self::Zoned(zoned) if zoned.is_far(node))
    }

    /// The peers that anti-entropy prefers: those in the node's zone that answer, and a border's partner.
    pub(crate) fn preferred(&self, place: &Place, view: &impl View) -> Vec<NodeId> {
        let Self::Zoned(zoned) = self else { return Vec::new() };
        let mates = zoned.mates().filter(|&mate| !view.is_suspect(mate));
        mates.chain(place.crossings.partner()).collect()
    }

    /// The nodes in other zones that get a value, besides the neighbors.
    pub(crate) fn across(
        &self,
        place: &Place,
        origin: Option<NodeId>,
        from: Option<NodeId>,
    ) -> Vec<NodeId> {
        match self {
            Self::Zoned(zoned) => zoned.across(place, origin, from),
            _ => Vec::new(),
        }
    }

    /// The node's neighbors in the tree, whether they answer or not.
    pub(crate) fn neighbors(&self) -> &[NodeId] {
        match self {
            Self::Random => &[],
            Self::Given(topology) => topology.neighbors(),
            Self::Computed(tree) => tree.neighbors(),
            Self::Sparse(tree) => tree.wanted.as_slice(),
            Self::Zoned(zoned) => zoned.neighbors(),
        }
    }

    /// Whether a tree brings the node values. A given one that links it to no other node doesn't.
    pub(crate) fn is_tree(&self) -> bool {
        match self {
            Self::Random => false,
            Self::Given(topology) => !topology.neighbors().is_empty(),
            Self::Computed(_) | Self::Sparse(_) | Self::Zoned(_) => true,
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
            Self::Given(topology) => topology.place(),
            Self::Computed(tree) => tree.place(view),
            Self::Sparse(tree) => tree.place(members, view),
            Self::Zoned(zoned) => zoned.place(members, view),
        }
    }

    /// The tree of a large rumor, if such rumors have their own.
    pub(crate) fn own_tree(&self, id: RumorId, size: usize) -> Option<OwnTree<'_>> {
        match self {
            Self::Computed(tree) => Some(OwnTree::new(tree.members(), id, size)),
            Self::Zoned(zoned) => zoned.own_tree(id, size),
            Self::Random | Self::Given(_) | Self::Sparse(_) => None,
        }
    }

    /// Whether a rumor would have come from another peer if all nodes answered.
    pub(crate) fn is_bypass(
        &self,
        me: NodeId,
        from: NodeId,
        origin: Option<NodeId>,
        own_tree: Option<OwnTree<'_>>,
    ) -> bool {
        match (self, own_tree) {
            (Self::Zoned(zoned), own_tree) => zoned.is_bypass(from, origin, own_tree),
            (Self::Sparse(tree), _) => tree.is_bypass(me, from),
            (_, Some(tree)) => !tree.leads(from, me),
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

    /// The member list, the shape, or a zone has changed. A given tree stays as it is.
    pub(crate) fn update(&mut self, members: &Roster, shape: Shape, zones: &Zones) {
        match self {
            Self::Random => {}
            Self::Given(topology) => topology.explore(members.peers()),
            _ => *self = Self::computed(members, shape, zones),
        }
    }
}
