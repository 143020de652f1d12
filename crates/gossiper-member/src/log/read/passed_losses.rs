//! The lost messages that a bookmark covers, so that other nodes don't report the same loss again.
//!
//! Suppose that a new node never got a departed publisher's messages. Nothing in its log follows them, so no bookmark would
//! ever name that publisher, and each other new node would give a subscriber its own notice at every failover.

use super::notices::lost_in;
use super::scan::{View, Wants};
use crate::log::Log;
use crate::log::index::origins::Mark;
use crate::model::numbers::Position;
use crate::model::progress::Progress;
use crate::model::selection::Selection;

/// The ids in the notices that a subscriber has passed.
///
/// An id stands for all earlier messages of its publisher. So it counts only once the subscriber has nothing left to read
/// up to its [settled](crate::log::index::losses::Losses::settled) position, and up to the log's last notice, which may have
/// replaced earlier ones. Until then, another node can repeat the notice.
#[derive(Clone, Debug, Default)]
pub(super) struct PassedLosses {
    passed: Progress,
    /// The ids in the selection's other notices, each with the position from which it counts.
    ahead: Vec<Mark>,
    /// The revision of the settled losses that `ahead` reflects.
    revision: u64,
}

impl PassedLosses {
    /// The last result of [`at`](Self::at).
    pub(super) fn passed(&self) -> &Progress {
        &self.passed
    }

    /// The ids that count at a position. The position must never go back. `has_next` says that a message follows it at once.
    /// The subscriber has already passed the notices of the `named` ids.
    pub(super) fn at(
        &mut self,
        log: &Log,
        view: &View,
        position: Position,
        has_next: bool,
        named: &Progress,
    ) -> &Progress {
        let (index, selection) = (log.lock(), &view.selection);
        if self.revision != index.losses.settled_revision() {
            self.revision = index.losses.settled_revision();
            self.ahead = lost_in(&index, selection);
            self.ahead.retain(|mark| !self.passed.covers(mark.id));
        }
        let last_notice = index.losses.latest().last();
        drop(index);
        let has_more =
            || has_next || log.seek(view, &mut { position }).is_some_and(|it| it <= last_notice);
        let is_through = !self.ahead.is_empty() && (position >= last_notice || !has_more());
        let is_told = |mark: &Mark| is_through || named.covers(mark.id);
        let told = self.ahead.iter().filter(|mark| is_told(mark));
        let later = told.map(|mark| mark.position).filter(|&it| it > position).min();
        let upto = match later {
            Some(later) if !has_next => read_upto(log, selection, position, later),
            _ => position,
        };
        let passed = self.ahead.extract_if(.., |mark| mark.position <= upto && is_told(mark));
        self.passed.merge(&passed.map(|mark| mark.id).collect());
        &self.passed
    }
}

/// The last position before the selection's next message or notice, if that is at least `wanted`. Otherwise, `position`.
fn read_upto(log: &Log, selection: &Selection, position: Position, wanted: Position) -> Position {
    let (view, newest) = (View::new(selection.clone(), Wants::All), log.end().1);
    let upto = log.seek(&view, &mut { position }).map_or(newest, Position::previous);
    // A notice about removed messages lies at their end, so they may lie in front of `upto`.
    let is_clear = upto >= wanted && !log.has_notice_of_removed(&view, position);
    if is_clear { upto } else { position }
}
