//! The visible messages of each topic, and which of them have expired.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use gossiper_core::RumorId;
use tokio::sync::Notify;

use super::Index;
use super::messages::{Messages, OVERHEAD_BYTES};
use super::origins::Origins;
use super::sources::Sources;
use super::space::Pinned;
use super::state::State;
use crate::format::meaning::{HOUR_MS, Meaning};
use crate::model::numbers::Position;
use crate::model::retention::Retention;
use crate::model::time::TOLERANCE_MS;
use crate::model::time::{LogTime, WallTime};

/// How long a request stays at least. One that comes after that must not pass for a repetition.
const LINGERS_MS: i64 = HOUR_MS + 60_000;
/// Two nodes can disagree on the order of messages whose ages differ by less than this many seconds.
const EDGE_S: u32 = 2 * (TOLERANCE_MS / 1000) as u32;
/// Beyond this many runs, a message counts as no older than the one before it.
const RUNS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Topic {
    /// The visible messages. In each run, both positions and times rise. There is only one, unless
    /// old messages have arrived after newer ones, for example after a partition.
    runs: Vec<VecDeque<Item>>,
    /// How many bytes they have.
    bytes: u64,
    /// Only topics with keys or requests have one.
    pub(crate) state: Option<Box<State>>,
    /// The bytes of the values and of the requests that retention has passed, but that stay.
    passed_bytes: u64,
    lingering_bytes: u64,
    /// How many messages subscribers get.
    len: usize,
    pub(crate) origins: Origins,
    /// The position and the time of the newest message.
    pub(crate) last: Position,
    pub(crate) newest: LogTime,
    pub(crate) removed: Removals,
    /// See [`Times::of`].
    floor: LogTime,
    pub(crate) news: Arc<Notify>,
}

/// Which positions of a topic retention has removed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Removals {
    /// All up to this one.
    pub all: Position,
    /// This one, and none after it.
    pub last: Position,
}

/// Memory holds one of these per visible message, so it is small.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Item {
    /// The offset at which the message became visible.
    pub(crate) position: Position,
    /// When it was published, in seconds by the log's clock.
    time: u32,
    /// Its size, and flags.
    bytes: u32,
}

impl Item {
    /// No subscriber gets it: it repeats a request, or removes the topic.
    pub(crate) const IS_SILENT: u32 = 1 << 31;
    pub(crate) const IS_VALUE: u32 = 1 << 30;
    /// It has changed the value of its key.
    pub(crate) const IS_CHANGE: u32 = 1 << 29;

    pub(crate) fn set(&mut self, flags: u32) {
        self.bytes |= flags;
    }

    pub(crate) fn has(&self, flag: u32) -> bool {
        self.bytes & flag != 0
    }

    pub(crate) fn bytes(&self) -> u64 {
        (self.bytes % Self::IS_CHANGE).into()
    }

    /// Older messages come first.
    pub(crate) fn age_order(&self) -> (u32, Position) {
        (self.time, self.position)
    }

    /// How much memory the message takes.
    pub(crate) fn size(&self) -> usize {
        self.bytes() as usize + OVERHEAD_BYTES
    }

    /// Whether it can follow a message of this time in a run.
    fn follows(&self, time: u32) -> bool {
        i64::from(self.time) + TOLERANCE_MS / 1000 >= i64::from(time)
    }
}

/// Turns the times of messages into those of the log's clock.
#[derive(Clone, Copy)]
pub(crate) struct Times {
    pub(crate) now: LogTime,
    /// How far this machine's time of day is ahead.
    ahead_ms: i64,
}

impl Times {
    pub(crate) fn new(sources: &Sources) -> Self {
        Self { now: sources.log_time(), ahead_ms: sources.clock.ahead_ms(sources.now) }
    }

    /// The time of a message whose publisher's clock is `ahead_ms`. If the publisher hasn't said
    /// that, its clock counts as right, and the message as no older than the last such message in its
    /// topic. `floor` is the time of that one.
    fn of(self, published: WallTime, ahead_ms: Option<i64>, floor: &mut LogTime) -> LogTime {
        let mut ms = published.to_log(ahead_ms.unwrap_or(self.ahead_ms));
        if ahead_ms.is_none() && ms <= self.now {
            ms = ms.max(*floor);
            *floor = ms;
        }
        ms.clamp(LogTime(0), self.now)
    }
}

/// A message that becomes visible.
pub(crate) struct Shown {
    pub(crate) position: Position,
    pub(crate) id: RumorId,
    pub(crate) bytes: u32,
    /// By its publisher's clock, and how far that is ahead.
    pub(crate) published: WallTime,
    pub(crate) ahead_ms: Option<i64>,
    pub(crate) meaning: Option<Meaning>,
}

impl Topic {
    /// Creates a topic after a restart. Its messages follow.
    pub(crate) fn load(removed: Removals) -> Self {
        Self { removed, ..Self::default() }
    }

    pub(crate) fn push(&mut self, shown: Shown, times: Times, messages: &mut Messages) {
        let Shown { position, id, bytes, meaning, .. } = shown;
        let time = times.of(shown.published, shown.ahead_ms, &mut self.floor);
        let mut item = Item { position, time: (time.0 / 1000) as u32, bytes };
        (self.last, self.newest) = (self.last.max(position), self.newest.max(time));
        let origin = self.origins.add(position, id);
        if origin.last.1 == id {
            // Whatever the clocks say, a publisher's later message never goes before an earlier one.
            item.time = item.time.max(origin.time);
            origin.time = item.time;
        }
        let clears = matches!(meaning, Some(Meaning::Clear { .. }));
        let is_cleared = self.state.as_ref().is_some_and(|state| match &meaning {
            Some(Meaning::Value { version, .. }) => *version <= state.cleared_version,
            _ => !clears && state.is_cleared(id),
        });
        if let Some(meaning) =
            meaning.filter(|it| !is_cleared || matches!(it, Meaning::Value { .. }))
        {
            self.state.get_or_insert_default().add(&mut item, id, meaning, (time.0, times.now.0));
        }
        self.len += usize::from(!item.has(Item::IS_SILENT));
        // After a restart, some messages are there although retention has passed them. The last one must
        // not come back, because the notice for the others has its position.
        if clears || is_cleared || position <= self.removed.all || position == self.removed.last {
            self.pass(item, messages);
        } else {
            self.bytes += item.bytes();
            let last = |run: &VecDeque<Item>| run.back().map_or(0, |item| item.time);
            let fits = self.runs.iter().position(|run| item.follows(last(run)));
            match self.runs.get_mut(fits.unwrap_or(RUNS_MAX - 1)) {
                Some(run) => run.push_back(Item { time: item.time.max(last(run)), ..item }),
                None => self.runs.push([item].into()),
            }
        }
        if clears {
            self.clear(messages);
        }
        self.remove_dead(messages);
    }

    /// Removes the messages that a removal of the topic covers.
    fn clear(&mut self, messages: &mut Messages) {
        let (state, mut cleared) = (self.state.get_or_insert_default(), Vec::new());
        for run in &mut self.runs {
            run.retain(|item| {
                let is_cleared = match item.has(Item::IS_VALUE) {
                    true => {
                        state.value_at(item.position).is_none() || state.is_spent(item.position)
                    }
                    false => messages.id(item.position).is_some_and(|id| state.is_cleared(id)),
                };
                cleared.extend(is_cleared.then_some(*item));
                !is_cleared
            });
        }
        self.runs.retain(|run| !run.is_empty());
        for item in cleared {
            self.bytes -= item.bytes();
            self.pass(item, messages);
        }
        self.len -= self.state.get_or_insert_default().silence_spent();
        self.forget_requests(messages, |_| true);
    }

    /// How many bytes all of its messages have.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes + self.passed_bytes + self.lingering_bytes
    }

    pub(crate) fn pinned(&self) -> Pinned {
        self.state.as_ref().map_or_else(Pinned::default, |state| state.size)
    }

    pub(crate) fn evictable_bytes(&self) -> u64 {
        self.bytes() - self.pinned().bytes()
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The messages after a position, in several runs.
    pub(crate) fn runs_after(
        &self,
        after: Position,
    ) -> impl Iterator<Item = Box<dyn Iterator<Item = &Item> + '_>> {
        let start = move |run: &VecDeque<Item>| run.partition_point(|item| item.position <= after);
        let runs = self.runs.iter().map(move |run| Box::new(run.range(start(run)..)) as _);
        let pinned = self.state.iter().map(move |state| state.pinned.range(after.next()..));
        runs.chain(pinned.map(|pinned| Box::new(pinned.map(|(_, item)| item)) as _))
    }

    /// The last message before a position.
    pub(crate) fn last_before(&self, end: Position) -> Option<&Item> {
        let runs = self.runs.iter().filter_map(|run| {
            run.range(..run.partition_point(|item| item.position < end)).next_back()
        });
        let pinned = self.state.as_ref().and_then(|state| state.pinned.range(..end).next_back());
        runs.chain(pinned.map(|(_, item)| item)).max_by_key(|item| item.position)
    }

    pub(crate) fn count_after(&self, after: Position) -> usize {
        self.runs_after(after).map(|run| run.size_hint().1.unwrap_or_else(|| run.count())).sum()
    }

    /// The messages of each run that another node with the same retention may have removed, as a count.
    fn edge_of_runs(&self) -> impl Iterator<Item = (&VecDeque<Item>, usize)> {
        let first = self.runs.iter().map(|run| run[0].time).min().unwrap_or(0);
        let end = if self.removed.last > Position::START { first + EDGE_S } else { 0 };
        self.runs.iter().map(move |run| (run, run.iter().take_while(|it| it.time < end).count()))
    }

    /// The positions of the messages that another node with the same retention may have removed.
    pub(crate) fn edge(&self) -> Vec<Position> {
        let lingering = self.state.iter().flat_map(|state| &state.lingering);
        let edge = self.edge_of_runs().flat_map(|(run, len)| run.range(..len)).chain(lingering);
        let is_pinned =
            |position| self.state.as_ref().is_some_and(|it| it.value_at(position).is_some());
        edge.map(|item| item.position).filter(|&position| !is_pinned(position)).collect()
    }

    /// The position of the oldest message behind the edge, but within the oldest tenth.
    pub(crate) fn sample(&self) -> Option<Position> {
        let firsts = self.edge_of_runs().map(|(run, len)| run[len.min(run.len() / 10)]);
        firsts.min_by_key(Item::age_order).map(|item| item.position)
    }

    /// Passes the oldest messages while there is a reason.
    fn pass_oldest(&mut self, messages: &mut Messages, is_surplus: impl Fn(&Self, &Item) -> bool) {
        while let firsts = self.runs.iter().map(|run| run[0]).enumerate()
            && let Some((run, item)) = firsts.min_by_key(|(_, item)| item.age_order())
            && is_surplus(self, &item)
        {
            self.runs[run].pop_front();
            self.runs.retain(|run| !run.is_empty());
            self.bytes -= item.bytes();
            self.pass(item, messages);
        }
    }

    /// Retention has passed a message. It goes, unless it is the newest value of a key.
    fn pass(&mut self, item: Item, messages: &mut Messages) {
        if self.state.as_mut().is_some_and(|state| state.pin(item)) {
            self.passed_bytes += item.bytes();
            return;
        }
        self.len -= usize::from(!item.has(Item::IS_SILENT));
        messages
            .id(item.position)
            .into_iter()
            .for_each(|id| self.origins.remove(item.position, id));
        let first = self.runs.iter().map(|run| run[0].position).min().unwrap_or(Position::END);
        let Removals { all, last } = &mut self.removed;
        *last = item.position.max(*last);
        // After a restart, the messages before the last removed one may still be to come.
        let known = self.last.min(*last);
        *all =
            [known, item.position].into_iter().find(|it| *it < first).unwrap_or_default().max(*all);
        match self.state.as_mut().filter(|state| state.request_at(item.position).is_some()) {
            Some(state) => {
                self.lingering_bytes += item.bytes();
                state.lingering.push_back(item);
            }
            None => messages.remove(item.position),
        }
    }

    /// Removes values that have stayed beyond the retention, and are no longer the newest.
    fn remove_dead(&mut self, messages: &mut Messages) {
        for item in self.state.as_mut().map_or(Vec::new(), |state| mem::take(&mut state.dead)) {
            self.passed_bytes -= item.bytes();
            self.pass(item, messages);
        }
    }

    /// Removes the oldest requests that have stayed beyond the retention.
    fn forget_requests(&mut self, messages: &mut Messages, is_over: impl Fn(&Item) -> bool) {
        while let Some(state) = &mut self.state
            && let Some(&item) = state.lingering.front()
            && is_over(&item)
        {
            state.lingering.pop_front();
            state.forget_request(item.position);
            self.lingering_bytes -= item.bytes();
            messages.remove(item.position);
        }
    }

    /// Removes what has expired.
    pub(crate) fn expire(&mut self, now: LogTime, retention: &Retention, messages: &mut Messages) {
        let Retention { age, count, bytes } = *retention;
        let oldest = (now.0 as u128).saturating_sub(age.as_millis()) / 1000;
        self.pass_oldest(messages, |topic, item| {
            let len: usize = topic.runs.iter().map(VecDeque::len).sum();
            len > count || topic.bytes > bytes || u128::from(item.time) < oldest
        });
        self.forget_requests(messages, |item| i64::from(item.time) < (now - LINGERS_MS).0 / 1000);
        self.state.iter_mut().for_each(|state| state.tick(now.0));
        self.remove_dead(messages);
    }

    /// The message that [`evict_oldest`](Self::evict_oldest) removes. Newest values in front of it are
    /// passed, which leaves them where they are.
    pub(crate) fn oldest_evictable(&mut self, messages: &mut Messages) -> Option<Item> {
        if let Some(&request) = self.state.as_ref().and_then(|state| state.lingering.front()) {
            return Some(request);
        }
        self.pass_oldest(messages, |topic, item| {
            topic.state.as_ref().is_some_and(|state| state.value_at(item.position).is_some())
        });
        self.runs.iter().map(|run| run[0]).min_by_key(Item::age_order)
    }

    /// Removes the oldest message that isn't pinned, and forgets its request. Returns its size.
    pub(crate) fn evict_oldest(&mut self, messages: &mut Messages) -> u64 {
        let Some(oldest) = self.oldest_evictable(messages) else { return 0 };
        self.pass_oldest(messages, |_, item| item.position == oldest.position);
        self.forget_requests(messages, |item| item.position == oldest.position);
        oldest.bytes()
    }
}

/// Forgets the topics beyond `max` that have neither messages nor subscribers, the longest unused
/// first.
pub(crate) fn forget_unused(index: &mut Index, max: usize) {
    let Index { topics, active, .. } = index;
    let Some(surplus) = topics.len().checked_sub(max).filter(|surplus| *surplus > 0) else {
        return;
    };
    let is_unused = |topic: &Topic| topic.bytes() == 0 && Arc::strong_count(&topic.news) == 1;
    let unused = topics.iter().filter(|(_, topic)| is_unused(topic));
    let mut unused: Vec<_> =
        unused.map(|(name, topic)| (topic.removed.last, name.clone())).collect();
    unused.sort_unstable();
    for (_, name) in unused.into_iter().take(surplus) {
        topics.remove(&name).and_then(|topic| active.remove(&topic.last));
    }
}
