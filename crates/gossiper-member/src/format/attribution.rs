//! The topics of messages that are gone.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::sync::Arc;

use gossiper_core::{NodeId, RumorId, StreamDigest};

use super::fields::{Field, Malformed, Reader, put_bytes, put_ids, put_list, put_number, put_with};
use super::topic_filter::{TopicFilter, take_topic};
use crate::model::progress::Progress;
use crate::model::ranges::StreamId;

/// How many topics an attribution names at most. Further ones are in its [`Crowd`].
pub const ATTRIBUTED_TOPICS_MAX: usize = 4_096;
/// How many ids its topics have at most, and how many streams it names.
pub const ATTRIBUTED_IDS_MAX: usize = 65_536;

/// The tags of its fields, which follow those of [`Searched`](super::packet::Packet::Searched).
const STREAM: u64 = 5;
const TOPIC: u64 = 6;
/// Replaces [`STREAM`] if there is a crowd. Version 0.5 skips the crowd, and must not take the other topics for all.
const CROWDED_STREAM: u64 = 8;
const CROWD_TOPICS: u64 = 9;
const CROWD_LOST: u64 = 10;

/// The topics that may have lost messages.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TopicLosses {
    /// Each of these has the last such message of each publisher.
    pub named: BTreeMap<Arc<str>, Progress>,
    /// The others.
    pub crowd: Crowd,
}

impl<const N: usize> From<[(Arc<str>, Progress); N]> for TopicLosses {
    fn from(named: [(Arc<str>, Progress); N]) -> Self {
        Self { named: named.into(), crowd: Crowd::default() }
    }
}

/// Topics that share one record of their losses, because they are too many to have one each.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Crowd {
    /// The topics.
    pub topics: Arc<TopicFilter>,
    /// Covers the messages that any of them has lost.
    pub lost: Progress,
}

impl Crowd {
    /// Whether it has lost nothing.
    pub fn is_empty(&self) -> bool {
        self.lost.is_empty()
    }

    /// Adds the topics and the losses of another one.
    pub fn merge(&mut self, other: &Self) {
        if !other.is_empty() {
            Arc::make_mut(&mut self.topics).merge(&other.topics);
            self.lost.merge(&other.lost);
        }
    }

    /// The same crowd with only some of its losses. See [`Extent::clip`].
    pub fn clipped(&self, clip: impl Fn(RumorId) -> Option<RumorId>) -> Self {
        let lost = Progress::from_iter(self.lost.ids().iter().copied().filter_map(clip));
        if lost.is_empty() { Self::default() } else { Self { topics: self.topics.clone(), lost } }
    }
}

impl FromIterator<(Arc<str>, Progress)> for Crowd {
    fn from_iter<I: IntoIterator<Item = (Arc<str>, Progress)>>(topics: I) -> Self {
        let mut lost = Progress::default();
        let names = topics.into_iter().map(|(name, own)| {
            own.ids().iter().for_each(|&id| _ = lost.advance(id));
            name
        });
        Self { topics: Arc::new(names.collect()), lost }
    }
}

/// Says which topics some missing messages may have had.
///
/// An id doesn't name its topic, so a node that never gets a message learns that from a member that has
/// removed it. An attribution answers one question about some ids, and errs only in one direction: each
/// of those ids whose stream is in `streams` is covered by its own topic in `topics`, unless no subscriber
/// would have got it. Other topics may cover it, too. The default attributes nothing, which is what earlier versions say.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Attribution {
    /// The streams for which `topics` is complete.
    pub streams: BTreeSet<StreamId>,
    /// The topics that are concerned.
    pub topics: TopicLosses,
}

/// The first and the last of some messages of one publisher.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Extent {
    /// The lowest id.
    pub first: RumorId,
    /// The highest id.
    pub last: RumorId,
}

impl Extent {
    /// The extent of a digest, unless it is empty.
    pub fn of(digest: &StreamDigest) -> Option<Self> {
        let StreamDigest { origin, incarnation, .. } = *digest;
        let id = |sequence| RumorId { origin, incarnation, sequence };
        let first = digest.ranges().map(|(first, _)| first).min()?;
        let last = digest.ranges().map(|(_, last)| last).max()?;
        Some(Self { first: id(first), last: id(last) })
    }

    /// The extent of each publisher's messages in several digests.
    pub fn by_publisher<'a>(
        digests: impl IntoIterator<Item = &'a StreamDigest>,
    ) -> BTreeMap<NodeId, Self> {
        let mut extents = BTreeMap::new();
        for extent in digests.into_iter().filter_map(Self::of) {
            let all = extents.entry(extent.first.origin).or_insert(extent);
            *all = Self { first: all.first.min(extent.first), last: all.last.max(extent.last) };
        }
        extents
    }

    /// A topic has lost messages up to `lost`. Returns the last one within the extent that it may have lost.
    pub fn clip(self, lost: RumorId) -> Option<RumorId> {
        (lost >= self.first).then(|| lost.min(self.last))
    }
}

impl Attribution {
    /// Whether it knows the topics of these messages.
    pub fn explains(&self, rumors: &StreamDigest) -> bool {
        self.streams.contains(&(rumors.origin, rumors.incarnation))
    }

    /// The topics that may have had any of these messages, as far as it [explains](Self::explains) them.
    pub fn topics_of(&self, rumors: &[StreamDigest]) -> TopicLosses {
        let extents = Extent::by_publisher(rumors.iter().filter(|it| self.explains(it)));
        let clip = |id: &RumorId| extents.get(&id.origin)?.clip(*id);
        let clipped = self.topics.named.iter().map(|(topic, lost)| {
            (topic.clone(), Progress::from_iter(lost.ids().iter().filter_map(clip)))
        });
        let named = clipped.filter(|(_, lost)| !lost.is_empty()).collect();
        TopicLosses { named, crowd: self.topics.crowd.clipped(|id| clip(&id)) }
    }

    /// Digests leave out retired streams, so a node can lack messages that it has never heard of. They lie
    /// between the last one that it has `held` of a publisher and the first one of its `question`. A topic
    /// that has lost one of these counts as if it had lost that first one.
    pub fn include_retired(
        &mut self,
        question: &[StreamDigest],
        held: impl Fn() -> Vec<StreamDigest>,
    ) {
        let extents = Extent::by_publisher(question);
        let ends = LazyCell::new(|| {
            BTreeSet::from_iter(held().iter().filter_map(Extent::of).map(|it| it.last))
        });
        let is_unheard_of = |id: RumorId, first: RumorId| {
            first.sequence == 1 && id < first && ends.range(id..first).next().is_none()
        };
        for lost in self.topics.named.values_mut().chain([&mut self.topics.crowd.lost]) {
            let firsts = lost.ids().iter().filter_map(|&id| {
                let first = extents.get(&id.origin)?.first;
                is_unheard_of(id, first).then_some(first)
            });
            lost.merge(&firsts.collect());
        }
    }

    /// Takes in another answer to the same question, for the streams that this one leaves open.
    pub fn complete_with(&mut self, other: &Self, question: &[StreamDigest]) {
        let is_new = |rumors: &&StreamDigest| !self.explains(rumors) && other.explains(rumors);
        let new = Vec::from_iter(question.iter().filter(is_new).cloned());
        let TopicLosses { named, crowd } = other.topics_of(&new);
        self.topics.crowd.merge(&crowd);
        for (topic, lost) in named {
            self.topics.named.entry(topic).or_default().merge(&lost);
        }
        self.streams.extend(new.iter().map(|rumors| (rumors.origin, rumors.incarnation)));
    }

    /// Whether it is small enough for a packet.
    pub fn is_within_limits(&self) -> bool {
        self.topics.named.len() <= ATTRIBUTED_TOPICS_MAX
            && self.streams.len() <= ATTRIBUTED_IDS_MAX
            && self.topics.named.values().map(Progress::len).sum::<usize>() <= ATTRIBUTED_IDS_MAX
    }

    /// Appends its fields to a packet.
    pub fn put(&self, out: &mut Vec<u8>) {
        let TopicLosses { named, crowd } = &self.topics;
        let tag = if crowd.is_empty() { STREAM } else { CROWDED_STREAM };
        for &(origin, incarnation) in &self.streams {
            put_list(out, tag, [origin.0, incarnation]);
        }
        if !crowd.is_empty() {
            put_with(out, CROWD_TOPICS, |out| crowd.topics.put(out));
            put_ids(out, CROWD_LOST, crowd.lost.ids());
        }
        for (topic, lost) in named {
            put_with(out, TOPIC, |out| {
                put_bytes(out, topic.as_bytes());
                for id in lost.ids() {
                    for number in [id.origin.0, id.incarnation, id.sequence] {
                        put_number(out, number);
                    }
                }
            });
        }
    }

    /// Reads it from the fields of a packet. One that exceeds the limits attributes nothing.
    pub fn take(mut reader: Reader) -> Result<Self, Malformed> {
        let (mut attribution, mut id_count) = (Self::default(), 0);
        while !reader.is_empty() {
            match reader.field()? {
                Field::Bytes(STREAM | CROWDED_STREAM, mut stream) => {
                    attribution.streams.insert((NodeId(stream.number()?), stream.number()?));
                }
                Field::Bytes(TOPIC, mut loss) => {
                    let topic = take_topic(&mut loss)?;
                    let mut ids = Vec::new();
                    while !loss.is_empty() && id_count <= ATTRIBUTED_IDS_MAX {
                        ids.push(loss.id()?);
                        id_count += 1;
                    }
                    attribution.topics.named.insert(topic, ids.into_iter().collect());
                }
                Field::Bytes(CROWD_TOPICS, filter) => {
                    attribution.topics.crowd.topics = Arc::new(TopicFilter::take(filter)?);
                }
                Field::Bytes(CROWD_LOST, ids) => {
                    attribution.topics.crowd.lost = take_progress(ids)?
                }
                _ => {}
            }
            if attribution.topics.named.len() > ATTRIBUTED_TOPICS_MAX
                || attribution.streams.len().max(id_count) > ATTRIBUTED_IDS_MAX
            {
                return Ok(Self::default());
            }
        }
        // A crowd without losses isn't written, so its topics would vanish when the packet is forwarded.
        if attribution.topics.crowd.is_empty() {
            attribution.topics.crowd = Crowd::default();
        }
        Ok(attribution)
    }
}

/// Reads a list of ids.
pub(crate) fn take_progress(mut ids: Reader) -> Result<Progress, Malformed> {
    iter::from_fn(|| (!ids.is_empty()).then(|| ids.id())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowd_without_losses_is_read_as_none() {
        let mut fields = Vec::new();
        put_with(&mut fields, CROWD_TOPICS, |out| {
            TopicFilter::from_iter([Arc::from("t")]).put(out)
        });
        assert_eq!(Attribution::take(Reader(fields.into())), Ok(Attribution::default()));
    }

    fn id(origin: u64, sequence: u64) -> RumorId {
        RumorId { origin: NodeId(origin), incarnation: 7, sequence }
    }

    fn range(origin: u64, first: u64, last: u64) -> StreamDigest {
        let beyond = vec![(first, last)];
        StreamDigest { origin: NodeId(origin), incarnation: 7, upto: 0, beyond }
    }

    fn topics(topics: &[(&str, RumorId)]) -> TopicLosses {
        let named =
            topics.iter().map(|&(topic, id)| (topic.into(), Progress::from_iter([id]))).collect();
        TopicLosses { named, crowd: Crowd::default() }
    }

    fn answer(origin: u64, lost: &[(&str, RumorId)]) -> Attribution {
        Attribution { streams: [(NodeId(origin), 7)].into(), topics: topics(lost) }
    }

    #[test]
    fn the_first_answer_counts_for_each_stream() {
        let (question, mut all) = ([range(1, 5, 9), range(2, 1, 3)], Attribution::default());
        all.complete_with(&answer(3, &[("not asked for", id(3, 8))]), &question);
        assert_eq!(all, Attribution::default());
        let first = answer(1, &[("before", id(1, 4)), ("within", id(1, 6)), ("beyond", id(1, 20))]);
        all.complete_with(&first, &question);
        all.complete_with(&answer(1, &[("late", id(1, 9))]), &question);
        assert_eq!(all.topics_of(&question), topics(&[("within", id(1, 6)), ("beyond", id(1, 9))]));
        assert_eq!(all.topics_of(&[range(1, 7, 8)]), topics(&[("beyond", id(1, 8))]));
        assert!(all.explains(&question[0]) && !all.explains(&question[1]));
    }

    #[test]
    fn a_topic_is_concerned_if_it_has_lost_messages_that_the_node_has_never_heard_of() {
        let earlier = |incarnation| RumorId { incarnation, ..id(1, 2) };
        let mut answer = answer(1, &[("held", earlier(3)), ("retired", earlier(5))]);
        let (question, held) =
            ([range(1, 1, 9)], StreamDigest { incarnation: 3, ..range(1, 1, 2) });
        answer.include_retired(&question, || vec![held.clone()]);
        assert_eq!(answer.topics_of(&question), topics(&[("retired", id(1, 1))]));
    }

    #[test]
    fn a_reader_that_skips_the_crowd_finds_no_stream() {
        let (mut sent, mut out) = (answer(1, &[("named", id(1, 1))]), Vec::new());
        sent.topics.crowd = topics(&[("other", id(1, 2))]).named.into_iter().collect();
        sent.put(&mut out);
        let mut reader = Reader(out.into());
        assert_eq!(Attribution::take(reader.clone()), Ok(sent));
        while !reader.is_empty() {
            assert!(!matches!(reader.field().unwrap(), Field::Bytes(STREAM, _)));
        }
    }

    #[test]
    fn an_attribution_beyond_the_limits_says_nothing() {
        for (count, fits) in [(ATTRIBUTED_TOPICS_MAX, true), (ATTRIBUTED_TOPICS_MAX + 1, false)] {
            let mut sent = answer(1, &[]);
            let loss = |it: usize| (it.to_string().into(), Progress::from_iter([id(1, 1)]));
            sent.topics.named.extend((0..count).map(loss));
            let mut out = Vec::new();
            sent.put(&mut out);
            assert_eq!(sent.is_within_limits(), fits);
            let expected = if fits { sent } else { Attribution::default() };
            assert_eq!(Attribution::take(Reader(out.into())), Ok(expected));
        }
    }
}
