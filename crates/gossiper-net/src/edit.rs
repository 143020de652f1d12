//! Writes with a condition, an idempotency key, or an author.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gossiper_member::format::meaning::Draft;
use gossiper_member::format::record::AUTHOR_BYTES_MAX;
use gossiper_member::node::{Condition, OneOf};
use tokio::time::{sleep, timeout};

use crate::subscription::MessageId;
use crate::topic::{PublishError, Receipt, Sent, Topic, check_key};

/// A stored change is visible after this time. The reorder buffer holds it back for a minute at most.
const SHOWN_WITHIN: Duration = Duration::from_secs(120);

/// The name of a person or a program, for [`Topic::by`]. Create it with [`str::parse`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Author(Arc<str>);

/// The text can't be the name of an [`Author`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a name has 1 to {AUTHOR_BYTES_MAX} bytes, and no control characters")]
#[non_exhaustive]
pub struct InvalidAuthor;

impl FromStr for Author {
    type Err = InvalidAuthor;

    fn from_str(name: &str) -> Result<Self, InvalidAuthor> {
        if !(1..=AUTHOR_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
            return Err(InvalidAuthor);
        }
        Ok(Self(name.into()))
    }
}

impl Author {
    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Topic {
    /// Returns the same topic, whose messages and changes record this [author](crate::Message::author).
    #[must_use]
    pub fn by(&self, author: Author) -> Self {
        Self { author: Some(author), ..self.clone() }
    }

    /// Begins a write to a key that can have a condition and an idempotency key.
    ///
    /// ```no_run
    /// # use gossiper_net::{PublishError, Topic};
    /// # async fn example(config: Topic) -> Result<(), Box<dyn std::error::Error>> {
    /// let old = config.entry("site.conf")?.map(|entry| entry.id);
    /// match config.edit("site.conf").if_unchanged(old).set("listen 80;").await {
    ///     Err(PublishError::Unmet { .. }) => println!("someone else has changed it"),
    ///     result => _ = result?,
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn edit(&self, key: &str) -> Edit {
        Edit {
            topic: self.clone(),
            key: key.into(),
            condition: None,
            request: None,
            hold_ttl: None,
        }
    }
}

/// A write to one key. See [`Topic::edit`].
///
/// **A condition is no lock.** Only this node checks the condition. If two writes at this node expect the
/// same value, one of them fails. But if they go to two nodes, both can succeed, and then the last writer
/// wins. The key's history shows such a conflict.
#[derive(Clone, Debug)]
#[must_use = "nothing is written before `set`, `set_for`, `remove`, or `release`"]
pub struct Edit {
    topic: Topic,
    key: String,
    condition: Option<Condition>,
    request: Option<String>,
    /// The TTL of the hold that this write ends.
    hold_ttl: Option<Duration>,
}

impl Edit {
    /// Writes only if the key's value has one of these [ids](crate::Message::id). This replaces
    /// [`if_present`](Self::if_present).
    pub fn if_match(mut self, ids: impl IntoIterator<Item = MessageId>) -> Self {
        self.condition.get_or_insert_default().if_match = Some(values(ids));
        self
    }

    /// Writes only if the key has a value. This replaces [`if_match`](Self::if_match).
    pub fn if_present(mut self) -> Self {
        self.condition.get_or_insert_default().if_match = Some(OneOf::Any);
        self
    }

    /// Writes only if the key has no value with one of these ids. This replaces
    /// [`if_absent`](Self::if_absent).
    pub fn if_none_match(mut self, ids: impl IntoIterator<Item = MessageId>) -> Self {
        self.condition.get_or_insert_default().if_none_match = Some(values(ids));
        self
    }

    /// Writes only if the key has no value. This replaces [`if_none_match`](Self::if_none_match).
    pub fn if_absent(mut self) -> Self {
        self.condition.get_or_insert_default().if_none_match = Some(OneOf::Any);
        self
    }

    /// Writes only if the key is as a read has found it: with the value of this id, or without a value.
    pub fn if_unchanged(self, id: Option<MessageId>) -> Self {
        match id {
            Some(id) => self.if_match([id]),
            None => self.if_absent(),
        }
    }

    /// Gives the write an idempotency key, so that it can be retried after an error.
    ///
    /// For an hour, a node that has the first attempt returns its id and writes nothing, even if the key has
    /// changed since. Another node accepts the retry as a new write.
    pub fn once(mut self, request: &str) -> Self {
        self.request = Some(request.into());
        self
    }

    /// Like [`Topic::set`].
    ///
    /// # Errors
    ///
    /// Also if the condition is [unmet](PublishError::Unmet), or if the idempotency key was used for
    /// [another write](PublishError::Conflict) to this key.
    pub async fn set(self, value: impl Into<Bytes>) -> Result<Sent, PublishError> {
        self.write(None, value.into()).await
    }

    /// Like [`Topic::set_for`].
    ///
    /// # Errors
    ///
    /// Like [`set`](Self::set).
    pub async fn set_for(
        self,
        value: impl Into<Bytes>,
        lifetime: Duration,
    ) -> Result<Sent, PublishError> {
        self.write(Some(ttl_ms(lifetime)), value.into()).await
    }

    /// Like [`Topic::remove`].
    ///
    /// # Errors
    ///
    /// Like [`set`](Self::set).
    pub async fn remove(self) -> Result<Sent, PublishError> {
        self.write(Some(0), Bytes::new()).await
    }

    /// Removes a key that its holder has renewed with this `ttl`, as the end of a [`Hold`](crate::Hold) does.
    ///
    /// Subscribers and watchers get an ordinary removal. But nodes remember the key only for as long as an expired one:
    /// for `ttl` and another hour, or until the topic's retention has passed the removal. If this node knows a value of the key
    /// that lasts longer, the removal lasts as long as that value. Use [`remove`](Self::remove) for a key that may have a
    /// value without a TTL at another node.
    ///
    /// # Errors
    ///
    /// Like [`set`](Self::set).
    pub async fn release(self, ttl: Duration) -> Result<Sent, PublishError> {
        Self { hold_ttl: Some(ttl), ..self }.remove().await
    }

    /// Passes the write to the node without waiting for the disk. The node stores the writes in the order in which these calls
    /// have returned. Without a value, the write removes the key.
    #[doc(hidden)]
    pub async fn enqueue(
        self,
        value: Option<Bytes>,
        lifetime: Option<Duration>,
    ) -> Result<Enqueued, PublishError> {
        let lifetime_ms = if value.is_some() { lifetime.map(ttl_ms) } else { Some(0) };
        self.begin(lifetime_ms, value.unwrap_or_default()).await
    }

    async fn write(self, lifetime_ms: Option<u64>, payload: Bytes) -> Result<Sent, PublishError> {
        self.begin(lifetime_ms, payload).await?.finish().await
    }

    async fn begin(
        self,
        lifetime_ms: Option<u64>,
        payload: Bytes,
    ) -> Result<Enqueued, PublishError> {
        let Self { topic, key, condition, request, hold_ttl } = self;
        let key = check_key(&key)?;
        let meaning = match &request {
            Some(name) => {
                Draft::value_once(&topic.name, key, lifetime_ms, check_key(name)?, &payload)
            }
            None => Draft::value(key, lifetime_ms),
        };
        let meaning = match hold_ttl {
            Some(ttl) => meaning.ending_hold(ttl_ms(ttl)),
            None => topic.with_checksum(meaning, key, &payload),
        };
        if condition.is_some() {
            topic.gossiper.wait_for_values().await?;
            // A key that this node lacks may have a value, and `if_absent` would overwrite that value.
            if let Err(error) = topic.gossiper.require_all_keys()
                && topic.gossiper.0.log.value(&topic.name, key, std::time::Instant::now()).is_none()
            {
                return Err(error.into());
            }
        }
        let receipt = topic.enqueue_if(&payload, meaning.clone(), condition).await?;
        Ok(Enqueued { topic, meaning, has_request: request.is_some(), receipt })
    }
}

/// A write that has its place in the node's queue. See [`Edit::enqueue`].
#[doc(hidden)]
#[derive(Debug)]
pub struct Enqueued {
    topic: Topic,
    meaning: Draft,
    has_request: bool,
    receipt: Receipt,
}

impl Enqueued {
    /// Waits until the write is stored, and reads find it.
    pub async fn finish(self) -> Result<Sent, PublishError> {
        let Self { topic, meaning, has_request, receipt } = self;
        let sent = topic.outcome_of(receipt).await?;
        let log = &topic.gossiper.0.log;
        let shown = async {
            // A retry can find its first attempt only as an idempotency key, without the message.
            while !log.has_shown(&topic.name, sent.id().0)
                && log.first_attempt(&topic.name, &meaning).is_none()
            {
                sleep(Duration::from_millis(10)).await;
            }
        };
        if has_request {
            // The node may just have forgotten that key, too.
            _ = timeout(SHOWN_WITHIN, shown).await;
        } else {
            shown.await;
        }
        Ok(sent)
    }
}

/// A TTL of 0 would remove the key.
fn ttl_ms(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX).max(1)
}

fn values(ids: impl IntoIterator<Item = MessageId>) -> OneOf {
    OneOf::Of(ids.into_iter().map(|id| id.0).collect())
}
