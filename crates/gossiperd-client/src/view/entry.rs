//! Values and removals, as a stream reports them.

use std::time::Duration;

use gossiperd_api::MessageId;
use serde_json::{Value, json};

use super::record::Name;
use crate::{Failure, payload, text};

/// The value of a key.
#[derive(Debug)]
pub struct Entry {
    pub topic: String,
    pub key: String,
    pub value: Vec<u8>,
    pub id: MessageId,
    /// Version 0.4 doesn't say.
    pub version: Option<u64>,
    /// The event's data, with all its fields.
    pub json: Value,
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

    /// How long the value had left when the node sent it. Version 0.4 only gives an upper bound.
    pub fn time_left(&self) -> Option<Duration> {
        let left = self.json["expires_in_ms"].as_u64().or(self.json["lifetime_ms"].as_u64());
        left.map(Duration::from_millis)
    }
}

/// The end of a value.
#[derive(Clone, Debug)]
pub struct Removal {
    pub topic: String,
    pub key: String,
    /// The id and the version of the change that has ended it, if the node says.
    pub id: Option<MessageId>,
    pub version: Option<u64>,
    /// No node has reported the removal: one that has caught up lacks the key.
    pub is_inferred: bool,
    /// The data of a `removed` event.
    pub json: Value,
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

    pub(super) fn inferred((topic, key): &Name) -> Self {
        Self { is_inferred: true, ..Self::parse(json!({ "topic": topic, "key": key })) }
    }

    pub fn is_expiry(&self) -> bool {
        self.json["reason"] == "expired"
    }
}
