//! The computed tree of a host that isn't connected to all members.

use super::{Place, View};
use crate::NodeId;
use crate::members::Roster;

/// How a host is connected to the cluster. It only matters for a computed tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum Shape {
    /// The node's peers are all other members.
    #[default]
    Mesh,
    /// The node's peers are only some members, and each says which one is its uplink. Large rumors take
    /// the same tree as all others.
    Sparse {
        /// The uplink while it is a peer and answers. Otherwise, the first peer that answers takes its
        /// place. Only nodes before this one count, so there are no cycles.
        uplink: Option<NodeId>,
    },
}

impl Shape {
    /// Whether the node's peers are only some members.
    #[must_use]
    pub fn is_sparse(self) -> bool {
        matches!(self, Self::Sparse { .. })
    }
}

/// Finds a node's place if its shape is [`Shape::Sparse`].
pub(crate) fn sparse_place(wanted: Option<NodeId>, members: &Roster, view: &impl View) -> Place {
    let answering = || members.peers().filter(|&peer| !view.is_suspect(peer));
    let before = answering().take_while(|&peer| peer < members.me());
    let uplink = before.min_by_key(|&peer| Some(peer) != wanted);
    let is_neighbor =
        |&peer: &NodeId| Some(peer) == uplink || view.uplink_of(peer) == Some(members.me());
    Place { uplink, neighbors: answering().filter(is_neighbor).collect() }
}
