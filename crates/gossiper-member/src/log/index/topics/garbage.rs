//! The contents of removed topics, until they are freed.

use std::collections::VecDeque;
use std::iter::Peekable;
use std::{fmt, mem};

use crate::log::Log;
use crate::log::index::attempts::{Attempts, Prefix};
use crate::log::index::messages::{Freed, Messages};
use crate::model::numbers::Position;

/// How many messages, and how many entries of maps, one step frees. That takes about a millisecond.
const AT_ONCE: usize = if cfg!(test) { 4 } else { 2_048 };

/// Yields the things that are left to free.
type Steps<T> = Peekable<Box<dyn Iterator<Item = T> + Send>>;

/// Frees large amounts in steps, so that the removal of a topic doesn't hold up the others.
///
/// Invariant: no topic refers to anything in it. So subscribers and clients never see it, although its
/// messages are still in the log, where peers can get them.
#[derive(Default)]
pub(crate) struct Garbage {
    /// Steps take from the front, because removing is cheapest at the front of the log.
    messages: VecDeque<Steps<Position>>,
    /// The idempotency keys of removed messages. They no longer count, because a removal covers them.
    claims: Vec<Steps<(Position, Prefix)>>,
    /// Each item that they yield frees one entry.
    entries: Vec<Box<dyn Iterator<Item = ()> + Send>>,
}

impl fmt::Debug for Garbage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Garbage").finish_non_exhaustive()
    }
}

impl Garbage {
    /// Removes visible messages from the log, at once if their `count` is small.
    pub(crate) fn add_messages(
        &mut self,
        count: usize,
        positions: impl IntoIterator<Item = Position, IntoIter: Send + 'static>,
        messages: &mut Messages,
    ) {
        if count <= AT_ONCE {
            for position in positions {
                messages.remove(position);
            }
        } else {
            let positions: Box<dyn Iterator<Item = _> + Send> = Box::new(positions.into_iter());
            self.messages.push_back(positions.peekable());
        }
    }

    /// Takes removed messages out of the table of idempotency keys, at once if their `count` is small.
    pub(crate) fn add_claims(
        &mut self,
        count: usize,
        claims: impl Iterator<Item = (Position, Prefix)> + Send + 'static,
        attempts: &mut Attempts,
    ) {
        if count <= AT_ONCE {
            for (position, prefix) in claims.take(count) {
                attempts.on_gone(position, prefix);
            }
        } else {
            let claims: Box<dyn Iterator<Item = _> + Send> = Box::new(claims);
            self.claims.push(claims.peekable());
        }
    }

    /// Drops a collection, at once if its `count` is small.
    pub(crate) fn add_entries(
        &mut self,
        count: usize,
        entries: impl Iterator<Item: 'static> + Send + 'static,
    ) {
        if count > AT_ONCE {
            self.entries.push(Box::new(entries.map(drop)));
        }
    }

    /// Drops all collections at once. No client waits during a start, and they would add to its peak.
    pub(crate) fn drop_entries(&mut self) {
        self.entries.clear();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.claims.is_empty() && self.entries.is_empty()
    }

    /// Frees some of it.
    pub(crate) fn step(&mut self, messages: &mut Messages, attempts: &mut Attempts) {
        if let Some(positions) = self.messages.front_mut() {
            for position in positions.take(AT_ONCE) {
                messages.remove(position);
            }
            if positions.peek().is_none() {
                self.messages.pop_front();
            }
        }
        self.claims.pop_if(|claims| {
            for (position, prefix) in claims.take(AT_ONCE) {
                attempts.on_gone(position, prefix);
            }
            claims.peek().is_none()
        });
        self.entries.pop_if(|entries| entries.nth(AT_ONCE).is_none());
    }
}

impl Log {
    /// Takes a step in freeing the contents of removed topics. `None` if nothing was left.
    pub(crate) fn collect_garbage(&self) -> Option<Freed> {
        let removed = {
            let index = &mut *self.lock();
            if index.topics.garbage.is_empty() {
                return None;
            }
            index.topics.garbage.step(&mut index.messages, &mut index.attempts);
            mem::take(&mut index.messages.removed)
        };
        self.let_others_in();
        Some(removed)
    }
}
