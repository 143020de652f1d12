//! The invariants that a node keeps between any two inputs, whatever its peers have sent.
//!
//! Each part of the node asserts its own invariants beside its fields. This file calls those checks,
//! and asserts that the parts agree with each other.

use crate::node::{BACKLOG_MAX, Node};
use crate::store::ValueIx;

impl Node {
    /// Panics if the node's state contradicts itself, which is always a bug in this crate.
    ///
    /// The protocol's tests and the lab's swarm call this between inputs. The node itself never does,
    /// because the check visits every link and every payload. Without debug assertions, it is empty.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        if cfg!(debug_assertions) {
            assert!(self.outbox.is_empty(), "the node has kept outputs from its host");
            self.store.check_invariants();
            self.streams.check_invariants(&self.store);
            self.digester.check_invariants(&self.store, &self.streams);
            self.unshared.check_invariants(&self.store);
            self.check_values();
            self.check_links();
            self.check_place();
        }
    }

    fn check_values(&self) {
        // A digest lists only names. So a value without one must wait for a name, or no comparison
        // would ever find that a peer lacks the value.
        assert!(self.unnamed.is_sorted(), "the values that wait for a name are out of order");
        for value in self.store.values_with_bytes() {
            assert!(
                self.store.name(value).is_some() || self.unnamed.binary_search(&value).is_ok(),
                "{value:?} has no name, and doesn't wait for one"
            );
        }
        assert!(self.backlog.len() <= BACKLOG_MAX, "too many values wait to be pushed");
        assert!(self.lost.is_subset(&self.unreadable), "a readable payload counts as lost");
    }

    fn check_links(&self) {
        let unused = ValueIx(self.store.len() as u64);
        for (&peer, link) in &self.links {
            assert_ne!(peer, self.me, "the node has a link to itself");
            link.check_invariants(peer, unused, self.frame_numbers_used, self.overlay.is_given());
        }
        for (&peer, transfer) in &self.transfers {
            assert!(self.members.is_peer(peer), "{peer} catches up, but isn't a peer");
            transfer.check_invariants(peer);
        }
    }

    fn check_place(&self) {
        let (uplink, neighbors) = (self.place.uplink, &self.place.neighbors);
        assert!(neighbors.is_sorted_by(|a, b| a < b), "the neighbors are unsorted: {neighbors:?}");
        assert!(
            uplink.is_none_or(|uplink| neighbors.contains(&uplink)),
            "the uplink {uplink:?} isn't among the neighbors {neighbors:?}"
        );
        for peer in self.place.targets() {
            let Some(link) = self.links.get(&peer) else {
                assert!(!neighbors.contains(&peer), "the neighbor {peer} has no link");
                continue;
            };
            assert!(
                self.overlay.is_given() || !link.is_suspect(),
                "the node pushes to the suspect {peer}"
            );
        }
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;
    use crate::{Config, Input, Instant, NodeId, Outbox, Payload, StreamDigest, Topology};

    /// Damages a sound node that has one kept payload in flight to its neighbor, and checks it again.
    fn check_after(damage: impl FnOnce(&mut Node)) {
        let (me, now, mut outbox) = (NodeId(0), Instant::START, Outbox::default());
        let mut node = Node::new(me, &[NodeId(1)], Config::default(), 1, 1, now);
        node.handle(now, Input::Topology(Topology::computed(me)), &mut outbox);
        node.handle(now, Input::Broadcast(Payload::kept(5)), &mut outbox);
        node.check_invariants();
        damage(&mut node);
        node.check_invariants();
    }

    #[test]
    #[should_panic(expected = "which the store doesn't have")]
    fn a_payload_that_only_the_store_has_forgotten_is_found() {
        check_after(|node| node.store.forget(ValueIx(0)));
    }

    #[test]
    #[should_panic(expected = "the store has names that the streams lack")]
    fn a_payload_that_only_its_stream_has_forgotten_is_found() {
        check_after(|node| node.streams.forget(node.store.name(ValueIx(0)).unwrap()));
    }

    #[test]
    #[should_panic(expected = "the summary doesn't match the streams")]
    fn a_summary_that_counts_other_rumors_is_found() {
        let other = StreamDigest { origin: NodeId(1), incarnation: 1, upto: 1, beyond: [].into() };
        check_after(|node| node.digester.count(&other, 1));
    }

    #[test]
    #[should_panic(expected = "which the node has never had")]
    fn a_link_that_owes_an_unknown_value_is_found() {
        check_after(|node| node.link(NodeId(1)).owe(ValueIx(1)));
    }
}
