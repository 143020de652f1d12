//! One stream of rumors: which of them the node holds, has forgotten, or lacks.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::list::List;
use crate::store::ValueIx;
use crate::{NodeId, StreamDigest};

/// A stream of rumors. It is small, because the node needs it for each rumor that arrives.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) id: (NodeId, u64),
    /// The payloads of the rumors 1, 2, 3 … up to the first gap. Forgotten ones are removed.
    values: List<ValueIx, 2>,
    /// The rumors after the first gap, if there is one.
    beyond: Option<Box<Beyond>>,
    /// Whether digests and summaries [leave it out](super::retire).
    pub(super) is_retired: bool,
}

/// The rumors of a stream after its first gap.
#[derive(Debug, Default)]
struct Beyond {
    /// Their payloads, except forgotten ones.
    values: BTreeMap<u32, ValueIx>,
    /// Their numbers as closed ranges that don't touch each other. If one rumor is late, thousands
    /// may follow the gap.
    ranges: BTreeMap<u32, u32>,
}

impl Beyond {
    /// Adds a range of numbers. Some of them may be among these already.
    fn cover(&mut self, mut first: u32, mut last: u32) {
        while let Some(start) = self.last_touching(first, last) {
            let end = self.ranges.remove(&start).expect("a range starts there");
            (first, last) = (first.min(start), last.max(end));
        }
        self.ranges.insert(first, last);
    }

    /// The start of the last range that overlaps these numbers, or lies next to them.
    fn last_touching(&self, first: u32, last: u32) -> Option<u32> {
        let (&start, end) = self.ranges.range(..=last.saturating_add(1)).next_back()?;
        (end.saturating_add(1) >= first).then_some(start)
    }
}

impl Stream {
    pub(super) fn new(id: (NodeId, u64)) -> Self {
        Self { id, values: List::new(), beyond: None, is_retired: false }
    }

    /// Adds the next rumor and returns its number.
    pub(super) fn push(&mut self, value: ValueIx) -> u32 {
        self.values.push(value);
        self.values.len() as u32
    }

    /// Returns which rumors the node holds or has forgotten, with at most `ranges_max` ranges.
    pub(super) fn digest(&self, ranges_max: usize) -> StreamDigest {
        StreamDigest {
            origin: self.id.0,
            incarnation: self.id.1,
            upto: self.values.len(),
            beyond: self.ranges().take(ranges_max).collect(),
        }
    }

    /// Whether the node holds a rumor, or has forgotten it.
    pub(super) fn has_held(&self, sequence: u32) -> bool {
        !self.lacks_any_in((u64::from(sequence), u64::from(sequence)))
    }

    pub(super) fn find(&self, sequence: u32) -> Option<ValueIx> {
        let dense = self.values.get(u64::from(sequence).checked_sub(1)?);
        dense.or_else(|| self.beyond.as_ref()?.values.get(&sequence).copied())
    }

    pub(super) fn insert(&mut self, sequence: u32, value: ValueIx) {
        if u64::from(sequence) == self.values.len() + 1 {
            self.values.push(value);
        } else {
            let beyond = self.beyond.get_or_insert_default();
            beyond.values.insert(sequence, value);
            beyond.cover(sequence, sequence);
        }
        self.close_gap();
    }

    /// If the first gap is closed, moves the rumors after it to the others.
    fn close_gap(&mut self) {
        let Some(beyond) = &mut self.beyond else { return };
        let next = (self.values.len() as u32).saturating_add(1);
        let Some((_, last)) = beyond.ranges.first_key_value().filter(|&(&first, _)| first <= next)
        else {
            return;
        };
        let last = *last;
        beyond.ranges.pop_first();
        while let Some(entry) = beyond.values.first_entry().filter(|entry| *entry.key() <= last) {
            let (sequence, value) = entry.remove_entry();
            self.values.skip_to((sequence - 1).into());
            self.values.push(value);
        }
        self.values.skip_to(last.into());
        self.beyond.take_if(|beyond| beyond.ranges.is_empty());
    }

    pub(super) fn forget(&mut self, sequence: u32) {
        if (1..=self.values.len()).contains(&sequence.into()) {
            self.values.remove((sequence - 1).into());
        } else if let Some(beyond) = &mut self.beyond {
            beyond.values.remove(&sequence);
        }
    }

    /// The parts of a closed range that the node has never held. The range must lie between 1 and
    /// [`u32::MAX`].
    pub(super) fn missing_in(&self, range: (u64, u64)) -> Vec<(u64, u64)> {
        let (mut next, mut missing) = (range.0, Vec::new());
        for (first, last) in self.covered_in(range).chain([(range.1 + 1, range.1 + 1)]) {
            if next < first {
                missing.push((next, first - 1));
            }
            next = last + 1;
        }
        missing
    }

    /// Counts [missing](Self::missing_in) rumors as held and forgotten.
    pub(super) fn give_up(&mut self, missing: &[(u64, u64)]) {
        for &(first, last) in missing {
            self.beyond.get_or_insert_default().cover(first as u32, last as u32);
        }
        self.close_gap();
    }

    /// The node's knowledge of a closed range, in rising order: rumors with their payloads, and
    /// ranges that it has forgotten.
    pub(super) fn known_in(
        &self,
        range: (u64, u64),
    ) -> impl Iterator<Item = ((u64, u64), Option<ValueIx>)> {
        self.covered_in(range).flat_map(move |(mut next, last)| {
            let held = self.held_in((next, last)).map(|(sequence, value)| (sequence, Some(value)));
            held.chain([(last + 1, None)]).flat_map(move |(sequence, value)| {
                let forgotten = (next < sequence).then_some(((next, sequence - 1), None));
                next = sequence + 1;
                let held = value.map(|value| ((sequence, sequence), Some(value)));
                forgotten.into_iter().chain(held)
            })
        })
    }

    /// The parts of a closed range that the node holds or has forgotten, as closed ranges in rising
    /// order. The cost depends on how many there are, but not on how many the stream has.
    fn covered_in(&self, (first, last): (u64, u64)) -> impl Iterator<Item = (u64, u64)> {
        let dense = (1, self.values.len());
        let beyond = self.beyond.as_ref().zip(u32::try_from(first).ok());
        let beyond = beyond.into_iter().flat_map(|(beyond, first)| {
            let before = beyond.ranges.range(..=first).next_back();
            beyond.ranges.range(before.map_or(first, |(&start, _)| start)..)
        });
        let beyond = beyond.map(|(&first, &last)| (u64::from(first), u64::from(last)));
        let covered = [dense].into_iter().chain(beyond.take_while(move |range| range.0 <= last));
        covered
            .map(move |range| (range.0.max(first), range.1.min(last)))
            .filter(|range| range.0 <= range.1)
    }

    /// The numbers after the first gap, as closed ranges in rising order.
    fn ranges(&self) -> impl Iterator<Item = (u64, u64)> {
        let ranges = self.beyond.iter().flat_map(|beyond| &beyond.ranges);
        ranges.map(|(&first, &last)| (u64::from(first), u64::from(last)))
    }

    /// The rumors in a closed range, in rising order. The range may come from a hostile peer.
    pub(super) fn held_in(
        &self,
        (first, last): (u64, u64),
    ) -> impl Iterator<Item = (u64, ValueIx)> {
        let last = u32::try_from(last).unwrap_or(u32::MAX);
        let start = u32::try_from(first).unwrap_or(u32::MAX).saturating_sub(1);
        let dense = self.values.range(start.into(), last.into());
        let dense = dense.map(|(index, value)| (index + 1, value));
        let first = u32::try_from(first).ok().filter(|&first| first <= last);
        let beyond = self.beyond.as_ref().zip(first);
        let sparse =
            beyond.into_iter().flat_map(move |(beyond, first)| beyond.values.range(first..=last));
        dense.chain(sparse.map(|(&sequence, &value)| (u64::from(sequence), value)))
    }

    /// Whether any rumor in a closed range is missing. The range may come from a hostile peer and
    /// be huge, so this never walks through it.
    pub(super) fn lacks_any_in(&self, (first, last): (u64, u64)) -> bool {
        let first = first.max(self.values.len() + 1);
        if first > last {
            return false;
        }
        let Ok(first) = u32::try_from(first) else {
            return true;
        };
        let beyond = self.beyond.as_ref();
        let range = beyond.and_then(|beyond| beyond.ranges.range(..=first).next_back());
        range.is_none_or(|(_, &end)| u64::from(end) < last)
    }

    pub(super) fn check_invariants(&self) {
        self.values.check_invariants();
        let Some(beyond) = &self.beyond else { return };
        assert!(!beyond.ranges.is_empty(), "{:?} has a gap with nothing after it", self.id);
        let mut end = self.values.len();
        for (first, last) in self.ranges() {
            assert!(end + 1 < first && first <= last, "{:?} has no gap before {first}", self.id);
            end = last;
        }
        for &sequence in beyond.values.keys() {
            assert!(self.has_held(sequence), "the digest of {:?} lacks {sequence}", self.id);
        }
    }
}

/// The numbers above `after` that a digest lacks, as closed ranges in rising order. Even if the
/// digest comes from a hostile peer, no number is in two of them.
pub(super) fn gaps_of(
    their: Option<&StreamDigest>,
    after: u64,
) -> impl Iterator<Item = (u64, u64)> {
    let (upto, beyond) = their.map_or((0, &[][..]), |their| (their.upto, &their.beyond));
    let mut seen = upto.max(after);
    let ranges = beyond.iter().copied().chain([(u64::MAX, u64::MAX)]);
    ranges.filter_map(move |(first, last)| {
        let gap = (seen.saturating_add(1), first.saturating_sub(1));
        seen = seen.max(gap.1).max(last);
        (gap.0 <= gap.1).then_some(gap)
    })
}
