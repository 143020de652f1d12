//! The fields of a message: its operation on the topic, and its author.

use std::hash::Hasher as _;
use std::num::{NonZeroU32, NonZeroU64};
use std::sync::Arc;

use gossiper_core::RumorId;
use siphasher::sip::SipHasher13;
use siphasher::sip128::{self, Hasher128 as _};

use crate::format::fields::{Field, Malformed, put, put_ids, put_with, take_field, take_id};
use crate::model::numbers::Version;

mod subject;

pub(crate) use subject::Subject;

/// The [format](crate::format::record::FORMAT) of messages with a meaning.
pub const MEANINGS: u64 = 2;
/// The most bytes in a key, or in an idempotency key.
pub const KEY_BYTES_MAX: usize = 1_024;
/// How many publishers one removal of a topic names. The fields must fit into the head of an entry.
pub const CLEARED_MAX: usize = 100;
/// How many publishers a request names whose messages were removed. The same head also holds its idempotency key.
pub const REMOVED_MAX: usize = 32;

/// The fields of most messages fit into this many bytes.
const FIELDS_USUALLY: usize = 128;

/// An hour in milliseconds.
pub const HOUR_MS: i64 = 3_600_000;
/// A leap year in milliseconds.
pub const YEAR_MS: i64 = 366 * 24 * HOUR_MS;

/// The tags of a message's fields. Version 0.4 skips those from `AUTHOR` on, so they must never decide
/// which keys exist or win.
pub(super) mod tag {
    pub(super) const KEY: u64 = 1;
    pub(super) const VERSION: u64 = 2;
    pub(super) const LIFETIME: u64 = 3;
    pub(super) const GUARDS: u64 = 4;
    pub(super) const REQUEST: u64 = 5;
    pub(super) const HASH: u64 = 6;
    pub(super) const CLEARED: u64 = 7;
    pub(in crate::format) const AUTHOR: u64 = 8;
    pub(super) const REPLACES: u64 = 9;
    pub(super) const GENERATION: u64 = 10;
    pub(super) const ATTEMPT: u64 = 11;
    pub(super) const EXPIRED: u64 = 12;
    pub(super) const REMOVED: u64 = 13;
    pub(super) const CHECKSUM: u64 = 22;
}

/// The operation that a message performs on its topic.
///
/// `V` is the version of a value. A [`Draft`] has none yet, so it can't be encoded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Meaning<V = Version> {
    /// The payload is the value of a key.
    Value {
        /// The key.
        key: Arc<str>,
        /// The highest one wins. It is the time, but higher than any that the publisher has seen.
        version: V,
        /// The TTL. With 0, the key is removed.
        lifetime_ms: Option<u64>,
        /// For how long older values could come back if nodes forgot this one. In a [`Draft`], it is 0 unless the
        /// change [ends a hold](Draft::ending_hold).
        guards_ms: u64,
        /// More facts about the change.
        extras: Extras,
    },
    /// The message has an idempotency key. Another one with the same key and payload is the same message.
    Request {
        /// The idempotency key.
        name: Arc<str>,
        /// The [hash] of the payload.
        hash: u64,
        /// Its publisher knew that a recent removal of the topic covers each publisher's messages up to these. So it
        /// repeats none of them, even at a node that gets it before that removal. Version 0.4 skips this field.
        removed: Vec<RumorId>,
    },
    /// The topic is removed.
    Clear {
        /// This covers each publisher's messages up to these.
        upto: Vec<RumorId>,
        /// It covers values up to this version.
        version: Version,
    },
}

/// An operation that the application asks for. The node that publishes it chooses the version.
pub type Draft = Meaning<Floor>;

/// The lowest version that a write may get. It gets a higher one if it must beat a value that its node has seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Floor {
    /// The node's clock, so that the later of two concurrent writes wins.
    TimeOfDay,
    /// This version, whenever the write happens.
    Fixed(Version),
}

/// Facts about a change of a key that version 0.4 skips. They never decide which change wins.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Extras {
    /// The state that a conditional write has found. Other writes have none.
    pub replaces: Option<Replaced>,
    /// Its idempotency key.
    pub attempt: Option<Attempt>,
    /// The generation of the reader that the key belongs to.
    pub generation: Option<u64>,
    /// The message is the [bare](super::record::Record::bare) form of a value that had this TTL.
    pub expired_ttl_ms: Option<NonZeroU64>,
    /// Of the payload of a value without a TTL. It shows which writes only repeat a value, also at a start, which
    /// reads no payloads. Releases up to 0.5.0 write none, so their values get a [substitute](substitute_checksum).
    pub checksum: Option<NonZeroU32>,
}

/// This bit of a [checksum](Extras::checksum) is set unless that is a substitute. A substitute has the next bit
/// set, so the field always has the same size.
pub(crate) const IS_CRC: u32 = 1 << 31;

/// Stands for the [checksum](Extras::checksum) of a value that was written without one. A node that writes the same
/// payload again sends this as its checksum, so all nodes see the repetition without reading a payload.
#[must_use]
pub fn substitute_checksum(id: RumorId) -> Option<NonZeroU32> {
    let bytes = [id.origin.0, id.incarnation, id.sequence].map(u64::to_le_bytes);
    NonZeroU32::new((crc32fast::hash(bytes.as_flattened()) & !IS_CRC) | (IS_CRC >> 1))
}

/// The state of a key at the node that has accepted a conditional write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Replaced {
    /// The node knew no change of the key.
    Nothing,
    /// The newest change that it knew. That can be a tombstone or an expired value.
    Change(RumorId),
}

/// One attempt at a write with an idempotency key. All retries of the write have an equal one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Attempt {
    /// Stands for the idempotency key and its scope: the topic, and for a change also the key.
    pub key: Digest,
    /// Stands for the content. Another one under the same key is a mistake of the client.
    pub hash: u64,
}

/// A hash that is long enough to stand for its input.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Digest(pub [u8; 16]);

impl Digest {
    /// The same on every machine and in every version.
    #[must_use]
    pub fn of(parts: &[&str]) -> Self {
        let mut hasher = sip128::SipHasher13::new();
        for part in parts {
            hasher.write(&(part.len() as u64).to_le_bytes());
            hasher.write(part.as_bytes());
        }
        Self(hasher.finish128().as_bytes())
    }

    /// Stands for the idempotency key of a [message](Meaning::Request).
    pub(crate) fn of_request(topic: &str, name: &str) -> Self {
        Self::of(&[topic, name])
    }
}

impl<V> Meaning<V> {
    /// Whether it sets or removes a key, or removes a topic.
    #[must_use]
    pub fn changes_keys(&self) -> bool {
        matches!(self, Self::Value { .. } | Self::Clear { .. })
    }

    /// A value with this version.
    #[must_use]
    pub fn versioned(key: &str, version: V, lifetime_ms: Option<u64>) -> Self {
        let extras = Extras::default();
        Self::Value { key: key.into(), version, lifetime_ms, guards_ms: 0, extras }
    }

    /// A message with the idempotency key `name`.
    #[must_use]
    pub fn request(name: &str, payload: &[u8]) -> Self {
        Self::Request { name: name.into(), hash: hash(payload), removed: Vec::new() }
    }

    /// The idempotency key of a message or a change in this topic.
    #[must_use]
    pub fn attempt(&self, topic: &str) -> Option<Attempt> {
        match self {
            Self::Value { extras, .. } => extras.attempt,
            Self::Request { name, hash, .. } => {
                Some(Attempt { key: Digest::of_request(topic, name), hash: *hash })
            }
            Self::Clear { .. } => None,
        }
    }
}

impl Draft {
    /// A value. The node that publishes it fills in the rest.
    #[must_use]
    pub fn value(key: &str, lifetime_ms: Option<u64>) -> Self {
        Self::versioned(key, Floor::TimeOfDay, lifetime_ms)
    }

    /// A value that loses against every other one that the node hasn't seen.
    #[must_use]
    pub fn default_value(key: &str) -> Self {
        Self::versioned(key, Floor::Fixed(Version(1)), None)
    }

    /// A [value](Self::value) with the idempotency key `name`.
    #[must_use]
    pub fn value_once(
        topic: &str,
        key: &str,
        lifetime_ms: Option<u64>,
        name: &str,
        payload: &[u8],
    ) -> Self {
        let mut hasher = SipHasher13::new();
        hasher.write(&[u8::from(lifetime_ms.is_some())]);
        hasher.write(&lifetime_ms.unwrap_or(0).to_le_bytes());
        hasher.write(payload);
        let attempt = Attempt { key: Digest::of(&[topic, key, name]), hash: hasher.finish() };
        let extras = Extras { attempt: Some(attempt), ..Extras::default() };
        Self::Value {
            key: key.into(),
            version: Floor::TimeOfDay,
            lifetime_ms,
            guards_ms: 0,
            extras,
        }
    }

    /// Makes a removal the end of a hold with this TTL. Nodes remember such a removal for as long as they would
    /// remember a renewal in its place, instead of a year.
    #[must_use]
    pub fn ending_hold(mut self, ttl_ms: u64) -> Self {
        if let Self::Value { lifetime_ms: Some(0), guards_ms, .. } = &mut self {
            *guards_ms = ttl_ms.saturating_add(HOUR_MS as u64);
        }
        self
    }

    /// Adds the [checksum](Extras::checksum) of its payload, if it is a value without a TTL.
    #[must_use]
    pub fn with_checksum(self, payload: &[u8]) -> Self {
        self.with_checksum_from(|| NonZeroU32::new(crc32fast::hash(payload) | IS_CRC))
    }

    /// The same with any checksum, such as the [substitute](substitute_checksum) of a value that it repeats.
    #[must_use]
    pub fn with_checksum_from(mut self, checksum: impl FnOnce() -> Option<NonZeroU32>) -> Self {
        if let Self::Value { lifetime_ms: None, extras, .. } = &mut self {
            extras.checksum = checksum();
        }
        self
    }

    /// The operation with its lowest version, if `time` is the time of day.
    #[must_use]
    pub fn at(self, time: Version) -> Meaning {
        match self {
            Self::Value { key, version: floor, lifetime_ms, guards_ms, extras } => {
                let version = match floor {
                    Floor::TimeOfDay => time,
                    Floor::Fixed(version) => version,
                };
                Meaning::Value { key, version, lifetime_ms, guards_ms, extras }
            }
            Self::Request { name, hash, removed } => Meaning::Request { name, hash, removed },
            Self::Clear { upto, version } => Meaning::Clear { upto, version },
        }
    }
}

impl Meaning {
    /// How many bytes the fields of a value take, besides its key. Two values of the same size differ in that.
    #[must_use]
    pub fn number_bytes(&self) -> u32 {
        let Self::Value { version, lifetime_ms, guards_ms, extras, .. } = *self else { return 0 };
        let (number, field) = (number_len, |value: u64| 1 + number_len(value));
        let replaces = extras.replaces.map_or(0, |replaced| match replaced {
            Replaced::Nothing => 2,
            Replaced::Change(id) => {
                2 + number(id.origin.0) + number(id.incarnation) + number(id.sequence)
            }
        });
        field(version.0)
            + lifetime_ms.map_or(0, |ms| field(ms) + field(guards_ms))
            + replaces
            + extras.generation.map_or(0, field)
            + extras.expired_ttl_ms.map_or(0, |ms| field(ms.get()))
            + extras.checksum.map_or(0, |sum| field(sum.get().into()))
            + extras.attempt.map_or(0, |_| 2 + size_of::<Attempt>() as u32)
    }

    /// The numbered fields that make a value with a TTL [bare](super::record::Record::bare). They follow its other
    /// fields, and the later of two fields with one tag counts.
    pub(super) fn bare_fields(&self) -> Option<[(u64, u64); 3]> {
        let Self::Value { lifetime_ms: Some(ttl_ms @ 1..), guards_ms, .. } = *self else {
            return None;
        };
        let guards_ms = guards_ms.max(ttl_ms.saturating_add(HOUR_MS as u64));
        Some([(tag::LIFETIME, 0), (tag::GUARDS, guards_ms), (tag::EXPIRED, ttl_ms)])
    }

    /// Whether it is the [bare](super::record::Record::bare) form of an expired value.
    #[must_use]
    pub fn is_bare(&self) -> bool {
        matches!(self, Self::Value { lifetime_ms: Some(0), extras, .. } if extras.expired_ttl_ms.is_some())
    }

    /// The fields for a [`Record`](super::record::Record).
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut fields = Vec::with_capacity(FIELDS_USUALLY);
        let out = &mut fields;
        match self {
            Self::Value { key, version, lifetime_ms, guards_ms, extras } => {
                put_with(out, tag::KEY, |out| out.extend_from_slice(key.as_bytes()));
                put(out, tag::VERSION, version.0);
                if let Some(lifetime_ms) = lifetime_ms {
                    put(out, tag::LIFETIME, *lifetime_ms);
                    put(out, tag::GUARDS, *guards_ms);
                }
                extras.put(out);
            }
            Self::Request { name, hash, removed } => {
                put_with(out, tag::REQUEST, |out| out.extend_from_slice(name.as_bytes()));
                put(out, tag::HASH, *hash);
                if !removed.is_empty() {
                    put_ids(out, tag::REMOVED, removed);
                }
            }
            Self::Clear { upto, version } => {
                put(out, tag::VERSION, version.0);
                put_ids(out, tag::CLEARED, upto);
            }
        }
        fields
    }

    /// Reads the fields of a record. They may have no operation.
    ///
    /// # Errors
    ///
    /// If they are malformed.
    pub fn decode(fields: &[u8]) -> Result<Option<Self>, Malformed> {
        Self::decode_with(fields, |name| name.into())
    }

    /// The same for a caller that has its own copy of the key, or of the idempotency key.
    pub(crate) fn decode_with(
        mut fields: &[u8],
        own: impl FnOnce(&str) -> Arc<str>,
    ) -> Result<Option<Self>, Malformed> {
        let (mut version, mut lifetime_ms, mut guards_ms, mut hash) = (Version(0), None, 0, 0);
        let (mut main, mut extras, mut removed) = (None, Extras::default(), Vec::new());
        while !fields.is_empty() {
            match take_field(&mut fields).ok_or(Malformed)? {
                Field::Number(tag::VERSION, number) => version = Version(number),
                Field::Number(tag::LIFETIME, number) => lifetime_ms = Some(number),
                Field::Number(tag::GUARDS, number) => guards_ms = number,
                Field::Number(tag::HASH, number) => hash = number,
                Field::Bytes(tag @ (tag::KEY | tag::REQUEST | tag::CLEARED), bytes) => {
                    main = Some((tag, bytes));
                }
                // Version 0.4 accepts the message whatever these hold, so a malformed one is skipped.
                Field::Bytes(tag::REMOVED, ids) => removed = take_ids(ids).unwrap_or_default(),
                field => _ = extras.take(field),
            }
        }
        let text = |bytes| str::from_utf8(bytes).map_err(|_| Malformed);
        Ok(Some(match main {
            None => return Ok(None),
            Some((tag::KEY, key)) => {
                Self::Value { key: own(text(key)?), version, lifetime_ms, guards_ms, extras }
            }
            Some((tag::REQUEST, name)) => Self::Request { name: own(text(name)?), hash, removed },
            Some((_, ids)) => Self::Clear { upto: take_ids(ids)?, version },
        }))
    }
}

fn take_ids(mut list: &[u8]) -> Result<Vec<RumorId>, Malformed> {
    let mut ids = Vec::new();
    while !list.is_empty() {
        ids.push(take_id(&mut list).ok_or(Malformed)?);
    }
    Ok(ids)
}

impl Extras {
    fn put(&self, out: &mut Vec<u8>) {
        match self.replaces {
            None => {}
            Some(Replaced::Nothing) => put_ids(out, tag::REPLACES, &[]),
            Some(Replaced::Change(id)) => put_ids(out, tag::REPLACES, &[id]),
        }
        if let Some(generation) = self.generation {
            put(out, tag::GENERATION, generation);
        }
        if let Some(ttl_ms) = self.expired_ttl_ms {
            put(out, tag::EXPIRED, ttl_ms.get());
        }
        if let Some(checksum) = self.checksum {
            put(out, tag::CHECKSUM, checksum.get().into());
        }
        if let Some(Attempt { key, hash }) = self.attempt {
            put_with(out, tag::ATTEMPT, |out| {
                out.extend_from_slice(&key.0);
                out.extend_from_slice(&hash.to_le_bytes());
            });
        }
    }

    /// Returns `None` if the field is malformed.
    fn take(&mut self, field: Field<&[u8]>) -> Option<()> {
        match field {
            Field::Bytes(tag::REPLACES, []) => self.replaces = Some(Replaced::Nothing),
            Field::Bytes(tag::REPLACES, mut id) => {
                self.replaces = Some(Replaced::Change(take_id(&mut id)?));
            }
            Field::Number(tag::GENERATION, generation) => self.generation = Some(generation),
            Field::Number(tag::EXPIRED, ttl_ms) => self.expired_ttl_ms = NonZeroU64::new(ttl_ms),
            Field::Number(tag::CHECKSUM, sum) => {
                self.checksum = sum.try_into().ok().and_then(NonZeroU32::new);
            }
            Field::Bytes(tag::ATTEMPT, bytes) => {
                let (&key, rest) = bytes.split_first_chunk()?;
                let hash = u64::from_le_bytes(*rest.first_chunk()?);
                self.attempt = Some(Attempt { key: Digest(key), hash });
            }
            _ => {}
        }
        Some(())
    }
}

/// How many bytes a number takes in a field.
pub(super) fn number_len(number: u64) -> u32 {
    1 + number.checked_ilog2().unwrap_or(0) / 7
}

/// The same on every machine and in every version.
#[must_use]
pub fn hash(bytes: &[u8]) -> u64 {
    SipHasher13::new().hash(bytes)
}

#[cfg(test)]
mod tests {
    use gossiper_core::NodeId;

    use super::*;

    #[test]
    fn a_value_keeps_its_extras_and_knows_their_size() {
        let id = RumorId { origin: NodeId(u64::MAX), incarnation: 1 << 60, sequence: 300 };
        for replaces in [None, Some(Replaced::Nothing), Some(Replaced::Change(id))] {
            let mut meaning =
                Draft::value_once("t", "k", Some(5_000), "name", b"on").at(Version(7));
            let Meaning::Value { extras, .. } = &mut meaning else { unreachable!() };
            (extras.replaces, extras.generation) = (replaces, Some(200));
            extras.checksum = Some(NonZeroU32::MAX);
            let fields = meaning.encode();
            assert_eq!(fields.len() - meaning.number_bytes() as usize, 3, "only the key is left");
            assert_eq!(Meaning::decode(&fields), Ok(Some(meaning)));
        }
    }

    #[test]
    fn a_malformed_extra_does_not_hide_the_value() {
        let value = Meaning::versioned("k", Version(7), None);
        let mut fields = value.encode();
        put_with(&mut fields, tag::REPLACES, |out| out.push(0x80));
        put_with(&mut fields, tag::ATTEMPT, |out| out.push(1));
        assert_eq!(Meaning::decode(&fields), Ok(Some(value)));
    }
}
