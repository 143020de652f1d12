//! Leaves the keys that a watcher already has out of its first values.
//!
//! The node only guesses which keys those are, from the watcher's bookmark. It then sends a digest of the values that it
//! has left out, and the watcher compares that with the values that it holds and hasn't got again. If both agree, the watcher
//! knows exactly what the full list would have had. Otherwise, as after a restore or the removal of the topic, it asks for
//! the full list. So a wrong guess costs time, but never gives a wrong answer.

use std::collections::VecDeque;
use std::ops::Bound::{self, Excluded, Unbounded};
use std::sync::Arc;

use gossiper_core::RumorId;

use super::listing::{Budget, Walk, next_topic};
use super::{Mark, Wanted, start_of};
use crate::log::Yield;
use crate::log::index::Index;
use crate::log::index::age::Second;
use crate::log::index::keys::{EndReason, Key, Keys, Tombstone, Value};
use crate::log::read::scan::View;
use crate::model::message_id::MessageId;
use crate::model::numbers::{Position, Version};
use crate::model::progress::Progress;
use crate::model::time::LogTime;

/// The changes that a watcher has seen.
#[derive(Clone, Debug)]
pub(super) enum Seen {
    /// Those up to a position of this log.
    Here(Position),
    Elsewhere(Progress),
}

/// Guesses which keys a watcher knows. The answer for a change never varies.
#[derive(Clone, Debug)]
pub(super) struct Guess {
    pub(super) seen: Seen,
    /// Of the values that it has seen, it knows those that have expired before this time.
    pub(super) left_at: LogTime,
    /// Such a watcher doesn't know the newest ids of values with a TTL.
    pub(super) skips_renewals: bool,
}

impl Guess {
    pub(super) fn has_value(&self, value: &Value, index: &Index) -> bool {
        !(self.skips_renewals && value.ttl.is_some())
            && self.has_seen(value.since, value.change.position, index)
    }

    pub(super) fn has_end(&self, tombstone: &Tombstone, index: &Index) -> bool {
        let position = tombstone.change.position;
        self.has_seen(position, position, index)
            && (tombstone.reason == EndReason::Removed
                || tombstone.ended < Second::of(self.left_at))
    }

    fn has_seen(&self, since: Position, message: Position, index: &Index) -> bool {
        match &self.seen {
            Seen::Here(position) => since <= *position,
            Seen::Elsewhere(progress) => {
                index.messages.id(message).is_some_and(|id| progress.covers(id))
            }
        }
    }
}

/// The part that a value has in the digest, which is the wrapping sum of these. The clients compute the same.
#[must_use]
pub fn digest_of(id: RumorId, version: Version) -> u64 {
    [id.origin.0, id.incarnation, id.sequence, version.0, 0].into_iter().fold(1, |sum, number| {
        let product = (sum ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        product ^ product >> 32
    })
}

/// Follows the listing, and adds up the values that it has left out, in steps of bounded work.
///
/// It visits each key once. A key that has changed since the listing began may or may not have been listed, so it is sent now.
#[derive(Clone, Debug)]
pub(super) struct Tally {
    guess: Guess,
    begin: Mark,
    topic: Bound<Arc<str>>,
    /// The last key that it has visited, with its topic.
    last: Option<(Arc<str>, Arc<str>)>,
    pub(super) digest: u64,
}

impl Tally {
    pub(super) fn new(guess: Guess, begin: Mark) -> Self {
        Self { guess, begin, topic: Unbounded, last: None, digest: 0 }
    }

    /// Visits some more keys. Returns `false` if it is through, and has added nothing to the queues.
    pub(super) fn step(
        &mut self,
        index: &Index,
        view: &View,
        prefix: &str,
        ended: &mut VecDeque<Yield>,
        values: &mut VecDeque<Wanted>,
    ) -> bool {
        let (selection, mut budget) = (&view.selection, Budget::new(view));
        let stems = selection.stems();
        while !budget.is_spent() {
            budget.look();
            let (topic, after) = match self.last.take() {
                Some((topic, key)) => (topic, Some(key)),
                None => match next_topic(index, selection, &stems, self.topic.as_ref(), false) {
                    Walk::Tombstones { topic, .. } | Walk::Values { topic, .. } => (topic, None),
                    Walk::From(next) => {
                        self.topic = next;
                        continue;
                    }
                    Walk::Done => return !(ended.is_empty() && values.is_empty()),
                },
            };
            self.topic = Excluded(topic.clone());
            let start = start_of(prefix, after.as_deref());
            let keys = index.keys(&topic).into_iter().flat_map(|keys| by_name(keys, start));
            for (key, state) in keys.take_while(|(key, _)| key.starts_with(prefix)) {
                budget.look();
                match state {
                    Key::Value(value) if value.since > self.begin.position => {
                        values.push_back(Wanted::Change(value.change.position));
                        budget.hand_over(value.change.bytes() as usize);
                    }
                    Key::Value(value) if self.guess.has_value(&value, index) => {
                        let (version, id) = value.change.rank(&index.messages);
                        self.digest =
                            self.digest.wrapping_add(id.map_or(0, |id| digest_of(id, version)));
                    }
                    Key::Tombstone(it) if self.begin.precedes(&it) => {
                        let ending = it.ending(&index.messages);
                        ended.push_back(Yield::Ended {
                            topic: topic.clone(),
                            key: key.into(),
                            ending,
                        });
                        budget.hand_over(key.len());
                    }
                    Key::Value(_) | Key::Tombstone(_) => {}
                }
                if budget.is_spent() {
                    self.last = Some((topic.clone(), key.into()));
                    break;
                }
            }
        }
        true
    }
}

/// The values and the tombstones from a key on, in one order.
fn by_name<'a>(
    keys: &'a Keys,
    start: Bound<&str>,
) -> impl Iterator<Item = (&'a str, Key)> + use<'a> {
    let mut values = keys.values(start).map(|(key, it)| (&**key, Key::Value(*it))).peekable();
    let mut tombstones =
        keys.tombstones(start).map(|(key, it)| (key, Key::Tombstone(*it))).peekable();
    std::iter::from_fn(move || {
        let value = values.next_if(|it| tombstones.peek().is_none_or(|other| it.0 < other.0));
        value.or_else(|| tombstones.next())
    })
}

impl MessageId {
    /// The part that the value with this id and version has in `Update::Resumed`.
    #[doc(hidden)]
    #[must_use]
    pub fn digest(self, version: u64) -> u64 {
        digest_of(self.0, Version(version))
    }
}
