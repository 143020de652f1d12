//! Questions about keys, requests, and topics.

use std::ops::Bound::Unbounded;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossiper_core::RumorId;

use super::feed::start_of;
use crate::format::meaning::{CLEARED_MAX, Draft, YEAR_MS};
use crate::format::packet::KeyState;
use crate::log::index::Index;
use crate::log::index::age::Needed;
use crate::log::index::keys::{EndReason, Key, Keys, Tombstone};
use crate::log::index::topic::Topic;
use crate::log::{Found, Log};
use crate::model::numbers::{Position, Version};
use crate::model::progress::Progress;
use crate::model::ranges::stream_of;
use crate::model::time::{LogTime, TOLERANCE_MS, WallTime};

/// A list leaves out a removal this long before nodes may forget it. That is longer than a command waits for replication.
const FORGOTTEN_SOON_MS: i64 = 15 * 60 * 1_000;

/// Of two changes of a key, the one with the higher rank wins at every node.
type Rank = (Version, RumorId);

/// The contents of a topic.
#[derive(Clone, Debug)]
pub struct Summary {
    /// The topic's name.
    pub name: Arc<str>,
    /// How many messages subscribers get.
    pub messages: usize,
    /// The size of all its messages.
    pub bytes: u64,
    /// How many of those bytes are [pinned](crate::log::Pinned).
    pub pinned_bytes: u64,
    /// How many keys have a value.
    pub keys: usize,
    /// The age of its newest message.
    pub age: Duration,
}

/// The newest change of a key that a node has seen.
#[derive(Clone, Copy, Debug, Default)]
pub struct Seen {
    /// A new change must beat this.
    pub version: Version,
    /// It breaks a tie. Without one, the version is that of the topic's removal or of a forgotten key.
    pub id: Option<RumorId>,
    /// Whether that change is a value whose TTL hasn't ended.
    pub has_value: bool,
    /// For how long older values could still come back.
    pub needed_ms: u64,
}

impl Index {
    pub(crate) fn keys(&self, topic: &str) -> Option<&Keys> {
        self.topics.get(topic)?.keys()
    }

    /// The rank of a key's newest change, or that of its topic's removal if that is higher.
    fn applied(&self, topic: &str, key: &str) -> Option<Rank> {
        let topic = self.topics.get(topic)?;
        let change = topic.keys().and_then(|keys| keys.get(key)).and_then(|state| {
            let (version, id) = state.change().rank(&self.messages);
            Some((version, id?))
        });
        change.max(topic.removal().version().map(|version| (version, KeyState::LAST_ID)))
    }
}

impl Log {
    /// The position and the message of a key's value.
    pub fn value(&self, topic: &str, key: &str, now: Instant) -> Option<(Position, Found)> {
        let now = self.sources().clock.at(now);
        let index = self.lock();
        let state = index.keys(topic)?.get(key).filter(|state| has_value(state, now))?;
        let position = state.change().position;
        Some((position, index.messages.find_visible(position)?))
    }

    /// How much of its TTL a value has left. `None` if it has none, or is replaced.
    pub fn ttl_left(&self, topic: &str, key: &str, id: RumorId, now: Instant) -> Option<Duration> {
        let now = self.sources().clock.at(now);
        let index = self.lock();
        let state = index.keys(topic)?.get(key)?;
        if !state.has_ttl() || index.messages.id(state.change().position) != Some(id) {
            return None;
        }
        let left_ms = match state {
            Key::Value(value) => value.ends()? - now,
            Key::Tombstone(_) => 0,
        };
        Some(Duration::from_millis(left_ms.max(0) as u64))
    }

    /// How many keys of a topic have a value.
    pub fn key_count(&self, topic: &str) -> usize {
        self.lock().keys(topic).map_or(0, Keys::value_count)
    }

    /// The first key with a value after this one.
    pub fn next_key(&self, topic: &str, after: &str) -> Option<Arc<str>> {
        self.next_key_with_prefix(topic, "", after)
    }

    /// The same among the keys that begin with a prefix.
    pub fn next_key_with_prefix(&self, topic: &str, prefix: &str, after: &str) -> Option<Arc<str>> {
        let index = self.lock();
        let (key, _) = index.keys(topic)?.values(start_of(prefix, Some(after))).next()?;
        key.starts_with(prefix).then(|| key.clone())
    }

    /// The rank of a key's value or tombstone.
    pub fn newest_change(&self, topic: &str, key: &str) -> Option<Rank> {
        let index = self.lock();
        let (version, id) = index.keys(topic)?.get(key)?.change().rank(&index.messages);
        Some((version, id?))
    }

    /// How new a key is here, unless the node has yet to apply this change of the key, or has forgotten the key. For
    /// example, a retry gets the id of its first attempt while that message is still hidden.
    pub fn key_state_after(&self, id: RumorId, topic: &str, key: &str) -> Option<KeyState> {
        let index = self.lock();
        let rank = index.applied(topic, key).filter(|_| index.coverage.contains(id))?;
        Some(KeyState { topic: topic.into(), key: key.into(), rank })
    }

    /// Whether a message decides its key, and only repeats the payload and the TTL of the value before it.
    pub(crate) fn is_renewal(&self, id: RumorId, topic: &str, key: &str) -> bool {
        let index = self.lock();
        let renewal = index.keys(topic).and_then(|keys| keys.renewal(key));
        renewal.is_some_and(|position| index.messages.id(position) == Some(id))
    }

    /// Whether the change `id` decides its key here, or the key is at least as new as `state`. The message that decides the key
    /// must be intact.
    pub(crate) fn has_applied(&self, id: RumorId, state: &KeyState) -> bool {
        let applied = self.lock().applied(&state.topic, &state.key);
        applied.is_some_and(|rank| {
            (rank.1 == id || rank >= state.rank) && !self.damaged_ids().contains(&rank.1)
        })
    }

    /// The first `limit` tombstones after a key, among the keys that begin with a prefix.
    ///
    /// Only a removal that all nodes still keep has a rank. The other tombstones count toward the limit, so that a topic
    /// full of expired keys doesn't hold the lock for long.
    pub fn tombstones(
        &self,
        topic: &str,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Vec<(Arc<str>, Option<Rank>)> {
        let now = self.sources().log_time();
        let time_of_day = self.sources().now.wall();
        let oldest = Version((time_of_day.0 - YEAR_MS + FORGOTTEN_SOON_MS).max(0) as u64);
        let index = self.lock();
        let Some(keys) = index.keys(topic) else { return Vec::new() };
        let rank = |Tombstone { change, reason, .. }: &Tombstone| {
            // This node keeps a tombstone for as long as its own disk has an older value. Other nodes may forget it after a year.
            let is_kept = change.version > oldest
                && change.needed.end().is_none_or(|end| end - now > FORGOTTEN_SOON_MS);
            let (version, id) = change.rank(&index.messages);
            (is_kept && *reason == EndReason::Removed).then_some((version, id?))
        };
        let all = keys.tombstones(start_of(prefix, Some(after)));
        let within = all.take_while(|(key, _)| key.starts_with(prefix)).take(limit);
        within.map(|(key, tombstone)| (key.into(), rank(tombstone))).collect()
    }

    /// The version that a change of a key must beat.
    pub fn seen(&self, topic: &str, key: &str, now: LogTime) -> Seen {
        let index = self.lock();
        let Some(topic) = index.topics.get(topic) else { return Seen::default() };
        let Some(state) = topic.keys().and_then(|keys| keys.get(key)) else {
            let version = topic.removal().version().max(topic.keys().map(Keys::forgotten_version));
            return Seen { version: version.unwrap_or_default(), ..Seen::default() };
        };
        let (version, id) = state.change().rank(&index.messages);
        let needed_ms = match state.change().needed {
            Needed::Through(second) => (second.start() - now).clamp(0, YEAR_MS),
            Needed::Indefinitely => YEAR_MS,
        };
        Seen { version, id, has_value: has_value(&state, now), needed_ms: needed_ms as u64 }
    }

    /// Whether a topic has taken in this message of this node, or a later one.
    pub fn has_shown(&self, topic: &str, id: RumorId) -> bool {
        let index = self.lock();
        let has_shown = |topic: &Topic| {
            topic.removal().covers(id)
                || last_ids(topic, &index).any(|last| last.origin == id.origin && last >= id)
        };
        index.is_closed || index.topics.get(topic).is_some_and(has_shown)
    }

    /// Whether a topic has taken in this message, or a later one of the same stream.
    pub fn has_shown_in_stream(&self, topic: &str, id: RumorId) -> bool {
        let index = self.lock();
        let mut lasts = index.topics.get(topic).into_iter().flat_map(|it| it.origins.last_ids());
        lasts.any(|last| stream_of(last) == stream_of(id) && last >= id)
    }

    /// The tombstones that must come before the [removal](Self::clearing) of a topic.
    pub fn removals_ahead(&self, name: &str, time: WallTime) -> Vec<Draft> {
        let index = self.lock();
        let keys = index.keys(name).filter(|keys| is_ahead(keys.highest_version(), time));
        let values = keys.into_iter().flat_map(|keys| keys.values(Unbounded));
        let values = values.inspect(|_| index.count_steps(1));
        let ahead = values.filter(|(_, value)| is_ahead(value.change.version, time));
        ahead.map(|(key, _)| Draft::value(key, Some(0))).collect()
    }

    /// The messages that remove all that a topic has now.
    ///
    /// A removal covers all values up to its version, also those that this node hasn't seen. So its version
    /// stays near `time`, the time of day, and keys with later ones need tombstones of their own.
    pub fn clearing(&self, name: &str, time: WallTime) -> Vec<Draft> {
        let index = self.lock();
        let Some(topic) = index.topics.get(name).filter(|it| !it.is_empty()) else {
            return Vec::new();
        };
        let of_keys = topic.keys().and_then(|keys| version_to_cover(keys, time, &index));
        let version = topic.removal().version().max(of_keys).unwrap_or_default();
        // It replaces the earlier removals, as far as it can without needing another message.
        let mut upto = Progress::from_iter(last_ids(topic, &index));
        for part in topic.removal().parts() {
            let mut both = upto.clone();
            both.merge(&part.upto);
            if both.len().div_ceil(CLEARED_MAX) <= upto.len().div_ceil(CLEARED_MAX) {
                upto = both;
            }
        }
        let clear = |ids: &[RumorId]| Draft::Clear { upto: ids.to_vec(), version };
        if upto.is_empty() {
            // The topic has only previews.
            return vec![clear(&[])];
        }
        upto.ids().chunks(CLEARED_MAX).map(clear).collect()
    }

    /// How many messages and bytes all [listed](Self::next_topic) topics have together.
    pub fn retained(&self) -> (usize, u64) {
        let sum = self.lock().topics.listed_sum();
        (sum.count, sum.bytes)
    }

    /// The first topic with messages after this one.
    pub fn next_topic(&self, after: Option<&str>, now: Instant) -> Option<Summary> {
        let now = self.sources().clock.at(now);
        let index = self.lock();
        let (name, topic) = index.topics.next_listed(after)?;
        Some(Summary {
            name: name.clone(),
            messages: topic.len(),
            bytes: topic.bytes(),
            pinned_bytes: topic.pinned().bytes(),
            keys: topic.keys().map_or(0, Keys::value_count),
            age: Duration::from_millis((now - topic.newest().unwrap_or(now)).max(0) as u64),
        })
    }
}

/// The highest version of the keys that isn't ahead of the time of day. It looks at each key only if one
/// has been ahead, or if the one with the highest version is forgotten.
fn version_to_cover(keys: &Keys, time: WallTime, index: &Index) -> Option<Version> {
    let highest = keys.highest_version();
    if highest > keys.forgotten_version() && !is_ahead(highest, time) {
        return Some(highest);
    }
    let values = keys.values(Unbounded).map(|(_, it)| it.change.version);
    let tombstones = keys.tombstones(Unbounded).map(|(_, it)| it.change.version);
    let versions = values.chain(tombstones).inspect(|_| index.count_steps(1));
    versions.filter(|&it| !is_ahead(it, time)).max()
}

/// The last message of each publisher in a topic, and the messages that have removed it.
fn last_ids(topic: &Topic, index: &Index) -> impl Iterator<Item = RumorId> {
    let removals = topic.removal().parts().iter().filter_map(|it| index.messages.id(it.position));
    topic.origins.last_ids().chain(removals)
}

/// The index only ends a TTL at the next tick.
fn has_value(state: &Key, now: LogTime) -> bool {
    matches!(state, Key::Value(value) if value.ends().is_none_or(|ends| ends > now))
}

pub(in crate::log) fn is_ahead(version: Version, time: WallTime) -> bool {
    version.0 > (time.0 + TOLERANCE_MS) as u64
}
