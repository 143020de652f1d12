//! Questions about one topic.

use std::iter::{self, Peekable};

use gossiper_core::RumorId;

use super::Topic;
use crate::log::index::changes::Changes;
use crate::log::index::keys::Keys;
use crate::log::index::messages::Messages;
use crate::log::index::removal::TopicRemoval;
use crate::log::index::timeline::{Item, Role, Timeline};
use crate::model::numbers::Position;
use crate::model::time::LogTime;

impl Topic {
    pub(crate) fn timeline(&self) -> Option<&Timeline> {
        Some(&self.contents.as_ref()?.timeline)
    }

    /// That timeline, and the one of the [short-lived](super::short_lived) messages.
    pub(super) fn timelines(&self) -> impl Iterator<Item = &Timeline> {
        self.timeline().into_iter().chain(self.short_lived())
    }

    pub(crate) fn changes(&self) -> Option<&Changes> {
        self.contents.as_ref()?.changes.as_deref()
    }

    pub(crate) fn keys(&self) -> Option<&Keys> {
        self.changes().map(Changes::keys)
    }

    pub(crate) fn removal(&self) -> &TopicRemoval {
        &self.removal
    }

    /// When its newest message was published.
    pub(crate) fn newest(&self) -> Option<LogTime> {
        Some(self.contents.as_ref()?.newest)
    }

    /// How many messages subscribers get.
    pub(crate) fn len(&self) -> usize {
        self.timelines().map(|timeline| timeline.sums().shown).sum()
    }

    /// Whether it has neither a message for subscribers nor a value.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0 && self.keys().is_none_or(|keys| keys.value_count() == 0)
    }

    /// Whether it has nothing, and nothing to tell about what it has had. Then it can be forgotten.
    pub(crate) fn is_blank(&self) -> bool {
        self.contents.is_none()
            && self.removal.parts().is_empty()
            && self.removed.last == Position::START
            && self.origins.last_ids().next().is_none()
    }

    /// How many bytes all of its messages have.
    pub(crate) fn bytes(&self) -> u64 {
        self.evictable_bytes() + self.pinned().bytes()
    }

    /// The messages after a position, in several sequences with rising positions.
    pub(crate) fn runs_after(
        &self,
        after: Position,
    ) -> impl Iterator<Item = Box<dyn Iterator<Item = &Item> + '_>> {
        self.timelines().flat_map(move |timeline| timeline.after(after))
    }

    /// The last message before a position.
    pub(crate) fn last_before(&self, end: Position) -> Option<&Item> {
        self.timelines().filter_map(|it| it.last_before(end)).max_by_key(|item| item.position)
    }

    pub(crate) fn count_after(&self, after: Position) -> usize {
        self.timelines().map(|timeline| timeline.count_after(after)).sum()
    }

    /// The position, the id, and the size of each message after a position that decides a key or removes
    /// the topic, including previews. Positions rise.
    pub(crate) fn deciding_after<'a>(
        &'a self,
        after: Position,
        messages: &'a Messages,
    ) -> impl Iterator<Item = (Position, RumorId, u32)> {
        type Sizes<'a> = Box<dyn Iterator<Item = (Position, u32)> + 'a>;
        let parts = self.removal.parts().iter().map(|part| (part.position, part.bytes));
        let mut parts = Vec::from_iter(parts.filter(|&(position, _)| position > after));
        parts.sort_unstable();
        let mut lists: Vec<Sizes<'_>> = vec![Box::new(parts.into_iter())];
        if let Some(changes) = self.changes() {
            lists.push(Box::new(changes.previews_after(after)));
            for run in self.timeline().into_iter().flat_map(|timeline| timeline.after(after)) {
                let deciding = run.filter(|item| item.role() == Role::Deciding);
                lists.push(Box::new(deciding.map(|item| (item.position, item.bytes() as u32))));
            }
        }
        let mut lists: Vec<Peekable<Sizes<'_>>> =
            lists.into_iter().map(Iterator::peekable).collect();
        let merged = iter::from_fn(move || {
            let heads = lists.iter_mut().filter_map(|list| Some((*list.peek()?, list)));
            heads.min_by_key(|(head, _)| *head)?.1.next()
        });
        merged.filter_map(|(position, bytes)| Some((position, messages.id(position)?, bytes)))
    }

    /// Whether retention or a limit has passed any message.
    pub(crate) fn was_cut(&self) -> bool {
        self.timeline().is_some_and(Timeline::has_passed) || self.removed.last > Position::START
    }
}
