//! Repeats the values that would die with this node.
//!
//! A node answers its client before any peer has the value. If the tree then fails, a silent neighbor
//! gets only probes, and anti-entropy needs three messages in a row to move a value. So a hybrid node
//! also sends its clients' unacknowledged values to one peer after another, until one answers.
//! While all neighbors answer in time, this sends nothing.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use crate::node::Node;
use crate::peers::Speaks;
use crate::store::{Store, ValueIx};
use crate::{Instant, Message, MessageId, NodeId, Strategy};

/// How many values are watched. Beyond that, the oldest is left to anti-entropy.
const VALUES_MAX: usize = 1_024;

/// A repeat takes no further value once it has this many bytes of payload.
const REPEAT_BYTES: usize = 64 << 10;

/// An answer counts if it is for one of this many latest repeats.
const REPEATS_MAX: usize = 16;

/// Without new values, the time between repeats doubles up to this.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The values of the node's own clients that no peer has acknowledged.
#[derive(Debug, Default)]
pub(crate) struct Unshared {
    /// Sorted, each with the time of its broadcast.
    values: VecDeque<(ValueIx, Instant)>,
    /// The latest repeats, each with its last value. A repeat also has all earlier values.
    repeats: VecDeque<(MessageId, ValueIx)>,
    repeated_at: Instant,
    repeated_to: Option<NodeId>,
    /// When a forward last timed out.
    pub(crate) failed_at: Option<Instant>,
}

impl Unshared {
    /// A peer has this value.
    pub(crate) fn on_held(&mut self, value: ValueIx) {
        if let Ok(place) = self.values.binary_search_by_key(&value, |&(value, _)| value) {
            self.values.remove(place);
        }
    }

    /// A peer has answered a plain message, which may be a repeat.
    pub(crate) fn on_answer(&mut self, of: MessageId) {
        if let Some(&(_, last)) = self.repeats.iter().find(|&&(id, _)| id == of) {
            self.values.retain(|&(value, _)| value > last);
        }
    }

    pub(crate) fn check_invariants(&self, store: &Store) {
        assert!(self.values.len() <= VALUES_MAX, "the node watches too many unshared values");
        assert!(self.repeats.len() <= REPEATS_MAX, "the node remembers too many repeats");
        assert!(self.values.iter().is_sorted(), "the unshared values are out of order");
        for &(value, _) in &self.values {
            // Only a kept payload can be forgotten, so a repeat always finds these bytes.
            assert!(!store.is_kept(value), "the store lacks the bytes of the unshared {value:?}");
        }
    }
}

impl Node {
    /// Watches a client's new value until a peer has it. Repeats are plain messages, so a host that
    /// allows only frames has to keep its values safe itself, as `gossiper-member` does on disk.
    pub(crate) fn watch_own(&mut self, value: ValueIx) {
        let is_hybrid = self.config.strategy == Strategy::Hybrid && self.overlay.is_tree();
        if is_hybrid && !self.config.only_frames {
            if self.unshared.values.len() == VALUES_MAX {
                self.unshared.values.pop_front();
            }
            self.unshared.values.push_back((value, self.now));
        }
    }

    /// When the next repeat is due.
    pub(crate) fn next_repeat(&self) -> Option<Instant> {
        let Unshared { values, repeated_at, failed_at, .. } = &self.unshared;
        let (&(_, oldest), &(_, newest)) = (values.front()?, values.back()?);
        if *failed_at < Some(oldest) && !self.links.values().any(|link| link.is_suspect()) {
            return None;
        }
        // Repeats are gossip, so a longer gossip interval makes them rarer too.
        let timeout = self.config.ack_timeout.max(self.config.gossip_interval / 2);
        let timeout = timeout.max(Duration::from_millis(1));
        // The remaining neighbors get the time to acknowledge, which they may delay by half a time-out.
        let delay = if self.place.neighbors.is_empty() { Duration::ZERO } else { timeout / 2 };
        let backoff = (*repeated_at - newest).min(WAIT_MAX);
        Some(oldest.max(*repeated_at) + timeout.saturating_add(delay).max(backoff))
    }

    /// Sends the next peer the unshared values, if that is due.
    pub(crate) fn repeat_unshared(&mut self) {
        if self.next_repeat().is_none_or(|at| at > self.now) {
            return;
        }
        self.unshared.repeated_at = self.now;
        let Some(to) = self.peer_for_repeat() else { return };
        self.unshared.repeated_to = Some(to);
        let (mut payloads, mut bytes, mut last) = (Vec::new(), 0, None);
        for &(value, _) in &self.unshared.values {
            if bytes >= REPEAT_BYTES {
                break;
            }
            bytes += self.store.size(value);
            payloads.push(self.store.payload(value));
            last = Some(value);
        }
        let Some(last) = last else { return };
        let announces = self.peers.announces_on_sync(to, true);
        if let Some(id) = self.send(to, Message::Sync { payloads }, announces) {
            self.unshared.repeats.truncate(REPEATS_MAX - 1);
            self.unshared.repeats.push_front((id, last));
        }
    }

    /// The next of the peers to which a round sends no values. The others get all values in each round.
    /// Each node begins behind its own id, and tries all peers before it tries one again.
    fn peer_for_repeat(&self) -> Option<NodeId> {
        // Another program expects no sync with values during the first gossip interval.
        let may_sync = self.started_at + self.config.gossip_interval <= self.now;
        let gets_no_values = |&peer: &NodeId| match self.speaks(peer) {
            Speaks::Frames => true,
            // If no peer has answered because the network is slow, each further node with the value
            // would run into the same time-outs. So only those count that the tree has tried.
            Speaks::Unknown => {
                may_sync && self.overlay.is_computed() && self.links.contains_key(&peer)
            }
            Speaks::Plain => false,
        };
        let last = self.unshared.repeated_to.unwrap_or(self.me);
        self.members.peers().filter(gets_no_values).min_by_key(|&peer| (peer <= last, peer))
    }
}
