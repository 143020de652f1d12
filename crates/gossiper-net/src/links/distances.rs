//! Measures how far peers are, and whether their links are congested. It also suggests zones to the operator of a cluster that spans several sites.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use gossiper_core::NodeId;
use gossiper_member::cluster::distances::{Distances, Gap, MEASURE_EVERY};
use iroh::endpoint::Connection;
use tokio::time::sleep;

use super::Links;

/// A link is congested while its average round trip exceeds the shortest one by this much. That is well above the jitter of a
/// busy machine, and below the queue of a slow link.
const QUEUEING: Duration = Duration::from_millis(40);

/// The shortest average round trip that a connection has had, in microseconds.
#[derive(Debug)]
pub(super) struct ShortestTrip(AtomicU64);

impl ShortestTrip {
    pub(super) fn of(connection: &Connection) -> Self {
        Self(round_trip(connection).map_or(u64::MAX, |trip| trip.as_micros() as u64).into())
    }

    /// Notes the present round trip, and returns whether it shows a queue.
    fn shows_queue(&self, trip: Duration) -> bool {
        let shortest = self.0.fetch_min(trip.as_micros() as u64, Ordering::Relaxed);
        trip.saturating_sub(Duration::from_micros(shortest)) > QUEUEING
    }
}

fn round_trip(connection: &Connection) -> Option<Duration> {
    connection.paths().iter().map(|path| path.rtt()).min()
}

impl Links {
    /// Whether packets wait in a queue on their way to a peer, or back.
    pub(crate) fn is_congested(&self, peer: NodeId) -> bool {
        self.state().wire(peer).is_some_and(|wire| {
            round_trip(&wire.connection).is_some_and(|trip| wire.shortest_trip.shows_queue(trip))
        })
    }

    /// The average round trip to each connected peer.
    pub(crate) fn round_trips(&self) -> BTreeMap<NodeId, Duration> {
        let wires = Vec::from_iter(
            self.state().wires.values().map(|wire| (wire.peer, wire.connection.clone())),
        );
        wires.iter().filter_map(|(peer, it)| Some((*peer, round_trip(it)?))).collect()
    }

    /// Measures round trips until they show distant groups, and logs that once. Run it only on a node
    /// without a zone.
    pub(super) async fn suggest_zones(self) {
        let mut distances = Distances::default();
        loop {
            sleep(MEASURE_EVERY).await;
            if let Some(Gap { near, far, far_peers }) = distances.measure(self.round_trips()) {
                let (near, far) = (near.as_millis() + 1, far.as_millis());
                tracing::info!(
                    "the cluster seems to span several sites: round trips take {far} ms or more to \
                     {far_peers} of this node's peers, and under {near} ms to the others. Name each \
                     node's site with --zone, or `Builder::zone` in the library, so that messages cross \
                     between sites only once"
                );
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_round_trip_well_above_the_shortest_one_shows_a_queue() {
        let shortest = ShortestTrip(u64::MAX.into());
        let trips = [300, 80, 110, 180, 90].map(Duration::from_millis);
        assert_eq!(
            trips.map(|trip| shortest.shows_queue(trip)),
            [false, false, false, true, false]
        );
    }
}
