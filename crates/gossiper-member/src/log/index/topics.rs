//! All topics of the log, and the lists and sums that spare requests and ticks a walk over them.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::Bound::{self, Excluded, Unbounded};
use std::sync::{Arc, MutexGuard};

use tokio::sync::Notify;

use super::Index;
use super::age::Second;
use super::journal::Serial;
use super::packed::PackedSet;
use super::space::Pinned;
use super::topic::{Effects, Topic};
use crate::model::numbers::Position;
use crate::model::retention::Retentions;
use crate::model::selection::INTERNAL;
use crate::model::time::LogTime;

/// How many topics a node remembers. Beyond that, it forgets the ones without messages, the longest
/// unused first. Their subscribers then don't learn that messages have expired.
const TOPICS_MAX: usize = if cfg!(test) { 20 } else { 65_536 };

/// The space that topics use.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Held {
    pub(crate) pinned: Pinned,
    /// The bytes of the other messages.
    pub(crate) evictable: u64,
}

/// A topic, and its entry in [`Topics::due`].
#[derive(Debug, Default)]
struct Scheduled {
    topic: Topic,
    due: Option<Second>,
}

/// The subscribers of one topic.
#[derive(Debug, Default)]
struct Audience {
    news: Arc<Notify>,
    /// The last entry for the topic that the journal has dropped.
    dropped: Option<Serial>,
}

/// A topic as the lists and sums know it.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Outline {
    held: Held,
    last: Position,
    is_empty: bool,
    /// Its place in [`Topics::unused`].
    unused_since: Option<Position>,
}

impl Outline {
    fn of(topic: &Topic) -> Self {
        let held = Held { pinned: topic.pinned(), evictable: topic.evictable_bytes() };
        let is_unused = held == Held::default() && topic.last > Position::START;
        let is_empty = topic.is_empty();
        Self { held, last: topic.last, is_empty, unused_since: is_unused.then_some(topic.last) }
    }
}

/// All topics.
///
/// Invariant: the lists and sums agree with the topics, because those change only through
/// [`Index::change_topic`].
#[derive(Debug, Default)]
pub(crate) struct Topics {
    by_name: BTreeMap<Arc<str>, Box<Scheduled>>,
    /// By their last positions.
    active: PackedSet<(Position, Arc<str>)>,
    /// By when a tick must next look at them. That is at once for those that have changed.
    due: PackedSet<((Second, Arc<str>), ())>,
    /// Those that lists show, so that they never pass over removed ones.
    listed: PackedSet<(Arc<str>, ())>,
    /// Those without any message, by their last positions.
    unused: BTreeSet<(Position, Arc<str>)>,
    /// In the topics of applications, and in the node's own.
    held: Held,
    held_internally: Held,
    /// Only the topics with subscribers, which need not exist.
    audiences: BTreeMap<Arc<str>, Audience>,
    /// The subscribers that have news, until [`wake`] tells them.
    woken: Vec<Arc<Notify>>,
    has_news: bool,
    /// How many conditional writes have arrived in a conflict since the start.
    pub(crate) conflicts: u64,
}

impl Topics {
    pub(crate) fn get(&self, name: &str) -> Option<&Topic> {
        self.by_name.get(name).map(|it| &it.topic)
    }

    pub(crate) fn get_key_value(&self, name: &str) -> Option<(&Arc<str>, &Topic)> {
        self.by_name.get_key_value(name).map(|(name, it)| (name, &it.topic))
    }

    /// The topics from a name on, sorted by name.
    pub(crate) fn from<'a>(
        &'a self,
        start: Bound<&str>,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Topic)> + use<'a> {
        self.by_name.range::<str, _>((start, Unbounded)).map(|(name, it)| (name, &it.topic))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Topic)> {
        self.from(Unbounded)
    }

    /// The first topic of an application after a name that has a message or a value.
    pub(crate) fn next_listed(&self, after: Option<&str>) -> Option<(&Arc<str>, &Topic)> {
        let after = after.map(Arc::from);
        let (name, _) = self.listed.from(after.as_ref().map_or(Unbounded, Excluded)).next()?;
        self.get_key_value(name)
    }

    /// The names of the topics in which something has happened after a position.
    pub(crate) fn active_after(&self, after: Position) -> impl Iterator<Item = &Arc<str>> {
        self.active.from(Excluded(&after)).map(|(_, (_, name))| name)
    }

    /// The last position at which anything has happened in a topic.
    pub(crate) fn last_active(&self) -> Option<Position> {
        self.active.back_from(&Position::END).next().map(|&(position, _)| position)
    }

    /// The space that the topics of applications use, and that the node's own use.
    pub(crate) fn held(&self) -> [Held; 2] {
        [self.held, self.held_internally]
    }

    /// Wakes the subscribers of a topic. While this exists, the topic isn't forgotten.
    pub(crate) fn news(&mut self, name: &Arc<str>) -> Arc<Notify> {
        self.audiences.entry(name.clone()).or_default().news.clone()
    }

    /// The same for all topics that have subscribers.
    pub(crate) fn all_news(&self) -> impl Iterator<Item = &Arc<Notify>> {
        self.audiences.values().map(|audience| &audience.news)
    }

    /// Whether the journal has dropped an entry for a topic with subscribers, from this one on.
    pub(crate) fn has_dropped(&self, name: &str, first: Serial) -> bool {
        self.audiences.get(name).is_some_and(|audience| audience.dropped >= Some(first))
    }

    fn update(&mut self, name: &Arc<str>, before: Outline, after: Outline) {
        let sum =
            if name.starts_with(INTERNAL) { &mut self.held_internally } else { &mut self.held };
        sum.pinned += after.held.pinned;
        sum.pinned -= before.held.pinned;
        sum.evictable = sum.evictable + after.held.evictable - before.held.evictable;
        if before.last != after.last {
            self.active.add((after.last, name.clone()));
            self.active.remove(&before.last);
        }
        if before.is_empty != after.is_empty && !name.starts_with(INTERNAL) {
            if after.is_empty {
                self.listed.remove(name);
            } else {
                self.listed.add((name.clone(), ()));
            }
        }
        if before.unused_since != after.unused_since {
            if let Some(since) = before.unused_since {
                self.unused.remove(&(since, name.clone()));
            }
            if let Some(since) = after.unused_since {
                self.unused.insert((since, name.clone()));
            }
        }
    }

    fn schedule(&mut self, name: &Arc<str>, due: Option<Second>) {
        let Some(scheduled) = self.by_name.get_mut(name) else { return };
        if let Some(before) = mem::replace(&mut scheduled.due, due) {
            self.due.remove(&(before, name.clone()));
        }
        if let Some(due) = due {
            self.due.add(((due, name.clone()), ()));
        }
    }

    /// Forgets the surplus topics that have neither messages nor subscribers, the longest unused first.
    fn forget_unused(&mut self) {
        self.audiences.retain(|_, audience| Arc::strong_count(&audience.news) > 1);
        let surplus = self.by_name.len().saturating_sub(TOPICS_MAX);
        let unused = self.unused.iter().filter(|(_, name)| !self.audiences.contains_key(name));
        for entry in Vec::from_iter(unused.take(surplus).cloned()) {
            let (last, name) = &entry;
            self.schedule(name, None);
            self.by_name.remove(name);
            self.active.remove(last);
            self.unused.remove(&entry);
        }
    }
}

impl Index {
    /// Changes a topic, which it creates if needed. Returns whether a TTL has ended.
    ///
    /// Subscribers learn of it with the next [`wake`].
    pub(crate) fn change_topic(
        &mut self,
        name: &str,
        now: LogTime,
        change: impl FnOnce(&mut Topic, &mut Effects<'_>),
    ) -> bool {
        let Self { topics, messages, attempts, journal, newest, .. } = self;
        let name = topics.get_key_value(name).map_or_else(|| name.into(), |it| it.0.clone());
        let Scheduled { topic, due } = &mut **topics.by_name.entry(name.clone()).or_default();
        let (before, journal_end) = (Outline::of(topic), journal.end());
        let mut fx = Effects {
            messages,
            attempts,
            journal,
            conflicts: &mut topics.conflicts,
            topic: &name,
            now,
            end: *newest,
            has_expired: false,
            released: Vec::new(),
        };
        change(topic, &mut fx);
        debug_assert!(fx.released.is_empty(), "each operation discards what it has released");
        let (after, has_expired) = (Outline::of(topic), fx.has_expired);
        if *due != Some(Second::FIRST) {
            topics.schedule(&name, Some(Second::FIRST));
        }
        topics.update(&name, before, after);
        if after.last != before.last || journal.end() != journal_end {
            topics.has_news = true;
            if let Some(audience) = topics.audiences.get(&name) {
                topics.woken.push(audience.news.clone());
            }
        }
        has_expired
    }

    /// Removes what has expired in the topics that are due. Returns whether a TTL has ended.
    pub(super) fn expire(&mut self, retentions: &Retentions, now: LogTime) -> bool {
        while let Some((serial, name)) = self.journal.drop_next(now) {
            if let Some(audience) = self.topics.audiences.get_mut(&name) {
                audience.dropped = Some(serial);
            }
        }
        let due = self.topics.due.iter().take_while(|((due, _), _)| *due <= Second::of(now));
        let mut has_expired = false;
        for name in Vec::from_iter(due.map(|((_, name), _)| name.clone())) {
            let (retention, mut next) = (retentions.of(&name), None);
            has_expired |= self.change_topic(&name, now, |topic, fx| {
                topic.expire(&retention, fx);
                next = topic.next_due(&retention);
            });
            self.topics.schedule(&name, next.map(Second::of));
        }
        self.topics.forget_unused();
        has_expired
    }
}

/// Releases the lock, and then wakes the subscribers of the topics that have changed.
pub(crate) fn wake(mut index: MutexGuard<'_, Index>) {
    let mut woken = mem::take(&mut index.topics.woken);
    if mem::take(&mut index.topics.has_news) {
        woken.push(index.news.clone());
    }
    drop(index);
    for news in woken {
        news.notify_waiters();
    }
}
