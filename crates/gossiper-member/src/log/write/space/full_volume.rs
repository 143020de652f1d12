//! Evicts messages when a write has found the volume full.

use crate::log::index::sizes::Scale;
use crate::log::write::reorder::PATIENCE;
use crate::log::write::{Gone, Writer};

/// How many files' worth of messages are removed on a full volume while no new one fits.
const EVICTED_FILES_MAX: u64 = 3;

/// Whether eviction can free space on a full volume. If it can't, the messages stay, and the write fails.
enum Decision {
    /// Another program has filled the volume, and would take the freed space, too.
    KeepForOtherFiles,
    /// [Several files](EVICTED_FILES_MAX) of messages are evicted, and still nothing fits. For example, a snapshot of the
    /// volume holds their space.
    KeepAfterFutileEviction,
    /// A backup links to the log's files, so deleting those frees nothing.
    KeepForBackup,
    /// Keys fill the volume, and the few messages among them free no file.
    KeepAmongKeys,
    Evict,
}

impl Writer {
    /// On a full volume, evicts messages until compaction can give back the space of a file. The visible messages go
    /// first, in the order of `index/eviction.rs`. The hidden ones, which wait for earlier messages, go last.
    pub fn make_room(&mut self) -> Gone {
        match self.decide_on_full_volume() {
            Decision::KeepForOtherFiles
            | Decision::KeepAfterFutileEviction
            | Decision::KeepForBackup
            | Decision::KeepAmongKeys => Gone::default(),
            Decision::Evict => Gone { evicted: self.evict_for_a_file(), ..Gone::default() },
        }
    }

    fn decide_on_full_volume(&self) -> Decision {
        let are_keys_at_quota = self.log.usage().quota.topic_max.is_some();
        let are_messages_few =
            self.log.bytes() < self.file_bytes() / 8 && self.order.hidden().next().is_none();
        if self.volume.is_taken() {
            Decision::KeepForOtherFiles
        } else if self.has_evicted_in_vain() {
            Decision::KeepAfterFutileEviction
        } else if self.has_backup() {
            Decision::KeepForBackup
        } else if are_keys_at_quota && are_messages_few {
            Decision::KeepAmongKeys
        } else {
            Decision::Evict
        }
    }

    fn file_bytes(&self) -> u64 {
        self.store.as_ref().map_or(0, |store| store.file_bytes().into())
    }

    fn has_evicted_in_vain(&self) -> bool {
        self.volume.evicted_bytes >= EVICTED_FILES_MAX * self.file_bytes()
    }

    /// Whether compaction needs more messages to go. `evicted_before` is the count of evicted bytes at the start of this
    /// eviction.
    fn must_evict_more(&self, evicted_before: u64) -> bool {
        let Some(store) = &self.store else { return false };
        // Compaction has just failed to make room. So a surplus segment only gives hope after something was evicted.
        let has_evicted = self.volume.evicted_bytes != evicted_before;
        let can_compact = has_evicted && store.surplus(true).is_some();
        store.can_shrink() && !can_compact
    }

    /// Returns the places of the evicted messages in the core.
    fn evict_for_a_file(&mut self) -> Vec<usize> {
        let evicted_before = self.volume.evicted_bytes;
        let mut evicted = Vec::new();
        // Visible messages go in steps of a quarter of a file.
        while self.must_evict_more(evicted_before) && !self.has_evicted_in_vain() {
            let bytes = self.log.bytes();
            if bytes == 0 {
                break;
            }
            let rest = bytes.saturating_sub(self.file_bytes() / 4);
            evicted.extend(self.shrink(Scale::Records, rest));
            self.volume.evicted_bytes += bytes - self.log.bytes();
        }
        // Hidden messages go only when no visible one is left.
        while self.must_evict_more(evicted_before) && self.log.bytes() == 0 {
            let Some(()) = self.show_unwritten() else { break };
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
        evicted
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
