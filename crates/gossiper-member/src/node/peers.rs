//! The members with which a node exchanges messages directly.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use gossiper_core::NodeId;

use crate::format::zone::ZoneId;

/// The state of the connection to a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Connection {
    Down,
    Up,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Peer {
    pub(super) connection: Connection,
    /// When the connection got into this state.
    pub(super) since: Instant,
}

impl Peer {
    pub(super) fn is_up(&self) -> bool {
        self.connection == Connection::Up
    }
}

/// The peers, as the [links](crate::cluster::links) have reported them.
///
/// The links know this, too. But a host runs them apart from the node, and their events wait in the
/// same queue as the packets. So this copy always fits the packet that the node is handling.
#[derive(Default)]
pub(super) struct Peers {
    by_number: BTreeMap<NodeId, Peer>,
    /// The zones of all members that have one, including this node.
    zones: BTreeMap<NodeId, ZoneId>,
    /// Whether the peers are only some of the members.
    pub(super) is_sparse: bool,
}

impl Peers {
    pub(super) fn set(&mut self, number: NodeId, connection: Connection, since: Instant) {
        self.by_number.insert(number, Peer { connection, since });
    }

    pub(super) fn remove(&mut self, number: NodeId) {
        self.by_number.remove(&number);
    }

    pub(super) fn set_zone(&mut self, number: NodeId, zone: Option<ZoneId>) {
        match zone {
            Some(zone) => self.zones.insert(number, zone),
            None => self.zones.remove(&number),
        };
    }

    pub(super) fn has_zone(&self, me: NodeId) -> bool {
        self.zones.contains_key(&me)
    }

    /// Whether a member is in this node's zone.
    pub(super) fn is_near(&self, me: NodeId, other: NodeId) -> bool {
        self.has_zone(me) && self.zones.get(&me) == self.zones.get(&other)
    }

    /// Whether this node has a zone, and a member isn't in it.
    pub(super) fn is_far(&self, me: NodeId, other: NodeId) -> bool {
        self.has_zone(me) && !self.is_near(me, other)
    }

    /// The other members of this node's zone, whether they are peers or not.
    pub(super) fn near_members(&self, me: NodeId) -> impl Iterator<Item = NodeId> {
        self.zones.keys().copied().filter(move |&other| other != me && self.is_near(me, other))
    }

    /// The members that have a zone, including this node.
    pub(super) fn zones(&self) -> impl Iterator<Item = (NodeId, ZoneId)> {
        self.zones.iter().map(|(&number, &zone)| (number, zone))
    }

    /// Whether this is a full mesh, and any member has a zone.
    pub(super) fn is_zoned_mesh(&self) -> bool {
        !self.is_sparse && !self.zones.is_empty()
    }

    /// The first connected peer of each other zone. Members without a zone count as one more.
    pub(super) fn entries(&self, me: NodeId) -> impl Iterator<Item = NodeId> {
        let mut seen = BTreeSet::from([self.zone(me)]);
        self.connected().map(|(peer, _)| peer).filter(move |&peer| seen.insert(self.zone(peer)))
    }

    /// Whether no member of some other zone is connected.
    pub(super) fn misses_a_zone(&self, me: NodeId) -> bool {
        let reached = self.entries(me).chain([me]).filter_map(|member| self.zone(member));
        let reached = BTreeSet::from_iter(reached);
        self.zones.values().any(|zone| !reached.contains(zone))
    }

    pub(super) fn zone(&self, member: NodeId) -> Option<ZoneId> {
        self.zones.get(&member).copied()
    }

    pub(super) fn get(&self, number: NodeId) -> Option<Peer> {
        self.by_number.get(&number).copied()
    }

    pub(super) fn len(&self) -> usize {
        self.by_number.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_number.is_empty()
    }

    /// All peers, in the order of their numbers.
    pub(super) fn iter(&self) -> impl Iterator<Item = (NodeId, Peer)> {
        self.by_number.iter().map(|(&number, &peer)| (number, peer))
    }

    pub(super) fn connected(&self) -> impl Iterator<Item = (NodeId, Peer)> {
        self.iter().filter(|(_, peer)| peer.is_up())
    }

    pub(super) fn is_connected(&self, number: NodeId) -> bool {
        self.get(number).is_some_and(|peer| peer.is_up())
    }
}
