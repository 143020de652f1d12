//! How a host is connected to the cluster.

use crate::NodeId;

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
