//! Sets of message ids.

use std::collections::BTreeMap;

use gossiper_core::{RumorId, StreamDigest};

use super::ranges::{Ranges, StreamId, stream_of};

/// A set of message ids, as ranges in each stream. Unlike [`Progress`](super::progress::Progress), it can
/// have gaps.
#[derive(Clone, Debug, Default)]
pub struct IdSet(BTreeMap<StreamId, Ranges>);

impl IdSet {
    /// Adds an id.
    pub fn add(&mut self, id: RumorId) {
        self.0.entry(stream_of(id)).or_default().add((id.sequence, id.sequence));
    }

    /// Adds the ids of a digest. Returns whether any of them is new.
    pub fn add_all(&mut self, ids: &StreamDigest) -> bool {
        self.0.entry((ids.origin, ids.incarnation)).or_default().add_all(ids)
    }

    /// Removes an id.
    pub fn remove(&mut self, id: RumorId) {
        if let Some(ranges) = self.0.get_mut(&stream_of(id)) {
            ranges.remove(id.sequence);
        }
    }

    /// Removes all ids of a stream.
    pub fn remove_stream(&mut self, stream: StreamId) {
        self.0.remove(&stream);
    }

    /// Whether it has an id.
    pub fn contains(&self, id: RumorId) -> bool {
        self.0.get(&stream_of(id)).is_some_and(|it| it.gap_from(id.sequence) > id.sequence)
    }

    /// Whether it has all ids of a digest.
    pub fn contains_all(&self, ids: &StreamDigest) -> bool {
        let ranges = self.0.get(&(ids.origin, ids.incarnation));
        ids.ranges().all(|(first, last)| ranges.is_some_and(|it| it.gap_from(first) > last))
    }

    /// Its ids of one stream, up to a sequence number.
    pub fn digest_upto(&self, stream: StreamId, last: u64) -> StreamDigest {
        let ranges = self.0.get(&stream).into_iter().flat_map(|ranges| &ranges.0);
        let ranges = ranges.take_while(|range| range.0 <= last);
        Ranges(ranges.map(|range| (range.0, range.1.min(last))).collect()).to_digest(stream)
    }

    /// All of its ids.
    pub fn digests(&self) -> Vec<StreamDigest> {
        self.0.iter().map(|(&stream, ranges)| ranges.to_digest(stream)).collect()
    }
}

impl<'a> FromIterator<&'a StreamDigest> for IdSet {
    fn from_iter<I: IntoIterator<Item = &'a StreamDigest>>(digests: I) -> Self {
        let mut set = Self::default();
        for digest in digests {
            set.add_all(digest);
        }
        set
    }
}
