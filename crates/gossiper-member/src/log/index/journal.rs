//! The changes of keys that have no visible message.

use std::collections::VecDeque;
use std::sync::Arc;

use gossiper_core::RumorId;

use super::changes::RESTART_SLACK_MS;
use super::keys::{EndReason, Keys};
use crate::model::numbers::{Position, Version};
use crate::model::time::LogTime;

/// How long a watcher may take to read an entry. Then it gets all values again.
const KEPT_MS: i64 = 600_000;
/// The same as a number of keys, which take about 100 bytes each.
const KEPT_MAX: u64 = 1 << 20;
/// The keys of a removed topic take as much memory as so many more.
const REMOVAL_WEIGHT: u64 = 16;

/// Why a key has no value any more, and which change says so.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ending {
    /// Whether its TTL has ended, or it was removed.
    pub reason: EndReason,
    /// The version of the removal, or of the value that has expired. No change up to it comes back.
    pub version: Version,
    /// The id of that change. There is none if the key went with its topic.
    pub id: Option<RumorId>,
}

/// A change of keys.
#[derive(Debug)]
pub(crate) enum Event {
    /// A preview has set a value, which took effect at this position.
    Set(Position),
    /// A preview, or the removal of its topic, has ended a key's value.
    Ended(Arc<str>, Ending),
    /// The TTL of a key's value has ended. This skips no earlier change, unlike the preview of an expired value.
    Expired(Arc<str>, Ending),
    /// These keys went with their topic, whose removal has this version. That includes tombstones, because
    /// a watcher may not have read them yet.
    Cleared(Box<Keys>, Version),
    /// The topic's tombstone has risen to this version. A watcher may have keys from another node that this node never had.
    TopicRemoved(Version),
}

impl Event {
    /// How much it counts toward [`KEPT_MAX`].
    fn weight(&self) -> u64 {
        match self {
            Self::Set(_) | Self::Ended(..) | Self::Expired(..) | Self::TopicRemoved(_) => 1,
            Self::Cleared(keys, _) => keys.size().count + REMOVAL_WEIGHT,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Logged {
    pub(crate) time: LogTime,
    /// See [`Journal::complete_until`].
    pub(crate) complete_until: LogTime,
    /// The end of the log at that time. A watcher gets the messages up to there first.
    pub(crate) end: Position,
    /// The last position before the event. It is lower than `end` if a message of a batch has caused the event.
    pub(crate) before: Position,
    pub(crate) topic: Arc<str>,
    pub(crate) event: Event,
}

/// Counts the entries of the journal since the start of the process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Serial(u64);

impl Serial {
    pub(crate) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// While one of these exists, the journal records.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watching(Arc<()>);

/// Tells watchers what no visible message does: the ends of TTLs, the keys of removed topics, and previews.
///
/// It has the last ten minutes of all topics, and is empty while there is no watcher.
///
/// Invariant: times and positions rise.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    entries: VecDeque<Logged>,
    /// The serial of the first entry.
    first: Serial,
    /// The sum of the weights of the entries.
    weight: u64,
    watching: Watching,
    /// When the log last looked for the ends of TTLs.
    pub(crate) checked: Option<LogTime>,
}

impl Journal {
    pub(crate) fn watch(&self) -> Watching {
        self.watching.clone()
    }

    pub(crate) fn is_watched(&self) -> bool {
        Arc::strong_count(&self.watching.0) > 1
    }

    pub(crate) fn first(&self) -> Serial {
        self.first
    }

    /// The serial of the next entry.
    pub(crate) fn end(&self) -> Serial {
        Serial(self.first.0 + self.entries.len() as u64)
    }

    pub(crate) fn get(&self, serial: Serial) -> Option<&Logged> {
        self.entries.get(serial.0.checked_sub(self.first.0)? as usize)
    }

    /// Each key that ends from now on has a tombstone from this time or a later one, even after a restart.
    ///
    /// That is usually `now`. But if the node hangs, TTLs end unnoticed, and a start dates their tombstones back.
    pub(crate) fn complete_until(&self, now: LogTime) -> LogTime {
        self.checked.map_or(now, |checked| now.min(checked + RESTART_SLACK_MS / 2))
    }

    pub(crate) fn record(&mut self, entry: impl FnOnce() -> Logged) {
        if self.is_watched() {
            let entry = entry();
            debug_assert!(self.entries.back().is_none_or(|last| last.end <= entry.end));
            self.weight += entry.event.weight();
            self.entries.push_back(entry);
        }
    }

    /// Takes out the first entry if no watcher needs it any more.
    pub(crate) fn drop_next(&mut self, now: LogTime) -> Option<(Serial, Logged)> {
        let is_recent = now <= self.entries.front()?.time + KEPT_MS && self.weight <= KEPT_MAX;
        if is_recent && self.is_watched() {
            return None;
        }
        let (serial, entry) = (self.first, self.entries.pop_front()?);
        self.first = serial.next();
        self.weight -= entry.event.weight();
        if self.entries.len() <= self.entries.capacity() / 4 {
            self.entries.shrink_to(2 * self.entries.len());
        }
        Some((serial, entry))
    }
}
