//! The format of a message on the wire and on disk.

use std::str;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use super::fields::{Field, Malformed, Reader, put_number, put_with, take_number};
use super::meaning::{MEANINGS, Meaning, tag};
use crate::model::time::WallTime;

mod bare;
mod channel;
mod operation;

pub use channel::{Lifetime, Predecessor, ShortLived, ShortLivedBatch};
pub(crate) use operation::{Layout, Operation};

/// The longest name of a topic, in bytes. Its length takes one byte.
pub const TOPIC_BYTES_MAX: usize = 255;
/// The longest name of an author, in bytes.
pub const AUTHOR_BYTES_MAX: usize = 64;
/// Milliseconds since 1970 fit into 46 bits for 2,200 years.
const TIME_BYTES: usize = 6;
/// This bit of the time says that [`Previous`] follows.
const FOLLOWS: u64 = 1 << 47;

/// This bit of the time says that fields come before the payload: the [format](FORMAT) that a reader
/// must know, and then the fields as one byte string. So readers can skip fields.
const FIELDS: u64 = 1 << 46;

/// The largest message that shares an allocation.
const SHARED_BYTES_MAX: usize = 512;
/// The most messages in one.
const SHARED_MAX: usize = 32;

/// The newest format of messages that this version reads. Members tell each other theirs. A message
/// in a later format would be misread, so a release writes a new format only if the previous release reads it.
///
/// | format | what a reader must know |
/// | --- | --- |
/// | 0 | messages without fields |
/// | 1 | how to skip fields |
/// | 2 | each [`Meaning`], and the packets from [`Proofs`](super::packet::Packet::Proofs) on |
/// | 3 | the packets from [`Need`](super::packet::Packet::Need) on; no message needs it |
/// | 4 | the packets from [`Identity`](super::packet::Packet::Identity) on; no message needs it |
/// | 5 | the packets from [`Values`](super::packet::Packet::Values) on; no message needs it |
/// | 6 | the [zones](super::zone::Placement) of members; no message needs it |
pub const FORMAT: u64 = 6;
/// From this format on, a member skips fields that it doesn't know.
pub const SKIPS_FIELDS: u64 = 1;

/// The last message that a publisher sent before its restart. The first one after it says so, because
/// it must not overtake the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Previous {
    /// The incarnation of its stream.
    pub incarnation: u64,
    /// Its number in that stream.
    pub sequence: u64,
}

/// A message: topic, time, and payload. It is encoded once. Clones share the bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record(Bytes);

/// The reason why bytes can't be read as a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidRecord {
    /// The bytes are cut off or invalid.
    #[error("these bytes are no message")]
    Malformed,
    /// The message has a later [format](FORMAT).
    #[error("a message needs a newer version of gossiper")]
    Newer,
}

impl From<Malformed> for InvalidRecord {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

/// The parts between the time and the payload.
struct Extras {
    previous: Option<Previous>,
    /// The format that a reader must know.
    format: u64,
    /// The fields end where the payload starts.
    fields_len: usize,
    payload_start: usize,
}

impl Record {
    /// Creates a message. The caller must make sure that the topic isn't longer than
    /// [`TOPIC_BYTES_MAX`].
    pub fn new(topic: &str, time_ms: u64, payload: &[u8]) -> Self {
        let mut bytes = BytesMut::with_capacity(1 + topic.len() + TIME_BYTES + payload.len());
        bytes.put_u8(u8::try_from(topic.len()).expect("the caller checks the length"));
        bytes.put_slice(topic.as_bytes());
        bytes.put_uint_le(time_ms.min(FIELDS - 1), TIME_BYTES);
        bytes.put_slice(payload);
        Self(bytes.freeze())
    }

    /// Returns the same message as the first one after a restart.
    pub fn after(&self, previous: Previous) -> Self {
        let numbers = [previous.incarnation, previous.sequence].map(u64::to_le_bytes);
        self.changed(self.time() | FOLLOWS, self.topic_end() + TIME_BYTES, numbers.as_flattened())
    }

    /// Returns the same message with another time.
    pub fn at(&self, time_ms: u64) -> Self {
        self.changed(time_ms.min(FIELDS - 1) | self.time() & (FOLLOWS | FIELDS), 0, &[])
    }

    /// Returns a copy with another time and its flags, and with `extras` inserted at a place.
    fn changed(&self, time: u64, at: usize, extras: &[u8]) -> Self {
        let mut bytes = [&self.0[..at], extras, &self.0[at..]].concat();
        (&mut bytes[self.topic_end()..]).put_uint_le(time, TIME_BYTES);
        Self(bytes.into())
    }

    /// Whether both have the same topic, time, and payload.
    pub fn is_same_message(&self, other: &Self) -> bool {
        (self.topic(), self.time_ms(), self.payload())
            == (other.topic(), other.time_ms(), other.payload())
    }

    /// Accepts what another node or the disk says is a message.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, InvalidRecord> {
        let topic_end = 1 + usize::from(*bytes.first().ok_or(Malformed)?);
        if bytes.len() < topic_end + TIME_BYTES || str::from_utf8(&bytes[1..topic_end]).is_err() {
            return Err(InvalidRecord::Malformed);
        }
        let record = Self(bytes);
        if record.extras()?.format > FORMAT { Err(InvalidRecord::Newer) } else { Ok(record) }
    }

    /// The whole message, for [`from_bytes`](Self::from_bytes).
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }

    /// Copies messages to memory of their own. A message that has just arrived shares the memory of
    /// everything that arrived with it, and would keep all of it. Small neighbors in a topic expire
    /// together, so they can share theirs.
    pub fn detach(records: &mut [&mut Self]) {
        let shares = |it: &Self| it.0.len() <= SHARED_BYTES_MAX && it.format() < MEANINGS;
        let runs = records.chunk_by_mut(|it, next| {
            it.has_topic_of(next) && shares(it) && shares(next) && it.lifetime() == next.lifetime()
        });
        for run in runs.flat_map(|run| run.chunks_mut(SHARED_MAX)) {
            let mut bytes = Vec::with_capacity(run.iter().map(|it| it.0.len()).sum());
            run.iter().for_each(|it| bytes.extend_from_slice(&it.0));
            let mut bytes = Bytes::from(bytes);
            run.iter_mut().for_each(|it| it.0 = bytes.split_to(it.0.len()));
        }
    }

    /// Copies it into the free part of a block, which it then shares with other messages.
    pub(crate) fn move_to(&mut self, block: &mut BytesMut) {
        block.extend_from_slice(&self.0);
        self.0 = block.split().freeze();
    }

    /// The name of its topic.
    pub fn topic(&self) -> &str {
        str::from_utf8(&self.0[1..self.topic_end()]).expect("checked on arrival")
    }

    /// Whether both have the same topic.
    pub fn has_topic_of(&self, other: &Self) -> bool {
        other.0.starts_with(&self.0[..self.topic_end()])
    }

    /// When it was published, in milliseconds since 1970 by the publisher's clock.
    pub fn time_ms(&self) -> u64 {
        self.time() & !(FOLLOWS | FIELDS)
    }

    /// When it was published, by the publisher's clock.
    pub fn published(&self) -> WallTime {
        WallTime(self.time_ms() as i64)
    }

    fn time(&self) -> u64 {
        let time = self.0[self.topic_end()..].first_chunk::<TIME_BYTES>();
        let &[a, b, c, d, e, f] = time.expect("checked on arrival");
        u64::from_le_bytes([a, b, c, d, e, f, 0, 0])
    }

    /// The message that it follows, if it is the first of its stream.
    pub fn previous(&self) -> Option<Previous> {
        if self.time() & FOLLOWS == 0 { None } else { self.checked_extras().previous }
    }

    /// The [format](FORMAT) that members must know to read this message.
    pub fn format(&self) -> u64 {
        let time = self.time();
        if time & FIELDS == 0 {
            return 0;
        }
        let previous_len = if time & FOLLOWS == 0 { 0 } else { size_of::<Previous>() };
        let mut fields = &self.0[self.topic_end() + TIME_BYTES + previous_len..];
        take_number(&mut fields).expect("checked on arrival")
    }

    /// Its operation on the topic. A plain message has none.
    pub fn meaning(&self) -> Option<Meaning> {
        self.operation()?.meaning()
    }

    /// The bytes that the application has published.
    pub fn payload(&self) -> Bytes {
        self.0.slice(self.payload_start()..)
    }

    /// How many bytes come before the payload.
    pub fn payload_start(&self) -> usize {
        self.checked_extras().payload_start
    }

    /// Reads topic and time of a message of which perhaps only the beginning is there.
    pub fn topic_and_time(bytes: &[u8]) -> Option<(&str, u64)> {
        let (&len, rest) = bytes.split_first()?;
        let (topic, mut rest) = rest.split_at_checked(len.into())?;
        let time = rest.try_get_uint_le(TIME_BYTES).ok()?;
        Some((str::from_utf8(topic).ok()?, time & !(FOLLOWS | FIELDS)))
    }

    fn checked_extras(&self) -> Extras {
        self.extras().expect("checked on arrival")
    }

    #[inline]
    fn extras(&self) -> Result<Extras, Malformed> {
        Self::extras_in(&self.0, self.time(), self.topic_end() + TIME_BYTES)
    }

    /// Reads what follows the time, which ends at `start`.
    #[inline]
    fn extras_in(bytes: &[u8], time: u64, start: usize) -> Result<Extras, Malformed> {
        let extras = Extras { previous: None, format: 0, fields_len: 0, payload_start: start };
        if time & (FOLLOWS | FIELDS) == 0 {
            Ok(extras)
        } else {
            Self::read_extras(bytes, time, extras)
        }
    }

    fn read_extras(bytes: &[u8], time: u64, mut extras: Extras) -> Result<Extras, Malformed> {
        // Nearly every method comes here, and a `Reader` would change the shared reference count.
        let mut rest = &bytes[extras.payload_start..];
        if time & FOLLOWS != 0 {
            let mut number = || rest.try_get_u64_le().map_err(|_| Malformed);
            extras.previous = Some(Previous { incarnation: number()?, sequence: number()? });
        }
        if time & FIELDS != 0 {
            extras.format = take_number(&mut rest).ok_or(Malformed)?;
            let len = take_number(&mut rest).and_then(|len| usize::try_from(len).ok());
            extras.fields_len = len.ok_or(Malformed)?;
            rest = rest.get(extras.fields_len..).ok_or(Malformed)?;
            if extras.format == 0 {
                return Err(Malformed);
            }
        }
        extras.payload_start = bytes.len() - rest.len();
        Ok(extras)
    }

    fn topic_end(&self) -> usize {
        1 + usize::from(self.0[0])
    }

    /// Returns the same message with more fields, which readers of this [format](FORMAT) know.
    #[must_use]
    pub fn with_fields(&self, format: u64, fields: &[u8]) -> Self {
        let Extras { fields_len, payload_start, .. } = self.checked_extras();
        let mut bytes = Vec::with_capacity(self.0.len() + fields.len() + 4);
        bytes.extend_from_slice(&self.0[..self.format_start()]);
        put_number(&mut bytes, format.max(self.format()));
        put_number(&mut bytes, (fields_len + fields.len()) as u64);
        bytes.extend_from_slice(&self.0[payload_start - fields_len..payload_start]);
        bytes.extend_from_slice(fields);
        bytes.extend_from_slice(&self.0[payload_start..]);
        (&mut bytes[self.topic_end()..]).put_uint_le(self.time() | FIELDS, TIME_BYTES);
        Self(bytes.into())
    }

    /// Returns the same message with the name of its author, which has at most [`AUTHOR_BYTES_MAX`] bytes.
    #[must_use]
    pub fn with_author(&self, author: &str) -> Self {
        debug_assert!(author.len() <= AUTHOR_BYTES_MAX);
        let mut field = Vec::new();
        put_with(&mut field, tag::AUTHOR, |out| out.extend_from_slice(author.as_bytes()));
        self.with_fields(SKIPS_FIELDS, &field)
    }

    /// The person or program for which the publisher has published it, if it says so.
    #[must_use]
    pub fn author(&self) -> Option<String> {
        let mut fields = self.fields();
        while !fields.is_empty() {
            if let Field::Bytes(tag::AUTHOR, name) = fields.field().ok()? {
                return name.text().ok();
            }
        }
        None
    }

    fn fields(&self) -> Reader {
        let Extras { fields_len, payload_start, .. } = self.checked_extras();
        Reader(self.0.slice(payload_start - fields_len..payload_start))
    }

    /// Where the format and the fields are, or would be.
    fn format_start(&self) -> usize {
        let previous_bytes = if self.time() & FOLLOWS == 0 { 0 } else { size_of::<Previous>() };
        self.topic_end() + TIME_BYTES + previous_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::numbers::Version;

    #[test]
    fn a_record_keeps_its_parts() {
        for topic in ["", "flags", &"ä".repeat(127)] {
            let record = Record::new(topic, 1_797_508_800_123, b"on");
            let record = Record::from_bytes(record.as_bytes().clone()).unwrap();
            assert_eq!(record.topic(), topic);
            assert_eq!(record.time_ms(), 1_797_508_800_123);
            assert_eq!(record.payload(), "on");
            assert_eq!(record.previous(), None);
            let previous = Previous { incarnation: u64::MAX, sequence: 7 };
            let after = Record::from_bytes(record.after(previous).as_bytes().clone()).unwrap();
            assert_eq!(after.previous(), Some(previous));
            assert_eq!((after.topic(), after.time_ms()), (record.topic(), record.time_ms()));
            assert_eq!(after.payload(), "on");
        }
    }

    #[test]
    fn a_reader_skips_fields_that_it_does_not_know() {
        let plain = Record::new("flags", 1_797_508_800_123, b"on");
        let previous = Previous { incarnation: 9, sequence: 7 };
        for fields in [&b""[..], b"\x07\x03new", &[0x55; 300]] {
            let record = plain.with_fields(FORMAT, fields);
            for record in [record.clone(), record.after(previous)] {
                let record = Record::from_bytes(record.as_bytes().clone()).unwrap();
                assert_eq!((record.topic(), record.time_ms()), ("flags", 1_797_508_800_123));
                assert_eq!((record.payload().as_ref(), record.format()), (&b"on"[..], FORMAT));
            }
            assert_eq!(record.after(previous).previous(), Some(previous));
        }
        assert_eq!(plain.format(), 0);
    }

    #[test]
    fn an_author_needs_no_later_format_than_the_rest_of_the_message() {
        let (plain, meaning) =
            (Record::new("flags", 7, b"on"), Meaning::versioned("k", Version(1), None));
        for plain in [plain.clone(), plain.after(Previous { incarnation: 9, sequence: 7 })] {
            let message = plain.with_author("Zoë");
            assert_eq!((message.format(), message.meaning()), (SKIPS_FIELDS, None));
            let change = message.with_fields(MEANINGS, &meaning.encode());
            assert_eq!((change.format(), change.meaning()), (MEANINGS, Some(meaning.clone())));
            for record in [message, change] {
                assert_eq!(record.author().as_deref(), Some("Zoë"));
            }
            assert_eq!(plain.author(), None);
        }
    }

    #[test]
    fn a_message_in_a_later_format_is_refused() {
        let later = Record::new("flags", 0, b"on").with_fields(FORMAT + 1, b"");
        assert_eq!(Record::from_bytes(later.0), Err(InvalidRecord::Newer));
    }

    #[test]
    fn bytes_that_are_no_record_are_refused() {
        for bytes in [
            &b""[..],
            b"\x05flag",
            b"\x01f12345",
            b"\x01\xff123456",
            b"\0\0\0\0\0\0\x80short",
            b"\0\0\0\0\0\0\x40",
            b"\0\0\0\0\0\0\x40\x01\x05four",
            b"\0\0\0\0\0\0\x40\0\0none",
        ] {
            let error = Record::from_bytes(Bytes::copy_from_slice(bytes));
            assert_eq!(error, Err(InvalidRecord::Malformed));
        }
    }
}
