//! The first part of a watcher's feed: the keys that have ended, and the values.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

use super::resumption::{Guess, Tally};
use super::{Mark, Wanted, start_of};
use crate::log::index::Index;
use crate::log::index::entry::record_bytes;
use crate::log::index::keys::{Tombstone, Value};
use crate::log::index::messages::OVERHEAD_BYTES;
use crate::log::read::scan::View;
use crate::log::{Found, Yield};
use crate::model::numbers::Position;
use crate::model::selection::{Selection, Stem};

/// How many topics and keys a step looks at, while it holds the log's lock.
const LOOKS_MAX: usize = if cfg!(test) { 3 } else { 4_096 };

/// A prefix with fewer values is listed by name. So many small values fill one step, whose reads are sorted anyway.
const BY_POSITION_MIN: usize = if cfg!(test) { 4 } else { 1_000 };

/// The values of one step, and the positions of their messages. The positions hold only until the log's lock is released.
pub(super) type Listed = VecDeque<(Wanted, Position)>;

/// Finds the messages of all listed values, without looking up their keys again.
pub(super) fn find_all(index: &Index, listed: &Listed) -> Option<Vec<(Position, Found)>> {
    // The index finds rising positions faster.
    let mut rising = Vec::from_iter(listed.iter().map(|it| it.1).zip(0..listed.len()));
    rising.sort_unstable_by_key(|it| it.0);
    // In this short loop, the processor loads many slots at once.
    for &(position, _) in &rising {
        index.messages.slot(index.messages.offset_at(position))?;
    }
    let mut found = vec![None; listed.len()];
    for (position, at) in rising {
        found[at] = Some((position, index.messages.find_visible(position)?));
    }
    found.into_iter().collect()
}

/// A topic and the position of its next value. The lowest position comes first.
type Turn = Reverse<(Position, Arc<str>)>;

/// How much a step may still do.
pub(super) struct Budget {
    looks: usize,
    bytes: usize,
}

impl Budget {
    pub(super) fn new(view: &View) -> Self {
        Self { looks: LOOKS_MAX, bytes: view.read_bytes }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.looks == 0 || self.bytes == 0
    }

    pub(super) fn look(&mut self) {
        self.looks = self.looks.saturating_sub(1);
    }

    pub(super) fn hand_over(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes + OVERHEAD_BYTES);
    }
}

/// How far the walk through the topics has come.
#[derive(Clone, Debug)]
pub(super) enum Walk {
    /// It looks for the first selected topic from here on.
    From(Bound<Arc<str>>),
    /// It lists the tombstones of a topic, or its values, after a key.
    Tombstones {
        topic: Arc<str>,
        after: Option<Arc<str>>,
    },
    Values {
        topic: Arc<str>,
        after: Option<Arc<str>>,
    },
    Done,
}

/// Lists the keys that were decided at a position, in steps of bounded work.
///
/// It walks the selected topics by name, and lists the ended keys of each. The values follow in the order of
/// their positions, which is that of their publishers. With a prefix, they [usually](Self::lists_by_position) come by name
/// instead, so that the other keys cost nothing. It leaves out keys that change meanwhile, because the feed gets those next.
#[derive(Clone, Debug)]
pub(super) struct Listing {
    end: Position,
    /// Whether the watcher has earlier values, and how current those are.
    lists_ended: bool,
    mark: Option<Mark>,
    /// If the watcher resumes: what to leave out, and when the listing began.
    pub(super) resumes: Option<(Guess, Mark)>,
    /// See [`Watch::takes_any_order`](super::Watch::takes_any_order).
    pub(super) takes_any_order: bool,
    /// Whether it lists the tombstones of topics, too.
    pub(super) lists_removed_topics: bool,
    walk: Walk,
    /// The position of the next value of each topic that the walk has passed.
    turns: BinaryHeap<Turn>,
}

impl Listing {
    pub(super) fn new(end: Position, lists_ended: bool, mark: Option<Mark>) -> Self {
        Self {
            end,
            lists_ended,
            mark,
            resumes: None,
            takes_any_order: false,
            lists_removed_topics: false,
            walk: Walk::From(Unbounded),
            turns: BinaryHeap::new(),
        }
    }

    pub(super) fn queue_bytes(&self) -> usize {
        self.turns.capacity() * size_of::<Turn>()
    }

    /// Lists some more. Returns `false` if it had nothing left.
    pub(super) fn step(
        &mut self,
        index: &Index,
        view: &View,
        prefix: &str,
        ended: &mut VecDeque<Yield>,
        values: &mut Listed,
    ) -> bool {
        if matches!(self.walk, Walk::Done) && self.turns.is_empty() {
            return false;
        }
        let (selection, budget) = (&view.selection, &mut Budget::new(view));
        let stems = selection.stems();
        while !budget.is_spent() {
            budget.look();
            self.walk = match self.walk.clone() {
                Walk::From(start) => {
                    let with_removed = self.lists_removed_topics;
                    next_topic(index, selection, &stems, start.as_ref(), with_removed)
                }
                Walk::Tombstones { topic, after } => {
                    let keys = index.keys(&topic).filter(|_| self.lists_ended);
                    let all = keys
                        .iter()
                        .flat_map(|it| it.tombstones(start_of(prefix, after.as_deref())))
                        .take_while(|(key, _)| key.starts_with(prefix));
                    let is_outdated = self.is_before_removal(index, &topic);
                    let is_removal_news = is_outdated || self.mark.is_none();
                    if self.lists_removed_topics && is_removal_news && after.is_none() {
                        list_removal(index, &topic, budget, ended);
                    }
                    let last = walk(all, budget, |key, tombstone, budget| {
                        if is_outdated || self.is_news(tombstone, index) {
                            let ending = tombstone.ending(&index.messages);
                            ended.push_back(Yield::Ended {
                                topic: topic.clone(),
                                key: key.into(),
                                ending,
                            });
                            budget.hand_over(key.len());
                        }
                    });
                    match last {
                        Some(key) => Walk::Tombstones { topic, after: Some(key) },
                        None => Walk::Values { topic, after: None },
                    }
                }
                Walk::Values { topic, after: None }
                    if self.lists_by_position(index, &topic, prefix) =>
                {
                    let first =
                        index.keys(&topic).and_then(|it| it.keys_since(Position::START).next());
                    self.take_turn(topic.clone(), first.map(|(since, _)| since));
                    Walk::From(Excluded(topic))
                }
                Walk::Values { topic, after } => {
                    let keys = index.keys(&topic);
                    let start = start_of(prefix, after.as_deref());
                    let all = keys.iter().flat_map(|it| it.values_within(start, prefix));
                    let last = walk(all, budget, |_, value, budget| {
                        if value.since <= self.end && self.is_needed(value, index) {
                            want(&topic, value, budget, values);
                        }
                    });
                    match last {
                        Some(key) => Walk::Values { topic, after: Some(key) },
                        None => Walk::From(Excluded(topic)),
                    }
                }
                Walk::Done => {
                    let Some(turn) = self.turns.pop() else { break };
                    self.list_turn(index, turn, prefix, budget, values);
                    Walk::Done
                }
            };
        }
        true
    }

    /// Whether a topic's values come in the order of their positions, and not by name.
    ///
    /// Values that follow each other by name lie anywhere on the disk, so each takes a read of its own. By position, hundreds
    /// share a read, but the listing must step over the keys without the prefix.
    fn lists_by_position(&self, index: &Index, topic: &str, prefix: &str) -> bool {
        if prefix.is_empty() {
            return true;
        }
        // A watcher that resumes has most values already, so there is little to read.
        if !self.takes_any_order || self.resumes.is_some() {
            return false;
        }
        let Some(keys) = index.keys(topic) else { return false };
        let selected = keys.value_count_within(prefix);
        selected >= BY_POSITION_MIN && 2 * selected >= keys.value_count()
    }

    /// Lists the values of one topic by position, until it is another topic's turn or the budget is spent.
    fn list_turn(
        &mut self,
        index: &Index,
        Reverse((first, topic)): Turn,
        prefix: &str,
        budget: &mut Budget,
        values: &mut Listed,
    ) {
        let Some(keys) = index.keys(&topic) else { return };
        let last = self.turns.peek().map_or(self.end, |Reverse((next_turn, _))| *next_turn);
        for (since, key) in keys.keys_since(first) {
            if since > last || budget.is_spent() {
                return self.take_turn(topic, Some(since));
            }
            budget.look();
            if key.starts_with(prefix) {
                self.list(index, &topic, since, budget, values);
            }
        }
    }

    /// Whether the watcher may not know that a key has ended.
    fn is_news(&self, tombstone: &Tombstone, index: &Index) -> bool {
        match &self.resumes {
            Some((guess, _)) => !guess.has_end(tombstone, index),
            None => self.mark.is_none_or(|mark| mark.precedes(tombstone)),
        }
    }

    /// Whether the watcher has missed a removal of the topic. A feed skips the tombstones that a removal covers, and only
    /// learns of them with that removal, so the mark says nothing about those.
    fn is_before_removal(&self, index: &Index, topic: &str) -> bool {
        let parts = index.topics.get(topic).map_or(&[][..], |it| it.removal().parts());
        self.mark.is_some_and(|mark| parts.iter().any(|part| part.position > mark.position))
    }

    fn is_needed(&self, value: &Value, index: &Index) -> bool {
        self.resumes.as_ref().is_none_or(|(guess, _)| !guess.has_value(value, index))
    }

    /// The next phase of a watcher that resumes.
    pub(super) fn tally(&mut self) -> Option<Box<Tally>> {
        self.resumes.take().map(|(guess, begin)| Box::new(Tally::new(guess, begin)))
    }

    /// Lists the current value that took effect at a position, unless the watcher has that value.
    fn list(
        &self,
        index: &Index,
        topic: &Arc<str>,
        since: Position,
        budget: &mut Budget,
        values: &mut Listed,
    ) {
        // Only a value that began as a preview can have moved. The others need no search by name, which would take most of the time.
        if self.resumes.is_none()
            && let Some(bytes) = original_bytes(index, since)
        {
            values.push_back((Wanted::Value { topic: topic.clone(), since }, since));
            budget.hand_over(bytes);
        } else if let Some((_, value)) = index.keys(topic).and_then(|it| it.value_since(since))
            && self.is_needed(value, index)
        {
            want(topic, value, budget, values);
        }
    }

    /// Notes the position of a topic's next value.
    fn take_turn(&mut self, topic: Arc<str>, next: Option<Position>) {
        if let Some(since) = next.filter(|&it| it <= self.end) {
            self.turns.push(Reverse((since, topic)));
        }
    }
}

/// Lists the tombstone of a topic, if it has one that covers keys.
fn list_removal(index: &Index, topic: &Arc<str>, budget: &mut Budget, ended: &mut VecDeque<Yield>) {
    if let Some(version) = index.topics.get(topic).and_then(|it| it.removal().version_of_keys()) {
        ended.push_back(Yield::TopicRemoved { topic: topic.clone(), version });
        budget.hand_over(topic.len());
    }
}

/// Looks at one topic with keys, and jumps to the next stem if it lies between them. `with_removed` includes the topics
/// whose keys went with their removal.
pub(super) fn next_topic(
    index: &Index,
    selection: &Selection,
    stems: &[Stem],
    start: Bound<&Arc<str>>,
    with_removed: bool,
) -> Walk {
    index.count_steps(1);
    let removed = with_removed.then(|| index.topics.next_cleared(start)).flatten();
    let Some(name) = index.topics.next_keyed(start).into_iter().chain(removed).min() else {
        return Walk::Done;
    };
    if selection.has(name) {
        return Walk::Tombstones { topic: name.clone(), after: None };
    }
    if stems.iter().any(|stem| stem.admits(name)) {
        return Walk::From(Excluded(name.clone()));
    }
    let next = stems.iter().map(Stem::first).filter(|&first| first > &**name).min();
    next.map_or(Walk::Done, |first| Walk::From(Included(first.into())))
}

/// Visits keys. Returns the last one if the budget ends before they do.
fn walk<'a, T>(
    keys: impl Iterator<Item = (&'a str, T)>,
    budget: &mut Budget,
    mut visit: impl FnMut(&str, T, &mut Budget),
) -> Option<Arc<str>> {
    for (key, state) in keys {
        budget.look();
        visit(key, state, budget);
        if budget.is_spent() {
            return Some(key.into());
        }
    }
    None
}

/// The size of the message at a position, unless the message is gone or is a preview.
fn original_bytes(index: &Index, position: Position) -> Option<usize> {
    let offset = index.messages.offset_at(position);
    match index.messages.find(offset).filter(|_| !index.messages.is_preview(offset))? {
        Found::Memory(stored) => Some(stored.record.as_bytes().len()),
        Found::Disk { location, .. } => Some(record_bytes(location) as usize),
    }
}

fn want(topic: &Arc<str>, value: &Value, budget: &mut Budget, values: &mut Listed) {
    let wanted = Wanted::Value { topic: topic.clone(), since: value.since };
    values.push_back((wanted, value.change.position));
    budget.hand_over(value.change.bytes() as usize);
}
