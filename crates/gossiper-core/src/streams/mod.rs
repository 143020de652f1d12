//! The names of the rumors that a node holds. Each start of each origin has a stream of numbered
//! rumors.

mod invariants;
mod retire;
mod stream;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BinaryHeap};
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::hash::BuildHasher as _;
use core::iter;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use self::retire::Retired;
pub use self::retire::Retirement;
use self::stream::{Stream, gaps_of};
use crate::store::{Name, ValueIx};
use crate::{NodeId, RumorId, StreamDigest};

/// How many second names the node keeps for payloads that already have one. A payload gets a second
/// name if clients broadcast it at two nodes. The limit keeps a hostile peer from filling the
/// memory with names.
const ALIASES_MAX: usize = 1 << 20;

/// How many ranges a digest lists. Rumors after these count as missing and are sent again. If there
/// are gaps that no node can fill, this may even keep a node from getting later ones. So a digest may
/// become as large as a frame of rumors.
pub(crate) const RANGES_MAX: usize = 1 << 16;
/// How many of them each stream has in any case. So one with many gaps leaves room for the others.
const STREAM_RANGES: usize = 256;

/// The origin and the incarnation of a stream.
pub(crate) type StreamId = (NodeId, u64);

/// The node can't keep a name, because it is invalid or exceeds a limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Refused;

/// A rumor that a digest lacks, or a range of them that this node has forgotten.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lacking {
    /// The name of the first one.
    pub(crate) id: RumorId,
    /// The number of the last one.
    pub(crate) last: u64,
    /// The payload, unless it is forgotten.
    pub(crate) value: Option<ValueIx>,
}

#[derive(Debug)]
pub(crate) struct Streams {
    list: Vec<Stream>,
    /// The places of the streams in the list, by their ids.
    index: HashTable<u32>,
    hasher: FixedState,
    aliases: usize,
    max: usize,
    /// The stream that this node feeds.
    own: u32,
    retired: Option<Box<Retired>>,
}

impl Streams {
    /// Creates the streams of a node, at most `max`. For `seed`, see the
    /// [store](crate::store::Store::new).
    pub(crate) fn new(me: NodeId, incarnation: u64, seed: u64, max: usize) -> Self {
        let mut streams = Self {
            list: Vec::new(),
            index: HashTable::new(),
            hasher: FixedState::with_seed(seed),
            aliases: 0,
            max: max.max(1),
            own: 0,
            retired: None,
        };
        streams.open(me, incarnation);
        streams
    }

    /// The incarnation of this node.
    pub(crate) fn incarnation(&self) -> u64 {
        self.list[self.own as usize].id.1
    }

    /// Returns the place of a stream, and creates it if necessary. Returns `None` if there are too
    /// many.
    pub(crate) fn open(&mut self, origin: NodeId, incarnation: u64) -> Option<u32> {
        if let Some(stream) = self.place_of((origin, incarnation)) {
            return Some(stream);
        }
        (self.index.len() < self.max).then(|| self.add((origin, incarnation)))
    }

    /// From now on, this node feeds another stream.
    pub(crate) fn begin(&mut self, id: StreamId) {
        assert!(self.place_of(id).is_none(), "the incarnation {} is in use", id.1);
        self.own = self.add(id);
    }

    fn add(&mut self, id: StreamId) -> u32 {
        let free = self.retired.as_mut().and_then(|retired| retired.free.pop());
        let stream = free.unwrap_or(self.list.len() as u32);
        if free.is_some() {
            self.list[stream as usize] = Stream::new(id);
        } else {
            if self.list.len() == self.list.capacity() {
                // In a simulation, many nodes with few streams share the memory.
                self.list.reserve_exact(self.list.len().max(1));
            }
            self.list.push(Stream::new(id));
        }
        let Self { list, index, hasher, .. } = self;
        let hash = |&stream: &u32| hasher.hash_one(list[stream as usize].id);
        index.insert_unique(hash(&stream), stream, hash);
        stream
    }

    fn get(&self, id: StreamId) -> Option<&Stream> {
        self.place_of(id).map(|stream| &self.list[stream as usize])
    }

    fn place_of(&self, id: StreamId) -> Option<u32> {
        let is_same = |&stream: &u32| self.list[stream as usize].id == id;
        self.index.find(self.hasher.hash_one(id), is_same).copied()
    }

    /// Returns a name for the next rumor of this node.
    pub(crate) fn name_next(&mut self, value: ValueIx) -> Name {
        Name { stream: self.own, sequence: self.list[self.own as usize].push(value) }
    }

    /// Notes the name of a payload. With `is_alias`, the payload already has another name. Returns
    /// the name in short form, or `None` if it isn't new.
    pub(crate) fn note(
        &mut self,
        id: RumorId,
        value: ValueIx,
        is_alias: bool,
    ) -> Result<Option<Name>, Refused> {
        let sequence = u32::try_from(id.sequence).map_err(|_| Refused)?;
        if sequence == 0 || (is_alias && self.aliases == ALIASES_MAX) {
            return Err(Refused);
        }
        let stream = self.open(id.origin, id.incarnation).ok_or(Refused)?;
        // Only this node adds to its own stream. Either its own rumor has come back, or a peer has
        // invented the name.
        if stream == self.own || self.list[stream as usize].has_held(sequence) {
            return Ok(None);
        }
        self.aliases += usize::from(is_alias);
        self.list[stream as usize].insert(sequence, value);
        Ok(Some(Name { stream, sequence }))
    }

    pub(crate) fn id_of(&self, name: Name) -> RumorId {
        let (origin, incarnation) = self.list[name.stream as usize].id;
        RumorId { origin, incarnation, sequence: u64::from(name.sequence) }
    }

    /// Returns the payload of a rumor, if the node still holds it.
    pub(crate) fn find(&self, id: RumorId) -> Option<ValueIx> {
        self.get((id.origin, id.incarnation))?.find(u32::try_from(id.sequence).ok()?)
    }

    /// Whether the node has never held a rumor.
    pub(crate) fn lacks(&self, id: RumorId) -> bool {
        let RumorId { origin, incarnation, sequence } = id;
        let beyond = Vec::from([(sequence, sequence)]);
        !self.missing(&StreamDigest { origin, incarnation, upto: 0, beyond }).beyond.is_empty()
    }

    /// Forgets a rumor, but not that the node has held it.
    pub(crate) fn forget(&mut self, name: Name) {
        self.list[name.stream as usize].forget(name.sequence);
    }

    /// The payloads that the node holds of these rumors.
    pub(crate) fn values_of(&self, rumors: &StreamDigest) -> impl Iterator<Item = ValueIx> {
        let stream = self.get((rumors.origin, rumors.incarnation)).into_iter();
        let held = stream.flat_map(|stream| rumors.ranges().flat_map(|it| stream.held_in(it)));
        held.map(|(_, value)| value)
    }

    /// Returns those of these rumors that the node has never held. Their ranges may come from a
    /// hostile peer.
    pub(crate) fn missing(&self, rumors: &StreamDigest) -> StreamDigest {
        let id = (rumors.origin, rumors.incarnation);
        let (mut beyond, mut seen, unknown) = (Vec::new(), 0, Stream::new(id));
        let stream = self.get(id).unwrap_or(&unknown);
        // Nobody else knows more about this node's own stream.
        let is_own = id == self.list[self.own as usize].id;
        for (first, last) in rumors.ranges().filter(|it| !is_own && it.1 <= u32::MAX.into()) {
            beyond.extend(stream.missing_in((first.max(seen + 1), last)));
            seen = seen.max(last);
        }
        StreamDigest { beyond, upto: 0, ..*rumors }
    }

    /// Counts [missing](Self::missing) rumors as held and forgotten.
    pub(crate) fn give_up(&mut self, missing: &StreamDigest) -> Result<(), Refused> {
        let stream = self.open(missing.origin, missing.incarnation).ok_or(Refused)?;
        self.list[stream as usize].give_up(&missing.beyond);
        Ok(())
    }

    /// Returns a digest of all streams but the retired ones, sorted by origin and incarnation, with at
    /// most `ranges_max` ranges. Beyond that, each stream still gets a few.
    pub(crate) fn digest(&self, ranges_max: usize) -> Vec<StreamDigest> {
        let mut room = ranges_max;
        let digest = self.list.iter().filter(|stream| !stream.is_retired).map(|stream| {
            let digest = stream.digest(room.max(STREAM_RANGES));
            room = room.saturating_sub(digest.beyond.len());
            digest
        });
        let mut digest: Vec<_> = digest.collect();
        // An empty stream says nothing.
        digest.retain(|stream| stream.upto > 0 || !stream.beyond.is_empty());
        digest.sort_unstable_by_key(|stream| (stream.origin, stream.incarnation));
        digest
    }

    /// Returns what `theirs` lacks of the rumors that this node holds or has forgotten, stream by
    /// stream, starting with a stream that `first` selects. The cost depends on the number of these
    /// rumors, of streams, and of gaps, but not on how much both nodes hold.
    pub(crate) fn lacking_in<'a>(
        &'a self,
        theirs: &'a [StreamDigest],
        first: u64,
    ) -> impl Iterator<Item = Lacking> + 'a {
        let first = (first % self.list.len() as u64) as usize;
        let theirs = by_id(theirs);
        let streams = self.list[first..].iter().chain(&self.list[..first]);
        streams.flat_map(move |stream| lacking(stream, theirs.get(&stream.id).copied(), 0))
    }

    /// Like [`lacking_in`](Self::lacking_in), but each origin's rumors come in its order, and those
    /// of different origins in the order of their arrival. Each stream begins `after` a number.
    pub(crate) fn lacking_in_order<'a>(
        &'a self,
        theirs: &BTreeMap<StreamId, &'a StreamDigest>,
        after: &BTreeMap<StreamId, u64>,
    ) -> impl Iterator<Item = Lacking> + use<'a> {
        let mut origins = BTreeMap::<_, BTreeMap<_, _>>::new();
        for stream in &self.list {
            let (their, after) = (theirs.get(&stream.id), after.get(&stream.id).unwrap_or(&0));
            let part = (stream, their.copied(), *after);
            let is_listed = !stream.is_retired || their.is_some();
            if is_listed && lacking(stream, part.1, part.2).next().is_some() {
                origins.entry(stream.id.0).or_default().insert(stream.id.1, part);
            }
        }
        let chain = |(stream, their, after)| lacking(stream, their, after);
        let origins = origins.into_values().map(|it| it.into_values().flat_map(chain).peekable());
        let mut origins: Vec<_> = origins.collect();
        let firsts = origins.iter_mut().zip(0_usize..);
        let mut turns: BinaryHeap<_> =
            firsts.filter_map(|(origin, at)| Some(Reverse((origin.peek()?.value, at)))).collect();
        iter::from_fn(move || {
            let Reverse((_, at)) = turns.pop()?;
            let next = origins[at].next();
            turns.extend(origins[at].peek().map(|next| Reverse((next.value, at))));
            next
        })
    }

    /// Whether `theirs` has a rumor that this node lacks. Only this node feeds its own stream, so it
    /// can't lack anything there.
    pub(crate) fn lacks_any_of(&self, theirs: &[StreamDigest]) -> bool {
        theirs.iter().any(|their| {
            let known = self.place_of((their.origin, their.incarnation));
            if known == Some(self.own) {
                return false;
            }
            let Some(stream) = known.map(|stream| &self.list[stream as usize]) else {
                return their.upto > 0 || !their.beyond.is_empty();
            };
            stream.lacks_any_in((1, their.upto))
                || their.beyond.iter().any(|&range| stream.lacks_any_in(range))
        })
    }
}

pub(crate) fn by_id(digest: &[StreamDigest]) -> BTreeMap<StreamId, &StreamDigest> {
    digest.iter().map(|stream| ((stream.origin, stream.incarnation), stream)).collect()
}

/// The parts of a stream that a peer lacks after a number.
fn lacking<'a>(
    stream: &'a Stream,
    their: Option<&'a StreamDigest>,
    after: u64,
) -> impl Iterator<Item = Lacking> {
    let (origin, incarnation) = stream.id;
    let known = gaps_of(their, after).flat_map(|gap| stream.known_in(gap));
    known.map(move |((sequence, last), value)| Lacking {
        id: RumorId { origin, incarnation, sequence },
        last,
        value,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::Rng;
    use alloc::vec;

    fn note(streams: &mut Streams, origin: u64, sequence: u64) -> Result<Option<Name>, Refused> {
        let id = RumorId { origin: NodeId(origin), incarnation: 1, sequence };
        streams.note(id, ValueIx(0), false)
    }

    fn streams(names: &[(u64, u64)]) -> Streams {
        let mut streams = Streams::new(NodeId(99), 1, 7, 40);
        for &(origin, sequence) in names {
            note(&mut streams, origin, sequence).unwrap();
        }
        streams
    }

    fn lacking(here: &Streams, there: &Streams) -> Vec<(u64, u64)> {
        let digest = there.digest(RANGES_MAX);
        here.lacking_in(&digest, 0).map(|it| (it.id.origin.0, it.id.sequence)).collect()
    }

    #[test]
    fn a_gap_shows_until_it_is_filled() {
        let mut held = streams(&[(0, 1), (0, 2), (0, 5), (0, 4), (0, 9)]);
        assert_eq!(
            (held.digest(RANGES_MAX)[0].upto, &held.digest(RANGES_MAX)[0].beyond),
            (2, &vec![(4, 5), (9, 9)])
        );
        note(&mut held, 0, 3).unwrap();
        assert_eq!(
            (held.digest(RANGES_MAX)[0].upto, &held.digest(RANGES_MAX)[0].beyond),
            (5, &vec![(9, 9)])
        );
    }

    #[test]
    fn a_digest_shows_exactly_what_is_lacking() {
        let here = streams(&[(0, 1), (0, 2), (0, 3), (0, 7), (1, 1)]);
        let there = streams(&[(0, 1), (0, 3), (2, 1)]);
        assert_eq!(lacking(&here, &there), [(0, 2), (0, 7), (1, 1)]);
        assert_eq!(lacking(&there, &here), [(2, 1)]);
        assert!(
            here.lacks_any_of(&there.digest(RANGES_MAX))
                && there.lacks_any_of(&here.digest(RANGES_MAX))
        );
        assert!(!here.lacks_any_of(&here.digest(RANGES_MAX)));
    }

    #[test]
    fn a_single_rumor_that_is_missing_is_asked_for() {
        let here = streams(&[(0, 1), (0, 3)]);
        for there in [&[(0, 1), (0, 2), (0, 3)][..], &[(0, 1), (0, 3), (0, 4)], &[(1, 1)]] {
            assert!(here.lacks_any_of(&streams(there).digest(RANGES_MAX)), "{there:?}");
        }
        assert!(!here.lacks_any_of(&streams(&[(0, 1)]).digest(RANGES_MAX)));
        assert!(!here.lacks_any_of(&streams(&[(0, 3)]).digest(RANGES_MAX)));
    }

    #[test]
    fn further_names_are_kept_to_a_bound() {
        let mut held = streams(&[]);
        held.aliases = ALIASES_MAX - 1;
        let mut note = |sequence, is_alias| {
            let id = RumorId { origin: NodeId(0), incarnation: 1, sequence };
            held.note(id, ValueIx(0), is_alias).is_ok()
        };
        assert!(note(1, true) && !note(2, true) && note(3, false));
    }

    #[test]
    fn what_a_digest_lacks_is_what_is_held_and_not_in_it_whatever_the_gaps() {
        let mut rng = Rng::new(1);
        let mut drawn = |count: usize| -> Vec<(u64, u64)> {
            let mut numbers = rng.sample(61, 60);
            numbers.truncate(count);
            numbers.into_iter().map(|number| (0, number as u64 + 1)).collect()
        };
        for count in 0..=60 {
            let (here, there) = (drawn(count), drawn(60 - count / 2));
            let (one, other) = (streams(&here), streams(&there).digest(RANGES_MAX));
            for digest in [one.digest(RANGES_MAX), other.clone()].iter().flatten() {
                let is_apart = |pair: &[(u64, u64)]| pair[0].1 + 1 < pair[1].0;
                assert!(digest.beyond.windows(2).all(is_apart), "{digest:?}");
                assert!(digest.beyond.first().is_none_or(|first| digest.upto + 1 < first.0));
            }
            let mut expected: Vec<u64> = here.iter().map(|&(_, sequence)| sequence).collect();
            expected.retain(|sequence| there.iter().all(|&(_, held)| held != *sequence));
            expected.sort_unstable();
            let lacking = one.lacking_in(&other, 0).map(|it| it.id.sequence);
            assert_eq!(lacking.collect::<Vec<_>>(), expected);
            let is_any = there.iter().any(|name| !here.contains(name));
            assert_eq!(one.lacks_any_of(&other), is_any);
        }
    }

    #[test]
    fn ranges_that_overlap_or_run_backward_name_nothing_twice() {
        let here = streams(&[(0, 1), (0, 2), (0, 3), (0, 6)]);
        let beyond = vec![(5, 2), (1, 0), (3, 4), (0, 0), (9, 9), (2, 2)];
        let hostile = StreamDigest { origin: NodeId(0), incarnation: 1, upto: 1, beyond };
        let lacking: Vec<u64> = here.lacking_in(&[hostile], 0).map(|it| it.id.sequence).collect();
        assert_eq!(lacking, [2, 3, 6]);
    }

    #[test]
    fn a_hostile_digest_costs_nothing() {
        let here = streams(&[(0, 1)]);
        let hostile = StreamDigest {
            origin: NodeId(0),
            incarnation: 1,
            upto: u64::MAX,
            beyond: vec![(1, u64::MAX), (5, 2)],
        };
        assert!(here.lacks_any_of(core::slice::from_ref(&hostile)));
        assert_eq!(here.lacking_in(&[hostile], 0).count(), 0);
    }

    #[test]
    fn names_beyond_the_bounds_are_not_kept() {
        let mut held = streams(&[]);
        assert_eq!(note(&mut held, 0, 0), Err(Refused));
        assert_eq!(note(&mut held, 0, 1 << 32), Err(Refused));
        // The first of 40 streams is the node's own.
        let kept = (0..100).filter(|&origin| note(&mut held, origin, 1).is_ok());
        assert_eq!(kept.count(), 39 + 1);
    }

    #[test]
    fn nobody_else_names_what_is_in_the_own_stream() {
        let mut held = streams(&[]);
        assert_eq!(note(&mut held, 99, 5), Ok(None));
        assert_eq!(held.digest(RANGES_MAX), []);
    }

    #[test]
    fn a_stream_with_many_gaps_leaves_room_in_a_digest_for_the_others() {
        let gappy = |origin| (1..=1_000).map(move |number| (origin, 2 * number));
        let held = streams(&Vec::from_iter((0..3).flat_map(gappy)));
        let ranges = Vec::from_iter(held.digest(1_500).iter().map(|stream| stream.beyond.len()));
        assert_eq!(ranges, [1_000, 500, STREAM_RANGES]);
    }

    /// Otherwise, a stream that a peer can't keep would fill every frame for that peer.
    #[test]
    fn any_stream_can_come_first_in_what_a_peer_lacks() {
        let held = streams(&[(0, 1), (1, 1), (2, 1)]);
        let mut leaders = Vec::new();
        for first in 1_000..1_004 {
            let mut origins = Vec::from_iter(held.lacking_in(&[], first).map(|it| it.id.origin.0));
            leaders.push(origins[0]);
            origins.sort_unstable();
            assert_eq!(origins, [0, 1, 2]);
        }
        assert!((0..3).all(|origin| leaders.contains(&origin)), "{leaders:?}");
    }
}
