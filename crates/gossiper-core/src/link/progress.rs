//! Long packets on a slow link: whether one is advancing, and how fast the link is.
//!
//! A megabyte takes 0.8 s at 10 Mbit/s, which is longer than the time-out of its acknowledgement. So
//! a frame isn't overdue while a packet advances. That holds for both directions, because an acknowledgement
//! also waits behind a long packet from the neighbor.

use core::time::Duration;

use super::Link;
use crate::Instant;
use crate::bulk::{BULK_BYTES, POSTPONED_MAX};

/// QUIC sends a lost datagram again within about a second. Its arrival and the next report take a little longer.
const STALL_MAX: Duration = Duration::from_millis(1_500);

/// How long one copy of a megabyte takes, apart from the round trip.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Pace(pub(crate) Duration);

impl Pace {
    fn of(bytes: usize, time: Duration) -> Self {
        Self(time.mul_f64(1e6 / bytes as f64))
    }

    pub(crate) fn time_for(self, bytes: usize) -> Duration {
        self.0.mul_f64(bytes as f64 / 1e6)
    }
}

/// The frame that a link is carrying.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Oldest {
    pub(crate) sent: Instant,
    /// When an empty frame in its place would have been acknowledged. The time from then on is due to its bytes.
    pub(crate) since: Instant,
    pub(crate) bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// When a long packet last advanced, in either direction.
    advanced: Option<Instant>,
    /// Since when packets have advanced without a longer pause than [`STALL_MAX`].
    advancing_since: Instant,
    /// When the neighbor last reported that a packet from this node was advancing.
    reported: Option<Instant>,
    /// How much of its time the oldest frame in flight has lost to the node's other links, with which it
    /// shares the node's bandwidth.
    yielded: Duration,
    /// The pace of the last acknowledged frame that had [`BULK_BYTES`].
    pace: Option<Pace>,
    /// The shortest round trip that no long packet has held up.
    round_trip: Option<Duration>,
}

impl Progress {
    /// The answer to a frame that was sent then has taken this long.
    pub(super) fn on_round_trip(&mut self, sent: Instant, sample: Duration) {
        if self.advanced < Some(sent) {
            self.round_trip = Some(self.round_trip.map_or(sample, |shortest| shortest.min(sample)));
        }
    }
}

impl Link {
    /// A long packet from the neighbor has advanced.
    pub(crate) fn on_arriving(&mut self, now: Instant) {
        if self.progress.advanced.is_none_or(|at| now - at > STALL_MAX) {
            self.progress.advancing_since = now;
        }
        (self.progress.advanced, self.health.heard) = (Some(now), now);
    }

    /// For how long packets on the link have been advancing, up to their last progress.
    pub(crate) fn time_advancing(&self) -> Duration {
        self.progress.advanced.unwrap_or_default() - self.progress.advancing_since
    }

    /// A long packet to the neighbor has advanced. So have packets on `others` further links of this node.
    pub(crate) fn on_reported(&mut self, now: Instant, others: u32) {
        if let Some(Oldest { since, .. }) = self.oldest_frame() {
            let time = now - since.max(self.progress.reported.unwrap_or(since));
            self.progress.yielded += time / (others + 1) * others;
        }
        self.progress.reported = Some(now);
        self.on_arriving(now);
    }

    /// Whether values are in flight, and the neighbor has reported their progress within this time.
    pub(crate) fn is_advancing(&self, now: Instant, within: Duration) -> bool {
        self.oldest_frame().is_some() && self.progress.reported.is_some_and(|at| now - at < within)
    }

    /// The last progress that counts for a frame which has awaited its answer since then. The frame may be lost
    /// while other packets advance, so their progress counts only for a while.
    pub(super) fn last_progress(&self, since: Instant) -> Instant {
        self.progress.advanced.map_or(since, |at| at.clamp(since, since + POSTPONED_MAX))
    }

    /// When the progress of long packets no longer excuses such a frame.
    ///
    /// A full link drops datagrams, and its stream stalls until they are sent again. At 1 Mbit/s, such stalls
    /// exceed the `timeout`. So a packet may also stall for half as long as it has advanced, up to [`STALL_MAX`].
    pub(super) fn stalls_at(&self, since: Instant, timeout: Duration) -> Instant {
        let last = self.last_progress(since);
        if last == since {
            return since;
        }
        let round_trip = self.progress.round_trip.unwrap_or_default();
        last + timeout.max(round_trip * 2).max(((last - since) / 2).min(STALL_MAX))
    }

    /// The oldest frame in flight that has values.
    pub(crate) fn oldest_frame(&self) -> Option<Oldest> {
        let sent = self.out.in_flight.iter().find(|sent| sent.bytes > 0)?;
        let earliest = sent.at + self.progress.round_trip.unwrap_or_default();
        let since = earliest.max(self.health.answered.unwrap_or_default());
        Some(Oldest { sent: sent.at, since, bytes: sent.bytes })
    }

    /// The pace at which the link has last carried bulk data.
    pub(crate) fn last_pace(&self) -> Option<Pace> {
        self.progress.pace
    }

    /// The pace of `bytes` that have been on their way since then, if they arrive now.
    pub(crate) fn pace_until(&self, now: Instant, since: Instant, bytes: usize) -> Pace {
        Pace::of(bytes, (now - since).saturating_sub(self.progress.yielded))
    }

    /// Measures the pace when the neighbor acknowledges `bytes` that have been on their way since then.
    pub(super) fn on_carried(&mut self, now: Instant, since: Instant, bytes: usize) {
        if bytes >= BULK_BYTES {
            self.progress.pace = Some(self.pace_until(now, since, bytes));
        }
        self.progress.yielded = Duration::ZERO;
    }
}
