//! The course's third task, **failure**: forward along a given tree, and bypass a neighbor that doesn't acknowledge.
//!
//! 1. [`Node::spread_on_given_tree`] forwards a new value to the neighbors, and each neighbor's link remembers the forward.
//! 2. [`Node::on_push`] acknowledges the forward, and [`Node::on_plain_answer`] takes it off the link.
//! 3. After 500 ms without an acknowledgement, [`Node::on_timeout`] finds the forward.
//! 4. [`Node::bypass`] sends the value directly to the nodes behind the silent neighbor, and counts that.
//! 5. Those nodes forward the value as usual, also to the silent neighbor, which may be alive. But
//!    [`Node::on_direct_delivery`] keeps them from bypassing that neighbor again, which would flood the cluster.
//!
//! Nodes send each other `broadcast` and `broadcast_ack`. A client sends `topology`, `check_acks`, and `failure_stats`, and
//! `requests.rs` in `gossiper-maelstrom` answers those.
//!
//! Plain messages and frames are two encodings of these steps. In both, each value waits for its own time-out, also at a
//! neighbor that has been silent before. `link/silence.rs` repairs what a silent peer has missed, once that peer answers.
//! [`Node::partners_behind_suspects`] recovers the values that a dead neighbor has acknowledged, but not passed on.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::link::{Rates, Rtt, Surroundings};
use crate::node::Node;
use crate::overlay::{Overlay, TreeKind};
use crate::peers::Speaks;
use crate::receive::Learned;
use crate::store::{Delivery, ValueIx, Via};
use crate::{Message, MessageId, NodeId, Output, Payload, RumorId, Strategy};

impl Node {
    /// Forwards a new value to all neighbors but the one that it came from.
    pub(crate) fn spread_on_given_tree(&mut self, value: ValueIx, from: Option<NodeId>) {
        for place in 0..self.place.neighbors.len() {
            let to = self.place.neighbors[place];
            if Some(to) != from {
                self.forward(to, value, from.is_some());
            }
        }
    }

    /// Sends a value, and awaits its acknowledgement. On the value's first hop, `has_traveled` is false.
    fn forward(&mut self, to: NodeId, value: ValueIx, has_traveled: bool) {
        if self.speaks_frames(to) {
            return self.link(to).enqueue(value);
        }
        let (id, now) = (self.push_plainly(to, value, has_traveled), self.now);
        self.link(to).plain.on_sent(id, now, value);
    }

    /// Handles an eager push along the tree, or a direct delivery.
    pub(crate) fn on_push(
        &mut self,
        from: NodeId,
        id: Option<MessageId>,
        payload: &Payload,
        hops: Option<u32>,
        name: Option<RumorId>,
    ) {
        let delivery = Delivery { via: Via::Tree, hops: hops.unwrap_or(0).saturating_add(1) };
        let learned = self.learn(from, payload, name, delivery);
        // A node must not acknowledge what it can't keep.
        if let Some(of) = id.filter(|_| learned != Learned::Refused) {
            self.send(from, Message::Ack { of }, false);
        }
        if let Learned::New(value) = learned {
            self.push_later(value, Some(from));
        }
    }

    /// A peer has answered a plain message: a sync if `is_sync`, or else a push.
    pub(crate) fn on_plain_answer(&mut self, from: NodeId, of: MessageId, is_sync: bool) {
        self.unshared.on_answer(of);
        let acked = self.links.get_mut(&from).and_then(|link| link.plain.on_ack(of));
        if let Some(link) = self.links.get_mut(&from)
            && let Some(value) = link.plain.on_late_ack(self.now, of)
        {
            link.on_holder(value);
        }
        self.end_suspicion(from, is_sync);
        if let Some((sent, value)) = acked {
            self.usual_rtt = Some(Rtt::with(self.usual_rtt, self.now - sent));
            self.note_holder(value, from);
            self.unshared.on_held(value);
        }
    }

    /// A peer hasn't acknowledged something in time. The node bypasses it for each value whose time is up.
    pub(crate) fn on_timeout(&mut self, silent: NodeId, around: &Surroundings) {
        let (now, rates) = (self.now, Rates::of(&self.config));
        let is_neighbor = !self.overlay.is_direct(silent);
        let round_trip = self.usual_rtt.map_or(rates.timeout, Rtt::timeout);
        let is_new = self.link(silent).on_silence(now, &rates, is_neighbor);
        if is_new && !is_neighbor && round_trip >= rates.timeout {
            // On a slow network, all direct deliveries time out. Their late acknowledgements save the probes.
            self.link(silent).probe(now + round_trip);
        }
        while self.has_budget()
            && let Some(value) = self.link(silent).take_overdue_plain(now, around)
        {
            self.bypass(silent, value);
        }
        if self.link(silent).take_skipped() && is_neighbor {
            // The neighbor should have got some values through a digest, and passed them on.
            self.behind(silent).into_iter().for_each(|peer| self.link(peer).schedule_digest());
        }
        if self.link(silent).bypassed_by.is_some() {
            // This neighbor may have become a suspect, or have been bypassed by another node than before.
            self.refresh_place();
        }
    }

    /// Delivers a value directly to the nodes behind a silent peer, unless another node has done so.
    pub(crate) fn bypass(&mut self, silent: NodeId, value: ValueIx) {
        if self.overlay.is_direct(silent) && !self.stranded.0.remove(&(value, silent)) {
            // A direct delivery has failed. The nodes behind its receiver have got their own.
            return self.link(silent).on_missed(value);
        }
        let is_served = self.served.contains(value, silent);
        let mut receivers = if is_served { Vec::new() } else { self.behind(silent) };
        receivers.retain(|&to| !self.holders.contains(value, to));
        for &to in &receivers {
            self.note_holder(value, to);
            self.deliver_directly(to, value);
        }
        receivers.retain(|to| !self.blocked.contains(to));
        self.report_undelivered(silent, value, &receivers);
    }

    /// The nodes that may lie behind a neighbor.
    fn behind(&self, neighbor: NodeId) -> Vec<NodeId> {
        match &self.overlay {
            Overlay::Given(topology) => topology.behind(neighbor, &self.members),
            _ => Vec::new(),
        }
    }

    fn deliver_directly(&mut self, to: NodeId, value: ValueIx) {
        if !self.overlay.is_direct(to) {
            // The node knows only a part of the tree. This neighbor's forward has a time-out already.
            self.push_once(to, value, true);
        } else if self.has_budget() {
            self.forward(to, value, true);
        } else {
            self.link(to).enqueue(value);
        }
    }

    /// Counts a forward that has timed out and its direct deliveries, and tells the host.
    pub(crate) fn report_undelivered(&mut self, neighbor: NodeId, value: ValueIx, to: &[NodeId]) {
        self.stats.failures += 1;
        self.stats.direct_deliveries += to.len() as u64;
        self.unshared.failed_at = Some(self.now);
        let payload = self.store.payload(value);
        self.outbox.push(Output::Undelivered { neighbor, payload, direct: to.len() });
        self.outbox.name_receivers(to);
    }

    /// A peer that isn't a neighbor has pushed a value. It has bypassed some node on the way here, so that side of the tree
    /// is served. If this node doesn't know the whole tree, any neighbor may lead there.
    pub(crate) fn on_direct_delivery(&mut self, value: ValueIx, from: NodeId) {
        let toward = self.overlay.hop_toward(from);
        for &neighbor in toward.as_ref().map_or(self.overlay.neighbors(), core::slice::from_ref) {
            self.served.insert(value, neighbor, self.config.awaited_max);
            if self.config.strategy == Strategy::Tree {
                self.links.entry(neighbor).and_modify(|link| link.bypassed_by = Some(from));
            }
        }
    }

    /// A dead neighbor may have acknowledged a value, and died before it could repeat a lost forward. No time-out finds that
    /// value, and the pure tree has no rounds. So its nodes compare their values with the node that has bypassed a suspect.
    pub(crate) fn partners_behind_suspects(&self) -> Vec<NodeId> {
        let links = self.overlay.neighbors().iter().filter_map(|neighbor| self.links.get(neighbor));
        let partners = links.filter(|link| link.is_suspect()).filter_map(|link| link.bypassed_by);
        let partners =
            partners.filter(|&it| self.overlay.is_direct(it) && self.members.is_peer(it));
        let may_compare = |&peer: &NodeId| match self.speaks(peer) {
            Speaks::Frames => true,
            // Another program expects no timed traffic during the first gossip interval.
            Speaks::Unknown => self.started_at + self.config.gossip_interval <= self.now,
            Speaks::Plain => false,
        };
        partners.filter(may_compare).collect()
    }

    /// The node has got another topology. Its place is still the old one.
    pub(crate) fn on_other_tree(&mut self) {
        for (&peer, link) in &mut self.links {
            if self.overlay.is_direct(peer) && self.place.neighbors.contains(&peer) {
                for value in link.under_way() {
                    self.stranded.insert(value, peer, self.config.awaited_max);
                }
            } else if !self.overlay.is_given() && link.is_suspect() {
                // Only on a given tree do values wait for a suspect. The digests of the new tree spread them.
                link.take_undelivered();
            }
        }
    }

    /// Notes that a peer has a value, or gets it directly. Only a node that knows a part of the tree needs this, because it
    /// bypasses to all nodes that it doesn't know to have the value.
    pub(crate) fn note_holder(&mut self, value: ValueIx, peer: NodeId) {
        if self.tree_kind() == TreeKind::Partial {
            self.holders.insert(value, peer, self.config.awaited_max);
        }
    }

    /// Gossip has brought a new value from a peer that isn't a neighbor. No bypass returns the value to that peer.
    pub(crate) fn note_source(&mut self, value: ValueIx, peer: NodeId) {
        self.holders.insert(value, peer, self.config.awaited_max);
    }
}

/// Pairs of a recent value and a peer.
#[derive(Debug, Default)]
pub(crate) struct Notes(BTreeSet<(ValueIx, NodeId)>);

impl Notes {
    /// Beyond `max` pairs, the oldest value loses one.
    fn insert(&mut self, value: ValueIx, peer: NodeId, max: usize) {
        self.0.insert((value, peer));
        if self.0.len() > max.max(1) {
            self.0.pop_first();
        }
    }

    fn contains(&self, value: ValueIx, peer: NodeId) -> bool {
        self.0.contains(&(value, peer))
    }
}
