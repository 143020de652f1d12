//! The contents of removed topics, until they are freed.

use std::{fmt, mem};

use crate::log::Log;
use crate::log::index::messages::{Messages, Removed};
use crate::model::numbers::Position;

/// How many messages, and how many entries of maps, one step frees. That takes about a millisecond.
const AT_ONCE: usize = if cfg!(test) { 4 } else { 2_048 };

/// Frees large amounts in steps, so that the removal of a topic doesn't hold up the others.
///
/// Invariant: no topic refers to anything in it. So subscribers and clients never see it, although its
/// messages are still in the log, where peers can get them.
#[derive(Default)]
pub(crate) struct Garbage {
    messages: Vec<Vec<Position>>,
    /// Each item that they yield frees one entry.
    entries: Vec<Box<dyn Iterator<Item = ()> + Send>>,
}

impl fmt::Debug for Garbage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Garbage").finish_non_exhaustive()
    }
}

impl Garbage {
    /// Removes visible messages from the log, at once if they are few.
    pub(crate) fn add_messages(&mut self, mut positions: Vec<Position>, messages: &mut Messages) {
        if positions.len() <= AT_ONCE {
            positions.into_iter().for_each(|position| messages.remove(position));
        } else {
            // Steps take from the end, and removing is cheapest at the front of the log.
            positions.reverse();
            self.messages.push(positions);
        }
    }

    /// Drops a collection, at once if it is small.
    pub(crate) fn add_entries(
        &mut self,
        entries: impl IntoIterator<Item: 'static, IntoIter: ExactSizeIterator + Send + 'static>,
    ) {
        let entries = entries.into_iter();
        if entries.len() > AT_ONCE {
            self.entries.push(Box::new(entries.map(drop)));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.entries.is_empty()
    }

    /// Frees some of it.
    pub(crate) fn step(&mut self, messages: &mut Messages) {
        if let Some(positions) = self.messages.last_mut() {
            for position in positions.drain(positions.len().saturating_sub(AT_ONCE)..).rev() {
                messages.remove(position);
            }
            self.messages.pop_if(|positions| positions.is_empty());
        }
        self.entries.pop_if(|entries| entries.nth(AT_ONCE).is_none());
    }
}

impl Log {
    /// Takes a step in freeing the contents of removed topics. `None` if nothing was left.
    pub(crate) fn collect_garbage(&self) -> Option<Removed> {
        let removed = {
            let index = &mut *self.lock();
            if index.topics.garbage.is_empty() {
                return None;
            }
            index.topics.garbage.step(&mut index.messages);
            mem::take(&mut index.messages.removed)
        };
        self.let_others_in();
        Some(removed)
    }
}
