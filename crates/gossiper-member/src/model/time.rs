//! Time, as the host gives it, and the clock by which messages age.

use std::ops::{Add, Range, Sub};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use bytes::{Buf as _, Bytes};

/// Clocks that differ by less than this many milliseconds count as equal.
pub const TOLERANCE_MS: i64 = 2_000;

/// The years 2020 and 2100. A clock that shows a time outside of these isn't set.
pub const PLAUSIBLE_MS: Range<i64> = 1_577_836_800_000..4_102_444_800_000;
/// How often a clock is stored. A machine without a battery goes on from there.
const NOTED_EVERY_MS: i64 = 3_600_000;
/// The same while the log gets no messages, so that an idle disk can sleep.
const IDLE_NOTED_EVERY_MS: i64 = 6 * NOTED_EVERY_MS;

/// A time on the [log's clock](Clock), in milliseconds. Messages age by it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct LogTime(pub i64);

/// A time of day on some machine, in milliseconds since 1970. It can be wrong, and it can jump.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct WallTime(pub i64);

impl Add<i64> for LogTime {
    type Output = Self;

    /// The time so many milliseconds later.
    fn add(self, ms: i64) -> Self {
        Self(self.0.saturating_add(ms))
    }
}

impl Sub<i64> for LogTime {
    type Output = Self;

    /// The time so many milliseconds earlier.
    fn sub(self, ms: i64) -> Self {
        Self(self.0.saturating_sub(ms))
    }
}

impl Sub for LogTime {
    type Output = i64;

    /// The milliseconds between two times.
    fn sub(self, earlier: Self) -> i64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl WallTime {
    /// The same moment on the log's clock, if this time's clock is `ahead_ms` of that.
    #[must_use]
    pub fn to_log(self, ahead_ms: i64) -> LogTime {
        LogTime(self.0) - ahead_ms
    }

    /// How many milliseconds its clock is ahead of the log's, if both show the same moment.
    #[must_use]
    pub fn ahead_of(self, time: LogTime) -> i64 {
        self.0 - time.0
    }
}

/// A reading of the clocks.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// A clock that only goes forward.
    pub at: Instant,
    /// The time of day, which can jump.
    pub time: SystemTime,
}

impl Now {
    /// The time of day.
    pub fn wall(self) -> WallTime {
        WallTime(self.time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64)
    }
}

/// The log's clock. It counts milliseconds like the time of day, but doesn't follow its jumps.
///
/// It never goes back while the node runs. Across a restart, it adds the shortest downtime that the time of day
/// allows, so in doubt, messages stay longer.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    started: Instant,
    /// Its reading at that instant.
    origin: LogTime,
    noted: Noted,
}

/// The reading that was last stored.
#[derive(Clone, Copy, Debug)]
struct Noted {
    time: LogTime,
    /// How far the time of day was ahead of it.
    ahead_ms: i64,
    /// Whether the next note must have the present time.
    is_stale: bool,
}

impl Clock {
    /// `note` is what [`encode`](Self::encode) last returned before a restart.
    pub fn start(note: Option<Bytes>, now: Now) -> Self {
        let read = |mut note: Bytes| note.try_get_i64_le().ok().zip(note.try_get_i64_le().ok());
        // No clock is that far off, and the sums below would overflow.
        let is_possible = |&(last, ahead): &(i64, i64)| {
            (0..1 << 48).contains(&last) && ahead.unsigned_abs() < 1 << 60
        };
        let (last, ahead) =
            note.and_then(read).filter(is_possible).unwrap_or((PLAUSIBLE_MS.start, 0));
        // Only the time of day says how long the node was down. It may be as wrong as before, or
        // have been set meanwhile. In doubt, messages stay longer.
        let (as_before, as_set) = (now.wall().0 - ahead, now.wall().0);
        let times = [as_before, as_set.min(as_before)].into_iter();
        let times = times.filter(|time| (last - TOLERANCE_MS..PLAUSIBLE_MS.end).contains(time));
        // If it was set for the first time, the difference says nothing.
        let is_comparable = last + ahead >= PLAUSIBLE_MS.start || as_set < PLAUSIBLE_MS.start;
        let started_ms = times.min().filter(|_| is_comparable).unwrap_or(last);
        let origin = LogTime(started_ms);
        let noted = Noted { time: origin, ahead_ms: now.wall().ahead_of(origin), is_stale: false };
        Self { started: now.at, origin, noted }
    }

    /// Its reading when the node started.
    pub fn origin(&self) -> LogTime {
        self.origin
    }

    /// Reads the clock.
    pub fn at(&self, at: Instant) -> LogTime {
        self.origin + at.saturating_duration_since(self.started).as_millis() as i64
    }

    /// How far the time of day is ahead of this clock.
    pub fn ahead_ms(&self, now: Now) -> i64 {
        now.wall().ahead_of(self.at(now.at))
    }

    /// The next note has the present time.
    pub fn note_soon(&mut self) {
        self.noted.is_stale = true;
    }

    /// The log is about to write messages, so the next note must be at most an hour old.
    pub fn before_messages(&mut self, now: Instant) {
        self.noted.is_stale |= self.at(now) - self.noted.time >= NOTED_EVERY_MS;
    }

    /// The clock as a note. By itself, that changes every six hours, and when the time of day jumps.
    pub fn encode(&mut self, now: Now) -> Bytes {
        let (time, ahead_ms) = (self.at(now.at), self.ahead_ms(now));
        let has_jumped = (ahead_ms - self.noted.ahead_ms).abs() > TOLERANCE_MS;
        if self.noted.is_stale || time - self.noted.time >= IDLE_NOTED_EVERY_MS || has_jumped {
            self.noted = Noted { time, ahead_ms, is_stale: false };
        }
        [self.noted.time.0, self.noted.ahead_ms].map(i64::to_le_bytes).concat().into()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_note_changes_hourly_beside_messages_and_rarely_without_them() {
        for (has_messages, expected) in [(true, 24), (false, 4)] {
            let time = UNIX_EPOCH + Duration::from_millis(PLAUSIBLE_MS.start as u64);
            let start = Now { at: Instant::now(), time };
            let mut clock = Clock::start(None, start);
            let mut notes = Vec::from_iter((0..24 * 60).map(|minute| {
                let passed = Duration::from_secs(60 * minute);
                if has_messages {
                    clock.before_messages(start.at + passed);
                }
                clock.encode(Now { at: start.at + passed, time: time + passed })
            }));
            notes.dedup();
            assert_eq!(notes.len(), expected);
        }
    }

    #[test]
    fn a_start_counts_the_shortest_plausible_downtime() {
        const DAY: i64 = 24 * 3_600_000;
        let (at, right) = (Instant::now(), 20_000 * DAY);
        let now = |ms: i64| Now { at, time: UNIX_EPOCH + Duration::from_millis(ms as u64) };
        for (case, at_end, at_start, down) in [
            ("right", right, right + DAY, DAY),
            ("still ahead", right + 9 * DAY, right + 10 * DAY, DAY),
            ("still behind", right - 9 * DAY, right - 8 * DAY, DAY),
            ("no longer behind", right - 9 * DAY, right + DAY, DAY),
            ("set back", right, right - DAY, 0),
            ("in 1970", right, 0, 0),
            ("no longer in 1970", 0, right + DAY, 0),
            ("after 2100", right, 3 * right, 0),
        ] {
            let note = Clock::start(None, now(right)).encode(now(at_end));
            assert_eq!(Clock::start(Some(note), now(at_start)).at(at).0 - right, down, "{case}");
        }
    }
}
