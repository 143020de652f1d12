//! The memory budget, which refuses new keys before they exhaust the node's memory.
//!
//! The index estimates its memory from what it holds. Unlike the size of the process, the estimate is the same after a
//! restart, falls as soon as a topic is removed, and has neither the page cache nor the buffers of clients.
//!
//! Once the estimate has reached the budget, a topic without keys gets none. Other topics share a *reserve* on top of the
//! budget: a topic may grow while its keys take at most [a part](SHARE_PARTS) of what is left of the reserve. So large
//! topics stop first, and leave room for smaller ones. Only the node's own clients are ever refused.
//!
//! The budget never refuses a publish, so messages count only up to [a limit](KEYS_PARTS). Otherwise, one busy topic could
//! keep all others from having keys.

use super::keys::Keys;
use super::topic::Topic;
use super::{Index, Log};
use crate::model::selection::INTERNAL;

/// The budget is so many times the reserve.
const RESERVE_PARTS: u64 = 10;
/// However far a node is beyond its budget, small topics may still grow by one in so many parts of the reserve.
const LAST_PARTS: u64 = 4;
/// Keys may always take one in so many parts of the budget.
const KEYS_PARTS: u64 = 10;
/// A topic may take one in so many parts of the rest of the reserve.
const SHARE_PARTS: u64 = 8;

// `tests/memory.rs` compares these sizes with the allocations of a log. They include the allocator's rounding.
/// A message in the index and in the protocol core.
const MESSAGE_BYTES: u64 = 85;
/// The extra bytes of a message that is a value, a tombstone, an earlier change, or a previous value.
const VALUE_BYTES: u64 = 150;
const TOMBSTONE_BYTES: u64 = 52;
const EARLIER_BYTES: u64 = 30;
const PREVIOUS_BYTES: u64 = 55;
/// The extra bytes of a value that has a TTL.
const TTL_BYTES: u64 = 35;
/// A topic, and what it takes beyond that if it has messages, keys, or notes about its losses.
const TOPIC_BYTES: u64 = 250;
const TIMELINE_BYTES: u64 = 320;
const KEYS_BYTES: u64 = 290;
const NOTES_BYTES: u64 = 250;

/// The memory of a node's index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryUsage {
    /// The bytes for values, tombstones, and their topics.
    pub keys: u64,
    /// The bytes for other messages and topics, and for idempotency keys.
    pub messages: u64,
    /// The limit for both together.
    pub budget: Option<u64>,
    /// How many writes it has refused since the start.
    pub refusals: u64,
}

/// A new key doesn't fit into the memory budget.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the memory budget of {budget} bytes is used up")]
pub struct OverBudget {
    /// The budget in bytes.
    pub budget: u64,
    /// How much memory the keys of the topic take.
    pub topic_bytes: u64,
}

/// The estimated memory of a topic, divided as in [`MemoryUsage`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Footprint {
    keys: u64,
    messages: u64,
}

impl Footprint {
    pub(super) fn of(name: &str, topic: &Topic) -> Self {
        if topic.is_blank() {
            return Self::default();
        }
        let (name, count) = (name.len() as u64, topic.len() as u64);
        let own = TOPIC_BYTES + name + topic.timeline().map_or(0, |_| TIMELINE_BYTES);
        let Some(keys) = topic.keys() else {
            let notes = u64::from(topic.was_cut()) * (NOTES_BYTES / 2 + name);
            return Self { keys: 0, messages: own + notes + count * MESSAGE_BYTES };
        };
        let messages = count.saturating_sub(keys.size().count) * (MESSAGE_BYTES + EARLIER_BYTES)
            + topic.previous_count() as u64 * PREVIOUS_BYTES
            + u64::from(topic.removed.last.0 > 0) * (NOTES_BYTES + 2 * name);
        Self { keys: own + KEYS_BYTES + memory_of(keys), messages }
    }
}

fn memory_of(keys: &Keys) -> u64 {
    let (all, values) = (keys.size().count, keys.value_count() as u64);
    // Allocators round a long name up by as much as a quarter.
    let names = keys.name_bytes() + keys.name_bytes() / 4;
    keys.ttl_count() * TTL_BYTES
        + all * MESSAGE_BYTES
        + values * VALUE_BYTES
        + (all - values) * TOMBSTONE_BYTES
        + names
}

/// The sums over all topics, and their limit.
#[derive(Debug, Default)]
pub(super) struct Budget {
    limit: Option<u64>,
    sum: Footprint,
    /// The part of `sum.keys` in topics that take at most two shares of the whole reserve.
    small_keys: u64,
    /// While the budget is used up: the least memory that messages have taken since then. Publishes go on, and must not
    /// use up the reserve.
    full_with: Option<u64>,
    /// While the budget is used up: the least `small_keys` since then.
    small_when_full: u64,
    refusals: u64,
}

impl Budget {
    /// A topic has changed.
    pub(super) fn update(&mut self, before: Footprint, after: Footprint) {
        let small_max = 2 * self.reserve() / SHARE_PARTS;
        let small = |it: Footprint| if it.keys <= small_max { it.keys } else { 0 };
        self.small_keys = self.small_keys + small(after) - small(before);
        self.sum.keys = self.sum.keys + after.keys - before.keys;
        self.sum.messages = self.sum.messages + after.messages - before.messages;
    }

    fn reserve(&self) -> u64 {
        self.limit.unwrap_or(0) / RESERVE_PARTS
    }

    /// To which size the keys of a topic may grow, or `None` while the budget isn't used up.
    fn topic_max(&self) -> Option<u64> {
        let excess = (self.sum.keys + self.full_with?).saturating_sub(self.limit?);
        // Peers can send large topics far beyond the budget. Small topics have used no more than they hold.
        let rest = self.reserve().saturating_sub(excess.min(self.small_keys));
        // A start can't tell who has caused the excess.
        let growth = self.small_keys.saturating_sub(self.small_when_full);
        Some(rest.max((self.reserve() / LAST_PARTS).saturating_sub(growth)) / SHARE_PARTS)
    }
}

impl Log {
    /// Limits the memory that this node's clients can fill with keys.
    pub fn set_memory_budget(&self, bytes: u64) {
        let mut index = self.lock();
        let mut budget = Budget { limit: Some(bytes), ..Budget::default() };
        for (name, topic) in index.topics.iter() {
            budget.update(Footprint::default(), Footprint::of(name, topic));
        }
        index.topics.budget = budget;
    }

    /// About how much memory the index takes.
    pub fn memory(&self) -> MemoryUsage {
        self.review_budget(&mut self.lock())
    }

    /// Checks whether the budget allows a change of this key.
    ///
    /// # Errors
    ///
    /// If the key has no value, and doesn't fit. A tombstone doesn't count, because the budget refuses no removal.
    pub fn check_budget(&self, name: &str, key: &str) -> Result<(), OverBudget> {
        let mut index = self.lock();
        let budget = self.review_budget(&mut index).budget;
        let Some((budget, max)) = budget.zip(index.topics.budget.topic_max()) else {
            return Ok(());
        };
        let topic_bytes = index.topics.get(name).map_or(0, |it| Footprint::of(name, it).keys);
        let has_value = |keys: &Keys| keys.get(key).is_some_and(|it| it.is_value());
        // Readers have limits of their own, and must always be able to acknowledge.
        if name.starts_with(INTERNAL)
            || index.keys(name).is_some_and(|keys| topic_bytes <= max || has_value(keys))
        {
            return Ok(());
        }
        index.topics.budget.refusals += 1;
        Err(OverBudget { budget, topic_bytes })
    }

    /// Notes whether the budget is used up.
    pub(super) fn review_budget(&self, index: &mut Index) -> MemoryUsage {
        // With a disk, memory has only a cache of fixed size.
        let payloads = if self.0.disk.is_some() { 0 } else { index.messages.bytes_in_memory() };
        let Budget { limit, sum, small_keys, full_with, small_when_full, refusals } =
            &mut index.topics.budget;
        let (keys, messages) = (sum.keys, sum.messages + index.attempts.usage().bytes + payloads);
        let counted = limit.map_or(0, |limit| messages.min(limit - limit / KEYS_PARTS));
        let is_full = limit.is_some_and(|limit| keys + counted >= limit);
        match (full_with.is_some(), is_full) {
            (false, true) => tracing::warn!(
                "the memory budget is used up, with {keys} bytes for keys and {messages} for messages: \
                 refusing new topics with keys, and new keys in the largest topics"
            ),
            (true, false) => tracing::debug!("the memory budget has room for new keys again"),
            _ => {}
        }
        *small_when_full = full_with.map_or(*small_keys, |_| *small_keys.min(small_when_full));
        *full_with = is_full.then(|| full_with.map_or(counted, |least| least.min(counted)));
        MemoryUsage { keys, messages, budget: *limit, refusals: *refusals }
    }
}

#[cfg(test)]
mod tests;
