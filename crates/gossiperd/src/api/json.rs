//! Messages and pages, as answers show them.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use gossiper_net::Message;
use serde::Deserialize;
use serde_json::{Value, json};

/// How many items a page has.
const PAGE: usize = 100;
const PAGE_MAX: usize = 1_000;
/// A page ends with the message that makes it this large.
const PAGE_BYTES: usize = 4 << 20;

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
        self.bytes += message.payload.len();
        self.items.push(message_json(message));
    }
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
    if let Some(key) = message.key.as_deref() {
        json["key"] = key.into();
    }
    match message.lifetime.map(|time| time.as_millis() as u64) {
        Some(0) => json["removed"] = true.into(),
        Some(time) => json["lifetime_ms"] = time.into(),
        None => {}
    }
    json
}
