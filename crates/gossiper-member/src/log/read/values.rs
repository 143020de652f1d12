//! Questions about keys, requests, and topics.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossiper_core::RumorId;

use crate::format::meaning::{CLEARED_MAX, Meaning, YEAR_MS};
use crate::log::index::Index;
use crate::log::index::state::State;
use crate::log::{Found, Log};
use crate::model::numbers::{Position, Version};
use crate::model::selection::INTERNAL;
use crate::model::time::TOLERANCE_MS;
use crate::model::time::{LogTime, WallTime};

/// The contents of a topic.
#[derive(Clone, Debug)]
pub struct Summary {
    pub name: Arc<str>,
    pub messages: usize,
    pub bytes: u64,
    /// How many of them are [pinned](crate::log::Pinned).
    pub pinned_bytes: u64,
    pub keys: usize,
    /// The age of its newest message.
    pub age: Duration,
}

/// The newest change of a key that a node has seen.
#[derive(Clone, Copy, Debug, Default)]
pub struct Seen {
    pub version: Version,
    /// It breaks a tie. Without one, the version is that of the topic's removal or of a forgotten key.
    pub id: Option<RumorId>,
    /// For how long older values could still come back.
    pub needed_ms: u64,
}

impl Index {
    pub(crate) fn state(&self, topic: &str) -> Option<&State> {
        self.topics.get(topic)?.state.as_deref()
    }
}

impl Log {
    /// The position and the message of a key's value.
    pub fn value(&self, topic: &str, key: &str, now: Instant) -> Option<(Position, Found)> {
        let now = self.sources().clock.at(now);
        let index = self.lock();
        let value = index.state(topic)?.keys.get(key).filter(|value| value.ends_ms > now.0)?;
        Some((value.position, index.messages.find_visible(value.position)?))
    }

    /// How many keys of a topic have a value.
    pub fn key_count(&self, topic: &str) -> usize {
        self.lock().state(topic).map_or(0, |state| state.alive)
    }

    /// The first key with a value after this one.
    pub fn next_key(&self, topic: &str, after: &str) -> Option<Arc<str>> {
        let index = self.lock();
        let mut keys = index.state(topic)?.keys.range::<str, _>((Excluded(after), Unbounded));
        keys.find(|(_, value)| value.ends_ms > 0).map(|(key, _)| key.clone())
    }

    /// The version that a change of a key must beat.
    pub fn seen(&self, topic: &str, key: &str, now: LogTime) -> Seen {
        let index = self.lock();
        let Some(state) = index.state(topic) else { return Seen::default() };
        match state.keys.get(key) {
            Some(value) => Seen {
                version: value.version,
                id: Some(value.id),
                needed_ms: (value.needed_ms - now.0).clamp(0, YEAR_MS) as u64,
            },
            None => Seen {
                version: state.cleared_version.max(state.forgotten_version),
                ..Seen::default()
            },
        }
    }

    /// The id of a request, and the hash of its payload.
    pub fn request(&self, topic: &str, name: &str) -> Option<(RumorId, u64)> {
        self.lock().state(topic)?.requests.get(name).map(|request| (request.ids[0], request.hash))
    }

    /// Whether subscribers of a topic have got this message of this node, or a later one.
    pub fn has_shown(&self, topic: &str, id: RumorId) -> bool {
        let index = self.lock();
        let mut origins = index.topics.get(topic).into_iter().flat_map(|topic| &topic.origins.0);
        index.is_closed || origins.any(|it| it.last.1.origin == id.origin && it.last.1 >= id)
    }

    /// The tombstones that must come before the [removal](Self::clearing) of a topic.
    pub fn removals_ahead(&self, name: &str, time: WallTime) -> Vec<Meaning> {
        let index = self.lock();
        let keys = index.state(name).into_iter().flat_map(|state| &state.keys);
        let ahead = keys.filter(|(_, it)| it.ends_ms > 0 && is_ahead(it.version, time));
        ahead.map(|(key, _)| Meaning::value(key, Some(0))).collect()
    }

    /// The messages that remove all that a topic has now.
    ///
    /// A removal covers all values up to its version, also those that this node hasn't seen. So its version
    /// stays near `time`, the time of day, and keys with later ones need tombstones of their own.
    pub fn clearing(&self, name: &str, time: WallTime) -> Vec<Meaning> {
        let index = self.lock();
        let Some(topic) = index.topics.get(name).filter(|it| it.len() > 0) else {
            return Vec::new();
        };
        let values = index.state(name).into_iter().flat_map(|state| state.keys.values());
        let versions = values.map(|value| value.version).filter(|&it| !is_ahead(it, time));
        let version = versions.max().unwrap_or_default();
        let ids = Vec::from_iter(topic.origins.0.iter().map(|origin| origin.last.1));
        let clear = |ids: &[RumorId]| Meaning::Clear { upto: ids.to_vec(), version };
        ids.chunks(CLEARED_MAX).map(clear).collect()
    }

    /// The first topic with messages after this one.
    pub fn next_topic(&self, after: Option<&str>, now: Instant) -> Option<Summary> {
        let now = self.sources().clock.at(now);
        let index = self.lock();
        let mut topics =
            index.topics.range::<str, _>((after.map_or(Unbounded, Excluded), Unbounded));
        let (name, topic) =
            topics.find(|(name, it)| it.len() > 0 && !name.starts_with(INTERNAL))?;
        Some(Summary {
            name: name.clone(),
            messages: topic.len(),
            bytes: topic.bytes(),
            pinned_bytes: topic.pinned().bytes(),
            keys: topic.state.as_ref().map_or(0, |state| state.alive),
            age: Duration::from_millis((now - topic.newest).max(0) as u64),
        })
    }
}

fn is_ahead(version: Version, time: WallTime) -> bool {
    version.0 > (time.0 + TOLERANCE_MS) as u64
}
