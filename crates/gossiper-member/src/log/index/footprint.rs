//! Estimates the memory of a topic from what the topic holds.
//!
//! Unlike the size of the process, the estimate is the same after a restart, falls as soon as a topic is removed, and has
//! neither the page cache nor the buffers of clients.

use super::keys::Keys;
use super::messages::OVERHEAD_BYTES;
use super::timeline::Item;
use super::topic::{Life, Topic};

// `tests/memory.rs` compares these sizes with the allocations of a log. They include the allocator's rounding.
/// A message in the index and in the protocol core.
pub(super) const MESSAGE_BYTES: u64 = 85;
/// The extra bytes of a message that is a value, a tombstone, an earlier change, or a previous value.
const VALUE_BYTES: u64 = 150;
const TOMBSTONE_BYTES: u64 = 52;
const EARLIER_BYTES: u64 = 30;
const PREVIOUS_BYTES: u64 = 55;
/// The extra bytes of a message with an idempotency key, which the node remembers for as long as the message.
const REQUEST_BYTES: u64 = 55;
/// The extra bytes of a value that has a TTL.
const TTL_BYTES: u64 = 35;
/// A topic, and what it takes beyond that if it has messages, keys, or notes about its losses.
const TOPIC_BYTES: u64 = 250;
const TIMELINE_BYTES: u64 = 320;
const KEYS_BYTES: u64 = 290;
const NOTES_BYTES: u64 = 250;

/// The settings on which the footprint of a topic depends.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Weights {
    /// Whether the log has no disk. With a disk, memory has only a cache of fixed size.
    pub(super) has_payloads: bool,
    /// Whether the topic's count is `forever`, so that memory never evicts its messages.
    pub(super) is_forever: bool,
}

impl Weights {
    /// The memory that eviction can free among the messages of one kind, after it has taken the `victim`.
    pub(super) fn evictable(self, topic: &Topic, life: Life, victim: Option<Item>) -> u64 {
        if self.is_forever { 0 } else { self.history(topic, life, victim) }
    }

    /// The memory of one lasting message.
    pub(super) fn of_message(self, topic: &Topic, item: Item) -> u64 {
        MESSAGE_BYTES
            + topic.keys().map_or(0, |_| EARLIER_BYTES)
            + u64::from(topic.is_request(item.position)) * REQUEST_BYTES
            + self.payloads(1, item.bytes())
    }

    /// The memory that a topic frees with its last evictable message.
    pub(super) fn of_timeline(topic: &Topic) -> u64 {
        // Keys keep the timeline after its last other message has gone.
        if topic.keys().is_some() { 0 } else { TIMELINE_BYTES }
    }

    fn history(self, topic: &Topic, life: Life, victim: Option<Item>) -> u64 {
        let Some(sums) = topic.timeline_of(life).map(|it| it.sums()) else { return 0 };
        let count = sums.evictable_count - u64::from(victim.is_some());
        if count == 0 {
            return 0;
        }
        let bytes = sums.evictable_bytes - victim.map_or(0, |it| it.bytes());
        let is_request = victim.is_some_and(|it| topic.is_request(it.position));
        let requests = match life {
            Life::Long => topic.request_count() - usize::from(is_request),
            Life::Short => 0,
        };
        count * (MESSAGE_BYTES + topic.keys().map_or(0, |_| EARLIER_BYTES))
            + Self::of_timeline(topic)
            + requests as u64 * REQUEST_BYTES
            + self.payloads(count, bytes)
    }

    fn payloads(self, count: u64, bytes: u64) -> u64 {
        if self.has_payloads { bytes + count * OVERHEAD_BYTES as u64 } else { 0 }
    }
}

/// The estimated memory of a topic, or of all topics. It is the sum of `keys`, `history`, and `rest`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Footprint {
    /// Values, tombstones, and their topics.
    pub(super) keys: u64,
    /// The messages that memory may evict.
    pub(super) history: u64,
    /// Topics without keys, messages that stay forever, and the payloads of values in a log without a disk.
    pub(super) rest: u64,
    /// The part of `rest` for the messages that stay forever.
    pub(super) forever: u64,
    /// A lower estimate of `history` and `rest`, without payloads. Version 0.6 counts this much toward the
    /// [budget](super::budget), so counting more would refuse keys that it accepts.
    pub(super) budgeted: u64,
}

impl Footprint {
    /// The part for a topic's keys, without the topic itself.
    pub(super) fn of_keys(topic: &Topic) -> u64 {
        topic.keys().map_or(0, memory_of)
    }

    pub(super) fn of(name: &str, topic: &Topic, weights: Weights) -> Self {
        if topic.is_blank() {
            return Self::default();
        }
        let (name, count) = (name.len() as u64, topic.len() as u64);
        let (own, timeline) = (TOPIC_BYTES + name, topic.timeline().map_or(0, |_| TIMELINE_BYTES));
        let (keys, overhead, shown) = match topic.keys() {
            None => {
                let notes = u64::from(topic.was_cut()) * (NOTES_BYTES / 2 + name);
                (0, own + notes, timeline + count * MESSAGE_BYTES)
            }
            Some(keys) => {
                let notes = u64::from(topic.removed.last.0 > 0) * (NOTES_BYTES + 2 * name);
                let previous = topic.previous_count() as u64 * PREVIOUS_BYTES;
                let earlier =
                    count.saturating_sub(keys.size().count) * (MESSAGE_BYTES + EARLIER_BYTES);
                (own + timeline + KEYS_BYTES + memory_of(keys), notes + previous, earlier)
            }
        };
        let messages = Life::ALL.into_iter().map(|life| weights.history(topic, life, None)).sum();
        let (history, forever) = if weights.is_forever { (0, messages) } else { (messages, 0) };
        let pinned = topic.pinned();
        let rest = overhead + forever + weights.payloads(pinned.count, pinned.bytes());
        Self { keys, history, rest, forever, budgeted: overhead + shown }
    }

    /// Updates a sum, of which one topic has changed.
    pub(super) fn replace(&mut self, before: Self, after: Self) {
        self.keys = self.keys + after.keys - before.keys;
        self.history = self.history + after.history - before.history;
        self.rest = self.rest + after.rest - before.rest;
        self.forever = self.forever + after.forever - before.forever;
        self.budgeted = self.budgeted + after.budgeted - before.budgeted;
    }
}

fn memory_of(keys: &Keys) -> u64 {
    let (all, values) = (keys.size().count, keys.value_count() as u64);
    keys.ttl_count() * TTL_BYTES
        + all * MESSAGE_BYTES
        + values * VALUE_BYTES
        + (all - values) * TOMBSTONE_BYTES
        + memory_of_names(keys.name_bytes())
}

/// The least that a key with this name takes besides its message, which is what its tombstone takes.
pub(super) fn least_memory_of(key: &str) -> u64 {
    TOMBSTONE_BYTES + memory_of_names(key.len() as u64)
}

/// Allocators round a long name up by as much as a quarter.
fn memory_of_names(bytes: u64) -> u64 {
    bytes + bytes / 4
}
