//! Measures how far each peer is, by the time that it takes to answer a request for its offer.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gossiper_core::NodeId;

/// The shortest round trip on each connection. A queue or a busy node only makes an answer later, so the shortest one
/// is closest to the distance.
#[derive(Default)]
pub(super) struct RoundTrips(BTreeMap<NodeId, Timing>);

struct Timing {
    /// The last query, and when it first went out.
    query: u64,
    asked_at: Instant,
    shortest: Option<Duration>,
}

impl RoundTrips {
    pub(super) fn on_asked(&mut self, peer: NodeId, query: u64, now: Instant) {
        let shortest = self.0.get(&peer).and_then(|timing| timing.shortest);
        self.0.insert(peer, Timing { query, asked_at: now, shortest });
    }

    pub(super) fn on_answer(&mut self, peer: NodeId, query: u64, now: Instant) {
        if let Some(timing) = self.0.get_mut(&peer).filter(|timing| timing.query == query) {
            let trip = now - timing.asked_at;
            timing.shortest = Some(timing.shortest.map_or(trip, |shortest| shortest.min(trip)));
        }
    }

    pub(super) fn on_disconnected(&mut self, peer: NodeId) {
        self.0.remove(&peer);
    }

    /// Zero until the peer has answered.
    pub(super) fn to(&self, peer: NodeId) -> Duration {
        self.0.get(&peer).and_then(|timing| timing.shortest).unwrap_or_default()
    }
}
