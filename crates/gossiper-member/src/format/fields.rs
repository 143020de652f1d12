//! Numbers and fields, the building blocks of packets.
//!
//! Numbers are LEB128. A field starts with a number: its tag times two, plus one if the value is a
//! length-prefixed byte string instead of a number. So a reader can skip unknown fields.

use bytes::{Buf, Bytes};
use gossiper_core::{NodeId, RumorId};

/// The largest field. A digest of 262,144 streams with a gap in each takes up to 7.6 MiB.
pub const FIELD_MAX: usize = 8 << 20;

/// Bytes that no version of this program writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the packet is malformed")]
pub struct Malformed;

/// Appends a number of variable length, without a tag.
pub fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Appends bytes after their length, without a tag.
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Writes a field with a number.
pub fn put(out: &mut Vec<u8>, tag: u64, number: u64) {
    put_number(out, tag << 1);
    put_number(out, number);
}

/// Writes a field with bytes, which `write` appends.
pub fn put_with(out: &mut Vec<u8>, tag: u64, write: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = Vec::new();
    write(&mut bytes);
    put_number(out, tag << 1 | 1);
    put_bytes(out, &bytes);
}

/// Writes a field with the names of messages.
pub fn put_ids(out: &mut Vec<u8>, tag: u64, ids: &[RumorId]) {
    put_list(out, tag, ids.iter().flat_map(|id| [id.origin.0, id.incarnation, id.sequence]));
}

/// Writes a field with several numbers.
pub fn put_list(out: &mut Vec<u8>, tag: u64, numbers: impl IntoIterator<Item = u64>) {
    put_with(out, tag, |out| numbers.into_iter().for_each(|number| put_number(out, number)));
}

/// Like [`Reader::number`], for borrowed bytes.
#[inline]
pub(crate) fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    if let [number @ ..0x80, rest @ ..] = *bytes {
        *bytes = rest;
        return Some((*number).into());
    }
    let len = 1 + bytes.iter().take(10).position(|&byte| byte < 0x80)?;
    let digits = bytes.split_off(..len)?.iter().rev();
    Some(digits.fold(0, |number, &byte| number << 7 | u64::from(byte & 0x7f)))
}

/// Like [`Reader::bytes`], for borrowed bytes.
#[inline]
pub(crate) fn take_bytes<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(take_number(bytes)?).ok()?;
    bytes.split_off(..len)
}

/// Like [`Reader::id`], for borrowed bytes.
pub(super) fn take_id(bytes: &mut &[u8]) -> Option<RumorId> {
    let (origin, incarnation) = (NodeId(take_number(bytes)?), take_number(bytes)?);
    Some(RumorId { origin, incarnation, sequence: take_number(bytes)? })
}

/// Like [`Reader::field`], for borrowed bytes. A [`Reader`] changes a shared reference count for each byte string.
#[inline]
pub(super) fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<Field<&'a [u8]>> {
    let tag = take_number(bytes)?;
    if tag & 1 == 0 {
        return Some(Field::Number(tag >> 1, take_number(bytes)?));
    }
    Some(Field::Bytes(tag >> 1, take_bytes(bytes).filter(|it| it.len() <= FIELD_MAX)?))
}

/// A field and its tag.
#[derive(Debug)]
pub enum Field<B = Reader> {
    /// A tag and its number.
    Number(u64, u64),
    /// A tag and its bytes.
    Bytes(u64, B),
}

/// Reads untrusted bytes. It never panics, and it allocates nothing.
#[derive(Clone, Debug)]
pub struct Reader(pub Bytes);

impl Reader {
    /// Whether everything is read.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads a number of variable length.
    pub fn number(&mut self) -> Result<u64, Malformed> {
        let mut number = 0;
        for (at, &byte) in self.0.iter().enumerate().take(10) {
            number |= u64::from(byte & 0x7f) << (7 * at);
            if byte < 0x80 {
                self.0.advance(at + 1);
                return Ok(number);
            }
        }
        Err(Malformed)
    }

    /// A length, and that many bytes. They share the memory of the packet.
    pub fn bytes(&mut self) -> Result<Bytes, Malformed> {
        let len = usize::try_from(self.number()?).map_err(|_| Malformed)?;
        if len > self.0.len() { Err(Malformed) } else { Ok(self.0.split_to(len)) }
    }

    /// Reads exactly `N` bytes.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let array = *self.0.first_chunk().ok_or(Malformed)?;
        self.0.advance(N);
        Ok(array)
    }

    /// Reads the id of a message.
    pub fn id(&mut self) -> Result<RumorId, Malformed> {
        let (origin, incarnation) = (NodeId(self.number()?), self.number()?);
        Ok(RumorId { origin, incarnation, sequence: self.number()? })
    }

    /// Reads the rest as UTF-8.
    pub fn text(self) -> Result<String, Malformed> {
        std::str::from_utf8(&self.0).map(str::to_owned).map_err(|_| Malformed)
    }

    /// Reads a tag and its value.
    pub fn field(&mut self) -> Result<Field, Malformed> {
        let tag = self.number()?;
        if tag & 1 == 0 {
            return Ok(Field::Number(tag >> 1, self.number()?));
        }
        let bytes = self.bytes()?;
        if bytes.len() > FIELD_MAX {
            Err(Malformed)
        } else {
            Ok(Field::Bytes(tag >> 1, Self(bytes)))
        }
    }
}
