//! The node: it handles inputs, produces outputs, and says when to wake it.
//!
//! Several files implement the protocol as methods of [`Node`]. Begin with the four in `tasks/`. Then `receive.rs` handles
//! frames, `tend.rs` maintains the links to the neighbors, and `compare.rs` compares with other nodes.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use crate::digest::{SetDigest, SetDigester};
use crate::large::bulk::Bulk;
use crate::large::relief::Relief;
use crate::link::{Link, Rtt};
use crate::members::Roster;
use crate::network::catch_up::Transfer;
use crate::overlay::{Attachment, Overlay, Place};
use crate::peers::Peers;
use crate::rng::Rng;
use crate::schedule::Schedule;
use crate::store::{Delivery, Store, ValueIx};
use crate::streams::Streams;
use crate::tasks::failure::Notes;
use crate::unshared::Unshared;
use crate::{
    Awaited, Config, Input, Instant, Members, Message, MessageId, NodeId, Outbox, Output, Payload,
    Refusal, RumorId, Shape, Stats, Strategy, Topology, TreeKind, Zones,
};

/// After this many outputs, a call to [`Node::handle`] starts nothing new. The host first writes
/// them, some hundred kilobytes, and then calls again.
const OUTPUTS_USUAL: usize = 4_096;

/// How many new values may wait to be pushed. Beyond that, the node counts the oldest and leaves it
/// to the gossip rounds.
pub(crate) const BACKLOG_MAX: usize = 1 << 20;

/// One member of a cluster, as a state machine.
///
/// The host calls [`handle`](Self::handle) for everything that happens, and carries out the
/// outputs. At the time that [`next_wakeup`](Self::next_wakeup) returns, it calls `handle` with
/// [`Input::Wakeup`].
#[derive(Debug)]
pub struct Node {
    pub(crate) me: NodeId,
    pub(crate) config: Config,
    pub(crate) started_at: Instant,
    pub(crate) now: Instant,
    /// The outputs of the current call of [`handle`](Self::handle). Between calls, this is empty.
    pub(crate) outbox: Outbox,
    pub(crate) rng: Rng,
    pub(crate) stats: Stats,
    next_message: MessageId,
    /// No frame on any link, past or present, has a higher number. This rises with each message, also
    /// with one that a partition drops. The number 0 is for frames without a link.
    pub(crate) frame_numbers_used: u64,
    pub(crate) blocked: BTreeSet<NodeId>,

    pub(crate) store: Store,
    pub(crate) streams: Streams,
    pub(crate) digester: SetDigester,
    /// Values from plain messages, which have no names.
    pub(crate) unnamed: Vec<ValueIx>,
    /// When the node last learned a value.
    pub(crate) learned_at: Instant,

    pub(crate) members: Roster,
    pub(crate) overlay: Overlay,
    shape: Shape,
    pub(crate) zones: Zones,
    pub(crate) peers: Peers,
    pub(crate) place: Place,
    /// In boxes, because a node of the map has room for eleven links and most nodes need few.
    pub(crate) links: BTreeMap<NodeId, Box<Link>>,
    /// The round trip that links assume until they have measured their own.
    pub(crate) usual_rtt: Option<Rtt>,
    /// How many neighbors the node suspected before it measured its first round trip.
    pub(crate) unmeasured_suspects: u32,
    /// When the pacer's credit is full again.
    pub(crate) paced_until: Instant,
    /// On a given tree, the peers that a bypass leaves out, because they have a value or get it already.
    pub(crate) holders: Notes,
    /// On a given tree, the neighbors behind which another node has delivered a value.
    pub(crate) served: Notes,
    /// The forwards to neighbors that a new topology has taken away. They aren't direct deliveries, so they still get a bypass.
    pub(crate) stranded: Notes,
    /// Payloads that the host can't read.
    pub(crate) unreadable: BTreeSet<ValueIx>,
    /// Those of them that peers shouldn't wait for.
    pub(crate) lost: BTreeSet<ValueIx>,
    /// New values that the node still has to push, and the peers that they came from.
    pub(crate) backlog: VecDeque<(ValueIx, Option<NodeId>)>,
    /// The node's own values that wait for the host's disk. See [`stage`](Self::stage).
    pub(crate) staged: VecDeque<ValueIx>,
    pub(crate) unshared: Unshared,
    /// The values that have only arrived as [direct copies](Self::on_copy) so far.
    pub(crate) unforwarded: BTreeSet<ValueIx>,
    pub(crate) bulk: Bulk,
    pub(crate) relief: Relief,

    /// When the next link needs attention.
    pub(crate) links_due: Option<Instant>,
    pub(crate) schedule: Schedule,
    /// The peer that sends what this node lacks, and until when the node asks no other peer.
    pub(crate) catching_up: (NodeId, Instant),
    /// The peers that catch up with this node.
    pub(crate) transfers: BTreeMap<NodeId, Transfer>,
}

impl Node {
    /// Creates a node that holds no values.
    ///
    /// `members` lists the whole cluster, in any order, with or without `id`. `incarnation` must be
    /// different for each start of this node. `seed` determines all random choices. A host should
    /// draw it at random, so that an attacker can't predict them.
    #[must_use]
    pub fn new(
        id: NodeId,
        members: &[NodeId],
        config: Config,
        incarnation: u64,
        seed: u64,
        now: Instant,
    ) -> Self {
        Self::sharing(id, Members::new(members.to_vec()), config, incarnation, seed, now)
    }

    /// Handles something that happens at `now`, and appends the outputs to the outbox.
    ///
    /// The node counts and drops invalid messages from peers.
    ///
    /// # Panics
    ///
    /// If `now` is earlier than in the last call. Time must not go backwards, or all time-outs
    /// would be wrong.
    pub fn handle(&mut self, now: Instant, input: Input, outbox: &mut Outbox) {
        self.step(now, input, outbox, true);
    }

    /// Returns when the node next needs an [`Input::Wakeup`], unless something else happens before.
    #[must_use]
    pub fn next_wakeup(&self) -> Option<Instant> {
        self.links_due.into_iter().chain(self.next_round()).min().map(|at| at.max(self.now))
    }

    /// Creates [a node](Self::new) that shares its member list with others. If the list lacks `id`,
    /// the node makes a list of its own.
    #[must_use]
    pub fn sharing(
        id: NodeId,
        members: Members,
        config: Config,
        incarnation: u64,
        seed: u64,
        now: Instant,
    ) -> Self {
        let mut rng = Rng::new(seed);
        let hash_seed = rng.next_u64();
        let mut node = Self {
            me: id,
            streams: Streams::new(id, incarnation, hash_seed, config.streams_max),
            config,
            started_at: now,
            now,
            outbox: Outbox::default(),
            rng,
            stats: Stats::default(),
            next_message: MessageId(0),
            frame_numbers_used: 1,
            blocked: BTreeSet::new(),
            store: Store::new(hash_seed),
            digester: SetDigester::default(),
            unnamed: Vec::new(),
            learned_at: now,
            members: Roster::new(id, members),
            overlay: Overlay::Random,
            shape: Shape::default(),
            zones: Zones::default(),
            peers: Peers::new(hash_seed),
            place: Place::default(),
            links: BTreeMap::new(),
            usual_rtt: None,
            unmeasured_suspects: 0,
            paced_until: now,
            holders: Notes::default(),
            served: Notes::default(),
            stranded: Notes::default(),
            unreadable: BTreeSet::new(),
            lost: BTreeSet::new(),
            backlog: VecDeque::new(),
            staged: VecDeque::new(),
            unshared: Unshared::default(),
            unforwarded: BTreeSet::new(),
            bulk: Bulk::default(),
            relief: Relief::default(),
            links_due: None,
            schedule: Schedule::new(now),
            catching_up: (NodeId::GUEST, now),
            transfers: BTreeMap::new(),
        };
        node.set_topology(None);
        node.links_due = node.next_due();
        node
    }

    /// Like [`handle`](Self::handle), but leaves the links to the next wake-up, which is due at once.
    /// A host with many inputs at hand saves time this way, and their values share frames.
    ///
    /// # Panics
    ///
    /// Like `handle`.
    pub fn gather(&mut self, now: Instant, input: Input, outbox: &mut Outbox) {
        self.step(now, input, outbox, false);
    }

    /// Handles something from a peer for which there is no [`Input`], and leaves the links to the next wake-up.
    pub(crate) fn on_peer_input(
        &mut self,
        now: Instant,
        from: NodeId,
        outbox: &mut Outbox,
        handle: impl FnOnce(&mut Self),
    ) {
        self.advance_to(now);
        if self.members.is_peer(from) && self.admits(from) {
            core::mem::swap(&mut self.outbox, outbox);
            handle(self);
            core::mem::swap(&mut self.outbox, outbox);
            self.links_due = Some(now);
        }
    }

    pub(crate) fn advance_to(&mut self, now: Instant) {
        assert!(now >= self.now, "the host's clock went back from {:?} to {now:?}", self.now);
        self.now = now;
    }

    fn step(&mut self, now: Instant, input: Input, outbox: &mut Outbox, tends: bool) {
        self.advance_to(now);
        core::mem::swap(&mut self.outbox, outbox);
        // After a change of settings, the node sends nothing until the next input.
        let is_setting = matches!(
            input,
            Input::Topology(_)
                | Input::Configure { .. }
                | Input::Partition(_)
                | Input::PeerUp(_)
                | Input::Forget(_)
                | Input::Unreadable(_)
        );
        let is_flush = matches!(input, Input::Flush);
        let is_early = match input {
            Input::Wakeup => self.links_due.is_none_or(|at| at > now),
            Input::Unreadable(_) => true,
            _ => false,
        };
        match input {
            Input::Broadcast(payload) => self.on_broadcast(&payload),
            Input::Received { from, id, dialect, message } => {
                if self.admits(from) {
                    self.on_received(from, id, dialect, message);
                }
            }
            Input::Merge { from, payloads } => self.on_merge(from, payloads),
            Input::PeerUp(peer) => self.on_peer_up(peer),
            Input::PeerDown(peer) => self.on_peer_down(peer),
            Input::Unreachable(peer) => self.on_unreachable(peer),
            Input::Forget(places) => self.forget(&places),
            Input::Unreadable(place) => _ = self.unreadable.insert(ValueIx(place as u64)),
            Input::Topology(topology) if !topology.names_me() => {}
            Input::Topology(topology) => self.set_topology(Some(topology)),
            Input::Configure { fanout, gossip_interval } => {
                let config = &mut self.config;
                config.fanout = fanout.unwrap_or(config.fanout);
                config.gossip_interval = gossip_interval.unwrap_or(config.gossip_interval);
            }
            Input::Partition(blocked) => self.blocked = blocked,
            Input::Round => self.begin_round(false),
            Input::CheckAcks | Input::Wakeup => self.on_round_timer(),
            Input::Flush => {}
        }
        // Most wake-ups are for a round that is then skipped. They change nothing that is due.
        if !is_early || !self.outbox.is_empty() {
            let released_until = if is_flush { Instant(u64::MAX) } else { now };
            while let Some((value, from)) = self.relief.release(released_until) {
                self.push_later(value, Some(from));
            }
            while self.has_budget()
                && let Some((value, from)) = self.backlog.pop_front()
            {
                self.spread(value, from);
            }
            if tends && !is_setting && self.backlog.is_empty() {
                self.tend_links(is_flush);
            }
            self.links_due = if tends { self.next_due() } else { Some(now) };
        }
        core::mem::swap(&mut self.outbox, outbox);
    }

    /// Says how the host is connected to the cluster. A wake-up is due at once.
    pub fn set_shape(&mut self, shape: Shape) {
        let before = self.overlay.attachment();
        self.shape = shape;
        self.overlay.update(&self.members, shape, &self.zones);
        if (before, self.overlay.attachment()) == (Attachment::ByParent, Attachment::ByChild) {
            // From now on, a child counts only once its answer confirms that it is one.
            self.links.values_mut().for_each(|link| link.schedule_digest());
        }
        self.refresh_place();
        self.links_due = Some(self.now);
    }

    /// Says which zones the members are in. It only matters for a computed tree. A wake-up is due at once.
    ///
    /// A host that isn't connected to all members lists them all the same. It proposes an uplink in the
    /// node's own zone. If there is none, it connects the node to the first member of each other zone.
    ///
    /// Zones may be wrong, and nodes may disagree about them. That costs only time and traffic.
    pub fn set_zones(&mut self, zones: Zones) {
        if zones != self.zones {
            self.zones = zones;
            // Until all nodes know the same zones, some may miss values.
            self.schedule.on_tree_failure(self.now);
            self.refresh_overlay();
            self.links_due = Some(self.now);
        }
    }

    /// Whether values wait because there are too many to send at once. [`Input::Flush`] and
    /// [`Input::Wakeup`] send some of them.
    #[must_use]
    pub fn is_holding_back(&self) -> bool {
        !self.backlog.is_empty()
            || self.relief.next_release().is_some()
            || self.links.values().any(|link| link.owes_values())
    }

    /// Returns the number for a message that the host itself sends to the peer `to`, or to a
    /// client. All messages of a node share one sequence of numbers.
    pub fn number_message(&mut self, to: Option<NodeId>) -> MessageId {
        self.stats.messages_sent += u64::from(to.is_some());
        let id = self.next_message;
        self.next_message.0 += 1;
        self.frame_numbers_used += 1;
        id
    }

    /// Returns why the node can't keep a payload, if it can't. A broadcast of it would be dropped
    /// and counted.
    #[must_use]
    pub fn refusal(&self, payload: &Payload) -> Option<Refusal> {
        let (len, max) = (payload.bytes().len(), self.config.payload_bytes_max);
        if len > max {
            Some(Refusal::TooLarge { len, max })
        } else if !self.store.has_room(payload) {
            Some(Refusal::Full)
        } else {
            None
        }
    }

    /// Whether a message from this peer gets through. If [`Input::Partition`] blocks the peer, this
    /// counts the message as dropped. It is for hosts that answer some messages themselves.
    pub fn admits(&mut self, from: NodeId) -> bool {
        let is_blocked = self.blocked.contains(&from);
        if is_blocked {
            self.stats.partition_drops += 1;
            self.frame_numbers_used += 1;
        }
        !is_blocked
    }

    /// How many payloads the node holds.
    #[must_use]
    pub fn payload_count(&self) -> usize {
        self.store.len()
    }

    /// Returns the payload at this place in the order of arrival.
    #[must_use]
    pub fn payload(&self, place: usize) -> Option<&[u8]> {
        self.payloads_from(place).next()
    }

    /// Returns the name of the rumor at this place in the order of arrival, if it has one.
    #[must_use]
    pub fn rumor_id(&self, place: usize) -> Option<RumorId> {
        self.id_of(ValueIx(place as u64))
    }

    /// Returns all payloads from this place on, in the order of arrival.
    pub fn payloads_from(&self, place: usize) -> impl Iterator<Item = &[u8]> {
        self.store.values_from(place).map(|value| self.store.bytes(value))
    }

    /// Returns how the payload with this key arrived, if the node holds it.
    #[must_use]
    pub fn delivery(&self, key: &[u8]) -> Option<Delivery> {
        self.store.find(key).map(|value| self.store.delivery(value))
    }

    /// Returns the digest of all payloads. The cost depends on how many have arrived since the last
    /// call.
    pub fn set_digest(&mut self) -> SetDigest {
        self.digester.digest(&self.store, &self.streams)
    }

    /// The node's counters.
    #[must_use]
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Counts what the node awaits an acknowledgement for.
    #[must_use]
    pub fn awaited(&self) -> Awaited {
        let links = self.links.iter().filter(|&(&peer, _)| !self.overlay.is_direct(peer));
        Awaited { forwards: links.map(|(_, link)| link.awaited()).sum() }
    }

    /// Returns the numbers of the plain messages that have carried the payload with this key to
    /// `peer`, and still await an acknowledgement. If a peer's acknowledgement names a payload
    /// instead of a number, the host passes on a [`Message::Ack`] for each of these numbers.
    #[must_use]
    pub fn awaited_forwards(&self, peer: NodeId, key: &[u8]) -> Vec<MessageId> {
        match (self.links.get(&peer), self.store.find(key)) {
            (Some(link), Some(value)) => link.plain.carrying(value).collect(),
            _ => Vec::new(),
        }
    }

    /// All other members that are up, sorted.
    pub fn peers(&self) -> impl ExactSizeIterator<Item = NodeId> {
        self.members.peers()
    }

    /// The node's neighbors in the tree. There are none if values go to random peers.
    #[must_use]
    pub fn neighbors(&self) -> &[NodeId] {
        self.overlay.neighbors()
    }

    /// Which tree the node pushes on. It depends on the strategy, and on the last [`Input::Topology`].
    #[must_use]
    pub fn tree_kind(&self) -> TreeKind {
        self.overlay.kind()
    }

    /// The current settings.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Whether the outbox has room to start something new.
    pub(crate) fn has_budget(&self) -> bool {
        self.outbox.len() < OUTPUTS_USUAL
    }

    /// Adds a new value to those that the node has to push.
    pub(crate) fn push_later(&mut self, value: ValueIx, from: Option<NodeId>) {
        if self.backlog.len() == BACKLOG_MAX {
            self.backlog.pop_front();
            self.stats.pushes_given_up += 1;
        }
        self.backlog.push_back((value, from));
    }

    /// Sends a message and returns its number, or `None` if a partition drops it. With `announces`,
    /// or if the peer understands frames, the message also announces that this node does.
    pub(crate) fn send(
        &mut self,
        to: NodeId,
        message: Message,
        announces: bool,
    ) -> Option<MessageId> {
        if !self.admits(to) {
            return None;
        }
        let id = self.number_message((to != NodeId::GUEST).then_some(to));
        let dialect = (announces || self.speaks_frames(to)).then_some(crate::DIALECT);
        self.outbox.push(Output::Send { to, id, dialect, message });
        Some(id)
    }

    fn on_broadcast(&mut self, payload: &Payload) {
        self.stats.broadcasts_received += 1;
        if let Some(value) = self.learn_own(payload) {
            self.watch_own(value);
            self.push_later(value, None);
        }
    }

    /// Chooses the overlay. A topology with cycles isn't a tree.
    fn set_topology(&mut self, given: Option<Topology>) {
        let computed = |members: &Roster| Overlay::computed(members, self.shape, &self.zones);
        self.overlay = match (self.config.strategy, given) {
            (Strategy::Gossip, _) | (Strategy::Flood | Strategy::Hybrid, None) => Overlay::Random,
            (Strategy::Tree, None) => computed(&self.members),
            (Strategy::Tree | Strategy::Hybrid, Some(topology)) if topology.has_cycle() => {
                computed(&self.members)
            }
            (_, Some(topology)) => Overlay::Given(topology),
        };
        self.on_other_tree();
        self.refresh_overlay();
    }

    fn refresh_overlay(&mut self) {
        self.overlay.update(&self.members, self.shape, &self.zones);
        self.refresh_place();
    }

    fn on_peer_up(&mut self, peer: NodeId) {
        if self.members.add(peer) {
            // Until all nodes know the new peer, it may miss values.
            self.schedule.on_tree_failure(self.now);
            self.refresh_overlay();
            if self.overlay.attachment() == Attachment::ByChild {
                self.link(peer).schedule_digest();
            }
        } else if let Some(link) = self.links.get_mut(&peer) {
            link.probe(self.now);
        }
    }

    fn on_unreachable(&mut self, peer: NodeId) {
        self.transfers.remove(&peer);
        self.forget_progress(peer);
        // The peer may not have passed on what it has acknowledged.
        self.schedule.on_tree_failure(self.now);
        if self.overlay.is_far(peer) && self.members.is_peer(peer) {
            // Otherwise, a border would try each node of a lost zone for a whole time-out.
            self.link(peer);
        }
        let is_given = self.overlay.is_given();
        if self.links.get(&peer).is_some_and(|link| is_given || !link.is_suspect()) {
            self.pass_over(peer);
        }
    }

    fn on_peer_down(&mut self, peer: NodeId) {
        if self.members.is_peer(peer) {
            // Other nodes get what the peer hasn't acknowledged.
            self.pass_over(peer);
            self.members.remove(peer);
            self.links.remove(&peer);
            self.transfers.remove(&peer);
            self.peers.forget(peer);
            self.forget_progress(peer);
            self.refresh_overlay();
        }
    }
}

#[cfg(test)]
mod tests;
