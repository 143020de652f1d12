//! The memory budget, which refuses new keys before they exhaust the node's memory.
//!
//! Once the [estimate](super::footprint) has reached the budget, a topic without keys gets none. Other topics share a *reserve* on top of the
//! budget: a topic may grow while its keys take at most [a part](SHARE_PARTS) of what is left of the reserve. So large
//! topics stop first, and leave room for smaller ones. Only the node's own clients are ever refused.
//!
//! The budget never refuses a publish, so messages count only up to [a limit](KEYS_PARTS). Otherwise, one busy topic could
//! keep all others from having keys. The messages that keys can push out of the [room](super::room) don't count either.

use super::footprint::Footprint;
use super::keys::Keys;
use super::{Index, Log};
use crate::model::selection::INTERNAL;

/// The budget is so many times the reserve.
pub(super) const RESERVE_PARTS: u64 = 10;
/// However far a node is beyond its budget, small topics may still grow by one in so many parts of the reserve.
const LAST_PARTS: u64 = 4;
/// Keys may always take one in so many parts of the budget.
const KEYS_PARTS: u64 = 10;
/// A topic may take one in so many parts of the rest of the reserve.
const SHARE_PARTS: u64 = 8;

/// The memory of a node's index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryUsage {
    /// The bytes for values, tombstones, and their topics.
    pub keys: u64,
    /// The bytes for other messages and topics, and for idempotency keys.
    pub messages: u64,
    /// The limit beyond which the node refuses new keys.
    pub budget: Option<u64>,
    /// The limit beyond which the node evicts messages.
    pub room: Option<u64>,
    /// How many writes the two limits have refused since the start.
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

/// The sums over all topics, and their limit.
#[derive(Debug, Default)]
pub(super) struct Budget {
    pub(super) limit: Option<u64>,
    pub(super) sum: Footprint,
    /// The part of `sum.keys` in topics that take at most two shares of the whole reserve.
    small_keys: u64,
    /// While the budget is used up: the least memory that messages have taken since then. Publishes go on, and must not
    /// use up the reserve.
    full_with: Option<u64>,
    /// While the budget is used up: the least `small_keys` since then.
    small_when_full: u64,
    pub(super) refusals: u64,
}

impl Budget {
    pub(super) fn new(limit: Option<u64>) -> Self {
        Self { limit, ..Self::default() }
    }

    /// A topic has changed.
    pub(super) fn update(&mut self, before: Footprint, after: Footprint) {
        let small_max = 2 * self.reserve() / SHARE_PARTS;
        let small = |it: Footprint| if it.keys <= small_max { it.keys } else { 0 };
        self.small_keys = self.small_keys + small(after) - small(before);
        self.sum.replace(before, after);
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
        index.topics.budget.limit = Some(bytes);
        index.weigh_topics();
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
        let topic_bytes = index.topics.footprint(name).keys;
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
        let payloads = if self.0.disk.is_some() { 0 } else { index.messages.bytes_in_memory() };
        let (load, room) = (index.load(), index.room);
        let Budget { limit, sum, small_keys, full_with, small_when_full, refusals } =
            &mut index.topics.budget;
        let (keys, messages) = (sum.keys, load.total() - sum.keys);
        let budgeted = sum.budgeted + index.attempts.usage().bytes + payloads;
        let staying =
            room.map_or(budgeted, |room| budgeted.min(sum.rest + room.kept_from_keys(load)));
        let counted = limit.map_or(0, |limit| staying.min(limit - limit / KEYS_PARTS));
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
        MemoryUsage {
            keys,
            messages,
            budget: *limit,
            room: room.map(|it| it.bytes),
            refusals: *refusals,
        }
    }
}

#[cfg(test)]
mod tests;
