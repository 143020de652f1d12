//! Subscriptions to several topics, or to the newest values of keys.

use std::future::poll_fn;
use std::pin::Pin;
use std::str::FromStr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{fmt, io};

use futures_core::Stream;
use gossiper_member::format::bookmark;
use gossiper_member::log::{self, Known, MergeKey, Watch, Yield};
use gossiper_member::model::selection::{self, Selection};

use crate::reading::Reading;
use crate::subscription::{Message, MessageId, ParseError, Position, Since};
use crate::{Closed, Gossiper};

/// A position that every node accepts. As text, it has at most 1,000 characters.
///
/// A subscriber that resumes at another node misses nothing. In two cases, it can get messages again, with
/// the same ids. Either the first node had given up on an earlier message of the same publisher, or the
/// topics have more than 34 publishers, whose last messages reached the two nodes in different orders.
///
/// Use it with the same topics as the subscription that it comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bookmark(pub(crate) bookmark::Bookmark);

impl Bookmark {
    /// Its short form, which only the node that gave it out accepts.
    #[must_use]
    pub fn position(&self) -> Position {
        Position { epoch: self.0.epoch, position: self.0.position }
    }
}

impl From<Position> for Bookmark {
    fn from(Position { epoch, position }: Position) -> Self {
        Self(bookmark::Bookmark { epoch, position, read: None })
    }
}

impl fmt::Display for Bookmark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Bookmark {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        text.parse().map(Self).map_err(|_| ParseError)
    }
}

/// Where a [`Follower`] begins. It can be made from a [`Since`] or a [`Bookmark`].
#[derive(Clone, Debug)]
pub struct Begin(pub(crate) log::Begin);

impl Begin {
    /// With the newest value of each key, and then the changes. Other messages are left out.
    pub const LATEST: Self = Self(log::Begin::Latest);
    /// The same for a subscriber that still has values from an earlier subscription. It first gets
    /// [`Update::Restarted`], and the removed keys that the node remembers.
    pub const LATEST_AGAIN: Self = Self(log::Begin::LatestAgain);

    /// Like [`LATEST_AGAIN`](Self::LATEST_AGAIN), with the last [bookmark](Follower::bookmark) of the
    /// earlier subscription. Of the keys that were removed or have expired, the follower gets only those
    /// that ended after the bookmark. If the node doesn't know the bookmark, the follower gets all such
    /// keys that the node remembers.
    #[must_use]
    pub fn latest_after(bookmark: Bookmark) -> Self {
        Self(log::Begin::Watch(Watch { known: Known::Upto(bookmark.0), ..Watch::default() }))
    }

    /// Follows the newest values of the keys that begin with a prefix. The first values come sorted by key.
    ///
    /// A prefix works only when following the newest values. So this method turns a bookmark into
    /// [`latest_after`](Self::latest_after), and a beginning in the history or at the present into
    /// [`LATEST`](Self::LATEST).
    #[must_use]
    pub fn with_prefix(self, prefix: &str) -> Self {
        let known = match self.0 {
            log::Begin::Watch(watch) => watch.known,
            log::Begin::LatestAgain => Known::Something,
            log::Begin::After(bookmark) => Known::Upto(bookmark),
            _ => Known::Nothing,
        };
        Self(log::Begin::Watch(Watch { known, prefix: prefix.into(), ..Watch::default() }))
    }

    /// Lets a follower of the newest values leave out what it has; see the fields of `Watch`. Call this last.
    #[doc(hidden)]
    #[must_use]
    pub fn leaving_out(self, away: Option<Duration>, skips_renewals: bool) -> Self {
        let watch = match self.0 {
            log::Begin::Watch(watch) => watch,
            log::Begin::Latest => Watch::default(),
            log::Begin::LatestAgain => Watch { known: Known::Something, ..Watch::default() },
            _ => return self,
        };
        Self(log::Begin::Watch(Watch { away, skips_renewals, ..watch }))
    }

    /// Lets the first values of a [prefix](Self::with_prefix) come in the order that is cheapest to read. Call this after that.
    #[doc(hidden)]
    #[must_use]
    pub fn in_any_order(mut self) -> Self {
        if let log::Begin::Watch(watch) = &mut self.0 {
            watch.takes_any_order = true;
        }
        self
    }

    /// Lets a follower of the newest values get [`Update::TopicRemoved`]. Call this after [`leaving_out`](Self::leaving_out).
    #[doc(hidden)]
    #[must_use]
    pub fn with_removed_topics(mut self) -> Self {
        if let log::Begin::Watch(watch) = &mut self.0 {
            watch.wants_removed_topics = true;
        }
        self
    }
}

impl From<Since> for Begin {
    fn from(since: Since) -> Self {
        match since {
            Since::Start => Self(log::Begin::Start),
            Since::Now => Self(log::Begin::Now),
            Since::After(position) => Bookmark::from(position).into(),
        }
    }
}

impl From<Bookmark> for Begin {
    fn from(bookmark: Bookmark) -> Self {
        Self(log::Begin::After(bookmark.0))
    }
}

/// An event of a [`Follower`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Update {
    /// The next message, or the next value of a key.
    Message(Message),
    /// Only when following the newest values: a key was removed, or its TTL has ended.
    /// [`Follower::ending`] says which.
    Removed {
        /// The key's topic.
        topic: Arc<str>,
        /// The key.
        key: Arc<str>,
    },
    /// Only when following the newest values: the disk has damaged the value of this key, and no member has
    /// sent a copy. The key isn't gone. Its value comes when it is repaired or set again, and
    /// [`Live`](Self::Live) waits for that.
    Damaged {
        /// The key's topic.
        topic: Arc<str>,
        /// The key.
        key: Arc<str>,
    },
    /// Messages may be missing here. See [`Event::Truncated`](crate::Event::Truncated).
    Truncated,
    /// The subscription begins again, because the node doesn't know its position. Skip the ids that you
    /// already have. When following the newest values, keys that don't come again before
    /// [`Live`](Self::Live) are gone.
    Restarted,
    /// The history is over: the subscriber has everything that the node had when it subscribed.
    Live,
    /// The digest of the values that a follower has [left out](Begin::leaving_out).
    #[doc(hidden)]
    Resumed(u64),
    /// A topic's tombstone, which covers its values up to this version. See [`Begin::with_removed_topics`].
    #[doc(hidden)]
    TopicRemoved(Arc<str>, u64),
}

/// Why a key has no value any more. See [`Follower::ending`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Ending {
    /// Whether its TTL has ended, or it was removed.
    pub reason: EndReason,
    /// The [version](Message::version) of the removal, or of the value that has expired.
    pub version: Option<u64>,
    /// The id of that change. There is none if the key went with its topic, and then the removal covers all
    /// changes of this version.
    pub id: Option<MessageId>,
}

/// The cause of an [`Ending`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EndReason {
    /// The value's TTL has ended.
    Expired,
    /// The key was removed, by itself or with its topic.
    Removed,
}

impl Ending {
    fn new(ending: log::Ending) -> Self {
        let reason = match ending.reason {
            log::EndReason::Expired => EndReason::Expired,
            log::EndReason::Removed => EndReason::Removed,
        };
        Self { reason, version: Some(ending.version.0), id: ending.id.map(MessageId) }
    }
}

/// A pattern for topics isn't valid.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct PatternError(pub(crate) String);

/// Returns the [pattern](Gossiper::follow) that matches only this topic.
#[must_use]
pub fn literal(topic: &str) -> String {
    selection::escape(topic)
}

/// Yields each message of its topics once, and each publisher's messages in order.
///
/// It ends when the node shuts down, or after an error. An error means that the node can't read the
/// next message from its disk.
pub struct Follower {
    reading: Reading,
    /// At a node without values, a watcher of keys only begins when they are there.
    delayed: Option<Delayed>,
    /// Why the last update has removed a key.
    ending: Option<Ending>,
}

type Delayed = Pin<Box<dyn Future<Output = Result<Reading, Closed>> + Send + Sync>>;

impl fmt::Debug for Follower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follower").finish_non_exhaustive()
    }
}

impl Gossiper {
    /// Subscribes to all topics that match any of these patterns, including later ones.
    ///
    /// As in NATS, dots divide a name into parts. `*` stands for one part, and `>` at the end for one or
    /// more. A backslash makes the next character an ordinary one; see [`literal`].
    ///
    /// # Errors
    ///
    /// If a pattern isn't valid.
    pub fn follow(
        &self,
        patterns: impl IntoIterator<Item: Into<String>>,
        begin: impl Into<Begin>,
    ) -> Result<Follower, PatternError> {
        let patterns = Vec::from_iter(patterns.into_iter().map(Into::into));
        Ok(self.follower(Selection::parse(&patterns).map_err(PatternError)?, begin.into()))
    }

    pub(crate) fn follower(&self, selection: Selection, begin: Begin) -> Follower {
        let follows_keys =
            !matches!(begin.0, log::Begin::Start | log::Begin::Now | log::Begin::After(_));
        let members = self.0.board.members().filter(|_| self.lacks_past_of(&begin.0));
        let (log, names) = (self.0.log.clone(), self.names());
        let start =
            move || Reading::new(log.clone(), selection.clone(), begin.0.clone(), names.clone());
        let reading = start();
        let mut delayed = None;
        if members.is_some() || follows_keys && self.require_all_keys().is_err() {
            let values = self.0.board.all_keys();
            delayed = Some(Box::pin(async move {
                if let Some(members) = members {
                    members.await;
                }
                values.await.map(|()| start())
            }) as Delayed);
        }
        Follower { reading, delayed, ending: None }
    }

    /// Whether a watcher has values that can't come from this node's log. That shows that there was a cluster
    /// before, even if the node has no address to join.
    fn lacks_past_of(&self, begin: &log::Begin) -> bool {
        match begin {
            log::Begin::Watch(Watch { known: Known::Upto(bookmark), .. }) => {
                !self.0.log.knows(bookmark.epoch, bookmark.position)
            }
            log::Begin::Watch(Watch { known: Known::Something, .. }) | log::Begin::LatestAgain => {
                self.0.board.is_new()
            }
            _ => false,
        }
    }
}

impl Follower {
    /// Waits for the next event. This method is cancel safe.
    pub async fn next(&mut self) -> Option<io::Result<Update>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Where to go on with the next event, at any node.
    pub fn bookmark(&mut self) -> Bookmark {
        Bookmark(self.reading.cursor.bookmark())
    }

    /// Why the key has no value any more, if the last update was [`Update::Removed`].
    #[must_use]
    pub fn ending(&self) -> Option<Ending> {
        self.ending
    }

    /// Only when following the newest values: whether the last update takes effect together with the next one.
    ///
    /// A follower can leave out replaced values, so a pointer can come before the newest value of its target.
    /// Keep such updates, and apply them with the first one for which this is `false`. Drop them at
    /// [`Update::Restarted`]. The updates before [`Update::Live`] also belong together, without saying so.
    #[must_use]
    pub fn is_together(&self) -> bool {
        self.reading.cursor.is_together()
    }

    /// Whether it has read events that it hasn't yielded yet, or is reading some from the disk.
    #[doc(hidden)]
    #[must_use]
    pub fn has_read_ahead(&self) -> bool {
        self.reading.is_loading || self.reading.cursor.has_ready()
    }

    /// Reads about this many bytes of the log at once from now on.
    #[doc(hidden)]
    pub fn limit_reads(&mut self, bytes: usize) {
        self.reading.cursor.limit_reads(bytes);
    }

    /// The memory of its queues, without the messages in them.
    #[doc(hidden)]
    #[must_use]
    pub fn queue_bytes(&self) -> usize {
        self.reading.cursor.queue_bytes()
    }

    /// Followers of the same patterns and prefix that have equal keys yield the same from now on.
    #[doc(hidden)]
    #[must_use]
    pub fn merge_key(&self) -> Option<MergeKey> {
        self.reading.cursor.merge_key().filter(|_| self.delayed.is_none())
    }

    /// A copy that goes on by itself.
    ///
    /// # Panics
    ///
    /// If it is a watcher that still waits for the node's first values.
    #[doc(hidden)]
    #[must_use]
    pub fn fork(&self) -> Self {
        assert!(self.delayed.is_none(), "a follower that waits for values can't be copied");
        Self { reading: self.reading.fork(), delayed: None, ending: self.ending }
    }

    /// Whether the follower is still skipping messages that it has already read at another node. While this
    /// is true, those messages come again if you resume at a [`position`](Self::position) instead of a
    /// [`bookmark`](Self::bookmark).
    pub fn is_ahead(&mut self) -> bool {
        self.reading.cursor.is_ahead()
    }

    /// Where to go on with the next event, at this node.
    #[must_use]
    pub fn position(&self) -> Position {
        self.reading.at(self.reading.cursor.position())
    }
}

impl Stream for Follower {
    type Item = io::Result<Update>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { reading, delayed, ending, .. } = self.get_mut();
        if let Some(waiting) = delayed {
            let Ok(started) = ready!(waiting.as_mut().poll(context)) else {
                *delayed = Some(Box::pin(async { Err(Closed) }));
                return Poll::Ready(None);
            };
            (*reading, *delayed) = (started, None);
        }
        Poll::Ready(ready!(reading.poll(context, true)?).map(|next| {
            *ending = None;
            Ok(match next {
                Yield::Message(offset, stored) => Update::Message(reading.message(offset, stored)),
                Yield::Ended { topic, key, ending: cause } => {
                    *ending = Some(Ending::new(cause));
                    Update::Removed { topic, key }
                }
                Yield::TopicRemoved { topic, version } => Update::TopicRemoved(topic, version.0),
                Yield::Damaged { topic, key } => Update::Damaged { topic, key },
                Yield::Truncated(_) => Update::Truncated,
                Yield::Restarted => Update::Restarted,
                Yield::Resumed(digest) => Update::Resumed(digest),
                Yield::Live => Update::Live,
            })
        }))
    }
}
