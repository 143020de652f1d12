//! Messages, their positions, and subscriptions to a single topic.

use std::future::poll_fn;
use std::pin::Pin;
use std::str::FromStr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant, SystemTime};
use std::{fmt, io};

use bytes::Bytes;
use futures_core::Stream;
use gossiper_member::format::meaning::Meaning;
use gossiper_member::log::{Log, Stored, Yield};
pub use gossiper_member::model::message_id::{MessageId, ParseError};
use gossiper_member::model::numbers;
use gossiper_member::model::selection::Selection;

use crate::follow::{Begin, Bookmark};
use crate::reading::{Names, Reading};

/// A position in one node's log. It is only valid on that node; a [`Bookmark`] is valid on all.
///
/// An application can store the position of the last message it handled, and resume there after a
/// restart.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Position {
    /// The epoch in which the position came into use.
    pub(crate) epoch: u32,
    pub(crate) position: numbers::Position,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{}", self.epoch, self.position)
    }
}

impl FromStr for Position {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        Ok(text.parse::<Bookmark>()?.position())
    }
}

/// Where a subscription begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Since {
    /// At the oldest message that the node has.
    Start,
    /// After this message.
    After(Position),
    /// At the next message that arrives. At a node that hasn't [caught up](crate::Gossiper::catch_up), that
    /// includes old messages.
    Now,
}

/// A message that a subscriber receives.
#[derive(Clone, Eq, Debug)]
#[non_exhaustive]
pub struct Message {
    /// Identifies the message in the whole cluster.
    pub id: MessageId,
    /// The name of the member that published it.
    pub publisher: Arc<str>,
    /// The person or program for which it did that. See [`Topic::by`](crate::Topic::by).
    pub author: Option<Arc<str>>,
    /// The topic.
    pub topic: Arc<str>,
    /// When it was published, by the publisher's clock.
    pub time: SystemTime,
    /// Where to resume after this message.
    pub position: Position,
    /// The published bytes.
    pub payload: Bytes,
    /// The key that it [sets](crate::Topic::set) or removes.
    pub key: Option<Arc<str>>,
    /// How long the value lasts. It is zero if the message removes its key.
    pub lifetime: Option<Duration>,
    /// The name of its [request](crate::Topic::publish_once).
    pub request: Option<Arc<str>>,
    /// Of a change of a key: all nodes order its changes by this, and then by id. The last one wins.
    pub version: Option<u64>,
    /// When this node ends its TTL. A value that was replaced before it was read has none. It depends on the
    /// moment of the read, so comparisons ignore it.
    pub expires: Option<Instant>,
}

impl PartialEq for Message {
    fn eq(&self, other: &Self) -> bool {
        let Self {
            id,
            publisher,
            author,
            topic,
            time,
            position,
            payload,
            key,
            lifetime,
            request,
            version,
            expires: _,
        } = self;
        (id, publisher, author, topic, time, position)
            == (
                &other.id,
                &other.publisher,
                &other.author,
                &other.topic,
                &other.time,
                &other.position,
            )
            && (payload, key, lifetime, request, version)
                == (&other.payload, &other.key, &other.lifetime, &other.request, &other.version)
    }
}

impl Message {
    pub(crate) fn new(
        log: &Log,
        names: &Names,
        topic: Arc<str>,
        position: Position,
        stored: Stored,
    ) -> Self {
        let Stored { id, record } = stored;
        let name = log.sources().name((id.origin, id.incarnation));
        let (key, version, lifetime_ms, request) = match record.meaning() {
            Some(Meaning::Value { key, version, lifetime_ms, .. }) => {
                (Some(key), Some(version.0), lifetime_ms, None)
            }
            Some(Meaning::Request { name, .. }) => (None, None, None, Some(name)),
            Some(Meaning::Clear { .. }) | None => (None, None, None, None),
        };
        let expires = key.as_ref().filter(|_| lifetime_ms > Some(0)).and_then(|key| {
            let now = Instant::now();
            now.checked_add(log.ttl_left(&topic, key, id, now)?)
        });
        Self {
            id: MessageId(id),
            publisher: name.unwrap_or_else(|| names(id.origin)),
            author: record.author().map(Arc::from),
            topic,
            time: SystemTime::UNIX_EPOCH + Duration::from_millis(record.time_ms()),
            position,
            payload: record.payload(),
            key,
            lifetime: lifetime_ms.map(Duration::from_millis),
            request,
            version,
            expires,
        }
    }
}

/// An event of a subscription.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// The next message.
    Message(Message),
    /// The next messages expired before the subscriber got them, or this node's disk has lost them.
    /// Or the node has stopped waiting for a message, which may still come. The subscription continues
    /// with the oldest one that is left.
    Truncated {
        /// The position of the last of these messages.
        upto: Position,
    },
}

/// The reason why a subscription can't begin.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SubscribeError {
    /// The position comes from another node, or is newer than this node's data, which was lost or
    /// restored from a backup. Begin at [`Since::Start`], and skip messages whose ids you already have.
    #[error("this node doesn't know the position")]
    UnknownPosition,
}

/// Yields each message of a topic once, and each publisher's messages in order.
///
/// It ends when the node shuts down, or after an error. An error means that the node can't read the
/// next message from its disk.
pub struct Subscription {
    reading: Reading,
    topic: Arc<str>,
    /// Whether it waits for new messages.
    is_live: bool,
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("topic", &self.topic).finish_non_exhaustive()
    }
}

impl Subscription {
    pub(crate) fn new(
        log: Log,
        topic: &str,
        since: Since,
        is_live: bool,
        names: Names,
    ) -> Result<Self, SubscribeError> {
        let topic: Arc<str> = topic.into();
        let mut reading =
            Reading::new(log, Selection::Topic(topic.clone()), Begin::from(since).0, names);
        reading.cursor.stay_at_node();
        let subscription = Self { reading, topic, is_live };
        match since {
            Since::After(position) if subscription.position() != position => {
                Err(SubscribeError::UnknownPosition)
            }
            _ => Ok(subscription),
        }
    }

    /// Waits for the next event. This method is cancel safe.
    pub async fn next(&mut self) -> Option<io::Result<Event>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// The current position. To resume with the next event, subscribe [after](Since::After) it.
    #[must_use]
    pub fn position(&self) -> Position {
        self.reading.at(self.reading.cursor.position())
    }
}

impl Stream for Subscription {
    type Item = io::Result<Event>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { reading, is_live, .. } = self.get_mut();
        while let Some(next) = ready!(reading.poll(context, *is_live)?) {
            return Poll::Ready(Some(Ok(match next {
                Yield::Message(offset, stored) => Event::Message(reading.message(offset, stored)),
                Yield::Truncated(offset) => Event::Truncated { upto: reading.at(offset) },
                Yield::Ended { .. }
                | Yield::TopicRemoved { .. }
                | Yield::Damaged { .. }
                | Yield::Resumed(_)
                | Yield::Restarted
                | Yield::Live => {
                    continue;
                }
            })));
        }
        Poll::Ready(None)
    }
}

#[cfg(test)]
mod tests;
