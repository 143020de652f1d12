//! The last known change of each key, and the order of such changes.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use gossiperd_api::MessageId;
use tokio::time::Instant;

use super::{Entry, Removal};

/// How many removed keys are remembered, so that a node that lags can't bring them back.
pub(super) const TOMBSTONES_MAX: usize = 100_000;

/// A topic and a key.
pub(super) type Name = (String, String);

pub(super) struct Record {
    pub(super) id: Option<MessageId>,
    pub(super) version: Option<u64>,
    pub(super) time_ms: Option<u64>,
    /// When the value's TTL ends.
    pub(super) ends: Option<Instant>,
    pub(super) content: Content,
}

pub(super) enum Content {
    Value(Arc<Entry>),
    /// A node has reported the end of the value.
    Removal(Box<Removal>),
    /// No change has ended the value: a node lacked it, or its TTL ended by the view's clock. The record has
    /// the id and the version of that value, which may still come back.
    InferredEnd,
}

impl Record {
    pub(super) fn of_value(entry: Entry, now: Instant) -> Self {
        Self {
            id: Some(entry.id),
            version: entry.version,
            time_ms: Some(entry.message.time_ms),
            ends: entry.time_left().and_then(|left| now.checked_add(left)),
            content: Content::Value(Arc::new(entry)),
        }
    }

    pub(super) fn of_removal(removal: Removal) -> Self {
        let (id, version) = (removal.id, removal.version);
        Self { id, version, time_ms: None, ends: None, content: Content::Removal(removal.into()) }
    }

    pub(super) fn has_value(&self) -> bool {
        matches!(self.content, Content::Value(_))
    }

    pub(super) fn is_inferred(&self) -> bool {
        matches!(self.content, Content::InferredEnd)
    }

    /// Whether its value has ended without a removal, so that a renewal may have kept it.
    pub(super) fn has_lapsed(&self) -> bool {
        self.is_inferred() || matches!(&self.content, Content::Removal(it) if it.is_expiry())
    }

    pub(super) fn entry(&self) -> Option<&Arc<Entry>> {
        if let Content::Value(entry) = &self.content { Some(entry) } else { None }
    }

    /// The whole TTL of its value.
    pub(super) fn ttl(&self) -> Option<Duration> {
        self.entry()?.message.lifetime()
    }

    /// Nodes order changes by version and id. Without versions, only one publisher's changes have an order.
    pub(super) fn compare(&self, other: &Self) -> Option<Ordering> {
        let Some((own, others)) = self.id.zip(other.id) else {
            // The removal of a topic has no id. It comes after each value that it covers.
            let has_covered = other.id.is_none() && self.has_value() && other.covers(self);
            return has_covered.then_some(Ordering::Less);
        };
        let stream = |id: MessageId| id.to_string().rsplit_once('-').map(|it| it.0.to_owned());
        match self.version.zip(other.version) {
            _ if own == others => Some(Ordering::Equal),
            Some(versions) => Some((versions.0, own).cmp(&(versions.1, others))),
            None => (stream(own) == stream(others)).then(|| own.cmp(&others)),
        }
    }

    /// Whether this is the removal of a topic, which ends all values up to its version.
    pub(super) fn covers(&self, value: &Self) -> bool {
        self.id.is_none() && value.version.is_some() && value.version <= self.version
    }
}

/// The view's records. Beyond [`TOMBSTONES_MAX`], the oldest record without a value is forgotten.
#[derive(Default)]
pub(super) struct Records {
    /// With a tombstone's key in `tombstones`.
    by_name: BTreeMap<Name, (Arc<Record>, Option<u64>)>,
    /// Oldest first.
    tombstones: BTreeMap<u64, Name>,
}

impl Records {
    pub(super) fn get(&self, name: &Name) -> Option<&Arc<Record>> {
        self.by_name.get(name).map(|(record, _)| record)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Name, &Arc<Record>)> {
        self.by_name.iter().map(|(name, (record, _))| (name, record))
    }

    /// Returns the record that it replaces.
    pub(super) fn insert(&mut self, name: &Name, record: Arc<Record>) -> Option<Arc<Record>> {
        let old = self.remove(name);
        let number = (!record.has_value())
            .then(|| self.tombstones.last_key_value().map_or(0, |(last, _)| last + 1));
        self.tombstones.extend(number.map(|number| (number, name.clone())));
        self.by_name.insert(name.clone(), (record, number));
        if self.tombstones.len() > TOMBSTONES_MAX
            && let Some((_, oldest)) = self.tombstones.pop_first()
        {
            self.by_name.remove(&oldest);
        }
        old
    }

    fn remove(&mut self, name: &Name) -> Option<Arc<Record>> {
        let (record, number) = self.by_name.remove(name)?;
        if let Some(number) = number {
            self.tombstones.remove(&number);
        }
        Some(record)
    }
}
