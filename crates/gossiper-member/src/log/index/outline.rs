//! An outline of the whole log, for questions that concern many topics.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use gossiper_core::{NodeId, RumorId};

use crate::format::bookmark::NAMED_MAX;
use crate::model::numbers::Position;
use crate::model::progress::Progress;
use crate::model::ranges::{StreamId, stream_of};

/// How many positions a block has.
pub(crate) const BLOCK_POSITIONS: u64 = if cfg!(test) { 64 } else { 1_024 };

/// The number of a stretch of [`BLOCK_POSITIONS`] positions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct BlockNumber(u64);

impl BlockNumber {
    pub(crate) fn of(position: Position) -> Self {
        Self(position.0 / BLOCK_POSITIONS)
    }

    /// The position before its first one.
    pub(crate) fn start(self) -> Position {
        Position(self.0 * BLOCK_POSITIONS).previous()
    }

    /// Its last position.
    pub(crate) fn end(self) -> Position {
        Position(self.0 * BLOCK_POSITIONS + (BLOCK_POSITIONS - 1))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Block {
    /// The topics that have had a message in it.
    pub(crate) topics: Vec<Arc<str>>,
    /// Covers all messages before it, in all topics. `None` if they have too many publishers.
    pub(crate) before: Option<Progress>,
}

/// Says which topics each stretch of the log has, and how far the publishers have come in all topics.
///
/// A subscriber of a few topics merges their messages. With many topics, setting up that merge for each
/// read would cost more than the read. So it merges only the topics of one block at a time.
///
/// **Invariant:** a block lists every topic that has a message in it, or the position of a notice about
/// removed messages. It may list others, until a [sweep](Self::sweep) finds them.
#[derive(Debug)]
pub(crate) struct Outline {
    blocks: BTreeMap<BlockNumber, Block>,
    /// The topics of the block that still grows, as a set.
    in_last_block: BTreeSet<Arc<str>>,
    /// Covers all visible messages. `None` if they have more publishers than a bookmark can name.
    progress: Option<Progress>,
    /// The highest sequence number of each stream that the log has shown or missed.
    stream_ends: BTreeMap<StreamId, u64>,
    /// The block at which the sweep continues, and how many topics it may check.
    sweep_from: BlockNumber,
    sweep_credit: usize,
}

impl Default for Outline {
    fn default() -> Self {
        Self {
            blocks: BTreeMap::new(),
            in_last_block: BTreeSet::new(),
            progress: Some(Progress::default()),
            stream_ends: BTreeMap::new(),
            sweep_from: BlockNumber::default(),
            sweep_credit: 0,
        }
    }
}

/// Builds an [`Outline`] at the start, one topic after the other.
#[derive(Default)]
pub(crate) struct OutlineLoader {
    /// Until the end, each block has the progress of its own messages.
    blocks: BTreeMap<BlockNumber, Block>,
}

impl OutlineLoader {
    /// Adds a message or a notice. Those of one topic come together.
    pub(crate) fn add(&mut self, topic: &Arc<str>, position: Position, id: Option<RumorId>) {
        let empty = || Block { topics: Vec::new(), before: Some(Progress::default()) };
        let block = self.blocks.entry(BlockNumber::of(position)).or_insert_with(empty);
        if block.topics.last().is_none_or(|last| !Arc::ptr_eq(last, topic)) {
            block.topics.push(topic.clone());
        }
        if let Some(id) = id {
            advance(&mut block.before, id);
        }
    }

    pub(crate) fn finish(mut self) -> Outline {
        let mut progress = Some(Progress::default());
        for block in self.blocks.values_mut() {
            block.topics.shrink_to_fit();
            match mem::replace(&mut block.before, progress.clone()) {
                Some(own) => own.ids().iter().for_each(|&id| advance(&mut progress, id)),
                None => progress = None,
            }
        }
        let last = self.blocks.values().next_back();
        let in_last_block = last.iter().flat_map(|block| &block.topics).cloned().collect();
        Outline { blocks: self.blocks, in_last_block, progress, ..Outline::default() }
    }
}

fn advance(progress: &mut Option<Progress>, id: RumorId) {
    if progress.as_mut().is_some_and(|it| it.advance(id) && it.len() > NAMED_MAX) {
        *progress = None;
    }
}

impl Outline {
    /// Adds a visible message.
    pub(crate) fn add(&mut self, topic: &Arc<str>, position: Position, id: RumorId) {
        let number = BlockNumber::of(position);
        let block = self.blocks.entry(number).or_insert_with(|| {
            self.in_last_block.clear();
            Block { topics: Vec::new(), before: self.progress.clone() }
        });
        if !self.in_last_block.contains(topic) {
            self.in_last_block.insert(topic.clone());
            block.topics.push(topic.clone());
            // The sweep outruns the growth, so most entries are needed.
            self.sweep_credit += 2;
        }
        advance(&mut self.progress, id);
        self.extend_streams([id]);
    }

    /// The log has shown or missed these messages.
    pub(crate) fn extend_streams(&mut self, ids: impl IntoIterator<Item = RumorId>) {
        for id in ids {
            let end = self.stream_ends.entry(stream_of(id)).or_default();
            *end = id.sequence.max(*end);
        }
    }

    /// The node no longer remembers a stream.
    pub(crate) fn drop_stream(&mut self, stream: StreamId) {
        self.stream_ends.remove(&stream);
    }

    /// The last id of each of a publisher's streams, in rising order.
    pub(crate) fn stream_ends(&self, origin: NodeId) -> impl DoubleEndedIterator<Item = RumorId> {
        let ends = self.stream_ends.range((origin, 0)..=(origin, u64::MAX));
        ends.map(move |(&(_, incarnation), &sequence)| RumorId { origin, incarnation, sequence })
    }

    /// Covers all visible messages, unless they have too many publishers.
    pub(crate) fn progress(&self) -> Option<&Progress> {
        self.progress.as_ref()
    }

    /// The blocks that have positions after this one.
    pub(crate) fn blocks_after(
        &self,
        position: Position,
    ) -> impl Iterator<Item = (BlockNumber, &Block)> {
        let later = self.blocks.range(BlockNumber::of(position.next())..);
        later.map(|(&number, block)| (number, block))
    }

    /// The last block that begins at or before a position.
    pub(crate) fn block_upto(&self, position: Position) -> Option<(BlockNumber, &Block)> {
        let earlier = self.blocks.range(..=BlockNumber::of(position));
        earlier.map(|(&number, block)| (number, block)).next_back()
    }

    /// A position up to which the progress of all topics passes a test. The test must hold for less
    /// progress if it holds for more.
    pub(crate) fn passes_upto(&self, test: impl Fn(&Progress) -> bool) -> Position {
        let Some((&last, _)) = self.blocks.last_key_value() else { return Position::START };
        let (mut passed, mut low, mut high) = (Position::START, 0, last.0 + 1);
        while low < high {
            let middle = low + (high - low) / 2;
            let (number, block) =
                self.blocks.range(BlockNumber(middle)..).next().expect("the last");
            if block.before.as_ref().is_some_and(&test) {
                (passed, low) = (number.start(), number.0 + 1);
            } else {
                high = middle;
            }
        }
        passed
    }

    /// Lets the next sweep do some work although no message has come.
    pub(crate) fn tick(&mut self) {
        self.sweep_credit += BLOCK_POSITIONS as usize;
    }

    /// Drops topics from the next few blocks that no longer need them. The last block is still growing.
    pub(crate) fn sweep(&mut self, is_needed: impl Fn(&str, BlockNumber) -> bool) {
        if self.sweep_credit < BLOCK_POSITIONS as usize {
            return;
        }
        let Some((&last, _)) = self.blocks.last_key_value() else { return };
        while self.sweep_credit > 0 {
            let Some((&number, block)) = self.blocks.range_mut(self.sweep_from..last).next() else {
                (self.sweep_from, self.sweep_credit) = (BlockNumber::default(), 0);
                return;
            };
            self.sweep_credit = self.sweep_credit.saturating_sub(block.topics.len());
            self.sweep_from = BlockNumber(number.0 + 1);
            block.topics.retain(|topic| is_needed(topic, number));
            block.topics.shrink_to_fit();
            if block.topics.is_empty() {
                self.blocks.remove(&number);
            }
        }
    }
}
