//! Bulk data on slow links: a value that is still on its way needs no repair.
//!
//! Time-outs and anti-entropy assume that a value crosses a link at once. A large value on a slow link
//! doesn't, so the nodes tell each other of its progress:
//!
//! 1. The host reports each long packet that is advancing, and the node tells the sender
//!    ([`Notice::Arriving`]). At both ends, no acknowledgement is overdue while the packet advances.
//! 2. A sender names the large values that are on their way to a node, directly or through a relay ([`Notice::UnderWay`]).
//!    Those names count while the sender's packets advance, or while it says that they do ([`Notice::Coming`]).
//! 3. A node repeats the names that count before its digests ([`Notice::Awaiting`]), and the answers leave those values out.
//!    All other values are repaired as always.
//!
//! A notice can't overtake a long packet, so a sender can't name the values that it queues meanwhile. Therefore, the name of a
//! pushed value also stands for the later large values of its stream, which a host delivers only after that value anyway.
//!
//! A slow relay would now hold up the nodes behind it, because no repair overtakes it. `relief.rs` prevents that.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use crate::link::{Oldest, STALL_MAX};
use crate::node::Node;
use crate::store::ValueIx;
use crate::{Instant, NodeId, Notice, Outbox, RumorId};

/// How often a host [reports](Node::on_arriving) a packet that is still arriving. A packet that takes less
/// time needs no report, so fast links rarely cause any.
pub const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// How long the progress of later packets postpones the retry of a frame at most, on top of the usual time-outs.
/// A host that delivers each origin's values in order must wait well beyond this for a missing one.
pub const POSTPONED_MAX: Duration = Duration::from_secs(20);

/// A frame from this size on is bulk data: it names its large values, and its acknowledgement measures the link. A notice
/// then adds about 1%, and the frame can take a second on a link of 250 kbit/s that four relays share.
pub(crate) const BULK_BYTES: usize = 8 << 10;

/// A sender tells other nodes of a link's progress at most this often.
pub(crate) const RELAYED_INTERVAL: Duration = Duration::from_millis(250);

/// Bulk data counts as advancing for this long after its last progress. That spans the round trip between
/// two values on a link.
const ADVANCES_FOR: Duration = Duration::from_secs(1);

/// Links take turns on the node's uplink. A turn has one datagram, and the same size again for notices and acknowledgements.
const TURN_BYTES: usize = 2_400;
/// The longest turn. A node that hasn't measured any link assumes this time.
const TURN_MAX: Duration = Duration::from_millis(100);

/// How many of a link's oldest values the node looks at to name them.
const VALUES_MAX: usize = 64;
/// How many pushed values of a stream a notice names. When the first one has arrived, the next one takes its place.
const NAMES_PER_STREAM: usize = 3;
/// How many peers may repair a node's large values at once. A peer's names wait behind its earlier frames, so more peers would
/// send the same values. With only one, a peer with a slow uplink would keep the faster ones out.
const REPAIRERS_MAX: usize = 2;
/// How many names of each kind a node keeps from one notice. Beyond that, a value may come twice.
const NAMES_MAX: usize = 256;

/// A packet of which only a part has arrived, so `arrived` is less than `len`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unfinished {
    /// The bytes that have arrived.
    pub arrived: usize,
    /// The bytes of the whole packet.
    pub len: usize,
}

/// The names in a [`Notice::UnderWay`] or a [`Notice::Awaiting`].
#[derive(Debug, Default)]
pub(crate) struct Names {
    pushed: Vec<RumorId>,
    repaired: Vec<RumorId>,
}

impl Names {
    fn new(mut pushed: Vec<RumorId>, mut repaired: Vec<RumorId>) -> Self {
        pushed.truncate(NAMES_MAX);
        repaired.truncate(NAMES_MAX);
        Self { pushed, repaired }
    }

    fn is_empty(&self) -> bool {
        self.pushed.is_empty() && self.repaired.is_empty()
    }

    /// Whether a name stands for this rumor, if the rumor is large.
    pub(crate) fn cover(&self, id: RumorId) -> bool {
        let is_ahead = |first: &RumorId| is_same_stream(*first, id) && *first <= id;
        self.pushed.iter().any(is_ahead) || self.repaired.contains(&id)
    }
}

fn is_same_stream(one: RumorId, other: RumorId) -> bool {
    (one.origin, one.incarnation) == (other.origin, other.incarnation)
}

/// The lowest `count` ids of each stream.
fn firsts(ids: impl IntoIterator<Item = RumorId>, count: usize) -> Vec<RumorId> {
    let sorted = Vec::from_iter(BTreeSet::from_iter(ids));
    let streams = sorted.chunk_by(|&one, &other| is_same_stream(one, other));
    streams.flat_map(|stream| stream.iter().copied().take(count)).collect()
}

/// A peer's word on the values that are on their way to this node.
#[derive(Debug, Default)]
struct Word {
    names: Names,
    /// When those values last advanced. On a fast link, that is never reported, so the names never count.
    advanced: Option<Instant>,
}

impl Word {
    fn counts(&self, now: Instant) -> bool {
        self.advanced.is_some_and(|at| now - at < ADVANCES_FOR)
    }
}

/// The bulk data that is on its way to this node and to its peers, as far as this node knows.
#[derive(Debug, Default)]
pub(crate) struct Bulk {
    /// Whether the host takes notices from the outbox.
    has_notices: bool,
    words: BTreeMap<NodeId, Word>,
    /// The values that each peer has reported as awaited, until its next digest arrives.
    awaiting: BTreeMap<NodeId, Names>,
    /// The next values that reach each peer through a slow link from this node to a relay, as of `told_at`.
    relayed: BTreeMap<NodeId, Vec<RumorId>>,
    /// When this node last told its peers of the progress on its links.
    told_at: Option<Instant>,
}

impl Node {
    /// Says that the host carries [notices](Outbox::drain_notices). The first call of [`on_arriving`](Self::on_arriving) or
    /// [`on_notice`](Self::on_notice) says so, too, but the large values before that call may come twice.
    pub fn enable_notices(&mut self) {
        self.bulk.has_notices = true;
    }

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
        self.enable_notices();
        let arrived = packet.arrived;
        self.on_peer_input(now, from, outbox, |node| {
            node.on_coming(from);
            node.relief.on_arriving(from);
            node.outbox.notify(from, Notice::Arriving { arrived });
            if let Some(link) = node.links.get_mut(&from) {
                link.on_arriving(now, arrived);
                if link.is_busy() {
                    // The peer's values wait here for its acknowledgement, which is behind its own packet.
                    node.tell_of_progress();
                }
            }
            node.compare_around(from);
        });
    }

    /// A notice has arrived from a peer. A wake-up is due at once.
    ///
    /// # Panics
    ///
    /// Like [`handle`](Self::handle).
    pub fn on_notice(&mut self, now: Instant, from: NodeId, notice: Notice, outbox: &mut Outbox) {
        self.enable_notices();
        self.on_peer_input(now, from, outbox, |node| match notice {
            Notice::Arriving { arrived } => node.on_reported(from, arrived),
            Notice::UnderWay { pushed, repaired } => {
                node.bulk.words.entry(from).or_default().names = Names::new(pushed, repaired);
            }
            Notice::Coming => node.on_coming(from),
            Notice::Awaiting { pushed, repaired } => {
                node.bulk.awaiting.insert(from, Names::new(pushed, repaired));
            }
            Notice::Slow { to, rumors, pace } => node.on_slow(from, to, &rumors, pace),
            Notice::Served { to, rumors } => node.on_served(to, &rumors),
        });
    }

    /// The next large rumors that the node lacks, and that are visibly on their way to it. A host that delivers each
    /// origin's values in order shouldn't give up on them. A rumor leaves this list a second after its last progress.
    #[must_use]
    pub fn awaited_bulk(&self, now: Instant) -> Vec<RumorId> {
        let Names { pushed, repaired } = self.awaited_names(now);
        [pushed, repaired].concat()
    }

    /// Whether the node [awaits](Self::awaited_bulk) any large values, so that fetching them would bring a second copy.
    #[must_use]
    pub fn awaits_bulk(&self, now: Instant) -> bool {
        !self.awaited_names(now).is_empty()
    }

    /// The notice that the host should send before a [digest](crate::Frame::streams) to this peer, if any.
    #[must_use]
    pub fn notice_before_digest(&self, now: Instant, to: NodeId) -> Option<Notice> {
        let mut names = Some(self.awaited_names(now)).filter(|names| !names.is_empty())?;
        if !self.may_repair(to, now) {
            names.pushed =
                firsts(names.pushed.into_iter().chain(mem::take(&mut names.repaired)), 1);
        }
        Some(Notice::Awaiting { pushed: names.pushed, repaired: names.repaired })
    }

    /// Whether a peer may send further large repairs while those of other peers are advancing.
    fn may_repair(&self, peer: NodeId, now: Instant) -> bool {
        let is_repairing =
            |word: &Word| word.names.repaired.iter().any(|&id| self.streams.lacks(id));
        let repairers = self.bulk.words.iter().filter(|(_, it)| it.counts(now) && is_repairing(it));
        let first = Vec::from_iter(repairers.map(|(&from, _)| from).take(REPAIRERS_MAX));
        first.len() < REPAIRERS_MAX || first.contains(&peer)
    }

    fn awaited_names(&self, now: Instant) -> Names {
        let names =
            self.bulk.words.values().filter(|word| word.counts(now)).map(|word| &word.names);
        let is_missing = |id: &RumorId| self.streams.lacks(*id);
        let pushed = names.clone().flat_map(|names| &names.pushed).copied().filter(is_missing);
        let repaired = names.flat_map(|names| &names.repaired).copied().filter(is_missing);
        Names::new(firsts(pushed, 1), firsts(repaired, NAMES_MAX))
    }

    /// The values that a peer has named have advanced.
    fn on_coming(&mut self, from: NodeId) {
        self.bulk.words.entry(from).or_default().advanced = Some(self.now);
    }

    /// The connection to a peer has ended, and with it all packets on their way.
    pub(crate) fn forget_progress(&mut self, peer: NodeId) {
        self.bulk.words.remove(&peer);
        self.bulk.awaiting.remove(&peer);
        self.relief.end_arrival(peer);
    }

    /// Returns what is on its way to the peer whose digest has just arrived. That peer may not have heard yet what this node
    /// sends it through relays. `has` says whether the digest lists a rumor.
    pub(crate) fn take_awaited(&mut self, peer: NodeId, has: impl Fn(RumorId) -> bool) -> Names {
        let mut names = self.bulk.awaiting.remove(&peer).unwrap_or_default();
        names.pushed.extend(self.relayed_to(peer).filter(|&id| !has(id)));
        names
    }

    /// Whether a frame with values is advancing toward a peer.
    pub(crate) fn is_sending_slowly(&self, to: NodeId) -> bool {
        self.links.get(&to).is_some_and(|link| link.is_sending_slowly(self.now, ADVANCES_FOR))
    }

    /// How long a link may wait for its next datagram, because all links with lingering bulk data share the node's uplink.
    ///
    /// For example, eleven relays get one datagram each in 440 ms at 250 kbit/s. Without this allowance, all of them would become
    /// suspects before their first report, and would then fetch every value from this node. The uplink is at least as fast as
    /// the fastest link, so on a fast network, dead relays don't delay each other's time-outs.
    pub(crate) fn turns_of_other_links(&self) -> Duration {
        // An acknowledgement may wait for half a time-out even on a fast link.
        let is_late = |frame: Oldest| self.now - frame.since >= self.config.ack_timeout / 4 * 3;
        let late = self.links.values().filter(|link| link.oldest_frame().is_some_and(is_late));
        // A node that sends only small values never measures a link, so it would take every network for slow.
        let lingering = late.filter(|link| link.has_bulk_in_flight()).count() as u32;
        if lingering < 2 || !self.bulk.has_notices {
            return Duration::ZERO;
        }
        let fastest = self.fastest_pace(None);
        let turn = fastest.map_or(TURN_MAX, |pace| pace.time_for(TURN_BYTES).min(TURN_MAX));
        turn.saturating_mul(lingering - 1).min(STALL_MAX)
    }

    /// Names the large values in the frames that have just left for a peer, if they may take long. `repaired` are those
    /// that answer a digest.
    pub(crate) fn announce(&mut self, to: NodeId, bytes: usize, repaired: Vec<RumorId>) {
        let is_slow = self.links.get(&to).is_some_and(|link| link.is_slow(self.now, ADVANCES_FOR));
        if self.bulk.has_notices && (bytes >= BULK_BYTES || is_slow) {
            let pushed = self.pushed_to(to);
            if is_slow || !pushed.is_empty() || !repaired.is_empty() {
                self.outbox.notify(to, Notice::UnderWay { pushed, repaired });
            }
        }
    }

    /// The next large values that a peer gets along their trees. Earlier frames need no names, because they arrive before the notice.
    fn pushed_to(&self, to: NodeId) -> Vec<RumorId> {
        // This node's own values reach all members through their first relay, whose link may yet turn out to be slow.
        let others = self.links.iter().filter(|&(&peer, _)| peer != to);
        let leaving = self.large_ids(others.filter_map(|(_, link)| link.first_in_flight()));
        let own = leaving.filter(|id| id.origin == self.me);
        let mut pushed = firsts(self.relayed_to(to).chain(own), NAMES_PER_STREAM);
        if let Some(link) = self.links.get(&to) {
            for frame in link.sent_at(self.now) {
                pushed.extend(firsts(self.large_ids(frame.iter().copied()), 1));
            }
            pushed.extend(firsts(self.large_ids(link.owed().take(VALUES_MAX)), NAMES_PER_STREAM));
        }
        pushed
    }

    fn relayed_to(&self, to: NodeId) -> impl Iterator<Item = RumorId> {
        let is_recent = self.bulk.told_at.is_some_and(|at| self.now - at < ADVANCES_FOR);
        self.bulk.relayed.get(&to).filter(|_| is_recent).into_iter().flatten().copied()
    }

    pub(crate) fn large_ids(
        &self,
        values: impl Iterator<Item = ValueIx>,
    ) -> impl Iterator<Item = RumorId> {
        values.filter(|&value| self.is_large(value)).filter_map(|value| self.id_of(value))
    }

    /// A peer has reported how many bytes of a packet from this node have arrived.
    fn on_reported(&mut self, to: NodeId, arrived: usize) {
        let others = self.links.keys().filter(|&&peer| peer != to && self.is_sending_slowly(peer));
        let others = others.count() as u32;
        let Some(link) = self.links.get_mut(&to) else { return };
        link.on_reported(self.now, arrived, others);
        self.relieve(to);
        self.compare_around(to);
        self.tell_of_progress();
    }

    /// Tells the peers what is on its way to them over this node's slow links, unless it has just done so.
    fn tell_of_progress(&mut self) {
        if self.bulk.told_at.is_some_and(|at| self.now - at < RELAYED_INTERVAL) {
            return;
        }
        let slow = self.links.iter().filter(|(_, link)| link.is_slow(self.now, ADVANCES_FOR));
        let slow = Vec::from_iter(slow.map(|(&peer, _)| peer));
        let relayed = self.relayed_through(&slow);
        let before = mem::replace(&mut self.bulk.relayed, relayed);
        self.bulk.told_at = Some(self.now);
        for to in BTreeSet::from_iter(self.bulk.relayed.keys().chain(&slow).copied()) {
            let pushed = self.pushed_to(to);
            let is_blocked = self.is_sending_slowly(to);
            // Repetitions would pile up behind the long packet, whose own progress keeps the last names alive.
            if is_blocked && !pushed.is_empty() && before.get(&to) == self.bulk.relayed.get(&to) {
                continue;
            }
            let is_coming = !pushed.is_empty();
            self.outbox.notify(to, Notice::UnderWay { pushed, repaired: Vec::new() });
            if is_coming {
                self.outbox.notify(to, Notice::Coming);
            }
        }
        slow.into_iter().for_each(|to| self.report_slow(to));
    }

    /// The next large values that each node gets through any of these relays.
    fn relayed_through(&self, relays: &[NodeId]) -> BTreeMap<NodeId, Vec<RumorId>> {
        let mut relayed = BTreeMap::<_, Vec<_>>::new();
        for &relay in relays {
            for value in self.oldest_large(relay) {
                for node in self.waiting_behind(relay, value) {
                    relayed.entry(node).or_default().extend(self.id_of(value));
                }
            }
        }
        relayed.into_iter().map(|(node, ids)| (node, firsts(ids, NAMES_PER_STREAM))).collect()
    }

    /// The oldest large values on their way to a neighbor.
    pub(crate) fn oldest_large(&self, to: NodeId) -> Vec<ValueIx> {
        let under_way = self.links.get(&to).map_or(Vec::new(), |link| link.under_way());
        under_way.into_iter().filter(|&value| self.is_large(value)).take(VALUES_MAX).collect()
    }

    /// The nodes that get a value through a relay.
    fn waiting_behind(&self, relay: NodeId, value: ValueIx) -> Vec<NodeId> {
        let mut behind = self.left_to(relay, value);
        if self.overlay.is_far(relay) {
            return self.zone_mates_of(relay).filter(|_| !behind.is_empty()).collect();
        }
        let mut visited = 0;
        while let Some(&next) = behind.get(visited) {
            behind.extend(self.left_to(next, value));
            visited += 1;
        }
        behind
    }
}
