//! Which messages a subscriber has read at other nodes.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;

use gossiper_core::RumorId;

use crate::log::Sources;
use crate::log::index::Index;
use crate::log::index::topic::Topic;
use crate::model::numbers::Position;
use crate::model::progress::Progress;
use crate::model::ranges::{StreamId, stream_of};

/// Applies a subscriber's [`Progress`] to this log, for the length of one look at it.
///
/// An id covers the earlier ones of its publisher, with one exception. A publisher that was restored from
/// a backup *forks*: it goes on without waiting for the messages that it has forgotten, so its later ids
/// say nothing about those. Shortcuts that skip many messages at once use only the progress before a fork.
pub(super) struct ReadElsewhere<'a> {
    progress: &'a Progress,
    index: &'a Index,
    sources: &'a Sources,
    /// The last covered sequence number of each stream that was looked at.
    upto: RefCell<BTreeMap<StreamId, u64>>,
    before_forks: OnceCell<Progress>,
    before_kept_forks: OnceCell<Progress>,
}

impl<'a> ReadElsewhere<'a> {
    pub(super) fn new(progress: &'a Progress, index: &'a Index, sources: &'a Sources) -> Self {
        let (upto, before_forks, before_kept_forks) = Default::default();
        Self { progress, index, sources, upto, before_forks, before_kept_forks }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.progress.is_empty()
    }

    /// Whether the subscriber has read this message.
    pub(super) fn covers(&self, id: RumorId) -> bool {
        let Some(last) = self.progress.last_of(id.origin) else { return false };
        let (stream, mut upto) = (stream_of(id), self.upto.borrow_mut());
        id.sequence
            <= *upto.entry(stream).or_insert_with(|| self.sources.lineage.precedes(stream, last))
    }

    /// Whether it has read everything that `lost` covers. An unknown stream may hide a fork.
    pub(super) fn covers_loss(&self, lost: &Progress) -> bool {
        let is_traceable = |id: &RumorId| {
            self.progress.last_of(id.origin).is_some_and(|last| {
                self.sources.lineage.is_known_or_sought(stream_of(last))
                    || self.index.outline.stream_ends(id.origin).nth(1).is_none()
                        && stream_of(last) == stream_of(*id)
            })
        };
        self.progress.covers_all(lost)
            && lost.ids().iter().all(is_traceable)
            && self.before_forks().covers_all(lost)
    }

    /// A position up to which it has read all messages that a topic still has.
    pub(super) fn topic_upto(&self, topic: &Topic) -> Position {
        if self.is_empty() {
            return Position::START;
        }
        let is_kept = |stream| self.index.messages.count_of(stream) > 0;
        let progress = self.before_kept_forks.get_or_init(|| self.stop_at_forks(is_kept));
        topic.origins.covered_upto(progress)
    }

    /// A position up to which it has read all messages that any topic has or has removed.
    pub(super) fn log_upto(&self) -> Position {
        let forgotten = [self.index.losses.unattributed(), &self.index.losses.crowd().lost];
        if self.is_empty() || !forgotten.iter().all(|it| self.before_forks().covers_all(it)) {
            return Position::START;
        }
        self.index.outline.passes_upto(|before| self.before_forks().covers_all(before))
    }

    fn before_forks(&self) -> &Progress {
        self.before_forks.get_or_init(|| self.stop_at_forks(|_| true))
    }

    /// Takes each publisher back to before its first message that isn't covered, in the streams that count.
    fn stop_at_forks(&self, counts: impl Fn(StreamId) -> bool) -> Progress {
        let stop = |&last: &RumorId| {
            let ends = self.index.outline.stream_ends(last.origin);
            self.sources.lineage.before_fork(last, ends.filter(|&end| counts(stream_of(end))))
        };
        self.progress.ids().iter().map(stop).collect()
    }
}
