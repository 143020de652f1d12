//! Long packets on a slow link: whether one is advancing, and how fast the link is.
//!
//! A megabyte takes 0.8 s at 10 Mbit/s, which is longer than the time-out of its acknowledgement. So
//! a frame isn't overdue while a packet advances. That holds for both directions, because an acknowledgement
//! also waits behind a long packet from the neighbor.

use core::time::Duration;

use super::{Link, covers};
use crate::large::bulk::{BULK_BYTES, POSTPONED_MAX};
use crate::overlay::LARGE;
use crate::{Acked, Instant};

/// QUIC sends a lost datagram again within about a second. Its arrival and the next report take a little longer.
pub(crate) const STALL_MAX: Duration = Duration::from_millis(1_500);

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

/// A measurement of a link's [`Pace`].
///
/// The neighbor's reports and acknowledgements wait behind its own long packets. Meanwhile, a frame may have arrived long ago,
/// or may still be on its way. So a link is slow only by its `best` pace, and fast only by its `worst`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Measured {
    pub(crate) best: Pace,
    pub(crate) worst: Pace,
}

/// The best pace counts this part of the time in which no answer could arrive. With none of it, a slow member that keeps
/// sending would never prove slow.
const BLIND_PART: u32 = 8;

/// The frame that a link is carrying.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Oldest {
    pub(crate) sent: Instant,
    /// When an empty frame in its place would have been acknowledged. The time from then on is due to its bytes.
    pub(crate) since: Instant,
    pub(crate) bytes: usize,
}

/// The last long packet in one direction.
#[derive(Debug, Default)]
struct Packet {
    /// When it was first reported, and when last.
    began: Instant,
    advanced: Option<Instant>,
    arrived: usize,
}

impl Packet {
    fn on_report(&mut self, now: Instant, arrived: usize) {
        if self.advanced.is_none() || arrived <= self.arrived {
            self.began = now;
        }
        (self.advanced, self.arrived) = (Some(now), arrived);
    }

    /// The last progress that counts if only packets count that began up to `end`.
    fn last_progress(&self, end: Instant) -> Option<Instant> {
        if self.began <= end { self.advanced } else { Some(end) }
    }
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    inbound: Packet,
    outbound: Packet,
    /// Since when packets have advanced without a longer pause than [`STALL_MAX`].
    advancing_since: Instant,
    /// How much of its time the oldest frame in flight has lost to the node's other links, with which it
    /// shares the node's bandwidth.
    yielded: Duration,
    /// How much of that frame's time the neighbor's long packets have taken.
    blind: Duration,
    /// The pace of the last acknowledged frame that had [`BULK_BYTES`].
    pace: Option<Measured>,
    /// The shortest round trip that no long packet has held up.
    round_trip: Option<Duration>,
}

impl Progress {
    /// When a long packet last advanced, in either direction.
    fn advanced(&self) -> Option<Instant> {
        self.inbound.advanced.max(self.outbound.advanced)
    }

    /// The neighbor has acknowledged frames, which may have [measured](Link::measure) the link.
    pub(super) fn on_carried(&mut self, pace: Option<Measured>) {
        self.pace = pace.or(self.pace);
        (self.yielded, self.blind) = Default::default();
    }

    /// The answer to a frame that was sent then has taken this long.
    pub(super) fn on_round_trip(&mut self, sent: Instant, sample: Duration) {
        if self.advanced() < Some(sent) {
            self.round_trip = Some(self.round_trip.map_or(sample, |shortest| shortest.min(sample)));
        }
    }
}

impl Link {
    /// A long packet from the neighbor has advanced.
    pub(crate) fn on_arriving(&mut self, now: Instant, arrived: usize) {
        self.progress.blind += self.time_since_progress(now);
        self.on_progress(now);
        self.progress.inbound.on_report(now, arrived);
    }

    /// How long the oldest frame has been on its way since the link's last progress.
    fn time_since_progress(&self, now: Instant) -> Duration {
        let Some(Oldest { since, .. }) = self.oldest_frame() else { return Duration::ZERO };
        now - since.max(self.progress.advanced().unwrap_or(since))
    }

    fn on_progress(&mut self, now: Instant) {
        if self.progress.advanced().is_none_or(|at| now - at > STALL_MAX) {
            self.progress.advancing_since = now;
        }
        self.health.heard = now;
    }

    /// For how long packets on the link have been advancing, up to their last progress.
    pub(crate) fn time_advancing(&self) -> Duration {
        self.progress.advanced().unwrap_or_default() - self.progress.advancing_since
    }

    /// A long packet to the neighbor has advanced. So have packets on `others` further links of this node.
    pub(crate) fn on_reported(&mut self, now: Instant, arrived: usize, others: u32) {
        self.progress.yielded += self.time_since_progress(now) / (others + 1) * others;
        self.on_progress(now);
        self.progress.outbound.on_report(now, arrived);
    }

    /// When the neighbor last reported a long packet from this node, and how many of its bytes had arrived.
    pub(crate) fn last_report(&self) -> Option<(Instant, usize)> {
        Some((self.progress.outbound.advanced?, self.progress.outbound.arrived))
    }

    /// Whether a long packet has advanced within this time, in either direction.
    pub(crate) fn is_slow(&self, now: Instant, within: Duration) -> bool {
        self.progress.advanced().is_some_and(|at| now - at < within)
    }

    /// Whether values are in flight, and the neighbor has reported their progress within this time.
    pub(crate) fn is_sending_slowly(&self, now: Instant, within: Duration) -> bool {
        let reported = self.progress.outbound.advanced;
        self.oldest_frame().is_some() && reported.is_some_and(|at| now - at < within)
    }

    /// The last progress that counts for a frame which has awaited its answer since then. One packet may take any time. But
    /// the frame may be lost while packet after packet advances, so those that begin much later don't count.
    pub(super) fn last_progress(&self, since: Instant) -> Instant {
        let end = since.max(self.health.answered.unwrap_or_default()) + POSTPONED_MAX;
        let Progress { inbound, outbound, .. } = &self.progress;
        inbound
            .last_progress(end)
            .max(outbound.last_progress(end))
            .map_or(since, |at| at.max(since))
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
    pub(crate) fn last_pace(&self) -> Option<Measured> {
        self.progress.pace
    }

    /// The pace of `bytes` from this frame on, if they arrive now.
    pub(crate) fn pace_until(&self, now: Instant, frame: Oldest, bytes: usize) -> Measured {
        let Progress { yielded, blind, ref inbound, .. } = self.progress;
        let best = (now - frame.since).saturating_sub(yielded + blind - blind / BLIND_PART);
        // Answers that have waited arrive together, so the previous answer doesn't show when this frame's turn began.
        let has_waited = inbound.advanced > Some(frame.sent);
        let worst =
            (now - if has_waited { frame.sent } else { frame.since }).saturating_sub(yielded);
        Measured { best: Pace::of(bytes, best), worst: Pace::of(bytes, worst) }
    }

    /// Whether the unacknowledged frames that can hold a [large](LARGE) value add up to [`BULK_BYTES`].
    pub(crate) fn has_bulk_in_flight(&self) -> bool {
        let sizes = self.out.in_flight.iter().map(|sent| sent.bytes);
        sizes.filter(|&bytes| bytes >= LARGE).sum::<usize>() >= BULK_BYTES
    }

    /// The pace that an acknowledgement shows, if it includes a frame with [`BULK_BYTES`].
    pub(super) fn measure(&self, now: Instant, acked: &Acked) -> Option<Measured> {
        let arrived = self.out.in_flight.iter().filter(|sent| covers(acked, sent.number));
        let last = arrived.clone().rfind(|sent| sent.bytes >= BULK_BYTES)?;
        let arrived_at = Instant::START + (now - Instant::START).saturating_sub(acked.delay);
        let bytes = arrived.map(|sent| sent.bytes).sum();
        let Measured { best, worst } = self.pace_until(arrived_at, self.oldest_frame()?, bytes);
        // The link may have been idle between the frames. It is at least as fast as the last one alone shows.
        let round_trip = self.progress.round_trip.unwrap_or_default();
        let alone = Pace::of(last.bytes, (arrived_at - last.at).saturating_sub(round_trip));
        Some(Measured { best: best.min(alone), worst: worst.min(alone) })
    }
}
