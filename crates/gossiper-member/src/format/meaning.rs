//! The meaning of a message for its topic: the fields of format 2.

use std::sync::Arc;

use gossiper_core::RumorId;
use siphasher::sip::SipHasher13;

use crate::format::fields::{Field, Malformed, Reader, put, put_ids, put_with};
use crate::model::numbers::Version;

/// The [format](crate::format::record::FORMAT) of messages with a meaning.
pub const MEANINGS: u64 = 2;
/// The most bytes in a key, or in the name of a request.
pub const KEY_BYTES_MAX: usize = 1_024;
/// How many publishers one removal of a topic names. The fields must fit into the head of an entry.
pub const CLEARED_MAX: usize = 100;

pub const HOUR_MS: i64 = 3_600_000;
pub const YEAR_MS: i64 = 366 * 24 * HOUR_MS;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Meaning {
    /// The payload is the value of a key.
    Value {
        key: Arc<str>,
        /// The highest one wins. It is the time, but higher than any that the publisher has seen.
        version: Version,
        /// With 0, the key is removed.
        lifetime_ms: Option<u64>,
        /// For how long older values could come back if nodes forgot this one.
        guards_ms: u64,
    },
    /// A request with the same name and payload is the same message.
    Request { name: Arc<str>, hash: u64 },
    /// The topic is removed: each publisher's messages up to these, and values up to this version.
    Clear { upto: Vec<RumorId>, version: Version },
}

impl Meaning {
    /// A value. The node that publishes it fills in the rest.
    pub fn value(key: &str, lifetime_ms: Option<u64>) -> Self {
        Self::Value { key: key.into(), version: Version(0), lifetime_ms, guards_ms: 0 }
    }

    /// A value that loses against every other one that the node hasn't seen.
    pub fn default_value(key: &str) -> Self {
        Self::Value { key: key.into(), version: Version(1), lifetime_ms: None, guards_ms: 0 }
    }

    pub fn request(name: &str, payload: &[u8]) -> Self {
        Self::Request { name: name.into(), hash: hash(payload) }
    }

    /// How many bytes the version and the times of a value take. Two values of the same size differ in that.
    pub fn number_bytes(&self) -> u32 {
        let Self::Value { version, lifetime_ms, guards_ms, .. } = *self else { return 0 };
        let field = |number: u64| 2 + number.checked_ilog2().unwrap_or(0) / 7;
        field(version.0) + lifetime_ms.map_or(0, |ms| field(ms) + field(guards_ms))
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut fields = Vec::new();
        let out = &mut fields;
        match self {
            Self::Value { key, version, lifetime_ms, guards_ms } => {
                put_with(out, 1, |out| out.extend_from_slice(key.as_bytes()));
                put(out, 2, version.0);
                if let Some(lifetime_ms) = lifetime_ms {
                    put(out, 3, *lifetime_ms);
                    put(out, 4, *guards_ms);
                }
            }
            Self::Request { name, hash } => {
                put_with(out, 5, |out| out.extend_from_slice(name.as_bytes()));
                put(out, 6, *hash);
            }
            Self::Clear { upto, version } => {
                put(out, 2, version.0);
                put_ids(out, 7, upto);
            }
        }
        fields
    }

    pub fn decode(mut fields: Reader) -> Result<Option<Self>, Malformed> {
        let (mut numbers, mut main) = ([None; 7], None);
        while !fields.is_empty() {
            match fields.field()? {
                Field::Number(tag @ ..7, number) => numbers[tag as usize] = Some(number),
                Field::Bytes(tag @ (1 | 5 | 7), bytes) => main = Some((tag, bytes)),
                _ => {}
            }
        }
        let [_, _, version, _, guards_ms, _, hash] = numbers.map(Option::unwrap_or_default);
        let version = Version(version);
        Ok(Some(match main {
            None => return Ok(None),
            Some((1, key)) => {
                Self::Value { key: key.text()?.into(), version, lifetime_ms: numbers[3], guards_ms }
            }
            Some((5, name)) => Self::Request { name: name.text()?.into(), hash },
            Some((_, mut ids)) => {
                let mut upto = Vec::new();
                while !ids.is_empty() {
                    upto.push(ids.id()?);
                }
                Self::Clear { upto, version }
            }
        }))
    }
}

/// The same on every machine and in every version.
pub fn hash(bytes: &[u8]) -> u64 {
    SipHasher13::new().hash(bytes)
}
