//! Stores the idempotency keys that outlive their messages, and limits their size.
//!
//! A start finds a key in its message for as long as that is on disk. So keys need entries of their own only
//! before a segment is deleted, or if they have come from a peer.

use std::io;

use bytes::{Buf as _, Bytes};

use super::Writer;
use crate::format::attempts;
use crate::format::fields::Reader;
use crate::log::index::attempts::Attempts;
use crate::log::index::attempts::blocks::{BlockNumber, KEY_BYTES};
use crate::model::time::LogTime;
use crate::store::{self, Location, Store};

/// The kind of a block's entry. Its head is the time from which the ages count, and its body has the
/// [keys](attempts::put). Earlier versions keep such entries, and skip them.
pub(super) const BLOCK: u8 = 20;
/// The most memory that keys take. That is an hour of 4,500 writes a second.
const BYTES_MAX: u64 = 1 << 30;
/// The note with the time at which the node last missed idempotency keys, or couldn't store them. A node that starts within
/// an hour of that time fetches the keys from its peers.
pub(crate) const MISSED_KEYS: &str = "missed keys";
/// That time is rounded up to this, so that the note rarely changes.
const NOTED_EVERY_MS: i64 = 60_000;

/// The value of the note [`MISSED_KEYS`].
pub(crate) fn missed_keys_note(time: LogTime) -> Bytes {
    let rounded = (time.0 / NOTED_EVERY_MS + 1) * NOTED_EVERY_MS;
    Bytes::copy_from_slice(&rounded.to_le_bytes())
}

/// Reads the stored blocks at a start, and frees those that are no longer needed.
pub(super) fn load(store: &mut Store, blocks: Vec<Location>, now: LogTime) -> io::Result<Attempts> {
    let (mut loaded, disk) = (Attempts::default(), store.reader());
    for location in blocks {
        let block = match store::read(&*disk, location) {
            Ok(entry) => decode(entry),
            Err(error) if store::is_damage(&error) => None,
            Err(error) => return Err(error),
        };
        if block.is_none() {
            tracing::warn!(
                "some idempotency keys are damaged, so their retries count as new writes"
            );
        }
        if !block.is_some_and(|(written, keys)| loaded.restore(location, keys, written, now)) {
            store.forget(location);
        }
    }
    Ok(loaded)
}

fn decode(mut entry: Bytes) -> Option<(LogTime, Vec<attempts::Aged>)> {
    let written = LogTime(entry.try_get_i64_le().ok()?);
    Some((written, attempts::take(Reader(entry)).ok()?))
}

/// Which of the keys have an entry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stored {
    Some,
    All,
}

impl Writer {
    /// Stores the keys that have no entry, up to so many blocks. Call this only when all messages are synced,
    /// because a failure here drops what isn't.
    pub(super) fn store_attempts(&mut self, blocks_max: usize) -> io::Result<Stored> {
        let Some(store) = &mut self.store else { return Ok(Stored::All) };
        // Whole seconds keep the times exact, however often a block is written.
        let now = LogTime(self.log.sources().log_time().0 / 1_000 * 1_000);
        let (mut blocks, stored) = {
            let attempts = &mut self.log.lock().attempts;
            let blocks = attempts.seal();
            let stored = if blocks.len() > blocks_max { Stored::Some } else { Stored::All };
            attempts.has_unstored &= stored == Stored::Some;
            (blocks, stored)
        };
        blocks.truncate(blocks_max);
        if blocks.is_empty() {
            return Ok(stored);
        }
        let mut written = Vec::new();
        let appended = blocks.into_iter().try_for_each(|number| {
            let (keys, mut body) = (self.log.lock().attempts.list(number, now), Vec::new());
            attempts::put(&mut body, &keys);
            written.push((number, store.append(BLOCK, &now.0.to_le_bytes(), &body.into())?));
            Ok(())
        });
        let synced = store.sync();
        let attempts = &mut self.log.lock().attempts;
        for (number, location) in written {
            if synced.is_ok() {
                attempts.locate(number, Some(location));
            } else {
                store.forget(location);
            }
        }
        appended.and(synced).map(|()| stored).inspect_err(|_| attempts.has_unstored = true)
    }

    /// A segment is about to be deleted, although a full volume has no room for its keys. A restart would lose those keys.
    pub(super) fn note_unstored_attempts(&mut self) {
        let has_unstored = !self.log.lock().attempts.seal().is_empty();
        if has_unstored {
            let now = self.log.sources().log_time();
            self.set_note(MISSED_KEYS, missed_keys_note(now));
        }
    }

    /// Stores the keys that are only in memory. After a failure, the next call tries again.
    pub(super) fn store_pending_attempts(&mut self) {
        let has_unstored = self.log.lock().attempts.has_unstored;
        if has_unstored {
            _ = self.store_attempts(usize::MAX);
        }
    }

    /// Forgets the keys that have expired, and then the oldest ones while they exceed a limit.
    pub(super) fn expire_attempts(&mut self) {
        let now = self.log.sources().log_time();
        let expired = self.log.lock().attempts.expired(now);
        self.remove_blocks(expired);

        let mut bytes_max =
            self.retentions.total.map_or(BYTES_MAX, |total| BYTES_MAX.min(total / 4));
        if self.volume.is_full() && !self.volume.is_taken() && !self.has_backup() {
            // As among topics, the larger part gives way.
            bytes_max = bytes_max.min(self.log.bytes());
        }
        self.limit_attempts(bytes_max);
    }

    /// Evicts the oldest keys while they exceed this size.
    pub(super) fn limit_attempts(&mut self, bytes_max: u64) {
        let evicted_before = self.log.attempts_usage().evicted;
        let surplus = self.log.lock().attempts.surplus((bytes_max / KEY_BYTES) as usize);
        if !surplus.is_empty() && evicted_before == 0 {
            tracing::warn!(
                "idempotency keys exceed their {bytes_max} bytes, so the oldest are evicted before their \
                 hour is over: give the node more space or memory, or use fewer keys"
            );
        }
        self.remove_blocks(surplus);
    }

    fn remove_blocks(&mut self, blocks: Vec<BlockNumber>) {
        // Readers get the lock after each block.
        let remove = |number| self.log.lock().attempts.remove(number);
        let locations = blocks.into_iter().filter_map(remove).collect();
        self.forget(locations);
    }
}

#[cfg(test)]
mod tests;
