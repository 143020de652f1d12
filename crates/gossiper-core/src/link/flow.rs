//! How much may be in flight to a neighbor.
//!
//! If a node sends more than its bandwidth allows, frames wait in buffers. Acknowledgements then
//! arrive late, and busy neighbors look dead. So a link measures its round trips, and keeps less in
//! flight when they take longer than usual. The values wait in the node instead, and the next frame
//! carries them together.

use core::time::Duration;

use crate::Instant;

/// Bounds for the limit on bytes in flight. Below the minimum, frames would carry too few values to
/// be worth it.
const MIN: usize = 32 << 10;
const MAX: usize = 64 << 20;

/// The limit at the start, in full frames. With less, links that are only a little busy would hold
/// values back. With more, a first burst would keep a narrow link busy for many time-outs.
const START_FRAMES: usize = 2;

#[derive(Debug, Default)]
pub(crate) struct Flow {
    /// How many bytes of payload are in flight.
    pub(super) bytes: usize,
    limit: usize,
    /// When the limit last changed. Answers to earlier frames say nothing about the new one.
    changed: Instant,
    /// The shortest round trip.
    fastest: Duration,
    /// Whether values have had to wait since the limit last changed.
    pub(super) has_delayed: bool,
}

impl Flow {
    pub(super) fn new(frame_bytes: usize) -> Self {
        Self { limit: START_FRAMES * frame_bytes, fastest: Duration::MAX, ..Self::default() }
    }

    /// Removes the limit.
    pub(super) fn lift(&mut self) {
        self.limit = usize::MAX;
    }

    /// Whether there is still room after `bytes` more.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.bytes + bytes < self.limit
    }

    /// Whether the neighbor should acknowledge at once, because `bytes` more would use up half of
    /// the limit.
    pub(super) fn wants_answer(&self, bytes: usize) -> bool {
        self.bytes + bytes >= self.limit / 2
    }

    /// Adjusts the limit after a round trip. The frame was sent at `sent`, and `sample` is how long
    /// the round trip took. It may take `tolerated` longer than the fastest one.
    pub(super) fn on_round_trip(
        &mut self,
        now: Instant,
        sent: Instant,
        sample: Duration,
        tolerated: Duration,
    ) {
        self.fastest = self.fastest.min(sample);
        if sent < self.changed {
            return;
        }
        if sample <= self.fastest + tolerated {
            if core::mem::take(&mut self.has_delayed) {
                (self.limit, self.changed) =
                    (self.limit.saturating_add(self.limit / 4 + MIN / 2).min(MAX), now);
            }
        } else if self.limit > MIN {
            (self.limit, self.changed) = (self.limit / 2, now);
        } else {
            // This link isn't what fills the buffers. The path has become longer.
            self.fastest = sample;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOLERATED: Duration = Duration::from_millis(100);

    /// A link on which values keep waiting, with a clock.
    struct Busy {
        flow: Flow,
        now: Instant,
    }

    impl Busy {
        fn new() -> Self {
            Self { flow: Flow::new(256 << 10), now: Instant::START }
        }

        /// Sends two frames, whose answers take so long. Returns the limit after that.
        fn round_trip(&mut self, ms: u64) -> usize {
            let (sent, sample) = (self.now, Duration::from_millis(ms));
            self.now = sent + sample;
            let before = self.flow.limit;
            let mut answer = || {
                self.flow.has_delayed = true;
                self.flow.on_round_trip(self.now, sent, sample, TOLERATED);
                self.flow.limit
            };
            let limit = answer();
            assert!(
                limit == before || answer() == limit,
                "one round trip has changed the limit twice"
            );
            limit
        }
    }

    #[test]
    fn prompt_answers_raise_the_limit_step_by_step_to_its_maximum() {
        let mut link = Busy::new();
        let limits = [(); 25].map(|()| link.round_trip(10));
        assert!(limits.is_sorted_by(|before, after| before <= after && *after < before * 3 / 2));
        assert_eq!(limits.last(), Some(&(64 << 20)), "{limits:?}");
    }

    #[test]
    fn the_limit_grows_once_for_each_time_that_values_have_waited() {
        let mut link = Busy::new();
        link.flow.has_delayed = true;
        let limits = [1, 2].map(|second| {
            let now = Instant::START + Duration::from_secs(second);
            link.flow.on_round_trip(now, now, Duration::ZERO, TOLERATED);
            link.flow.limit
        });
        assert_eq!(limits[0], limits[1]);
    }

    #[test]
    fn answers_that_have_waited_in_a_queue_lower_the_limit() {
        let mut link = Busy::new();
        let limits = [10, 110, 111].map(|ms| link.round_trip(ms));
        assert!(limits[0] < limits[1] && limits[2] < limits[0], "{limits:?}");
    }

    #[test]
    fn a_delay_that_outlasts_the_smallest_limit_counts_as_a_longer_path() {
        let mut link = Busy::new();
        link.flow.on_round_trip(link.now, link.now, Duration::from_millis(10), TOLERATED);
        let limits = [(); 8].map(|()| link.round_trip(300) >> 10);
        // The limit falls to a floor at which frames still fit, and then recovers quickly.
        let (falling, rising) = limits.split_at(5);
        assert!(falling.is_sorted_by(|before, after| after <= before), "{limits:?}");
        assert!((16..64).contains(&falling[4]), "{limits:?}");
        assert!(rising.is_sorted() && (100..160).contains(&limits[7]), "{limits:?}");
    }
}
