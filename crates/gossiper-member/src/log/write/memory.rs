//! Evicts messages when the index outgrows its [room](crate::log::index::room) in memory.

use std::time::{Duration, Instant};

use bytes::Bytes;

use super::Writer;
use crate::log::index::room::Room;
use crate::log::index::sizes::Scale;

/// The note with the highest [allowance](Room::allowance) since the last eviction. A release that estimates more memory for
/// the same messages must ignore the notes of earlier ones, or its first start would shrink the history.
const ALLOWANCE: &str = "memory allowance";
/// A start also reads the removed entries that are still on disk, and needs nearly as much memory for each as for a message.
/// So the store keeps at most one such entry for this many bytes of the room.
const ROOM_PER_REMOVED_ENTRY: u64 = 256;
/// A hidden message takes about 250 bytes, which the room doesn't count, because only visible messages can be evicted. So the
/// reorder buffer holds at most one message for this many bytes of the room.
const ROOM_PER_HIDDEN_MESSAGE: u64 = 2_048;
/// A full node evicts at every tick, but logs that only this often.
const WARNS_EVERY: Duration = Duration::from_secs(3_600);

impl Writer {
    /// From now on, the log evicts messages if its index grows beyond this many bytes. The host calls this right after each
    /// start, also with `None`.
    pub fn set_memory_room(&mut self, bytes: Option<u64>) {
        let Some(bytes) = bytes else { return self.forget_allowance() };
        let load = self.log.lock().load();
        let room = Room::new(bytes, load, self.noted_allowance());
        let allowance = room.allowance(load);
        // The start has also found evicted idempotency keys in their messages. Those must not push messages out.
        let excess = load.history.saturating_sub(allowance);
        self.limit_attempts(
            self.log.attempts_usage().bytes.saturating_sub(excess).max(allowance / 4),
        );
        if load.pinned + load.history.min(allowance) > bytes {
            tracing::warn!(
                "the index takes {} bytes of memory, but has room for only {bytes}: the node keeps its history, and \
                 evicts as much as it takes in; give it more memory and restart it, or keep fewer messages",
                load.total()
            );
        }
        self.log.set_room(room);
        self.narrow_other_removals();
        self.log.limit_hidden(
            (bytes / ROOM_PER_HIDDEN_MESSAGE).max(1).try_into().unwrap_or(usize::MAX),
            usize::MAX,
        );
        self.set_number(ALLOWANCE, allowance);
        if let Some(store) = &mut self.store {
            store.limit_forgotten(bytes / ROOM_PER_REMOVED_ENTRY);
        }
    }

    fn noted_allowance(&self) -> Option<u64> {
        self.number(ALLOWANCE).ok().flatten()
    }

    /// The history can grow, or has grown, under other rules. So the next start with a room keeps all of it.
    pub(super) fn forget_allowance(&mut self) {
        self.set_note(ALLOWANCE, Bytes::new());
    }

    /// Whether eviction can't wait for the next tick.
    pub(super) fn has_outgrown_room(&self) -> bool {
        self.log.room().is_some_and(|(room, load)| room.is_outgrown(load))
    }

    /// Evicts the history that exceeds its allowance. Returns the places of those messages in the core.
    pub(super) fn keep_room(&mut self, now: Instant) -> Vec<usize> {
        let Some((mut room, before)) = self.log.room() else { return Vec::new() };
        let allowance = room.allowance(before);
        let excess = before.history.saturating_sub(allowance);
        let mut evicted = Vec::new();
        if excess > 0 {
            // As among topics, the larger part gives way.
            let attempts = self.log.attempts_usage().bytes;
            let attempts_max = attempts.saturating_sub(excess).max(allowance / 2);
            self.limit_attempts(attempts_max);
            let attempts = self.log.attempts_usage().bytes.min(attempts_max);
            evicted = self.shrink(Scale::Memory, allowance.saturating_sub(attempts));
        }
        room.settle(before, self.log.lock().load());
        self.log.set_room(room);
        if excess > 0 || self.noted_allowance() < Some(allowance) {
            self.set_number(ALLOWANCE, allowance);
        }
        if !evicted.is_empty() {
            self.note_eviction();
            self.mark_memory_eviction(room.bytes);
            if self.warned_of_memory.is_none_or(|at| now >= at + WARNS_EVERY) {
                self.warned_of_memory = Some(now);
                tracing::warn!(
                    "the index has filled its {} bytes of memory, so the oldest messages of the largest topics are \
                     evicted, except for the newest tenth of all messages: give the node more memory and restart it, or keep fewer messages",
                    room.bytes
                );
            }
        }
        evicted
    }
}

#[cfg(test)]
mod tests;
