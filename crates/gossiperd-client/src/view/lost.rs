//! Finds the keys whose newest change the view has, but the cluster lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Duration;

use tokio::time::Instant;

use super::record::Name;

/// A change that a caught-up node still lacks after this time is lost. Replication takes far less.
const LOST_AFTER: Duration = Duration::from_secs(3);

/// A key is in at most one of `suspects` and `lost`. Both outlast a connection.
#[derive(Default)]
pub(super) struct LostKeys {
    /// When each change will count as lost.
    suspects: BTreeMap<Name, Instant>,
    /// No suspect is due before this.
    next_due: Option<Instant>,
    lost: BTreeSet<Name>,
    has_changed: bool,
}

impl LostKeys {
    pub(super) fn names(&self) -> &BTreeSet<Name> {
        &self.lost
    }

    /// Whether no key is lost, or a suspect.
    pub(super) fn is_empty(&self) -> bool {
        self.lost.is_empty() && self.suspects.is_empty()
    }

    /// Whether the key is lost, or a suspect.
    pub(super) fn has(&self, name: &Name) -> bool {
        self.lost.contains(name) || self.suspects.contains_key(name)
    }

    /// A trusted node lacks the view's change of this key.
    pub(super) fn suspect(&mut self, name: &Name, now: Instant) {
        if !self.lost.contains(name) {
            let due = *self.suspects.entry(name.clone()).or_insert(now + LOST_AFTER);
            self.next_due.get_or_insert(due);
        }
    }

    /// The view and its node agree about this key.
    pub(super) fn clear(&mut self, name: &Name) {
        self.suspects.remove(name);
        self.has_changed |= self.lost.remove(name);
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&Name) -> bool) {
        let count = self.lost.len();
        self.suspects.retain(|name, _| keeps(name));
        self.lost.retain(keeps);
        self.has_changed |= self.lost.len() != count;
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.next_due
    }

    /// Call this only while the view has all values of a trusted node.
    pub(super) fn declare_due(&mut self, now: Instant) {
        if self.next_due.is_none_or(|due| now < due) {
            return;
        }
        for (name, _) in self.suspects.extract_if(.., |_, due| *due <= now) {
            self.has_changed |= self.lost.insert(name);
        }
        // Suspects that arrived one by one share a scan.
        self.next_due = self.suspects.values().min().map(|&due| due.max(now + LOST_AFTER / 12));
    }

    /// Whether the names have changed since the last call.
    pub(super) fn take_change(&mut self) -> bool {
        mem::take(&mut self.has_changed)
    }
}
