//! Finds the next messages for a subscriber.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::iter;
use std::sync::Arc;

use gossiper_core::{NodeId, RumorId};
use tokio::sync::futures::OwnedNotified;

use crate::format::bookmark::{GROUPS, Read, group, summand};
use crate::log::index::Index;
use crate::log::index::origins::NEAR;
use crate::log::index::timeline::Item;
use crate::log::index::topic::Topic;
use crate::log::{Found, Log, Sources};
use crate::model::numbers::Position;
use crate::model::ranges::{StreamId, stream_of};
use crate::model::selection::Selection;

/// About how many bytes a subscriber reads at once.
const READ_BYTES: usize = if cfg!(test) { 4 << 10 } else { 256 << 10 };
/// How many messages it looks at while it holds the log's lock.
const SCAN_MAX: usize = if cfg!(test) { 100 } else { 8_192 };

/// An item that a subscriber finds in the log.
#[derive(Debug)]
pub enum Look {
    /// The next messages, for [`Log::load_all`].
    Found(Vec<(Position, Found)>),
    /// See [`Next::Removed`](crate::log::Next::Removed).
    Removed(Position),
    /// Nothing new will come.
    Closed,
    /// Nothing new. This ends when there may be something.
    Nothing(OwnedNotified),
}

/// Which messages a subscriber wants.
#[derive(Clone, Debug)]
pub(crate) struct View {
    pub(crate) selection: Selection,
    pub(crate) wants: Wants,
    /// Each publisher's last message that it has read at another node.
    pub(crate) covered: BTreeMap<NodeId, RumorId>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wants {
    All,
    /// Messages that have changed the value of a key.
    Changes,
}

/// The position and the id of each publisher's last message, and whether it has any left.
pub(crate) type Frontier = BTreeMap<NodeId, (Position, RumorId, bool)>;

impl Index {
    /// The selected topics in which something has happened after a position.
    pub(crate) fn selected(
        &self,
        selection: &Selection,
        after: Position,
    ) -> Vec<(&Arc<str>, &Topic)> {
        let find = |name: &Arc<str>| self.topics.get_key_value(name);
        if let Selection::Topic(name) = selection {
            return Vec::from_iter(find(name));
        }
        let active = self.topics.active_after(after);
        active.filter(|name| selection.has(name)).filter_map(find).collect()
    }
}

/// The messages of several topics after a position, in order.
fn merged<'a>(
    topics: &[(&Arc<str>, &'a Topic)],
    after: Position,
) -> impl Iterator<Item = (&'a Topic, &'a Item)> + use<'a> {
    let runs =
        topics.iter().flat_map(|&(_, topic)| topic.runs_after(after).map(move |it| (topic, it)));
    let mut runs: Vec<_> = runs.map(|(topic, run)| (topic, run.peekable())).collect();
    let firsts = runs.iter_mut().enumerate();
    let mut turns: BinaryHeap<_> =
        firsts.filter_map(|(at, (_, run))| Some(Reverse((run.peek()?.position, at)))).collect();
    iter::from_fn(move || {
        let Reverse((_, at)) = turns.pop()?;
        let (topic, run) = &mut runs[at];
        let item = run.next()?;
        turns.extend(run.peek().map(|next| Reverse((next.position, at))));
        Some((*topic, item))
    })
}

/// Decides which messages and notices a subscriber gets.
struct Filter<'a> {
    view: &'a View,
    index: &'a Index,
    sources: &'a Sources,
    /// How far each stream is covered.
    upto: RefCell<BTreeMap<StreamId, u64>>,
}

impl Filter<'_> {
    fn covers(&self, id: RumorId) -> bool {
        self.view.covered.get(&id.origin).is_some_and(|&last| {
            let (stream, mut upto) = (stream_of(id), self.upto.borrow_mut());
            id.sequence
                <= *upto.entry(stream).or_insert_with(|| self.sources.precedes(stream, last))
        })
    }

    fn was_read(&self, topic: &Topic, item: &Item) -> bool {
        !self.view.covered.is_empty()
            && match topic.requests().and_then(|requests| requests.at(item.position)) {
                Some(request) => request.ids.iter().any(|&id| self.covers(id)),
                None => self.index.messages.id(item.position).is_some_and(|id| self.covers(id)),
            }
    }

    fn wants(&self, topic: &Topic, item: &Item) -> bool {
        match self.view.wants {
            _ if item.has(Item::IS_SILENT) => false,
            Wants::All => !self.was_read(topic, item),
            Wants::Changes => item.has(Item::IS_CHANGE),
        }
    }

    /// The positions up to which a topic has removed messages that the subscriber hasn't read.
    fn removals(&self, topic: &Topic, after: Position) -> impl Iterator<Item = Position> {
        let (origins, all) = (&topic.origins.0, topic.removed.all);
        let removed = origins.iter().filter_map(|origin| origin.removed);
        let ends = origins.iter().flat_map(|origin| origin.ends.iter().copied());
        let were_read = removed.clone().map(|it| it.1).chain(ends).all(|id| self.covers(id));
        // After a restart, a topic may not know the ids of what it has removed before.
        let read =
            if were_read { removed.map(|it| it.0).fold(after, Position::max) } else { after };
        // A publisher's notice comes before its next message.
        let going_on = origins.iter().filter(|origin| origin.count > 0);
        let unread = going_on.filter_map(|origin| origin.removed);
        let unread = unread.filter(move |it| it.0 > all && !self.covers(it.1)).map(|it| it.0);
        unread.chain([all, topic.removed.last]).filter(move |&notice| notice > read)
    }

    /// The next position up to which the subscriber has missed messages.
    fn notice(&self, topics: &[(&Arc<str>, &Topic)], after: Position) -> Option<Position> {
        if self.view.wants != Wants::All {
            return None;
        }
        let topics_with_removals = topics.iter().filter(|it| it.1.removed.last > after);
        let removals = topics_with_removals.flat_map(|(_, topic)| self.removals(topic, after));
        let expired = topics.iter().map(|(_, topic)| topic.removed.all).min().unwrap_or_default();
        let earlier = self.index.misses.iter().copied().filter(|&it| it < self.index.missed);
        let missed =
            earlier.chain([self.index.missed]).filter(|&missed| missed > after.max(expired));
        let notices = Vec::from_iter(removals.chain(missed));
        let first = *notices.iter().min()?;
        // Notices without a message between them become one.
        let next = merged(topics, first).next().map_or(Position::END, |(_, item)| item.position);
        notices.into_iter().filter(|&notice| notice < next).max()
    }
}

impl Log {
    /// Looks for messages of a topic that became visible after the offset `after`.
    pub fn look(&self, topic: &str, mut after: Position) -> Look {
        let selection = Selection::Topic(topic.into());
        self.scan(&View { selection, wants: Wants::All, covered: BTreeMap::new() }, &mut after)
    }

    /// Looks for messages after a position, and moves that past unwanted ones in front of them.
    pub(crate) fn scan(&self, view: &View, after: &mut Position) -> Look {
        loop {
            let (sources, mut index) = (self.sources(), self.lock());
            let filter =
                Filter { view, index: &index, sources: &sources, upto: RefCell::default() };
            let topics = index.selected(&view.selection, *after);
            let notice = filter.notice(&topics, *after);
            let items = merged(&topics, *after);
            let items = items.take_while(|(_, item)| notice.is_none_or(|end| item.position <= end));
            let (mut found, mut bytes, mut count) = (Vec::new(), 0, 0);
            for (topic, item) in items.take(SCAN_MAX) {
                count += 1;
                if filter.wants(topic, item) {
                    found.extend(
                        index.messages.find_visible(item.position).map(|it| (item.position, it)),
                    );
                    bytes += item.size();
                }
                match found.is_empty() {
                    true => *after = item.position,
                    false if bytes >= READ_BYTES => break,
                    false => {}
                }
            }
            let news = match (notice, &view.selection) {
                _ if !found.is_empty() => return Look::Found(found),
                _ if count == SCAN_MAX => continue,
                (Some(notice), _) => return Look::Removed(notice),
                _ if index.is_closed => return Look::Closed,
                (_, Selection::Topic(name)) => index.topics.news(name),
                (_, Selection::Patterns(_)) => {
                    *after = index.topics.last_active().map_or(*after, |last| last.max(*after));
                    index.news.clone()
                }
            };
            // Created before the lock is released, so no news gets lost.
            return Look::Nothing(news.notified_owned());
        }
    }

    /// The last message of a topic before a position, and its own position.
    pub fn look_back(&self, topic: &str, end: Position) -> Option<(Position, Found)> {
        let index = self.lock();
        let topic = index.topics.get(topic)?;
        iter::successors(topic.last_before(end), |item| topic.last_before(item.position))
            .filter(|item| !item.has(Item::IS_SILENT))
            .find_map(|item| Some((item.position, index.messages.find_visible(item.position)?)))
    }

    /// How many of the selected messages come after a position.
    pub(crate) fn count_after(&self, selection: &Selection, after: Position) -> usize {
        self.lock()
            .selected(selection, after)
            .iter()
            .map(|(_, topic)| topic.count_after(after))
            .sum()
    }

    /// How far each publisher has come at a position.
    pub(crate) fn frontier(&self, selection: &Selection, position: Position) -> Frontier {
        let (index, mut frontier) = (self.lock(), Frontier::new());
        let topics = index.selected(selection, Position::START);
        let named = |position| Some((position, index.messages.id(position)?, true));
        let origins = topics.iter().flat_map(|(_, topic)| &topic.origins.0);
        let known = origins.clone().flat_map(|origin| {
            let ends =
                origin.removed.into_iter().chain([origin.last]).filter(|it| it.0 <= position);
            let ends = ends.map(|it| (it.0, it.1, origin.count > 0 && Some(it) != origin.removed));
            ends.chain(origin.mark_before(position).and_then(named))
        });
        let is_at_end = origins.clone().all(|origin| origin.last.0 <= position);
        let near = merged(
            if is_at_end { &[] } else { &topics },
            Position(position.0.saturating_sub(NEAR)),
        );
        let near = near.map(|(_, item)| item.position).take_while(|&it| it <= position);
        for new in known.chain(near.filter_map(named)) {
            let old = frontier.entry(new.1.origin).or_insert(new);
            *old = (old.0.max(new.0), old.1.max(new.1), old.2 | new.2);
        }
        frontier
    }

    /// Each publisher's last message that a bookmark covers.
    pub(crate) fn resolve(&self, selection: &Selection, read: &Read) -> BTreeMap<NodeId, RumorId> {
        let named: BTreeMap<_, _> = read.named.iter().map(|&id| (id.origin, id)).collect();
        let (mut covered, mut groups) = (named.clone(), vec![(0, BTreeMap::new()); GROUPS]);
        let mut next = (!read.sums.is_empty()).then_some(Position::START);
        while let Some(after) = next.take() {
            let index = self.lock();
            for (_, item) in merged(&index.selected(selection, after), after).take(SCAN_MAX) {
                next = Some(item.position);
                let id = index.messages.id(item.position);
                let Some(id) = id.filter(|id| !named.contains_key(&id.origin)) else { continue };
                let (sum, last) = &mut groups[group(id.origin)];
                *sum ^= summand(id) ^ last.insert(id.origin, id).map_or(0, summand);
                if *sum == read.sums[group(id.origin)] {
                    covered.extend(&*last);
                }
            }
        }
        covered
    }
}
