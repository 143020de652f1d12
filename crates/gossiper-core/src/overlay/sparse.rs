//! The tree of a host that isn't connected to all members.

use super::{Place, View};
use crate::NodeId;
use crate::members::Roster;

/// A tree in which the host proposes the uplink, and children introduce themselves.
///
/// Invariant: an uplink comes before its child in the member list, so there are no cycles.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sparse {
    /// The uplink that the host proposes.
    pub(super) wanted: Option<NodeId>,
}

impl Sparse {
    /// Finds the node's place. If the wanted uplink doesn't answer, the first peer that does takes over.
    pub(super) fn place(self, members: &Roster, view: &impl View) -> Place {
        let answering = || members.peers().filter(|&peer| !view.is_suspect(peer));
        let before = answering().take_while(|&peer| peer < members.me());
        let uplink = before.min_by_key(|&peer| Some(peer) != self.wanted);
        let is_neighbor =
            |&peer: &NodeId| Some(peer) == uplink || view.uplink_of(peer) == Some(members.me());
        Place { uplink, neighbors: answering().filter(is_neighbor).collect(), ..Place::default() }
    }

    /// Whether a push from a peer has bypassed another node. Any later node can be a child.
    pub(super) fn is_bypass(self, me: NodeId, from: NodeId) -> bool {
        from < me && Some(from) != self.wanted
    }
}
