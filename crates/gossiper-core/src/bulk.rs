//! Bulk data on slow links: a value that is still on its way needs no repair.
//!
//! Time-outs and anti-entropy assume that a value crosses a link at once. A large value on a slow link
//! doesn't, so the nodes tell each other of its progress:
//!
//! 1. The host reports each long packet that is advancing, and the node tells the sender
//!    ([`Notice::Arriving`]). At both ends, no acknowledgement is overdue while the packet advances.
//! 2. The sender tells the nodes behind the receiver that their value is on its way ([`Notice::Coming`]).
//! 3. A node that awaits bulk data says so before its digests ([`Notice::Waiting`]). The answers then leave
//!    out recent values of [`BULK_BYTES`] or more, for up to [`POSTPONED_MAX`]. Smaller values are repaired as always.
//!
//! A slow relay would now hold up the nodes behind it, because no repair overtakes it. `relief.rs` prevents that.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;
use core::ops::Range;
use core::time::Duration;

use crate::node::Node;
use crate::store::ValueIx;
use crate::{Instant, NodeId, Notice, Outbox};

/// How often a host [reports](Node::on_arriving) a packet that is still arriving. A packet that takes less
/// time needs no report, so fast links rarely cause any.
pub const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// How long the progress of other packets postpones the repair of a value at most, on top of the usual time-outs
/// and rounds. A host that delivers each origin's values in order must wait well beyond this for a missing one.
pub const POSTPONED_MAX: Duration = Duration::from_secs(20);

/// Packets and values from this size on are bulk data. A link's frame of smaller values has 32 KiB, and their names.
pub(crate) const BULK_BYTES: usize = 40 << 10;

/// A sender tells other nodes of a link's progress at most this often.
pub(crate) const RELAYED_INTERVAL: Duration = Duration::from_millis(250);

/// Bulk data counts as advancing for this long after its last progress. That spans the round trip between
/// two values on a link.
const ADVANCES_FOR: Duration = Duration::from_secs(1);

/// While a suspect has stayed silent for such a time, the node asks for all that it lacks, because values may be
/// lost with that neighbor. Before, the suspect's link may only have stalled. Afterwards, the gossip rounds that
/// follow a failure have found those values.
const FAILED: Range<Duration> = Duration::from_secs(1)..Duration::from_secs(6);

/// How many of a link's large values the node considers at once, the oldest first.
const VALUES_MAX: usize = 64;

/// A packet of which only a part has arrived, so `arrived` is less than `len`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unfinished {
    /// The bytes that have arrived.
    pub arrived: usize,
    /// The bytes of the whole packet.
    pub len: usize,
}

/// What a node has heard of the bulk data that is on its way to it and to its peers.
#[derive(Debug, Default)]
pub(crate) struct Bulk {
    /// When a packet with [`BULK_BYTES`] from each peer last advanced.
    arriving: BTreeMap<NodeId, Instant>,
    /// When the last [`Notice::Coming`] arrived.
    coming: Option<Instant>,
    /// The peers whose next digest follows a [`Notice::Waiting`].
    waiting: BTreeSet<NodeId>,
    /// When this node last told others of its progress toward each peer.
    relayed: BTreeMap<NodeId, Instant>,
}

impl Bulk {
    /// Whether bulk data has lately advanced toward this node, apart from the packets of `besides`.
    fn is_advancing(&self, now: Instant, besides: Option<NodeId>) -> bool {
        let arriving = self.arriving.iter().filter(|&(&from, _)| Some(from) != besides);
        arriving.map(|(_, &at)| at).chain(self.coming).any(|at| now - at < ADVANCES_FOR)
    }
}

impl Node {
    /// A packet from a peer is still arriving, and has grown since the last call.
    ///
    /// A host whose links can be slow calls this every [`PROGRESS_INTERVAL`] for such a packet, and carries
    /// the [notices](Outbox::drain_notices). Without these calls, a value that takes longer than
    /// [`Config::ack_timeout`](crate::Config::ack_timeout) makes its receiver a suspect, and is sent again.
    /// A wake-up is due at once.
    ///
    /// # Panics
    ///
    /// Like [`handle`](Self::handle).
    pub fn on_arriving(
        &mut self,
        now: Instant,
        from: NodeId,
        packet: Unfinished,
        outbox: &mut Outbox,
    ) {
        let Unfinished { arrived, len } = packet;
        self.on_peer_input(now, from, outbox, |node| {
            if let Some(link) = node.links.get_mut(&from) {
                link.on_arriving(now);
                if link.is_busy() && len >= BULK_BYTES {
                    // The peer's values wait here for its acknowledgement, which is behind its own packet.
                    node.outbox.notify(from, Notice::Coming);
                }
            }
            if len >= BULK_BYTES {
                node.bulk.arriving.insert(from, now);
            }
            node.relief.on_arriving(from);
            node.outbox.notify(from, Notice::Arriving { arrived });
            node.compare_around(from);
        });
    }

    /// A notice has arrived from a peer. A wake-up is due at once.
    ///
    /// # Panics
    ///
    /// Like [`handle`](Self::handle).
    pub fn on_notice(&mut self, now: Instant, from: NodeId, notice: Notice, outbox: &mut Outbox) {
        self.on_peer_input(now, from, outbox, |node| match notice {
            Notice::Arriving { arrived } => node.on_reported(from, arrived),
            Notice::Coming => node.bulk.coming = Some(now),
            Notice::Waiting => _ = node.bulk.waiting.insert(from),
            Notice::Slow { to, rumors, pace } => node.on_slow(from, to, &rumors, pace),
            Notice::Served { to, rumors } => node.on_served(to, &rumors),
        });
    }

    /// Whether large values are on their way to this node, so that fetching them would bring a second copy.
    #[must_use]
    pub fn awaits_bulk(&self, now: Instant) -> bool {
        self.bulk.is_advancing(now, None)
    }

    /// The notice that the host should send before a [digest](crate::Frame::streams) to this peer, if any.
    #[must_use]
    pub fn notice_before_digest(&self, now: Instant, to: NodeId) -> Option<Notice> {
        let mut silences = self.links.values().filter_map(|link| Some(now - link.silent_since()?));
        // The peer knows what it is sending itself, and it may be answering an earlier digest.
        let is_waiting = self.bulk.is_advancing(now, Some(to));
        (is_waiting && !silences.any(|time| FAILED.contains(&time))).then_some(Notice::Waiting)
    }

    /// The connection to a peer has ended, and with it all packets on their way.
    pub(crate) fn forget_progress(&mut self, peer: NodeId) {
        self.bulk.arriving.remove(&peer);
        self.bulk.waiting.remove(&peer);
        self.bulk.relayed.remove(&peer);
        self.relief.end_arrival(peer);
    }

    /// Returns whether the peer whose digest has just arrived awaits large values.
    pub(crate) fn take_waiting(&mut self, peer: NodeId) -> bool {
        self.bulk.waiting.remove(&peer) || self.is_sending_slowly(peer)
    }

    /// Whether a frame with values is advancing toward a peer.
    pub(crate) fn is_sending_slowly(&self, to: NodeId) -> bool {
        self.links.get(&to).is_some_and(|link| link.is_advancing(self.now, ADVANCES_FOR))
    }

    /// A peer has reported how many bytes of a packet from this node have arrived.
    fn on_reported(&mut self, to: NodeId, arrived: usize) {
        let others = self.links.keys().filter(|&&peer| peer != to && self.is_sending_slowly(peer));
        let (others, now) = (others.count() as u32, self.now);
        let Some(link) = self.links.get_mut(&to) else { return };
        link.on_reported(now, others);
        let (mut values, small): (Vec<_>, Vec<_>) =
            link.under_way().into_iter().partition(|&value| self.own_tree(value).is_some());
        values.truncate(VALUES_MAX);
        // Toward another zone, small values depend on the same relay as the large ones.
        let is_shared = self.overlay.is_far(to) && !values.is_empty();
        let small = small.into_iter().take(if is_shared { VALUES_MAX } else { 0 });
        self.relieve(to, &Vec::from_iter(values.iter().copied().chain(small)), others == 0);
        self.compare_around(to);
        if self.bulk.relayed.get(&to).is_none_or(|&at| now - at >= RELAYED_INTERVAL) {
            self.bulk.relayed.insert(to, now);
            for peer in self.waiting_behind(to, &values) {
                self.outbox.notify(peer, Notice::Coming);
            }
            self.report_slow(to, &values, arrived);
        }
    }

    /// The nodes that get any of these values through a relay.
    fn waiting_behind(&self, relay: NodeId, values: &[ValueIx]) -> BTreeSet<NodeId> {
        if self.overlay.is_far(relay) {
            let is_awaited = values.iter().any(|&value| !self.left_to(relay, value).is_empty());
            return self.zone_mates_of(relay).filter(|_| is_awaited).collect();
        }
        let mut behind = BTreeSet::new();
        for &value in values {
            let mut ahead = self.left_to(relay, value);
            while !ahead.is_empty() {
                behind.extend(&ahead);
                let relays: Vec<NodeId> = mem::take(&mut ahead);
                ahead.extend(relays.into_iter().flat_map(|relay| self.left_to(relay, value)));
            }
        }
        behind
    }
}
