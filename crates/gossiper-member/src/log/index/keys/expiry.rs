//! Turns values into tombstones when their TTLs end, and forgets the tombstones that are no longer needed.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use super::{Change, EndReason, Key, Keys, Tombstone};
use crate::log::index::age::{Due, Second};
use crate::model::numbers::Position;
use crate::model::time::LogTime;

/// Each step of the search for old tombstones skips one part in so many of those that stay.
const SWEEP_PARTS: usize = 64;
/// The least and the most tombstones in such a step.
const SWEEP_MIN: usize = 64;
const SWEEP_MAX: usize = 8_192;

/// The search for tombstones that are no longer needed. It replaces a timer for each of them, which would
/// take more memory than they may have.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// When the next round must begin.
    due: Option<LogTime>,
    /// During a round: the last key that it has looked at.
    after: Option<Box<str>>,
}

impl Keys {
    /// The keys of the values whose TTLs end by this time.
    pub(crate) fn ending_by(&self, time: LogTime) -> impl Iterator<Item = &Arc<str>> {
        let ending = self.ttls.iter().take_while(move |((ends, _), _)| *ends <= time);
        ending.filter_map(|((_, since), _)| Some(&self.by_position.get(since)?.1))
    }

    fn first_ttl(&self) -> Option<&(LogTime, Position)> {
        self.ttls.iter().next().map(|(first, _)| first)
    }

    /// Turns the next value whose TTL has ended into a tombstone, and returns that.
    pub(crate) fn expire_next(&mut self, now: LogTime) -> Option<(Arc<str>, Tombstone)> {
        let &(_, since) = self.first_ttl().filter(|(ends, _)| *ends <= now)?;
        let (key, value) = self.value_since(since).expect("each TTL belongs to a value");
        let bare_bytes = value.ttl.expect("it has ended").bare_bytes.get();
        let (key, change) = (key.clone(), value.change.with_bytes(bare_bytes));
        let tombstone = Tombstone { change, reason: EndReason::Expired, ended: Second::of(now) };
        self.set(&key, Key::Tombstone(tombstone));
        debug_assert!(self.first_ttl().is_none_or(|it| it.1 != since), "it would expire forever");
        Some((key, tombstone))
    }

    /// Makes sure that a round of the search for old tombstones begins by this time.
    pub(crate) fn sweep_by(&mut self, time: Option<LogTime>) {
        if !self.tombstones.is_empty() {
            let sweep = self.sweep.get_or_insert_default();
            sweep.due = sweep.due.into_iter().chain(time).min();
        }
    }

    /// Takes a step in the search for old tombstones. Returns the positions of those that it has forgotten.
    ///
    /// A tombstone stays while its message `is_retained`. The caller must [say](Self::sweep_by) when that
    /// ends.
    pub(crate) fn forget_old(
        &mut self,
        now: LogTime,
        is_retained: impl Fn(Position) -> bool,
    ) -> Vec<Position> {
        let Some(Sweep { due, after }) = self.sweep.as_deref_mut() else { return Vec::new() };
        if after.is_none() && due.take_if(|due| *due <= now).is_none() {
            return Vec::new();
        }
        let mut staying = (self.tombstones.len() / SWEEP_PARTS).clamp(SWEEP_MIN, SWEEP_MAX);
        let mut old = Vec::new();
        for (key, it) in self.tombstones.from(after.take().as_deref().map_or(Unbounded, Excluded)) {
            let Change { needed, position, .. } = it.change;
            if needed.is_over(now) && !is_retained(position) {
                old.push((key.to_owned(), it.change));
            } else {
                *due = due.iter().copied().chain(needed.end().filter(|&end| end > now)).min();
                staying -= 1;
            }
            if staying == 0 || old.len() == SWEEP_MAX {
                *after = Some(key.into());
                break;
            }
        }
        for (key, change) in &old {
            self.remove(key);
            self.forgotten = self.forgotten.max(change.version);
        }
        old.iter().map(|(_, change)| change.position).collect()
    }

    /// When a TTL ends, or a tombstone may be old.
    pub(crate) fn next_due(&self) -> Option<Due> {
        let sweep = self.sweep.as_deref();
        if sweep.is_some_and(|it| it.after.is_some()) {
            return Some(Due::Now);
        }
        let ends = self.first_ttl().map(|&(ends, _)| ends);
        ends.into_iter().chain(sweep.and_then(|it| it.due)).min().map(Due::At)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::format::meaning::HOUR_MS;
    use crate::log::index::changes::fixture::Fixture;
    use crate::model::random::Random;
    use crate::model::retention::Retention;

    /// Tombstones count toward the quota of keys, so one that stays too long can make a node refuse writes.
    #[test]
    fn a_tombstone_stays_for_an_hour_and_while_it_is_retained_but_no_longer() {
        const STEP_MS: i64 = HOUR_MS / 6;
        for (keys, age_ms) in [(5, 0), (5, 2 * HOUR_MS), (200, 0)] {
            let age = Duration::from_millis(age_ms as u64);
            let (mut log, mut random) =
                (Fixture::new(Retention { age, ..Retention::default() }), Random(1));
            let ttls = Vec::from_iter(
                (0..keys).map(|_| STEP_MS * i64::from(random.below(10)) + STEP_MS / 2),
            );
            for (key, &ttl_ms) in ttls.iter().enumerate() {
                log.change(&key.to_string(), Some(ttl_ms as u64), "");
            }
            for step in 1..18 {
                log.wait(STEP_MS - 5_000);
                (0..5).for_each(|_| log.wait(1_000));
                for (key, ttl_ms) in ttls.iter().enumerate() {
                    let is_kept = log.log().newest_change("t", &key.to_string()).is_some();
                    let end_ms = (ttl_ms + HOUR_MS).max(age_ms);
                    assert!(
                        is_kept == (step * STEP_MS < end_ms) || step * STEP_MS == end_ms,
                        "key {key} of {keys}, step {step}"
                    );
                }
            }
        }
    }
}
