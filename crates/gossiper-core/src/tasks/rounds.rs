//! The course's second task, **rounds**: in every interval, send all known values to K random peers.
//!
//! 1. [`Node::on_round_timer`] starts a round in each interval, and a client's `gossip_round` starts one at once.
//! 2. [`Node::begin_round`] draws K random peers, and [`Node::sync`] sends a peer all values. Two of gossiper's own nodes
//!    save that list: [`Node::ask`] leaves for `compare.rs`, which sends only what is missing.
//! 3. In [`Node::on_sync`], the peer stores the values, and answers with the number of new ones.
//!
//! Nodes send each other `gossip_sync` and `gossip_sync_ok`. A client sends `gossip_round` and `convergence`, and
//! `requests.rs` in `gossiper-maelstrom` answers those.

use alloc::vec::Vec;
use core::time::Duration;

use crate::node::Node;
use crate::receive::Learned;
use crate::store::{Delivery, ValueIx, Via};
use crate::{Instant, Message, MessageId, NodeId, Payload, Strategy};

/// How many bytes of payload fit into a plain sync. The next one to the same peer continues.
const SYNC_BYTES_MAX: usize = 1 << 20;

/// Payloads that arrive in a list without hops count as gossip over one hop.
pub(crate) const SYNCED: Delivery = Delivery { via: Via::Gossip, hops: 1 };

impl Node {
    /// When the next timed round is due.
    pub(crate) fn next_round(&self) -> Option<Instant> {
        let has_rounds = matches!(self.config.strategy, Strategy::Gossip | Strategy::Hybrid);
        has_rounds.then(|| self.schedule.next_round(self.round_interval()))
    }

    pub(crate) fn round_interval(&self) -> Duration {
        self.config.gossip_interval.max(Duration::from_millis(1))
    }

    /// Starts a round if one is due. Rounds that the node missed, for example because its process
    /// was paused, are left out. Only a node with a tree skips rounds.
    pub(crate) fn on_round_timer(&mut self) {
        if self.next_round().is_none_or(|at| at > self.now) {
            return;
        }
        self.schedule.on_round(self.now, self.store.len());
        if self.overlay.is_tree() { self.on_round_with_tree() } else { self.begin_round(true) }
    }

    /// Draws `fanout` peers and brings them up to date. The node compares with those that
    /// understand frames, and sends the others everything.
    pub(crate) fn begin_round(&mut self, is_timed: bool) {
        self.stats.rounds += 1;
        if self.store.is_empty() {
            return self.ask_for_first_values(is_timed);
        }
        for to in self.draw_partners(self.config.fanout) {
            if self.may_compare(to, is_timed) { self.ask(to) } else { self.sync(to, is_timed) }
        }
    }

    /// Sends all values in a plain message, or the next part of them.
    fn sync(&mut self, to: NodeId, is_timed: bool) {
        let start = *self.peers.synced(to) as usize;
        let (mut payloads, mut bytes) = (Vec::new(), 0);
        for value in self.store.values_from(start) {
            bytes += self.store.size(value);
            if bytes > SYNC_BYTES_MAX && !payloads.is_empty() {
                break;
            }
            payloads.push(self.store.payload(value));
        }
        let end = start + payloads.len();
        let is_computed = self.overlay.is_computed();
        let announces = is_timed && self.peers.announces_on_sync(to, is_computed);
        if self.send(to, Message::Sync { payloads }, announces).is_some() {
            *self.peers.synced(to) = if end == self.store.len() { 0 } else { end as u32 };
        }
    }

    /// Merges a peer's values, and answers with the number of new ones.
    pub(crate) fn on_sync(&mut self, from: NodeId, id: Option<MessageId>, payloads: Vec<Payload>) {
        let new_count = self.take_in(from, payloads);
        if let Some(of) = id {
            self.send(from, Message::SyncOk { of, new_count }, false);
        }
        if self.speaks_frames(from) {
            self.ask_for_difference(from);
        }
    }

    /// Keeps payloads that arrived without names or hops. Returns how many were new.
    pub(crate) fn take_in(&mut self, from: NodeId, payloads: Vec<Payload>) -> u64 {
        let learned = payloads.iter().map(|payload| self.learn(from, payload, None, SYNCED));
        let new: Vec<ValueIx> = learned.filter_map(Learned::if_new).collect();
        if self.overlay.is_computed() {
            self.pass_on(from, &new, false);
        } else {
            new.iter().for_each(|&value| self.push_later(value, Some(from)));
        }
        new.len() as u64
    }
}
