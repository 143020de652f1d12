//! Lets short-lived messages reach the tails while the log still hides them behind their publisher's history.
//!
//! Each short-lived message has a [`Predecessor`](crate::format::record::Predecessor), and overtakes when the tails
//! need not wait for that one:
//!
//! | the predecessor | the tails |
//! | --- | --- |
//! | is visible, or has overtaken | have got it |
//! | was published before the [`Horizon`], or before a message that found no tail | never get it |
//! | has expired | get a notice |
//!
//! So short-lived messages keep their order among themselves. The node fetches missing predecessors ahead of the
//! history. The log's own order stays as it is.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::ops::RangeInclusive;

use gossiper_core::{NodeId, RumorId};

use super::horizon::Horizon;
use super::{QUEUED_BYTES_MAX, Visible};
use crate::format::record::{Lifetime, Record};
use crate::log::Sources;
use crate::log::index::outline::Outline;
use crate::model::time::LogTime;

/// See the [module](self).
///
/// # Invariants
///
/// - A hidden message is in at most one of `waiting` and `gone`, and leaves both when it becomes visible.
/// - `waiting_bytes` is the size of the waiting messages.
#[derive(Debug, Default)]
pub(super) struct Overtaking {
    publishers: BTreeMap<NodeId, Publisher>,
    waiting: BTreeMap<RumorId, Waiting>,
    waiting_bytes: usize,
    /// The hidden messages that have overtaken.
    gone: BTreeSet<RumorId>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Publisher {
    /// Its last visible message, and when that was published.
    shown: Option<(RumorId, LogTime)>,
    /// Its last message that has overtaken, or was skipped.
    ahead: Option<RumorId>,
    /// No tail gets a short-lived message up to this one, which isn't visible yet. It has found no tail, or a later
    /// message hasn't waited for it.
    skipped: Option<RumorId>,
}

/// A hidden, short-lived message.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) id: RumorId,
    pub(super) record: Record,
    pub(super) published: LogTime,
    predecessor: RumorId,
    /// No earlier short-lived message of its publisher was published after this time.
    predecessor_published: LogTime,
}

/// All ids of a publisher up to this one.
fn upto(id: RumorId) -> RangeInclusive<RumorId> {
    RumorId { incarnation: 0, sequence: 0, ..id }..=id
}

impl Overtaking {
    /// A message is hidden. Beyond the limit on memory, the tails get it when it becomes visible.
    ///
    /// That also holds for a message below one that the tails have passed. A restored publisher begins a stream without the
    /// messages that it has forgotten, so that stream doesn't say whether their predecessors have arrived.
    pub(super) fn wait(&mut self, id: RumorId, record: Record, published: LogTime) {
        let is_passed = self.publishers.get(&id.origin).is_some_and(|it| {
            Some(id) <= it.skipped.max(it.ahead).max(it.shown.map(|(shown, _)| shown))
        });
        if is_passed || self.waiting_bytes > QUEUED_BYTES_MAX || self.waiting.contains_key(&id) {
            return;
        }
        let named = record.predecessor(id);
        let predecessor =
            RumorId { incarnation: named.id.incarnation, sequence: named.id.sequence, ..id };
        let predecessor_published = published - i64::from(named.earlier_ms);
        self.waiting_bytes += record.as_bytes().len();
        self.waiting
            .insert(id, Waiting { id, record, published, predecessor, predecessor_published });
    }

    /// A message is hidden while there is no tail, so it and all earlier ones come before each later tail.
    pub(super) fn skip(&mut self, id: RumorId) {
        let publisher = self.publishers.entry(id.origin).or_default();
        publisher.skipped = publisher.skipped.max(Some(id));
        publisher.ahead = publisher.ahead.max(Some(id));
        self.forget_upto(id);
    }

    /// A message becomes visible. Returns whether the tails get it now.
    pub(super) fn on_visible(&mut self, message: &Visible<'_>) -> bool {
        let Visible { id, record, published } = *message;
        let publisher = self.publishers.entry(id.origin).or_default();
        publisher.shown = publisher.shown.max(Some((id, published)));
        let is_skipped = Some(id) <= publisher.skipped && record.lifetime().is_some();
        publisher.skipped.take_if(|skipped| *skipped <= id);
        let has_overtaken = self.gone.contains(&id);
        self.forget_upto(id);
        !is_skipped && !has_overtaken
    }

    fn forget_upto(&mut self, id: RumorId) {
        // A stream that its publisher has forgotten can become visible after a later one.
        while let Some(&first) = self.gone.range(RumorId { sequence: 0, ..id }..=id).next() {
            self.gone.remove(&first);
        }
        while let Some((&first, _)) = self.waiting.range(upto(id)).next() {
            self.stop_waiting(first);
        }
    }

    fn stop_waiting(&mut self, id: RumorId) -> Waiting {
        let message = self.waiting.remove(&id).expect("it waits");
        self.waiting_bytes -= message.record.as_bytes().len();
        message
    }

    /// The first waiting message of the next publisher after this one.
    fn first_after(&self, origin: Option<NodeId>) -> Option<&Waiting> {
        let Some(origin) = origin else { return self.waiting.values().next() };
        let last = RumorId { origin, incarnation: u64::MAX, sequence: u64::MAX };
        self.waiting.range(last..).map(|(_, message)| message).find(|it| it.id.origin != origin)
    }

    /// Takes the messages that overtake now, in order. Also returns the time of the last expired predecessor.
    pub(super) fn take_due(
        &mut self,
        sources: &Sources,
        horizon: &Horizon,
        outline: &Outline,
    ) -> (Vec<Waiting>, Option<LogTime>) {
        let (mut due, mut expired, mut done) = (Vec::new(), None, None);
        while let Some(first) = self.first_after(done) {
            let (id, published) = (first.id, first.predecessor_published);
            let awaited = (!self.has_passed(first, outline)).then_some(first.predecessor);
            if awaited.is_some() && !horizon.hides(sources, id, published) {
                if published + first.record.lifetime().map_or(0, Lifetime::ms) > sources.log_time()
                {
                    done = Some(id.origin);
                    continue;
                }
                expired = expired.max(Some(published));
            }
            let publisher = self.publishers.entry(id.origin).or_default();
            publisher.ahead = publisher.ahead.max(Some(id));
            // A later reading of the publisher's clock may make the predecessor seem younger.
            publisher.skipped = publisher.skipped.max(awaited);
            self.gone.insert(id);
            due.push(self.stop_waiting(id));
        }
        (due, expired)
    }

    /// Whether the tails are past a message's predecessor.
    fn has_passed(&self, message: &Waiting, outline: &Outline) -> bool {
        let Waiting { id, predecessor, .. } = *message;
        let publisher = self.publishers.get(&id.origin).copied().unwrap_or_default();
        // After an upgrade, a publisher names its last message of any kind, which this node may have got before its start.
        let is_in_log =
            |end: RumorId| end.incarnation == predecessor.incarnation && end >= predecessor;
        predecessor.sequence == 0
            || Some(predecessor) <= publisher.ahead.max(publisher.shown.map(|(id, _)| id))
            || predecessor.incarnation < id.incarnation
                && outline.stream_ends(id.origin).any(is_in_log)
    }

    /// The predecessor of each publisher's first waiting message.
    pub(super) fn awaited(&self) -> Vec<RumorId> {
        let firsts =
            iter::successors(self.first_after(None), |last| self.first_after(Some(last.id.origin)));
        firsts.map(|first| first.predecessor).collect()
    }

    /// A time before which neither this missing message nor a later one of its publisher was published.
    pub(super) fn earliest_time(&self, missed: RumorId) -> LogTime {
        let shown = self.publishers.get(&missed.origin).and_then(|it| it.shown);
        shown.filter(|&(id, _)| id < missed).map_or(LogTime(i64::MIN), |(_, published)| published)
    }

    /// Whether a later message has overtaken this missing one, so that the tails no longer expect it.
    pub(super) fn is_overtaken(&self, missed: RumorId) -> bool {
        let publisher = self.publishers.get(&missed.origin).copied().unwrap_or_default();
        publisher.shown.is_none_or(|(id, _)| id < missed) && Some(missed) <= publisher.ahead
    }
}
