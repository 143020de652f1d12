//! The *room*: how much memory the index may take before the node evicts messages.
//!
//! Memory is a [space](super::space) like the volume. Its *history* is what eviction can free, and all else is *pinned*:
//! mostly keys, and the messages of topics whose count is `forever`.
//!
//! 1. The history may grow into the room that pinned data leaves, and always to [a small part](HISTORY_PARTS) of the room.
//! 2. Growing pinned data pushes the history down to half of the room, and no further. Its clients are then refused.
//! 3. Nothing else shrinks the history. A node that starts beyond its room evicts only as much as it takes in.
//! 4. Topics whose count is `forever` may always take a small part, too. Beyond that part, a full room refuses their publishes.

use std::sync::atomic::Ordering;

use super::{Index, Log};
use crate::format::record::Record;

/// The history may always take one in so many parts of the room. Keys that came first can fill all of the room.
const HISTORY_PARTS: u64 = 10;
/// The writer doesn't wait for its next tick once the index has outgrown the room by one in so many parts.
const OVERSHOOT_PARTS: u64 = 64;
/// See [`Room::kept_from_keys`].
const LEEWAY_PARTS: u64 = 8;

/// A message doesn't fit into the room, and its topic allows no eviction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the index has filled its {room} bytes of memory")]
pub struct RoomFull {
    /// The room in bytes.
    pub room: u64,
}

/// The estimated memory of the index, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) pinned: u64,
    /// The part of `pinned` for the messages of topics whose count is `forever`.
    pub(crate) forever: u64,
    /// Includes the idempotency keys of the last hour.
    pub(crate) history: u64,
}

impl Load {
    pub(crate) fn total(self) -> u64 {
        self.pinned + self.history
    }

    fn within(self, allowance: u64) -> Self {
        Self { history: self.history.min(allowance), ..self }
    }
}

/// Decides how large the history may be. At each tick, the writer asks for the [allowance](Self::allowance), evicts what
/// exceeds it, and [reports](Self::settle) the result.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    pub(crate) bytes: u64,
    /// The load after the last tick.
    last: Load,
    /// The history that pinned data can't push out. Eviction frees whole messages, so it ends a little below this level.
    floor: u64,
    /// The largest load that the node was allowed since its index last fit into the room. Keys and short-lived messages that
    /// come and go reuse their part of this load. Otherwise, each of their cycles would shrink the history again.
    peak: Load,
}

impl Room {
    /// For a start. A crash can bring back the last evicted messages, so the history counts only up to the `allowance` from
    /// before the start. Otherwise, each crash would enlarge the history for good.
    pub(crate) fn new(bytes: u64, load: Load, allowance: Option<u64>) -> Self {
        let load = load.within(allowance.unwrap_or(u64::MAX));
        Self { bytes, last: load, floor: load.history.min(bytes / 2), peak: load }
    }

    /// The floor, without the history that has expired since the last tick.
    fn floor(&self, load: Load) -> u64 {
        let expired = self.kept(self.last).saturating_sub(load.history);
        self.floor.saturating_sub(expired)
    }

    pub(crate) fn allowance(&self, load: Load) -> u64 {
        let free = self.bytes.saturating_sub(load.pinned);
        let earlier = self.peak.history.min(self.peak.total().saturating_sub(load.pinned));
        free.max(earlier).max(self.floor(load)).max(self.bytes / HISTORY_PARTS)
    }

    /// Ends a tick with the loads before and after its eviction.
    pub(crate) fn settle(&mut self, before: Load, after: Load) {
        let allowed = before.within(self.allowance(before));
        self.floor = self.floor(before).max(self.kept(allowed));
        if allowed.total() <= self.bytes || allowed.total() > self.peak.total() {
            self.peak = allowed;
        }
        if self.peak.total() > self.bytes {
            // A topic's first eviction pins a note about the loss. That note must not push out further messages.
            self.peak.pinned += after.pinned.saturating_sub(before.pinned.max(self.peak.pinned));
        }
        self.last = after;
    }

    pub(crate) fn is_outgrown(&self, load: Load) -> bool {
        load.total().saturating_sub(self.bytes.max(self.last.total()))
            > self.bytes / OVERSHOOT_PARTS
    }

    /// The part of a load's history that lies within half of the room.
    fn kept(&self, load: Load) -> u64 {
        load.history.min(self.bytes / 2)
    }

    /// How much of the history counts toward the budget for keys. It leaves some leeway, so that eviction begins before keys
    /// are refused: the tombstones of ended sessions go only with the history around them.
    pub(super) fn kept_from_keys(&self, load: Load) -> u64 {
        self.kept(load) - self.kept(load) / LEEWAY_PARTS
    }

    /// Whether more pinned data would exceed the room.
    fn is_full(&self, load: Load) -> bool {
        load.pinned + self.kept(load) >= self.bytes
    }

    /// Whether the topics whose count is `forever` have used up their part of the room.
    ///
    /// A `budget` above the room gives keys memory outside the room, so they then count with half of the room at most.
    fn refuses_forever(&self, load: Load, budget: Option<u64>) -> bool {
        let has_more = budget.is_some_and(|budget| budget > self.bytes);
        let pinned_max = if has_more { load.forever + self.bytes / 2 } else { u64::MAX };
        load.forever >= self.bytes / HISTORY_PARTS
            && self.is_full(Load { pinned: load.pinned.min(pinned_max), ..load })
    }
}

impl Index {
    pub(crate) fn load(&self) -> Load {
        let sum = self.topics.budget.sum;
        let history = sum.history + self.attempts.usage().bytes;
        Load { pinned: sum.keys + sum.rest, forever: sum.forever, history }
    }

    /// The room, if it is full, and would evict an old message that a topic got in addition.
    pub(crate) fn room_that_cuts(&mut self, name: &str) -> Option<u64> {
        let (room, load) = (self.room?, self.load());
        let is_full = load.history + load.history / 20 >= room.allowance(load);
        (is_full && !self.retentions.keeps_any_count(name) && self.has_fair_memory(name))
            .then_some(room.bytes)
    }
}

impl Log {
    /// The room, if the log has one, and its load.
    pub(crate) fn room(&self) -> Option<(Room, Load)> {
        let index = self.lock();
        Some((index.room?, index.load()))
    }

    /// The smallest room in which a peer's eviction hands over this node's messages of a topic: a twentieth less than this
    /// node's room, or than its index if that is larger. `None` if this node never evicts those messages for memory.
    pub(crate) fn equal_room(&self, topic: &str) -> Option<u64> {
        let index = self.lock();
        let own = index.room?.bytes.max(index.load().total());
        (!index.retentions.keeps_any_count(topic)).then_some(own - own / 20)
    }

    pub(crate) fn set_room(&self, room: Room) {
        self.lock().room = Some(room);
        self.0.was_room_full.store(room.is_full(room.last), Ordering::Relaxed);
    }

    /// Checks whether the room allows a message of this node's application. Changes of keys have the budget instead.
    ///
    /// # Errors
    ///
    /// If the count of its topic is `forever`, and eviction can make no more room.
    pub fn check_room(&self, record: &Record) -> Result<(), RoomFull> {
        if !self.0.was_room_full.load(Ordering::Relaxed)
            || record.meaning().is_some_and(|it| it.changes_keys())
        {
            return Ok(());
        }
        let mut index = self.lock();
        match index.room {
            Some(room)
                if room.refuses_forever(index.load(), index.topics.budget.limit)
                    && index.retentions.keeps_any_count(record.topic()) =>
            {
                index.topics.budget.refusals += 1;
                Err(RoomFull { room: room.bytes })
            }
            _ => Ok(()),
        }
    }
}
