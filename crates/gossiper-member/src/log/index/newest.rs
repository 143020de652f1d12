//! Finds the newest messages of the whole log, which [eviction](super::eviction) spares.
//!
//! Messages count by the time of their publication, and not by their arrival. Otherwise, the history that a node fetches
//! after a partition would take the place of the orders of the last second.

use std::collections::{BinaryHeap, VecDeque};

use super::Index;
use super::age::Second;
use super::footprint::Weights;
use super::sizes::{Age, Ranking, Scale};
use super::timeline::{Item, Timeline};
use super::topic::{Life, Topic};
use super::topics::Topics;

/// The newest messages get one in so many parts of a space.
const NEWEST_PARTS: u64 = 10;
/// A search walks over all of the newest messages, which is too slow for each tick. So its result lasts until one in so
/// many parts of their share has come or gone. With a space of 800 MB, the share is 80 MB, and the next search is due
/// after 10 MB of changes. Searches thus walk over about eight bytes for each byte that changes, and the spared messages
/// are off by about an eighth of their share.
const LASTS_PARTS: u64 = 8;
/// One step of a search takes at most one in so many parts of what the search has taken from the same run.
const STEP_PARTS: u64 = 16;
/// The most messages in one step. Pinned messages have no size, so they would never end a step.
const STEP_MESSAGES_MAX: usize = 256;

/// The result of a search.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Newest {
    /// The age of the oldest of the newest messages. `None` if not even one message fits into their share.
    from: Option<Age>,
    /// The size of that share.
    share: u64,
    /// By how many bytes the topics have grown or shrunk since the search.
    turnover: u64,
    /// The result of [`Index::last_fair_size`], until a topic changes. An audit needs it for each of a thousand topics.
    fair_size: Option<u64>,
}

impl Newest {
    /// Whether all lasting messages of a topic are among the newest.
    pub(super) fn has_all_of(&self, topic: &Topic) -> bool {
        let oldest = topic.timeline().and_then(Timeline::oldest);
        oldest.zip(self.from).is_some_and(|(oldest, from)| oldest.age_order() >= from)
    }

    /// When the oldest of the newest messages was published.
    pub(super) fn since(&self) -> Option<Second> {
        self.from.map(|(time, _)| time)
    }

    /// The most that eviction spares, however outdated the search is. An overwrite can make a large old value count as new
    /// without any turnover.
    pub(super) fn spared_max(&self) -> u64 {
        2 * self.share
    }

    pub(super) fn on_turnover(&mut self, bytes: u64) {
        (self.turnover, self.fair_size) = (self.turnover.saturating_add(bytes), None);
    }

    fn lasts_for(&self, share: u64) -> bool {
        self.turnover.saturating_add(self.share.abs_diff(share)) <= share / LASTS_PARTS
    }
}

/// Goes through one run of a topic, from its newest message to its oldest.
struct Walk<'a> {
    topic: &'a Topic,
    weights: Weights,
    run: &'a VecDeque<Item>,
    /// How many messages are left, and the size of the others.
    left: usize,
    taken: u64,
}

impl Walk<'_> {
    /// Takes the next messages. Returns the age of the oldest one, and their size.
    fn step(&mut self, scale: Scale) -> Option<(Age, u64)> {
        let (mut age, mut bytes) = (None, 0);
        for &item in self.run.range(..self.left).rev().take(STEP_MESSAGES_MAX) {
            let freed = self.topic.freed_with(item);
            let size: u64 = freed.map(|it| scale.of_message(self.topic, self.weights, it)).sum();
            if age.is_some() && bytes + size > self.taken / STEP_PARTS {
                break;
            }
            (age, bytes, self.left) = (Some(item.age_order()), bytes + size, self.left - 1);
        }
        self.taken += bytes;
        Some((age?, bytes))
    }
}

/// Merges the runs of all topics from their ends, until `share` bytes are reached. It opens only the topics that it gets to.
fn search(topics: &Topics, ranking: &Ranking, scale: Scale, share: u64) -> (Option<Age>, usize) {
    let mut unopened = ranking.newest_first().peekable();
    let (mut walks, mut next) = (Vec::new(), BinaryHeap::<(Age, u64, usize)>::new());
    let (mut from, mut taken, mut steps) = (None, 0, 0);
    loop {
        while let Some((_, name)) =
            unopened.next_if(|(time, _)| next.peek().is_none_or(|(age, ..)| *time >= age.0))
        {
            let (topic, weights) = (topics.get(name).expect("it is ranked"), topics.weights(name));
            let mut overhead = Some(scale.of_timeline(topic));
            for run in topic.timeline().into_iter().flat_map(Timeline::runs) {
                let mut walk = Walk { topic, weights, run, left: run.len(), taken: 0 };
                let (age, bytes) = walk.step(scale).expect("no run is empty");
                next.push((age, bytes + overhead.take().unwrap_or(0), walks.len()));
                walks.push(walk);
            }
        }
        let Some((age, bytes, number)) = next.pop().filter(|it| taken + it.1 <= share) else {
            return (from, steps + walks.len());
        };
        (from, taken, steps) = (Some(age), taken + bytes, steps + 1);
        next.extend(walks[number].step(scale).map(|(age, bytes)| (age, bytes, number)));
    }
}

impl Index {
    /// The newest lasting messages, if all lasting messages may take `max` bytes.
    pub(super) fn newest_messages(&mut self, scale: Scale, max: u64) -> Newest {
        let (share, known) = (max / NEWEST_PARTS, self.topics.sizes(scale).newest);
        if known.lasts_for(share) {
            return known;
        }
        let ranking = self.topics.known_sizes(scale).expect("they were just built").of(Life::Long);
        let (from, steps) = search(&self.topics, ranking, scale, share);
        self.count_steps(steps);
        let newest = Newest { from, share, turnover: 0, fair_size: None };
        self.topics.sizes(scale).newest = newest;
        newest
    }

    /// The newest messages, if the space is as large as the present messages. A start hasn't searched for them yet.
    pub(super) fn newest_at_present(&mut self, scale: Scale) -> Newest {
        let bytes = self.topics.sizes(scale).of(Life::Long).bytes();
        self.newest_messages(scale, bytes)
    }

    /// The most that any topic which isn't spared has without its next victim. The fair size has last been above this.
    pub(super) fn last_fair_size(&mut self, scale: Scale) -> u64 {
        let newest = self.newest_at_present(scale);
        let size = newest.fair_size.unwrap_or_else(|| {
            let sizes = self.topics.known_sizes(scale).expect("they were just built");
            let is_spared = |name: &str| {
                self.count_steps(1);
                self.topics.get(name).is_some_and(|it| newest.has_all_of(it))
            };
            sizes
                .of(Life::Long)
                .remainders()
                .find(|(_, name)| !is_spared(name))
                .map_or(0, |it| it.0)
        });
        self.topics.sizes(scale).newest.fair_size = Some(size);
        size
    }
}
