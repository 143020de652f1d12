//! Makes each publisher's messages visible in order.
//!
//! A message that arrives before its predecessors is stored, but stays hidden. It becomes visible
//! when they have arrived, will never arrive, or have taken too long.
//!
//! A full buffer gives up on nothing. It names the messages that it waits for, and the node refuses pushes of later ones
//! until those have arrived. Peers keep the refused messages, and anti-entropy brings them again.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::{Duration, Instant};
use std::{iter, mem};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut, TryGetError};
use gossiper_core::{NodeId, RumorId, StreamDigest};

use crate::format::record::{Previous, Record};
use crate::model::numbers::Offset;
use crate::model::progress::Progress;
use crate::model::ranges::{Ranges, StreamId, stream_of};

/// How long a publisher's messages wait if none of the missing ones arrives. Nodes repeat what is
/// missing within seconds, so only messages that no reachable node has take longer. When these
/// arrive, they are visible at once.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// A shorter pause of the history doesn't restart that wait, but leaves a missing message this long to arrive afterwards.
pub(crate) const SHORT_PAUSE: Duration = Duration::from_secs(5);

/// Which messages the log holds or has held, and which of them are hidden.
///
/// The writer reports each message that [arrives](Self::arrive), and each that [never will](Self::missed). It then
/// takes the messages that are [ready](Self::take_ready), and shows them in that order.
///
/// # Invariants
///
/// - Each message leaves the buffer once.
/// - A publisher's messages leave it in the order of their ids. Only one that was given up can come later.
/// - `hidden_bytes` is the size of the hidden messages.
#[derive(Debug, Default)]
pub struct ReorderBuffer {
    streams: BTreeMap<StreamId, Stream>,
    /// A publisher's first one here holds up its others.
    hidden: BTreeMap<RumorId, Pending>,
    hidden_bytes: usize,
    /// Most hidden messages are visible soon, and are only stored then.
    unstored: Vec<RumorId>,
    /// Until then, the missing messages had no chance to arrive.
    waited_since: Option<Instant>,
    /// When the history last paused briefly.
    paused_at: Option<Instant>,
    /// The hidden messages that may become visible now, in this order.
    ready: Vec<Pending>,
    /// See [`first_offset`](Self::first_offset).
    first_offset: Option<Offset>,
}

#[derive(Debug, Default)]
struct Stream {
    /// The messages that the log holds, or has held, or will never get.
    held: Ranges,
    /// Nothing waits for these, although they may still come.
    skipped: Ranges,
    /// Nothing waits for the messages up to this one.
    settled: u64,
    /// The messages up to this one may have been visible before the start, although earlier ones are missing.
    maybe_shown: u64,
}

/// A message that may have to stay hidden.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pending {
    /// Its id.
    pub id: RumorId,
    /// Its offset in the log.
    pub offset: Offset,
    previous: Option<Previous>,
    bytes: usize,
    /// When it arrived, or when the last one of those arrived that it waits for.
    since: Instant,
}

impl Pending {
    /// Describes a message that has arrived at `since`.
    pub fn new(id: RumorId, offset: Offset, record: &Record, since: Instant) -> Self {
        let is_valid = |it: &Previous| id.sequence == 1 && it.incarnation < id.incarnation;
        let (previous, bytes) = (record.previous().filter(is_valid), record.as_bytes().len());
        Self { id, offset, previous, bytes, since }
    }

    /// The message right before it in its publisher's order.
    fn predecessor(&self) -> RumorId {
        let RumorId { origin, incarnation, sequence } = self.id;
        let own = Previous { incarnation, sequence: sequence.saturating_sub(1) };
        let Previous { incarnation, sequence } = self.previous.unwrap_or(own);
        RumorId { origin, incarnation, sequence }
    }
}

impl ReorderBuffer {
    /// Notes that a new message has arrived. Returns whether it is visible at once.
    pub fn arrive(&mut self, message: &Pending) -> bool {
        let id = message.id;
        self.stream(stream_of(id)).held.add((id.sequence, id.sequence));
        let is_first = self.first_hidden(id.origin).is_none_or(|first| id < first.id);
        let is_visible = is_first && self.is_due(message);
        if is_visible {
            self.advance(id.origin);
            if let Some(first) = self.first_hidden(id.origin) {
                first.since = message.since;
            }
        } else {
            self.hidden_bytes += message.bytes;
            self.hidden.insert(id, *message);
            self.unstored.push(id);
        }
        is_visible
    }

    /// Nothing waits for these messages any more. With `is_final`, they will never come. Returns
    /// whether this is news.
    pub fn missed(&mut self, rumors: &StreamDigest, is_final: bool) -> bool {
        let stream = self.stream((rumors.origin, rumors.incarnation));
        let is_news = if is_final { &mut stream.held } else { &mut stream.skipped }.add_all(rumors);
        stream.settle();
        self.advance(rumors.origin);
        is_news
    }

    /// The messages of a stream for which nothing waits, although they may still come.
    pub fn skipped(&self, stream: StreamId) -> Option<&Ranges> {
        self.streams.get(&stream).map(|stream| &stream.skipped)
    }

    /// Whether a message waits for earlier ones.
    pub fn is_hidden(&self, id: RumorId) -> bool {
        self.hidden.contains_key(&id)
    }

    fn stream(&mut self, id: StreamId) -> &mut Stream {
        self.streams.entry(id).or_default()
    }

    fn first_hidden(&mut self, origin: NodeId) -> Option<&mut Pending> {
        let mut later = self.hidden.range_mut(RumorId { origin, incarnation: 0, sequence: 0 }..);
        later.next().map(|(_, pending)| pending).filter(|pending| pending.id.origin == origin)
    }

    /// Whether nothing is missing before a message.
    fn is_due(&mut self, message: &Pending) -> bool {
        let RumorId { origin, incarnation, sequence } = message.id;
        message.previous.into_iter().chain([Previous { incarnation, sequence }]).all(|last| {
            let stream = self.streams.get_mut(&(origin, last.incarnation));
            stream.is_some_and(|stream| stream.settle() >= last.sequence)
        })
    }

    /// Lets a publisher's hidden messages go, up to the next gap.
    fn advance(&mut self, origin: NodeId) {
        while let Some(first) = self.first_hidden(origin).copied()
            && self.is_due(&first)
        {
            self.hidden.remove(&first.id);
            self.hidden_bytes -= first.bytes;
            self.ready.push(first);
        }
        debug_assert_eq!(self.hidden.is_empty(), self.hidden_bytes == 0);
    }

    /// The missing messages had no chance to arrive yet, because the node was busy with older ones.
    pub fn wait(&mut self, now: Instant) {
        self.waited_since = Some(now);
    }

    /// A missing message is visibly on its way, so the wait of its publisher's later messages begins again.
    pub fn on_arriving(&mut self, id: RumorId, now: Instant) {
        if let Some(first) = self.first_hidden(id.origin).filter(|first| id < first.id) {
            first.since = now;
        }
    }

    /// The node can't ask for the missing messages at the moment.
    pub fn pause(&mut self, now: Instant) {
        self.paused_at = Some(now);
    }

    /// Stops waiting where it takes too long. The result covers the messages that it no longer waits for.
    pub fn give_up(&mut self, now: Instant) -> Progress {
        // There is time for one pause and the answer after it, so that frequent pauses hide no message forever.
        let has_paused = self.paused_at.is_some_and(|at| now < at + SHORT_PAUSE);
        let patience = if has_paused { PATIENCE + 2 * SHORT_PAUSE } else { PATIENCE };
        let mut skipped = Progress::default();
        let mut from = RumorId { origin: NodeId(0), incarnation: 0, sequence: 0 };
        while let Some((&id, first)) = self.hidden.range_mut(from..).next() {
            let since = self.waited_since.map_or(first.since, |at| at.max(first.since));
            if now.saturating_duration_since(since) >= patience {
                skipped.advance(first.predecessor());
                first.previous = None;
                self.restore(id);
                self.advance(id.origin);
            } else {
                from = RumorId { incarnation: u64::MAX, sequence: u64::MAX, ..id };
            }
        }
        skipped
    }

    /// Whether a later message of its publisher didn't wait for this one.
    pub fn is_overtaken(&self, id: RumorId) -> bool {
        self.streams.range(stream_of(id)..=(id.origin, u64::MAX)).any(|(&other, stream)| {
            let first = if other == stream_of(id) { id.sequence.saturating_add(1) } else { 1 };
            first <= stream.settled && stream.held.overlaps(first, stream.settled)
        })
    }

    /// Those of some ids up to which no message of their publisher is missing or hidden. For `previous`, see [`gaps`](Self::gaps).
    pub fn complete_among(
        &self,
        lasts: &Progress,
        previous: impl Fn(StreamId) -> Option<Previous>,
    ) -> Vec<RumorId> {
        let gaps = LazyCell::new(|| Progress::from_iter(self.gaps(previous)));
        let is_complete = |&last: &RumorId| {
            self.has_passed(last) && gaps.last_of(last.origin).is_none_or(|gap| gap >= last)
        };
        lasts.ids().iter().copied().filter(is_complete).collect()
    }

    /// Whether a message up to this one of the same publisher is [ready](Self::take_ready).
    pub fn has_ready(&self, last: RumorId) -> bool {
        self.ready.iter().any(|it| it.id.origin == last.origin && it.id <= last)
    }

    /// Whether the stream of a message is complete up to it, and no earlier message of its publisher is hidden.
    fn has_passed(&self, last: RumorId) -> bool {
        let held = self.streams.get(&stream_of(last)).map_or(0, Stream::held_upto);
        let first = RumorId { incarnation: 0, sequence: 0, ..last };
        held >= last.sequence && self.hidden.range(first..=last).next().is_none()
    }

    /// Whether the hidden messages have reached one of these limits.
    pub fn is_full(&self, count_max: usize, bytes_max: usize) -> bool {
        self.hidden.len() >= count_max || self.hidden_bytes >= bytes_max
    }

    /// For each publisher with hidden messages, the missing message right before the first of them.
    pub fn awaited(&self) -> Progress {
        let next_publisher = |(id, _): &(&RumorId, _)| {
            let last = RumorId { incarnation: u64::MAX, sequence: u64::MAX, ..**id };
            self.hidden.range((Excluded(last), Unbounded)).next()
        };
        let firsts = iter::successors(self.hidden.first_key_value(), next_publisher);
        firsts.map(|(_, first)| first.predecessor()).collect()
    }

    /// Returns the hidden messages that aren't stored yet. From now on, they count as stored.
    pub fn take_unstored(&mut self) -> Vec<Pending> {
        self.unstored.drain(..).filter_map(|id| self.hidden.get(&id).copied()).collect()
    }

    /// Takes the hidden messages that become visible now.
    pub fn take_ready(&mut self) -> Vec<Pending> {
        mem::take(&mut self.ready)
    }

    /// Everything that the log holds or has held, and what it will never get.
    pub fn held(&self) -> Vec<StreamDigest> {
        self.streams.iter().map(|(&id, stream)| stream.held.to_digest(id)).collect()
    }

    /// For each publisher, the last message before the first one that is missing although later ones
    /// are visible. `previous` says which message a stream follows.
    pub fn gaps(&self, previous: impl Fn(StreamId) -> Option<Previous>) -> Vec<RumorId> {
        let shown = self.streams.iter().map(|(&id, it)| (id, it.settled.max(it.maybe_shown)));
        let passed = shown.filter(|&(_, sequence)| sequence > 0).flat_map(|(id, sequence)| {
            let own = Previous { incarnation: id.1, sequence };
            previous(id).into_iter().chain([own]).map(move |passed| (id.0, passed))
        });
        let gaps = passed.filter_map(|(origin, last)| self.gap_before(origin, last, &previous));
        let mut gaps = Vec::from_iter(gaps);
        gaps.sort_unstable();
        gaps.dedup_by_key(|gap| gap.origin);
        gaps
    }

    /// The last message before those that are missing up to `last`, if any is.
    ///
    /// If a whole stream is missing or hidden, the gap can begin in an earlier one. For example, a publisher restarts twice, and
    /// only its third stream arrives.
    fn gap_before(
        &self,
        origin: NodeId,
        mut last: Previous,
        previous: impl Fn(StreamId) -> Option<Previous>,
    ) -> Option<RumorId> {
        let mut gap = None;
        loop {
            let Previous { incarnation, sequence } = last;
            let held = self.streams.get(&(origin, incarnation)).map_or(0, Stream::held_upto);
            let id = |sequence| RumorId { origin, incarnation, sequence };
            if held < sequence {
                gap = Some(id(held));
            }
            if sequence == 0 || held > 0 && !self.is_hidden(id(1)) {
                return gap;
            }
            // Without its source, the stream may follow any later message of the last stream that the node knows.
            let unknown = || {
                let (id, _) = self.streams.range((origin, 0)..(origin, incarnation)).next_back()?;
                Some(Previous { incarnation: id.1, sequence: u64::MAX })
            };
            match previous((origin, incarnation)).or_else(unknown) {
                Some(earlier) if earlier.incarnation < incarnation => last = earlier,
                _ => return gap,
            }
        }
    }

    /// No message before this offset is hidden. `None` if none is.
    ///
    /// Finding the first one takes a walk, so the answer stays until it is [refreshed](Self::refresh_first_offset).
    pub fn first_offset(&mut self) -> Option<Offset> {
        if self.hidden.is_empty() || self.first_offset.is_none() {
            self.first_offset = self.hidden().min();
        }
        self.first_offset
    }

    /// The next [`first_offset`](Self::first_offset) is exact.
    pub fn refresh_first_offset(&mut self) {
        self.first_offset = None;
    }

    /// The offsets of the hidden messages.
    pub fn hidden(&self) -> impl Iterator<Item = Offset> {
        self.hidden.values().map(|pending| pending.offset)
    }

    /// The result of [`held`](Self::held) without some messages, as bytes.
    pub fn encode(&self, without: &BTreeSet<RumorId>) -> Bytes {
        let mut bytes = BytesMut::new();
        for (&(origin, incarnation), stream) in &self.streams {
            let id = |sequence| RumorId { origin, incarnation, sequence };
            let mut held = stream.held.clone();
            without.range(id(0)..=id(u64::MAX)).for_each(|id| held.remove(id.sequence));
            let head = [origin.0, incarnation, held.0.len() as u64].into_iter();
            let ranges = held.0.into_iter().flat_map(<[u64; 2]>::from);
            head.chain(ranges).for_each(|number| bytes.put_u64_le(number));
        }
        bytes.freeze()
    }

    /// The disk has lost a message.
    pub fn lose(&mut self, id: RumorId) {
        self.stream(stream_of(id)).held.remove(id.sequence);
    }

    /// The node no longer remembers a stream.
    pub fn drop_stream(&mut self, id: StreamId) {
        self.streams.remove(&id);
    }

    /// After a restart: what [`encode`](Self::encode) returned at some time.
    pub fn restore_held(&mut self, mut bytes: Bytes) -> Result<(), TryGetError> {
        while !bytes.is_empty() {
            let stream = self.stream((NodeId(bytes.try_get_u64_le()?), bytes.try_get_u64_le()?));
            for _ in 0..bytes.try_get_u64_le()? {
                stream.held.add((bytes.try_get_u64_le()?, bytes.try_get_u64_le()?));
            }
        }
        Ok(())
    }

    /// After a restart: the [gap](Self::gaps) after this message was open. It stays so, even if the log has discarded all
    /// messages behind it.
    pub fn restore_gap(&mut self, after: RumorId) {
        for (_, stream) in self.streams.range_mut(stream_of(after)..=(after.origin, u64::MAX)) {
            stream.maybe_shown = stream.held.0.last().map_or(0, |range| range.1);
        }
    }

    /// A message is visible, whatever is missing before it.
    pub fn restore(&mut self, id: RumorId) {
        let stream = self.stream(stream_of(id));
        stream.held.add((id.sequence, id.sequence));
        stream.settled = stream.settled.max(id.sequence);
    }
}

impl Stream {
    /// The last message before the first one that isn't [held](Self::held).
    fn held_upto(&self) -> u64 {
        self.held.gap_from(1) - 1
    }

    /// Steps over everything that is held or skipped, up to the next gap.
    fn settle(&mut self) -> u64 {
        while let gap = self.skipped.gap_from(self.held.gap_from(self.settled.saturating_add(1)))
            && gap - 1 > self.settled
        {
            self.settled = gap - 1;
        }
        self.settled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending(sequence: u64, since: Instant) -> Pending {
        let id = RumorId { origin: NodeId(1), incarnation: 7, sequence };
        Pending::new(id, Offset::START, &Record::new("", 0, b""), since)
    }

    fn digest(upto: u64, beyond: &[(u64, u64)]) -> StreamDigest {
        StreamDigest { origin: NodeId(1), incarnation: 7, upto, beyond: beyond.to_vec() }
    }

    fn ready(order: &mut ReorderBuffer) -> Vec<u64> {
        order.take_ready().iter().map(|pending| pending.id.sequence).collect()
    }

    /// Lets messages arrive, and returns them in the order in which they become visible.
    fn arrive(order: &mut ReorderBuffer, sequences: &[u64], now: Instant) -> Vec<u64> {
        let mut visible = Vec::new();
        for &sequence in sequences {
            visible.extend(order.arrive(&pending(sequence, now)).then_some(sequence));
            visible.extend(ready(order));
        }
        visible
    }

    #[test]
    fn early_messages_wait_for_the_gap() {
        let mut order = ReorderBuffer::default();
        let now = Instant::now();
        assert_eq!(arrive(&mut order, &[1, 3, 5, 4], now), [1]);
        assert_eq!(arrive(&mut order, &[2, 7, 6], now), [2, 3, 4, 5, 6, 7]);
        assert_eq!(order.held(), [digest(7, &[])]);
    }

    #[test]
    fn nothing_waits_for_messages_that_never_come() {
        let mut order = ReorderBuffer::default();
        assert_eq!(arrive(&mut order, &[1001, 1004], Instant::now()), []);
        order.missed(&digest(1000, &[(1003, 1003)]), true);
        assert_eq!(ready(&mut order), [1001]);
        assert_eq!(arrive(&mut order, &[1002], Instant::now()), [1002, 1004]);
        order.missed(&digest(u64::MAX, &[]), true);
    }

    #[test]
    fn a_gap_that_nobody_fills_is_given_up() {
        let mut order = ReorderBuffer::default();
        let now = Instant::now();
        arrive(&mut order, &[2, 3, 5], now);
        order.give_up(now + PATIENCE / 2);
        assert_eq!(ready(&mut order), []);
        order.give_up(now + PATIENCE);
        assert_eq!(ready(&mut order), [2, 3, 5]);
        assert_eq!(order.held(), [digest(0, &[(2, 3), (5, 5)])], "the gaps are still missing");
        assert_eq!(arrive(&mut order, &[1, 4, 6], now), [1, 4, 6], "late ones are visible at once");
    }

    #[test]
    fn short_pauses_delay_only_the_end_of_a_wait_and_by_ten_seconds_at_most() {
        // Each case has the seconds of the pauses, and the second when the gap is given up.
        for (pauses, given_up) in [(3..7, 60), (57..61, 65), (0..100, 70)] {
            let (mut order, start) = (ReorderBuffer::default(), Instant::now());
            arrive(&mut order, &[2], start);
            let shown = (0..100).find(|second| {
                let now = start + Duration::from_secs(*second);
                if pauses.contains(second) {
                    order.pause(now);
                }
                order.give_up(now);
                ready(&mut order) == [2]
            });
            assert_eq!(shown, Some(given_up), "with pauses at {pauses:?}");
        }
    }

    #[test]
    fn messages_from_before_a_restart_come_first() {
        let mut order = ReorderBuffer::default();
        let now = Instant::now();
        let restarted = |incarnation, previous| {
            let id = RumorId { incarnation, ..pending(1, now).id };
            let previous = Previous { incarnation: previous, sequence: 2 };
            Pending { id, previous: Some(previous), ..pending(1, now) }
        };
        assert!(!order.arrive(&restarted(9, 8)));
        assert!(!order.arrive(&restarted(8, 7)));
        assert_eq!(arrive(&mut order, &[2], now), []);
        let second =
            Pending { id: RumorId { incarnation: 8, ..pending(2, now).id }, ..pending(2, now) };
        assert!(!order.arrive(&second));
        assert!(order.arrive(&pending(1, now)));
        let ready = order.take_ready();
        let ready: Vec<_> =
            ready.iter().map(|pending| (pending.id.incarnation, pending.id.sequence)).collect();
        assert_eq!(ready, [(7, 2), (8, 1), (8, 2), (9, 1)]);
        // If they are gone, later messages don't wait forever.
        assert!(!order.arrive(&restarted(12, 11)));
        order.give_up(now + PATIENCE);
        assert_eq!(order.take_ready().len(), 1);
    }

    #[test]
    fn a_publisher_can_restart_often() {
        let mut order = ReorderBuffer::default();
        let now = Instant::now();
        // Each start waits for the one before it.
        for incarnation in (1..=50_000).rev() {
            let id = RumorId { incarnation, ..pending(1, now).id };
            let previous = Previous { incarnation: incarnation - 1, sequence: 1 };
            assert!(!order.arrive(&Pending { id, previous: Some(previous), ..pending(1, now) }));
        }
        let id = RumorId { incarnation: 0, ..pending(1, now).id };
        assert!(order.arrive(&Pending { id, ..pending(1, now) }));
        let ready = order.take_ready();
        assert!(ready.iter().map(|pending| pending.id.incarnation).eq(1..=50_000));
    }

    #[test]
    fn a_gap_that_fills_slowly_is_not_given_up() {
        let mut order = ReorderBuffer::default();
        let start = Instant::now();
        assert_eq!(arrive(&mut order, &[1, 4], start), [1]);
        let later = start + PATIENCE / 2;
        assert_eq!(arrive(&mut order, &[2], later), [2]);
        order.give_up(start + PATIENCE);
        assert_eq!(ready(&mut order), []);
        order.give_up(later + PATIENCE);
        assert_eq!(ready(&mut order), [4]);
    }
}
