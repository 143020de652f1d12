//! Decides whether a message with a [`Meaning`] is published, and with which version.

use std::collections::VecDeque;
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossiper_core::RumorId;

use self::unstored::Unstored;
use super::context::Context;
use crate::format::meaning::{Digest, Draft, MEANINGS, Meaning, Replaced, YEAR_MS};
use crate::format::record::Record;
use crate::log::Seen;
use crate::log::write::commit::Publisher;
use crate::model::numbers::Version;

mod condition;
mod unstored;

pub use condition::{Condition, OneOf, Unmet};

/// The unit of versions.
pub(super) const VERSION_STEP: Duration = Duration::from_millis(1);

/// A write has the idempotency key of an earlier one, but another content.
#[derive(Debug, thiserror::Error)]
#[error("this request was already published with another payload")]
pub struct Conflict;

/// A value would enlarge a topic beyond the [quota](crate::log::Quota).
#[derive(Debug, thiserror::Error)]
#[error("the topic's keys and tombstones hold {pinned_bytes} bytes, and the node is nearly full")]
pub struct OverQuota {
    /// How many bytes the keys and tombstones of the topic hold.
    pub pinned_bytes: u64,
}

/// A write of the application.
pub(super) struct Change {
    pub(super) record: Record,
    pub(super) meaning: Draft,
    /// Only a change of a key can have one.
    pub(super) condition: Option<Condition>,
    pub(super) publisher: Publisher,
}

/// A message that the node must publish now.
pub(super) struct Accepted {
    pub(super) record: Record,
    pub(super) publisher: Publisher,
}

/// A change of a key that has its version, but no id yet.
struct HeldBack {
    until: Instant,
    /// Stands for its topic and key.
    target: Digest,
    accepted: Accepted,
}

/// Recognizes retries, checks conditions, and chooses versions, in this order.
///
/// 1. A retry gets the id of the first attempt, and publishes nothing.
/// 2. A condition is checked against the log and all earlier writes of this node, stored or not. So of two
///    writes that expect the same value, one fails.
/// 3. A version is the time of day in milliseconds, or higher if it must beat a value that the node has seen.
///    It never gains on the fastest clock: ids break ties, so most changes need no higher version, and one
///    that does is held back for as long as its version has advanced.
///
/// Invariant: changes of keys are decided and published in the order of their arrival.
#[derive(Default)]
pub(super) struct Changes {
    /// The latest time of day at which this node has set a key. Changes that follow each other before
    /// the first one is stored keep their order, even if the clock goes back. `None` once all are stored.
    time: Option<Version>,
    /// The first of these needs the id of a change that is held back.
    undecided: VecDeque<Change>,
    held_back: VecDeque<HeldBack>,
    unstored: Unstored,
}

impl Changes {
    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        self.held_back.front().map(|change| change.until)
    }

    /// Takes a write. A change of a key waits until it is [due](Self::pop_due).
    pub(super) fn admit(&mut self, cx: &mut Context, change: Change) -> Option<Accepted> {
        if matches!(change.meaning, Draft::Value { .. }) {
            self.undecided.push_back(change);
            return None;
        }
        debug_assert!(change.condition.is_none());
        let Change { record, mut meaning, publisher, .. } = Self::unless_retry(cx, change)?;
        cx.log.name_removed(record.topic(), &mut meaning);
        let fields = meaning.at(self.time_of_day(cx)).encode();
        Some(Accepted { record: record.with_fields(MEANINGS, &fields), publisher })
    }

    /// Returns the next change that isn't held back beyond this time. Publish it before the next call.
    pub(super) fn pop_due(&mut self, cx: &mut Context, until: Instant) -> Option<Accepted> {
        loop {
            if self.next_wakeup().is_some_and(|due| due <= until) {
                return self.held_back.pop_front().map(|change| change.accepted);
            }
            if self.must_wait(self.undecided.front()?) {
                return None;
            }
            let change = self.undecided.pop_front()?;
            if let Some(change) = Self::unless_retry(cx, change) {
                self.decide(cx, change);
            }
        }
    }

    /// A message has arrived, from a peer or from the application.
    pub(super) fn on_delivered(&mut self, cx: &Context, id: RumorId, record: &Record) {
        if let Some(meaning) = record.meaning() {
            if let Some(attempt) = meaning.attempt(record.topic()) {
                cx.log.claim(attempt, id, cx.clock.at(cx.now.at));
            }
            if id.origin == cx.me && id.incarnation == cx.incarnation {
                self.unstored.add(cx, id, record.topic(), &meaning);
            }
        }
    }

    pub(super) fn tick(&mut self, cx: &Context) {
        self.unstored.forget_stored_writes(cx);
        if self.held_back.is_empty() && cx.batch.bytes() + cx.backlog.bytes() == 0 {
            self.time = None;
        }
    }

    /// Conditions and retries refer to ids, so they wait for the held-back changes of their key.
    fn must_wait(&self, change: &Change) -> bool {
        let Draft::Value { key, extras, .. } = &change.meaning else { return false };
        if self.held_back.is_empty() || change.condition.is_none() && extras.attempt.is_none() {
            return false;
        }
        let target = Digest::of(&[change.record.topic(), key]);
        self.held_back.iter().any(|earlier| earlier.target == target)
    }

    /// Rule 1: answers a retry, and returns any other write.
    fn unless_retry(cx: &mut Context, change: Change) -> Option<Change> {
        let topic = change.record.topic();
        let Some(attempt) = change.meaning.attempt(topic) else { return Some(change) };
        match cx.log.first_attempt(topic, &change.meaning) {
            None => return Some(change),
            // The answer waits for the disk, because the first attempt may not be there yet.
            Some((id, hash)) if hash == attempt.hash => {
                cx.batch.publishers.push((id, change.publisher));
            }
            Some(_) => refuse(change.publisher, Conflict),
        }
        None
    }

    /// Rules 2 and 3: refuses a change of a key, or gives it its version and holds it back.
    fn decide(&mut self, cx: &Context, change: Change) {
        let Change { record, meaning: draft, condition, publisher } = change;
        let time = self.time_of_day(cx);
        let mut meaning = draft.at(time);
        let Meaning::Value { key, version, lifetime_ms, guards_ms, extras } = &mut meaning else {
            unreachable!("only changes of keys wait");
        };
        let topic = record.topic();
        self.unstored.forget_stored_writes(cx);
        let stored = cx.log.seen(topic, key, cx.clock.at(cx.now.at));
        let (seen, state) = self.current(cx, stored, topic, key);
        if let Some(condition) = condition {
            if !condition.holds(state.value) {
                return refuse(publisher, state);
            }
            extras.replaces = Some(seen.id.map_or(Replaced::Nothing, Replaced::Change));
        }
        // A removal must also win over a value that hasn't arrived here yet.
        let is_removal = *lifetime_ms == Some(0);
        if !is_removal && let Err(refusal) = cx.log.check_budget(topic, key) {
            return refuse(publisher, refusal);
        }
        self.time = Some(time);
        // An unstored write can have the version of a stored removal of the topic, and then loses against it.
        *version = lowest_winner(cx, &seen).max(lowest_winner(cx, &stored)).max(*version);
        // The holder has named the TTL of the renewals that haven't arrived here. Other removals may meet any value.
        *guards_ms = match *guards_ms {
            0 if is_removal => YEAR_MS as u64,
            hold_ms => hold_ms.max(seen.needed_ms),
        };
        let gains = *version > time.max(seen.version);
        let until = if gains { cx.now.at + VERSION_STEP } else { cx.now.at };
        let target = Digest::of(&[topic, key]);
        let record = record.with_fields(MEANINGS, &meaning.encode());
        match cx.log.check_quota(&record) {
            Ok(()) => {
                let accepted = Accepted { record, publisher };
                self.held_back.push_back(HeldBack { until, target, accepted });
            }
            Err(pinned_bytes) => refuse(publisher, OverQuota { pinned_bytes }),
        }
    }

    /// The clock as a version. It doesn't go back while changes are unstored.
    fn time_of_day(&self, cx: &Context) -> Version {
        let wall = Version(cx.now.wall().0 as u64);
        self.time.map_or(wall, |time| time.max(wall))
    }

    /// The state that a key will have when all writes of this node are stored.
    fn current(&self, cx: &Context, stored: Seen, topic: &str, key: &str) -> (Seen, Unmet) {
        let now = cx.clock.at(cx.now.at);
        let (mut seen, mut unstored) = (stored, None);
        if let Some(write) = self.unstored.write(topic, key)
            && seen.id.is_none_or(|id| (seen.version, id) < (write.version, write.id))
            && seen.version <= write.version
        {
            (seen.version, seen.id) = (write.version, Some(write.id));
            seen.has_value = write.has_value(now);
            unstored = Some(write.id);
        }
        if let Some(removal) = self.unstored.removal(topic)
            && seen.version <= removal.version
        {
            (seen.version, seen.id) = (removal.version, None);
            seen.has_value = false;
            unstored = Some(removal.id);
        }
        (seen, Unmet { value: seen.id.filter(|_| seen.has_value), unstored })
    }
}

/// The lowest version with which this node's next message beats what it has seen.
fn lowest_winner(cx: &Context, seen: &Seen) -> Version {
    // After a rollback, the messages of an earlier stream can be published again under higher ids.
    let is_lower =
        |id: RumorId| id.origin < cx.me || id.origin == cx.me && id.incarnation == cx.incarnation;
    if seen.id.is_some_and(is_lower) { seen.version } else { seen.version.next() }
}

fn refuse(publisher: Publisher, reason: impl Error + Send + Sync + 'static) {
    // The publisher may have stopped waiting.
    _ = publisher.send(Err(Arc::new(io::Error::other(reason))));
}
