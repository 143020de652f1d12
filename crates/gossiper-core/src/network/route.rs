//! Tells a host which way values take.

use crate::NodeId;
use crate::node::Node;
use crate::store::ValueIx;

impl Node {
    /// The neighbor through which the node reaches the rest of the cluster at the moment. The root
    /// has none, and neither has a node that has taken over from it. On a given tree, the uplink stays the same
    /// while it is silent.
    #[must_use]
    pub fn uplink(&self) -> Option<NodeId> {
        self.place.uplink
    }

    /// How many hops the payload at this place has traveled, if the node holds it.
    #[must_use]
    pub fn hops(&self, place: usize) -> Option<u32> {
        let value = ValueIx(place as u64);
        self.store.has(value).then(|| self.store.delivery(value).hops)
    }

    /// Whether a peer that has just pushed the payload at this place has bypassed another node. If
    /// all nodes answered, the payload would have come from another peer.
    #[must_use]
    pub fn is_bypass(&self, from: NodeId, place: usize) -> bool {
        let value = ValueIx(place as u64);
        let is_held = self.store.has(value);
        let origin = if is_held { self.origin_of(value) } else { None };
        let own_tree = if is_held { self.own_tree(value) } else { None };
        self.overlay.is_bypass(self.me, from, origin, own_tree)
    }
}
