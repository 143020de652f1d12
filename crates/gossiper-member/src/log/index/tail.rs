//! The live tail: one stream of the messages that become visible, whatever their topics are.

use std::collections::BTreeSet;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use gossiper_core::RumorId;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use super::losses::Concerned;
use super::messages::OVERHEAD_BYTES;
use crate::format::record::{Lifetime, Record};
use crate::format::topic_filter::TopicFilter;
use crate::model::selection::INTERNAL;
use crate::model::time::{Clock, LogTime};

mod feed;
mod horizon;
mod noticed;
mod overtaking;

pub(crate) use feed::Tails;

/// How many bytes of messages may wait in a tail. The node accepts as many from its publishers.
const QUEUED_BYTES_MAX: usize = if cfg!(test) { 1 << 20 } else { 128 << 20 };
/// A message can seem older by this much before the node corrects the reading of its publisher's clock.
const DRIFT_MS: i64 = 200;
/// How many topics a notice names. Beyond that, it has them in a filter.
const AFFECTED_MAX: usize = if cfg!(test) { 64 } else { 65_536 };

/// A message from a [`Tail`].
#[derive(Clone, Debug)]
pub struct Live {
    /// The message itself.
    pub record: Record,
    /// The tail numbers its messages from 0.
    pub serial: u64,
    /// How long before it was taken it may have reached its publisher.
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
    /// Those that pass a filter, and these.
    Crowd(Arc<TopicFilter>, BTreeSet<Arc<str>>),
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

    fn covers(&self, topic: &str) -> bool {
        match self {
            Self::Topics(topics) => topics.contains(topic),
            Self::Crowd(crowd, topics) => topics.contains(topic) || crowd.may_have(topic),
            Self::All => true,
        }
    }

    fn add(&mut self, topic: &str) {
        let (Self::Topics(topics) | Self::Crowd(_, topics)) = self else { return };
        if !topic.starts_with(INTERNAL) && !topics.contains(topic) {
            topics.insert(topic.into());
        }
        if topics.len() > AFFECTED_MAX {
            let crowd = mem::take(topics).into_iter().collect();
            self.add_crowd(&Arc::new(crowd));
        }
    }

    fn add_crowd(&mut self, crowd: &Arc<TopicFilter>) {
        match self {
            Self::Topics(topics) => *self = Self::Crowd(crowd.clone(), mem::take(topics)),
            Self::Crowd(own, _) => Arc::make_mut(own).merge(crowd),
            Self::All => {}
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
    /// In the order of the log, except for short-lived ones that have overtaken.
    pub messages: Vec<Live>,
}

/// The result of a look at a [`Tail`].
#[derive(Debug)]
pub enum Taken {
    /// Messages or notices.
    News(News),
    /// Nothing new. This ends when there may be something.
    Nothing(OwnedNotified),
    /// Nothing new will come.
    Closed,
}

/// A message that becomes visible, or overtakes.
pub(super) struct Visible<'a> {
    pub(super) id: RumorId,
    pub(super) record: &'a Record,
    pub(super) published: LogTime,
}

impl Visible<'_> {
    /// Its age counts from this time.
    fn received(&self) -> LogTime {
        self.published - i64::from(self.record.delay_ms())
    }
}

/// The messages of all applications' topics that become visible while it exists. Clones share them.
///
/// The writer pushes each message, so the cost doesn't depend on the number of topics. A tail has neither
/// changes of keys, nor removals of topics, nor duplicates of a request.
///
/// # Invariants
///
/// - No message leaves it that is older than its lifetime, or than the tail's maximum age.
/// - No message leaves it that was published before the node started, or before the last notice for all topics.
/// - A message that was published after the tail began leaves it once, or else a notice for its topic does, as soon as
///   the node knows of the message. So does each one after a message that has left it.
/// - A publisher's short-lived messages leave it in order, and may overtake its other messages.
/// - Each notice of messages that never reached the node leaves it, too.
/// - A notice comes no later than the messages after it.
/// - A notice also stands for the messages of its topics that still wait before the last gap, in the tail or
///   in the log. They would follow the notice, so a reader that starts over at the notice would run into that
///   gap unawares.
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
    /// The reader must get each message that was published from this time on, or a notice.
    since: LogTime,
    lost: Affected,
    lagged: Affected,
    /// The serial of the first message after the last loss.
    after_gap: u64,
    is_closed: bool,
}

#[derive(Debug)]
struct Queued {
    record: Record,
    received: LogTime,
    /// From then on, it is too old.
    ends: LogTime,
}

impl Queue {
    fn has_news(&self) -> bool {
        !(self.waiting.is_empty() && self.lost.is_empty() && self.lagged.is_empty())
    }

    /// Messages are missing after those that wait. Returns the notice, to which the caller adds their topics.
    fn lose(&mut self) -> &mut Affected {
        self.after_gap = self.end;
        &mut self.lost
    }

    /// Whether the reader must learn of a message that was published at this time.
    fn owes(&self, published: LogTime) -> bool {
        published + DRIFT_MS >= self.since
    }
}

impl Shared {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, concerned: Option<&Concerned>, messages: &[Visible<'_>], now: LogTime) {
        let mut queue = self.queue();
        concerned.iter().flat_map(|it| &it.topics).for_each(|topic| queue.lose().add(topic));
        concerned.iter().flat_map(|it| &it.crowd).for_each(|crowd| queue.lose().add_crowd(crowd));
        for message @ &Visible { record, published, .. } in messages {
            let limit_ms = record.lifetime().map_or(self.max_age, |it| it.min(self.max_age)).ms();
            let received = message.received();
            let ends = received + limit_ms;
            if ends <= now {
                if queue.owes(published) {
                    queue.lose().add(record.topic());
                }
                continue;
            }
            if queue.bytes > QUEUED_BYTES_MAX {
                (queue.waiting, queue.bytes, queue.lagged) = (Vec::new(), 0, Affected::All);
            }
            queue.waiting.push(Queued { record: record.clone(), received, ends });
            queue.since = queue.since.min(published);
            queue.bytes += record.as_bytes().len() + OVERHEAD_BYTES;
            queue.end += 1;
        }
        if queue.has_news() {
            drop(queue);
            self.news.notify_waiters();
        }
    }

    /// After this notice, the reader expects no earlier message.
    fn lose_all(&self, now: LogTime) {
        let mut queue = self.queue();
        *queue.lose() = Affected::All;
        queue.since = now;
        drop(queue);
        self.news.notify_waiters();
    }
}

impl Tail {
    /// Takes everything that waits. Also returns the serial of the first message that a later call can get.
    pub fn take(&self, now: Instant) -> (Taken, u64) {
        let mut queue = self.0.queue();
        let Queue { end, since, is_closed, .. } = *queue;
        if !queue.has_news() && is_closed {
            return (Taken::Closed, end);
        }
        if !queue.has_news() {
            // The wait begins before the lock is released, so no news gets lost.
            return (Taken::Nothing(self.0.news.clone().notified_owned()), end);
        }
        let Queue { waiting, lost, mut lagged, mut after_gap, .. } =
            mem::replace(&mut *queue, Queue { end, since, is_closed, ..Queue::default() });
        drop(queue);

        let (now, first) = (self.0.clock.at(now), end - waiting.len() as u64);
        let mut messages = Vec::with_capacity(waiting.len());
        for (queued, serial) in waiting.into_iter().zip(first..) {
            if queued.ends > now {
                let age = Duration::from_millis((now - queued.received).max(0) as u64);
                messages.push(Live { record: queued.record, serial, age });
            } else {
                lagged.add(queued.record.topic());
                after_gap = after_gap.max(serial + 1);
            }
        }
        let is_noticed = |topic: &str| lost.covers(topic) || lagged.covers(topic);
        messages.retain(|it| it.serial >= after_gap || !is_noticed(it.record.topic()));
        (Taken::News(News { lost, lagged, messages }), end)
    }

    /// The serial of the next message that becomes visible.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.0.queue().end
    }
}
