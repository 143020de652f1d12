//! The idempotency keys of the last hour, in the groups in which they are stored, sent, and forgotten.
//!
//! A key comes from its message, or from a peer if the node has missed that message. A start finds it in its message,
//! or in a block that the [writer](crate::log::write) has stored before it deleted the message's segment.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use gossiper_core::RumorId;

use super::{Attempts, Claim, KEPT_MS, Prefix, Write};
use crate::format::attempts::{Aged, LISTED_MAX};
use crate::format::meaning::Attempt;
use crate::log::Log;
use crate::log::index::age::Second;
use crate::model::ranges::{Ranges, StreamId, stream_of};
use crate::model::time::LogTime;
use crate::store::Location;

/// About how much memory a key takes: 48 bytes for its claim, and 8 in its block.
pub(crate) const KEY_BYTES: u64 = 64;
/// How many keys a block has at most. Its entry then has less than 16 KiB.
const BLOCK_KEYS: usize = if cfg!(test) { 8 } else { 256 };
/// No limit takes the newest keys. It would otherwise take a whole block with a single key too many.
const KEYS_MIN: usize = 16 * BLOCK_KEYS;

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

/// Numbers the blocks in the order in which they began. It means nothing after a restart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct BlockNumber(NonZeroU32);

/// The lowest and the highest sequence number that a block has of a stream.
#[derive(Clone, Copy, Debug)]
struct Span {
    stream: StreamId,
    first: u64,
    last: u64,
}

/// Keys that have arrived one after the other.
#[derive(Debug, Default)]
struct Block {
    /// They lead to all claims with this block's number.
    keys: Vec<Prefix>,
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
    fn push(&mut self, prefix: Prefix, id: RumorId, time: Second) {
        let (stream, sequence) = (stream_of(id), id.sequence);
        match self.spans.iter_mut().rfind(|span| span.stream == stream) {
            Some(span) => {
                (span.first, span.last) = (span.first.min(sequence), span.last.max(sequence));
            }
            None => self.spans.push(Span { stream, first: sequence, last: sequence }),
        }
        self.keys.push(prefix);
        self.newest = self.newest.max(time);
    }
}

/// Invariants: only the last block can be open, and `count` sums up the keys of all.
#[derive(Debug, Default)]
pub(super) struct Blocks {
    all: BTreeMap<BlockNumber, Block>,
    /// The number of blocks that were opened since the start.
    begun: u32,
    count: usize,
    evicted: u64,
}

impl Blocks {
    fn next_number(&mut self) -> BlockNumber {
        self.begun += 1;
        BlockNumber(NonZeroU32::new(self.begun).expect("it has just risen"))
    }

    /// Adds a key to the open block, and returns the number of that block.
    pub(super) fn push(&mut self, prefix: Prefix, id: RumorId, time: Second) -> BlockNumber {
        let number = match self.all.last_key_value() {
            Some((&last, block)) if block.state == State::Open => last,
            _ => self.next_number(),
        };
        let block = self.all.entry(number).or_default();
        block.push(prefix, id, time);
        self.count += 1;
        if block.keys.len() == BLOCK_KEYS {
            block.state = State::Sealed;
        }
        number
    }
}

impl Write {
    fn of(Aged { attempt, id, age_s }: Aged, now: LogTime) -> Self {
        Self { attempt, id, time: Second::of(now - i64::from(age_s) * 1_000) }
    }
}

impl Attempts {
    pub(crate) fn usage(&self) -> AttemptsUsage {
        let count = self.blocks.count as u64;
        AttemptsUsage { count, bytes: count * KEY_BYTES, evicted: self.blocks.evicted }
    }

    fn in_block(&self, number: BlockNumber) -> Vec<Claim> {
        let mut keys = self.blocks.all.get(&number).map_or(Vec::new(), |block| block.keys.clone());
        keys.sort_unstable();
        keys.dedup();
        let claims = keys.into_iter().flat_map(|prefix| self.with_prefix(prefix));
        claims.filter(|claim| claim.block == Some(number)).copied().collect()
    }

    /// Takes in a stored block, whose ages count from `written`. Returns whether any of its keys is needed.
    pub(crate) fn restore(
        &mut self,
        location: Location,
        keys: Vec<Aged>,
        written: LogTime,
        now: LogTime,
    ) -> bool {
        let number = self.blocks.next_number();
        let mut block = Block { state: State::Stored(location), ..Block::default() };
        for write in keys.into_iter().map(|key| Write::of(key, written)) {
            let (mut claim, _) = self.claim_of(write);
            // A start finds a block twice while compaction moves it.
            if claim.block.is_none() && claim.is_recent(now) {
                claim.block = Some(number);
                block.push(claim.slot.0, write.id, write.time);
            }
            self.put(claim);
        }
        if block.keys.is_empty() {
            return false;
        }
        self.blocks.count += block.keys.len();
        self.blocks.all.insert(number, block);
        true
    }

    /// Takes in a key from a peer. It comes too late if subscribers may have got another message with that key.
    fn learn(&mut self, write: Write, now: LogTime) {
        let is_twin = |claim: &Claim| claim.is_retained() && claim.hash == write.attempt.hash;
        if !self.of(write.attempt.key).any(is_twin) {
            let (claim, _) = self.claim_of(write);
            self.has_unstored |= claim.block.is_none();
            let time = if claim.block.is_some() { claim.time } else { write.time };
            self.put_remembered(Claim { time, ..claim }, now);
        }
    }

    /// The blocks whose keys have all expired.
    pub(crate) fn expired(&self, now: LogTime) -> Vec<BlockNumber> {
        let expired = self.blocks.all.iter().filter(|(_, it)| now - it.newest.start() > KEPT_MS);
        expired.map(|(&number, _)| number).collect()
    }

    /// The oldest blocks, without which at most `max` keys are left. They count as evicted.
    pub(crate) fn surplus(&mut self, max: usize) -> Vec<BlockNumber> {
        let Blocks { all, count, evicted, .. } = &mut self.blocks;
        let (mut left, mut surplus) = (*count, Vec::new());
        if left <= max.max(KEYS_MIN) {
            return surplus;
        }
        let mut by_age = Vec::from_iter(all.iter());
        by_age.sort_by_key(|(_, block)| block.newest);
        for (&number, block) in by_age {
            if left <= max.max(KEYS_MIN) {
                break;
            }
            left -= block.keys.len();
            surplus.push(number);
        }
        *evicted += (*count - left) as u64;
        surplus
    }

    /// Forgets a block, and returns its entry on disk.
    pub(crate) fn remove(&mut self, number: BlockNumber) -> Option<Location> {
        for claim in self.in_block(number) {
            self.put(Claim { block: None, ..claim });
        }
        let block = self.blocks.all.remove(&number)?;
        self.blocks.count -= block.keys.len();
        match block.state {
            State::Stored(location) => Some(location),
            State::Open | State::Sealed => None,
        }
    }

    /// Seals the blocks that aren't on disk, and returns them.
    pub(crate) fn seal(&mut self) -> Vec<BlockNumber> {
        let mut unstored = Vec::new();
        for (&number, block) in &mut self.blocks.all {
            if !matches!(block.state, State::Stored(_)) {
                block.state = State::Sealed;
                block.keys.shrink_to_fit();
                unstored.push(number);
            }
        }
        unstored
    }

    /// The keys of a block that are still recent, with their ages at this time.
    pub(crate) fn list(&self, number: BlockNumber, now: LogTime) -> Vec<Aged> {
        let aged = |claim: Claim| Aged {
            attempt: Attempt { key: claim.digest(), hash: claim.hash },
            id: self.id(&claim),
            age_s: ((now - claim.time.start()).max(0) / 1_000) as u32,
        };
        let recent = self.in_block(number).into_iter().filter(|claim| claim.is_recent(now));
        let mut keys = Vec::from_iter(recent.map(aged));
        // Keys of one stream in a row take fewer bytes.
        keys.sort_unstable_by_key(|key| key.id);
        keys
    }

    /// A sealed block is at this location on disk now, or nowhere.
    pub(crate) fn locate(&mut self, number: BlockNumber, location: Option<Location>) {
        if let Some(block) = self.blocks.all.get_mut(&number) {
            debug_assert!(block.state != State::Open);
            block.state = location.map_or(State::Sealed, State::Stored);
        }
    }

    /// The blocks in a segment, by their locations.
    pub(crate) fn stored_in(&self, file: u32) -> BTreeMap<Location, BlockNumber> {
        let stored = self.blocks.all.iter().filter_map(|(&number, block)| match block.state {
            State::Stored(location) if location.file == file => Some((location, number)),
            _ => None,
        });
        stored.collect()
    }
}

impl Log {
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
        let is_wanted = |key: &Aged| {
            let (stream, sequence) = (stream_of(key.id), key.id.sequence);
            has_any(Span { stream, first: sequence, last: sequence })
        };
        let now = self.sources().log_time();
        let (index, mut keys) = (self.lock(), Vec::new());
        let first = NonZeroU32::new(cursor.try_into().unwrap_or(u32::MAX));
        let blocks =
            index.attempts.blocks.all.range(BlockNumber(first.unwrap_or(NonZeroU32::MIN))..);
        let mut examined = 0;
        for (&number, block) in blocks.filter(|(_, it)| it.spans.iter().copied().any(has_any)) {
            examined += block.keys.len();
            if examined > LISTED_MAX {
                return (keys, Some(number.0.get().into()));
            }
            keys.extend(index.attempts.list(number, now).into_iter().filter(is_wanted));
        }
        (keys, None)
    }

    /// Takes in keys from a peer. The writer stores them with its next write.
    pub fn learn_attempts(&self, keys: &[Aged]) {
        let now = self.sources().log_time();
        let attempts = &mut self.lock().attempts;
        for &key in keys {
            attempts.learn(Write::of(key, now), now);
        }
    }
}
