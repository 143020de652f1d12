//! Readers with names. The member decides everything about them, and this publishes its changes.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{io, iter};

use gossiper_member::format::meaning::hash;
use gossiper_member::format::reader::READERS;
use gossiper_member::log::{self, PATTERN_BYTES_MAX, READERS_MAX, ReaderChange, ReaderRefusal};
use gossiper_member::model::selection::Selection;
use gossiper_member::store::is_damage;
use tokio::sync::MutexGuard;
use tokio::time::timeout;

use crate::follow::{Begin, Bookmark, Follower, PatternError};
use crate::storage::now;
use crate::topic::{PublishError, check_key};
use crate::{CatchUpError, Currency, Damaged, Gossiper, Since};

/// How many topics one request looks at to count the messages of readers with wide patterns. The readers
/// of a list share that, down to a minimum. Beyond it, the count comes from a sample.
const LAG_EFFORT: usize = 131_072;
const LAG_EFFORT_MIN: usize = 256;
/// How long a reader waits for a node that is catching up. One that was frozen must first reconnect.
const CATCHES_UP_IN: Duration = Duration::from_secs(5);

/// A subscriber with a name. It resumes after the last message that it has confirmed, at any node, and
/// never moves back.
///
/// This isn't a work queue. If two programs use one name, both get every message, and a message counts
/// as handled when either has confirmed it.
#[derive(Clone, Debug)]
pub struct Reader {
    gossiper: Gossiper,
    name: String,
}

/// How far a [`Reader`] is.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ReaderStatus {
    /// The reader's name.
    pub name: String,
    /// The patterns of its topics, sorted.
    pub patterns: Vec<String>,
    /// About how many of this node's messages it hasn't confirmed.
    pub behind: usize,
    /// When it last confirmed a message, or else was created, by the clock of the node that it used.
    pub confirmed_at: SystemTime,
}

/// The reason why a [`Reader`] can't be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReaderError {
    /// The reader has never subscribed, or this node hasn't heard of that yet.
    #[error("this node doesn't know the reader: subscribe with its name first")]
    Unknown,
    /// The reader has subscribed to these patterns before.
    #[error("the reader follows {}: use another name for other topics, or remove it", .0.join(", "))]
    OtherTopics(Vec<String>),
    /// The position is the short form of another node.
    #[error("this node doesn't know the position")]
    UnknownPosition,
    /// The patterns of a new reader have more than 4,096 bytes together.
    #[error(
        "a reader's patterns may have {PATTERN_BYTES_MAX} bytes together: use wildcards, or several readers"
    )]
    TooLarge,
    /// The cluster has 10,000 readers, so it takes no new one.
    #[error(
        "the cluster has {READERS_MAX} readers, which is the most: remove those that aren't used"
    )]
    TooMany,
    /// The node can't tell whether other members know the reader.
    #[error(transparent)]
    CatchUp(CatchUpError),
    /// A pattern isn't valid.
    #[error(transparent)]
    Pattern(#[from] PatternError),
    /// The reader's position can't be stored.
    #[error(transparent)]
    Publish(#[from] PublishError),
    /// The reader's position can't be read.
    #[error("can't read the reader's position: {0}")]
    Io(#[from] io::Error),
}

impl From<ReaderRefusal> for ReaderError {
    fn from(refusal: ReaderRefusal) -> Self {
        match refusal {
            ReaderRefusal::Pattern(reason) => PatternError(reason).into(),
            ReaderRefusal::TooLarge => Self::TooLarge,
            ReaderRefusal::TooMany => Self::TooMany,
            ReaderRefusal::UnknownPosition => Self::UnknownPosition,
        }
    }
}

fn status(name: &str, reader: &log::Reader, effort: usize) -> ReaderStatus {
    let (patterns, behind) = (reader.patterns().to_vec(), reader.behind(effort));
    let confirmed_at = UNIX_EPOCH + Duration::from_millis(reader.moved().0.unsigned_abs());
    ReaderStatus { name: name.into(), patterns, behind, confirmed_at }
}

impl Gossiper {
    /// Returns the reader with this name.
    #[must_use]
    pub fn reader(&self, name: impl Into<String>) -> Reader {
        Reader { gossiper: self.clone(), name: name.into() }
    }

    /// All readers, sorted by name.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn readers(&self) -> io::Result<Vec<ReaderStatus>> {
        let log = &self.0.log;
        let names = Vec::from_iter(iter::successors(log.next_reader(""), |it| log.next_reader(it)));
        let effort = (LAG_EFFORT / names.len().max(1)).max(LAG_EFFORT_MIN);
        let mut readers = Vec::new();
        for name in names {
            match log.reader(&name, Instant::now()) {
                Ok(reader) => readers.extend(reader.map(|reader| status(&name, &reader, effort))),
                // The node's log names a damaged reader, and it must not hide the others.
                Err(error) if is_damage(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(readers)
    }
}

impl Reader {
    fn load(&self) -> io::Result<Option<log::Reader>> {
        self.gossiper.0.log.reader(&self.name, Instant::now()).map_err(|error| {
            if !is_damage(&error) {
                return error;
            }
            let (log, key) = (&self.gossiper.0.log, self.name.as_str().into());
            let is_repairing = log.is_repairing_reader(&self.name, Instant::now());
            let damaged = Damaged { topic: READERS.into(), key, is_repairing };
            io::Error::new(io::ErrorKind::InvalidData, damaged)
        })
    }

    /// Acknowledgements are values of keys. A node that knows that it lacks values would resume too early.
    async fn wait_for_acknowledgements(&self) -> Result<(), PublishError> {
        self.gossiper.wait_for_all_keys().await?;
        if self.gossiper.status().state == Currency::CatchingUp {
            let mut statuses = self.gossiper.statuses();
            let caught_up = async {
                while statuses.next().await.is_some_and(|it| it.state != Currency::CaughtUp) {}
            };
            _ = timeout(CATCHES_UP_IN, caught_up).await;
        }
        Ok(())
    }

    /// Each change of a reader builds on the one before, so they take turns.
    async fn turn(&self) -> MutexGuard<'_, ()> {
        let turns = &self.gossiper.0.confirming;
        turns[hash(self.name.as_bytes()) as usize % turns.len()].lock().await
    }

    /// Publishes changes in their order, and waits until they show here. They share a sync.
    async fn publish(&self, changes: Vec<ReaderChange>) -> Result<(), PublishError> {
        let mut receipts = Vec::new();
        for ReaderChange { topic, meaning, payload } in changes {
            let topic = self.gossiper.topic(topic);
            receipts.push((topic.enqueue(topic.record(&payload), Some(meaning), None)?, topic));
        }
        for (receipt, topic) in receipts {
            topic.shown(receipt.await?).await;
        }
        Ok(())
    }

    /// [Follows](Gossiper::follow) topics after the last confirmed message. A new reader begins at
    /// `first`.
    ///
    /// It first [waits for the values](Gossiper::wait_for_values), and for up to five seconds if the node is
    /// catching up, so that it knows the confirmations at other nodes.
    ///
    /// # Errors
    ///
    /// If the reader has followed other patterns before, or can't be stored. Creating a reader also fails
    /// if the reader exceeds a limit, or if `first` isn't the start of the history and the node can't
    /// [catch up](Gossiper::catch_up).
    pub async fn follow(
        &self,
        patterns: impl IntoIterator<Item: Into<String>>,
        first: Since,
    ) -> Result<Follower, ReaderError> {
        let mut patterns = Vec::from_iter(patterns.into_iter().map(Into::into));
        patterns.sort_unstable();
        patterns.dedup();
        Selection::parse(&patterns).map_err(PatternError)?;
        self.wait_for_acknowledgements().await?;
        let reader = match self.load()? {
            Some(reader) => reader,
            None => self.create(patterns.clone(), first).await?,
        };
        if reader.patterns() != patterns {
            return Err(ReaderError::OtherTopics(reader.patterns().to_vec()));
        }
        Ok(self.gossiper.follower(reader.selection().clone(), Begin(reader.begin())))
    }

    async fn create(
        &self,
        patterns: Vec<String>,
        first: Since,
    ) -> Result<log::Reader, ReaderError> {
        check_key(&self.name)?;
        if first != Since::Start {
            // If other nodes know the reader, it must not skip what it hasn't confirmed.
            self.gossiper.catch_up().await.map_err(|error| match error {
                CatchUpError::Closed(closed) => PublishError::from(closed).into(),
                error => ReaderError::CatchUp(error),
            })?;
        }
        let _turn = self.turn().await;
        if let Some(reader) = self.load()? {
            return Ok(reader);
        }
        let (reader, changes) =
            self.gossiper.0.log.create_reader(&self.name, patterns, Begin::from(first).0, now())?;
        self.publish(changes).await?;
        Ok(reader)
    }

    /// Confirms all messages up to a bookmark, or up to a position of this node. Each call publishes two
    /// internal messages, so confirm many messages at once. Confirming an earlier position, at any node,
    /// doesn't rewind the reader.
    ///
    /// # Errors
    ///
    /// If the node doesn't know the reader or the position, or can't store it.
    pub async fn confirm(&self, upto: impl Into<Bookmark>) -> Result<(), ReaderError> {
        self.gossiper.wait_for_values().await.map_err(PublishError::from)?;
        // A restored node that hasn't heard of its seeds would overwrite the acknowledgements that they have.
        self.gossiper.0.board.joins_heard().await;
        let _turn = self.turn().await;
        let Some(reader) = self.load()? else {
            self.gossiper.require_all_keys().map_err(PublishError::from)?;
            return Err(ReaderError::Unknown);
        };
        let links = &self.gossiper.0.links;
        let me = links.with_members(|members| members.me().number);
        let is_member = |node| links.with_members(|members| members.contains(node));
        let changes = reader.acknowledge(&upto.into().0, me, is_member)?;
        Ok(self.publish(changes).await?)
    }

    /// How far the reader is, if this node knows it.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn status(&self) -> io::Result<Option<ReaderStatus>> {
        Ok(self.load()?.map(|reader| status(&self.name, &reader, LAG_EFFORT)))
    }

    /// The patterns of its topics, if this node knows it. Unlike [`status`](Self::status), this counts no
    /// messages.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn patterns(&self) -> io::Result<Option<Vec<String>>> {
        Ok(self.load()?.map(|reader| reader.patterns().to_vec()))
    }

    /// Forgets the reader and its progress at every node, even if another node confirms for it meanwhile.
    ///
    /// # Errors
    ///
    /// Like [`Topic::remove`](crate::Topic::remove).
    pub async fn remove(&self) -> Result<(), PublishError> {
        let _turn = self.turn().await;
        self.publish(self.gossiper.0.log.remove_reader(check_key(&self.name)?)).await
    }
}
