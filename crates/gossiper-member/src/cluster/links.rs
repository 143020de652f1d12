//! Which connection to each member a node keeps, and what it tells them about each other.
//!
//! A pair of nodes has at most one connection. In a small cluster, every pair has one. The host opens
//! and closes them, and says how that went.

mod cluster;
mod dial;
mod events;
mod output;
pub(crate) mod sparse;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, Shape};

use self::dial::Dial;
pub use self::dial::Failure;
pub use self::events::Event;
use self::events::ToldZones;
pub use self::output::{
    DIAL_TIMEOUT, IDLE_TIMEOUT, KEEP_ALIVE, Output, QUEUE_BYTES_MAX, QUEUE_MAX, Reason,
};
use self::sparse::{MESH_UPTO, Sparse};
use crate::cluster::members::{Absences, Key, Learned, Member, Members};
use crate::format::greeting::{Greeting, RELEASE};
use crate::format::member::FORMER_MAX;
use crate::format::record::FORMAT;
use crate::model::random::Random;

/// How often the node looks for members that have been unreachable for too long.
const EXPIRE_INTERVAL: Duration = Duration::from_secs(60);

/// A connection that ends sooner than this was probably replaced or refused. Its peer may be up.
const SETTLED: Duration = Duration::from_secs(3);
/// Connections that begin within this time can come from dials that overlap.
const AT_ONCE: Duration = DIAL_TIMEOUT.saturating_add(IDLE_TIMEOUT);
/// To how many peers a node passes on what it has heard of another member. That member also tells
/// everyone itself when it connects to them, so nearly all have heard of it by then.
const FANOUT: usize = 4;
/// A node sends a peer its whole list at most so long after a [change](Links::compare_soon), for those that
/// have missed something. Then the time doubles, up to the maximum, and the peers are random.
const COMPARE_MIN: Duration = Duration::from_secs(2);
const COMPARE_MAX: Duration = Duration::from_secs(600);

/// Up to this many members, each new connection carries the whole list. After a partition, a node then
/// knows whom to ask before it gives up on a message. The cost grows with the cube of the size.
const SHORT_LIST: usize = 10;

/// The connection to a member.
#[derive(Debug)]
struct Link {
    /// The host's number for it.
    connection: usize,
    since: Instant,
    key: Key,
    /// The peer's incarnation.
    incarnation: u64,
    /// Whether the node with the lower number has dialed.
    is_dialed_by_lower: bool,
    /// Whether this node and the peer need it, as far as they have said.
    is_needed: bool,
    is_needed_there: bool,
    /// The newest record from another member that [denies](Links::denied_link) this peer. It takes effect when
    /// the connection ends, unless the peer has refuted it by then.
    denial: Option<Member>,
}

impl Link {
    /// Whether this connection replaces `old`, which leads to the same peer. Both ends must decide
    /// alike.
    fn replaces(&self, old: &Self) -> bool {
        if self.incarnation != old.incarnation {
            return self.incarnation > old.incarnation;
        }
        // If two dials overlap, both ends must decide alike, so the lower one's connection stays. A node
        // that dials again or much later has lost the old one, which can still work in the other direction.
        self.is_dialed_by_lower || !old.is_dialed_by_lower || self.since - old.since > AT_ONCE
    }
}

/// The member list and the connections of a node.
///
/// After each call, the host carries out the [`outputs`](Self::outputs), passes the
/// [`events`](Self::events) to the node, and looks at [`next_wakeup`](Self::next_wakeup).
///
/// Invariants: there is at most one link for each member and for each key. A node that can't store has none.
#[derive(Debug)]
pub struct Links {
    incarnation: u64,
    started: Instant,
    /// Whether its folder had a member list at the start.
    has_stored_members: bool,
    members: Members,
    links: BTreeMap<NodeId, Link>,
    dials: BTreeMap<Key, Dial>,
    /// `None` in a full mesh.
    sparse: Option<Sparse>,
    /// The cluster's last shape, as far as this node knows.
    was_sparse: bool,
    /// How long the last successful dial took.
    dial_time: Duration,
    /// The nodes of which the log has said why they can't join.
    refused: BTreeSet<String>,
    /// Whether the node can store messages. Otherwise, it has no connections.
    is_storing: bool,
    is_closing: bool,
    expires_at: Instant,
    /// When a peer gets the whole list, and how long it takes until the next one does.
    compares_at: Instant,
    compare_after: Duration,
    outputs: Vec<Output>,
    /// The state that [`events`](Self::events) has reported: all members, and when their connections began.
    told: BTreeMap<NodeId, Option<(usize, Instant)>>,
    /// The members from before the start, until the first events. The node knows those without an event.
    untold: BTreeSet<NodeId>,
    told_shape: Shape,
    told_zones: ToldZones,
    random: Random,
}

impl Links {
    /// `stored` is the member list from before a restart.
    #[must_use]
    pub fn new(me: Member, incarnation: u64, stored: Vec<Member>, seed: u64, now: Instant) -> Self {
        let mut links = Self {
            incarnation,
            started: now,
            has_stored_members: !stored.is_empty(),
            members: Members::new(me, stored, now),
            links: BTreeMap::new(),
            dials: BTreeMap::new(),
            sparse: None,
            was_sparse: false,
            dial_time: Duration::ZERO,
            refused: BTreeSet::new(),
            is_storing: true,
            is_closing: false,
            expires_at: now + EXPIRE_INTERVAL,
            compares_at: now + COMPARE_MIN,
            compare_after: COMPARE_MIN,
            outputs: Vec::new(),
            told: BTreeMap::new(),
            untold: BTreeSet::new(),
            told_shape: Shape::Mesh,
            told_zones: ToldZones::default(),
            random: Random(seed),
        };
        links.untold = links.members.others().map(|member| member.number).collect();
        links.reshape(now);
        links.dial_members(now);
        links
    }

    /// Takes in what else the node knows from before its start.
    pub fn resume(&mut self, absences: &Absences, was_sparse: bool, now: Instant) {
        self.members.resume(absences);
        self.was_sparse |= was_sparse;
        self.reshape(now);
        self.dial_original(now);
    }

    /// Takes in an earlier number of this node, so that its old name can leave the list.
    pub(crate) fn add_former(&mut self, number: NodeId, now: Instant) {
        let former = &self.members.me().former;
        if !former.contains(&number) && former.len() < FORMER_MAX {
            self.members.change_me(|me| me.former.push(number), now);
        }
    }

    /// The member list.
    #[must_use]
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// The host's number for the connection to a member.
    #[must_use]
    pub fn connection_to(&self, peer: NodeId) -> Option<usize> {
        self.links.get(&peer).map(|link| link.connection)
    }

    /// The greeting that this node sends at the beginning of each connection.
    #[must_use]
    pub fn greeting(&self, now: Instant) -> Greeting {
        let (incarnation, member) = (self.incarnation, self.members.me().clone());
        let (known, sparse) =
            (self.members.count() as u64, self.is_sparse().then(|| self.members.hash()));
        let (identity, proofs) = (self.members.identity(now), Vec::new());
        let zones = self.members.zones_hash();
        Greeting {
            incarnation,
            member,
            format: FORMAT,
            known,
            sparse,
            zones,
            identity,
            proofs,
            takes_shortcuts: true,
            release: Some(RELEASE.into()),
        }
    }

    /// Returns what the host must do now.
    pub fn outputs(&mut self) -> Vec<Output> {
        mem::take(&mut self.outputs)
    }

    /// When to call [`wake_up`](Self::wake_up) next.
    #[must_use]
    pub fn next_wakeup(&self) -> Instant {
        self.next_dial()
            .map(|(at, _)| at)
            .into_iter()
            .chain(self.sparse.as_ref().and_then(|sparse| sparse.plans_at))
            .fold(self.expires_at.min(self.compares_at), Instant::min)
    }

    /// Does what is due.
    pub fn wake_up(&mut self, now: Instant) {
        if now >= self.expires_at {
            self.expires_at = now + EXPIRE_INTERVAL;
            let gone = self.members.expire(now);
            self.tell_gone(&gone, now);
        }
        if now >= self.compares_at {
            let is_first = self.compare_after == COMPARE_MIN;
            let peer = if is_first { self.next_peer() } else { self.random_peers(1).pop() };
            self.compare_after = if self.is_sparse() {
                COMPARE_MAX
            } else {
                (self.compare_after * 2).min(COMPARE_MAX)
            };
            self.compares_at = now + self.compare_after;
            if let Some(to) = peer {
                self.tell_everything(to, now);
            }
        }
        if self.sparse.as_mut().and_then(|it| it.plans_at.take_if(|at| *at <= now)).is_some() {
            self.plan(now);
        }
        self.dial_due(now);
    }

    /// The list or the peers have changed. In a full mesh, the [next peer](Self::next_peer) soon gets the whole
    /// list. If that has news for it, it does the same, so no member is left out.
    fn compare_soon(&mut self, now: Instant) {
        if !self.is_sparse() {
            self.compare_after = COMPARE_MIN;
            self.compares_at = self.compares_at.min(now + COMPARE_MIN);
        }
    }

    /// The peer after this node, on a ring in the order of their numbers.
    fn next_peer(&self) -> Option<NodeId> {
        let later = self.links.range(self.members.me().number..);
        later.chain(&self.links).next().map(|(&number, _)| number)
    }

    fn random_peers(&mut self, count: usize) -> Vec<NodeId> {
        let mut peers: Vec<NodeId> = self.links.keys().copied().collect();
        for at in 0..count.min(peers.len()) {
            let other = at + self.random.below((peers.len() - at) as u32) as usize;
            peers.swap(at, other);
        }
        peers.truncate(count);
        peers
    }

    /// A node has introduced itself, and has proved that it belongs to the cluster. Makes this the
    /// connection to it, unless there is a better one.
    ///
    /// # Errors
    ///
    /// If the host must close the connection, with the reason.
    pub fn connected(
        &mut self,
        connection: usize,
        greeting: Greeting,
        is_dialer: bool,
        now: Instant,
    ) -> Result<NodeId, Reason> {
        let is_outdated = greeting.is_outdated();
        let Greeting { incarnation, member, known, sparse, zones, identity, .. } = greeting;
        let (number, key, name) = (member.number, member.key, member.name.clone());
        if !self.is_storing {
            return Err(Reason::NotStoring);
        } else if is_outdated {
            return Err(self.refuse(name));
        }
        self.meet(number, &name, identity, now)?;
        let is_dialed_by_lower = is_dialer == (self.members.me().number < number);
        let link = Link {
            connection,
            since: now,
            key,
            incarnation,
            is_dialed_by_lower,
            is_needed: true,
            is_needed_there: true,
            denial: None,
        };
        let mut links = self.links.iter();
        let is_same =
            |other: NodeId| other == number && self.members.name_of(number) == Some(&name);
        let old = links.find(|&(&other, old)| old.key == key || is_same(other));
        let old = old.map(|(&number, old)| (number, link.replaces(old)));
        if self.is_closing || old.is_some_and(|(_, is_replaced)| !is_replaced) {
            return Err(Reason::Replaced);
        }
        let news = match self.members.learn_first_hand(member, now) {
            Learned::Refused => {
                // The second reason has a likely cause: a copied data folder.
                tracing::warn!(name, "refused: the list is full, or another member has its number");
                return Err(Reason::Refused);
            }
            Learned::News(member) => vec![member],
            _ => Vec::new(),
        };
        if let Some((old, _)) = old {
            let reason = if old == number {
                Reason::Replaced
            } else {
                // If it has lost its data, the old connection is dead. Otherwise, both nodes are
                // running.
                tracing::warn!(
                    "replaced another connection to {name}; if two nodes have this name, rename one"
                );
                Reason::SameName
            };
            self.disconnect(old, reason, now);
        }
        tracing::info!("connected to {name}");
        self.refused.remove(&name);
        if self.links.is_empty() {
            self.forget_failures();
            // The peer's count may not include this node yet.
            if known >= MESH_UPTO as u64 {
                self.was_sparse = sparse.is_some();
            }
        }
        debug_assert!(self.links.values().all(|other| other.key != key));
        self.links.insert(number, link);
        // It may have changed since this node sent its greeting.
        self.tell_identity(number, now);
        self.members.set_connected(number, true, now);
        self.reshape(now);
        self.spread(news, None, now);
        self.compare_soon(now);
        self.end_dial(&name, key, is_dialer, now);
        let lacks_records = if self.is_sparse() || sparse.is_some() {
            // A list lacks zones if an earlier release has stored its records.
            sparse != Some(self.members.hash()) || zones != self.members.zones_hash()
        } else {
            // A node that knows nearly as many soon gets the rest from the peer before it on the ring.
            self.members.count() <= SHORT_LIST
                || known.saturating_mul(10) < self.members.others().count() as u64 * 9
        };
        if lacks_records {
            self.tell_everything(number, now);
        }
        Ok(number)
    }

    /// A connection has ended.
    pub fn closed(&mut self, peer: NodeId, connection: usize, now: Instant) {
        if let Some(&Link { key, is_needed, since, .. }) =
            self.links.get(&peer).filter(|it| it.connection == connection)
        {
            self.disconnect(peer, Reason::Closed, now);
            if is_needed && now - since >= SETTLED {
                self.report_down(key, now);
            }
        }
    }

    fn disconnect(&mut self, peer: NodeId, reason: Reason, now: Instant) {
        if let Some(Link { connection, key, denial, .. }) = self.links.remove(&peer) {
            self.outputs.push(Output::Close { connection, reason });
            self.members.set_connected(peer, false, now);
            // The greeting of a new connection is newer than any denial.
            if !matches!(reason, Reason::Replaced | Reason::SameName)
                && let Some(denial) = denial
                && let Learned::News(news) = self.members.learn(denial, now)
            {
                self.spread(vec![news], None, now);
            }
            self.schedule(key, Duration::ZERO, now);
            self.reshape(now);
            self.compare_soon(now);
        }
    }

    /// Takes in member records from a peer. The host has checked that their keys belong to their
    /// names. Returns how many were refused.
    pub fn learn(&mut self, from: NodeId, records: Vec<Member>, now: Instant) -> usize {
        let (mut news, mut answers, mut refused) = (Vec::new(), Vec::new(), 0);
        for record in records {
            if let Some((peer, link)) = self.denied_link(from, &record) {
                link.denial = link.denial.take().max(Some(record.clone()));
                // If it is wrong, the peer refutes it at once.
                self.outputs.push(Output::Tell { to: peer, members: vec![record] });
                continue;
            }
            match self.members.learn(record, now) {
                Learned::News(record) => news.push(record),
                Learned::Less(record) => answers.push(record),
                Learned::Nothing => {}
                Learned::Refused => refused += 1,
            }
        }
        if !answers.is_empty() && self.links.contains_key(&from) {
            self.outputs.push(Output::Tell { to: from, members: answers });
        }
        for member in news.iter().filter(|member| self.links.contains_key(&member.number)) {
            // A stale record with another number may have hidden the connection.
            self.members.set_connected(member.number, true, now);
            if member.has_left {
                // A member that is still connected corrects that at once.
                self.outputs
                    .push(Output::Tell { to: member.number, members: vec![member.clone()] });
            }
        }
        self.spread(news, Some(from), now);
        refused
    }

    /// The connection to a peer that another member's record would take off the list: the record says that the
    /// peer has left, or gives its name to a number that doesn't succeed it.
    ///
    /// A connection counts for more than such hearsay. After a long partition, each side has removed the other,
    /// and those records can have higher versions than the greetings.
    fn denied_link(&mut self, from: NodeId, record: &Member) -> Option<(NodeId, &mut Link)> {
        let known = self.members.get(&record.name).filter(|it| !it.has_left && *it < record)?;
        let is_denial = if record.number == known.number {
            record.has_left
        } else {
            !record.former.contains(&known.number)
        };
        let link = self.links.get_mut(&known.number)?;
        (is_denial && from != known.number).then_some((known.number, link))
    }

    fn spread(&mut self, news: Vec<Member>, from: Option<NodeId>, now: Instant) {
        if news.is_empty() {
            return;
        }
        self.reshape(now);
        if let Some(sparse) = &mut self.sparse {
            // If this node has corrected its own record, that is news for the sender, too.
            let me = self.members.me().number;
            return sparse
                .news
                .extend(news.into_iter().map(|it| (it.name, from.filter(|_| it.number != me))));
        }
        self.compare_soon(now);
        for to in self.random_peers(FANOUT) {
            self.outputs.push(Output::Tell { to, members: news.clone() });
        }
        self.dial_members(now);
    }

    fn tell_everything(&mut self, to: NodeId, now: Instant) {
        self.outputs.push(Output::Tell { to, members: self.members.dated(now) });
    }

    fn tell_gone(&mut self, gone: &[Member], now: Instant) {
        self.tell_all(gone);
        self.reshape(now);
    }

    fn tell_all(&mut self, members: &[Member]) {
        if !members.is_empty() {
            let tell = |&to: &NodeId| Output::Tell { to, members: members.to_vec() };
            self.outputs.extend(self.links.keys().map(tell));
        }
    }

    /// This node has other addresses now.
    pub fn set_addresses(&mut self, addresses: Vec<String>, now: Instant) {
        let news = self.members.change_me(|me| me.addresses = addresses, now);
        self.tell_all(news.as_slice());
    }

    /// Removes this node from the member list.
    pub fn leave(&mut self, now: Instant) {
        let news = self.members.change_me(|me| me.has_left = true, now);
        self.tell_all(news.as_slice());
    }

    /// Removes an unreachable member from the list. It rejoins if it comes back.
    pub fn forget(&mut self, name: &str, now: Instant) {
        let gone = self.members.remove(|status| status.member.name == name, now);
        self.tell_gone(&gone, now);
    }

    /// A node that can't store reads nothing from its peers, and they would wait for its answers. So it
    /// closes all connections and accepts none until it recovers.
    pub fn set_storing(&mut self, is_storing: bool, now: Instant) {
        self.is_storing = is_storing;
        if is_storing {
            return self.dial_again(now);
        }
        tracing::warn!("this node can't store messages, so it is down for the other members");
        for peer in Vec::from_iter(self.links.keys().copied()) {
            self.disconnect(peer, Reason::NotStoring, now);
        }
    }

    /// Whether the node accepts connections.
    #[must_use]
    pub fn is_storing(&self) -> bool {
        self.is_storing
    }

    /// From now on, no connections begin. The host closes those that there are.
    pub fn close(&mut self) {
        self.is_closing = true;
        self.links.clear();
        self.dials.clear();
    }

    /// Whether the node has started to [close](Self::close) its connections.
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.is_closing
    }

    /// Whether a member is this node, or a connected peer.
    #[must_use]
    pub fn can_ask(&self, member: NodeId) -> bool {
        member == self.members.me().number || self.links.contains_key(&member)
    }

    /// Says once that a member must be upgraded.
    fn refuse(&mut self, name: String) -> Reason {
        if self.refused.insert(name.clone()) {
            tracing::warn!(
                "{name} can't join, because its version of gossiper is too old: upgrade it to {RELEASE}. \
                 For a rolling upgrade, take all nodes to 0.13.0 first"
            );
        }
        Reason::Outdated
    }
}

#[cfg(test)]
mod tests;
