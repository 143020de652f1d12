//! Decides how current the node's values are, and whether it may answer reads of keys.

use std::mem;
use std::time::{Duration, Instant};

use bytes::Bytes;
use gossiper_core::NodeId;

use super::confirmation::Confirmation;
use super::founding::{Awaited, Founding, Seed};
use super::phase::{self, Company, Facts, Phase, Reads};
use crate::cluster::members::Members;
use crate::format::values::Roll;
use crate::model::bugs::Bug;
use crate::node::ask::CONNECTS_IN;
use crate::node::context::Context;
use crate::node::past::{JOINING, LAST_MEMBER, NEW, Past, SEEDED, SERVING, SERVING_ALONE};

/// A node ticks once a second. If it hasn't run for this long, it was frozen and may have missed changes.
pub(in crate::node) const STALL: Duration = Duration::from_secs(3);
/// How long reads wait at a new node that finds no witness, and can't found a cluster. Then reads of absent keys fail.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long after its first connection a node waits for the other members. Those that are up dial it at once.
const OTHERS_CONNECT_IN: Duration = Duration::from_millis(500);

/// How current a node's values are. This says nothing about the history of messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Currency {
    /// The node has the values of all members that it reaches, and those are at least half of the cluster.
    CaughtUp,
    /// A member has values that the node lacks, or the node can't tell yet.
    CatchingUp,
    /// The node reaches no other member or fewer than half of all, or it can't store. Or it has never been current, and
    /// a seed of its group is silent.
    Isolated,
}

/// A node's claim about its values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Status {
    /// How current they are.
    pub currency: Currency,
    /// How many members are up, including this node.
    pub members_up: usize,
    /// How many members there are, including this node.
    pub members: usize,
    /// Whether reads of keys have stopped waiting for values.
    pub has_values: bool,
    /// Whether the node has a seed other than itself, and has never been current. A missing key then means nothing.
    pub lacks_cluster: bool,
    /// Whether the node is neither proven, nor has stopped waiting for that. Only such a node can
    /// lose `has_values`: when it gets an address to join, or a member finds it.
    pub is_new: bool,
    /// Whether the node has had the values of a peer that has been current, or has founded a cluster for good. A node
    /// without other seeds than itself is current at once, and becomes proven with its first message or its first peer.
    pub is_proven: bool,
}

impl Status {
    /// The claim that is left when the node last ran `age` ago. A host that answers from another thread
    /// must ask this, because a frozen node can't take its claim back.
    #[must_use]
    pub fn after(mut self, age: Duration) -> Self {
        if age >= STALL && self.currency == Currency::CaughtUp && self.members > 1 {
            self.currency = Currency::CatchingUp;
        }
        self
    }
}

/// How this node's values compare with those of its connected peers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Comparison {
    /// A peer has changes that this node should have by now.
    pub(super) is_behind: bool,
    /// A peer hasn't been compared with yet.
    pub(super) is_open: bool,
    /// A peer has been current.
    pub(super) has_witness: bool,
    /// The highest number of members that a peer knows.
    pub(super) members: usize,
}

/// Whether the node has any connection, and since when.
#[derive(Clone, Copy, Debug)]
enum Contact {
    Alone,
    Connected(Instant),
    /// The node was frozen, or has learned of a member. Its waits for connections begin again.
    Interrupted,
}

/// How many nodes the cluster has, by this node's knowledge.
#[derive(Clone, Copy, Debug)]
struct Headcount {
    /// See [`Status::members`] and [`Status::members_up`].
    members: usize,
    members_up: usize,
    /// How many other nodes the node expects, by its member list, the lists of its peers, or its seeds.
    others: usize,
}

/// Derives the [`Status`] from the connections, the [`Comparison`], and the node's [`Phase`].
///
/// Becoming current takes an answer from every connected peer. Staying current only takes that no peer is
/// known to be ahead, so a member that joins or returns doesn't disturb the others.
///
/// Invariants: a node without values isn't caught up, and neither is one that is no witness. Only
/// [`enter`](Self::enter) changes the phase, so the log's note always agrees with it.
pub(super) struct Standing {
    phase: Phase,
    /// The results of the last [`update`](Self::update).
    currency: Currency,
    headcount: Headcount,
    has_values: bool,
    founding: Founding,
    confirmation: Confirmation,
    /// Since when the node [must wait](phase::must_wait). A freeze begins this time again.
    waiting_since: Option<Instant>,
    /// Whether all other members have left or were forgotten. The node then expects no peer at the addresses to join.
    is_last_member: bool,
    contact: Contact,
    /// How many connections the node has, and when one has ended that no other has followed yet.
    connected: usize,
    lost_at: Option<Instant>,
    /// In a large cluster, the member list knows who is up. Otherwise, the peers are all members.
    listed_up: usize,
    listed: usize,
    /// When the node stops waiting for members to connect.
    waits_until: Option<Instant>,
}

impl Standing {
    pub(super) fn new(past: &Past, members: usize) -> Self {
        let reads = if past.is_new { Reads::Wait } else { Reads::Served };
        Self {
            phase: if past.is_proven { Phase::Proven } else { Phase::Joining(reads) },
            currency: Currency::CatchingUp,
            headcount: Headcount { members, members_up: 1, others: members - 1 },
            has_values: reads == Reads::Served,
            founding: Founding::default(),
            confirmation: Confirmation::new(past, members),
            waiting_since: None,
            is_last_member: past.is_last_member,
            contact: Contact::Alone,
            connected: 0,
            lost_at: None,
            listed_up: 1,
            listed: members,
            waits_until: None,
        }
    }

    pub(super) fn status(&self) -> Status {
        Status {
            currency: self.currency,
            members_up: self.headcount.members_up,
            members: self.headcount.members,
            has_values: self.has_values,
            lacks_cluster: !self.phase.is_witness() && self.founding.joins() > 0,
            is_new: self.phase.reads() == Reads::Wait,
            is_proven: self.is_proven(),
        }
    }

    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        self.waits_until
    }

    fn is_proven(&self) -> bool {
        self.phase == Phase::Proven
    }

    /// Whether the node needs a witness or an answer from some seed before it can be current.
    pub(super) fn is_waiting(&self) -> bool {
        self.waiting_since.is_some()
    }

    pub(super) fn awaited(&self, cx: &Context) -> Awaited {
        if self.is_waiting() { self.founding.awaited(cx.me) } else { Awaited::default() }
    }

    /// The roll for the node's offers. A witness has none.
    pub(super) fn roll(&self) -> Option<Roll> {
        (!self.phase.is_witness()).then(|| self.founding.roll())
    }

    pub(super) fn on_roll(&mut self, from: NodeId, roll: Option<Roll>) {
        if !self.is_proven() {
            self.founding.on_roll(from, roll);
        }
    }

    pub(super) fn set_seeds(&mut self, cx: &mut Context, seeds: Vec<Seed>) {
        let had_seeds = self.founding.joins() > 0;
        self.founding.set_seeds(seeds);
        if self.founding.joins() > 0 {
            self.enter(cx, phase::after_seed(self.phase));
            if !had_seeds && !self.is_proven() {
                self.note_phase(cx);
            }
        }
    }

    /// Takes the numbers from the member list. Returns whether they have changed.
    pub(super) fn count(&mut self, cx: &mut Context, members: &Members) -> bool {
        let before = (self.listed, self.listed_up, self.is_last_member);
        self.listed = members.count();
        self.listed_up = members.status().filter(|member| member.is_up).count();
        if !self.is_proven() {
            self.founding.on_members(cx, members);
        }
        let is_last = self.is_proven()
            && self.listed == 1
            && (self.is_last_member || members.is_left_alone());
        if self.is_last_member != is_last {
            self.is_last_member = is_last;
            cx.batch
                .notes
                .push((LAST_MEMBER, Bytes::from_static(if is_last { &[1] } else { &[] })));
        }
        before != (self.listed, self.listed_up, is_last)
    }

    /// The node must compare with all peers again before it is current.
    pub(super) fn recheck_peers(&mut self) {
        self.currency = Currency::CatchingUp;
        self.contact = Contact::Interrupted;
        self.waiting_since = None;
    }

    pub(super) fn on_published(&mut self, cx: &mut Context) {
        let is_ready = self.has_values && !self.is_waiting();
        self.enter(cx, phase::after_publishing(self.phase, is_ready));
    }

    /// Gathers the facts, moves on to the next phase, and derives the status.
    pub(super) fn update(&mut self, cx: &mut Context, comparison: Comparison) {
        let now = cx.now.at;
        self.track_connections(cx.peers.connected().count(), now);
        self.headcount = self.count_heads(cx, comparison);
        self.waits_until = self.end_of_patience(comparison).filter(|&until| now < until);
        let company = self.company(comparison);

        if !self.is_proven() {
            let facts = Facts {
                company,
                has_witness: comparison.has_witness,
                is_behind: comparison.is_behind,
                has_all_seeds: self.founding.call_roll(cx) || Bug::EmptyNodesVouch.is_back(),
                is_overdue: self.waiting_since.is_some_and(|since| now - since >= JOIN_TIMEOUT),
            };
            let must_wait = phase::must_wait(self.phase, facts);
            self.waiting_since = must_wait.then(|| self.waiting_since.unwrap_or(now));
            self.enter(cx, phase::next(self.phase, facts));
        }

        let Headcount { members, members_up, .. } = self.headcount;
        let are_all_up = members_up >= members.max(comparison.members);
        let meets_all = company == Company::Compared && self.phase.is_witness() && are_all_up;
        // A backup may say that the node is the last member, although others have joined since.
        let is_alone = company == Company::Alone && self.founding.joins() == 0;
        self.confirmation.update(cx, is_alone, meets_all);

        self.has_values = self.phase.reads() == Reads::Served || company == Company::Alone;
        let can_store = cx.backlog.failure(now).is_none();
        self.currency = self.next_currency(company, comparison, can_store);
    }

    /// Changes the phase, and notes for the next start how far the node has come.
    fn enter(&mut self, cx: &mut Context, next: Phase) {
        if mem::replace(&mut self.phase, next) != next {
            self.note_phase(cx);
        }
    }

    fn note_phase(&self, cx: &mut Context) {
        let number = match self.phase {
            Phase::Joining(Reads::Wait) => Some(SEEDED),
            Phase::Joining(Reads::Served) => Some(SERVING),
            Phase::Founder(Reads::Wait) => Some(NEW),
            Phase::Founder(Reads::Served) => Some(SERVING_ALONE),
            Phase::Proven => None,
        };
        let note = number.map_or_default(|number| Bytes::copy_from_slice(&number.to_le_bytes()));
        cx.batch.notes.push((JOINING, note));
    }

    fn count_heads(&self, cx: &Context, comparison: Comparison) -> Headcount {
        let (connected, known) = (self.connected, cx.peers.len() + 1);
        let members =
            if cx.peers.is_sparse || connected == 0 { self.listed.max(known) } else { known };
        let members_up = if cx.peers.is_sparse && connected > 0 {
            self.listed_up.clamp(connected + 1, members)
        } else {
            connected + 1
        };
        let joins = if self.is_last_member { 0 } else { self.founding.joins() };
        Headcount { members, members_up, others: (members.max(comparison.members) - 1).max(joins) }
    }

    fn company(&self, comparison: Comparison) -> Company {
        if self.headcount.others == 0 {
            Company::Alone
        } else if self.connected == 0 {
            Company::Unreached
        } else if self.waits_until.is_some() || comparison.is_open || comparison.is_behind {
            Company::Comparing
        } else {
            Company::Compared
        }
    }

    fn next_currency(&self, company: Company, comparison: Comparison, can_store: bool) -> Currency {
        let is_minority = 2 * self.headcount.members_up < self.headcount.members;
        let is_cut_off = self.is_waiting() || company == Company::Unreached || is_minority;
        let is_compared = matches!(company, Company::Alone | Company::Compared);
        let stays_current = self.currency == Currency::CaughtUp && !comparison.is_behind;
        if !can_store || self.has_values && is_cut_off {
            Currency::Isolated
        } else if self.has_values && self.phase.is_witness() && (is_compared || stays_current) {
            Currency::CaughtUp
        } else {
            Currency::CatchingUp
        }
    }

    fn track_connections(&mut self, connected: usize, now: Instant) {
        self.contact = match self.contact {
            Contact::Alone | Contact::Interrupted if connected > 0 => Contact::Connected(now),
            Contact::Connected(_) | Contact::Interrupted if connected == 0 => Contact::Alone,
            same => same,
        };
        if connected != self.connected {
            self.lost_at = (connected < self.connected).then_some(now);
            self.connected = connected;
        }
    }

    /// Until when a node with a connection waits for further ones. Nodes that have restarted
    /// empty together can find each other first, so the word of a joining peer counts for less.
    fn end_of_patience(&self, comparison: Comparison) -> Option<Instant> {
        let Contact::Connected(since) = self.contact else { return None };
        let is_vouched_for = comparison.has_witness || self.phase.is_witness();
        let is_any_missing = self.connected < self.headcount.others;
        let patience = match (is_vouched_for, is_any_missing) {
            (true, false) => Duration::ZERO,
            (true, true) | (false, false) => OTHERS_CONNECT_IN,
            (false, true) => CONNECTS_IN,
        };
        // A connection also ends when another one replaces it, and its peer may be ahead.
        let replaced_by = self.lost_at.map(|at| at + OTHERS_CONNECT_IN);
        Some(since + patience).max(replaced_by)
    }
}
