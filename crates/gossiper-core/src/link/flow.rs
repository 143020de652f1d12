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
