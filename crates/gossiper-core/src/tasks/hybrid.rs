//! The course's fourth task, **hybrid**: forward along a tree at once, and let gossip rounds repair what it misses.
//!
//! 1. [`Node::learn_own`] takes a client's value, with 0 hops. The tree forwards it as in `failure.rs`, where each node adds
//!    a hop.
//! 2. Rounds run as in `rounds.rs`, and the tree also forwards the new values that they bring.
//! 3. [`Node::insert`] records the delivery path: it stores a value with the [`Delivery`] of its first copy, that is,
//!    the way and the hops, which `delivery_info` reports. It also counts the deliveries by tree and by gossip for `hybrid_stats`.
//! 4. Beyond the task, [`Node::on_round_with_tree`] skips most rounds while the tree works.
//!
//! A client sends `delivery_info` and `hybrid_stats`, and `requests.rs` in `gossiper-maelstrom` answers those.

use crate::node::Node;
use crate::overlay::Attachment;
use crate::receive::Learned;
use crate::schedule::Trust;
use crate::store::{Delivery, ValueIx, Via};
use crate::{NodeId, Output, Payload};

impl Node {
    /// Keeps a payload from the node's own application. Returns it if it is new.
    pub(crate) fn learn_own(&mut self, payload: &Payload) -> Option<ValueIx> {
        let delivery = Delivery { via: Via::Tree, hops: 0 };
        let value = self.insert(payload, delivery).if_new()?;
        self.name_as_own(value);
        Some(value)
    }

    /// Keeps a payload and delivers it, if it is new.
    pub(crate) fn insert(&mut self, payload: &Payload, delivery: Delivery) -> Learned {
        if self.refusal(payload).is_some() {
            // The node can be full and still know this payload.
            if let Some(known) = self.store.find(payload.key()) {
                return Learned::Known(known);
            }
            self.stats.payloads_refused += 1;
            return Learned::Refused;
        }
        if payload.place().is_some() {
            self.speak_only_frames();
        }
        let (value, is_new) = self.store.insert(payload, delivery);
        if !is_new {
            return Learned::Known(value);
        }
        match delivery.via {
            Via::Tree => self.stats.tree_deliveries += 1,
            Via::Gossip => self.stats.gossip_deliveries += 1,
        }
        self.stats.last_learning_round = self.stats.rounds;
        self.learned_at = self.now;
        self.outbox.push(Output::Deliver { place: value.0 as usize });
        Learned::New(value)
    }

    /// A timed round is due at a node with a tree. It skips most rounds while that tree works.
    pub(crate) fn on_round_with_tree(&mut self) {
        let (trust, quiet) = (self.trust(), self.now - self.learned_at);
        let one_in = trust.one_round_in(quiet, self.round_interval(), self.members.peer_count());
        let is_skipped = self.rng.below(one_in as usize) != 0;
        if is_skipped {
            return;
        }
        if matches!(trust, Trust::Troubled | Trust::Unconfirmed) {
            return self.begin_round(true);
        }
        // All neighbors answer and agree, so a full round would find nothing. An occasional one
        // with a single peer finds out if a neighbor is wrong.
        self.stats.rounds += 1;
        self.draw_partners(1).into_iter().for_each(|peer| self.ask(peer));
    }

    fn trust(&self) -> Trust {
        // If the uplink has died, no other node may be able to bypass it, and this node just sees silence.
        let is_on_its_own = self.overlay.attachment() == Attachment::ByChild;
        if self.is_troubled() || is_on_its_own && self.is_quiet() {
            Trust::Troubled
        } else if !self.is_well() {
            Trust::Unconfirmed
        } else if is_on_its_own {
            Trust::WellOnItsOwn
        } else {
            Trust::Well
        }
    }

    /// Whether the tree works, as far as the node can tell:
    ///
    /// - All neighbors understand frames, and none is a suspect.
    /// - The uplink has sent its summary, so the two compare. The root has no uplink, and any
    ///   neighbor will do.
    fn is_well(&self) -> bool {
        let has_told =
            |peer: &NodeId| self.links.get(peer).is_some_and(|link| link.told().is_some());
        let answers = |&peer: &NodeId| {
            self.speaks_frames(peer) && self.links.get(&peer).is_none_or(|link| !link.is_suspect())
        };
        // Right after the start, the link to the uplink compares by itself.
        let is_new = self.overlay.is_computed()
            && self.place.uplink.is_some()
            && self.now - self.started_at < self.round_interval().saturating_mul(2);
        is_new
            || self.place.neighbors.iter().all(answers)
                && match &self.place.uplink {
                    Some(uplink) => has_told(uplink),
                    None => self.place.targets().any(|peer| has_told(&peer)),
                }
    }

    /// Whether the tree has failed recently.
    pub(crate) fn is_troubled(&self) -> bool {
        self.schedule.is_troubled(self.now, self.round_interval())
    }

    /// Whether the tree has had time to deliver everything. If a comparison finds a difference now,
    /// the tree has failed, and others may lack the same values.
    pub(crate) fn is_quiet(&self) -> bool {
        self.now - self.learned_at > self.config.gossip_interval
    }
}
