//! Decides how current the node's values are, and whether it may answer reads of keys.

use std::time::{Duration, Instant};

use bytes::Bytes;
use gossiper_core::NodeId;

use super::founding::{Awaited, Founding, Seed};
use crate::cluster::members::Members;
use crate::format::values::Roll;
use crate::model::bugs::Bug;
use crate::node::ask::CONNECTS_IN;
use crate::node::context::Context;
use crate::node::past::{JOINING, LAST_MEMBER, Past, SERVING};

/// A node ticks once a second. If it hasn't run for this long, it was frozen and may have missed changes.
pub(in crate::node) const STALL: Duration = Duration::from_secs(3);
/// How long reads wait at a new node that finds no witness, and can't found a cluster. Then the node serves as isolated.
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
    /// Whether the node may answer reads of keys. Without this, a missing key means nothing.
    pub has_values: bool,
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

/// Derives the [`Status`] from the connections and the [`Comparison`].
///
/// Becoming current takes an answer from every connected peer. Staying current only takes that no peer is
/// known to be ahead, so a member that joins or returns doesn't disturb the others.
///
/// Invariants: a node without values isn't caught up, and neither is one that is no witness. `is_new` never comes
/// back, and `is_proven` never goes, not after a restart either.
pub(super) struct Standing {
    status: Status,
    founding: Founding,
    /// Whether the node has been current on its own in this run, and has since got no seed, and met no witness with
    /// other values.
    is_founder: bool,
    /// The incarnation of this start, and whether the node has since compared its values with all other members.
    incarnation: u64,
    has_met_all: bool,
    /// Since when the node has had no witness, while it can't found a cluster either. A freeze begins this time again.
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
        let (currency, is_new, is_proven) = (Currency::CatchingUp, past.is_new, past.is_proven);
        Self {
            status: Status {
                currency,
                members_up: 1,
                members,
                has_values: !is_new,
                is_new,
                is_proven,
            },
            founding: Founding::default(),
            is_founder: false,
            incarnation: past.incarnation,
            has_met_all: false,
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
        self.status
    }

    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        self.waits_until
    }

    /// Whether the node has been current, so that empty peers may trust its values.
    fn is_witness(&self) -> bool {
        self.status.is_proven || self.is_founder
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
        (!self.is_witness()).then(|| self.founding.roll())
    }

    pub(super) fn on_roll(&mut self, from: NodeId, roll: Option<Roll>) {
        if !self.status.is_proven {
            self.founding.on_roll(from, roll);
        }
    }

    pub(super) fn set_seeds(&mut self, seeds: Vec<Seed>) {
        self.founding.set_seeds(seeds);
        self.is_founder &= self.founding.joins() == 0;
    }

    /// Takes the numbers from the member list. Returns whether they have changed.
    pub(super) fn count(&mut self, cx: &mut Context, members: &Members) -> bool {
        let before = (self.listed, self.listed_up, self.is_last_member);
        self.listed = members.count();
        self.listed_up = members.status().filter(|member| member.is_up).count();
        if !self.status.is_proven {
            self.founding.on_members(cx, members);
        }
        let is_last = self.status.is_proven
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
        self.status.currency = Currency::CatchingUp;
        self.contact = Contact::Interrupted;
        self.waiting_since = None;
    }

    /// A new node that waits for nothing founds a cluster with its first message.
    pub(super) fn on_published(&mut self, cx: &mut Context) {
        if !self.status.is_proven && self.is_founder && self.status.has_values && !self.is_waiting()
        {
            self.prove(cx);
        }
    }

    pub(super) fn update(&mut self, cx: &mut Context, comparison: Comparison) {
        let (now, connected) = (cx.now.at, cx.peers.connected().count());
        self.track_connections(connected, now);
        let known = cx.peers.len() + 1;
        let members =
            if cx.peers.is_sparse || connected == 0 { self.listed.max(known) } else { known };
        let members_up = if cx.peers.is_sparse && connected > 0 {
            self.listed_up.clamp(connected + 1, members)
        } else {
            connected + 1
        };
        let joins = if self.is_last_member { 0 } else { self.founding.joins() };
        let others = (members.max(comparison.members) - 1).max(joins);
        // A node that meets an older cluster's values has only lost its data.
        let has_met_cluster = comparison.has_witness && comparison.is_behind;
        self.is_founder = others == 0 || self.is_founder && !has_met_cluster;

        self.waits_until = None;
        let is_compared = match self.contact {
            Contact::Alone | Contact::Interrupted => others == 0,
            Contact::Connected(since) => {
                let until = since + self.patience(connected < others, comparison.has_witness);
                // A connection also ends when another one replaces it, and its peer may be ahead.
                let until = self.lost_at.map_or(until, |at| until.max(at + OTHERS_CONNECT_IN));
                self.waits_until = Some(until).filter(|&until| now < until);
                self.waits_until.is_none() && !comparison.is_open && !comparison.is_behind
            }
        };
        if !self.status.is_proven {
            self.seek_proof(cx, others, comparison.has_witness, is_compared);
        }
        // Being alone confirms nothing for later, because the node gets its seeds only after its start.
        let are_all_up = connected > 0 && members_up >= members.max(comparison.members);
        self.has_met_all |= is_compared && self.is_witness() && are_all_up;
        cx.log.set_unconfirmed_start((others > 0 && !self.has_met_all).then_some(self.incarnation));

        let has_values = !self.status.is_new || others == 0;
        let is_cut_off =
            self.is_waiting() || others > 0 && (connected == 0 || 2 * members_up < members);
        let stays_current = self.status.currency == Currency::CaughtUp && !comparison.is_behind;
        let currency = if cx.backlog.failure(now).is_some() || has_values && is_cut_off {
            Currency::Isolated
        } else if has_values && self.is_witness() && (is_compared || stays_current) {
            Currency::CaughtUp
        } else {
            Currency::CatchingUp
        };
        self.status = Status { currency, members_up, members, has_values, ..self.status };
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

    /// How long after its first connection the node waits for further ones. Nodes that have restarted
    /// empty together can find each other first, so the word of a joining peer counts for less.
    fn patience(&self, is_any_missing: bool, has_witness: bool) -> Duration {
        let is_vouched_for = has_witness || self.is_witness();
        match (is_vouched_for, is_any_missing) {
            (true, false) => Duration::ZERO,
            (true, true) | (false, false) => OTHERS_CONNECT_IN,
            (false, true) => CONNECTS_IN,
        }
    }

    /// Applies the rule for [founding](super::founding) a cluster. Time alone only ends the wait of reads.
    fn seek_proof(
        &mut self,
        cx: &mut Context,
        others: usize,
        has_witness: bool,
        is_compared: bool,
    ) {
        let (now, is_connected) = (cx.now.at, self.connected > 0);
        let has_all_seeds = self.founding.call_roll(cx) || Bug::EmptyNodesVouch.is_back();
        // A founder that has lost its first peer waits like any empty node, because that peer may have had data.
        if others == 0 || has_witness || is_connected && (self.is_founder || has_all_seeds) {
            self.waiting_since = None;
            if is_connected && is_compared {
                self.prove(cx);
            }
            return;
        }
        let is_overdue = now - *self.waiting_since.get_or_insert(now) >= JOIN_TIMEOUT;
        if self.status.is_new && is_overdue && (is_compared || !is_connected) {
            self.status.is_new = false;
            cx.batch.notes.push((JOINING, Bytes::copy_from_slice(&SERVING.to_le_bytes())));
        }
    }

    fn prove(&mut self, cx: &mut Context) {
        (self.status.is_new, self.status.is_proven) = (false, true);
        cx.batch.notes.push((JOINING, Bytes::new()));
    }
}
