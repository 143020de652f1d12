//! Finds the selected topics in which something has happened, without looking at all topics.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::iter;
use std::ops::Bound::Included;
use std::sync::Arc;

use crate::log::Log;
use crate::log::index::Index;
use crate::log::index::outline::{BLOCK_POSITIONS, Block};
use crate::log::index::timeline::Item;
use crate::log::index::topic::Topic;
use crate::model::numbers::Position;
use crate::model::selection::{Selection, Stem};

/// How many topics a lookup goes through by their last positions, and by their names, before it gives up.
const RECENT_MAX: usize = BLOCK_POSITIONS as usize / 4;
const NAMED_MAX: usize = BLOCK_POSITIONS as usize;

/// How many topics a walk over all of them looks at while it holds the log's lock.
const WALKED_AT_ONCE: usize = BLOCK_POSITIONS as usize;

/// A topic and its name.
pub(super) type Named<'a> = (&'a Arc<str>, &'a Topic);

/// All selected topics that have a message or a notice in a stretch of the log, and perhaps others.
pub(super) struct Window<'a> {
    pub(super) topics: Vec<Named<'a>>,
    /// The last position of the stretch. `None` if it runs to the end of the log.
    pub(super) end: Option<Position>,
}

impl Window<'_> {
    /// Whether a position isn't beyond its end.
    pub(super) fn reaches(&self, position: Position) -> bool {
        self.end.is_none_or(|end| position <= end)
    }
}

impl Index {
    /// The selected topics in which something has happened after a position. `None` if the selection is
    /// *wide*: finding them would take more than a few steps.
    pub(super) fn narrow(&self, selection: &Selection, after: Position) -> Option<Vec<Named<'_>>> {
        if let Selection::Topic(name) = selection {
            return Some(Vec::from_iter(self.topics.get_key_value(name)));
        }
        let recent = Vec::from_iter(self.topics.active_after(after).take(RECENT_MAX + 1));
        self.count_steps(recent.len());
        if recent.len() <= RECENT_MAX {
            let selected = recent.into_iter().filter(|name| selection.has(name));
            return Some(selected.filter_map(|name| self.topics.get_key_value(name)).collect());
        }
        let mut topics = self.by_stems(selection)?;
        topics.retain(|(name, topic)| topic.last > after && selection.has(name));
        Some(topics)
    }

    /// The topics whose names begin like one of the patterns, if they are few.
    fn by_stems(&self, selection: &Selection) -> Option<Vec<Named<'_>>> {
        let mut topics = Vec::new();
        for stem in selection.stems() {
            match stem {
                Stem::Whole(name) => topics.extend(self.topics.get_key_value(&name)),
                Stem::Prefix(prefix) if prefix.is_empty() && self.topics.count() > NAMED_MAX => {
                    return None;
                }
                Stem::Prefix(prefix) => {
                    let room = (NAMED_MAX + 1).saturating_sub(topics.len());
                    let later = self.topics.from(Included(&prefix));
                    topics.extend(later.take_while(|it| it.0.starts_with(&prefix)).take(room));
                }
            }
        }
        self.count_steps(topics.len());
        if topics.len() > NAMED_MAX {
            return None;
        }
        // Patterns can overlap.
        topics.sort_by_key(|&(name, _)| name);
        topics.dedup_by_key(|&mut (name, _)| name);
        Some(topics)
    }

    /// The selected topics of a block.
    pub(super) fn topics_in(&self, block: &Block, selection: &Selection) -> Vec<Named<'_>> {
        self.count_steps(block.topics.len());
        let names = block.topics.iter().filter(|name| selection.has(name));
        names.filter_map(|name| self.topics.get_key_value(name)).collect()
    }

    /// The next block after a position, for a wide selection.
    pub(super) fn next_block(&self, selection: &Selection, after: Position) -> Window<'_> {
        let mut blocks = self.outline.blocks_after(after);
        let Some((number, block)) = blocks.next() else {
            return Window { topics: Vec::new(), end: None };
        };
        Window {
            topics: self.topics_in(block, selection),
            end: blocks.next().map(|_| number.end()),
        }
    }

    /// The next stretch after a position. It costs a bounded number of steps.
    pub(super) fn window(&self, selection: &Selection, after: Position) -> Window<'_> {
        match self.narrow(selection, after) {
            Some(topics) => Window { topics, end: None },
            None => self.next_block(selection, after),
        }
    }
}

impl Log {
    /// Visits all topics by name, and lets other threads have the lock in between.
    pub(super) fn walk_topics(&self, mut visit: impl FnMut(&Index, Named<'_>)) {
        let mut next = Some(Arc::<str>::from(""));
        while let Some(first) = next {
            self.let_others_in();
            let index = self.lock();
            let mut topics = index.topics.from(Included(&first));
            for topic in topics.by_ref().take(WALKED_AT_ONCE) {
                index.count_steps(1);
                visit(&index, topic);
            }
            next = topics.next().map(|(name, _)| name.clone());
        }
    }
}

/// The messages of several topics in the order of their positions, each topic's after a position of its own.
pub(super) fn merged<'a>(
    topics: &[Named<'a>],
    after: impl Fn(&Topic) -> Position,
) -> impl Iterator<Item = (Named<'a>, &'a Item)> {
    let runs = topics.iter().flat_map(|&named| {
        named.1.runs_after(after(named.1)).map(move |run| (named, run.peekable()))
    });
    let mut runs = Vec::from_iter(runs);
    let firsts = runs.iter_mut().enumerate();
    let mut turns: BinaryHeap<_> =
        firsts.filter_map(|(at, (_, run))| Some(Reverse((run.peek()?.position, at)))).collect();
    iter::from_fn(move || {
        let Reverse((_, at)) = turns.pop()?;
        let (named, run) = &mut runs[at];
        let item = run.next()?;
        if let Some(next) = run.peek() {
            turns.push(Reverse((next.position, at)));
        }
        Some((*named, item))
    })
}
