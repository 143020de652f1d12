//! The history of a key.

use std::cmp::Reverse;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use gossiper_core::RumorId;

use crate::format::meaning::Meaning;
use crate::log::index::history::KeyHash;
use crate::log::index::keys::{EndReason, Key};
use crate::log::{Form, Found, Log, Stored};
use crate::model::numbers::{Position, Version};

/// The most conflicts that one change names.
const CONFLICTS_MAX: usize = 16;

/// Orders the changes of a key, the same way at every node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Rank {
    /// The change's version.
    pub version: Version,
    /// It breaks a tie.
    pub id: RumorId,
}

/// A change in the history of a key.
#[derive(Clone, Debug)]
pub struct Revision {
    /// Its place in the history.
    pub rank: Rank,
    /// Its position in the log.
    pub position: Position,
    /// Where its message is.
    pub found: Found,
    /// Whether it is the key's value, or the removal that is in force.
    pub is_current: bool,
}

impl Log {
    /// Up to `max` changes of a key below a rank, the highest first.
    ///
    /// The index finds earlier changes by a hash, so the caller must compare the key of each message.
    pub fn history(
        &self,
        topic: &str,
        key: &str,
        below: Option<Rank>,
        max: usize,
    ) -> Vec<Revision> {
        let index = self.lock();
        let Some(topic) = index.topics.get(topic) else { return Vec::new() };
        let Some(changes) = topic.changes() else { return Vec::new() };
        let revision = |version, position, is_current| {
            let rank = Rank { version, id: index.messages.id(position)? };
            let found = index.messages.find_visible(position)?;
            below.is_none_or(|below| rank < below).then_some(Revision {
                rank,
                position,
                found,
                is_current,
            })
        };
        let newest = changes.keys().get(key).and_then(|state| {
            let change = state.change();
            let has_expired =
                matches!(state, Key::Tombstone(it) if it.reason == EndReason::Expired);
            let id = index.messages.id(change.position)?;
            let went_with_topic = !state.is_value() && topic.removal().covers(id);
            let form = index.messages.form(index.messages.offset_at(change.position));
            revision(change.version, change.position, !has_expired)
                .filter(|_| !went_with_topic && form == Form::Whole)
        });
        let mut found = Vec::from_iter(newest);
        let upto = below.map_or(Version(u64::MAX), |below| below.version);
        for earlier in changes.history().earlier(KeyHash::of(key), upto) {
            // Changes of one version are listed by position, so it takes all of them to order them by id.
            if found.len() >= max && found.last().is_none_or(|it| it.rank.version > earlier.version)
            {
                break;
            }
            found.extend(revision(earlier.version, earlier.position, false));
        }
        found.sort_by_key(|it| Reverse(it.rank));
        found.truncate(max);
        found
    }

    /// The versions that changes of a topic's keys can have had since its last removal.
    pub fn versions(&self, topic: &str) -> RangeInclusive<u64> {
        let index = self.lock();
        let removed = index.topics.get(topic).and_then(|topic| topic.removal().version());
        let highest = index.keys(topic).map(|keys| keys.highest_version());
        removed.unwrap_or_default().next().0..=highest.unwrap_or_default().0
    }

    /// If a key's value has a [substitute](crate::format::meaning::substitute_checksum) for its checksum: that, and
    /// where the value is.
    pub fn substitute_checksum(
        &self,
        topic: &str,
        key: &str,
    ) -> Option<(NonZeroU32, Position, Found)> {
        let index = self.lock();
        // Each write asks, and few topics are old enough to have such a value.
        let changes = index.topics.get(topic)?.changes().filter(|it| it.has_had_substitute())?;
        let state = changes.keys().get(key)?;
        let (checksum, position) = (state.substitute()?, state.change().position);
        Some((checksum, position, index.messages.find_visible(position)?))
    }

    /// The other conditional writes that have replaced the same value as this one, sorted by id.
    pub fn conflicts_with(&self, stored: &Stored) -> Vec<RumorId> {
        let Some(Meaning::Value { key, extras, .. }) = stored.record.meaning() else {
            return Vec::new();
        };
        let index = self.lock();
        let changes = index.topics.get(stored.record.topic()).and_then(|topic| topic.changes());
        let all = changes
            .into_iter()
            .flat_map(|it| it.history().conflicts(&key, &extras, &index.messages));
        let others = all.map(|(_, id)| id).filter(|&id| id != stored.id);
        let mut ids = Vec::from_iter(others.take(CONFLICTS_MAX));
        ids.sort_unstable();
        ids
    }

    /// How many conditional writes have arrived in a conflict since the start.
    pub fn conflict_count(&self) -> u64 {
        self.lock().topics.conflicts
    }
}
