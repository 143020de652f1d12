//! The events in a stream of messages or values.

use serde::{Deserialize, Serialize};
use serde_json::from_str;

use crate::{Message, Unknown, is_default};

/// An event is serialized as its data. Its [name](Self::name) has a line of its own.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Event {
    Message(Box<Message>),
    Removed(Removed),
    Truncated(Truncated),
    /// The stream begins again with all messages or values.
    Restarted {},
    Resumed(Resumed),
    /// The history or the first values are complete.
    Live {},
    Status(Status),
    /// The event only carries its id.
    Position {},
}

impl Event {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Message(_) => "message",
            Self::Removed(_) => "removed",
            Self::Truncated(_) => "truncated",
            Self::Restarted {} => "restarted",
            Self::Resumed(_) => "resumed",
            Self::Live {} => "live",
            Self::Status(_) => "status",
            Self::Position {} => "position",
        }
    }

    /// An event without a name is a message. Returns `None` for an event of a later release.
    pub fn parse(name: Option<&str>, data: &str) -> serde_json::Result<Option<Self>> {
        Ok(Some(match name.unwrap_or("message") {
            "message" => Self::Message(from_str(data)?),
            "removed" => Self::Removed(from_str(data)?),
            "truncated" => Self::Truncated(from_str(data)?),
            "restarted" => Self::Restarted {},
            "resumed" => Self::Resumed(from_str(data)?),
            "live" => Self::Live {},
            "status" => Self::Status(from_str(data)?),
            "position" => Self::Position {},
            _ => return Ok(None),
        }))
    }

    /// If the event changes a key, returns that key and the flag `together`.
    pub fn change_mut(&mut self) -> Option<(&str, &mut bool)> {
        match self {
            Self::Message(it) => Some((it.key.as_deref()?, &mut it.together)),
            Self::Removed(it) => Some((&it.key, &mut it.together)),
            Self::Truncated(it) => Some((it.key.as_deref()?, &mut it.together)),
            _ => None,
        }
    }
}

/// A key has no value any more. Version 0.4 names only the topic and the key.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Removed {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<EndReason>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub together: bool,
    pub topic: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    #[serde(flatten)]
    pub unknown: Unknown,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EndReason {
    Expired,
    Removed,
    /// A reason of a later release, which counts as a removal.
    #[serde(untagged)]
    Other(String),
}

/// Messages have expired unread. With a key, the event says that the key's value is damaged.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Truncated {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub together: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
}

/// The stream has left out the values that the client should have already.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Resumed {
    /// The digest of those values, as 16 hexadecimal digits.
    pub digest: String,
}

/// How current the node is.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {
    /// The ids of the cluster. They are missing up to version 0.4.1, and until the cluster has had a message.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cluster: Vec<String>,
    /// How many members the node knows to have left. Version 0.6.0 doesn't say.
    #[serde(default, skip_serializing_if = "is_default")]
    pub former_members: u64,
    /// The node is isolated, but has once had its cluster's values. Releases up to 0.8.0 don't say.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_been_current: bool,
    pub members: u64,
    /// This count includes the node itself.
    pub members_up: u64,
    /// A watch repeats its status to send the tombstone of a topic. Version 0.13.0 doesn't.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removed_topic: Option<RemovedTopic>,
    pub status: NodeState,
}

/// The tombstone of a topic.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RemovedTopic {
    pub topic: String,
    /// The removal has ended all values up to this version.
    pub version: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    CaughtUp,
    Isolated,
    /// Also any state that a later release adds.
    #[default]
    #[serde(other)]
    CatchingUp,
}

impl NodeState {
    /// The state as the header `Gossiper-Status` spells it.
    pub fn word(self) -> &'static str {
        match self {
            Self::CaughtUp => "caught_up",
            Self::Isolated => "isolated",
            Self::CatchingUp => "catching_up",
        }
    }

    pub fn of_word(word: &str) -> Self {
        [Self::CaughtUp, Self::Isolated]
            .into_iter()
            .find(|it| it.word() == word)
            .unwrap_or_default()
    }
}
