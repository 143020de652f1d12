//! Idempotency keys without their messages, in packets and on disk.

use gossiper_core::{NodeId, RumorId};

use super::fields::{Malformed, Reader, put_number};
use super::meaning::{Attempt, Digest};
use crate::model::ranges::stream_of;

/// The most keys in a list.
pub const LISTED_MAX: usize = 4_096;

/// The first write with an idempotency key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Aged {
    /// The key, and the hash of the content.
    pub attempt: Attempt,
    /// The id that a retry gets.
    pub id: RumorId,
    /// How many seconds ago it was published.
    pub age_s: u32,
}

/// How a list of keys goes on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rest {
    /// The next part begins at this cursor.
    From(u64),
    /// These were all keys of the messages.
    Complete,
    /// The sender has no more, but has missed some of the messages itself.
    Unknown,
}

/// Writes keys. Most take 28 bytes:
///
/// | bytes | content |
/// | --- | --- |
/// | 16, 8 | the digest and the hash |
/// | a number | twice the age, plus 1 if the stream isn't that of the previous key |
/// | two numbers | in that case, the origin and the incarnation |
/// | a number | the sequence number |
pub fn put(out: &mut Vec<u8>, keys: &[Aged]) {
    let mut stream = None;
    for &Aged { attempt, id, age_s } in keys {
        out.extend_from_slice(&attempt.key.0);
        out.extend_from_slice(&attempt.hash.to_le_bytes());
        let is_other = stream.replace(stream_of(id)) != Some(stream_of(id));
        put_number(out, u64::from(age_s) << 1 | u64::from(is_other));
        if is_other {
            put_number(out, id.origin.0);
            put_number(out, id.incarnation);
        }
        put_number(out, id.sequence);
    }
}

/// Reads what [`put`] has written.
///
/// # Errors
///
/// If it is malformed, or has more than [`LISTED_MAX`] keys.
pub fn take(mut reader: Reader) -> Result<Vec<Aged>, Malformed> {
    let (mut keys, mut stream) = (Vec::new(), None);
    while !reader.is_empty() {
        if keys.len() == LISTED_MAX {
            return Err(Malformed);
        }
        let (key, hash) = (Digest(reader.array()?), u64::from_le_bytes(reader.array()?));
        let number = reader.number()?;
        if number & 1 == 1 {
            stream = Some((NodeId(reader.number()?), reader.number()?));
        }
        let (origin, incarnation) = stream.ok_or(Malformed)?;
        let id = RumorId { origin, incarnation, sequence: reader.number()? };
        let age_s = u32::try_from(number >> 1).map_err(|_| Malformed)?;
        keys.push(Aged { attempt: Attempt { key, hash }, id, age_s });
    }
    Ok(keys)
}
