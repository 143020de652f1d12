//! Messages and pages, as answers show them.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use gossiper_net::{EndReason, Ending, Message};
use serde::Deserialize;
use serde_json::{Value, json};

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

/// Asks for a page of a list that is sorted by name.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Listing {
    #[serde(default)]
    pub(super) after: String,
    pub(super) limit: Option<usize>,
    #[serde(default)]
    pub(super) contains: String,
}

pub(super) struct Page {
    pub(super) items: Vec<Value>,
    limit: usize,
    bytes: usize,
}

impl Page {
    pub(super) fn new(limit: Option<usize>) -> Self {
        Self { items: Vec::new(), limit: limit.unwrap_or(PAGE).min(PAGE_MAX), bytes: 0 }
    }

    pub(super) fn is_full(&self) -> bool {
        self.items.len() >= self.limit || self.bytes >= PAGE_BYTES
    }

    pub(super) fn push(&mut self, message: &Message) {
        let json = message_json(message);
        let texts = ["key", "request", "payload", "payload_base64"].map(|name| json[name].as_str());
        self.bytes += texts.into_iter().flatten().map(escaped_len).sum::<usize>();
        self.items.push(json);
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

pub(super) fn message_json(message: &Message) -> Value {
    let mut json = json!({
        "id": message.id.to_string(),
        "publisher": *message.publisher,
        "time_ms": time_ms(message.time),
    });
    match std::str::from_utf8(&message.payload) {
        Ok(text) => json["payload"] = text.into(),
        Err(_) => json["payload_base64"] = BASE64_STANDARD.encode(&message.payload).into(),
    }
    if let Some(author) = message.author.as_deref() {
        json["author"] = author.into();
    }
    if let Some(request) = message.request.as_deref() {
        json["request"] = request.into();
    }
    if let Some(key) = message.key.as_deref() {
        json["key"] = key.into();
    }
    if let Some(version) = message.version {
        json["version"] = version.into();
    }
    if let Some(expires) = message.expires {
        let left = expires.saturating_duration_since(Instant::now());
        json["expires_in_ms"] = u64::try_from(left.as_millis()).unwrap_or(u64::MAX).into();
    }
    match message.lifetime.map(|time| time.as_millis() as u64) {
        Some(0) => json["removed"] = true.into(),
        Some(time) => json["lifetime_ms"] = time.into(),
        None => {}
    }
    json
}

/// The data of a `removed` event.
pub(super) fn removal_json(topic: &str, key: &str, ending: Option<Ending>) -> Value {
    let mut json = json!({ "topic": topic, "key": key });
    let Some(Ending { reason, version, id, .. }) = ending else { return json };
    json["reason"] = Value::from(match reason {
        EndReason::Expired => "expired",
        EndReason::Removed => "removed",
    });
    if let Some(version) = version {
        json["version"] = version.into();
    }
    if let Some(id) = id {
        json["id"] = id.to_string().into();
    }
    json
}
