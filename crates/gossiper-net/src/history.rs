//! The earlier values of a key.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::{fmt, io, iter};

use gossiper_member::format::meaning::Draft;
use gossiper_member::log::{Rank, Revision};
use gossiper_member::model::numbers::Version;

use crate::subscription::{Message, MessageId, ParseError};
use crate::topic::{PublishError, Sent, Topic};

/// How many changes it looks up at once.
const CHANGES_AT_ONCE: usize = 128;

/// An entry in the [history](Topic::key_history) of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Change {
    /// The message that has set or removed the key.
    pub message: Message,
    /// Whether it is the key's value, or the removal that is in force.
    pub is_current: bool,
    /// Other conditional writes that expected the same value, and that other nodes have accepted.
    pub conflicts: Vec<MessageId>,
    /// Where to resume with the next older change.
    pub position: HistoryPosition,
}

/// A position in the history of a key. Every node accepts it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HistoryPosition(Rank);

impl fmt::Display for HistoryPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0.version.0, MessageId(self.0.id))
    }
}

impl FromStr for HistoryPosition {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let (version, id) = text.split_once('.').ok_or(ParseError)?;
        let version = Version(version.parse().map_err(|_| ParseError)?);
        Ok(Self(Rank { version, id: id.parse::<MessageId>()?.0 }))
    }
}

/// The reason why [`Topic::restore`] has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The node doesn't have this change of the key.
    #[error("the key's history doesn't have this change: it may have expired")]
    NotFound,
    /// The node can't read the history or the current value.
    #[error(transparent)]
    Read(#[from] io::Error),
    /// The write has failed. It is [unmet](PublishError::Unmet) if the key has changed meanwhile.
    #[error(transparent)]
    Write(#[from] PublishError),
}

impl Topic {
    /// The changes of a key that this node has, the newest first. With `after`, the list begins at the next
    /// older change.
    ///
    /// Changes expire like other messages. But the last value that differs from the current one stays for the topic's
    /// [retention age](crate::Retention::age) from the moment it was replaced, unless the key has a TTL, or
    /// the topic exceeds a limit on size. Changes are read from the disk, in the calling thread.
    pub fn key_history(
        &self,
        key: &str,
        after: Option<HistoryPosition>,
    ) -> impl Iterator<Item = io::Result<Change>> + use<> {
        let mut refusal = self.block_for_all_keys().err();
        let (topic, key) = (self.clone(), key.to_owned());
        let (mut below, mut next) = (after.map(|after| after.0), VecDeque::new());
        iter::from_fn(move || {
            if let Some(refusal) = refusal.take() {
                return Some(Err(refusal.into()));
            }
            loop {
                if next.is_empty() {
                    next = topic
                        .gossiper
                        .0
                        .log
                        .history(&topic.name, &key, below, CHANGES_AT_ONCE)
                        .into();
                }
                let revision = next.pop_front()?;
                below = Some(revision.rank);
                match topic.load_change(revision) {
                    Ok(Some(change)) if change.message.key.as_deref() == Some(&key) => {
                        return Some(Ok(change));
                    }
                    // It has just expired, or belongs to another key.
                    Ok(_) => {}
                    Err(error) => return Some(Err(error)),
                }
            }
        })
    }

    /// The [versions](Message::version) that changes can have had since the topic was last removed.
    #[doc(hidden)]
    #[must_use]
    pub fn versions(&self) -> RangeInclusive<u64> {
        self.gossiper.0.log.versions(&self.name)
    }

    /// Adds the checksum by which all nodes see whether a write only repeats the key's value. That takes a read from
    /// the disk if a release up to 0.5.0 has written the value.
    pub(crate) fn with_checksum(&self, draft: Draft, key: &str, payload: &[u8]) -> Draft {
        if let Some((checksum, at, found)) =
            self.gossiper.0.log.substitute_checksum(&self.name, key)
            && self.load(at, found).ok().flatten().is_some_and(|it| it.payload == payload)
        {
            return draft.with_checksum_from(|| Some(checksum));
        }
        draft.with_checksum(payload)
    }

    fn load_change(&self, revision: Revision) -> io::Result<Option<Change>> {
        let (Revision { rank, position, found, is_current }, log) =
            (revision, &self.gossiper.0.log);
        let Some(stored) = log.load(found)? else { return Ok(None) };
        let conflicts = log.conflicts_with(&stored).into_iter().map(MessageId).collect();
        let message = self.load(position, gossiper_member::log::Found::Memory(stored))?;
        let position = HistoryPosition(rank);
        Ok(message.map(|message| Change { message, is_current, conflicts, position }))
    }

    /// Repeats a change from the key's [history](Self::key_history), as a new one. A TTL begins again.
    ///
    /// # Errors
    ///
    /// If the history doesn't have the change, if the key changes at this node meanwhile, or like
    /// [`set`](Self::set).
    pub async fn restore(&self, key: &str, id: MessageId) -> Result<Sent, RestoreError> {
        self.gossiper.wait_for_values().await.map_err(PublishError::from)?;
        let edit = self.edit(key).if_unchanged(self.entry(key)?.map(|entry| entry.id));
        let is_wanted =
            |change: &io::Result<Change>| change.as_ref().map_or(true, |it| it.message.id == id);
        let change =
            self.key_history(key, None).find(is_wanted).ok_or(RestoreError::NotFound)??;
        let Message { payload, lifetime, .. } = change.message;
        Ok(match lifetime {
            None => edit.set(payload).await,
            Some(lifetime) if lifetime.is_zero() => edit.remove().await,
            Some(lifetime) => edit.set_for(payload, lifetime).await,
        }?)
    }
}
