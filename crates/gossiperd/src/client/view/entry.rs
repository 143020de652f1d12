//! Values and removals, as a stream reports them.

use std::time::Duration;

use gossiper_net::MessageId;
use serde_json::{Value, json};

use crate::Failure;
use crate::client::format::payload;
use crate::client::text;

/// The value of a key.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) topic: String,
    pub(crate) key: String,
    pub(crate) value: Vec<u8>,
    pub(crate) id: MessageId,
    /// Version 0.4 doesn't say.
    pub(crate) version: Option<u64>,
    /// The event's data, with all its fields.
    pub(crate) json: Value,
}

impl Entry {
    pub(super) fn parse(json: Value) -> Result<Self, Failure> {
        Ok(Self {
            topic: text(&json["topic"]).into(),
            key: text(&json["key"]).into(),
            value: payload(&json)?,
            id: text(&json["id"]).parse()?,
            version: json["version"].as_u64(),
            json,
        })
    }

    pub(super) fn stamp(&self) -> Stamp {
        Stamp { id: self.id, version: self.version, time_ms: self.json["time_ms"].as_u64() }
    }

    /// How long the value had left when the node sent it. Version 0.4 only gives an upper bound.
    pub(super) fn time_left(&self) -> Option<Duration> {
        let left = self.json["expires_in_ms"].as_u64().or(self.json["lifetime_ms"].as_u64());
        left.map(Duration::from_millis)
    }
}

/// The end of a value.
#[derive(Debug)]
pub(crate) struct Removal {
    pub(crate) topic: String,
    pub(crate) key: String,
    /// The id and the version of the change that has ended it, if the node says.
    pub(crate) id: Option<MessageId>,
    pub(crate) version: Option<u64>,
    /// No node has reported the removal: one that has caught up lacks the key.
    pub(crate) is_inferred: bool,
    /// The data of a `removed` event.
    pub(crate) json: Value,
}

impl Removal {
    pub(super) fn parse(json: Value) -> Self {
        Self {
            topic: text(&json["topic"]).into(),
            key: text(&json["key"]).into(),
            id: text(&json["id"]).parse().ok(),
            version: json["version"].as_u64(),
            is_inferred: false,
            json,
        }
    }

    pub(super) fn expiry(entry: &Entry) -> Self {
        let Entry { topic, key, id, version, .. } = entry;
        let mut json =
            json!({ "topic": topic, "key": key, "reason": "expired", "id": id.to_string() });
        if let Some(version) = *version {
            json["version"] = version.into();
        }
        Self::parse(json)
    }

    pub(super) fn inferred(entry: &Entry) -> Self {
        Self { is_inferred: true, ..Self::parse(json!({ "topic": entry.topic, "key": entry.key })) }
    }

    pub(super) fn is_expiry(&self) -> bool {
        self.json["reason"] == "expired"
    }

    /// Whether it ends this value. Without versions, that is unknown.
    pub(super) fn ends(&self, entry: &Entry) -> Option<bool> {
        let (own, other) = self.version.zip(entry.version)?;
        Some((own, self.id.unwrap_or(entry.id)) >= (other, entry.id))
    }
}

/// Where a change stands among those of its key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stamp {
    pub(super) id: MessageId,
    pub(super) version: Option<u64>,
    pub(super) time_ms: Option<u64>,
}

impl Stamp {
    /// Nodes order changes by version and id. Version 0.4 doesn't send versions: there, a node that has
    /// caught up is believed, and otherwise the publishers' clocks decide.
    pub(super) fn is_after(self, other: Self, is_from_caught_up_node: bool) -> bool {
        match self.version.zip(other.version) {
            Some((own, others)) => (own, self.id) > (others, other.id),
            None if self.id == other.id => false,
            None => is_from_caught_up_node || (self.time_ms, self.id) > (other.time_ms, other.id),
        }
    }
}
