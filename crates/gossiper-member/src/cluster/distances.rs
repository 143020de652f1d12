//! Notices that a cluster without zones spans several sites.

use std::collections::BTreeMap;
use std::time::Duration;

use gossiper_core::NodeId;

/// How often the host measures round trips.
pub const MEASURE_EVERY: Duration = Duration::from_secs(5);
/// A peer counts after this many measurements. Load can slow down any single one.
const SAMPLES_MIN: u32 = 4;
/// A distant peer is at least this far, and this many times as far as the near ones. Both are guesses.
const FAR_MIN: Duration = Duration::from_millis(20);
const FAR_FACTOR: u32 = 5;

/// A gap between the round trips to two groups of peers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Gap {
    /// The longest round trip to a near peer.
    pub near: Duration,
    /// The shortest round trip to a distant peer.
    pub far: Duration,
    /// How many peers are distant.
    pub far_peers: usize,
}

#[derive(Clone, Copy, Debug)]
struct Distance {
    fastest: Duration,
    samples: u32,
}

/// The fastest round trip to each connected peer. Queues only add to a round trip, so the fastest one
/// shows the distance.
///
/// Invariant: it has exactly the peers of the last measurement.
#[derive(Debug, Default)]
pub struct Distances(BTreeMap<NodeId, Distance>);

impl Distances {
    /// Takes in the round trips to all connected peers. Returns the first gap between them, if any.
    pub fn measure(&mut self, trips: impl IntoIterator<Item = (NodeId, Duration)>) -> Option<Gap> {
        let updated = trips.into_iter().map(|(peer, trip)| {
            let old = self.0.get(&peer).copied().unwrap_or(Distance { fastest: trip, samples: 0 });
            let samples = old.samples.saturating_add(1);
            (peer, Distance { fastest: old.fastest.min(trip), samples })
        });
        self.0 = updated.collect();
        let settled = self.0.values().filter(|it| it.samples >= SAMPLES_MIN);
        let mut trips = Vec::from_iter(settled.map(|it| it.fastest));
        trips.sort_unstable();
        let mut gaps = (1..trips.len()).map(|at| Gap {
            near: trips[at - 1],
            far: trips[at],
            far_peers: trips.len() - at,
        });
        gaps.find(|gap| gap.far >= FAR_MIN.max(gap.near * FAR_FACTOR))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of distant peers after each measurement, whose round trips are in milliseconds.
    fn far_peers(measurements: &[&[u64]]) -> Vec<usize> {
        let mut distances = Distances::default();
        let found = measurements.iter().map(|trips| {
            let trips = (1..).zip(*trips).map(|(at, &ms)| (NodeId(at), Duration::from_millis(ms)));
            distances.measure(trips).map_or(0, |gap| gap.far_peers)
        });
        found.collect()
    }

    #[test]
    fn two_sites_show_after_a_few_measurements() {
        assert_eq!(far_peers(&[&[1, 160, 2, 161][..]; 4]), [0, 0, 0, 2]);
    }

    #[test]
    fn one_site_or_equal_distances_are_no_groups() {
        for trips in [&[0, 1, 15][..], &[80, 90, 160], &[160]] {
            assert_eq!(far_peers(&[trips; 5]), [0; 5]);
        }
    }

    #[test]
    fn a_busy_peer_is_not_distant() {
        assert_eq!(far_peers(&[&[1, 300], &[1, 2], &[1, 300], &[1, 300], &[1, 300]]), [0; 5]);
    }
}
