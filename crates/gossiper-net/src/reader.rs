//! Readers with names, whose positions the cluster keeps as the values of an internal topic.

use std::io;

use bytes::Bytes;
use gossiper_member::format::bookmark;
use gossiper_member::format::fields::{self, put_bytes};
use gossiper_member::format::meaning::{Meaning, hash};
use gossiper_member::log::{self, Cursor};
use gossiper_member::model::selection::Selection;

use crate::follow::{Begin, Bookmark, Follower, PatternError};
use crate::topic::{PublishError, Topic, check_key};
use crate::{CatchUpError, Damaged, Gossiper, Since};

const READERS: &str = "\0readers";
/// Limits for new readers. Anyone who may read can create one, and it stays until it is removed.
const READERS_MAX: usize = 10_000;
const PATTERN_BYTES_MAX: usize = 4_096;

/// A subscriber with a name. It goes on after the last message that it has confirmed, at any node.
///
/// This isn't a work queue. If two programs use one name, both get every message, and a message counts
/// as handled when either has confirmed it.
#[derive(Clone, Debug)]
pub struct Reader {
    readers: Topic,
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

/// The state that the cluster keeps for a reader.
struct Kept {
    bookmark: bookmark::Bookmark,
    patterns: Vec<String>,
    selection: Selection,
}

impl Kept {
    fn decode(bytes: Bytes) -> Option<Self> {
        let (mut reader, mut texts) = (fields::Reader(bytes), Vec::new());
        while !reader.is_empty() {
            texts.push(fields::Reader(reader.bytes().ok()?).text().ok()?);
        }
        let (bookmark, selection) = (texts.pop()?.parse().ok()?, Selection::parse(&texts).ok()?);
        Some(Self { bookmark, patterns: texts, selection })
    }

    fn encode(&self) -> Bytes {
        let (mut out, bookmark) = (Vec::new(), self.bookmark.to_string());
        self.patterns.iter().chain([&bookmark]).for_each(|it| put_bytes(&mut out, it.as_bytes()));
        out.into()
    }

    fn cursor(&self, gossiper: &Gossiper) -> Cursor {
        let begin = log::Begin::After(self.bookmark.clone());
        Cursor::new(gossiper.0.log.clone(), self.selection.clone(), begin)
    }

    fn status(self, gossiper: &Gossiper, name: &str) -> ReaderStatus {
        let behind = self.cursor(gossiper).behind();
        ReaderStatus { name: name.into(), patterns: self.patterns, behind }
    }
}

impl Gossiper {
    /// Returns the reader with this name.
    #[must_use]
    pub fn reader(&self, name: impl Into<String>) -> Reader {
        Reader { readers: self.topic(READERS), name: name.into() }
    }

    /// All readers, sorted by name. For one that reads at another node, this looks at each message
    /// that it has confirmed, which takes a moment if there are millions.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn readers(&self) -> io::Result<Vec<ReaderStatus>> {
        let status = |it: crate::Message| Some(Kept::decode(it.payload)?.status(self, &it.key?));
        // The node's log names a damaged reader, and it must not hide the others.
        let is_readable =
            |entry: &io::Result<_>| entry.as_ref().err().and_then(Damaged::of).is_none();
        self.topic(READERS)
            .entries("")
            .filter(is_readable)
            .filter_map(|entry| entry.map(status).transpose())
            .collect()
    }
}

impl Reader {
    fn kept(&self) -> io::Result<Option<Kept>> {
        Ok(self.readers.get(&self.name)?.and_then(Kept::decode))
    }

    /// [Follows](Gossiper::follow) topics after the last confirmed message. A new reader begins at
    /// `first`.
    ///
    /// # Errors
    ///
    /// If the reader has followed other patterns before, or can't be stored. If it is new, also if it exceeds
    /// a limit, or if it doesn't begin at the start and the node can't [catch up](Gossiper::catch_up).
    pub async fn follow(
        &self,
        patterns: impl IntoIterator<Item: Into<String>>,
        first: Since,
    ) -> Result<Follower, ReaderError> {
        let mut patterns = Vec::from_iter(patterns.into_iter().map(Into::into));
        patterns.sort_unstable();
        patterns.dedup();
        let selection = Selection::parse(&patterns).map_err(PatternError)?;
        let gossiper = &self.readers.gossiper;
        if first != Since::Start && self.kept()?.is_none() {
            // If other nodes know the reader, it must not skip what it hasn't confirmed.
            gossiper.catch_up().await.map_err(|error| match error {
                CatchUpError::Closed(closed) => PublishError::from(closed).into(),
                error => ReaderError::CatchUp(error),
            })?;
        }
        let kept = match self.kept()? {
            Some(kept) if kept.patterns == patterns => kept,
            Some(kept) => return Err(ReaderError::OtherTopics(kept.patterns)),
            None if patterns.iter().map(String::len).sum::<usize>() > PATTERN_BYTES_MAX => {
                return Err(ReaderError::TooLarge);
            }
            None if gossiper.0.log.key_count(READERS) >= READERS_MAX => {
                return Err(ReaderError::TooMany);
            }
            None => {
                let (log, begin) = (gossiper.0.log.clone(), Begin::from(first).0);
                let bookmark = Cursor::new(log, selection.clone(), begin).bookmark();
                if matches!(first, Since::After(at) if at != Bookmark(bookmark.clone()).position())
                {
                    return Err(ReaderError::UnknownPosition);
                }
                let kept = Kept { bookmark, patterns, selection };
                // The reader may have confirmed something that this node hasn't heard of yet.
                let meaning = Meaning::default_value(check_key(&self.name)?);
                self.readers.change(meaning, kept.encode()).await?;
                kept
            }
        };
        Ok(gossiper.follower(kept.selection, Bookmark(kept.bookmark).into()))
    }

    /// Confirms all messages up to a bookmark, or up to a position of this node. That takes a message
    /// of its own, so confirm many at once. An earlier position changes nothing.
    ///
    /// # Errors
    ///
    /// If the node doesn't know the reader or the position, or can't store it.
    pub async fn confirm(&self, upto: impl Into<Bookmark>) -> Result<(), ReaderError> {
        let turns = &self.readers.gossiper.0.confirming;
        let _turn = turns[hash(self.name.as_bytes()) as usize % turns.len()].lock().await;
        let mut kept = self.kept()?.ok_or(ReaderError::Unknown)?;
        let mut cursor = kept.cursor(&self.readers.gossiper);
        if !cursor.skip(&upto.into().0) {
            return Err(ReaderError::UnknownPosition);
        }
        cursor.scan();
        kept.bookmark = cursor.bookmark();
        self.readers.set(&self.name, kept.encode()).await?;
        Ok(())
    }

    /// How far the reader is, if this node knows it. See [`Gossiper::readers`].
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn status(&self) -> io::Result<Option<ReaderStatus>> {
        Ok(self.kept()?.map(|kept| kept.status(&self.readers.gossiper, &self.name)))
    }

    /// Forgets the reader at every node.
    ///
    /// # Errors
    ///
    /// Like [`Topic::remove`].
    pub async fn remove(&self) -> Result<(), PublishError> {
        self.readers.remove(&self.name).await.map(drop)
    }
}
