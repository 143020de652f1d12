//! Gossip rounds, and how two nodes compare what they hold.
//!
//! The steps of the course's second task, **rounds**, stand here:
//!
//! 1. [`Node::on_round_timer`] starts a round in each interval, and a client's `gossip_round` starts one at once. A node
//!    that also has a tree skips most rounds while that tree works.
//! 2. [`Node::begin_round`] runs the round: it draws K random peers, and [`Node::sync`] sends a peer all values.
//! 3. The peer stores the values and counts the new ones, in `take_in` of `receive.rs`.
//!
//! Nodes send each other `gossip_sync` and `gossip_sync_ok`. A client sends `gossip_round` and `convergence`, and
//! `requests.rs` in `gossiper-maelstrom` answers those.
//!
//! Two of gossiper's own nodes save that list, and [compare](Node::compare) their values instead:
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
use core::time::Duration;

use crate::node::Node;
use crate::overlay::Attachment;
use crate::peers::Speaks;
use crate::schedule::Trust;
use crate::streams::RANGES_MAX;
use crate::{Frame, Instant, Message, NodeId, Strategy, StreamDigest, Summary};

/// How many bytes of payload fit into a plain sync. The next one to the same peer continues.
const SYNC_BYTES_MAX: usize = 1 << 20;

/// With zones, one partner in this many is drawn from the whole cluster, and the others from the own
/// zone. While new values keep coming, a far node lacks mostly what is on its way to it.
const ANY_ZONE_IN_DOUBT: usize = 2;
const ANY_ZONE_UNDER_LOAD: usize = 16;

impl Node {
    /// Starts a round if one is due. Rounds that the node missed, for example because its process
    /// was paused, are left out. Only a node with a tree skips rounds.
    pub(crate) fn on_round_timer(&mut self) {
        if self.next_round().is_none_or(|at| at > self.now) {
            return;
        }
        self.schedule.on_round(self.now, self.store.len());
        if !self.overlay.is_tree() {
            return self.begin_round(true);
        }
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

    /// Draws `fanout` peers and brings them up to date. The node compares with those that
    /// understand frames, and sends the others everything.
    pub(crate) fn begin_round(&mut self, is_timed: bool) {
        self.stats.rounds += 1;
        if self.store.is_empty() {
            // The node has nothing to send, but in a timed round it can ask a peer. If it has an
            // uplink, that link already asks.
            let has_uplink = self.overlay.attachment() == Attachment::ByParent
                && self.links.values().any(|link| link.compares);
            let asked = self.draw_partners(usize::from(is_timed && !has_uplink));
            asked.into_iter().for_each(|peer| self.ask(peer));
            return;
        }
        let drawn = self.draw_partners(self.config.fanout);
        let is_computed = self.overlay.is_computed();
        for to in drawn {
            match self.speaks(to) {
                Speaks::Frames => self.ask_for_difference(to),
                Speaks::Unknown if is_computed && is_timed => self.ask(to),
                Speaks::Unknown | Speaks::Plain => self.sync(to, is_timed),
            }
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

    /// When the next timed round is due.
    pub(crate) fn next_round(&self) -> Option<Instant> {
        let has_rounds = matches!(self.config.strategy, Strategy::Gossip | Strategy::Hybrid);
        has_rounds.then(|| self.schedule.next_round(self.round_interval()))
    }

    fn round_interval(&self) -> Duration {
        self.config.gossip_interval.max(Duration::from_millis(1))
    }

    /// Draws up to `count` peers for a round.
    fn draw_partners(&mut self, count: usize) -> Vec<NodeId> {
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

    /// Whether the tree has had time to deliver everything. If a comparison finds a difference now,
    /// the tree has failed, and others may lack the same values.
    pub(crate) fn is_quiet(&self) -> bool {
        self.now - self.learned_at > self.config.gossip_interval
    }

    /// Whether the tree has failed recently.
    pub(crate) fn is_troubled(&self) -> bool {
        self.schedule.is_troubled(self.now, self.round_interval())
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

    /// Asks a peer for values that this node lacks.
    fn ask(&mut self, peer: NodeId) {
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
