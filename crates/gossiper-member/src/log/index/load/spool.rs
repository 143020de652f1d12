//! Keeps the heads of visible messages in little memory, from the scan of the folder until the replay.
//!
//! A node must be able to start in the memory that it has run in. So a head takes less here than its message will take
//! in the index, and the replay frees the heads as it goes. The fields of an operation stay as they are on disk, and only the
//! replay decodes them. A number stands for a key, and a digest for an idempotency key, because both can be a kilobyte long.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::sync::Arc;
use std::time::Duration;
use std::{iter, mem};

use super::key_names::{KeyNames, KeyNumber};
use crate::format::fields::{put_bytes, put_number, take_bytes, take_number};
use crate::format::meaning::{Attempt, Digest, Meaning, Subject};
use crate::format::record::{Layout, Lifetime};
use crate::log::index::entry::Head;
use crate::model::numbers::Position;
use crate::model::time::WallTime;

/// The most bytes in a run, unless it has only one head.
const RUN_BYTES: usize = if cfg!(test) { 256 } else { 16 << 10 };

/// The kinds of heads, and what follows the position, the time, the size, and the kind of each.
mod kind {
    /// Its lifetime plus 1, or 0.
    pub(super) const PLAIN: u64 = 0;
    /// The number of its key, its layout, and its fields.
    pub(super) const KEY: u64 = 1;
    /// The digest of its idempotency key, and its fields.
    pub(super) const REQUEST: u64 = 2;
    /// Its fields.
    pub(super) const TOPIC: u64 = 3;
}

/// A head, as the replay gets it. See [`Shown`](crate::log::index::topic::Shown).
pub(super) struct Spooled {
    pub(super) position: Position,
    pub(super) published: WallTime,
    pub(super) bytes: u32,
    pub(super) bare_bytes: u32,
    pub(super) meaning: Option<Meaning>,
    /// The key that it changes.
    pub(super) key: Option<(KeyNumber, Arc<str>)>,
    pub(super) attempt: Option<Attempt>,
    pub(super) lifetime: Option<Lifetime>,
}

/// Packs one head after the other, in the same memory.
#[derive(Debug, Default)]
pub(super) struct Packer {
    packed: Vec<u8>,
    fields: Vec<u8>,
}

impl Packer {
    /// Packs the head of a message with so many bytes. Also returns what its operation is about.
    pub(super) fn pack<'a>(
        &mut self,
        position: Position,
        head: &Head<'a>,
        bytes: u32,
        keys: &mut KeyNames,
    ) -> (&[u8], Option<Subject<'a>>) {
        let Self { packed, fields } = self;
        packed.clear();
        fields.clear();
        put_numbers(packed, [position.0, head.published.0 as u64, bytes.into()]);
        let subject = head.operation.and_then(|it| Subject::split_off(it.fields, fields));
        match subject.zip(head.operation.map(|it| it.layout)) {
            None => {
                put_numbers(
                    packed,
                    [kind::PLAIN, head.lifetime.map_or(0, |it| it.ms() as u64 + 1)],
                );
                return (packed, None);
            }
            Some((Subject::Key(key), Layout { fields_len, payload_start })) => {
                let number = keys.add(key).0;
                put_numbers(
                    packed,
                    [kind::KEY, number.into(), fields_len.into(), payload_start.into()],
                );
            }
            Some((Subject::Request(name), _)) => {
                put_number(packed, kind::REQUEST);
                packed.extend(Digest::of_request(head.topic, name).0);
            }
            Some((Subject::Topic, _)) => put_number(packed, kind::TOPIC),
        }
        put_bytes(packed, fields);
        (packed, subject)
    }
}

fn put_numbers<const N: usize>(out: &mut Vec<u8>, numbers: [u64; N]) {
    numbers.into_iter().for_each(|number| put_number(out, number));
}

/// Reads the rest of a head, after its position.
fn unpack(position: Position, run: &mut &[u8], keys: &mut KeyNames) -> Option<Spooled> {
    let mut head = Spooled {
        position,
        published: WallTime(take_number(run)? as i64),
        bytes: take_number(run)? as u32,
        bare_bytes: 0,
        meaning: None,
        key: None,
        attempt: None,
        lifetime: None,
    };
    match take_number(run)? {
        kind::PLAIN => {
            let ms = take_number(run)?.checked_sub(1);
            head.lifetime = ms.map(|ms| Lifetime::new(Duration::from_millis(ms)));
        }
        kind::KEY => {
            let mut next = || take_number(run).map(|number| number as u32);
            let number = KeyNumber(next()?);
            let layout = Layout { fields_len: next()?, payload_start: next()? };
            let key = keys.take(number);
            head.meaning = Meaning::decode_with(take_bytes(run)?, |_| key.clone()).ok()?;
            let meaning @ Meaning::Value { extras, .. } = head.meaning.as_ref()? else {
                return None;
            };
            (head.bare_bytes, head.attempt) = (layout.bare_len(meaning), extras.attempt);
            head.key = Some((number, key));
        }
        kind::REQUEST => {
            let key = Digest(run.split_off(..size_of::<Digest>())?.try_into().ok()?);
            head.meaning = Meaning::decode_with(take_bytes(run)?, |_| Arc::default()).ok()?;
            let Meaning::Request { hash, .. } = *head.meaning.as_ref()? else { return None };
            head.attempt = Some(Attempt { key, hash });
        }
        _ => head.meaning = Meaning::decode(take_bytes(run)?).ok()?,
    }
    Some(head)
}

/// The packed heads of one topic, in the order of writing. Positions rise within each run, and fall between two runs
/// where compaction has moved entries.
#[derive(Debug, Default)]
pub(super) struct Spool {
    runs: Vec<Vec<u8>>,
    last: Position,
}

/// A run during the replay. The run whose next head has the lowest position comes first, and then the run that was written first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    position: Position,
    number: usize,
    /// How many bytes are read. They include that position.
    read: usize,
    run: Vec<u8>,
}

impl Turn {
    /// Returns the next head, and whether it is the last one of the run.
    fn next(&mut self, keys: &mut KeyNames) -> (Spooled, bool) {
        let mut rest = &self.run[self.read..];
        let head = unpack(self.position, &mut rest, keys).expect("the scan has packed it");
        let next = take_number(&mut rest).map(Position);
        (self.position, self.read) = (next.unwrap_or(self.position), self.run.len() - rest.len());
        (head, next.is_none())
    }
}

impl Spool {
    /// Adds a [packed](Packer::pack) head.
    pub(super) fn add(&mut self, position: Position, head: &[u8]) {
        let has_risen = mem::replace(&mut self.last, position) < position;
        match self.runs.last_mut().filter(|run| has_risen && run.len() + head.len() <= RUN_BYTES) {
            Some(run) => {
                if run.capacity() < run.len() + head.len() {
                    run.reserve_exact((head.len() + run.len() / 4).min(RUN_BYTES - run.len()));
                }
                run.extend_from_slice(head);
            }
            None => {
                // A topic that has filled one run will probably fill the next, and growing in steps copies each byte five times.
                let has_filled_a_run = has_risen && !self.runs.is_empty();
                let mut run =
                    Vec::with_capacity(if has_filled_a_run { RUN_BYTES } else { head.len() });
                run.extend_from_slice(head);
                self.runs.reserve_exact(1);
                self.runs.push(run);
            }
        }
    }

    /// The heads in the order of their positions. Of several with one position, the last one that was written counts.
    pub(super) fn drain(self, keys: &mut KeyNames) -> impl Iterator<Item = Spooled> {
        let first_turn = |(number, run): (usize, Vec<u8>)| {
            let mut rest = &run[..];
            let position = Position(take_number(&mut rest)?);
            Some(Reverse(Turn { position, number, read: run.len() - rest.len(), run }))
        };
        let mut turns =
            BinaryHeap::from_iter(self.runs.into_iter().enumerate().filter_map(first_turn));
        iter::from_fn(move || {
            loop {
                let mut turn = turns.peek_mut()?;
                let (head, is_last) = turn.0.next(keys);
                if is_last {
                    drop(PeekMut::pop(turn))
                } else {
                    drop(turn)
                }
                if turns.peek().is_none_or(|next| next.0.position != head.position) {
                    return Some(head);
                }
            }
        })
    }
}
