//! Warns that a node has too little memory for its cluster, while the node can still say so.
//!
//! A node never evicts a key, and never refuses one that a peer has accepted. So the cluster's keys can outgrow a node that
//! is smaller than its peers, and the kernel then kills that node without a word, and again at each start. Therefore
//! every step that builds the index reports the size as it goes:
//!
//! | step | reports |
//! | --- | --- |
//! | the scan of the folder | its entries, and the least that their keys take |
//! | the replay of those entries | the keys so far |
//! | a fetch | the keys, and the least that the new keys among the previews take |
//! | changes and previews that take effect | the keys |

use super::budget::RESERVE_PARTS;
use crate::model::memory_limit::MemoryLimit;

/// Compares the growing index with the memory limit, and warns once per start.
#[derive(Debug, Default)]
pub(crate) struct Shortage {
    pub(super) limit: MemoryLimit,
    has_warned: bool,
}

impl Shortage {
    pub(super) fn new(limit: MemoryLimit) -> Self {
        Self { limit, has_warned: false }
    }

    /// The keys take at least so many bytes. A node's own clients can fill its budget and the reserve, and that still fits.
    pub(super) fn on_keys(&mut self, bytes: u64) {
        let budget = self.limit.index_bytes;
        if bytes > budget.saturating_add(budget / RESERVE_PARTS) {
            self.warn("the cluster's keys", bytes);
        }
    }

    /// The entries that a start has found so far take at least so many bytes.
    ///
    /// The folder of a full node that fits also has removed entries: up to a third of the index in sealed segments, and
    /// those of the active segment, which can outnumber the whole index of a small node.
    pub(super) fn on_entries(&mut self, bytes: u64) {
        let index = self.limit.index_bytes;
        if bytes > index.saturating_add(index / 5 * 2).max(self.limit.node_bytes() / 2) {
            self.warn("the keys and messages in its data folder", bytes);
        }
    }

    fn warn(&mut self, what: &str, bytes: u64) {
        if self.has_warned {
            return;
        }
        self.has_warned = true;
        let MemoryLimit { source, bytes: limit, index_bytes, .. } = self.limit;
        let [needed_mb, limit_mb, index_mb] =
            [bytes, limit, index_bytes].map(|bytes| bytes / 1_000_000);
        tracing::warn!(
            "this node has too little memory for {what}, and may be killed: they need at least {needed_mb}MB, but {source} \
             of {limit_mb}MB leaves the index {index_mb}MB; restart the node with as much memory as its peers have, or \
             with 128MB plus twice their gossiper_memory_used_bytes"
        );
    }
}

#[cfg(test)]
mod tests;
