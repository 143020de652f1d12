//! Translates between a position of this log and [`Progress`], which means the same at every node.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use gossiper_core::{NodeId, RumorId};

use super::window::{Named, merged};
use crate::format::bookmark::{GROUPS, NAMED_MAX, Read, group, summand};
use crate::log::Log;
use crate::log::index::Index;
use crate::log::index::origins::Mark;
use crate::log::index::outline::BLOCK_POSITIONS;
use crate::model::numbers::Position;
use crate::model::progress::Progress;
use crate::model::selection::Selection;

/// How many messages it looks at while it holds the log's lock.
const AT_ONCE: usize = 8 * BLOCK_POSITIONS as usize;

/// The [`Progress`] of a subscriber at a position, with what a bookmark needs to choose among publishers.
#[derive(Clone, Debug, Default)]
pub(super) struct Frontier {
    lasts: BTreeMap<NodeId, Last>,
    /// How many topics it took to find it.
    pub(super) cost: u64,
}

#[derive(Clone, Copy, Debug)]
struct Last {
    id: RumorId,
    recency: Recency,
    /// Whether the log still has that message.
    is_kept: bool,
}

/// If a bookmark can't name all publishers, it prefers those with the highest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Recency {
    /// The subscriber has only passed a notice of the publisher's messages. Without this id, it gets that notice again.
    Lost,
    /// The position of the publisher's last message is unknown.
    Earlier,
    At(Position),
    /// The subscriber has passed a gap in the publisher's messages.
    BeforeGap,
}

impl Frontier {
    pub(super) fn last_of(&self, publisher: NodeId) -> Option<RumorId> {
        self.lasts.get(&publisher).map(|last| last.id)
    }

    pub(super) fn covers(&self, id: RumorId) -> bool {
        self.last_of(id.origin).is_some_and(|last| id <= last)
    }

    pub(super) fn progress(&self) -> Progress {
        self.lasts.values().map(|last| last.id).collect()
    }

    /// Whether a bookmark can name all publishers whose messages are still there.
    pub(super) fn fits_names(&self) -> bool {
        self.lasts.values().filter(|last| last.is_kept).nth(NAMED_MAX).is_none()
    }

    pub(super) fn add(&mut self, mark: Mark, is_kept: bool) {
        self.join(Last { id: mark.id, recency: Recency::At(mark.position), is_kept });
    }

    /// Takes in the last of some messages that this log has never had.
    pub(super) fn add_lost(&mut self, id: RumorId) {
        self.join(Last { id, recency: Recency::Lost, is_kept: false });
    }

    fn join(&mut self, new: Last) {
        let last = self.lasts.entry(new.id.origin).or_insert(new);
        last.id = last.id.max(new.id);
        last.recency = last.recency.max(new.recency);
        last.is_kept |= new.is_kept;
    }

    /// Goes back to before a gap, because another node may have what is missing here. A bookmark always
    /// names such a publisher.
    pub(super) fn stop_at(&mut self, before_gap: RumorId) {
        if let Some(last) = self.lasts.get_mut(&before_gap.origin)
            && last.id > before_gap
        {
            *last = Last { id: before_gap, recency: Recency::BeforeGap, is_kept: true };
        }
    }

    /// The last ids of the publishers whose messages are still there, and of the others. Both begin with
    /// the most recent one.
    pub(super) fn kept_and_spent(&self) -> (Vec<RumorId>, Vec<RumorId>) {
        let mut lasts = Vec::from_iter(self.lasts.values());
        lasts.sort_unstable_by_key(|last| Reverse((last.recency, last.id)));
        let ids = |are_kept| lasts.iter().filter(move |it| it.is_kept == are_kept);
        (ids(true).map(|it| it.id).collect(), ids(false).map(|it| it.id).collect())
    }

    /// Takes in the messages of some topics up to a position. The caller covers those up to `known`.
    fn add_topics(
        &mut self,
        index: &Index,
        topics: &[Named<'_>],
        known: Position,
        position: Position,
    ) {
        self.cost += topics.len() as u64;
        let is_passed = |mark: &Mark| mark.position <= position;
        for (_, topic) in topics {
            let origins = &topic.origins;
            for mark in origins.removed().flatten().copied().filter(is_passed) {
                self.add(mark, false);
            }
            for mark in origins.last_live().filter(is_passed) {
                self.add(mark, true);
            }
            if origins.last_live().all(|mark| is_passed(&mark)) {
                continue;
            }
            let checkpoint = origins.checkpoint_upto(position);
            for &mark in checkpoint.iter().flat_map(|checkpoint| &checkpoint.lasts) {
                self.add(mark, index.messages.id(mark.position).is_some());
            }
            let start = checkpoint.map_or(known, |checkpoint| checkpoint.position.max(known));
            for run in topic.runs_after(start) {
                for position in run.map(|item| item.position).take_while(|&it| it <= position) {
                    index.count_steps(1);
                    if let Some(id) = index.messages.id(position) {
                        self.add(Mark { position, id }, true);
                    }
                }
            }
        }
    }

    /// A subscriber that has passed a position has nothing left to read before it, in whichever topic. So
    /// the progress of the whole log serves it, too. `None` if the log doesn't keep that.
    fn of_whole_log(index: &Index, selection: &Selection, position: Position) -> Option<Self> {
        let (mut frontier, whole) = (Self::default(), index.outline.progress()?);
        let before = if index.topics.active_after(position).next().is_none() {
            whole
        } else if let Some((number, block)) = index.outline.block_upto(position) {
            let topics = index.topics_in(block, selection);
            frontier.add_topics(index, &topics, number.start(), position);
            block.before.as_ref()?
        } else {
            return Some(frontier);
        };
        for &id in before.ids() {
            frontier.join(Last { id, recency: Recency::Earlier, is_kept: true });
        }
        Some(frontier)
    }
}

impl Log {
    /// How far each publisher of the selected topics has come at a position.
    pub(super) fn frontier(&self, selection: &Selection, position: Position) -> Frontier {
        let mut frontier = Frontier::default();
        {
            let index = self.lock();
            if let Some(topics) = index.narrow(selection, Position::START) {
                frontier.add_topics(&index, &topics, Position::START, position);
                return frontier;
            }
            if let Some(frontier) = Frontier::of_whole_log(&index, selection, position) {
                return frontier;
            }
        }
        self.walk_topics(|index, named| {
            if selection.has(named.0) {
                frontier.add_topics(index, &[named], Position::START, position);
            }
        });
        frontier
    }

    /// The progress that a bookmark stands for. If it has sums, this looks for the last point in the log
    /// at which each group of publishers has the same sum.
    pub(super) fn resolve(&self, selection: &Selection, read: &Read) -> Progress {
        let named = Progress::from_iter(read.named.iter().copied());
        if read.sums.is_empty() {
            return named;
        }
        let (mut groups, mut covered) = (vec![Group::default(); GROUPS], BTreeMap::new());
        let mut next = Some(Position::START);
        while let Some(after) = next {
            self.let_others_in();
            let index = self.lock();
            let window = index.window(selection, after);
            next = window.end;
            let items = merged(&window.topics, |_| after).map(|(_, item)| item.position);
            for (count, position) in (1..).zip(items.take_while(|&it| window.reaches(it))) {
                index.count_steps(1);
                let id = index.messages.id(position);
                if let Some(id) = id.filter(|id| named.last_of(id.origin).is_none()) {
                    let number = group(id.origin);
                    if groups[number].add(id) == read.sums[number] {
                        covered.extend(&groups[number].lasts);
                    }
                }
                if count == AT_ONCE {
                    next = Some(position);
                    break;
                }
            }
        }
        covered.into_values().chain(named.ids().iter().copied()).collect()
    }
}

/// The publishers that share one sum of a bookmark.
#[derive(Clone, Default)]
struct Group {
    sum: u64,
    lasts: BTreeMap<NodeId, RumorId>,
}

impl Group {
    /// Returns the new sum.
    fn add(&mut self, id: RumorId) -> u64 {
        self.sum ^= summand(id) ^ self.lasts.insert(id.origin, id).map_or(0, summand);
        self.sum
    }
}
