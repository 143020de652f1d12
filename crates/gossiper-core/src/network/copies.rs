//! Direct copies: in a small mesh, an origin also sends a small value to the members that aren't its neighbors.
//!
//! The computed tree of a small cluster is a star, so a value takes two hops, and waits for a time-out if the hub
//! has failed. A copy takes one hop. No node acknowledges or forwards it: the tree still does the reliable work.
//! The host decides whether its load allows copies, and carries them in a message of its own.

use alloc::vec::Vec;

use crate::node::Node;
use crate::overlay::{LARGE, Overlay};
use crate::receive::Learned;
use crate::store::{Delivery, ValueIx, Via};
use crate::{Instant, NodeId, Outbox, Payload, RumorId, TREE_CHILDREN_MAX};

/// How many copies may await their push. Beyond that, the node leaves the oldest to the digests.
const UNFORWARDED_MAX: usize = 1_024;

impl Node {
    /// The peers that should get a direct copy of this node's own payload at this place.
    ///
    /// There are some only for a payload below 1 KiB, on a computed tree of up to 25 members in a
    /// [mesh](crate::Shape::Mesh) without zones. Each copy costs a message, so send none under load.
    #[must_use]
    pub fn copy_receivers(&self, place: usize) -> Vec<NodeId> {
        let value = ValueIx(place as u64);
        let is_star = matches!(self.overlay, Overlay::Computed(_))
            && self.members.peer_count() <= TREE_CHILDREN_MAX;
        if !is_star || !self.store.has(value) || self.store.size(value) >= LARGE {
            return Vec::new();
        }
        self.members.peers().filter(|peer| !self.place.neighbors.contains(peer)).collect()
    }

    /// A [direct copy](Self::copy_receivers) has arrived from its origin. The node delivers it if it is new, as a
    /// value of the tree with one hop. It forwards the value only when that arrives again, in a frame. A wake-up
    /// is due at once.
    ///
    /// # Panics
    ///
    /// Like [`handle`](Self::handle).
    pub fn on_copy(&mut self, now: Instant, id: RumorId, payload: &Payload, outbox: &mut Outbox) {
        self.on_peer_input(now, id.origin, outbox, |node| {
            node.on_offered((id.origin, id.incarnation));
            let delivery = Delivery { via: Via::Tree, hops: 1 };
            if let Learned::New(value) = node.learn(id.origin, payload, Some(id), delivery) {
                node.unforwarded.insert(value);
                if node.unforwarded.len() > UNFORWARDED_MAX {
                    node.unforwarded.pop_first();
                }
            }
        });
    }
}
