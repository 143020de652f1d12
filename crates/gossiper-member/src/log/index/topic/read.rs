//! Questions about one topic.

use std::collections::VecDeque;
use std::iter::{self, Peekable};

use gossiper_core::RumorId;

use super::{Topic, expiry};
use crate::log::index::age::Second;
use crate::log::index::changes::Changes;
use crate::log::index::keys::Keys;
use crate::log::index::messages::Messages;
use crate::log::index::removal::TopicRemoval;
use crate::log::index::timeline::{Item, Role, Timeline};
use crate::model::numbers::Position;
use crate::model::retention::Retention;
use crate::model::time::{LogTime, TOLERANCE_MS};

/// Two nodes can disagree on the order of messages whose ages differ by less than this. Each dates the other's messages by a
/// packet, which can be held up for the five seconds after which a silent connection ends.
pub(crate) const EDGE_MS: i64 = 2 * (TOLERANCE_MS + 5_000);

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

    /// Whether another node may take its oldest message for no younger than one from this time.
    pub(crate) fn is_about_as_old_as(&self, time: Second) -> bool {
        let oldest = self.timeline().and_then(Timeline::oldest);
        oldest.is_some_and(|item| item.time.start() < time.start() + EDGE_MS)
    }

    /// Each run, and how many of its messages another node with the same limit on count or size may have removed.
    fn edge_of_runs(&self, is_cut: bool) -> impl Iterator<Item = (&VecDeque<Item>, usize)> {
        let runs = self.timeline().map_or(&[][..], Timeline::runs);
        let oldest = self.timeline().and_then(Timeline::oldest).filter(|_| is_cut);
        // A small message that arrives late can be older than the last one that was cut.
        let cut = self.contents.as_ref().and_then(|contents| contents.cut);
        let end = oldest.map(|item| item.time.max(cut.unwrap_or(item.time)).start() + EDGE_MS);
        runs.iter().map(move |run| (run, run.partition_point(|it| Some(it.time.start()) < end)))
    }

    /// The positions of the messages before `end` that a limit can remove.
    pub(crate) fn removable_before(&self, end: Position) -> impl Iterator<Item = Position> {
        let runs = self.timeline().into_iter().flat_map(Timeline::runs);
        let items = runs.flat_map(move |run| run.iter().take_while(move |it| it.position < end));
        items.filter(|item| item.role() != Role::Deciding).map(|item| item.position)
    }

    /// Whether the oldest message is about to exceed the maximum age.
    pub(crate) fn is_expiring(&self, retention: &Retention, now: LogTime) -> bool {
        let oldest = self.timeline().and_then(Timeline::oldest);
        oldest.is_some_and(|item| expires_soon(item, retention, now))
    }

    /// The positions of the messages that a limit is about to remove, so another node with the same retention may have
    /// removed them already. `is_cut` says whether a limit on count or size is removing messages of this topic.
    pub(crate) fn edge(&self, retention: &Retention, now: LogTime, is_cut: bool) -> Vec<Position> {
        let edge = self.edge_of_runs(is_cut).flat_map(|(run, oldest)| {
            let expiring = run.partition_point(|&item| expires_soon(item, retention, now));
            run.range(..oldest.max(expiring))
        });
        let edge = edge.filter(|item| item.role() != Role::Deciding).map(|item| item.position);
        // Nodes before version 0.5 don't keep these.
        let previous = self.changes().into_iter().flat_map(|it| it.history().all_previous());
        let is_passed =
            |&position: &Position| self.timeline().is_some_and(|it| it.is_passed(position));
        edge.chain(previous.map(|it| it.value.position).filter(is_passed)).collect()
    }

    /// The positions of the short-lived messages that a full topic removes first.
    pub(crate) fn short_lived_edge(&self) -> impl Iterator<Item = Position> {
        let end = self.short_lived().and_then(Timeline::oldest).map(|it| it.time.start() + EDGE_MS);
        let runs = self.short_lived().into_iter().flat_map(Timeline::runs);
        let edge =
            runs.flat_map(move |run| run.iter().take_while(move |it| Some(it.time.start()) < end));
        edge.map(|item| item.position)
    }

    /// The position of the oldest message behind the edge, but within the oldest tenth.
    pub(crate) fn sample(&self) -> Option<Position> {
        let firsts =
            self.edge_of_runs(self.was_cut()).map(|(run, len)| run[len.min(run.len() / 10)]);
        firsts.min_by_key(Item::age_order).map(|item| item.position)
    }
}

fn expires_soon(item: Item, retention: &Retention, now: LogTime) -> bool {
    expiry(item, retention) <= now + EDGE_MS
}
