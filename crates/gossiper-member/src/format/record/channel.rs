//! Short-lived messages: the fields that a message gets when it is published on a channel.

use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use gossiper_core::RumorId;

use super::{AUTHOR_BYTES_MAX, FIELDS, FOLLOWS, Previous, Record, SKIPS_FIELDS, TIME_BYTES};
use crate::format::fields::{Field, put, put_bytes, put_list, put_number, take_number};
use crate::format::meaning::tag::AUTHOR;

/// The tags of the fields. They share their numbers with those of a [`Meaning`](crate::format::meaning::Meaning).
/// Releases before format 6 skip them, and keep such a message by their retention.
///
/// The lifetime is the first field, so that the head of an entry has it.
const LIFETIME: u64 = 14;
const SHARDED: u64 = 15;
const CHANNEL: u64 = 16;
const PREDECESSOR: u64 = 20;
/// Version 0.4.1 lacks this field. So at such a node, the time that a `PUBLISH` has waited for a
/// frozen node doesn't count toward the message's age.
const DELAY: u64 = 21;

/// How long a short-lived message lives, counted from its publication.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Lifetime(u32);

impl Lifetime {
    /// Rounds up to a millisecond. The longest lifetime has 49 days.
    #[must_use]
    pub fn new(duration: Duration) -> Self {
        Self(duration.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u32::MAX))
    }

    /// Its length in milliseconds.
    #[must_use]
    pub fn ms(self) -> i64 {
        self.0.into()
    }
}

/// A publisher's last short-lived message before another one. The messages between the two are all long-lived.
///
/// A publisher that doesn't know that message, as after an upgrade, names a later message, and a later time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Predecessor {
    /// Its id. The sequence number is 0 if there is no such message.
    pub id: Previous,
    /// How much earlier it was published.
    pub earlier_ms: u32,
}

/// The fields of a short-lived message.
#[derive(Clone, Copy, Debug)]
pub struct ShortLived<'a> {
    /// After this time, no node has the message.
    pub lifetime: Lifetime,
    /// The name of its channel, if that differs from the name of its topic.
    pub channel: Option<&'a [u8]>,
    /// Whether its channel is a shard channel. Those have subscribers of their own.
    pub is_sharded: bool,
    /// See [`Record::author`].
    pub author: Option<&'a str>,
}

/// Short-lived messages that are published together, and share one allocation until the log takes them.
#[derive(Debug, Default)]
pub struct ShortLivedBatch {
    bytes: Vec<u8>,
    lens: Vec<usize>,
}

impl ShortLivedBatch {
    /// Adds a message; see [`Record::short_lived`].
    pub fn push(&mut self, topic: &str, time_ms: u64, payload: &[u8], fields: ShortLived<'_>) {
        let start = self.bytes.len();
        put_short_lived(&mut self.bytes, topic, time_ms, payload, fields);
        self.lens.push(self.bytes.len() - start);
    }

    /// How many messages it has.
    pub fn count(&self) -> usize {
        self.lens.len()
    }

    /// How many bytes they have.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the messages in their order.
    pub fn into_records(self) -> Vec<Record> {
        let mut bytes = Bytes::from(self.bytes.into_boxed_slice());
        self.lens.into_iter().map(|len| Record(bytes.split_to(len))).collect()
    }
}

fn put_short_lived(
    bytes: &mut Vec<u8>,
    topic: &str,
    time_ms: u64,
    payload: &[u8],
    fields: ShortLived<'_>,
) {
    let ShortLived { lifetime, channel, is_sharded, author } = fields;
    debug_assert!(author.is_none_or(|name| name.len() <= AUTHOR_BYTES_MAX));
    let texts = [(AUTHOR, author.map(str::as_bytes)), (CHANNEL, channel)];
    let texts = texts.into_iter().filter_map(|(tag, text)| Some((tag, text?)));
    // Each tag takes one byte.
    let text_len = |(_, text): (u64, &[u8])| 1 + number_len(text.len()) + text.len();
    let fields_len = 1
        + number_len(lifetime.0 as usize)
        + 2 * usize::from(is_sharded)
        + texts.clone().map(text_len).sum::<usize>();
    let head_len = 1 + topic.len() + TIME_BYTES + 1 + number_len(fields_len) + fields_len;

    let start = bytes.len();
    bytes.reserve(head_len + payload.len());
    bytes.push(u8::try_from(topic.len()).expect("the caller checks the length"));
    bytes.extend_from_slice(topic.as_bytes());
    bytes.put_uint_le(time_ms.min(FIELDS - 1) | FIELDS, TIME_BYTES);
    put_number(bytes, SKIPS_FIELDS);
    put_number(bytes, fields_len as u64);
    put(bytes, LIFETIME, lifetime.0.into());
    if is_sharded {
        put(bytes, SHARDED, 1);
    }
    for (tag, text) in texts {
        put_number(bytes, tag << 1 | 1);
        put_bytes(bytes, text);
    }
    debug_assert_eq!(bytes.len() - start, head_len);
    bytes.extend_from_slice(payload);
}

impl Record {
    /// Creates a short-lived message, like [`new`](Self::new).
    #[must_use]
    pub fn short_lived(topic: &str, time_ms: u64, payload: &[u8], fields: ShortLived<'_>) -> Self {
        let mut bytes = Vec::new();
        put_short_lived(&mut bytes, topic, time_ms, payload, fields);
        Self(bytes.into())
    }

    /// How long it lives, if it is short-lived.
    #[must_use]
    pub fn lifetime(&self) -> Option<Lifetime> {
        Self::lifetime_in(&self.0)
    }

    /// The same for a message of which perhaps only the beginning is there.
    #[must_use]
    pub fn lifetime_in(bytes: &[u8]) -> Option<Lifetime> {
        let (&topic_len, rest) = bytes.split_first()?;
        let (time, mut rest) = rest.get(topic_len.into()..)?.split_first_chunk::<TIME_BYTES>()?;
        let flags = u64::from(time[TIME_BYTES - 1]) << (8 * (TIME_BYTES - 1));
        if flags & FIELDS == 0 {
            return None;
        }
        if flags & FOLLOWS != 0 {
            rest = rest.get(size_of::<Previous>()..)?;
        }
        let (format, fields_len) = (take_number(&mut rest)?, take_number(&mut rest)?);
        // A message with an operation is never short-lived: keys must not depend on a field that some skip.
        if format != SKIPS_FIELDS || fields_len == 0 || take_number(&mut rest)? != LIFETIME << 1 {
            return None;
        }
        Some(Lifetime(take_number(&mut rest)?.try_into().unwrap_or(u32::MAX)))
    }

    /// Whether it was published on a shard channel.
    #[must_use]
    pub fn is_sharded(&self) -> bool {
        self.find_field(|field| matches!(field, Field::Number(SHARDED, 1..)).then_some(()))
            .is_some()
    }

    /// The name of its channel, if that differs from the name of its topic.
    #[must_use]
    pub fn channel(&self) -> Option<Bytes> {
        self.find_field(|field| match field {
            Field::Bytes(CHANNEL, name) => Some(name.0),
            _ => None,
        })
    }

    /// Returns the same short-lived message with the name of its predecessor.
    #[must_use]
    pub fn with_predecessor(&self, predecessor: Predecessor) -> Self {
        let (Predecessor { id, earlier_ms }, mut field) = (predecessor, Vec::new());
        put_list(&mut field, PREDECESSOR, [id.incarnation, id.sequence, earlier_ms.into()]);
        self.with_fields(SKIPS_FIELDS, &field)
    }

    /// The predecessor of a short-lived message with this id. Unless the message names another one, it is the
    /// publisher's previous message, which may be just as young.
    #[must_use]
    pub fn predecessor(&self, id: RumorId) -> Predecessor {
        let named = self.find_field(|field| {
            let Field::Bytes(PREDECESSOR, mut numbers) = field else { return None };
            let mut number = || numbers.number().ok();
            let id = Previous { incarnation: number()?, sequence: number()? };
            Some(Predecessor { id, earlier_ms: number()?.try_into().unwrap_or(u32::MAX) })
        });
        named.unwrap_or_else(|| {
            let before =
                Previous { incarnation: id.incarnation, sequence: id.sequence.saturating_sub(1) };
            Predecessor { id: self.previous().unwrap_or(before), earlier_ms: 0 }
        })
    }

    /// Returns the same short-lived message, published so much later, with a [delay](Self::delay_ms) of that length.
    #[must_use]
    pub fn delayed(&self, delay_ms: u32) -> Self {
        let mut field = Vec::new();
        put(&mut field, DELAY, delay_ms.into());
        self.at(self.time_ms() + u64::from(delay_ms)).with_fields(SKIPS_FIELDS, &field)
    }

    /// For how long a short-lived message may have waited for its node before it was published, as in a freeze. The
    /// delay makes it older for the subscribers of channels, but the log keeps it for its whole lifetime.
    #[must_use]
    pub fn delay_ms(&self) -> u32 {
        let delay = self.find_field(|field| match field {
            Field::Number(DELAY, ms) => Some(ms.try_into().unwrap_or(u32::MAX)),
            _ => None,
        });
        delay.unwrap_or(0)
    }

    fn find_field<T>(&self, pick: impl Fn(Field) -> Option<T>) -> Option<T> {
        let mut fields = self.fields();
        while !fields.is_empty() {
            if let Some(found) = pick(fields.field().ok()?) {
                return Some(found);
            }
        }
        None
    }
}

/// How many bytes a number of variable length takes.
fn number_len(number: usize) -> usize {
    1 + number.checked_ilog2().unwrap_or(0) as usize / 7
}

#[cfg(test)]
mod tests {
    use gossiper_core::NodeId;

    use super::*;
    use crate::format::meaning::{MEANINGS, Meaning};
    use crate::model::numbers::Version;

    #[test]
    fn a_batch_has_the_same_messages_as_single_calls_make() {
        let lifetime = Lifetime::new(Duration::from_secs(60));
        let (mut batch, mut single) = (ShortLivedBatch::default(), Vec::new());
        for (count, len) in (1..).zip([3, 0, 20_000, 1]) {
            let (payload, channel) = (vec![7; len], (len > 1).then_some(&b"room"[..]));
            let fields = || ShortLived { lifetime, channel, is_sharded: false, author: None };
            batch.push("t", 1, &payload, fields());
            single.push(Record::short_lived("t", 1, &payload, fields()));
            let bytes = single.iter().map(|it| it.as_bytes().len()).sum();
            assert_eq!((batch.count(), batch.bytes()), (count, bytes));
        }
        assert_eq!(batch.into_records(), single);
    }

    #[test]
    fn a_short_lived_message_keeps_its_parts() {
        let (lifetime, long) = (Lifetime::new(Duration::from_secs(60)), vec![0xff; 20_000]);
        for (channel, is_sharded, author) in [
            (None, false, None),
            (Some(&b""[..]), true, Some("Zoë")),
            (Some(&long[..]), false, None),
        ] {
            let fields = ShortLived { lifetime, channel, is_sharded, author };
            let record = Record::short_lived("room", 7, b"hello", fields);
            let id = RumorId { origin: NodeId(1), incarnation: 10, sequence: 1 };
            let previous = Previous { incarnation: 9, sequence: 7 };
            let predecessor =
                Predecessor { id: Previous { sequence: 3, ..previous }, earlier_ms: 5 };
            let (after, named) = (record.after(previous), record.with_predecessor(predecessor));
            assert_eq!((after.predecessor(id).id, named.predecessor(id)), (previous, predecessor));
            let delayed = record.delayed(30);
            assert_eq!((record.delay_ms(), delayed.delay_ms(), delayed.time_ms()), (0, 30, 37));
            for record in [record.at(9), after, named, delayed] {
                let record = Record::from_bytes(record.as_bytes().clone()).unwrap();
                assert_eq!((record.topic(), record.payload().as_ref()), ("room", &b"hello"[..]));
                assert_eq!((record.format(), record.meaning()), (SKIPS_FIELDS, None));
                assert_eq!((record.lifetime(), record.is_sharded()), (Some(lifetime), is_sharded));
                assert_eq!(record.channel().as_deref(), channel);
                assert_eq!(record.author().as_deref(), author);
                let head = &record.as_bytes()[..record.payload_start().min(40)];
                assert_eq!(Record::lifetime_in(head), Some(lifetime));
            }
        }
    }

    #[test]
    fn no_other_message_has_a_lifetime() {
        // This payload looks like the field.
        let plain = Record::new("room", 7, b"\x1c\x05");
        let value =
            plain.with_fields(MEANINGS, &Meaning::versioned("k", Version(1), Some(5)).encode());
        let others = [plain.with_author("a"), plain.with_fields(SKIPS_FIELDS, b""), value, plain];
        for record in others {
            for len in 0..=record.as_bytes().len() {
                assert_eq!(Record::lifetime_in(&record.as_bytes()[..len]), None);
            }
        }
    }
}
