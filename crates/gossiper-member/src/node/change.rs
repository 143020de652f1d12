//! Publishes messages that have a [`Meaning`].

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossiper_core::RumorId;

use super::Node;
use crate::format::meaning::{MEANINGS, Meaning, YEAR_MS};
use crate::format::record::Record;
use crate::log::Seen;
use crate::log::write::commit::Publisher;
use crate::model::numbers::Version;

/// The unit of versions.
const VERSION_STEP: Duration = Duration::from_millis(1);

/// A request has the name of an earlier one, but another payload.
#[derive(Debug, thiserror::Error)]
#[error("this request was already published with another payload")]
pub struct Conflict;

/// A value would enlarge a topic beyond the [quota](crate::log::Quota).
#[derive(Debug, thiserror::Error)]
#[error("the topic's keys and tombstones hold {pinned_bytes} bytes, and the node is nearly full")]
pub struct OverQuota {
    pub pinned_bytes: u64,
}

/// Chooses versions, and recognizes repeated requests.
///
/// A version is the time of day in milliseconds, or higher if it must beat a value that the node has seen.
/// It never gains on the fastest clock: ids break ties, so most changes need no higher version, and one
/// that does is held back for as long as its version has advanced.
#[derive(Default)]
pub(super) struct Changes {
    /// The latest time of day at which this node has set a key. Changes that follow each other before
    /// the first one is stored keep their order, even if the clock goes back.
    time: Version,
    /// The values that are held back, in order, and until when. Later values wait behind them.
    held_back: VecDeque<(Instant, Record, Publisher)>,
    /// The requests that the log may not show yet, by topic and name.
    requests: BTreeMap<(String, Arc<str>), (RumorId, u64)>,
}

impl Changes {
    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        self.held_back.front().map(|&(until, ..)| until)
    }
}

impl Node {
    pub(super) fn change(&mut self, record: &Record, mut meaning: Meaning, publisher: Publisher) {
        let topic = record.topic();
        match &mut meaning {
            Meaning::Value { key, version, lifetime_ms, guards_ms } => {
                let seen = self.log.seen(topic, key, self.clock.at(self.now.at));
                self.changes.time = self.changes.time.max(Version(self.now.wall().0 as u64));
                let least = if *version == Version(0) { self.changes.time } else { *version };
                *version = least.max(self.lowest_winner(&seen));
                let is_removal = *lifetime_ms == Some(0);
                *guards_ms = if is_removal { YEAR_MS as u64 } else { seen.needed_ms };
                let gains = *version > self.changes.time.max(seen.version);
                let until = if gains { self.now.at + VERSION_STEP } else { self.now.at };
                let record = record.with_fields(MEANINGS, &meaning.encode());
                if let Err(pinned_bytes) = self.log.check_quota(&record) {
                    _ = publisher.send(Err(Arc::new(io::Error::other(OverQuota { pinned_bytes }))));
                    return;
                }
                self.changes.held_back.push_back((until, record, publisher));
                return self.publish_values(self.now.at);
            }
            Meaning::Request { name, hash } => {
                let pending = || self.changes.requests.get(&(topic.into(), name.clone())).copied();
                match self.log.request(topic, name).or_else(pending) {
                    Some((id, same)) if same == *hash => {
                        return self.batch.publishers.push((id, publisher));
                    }
                    Some(_) => {
                        _ = publisher.send(Err(Arc::new(io::Error::other(Conflict))));
                        return;
                    }
                    None => {}
                }
            }
            Meaning::Clear { .. } => {}
        }
        self.publish(record.with_fields(MEANINGS, &meaning.encode()), publisher);
    }

    /// The lowest version with which this node's next message beats what it has seen.
    fn lowest_winner(&self, seen: &Seen) -> Version {
        // After a snapshot, the messages of an earlier stream can be published again under higher ids.
        let is_lower = |id: RumorId| {
            id.origin < self.me || id.origin == self.me && id.incarnation == self.own.incarnation
        };
        if seen.id.is_some_and(is_lower) { seen.version } else { seen.version.next() }
    }

    /// Publishes the values that aren't held back beyond this time.
    pub(super) fn publish_values(&mut self, now: Instant) {
        while self.changes.next_wakeup().is_some_and(|until| until <= now)
            && let Some((_, record, publisher)) = self.changes.held_back.pop_front()
        {
            self.publish(record, publisher);
        }
    }

    /// Publishes all values, before the node ends.
    pub(super) fn flush_values(&mut self) {
        self.publish_values(self.now.at + VERSION_STEP);
    }

    /// A message has arrived, from a peer or from the application.
    pub(super) fn note_request(&mut self, id: RumorId, record: &Record) {
        match record.meaning() {
            Some(Meaning::Request { name, hash }) => {
                self.changes.requests.entry((record.topic().into(), name)).or_insert((id, hash));
            }
            Some(Meaning::Clear { .. }) => {
                self.changes.requests.retain(|it, _| it.0 != record.topic())
            }
            _ => {}
        }
    }

    /// Forgets what the log knows by now.
    pub(super) fn settle_changes(&mut self) {
        self.changes.requests.retain(|(topic, name), (id, _)| {
            self.core.holds(*id) && self.log.request(topic, name).is_none()
        });
        if self.batch.bytes() + self.backlog().bytes() + self.changes.held_back.len() == 0 {
            self.changes.time = Version(0);
        }
    }
}
