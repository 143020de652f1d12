//! The own zone first: keeps a node that catches up from fetching across sites what its neighbors have.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gossiper_core::NodeId;

use super::offers::Offers;
use crate::format::packet::Packet;
use crate::node::context::Context;

/// How long after its first connection a node waits for the members of its zone to connect.
const NEAR_CONNECT_IN: Duration = Duration::from_secs(3);
/// How long other zones wait while the own one sends no history.
const NEAR_SENDS_IN: Duration = Duration::from_secs(3);
/// After this time without history, the node asks its zone again.
const ASKS_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// Whether the node still waits for members of its zone, because it may have joined through another one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Arrival {
    /// The node has no connection.
    #[default]
    Alone,
    ExpectsUntil(Instant),
    Settled,
}

/// A time in which the core keeps asking other zones for history.
#[derive(Clone, Copy, Debug)]
struct Demand {
    /// When it last did.
    requested: Instant,
    /// When the demand began, or the own zone last sent history.
    progressed: Instant,
    /// When the node next asks its own zone.
    asks_at: Instant,
}

/// Decides when a node may turn to another zone. A peer is *near* if it is in this node's zone. For a node
/// with a zone, all other peers are *far*. A node without one has neither kind.
///
/// A far peer has to wait while near peers are expected, or while one has had more messages than this node.
/// Both waits have an end, so a wrong zone or a near peer that sends nothing costs only time.
///
/// Invariant: `counts` has only connected peers.
#[derive(Default)]
pub(super) struct Locality {
    arrival: Arrival,
    /// How many messages each near peer has had, by its last word.
    counts: BTreeMap<NodeId, u64>,
    /// The same for this node, as of the last decision.
    own_count: u64,
    demand: Option<Demand>,
}

impl Locality {
    pub(super) fn on_connected(&mut self, cx: &mut Context, peer: NodeId) {
        if self.arrival == Arrival::Alone {
            self.arrival = Arrival::ExpectsUntil(cx.now.at + NEAR_CONNECT_IN);
        }
        if cx.peers.is_near(cx.me, peer) {
            let count = cx.core.rumor_count();
            cx.send(peer, Packet::Count { count, asks: true });
        }
    }

    pub(super) fn on_disconnected(&mut self, cx: &Context, peer: NodeId) {
        self.counts.remove(&peer);
        if cx.peers.connected().all(|(other, _)| other == peer) {
            self.arrival = Arrival::Alone;
        }
    }

    /// A peer has had this many messages.
    pub(super) fn on_count(&mut self, cx: &Context, peer: NodeId, count: u64) {
        if cx.peers.is_near(cx.me, peer) && cx.peers.is_connected(peer) {
            let known = self.counts.entry(peer).or_default();
            // A peer that asks for a digest claims to have nothing.
            if count > 0 {
                *known = count;
            }
        }
    }

    /// The core wants to ask a far peer for history.
    pub(super) fn on_far_request(&mut self, cx: &mut Context) {
        let now = cx.now.at;
        self.own_count = cx.core.rumor_count();
        match &mut self.demand {
            Some(demand) if now - demand.requested < 2 * NEAR_SENDS_IN => demand.requested = now,
            _ => self.demand = Some(Demand { requested: now, progressed: now, asks_at: now }),
        }
    }

    /// A near peer has sent history, or can't be asked for any yet.
    pub(super) fn on_progress(&mut self, now: Instant) {
        if let Some(demand) = &mut self.demand {
            *demand = Demand { requested: now, progressed: now, asks_at: now + ASKS_AGAIN_AFTER };
        }
    }

    /// Ends the wait for near peers when one has answered that has the cluster's values, or all have
    /// answered. `knows_all` says that no peer knows more members than this node.
    pub(super) fn settle(&mut self, cx: &mut Context, offers: &Offers, knows_all: bool) {
        if self.demand.is_some() {
            self.own_count = cx.core.rumor_count();
        }
        let Arrival::ExpectsUntil(until) = self.arrival else { return };
        let has_answered = |peer| self.counts.contains_key(&peer) && offers.has_answered(peer);
        let has_witness = self.counts.keys().any(|&peer| offers.is_witness(peer));
        let have_all_answered = knows_all && cx.peers.near_members(cx.me).all(has_answered);
        if cx.now.at >= until || !cx.peers.has_zone(cx.me) || has_witness || have_all_answered {
            self.arrival = Arrival::Settled;
        }
    }

    /// Whether near peers may be about to connect.
    pub(super) fn expects_near_peers(&self) -> bool {
        matches!(self.arrival, Arrival::ExpectsUntil(_))
    }

    /// Whether a request for history must not go to this peer now.
    pub(super) fn withholds(&self, cx: &Context, to: NodeId) -> bool {
        let is_patient = self.demand.is_some_and(|it| cx.now.at - it.progressed < NEAR_SENDS_IN);
        cx.peers.is_far(cx.me, to)
            && (self.expects_near_peers() || is_patient && self.source(cx).is_some())
    }

    /// Asks a near peer in the place of the far ones that wait, unless history arrives already.
    pub(super) fn ask_instead(&mut self, cx: &mut Context) {
        if let Some(source) = self.source(cx)
            && let Some(demand) = self.demand.as_mut().filter(|it| it.asks_at <= cx.now.at)
        {
            demand.asks_at = cx.now.at + ASKS_AGAIN_AFTER;
            cx.core.catch_up_with(source, &mut cx.outbox);
        }
    }

    /// The near peer with the most messages, if it has had more than this node.
    fn source(&self, cx: &Context) -> Option<NodeId> {
        let near = self.counts.iter().filter(|&(&peer, _)| cx.peers.is_near(cx.me, peer));
        let (&peer, &count) = near.max_by_key(|&(_, &count)| count)?;
        (count > self.own_count).then_some(peer)
    }
}
