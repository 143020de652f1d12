//! The feed of a watcher: the value of each key, and then the changes.

use std::collections::VecDeque;
use std::ops::Bound::{self, Excluded, Included};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::cursor::{Step, Yield, free_if_drained};
use super::scan::{Look, View, Wants};
use crate::format::bookmark::Bookmark;
use crate::format::meaning::Meaning;
use crate::log::index::Index;
use crate::log::index::age::Second;
use crate::log::index::journal::{Ending, Event, Serial, Watching};
use crate::log::index::keys::renewals::Held;
use crate::log::index::keys::{EndReason, Key, Tombstone};
use crate::log::index::sleepers::{Moment, Sleep};
use crate::log::{Log, Next, Stored};
use crate::model::numbers::Position;
use crate::model::selection::Selection;
use crate::model::time::LogTime;

mod listing;
pub(in crate::log) mod resumption;
#[cfg(test)]
mod tests;

use listing::{Listed, Listing, find_all};
use resumption::{Guess, Seen, Tally};

/// How many entries of the journal a feed reads while holding the log's lock.
const ENTRIES_AT_ONCE: usize = if cfg!(test) { 2 } else { 256 };

/// Another node may end a TTL this much later, and a watcher may have lagged by as much when it left.
const EXPIRY_SLACK_MS: i64 = 10_000;

/// The request of a watcher.
#[derive(Clone, Debug, Default)]
pub struct Watch {
    /// The values that it has from an earlier subscription.
    pub known: Known,
    /// Only keys that begin with this.
    pub prefix: Arc<str>,
    /// How long ago it was current, if it wants only the keys that have changed since its bookmark, and then
    /// [`Yield::Resumed`].
    pub away: Option<Duration>,
    /// Whether it does without the changes that only renew a TTL.
    pub skips_renewals: bool,
    /// Whether it takes the first values in any order. Otherwise, those with a prefix come sorted by key.
    pub takes_any_order: bool,
    /// Whether it gets [`Yield::TopicRemoved`]. That tells a key that went with its topic from a key that the node has lost.
    pub wants_removed_topics: bool,
}

/// The values that a watcher has from an earlier subscription.
///
/// If it has anything, it first gets [`Yield::Restarted`] and the keys that have ended.
#[derive(Clone, Debug, Default)]
pub enum Known {
    /// It is new.
    #[default]
    Nothing,
    /// It has values of unknown age, so it gets all keys that the node remembers as ended.
    Something,
    /// It gets the keys that have ended since this bookmark, or all if the log can't place that.
    Upto(Bookmark),
}

/// A watcher knows of all keys that have ended up to a position, and before a time.
///
/// It takes both, because a TTL ends without taking a position.
#[derive(Clone, Copy, Debug)]
struct Mark {
    position: Position,
    time: LogTime,
}

impl Mark {
    /// Whether a key may have ended after it.
    fn precedes(self, tombstone: &Tombstone) -> bool {
        tombstone.change.position > self.position || tombstone.ended >= Second::of(self.time)
    }
}

/// A message that the watcher is about to get.
#[derive(Clone, Debug)]
enum Wanted {
    /// The value that took effect at a position, if it is still current. It can move meanwhile.
    Value { topic: Arc<str>, since: Position },
    /// A change, even if another one has replaced it.
    Change(Position),
}

impl Wanted {
    /// Where its message is now.
    fn position(&self, index: &Index) -> Option<Position> {
        match self {
            Self::Value { topic, since } => {
                Some(index.keys(topic)?.value_since(*since)?.1.change.position)
            }
            Self::Change(position) => Some(*position),
        }
    }
}

#[derive(Clone, Debug)]
enum Phase {
    /// It lists the keys as of its beginning.
    Listing(Box<Listing>),
    /// It adds up the values that it has left out of that list.
    Tallying(Box<Tally>),
    /// It gets the newest change of each key that has changed since then.
    Closing,
    /// It has yielded [`Yield::Live`], and gets every change.
    Live,
}

/// A subscription to the newest values, without I/O.
///
/// It first [lists](Listing) the keys. Then it merges two sources by position: the visible messages that
/// have changed a key, and the [journal](crate::log::index::journal::Journal) of the changes without one.
///
/// A key never goes back: an entry of the journal, or a change before [`Yield::Live`], is only passed on
/// while it still decides its key. A stalled watcher holds no more than one batch.
///
/// Without a replaced value, the changes after it can add up to a state that the node never had. So wherever
/// a live feed may leave one out, a *run* begins: its changes take effect [together](Self::is_together). It
/// lasts until the feed has reached the moment at which it last left one out. Meanwhile, the newest event
/// stays in `ready`, so that the run always has a last event to end with.
#[derive(Clone, Debug)]
pub(crate) struct Feed {
    log: Log,
    view: View,
    prefix: Arc<str>,
    takes_any_order: bool,
    wants_removed_topics: bool,
    phase: Phase,
    /// The feed has handled the messages up to this position, and the journal's entries before `serial`.
    after: Position,
    serial: Serial,
    /// If the journal entry `serial` clears many keys, the last of those keys that the feed has handled.
    within: Option<Arc<str>>,
    /// The mark only moves while `wanted` and `ready` are empty. It is `None` while the feed lists all ended keys.
    mark: Option<Mark>,
    /// How far it moves next. It stays before the journal's next entry, which can stand for a message that arrived expired.
    handled: Position,
    wanted: VecDeque<Wanted>,
    ready: VecDeque<Yield>,
    /// Where the open run ends.
    run: Option<Moment>,
    /// The damaged values that it still owes the watcher.
    owed: Vec<Wanted>,
    /// Its last wait, unless that was for a whole topic.
    sleep: Option<Sleep>,
    /// If it skips renewals: the watcher has the state of all keys as of this position, or a later one.
    synced: Option<Position>,
    /// They make the log keep what this watcher needs.
    _watching: (Watching, Option<Arc<Notify>>),
}

impl Feed {
    pub(crate) fn new(log: Log, selection: Selection, watch: Watch) -> Self {
        let old_mark = match &watch.known {
            Known::Upto(it) if log.knows(it.epoch, it.position) => {
                let time = it.read.as_ref().and_then(|read| read.watched);
                time.map(|time| Mark { position: it.position, time })
            }
            _ => None,
        };
        let now = log.sources().log_time();
        let guess = guess(&log, &selection, &watch, now);
        let mut index = log.lock();
        let begin = Mark { position: index.newest, time: index.journal.complete_until(now) };
        let news = match &selection {
            Selection::Topic(name) => Some(index.topics.news(name)),
            Selection::Patterns(_) => None,
        };
        let (serial, watching) = (index.journal.end(), index.journal.watch());
        drop(index);
        let is_new = matches!(watch.known, Known::Nothing);
        let mut listing = Listing::new(begin.position, !is_new, old_mark);
        listing.resumes = guess.map(|guess| (guess, begin));
        listing.takes_any_order = watch.takes_any_order;
        // If a watcher that resumes has a key of a removed topic, the digest makes it ask for the full list.
        listing.lists_removed_topics =
            watch.wants_removed_topics && !is_new && listing.resumes.is_none();
        Self {
            log,
            view: View::new(selection, Wants::Changes),
            prefix: watch.prefix,
            takes_any_order: watch.takes_any_order,
            wants_removed_topics: watch.wants_removed_topics,
            phase: Phase::Listing(Box::new(listing)),
            after: begin.position,
            serial,
            within: None,
            mark: if is_new { Some(begin) } else { old_mark },
            handled: begin.position,
            wanted: VecDeque::new(),
            ready: if is_new { VecDeque::new() } else { [Yield::Restarted].into() },
            run: None,
            owed: Vec::new(),
            sleep: None,
            synced: watch.skips_renewals.then_some(Position::START),
            _watching: (watching, news),
        }
    }

    pub(super) fn limit_reads(&mut self, bytes: usize) {
        self.view.read_bytes = bytes;
    }

    /// See [`Cursor::queue_bytes`](super::cursor::Cursor::queue_bytes).
    pub(super) fn queue_bytes(&self) -> usize {
        let listing = if let Phase::Listing(it) = &self.phase { it.queue_bytes() } else { 0 };
        self.ready.capacity() * size_of::<Yield>()
            + (self.wanted.capacity() + self.owed.capacity()) * size_of::<Wanted>()
            + listing
    }

    /// The watcher knows of all keys that have ended up to this position.
    pub(crate) fn position(&self) -> Position {
        self.mark.map_or(Position::START, |mark| mark.position)
    }

    /// The same as a time, if it knows of any.
    pub(crate) fn watched(&self) -> Option<LogTime> {
        self.mark.map(|mark| mark.time)
    }

    /// Whether the next step yields something without reading the log.
    pub(crate) fn has_ready(&self) -> bool {
        self.ready.len() > usize::from(self.run.is_some())
    }

    /// Whether the last event only takes effect together with the next one.
    pub(crate) fn is_together(&self) -> bool {
        self.run.is_some()
    }

    /// How far it has read the log and the journal, if nothing else decides what it yields next.
    pub(super) fn merge_key(&self) -> Option<(Position, Serial)> {
        let is_through = self.wanted.is_empty() && self.ready.is_empty() && self.owed.is_empty();
        let is_live = matches!(self.phase, Phase::Live) && self.run.is_none();
        (is_through && is_live && self.handled == self.after).then_some((self.after, self.serial))
    }

    /// Begins a run, or extends it to the present. The events before [`Yield::Live`] need none.
    fn extend_run(&mut self, index: &Index) {
        if matches!(self.phase, Phase::Live) {
            self.run = Some(Moment { position: index.newest, serial: index.journal.end() });
        }
    }

    pub(crate) fn step(&mut self) -> Step {
        loop {
            if self.wanted.is_empty() && self.ready.len() <= 1 {
                self.run.take_if(|end| end.position <= self.after && end.serial <= self.serial);
            }
            if self.has_ready()
                && let Some(next) = self.ready.pop_front()
            {
                free_if_drained(&mut self.ready);
                let is_through = self.ready.is_empty() && self.wanted.is_empty();
                if let (true, Phase::Live, Some(mark)) = (is_through, &self.phase, &mut self.mark) {
                    mark.position = self.handled;
                }
                return Step::Yield(next);
            }
            if let Some(load) = self.load_wanted() {
                return load;
            }
            if let Phase::Listing(listing) = &mut self.phase {
                self.log.let_others_in();
                let (index, view) = (self.log.lock(), &self.view);
                let mut listed = Listed::new();
                if !listing.step(&index, view, &self.prefix, &mut self.ready, &mut listed) {
                    self.phase = listing.tally().map_or(Phase::Closing, Phase::Tallying);
                }
                let loads_now = self.ready.is_empty() && !listed.is_empty();
                let found = if loads_now { find_all(&index, &listed) } else { None };
                self.wanted.extend(listed.into_iter().map(|it| it.0));
                if let Some(found) = found {
                    return Step::Load(found);
                }
            } else if let Phase::Tallying(tally) = &mut self.phase {
                self.log.let_others_in();
                let (index, view) = (self.log.lock(), &self.view);
                if !tally.step(&index, view, &self.prefix, &mut self.ready, &mut self.wanted) {
                    self.ready.push_back(Yield::Resumed(tally.digest));
                    self.phase = Phase::Closing;
                }
            } else if let Some(step) = self.follow() {
                return step;
            }
        }
    }

    /// Asks the host for the wanted messages that are still there.
    fn load_wanted(&mut self) -> Option<Step> {
        if self.wanted.is_empty() {
            return None;
        }
        let log = self.log.clone();
        let (index, mut found, count) = (log.lock(), Vec::new(), self.wanted.len());
        self.wanted.retain(|wanted| {
            let message =
                wanted.position(&index).and_then(|at| Some((at, index.messages.find_visible(at)?)));
            message.map(|message| found.push(message)).is_some()
        });
        if found.len() < count {
            free_if_drained(&mut self.wanted);
            self.extend_run(&index);
        }
        (!found.is_empty()).then_some(Step::Load(found))
    }

    /// Takes the next changes. Returns a step if there are none.
    fn follow(&mut self) -> Option<Step> {
        if let Some(sleep) = self.sleep.take() {
            let Moment { position, serial } = self.log.lock().topics.sleepers.quiet_until(&sleep);
            (self.after, self.serial) = (self.after.max(position), self.serial.max(serial));
        }
        let (before, now) = (self.after, self.log.sources().log_time());
        // Later entries may follow messages that this scan doesn't find.
        let scanned = self.log.lock().journal.end();
        // This begins to wait before the journal and the repairs are looked at, so that it misses none.
        let (look, sleep) = self.scan();
        let log = self.log.clone();
        let index = log.lock();
        if self.has_fallen_behind(&index) {
            drop(index);
            let watch = Watch {
                known: Known::Something,
                prefix: self.prefix.clone(),
                away: None,
                skips_renewals: self.synced.is_some(),
                takes_any_order: self.takes_any_order,
                wants_removed_topics: self.wants_removed_topics,
            };
            *self = Self {
                view: self.view.clone(),
                ..Self::new(log, self.view.selection.clone(), watch)
            };
            return None;
        }
        self.serial = self.serial.max(index.journal.first());
        let now = index.journal.complete_until(now);
        let next = index.journal.get(self.serial);
        if self.ready.is_empty() {
            let position = next.map_or(before, |entry| entry.before.min(before));
            self.mark =
                Some(Mark { position, time: next.map_or(now, |entry| entry.complete_until) });
        }
        // Only a look that finds nothing new shows that the run is complete.
        let (run, held) = (self.run.take(), self.ready.len());

        let changes = match &look {
            Look::Found(found) => &found[..],
            _ => &[],
        };
        let first_change = changes.first().map_or(Position::END, |&(position, _)| position);
        let has_entries = self.serial < index.journal.end();
        if (has_entries || !changes.is_empty()) && self.may_have_lost(&index, before) {
            self.extend_run(&index);
        }
        let bound = self.take_journal(&index, scanned, first_change);
        for &(position, _) in changes.iter().take_while(|(position, _)| *position <= bound) {
            self.wanted.push_back(Wanted::Change(position));
            self.after = position;
        }
        self.handled =
            index.journal.get(self.serial).map_or(self.after, |it| it.before.min(self.after));
        self.take_repaired(&index);
        let has_news = self.run.is_some() || !self.wanted.is_empty() || self.ready.len() > held;
        if bound < Position::END || has_news {
            self.run = self.run.or(run);
            return None;
        }
        if held > 0 {
            return None;
        }
        self.mark = Some(Mark { position: self.after, time: now });
        self.synced =
            self.synced.map(|_| if self.owed.is_empty() { self.after } else { Position::START });
        if matches!(self.phase, Phase::Closing) && self.owed.is_empty() {
            self.phase = Phase::Live;
            return Some(Step::Yield(Yield::Live));
        }
        self.sleep = sleep;
        match look {
            Look::Closed => Some(Step::Closed),
            Look::Nothing(news) => Some(Step::Wait(news)),
            Look::Found(_) | Look::Removed(_) => None,
        }
    }

    fn scan(&mut self) -> (Look, Option<Sleep>) {
        let (selection, mut sleep) = (&self.view.selection, None);
        let look = self.log.scan_or(&self.view, &mut self.after, |index| {
            if self.prefix.is_empty() && matches!(selection, Selection::Topic(_)) {
                return index.news_of(selection);
            }
            sleep
                .insert(index.topics.sleepers.add(selection, &self.prefix))
                .news
                .clone()
                .notified_owned()
        });
        (look, sleep)
    }

    /// Whether the watcher skips renewals, and its key has had the same content since it was last up to date.
    fn is_skipped(&self, position: Position, stored: &Stored) -> bool {
        let is_renewal = |synced| {
            let (held, index) =
                (Held::of(&stored.record.meaning()?, &stored.record)?, self.log.lock());
            let keys = index.keys(stored.record.topic())?;
            let content = keys.content(&held.key);
            keys.note_content(&held, position, content);
            Some(content?.since <= synced)
        };
        self.synced.and_then(is_renewal) == Some(true)
    }

    /// Whether retention or the removal of a topic may have taken a selected change after a position.
    fn may_have_lost(&self, index: &Index, after: Position) -> bool {
        let topics = index.narrow(&self.view.selection, after);
        topics.is_none_or(|topics| {
            topics.iter().any(|(_, topic)| topic.may_have_dropped_after(after))
        })
    }

    /// Whether the journal has dropped entries that the watcher needs.
    fn has_fallen_behind(&self, index: &Index) -> bool {
        self.serial < index.journal.first()
            && match &self.view.selection {
                Selection::Topic(name) => index.topics.has_dropped(name, self.serial),
                Selection::Patterns(_) => true,
            }
    }

    /// Takes the journal's entries before both a serial and a position. Returns the position up to which the watcher
    /// may get messages without overtaking the next entry.
    fn take_journal(&mut self, index: &Index, end: Serial, before: Position) -> Position {
        for _ in 0..ENTRIES_AT_ONCE {
            let Some(entry) = index.journal.get(self.serial) else { return Position::END };
            let is_selected = self.view.selection.has(&entry.topic);
            let is_due = self.serial < end && entry.end < before;
            if is_selected && !is_due {
                return entry.end;
            }
            // Previews and the removal of a topic come without the values that they have replaced.
            if is_selected && !matches!(entry.event, Event::Expired(..) | Event::TopicRemoved(_)) {
                self.extend_run(index);
            }
            match &entry.event {
                _ if !is_selected => {}
                &Event::Set(since) => {
                    let value = index.keys(&entry.topic).and_then(|keys| keys.value_since(since));
                    if value.is_some_and(|(key, _)| key.starts_with(&*self.prefix)) {
                        self.wanted.push_back(Wanted::Value { topic: entry.topic.clone(), since });
                    }
                }
                // It changes no key, so it goes to the front: a run must end with a change.
                &Event::TopicRemoved(version) => {
                    if self.wants_removed_topics {
                        let topic = entry.topic.clone();
                        self.ready.push_front(Yield::TopicRemoved { topic, version });
                    }
                }
                // It must not overtake the values before it, which aren't read yet.
                _ if !self.wanted.is_empty() => break,
                Event::Ended(key, ending) | Event::Expired(key, ending) => {
                    self.take_ending(index, &entry.topic, key, *ending);
                }
                &Event::Cleared(ref keys, version) => {
                    let within = self.within.take();
                    let next = keys.first_from(start_of(&self.prefix, within.as_deref()));
                    if let Some(key) = next.filter(|key| key.starts_with(&*self.prefix)) {
                        let ending = Ending { reason: EndReason::Removed, version, id: None };
                        self.take_ending(index, &entry.topic, &key, ending);
                        self.within = Some(key);
                        continue;
                    }
                }
            }
            self.serial = self.serial.next();
        }
        Position::START
    }

    /// Passes on that a key has ended, unless it has a value again.
    fn take_ending(&mut self, index: &Index, topic: &Arc<str>, key: &Arc<str>, ending: Ending) {
        if index.keys(topic).and_then(|keys| keys.get(key)).is_some_and(|it| it.is_value()) {
            self.extend_run(index);
        } else if key.starts_with(&*self.prefix) {
            self.ready.push_back(Yield::Ended { topic: topic.clone(), key: key.clone(), ending });
        }
    }

    /// Asks again for the owed values that can be read. Those that are no longer current aren't owed.
    fn take_repaired(&mut self, index: &Index) {
        self.owed.retain(|owed| match owed.position(index) {
            Some(position) if index.lacks_copy(position) => true,
            Some(_) => {
                self.wanted.push_back(owed.clone());
                false
            }
            None => false,
        });
    }

    /// Takes the result of a [`Step::Load`]. Missing messages are requested again.
    pub(crate) fn loaded(&mut self, next: Next) {
        match next {
            Next::Messages(messages) => {
                self.wanted.drain(..messages.len());
                self.ready.reserve(messages.len());
                for (position, stored) in messages {
                    self.take_change(position, stored);
                }
            }
            Next::Damaged(position) => {
                self.wanted.pop_front();
                self.take_damaged(position);
            }
            Next::Removed(_) | Next::Repairing(_) => {}
        }
        free_if_drained(&mut self.wanted);
        free_if_drained(&mut self.ready);
    }

    fn take_change(&mut self, position: Position, stored: Stored) {
        let Some(Meaning::Value { key, version, lifetime_ms, extras, .. }) =
            stored.record.meaning()
        else {
            return;
        };
        let topic = stored.record.topic();
        let decides = || {
            let index = self.log.lock();
            let state = index.keys(topic).and_then(|keys| keys.get(&key));
            state.is_some_and(|it| it.change().rank(&index.messages) == (version, Some(stored.id)))
        };
        if !key.starts_with(&*self.prefix) || matches!(self.phase, Phase::Closing) && !decides() {
            return;
        }
        if lifetime_ms.is_some() && self.is_skipped(position, &stored) {
            return;
        }
        self.ready.push_back(if lifetime_ms == Some(0) {
            // An expired value can lose its payload while the host reads it.
            let has_expired = extras.expired_ttl_ms.is_some();
            let reason = if has_expired { EndReason::Expired } else { EndReason::Removed };
            let ending = Ending { reason, version, id: Some(stored.id) };
            Yield::Ended { topic: topic.into(), key, ending }
        } else {
            Yield::Message(position, stored)
        });
    }

    /// No peer has sent a copy of a change in time. If it still decides its key, the index knows which.
    fn take_damaged(&mut self, position: Position) {
        let index = self.log.lock();
        let Some((topic, key, state)) = index.key_at(position) else { return };
        if !key.starts_with(&*self.prefix) {
            return;
        }
        self.ready.push_back(match state {
            Key::Value(value) => {
                self.owed.push(Wanted::Value { topic: topic.clone(), since: value.since });
                Yield::Damaged { topic, key }
            }
            Key::Tombstone(it) => Yield::Ended { topic, key, ending: it.ending(&index.messages) },
        });
    }
}

/// `None` if the watcher doesn't resume, or its bookmark means nothing here.
fn guess(log: &Log, selection: &Selection, watch: &Watch, now: LogTime) -> Option<Guess> {
    let (Known::Upto(bookmark), Some(away)) = (&watch.known, watch.away) else { return None };
    let seen = if log.knows(bookmark.epoch, bookmark.position) {
        Seen::Here(bookmark.position)
    } else {
        Seen::Elsewhere(log.resolve(selection, bookmark.read.as_ref()?))
    };
    let away_ms =
        i64::try_from(away.as_millis()).unwrap_or(i64::MAX).saturating_add(EXPIRY_SLACK_MS);
    let left_at = LogTime(now.0.saturating_sub(away_ms).max(0));
    Some(Guess { seen, left_at, skips_renewals: watch.skips_renewals })
}

/// Where the keys with a prefix begin, or resume after a key.
pub(super) fn start_of<'a>(prefix: &'a str, after: Option<&'a str>) -> Bound<&'a str> {
    match after {
        Some(after) if after >= prefix => Excluded(after),
        _ => Included(prefix),
    }
}
