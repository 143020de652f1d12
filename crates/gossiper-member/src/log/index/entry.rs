//! How a message is stored.

use std::io;

use bytes::{Buf as _, Bytes};
use gossiper_core::{NodeId, RumorId};
use smallvec::SmallVec;

use crate::format::meaning::MEANINGS;
use crate::format::record::{Lifetime, Operation, Record};
use crate::model::numbers::{Offset, Position};
use crate::model::time::WallTime;
use crate::store::{Location, Store};

/// The kind of a message's entry in the store. Five numbers come first, and then the record as it came.
///
/// | bytes | what |
/// | --- | --- |
/// | 8 | offset |
/// | 8 | position, or 0 if the message is hidden |
/// | 8, 8, 8 | origin, incarnation, sequence |
const MESSAGE: u8 = 16;
/// The same with a [`Meaning`](crate::format::meaning::Meaning). Version 0.2 would let values expire, so it must refuse the folder.
const MEANINGFUL: u8 = 128;
/// The same for a [preview](super::previews), which has no position. Earlier versions skip it.
pub(crate) const PREVIEW: u8 = 17;
const NUMBERS_BYTES: usize = 40;
/// The entry's head has the record's part before the payload, for the index. This is more than
/// topic, time, and meaning take.
const HEAD_MAX: usize = 4 << 10;

/// A message in the log. It replaces an earlier one with the same offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Where it is in the log.
    pub offset: Offset,
    /// `None` while it is hidden.
    pub position: Option<Position>,
    /// Its id.
    pub id: RumorId,
    /// The message itself.
    pub record: Record,
}

impl Entry {
    /// Appends it to a store, and returns where it is.
    pub fn append_to(&self, store: &mut Store) -> io::Result<Location> {
        self.append_as(if self.record.format() < MEANINGS { MESSAGE } else { MEANINGFUL }, store)
    }

    /// The same for a preview.
    pub(crate) fn append_preview_to(&self, store: &mut Store) -> io::Result<Location> {
        self.append_as(PREVIEW, store)
    }

    /// Whether it sets or removes a key, or removes a topic.
    pub(crate) fn changes_keys(&self) -> bool {
        self.record.meaning().is_some_and(|meaning| meaning.changes_keys())
    }

    fn append_as(&self, kind: u8, store: &mut Store) -> io::Result<Location> {
        let RumorId { origin, incarnation, sequence } = self.id;
        let mut head = SmallVec::<u8, 256>::new();
        for number in
            [self.offset.0, self.position.map_or(0, |it| it.0), origin.0, incarnation, sequence]
        {
            head.extend_from_slice_copy(&number.to_le_bytes());
        }
        let (bytes, split) = (self.record.as_bytes(), self.record.payload_start().min(HEAD_MAX));
        head.extend_from_slice_copy(&bytes[..split]);
        let body = bytes.slice(split..);
        store.append(kind, &head, &body)
    }

    /// Reads what the store returns.
    pub fn decode(mut entry: Bytes) -> io::Result<Self> {
        let head = Head::decode(MESSAGE, &entry).ok_or(io::ErrorKind::InvalidData)?;
        let Head { offset, position, id, .. } = head;
        entry.advance(NUMBERS_BYTES);
        let record = Record::from_bytes(entry).map_err(io::Error::other)?;
        Ok(Self { offset, position, id, record })
    }
}

/// The parts of an entry that the index needs.
pub struct Head<'a> {
    /// Where it is in the log.
    pub offset: Offset,
    /// `None` while it is hidden.
    pub position: Option<Position>,
    /// Its id.
    pub id: RumorId,
    /// The name of its topic.
    pub topic: &'a str,
    /// By its publisher's clock.
    pub published: WallTime,
    /// Its operation on the topic. Only those who need the operation decode it.
    pub(super) operation: Option<Operation<'a>>,
    /// How long it lives, if it is short-lived.
    pub lifetime: Option<Lifetime>,
}

impl<'a> Head<'a> {
    /// Later versions may have other kinds of entries.
    pub fn decode(kind: u8, mut head: &'a [u8]) -> Option<Self> {
        let operation = match kind {
            MESSAGE => None,
            MEANINGFUL | PREVIEW => Operation::in_head(head.get(NUMBERS_BYTES..)?),
            _ => return None,
        };
        let (topic, time_ms) = Record::topic_and_time(head.get(NUMBERS_BYTES..)?)?;
        let lifetime = Record::lifetime_in(&head[NUMBERS_BYTES..]);
        let (offset, position) = (Offset(head.get_u64_le()), Position(head.get_u64_le()));
        let position = (position != Position::START).then_some(position);
        let origin = NodeId(head.get_u64_le());
        let id = RumorId { origin, incarnation: head.get_u64_le(), sequence: head.get_u64_le() };
        Some(Self {
            offset,
            position,
            id,
            topic,
            published: WallTime(time_ms as i64),
            operation,
            lifetime,
        })
    }
}

/// The head of the entry that has the [bare](Record::bare) form of the value with this head. It needs no body.
pub(crate) fn bare_head(head: &[u8]) -> Option<Bytes> {
    let (numbers, record) = head.split_at_checked(NUMBERS_BYTES)?;
    let record = Record::from_bytes(Bytes::copy_from_slice(record)).ok()?;
    Some([numbers, record.bare().as_bytes()].concat().into())
}

/// Whether an entry has a short-lived message, whose payload must not stay on the disk.
pub(crate) fn is_short_lived(kind: u8, head: &[u8]) -> bool {
    kind == MESSAGE && head.get(NUMBERS_BYTES..).and_then(Record::lifetime_in).is_some()
}

/// How many bytes the record of an entry has.
pub(crate) fn record_bytes(place: Location) -> u32 {
    place.content_len().saturating_sub(NUMBERS_BYTES as u32)
}
