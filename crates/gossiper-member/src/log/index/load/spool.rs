//! Keeps the heads of visible messages in little memory, from the scan of the folder until the replay.
//!
//! A node must be able to start in the memory that it has run in. So a head takes less here than its message will take
//! in the index, and the replay frees the heads as it goes.

use std::collections::BTreeMap;
use std::hash::BuildHasher as _;
use std::sync::Arc;
use std::time::Duration;
use std::{iter, mem};

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use crate::format::fields::{Malformed, Reader, put_bytes, put_number};
use crate::format::meaning::{Attempt, Digest, Meaning};
use crate::format::record::Lifetime;
use crate::log::index::entry::Head;
use crate::log::index::queue::Queue;
use crate::model::numbers::Position;
use crate::model::time::WallTime;

/// The most bytes in a run, unless it has only one head.
const RUN_BYTES: usize = if cfg!(test) { 256 } else { 16 << 10 };

/// A head, as the replay gets it. See [`Shown`](crate::log::index::topic::Shown).
pub(super) struct Spooled {
    pub(super) position: Position,
    pub(super) published: WallTime,
    pub(super) bytes: u32,
    pub(super) bare_bytes: u32,
    pub(super) meaning: Option<Meaning>,
    pub(super) attempt: Option<Attempt>,
    pub(super) lifetime: Option<Lifetime>,
}

/// Gives keys numbers, so that the changes of a key share its name with each other and with the index.
#[derive(Debug, Default)]
pub(super) struct KeyNames {
    /// Each name, and how many heads have it.
    names: Queue<(Arc<str>, usize)>,
    /// The hash and the number of each name. With the hashes, the table can grow without reading the names.
    numbers: HashTable<(u32, u32)>,
    hasher: RandomState,
}

impl KeyNames {
    fn add(&mut self, key: Arc<str>) -> u32 {
        // The table uses both ends of a hash.
        let widen = |hash: u32| u64::from(hash) << 32 | u64::from(hash);
        let (hash, next) = (self.hasher.hash_one(&key) as u32, self.names.len() as u32);
        let is_same = |it: &(u32, u32)| it.0 == hash && self.names[it.1 as usize].0 == key;
        let entry = self.numbers.entry(widen(hash), is_same, |it| widen(it.0));
        let (_, number) = *entry.or_insert((hash, next)).get();
        if number == next {
            self.names.push_back((key, 0));
        }
        self.names[number as usize].1 += 1;
        number
    }

    /// No more keys will be added.
    pub(super) fn close(&mut self) {
        self.numbers = HashTable::new();
    }

    fn take(&mut self, number: u64) -> Arc<str> {
        let (name, count) = &mut self.names[number as usize];
        *count -= 1;
        if *count == 0 { mem::take(name) } else { name.clone() }
    }
}

/// The encoded heads of one topic, in the order of writing. Positions rise within each run, and fall between two runs
/// where compaction has moved entries.
#[derive(Debug, Default)]
pub(super) struct Spool {
    runs: Vec<Vec<u8>>,
    last: Position,
    /// How many names this topic has added to [`KeyNames`]. That estimates its number of keys, which sizes the replay's hash table.
    pub(super) new_keys: usize,
}

impl Spool {
    /// Adds the head of a message with so many bytes.
    pub(super) fn add(
        &mut self,
        position: Position,
        head: Head<'_>,
        bytes: u32,
        keys: &mut KeyNames,
    ) {
        let mut out = Vec::with_capacity(64);
        let lifetime = head.lifetime.map_or(0, |it| it.ms() as u64 + 1);
        for number in [position.0, head.published.0 as u64, bytes.into(), lifetime] {
            put_number(&mut out, number);
        }
        let known_keys = keys.names.len();
        match head.meaning {
            None => put_bytes(&mut out, &[]),
            Some(meaning) => put_meaning(&mut out, meaning, head.topic, head.bare_bytes, keys),
        }
        self.new_keys += keys.names.len() - known_keys;
        let has_risen = mem::replace(&mut self.last, position) < position;
        match self.runs.last_mut().filter(|run| has_risen && run.len() + out.len() <= RUN_BYTES) {
            Some(run) => {
                if run.capacity() < run.len() + out.len() {
                    run.reserve_exact((out.len() + run.len() / 4).min(RUN_BYTES - run.len()));
                }
                run.extend(out);
            }
            None => {
                // A topic that has filled one run will probably fill the next, and growing in steps copies each byte five times.
                let has_filled_a_run = has_risen && !self.runs.is_empty();
                let mut run =
                    Vec::with_capacity(if has_filled_a_run { RUN_BYTES } else { out.len() });
                run.extend(out);
                self.runs.reserve_exact(1);
                self.runs.push(run);
            }
        }
    }

    /// The heads in the order of their positions. Of several with one position, the last one that was written counts.
    pub(super) fn drain(self, keys: &mut KeyNames) -> impl Iterator<Item = Spooled> {
        let turn = |(number, mut run): (usize, Reader)| {
            Some(((Position(run.number().ok()?), number), run))
        };
        let runs = self.runs.into_iter().map(|run| Reader(run.into()));
        let mut turns = BTreeMap::from_iter(runs.enumerate().filter_map(turn));
        iter::from_fn(move || {
            loop {
                let ((position, number), mut run) = turns.pop_first()?;
                let head = take(position, &mut run, keys).expect("the spool has encoded it");
                turns.extend(turn((number, run)));
                if turns.first_key_value().is_none_or(|(next, _)| next.0 != position) {
                    return Some(head);
                }
            }
        })
    }
}

/// A number stands for a key, and a digest for an idempotency key. Both can be a kilobyte long.
fn put_meaning(
    out: &mut Vec<u8>,
    mut meaning: Meaning,
    topic: &str,
    bare_bytes: u32,
    keys: &mut KeyNames,
) {
    let (attempt, mut rest) = (meaning.attempt(topic), Vec::new());
    match &mut meaning {
        Meaning::Value { key, .. } => {
            put_number(&mut rest, keys.add(mem::take(key)).into());
            put_number(&mut rest, bare_bytes.into());
        }
        Meaning::Request { name, .. } => {
            *name = Arc::default();
            rest.extend(attempt.expect("each request is an attempt").key.0);
        }
        Meaning::Clear { .. } => {}
    }
    put_bytes(out, &meaning.encode());
    out.extend(rest);
}

fn take(position: Position, run: &mut Reader, keys: &mut KeyNames) -> Result<Spooled, Malformed> {
    let (published, bytes) = (WallTime(run.number()? as i64), run.number()? as u32);
    let lifetime = run.number()?.checked_sub(1).map(|ms| Lifetime::new(Duration::from_millis(ms)));
    let (mut meaning, mut bare_bytes) = (Meaning::decode(Reader(run.bytes()?))?, 0);
    let attempt = match &mut meaning {
        Some(Meaning::Value { key, extras, .. }) => {
            (*key, bare_bytes) = (keys.take(run.number()?), run.number()? as u32);
            extras.attempt
        }
        Some(Meaning::Request { hash, .. }) => {
            Some(Attempt { key: Digest(run.array()?), hash: *hash })
        }
        Some(Meaning::Clear { .. }) | None => None,
    };
    Ok(Spooled { position, published, bytes, bare_bytes, meaning, attempt, lifetime })
}
