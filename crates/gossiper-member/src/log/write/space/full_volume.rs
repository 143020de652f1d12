//! Evicts messages when a write has found the volume full.

use crate::log::index::sizes::Scale;
use crate::log::write::reorder::PATIENCE;
use crate::log::write::{Gone, Writer};

/// How many files' worth of messages are removed on a full volume while no new one fits.
const EVICTED_FILES_MAX: u64 = 3;

impl Writer {
    /// On a full volume, removes messages until the room of a file can be given back. If that doesn't
    /// help, the messages stay. For example, the room can belong to a snapshot of the volume, too.
    pub fn make_room(&mut self) -> Gone {
        let mut evicted = Vec::new();
        let file_bytes = self.store.as_ref().map_or(0, |store| u64::from(store.file_bytes()));
        let evicted_max = EVICTED_FILES_MAX * file_bytes;
        // Among values, a few messages free no file.
        let are_few = self.log.usage().quota.topic_max.is_some()
            && self.log.bytes() < file_bytes / 8
            && self.order.hidden().next().is_none();
        if self.volume.is_taken()
            || self.volume.evicted_bytes >= evicted_max
            || self.has_backup()
            || are_few
        {
            return Gone::default();
        }
        let evicted_before = self.volume.evicted_bytes;
        // Compaction has just failed to make room. So a surplus segment only gives hope after something was evicted.
        let must_evict = |it: &Self| {
            it.store.as_ref().is_some_and(|store| {
                store.can_shrink()
                    && (it.volume.evicted_bytes == evicted_before || store.surplus(true).is_none())
            })
        };
        while must_evict(self)
            && self.volume.evicted_bytes < evicted_max
            && let bytes @ 1.. = self.log.bytes()
        {
            evicted.extend(self.shrink(Scale::Records, bytes.saturating_sub(file_bytes / 4)));
            self.volume.evicted_bytes += bytes - self.log.bytes();
        }
        while must_evict(self) && self.log.bytes() == 0 && self.show_unwritten().is_some() {
            self.volume.evicted_bytes += self.log.bytes();
            evicted.extend(self.shrink(Scale::Records, 0));
        }
        if let Some(share) = &mut self.volume.share {
            share.on_evicted(self.volume.evicted_bytes - evicted_before);
        }
        if !evicted.is_empty() {
            self.note_eviction();
            self.mark_other_removals();
            let count = evicted.len();
            tracing::warn!("the volume is nearly full, so the {count} oldest messages are evicted");
        }
        Gone { evicted, ..Gone::default() }
    }

    /// Hidden messages fill the volume. Only visible ones can be removed, and there is no room to
    /// write that they are. So this shows the next ones without writing, if there are any.
    fn show_unwritten(&mut self) -> Option<()> {
        let now = self.log.sources().now.at;
        self.give_up(now + PATIENCE);
        let mut entries = self.next_entries().ok()?;
        entries.truncate(1 + self.staged.iter().rposition(|entry| entry.record.is_none())?);
        self.unstage(&entries, entries.iter().filter_map(|entry| entry.position).max()?);
        // Values of keys stay, and are written when there is room.
        self.unsynced.dropped.extend(entries);
        Some(())
    }
}
