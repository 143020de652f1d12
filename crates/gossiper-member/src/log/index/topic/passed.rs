//! The record of the messages that retention has passed, so that a start passes the same ones.
//!
//! A start can't work that out. It dates the messages again, and may then order those of one second differently. And a
//! limit that has taken a key's previous value may no longer apply.

use std::mem;

use super::{Contents, Topic};
use crate::model::numbers::Position;
use crate::model::ranges::Ranges;

/// A topic has several ranges only while retention passes late messages that lie between newer ones. Beyond this many,
/// it forgets the highest, and a start applies the limits to those messages again.
const RANGES_MAX: usize = 256;

impl Topic {
    /// Retention has passed the message at a position, which is in no run any more.
    pub(super) fn record_passed(&mut self, position: Position) {
        let all = self.removed.all;
        let Some(Contents { timeline, passed, .. }) = self.contents.as_deref_mut() else { return };
        let mut ranges = Ranges(mem::take(passed).into_vec());
        if position > all {
            let (before, after) = timeline.unpassed_around(position);
            let highest = ranges.0.last().map_or(position.0, |range| range.1.max(position.0));
            let first = before.map_or(0, |it| it.next().0);
            ranges.add((first, after.map_or(highest, |it| it.previous().0.min(highest))));
            ranges.0.truncate(RANGES_MAX);
        }
        ranges.0.retain(|range| range.1 > all.0);
        *passed = ranges.0.into();
    }

    /// Closed ranges of positions in which retention has passed all messages, beyond [`Discarded::all`](super::Discarded).
    pub(crate) fn passed_ranges(&self) -> impl Iterator<Item = (u64, u64)> {
        let ranges = self.contents.iter().flat_map(|contents| &contents.passed);
        ranges.copied().filter(|range| range.1 > self.removed.all.0)
    }
}
