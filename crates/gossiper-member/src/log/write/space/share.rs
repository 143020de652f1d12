//! Decides who has filled a volume: the log, or another program.

use bytes::{Buf as _, Bytes};

/// A volume with more free segments than this has room.
const ROOMY_SEGMENTS: u64 = 4;
/// An incident is over when the volume has had room at so many measurements in a row. The writer measures once per second.
const CALM_READINGS: u32 = 60;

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

    fn has_room(self) -> bool {
        self.free > ROOMY_SEGMENTS * self.segment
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
    /// How many measurements in a row have found room. The note doesn't have this.
    calm: u32,
}

impl Share {
    pub(super) fn new(reading: Reading) -> Self {
        Self { largest: [reading.share(); 2], used: reading.used, calm: 0 }
    }

    /// For a log whose earlier share is unknown. Its space counts as taken until it has grown by a segment.
    pub(super) fn in_doubt(reading: Reading) -> Self {
        let share = reading.share();
        Self { largest: [share.saturating_add(reading.step() + 1), share], ..Self::new(reading) }
    }

    /// For a note from before a start. A crash may have lost later notes, and the node doesn't know how much space the log had while it
    /// grew after this one. So growth of more than a segment doesn't count, because it would make the share forget its past.
    ///
    /// A start also gives back the log's spare segments, and the rest of its active one. If other files have filled the
    /// volume, the free space may consist of just those, so using it is no growth either.
    pub(super) fn resumed(self, reading: Reading) -> Self {
        if self.is_taken(reading) {
            return Self { used: self.used.max(reading.share()), ..self };
        }
        let is_stale = reading.used > self.used.saturating_add(reading.step());
        Self { used: if is_stale { reading.used } else { self.used }, ..self }
    }

    /// Whether other files have filled the volume. If a write fails although the volume has room, the log has reached a
    /// quota, which the free space doesn't show.
    pub(super) fn is_taken(&self, reading: Reading) -> bool {
        !reading.has_room() && self.has_fallen(reading)
    }

    fn has_fallen(&self, reading: Reading) -> bool {
        let [last, before] = self.largest.map(|share| share.saturating_sub(reading.share()));
        last > reading.step() || before > 2 * reading.step()
    }

    pub(super) fn measure(&mut self, reading: Reading) {
        let (Reading { used, segment, .. }, share) = (reading, reading.share());
        self.largest = self.largest.map(|largest| largest.max(share));
        // The store makes do with a shorter file on a nearly full volume.
        let steps = used.saturating_sub(self.used) / (segment - segment / 8).max(1);
        self.calm = if reading.has_room() { self.calm.saturating_add(1) } else { 0 };
        let is_contested = self.has_fallen(reading) && self.calm < CALM_READINGS;
        if steps > 0 {
            self.largest = [share, if steps > 1 { share } else { self.largest[0] }];
            self.used = used;
        } else if reading.has_room() && !is_contested {
            // Eviction and a restart free fewer segments. Regaining those is no growth, and neither is regaining the
            // space that the log frees during an incident.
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
        Some(Self { largest: [next()?, next()?], used: next()?, calm: 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(used: u64, free: u64) -> Reading {
        Reading { used: used * 1_000, free: free * 1_000, segment: 1_000 }
    }

    #[test]
    fn other_files_are_not_the_reason_why_a_log_reaches_its_quota() {
        let mut share = Share::new(reading(100, 5_000));
        share.measure(reading(100, 4_000));
        assert!(!share.is_taken(reading(100, 4_000)) && share.is_taken(reading(100, 0)));
    }

    #[test]
    fn growth_that_a_crash_has_kept_out_of_the_note_does_not_blame_the_log() {
        for grown in 0..10 {
            let (noted, full) = (Share::new(reading(100, 5_000)), reading(100 + grown, 0));
            let mut share = noted.resumed(full);
            share.measure(full);
            assert!(share.is_taken(full), "{grown} segments");
            // A start frees up to three segments, which the next writes take again.
            for freed in 1..=3 {
                let mut share = noted.resumed(reading(100 + grown, freed));
                (0..=freed).for_each(|it| share.measure(reading(100 + grown + it, freed - it)));
                assert!(share.is_taken(reading(100 + grown + freed, 0)), "{grown}, {freed}");
            }
            // These segments are all that the volume had left.
            let mut share = Share::new(reading(100, grown)).resumed(full);
            share.measure(full);
            assert!(!share.is_taken(full), "{grown} segments");
        }
    }

    #[test]
    fn a_log_that_shrinks_and_grows_again_during_an_incident_is_not_to_blame() {
        let mut share = Share::new(reading(100, 10));
        share.measure(reading(100, 0));
        (10..=100).step_by(3).for_each(|used| share.measure(reading(used, 100 - used)));
        assert!(share.is_taken(reading(100, 0)));
    }

    #[test]
    fn a_log_that_regains_the_space_of_a_removed_topic_has_filled_the_volume_itself() {
        let mut share = Share::new(reading(100, 10));
        share.measure(reading(100, 0));
        assert!(share.is_taken(reading(100, 0)));
        (0..CALM_READINGS).for_each(|_| share.measure(reading(80, 20)));
        (81..=100).for_each(|used| share.measure(reading(used, 100 - used)));
        assert!(!share.is_taken(reading(100, 0)));
    }
}
