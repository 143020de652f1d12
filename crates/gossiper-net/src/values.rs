//! Topics that hold state: the newest value of each key.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use std::{io, iter};

use bytes::Bytes;
use gossiper_member::format::meaning::Draft;
use gossiper_member::model::selection::{INTERNAL, Selection};
use gossiper_member::store::is_damage;

use crate::follow::{Begin, Follower};
use crate::storage::now;
use crate::subscription::{Message, MessageId};
use crate::topic::{PublishError, Sent, Topic, check_key};
use crate::{Gossiper, NeverCurrent};

/// How many changes of one removal may wait for the disk. Other publishers wait behind them.
const CHANGES_AT_ONCE: usize = 256;

/// The version and the id of a change. Of two changes of a key, the one with the higher rank wins.
type Rank = (u64, MessageId);

/// A node's view of a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TopicSummary {
    /// The topic's name.
    pub name: Arc<str>,
    /// How many messages it has, including values.
    pub messages: usize,
    /// How many bytes they have, as [`Retention`](crate::Retention) counts them.
    pub bytes: u64,
    /// How many of those bytes are [pinned](crate::Usage): newest values and tombstones.
    pub pinned_bytes: u64,
    /// How many of its keys have a value.
    pub keys: usize,
    /// When its newest message was published, by this node's clock.
    pub newest: SystemTime,
}

/// The disk has damaged the value of a key. The node fetches a copy from its peers, which usually takes a
/// second. Reads return this inside an [`io::Error`]; see [`Damaged::of`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the value of the key {key:?} in {topic:?} is damaged on this node's disk, and no member has sent a \
     copy yet: read it at another node, or set it again"
)]
#[non_exhaustive]
pub struct Damaged {
    /// The key's topic.
    pub topic: Arc<str>,
    /// The key.
    pub key: Arc<str>,
    /// Whether the node still expects a copy. After five seconds without one, it only asks now and then.
    pub is_repairing: bool,
}

impl Damaged {
    /// Finds this in an error of [`Topic::get`], [`Topic::entry`], or [`Topic::entries`].
    #[must_use]
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

impl Gossiper {
    /// The topics that have messages, sorted by name. At a node that joins for the first time, it blocks
    /// until the node [has the values](Self::wait_for_values).
    pub fn topics(&self) -> impl Iterator<Item = TopicSummary> + use<> {
        self.0.board.block_for_values();
        self.topics_from(None)
    }

    /// The [topics](Self::topics) that the node has so far. It never waits, as metrics require.
    #[doc(hidden)]
    pub fn stored_topics(&self) -> impl Iterator<Item = TopicSummary> + use<> {
        self.topics_from(None)
    }

    /// How many messages and bytes those have together. It doesn't look at each.
    #[doc(hidden)]
    #[must_use]
    pub fn stored_total(&self) -> (usize, u64) {
        self.0.log.retained()
    }

    /// The [topics](Self::topics) whose names come after this one.
    pub fn topics_after(&self, name: &str) -> impl Iterator<Item = TopicSummary> + use<> {
        self.0.board.block_for_values();
        self.topics_from(Some(name.into()))
    }

    fn topics_from(
        &self,
        mut last: Option<Arc<str>>,
    ) -> impl Iterator<Item = TopicSummary> + use<> {
        let log = self.0.log.clone();
        iter::from_fn(move || {
            let it = log.next_topic(last.as_deref(), Instant::now())?;
            let (name, newest) = (last.insert(it.name).clone(), SystemTime::now() - it.age);
            Some(TopicSummary {
                name,
                messages: it.messages,
                bytes: it.bytes,
                pinned_bytes: it.pinned_bytes,
                keys: it.keys,
                newest,
            })
        })
    }
}

impl Topic {
    /// Sets the value of a key at every node. When this returns, it is on this node's disk, and
    /// [`get`](Self::get) returns it or a newer one.
    ///
    /// A change wins against every change that its node had seen, whatever the clocks say. Of two
    /// changes that haven't seen each other, all nodes choose the later one by their publishers'
    /// clocks. The newest value of a key never expires.
    ///
    /// # Errors
    ///
    /// Like [`publish`](Self::publish), or if the key isn't valid or [doesn't fit](PublishError::NoSpace).
    pub async fn set(&self, key: &str, value: impl Into<Bytes>) -> Result<Sent, PublishError> {
        let value = value.into();
        self.change(self.with_checksum(Draft::value(check_key(key)?, None), key, &value), value)
            .await
    }

    /// Sets a value that ends after its `lifetime`, unless it is set again before.
    ///
    /// # Errors
    ///
    /// Like [`set`](Self::set).
    pub async fn set_for(
        &self,
        key: &str,
        value: impl Into<Bytes>,
        lifetime: Duration,
    ) -> Result<Sent, PublishError> {
        let lifetime_ms = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX).max(1);
        self.change(Draft::value(check_key(key)?, Some(lifetime_ms)), value.into()).await
    }

    /// Removes a key at every node. They remember that for a year.
    ///
    /// # Errors
    ///
    /// Like [`set`](Self::set).
    pub async fn remove(&self, key: &str) -> Result<Sent, PublishError> {
        self.change(Draft::value(check_key(key)?, Some(0)), Bytes::new()).await
    }

    /// [Removes](Self::remove) each key with a prefix that has a value at this node. Returns how many.
    ///
    /// It isn't atomic. Keys that are set meanwhile may stay, and so do those that haven't reached this node.
    ///
    /// # Errors
    ///
    /// Like [`set`](Self::set), and if the prefix is empty. Some keys may be removed by then.
    pub async fn remove_prefix(&self, prefix: &str) -> Result<usize, PublishError> {
        let prefix = check_key(prefix)?;
        self.gossiper.wait_for_all_keys().await?;
        // Another client could add keys faster than this removes them.
        let most = self.gossiper.0.log.key_count(&self.name);
        let mut tombstones =
            self.keys(prefix, "").take(most).map(|key| Draft::value(&key, Some(0)));
        let mut count = 0;
        loop {
            let some = Vec::from_iter(tombstones.by_ref().take(CHANGES_AT_ONCE));
            if some.is_empty() {
                return Ok(count);
            }
            self.change_all(&some).await?;
            count += some.len();
        }
    }

    /// Removes all messages and keys that this node has of the topic, at every node. The topic can be
    /// used again afterwards. Returns whether it had any.
    ///
    /// Messages that haven't reached this node yet stay. A value that hasn't reached this node stays only
    /// if it is newer than all of the topic's values at this node, or newer than this call.
    ///
    /// # Errors
    ///
    /// Like [`set`](Self::set).
    pub async fn clear(&self) -> Result<bool, PublishError> {
        self.gossiper.wait_for_all_keys().await?;
        let (log, time) = (&self.gossiper.0.log, now().wall());
        self.change_all(&log.removals_ahead(&self.name, time)).await?;
        let parts = log.clearing(&self.name, time);
        self.change_all(&parts).await?;
        Ok(!parts.is_empty())
    }

    /// Publishes changes without a payload. They share their syncs.
    async fn change_all(&self, changes: &[Draft]) -> Result<(), PublishError> {
        for some in changes.chunks(CHANGES_AT_ONCE) {
            let send = |part: &Draft| self.enqueue(self.record(&[]), Some(part.clone()), None);
            for receipt in some.iter().map(send).collect::<Result<Vec<_>, _>>()? {
                self.shown(receipt.await?).await;
            }
        }
        Ok(())
    }

    /// Publishes a change, and waits until it shows here.
    pub(crate) async fn change(
        &self,
        meaning: Draft,
        payload: Bytes,
    ) -> Result<Sent, PublishError> {
        Ok(self.shown(self.submit(&payload, Some(meaning)).await?).await)
    }

    /// A node that was restored from a backup may still lack its own earlier messages.
    pub(crate) async fn shown(&self, sent: Sent) -> Sent {
        while !self.gossiper.0.log.has_shown(&self.name, sent.id().0) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        sent
    }

    /// Returns the value of a key at this node, without asking others. A value that isn't among the
    /// recent messages takes one read from the disk, in the calling thread. At a node that joins for the first
    /// time, it blocks until the node [has the values](Gossiper::wait_for_values).
    ///
    /// # Errors
    ///
    /// If the disk fails, or the value is [damaged](Damaged). Such a key never looks absent or older. A node that
    /// has [never had its cluster's values](NeverCurrent) fails for each key that it lacks.
    pub fn get(&self, key: &str) -> io::Result<Option<Bytes>> {
        Ok(self.entry(key)?.map(|message| message.payload))
    }

    /// Returns the message with the value of a key, which also says who has set it, and when.
    ///
    /// # Errors
    ///
    /// Like [`get`](Self::get).
    pub fn entry(&self, key: &str) -> io::Result<Option<Message>> {
        if !self.gossiper.0.board.has_values() {
            // A node reads its own writes at once. Those from before it lost its data have another number.
            let me = self.gossiper.0.links.with_members(|members| members.me().number);
            let own = self.stored_entry(key)?.filter(|it| it.id.0.origin == me);
            if own.is_some() {
                return Ok(own);
            }
        }
        let is_complete = self.block_for_all_keys();
        match self.stored_entry(key)? {
            None => Ok(is_complete.map(|()| None)?),
            entry => Ok(entry),
        }
    }

    /// Waits for the values, and fails unless the node may then say that a key has none. Internal topics are exempt, because
    /// readers have a wait of their own, and metrics must list them at any time.
    pub(crate) fn block_for_all_keys(&self) -> Result<(), NeverCurrent> {
        if self.name.starts_with(INTERNAL) || self.gossiper.require_all_keys().is_ok() {
            return Ok(());
        }
        self.gossiper.0.board.block_for_values();
        self.gossiper.require_all_keys()
    }

    fn stored_entry(&self, key: &str) -> io::Result<Option<Message>> {
        let log = &self.gossiper.0.log;
        while let Some((offset, found)) = log.value(&self.name, key, Instant::now()) {
            match self.load(offset, found) {
                // Another value has just replaced it.
                Ok(None) => {}
                Err(error) if is_damage(&error) => {
                    let (topic, is_repairing) = (self.name.clone(), log.is_repairing(offset));
                    let damaged = Damaged { topic, key: key.into(), is_repairing };
                    return Err(io::Error::new(io::ErrorKind::InvalidData, damaged));
                }
                loaded => return loaded,
            }
        }
        Ok(None)
    }

    /// The [entries](Self::entry) of all keys that sort after the given key, in order. Pass `""` to get all
    /// entries. A [damaged](Damaged) key yields an error, and the iterator then continues with the next
    /// key. At a node that has [never had its cluster's values](NeverCurrent), the first item is that error.
    pub fn entries(&self, after: &str) -> impl Iterator<Item = io::Result<Message>> + use<> {
        self.entries_with_prefix("", after)
    }

    /// The [entries](Self::entries) whose keys begin with a prefix.
    pub fn entries_with_prefix(
        &self,
        prefix: &str,
        after: &str,
    ) -> impl Iterator<Item = io::Result<Message>> + use<> {
        let (refusal, topic) = (self.block_for_all_keys().err(), self.clone());
        let entries = self.keys(prefix, after).filter_map(move |key| topic.entry(&key).transpose());
        refusal.map(|it| Err(it.into())).into_iter().chain(entries)
    }

    /// The keys with a value that begin with a prefix, after a key.
    #[doc(hidden)]
    pub fn keys(&self, prefix: &str, after: &str) -> impl Iterator<Item = Arc<str>> + use<> {
        let (log, topic, prefix) =
            (self.gossiper.0.log.clone(), self.name.clone(), prefix.to_owned());
        let next = move |key: &str| log.next_key_with_prefix(&topic, &prefix, key);
        iter::successors(next(after), move |key| next(key))
    }

    /// The version and the id of a key's value or tombstone.
    #[doc(hidden)]
    #[must_use]
    pub fn newest_change(&self, key: &str) -> Option<Rank> {
        let (version, id) = self.gossiper.0.log.newest_change(&self.name, key)?;
        Some((version.0, MessageId(id)))
    }

    /// The first `limit` keys with a tombstone that begin with a prefix, after a key. A key has no version and id if it has
    /// expired, or if other nodes may soon forget its removal.
    #[doc(hidden)]
    #[must_use]
    pub fn tombstones(
        &self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Vec<(Arc<str>, Option<Rank>)> {
        let found = self.gossiper.0.log.tombstones(&self.name, prefix, after, limit).into_iter();
        found
            .map(|(key, rank)| (key, rank.map(|(version, id)| (version.0, MessageId(id)))))
            .collect()
    }

    /// Yields the newest value of each key, then [`Live`](crate::Update::Live), and then the changes. At a node that
    /// has [never had its cluster's values](NeverCurrent), it yields nothing until the node has them.
    #[must_use]
    pub fn latest(&self) -> Follower {
        self.follow(Begin::LATEST)
    }

    /// [Follows](Gossiper::follow) only this topic.
    pub fn follow(&self, begin: impl Into<Begin>) -> Follower {
        self.gossiper.follower(Selection::Topic(self.name.clone()), begin.into())
    }
}
