//! Channels: live traffic for a backplane. This is the daemon's side of its Redis protocol, and may change.
//!
//! A channel is [a topic](topic_of). A message that is [published](Pipeline) on it is stored and spread like
//! all others, but has a lifetime of its own. One [`Tail`] per node yields the new messages of all topics.

use std::borrow::Cow;
use std::mem;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use data_encoding::HEXLOWER;
pub use gossiper_member::format::census::{Kind, NAME_BYTES_MAX, NAMES_MAX};
pub use gossiper_member::format::topic_filter::TopicFilter;
use gossiper_member::log::{self, Log, Taken};
pub use gossiper_member::log::{Affected, Lagged};
use gossiper_member::model::selection::INTERNAL;
use gossiper_member::node::Input;
pub use gossiper_member::node::Subscribers;
use sha2::{Digest as _, Sha256};

pub use self::census::CensusError;
pub use crate::freezes::{Freeze, Freezes, Mark};
use crate::record::{Lifetime, ShortLived, ShortLivedBatch, TOPIC_BYTES_MAX};
use crate::{Author, Gossiper, PublishError, Receipt};

mod census;

/// The default lifetime of a message.
pub const LIFETIME: Duration = Duration::from_secs(60);
/// The largest payload that every member accepts from its peers, whatever its own clients may publish.
pub const PAYLOAD_MAX: usize = 8 << 20;
/// The longest name of a channel. Each of its messages carries it.
pub const CHANNEL_BYTES_MAX: usize = 64 << 10;
/// The topics that stand for other names begin with this. The hash follows in 64 hex digits.
pub const HASHED: &str = "sha256.";

/// The topic of a channel, which no other channel has, and which is never internal.
///
/// The topic has the channel's name, if that is a valid name for a topic. Otherwise, the topic is called
/// `sha256.` followed by the SHA-256 of the channel's name in lower-case hex. A channel whose name already
/// has that form is hashed, too, so that two channels never share a topic.
#[must_use]
pub fn topic_of(channel: &[u8]) -> Cow<'_, str> {
    if (1..=TOPIC_BYTES_MAX).contains(&channel.len())
        && let Ok(name) = str::from_utf8(channel)
        && !name.starts_with(INTERNAL)
        && !is_hashed(name)
    {
        return Cow::Borrowed(name);
    }
    Cow::Owned(HASHED.to_owned() + &HEXLOWER.encode(&Sha256::digest(channel)))
}

fn is_hashed(topic: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    topic.strip_prefix(HASHED).is_some_and(|hash| hash.len() == 64 && hash.bytes().all(is_digit))
}

impl Gossiper {
    /// Returns an empty pipeline for messages with this lifetime.
    #[doc(hidden)]
    #[must_use]
    pub fn pipeline(&self, lifetime: Duration, author: Option<&Author>) -> Pipeline {
        Pipeline {
            gossiper: self.clone(),
            lifetime: Lifetime::new(lifetime),
            author: author.cloned(),
            payload_max: self.0.payload_max,
            records: ShortLivedBatch::default(),
            received: None,
            time_ms: 0,
        }
    }

    /// Begins a tail with the next message that becomes visible. It leaves out those older than `max_age`.
    #[doc(hidden)]
    #[must_use]
    pub fn tail(&self, max_age: Duration) -> Tail {
        let log = self.0.log.clone();
        let handle = TailHandle { tail: log.tail(max_age, Instant::now()), log };
        Tail { handle, position: 0, held: Vec::new() }
    }

    /// The times in which this node didn't run.
    #[doc(hidden)]
    #[must_use]
    pub fn freezes(&self) -> &Freezes {
        self.0.links.freezes()
    }

    /// How many short-lived messages have expired before this node could deliver them, since its start.
    #[doc(hidden)]
    #[must_use]
    pub fn messages_too_old(&self) -> u64 {
        self.0.log.too_old()
    }
}

/// Collects short-lived messages for any channels, and publishes them in order with one sync.
#[derive(Debug)]
pub struct Pipeline {
    gossiper: Gossiper,
    lifetime: Lifetime,
    author: Option<Author>,
    payload_max: usize,
    records: ShortLivedBatch,
    /// When these count as published.
    time_ms: u64,
    /// See [`backdate`](Self::backdate).
    received: Option<Instant>,
}

impl Pipeline {
    /// Replaces the node's limit on the size of a payload, up to [`PAYLOAD_MAX`].
    #[must_use]
    pub fn payload_max(mut self, bytes: usize) -> Self {
        self.payload_max = bytes.min(PAYLOAD_MAX);
        self
    }

    /// The messages up to the next [`submit`](Self::submit) age from this time, and not from their first
    /// [`push`](Self::push). Call it while the pipeline is empty.
    pub fn backdate(&mut self, received: Instant) {
        debug_assert!(self.is_empty(), "its messages have one time");
        self.received = Some(received);
    }

    /// Adds a message.
    ///
    /// # Errors
    ///
    /// If the channel's name or the payload is too long. A name that differs from its topic's counts as payload.
    pub fn push(
        &mut self,
        channel: &[u8],
        payload: &[u8],
        is_sharded: bool,
    ) -> Result<(), PublishError> {
        if channel.len() > CHANNEL_BYTES_MAX {
            return Err(PublishError::TopicTooLong);
        }
        let topic = topic_of(channel);
        let channel = matches!(topic, Cow::Owned(_)).then_some(channel);
        let len = payload.len() + channel.map_or(0, <[u8]>::len);
        let max = self.payload_max;
        if len > max {
            return Err(PublishError::TooLarge { len, max });
        }
        if self.is_empty() {
            let waited = self.received.get_or_insert_with(Instant::now).elapsed();
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            self.time_ms = now.saturating_sub(waited).as_millis() as u64;
        }
        let author = self.author.as_ref().map(Author::as_str);
        let fields = ShortLived { lifetime: self.lifetime, channel, is_sharded, author };
        self.records.push(&topic, self.time_ms, payload, fields);
        Ok(())
    }

    /// How many messages it has.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.count()
    }

    /// Whether it has no message.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The size of its messages.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.records.bytes()
    }

    /// Publishes the pipeline's messages, and empties the pipeline. This waits only while too many messages
    /// wait for the disk, and is cancel safe. The receipt ends when all of them are stored, with the id of
    /// the last one.
    ///
    /// # Errors
    ///
    /// If a member's version can't read them, or the node has shut down.
    ///
    /// # Panics
    ///
    /// If it is empty.
    pub async fn submit(&mut self) -> Result<Receipt, PublishError> {
        assert!(!self.is_empty(), "a receipt needs a message");
        let space = self.gossiper.room_in_queue(self.len(), self.bytes());
        let space = self.gossiper.0.queue.clone().acquire_many_owned(space).await;
        let records = mem::take(&mut self.records).into_records();
        let received = self.received.take().expect("the first message has set it");
        let input = |publisher| Input::PublishAll { records, received, publisher };
        self.gossiper.request(input, space.ok())
    }
}

/// Yields the new messages of all topics in the order of this node's log, except for the node's own topics.
///
/// It leaves out changes of keys, removals of topics, messages from before the node's start, and messages that are
/// older than their lifetime or than its maximum age. A message is in it before its [`Receipt`] ends. While the node
/// catches up, short-lived messages overtake the others, in order among themselves.
#[derive(Debug)]
pub struct Tail {
    handle: TailHandle,
    position: u64,
    /// The messages that follow a [`Lagged`] of [`next`](Self::next).
    held: Vec<Live>,
}

/// Everything since the last look at a [`Tail`]. The two notices come before the messages.
#[derive(Debug, Default)]
pub struct News {
    /// Messages never reached this node, or became too old before the tail could yield them.
    pub lost: Affected,
    /// The reader was too slow for messages.
    pub lagged: Affected,
    /// In the order of the tail.
    pub messages: Vec<Live>,
}

/// Tells other tasks how far a [`Tail`] goes. The tail collects messages until all handles are dropped.
#[derive(Clone, Debug)]
pub struct TailHandle {
    tail: log::Tail,
    log: Log,
}

impl Tail {
    /// Waits for messages or notices, and returns all that there are, until the node shuts down.
    /// This method is cancel safe.
    pub async fn news(&mut self) -> Option<News> {
        if !self.held.is_empty() {
            return Some(News { messages: mem::take(&mut self.held), ..News::default() });
        }
        loop {
            let taken;
            (taken, self.position) = self.handle.tail.take(Instant::now());
            match taken {
                Taken::News(log::News { lost, lagged, messages }) => {
                    let messages = messages.into_iter().map(Live).collect();
                    return Some(News { lost, lagged, messages });
                }
                Taken::Nothing(news) => news.await,
                Taken::Closed => return None,
            }
        }
    }

    /// Like [`news`](Self::news), but without the topics of notices, and without those of lost messages.
    ///
    /// After [`Lagged`], the tail goes on behind the messages that it has dropped.
    pub async fn next(&mut self) -> Option<Result<Vec<Live>, Lagged>> {
        let News { lagged, messages, .. } = self.news().await?;
        if lagged.is_empty() {
            return Some(Ok(messages));
        }
        self.held = messages;
        Some(Err(Lagged))
    }

    /// The messages before this serial were yielded or dropped.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.held.first().map_or(self.position, Live::serial)
    }

    /// See [`TailHandle::end`].
    #[must_use]
    pub fn end(&self) -> u64 {
        self.handle.end()
    }

    /// Returns a handle for other tasks.
    #[must_use]
    pub fn handle(&self) -> TailHandle {
        self.handle.clone()
    }
}

impl TailHandle {
    /// The serial of the next message that becomes visible.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.tail.end()
    }

    /// See [`Gossiper::messages_too_old`].
    #[must_use]
    pub fn too_old(&self) -> u64 {
        self.log.too_old()
    }
}

/// How a message was published.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Door {
    /// On a channel.
    Channel,
    /// On a shard channel.
    Shard,
    /// In a [`Topic`](crate::Topic).
    Topic,
}

/// A message from a [`Tail`].
#[derive(Clone, Debug)]
pub struct Live(log::Live);

impl Live {
    /// The name of its topic.
    #[must_use]
    pub fn topic(&self) -> &str {
        self.0.record.topic()
    }

    /// The name of its channel. `None` if it was published in the topic of a hashed name, which doesn't tell it.
    #[must_use]
    pub fn channel(&self) -> Option<Bytes> {
        let (record, topic) = (&self.0.record, self.topic());
        if is_hashed(topic) {
            // Permissions go by the topic, so a name counts only if it belongs there.
            return record.channel().filter(|channel| topic_of(channel) == topic);
        }
        (!topic.is_empty()).then(|| record.as_bytes().slice_ref(topic.as_bytes()))
    }

    /// The bytes that were published.
    #[must_use]
    pub fn payload(&self) -> Bytes {
        self.0.record.payload()
    }

    /// How it was published.
    #[must_use]
    pub fn door(&self) -> Door {
        match self.0.record.lifetime() {
            None => Door::Topic,
            Some(_) if self.0.record.is_sharded() => Door::Shard,
            Some(_) => Door::Channel,
        }
    }

    /// How long before the tail yielded it it was published.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.0.age
    }

    /// The tail numbers its messages from 0.
    #[must_use]
    pub fn serial(&self) -> u64 {
        self.0.serial
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_channel_is_the_topic_of_its_name_or_of_its_hash() {
        for name in ["a", "socket.io#/#room 1#", "*.>", "a\0", "sha256.00", &"ä".repeat(127)] {
            assert_eq!(topic_of(name.as_bytes()), name);
        }
        let empty = "sha256.e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(topic_of(b""), empty);
        let odd = [&b""[..], b"\xff", b"\0readers", &[b'a'; 256], &[b'a'; 257], empty.as_bytes()];
        let topics = BTreeSet::from_iter(odd.map(topic_of));
        assert!(topics.len() == odd.len() && topics.iter().all(|topic| is_hashed(topic)));
    }
}
