//! Anti-entropy between gossiper's own nodes. In a round, they don't send all values, but [compare](Node::compare) them:
//!
//! 1. One node sends its [`Summary`]. If the other has the same, it stays silent.
//! 2. Otherwise, the other sends an exact digest.
//! 3. Both send the rumors that the other lacks. For this, the first node sends its own digest too,
//!    if it lacks anything.
//!
//! No step depends on state from an earlier one. If a message gets lost, the next round starts
//! again. Demers et al. (1987, section 1.3) also compare checksums first. The digests are version
//! vectors with gaps, as in Golding's timestamped anti-entropy (1992).

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::node::Node;
use crate::overlay::Attachment;
use crate::peers::Speaks;
use crate::streams::RANGES_MAX;
use crate::{Frame, Message, NodeId, StreamDigest, Summary};

/// With zones, one partner in this many is drawn from the whole cluster, and the others from the own
/// zone. While new values keep coming, a far node lacks mostly what is on its way to it.
const ANY_ZONE_IN_DOUBT: usize = 2;
const ANY_ZONE_UNDER_LOAD: usize = 16;

impl Node {
    /// Whether a round compares with a peer, instead of sending it all values.
    pub(crate) fn may_compare(&self, peer: NodeId, is_timed: bool) -> bool {
        match self.speaks(peer) {
            Speaks::Frames => true,
            Speaks::Unknown => is_timed && self.overlay.is_computed(),
            Speaks::Plain => false,
        }
    }

    /// A node without values has nothing to send, but in a timed round it can ask a peer. If it has an uplink, that link
    /// already asks.
    pub(crate) fn ask_for_first_values(&mut self, is_timed: bool) {
        let has_uplink = self.overlay.attachment() == Attachment::ByParent
            && self.links.values().any(|link| link.compares);
        let asked = self.draw_partners(usize::from(is_timed && !has_uplink));
        asked.into_iter().for_each(|peer| self.ask(peer));
    }

    /// Draws up to `count` peers for a round.
    pub(crate) fn draw_partners(&mut self, count: usize) -> Vec<NodeId> {
        let mut partners = self.draw_peers(count, None);
        let preferred = self.overlay.preferred(&self.place, &self.watched());
        if preferred.is_empty() {
            return partners;
        }
        let is_in_doubt = self.is_troubled() || self.is_quiet();
        let one_in = if is_in_doubt { ANY_ZONE_IN_DOUBT } else { ANY_ZONE_UNDER_LOAD };
        partners.retain(|_| self.rng.below(one_in) == 0);
        let drawn = self.rng.sample(preferred.len(), count - partners.len());
        partners.extend(drawn.into_iter().map(|drawn| preferred[drawn]));
        partners.sort_unstable();
        partners.dedup();
        partners
    }

    /// Asks a peer for values that this node lacks.
    pub(crate) fn ask(&mut self, peer: NodeId) {
        match self.speaks(peer) {
            Speaks::Frames => self.ask_for_difference(peer),
            Speaks::Unknown => {
                // A gossiper node answers this with what is missing here.
                let announces = self.peers.announces_on_sync(peer, true);
                self.send(peer, Message::Sync { payloads: Vec::new() }, announces);
            }
            Speaks::Plain => {}
        }
    }

    /// Sends a summary, the first step of a comparison.
    pub(crate) fn ask_for_difference(&mut self, to: NodeId) {
        self.send_unnumbered(to, Frame { asks: true, ..Frame::default() });
    }

    /// Takes the next step after a peer's frame. `has_news` says whether the frame brought new
    /// values. Only then does the node ask for the rest, so an exchange without progress ends.
    pub(crate) fn compare(&mut self, from: NodeId, frame: &Frame, has_news: bool) {
        if let Some(link) = self.links.get_mut(&from) {
            link.on_told(frame.incarnation, frame.summary);
        }
        if let Some(streams) = &frame.streams {
            let own = (from, frame.incarnation);
            // Payloads that the host keeps are nothing but their names.
            let is_by_name = self.config.only_frames && self.store.is_all_kept();
            // The first pushes on a given tree carry no names, so each node names those values itself. Two nodes with the
            // same values would send each of them again under dozens of names.
            if self.overlay.is_given()
                && !is_by_name
                && !streams.is_empty()
                && frame.summary == self.summary()
            {
                return;
            }
            let has_sent = !is_by_name && self.send_missing(own, streams);
            if is_by_name {
                self.transfer(own, streams);
            }
            let lacks_any = self.streams.lacks_any_of(streams);
            if lacks_any || is_by_name {
                if lacks_any && frame.asks {
                    self.catch_up(from, false);
                }
            } else if frame.summary.count > self.summary().count {
                // By name, nothing is missing here, but the peer holds more values: a hostile node
                // has made names up. So ask for everything.
                self.send_unnumbered(from, Frame { streams: Some(Vec::new()), ..Frame::default() });
            } else if !has_sent && frame.summary != self.summary() {
                // The names are the same, but the values differ, for the same reason.
                self.send_missing(own, &[]);
            }
        } else if !frame.rumors.is_empty() {
            if frame.is_history() && has_news {
                self.catch_up(from, false);
            }
        } else if frame.number == 0 && frame.asks && frame.summary != self.summary() {
            if frame.summary.count > self.summary().count {
                self.catch_up(from, true);
            } else {
                self.send_digest(from, true);
            }
        }
    }

    /// Asks a peer for what is missing here, but only one peer at a time, because all would send
    /// the same. A peer in the own zone that is ahead takes over from one in another zone.
    pub(crate) fn catch_up(&mut self, from: NodeId, asks: bool) {
        let (by, until) = self.catching_up;
        let is_nearer =
            self.overlay.is_far(by) && !self.overlay.is_far(from) && self.is_ahead(from);
        if by == from || until <= self.now || is_nearer {
            self.catching_up = (from, self.now + self.config.ack_timeout);
            self.send_digest(from, asks);
        } else if let Some(link) = self.links.get_mut(&from) {
            link.schedule_digest();
        }
    }

    /// Whether a peer has said that it holds more than this node.
    fn is_ahead(&mut self, peer: NodeId) -> bool {
        let told = self.links.get(&peer).and_then(|link| link.told());
        told.is_some_and(|told| told.count > self.summary().count)
    }

    fn send_digest(&mut self, to: NodeId, asks: bool) {
        let streams = Some(self.digest());
        self.send_unnumbered(to, Frame { asks, streams, ..Frame::default() });
    }

    /// Returns an exact digest of what the node holds. For this, all values need names.
    pub(crate) fn digest(&mut self) -> Vec<StreamDigest> {
        for value in core::mem::take(&mut self.unnamed) {
            if self.store.name(value).is_none() {
                self.name_as_own(value);
            }
        }
        self.streams.digest(RANGES_MAX)
    }

    /// Returns the shortest digest of what the node holds.
    pub(crate) fn summary(&mut self) -> Summary {
        self.digester.summary(&self.store, &self.streams)
    }

    pub(crate) fn send_unnumbered(&mut self, to: NodeId, frame: Frame) {
        let summary = self.summary();
        let incarnation = self.streams.incarnation();
        self.send(to, Message::Frame(Box::new(Frame { incarnation, summary, ..frame })), false);
    }
}
