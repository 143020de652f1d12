//! Purging: takes *transient* entries off the disk in time, also where compaction would find too little to gain.
//!
//! A segment that has such an entry is compacted [`PURGED_AFTER`] it got the first one. Those that are still needed
//! move on, and mark their next segment. No segment is overwritten in place.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use super::{IsNeeded, Moved, Store};

/// This leaves a quarter of an hour for the work itself.
pub const PURGED_AFTER: Duration = Duration::from_secs(45 * 60);
/// An overdue segment that couldn't be read is tried again after this time.
const RETRIED_AFTER: Duration = Duration::from_secs(5 * 60);

/// Says whether the entry with this kind and head is transient.
pub type IsTransient = fn(u8, &[u8]) -> bool;

/// The files that have transient entries. Files that are gone leave these lists at their deadlines.
pub(super) struct Purges {
    is_transient: IsTransient,
    /// The deadline of each segment. It is `None` until the store next hears the time.
    segments: BTreeMap<u32, Option<Instant>>,
    /// A file that is reused has its old bytes until it is sealed.
    reused: BTreeMap<u32, Option<Instant>>,
}

impl Default for Purges {
    fn default() -> Self {
        Self { is_transient: |_, _| false, segments: BTreeMap::new(), reused: BTreeMap::new() }
    }
}

impl Purges {
    pub(super) fn on_staged(&mut self, file: u32, kind: u8, head: &[u8]) {
        if (self.is_transient)(kind, head) {
            self.segments.entry(file).or_default();
        }
    }

    pub(super) fn on_reused(&mut self, file: u32, number: u32) {
        self.reused.extend(self.segments.get(&file).map(|&deadline| (number, deadline)));
    }
}

fn overdue(deadlines: &mut BTreeMap<u32, Option<Instant>>, now: Instant) -> Vec<u32> {
    let is_due =
        |deadline: &mut Option<Instant>| *deadline.get_or_insert(now + PURGED_AFTER) <= now;
    deadlines.iter_mut().filter_map(|(&file, deadline)| is_due(deadline).then_some(file)).collect()
}

impl Store {
    /// Says which entries are transient, and in which segments the start has found some. Their age is unknown, so
    /// those segments are due now.
    pub fn purge(
        &mut self,
        is_transient: IsTransient,
        found: impl IntoIterator<Item = u32>,
        now: Instant,
    ) {
        self.purges.is_transient = is_transient;
        self.purges.segments.extend(found.into_iter().map(|file| (file, Some(now))));
    }

    /// A segment that must be compacted now. On the way, this seals the active segment and replaces spare files, if
    /// they are due. After an error, the next [`sync`](Self::sync) says whether entries are lost.
    pub fn overdue(&mut self, now: Instant) -> io::Result<Option<u32>> {
        for file in overdue(&mut self.purges.reused, now) {
            if let Some(at) = self.spare.iter().position(|spare| spare.0 == file) {
                self.disk.remove(file)?;
                self.spare.remove(at);
                self.sync_folder()?;
                self.reserve(0)?;
            } else if self.is_active(file) {
                self.end_early()?;
            }
            self.purges.reused.remove(&file);
        }
        for file in overdue(&mut self.purges.segments, now) {
            if self.is_active(file) {
                self.end_early()?;
            }
            match self.sealed.get_mut(&file) {
                None => _ = self.purges.segments.remove(&file),
                Some(sealed) if sealed.live == 0 => return Ok(Some(file)),
                Some(sealed) if sealed.is_stuck => {
                    sealed.is_stuck = false;
                    self.purges.segments.insert(file, Some(now + RETRIED_AFTER));
                }
                Some(_) if !self.kept.contains(&file) => {
                    // Its entries move into segments of their own, which takes room.
                    return self.reserve(0).map(|()| Some(file));
                }
                Some(_) => {}
            }
        }
        Ok(None)
    }

    /// Like [`move_some`](Self::move_some), for an [overdue](Self::overdue) segment.
    ///
    /// Among new transient entries, the moved ones would be purged again and again. So a quarter of a segment moves at
    /// once, into a segment of its own if the volume has room. Compaction leaves segments of that size alone.
    pub fn move_apart(
        &mut self,
        file: u32,
        is_needed: IsNeeded<'_>,
        moved: Moved<'_>,
    ) -> io::Result<bool> {
        let part = self.file_bytes / 4;
        if self.sealed.get(&file).is_none_or(|sealed| sealed.needed() < part.into()) {
            return self.move_some(file, is_needed, moved);
        }
        if self.active.as_ref().is_some_and(|it| self.purges.segments.contains_key(&it.number)) {
            self.end_early()?;
        }
        let mut has_moved = false;
        while !self.kept.contains(&file) && self.move_some(file, is_needed, moved)? {
            has_moved = true;
            if self.active.as_ref().is_some_and(|it| it.live + it.index.len() as u32 >= part) {
                break;
            }
        }
        if self.active.is_some() && self.reserve(0).is_ok() {
            self.end_active()?;
        }
        Ok(has_moved)
    }

    /// Seals the active segment before it is full, or fails if the volume has no room for a spare file. The rest of the
    /// segment may then be the last room for the notes, without which no segment can be deleted.
    fn end_early(&mut self) -> io::Result<()> {
        self.reserve(0)?;
        self.end_active()
    }

    fn is_active(&self, file: u32) -> bool {
        self.active.as_ref().is_some_and(|active| active.number == file)
    }
}
