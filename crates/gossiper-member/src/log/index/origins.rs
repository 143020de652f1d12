//! How far each publisher has come in one topic, and which of its messages the topic has removed.

use std::collections::VecDeque;
use std::mem;
use std::ops::Range;

use gossiper_core::{NodeId, RumorId};

use super::age::Second;
use crate::model::numbers::Position;
use crate::model::progress::Progress;
use crate::model::ranges::stream_of;

/// A checkpoint follows after this many messages, or after eight for each publisher if that is more.
const CHECKPOINT_EVERY: usize = if cfg!(test) { 16 } else { 256 };
/// How many publishers a topic remembers whose messages are all gone.
const SPENT_MAX: usize = 16;
/// For how many streams of a publisher it remembers the last removed message.
const STREAMS_MAX: usize = 9;

/// The end of some messages of one publisher: their last position, and their highest id. Both belong to
/// the same message, unless an earlier message has arrived late.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Mark {
    pub(crate) position: Position,
    pub(crate) id: RumorId,
}

impl Mark {
    /// The end of the messages of both.
    pub(crate) fn join(self, other: Self) -> Self {
        debug_assert_eq!(self.id.origin, other.id.origin);
        Self { position: self.position.max(other.position), id: self.id.max(other.id) }
    }
}

/// Translates between the positions of one topic and [`Progress`].
///
/// The topic passes each message to [`add`](Self::add), in the order of positions, and takes it out once:
/// with [`remove`](Self::remove), one of its forms for many messages, or [`release`](Self::release). A topic without
/// messages keeps only `removed`.
#[derive(Debug, Default)]
pub(crate) struct Origins {
    /// The end of the removed messages of each stream, sorted by id. Earlier streams matter because a
    /// publisher that was restored from a backup goes on without the messages that it has forgotten.
    removed: Box<[Mark]>,
    live: Option<Box<Live>>,
}

/// The state of a topic that has messages.
#[derive(Debug, Default)]
struct Live {
    /// The publishers that have messages, sorted.
    publishers: Box<[Publisher]>,
    /// In the order of their positions.
    checkpoints: VecDeque<Checkpoint>,
    /// How many messages come after the last checkpoint.
    tail_count: usize,
    /// Invariant: unless this is set, a checkpoint and the publishers' `earlier` marks give the last message of
    /// each stream up to that checkpoint. It is set once a message was [released](Origins::release), or has come
    /// after one of its publisher's later streams.
    is_irregular: bool,
}

#[derive(Debug)]
struct Publisher {
    last: Mark,
    /// The ends of its streams before that of `last`, sorted by id.
    earlier: Box<[Mark]>,
    count: usize,
    /// The time of the message with its highest id.
    time: Second,
}

impl Publisher {
    fn advance(&mut self, mark: Mark) {
        if stream_of(mark.id) > stream_of(self.last.id) {
            join_stream(&mut self.earlier, self.last);
        }
        self.last = self.last.join(mark);
    }
}

/// Adds a mark to the ends of streams, which are sorted by id. A publisher's oldest ones share an end.
fn join_stream(ends: &mut Box<[Mark]>, mark: Mark) {
    match ends.binary_search_by_key(&stream_of(mark.id), |it| stream_of(it.id)) {
        Ok(at) => ends[at] = ends[at].join(mark),
        Err(at) => {
            let mut all = [&ends[..at], &[mark], &ends[at..]].concat();
            let first = all.partition_point(|it| it.id.origin < mark.id.origin);
            if all.get(first + STREAMS_MAX).is_some_and(|it| it.id.origin == mark.id.origin) {
                let oldest = all.remove(first);
                all[first] = all[first].join(oldest);
            }
            *ends = all.into();
        }
    }
}

/// How far the publishers had come at a position. It spares a walk from the beginning of the topic.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    pub(crate) position: Position,
    /// One for each publisher that had messages then.
    pub(crate) lasts: Box<[Mark]>,
    /// How many messages are left between the previous checkpoint and this one.
    count: usize,
}

impl Live {
    fn find(&self, publisher: NodeId) -> Result<usize, usize> {
        self.publishers.binary_search_by_key(&publisher, |it| it.last.id.origin)
    }

    fn interval(&self) -> usize {
        CHECKPOINT_EVERY.max(8 * self.publishers.len())
    }

    /// The number of messages that lead up to a checkpoint, or that follow the last one.
    fn count_mut(&mut self, checkpoint: usize) -> &mut usize {
        self.checkpoints.get_mut(checkpoint).map_or(&mut self.tail_count, |it| &mut it.count)
    }

    /// Drops a checkpoint if few messages are left on its two sides. So checkpoints go with the messages.
    fn drop_if_needless(&mut self, checkpoint: usize) {
        let Some(count) = self.checkpoints.get(checkpoint).map(|it| it.count) else { return };
        if count == 0 || count + *self.count_mut(checkpoint + 1) < self.interval() {
            self.checkpoints.remove(checkpoint);
            *self.count_mut(checkpoint) += count;
        }
    }
}

/// Removes many messages, with less work for each than [`Origins::remove`].
#[must_use = "the origins are inconsistent until `finish`"]
pub(crate) struct BulkDiscard<'a> {
    origins: &'a mut Origins,
    /// The end and the number of the messages of each stream, sorted by stream.
    streams: Vec<(Mark, usize)>,
    /// The stream of the last message, as an index into these.
    stream: usize,
    /// The checkpoint that the last messages lead up to, and the positions that do.
    checkpoint: usize,
    positions: Range<Position>,
    /// How many of these messages the checkpoint still counts.
    count: usize,
}

impl BulkDiscard<'_> {
    pub(crate) fn add(&mut self, mark: Mark) {
        if !self.positions.contains(&mark.position) {
            self.move_to(mark.position);
        }
        self.count += 1;
        let stream = stream_of(mark.id);
        if self.streams.get(self.stream).is_none_or(|(end, _)| stream_of(end.id) != stream) {
            let found = self.streams.binary_search_by_key(&stream, |(end, _)| stream_of(end.id));
            self.stream = found.unwrap_or_else(|at| {
                self.streams.insert(at, (mark, 0));
                at
            });
        }
        let (end, count) = &mut self.streams[self.stream];
        (*end, *count) = (end.join(mark), *count + 1);
    }

    /// Updates the count of the last checkpoint, and finds the one for a position.
    fn move_to(&mut self, position: Position) {
        let Some(live) = &mut self.origins.live else { return };
        *live.count_mut(self.checkpoint) -= mem::take(&mut self.count);
        self.checkpoint = live.checkpoints.partition_point(|it| it.position < position);
        let after = |at| live.checkpoints.get(at).map(|it| it.position.next());
        let first = self.checkpoint.checked_sub(1).and_then(after).unwrap_or(Position::START);
        self.positions = first..after(self.checkpoint).unwrap_or(Position::END);
    }

    pub(crate) fn finish(self) {
        if let Some(live) = &mut self.origins.live {
            *live.count_mut(self.checkpoint) -= self.count;
            for checkpoint in (0..live.checkpoints.len()).rev() {
                live.drop_if_needless(checkpoint);
            }
        }
        for (end, count) in self.streams {
            self.origins.on_gone(end.id.origin, count);
            self.origins.restore(end);
        }
    }
}

impl Origins {
    /// Adds a message. Unless it is late, this returns the time of its publisher's previous message, for
    /// the caller to move forward.
    pub(crate) fn add(&mut self, position: Position, id: RumorId) -> Option<&mut Second> {
        let (mark, removed) = (Mark { position, id }, self.last_removed_of(id.origin));
        let live = self.live.get_or_insert_default();
        let at = live.find(id.origin).unwrap_or_else(|at| {
            let (last, earlier) = (removed.unwrap_or(mark), Box::default());
            let mut all = mem::take(&mut live.publishers).into_vec();
            all.reserve_exact(1);
            all.insert(at, Publisher { last, earlier, count: 0, time: Second::FIRST });
            live.publishers = all.into();
            at
        });
        let publisher = &mut live.publishers[at];
        live.is_irregular |= stream_of(id) < stream_of(publisher.last.id);
        publisher.advance(mark);
        publisher.count += 1;
        live.tail_count += 1;
        if live.tail_count >= live.interval() {
            debug_assert!(live.checkpoints.back().is_none_or(|last| last.position < position));
            let lasts = live.publishers.iter().map(|it| it.last).collect();
            live.checkpoints.push_back(Checkpoint { position, lasts, count: live.tail_count });
            live.tail_count = 0;
        }
        let publisher = &mut live.publishers[at];
        (publisher.last.id == id).then_some(&mut publisher.time)
    }

    /// Removes a message that was added.
    pub(crate) fn remove(&mut self, position: Position, id: RumorId) {
        if self.has_messages_of(id.origin) {
            self.take_out(position, id);
            self.restore(Mark { position, id });
        }
    }

    /// The same without remembering that the message is removed.
    pub(crate) fn release(&mut self, position: Position, id: RumorId) {
        self.take_out(position, id);
        if let Some(live) = &mut self.live {
            live.is_irregular = true;
        }
    }

    /// Makes it as if each removed message had been [released](Self::release).
    pub(crate) fn forget_removed(&mut self) {
        self.removed = Box::default();
        if let Some(live) = &mut self.live {
            live.is_irregular = true;
        }
    }

    fn take_out(&mut self, position: Position, id: RumorId) {
        let Some(live) = self.live.as_mut().filter(|it| it.find(id.origin).is_ok()) else { return };
        let checkpoint = live.checkpoints.partition_point(|it| it.position < position);
        *live.count_mut(checkpoint) -= 1;
        live.drop_if_needless(checkpoint);
        if checkpoint > 0 {
            live.drop_if_needless(checkpoint - 1);
        }
        self.on_gone(id.origin, 1);
    }

    /// The last checkpoint up to a limit, for [`remove_upto`](Self::remove_upto). `None` also if the topic
    /// [is irregular](Live::is_irregular).
    pub(crate) fn cut_before(&self, limit: Position) -> Option<Position> {
        let checkpoint = self.checkpoint_upto(limit)?;
        self.live.as_ref().filter(|live| !live.is_irregular).map(|_| checkpoint.position)
    }

    /// Removes all messages up to a [cut](Self::cut_before) without a look at them. `later` has the ids of the others.
    pub(crate) fn remove_upto(&mut self, cut: Position, later: impl Iterator<Item = RumorId>) {
        let Some(live) = &mut self.live else { return };
        let passed = live.checkpoints.partition_point(|it| it.position <= cut);
        let checkpoint = live.checkpoints.drain(..passed).next_back().expect("a cut is at one");
        debug_assert_eq!(checkpoint.position, cut);
        let mut counts = Vec::from_iter(live.publishers.iter().map(|it| it.count));
        for at in later.filter_map(|id| live.find(id.origin).ok()) {
            counts[at] -= 1;
        }
        let (mut gone, mut ends) = (Vec::new(), Vec::new());
        for &last in &checkpoint.lasts {
            if let Some(at) = live.find(last.id.origin).ok().filter(|&at| counts[at] > 0) {
                gone.push((last.id.origin, counts[at]));
                ends.extend(live.publishers[at].earlier.iter().filter(|end| end.position <= cut));
                ends.push(last);
            }
        }
        for (publisher, count) in gone {
            self.on_gone(publisher, count);
        }
        for end in ends {
            self.restore(end);
        }
    }

    pub(crate) fn remove_many(&mut self) -> BulkDiscard<'_> {
        let positions = Position::START..Position::START;
        BulkDiscard {
            origins: self,
            streams: Vec::new(),
            stream: 0,
            checkpoint: 0,
            positions,
            count: 0,
        }
    }

    /// So many messages of one publisher are gone. The checkpoints no longer count them.
    fn on_gone(&mut self, publisher: NodeId, count: usize) {
        let Some(live) = &mut self.live else { return };
        let Ok(at) = live.find(publisher) else { return };
        live.publishers[at].count -= count;
        if live.publishers[at].count == 0 {
            let mut all = mem::take(&mut live.publishers).into_vec();
            all.remove(at);
            live.publishers = all.into();
        }
        if live.publishers.is_empty() {
            debug_assert!(live.tail_count == 0 && live.checkpoints.is_empty());
            self.live = None;
        }
    }

    /// Takes in the end of some removed messages. A start does that after it has added the others.
    pub(crate) fn restore(&mut self, mark: Mark) {
        if let Some(live) = &mut self.live
            && let Ok(at) = live.find(mark.id.origin)
        {
            live.publishers[at].advance(mark);
        }
        join_stream(&mut self.removed, mark);
    }

    /// Forgets the publishers without messages beyond the most recent ones. Returns their last ids.
    pub(crate) fn forget_spent(&mut self) -> Vec<RumorId> {
        if self.removed.len() <= SPENT_MAX {
            return Vec::new();
        }
        let spent = self.last_removed().filter(|mark| !self.has_messages_of(mark.id.origin));
        let mut spent = Vec::from_iter(spent);
        spent.sort_unstable_by_key(|mark| mark.position);
        spent.truncate(spent.len().saturating_sub(SPENT_MAX));
        let forgotten = Progress::from_iter(spent.iter().map(|mark| mark.id));
        if !forgotten.is_empty() {
            self.removed =
                self.removed.iter().copied().filter(|it| !forgotten.covers(it.id)).collect();
        }
        forgotten.ids().to_vec()
    }

    pub(crate) fn has_messages_of(&self, publisher: NodeId) -> bool {
        self.live.as_ref().is_some_and(|live| live.find(publisher).is_ok())
    }

    /// The end of the messages of each publisher that still has some.
    pub(crate) fn last_live(&self) -> impl Iterator<Item = Mark> {
        self.live.iter().flat_map(|live| &live.publishers).map(|publisher| publisher.last)
    }

    /// The end of the removed messages of each stream, in one slice for each publisher.
    pub(crate) fn removed(&self) -> impl Iterator<Item = &[Mark]> + Clone {
        self.removed.chunk_by(|mark, next| mark.id.origin == next.id.origin)
    }

    /// The end of each publisher's removed messages.
    pub(crate) fn last_removed(&self) -> impl Iterator<Item = Mark> {
        self.removed().filter_map(|streams| streams.iter().copied().reduce(Mark::join))
    }

    fn last_removed_of(&self, publisher: NodeId) -> Option<Mark> {
        let from = &self.removed[self.removed.partition_point(|it| it.id.origin < publisher)..];
        from.iter().copied().take_while(|it| it.id.origin == publisher).reduce(Mark::join)
    }

    /// The highest id of each publisher that the topic has or has had. A publisher can come twice.
    pub(crate) fn last_ids(&self) -> impl Iterator<Item = RumorId> {
        self.last_live().chain(self.last_removed()).map(|mark| mark.id)
    }

    /// The last checkpoint at or before a position.
    pub(crate) fn checkpoint_upto(&self, position: Position) -> Option<&Checkpoint> {
        let checkpoints = &self.live.as_ref()?.checkpoints;
        checkpoints.get(checkpoints.partition_point(|it| it.position <= position).checked_sub(1)?)
    }

    /// A position up to which all messages are covered. It is at most one checkpoint before the first
    /// that isn't.
    pub(crate) fn covered_upto(&self, progress: &Progress) -> Position {
        let Some(live) = &self.live else { return Position::START };
        if self.last_live().all(|mark| progress.covers(mark.id)) {
            return self.last_live().map(|mark| mark.position).max().unwrap_or_default();
        }
        let is_covered = |checkpoint: &Checkpoint| {
            let mut lasts = checkpoint.lasts.iter();
            lasts.all(|it| progress.covers(it.id) || live.find(it.id.origin).is_err())
        };
        let last = live.checkpoints.partition_point(is_covered).checked_sub(1);
        let last = last.map(|at| &live.checkpoints[at]).filter(|it| is_covered(it));
        last.map_or(Position::START, |checkpoint| checkpoint.position)
    }
}

#[cfg(test)]
mod tests;
