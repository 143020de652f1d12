//! The live tail: one stream of the messages that become visible, whatever their topics are.

use std::collections::BTreeSet;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use super::Log;
use super::losses::Concerned;
use super::messages::OVERHEAD_BYTES;
use crate::format::record::{Lifetime, Record};
use crate::model::selection::INTERNAL;
use crate::model::time::{Clock, LogTime};

/// How many bytes of messages may wait in a tail. The node accepts as many from its publishers.
const QUEUED_BYTES_MAX: usize = if cfg!(test) { 1 << 20 } else { 128 << 20 };
/// A message is in time if it reaches the node with this much time left, or with half of its time. The reader
/// may miss a later one without being slow.
const IN_TIME_MS: i64 = 1_000;
/// How many topics a notice names. Beyond that, it concerns all.
const AFFECTED_MAX: usize = if cfg!(test) { 64 } else { 65_536 };
/// How often the log warns of messages that have come too late.
const WARNS_EVERY_MS: i64 = 60_000;

/// A message from a [`Tail`].
#[derive(Clone, Debug)]
pub struct Live {
    /// The message itself.
    pub record: Record,
    /// The tail numbers its messages from 0.
    pub serial: u64,
    /// How long before it was taken it was published.
    pub age: Duration,
}

/// The reader of a [`Tail`] has fallen so far behind that messages were dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this node can't deliver messages as fast as they arrive, and has skipped some")]
pub struct Lagged;

/// The topics in which the reader of a [`Tail`] has missed messages. The default has none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Affected {
    /// Only these, none of which is internal.
    Topics(BTreeSet<Arc<str>>),
    /// Any topic may have had them.
    All,
}

impl Default for Affected {
    fn default() -> Self {
        Self::Topics(BTreeSet::new())
    }
}

impl Affected {
    /// Whether the reader has missed nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Topics(topics) if topics.is_empty())
    }

    fn add(&mut self, topic: &str) {
        let Self::Topics(topics) = self else { return };
        if !topic.starts_with(INTERNAL) && !topics.contains(topic) {
            topics.insert(topic.into());
        }
        if topics.len() > AFFECTED_MAX {
            *self = Self::All;
        }
    }
}

/// Everything since the last look at a [`Tail`]. The two notices come before the messages.
#[derive(Debug)]
pub struct News {
    /// Messages never reached this node, or became too old before they were visible.
    pub lost: Affected,
    /// The reader was too slow for messages.
    pub lagged: Affected,
    /// In the order of the log.
    pub messages: Vec<Live>,
}

/// The result of a look at a [`Tail`].
#[derive(Debug)]
pub enum Taken {
    /// It is empty if the only messages have come late, and are too old by now.
    News(News),
    /// Nothing new. This ends when there may be something.
    Nothing(OwnedNotified),
    /// Nothing new will come.
    Closed,
}

/// A message that becomes visible.
pub(super) struct Visible<'a> {
    pub(super) record: &'a Record,
    pub(super) published: LogTime,
    /// When it reached this node. It may have waited since, for an earlier message or for the disk.
    pub(super) arrived: LogTime,
}

/// The messages of all applications' topics that become visible while it exists. Clones share them.
///
/// The writer pushes each message, so the cost doesn't depend on the number of topics. A tail has neither
/// changes of keys, nor removals of topics, nor duplicates of a request.
///
/// # Invariants
///
/// - No message leaves it that is older than its lifetime, or than the tail's maximum age.
/// - A message that has reached the node in time leaves it, or else a notice for its topic does.
/// - Each notice of messages that never reached the node leaves it, too.
/// - A notice comes no later than the messages after it.
#[derive(Clone, Debug)]
pub struct Tail(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    max_age: Lifetime,
    clock: Clock,
    queue: Mutex<Queue>,
    news: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<Queued>,
    /// The memory that these take.
    bytes: usize,
    /// The serial of the next message.
    end: u64,
    lost: Affected,
    lagged: Affected,
    is_closed: bool,
}

#[derive(Debug)]
struct Queued {
    record: Record,
    published: LogTime,
    /// From then on, it is too old.
    ends: LogTime,
    /// See [`IN_TIME_MS`].
    was_in_time: bool,
}

impl Queue {
    fn has_news(&self) -> bool {
        !(self.waiting.is_empty() && self.lost.is_empty() && self.lagged.is_empty())
    }
}

impl Shared {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, concerned: Option<&Concerned>, messages: &[Visible<'_>], now: LogTime) {
        let mut queue = self.queue();
        match concerned {
            Some(concerned) if concerned.is_everyone => queue.lost = Affected::All,
            Some(concerned) => concerned.topics.iter().for_each(|topic| queue.lost.add(topic)),
            None => {}
        }
        for &Visible { record, published, arrived } in messages {
            let limit_ms = record.lifetime().map_or(self.max_age, |it| it.min(self.max_age)).ms();
            let ends = published + limit_ms;
            let was_in_time = ends - arrived >= IN_TIME_MS.min(limit_ms / 2);
            if ends <= now {
                if was_in_time {
                    queue.lost.add(record.topic());
                }
                continue;
            }
            if queue.bytes > QUEUED_BYTES_MAX {
                (queue.waiting, queue.bytes, queue.lagged) = (Vec::new(), 0, Affected::All);
            }
            queue.waiting.push(Queued { record: record.clone(), published, ends, was_in_time });
            queue.bytes += record.as_bytes().len() + OVERHEAD_BYTES;
            queue.end += 1;
        }
        if queue.has_news() {
            drop(queue);
            self.news.notify_waiters();
        }
    }
}

impl Tail {
    /// Takes everything that waits. Also returns the serial of the first message that a later call can get.
    pub fn take(&self, now: Instant) -> (Taken, u64) {
        let mut queue = self.0.queue();
        let (end, is_closed) = (queue.end, queue.is_closed);
        if !queue.has_news() && is_closed {
            return (Taken::Closed, end);
        }
        if !queue.has_news() {
            // The wait begins before the lock is released, so no news gets lost.
            return (Taken::Nothing(self.0.news.clone().notified_owned()), end);
        }
        let Queue { waiting, lost, mut lagged, .. } =
            mem::replace(&mut *queue, Queue { end, is_closed, ..Queue::default() });
        drop(queue);

        let (now, first) = (self.0.clock.at(now), end - waiting.len() as u64);
        let mut messages = Vec::with_capacity(waiting.len());
        for (queued, serial) in waiting.into_iter().zip(first..) {
            if queued.ends > now {
                let age = Duration::from_millis((now - queued.published).max(0) as u64);
                messages.push(Live { record: queued.record, serial, age });
            } else if queued.was_in_time {
                lagged.add(queued.record.topic());
            }
        }
        (Taken::News(News { lost, lagged, messages }), end)
    }

    /// The serial of the next message that becomes visible.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.0.queue().end
    }
}

/// The log's side of all tails, and its count of the short-lived messages that no subscriber can get.
#[derive(Debug, Default)]
pub(crate) struct Tails {
    tails: Vec<Weak<Shared>>,
    /// How many short-lived messages had expired when they became visible, since the start.
    too_old: u64,
    warned: Option<LogTime>,
}

impl Tails {
    /// Notices of losses and messages have become visible to subscribers.
    pub(super) fn push(
        &mut self,
        concerned: Option<&Concerned>,
        mut messages: Vec<Visible<'_>>,
        now: LogTime,
    ) {
        for &Visible { record, published, .. } in &messages {
            if record.lifetime().is_some_and(|lifetime| published + lifetime.ms() <= now) {
                self.on_too_old(now - published, now);
            }
        }
        self.tails.retain(|tail| tail.strong_count() > 0);
        if self.tails.is_empty() {
            return;
        }
        messages.retain(|it| !it.record.topic().starts_with(INTERNAL));
        for tail in self.tails.iter().filter_map(Weak::upgrade) {
            tail.push(concerned, &messages, now);
        }
    }

    fn on_too_old(&mut self, age_ms: i64, now: LogTime) {
        self.too_old += 1;
        if self.warned.is_none_or(|at| now - at >= WARNS_EVERY_MS) {
            self.warned = Some(now);
            tracing::warn!(
                "a short-lived message has taken {} s, and is too old for subscribers ({} so far): \
                 unless this node was offline or partitioned, check the load and the clocks",
                age_ms / 1000,
                self.too_old
            );
        }
    }

    /// Nothing new will come.
    pub(super) fn close(&self) {
        for tail in self.tails.iter().filter_map(Weak::upgrade) {
            tail.queue().is_closed = true;
            tail.news.notify_waiters();
        }
    }
}

impl Log {
    /// Begins a tail with the next message that becomes visible.
    #[must_use]
    pub fn tail(&self, max_age: Duration) -> Tail {
        let (clock, max_age) = (self.sources().clock, Lifetime::new(max_age));
        let mut index = self.lock();
        let queue = Mutex::new(Queue { is_closed: index.is_closed, ..Queue::default() });
        let shared = Arc::new(Shared { max_age, clock, queue, news: Arc::default() });
        index.tails.tails.retain(|tail| tail.strong_count() > 0);
        index.tails.tails.push(Arc::downgrade(&shared));
        Tail(shared)
    }

    /// How many short-lived messages have arrived after the end of their lifetime, since the start.
    #[must_use]
    pub fn too_old(&self) -> u64 {
        self.lock().tails.too_old
    }
}
