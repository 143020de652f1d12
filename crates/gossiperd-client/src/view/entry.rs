//! Values and removals, as a stream reports them.

use std::time::Duration;

use gossiperd_api::event::{EndReason, Removed};
use gossiperd_api::{Message, MessageId};

use super::record::Name;
use crate::Failure;

/// The value of a key.
#[derive(Debug)]
pub struct Entry {
    pub topic: String,
    pub key: String,
    pub value: Vec<u8>,
    pub id: MessageId,
    pub version: Option<u64>,
    /// The event's data, with all its fields.
    pub message: Box<Message>,
}

impl Entry {
    pub(super) fn parse(message: Box<Message>) -> Result<Self, Failure> {
        Ok(Self {
            topic: message.topic.clone().unwrap_or_default(),
            key: message.key().into(),
            value: message.bytes()?,
            id: message.id.parse()?,
            version: message.version,
            message,
        })
    }

    /// How long the value had left when the node sent it. For a value that was just replaced, this is an upper bound.
    pub fn time_left(&self) -> Option<Duration> {
        let left = self.message.expires_in_ms.or(self.message.lifetime_ms);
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
    pub event: Removed,
}

impl Removal {
    pub(super) fn parse(event: Removed) -> Self {
        Self {
            topic: event.topic.clone(),
            key: event.key.clone(),
            id: event.id.as_ref().and_then(|id| id.parse().ok()),
            version: event.version,
            is_inferred: false,
            event,
        }
    }

    pub(super) fn expiry(entry: &Entry) -> Self {
        Self::parse(Removed {
            topic: entry.topic.clone(),
            key: entry.key.clone(),
            reason: Some(EndReason::Expired),
            id: Some(entry.id.to_string()),
            version: entry.version,
            ..Removed::default()
        })
    }

    /// The key went with its topic, whose tombstone has this version.
    pub(super) fn with_topic((topic, key): &Name, version: u64) -> Self {
        Self::parse(Removed {
            topic: topic.clone(),
            key: key.clone(),
            reason: Some(EndReason::Removed),
            version: Some(version),
            ..Removed::default()
        })
    }

    pub(super) fn inferred((topic, key): &Name) -> Self {
        let event = Removed { topic: topic.clone(), key: key.clone(), ..Removed::default() };
        Self { is_inferred: true, ..Self::parse(event) }
    }

    pub fn is_expiry(&self) -> bool {
        self.event.reason == Some(EndReason::Expired)
    }
}
