//! The live tail: one stream of the messages that become visible, whatever their topics are.

use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use super::Log;
use super::messages::OVERHEAD_BYTES;
use crate::format::record::{Lifetime, Record};
use crate::model::selection::INTERNAL;
use crate::model::time::{Clock, LogTime};

/// How many bytes of messages may wait in a tail. The node accepts as many from its publishers.
const QUEUED_BYTES_MAX: usize = if cfg!(test) { 1 << 20 } else { 128 << 20 };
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

/// The result of a look at a [`Tail`].
#[derive(Debug)]
pub enum Taken {
    /// The messages since the last look, in the order of the log. All of them may have been too old.
    Messages(Vec<Live>),
    /// Messages were dropped. The next look goes on behind them.
    Lagged,
    /// Nothing new. This ends when there may be something.
    Nothing(OwnedNotified),
    /// Nothing new will come.
    Closed,
}

/// The messages of all applications' topics that become visible while it exists. Clones share them.
///
/// The writer pushes each message, so the cost doesn't depend on the number of topics. A tail has neither
/// changes of keys, nor removals of topics, nor duplicates of a request.
///
/// # Invariants
///
/// - No message leaves it that is older than its lifetime, or than the tail's maximum age.
/// - A message that the reader is too slow for is followed by [`Taken::Lagged`].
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
    has_dropped: bool,
    is_closed: bool,
}

#[derive(Debug)]
struct Queued {
    record: Record,
    published: LogTime,
    /// From then on, it is too old.
    ends: LogTime,
    /// Whether it had half of its time left when it was queued. Then only a slow reader can miss it.
    was_young: bool,
}

impl Shared {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, messages: &[(&Record, LogTime)], now: LogTime) {
        let mut queue = self.queue();
        let end = queue.end;
        for &(record, published) in messages {
            let limit_ms = record.lifetime().map_or(self.max_age, |it| it.min(self.max_age)).ms();
            let ends = published + limit_ms;
            if ends <= now {
                continue;
            }
            if queue.bytes > QUEUED_BYTES_MAX {
                (queue.waiting, queue.bytes, queue.has_dropped) = (Vec::new(), 0, true);
            }
            let was_young = ends - now >= limit_ms / 2;
            queue.waiting.push(Queued { record: record.clone(), published, ends, was_young });
            queue.bytes += record.as_bytes().len() + OVERHEAD_BYTES;
            queue.end += 1;
        }
        if queue.end > end {
            drop(queue);
            self.news.notify_waiters();
        }
    }
}

impl Tail {
    /// Takes everything that waits. Also returns the serial of the first message that a later call can get.
    pub fn take(&self, now: Instant) -> (Taken, u64) {
        let mut queue = self.0.queue();
        let first = queue.end - queue.waiting.len() as u64;
        if mem::take(&mut queue.has_dropped) {
            return (Taken::Lagged, first);
        }
        if queue.waiting.is_empty() && queue.is_closed {
            return (Taken::Closed, first);
        }
        if queue.waiting.is_empty() {
            // The wait begins before the lock is released, so no news gets lost.
            return (Taken::Nothing(self.0.news.clone().notified_owned()), first);
        }
        let now = self.0.clock.at(now);
        if let Some(last) = queue.waiting.iter().rposition(|it| it.was_young && it.ends <= now) {
            let Queue { waiting, bytes, .. } = &mut *queue;
            let size = |it: Queued| it.record.as_bytes().len() + OVERHEAD_BYTES;
            *bytes -= waiting.drain(..=last).map(size).sum::<usize>();
            return (Taken::Lagged, first + last as u64 + 1);
        }
        let (waiting, end) = (mem::take(&mut queue.waiting), queue.end);
        queue.bytes = 0;
        drop(queue);
        let fresh = waiting.into_iter().zip(first..).filter(|(it, _)| it.ends > now);
        let live = fresh.map(|(Queued { record, published, .. }, serial)| Live {
            record,
            serial,
            age: Duration::from_millis((now - published).max(0) as u64),
        });
        (Taken::Messages(live.collect()), end)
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
    /// Messages have become visible to subscribers. Each comes with the time of its publication.
    pub(super) fn push(&mut self, mut messages: Vec<(&Record, LogTime)>, now: LogTime) {
        for &(record, published) in &messages {
            if record.lifetime().is_some_and(|lifetime| published + lifetime.ms() <= now) {
                self.on_too_old(now - published, now);
            }
        }
        self.tails.retain(|tail| tail.strong_count() > 0);
        if self.tails.is_empty() {
            return;
        }
        messages.retain(|(record, _)| !record.topic().starts_with(INTERNAL));
        for tail in self.tails.iter().filter_map(Weak::upgrade) {
            tail.push(&messages, now);
        }
    }

    fn on_too_old(&mut self, age_ms: i64, now: LogTime) {
        self.too_old += 1;
        if self.warned.is_none_or(|at| now - at >= WARNS_EVERY_MS) {
            self.warned = Some(now);
            tracing::warn!(
                "a short-lived message has arrived after {} s, too late for subscribers ({} so far): \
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
