//! The idempotency keys of the last hour, apart from their messages.

use std::collections::{BTreeMap, BTreeSet};

use gossiper_core::RumorId;

use super::Log;
use super::age::Second;
use crate::format::attempts::{Aged, LISTED_MAX};
use crate::format::meaning::{Attempt, Digest, Draft, HOUR_MS};
use crate::model::ranges::{Ranges, StreamId, stream_of};
use crate::model::time::LogTime;
use crate::store::Location;

/// How long a key stays. The extra minute covers the differences between the nodes' clocks.
pub(crate) const KEPT_MS: i64 = HOUR_MS + 60_000;
/// About how much memory a key takes: 40 bytes in its block, and the rest in the index.
pub(crate) const KEY_BYTES: u64 = 64;
/// How many keys a block has at most. Its entry then has less than 16 KiB.
const BLOCK_KEYS: usize = if cfg!(test) { 8 } else { 256 };
/// No limit takes the newest keys. It would otherwise take a whole block with a single key too many.
const KEYS_MIN: usize = 16 * BLOCK_KEYS;

/// The first write with an idempotency key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct First {
    pub(crate) attempt: Attempt,
    pub(crate) id: RumorId,
    /// When it was published. A block keeps only the second.
    pub(crate) time: LogTime,
}

impl First {
    fn of(Aged { attempt, id, age_s }: Aged, now: LogTime) -> Self {
        Self { attempt, id, time: now - i64::from(age_s) * 1_000 }
    }

    fn aged(self, now: LogTime) -> Aged {
        let age_s = u32::try_from((now - self.time).max(0) / 1_000).unwrap_or(u32::MAX);
        Aged { attempt: self.attempt, id: self.id, age_s }
    }

    fn is_over(&self, now: LogTime) -> bool {
        now - self.time > KEPT_MS
    }
}

/// The same in a block.
#[derive(Clone, Copy, Debug)]
struct Packed {
    attempt: Attempt,
    sequence: u64,
    time: Second,
    /// An index into the spans of its block.
    span: u32,
}

/// The lowest and the highest sequence number that a block has of a stream.
#[derive(Clone, Copy, Debug)]
struct Span {
    stream: StreamId,
    first: u64,
    last: u64,
}

/// Keys that have arrived one after the other. They are stored together, and forgotten together.
#[derive(Debug, Default)]
struct Block {
    keys: Vec<Packed>,
    spans: Vec<Span>,
    newest: Second,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum State {
    /// It takes more keys until it is full.
    #[default]
    Open,
    /// It takes no more keys, and isn't on disk.
    Sealed,
    Stored(Location),
}

impl Block {
    fn push(&mut self, First { attempt, id, time }: First) {
        let (stream, sequence, time) = (stream_of(id), id.sequence, Second::of(time));
        let at = self.spans.iter().rposition(|span| span.stream == stream).unwrap_or_else(|| {
            self.spans.push(Span { stream, first: sequence, last: sequence });
            self.spans.len() - 1
        });
        let span = &mut self.spans[at];
        span.first = span.first.min(sequence);
        span.last = span.last.max(sequence);
        self.keys.push(Packed { attempt, sequence, time, span: at as u32 });
        self.newest = self.newest.max(time);
    }

    fn get(&self, index: usize) -> First {
        let Packed { attempt, sequence, time, span } = self.keys[index];
        let (origin, incarnation) = self.spans[span as usize].stream;
        First { attempt, id: RumorId { origin, incarnation, sequence }, time: time.start() }
    }

    fn iter(&self) -> impl Iterator<Item = First> {
        (0..self.keys.len()).map(|index| self.get(index))
    }
}

/// Numbers the blocks in the order in which they began. It means nothing after a restart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct BlockNumber(u32);

/// Where a key is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Spot {
    block: BlockNumber,
    index: u32,
}

/// The size of the idempotency keys of the last hour.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AttemptsUsage {
    /// How many the node remembers.
    pub count: u64,
    /// About how much memory they take.
    pub bytes: u64,
    /// How many it has forgotten early since the start, for lack of space.
    pub evicted: u64,
}

/// Remembers each idempotency key for an hour, whatever happens to its message.
///
/// A key comes from its message, or from a peer if the node has missed that. A start finds it in its message,
/// or in a block that the [writer](crate::log::write) has stored before it deleted the message's segment.
/// While a message is retained, its topic's [`Requests`](super::requests::Requests) have the key, too, and
/// for longer than the hour.
///
/// Invariants: every spot leads to a key, only the last block can be open, and `count` sums up the blocks.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    blocks: BTreeMap<BlockNumber, Block>,
    next_block: BlockNumber,
    /// By the first half of each digest. Two digests with the same half are too rare to keep both.
    spots: BTreeMap<u64, Spot>,
    count: usize,
    evicted: u64,
    /// Whether a key from a peer may be only in memory.
    pub(crate) has_learned: bool,
}

impl Attempts {
    pub(crate) fn usage(&self) -> AttemptsUsage {
        let count = self.count as u64;
        AttemptsUsage { count, bytes: count * KEY_BYTES, evicted: self.evicted }
    }

    pub(crate) fn get(&self, key: Digest, now: LogTime) -> Option<First> {
        let spot = self.spots.get(&half(key))?;
        let first = self.blocks[&spot.block].get(spot.index as usize);
        Some(first).filter(|first| first.attempt.key == key && !first.is_over(now))
    }

    /// Remembers a write, unless its key is taken. Returns whether it wasn't.
    pub(crate) fn add(&mut self, write: First, now: LogTime) -> bool {
        self.get(write.attempt.key, now).is_none() && self.replace(write, now)
    }

    /// Remembers a write instead of an earlier one with its key. Returns whether it is young enough.
    pub(crate) fn replace(&mut self, write: First, now: LogTime) -> bool {
        if write.is_over(now) {
            return false;
        }
        let number = match self.blocks.last_key_value() {
            Some((&last, block)) if block.state == State::Open => last,
            _ => self.begin_block(),
        };
        let block = self.blocks.entry(number).or_default();
        let spot = Spot { block: number, index: block.keys.len() as u32 };
        self.spots.insert(half(write.attempt.key), spot);
        block.push(write);
        self.count += 1;
        if block.keys.len() == BLOCK_KEYS {
            block.state = State::Sealed;
        }
        true
    }

    fn begin_block(&mut self) -> BlockNumber {
        let number = self.next_block;
        self.next_block.0 += 1;
        number
    }

    /// Takes in a stored block, whose ages count from `written`. Returns whether any of its keys is needed.
    pub(crate) fn restore(
        &mut self,
        location: Location,
        keys: Vec<Aged>,
        written: LogTime,
        now: LogTime,
    ) -> bool {
        let number = self.begin_block();
        let mut block = Block { state: State::Stored(location), ..Block::default() };
        for write in keys.into_iter().map(|key| First::of(key, written)) {
            // Compaction changes the order of the blocks. A key that was free again has its later write.
            let known = self.spots.get(&half(write.attempt.key)).filter(|it| it.block != number);
            let known = known.map(|spot| self.blocks[&spot.block].get(spot.index as usize));
            if !write.is_over(now)
                && known.is_none_or(|it| (it.time, it.id) < (write.time, write.id))
            {
                let spot = Spot { block: number, index: block.keys.len() as u32 };
                self.spots.insert(half(write.attempt.key), spot);
                block.push(write);
            }
        }
        if block.keys.is_empty() {
            return false;
        }
        self.count += block.keys.len();
        self.blocks.insert(number, block);
        true
    }

    /// The blocks whose keys have all expired.
    pub(crate) fn expired(&self, now: LogTime) -> Vec<BlockNumber> {
        let expired = self.blocks.iter().filter(|(_, block)| now - block.newest.start() > KEPT_MS);
        expired.map(|(&number, _)| number).collect()
    }

    /// The oldest blocks, without which at most `max` keys are left. They count as evicted.
    pub(crate) fn surplus(&mut self, max: usize) -> Vec<BlockNumber> {
        let (mut left, mut surplus) = (self.count, Vec::new());
        if left <= max.max(KEYS_MIN) {
            return surplus;
        }
        let mut by_age = Vec::from_iter(self.blocks.iter());
        by_age.sort_by_key(|(_, block)| block.newest);
        for (&number, block) in by_age {
            if left <= max.max(KEYS_MIN) {
                break;
            }
            left -= block.keys.len();
            surplus.push(number);
        }
        self.evicted += (self.count - left) as u64;
        surplus
    }

    /// Forgets a block, and returns its entry on disk.
    pub(crate) fn remove(&mut self, number: BlockNumber) -> Option<Location> {
        let block = self.blocks.remove(&number)?;
        for key in block.keys.iter().map(|it| half(it.attempt.key)) {
            if self.spots.get(&key).is_some_and(|spot| spot.block == number) {
                self.spots.remove(&key);
            }
        }
        self.count -= block.keys.len();
        debug_assert!(self.spots.len() <= self.count);
        match block.state {
            State::Stored(location) => Some(location),
            State::Open | State::Sealed => None,
        }
    }

    /// Seals the blocks that aren't on disk, and returns them.
    pub(crate) fn seal(&mut self) -> Vec<BlockNumber> {
        let mut unstored = Vec::new();
        for (&number, block) in &mut self.blocks {
            if !matches!(block.state, State::Stored(_)) {
                block.state = State::Sealed;
                block.keys.shrink_to_fit();
                unstored.push(number);
            }
        }
        unstored
    }

    /// The keys of a block, with their ages at this time.
    pub(crate) fn list(&self, number: BlockNumber, now: LogTime) -> Vec<Aged> {
        self.blocks[&number].iter().map(|write| write.aged(now)).collect()
    }

    /// A sealed block is at this location on disk now, or nowhere.
    pub(crate) fn locate(&mut self, number: BlockNumber, location: Option<Location>) {
        if let Some(block) = self.blocks.get_mut(&number) {
            debug_assert!(block.state != State::Open);
            block.state = location.map_or(State::Sealed, State::Stored);
        }
    }

    /// The blocks in a segment, by their locations.
    pub(crate) fn stored_in(&self, file: u32) -> BTreeMap<Location, BlockNumber> {
        let stored = self.blocks.iter().filter_map(|(&number, block)| match block.state {
            State::Stored(location) if location.file == file => Some((location, number)),
            _ => None,
        });
        stored.collect()
    }
}

fn half(key: Digest) -> u64 {
    u128::from_le_bytes(key.0) as u64
}

impl Log {
    /// The id and the hash of the first write with the same idempotency key as this one.
    pub fn first_attempt(&self, topic: &str, meaning: &Draft) -> Option<(RumorId, u64)> {
        let (key, now) = (meaning.attempt(topic)?.key, self.sources().log_time());
        let index = self.lock();
        let mut first = index.attempts.get(key, now);
        if let (Draft::Request { name, .. }, Some(topic)) = (meaning, index.topics.get(topic)) {
            if let Some(request) = topic.requests().and_then(|requests| requests.get(name)) {
                return Some((request.ids[0], request.hash));
            }
            first.take_if(|first| topic.removal().covers(first.id));
        }
        first.map(|first| (first.id, first.attempt.hash))
    }

    /// The size of the idempotency keys of the last hour.
    pub fn attempts_usage(&self) -> AttemptsUsage {
        self.lock().attempts.usage()
    }

    /// The keys of these messages from a cursor on, which begins at 0. Also returns the next cursor, if there
    /// may be more.
    ///
    /// The keys of streams that aren't `listed` in digests come, too, because no peer can know to ask for them.
    pub fn attempts_of(
        &self,
        messages: &BTreeMap<StreamId, Ranges>,
        listed: &BTreeSet<StreamId>,
        cursor: u64,
    ) -> (Vec<Aged>, Option<u64>) {
        let has_any = |span: Span| {
            let ranges = messages.get(&span.stream);
            ranges.is_some_and(|it| it.overlaps(span.first, span.last))
                || !listed.contains(&span.stream)
        };
        let is_wanted = |write: &First| {
            let (stream, sequence) = (stream_of(write.id), write.id.sequence);
            has_any(Span { stream, first: sequence, last: sequence })
        };
        let now = self.sources().log_time();
        let (index, mut keys) = (self.lock(), Vec::new());
        let blocks =
            index.attempts.blocks.range(BlockNumber(cursor.try_into().unwrap_or(u32::MAX))..);
        let mut examined = 0;
        for (number, block) in blocks.filter(|(_, it)| it.spans.iter().copied().any(has_any)) {
            examined += block.keys.len();
            if examined > LISTED_MAX {
                return (keys, Some(number.0.into()));
            }
            let wanted = block.iter().filter(|write| is_wanted(write) && !write.is_over(now));
            keys.extend(wanted.map(|write| write.aged(now)));
        }
        (keys, None)
    }

    /// Takes in keys from a peer. The writer stores them within a tick.
    pub fn learn_attempts(&self, keys: &[Aged]) {
        let now = self.sources().log_time();
        let attempts = &mut self.lock().attempts;
        for &key in keys {
            attempts.has_learned |= attempts.add(First::of(key, now), now);
        }
    }
}
