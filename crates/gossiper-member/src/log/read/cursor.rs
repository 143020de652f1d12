//! A subscription without I/O. It only remembers how far it has read, so a slow subscriber costs
//! nothing, and history and live messages work the same way.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;

use gossiper_core::RumorId;
use tokio::sync::futures::OwnedNotified;

use super::doubt::{self, Doubt};
use super::feed::{Feed, Known, Watch};
use super::frontier::Frontier;
use super::notices::Forewarning;
use super::passed_losses::PassedLosses;
use super::scan::{Look, READ_BYTES, View, Wants};
use crate::format::bookmark::{Bookmark, Read};
use crate::format::epochs::Epochs;
use crate::log::index::journal::{Ending, Serial};
use crate::log::index::origins::Mark;
use crate::log::index::sources::lineage::Descent;
use crate::log::{Found, Log, Next, Stored};
use crate::model::numbers::{Position, Version};
use crate::model::progress::Progress;
use crate::model::selection::Selection;

/// After this many positions, a cursor asks the log again which publishers still have messages. It waits
/// longer if that takes more steps.
const FRONTIER_LASTS: u64 = 4_096;
/// How many publishers a bookmark names [in full](Cursor::bookmark_in_full): those with messages, and others.
const KEPT_MAX: usize = 16_384;
const SPENT_MAX: usize = 1_024;

/// Where a subscription begins.
#[derive(Clone, Debug)]
pub enum Begin {
    /// With the oldest message.
    Start,
    /// With the next message that becomes visible.
    Now,
    /// With the messages that a bookmark doesn't cover.
    After(Bookmark),
    /// With the messages that none of these bookmarks covers.
    AfterAll(Vec<Bookmark>),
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
    Ended {
        /// The key's topic.
        topic: Arc<str>,
        /// The key.
        key: Arc<str>,
        /// The change that has ended it.
        ending: Ending,
    },
    /// The tombstone of a topic, for a watcher that has [asked](Watch::wants_removed_topics) for those.
    TopicRemoved {
        /// The topic's name.
        topic: Arc<str>,
        /// The removal covers all values up to this version.
        version: Version,
    },
    /// The value of a key is damaged. It comes when it is repaired, and the history isn't over before.
    Damaged {
        /// The key's topic.
        topic: Arc<str>,
        /// The key.
        key: Arc<str>,
    },
    /// Messages up to this position are missing.
    Truncated(Position),
    /// The subscription begins again.
    Restarted,
    /// The keys that haven't come since [`Restarted`](Self::Restarted) have values with this [digest](crate::log::digest_of).
    Resumed(u64),
    /// The history is over.
    Live,
}

/// The host's next step.
#[derive(Debug)]
pub enum Step {
    /// Give this to the subscriber.
    Yield(Yield),
    /// Pass this to [`Log::load_all`], and the result to [`Cursor::loaded`].
    Load(Vec<(Position, Found)>),
    /// Take the next step when this has ended.
    Wait(OwnedNotified),
    /// The node has shut down, and nothing is left.
    Closed,
}

/// Cursors of the same topics and prefix that have equal keys yield the same from now on. So a host can keep
/// one of them for all their subscribers.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct MergeKey {
    after: Position,
    /// Of a watcher: how far it has read the journal.
    serial: Option<Serial>,
    covered: Vec<RumorId>,
    short_lived: Vec<RumorId>,
}

/// One subscriber's way through the log.
///
/// The host calls [`step`](Self::step) in a loop, and does what that says. The subscriber has read
/// everything up to a position of this log, and everything that the [`Progress`] it has brought from other
/// nodes covers. Both only move forward. A [`bookmark`](Self::bookmark) combines them.
#[derive(Clone, Debug)]
pub struct Cursor {
    log: Log,
    epochs: Arc<Epochs>,
    view: View,
    /// Everything up to this position is yielded, in `ready`, or left out.
    after: Position,
    ready: VecDeque<Yield>,
    /// Where the history ends, until the subscriber knows that it is over.
    history_end: Option<Position>,
    /// Of a watcher. It takes the steps, and the cursor only makes the bookmarks.
    feed: Option<Box<Feed>>,
    /// The bookmark of another node at which it began, until it has yielded something. Its sums may say
    /// more than this log can resolve.
    foreign: Option<Bookmark>,
    doubt: Doubt,
    frontier: Option<Cached>,
    forewarning: Forewarning,
    /// Covers the short-lived messages that it has yielded. The log forgets them, but other nodes may not have yet.
    short_lived: Progress,
    /// Covers the messages that it has yielded, or that its bookmarks have covered. A topic knows only where each publisher's
    /// removed messages end. So when unread messages expire, the log forgets how far this subscriber had come among them.
    ///
    /// Invariant: it names no message beyond the cursor's [position](Self::position). A watcher doesn't use it.
    passed: Progress,
    /// A watcher doesn't use these either. It gets no notices, so it must still get the lost changes from another node.
    losses: PassedLosses,
}

/// The log's frontier at some position, and the messages that were yielded since.
#[derive(Clone, Debug)]
struct Cached {
    frontier: Frontier,
    lasts_until: Position,
}

/// A subscriber's progress, ready for a bookmark.
struct Reached {
    /// The last ids of the publishers that still have messages here, and of the others.
    kept: Vec<RumorId>,
    spent: Vec<RumorId>,
    is_ahead: bool,
}

impl Cursor {
    /// If the log can't use a bookmark, the subscription begins with [`Yield::Restarted`].
    pub fn new(log: Log, selection: Selection, begin: Begin) -> Self {
        let (epochs, newest) = log.end();
        let mut cursor = Self {
            log,
            epochs,
            view: View::new(selection, Wants::All),
            after: Position::START,
            ready: VecDeque::new(),
            history_end: Some(newest),
            feed: None,
            foreign: None,
            doubt: Doubt::default(),
            frontier: None,
            forewarning: Forewarning::default(),
            short_lived: Progress::default(),
            passed: Progress::default(),
            losses: PassedLosses::default(),
        };
        match begin {
            Begin::Start => {}
            Begin::Now => cursor.after = newest,
            Begin::After(bookmark) => {
                cursor.resume(std::slice::from_ref(&bookmark), newest);
                if bookmark.read.is_some() && !cursor.knows(&bookmark) {
                    cursor.foreign = Some(bookmark);
                }
            }
            Begin::AfterAll(bookmarks) => cursor.resume(&bookmarks, newest),
            Begin::Latest => cursor.watch(Watch::default()),
            Begin::LatestAgain => {
                cursor.watch(Watch { known: Known::Something, ..Watch::default() });
            }
            Begin::Watch(watch) => cursor.watch(watch),
        }
        cursor
    }

    /// Says that the subscriber of one topic keeps only positions of this log, and no bookmarks. It can't skip a notice by
    /// moving to another node, so it gets each notice in its place instead of in advance.
    pub fn stay_at_node(&mut self) {
        self.forewarning.is_off = true;
    }

    /// Reads about this many bytes at once from now on, but at least one message, and no more than by default.
    pub fn limit_reads(&mut self, bytes: usize) {
        self.view.read_bytes = bytes.clamp(1, READ_BYTES);
        if let Some(feed) = &mut self.feed {
            feed.limit_reads(self.view.read_bytes);
        }
    }

    /// The memory of its queues, without the messages in them. Once it has yielded all that it has read, only a watcher of
    /// many topics holds more than a few hundred bytes, and only until it has listed their keys.
    pub fn queue_bytes(&self) -> usize {
        self.ready.capacity() * size_of::<Yield>()
            + self.feed.as_ref().map_or(0, |feed| feed.queue_bytes())
    }

    fn watch(&mut self, watch: Watch) {
        self.feed = Some(Box::new(Feed::new(self.log.clone(), self.view.selection.clone(), watch)));
    }

    fn knows(&self, bookmark: &Bookmark) -> bool {
        self.log.knows(bookmark.epoch, bookmark.position)
    }

    /// Whether this log has given out a bookmark while it had a [`Doubt`].
    fn has_doubted(&self, bookmark: &Bookmark) -> bool {
        bookmark.read.is_some() && self.log.knows(doubt::mark(bookmark.epoch), bookmark.position)
    }

    fn resume(&mut self, bookmarks: &[Bookmark], newest: Position) {
        if bookmarks.iter().filter(|bookmark| self.skip(bookmark)).count() == 0 {
            return self.ready.push_back(Yield::Restarted);
        }
        if bookmarks.iter().all(|it| self.knows(it)) {
            return;
        }
        let checked = named(bookmarks.iter().filter(|it| self.knows(it)));
        let doubted = named(bookmarks.iter().filter(|it| self.has_doubted(it)));
        let unchecked = self.view.covered.ids().iter().copied().filter(|&id| !checked.covers(id));
        self.check_streams(unchecked.collect(), &doubted, newest);
    }

    /// Opens a doubt for each of these ids that the log can't interpret yet, or that it has `doubted` before.
    ///
    /// The log must know all streams between its own last message of a publisher and a covered one. Otherwise it can't tell
    /// whether the publisher was restored, and has left unread messages behind.
    fn check_streams(&mut self, ids: Vec<RumorId>, doubted: &Progress, newest: Position) {
        let shown = self.log.frontier(&self.view.selection, newest);
        let mut sources = self.log.sources();
        for id in ids {
            let shown = shown.last_of(id.origin);
            if sources.lineage.trace(shown, id) != Descent::Known || doubted.covers(id) {
                self.doubt.add(id, shown);
            }
        }
    }

    /// Leaves out everything that a bookmark covers. Returns whether the log can use it.
    fn skip(&mut self, bookmark: &Bookmark) -> bool {
        let is_known = self.knows(bookmark) || self.has_doubted(bookmark);
        let selection = &self.view.selection;
        if is_known {
            self.after = self.after.max(bookmark.position);
        }
        (self.epochs, self.foreign, self.frontier) = (self.log.end().0, None, None);
        let Some(read) = &bookmark.read else { return is_known };
        let covered = if is_known && !read.is_ahead {
            // The position says it all, except for ids of removed messages that the log has forgotten.
            let frontier = self.log.frontier(selection, bookmark.position);
            let (passed, ahead): (Vec<RumorId>, Vec<_>) =
                read.named.iter().partition(|&&id| frontier.covers(id));
            self.passed.merge(&Progress::from_iter(passed));
            let lost = self.losses.at(&self.log, &self.view, self.after, false, &named([bookmark]));
            ahead.into_iter().filter(|&id| !lost.covers(id)).collect()
        } else {
            self.log.resolve(selection, read)
        };
        self.view.covered.merge(&covered);
        self.skip_passed_removals();
        true
    }

    /// Leaves out the notices ahead if they only concern messages that the subscriber has passed. After a restart, the log
    /// knows of a removed topic's messages only that they came before the removal.
    fn skip_passed_removals(&mut self) {
        let has_notice = |view: &View| self.log.has_notice_of_removed(view, self.after);
        if !self.passed.is_empty() && has_notice(&self.view) {
            let mut view = self.view.clone();
            view.covered.merge(&self.passed);
            if !has_notice(&view) {
                self.view = view;
            }
        }
    }

    /// Moves past a bookmark. Returns whether the subscriber is further than before, or `None` if the log
    /// can't use the bookmark.
    pub(super) fn acknowledge(&mut self, upto: &Bookmark) -> Option<bool> {
        self.pass_read_messages();
        let (after, covered) = (self.after, self.view.covered.clone());
        if !self.skip(upto) {
            return None;
        }
        if self.has_doubted(upto) {
            named([upto]).ids().iter().for_each(|&id| self.doubt.add(id, None));
        } else if !self.knows(upto) {
            let new = self.view.covered.ids().iter().copied().filter(|&id| !covered.covers(id));
            self.check_streams(new.collect(), &Progress::default(), self.log.end().1);
        }
        let is_checked = self.knows(upto) && self.doubt.dismiss(&named([upto]));
        let has_moved =
            self.after > after || self.view.covered != covered || self.has_ready() || is_checked;
        self.pass_read_messages();
        self.epochs = self.log.end().0;
        Some(has_moved)
    }

    /// Moves past the next messages that were read elsewhere, unless that could also pass a removed message without its
    /// notice. See [`Forewarning`].
    fn pass_read_messages(&mut self) {
        let mut after = self.after;
        self.log.seek(&self.view, &mut after);
        // This look comes last, because the log can remove messages during the seek.
        if after > self.after && !self.log.has_notice_of_removed(&self.view, after) {
            self.after = after;
        }
    }

    /// Says what the host must do next.
    pub fn step(&mut self) -> Step {
        if let Some(feed) = &mut self.feed {
            let step = feed.step();
            self.epochs = self.log.end().0;
            return match step {
                Step::Yield(next @ Yield::Message(..)) => Step::Yield(self.hand_over(next)),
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
                free_if_drained(&mut self.ready);
                return Step::Yield(self.hand_over(next));
            }
            if self.doubt.settle(&self.log) {
                return Step::Yield(self.hand_over(Yield::Truncated(self.after)));
            }
            match self.scan() {
                Look::Found(_) if self.forewarning.is_due(&self.log, &self.view, self.after) => {
                    self.ready.push_back(Yield::Truncated(self.after));
                }
                Look::Found(found) => return Step::Load(found),
                Look::Removed(upto) if self.forewarning.has_told(&self.log, upto) => {
                    (self.after, self.frontier) = (upto, None);
                }
                Look::Removed(upto) => self.truncate(upto),
                _ if self.history_end.take().is_some() => return Step::Yield(Yield::Live),
                Look::Closed => return Step::Closed,
                Look::Nothing(news) => {
                    if !self.forewarning.is_off {
                        self.note_progress();
                    }
                    return Step::Wait(news);
                }
            }
        }
    }

    /// Looks for the next messages, and moves past those that are left out.
    fn scan(&mut self) -> Look {
        let before = self.after;
        let look = self.log.scan(&self.view, &mut self.after);
        self.epochs = self.log.end().0;
        if self.after != before {
            // The frontier hasn't seen the covered messages that were passed.
            let covered = self.view.covered.ids();
            self.frontier.take_if(|it| !covered.iter().all(|&id| it.frontier.covers(id)));
        }
        look
    }

    /// Takes the result of a [`Step::Load`].
    pub fn loaded(&mut self, next: Next) {
        if let Some(feed) = &mut self.feed {
            return feed.loaded(next);
        }
        match next {
            Next::Messages(messages) => {
                self.ready.reserve(messages.len());
                for (position, stored) in messages {
                    self.after = self.after.max(position);
                    self.ready.push_back(Yield::Message(position, stored));
                }
            }
            Next::Damaged(upto) => self.truncate(upto),
            // The next scan knows whether a removed message is a loss.
            Next::Removed(_) | Next::Repairing(_) => {}
        }
    }

    /// The subscriber never gets the messages up to this position.
    fn truncate(&mut self, upto: Position) {
        self.after = self.after.max(upto);
        self.ready.push_back(Yield::Truncated(upto));
    }

    /// The subscriber gets this now.
    fn hand_over(&mut self, next: Yield) -> Yield {
        self.foreign = None;
        if let Yield::Message(_, Stored { id, record }) = &next {
            if record.lifetime().is_some() {
                self.short_lived.advance(*id);
            } else if self.feed.is_none() && !self.forewarning.is_off {
                self.passed.advance(*id);
            }
        }
        match (&next, &mut self.frontier) {
            (&Yield::Message(position, Stored { id, .. }), Some(cached)) => {
                cached.frontier.add(Mark { position, id }, true);
            }
            _ => self.frontier = None,
        }
        next
    }

    /// Whether the subscriber has read a stream elsewhere that this node has yet to learn. A notice may follow.
    pub fn has_doubt(&self) -> bool {
        self.doubt.is_open()
    }

    /// Whether the next step yields something without reading the log.
    pub fn has_ready(&self) -> bool {
        !self.ready.is_empty() || self.feed.as_ref().is_some_and(|feed| feed.has_ready())
    }

    /// `None` while it has items that are only for its own subscriber, such as the end of the history.
    pub fn merge_key(&self) -> Option<MergeKey> {
        let (after, serial) = match &self.feed {
            Some(feed) => feed.merge_key().map(|(after, serial)| (after, Some(serial)))?,
            None if self.history_end.is_none() => (self.after, None),
            None => return None,
        };
        let is_through = self.ready.is_empty() && self.foreign.is_none() && !self.doubt.is_open();
        (is_through && self.forewarning.is_passed(after)).then(|| MergeKey {
            after,
            serial,
            covered: self.view.covered.ids().to_vec(),
            short_lived: self.short_lived.ids().to_vec(),
        })
    }

    /// Whether the last change that a watcher has got only takes effect together with the next one.
    pub fn is_together(&self) -> bool {
        self.feed.as_ref().is_some_and(|feed| feed.is_together())
    }

    /// About how many messages are still to come. With more than `effort` topics to look at, this
    /// extrapolates from that many.
    pub fn behind(&self, effort: usize) -> usize {
        let mut after = self.after;
        let has_more = self.log.seek(&self.view, &mut after).is_some();
        let mut count = if has_more { self.log.count_after(&self.view, after, effort) } else { 0 };
        // Another node can have the publishers in another order, so messages that were read there can be among these.
        if (1..=effort).contains(&count) && !self.view.covered.is_empty() {
            count = self.log.count_wanted(&self.view, after, effort).unwrap_or(count);
        }
        self.ready.len() + count
    }

    /// The number of the epoch that a position belongs to.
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
        !self.view.covered.is_empty()
            && (self.foreign.is_some() || self.doubt.is_open() || self.reached().is_ahead)
    }

    /// Where the subscriber is, for all nodes.
    pub fn bookmark(&mut self) -> Bookmark {
        if let Some(bookmark) = &self.foreign {
            return bookmark.clone();
        }
        let Reached { kept, spent, is_ahead } = self.reached();
        let watched = self.feed.as_ref().and_then(|feed| feed.watched());
        self.bookmark_with(Read { watched, ..Read::new(kept, &spent, is_ahead) })
    }

    /// The same without sums, and so without the limit on its length as text.
    pub(super) fn bookmark_in_full(&mut self) -> Bookmark {
        let Reached { kept, spent, is_ahead } = self.reached();
        let named = kept.into_iter().take(KEPT_MAX).chain(spent.into_iter().take(SPENT_MAX));
        self.bookmark_with(Read { is_ahead, named: named.collect(), ..Read::default() })
    }

    fn bookmark_with(&self, read: Read) -> Bookmark {
        let position = self.position();
        let epoch = self.epoch_of(position);
        let epoch = if self.doubt.is_open() { doubt::mark(epoch) } else { epoch };
        Bookmark { epoch, position, read: Some(read) }
    }

    /// Notes the frontier and the passed losses at the cursor's position. After later removals and losses, the log can no
    /// longer tell them, so a subscriber that takes its bookmark only then would get its notices again at another node.
    fn note_progress(&mut self) {
        let position = self.position();
        self.frontier.take_if(|cached| cached.lasts_until < position);
        let cached = self.frontier.get_or_insert_with(|| {
            let mut frontier = self.log.frontier(&self.view.selection, position);
            if self.feed.is_none() {
                // After the last removed message, the log's frontier is complete. So `passed` can drop the publishers that it lacks.
                if position < self.log.lock().topics.discards.last {
                    for &id in self.passed.ids() {
                        frontier.add(Mark { position: Position::START, id }, false);
                    }
                }
                self.passed = frontier.progress();
            }
            let lasts = FRONTIER_LASTS.max(frontier.cost);
            Cached { frontier, lasts_until: Position(position.0.saturating_add(lasts)) }
        });
        if self.feed.is_none() && cached.frontier.fits_names() {
            let has_next = !self.ready.is_empty();
            self.losses.at(&self.log, &self.view, position, has_next, &Progress::default());
        }
    }

    /// The progress at this log's position, but never beyond an open gap, merged with that from elsewhere.
    fn reached(&mut self) -> Reached {
        let position = self.position();
        self.note_progress();
        let mut frontier =
            Cow::Borrowed(&self.frontier.as_ref().expect("it was just noted").frontier);
        for &id in self.short_lived.ids() {
            frontier.to_mut().add(Mark { position: Position::START, id }, false);
        }
        // A sum matches only at a message that the other log has, so a bookmark with sums leaves out the lost ones.
        if frontier.fits_names() {
            self.losses.passed().ids().iter().for_each(|&id| frontier.to_mut().add_lost(id));
        }
        for gap in self.log.lock().losses.gaps.all() {
            if gap.closed_at.is_none_or(|end| position < end) {
                frontier.to_mut().stop_at(gap.after);
            }
        }
        let mut is_ahead = self.doubt.is_open();
        for &id in self.view.covered.ids() {
            is_ahead |= !frontier.covers(id);
            frontier.to_mut().add(Mark { position: Position::START, id }, false);
        }
        let (kept, spent) = frontier.kept_and_spent();
        Reached { kept, spent, is_ahead }
    }
}

/// Frees the capacity that a long read has left in a queue. Thousands of subscribers may wait for their clients, each
/// after such a read. A watcher can hold its last event back.
pub(super) fn free_if_drained<T>(queue: &mut VecDeque<T>) {
    if queue.len() <= 1 {
        queue.shrink_to(4);
    }
}

/// The progress that some bookmarks name.
fn named<'a>(bookmarks: impl IntoIterator<Item = &'a Bookmark>) -> Progress {
    let reads = bookmarks.into_iter().filter_map(|bookmark| bookmark.read.as_ref());
    reads.flat_map(|read| &read.named).copied().collect()
}
