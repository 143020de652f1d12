//! The record of the messages that a topic has discarded, and how it outlasts a restart.

use super::{Effects, Topic};
use crate::log::index::losses::Losses;
use crate::log::index::messages::Messages;
use crate::log::index::origins::Mark;
use crate::log::index::outline::BlockNumber;
use crate::log::index::timeline::Timeline;
use crate::model::numbers::Position;

/// Which positions a topic has discarded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Discarded {
    /// Retention has passed all up to this one.
    pub all: Position,
    /// This one, and none after it.
    pub last: Position,
}

impl Topic {
    fn first_unpassed(&self) -> Position {
        self.timeline().and_then(Timeline::first_position).unwrap_or(Position::END)
    }

    /// Notes that subscribers who haven't read a message will never get it.
    pub(super) fn record_loss(&mut self, position: Position, messages: &Messages) {
        if let Some(id) = messages.id(position) {
            self.origins.remove(position, id);
        }
        self.record_positions(&[position]);
    }

    /// The same for a value that has lost its payload. Its message stays in the topic.
    pub(super) fn record_stripped(&mut self, position: Position, fx: &mut Effects<'_>) {
        if let Some(id) = fx.messages.id(position) {
            self.origins.restore(Mark { position, id });
        }
        self.record_positions(&[position]);
        fx.has_lost = true;
    }

    /// The part of a loss that needs no ids.
    pub(super) fn record_positions(&mut self, positions: &[Position]) {
        // A loss is permanent, unless `remove_short_lived` then says otherwise.
        if let Some(contents) = &mut self.contents {
            contents.loss_ends = None;
        }
        let first = self.first_unpassed();
        let Discarded { all, last } = &mut self.removed;
        for &position in positions {
            *last = position.max(*last);
            // `all` stays before every run. During a replay, it also stays before the messages to come.
            let furthest = self.last.min(*last);
            if furthest < first {
                *all = furthest.max(*all);
            } else if position < first {
                *all = position.max(*all);
            }
        }
    }

    /// The positions at which a subscriber can get a notice about discarded messages.
    pub(crate) fn notice_positions(&self) -> impl Iterator<Item = Position> {
        let marks = self.origins.removed().flatten().map(|mark| mark.position);
        marks.chain([self.removed.all, self.removed.last]).filter(|&it| it > Position::START)
    }

    /// A notice that comes after all earlier messages, and that the topic won't [forget](super::short_lived). It ends
    /// the earlier notices that name no topic.
    pub(crate) fn lasting_notice(&self) -> Position {
        if self.loss_ends().is_some() { Position::START } else { self.removed.all }
    }

    /// Whether it has a message or a notice in a block.
    pub(crate) fn is_in(&self, block: BlockNumber) -> bool {
        self.last_before(block.end().next()).is_some_and(|item| item.position > block.start())
            || self.notice_positions().any(|position| BlockNumber::of(position) == block)
    }

    /// Whether a start needs a note to know what the topic has discarded.
    ///
    /// A node can have very many removed topics. Their loss usually follows from the removal, which names
    /// the last message of each publisher. So a removal without a note stands for
    /// [that loss](Self::restore_implied_loss), and any other removal has a note, even if nothing is lost.
    pub(crate) fn needs_note(&self, name: &str, messages: &Messages, losses: &Losses) -> bool {
        let [part] = self.removal.parts() else {
            return self.removed.last > Position::START || !self.removal.parts().is_empty();
        };
        let is_original = !messages.is_preview(messages.offset_at(part.position));
        let Some(own) = messages.id(part.position).filter(|_| is_original) else { return true };
        // Bookmarks will cover these ids, so each must be known to come before the removal in this log.
        let came_before = |&id| {
            self.origins.last_removed().any(|mark| mark.id == id)
                || id.origin == own.origin && id < own
        };
        // Otherwise, it only names earlier removals.
        let has_lost = self.removed.last > Position::START
            || part.upto.ids().iter().any(|&id| losses.may_have_missed(id, name));
        let is_implied = has_lost
            && !part.upto.is_empty()
            && self.removed.last <= part.position
            && self.first_unpassed() > part.position
            // Without the note, a start wouldn't know that retention has passed a change that outlasts the removal.
            && !self.timeline().is_some_and(|it| it.has_passed_before(part.position))
            && self.origins.last_removed().all(|mark| part.upto.covers(mark.id))
            && part.upto.ids().iter().all(came_before);
        !is_implied
    }

    /// After a restart: the removal at this position has no [note](Self::needs_note).
    pub(crate) fn restore_implied_loss(&mut self, position: Position) {
        let Some(part) = self.removal.parts().iter().find(|part| part.position == position) else {
            return;
        };
        for &id in part.upto.ids() {
            self.origins.restore(Mark { position, id });
        }
        self.removed.last = position;
        if self.first_unpassed() > position {
            self.removed.all = position;
        }
    }
}
