//! The limits of the reorder buffer, and what the node must refuse while the buffer is full.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use super::Log;
use super::lock::Lock;
use crate::model::progress::Progress;

/// Shared between the node and the writer. It has no part in the index's lock, because the node asks for each frame.
#[derive(Debug)]
pub(super) struct Overflow {
    count_max: AtomicUsize,
    bytes_max: AtomicUsize,
    is_full: AtomicBool,
    /// Invariant: it is empty unless `is_full` is set.
    awaited: Lock<Progress>,
}

impl Default for Overflow {
    fn default() -> Self {
        Self {
            count_max: usize::MAX.into(),
            bytes_max: usize::MAX.into(),
            is_full: false.into(),
            awaited: Lock::default(),
        }
    }
}

impl Log {
    /// Lowers how many messages and bytes fill the reorder buffer. The messages that are already on their way to the
    /// writer can exceed that.
    pub fn limit_hidden(&self, count_max: usize, bytes_max: usize) {
        self.0.overflow.count_max.fetch_min(count_max, Relaxed);
        self.0.overflow.bytes_max.fetch_min(bytes_max, Relaxed);
    }

    pub(crate) fn hidden_limits(&self) -> (usize, usize) {
        (self.0.overflow.count_max.load(Relaxed), self.0.overflow.bytes_max.load(Relaxed))
    }

    /// While the reorder buffer is full: the message that each waiting publisher's hidden messages follow. The node
    /// must refuse a publisher's later messages until it has that one.
    pub fn overflow(&self) -> Option<Progress> {
        let overflow = &self.0.overflow;
        overflow.is_full.load(Relaxed).then(|| overflow.awaited.lock().clone())
    }

    /// Sets the answer of [`overflow`](Self::overflow).
    pub(crate) fn set_overflow(&self, awaited: Option<Progress>) {
        let (overflow, is_full) = (&self.0.overflow, awaited.is_some());
        let was_full = overflow.is_full.load(Relaxed);
        if is_full || was_full {
            *overflow.awaited.lock() = awaited.unwrap_or_default();
            overflow.is_full.store(is_full, Relaxed);
        }
        if is_full && !was_full {
            tracing::info!(
                "the reorder buffer is full, so this node fetches new messages after the missing ones"
            );
        }
    }
}
