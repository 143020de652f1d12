//! Finds out which peers have changes that this node lacks, and tells them of its own.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, StreamDigest};

use super::round_trips::RoundTrips;
use super::status::Comparison;
use super::{bounded, send};
use crate::format::values::{Exchange, Offer};
use crate::node::context::Context;

/// How long a change may take the usual way, after a connected peer has said that it has it.
const GRACE: Duration = Duration::from_secs(2);
/// How many streams a node lists per tick in offers that no peer has asked for, and the least that an offer
/// counts for. That is about 5 kB per second, and at most four offers. Each node hears about as many.
const STREAMS_PER_TICK: usize = 256;
const STREAMS_PER_OFFER: usize = 64;

/// This node's knowledge of a connected peer's values.
enum Knowledge {
    /// This query awaits its answer.
    Asked(u64),
    Told(Told),
}

struct Told {
    is_joining: bool,
    members: usize,
    /// The oldest offer that this node doesn't cover, and the newest one.
    leads: Vec<Lead>,
}

/// A peer's coverage, and from when this node is behind if it doesn't cover the same.
struct Lead {
    coverage: Vec<StreamDigest>,
    due: Instant,
    /// Whether the node has asked for it, because it may have missed any number of changes.
    is_answer: bool,
}

/// The offers of all connected peers.
///
/// The answer to a query is due at once: the node has just connected or was frozen, so nothing else is on its
/// way. An offer that comes unasked only repeats what the tree delivers, and has a [`GRACE`].
#[derive(Default)]
pub(super) struct Offers {
    peers: BTreeMap<NodeId, Knowledge>,
    /// The revision of the coverage that each peer has last got.
    told: BTreeMap<NodeId, u64>,
    /// The streams in recent offers that the ticks haven't made up for yet.
    listed: usize,
    round_trips: RoundTrips,
}

impl Offers {
    /// Forgets what a peer has said, and asks it.
    pub(super) fn ask(&mut self, cx: &mut Context, peer: NodeId) {
        let query = self.time(cx, peer);
        self.peers.insert(peer, Knowledge::Asked(query));
    }

    /// The same for all connected peers.
    pub(super) fn ask_all(&mut self, cx: &mut Context) {
        for peer in Vec::from_iter(self.peers.keys().copied()) {
            self.ask(cx, peer);
        }
    }

    /// Asks a peer for an offer, and measures the round trip. Returns the query.
    pub(super) fn time(&mut self, cx: &mut Context, peer: NodeId) -> u64 {
        let query = cx.next_query();
        self.round_trips.on_asked(peer, query, cx.now.at);
        send(cx, peer, Exchange::Ask { query });
        query
    }

    /// The shortest time in which a peer has answered on this connection.
    pub(super) fn round_trip(&self, peer: NodeId) -> Duration {
        self.round_trips.to(peer)
    }

    pub(super) fn on_disconnected(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
        self.told.remove(&peer);
        self.round_trips.on_disconnected(peer);
    }

    /// Sends a peer `offer`, with the node's coverage. Returns how many streams that has.
    pub(super) fn tell(&mut self, cx: &mut Context, peer: NodeId, offer: Offer) -> usize {
        if !self.peers.contains_key(&peer) {
            return 0;
        }
        self.told.insert(peer, cx.log.coverage_revision());
        let coverage = bounded(cx.log.coverage());
        let streams = coverage.len();
        send(cx, peer, Exchange::Offer(Offer { coverage, ..offer }));
        streams
    }

    /// Whether the node's coverage has grown since its last offer to a peer.
    pub(super) fn is_outdated_at(&self, cx: &Context, peer: NodeId) -> bool {
        self.told.get(&peer).is_some_and(|&told| told < cx.log.coverage_revision())
    }

    /// Repeats open queries, and tells the peers whose last offer is the most outdated.
    pub(super) fn tick(&mut self, cx: &mut Context, offer: &Offer) {
        for (&peer, knowledge) in &self.peers {
            if let Knowledge::Asked(query) = *knowledge {
                send(cx, peer, Exchange::Ask { query });
            }
        }
        let revision = cx.log.coverage_revision();
        let outdated = self.told.iter().filter(|&(_, &told)| told < revision);
        let mut outdated = Vec::from_iter(outdated.map(|(&peer, &told)| (told, peer)));
        outdated.sort_unstable();
        self.listed = self.listed.saturating_sub(STREAMS_PER_TICK);
        for (_, peer) in outdated {
            if self.listed >= STREAMS_PER_TICK {
                break;
            }
            self.listed += self.tell(cx, peer, offer.clone()).max(STREAMS_PER_OFFER);
        }
    }

    /// The peers that have answered, and are no witnesses.
    pub(super) fn joiners(&self) -> Vec<NodeId> {
        self.answers().filter(|(_, told)| told.is_joining).map(|(peer, _)| peer).collect()
    }

    /// The peers that have had an offer of this node, and may still need a witness.
    pub(super) fn listeners(&self) -> Vec<NodeId> {
        self.told.keys().copied().filter(|&peer| !self.is_witness(peer)).collect()
    }

    /// `needs_witness` says that this node has never been current.
    pub(super) fn on_offer(
        &mut self,
        from: NodeId,
        offer: Offer,
        needs_witness: bool,
        now: Instant,
    ) {
        let Offer { query, coverage, is_joining, members, .. } = offer;
        let members = usize::try_from(members).unwrap_or(usize::MAX);
        if let Some(query) = query {
            self.round_trips.on_answer(from, query, now);
        }
        let Some(knowledge) = self.peers.get_mut(&from) else { return };
        match knowledge {
            Knowledge::Asked(asked) if query == Some(*asked) => {
                let leads = vec![Lead { coverage, due: now, is_answer: true }];
                *knowledge = Knowledge::Told(Told { is_joining, members, leads });
            }
            // The peer has become a witness. Its word counts only together with the values that it has got meanwhile.
            Knowledge::Told(told) if needs_witness && told.is_joining && !is_joining => {
                *told = Told {
                    is_joining,
                    members,
                    leads: vec![Lead { coverage, due: now, is_answer: true }],
                };
            }
            Knowledge::Told(told) => {
                (told.is_joining, told.members) = (is_joining, members);
                told.leads.truncate(1);
                told.leads.push(Lead { coverage, due: now + GRACE, is_answer: false });
            }
            Knowledge::Asked(_) => {}
        }
    }

    /// Drops the leads that are due, and that the node covers by now.
    pub(super) fn settle(&mut self, cx: &Context) {
        for knowledge in self.peers.values_mut() {
            if let Knowledge::Told(told) = knowledge {
                told.leads.retain(|lead| cx.now.at < lead.due || !cx.log.covers(&lead.coverage));
            }
        }
    }

    /// A peer has sent a whole batch, which is at least as new as its offers. Returns whether one was due.
    pub(super) fn on_fetched(&mut self, peer: NodeId, now: Instant) -> bool {
        let was_ahead = self.ahead(now).any(|it| it == peer);
        if let Some(Knowledge::Told(told)) = self.peers.get_mut(&peer) {
            told.leads.clear();
        }
        was_ahead
    }

    /// The peers with a lead that is due.
    pub(super) fn ahead(&self, now: Instant) -> impl Iterator<Item = NodeId> {
        let is_due = move |told: &Told| told.leads.first().is_some_and(|lead| lead.due <= now);
        self.answers().filter(move |(_, told)| is_due(told)).map(|(peer, _)| peer)
    }

    /// Whether the node doesn't cover the answer to one of its queries.
    pub(super) fn lacks_an_answer(&self) -> bool {
        self.answers().flat_map(|(_, told)| &told.leads).any(|lead| lead.is_answer)
    }

    /// The coverage in a peer's last offer, which is empty once that offer is settled. `None` while the node awaits an offer.
    pub(super) fn newest_lead(&self, peer: NodeId) -> Option<&[StreamDigest]> {
        match self.peers.get(&peer) {
            Some(Knowledge::Told(told)) => Some(told.leads.last().map_or(&[], |it| &it.coverage)),
            Some(Knowledge::Asked(_)) => None,
            None => Some(&[]),
        }
    }

    /// Whether the node awaits a peer's answer.
    pub(super) fn awaits(&self, peer: NodeId) -> bool {
        matches!(self.peers.get(&peer), Some(Knowledge::Asked(_)))
    }

    /// Whether a peer has answered, so that the node can fetch from it.
    pub(super) fn has_answered(&self, peer: NodeId) -> bool {
        matches!(self.peers.get(&peer), Some(Knowledge::Told(_)))
    }

    /// Whether a peer has answered, and has been current.
    pub(super) fn is_witness(&self, peer: NodeId) -> bool {
        matches!(self.peers.get(&peer), Some(Knowledge::Told(told)) if !told.is_joining)
    }

    pub(super) fn comparison(&self, now: Instant) -> Comparison {
        Comparison {
            is_behind: self.ahead(now).next().is_some(),
            is_open: self.peers.keys().any(|&peer| self.awaits(peer)),
            has_witness: self.answers().any(|(_, told)| !told.is_joining),
            members: self.answers().map(|(_, told)| told.members).max().unwrap_or(0),
        }
    }

    fn answers(&self) -> impl Iterator<Item = (NodeId, &Told)> {
        self.peers.iter().filter_map(|(&peer, knowledge)| match knowledge {
            Knowledge::Told(told) => Some((peer, told)),
            Knowledge::Asked(_) => None,
        })
    }
}
