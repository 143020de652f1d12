//! A subscription without I/O. It only remembers how far it has read, so a slow subscriber costs
//! nothing, and history and live messages work the same way.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tokio::sync::futures::OwnedNotified;

use super::feed::{Feed, Known, Watch};
use super::scan::{Frontier, Look, View, Wants};
use crate::format::bookmark::{Bookmark, Read};
use crate::format::epochs::Epochs;
use crate::log::index::journal::Ending;
use crate::log::{Found, Gap, Log, Next, Stored};
use crate::model::numbers::Position;
use crate::model::selection::Selection;

/// After this many positions, a cursor asks the log again which publishers still have messages.
const FRONTIER_LASTS: u64 = 4_096;

/// Where a subscription begins.
#[derive(Clone, Debug)]
pub enum Begin {
    Start,
    Now,
    After(Bookmark),
    /// With the newest value of each key, and then its changes.
    Latest,
    /// The same for a subscriber that has older values. It also gets the removed keys.
    LatestAgain,
    /// The same with a prefix, or for a subscriber that knows how old its values are.
    Watch(Watch),
}

/// An item that a subscriber gets.
#[derive(Clone, Debug)]
pub enum Yield {
    /// A message and its position.
    Message(Position, Stored),
    /// A key no longer has a value.
    Ended { topic: Arc<str>, key: Arc<str>, ending: Ending },
    /// The value of a key is damaged. It comes when it is repaired, and the history isn't over before.
    Damaged { topic: Arc<str>, key: Arc<str> },
    /// Messages up to this position are missing.
    Truncated(Position),
    /// The subscription begins again.
    Restarted,
    /// The history is over.
    Live,
}

/// The host's next step.
#[derive(Debug)]
pub enum Step {
    Yield(Yield),
    /// Pass this to [`Log::load_all`], and the result to [`Cursor::loaded`].
    Load(Vec<(Position, Found)>),
    Wait(OwnedNotified),
    Closed,
}

#[derive(Clone, Debug)]
pub struct Cursor {
    log: Log,
    epochs: Arc<Epochs>,
    view: View,
    /// Everything up to this position was read from the log.
    after: Position,
    ready: VecDeque<Yield>,
    /// Where the history ends, until the subscriber knows that it is over.
    history_end: Option<Position>,
    /// Of a watcher. It takes the steps, and the cursor only makes the bookmarks.
    feed: Option<Box<Feed>>,
    /// The bookmark of another node at which it began, until it has yielded something.
    foreign: Option<Bookmark>,
    /// For bookmarks, with the position at which the log was asked.
    frontier: Option<(Position, Frontier)>,
}

impl Cursor {
    /// If the log can't use a bookmark, the subscription begins with [`Yield::Restarted`].
    pub fn new(log: Log, selection: Selection, begin: Begin) -> Self {
        let (epochs, newest) = log.end();
        let view = View { selection, wants: Wants::All, covered: BTreeMap::new() };
        let (ready, history_end) = (VecDeque::new(), Some(newest));
        let (foreign, frontier) = (None, None);
        let mut cursor = Self {
            log,
            epochs,
            view,
            after: Position::START,
            ready,
            history_end,
            feed: None,
            foreign,
            frontier,
        };
        match begin {
            Begin::Start => {}
            Begin::Now => cursor.after = newest,
            Begin::After(bookmark) if !cursor.skip(&bookmark) => {
                cursor.ready.push_back(Yield::Restarted)
            }
            Begin::After(bookmark) => {
                cursor.foreign =
                    Some(bookmark).filter(|it| !cursor.log.knows(it.epoch, it.position));
                let may_skip_unread = cursor.foreign.is_some() && cursor.may_skip_unread(newest);
                cursor.ready.extend(may_skip_unread.then_some(Yield::Truncated(Position::START)));
            }
            Begin::Latest => cursor.watch(Watch::default()),
            Begin::LatestAgain => {
                cursor.watch(Watch { known: Known::Something, ..Watch::default() })
            }
            Begin::Watch(watch) => cursor.watch(watch),
        }
        cursor
    }

    fn watch(&mut self, watch: Watch) {
        self.feed = Some(Box::new(Feed::new(self.log.clone(), self.view.selection.clone(), watch)));
    }

    /// Whether the log knows too little of a publisher to tell which of its messages were read elsewhere.
    fn may_skip_unread(&self, newest: Position) -> bool {
        let shown = self.log.frontier(&self.view.selection, newest);
        let mut covered = self.view.covered.iter();
        covered
            .any(|(origin, &id)| self.log.sources().lacks_any(shown.get(origin).map(|it| it.1), id))
    }

    /// Leaves out everything that a bookmark covers. Returns whether the log can use it.
    pub fn skip(&mut self, bookmark: &Bookmark) -> bool {
        let is_known = self.log.knows(bookmark.epoch, bookmark.position);
        self.after = self.after.max(if is_known { bookmark.position } else { Position::START });
        (self.epochs, self.foreign, self.frontier) = (self.log.end().0, None, None);
        let covered = bookmark.read.iter().flat_map(|read| {
            if !is_known || read.is_ahead {
                return self.log.resolve(&self.view.selection, read);
            }
            // After a restart, the log may not know the ids of what it has removed.
            let frontier = self.log.frontier(&self.view.selection, bookmark.position);
            let forgotten = read
                .named
                .iter()
                .filter(|&id| frontier.get(&id.origin).is_none_or(|last| last.1 < *id));
            forgotten.map(|&id| (id.origin, id)).collect()
        });
        for (origin, id) in covered {
            let last = self.view.covered.entry(origin).or_insert(id);
            *last = id.max(*last);
        }
        is_known || bookmark.read.is_some()
    }

    pub fn step(&mut self) -> Step {
        if let Some(feed) = &mut self.feed {
            let step = feed.step();
            self.epochs = self.log.end().0;
            return match step {
                Step::Yield(next @ Yield::Message(..)) => Step::Yield(self.pass(next)),
                step => step,
            };
        }
        loop {
            let is_past =
                |end| matches!(self.ready.front(), Some(Yield::Message(at, _)) if *at > end);
            if self.history_end.is_some_and(is_past) {
                self.history_end = None;
                return Step::Yield(Yield::Live);
            }
            if let Some(next) = self.ready.pop_front() {
                return Step::Yield(self.pass(next));
            }
            match self.scan() {
                Look::Found(found) => return Step::Load(found),
                Look::Removed(upto) => self.loaded(Next::Removed(upto)),
                _ if self.history_end.take().is_some() => return Step::Yield(Yield::Live),
                Look::Closed => return Step::Closed,
                Look::Nothing(news) => {
                    // Thousands of subscribers may be waiting, each after a long history.
                    self.ready.shrink_to(4);
                    return Step::Wait(news);
                }
            }
        }
    }

    /// Looks for the next messages, and moves past those that are left out.
    pub fn scan(&mut self) -> Look {
        let before = self.after;
        let look = self.log.scan(&self.view, &mut self.after);
        self.epochs = self.log.end().0;
        self.frontier.take_if(|_| self.after != before && !self.view.covered.is_empty());
        look
    }

    pub fn loaded(&mut self, next: Next) {
        if let Some(feed) = &mut self.feed {
            return feed.loaded(next);
        }
        match next {
            Next::Messages(messages) => {
                self.after = self
                    .after
                    .max(messages.last().map_or(Position::START, |(position, _)| *position));
                self.ready
                    .extend(messages.into_iter().map(|(at, stored)| Yield::Message(at, stored)));
            }
            Next::Removed(upto) | Next::Damaged(upto) => {
                self.after = self.after.max(upto);
                self.ready.push_back(Yield::Truncated(upto));
            }
            Next::Repairing(_) => {}
        }
    }

    /// The subscriber gets this now.
    fn pass(&mut self, next: Yield) -> Yield {
        self.foreign = None;
        let &Yield::Message(position, Stored { id, .. }) = &next else {
            self.frontier = None;
            return next;
        };
        if let Some((_, frontier)) = &mut self.frontier {
            let last = frontier.get(&id.origin).map_or(id, |it| it.1.max(id));
            frontier.insert(id.origin, (position, last, true));
        }
        next
    }

    /// Whether the next step yields something without reading the log.
    pub fn has_ready(&self) -> bool {
        !self.ready.is_empty() || self.feed.as_ref().is_some_and(|feed| feed.has_ready())
    }

    /// About how many messages are still to come.
    pub fn behind(&self) -> usize {
        let mut rest = self.clone();
        let is_over = matches!(rest.scan(), Look::Closed | Look::Nothing(_));
        self.ready.len()
            + if is_over { 0 } else { self.log.count_after(&self.view.selection, rest.after) }
    }

    /// The number of the start that a position belongs to.
    pub fn epoch_of(&self, position: Position) -> u32 {
        self.epochs.number(position)
    }

    /// Everything up to this position was yielded.
    pub fn position(&self) -> Position {
        if let Some(feed) = &self.feed {
            return feed.position();
        }
        match self.ready.front() {
            Some(Yield::Message(position, _)) => position.previous(),
            _ => self.after,
        }
    }

    /// Whether it leaves out later messages, because they were read at another node. The position alone
    /// doesn't say that.
    pub fn is_ahead(&mut self) -> bool {
        let is_ahead = |read: Read| read.is_ahead;
        !self.view.covered.is_empty()
            && (self.foreign.is_some() || self.bookmark().read.is_some_and(is_ahead))
    }

    /// The same for all nodes.
    pub fn bookmark(&mut self) -> Bookmark {
        if let Some(bookmark) = &self.foreign {
            return bookmark.clone();
        }
        let position = self.position();
        self.frontier.take_if(|(since, _)| since.0 + FRONTIER_LASTS < position.0);
        let ask = || (position, self.log.frontier(&self.view.selection, position));
        let mut frontier = self.frontier.get_or_insert_with(ask).1.clone();
        // Other nodes may have what was missing here.
        let is_open = |gap: &&Gap| gap.closed_at.is_none_or(|end| position < end);
        for Gap { after: gap, .. } in self.log.lock().gaps.iter().filter(is_open) {
            if let Some(last) = frontier.get_mut(&gap.origin).filter(|last| last.1 > *gap) {
                *last = (Position::END, *gap, true);
            }
        }
        let mut is_ahead = false;
        for (&origin, &id) in &self.view.covered {
            is_ahead |= frontier.get(&origin).is_none_or(|last| last.1 < id);
            let last = frontier.entry(origin).or_insert((Position::START, id, false));
            last.1 = last.1.max(id);
        }
        let mut lasts = Vec::from_iter(frontier.into_values());
        lasts.sort_unstable_by_key(|&last| Reverse(last));
        let ids =
            |are_kept| Vec::from_iter(lasts.iter().filter(|it| it.2 == are_kept).map(|it| it.1));
        let watched = self.feed.as_ref().and_then(|feed| feed.watched());
        let read = Some(Read { watched, ..Read::new(ids(true), &ids(false), is_ahead) });
        Bookmark { epoch: self.epoch_of(position), position, read }
    }
}
