//! Chooses the messages that a full node evicts.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::mem;
use std::sync::Arc;

use super::newest::Newest;
use super::sizes::{Measure, Ranking, Scale};
use super::topic::{Life, Topic};
use super::{Freed, Index, Log};
use crate::model::time::LogTime;

/// Short-lived messages may take one in so many parts of a limit from other messages. Without a share, a node
/// whose history fills the limit would evict each of them within a second, and none would cross a partition.
const SHORT_LIVED_PARTS: u64 = 10;

/// The topics that an eviction has set aside, because they have only the newest messages left.
#[derive(Default)]
struct Spared {
    newest: Newest,
    topics: Vec<(Arc<str>, Measure)>,
    bytes: u64,
}

impl Spared {
    /// Whether eviction must leave a topic alone whose lasting messages have this size.
    fn includes(&self, topic: &Topic, size: u64) -> bool {
        self.bytes + size <= self.newest.spared_max() && self.newest.has_all_of(topic)
    }
}

impl Log {
    /// From now on, eviction for the total limit looks only at the topics that it shrinks.
    pub fn prepare_to_shrink(&self) {
        self.lock().topics.sizes(Scale::Records);
    }

    /// Evicts the oldest messages of the largest topics, until all together have at most `max` bytes.
    /// It spares the newest messages, and frees less than one message more than it must.
    pub(crate) fn shrink(&self, scale: Scale, max: u64) -> Freed {
        let now = self.sources().log_time();
        let mut index = self.lock();
        let total = match scale {
            Scale::Records => index.topics.held().iter().map(|it| it.evictable).sum(),
            Scale::Memory => index.topics.budget.sum.history,
        };
        if total <= max {
            return Freed::default();
        }
        let long = index.ranking(scale, Life::Long).bytes();
        let short_lived = index.shrink(scale, Life::Short, short_lived_max(max, long), now);
        index.shrink(scale, Life::Long, max.saturating_sub(short_lived), now);
        mem::take(&mut index.messages.removed)
    }
}

/// How many of `max` bytes the short-lived messages may take, if the other messages have `long` bytes.
pub(super) fn short_lived_max(max: u64, long: u64) -> u64 {
    max.saturating_sub(long).max(max / SHORT_LIVED_PARTS)
}

impl Index {
    /// Evicts messages of one kind until they have at most `max` bytes. Returns how many they have then.
    fn shrink(&mut self, scale: Scale, life: Life, max: u64, now: LogTime) -> u64 {
        let mut spared = Spared::default();
        if life == Life::Long && self.ranking(scale, life).bytes() > max {
            spared.newest = self.newest_messages(scale, max);
        }
        // A topic that is spared leaves less for the others, so the fair size falls.
        let mut before = u64::MAX;
        while let bytes = self.ranking(scale, life).bytes()
            && bytes + spared.bytes > max
            && bytes < mem::replace(&mut before, bytes)
        {
            self.cut_to_fair_size(scale, life, max, &mut spared, now);
        }
        for (name, measure) in spared.topics {
            self.topics.sizes(scale).put_back(&name, measure);
        }
        let bytes = self.ranking(scale, life).bytes();
        debug_assert!(bytes <= max, "each round evicts a message, or spares a topic");
        bytes
    }

    fn cut_to_fair_size(
        &mut self,
        scale: Scale,
        life: Life,
        max: u64,
        spared: &mut Spared,
        now: LogTime,
    ) {
        let fair = self.ranking(scale, life).fair_size(max - spared.bytes);
        // First, each topic loses the messages that lie wholly above the fair size.
        for name in self.ranking(scale, life).wholly_above(fair) {
            self.count_steps(1);
            if self.spare(&name, scale, spared) {
                continue;
            }
            let weights = self.topics.weights(&name);
            self.change_topic(&name, now, |topic, fx| {
                while scale.size(topic, weights, life, None) > fair
                    && let Some(oldest) = topic.oldest_evictable(life, fx)
                    && scale.size(topic, weights, life, Some(oldest)) >= fair
                    && !spared.includes(topic, scale.size(topic, weights, life, None))
                {
                    topic.evict_oldest(life, fx);
                }
            });
            self.spare(&name, scale, spared);
        }
        // The others are above it by a part of one message. Only the oldest of those must go.
        let oldest_of = |ranking: &Ranking, size| Some(Reverse((ranking.oldest_of(size)?, size)));
        let ranking = self.ranking(scale, life);
        let mut turns: BinaryHeap<_> =
            ranking.sizes_above(fair).filter_map(|size| oldest_of(ranking, size)).collect();
        while self.ranking(scale, life).bytes() + spared.bytes > max
            && let Some(Reverse(((_, name), size))) = turns.pop()
        {
            self.count_steps(1);
            if !self.spare(&name, scale, spared) {
                self.change_topic(&name, now, |topic, fx| topic.evict_oldest(life, fx));
            }
            let next = oldest_of(self.ranking(scale, life), size);
            turns.extend(next.filter(|Reverse(((_, next), _))| *next != name));
        }
    }

    /// Sets a topic aside if eviction must spare it. Returns whether it has.
    fn spare(&mut self, name: &Arc<str>, scale: Scale, spared: &mut Spared) -> bool {
        let (topic, weights) =
            (self.topics.get(name).expect("it is ranked"), self.topics.weights(name));
        let size = scale.size(topic, weights, Life::Long, None);
        if !spared.includes(topic, size) {
            return false;
        }
        let measure = Measure::of(topic, weights, scale);
        self.topics.sizes(scale).set_aside(name, measure);
        spared.topics.push((name.clone(), measure));
        spared.bytes += size;
        true
    }
}
