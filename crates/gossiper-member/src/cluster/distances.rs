//! Notices that a cluster without zones spans several sites.

use std::collections::BTreeMap;
use std::time::Duration;

use gossiper_core::NodeId;

/// How often the host measures round trips.
pub const MEASURE_EVERY: Duration = Duration::from_secs(5);
/// A peer counts after this many measurements in which its round trip hasn't fallen.
const SAMPLES_MIN: u32 = 4;
/// A round trip has fallen if it has lost a sixteenth. QUIC's average forgets an eighth of a past delay
/// with each acknowledgement (RFC 9002, section 5.3).
const FALL_DIVISOR: u32 = 16;
/// The shortest round trip to a distant peer. QUIC's average can include the 25 ms for which a near peer
/// delays its acknowledgements.
const FAR_MIN: Duration = Duration::from_millis(30);
/// A distant peer is this many times as far as the near ones. This is a guess.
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
    /// The measurements since `fastest` last fell, including that one.
    samples: u32,
}

/// The fastest round trip to each connected peer. The host knows only moving averages, which remember past
/// load. Load only adds to them, so the lowest one shows the distance once it has stopped falling.
///
/// Invariant: it has exactly the peers of the last measurement.
#[derive(Debug, Default)]
pub struct Distances(BTreeMap<NodeId, Distance>);

impl Distances {
    /// Takes in the round trips to all connected peers. Returns the first gap between them, if any.
    pub fn measure(&mut self, trips: impl IntoIterator<Item = (NodeId, Duration)>) -> Option<Gap> {
        let updated = trips.into_iter().map(|(peer, trip)| {
            let old = self.0.get(&peer).copied().unwrap_or(Distance { fastest: trip, samples: 0 });
            let has_fallen = trip < old.fastest - old.fastest / FALL_DIVISOR;
            let samples = if has_fallen { 1 } else { old.samples.saturating_add(1) };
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

    #[test]
    fn an_average_counts_once_it_has_forgotten_a_busy_start() {
        let near: [&[u64]; 5] = [&[1, 300], &[1, 263], &[1, 230], &[1, 201], &[1, 176]];
        assert_eq!(far_peers(&near), [0; 5]);
        let far: [&[u64]; 5] = [&[1, 300], &[1, 165], &[1, 161], &[1, 160], &[1, 160]];
        assert_eq!(far_peers(&far), [0, 0, 0, 0, 1]);
    }

    #[test]
    fn a_peer_that_delays_acknowledgements_is_not_distant() {
        assert_eq!(far_peers(&[&[1, 27][..]; 5]), [0; 5]);
    }
}
