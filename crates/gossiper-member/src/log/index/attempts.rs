//! The idempotency keys of the last hour, apart from their messages.

use std::collections::BTreeMap;

use gossiper_core::RumorId;

use super::Log;
use super::topic::Shown;
use crate::format::meaning::{Attempt, Digest, HOUR_MS, Meaning};
use crate::model::ranges::{StreamId, stream_of};
use crate::model::time::LogTime;

/// How long a key stays. The extra minute covers the differences between the nodes' clocks.
pub(crate) const KEPT_MS: i64 = HOUR_MS + 60_000;
/// How many keys a block has at most.
const BLOCK_KEYS: usize = 1_024;

/// The first write with an idempotency key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Remembered {
    pub(crate) attempt: Attempt,
    pub(crate) id: RumorId,
    /// When it was published, rounded up to a second.
    pub(crate) time: LogTime,
}

/// The same in 40 bytes.
#[derive(Clone, Copy, Debug)]
struct Packed {
    attempt: Attempt,
    sequence: u64,
    time_s: u32,
    /// An index into the streams of its block.
    stream: u32,
}

/// Keys that have arrived one after the other. They are forgotten together.
#[derive(Debug, Default)]
struct Block {
    keys: Vec<Packed>,
    streams: Vec<StreamId>,
    newest: LogTime,
}

impl Block {
    fn push(&mut self, Remembered { attempt, id, time }: Remembered) {
        let stream =
            self.streams.iter().rposition(|&it| it == stream_of(id)).unwrap_or_else(|| {
                self.streams.push(stream_of(id));
                self.streams.len() - 1
            });
        let time_s = u32::try_from((time.0.max(0) as u64).div_ceil(1_000)).unwrap_or(u32::MAX);
        self.keys.push(Packed { attempt, sequence: id.sequence, time_s, stream: stream as u32 });
        self.newest = self.newest.max(time);
    }

    fn get(&self, index: usize) -> Remembered {
        let Packed { attempt, sequence, time_s, stream } = self.keys[index];
        let (origin, incarnation) = self.streams[stream as usize];
        let time = LogTime(i64::from(time_s) * 1_000);
        Remembered { attempt, id: RumorId { origin, incarnation, sequence }, time }
    }
}

/// Where a key is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Spot {
    block: u32,
    index: u32,
}

/// Remembers each idempotency key for an hour, whatever happens to its message.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// By rising numbers. Only the last one takes more keys.
    blocks: BTreeMap<u32, Block>,
    /// By the first half of each digest. The block has the whole one.
    spots: BTreeMap<u64, Spot>,
}

impl Attempts {
    pub(crate) fn get(&self, key: Digest, now: LogTime) -> Option<Remembered> {
        let spot = self.spots.get(&short(key))?;
        let known = self.blocks[&spot.block].get(spot.index as usize);
        Some(known).filter(|known| known.attempt.key == key && now - known.time <= KEPT_MS)
    }

    pub(crate) fn on_shown(&mut self, topic: &str, shown: &Shown, now: LogTime) {
        if let Some(meaning @ Meaning::Value { .. }) = &shown.meaning
            && let Some(attempt) = meaning.attempt(topic)
        {
            let time = shown.ahead_ms.map_or(now, |ahead| shown.published.to_log(ahead).min(now));
            self.add(Remembered { attempt, id: shown.id, time }, now);
        }
    }

    /// Remembers a write, unless it is too old, or its key is taken.
    pub(crate) fn add(&mut self, write: Remembered, now: LogTime) {
        if now - write.time > KEPT_MS || self.get(write.attempt.key, now).is_some() {
            return;
        }
        let number = match self.blocks.last_key_value() {
            Some((&last, block)) if block.keys.len() < BLOCK_KEYS => last,
            last => last.map_or(0, |(&last, _)| last + 1),
        };
        let block = self.blocks.entry(number).or_default();
        let spot = Spot { block: number, index: block.keys.len() as u32 };
        self.spots.insert(short(write.attempt.key), spot);
        block.push(write);
    }

    pub(crate) fn expire(&mut self, now: LogTime) {
        self.blocks.retain(|&number, block| {
            if now - block.newest <= KEPT_MS {
                return true;
            }
            for key in block.keys.iter().map(|it| short(it.attempt.key)) {
                if self.spots.get(&key).is_some_and(|spot| spot.block == number) {
                    self.spots.remove(&key);
                }
            }
            false
        });
    }
}

fn short(key: Digest) -> u64 {
    u128::from_le_bytes(key.0) as u64
}

impl Log {
    /// The id and the hash of the first write with the same idempotency key as this one.
    pub fn first_attempt(&self, topic: &str, meaning: &Meaning) -> Option<(RumorId, u64)> {
        if let Meaning::Request { name, .. } = meaning {
            return self.request(topic, name);
        }
        let (key, now) = (meaning.attempt(topic)?.key, self.sources().log_time());
        self.lock().attempts.get(key, now).map(|first| (first.id, first.attempt.hash))
    }
}
