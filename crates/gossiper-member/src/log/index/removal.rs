//! The removal of a topic.

use std::mem;

use gossiper_core::RumorId;

use super::age::Needed;
use super::messages::Messages;
use super::space::Pinned;
use crate::model::numbers::{Position, Version};
use crate::model::progress::Progress;
use crate::model::time::LogTime;

/// One message that removes a topic.
#[derive(Debug)]
pub(crate) struct Part {
    /// It removes each publisher's messages up to these, except values.
    pub(crate) upto: Progress,
    /// It removes the values up to this version.
    pub(crate) version: Version,
    pub(crate) position: Position,
    /// The size of its record.
    pub(crate) bytes: u32,
    /// When it was published.
    pub(crate) time: LogTime,
    pub(crate) needed: Needed,
}

impl Part {
    /// Whether it removes the other one's message, and everything that the other one removes.
    fn replaces(&self, other: &Self, messages: &Messages) -> bool {
        self.version >= other.version
            && self.upto.covers_all(&other.upto)
            && messages.id(other.position).is_some_and(|id| self.upto.covers(id))
    }
}

/// The removals of a topic. They keep covered messages and values from coming back.
///
/// A later removal replaces an earlier one, so there is usually one part. There are more if nodes have
/// removed the topic concurrently, or if it had more publishers than one message can name. Each stays for a
/// year. Subscribers never get their messages, so those are in no timeline.
///
/// Invariant: no part replaces another.
#[derive(Debug, Default)]
pub(crate) struct TopicRemoval {
    parts: Box<[Part]>,
}

impl TopicRemoval {
    pub(crate) fn parts(&self) -> &[Part] {
        &self.parts
    }

    pub(crate) fn size(&self) -> Pinned {
        let removals = self.parts.iter().map(|part| u64::from(part.bytes)).sum();
        Pinned { removals, count: self.parts.len() as u64, ..Pinned::default() }
    }

    /// Whether it removes a message that isn't a value.
    pub(crate) fn covers(&self, id: RumorId) -> bool {
        self.parts.iter().any(|part| part.upto.covers(id))
    }

    /// The same for all messages at once.
    pub(crate) fn upto(&self) -> Progress {
        self.parts.iter().flat_map(|part| part.upto.ids()).copied().collect()
    }

    /// The same for the parts that were published from this time on.
    pub(crate) fn upto_since(&self, time: LogTime) -> Progress {
        let recent = self.parts.iter().filter(|part| part.time >= time);
        recent.flat_map(|part| part.upto.ids()).copied().collect()
    }

    /// It removes the values up to this version.
    pub(crate) fn version(&self) -> Option<Version> {
        self.parts.iter().map(|part| part.version).max()
    }

    /// The same, unless the topic had no keys, so that the removal covers no value.
    pub(crate) fn version_of_keys(&self) -> Option<Version> {
        self.version().filter(|&version| version > Version::default())
    }

    /// Makes it stay at least as long as a value that it has removed.
    pub(crate) fn extend(&mut self, needed: Needed) {
        if let Some(part) = self.parts.iter_mut().max_by_key(|part| part.version) {
            part.needed = part.needed.max(needed);
        }
    }

    /// The part with this message.
    pub(crate) fn find(&mut self, id: RumorId, messages: &Messages) -> Option<&mut Part> {
        self.parts.iter_mut().find(|part| messages.id(part.position) == Some(id))
    }

    /// Adds a part. Returns the positions of the parts that are replaced, which can be the new one.
    pub(crate) fn add(&mut self, mut new: Part, messages: &Messages) -> Vec<Position> {
        if let Some(later) = self.parts.iter_mut().find(|part| part.replaces(&new, messages)) {
            later.needed = later.needed.max(new.needed);
            return vec![new.position];
        }
        let replaced = self.take(|part| new.replaces(part, messages));
        new.needed = replaced.iter().map(|part| part.needed).fold(new.needed, Needed::max);
        self.parts = mem::take(&mut self.parts).into_iter().chain([new]).collect();
        replaced.iter().map(|part| part.position).collect()
    }

    /// Forgets the parts that are no longer needed, and returns their positions.
    pub(crate) fn forget_old(&mut self, now: LogTime) -> Vec<Position> {
        self.take(|part| part.needed.is_over(now)).iter().map(|part| part.position).collect()
    }

    /// When the first part is no longer needed.
    pub(crate) fn next_due(&self) -> Option<LogTime> {
        self.parts.iter().filter_map(|part| part.needed.end()).min()
    }

    fn take(&mut self, is_taken: impl Fn(&Part) -> bool) -> Vec<Part> {
        let mut parts = mem::take(&mut self.parts).into_vec();
        let taken = parts.extract_if(.., |part| is_taken(part)).collect();
        self.parts = parts.into();
        taken
    }
}
