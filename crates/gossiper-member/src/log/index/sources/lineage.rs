//! Which message each stream follows.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use gossiper_core::{NodeId, RumorId};

use crate::format::record::Previous;
use crate::log::Log;
use crate::model::bugs::Bug;
use crate::model::ranges::{StreamId, stream_of};

/// How many streams the node looks for at a time, and how many it remembers not to have found. Clients can
/// name any stream in a bookmark.
const SOUGHT_MAX: usize = 1_024;

/// The order of each publisher's streams.
///
/// A stream usually follows the last message of the stream before it. A publisher that was restored from a backup
/// *forks*: its next stream follows an earlier message. A bookmark in that stream then says nothing about the
/// messages that the publisher had forgotten. So a node must know all streams up to a bookmark to interpret it.
///
/// The node learns a stream's predecessor with its [source](super::Sources). For streams whose messages it doesn't
/// have, members name the predecessor in their answers to a search.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    /// `None` for a publisher of an earlier version, which doesn't say.
    predecessors: BTreeMap<StreamId, Option<Previous>>,
    /// Unknown streams that a bookmark depends on. The node asks the members about them.
    sought: BTreeSet<StreamId>,
    /// Streams that no member knew.
    untraceable: BTreeSet<StreamId>,
}

/// Whether the node knows all streams that lead to a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Descent {
    Known,
    /// A stream is unknown, and the node asks the members about it.
    Sought,
    /// A stream is unknown, and is lost or has retired.
    Untraceable,
}

impl Lineage {
    /// Returns whether this is news.
    pub(super) fn add(&mut self, stream: StreamId, previous: Option<Previous>) -> bool {
        let known = self.predecessors.entry(stream).or_default();
        let is_news = known.is_none() && previous.is_some();
        *known = known.or(previous);
        is_news
    }

    pub(super) fn remove(&mut self, stream: StreamId) {
        self.predecessors.remove(&stream);
    }

    pub(crate) fn predecessor(&self, stream: StreamId) -> Option<Previous> {
        *self.predecessors.get(&stream)?
    }

    /// The predecessors of a stream and of its publisher's later streams.
    pub(crate) fn from(&self, stream: StreamId) -> impl Iterator<Item = (StreamId, Previous)> {
        let later = self.predecessors.range(stream..=(stream.0, u64::MAX));
        later.filter_map(|(&stream, &previous)| Some((stream, previous?)))
    }

    /// Whether the node knows a stream, or is about to find out.
    pub(crate) fn is_known_or_sought(&self, stream: StreamId) -> bool {
        self.predecessors.contains_key(&stream) || self.sought.contains(&stream)
    }

    /// Up to which number the messages of a stream come no later than `last` at every node.
    pub(crate) fn precedes(&self, stream: StreamId, last: RumorId) -> u64 {
        let between = self.from(stream).skip_while(|it| it.0 == stream);
        let between = between.take_while(|it| it.0 <= stream_of(last));
        let last = Previous { incarnation: last.incarnation, sequence: last.sequence };
        let least = between.map(|(_, previous)| previous).fold(last, Previous::min);
        match least.incarnation.cmp(&stream.1) {
            Ordering::Less => 0,
            Ordering::Equal => least.sequence,
            Ordering::Greater => u64::MAX,
        }
    }

    /// The highest id up to `last` before which `last` [covers](Self::precedes) everything in these streams.
    /// `ends` has the last id of each, in rising order.
    pub(crate) fn before_fork(
        &self,
        last: RumorId,
        ends: impl DoubleEndedIterator<Item = RumorId>,
    ) -> RumorId {
        let mut later = self.upto(last.origin, last.incarnation).rev().peekable();
        let mut least = Previous { incarnation: last.incarnation, sequence: last.sequence };
        let mut before_fork = last;
        for end in ends.rev().filter(|end| end.incarnation < last.incarnation) {
            while let Some((_, previous)) = later.next_if(|it| it.0 > end.incarnation) {
                least = previous.map_or(least, |previous| previous.min(least));
            }
            if least < (Previous { incarnation: end.incarnation, sequence: end.sequence }) {
                let sequence =
                    if least.incarnation == end.incarnation { least.sequence } else { 0 };
                before_fork = RumorId { sequence, ..end };
            }
        }
        before_fork
    }

    /// The incarnations of a publisher up to this one, each with its predecessor.
    fn upto(
        &self,
        origin: NodeId,
        incarnation: u64,
    ) -> impl DoubleEndedIterator<Item = (u64, Option<Previous>)> {
        let streams = self.predecessors.range((origin, 0)..=(origin, incarnation));
        streams.map(|(stream, &previous)| (stream.1, previous))
    }

    /// Follows the streams back from a `later` message to its publisher's last `shown` one. If a stream is
    /// unknown, the node begins to look for it.
    pub(crate) fn trace(&mut self, shown: Option<RumorId>, later: RumorId) -> Descent {
        let Some(stream) = self.first_unknown(shown, later) else { return Descent::Known };
        let is_full = self.sought.len() >= SOUGHT_MAX && !self.sought.contains(&stream);
        let is_lost = self.is_forgotten(stream) || self.untraceable.contains(&stream);
        if is_full || is_lost || Bug::UnknownStreamTruncates.is_back() {
            return Descent::Untraceable;
        }
        self.sought.insert(stream);
        Descent::Sought
    }

    fn first_unknown(&self, shown: Option<RumorId>, later: RumorId) -> Option<StreamId> {
        let before = |&stream: &StreamId| {
            let incarnation = self.predecessor(stream)?.incarnation;
            (1..stream.1).contains(&incarnation).then_some((stream.0, incarnation))
        };
        // A publisher that was restored from a backup skips the streams that it had forgotten. So a shown message
        // of a later stream doesn't prove that the log has seen the earlier streams.
        let matters = |&it: &StreamId| Some(it) > shown.map(stream_of) || self.is_forgotten(it);
        iter::successors(Some(stream_of(later)), before).take_while(matters).find(|stream| {
            // Without an earlier stream, there is nothing to skip. Publishers of earlier versions never fork.
            let last = self.upto(stream.0, stream.1).next_back();
            last.is_some_and(|(known, previous)| known < stream.1 && previous.is_some())
        })
    }

    /// Whether the publisher's next stream follows an earlier one than this.
    fn is_forgotten(&self, stream: StreamId) -> bool {
        let next = self.from(stream).find(|it| it.0 > stream);
        next.is_some_and(|(_, previous)| previous.incarnation < stream.1)
    }
}

impl Log {
    /// The streams that the node must ask the members about. Subscribers learn of those that it has found since
    /// the last call.
    pub(crate) fn sought_streams(&self) -> Vec<StreamId> {
        let Lineage { predecessors, sought, .. } = &mut self.sources().lineage;
        let count = sought.len();
        sought.retain(|stream| !predecessors.contains_key(stream));
        if sought.len() < count {
            self.lock().wake_all();
        }
        sought.iter().copied().collect()
    }

    /// No member knows these streams.
    pub(crate) fn stop_seeking(&self, streams: &[StreamId]) {
        let Lineage { sought, untraceable, .. } = &mut self.sources().lineage;
        if untraceable.len() >= SOUGHT_MAX {
            untraceable.clear();
        }
        untraceable.extend(streams);
        sought.retain(|stream| !untraceable.contains(stream));
        self.lock().wake_all();
    }
}
