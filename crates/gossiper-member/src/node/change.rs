//! Publishes messages that have a [`Meaning`].

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossiper_core::RumorId;

use super::context::Context;
use crate::format::meaning::{MEANINGS, Meaning, YEAR_MS};
use crate::format::record::Record;
use crate::log::Seen;
use crate::log::write::commit::Publisher;
use crate::model::numbers::Version;

/// The unit of versions.
pub(super) const VERSION_STEP: Duration = Duration::from_millis(1);

/// A request has the name of an earlier one, but another payload.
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

/// The fate of a change.
pub(super) enum Admitted {
    /// The node publishes this record now.
    Now(Record, Publisher),
    /// It is published when it is [due](Changes::pop_due).
    Queued,
    /// Nothing is published, and the publisher gets its answer.
    Answered,
}

impl Changes {
    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        self.held_back.front().map(|&(until, ..)| until)
    }

    pub(super) fn admit(
        &mut self,
        cx: &mut Context,
        record: &Record,
        mut meaning: Meaning,
        publisher: Publisher,
    ) -> Admitted {
        let topic = record.topic();
        match &mut meaning {
            Meaning::Value { key, version, lifetime_ms, guards_ms, .. } => {
                let seen = cx.log.seen(topic, key, cx.clock.at(cx.now.at));
                self.time = self.time.max(Version(cx.now.wall().0 as u64));
                let least = if *version == Version(0) { self.time } else { *version };
                *version = least.max(Self::lowest_winner(cx, &seen));
                let is_removal = *lifetime_ms == Some(0);
                *guards_ms = if is_removal { YEAR_MS as u64 } else { seen.needed_ms };
                let gains = *version > self.time.max(seen.version);
                let until = if gains { cx.now.at + VERSION_STEP } else { cx.now.at };
                let record = record.with_fields(MEANINGS, &meaning.encode());
                if let Err(pinned_bytes) = cx.log.check_quota(&record) {
                    _ = publisher.send(Err(Arc::new(io::Error::other(OverQuota { pinned_bytes }))));
                    return Admitted::Answered;
                }
                self.held_back.push_back((until, record, publisher));
                return Admitted::Queued;
            }
            Meaning::Request { name, hash } => {
                let pending = || self.requests.get(&(topic.into(), name.clone())).copied();
                match cx.log.request(topic, name).or_else(pending) {
                    Some((id, same)) if same == *hash => {
                        cx.batch.publishers.push((id, publisher));
                        return Admitted::Answered;
                    }
                    Some(_) => {
                        _ = publisher.send(Err(Arc::new(io::Error::other(Conflict))));
                        return Admitted::Answered;
                    }
                    None => {}
                }
            }
            Meaning::Clear { .. } => {}
        }
        Admitted::Now(record.with_fields(MEANINGS, &meaning.encode()), publisher)
    }

    /// The lowest version with which this node's next message beats what it has seen.
    fn lowest_winner(cx: &Context, seen: &Seen) -> Version {
        // After a snapshot, the messages of an earlier stream can be published again under higher ids.
        let is_lower = |id: RumorId| {
            id.origin < cx.me || id.origin == cx.me && id.incarnation == cx.incarnation
        };
        if seen.id.is_some_and(is_lower) { seen.version } else { seen.version.next() }
    }

    /// Returns the next value that isn't held back beyond this time.
    pub(super) fn pop_due(&mut self, now: Instant) -> Option<(Record, Publisher)> {
        if self.next_wakeup()? > now {
            return None;
        }
        self.held_back.pop_front().map(|(_, record, publisher)| (record, publisher))
    }

    /// A message has arrived, from a peer or from the application.
    pub(super) fn on_delivered(&mut self, id: RumorId, record: &Record) {
        match record.meaning() {
            Some(Meaning::Request { name, hash }) => {
                self.requests.entry((record.topic().into(), name)).or_insert((id, hash));
            }
            Some(Meaning::Clear { .. }) => self.requests.retain(|it, _| it.0 != record.topic()),
            _ => {}
        }
    }

    /// Forgets what the log knows by now.
    pub(super) fn tick(&mut self, cx: &Context) {
        self.requests.retain(|(topic, name), (id, _)| {
            cx.core.holds(*id) && cx.log.request(topic, name).is_none()
        });
        if cx.batch.bytes() + cx.backlog.bytes() + self.held_back.len() == 0 {
            self.time = Version(0);
        }
    }
}
