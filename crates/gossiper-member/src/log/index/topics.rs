//! All topics of the log, and the lists and sums that spare requests and ticks a walk over them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{self, Excluded, Unbounded};
use std::sync::{Arc, MutexGuard};
use std::{iter, mem};

use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use super::age::{Due, Second};
use super::budget::Budget;
use super::footprint::{Footprint, Weights};
use super::journal::{Event, Serial};
use super::packed::PackedSet;
use super::sizes::{Measure, Scale, Sizes};
use super::sleepers::{Moment, Sleepers, Touched};
use super::space::Pinned;
use super::timeline::Amount;
use super::topic::{Effects, Lists, Topic};
use super::{Index, Log};
use crate::format::attribution::Crowd;
use crate::model::numbers::Position;
use crate::model::retention::Retentions;
use crate::model::selection::{INTERNAL, Selection};
use crate::model::time::LogTime;

pub(super) mod garbage;

use garbage::Garbage;

/// How many empty topics are remembered. Beyond that, the node forgets the longest unused first.
/// Their subscribers then don't learn that messages have expired.
const TOPICS_MAX: usize = if cfg!(test) { 20 } else { 65_536 };

/// The space that topics use.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Held {
    pub(crate) pinned: Pinned,
    /// The bytes of the other messages.
    pub(crate) evictable: u64,
}

/// The losses of all topics together. They spare most subscribers a look at each topic.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Discards {
    /// It rises whenever a topic discards messages.
    pub(crate) revision: u64,
    /// No topic has discarded a later position.
    pub(crate) last: Position,
}

/// A topic, and its entries in [`Topics::timers`] and [`Topics::due_now`].
#[derive(Debug, Default)]
struct Scheduled {
    topic: Topic,
    timer: Option<Second>,
    is_due_now: bool,
    /// Whether the store has a note about its loss.
    has_note: bool,
    weights: Weights,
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
struct Figures {
    memory: Footprint,
    held: Held,
    last: Position,
    /// Its messages, if lists show it.
    listed: Option<Amount>,
    has_keys: bool,
    has_removed_keys: bool,
    has_discarded: bool,
    /// Its place in [`Topics::unused`].
    unused_since: Option<Position>,
}

impl Figures {
    fn of(name: &str, topic: &Topic, weights: Weights) -> Self {
        let held = Held { pinned: topic.pinned(), evictable: topic.evictable_bytes() };
        let is_unused = held == Held::default() && topic.last > Position::START;
        let amount = Amount { count: topic.len(), bytes: held.evictable + held.pinned.bytes() };
        Self {
            memory: Footprint::of(name, topic, weights),
            held,
            last: topic.last,
            listed: (!topic.is_empty()).then_some(amount),
            has_keys: topic.keys().is_some(),
            has_removed_keys: topic.removal().version_of_keys().is_some(),
            has_discarded: topic.origins.removed().next().is_some(),
            unused_since: is_unused.then_some(topic.last),
        }
    }
}

/// The topics by their last positions. Each is in one list, so a question about losses skips no
/// topic that is intact.
#[derive(Debug, Default)]
struct Active {
    intact: PackedSet<(Position, Arc<str>)>,
    /// Those that know the id of a message that they have discarded.
    lossy: PackedSet<(Position, Arc<str>)>,
}

impl Active {
    fn list_of(&mut self, topic: Figures) -> &mut PackedSet<(Position, Arc<str>)> {
        if topic.has_discarded { &mut self.lossy } else { &mut self.intact }
    }
}

/// All topics.
///
/// Invariant: the lists and sums agree with the topics, because those change only through
/// [`Index::change_topic`].
#[derive(Debug, Default)]
pub(crate) struct Topics {
    by_name: BTreeMap<Arc<str>, Box<Scheduled>>,
    active: Active,
    /// Those that the next tick must look at, such as those that have changed.
    due_now: PackedSet<(Arc<str>, ())>,
    /// The others that a tick must look at, by when.
    timers: PackedSet<((Second, Arc<str>), ())>,
    /// Those that lists show, so that they never have to skip removed ones.
    listed: PackedSet<(Arc<str>, ())>,
    /// Their messages together.
    listed_sum: Amount,
    /// Those that have keys, so that watchers never have to skip others.
    keyed: PackedSet<(Arc<str>, ())>,
    /// Those whose tombstone covers keys. Only a watcher that reconnects looks at them.
    cleared: PackedSet<(Arc<str>, ())>,
    /// Those without any message, by their last positions.
    unused: BTreeSet<(Position, Arc<str>)>,
    /// In the order of [`Scale::ALL`]. Each is `None` until the node is short of that space.
    sizes: [Option<Sizes>; 2],
    /// Those whose notes are out of date. `None` if the log is only in memory.
    unnoted: Option<BTreeSet<Arc<str>>>,
    /// The topics whose notes are [due](Effects::is_note_due) at the next tick. A log without a folder lists none.
    limited: BTreeSet<Arc<str>>,
    /// The values that the replay must not discard. A start has them only until it has
    /// [restored](super::Log::restore_previous_values) them.
    pub(super) listed_previous: Lists,
    /// In the topics of applications, and in the node's own.
    held: Held,
    held_internally: Held,
    /// Only the topics with subscribers, which need not exist.
    audiences: BTreeMap<Arc<str>, Audience>,
    /// The subscribers that have news, until [`Log::wake`] tells them.
    woken: Vec<Arc<Notify>>,
    pub(crate) sleepers: Sleepers,
    pub(super) budget: Budget,
    pub(crate) discards: Discards,
    pub(super) garbage: Garbage,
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

    pub(super) fn weights(&self, name: &str) -> Weights {
        self.by_name.get(name).map(|it| it.weights).unwrap_or_default()
    }

    pub(super) fn footprint(&self, name: &str) -> Footprint {
        self.by_name
            .get(name)
            .map(|it| Footprint::of(name, &it.topic, it.weights))
            .unwrap_or_default()
    }

    pub(crate) fn count(&self) -> usize {
        self.by_name.len()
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

    /// The messages of all topics that lists show.
    pub(crate) fn listed_sum(&self) -> Amount {
        self.listed_sum
    }

    /// The first topic with keys from a name on.
    pub(crate) fn next_keyed(&self, start: Bound<&Arc<str>>) -> Option<&Arc<str>> {
        self.keyed.from(start).next().map(|(name, _)| name)
    }

    /// The first topic from a name on whose tombstone covers keys.
    pub(crate) fn next_cleared(&self, start: Bound<&Arc<str>>) -> Option<&Arc<str>> {
        self.cleared.from(start).next().map(|(name, _)| name)
    }

    /// The names of the topics in which something has happened after a position.
    pub(crate) fn active_after(&self, after: Position) -> impl Iterator<Item = &Arc<str>> {
        let [mut intact, mut lossy] = [&self.active.intact, &self.active.lossy]
            .map(|list| list.from(Excluded(&after)).map(|(_, entry)| entry).peekable());
        iter::from_fn(move || {
            let is_earlier = |it: &&(Position, _)| lossy.peek().is_none_or(|other| it.0 < other.0);
            intact.next_if(is_earlier).or_else(|| lossy.next()).map(|(_, name)| name)
        })
    }

    /// Those of them that have discarded messages, in the order of their last positions.
    pub(crate) fn lossy_after(&self, after: Position) -> impl Iterator<Item = (&Arc<str>, &Topic)> {
        self.active
            .lossy
            .from(Excluded(&after))
            .filter_map(|(_, (_, name))| self.get_key_value(name))
    }

    /// The last position at which anything has happened in a topic.
    pub(crate) fn last_active(&self) -> Option<Position> {
        let lists = [&self.active.intact, &self.active.lossy].into_iter();
        lists.filter_map(|list| Some(list.back_from(&Position::END).next()?.0)).max()
    }

    /// The space that the topics of applications use, and that the node's own use.
    pub(crate) fn held(&self) -> [Held; 2] {
        [self.held, self.held_internally]
    }

    /// Wakes the subscribers of a topic. While this exists, the topic isn't forgotten.
    pub(crate) fn news(&mut self, name: &Arc<str>) -> Arc<Notify> {
        self.audiences.entry(name.clone()).or_default().news.clone()
    }

    /// The same for all subscribers.
    pub(crate) fn all_news(&self) -> impl Iterator<Item = &Arc<Notify>> {
        self.audiences.values().map(|audience| &audience.news).chain(self.sleepers.all_news())
    }

    /// Whether the journal has dropped an entry for a topic with subscribers, from this one on.
    pub(crate) fn has_dropped(&self, name: &str, first: Serial) -> bool {
        self.audiences.get(name).is_some_and(|audience| audience.dropped >= Some(first))
    }

    fn update(&mut self, name: &Arc<str>, before: Figures, after: Figures) {
        self.budget.update(before.memory, after.memory);
        let sum =
            if name.starts_with(INTERNAL) { &mut self.held_internally } else { &mut self.held };
        sum.pinned += after.held.pinned;
        sum.pinned -= before.held.pinned;
        sum.evictable = sum.evictable + after.held.evictable - before.held.evictable;
        if (before.last, before.has_discarded) != (after.last, after.has_discarded) {
            self.active.list_of(after).add((after.last, name.clone()));
            self.active.list_of(before).remove(&before.last);
        }
        if !name.starts_with(INTERNAL) {
            let [old, new] = [before, after].map(|it| it.listed.unwrap_or_default());
            self.listed_sum.count = self.listed_sum.count + new.count - old.count;
            self.listed_sum.bytes = self.listed_sum.bytes + new.bytes - old.bytes;
            update_names(&mut self.listed, name, before.listed.is_some(), after.listed.is_some());
        }
        update_names(&mut self.keyed, name, before.has_keys, after.has_keys);
        update_names(&mut self.cleared, name, before.has_removed_keys, after.has_removed_keys);
        if before.unused_since != after.unused_since {
            if let Some(since) = before.unused_since {
                self.unused.remove(&(since, name.clone()));
            }
            if let Some(since) = after.unused_since {
                self.unused.insert((since, name.clone()));
            }
        }
    }

    fn schedule(&mut self, name: &Arc<str>, due: Option<Due>) {
        let Some(scheduled) = self.by_name.get_mut(name) else { return };
        if let Some(before) = scheduled.timer.take() {
            self.timers.remove(&(before, name.clone()));
        }
        if mem::take(&mut scheduled.is_due_now) {
            self.due_now.remove(name);
        }
        match due {
            None => {}
            Some(Due::Now) => {
                scheduled.is_due_now = true;
                self.due_now.add((name.clone(), ()));
            }
            Some(Due::At(time)) => {
                scheduled.timer = Some(Second::of(time));
                self.timers.add(((Second::of(time), name.clone()), ()));
            }
        }
    }

    /// Forgets the surplus topics that have neither messages nor subscribers, the longest unused first.
    /// Returns them with the last ids of their publishers.
    fn forget_unused(&mut self) -> Crowd {
        self.sleepers.sweep();
        self.audiences.retain(|_, audience| Arc::strong_count(&audience.news) > 1);
        let surplus = self.unused.len().saturating_sub(TOPICS_MAX);
        let unused = self.unused.iter().filter(|(_, name)| !self.audiences.contains_key(name));
        let names = Vec::from_iter(unused.take(surplus).map(|(_, name)| name.clone()));
        names
            .iter()
            .map(|name| (name.clone(), self.forget(name).origins.last_ids().collect()))
            .collect()
    }

    /// Takes a topic without messages out of all lists.
    fn forget(&mut self, name: &Arc<str>) -> Topic {
        self.schedule(name, None);
        let Scheduled { topic, has_note, weights, .. } =
            *self.by_name.remove(name).expect("it exists");
        debug_assert_eq!(topic.bytes(), 0);
        match &mut self.unnoted {
            Some(unnoted) if has_note => _ = unnoted.insert(name.clone()),
            Some(unnoted) => _ = unnoted.remove(name),
            None => {}
        }
        let figures = Figures::of(name, &topic, weights);
        self.budget.update(figures.memory, Footprint::default());
        self.active.list_of(figures).remove(&topic.last);
        self.keyed.remove(name);
        self.unused.remove(&(topic.last, name.clone()));
        topic
    }

    /// The topics by size. The first call looks at all of them.
    pub(super) fn sizes(&mut self, scale: Scale) -> &mut Sizes {
        self.sizes[scale as usize].get_or_insert_with(|| {
            let mut sizes = Sizes::default();
            for (name, scheduled) in &self.by_name {
                let measure = Measure::of(&scheduled.topic, scheduled.weights, scale);
                sizes.replace(name, Measure::default(), measure);
            }
            sizes
        })
    }

    /// The same if they are built.
    pub(super) fn known_sizes(&self, scale: Scale) -> Option<&Sizes> {
        self.sizes[scale as usize].as_ref()
    }

    /// From now on, it keeps track of the topics whose notes are out of date.
    pub(super) fn keep_notes(&mut self) {
        self.unnoted.get_or_insert_default();
    }

    /// Those topics. The caller brings their notes up to date.
    pub(crate) fn take_unnoted(&mut self) -> BTreeSet<Arc<str>> {
        self.unnoted.as_mut().map(mem::take).unwrap_or_default()
    }

    /// The topics whose notes have become due since the last call.
    pub(crate) fn take_limited(&mut self) -> BTreeSet<Arc<str>> {
        mem::take(&mut self.limited)
    }

    /// A start has found a note for this topic that an earlier release may have left out of date.
    pub(super) fn review_note(&mut self, name: &str) {
        self.set_noted(name, true);
        self.unnoted.get_or_insert_default().insert(name.into());
    }

    /// The store now has a note for this topic, or none.
    pub(crate) fn set_noted(&mut self, name: &str, has_note: bool) {
        if let Some(scheduled) = self.by_name.get_mut(name) {
            scheduled.has_note = has_note;
        }
    }

    /// Gives the subscribers of these topics news, and those of patterns.
    pub(super) fn announce(&mut self, names: &[Arc<str>]) {
        self.woken.extend(names.iter().flat_map(|name| self.sleepers.take(name, &Touched::All)));
        let audiences = names.iter().filter_map(|name| self.audiences.get(name));
        self.woken.extend(audiences.map(|audience| audience.news.clone()));
    }
}

fn update_names(names: &mut PackedSet<(Arc<str>, ())>, name: &Arc<str>, was_in: bool, is_in: bool) {
    if is_in && !was_in {
        names.add((name.clone(), ()));
    } else if was_in && !is_in {
        names.remove(name);
    }
}

impl Index {
    /// Adds up the memory of all topics again, after the start has set the retention or the budget.
    pub(crate) fn weigh_topics(&mut self) {
        let Topics { by_name, budget, sizes, .. } = &mut self.topics;
        (*budget, sizes[Scale::Memory as usize]) = (Budget::new(budget.limit), None);
        for (name, it) in by_name {
            it.weights.is_forever = self.retentions.keeps_any_count(name);
            budget.update(Footprint::default(), Footprint::of(name, &it.topic, it.weights));
        }
    }

    /// Changes a topic, which it creates if needed. Returns whether a TTL has ended.
    ///
    /// Subscribers learn of it with the next [`Log::wake`].
    pub(crate) fn change_topic(
        &mut self,
        name: &str,
        now: LogTime,
        change: impl FnOnce(&mut Topic, &mut Effects<'_>),
    ) -> bool {
        let Self {
            topics,
            messages,
            attempts,
            journal,
            losses,
            newest,
            retentions,
            has_payloads,
            ..
        } = self;
        let name = topics.get_key_value(name).map_or_else(|| name.into(), |it| it.0.clone());
        let scheduled = topics.by_name.entry(name.clone()).or_insert_with(|| {
            let is_forever = retentions.keeps_any_count(&name);
            let weights = Weights { has_payloads: *has_payloads, is_forever };
            Box::new(Scheduled { weights, ..Scheduled::default() })
        });
        let Scheduled { topic, is_due_now, has_note, weights, .. } = &mut **scheduled;
        let (before, journal_end) = (Figures::of(&name, topic, *weights), journal.end());
        let measures = Scale::ALL.map(|scale| {
            topics.sizes[scale as usize].is_some().then(|| Measure::of(topic, *weights, scale))
        });
        let mut fx = Effects {
            messages,
            attempts,
            journal,
            garbage: &mut topics.garbage,
            conflicts: &mut topics.conflicts,
            listed_previous: topics.listed_previous.get(&name),
            topic: &name,
            now,
            end: *newest,
            before: *newest,
            // Only sleepers need the list of changed keys, and there are none during startup.
            touched: if topics.sleepers.is_empty() {
                Touched::All
            } else {
                Touched::Keys(Vec::new())
            },
            has_expired: false,
            has_lost: false,
            has_changed_keys: false,
            replaced_covered: None,
            is_note_due: false,
            released: Vec::new(),
            steps: 0,
        };
        change(topic, &mut fx);
        debug_assert!(fx.released.is_empty(), "each operation discards what it has released");
        let (after, has_expired, steps) =
            (Figures::of(&name, topic, *weights), fx.has_expired, fx.steps);
        for (scale, measure) in iter::zip(Scale::ALL, measures) {
            if let (Some(sizes), Some(before)) = (&mut topics.sizes[scale as usize], measure)
                && let after = Measure::of(topic, *weights, scale)
                && after != before
            {
                sizes.replace(&name, before, after);
            }
        }
        topics.discards.revision += u64::from(fx.has_lost);
        topics.discards.last = topics.discards.last.max(topic.removed.last);
        if fx.is_note_due && topics.unnoted.is_some() {
            topics.limited.insert(name.clone());
        }
        let touched = fx.touched;
        let is_outdated = fx.has_lost || fx.has_changed_keys && *has_note;
        if let Some(unnoted) = topics.unnoted.as_mut().filter(|_| is_outdated) {
            if *has_note || topic.needs_note(&name, messages, losses) {
                unnoted.insert(name.clone());
            } else {
                unnoted.remove(&name);
            }
        }
        if !*is_due_now {
            topics.schedule(&name, Some(Due::Now));
        }
        topics.update(&name, before, after);
        if after.last != before.last || journal.end() != journal_end {
            topics.woken.extend(topics.sleepers.take(&name, &touched));
            if let Some(audience) = topics.audiences.get(&name) {
                topics.woken.push(audience.news.clone());
            }
        }
        self.count_steps(steps);
        has_expired
    }

    /// Ends when the selected topics may have news.
    pub(crate) fn news_of(&mut self, selection: &Selection) -> OwnedNotified {
        match selection {
            Selection::Topic(name) => self.topics.news(name).notified_owned(),
            Selection::Patterns(_) => {
                self.topics.sleepers.add(selection, &Arc::default()).news.notified_owned()
            }
        }
    }

    /// Drops some topics from the blocks in which they no longer have anything.
    pub(super) fn sweep_outline(&mut self) {
        self.outline.sweep(|name, block| self.topics.get(name).is_some_and(|it| it.is_in(block)));
    }

    /// Removes what has expired in the topics that are due. Returns whether a TTL has ended.
    pub(super) fn expire(&mut self, retentions: &Retentions, now: LogTime) -> bool {
        self.retained_at = now;
        while let Some((serial, entry)) = self.journal.drop_next(now) {
            if let Some(audience) = self.topics.audiences.get_mut(&entry.topic) {
                audience.dropped = Some(serial);
            }
            if let Event::Cleared(keys, _) = entry.event {
                keys.discard(&mut self.topics.garbage);
            }
        }
        let timers = self.topics.timers.iter().take_while(|((at, _), _)| *at <= Second::of(now));
        let due_now = self.topics.due_now.iter().map(|(name, _)| name);
        let due = due_now.chain(timers.map(|((_, name), _)| name));
        let mut has_expired = false;
        for name in Vec::from_iter(due.cloned()) {
            let (retention, mut next, mut forgotten) = (retentions.of(&name), None, Vec::new());
            let mut is_blank = false;
            has_expired |= self.change_topic(&name, now, |topic, fx| {
                topic.expire(&retention, fx);
                next = topic.next_due(&retention);
                forgotten = topic.origins.forget_spent();
                fx.has_lost |= !forgotten.is_empty();
                is_blank = topic.is_blank();
            });
            self.losses.forget(forgotten);
            if is_blank {
                self.topics.forget(&name);
            } else {
                self.topics.schedule(&name, next);
            }
        }
        self.losses.join_crowd(&self.topics.forget_unused());
        self.outline.tick();
        self.sweep_outline();
        if self.topics.garbage.is_empty() {
            self.messages.shrink();
        }
        has_expired
    }
}

impl Log {
    /// Releases the lock, and then wakes the subscribers of the topics that have changed.
    pub(super) fn wake(&self, mut index: MutexGuard<'_, Index>) {
        let woken = mem::take(&mut index.topics.woken);
        if !index.topics.sleepers.is_empty() {
            let position = index.topics.last_active().unwrap_or_default();
            index.topics.sleepers.settled = Moment { position, serial: index.journal.end() };
        }
        let _waking = self.0.waking.lock();
        drop(index);
        for news in woken {
            news.notify_waiters();
        }
    }

    /// Waits until the subscribers were woken for every change that this thread has seen in the log. Before, a
    /// subscriber that has nothing to read may still lack such a change.
    pub(crate) fn await_wakeups(&self) {
        drop(self.0.waking.lock());
    }

    /// Runs a function as if it were waking the subscribers.
    #[cfg(test)]
    pub(crate) fn while_waking(&self, wake: impl FnOnce()) {
        let _waking = self.0.waking.lock();
        wake();
    }
}
