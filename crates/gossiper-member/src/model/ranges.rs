//! Sets of sequence numbers.

use gossiper_core::{NodeId, RumorId, StreamDigest};

/// The origin and the incarnation of a stream: the messages of one start of one node.
pub type StreamId = (NodeId, u64);

/// The stream that a message belongs to.
pub fn stream_of(id: RumorId) -> StreamId {
    (id.origin, id.incarnation)
}

/// Lists messages as ranges.
pub fn digests_of(ids: impl IntoIterator<Item = RumorId>) -> Vec<StreamDigest> {
    let mut ids = Vec::from_iter(ids);
    ids.sort_unstable();
    let digest = |ids: &[RumorId]| {
        let mut ranges = Ranges::default();
        ids.iter().for_each(|id| _ = ranges.add((id.sequence, id.sequence)));
        ranges.to_digest(stream_of(ids[0]))
    };
    ids.chunk_by(|id, next| stream_of(*id) == stream_of(*next)).map(digest).collect()
}

/// The messages in some ranges. Those of a peer can have 2⁶⁴.
pub fn ids_of(digests: &[StreamDigest]) -> impl Iterator<Item = RumorId> {
    digests.iter().flat_map(|digest| {
        let StreamDigest { origin, incarnation, .. } = *digest;
        let sequences = digest.ranges().flat_map(|(first, last)| first..=last);
        sequences.map(move |sequence| RumorId { origin, incarnation, sequence })
    })
}

/// Closed ranges in rising order, with gaps between them.
#[derive(Clone, Debug, Default)]
pub struct Ranges(pub Vec<(u64, u64)>);

impl Ranges {
    /// Adds a range. Returns whether any of it is new. A range that ends before its beginning is empty.
    pub fn add(&mut self, (first, last): (u64, u64)) -> bool {
        if first > last {
            return false;
        }
        if let Some(range) = self.0.last_mut().filter(|it| it.1.checked_add(1) == Some(first)) {
            range.1 = last;
            return true;
        }
        // All ranges that overlap or touch the new one become one.
        let start = self.0.partition_point(|range| range.1.saturating_add(1) < first);
        let end = self.0.partition_point(|range| range.0 <= last.saturating_add(1));
        let touched = &self.0[start..end];
        let all = touched.iter().fold((first, last), |all, it| (all.0.min(it.0), all.1.max(it.1)));
        let is_new = touched != [all];
        self.0.splice(start..end, [all]);
        is_new
    }

    /// Adds all ranges of a digest. Returns whether any of them is new.
    pub fn add_all(&mut self, digest: &StreamDigest) -> bool {
        digest.ranges().filter(|&range| self.add(range)).count() > 0
    }

    /// Removes one number.
    pub fn remove(&mut self, number: u64) {
        let at = self.0.partition_point(|range| range.1 < number);
        if let Some(&(first, last)) = self.0.get(at).filter(|range| range.0 <= number) {
            let before = (first < number).then(|| (first, number - 1));
            let after = (number < last).then(|| (number + 1, last));
            self.0.splice(at..=at, before.into_iter().chain(after));
        }
    }

    /// Whether it has any number of a closed range.
    #[must_use]
    pub fn overlaps(&self, first: u64, last: u64) -> bool {
        self.0
            .get(self.0.partition_point(|range| range.1 < first))
            .is_some_and(|range| range.0 <= last)
    }

    /// The first number from this one on that isn't in the set.
    pub fn gap_from(&self, number: u64) -> u64 {
        let range = self.0.get(self.0.partition_point(|range| range.1 < number));
        range.filter(|range| range.0 <= number).map_or(number, |range| range.1.saturating_add(1))
    }

    /// The same ranges as the messages of a stream.
    pub fn to_digest(&self, (origin, incarnation): StreamId) -> StreamDigest {
        let (upto, beyond) = match self.0.split_first() {
            Some((&(1, upto), beyond)) => (upto, beyond),
            _ => (0, &self.0[..]),
        };
        StreamDigest { origin, incarnation, upto, beyond: beyond.to_vec() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_and_the_highest_number_can_be_removed() {
        let mut ranges = Ranges(vec![(0, u64::MAX)]);
        [0, u64::MAX, 5].into_iter().for_each(|number| ranges.remove(number));
        assert_eq!(ranges.0, [(1, 4), (6, u64::MAX - 1)]);
    }
}
