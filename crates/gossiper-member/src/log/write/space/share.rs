//! Decides who has filled a volume: the log, or another program.

use bytes::{Buf as _, Bytes};

/// A measurement of the volume, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    /// The size of the log's files.
    pub(super) used: u64,
    pub(super) free: u64,
    /// The size of a segment, which is the step in which the log grows.
    pub(super) segment: u64,
}

impl Reading {
    fn share(self) -> u64 {
        self.used.saturating_add(self.free)
    }

    /// The most that the log grows at a time. A file is a little longer than its entries.
    fn step(self) -> u64 {
        self.segment + self.segment / 8
    }
}

/// Remembers the log's *share* of its volume: its own files plus the free space.
///
/// The log's growth leaves the share as it is, so only other files can lower it. The space counts as
/// [taken](Self::is_taken) if those have grown faster than the log during its last two segments. Files that were there
/// before don't count, however large they are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Share {
    /// The largest share since the log grew by its last segment, and since the segment before.
    largest: [u64; 2],
    /// The size of the log from which its next growth counts.
    used: u64,
}

impl Share {
    pub(super) fn new(reading: Reading) -> Self {
        Self { largest: [reading.share(); 2], used: reading.used }
    }

    /// For a log whose earlier share is unknown. Its space counts as taken until it has grown by a segment.
    pub(super) fn in_doubt(reading: Reading) -> Self {
        let share = reading.share();
        Self { largest: [share.saturating_add(reading.step() + 1), share], used: reading.used }
    }

    /// Whether other files have taken space that the log had.
    pub(super) fn is_taken(&self, reading: Reading) -> bool {
        let [last, before] = self.largest.map(|share| share.saturating_sub(reading.share()));
        last > reading.step() || before > 2 * reading.step()
    }

    pub(super) fn measure(&mut self, reading: Reading) {
        let (Reading { used, free, segment }, share) = (reading, reading.share());
        self.largest = self.largest.map(|largest| largest.max(share));
        // The store makes do with a shorter file on a nearly full volume.
        let steps = used.saturating_sub(self.used) / (segment - segment / 8).max(1);
        if steps > 0 {
            *self =
                Self { largest: [share, if steps > 1 { share } else { self.largest[0] }], used };
        } else if free > 4 * segment + if self.is_taken(reading) { used / 2 } else { 0 } {
            // Eviction and a restart free fewer segments, and compaction during an incident frees less than a third of
            // the log. Regaining such space is no growth.
            self.used = self.used.min(used);
        }
    }

    /// A log that evicts no longer grows, so it makes way for files that grow much more slowly than it evicts. The
    /// factor keeps a program that takes all freed space from draining the log.
    pub(super) fn on_evicted(&mut self, bytes: u64) {
        self.largest = self.largest.map(|share| share.saturating_sub(bytes / 16));
    }

    /// Whether the difference is worth a write. The free space of a shared volume changes all the time.
    pub(super) fn differs_from(&self, other: &Self, segment: u64) -> bool {
        self.numbers().into_iter().zip(other.numbers()).any(|(a, b)| a.abs_diff(b) > segment / 4)
    }

    fn numbers(&self) -> [u64; 3] {
        [self.largest[0], self.largest[1], self.used]
    }

    pub(super) fn encode(&self) -> Bytes {
        self.numbers().into_iter().flat_map(u64::to_le_bytes).collect()
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut next = || bytes.try_get_u64_le().ok();
        Some(Self { largest: [next()?, next()?], used: next()? })
    }
}
