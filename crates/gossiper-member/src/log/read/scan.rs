//! Finds the next messages for a subscriber.
//!
//! A scan holds the log's lock for one [window](super::window) at a time, and for a bounded number of
//! messages. It jumps over those that the subscriber has [read elsewhere](super::elsewhere).

use std::iter;

use tokio::sync::futures::OwnedNotified;

use super::elsewhere::ReadElsewhere;
use super::notices::notices;
use super::window::{Named, Window, merged};
use crate::log::index::Index;
use crate::log::index::outline::BLOCK_POSITIONS;
use crate::log::index::timeline::Item;
use crate::log::{Found, Log};
use crate::model::numbers::Position;
use crate::model::progress::Progress;
use crate::model::selection::Selection;

/// About how many bytes a subscriber reads at once, unless it asks for less.
pub(super) const READ_BYTES: usize = if cfg!(test) { 4 << 10 } else { 256 << 10 };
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
    /// The messages that it has read at other nodes.
    pub(crate) covered: Progress,
    /// About how many bytes it reads at once.
    pub(crate) read_bytes: usize,
}

impl View {
    pub(crate) fn new(selection: Selection, wants: Wants) -> Self {
        Self { selection, wants, covered: Progress::default(), read_bytes: READ_BYTES }
    }
}

/// Which messages of the selected topics count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wants {
    /// Every message, and a notice for those that are missing.
    All,
    /// Messages that have changed the value of a key.
    Changes,
}

/// The result of a look at one window.
enum Stretch {
    Found(Vec<(Position, Found)>),
    /// This notice comes before the next wanted message.
    Notice(Position),
    /// Nothing is wanted in it, and the log goes on.
    Passed,
    /// Nothing is wanted up to the end of the log.
    End,
}

/// One look at the log, under its lock.
struct Scan<'a> {
    view: &'a View,
    index: &'a Index,
    elsewhere: ReadElsewhere<'a>,
}

impl<'a> Scan<'a> {
    /// The next window after a position, and the position up to which its messages were read elsewhere.
    fn window(&self, after: Position) -> (Window<'a>, Position) {
        if let Some(topics) = self.index.narrow(&self.view.selection, after) {
            return (Window { topics, end: None }, after);
        }
        let from = after.max(self.elsewhere.log_upto());
        (self.index.next_block(&self.view.selection, from), from)
    }

    fn items<'w>(
        &'w self,
        window: &'w Window<'a>,
        after: Position,
    ) -> impl Iterator<Item = (Named<'a>, &'a Item)> + 'w {
        let items =
            merged(&window.topics, move |topic| after.max(self.elsewhere.topic_upto(topic)));
        items.take_while(|(_, item)| window.reaches(item.position))
    }

    fn notices(&self, window: &Window<'_>, after: Position) -> Vec<Position> {
        match self.view.wants {
            Wants::All => notices(self.index, &self.view.selection, &self.elsewhere, window, after),
            Wants::Changes => Vec::new(),
        }
    }

    fn wants(&self, named: Named<'_>, item: &Item) -> bool {
        match self.view.wants {
            _ if item.has(Item::IS_SILENT) => false,
            // A start can find that a stripped value has time left. That value must not take the place of the topic's notice.
            Wants::All if item.position == named.1.removed.last => false,
            Wants::All => self.elsewhere.is_empty() || !self.was_read(named, item),
            Wants::Changes => item.has(Item::IS_CHANGE),
        }
    }

    /// A request that several nodes have accepted was read if any of its ids was.
    fn was_read(&self, (_, topic): Named<'_>, item: &Item) -> bool {
        let twins = topic.twins_of(item.position, &self.index.attempts);
        let own = self.index.messages.id(item.position);
        own.into_iter().chain(twins).any(|id| self.elsewhere.covers(id))
    }

    /// Looks for about `bytes_max` of messages, and moves `after` past the unwanted ones in front of them.
    fn next(&self, after: &mut Position, bytes_max: usize) -> Stretch {
        let (window, from) = self.window(*after);
        let notice = self.notices(&window, *after).into_iter().min();
        let (mut found, mut bytes) = (Vec::new(), 0);
        for (count, (named, item)) in self.items(&window, from).enumerate() {
            if notice.is_some_and(|notice| item.position > notice) || bytes >= bytes_max {
                break;
            }
            if count == SCAN_MAX {
                return if found.is_empty() { Stretch::Passed } else { Stretch::Found(found) };
            }
            self.index.count_steps(1);
            if self.wants(named, item)
                && let Some(message) = self.index.messages.find_visible(item.position)
            {
                found.push((item.position, message));
                bytes += item.size();
            } else if found.is_empty() && Some(item.position) != notice {
                *after = item.position;
            }
        }
        match (found.first(), notice, window.end) {
            (Some(_), ..) => Stretch::Found(found),
            (None, Some(notice), _) => Stretch::Notice(notice),
            (None, None, Some(end)) => {
                *after = end;
                Stretch::Passed
            }
            (None, None, None) => {
                *after = self.end().max(*after);
                Stretch::End
            }
        }
    }

    /// The position of the last message that the selection can have.
    fn end(&self) -> Position {
        match &self.view.selection {
            Selection::Topic(name) => {
                self.index.topics.get_key_value(name).map(|(_, topic)| topic.last)
            }
            Selection::Patterns(_) => self.index.topics.last_active(),
        }
        .unwrap_or_default()
    }

    /// Moves `notice` to the last one before the next message, as far as the window after `from` shows.
    /// Returns where to go on if the window has no message.
    fn join_notices(&self, notice: &mut Position, from: Position) -> Option<Position> {
        let (window, start) = self.window(from);
        let next = self.items(&window, start).next().map(|(_, item)| item.position);
        let later = self.notices(&window, from).into_iter();
        *notice =
            later.filter(|&it| next.is_none_or(|next| it < next)).fold(*notice, Position::max);
        window.end.filter(|_| next.is_none())
    }
}

impl Log {
    /// Looks for messages of a topic that became visible after a position.
    pub fn look(&self, topic: &str, mut after: Position) -> Look {
        let selection = Selection::Topic(topic.into());
        self.scan(&View::new(selection, Wants::All), &mut after)
    }

    /// Looks for messages after a position, and moves that past unwanted ones in front of them.
    pub(crate) fn scan(&self, view: &View, after: &mut Position) -> Look {
        self.scan_or(view, after, |index| index.news_of(&view.selection))
    }

    /// The same for a subscriber that has its own way to `wait`.
    pub(super) fn scan_or(
        &self,
        view: &View,
        after: &mut Position,
        wait: impl FnOnce(&mut Index) -> OwnedNotified,
    ) -> Look {
        loop {
            let (sources, mut index) = (self.sources(), self.lock());
            let elsewhere = ReadElsewhere::new(&view.covered, &index, &sources);
            match (Scan { view, index: &index, elsewhere }).next(after, view.read_bytes) {
                Stretch::Found(found) => return Look::Found(found),
                Stretch::Notice(notice) => {
                    drop((sources, index));
                    return Look::Removed(self.join_notices(view, notice));
                }
                Stretch::Passed => {
                    drop((sources, index));
                    self.let_others_in();
                }
                Stretch::End if index.is_closed => return Look::Closed,
                // The wait begins before the lock is released, so no news gets lost.
                Stretch::End => return Look::Nothing(wait(&mut index)),
            }
        }
    }

    /// Moves a position past the unwanted messages that follow it. Returns the position of the next message or notice.
    pub(super) fn seek(&self, view: &View, after: &mut Position) -> Option<Position> {
        loop {
            match self.with_scan(view, |scan| scan.next(after, 1)) {
                Stretch::Found(found) => return found.first().map(|&(position, _)| position),
                Stretch::Notice(position) => return Some(position),
                Stretch::Passed => self.let_others_in(),
                Stretch::End => return None,
            }
        }
    }

    /// Counts the wanted messages after a position one by one, unless that takes more than about `effort` steps.
    pub(super) fn count_wanted(
        &self,
        view: &View,
        mut after: Position,
        effort: usize,
    ) -> Option<usize> {
        let mut count = 0;
        // A block takes up to two looks, and even a tiny lag can have a notice and span two blocks.
        for _ in 0..2 * (effort / BLOCK_POSITIONS as usize) + 6 {
            self.let_others_in();
            match self.with_scan(view, |scan| scan.next(&mut after, usize::MAX)) {
                Stretch::Found(found) => {
                    count += found.len();
                    after = found.last().map_or(after.next(), |&(position, _)| position);
                }
                Stretch::Notice(position) => after = position.max(after.next()),
                Stretch::Passed => {}
                Stretch::End => return Some(count),
            }
        }
        None
    }

    /// Notices without a message between them become one, at the position of the last.
    fn join_notices(&self, view: &View, mut notice: Position) -> Position {
        let mut next = Some(notice);
        while let Some(from) = next {
            next = self.with_scan(view, |scan| scan.join_notices(&mut notice, from));
            if next.is_some() {
                self.let_others_in();
            }
        }
        notice
    }

    fn with_scan<T>(&self, view: &View, look: impl FnOnce(&Scan<'_>) -> T) -> T {
        let (sources, index) = (self.sources(), self.lock());
        look(&Scan {
            view,
            index: &index,
            elsewhere: ReadElsewhere::new(&view.covered, &index, &sources),
        })
    }

    /// The last message of a topic before a position, and its own position.
    pub fn look_back(&self, topic: &str, end: Position) -> Option<(Position, Found)> {
        let index = self.lock();
        let topic = index.topics.get(topic)?;
        iter::successors(topic.last_before(end), |item| topic.last_before(item.position))
            .filter(|item| !item.has(Item::IS_SILENT))
            .find_map(|item| Some((item.position, index.messages.find_visible(item.position)?)))
    }
}
