//! Which messages the keys reflect.

use std::collections::BTreeMap;

use gossiper_core::{RumorId, StreamDigest};

use super::{Index, Log};
use crate::model::id_set::IdSet;
use crate::model::ranges::{StreamId, stream_of};

/// The messages that can't change a key at this node any more.
///
/// A message is covered when it has become visible, when the node has given up on it, or when a peer has
/// vouched for it with a batch of [previews](super::previews). The reorder buffer knows the first two as
/// well, but it runs ahead of what readers see, and only the writer can ask it.
///
/// Invariant: the change that decides a key is covered, and not beyond its stream's last change.
#[derive(Debug, Default)]
pub(crate) struct Coverage {
    ids: IdSet,
    /// In each stream, no covered message after this one changes keys.
    last_changes: BTreeMap<StreamId, u64>,
    /// Rises whenever further changes are covered.
    revision: u64,
}

impl Coverage {
    /// A message has become visible.
    pub(crate) fn add(&mut self, id: RumorId) {
        self.ids.add(id);
    }

    /// A message changes keys. A start finds these before it knows which messages are covered.
    pub(crate) fn add_change(&mut self, id: RumorId) {
        let last = self.last_changes.entry(stream_of(id)).or_default();
        *last = id.sequence.max(*last);
        self.revision += 1;
    }

    /// The keys reflect these messages, of which any may be a change.
    pub(crate) fn vouch_for(&mut self, digests: &[StreamDigest]) {
        for digest in digests {
            if self.ids.add_all(digest)
                && let Some((_, sequence)) = digest.ranges().last()
            {
                let StreamDigest { origin, incarnation, .. } = *digest;
                self.add_change(RumorId { origin, incarnation, sequence });
            }
        }
    }

    pub(crate) fn contains(&self, id: RumorId) -> bool {
        self.ids.contains(id)
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }
}

impl Index {
    /// The covered messages that matter to a peer: up to the last change of each stream that still has
    /// messages here. So a cluster without keys has an empty one, and old streams drop out.
    pub(crate) fn coverage_digests(&self) -> Vec<StreamDigest> {
        let Coverage { ids, last_changes, .. } = &self.coverage;
        let stored = last_changes.iter().filter(|&(&stream, _)| self.messages.has_stream(stream));
        stored.map(|(&stream, &last)| ids.digest_upto(stream, last)).collect()
    }
}

impl Log {
    /// The messages that the keys reflect, as far as a peer needs to know.
    pub fn coverage(&self) -> Vec<StreamDigest> {
        self.lock().coverage_digests()
    }

    /// A number that rises whenever the [coverage](Self::coverage) gains changes.
    pub fn coverage_revision(&self) -> u64 {
        self.lock().coverage.revision
    }

    /// Whether the keys reflect all of these messages.
    pub fn covers(&self, digests: &[StreamDigest]) -> bool {
        let index = self.lock();
        digests.iter().all(|digest| index.coverage.ids.contains_all(digest))
    }

    /// These messages were visible before the start, or will never arrive.
    pub(crate) fn cover(&self, digest: &StreamDigest) {
        self.lock().coverage.ids.add_all(digest);
    }

    /// The node no longer remembers a stream.
    pub(crate) fn uncover(&self, stream: StreamId) {
        let mut index = self.lock();
        if !index.messages.has_stream(stream) {
            index.coverage.ids.remove_stream(stream);
            index.coverage.last_changes.remove(&stream);
        }
    }
}
