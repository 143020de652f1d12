//! Keeps the duplicates among a topic's messages from subscribers.
//!
//! The log's [table of idempotency keys](crate::log::index::attempts::Attempts) decides which messages are duplicates. The
//! topic asks it again whenever a claim of a key stops counting: its message is discarded, a removal covers it, or
//! its hour is over. So a message is never silent for a reason that a start wouldn't find.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::Bound::Included;

use gossiper_core::RumorId;

use super::{Contents, Effects, Topic};
use crate::format::meaning::Digest;
use crate::log::index::age::Second;
use crate::log::index::attempts::{Attempts, Freeing, Prefix, Verdict, Write};
use crate::log::index::packed::PackedSet;
use crate::model::bugs::Bug;
use crate::model::numbers::Position;
use crate::model::progress::Progress;
use crate::model::time::LogTime;

/// Leads from the positions of a topic's messages to their claims in the table.
#[derive(Debug, Default)]
pub(super) struct Requests {
    /// Each message with an idempotency key that the topic retains.
    keys: PackedSet<(Position, Prefix)>,
    duplicates: BTreeSet<Position>,
    /// See [`Freeing::announced`]. An entry goes with its message, or when the removal arrives.
    announced: BTreeMap<Position, Progress>,
    /// When duplicates may stop being so. The message of an entry can be gone.
    reviews: BTreeSet<(Second, Position)>,
}

impl Requests {
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}

impl Topic {
    fn requests(&self) -> Option<&Requests> {
        self.contents.as_ref()?.requests.as_deref()
    }

    fn requests_mut(&mut self) -> Option<&mut Requests> {
        self.contents.as_mut()?.requests.as_deref_mut()
    }

    /// The idempotency key of the message at a position.
    fn request_at(&self, position: Position) -> Option<Prefix> {
        self.requests()?.keys.get(&position).map(|&(_, prefix)| prefix)
    }

    /// Whether the message at a position has an idempotency key.
    pub(crate) fn is_request(&self, position: Position) -> bool {
        self.request_at(position).is_some()
    }

    /// How many messages have an idempotency key.
    pub(crate) fn request_count(&self) -> usize {
        self.requests().map_or(0, |requests| requests.keys.len())
    }

    /// The ids of the later messages that repeat the one at a position.
    pub(crate) fn twins_of(&self, position: Position, attempts: &Attempts) -> Vec<RumorId> {
        let (Some(requests), Some(prefix)) = (self.requests(), self.request_at(position)) else {
            return Vec::new();
        };
        let freeing = Freeing { removal: &self.removal, announced: &requests.announced };
        attempts.twins_of(position, prefix, freeing)
    }

    /// A message with an idempotency key is about to enter the timeline, and names these messages as `removed`. Returns
    /// whether it is a duplicate.
    pub(super) fn add_request(
        &mut self,
        write: Write,
        removed: &[RumorId],
        position: Position,
        fx: &mut Effects<'_>,
    ) -> bool {
        let requests = self.contents.get_or_insert_default().requests.get_or_insert_default();
        requests.keys.add((position, Prefix::of(write.attempt.key)));
        if !removed.iter().all(|&id| self.removal.covers(id))
            && !Bug::RequestOvertakesRemoval.is_back()
            && !Bug::FreedRequestStaysSilent.is_back()
        {
            requests.announced.insert(position, removed.iter().copied().collect());
        }
        if !fx.attempts.on_shown(write, position, fx.now) {
            return false;
        }
        self.judge(write.attempt.key, fx);
        self.requests().is_some_and(|requests| requests.duplicates.contains(&position))
    }

    /// The message at a position has left the topic.
    pub(super) fn remove_request(&mut self, position: Position, fx: &mut Effects<'_>) {
        let Some(requests) = self.requests_mut() else { return };
        let Some((_, prefix)) = requests.keys.remove(&position) else { return };
        requests.duplicates.remove(&position);
        requests.announced.remove(&position);
        if let Some(key) = fx.attempts.on_gone(position, prefix) {
            self.judge(key, fx);
        }
    }

    /// A removal has taken messages out of the timeline. Their keys belong to the duplicates that survive it.
    pub(super) fn clear_requests(&mut self, fx: &mut Effects<'_>) {
        let Some(Contents { timeline, requests: Some(requests), .. }) =
            self.contents.as_deref_mut()
        else {
            return;
        };
        let (old, first) = (mem::take(&mut requests.keys), timeline.first_position());
        for (&position, &entry) in old.from(Included(&first.unwrap_or(Position::END))) {
            if timeline.get(position).is_some() {
                requests.keys.add(entry);
            }
        }
        let staying = Vec::from_iter(requests.keys.iter().map(|(&position, _)| position));
        let count = old.len() - staying.len();
        let gone = old.into_values().filter(move |(it, _)| staying.binary_search(it).is_err());
        fx.garbage.add_claims(count, gone, fx.attempts);

        requests.duplicates.retain(|position| requests.keys.get(position).is_some());
        requests.announced.retain(|position, removed| {
            requests.keys.get(position).is_some()
                && !removed.ids().iter().all(|&id| self.removal.covers(id))
        });
        for position in requests.duplicates.clone() {
            self.review(position, fx);
        }
    }

    /// Looks again at the duplicates whose twins the node no longer remembers.
    pub(super) fn review_requests(&mut self, fx: &mut Effects<'_>) {
        while self.next_review().is_some_and(|due| due <= fx.now)
            && let Some((_, position)) = self.requests_mut().and_then(|it| it.reviews.pop_first())
        {
            self.review(position, fx);
        }
    }

    /// When [`review_requests`](Self::review_requests) next has something to do.
    pub(super) fn next_review(&self) -> Option<LogTime> {
        self.requests()?.reviews.first().map(|(second, _)| second.start())
    }

    fn review(&mut self, position: Position, fx: &mut Effects<'_>) {
        if let Some(key) = self.request_at(position).and_then(|it| fx.attempts.key_at(position, it))
        {
            self.judge(key, fx);
        }
    }

    /// Applies the table's verdicts on the messages with a key.
    fn judge(&mut self, key: Digest, fx: &mut Effects<'_>) {
        let Some(Contents { timeline, requests: Some(requests), .. }) =
            self.contents.as_deref_mut()
        else {
            return;
        };
        let freeing = Freeing { removal: &self.removal, announced: &requests.announced };
        for (position, verdict) in fx.attempts.judge(key, freeing, fx.now) {
            if Bug::FreedRequestStaysSilent.is_back() && requests.duplicates.contains(&position) {
                continue;
            }
            if verdict == Verdict::First {
                requests.duplicates.remove(&position);
            } else {
                requests.duplicates.insert(position);
            }
            if let Verdict::DuplicateUntil(second) = verdict {
                requests.reviews.insert((second, position));
            }
            _ = timeline.change(position, |item| item.set_silent(verdict != Verdict::First));
        }
    }
}
