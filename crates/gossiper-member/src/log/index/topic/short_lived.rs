//! The messages of a topic that have a lifetime of their own.
//!
//! They are live traffic, and leave no trace, so that a topic which has had only such messages can be forgotten:
//!
//! 1. They have a [`Timeline`] of their own, in which an item's time is the second in which its life ends. Their lifetime
//!    replaces the topic's maximum age. The topic's limits on count and bytes apply to them separately, so those limits
//!    never remove another message in their favor.
//! 2. The end of a life is no loss. No subscriber gets a notice, and no peer that has missed the message.
//! 3. One that must leave earlier, for a limit or a removal of the topic, is [discarded](Topic::discard) like all
//!    others. Eviction gives them [a share](crate::log::index::eviction) of their own.
//! 4. If limits have taken only such messages, the topic forgets that loss when their lives have ended.

use super::{Contents, Discarded, Effects, Topic};
use crate::log::index::age::Second;
use crate::log::index::timeline::{Item, Timeline};
use crate::model::numbers::Position;
use crate::model::retention::Retention;
use crate::model::time::LogTime;

/// The two kinds of messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Life {
    /// It has a lifetime of its own.
    Short,
    /// It stays for its topic's retention.
    Long,
}

impl Life {
    /// In the order of their numbers.
    pub(crate) const ALL: [Self; 2] = [Self::Short, Self::Long];
}

impl Topic {
    pub(crate) fn timeline_of(&self, life: Life) -> Option<&Timeline> {
        match life {
            Life::Short => self.short_lived(),
            Life::Long => self.timeline(),
        }
    }

    pub(super) fn short_lived(&self) -> Option<&Timeline> {
        self.contents.as_ref()?.short_lived.as_deref()
    }

    /// Takes in a message whose life ends at this time.
    pub(super) fn push_short_lived(&mut self, mut item: Item, ends: LogTime, fx: &mut Effects<'_>) {
        if ends <= fx.now {
            return self.forget(item, fx);
        }
        let timeline = self.contents.get_or_insert_default().short_lived.get_or_insert_default();
        let (run, run_last) = timeline.run_for(Second::of(ends));
        item.time = Second::of(ends).max(run_last);
        timeline.push(run, item);
    }

    /// Removes those whose life has ended, and those beyond the limits.
    pub(super) fn expire_short_lived(&mut self, retention: &Retention, fx: &mut Effects<'_>) {
        while let Some(timeline) = self.short_lived()
            && let Some(end) = self.short_lived_due()
            && let limited = timeline.sums().limited
            && (end <= fx.now || limited.count > retention.count || limited.bytes > retention.bytes)
        {
            // Otherwise, it could come back after a start without the time of day.
            fx.has_expired = true;
            self.remove_short_lived(fx);
        }
        if let Some(contents) = &mut self.contents
            && contents.loss_ends.take_if(|end| *end <= fx.now).is_some()
        {
            self.removed = Discarded::default();
            self.origins.forget_removed();
            fx.has_lost = true;
        }
    }

    /// When the topic can forget what it has discarded, if ever.
    pub(super) fn loss_ends(&self) -> Option<LogTime> {
        self.contents.as_ref()?.loss_ends
    }

    /// When the life of the first one has certainly ended.
    pub(super) fn short_lived_due(&self) -> Option<LogTime> {
        Some(self.short_lived()?.oldest()?.time.start() + 1000)
    }

    /// Removes the one whose life ends first.
    pub(super) fn remove_short_lived(&mut self, fx: &mut Effects<'_>) {
        let Contents { short_lived, .. } = &mut **self.contents.get_or_insert_default();
        let Some(item) = short_lived.as_mut().and_then(|timeline| timeline.take_oldest()) else {
            return;
        };
        if item.time.start() <= fx.now {
            return self.forget(item, fx);
        }
        let end = item.time.start() + 1000;
        let is_first = self.removed.last == Position::START && self.removal.parts().is_empty();
        let loss_ends = if is_first { Some(end) } else { self.loss_ends().map(|it| it.max(end)) };
        self.discard(item, fx);
        self.contents.get_or_insert_default().loss_ends = loss_ends;
    }

    /// A message leaves the topic without a trace.
    fn forget(&mut self, item: Item, fx: &mut Effects<'_>) {
        if let Some(id) = fx.messages.id(item.position) {
            self.origins.release(item.position, id);
        }
        fx.messages.remove(item.position);
    }
}
