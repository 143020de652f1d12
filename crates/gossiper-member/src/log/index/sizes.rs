//! The topics by their sizes, for a node that is short of space.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use super::age::Second;
use super::footprint::Weights;
use super::newest::Newest;
use super::timeline::{Item, Timeline};
use super::topic::{Life, Topic};
use crate::model::numbers::Position;

/// Says in which space messages are measured.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Scale {
    /// By the bytes of their records, for the volume and the total limit.
    Records,
    /// By their [footprint](super::footprint).
    Memory,
}

impl Scale {
    /// In the order of their numbers.
    pub(super) const ALL: [Self; 2] = [Self::Records, Self::Memory];

    /// The size of a topic's evictable messages of one kind, after eviction has taken the `victim`.
    pub(super) fn size(
        self,
        topic: &Topic,
        weights: Weights,
        life: Life,
        victim: Option<Item>,
    ) -> u64 {
        match self {
            Self::Records => topic.evictable_bytes_of(life) - victim.map_or(0, |it| it.bytes()),
            Self::Memory => weights.evictable(topic, life, victim),
        }
    }

    /// The part of that size for one lasting message.
    pub(super) fn of_message(self, topic: &Topic, weights: Weights, item: Item) -> u64 {
        match self {
            Self::Records => item.bytes(),
            Self::Memory => weights.of_message(topic, item),
        }
    }

    /// The part of that size that belongs to no single message.
    pub(super) fn of_timeline(self, topic: &Topic) -> u64 {
        match self {
            Self::Records => 0,
            Self::Memory => Weights::of_timeline(topic),
        }
    }
}

/// How many topics have each size, except 0.
#[derive(Debug, Default)]
pub(super) struct Histogram {
    counts: BTreeMap<u64, u64>,
    total: u64,
}

impl Histogram {
    fn add(&mut self, size: u64) {
        if size > 0 {
            *self.counts.entry(size).or_default() += 1;
            self.total += size;
        }
    }

    fn remove(&mut self, size: u64) {
        if let Some(count) = self.counts.get_mut(&size) {
            (*count, self.total) = (*count - 1, self.total - size);
            if *count == 0 {
                self.counts.remove(&size);
            }
        }
    }

    /// To which size the largest topics must shrink, so that all together have at most `max` bytes. It is
    /// `u64::MAX` if they fit. This looks only at the sizes above the result.
    pub(super) fn fair_size(&self, max: u64) -> u64 {
        // `large` topics share what the others leave.
        let (mut others, mut large, mut fair) = (self.total, 0, None);
        if others <= max {
            return u64::MAX;
        }
        for (&size, &count) in self.counts.iter().rev() {
            if fair.is_some_and(|fair| fair >= size) {
                break;
            }
            (others, large) = (others - size * count, large + count);
            fair = max.checked_sub(others).map(|rest| rest / large);
        }
        fair.expect("without any others, something is left")
    }
}

/// A topic as [`Sizes`] knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Measure {
    pinned: u64,
    /// In the order of [`Life::ALL`].
    evictable: [Evictable; 2],
}

/// The messages of one kind in a topic that aren't pinned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Evictable {
    bytes: u64,
    /// The same without the message that eviction takes next, if the topic knows which that is.
    remainder: u64,
    /// The age of that message.
    age: Age,
    /// The time of the newest message. `None` for short-lived messages, and if `bytes` is 0.
    newest: Option<Second>,
}

/// Older messages come first.
pub(super) type Age = (Second, Position);

impl Measure {
    pub(super) fn of(topic: &Topic, weights: Weights, scale: Scale) -> Self {
        let evictable = Life::ALL.map(|life| {
            let victim = topic.known_victim(life);
            let bytes = scale.size(topic, weights, life, None);
            let timeline = topic.timeline().filter(|_| life == Life::Long && bytes > 0);
            Evictable {
                bytes,
                newest: timeline.and_then(Timeline::newest_time),
                remainder: scale.size(topic, weights, life, victim),
                age: victim.map(|item| item.age_order()).unwrap_or_default(),
            }
        });
        Self { pinned: topic.pinned().bytes(), evictable }
    }
}

/// Finds the topics that must give way, without looking at the others.
///
/// A node at its total limit or with full memory evicts at every tick. Other nodes never need this, so the log builds it when
/// it first does. From then on, it agrees with the topics.
#[derive(Debug, Default)]
pub(super) struct Sizes {
    pub(super) pinned: Histogram,
    /// In the order of [`Life::ALL`].
    evictable: [Ranking; 2],
    pub(super) newest: Newest,
}

impl Sizes {
    /// A topic has changed. A topic that is new has had the default measure.
    pub(super) fn replace(&mut self, name: &Arc<str>, before: Measure, after: Measure) {
        self.pinned.remove(before.pinned);
        self.pinned.add(after.pinned);
        for life in Life::ALL {
            let [before, after] = [before, after].map(|it| it.evictable[life as usize]);
            self.evictable[life as usize].replace(name, before, after);
            if life == Life::Long {
                self.newest.on_turnover(before.bytes.abs_diff(after.bytes));
            }
        }
    }

    /// Takes a topic's lasting messages out of their ranking. The topic must not change until the caller
    /// [puts it back](Self::put_back).
    pub(super) fn set_aside(&mut self, name: &Arc<str>, measure: Measure) {
        self.evictable[Life::Long as usize].remove(name, measure.evictable[Life::Long as usize]);
    }

    pub(super) fn put_back(&mut self, name: &Arc<str>, measure: Measure) {
        self.evictable[Life::Long as usize].add(name, measure.evictable[Life::Long as usize]);
    }

    pub(super) fn of(&self, life: Life) -> &Ranking {
        &self.evictable[life as usize]
    }
}

/// The topics that have evictable messages of one kind, by the size of those.
#[derive(Debug, Default)]
pub(super) struct Ranking {
    histogram: Histogram,
    by_size: BTreeSet<(u64, Age, Arc<str>)>,
    by_remainder: BTreeSet<(Reverse<u64>, Arc<str>)>,
    by_newest: BTreeSet<(Second, Arc<str>)>,
}

impl Ranking {
    fn replace(&mut self, name: &Arc<str>, before: Evictable, after: Evictable) {
        self.remove(name, before);
        self.add(name, after);
        if before.newest != after.newest {
            if let Some(time) = before.newest {
                self.by_newest.remove(&(time, name.clone()));
            }
            self.by_newest.extend(after.newest.map(|time| (time, name.clone())));
        }
    }

    fn add(&mut self, name: &Arc<str>, part: Evictable) {
        if part.bytes > 0 {
            self.histogram.add(part.bytes);
            self.by_size.insert((part.bytes, part.age, name.clone()));
            self.by_remainder.insert((Reverse(part.remainder), name.clone()));
        }
    }

    fn remove(&mut self, name: &Arc<str>, part: Evictable) {
        if part.bytes > 0 {
            self.histogram.remove(part.bytes);
            self.by_size.remove(&(part.bytes, part.age, name.clone()));
            self.by_remainder.remove(&(Reverse(part.remainder), name.clone()));
        }
    }

    /// The size of all those messages.
    pub(super) fn bytes(&self) -> u64 {
        self.histogram.total
    }

    /// See [`Histogram::fair_size`].
    pub(super) fn fair_size(&self, max: u64) -> u64 {
        self.histogram.fair_size(max)
    }

    /// The topics whose next victim may lie wholly above a size.
    pub(super) fn wholly_above(&self, size: u64) -> Vec<Arc<str>> {
        let large = self.remainders().take_while(|&(remainder, _)| remainder >= size);
        large.map(|(_, name)| name.clone()).collect()
    }

    /// Each topic with its size without its next victim, the largest first.
    pub(super) fn remainders(&self) -> impl Iterator<Item = (u64, &Arc<str>)> {
        self.by_remainder.iter().map(|(remainder, name)| (remainder.0, name))
    }

    /// Each topic with the time of its newest message, the latest first.
    pub(super) fn newest_first(&self) -> impl Iterator<Item = &(Second, Arc<str>)> {
        self.by_newest.iter().rev()
    }

    /// The sizes above this one that any topic has.
    pub(super) fn sizes_above(&self, size: u64) -> impl Iterator<Item = u64> {
        self.histogram.counts.range((Excluded(size), Unbounded)).map(|(&size, _)| size)
    }

    /// Among the topics of one size, the one whose next victim is the oldest.
    pub(super) fn oldest_of(&self, size: u64) -> Option<(Age, Arc<str>)> {
        let (found, age, name) = self.by_size.range((size, Age::default(), "".into())..).next()?;
        (*found == size).then(|| (*age, name.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_largest_topics_shrink() {
        for (sizes, max, expected) in [
            (vec![], 0, u64::MAX),
            (vec![5, 1], 6, u64::MAX),
            (vec![5, 1], 5, 4),
            (vec![100, 3, 90, 80], 203, 66),
            (vec![100, 3, 90, 80], 263, 90),
            (vec![7, 7], 0, 0),
        ] {
            let mut histogram = Histogram::default();
            for &size in sizes.iter().chain(&[7]) {
                histogram.add(size);
            }
            histogram.remove(7);
            assert_eq!(histogram.fair_size(max), expected, "{sizes:?} to {max}");
        }
    }
}
