//! Measures how far peers are, and suggests zones to the operator of a cluster that spans several sites.

use std::collections::BTreeMap;
use std::time::Duration;

use gossiper_core::NodeId;
use gossiper_member::cluster::distances::{Distances, Gap, MEASURE_EVERY};
use tokio::time::sleep;

use super::Links;

impl Links {
    /// The average round trip to each connected peer.
    pub(crate) fn round_trips(&self) -> BTreeMap<NodeId, Duration> {
        let wires = Vec::from_iter(
            self.state().wires.values().map(|wire| (wire.peer, wire.connection.clone())),
        );
        let trips = wires.iter().filter_map(|(peer, connection)| {
            Some((*peer, connection.paths().iter().map(|path| path.rtt()).min()?))
        });
        trips.collect()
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
