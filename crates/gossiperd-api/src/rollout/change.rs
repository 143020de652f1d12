//! The changes of a topic, and the override that lets them pass every stage.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::report::Stamp;
use super::stage::SetId;

/// The newest change of each key.
pub type Changes = BTreeMap<String, Change>;

/// A change of a key.
#[derive(Clone, Default)]
pub struct Change {
    pub stamp: Stamp,
    /// `None` if the key has ended.
    pub value: Option<Value>,
}

#[derive(Clone)]
pub struct Value {
    bytes: Arc<[u8]>,
    pub hash: String,
    /// If it has, writing the same bytes again is a renewal, and no decision of a person.
    pub has_ttl: bool,
}

impl Value {
    pub fn new(bytes: Vec<u8>) -> Self {
        Self { hash: hash(&bytes), bytes: bytes.into(), has_ttl: false }
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// For those who only compare values.
    pub fn without_bytes(hash: String, has_ttl: bool) -> Self {
        Self { hash, bytes: Arc::default(), has_ttl }
    }
}

/// Names the changes that have set a topic's values. Setting an earlier value again gives another id.
pub fn release_id(changes: &Changes) -> SetId {
    SetId::of(changes.iter().filter_map(|(key, change)| {
        let value = change.value.as_ref()?;
        Some((key, change.stamp.id.as_ref().filter(|_| !value.has_ttl).unwrap_or(&value.hash)))
    }))
}

impl Change {
    /// The removal of a topic has the version of its newest value, and ends that one whatever the ids.
    pub fn loses_against(&self, other: &Stamp) -> bool {
        self.stamp.is_before(other) && (self.value.is_some() || self.stamp.version != other.version)
    }

    pub fn has_ttl(&self) -> bool {
        self.value.as_ref().is_some_and(|it| it.has_ttl)
    }

    pub fn hash(&self) -> Option<&str> {
        self.value.as_ref().map(|it| &*it.hash)
    }
}

/// Identifies the contents of a file.
pub fn hash(bytes: &[u8]) -> String {
    blake3::hash(bytes).to_string()
}

fn newest_removal(changes: &Changes) -> u64 {
    let removals = changes.values().filter(|it| it.value.is_none());
    removals.filter_map(|it| it.stamp.version).max().unwrap_or(0)
}

/// Names the values, and the version of the newest removal. That version can be above the override's own,
/// because the two may come from different clocks.
pub fn override_value(changes: &Changes) -> String {
    format!("{} {}", release_id(changes), newest_removal(changes))
}

/// Whether the override with this value and version lets `changes` pass. Removing keys that were added later
/// leads to the same values again, but that is another change.
pub fn overrides(value: &[u8], version: Option<u64>, changes: &Changes) -> bool {
    let value = String::from_utf8_lossy(value);
    let (id, seen) = value.split_once(' ').unwrap_or((&value, ""));
    id == release_id(changes).to_string()
        && newest_removal(changes) <= version.max(seen.parse().ok()).unwrap_or(0)
}
