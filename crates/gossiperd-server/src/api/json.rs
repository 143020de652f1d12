//! Messages and pages, as answers show them.

use std::fmt::Write as _;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use gossiper_net::{EndReason, Ending, Message};
use gossiperd_api as api;
use gossiperd_api::event::{self, Removed};

/// How many items a page has.
const PAGE: usize = 100;
const PAGE_MAX: usize = 1_000;
/// A page ends with the message that makes its JSON this large.
const PAGE_BYTES: usize = 4 << 20;
/// The most that building a page takes. Its last message can be six times as long in JSON, and the
/// messages exist twice for a moment.
pub(super) const PAGE_MEMORY: usize = 16 << 20;
/// The same for a list without payloads.
pub(super) const LIST_MEMORY: usize = 4 << 20;
/// The text of an id has two numbers of 16 hexadecimal digits, and a sequence number.
const ID_BYTES: usize = 48;

pub(super) struct Page<T> {
    pub(super) items: Vec<T>,
    limit: usize,
    bytes: usize,
}

impl<T> Page<T> {
    pub(super) fn new(limit: Option<usize>) -> Self {
        Self { items: Vec::new(), limit: limit.unwrap_or(PAGE).min(PAGE_MAX), bytes: 0 }
    }

    pub(super) fn limit(&self) -> usize {
        self.limit
    }

    pub(super) fn is_full(&self) -> bool {
        self.items.len() >= self.limit || self.bytes >= PAGE_BYTES
    }

    pub(super) fn push(&mut self, message: &Message)
    where
        T: From<api::Message>,
    {
        let json = message_json(message);
        let texts = [&json.key, &json.request, &json.payload, &json.payload_base64];
        self.bytes += texts.into_iter().flatten().map(|text| escaped_len(text)).sum::<usize>();
        self.items.push(json.into());
    }
}

/// How many bytes a text has in JSON.
fn escaped_len(text: &str) -> usize {
    let len = |byte| match byte {
        b'"' | b'\\' | b'\x08' | b'\x0c' | b'\n' | b'\r' | b'\t' => 2,
        0..0x20 => 6,
        _ => 1,
    };
    text.bytes().map(len).sum()
}

pub(super) fn time_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

pub(super) fn message_json(message: &Message) -> api::Message {
    let lifetime_ms = message.lifetime.map(|time| time.as_millis() as u64);
    let left = message.expires.map(|at| at.saturating_duration_since(Instant::now()));
    let mut id = String::with_capacity(ID_BYTES);
    _ = write!(id, "{}", message.id);
    api::Message {
        id,
        publisher: (*message.publisher).into(),
        time_ms: time_ms(message.time),
        author: message.author.as_deref().map(Into::into),
        request: message.request.as_deref().map(Into::into),
        key: message.key.as_deref().map(Into::into),
        version: message.version,
        expires_in_ms: left.map(|left| u64::try_from(left.as_millis()).unwrap_or(u64::MAX)),
        removed: lifetime_ms == Some(0),
        lifetime_ms: lifetime_ms.filter(|ms| *ms > 0),
        ..api::Message::of_bytes(&message.payload)
    }
}

/// The data of a `removed` event.
pub(super) fn removal_json(topic: &str, key: &str, ending: Option<Ending>) -> Removed {
    let removed = Removed { topic: topic.into(), key: key.into(), ..Removed::default() };
    let Some(Ending { reason, version, id, .. }) = ending else { return removed };
    let reason = match reason {
        EndReason::Expired => event::EndReason::Expired,
        EndReason::Removed => event::EndReason::Removed,
    };
    Removed { reason: Some(reason), version, id: id.map(|id| id.to_string()), ..removed }
}
