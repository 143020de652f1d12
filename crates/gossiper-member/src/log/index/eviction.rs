//! Chooses the messages that a full node evicts.
//!
//! The writer asks for an eviction when the log exceeds its total limit (`write/space.rs`), when the index outgrows its
//! memory (`write/memory.rs`), and when a write finds the volume full (`write/space/full_volume.rs`). In each case, it
//! names a size, and messages go in this order until the rest fits:
//!
//! 1. Short-lived messages go, until they fit into the space that the lasting ones leave. They may always keep a tenth.
//!    They are ranked apart, because very many small channels would otherwise push out the history of every larger topic.
//! 2. Lasting messages go, until they fit into the rest.
//!
//! Within each of the two kinds, the largest topics give way. The *fair size* is the size to which those topics must
//! shrink so that all topics fit. For example, topics of 100, 90, 80, and 3 bytes fit into 203 bytes at a fair size of 66.
//!
//! 1. Each topic loses its oldest messages, as long as it still has the fair size without them.
//! 2. That leaves topics which exceed the fair size by a part of one message. Those messages go one by one, the oldest
//!    first, and only as many as must.
//!
//! [Pinned](super::space::Pinned) data never goes. A topic is also *spared* once it has only lasting messages left that
//! are among the [newest](super::newest) of the whole log. The other topics then share less, at a lower fair size.
//! Without that rule, the fair size beside very many topics would be a few messages, and a burst would be gone before its
//! readers have seen it.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::mem;
use std::sync::Arc;

use super::footprint::Weights;
use super::newest::Newest;
use super::sizes::{Age, Measure, Ranking, Scale};
use super::timeline::Item;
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
    /// It spares the newest messages within a share of `max`, and frees less than one message more than it must.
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
        let short_max = short_lived_max(max, long);
        let short = Eviction::new(scale, Life::Short, short_max, now).run(&mut index);
        Eviction::new(scale, Life::Long, max.saturating_sub(short), now).run(&mut index);
        mem::take(&mut index.messages.removed)
    }
}

/// How many of `max` bytes the short-lived messages may take, if the other messages have `long` bytes.
fn short_lived_max(max: u64, long: u64) -> u64 {
    max.saturating_sub(long).max(max / SHORT_LIVED_PARTS)
}

/// The decision about the oldest message of a topic that exceeds the fair size.
enum Decision {
    /// The topic has the fair size even without this message, so the message goes.
    Evict,
    /// Without this message, the topic would fall below the fair size. The message goes only if the space requires that,
    /// and after the older such messages of other topics.
    Defer,
    /// The topic has only the newest messages of the log left, and keeps them.
    Spare,
}

/// One eviction among the messages of one kind.
struct Eviction {
    scale: Scale,
    life: Life,
    /// How many bytes those messages may have in the end, including the spared ones.
    max: u64,
    now: LogTime,
    /// These topics are out of the ranking until the eviction ends. Short-lived messages are never spared.
    spared: Spared,
}

impl Eviction {
    fn new(scale: Scale, life: Life, max: u64, now: LogTime) -> Self {
        Self { scale, life, max, now, spared: Spared::default() }
    }

    /// Evicts until the messages fit. Returns how many bytes they have then.
    fn run(mut self, index: &mut Index) -> u64 {
        if self.life == Life::Long && !self.fits(index) {
            self.spared.newest = index.newest_messages(self.scale, self.max);
        }
        // A topic that is spared leaves less for the others, so the fair size falls, and another round follows.
        while !self.fits(index) {
            let before = self.ranking(index).bytes();
            let fair = self.ranking(index).fair_size(self.max - self.spared.bytes);
            self.cut_to_fair_size(index, fair);
            self.evict_deferred(index, fair);
            let has_progressed = self.ranking(index).bytes() < before;
            if !has_progressed {
                break;
            }
        }
        for (name, measure) in mem::take(&mut self.spared.topics) {
            index.topics.sizes(self.scale).put_back(&name, measure);
        }
        let bytes = self.ranking(index).bytes();
        debug_assert!(bytes <= self.max, "each round evicts a message, or spares a topic");
        bytes
    }

    fn ranking<'a>(&self, index: &'a mut Index) -> &'a Ranking {
        index.ranking(self.scale, self.life)
    }

    fn fits(&self, index: &mut Index) -> bool {
        self.ranking(index).bytes() + self.spared.bytes <= self.max
    }

    fn decide(&self, topic: &Topic, weights: Weights, oldest: Item, fair: u64) -> Decision {
        let size = self.scale.size(topic, weights, self.life, None);
        let size_without_oldest = self.scale.size(topic, weights, self.life, Some(oldest));
        if self.spared.includes(topic, size) {
            Decision::Spare
        } else if size_without_oldest < fair {
            Decision::Defer
        } else {
            Decision::Evict
        }
    }

    /// Takes from each topic the messages that lie wholly above the fair size.
    fn cut_to_fair_size(&mut self, index: &mut Index, fair: u64) {
        for name in self.ranking(index).wholly_above(fair) {
            index.count_steps(1);
            if !self.must_spare(index, &name) {
                self.cut_topic(index, &name, fair);
            }
            // The cut may have left only the newest messages.
            if self.must_spare(index, &name) {
                self.set_aside(index, name);
            }
        }
    }

    fn cut_topic(&self, index: &mut Index, name: &Arc<str>, fair: u64) {
        let weights = index.topics.weights(name);
        index.change_topic(name, self.now, |topic, effects| {
            while self.scale.size(topic, weights, self.life, None) > fair {
                let Some(oldest) = topic.oldest_evictable(self.life, effects) else { break };
                match self.decide(topic, weights, oldest, fair) {
                    Decision::Evict => topic.evict_oldest(self.life, effects),
                    Decision::Defer | Decision::Spare => break,
                }
            }
        });
    }

    /// Evicts the [deferred](Decision::Defer) messages, the oldest first, until the rest fits.
    fn evict_deferred(&mut self, index: &mut Index, fair: u64) {
        // The ranking orders the topics of one size by age. So the queue needs only the first topic of each size.
        let ranking = self.ranking(index);
        let first_turns =
            ranking.sizes_above(fair).filter_map(|size| Turn::first_of(ranking, size));
        let mut turns = BinaryHeap::from_iter(first_turns.map(Reverse));
        while !self.fits(index) {
            let Some(Reverse(Turn { topic: name, size, .. })) = turns.pop() else { break };
            index.count_steps(1);
            if self.must_spare(index, &name) {
                self.set_aside(index, name.clone());
            } else {
                index.change_topic(&name, self.now, |topic, effects| {
                    topic.evict_oldest(self.life, effects);
                });
            }
            // A topic whose size has stayed the same gets no second turn in this round.
            if let Some(next) = Turn::first_of(self.ranking(index), size)
                && next.topic != name
            {
                turns.push(Reverse(next));
            }
        }
    }

    fn must_spare(&self, index: &Index, name: &str) -> bool {
        let topic = index.topics.get(name).expect("it is ranked");
        let size = self.scale.size(topic, index.topics.weights(name), Life::Long, None);
        self.spared.includes(topic, size)
    }

    /// Takes a spared topic out of the ranking.
    fn set_aside(&mut self, index: &mut Index, name: Arc<str>) {
        let topic = index.topics.get(&name).expect("it is ranked");
        let weights = index.topics.weights(&name);
        let measure = Measure::of(topic, weights, self.scale);
        self.spared.bytes += self.scale.size(topic, weights, Life::Long, None);
        index.topics.sizes(self.scale).set_aside(&name, measure);
        self.spared.topics.push((name, measure));
    }
}

/// A topic's turn to lose its deferred message. Turns compare by their fields in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    /// The age of the message.
    age: Age,
    topic: Arc<str>,
    /// The size of the topic.
    size: u64,
}

impl Turn {
    /// The earliest turn among the topics of one size.
    fn first_of(ranking: &Ranking, size: u64) -> Option<Self> {
        let (age, topic) = ranking.oldest_of(size)?;
        Some(Self { age, topic, size })
    }
}
