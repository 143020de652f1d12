//! How topics share a space of the node: its volume, its total limit, or its [memory](super::room).
//!
//! Messages can be [evicted](super::eviction), and [pinned](Pinned) data can't. Both are shared by max-min fairness: the
//! largest topics give way, and a topic below the [fair size](super::sizes::Histogram::fair_size) is left alone.

use std::iter::Sum;
use std::mem;
use std::ops::{AddAssign, SubAssign};

use super::age::Second;
use super::sizes::{Ranking, Scale};
use super::topic::{Life, Topic};
use super::{Index, Log};
use crate::format::meaning::Meaning;
use crate::format::reader::ACKNOWLEDGED;
use crate::format::record::Record;
use crate::model::selection::INTERNAL;

/// The bytes of the messages that no limit removes, because keys depend on them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Pinned {
    /// The newest value of each key.
    pub values: u64,
    /// Keys that were removed, and expired values that have lost their payloads.
    pub tombstones: u64,
    /// The removals of topics.
    pub removals: u64,
    /// How many messages these are.
    pub count: u64,
}

impl Pinned {
    /// All of its bytes.
    pub fn bytes(&self) -> u64 {
        self.values + self.tombstones + self.removals
    }
}

impl AddAssign for Pinned {
    fn add_assign(&mut self, other: Self) {
        self.values += other.values;
        self.tombstones += other.tombstones;
        self.removals += other.removals;
        self.count += other.count;
    }
}

impl SubAssign for Pinned {
    fn sub_assign(&mut self, other: Self) {
        self.values -= other.values;
        self.tombstones -= other.tombstones;
        self.removals -= other.removals;
        self.count -= other.count;
    }
}

impl Sum for Pinned {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        let mut sum = Self::default();
        parts.for_each(|part| sum += part);
        sum
    }
}

/// The space in use that the lists of topics don't show.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// In the topics of applications.
    pub pinned: Pinned,
    /// In the node's own topics.
    pub internal_pinned: Pinned,
    /// The bytes of the other messages in the node's own topics.
    pub internal_messages: u64,
    /// The limits on pinned data.
    pub quota: Quota,
}

/// How much pinned data the node accepts from its own clients. Peers are never refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Quota {
    /// Beyond this many pinned bytes, they hold most of the node's space or of its total limit.
    pub share: Option<u64>,
    /// While that space is nearly full: how many pinned bytes a topic may grow to.
    pub topic_max: Option<u64>,
}

impl Log {
    /// The data that no limit removes.
    pub fn pinned(&self) -> Pinned {
        self.lock().topics.held().iter().map(|held| held.pinned).sum()
    }

    /// How many bytes the other visible messages have.
    pub fn bytes(&self) -> u64 {
        self.lock().topics.held().iter().map(|held| held.evictable).sum()
    }

    /// How the space is used.
    pub fn usage(&self) -> Usage {
        let index = self.lock();
        let [held, internal] = index.topics.held();
        Usage {
            pinned: held.pinned,
            internal_pinned: internal.pinned,
            internal_messages: internal.evictable,
            quota: index.quota,
        }
    }

    /// Sets the share of pinned data. With a `limit`, the topics that hold most can't grow, so that all
    /// together would stay within it. Returns whether such a limit was in force before.
    pub fn set_quota(&self, share: Option<u64>, limit: Option<u64>) -> bool {
        let mut index = self.lock();
        let topic_max =
            limit.map(|limit| index.topics.sizes(Scale::Records).pinned.fair_size(limit));
        mem::replace(&mut index.quota, Quota { share, topic_max }).topic_max.is_some()
    }

    /// Checks whether the quota allows this change of a key.
    ///
    /// # Errors
    ///
    /// If it enlarges a topic beyond the quota, with the pinned bytes that the topic has.
    pub fn check_quota(&self, record: &Record) -> Result<(), u64> {
        let index = self.lock();
        let Some(max) = index.quota.topic_max else { return Ok(()) };
        let Some(meaning @ Meaning::Value { key, lifetime_ms, .. }) = &record.meaning() else {
            return Ok(());
        };
        let topic = index.topics.get(record.topic());
        let held = topic.map_or(0, |topic| topic.pinned().bytes());
        let old = topic.and_then(Topic::keys).and_then(|keys| keys.get(key));
        // A reader must always be able to acknowledge, and its progress has a limit.
        if record.topic() == ACKNOWLEDGED
            || record.topic().starts_with(INTERNAL) && old.is_some_and(|old| old.is_value())
            || *lifetime_ms == Some(0) && old.is_some()
        {
            return Ok(());
        }
        // The client doesn't choose the author's name. Its tag and its length take two bytes.
        let author_bytes = record.author().map_or(0, |name| name.len() + 2);
        let net_bytes = (record.as_bytes().len() - author_bytes) as u32 - meaning.number_bytes();
        let growth = net_bytes.saturating_sub(old.map_or(0, |old| old.change().net_bytes()));
        if growth == 0 || held + u64::from(growth) <= max { Ok(()) } else { Err(held) }
    }
}

impl Index {
    pub(super) fn ranking(&mut self, scale: Scale, life: Life) -> &Ranking {
        self.topics.sizes(scale).of(life)
    }

    /// The size of the largest lasting message that the total limit would let a topic keep in addition.
    pub(crate) fn headroom_in_total(&mut self, name: &str) -> u64 {
        let Some(total) = self.retentions.total else { return u64::MAX };
        let held = self.topics.held();
        let pinned = held.iter().map(|it| it.pinned.bytes()).sum::<u64>().min(total / 2);
        let free = (total - pinned).saturating_sub(held.iter().map(|it| it.evictable).sum());
        let own = self.topics.get(name).map_or(0, |it| it.evictable_bytes_of(Life::Long));
        free.max(self.last_fair_size(Scale::Records).saturating_sub(own))
    }

    /// From when on the total limit spares messages.
    pub(crate) fn spared_in_total_since(&mut self) -> Option<Second> {
        self.retentions.total.and_then(|_| self.newest_at_present(Scale::Records).since())
    }

    /// Whether a topic has messages that eviction doesn't spare, and takes about as much memory as eviction lets a topic keep.
    pub(super) fn has_fair_memory(&mut self, name: &str) -> bool {
        let (newest, weights) = (self.newest_at_present(Scale::Memory), self.topics.weights(name));
        let topic = self.topics.get(name).filter(|it| !newest.has_all_of(it));
        let own = topic.map_or(0, |it| weights.evictable(it, Life::Long, None));
        own > 0 && self.last_fair_size(Scale::Memory) <= own + own / 20
    }
}
