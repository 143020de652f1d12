//! The answers about messages, keys, topics, readers, and tokens.

use serde::{Deserialize, Serialize};

use crate::changes::StoredChange;
use crate::rollout::Revision;
use crate::{KeyEntry, Message, Unknown, is_default};

/// A message is stored. After a wait for replication, the answer names the members and zones that have the message.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Sent {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<Vec<String>>,
    pub id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lacking: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub zones: Vec<String>,
}

/// Like [`Sent`], for several messages.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Batch {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<Vec<String>>,
    pub ids: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lacking: Option<Vec<String>>,
    /// With `verify=true`: the first key whose change too few members have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missed_key: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub zones: Vec<String>,
}

impl From<&Sent> for Batch {
    fn from(sent: &Sent) -> Self {
        let Sent { at, id, lacking, zones } = sent.clone();
        Self { at, ids: vec![id], lacking, missed_key: None, zones }
    }
}

/// A page of a topic's messages, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct History {
    pub messages: Vec<Message>,
    /// Version 0.1 doesn't say.
    #[serde(default)]
    pub more: bool,
    pub next: String,
    pub truncated: bool,
}

/// A page of a topic's messages, newest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Newest {
    pub messages: Vec<Message>,
    pub more: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub truncated: bool,
}

/// A page of a topic's keys. For the files of a revision, the items are [`Message`]s.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Keys<T = KeyEntry> {
    pub keys: Vec<T>,
    pub more: bool,
    pub next: String,
    /// The removed keys in the page's range, if the request has asked for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tombstones: Vec<StoredChange>,
}

/// A page of a key's changes, newest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct KeyHistory {
    pub changes: Vec<Message>,
    pub more: bool,
    pub next: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RemovedKeys {
    pub removed: usize,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RemovedTopic {
    /// Whether the node had the topic.
    pub removed: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Topics {
    pub more: bool,
    pub next: String,
    /// Only the first page has this field, and only for a token that may see all topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pinned: Option<Pinned>,
    pub topics: Vec<Topic>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Topic {
    pub bytes: u64,
    pub keys: u64,
    pub messages: u64,
    pub name: String,
    pub newest_ms: u64,
    /// Version 0.4 doesn't say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pinned_bytes: Option<u64>,
    #[serde(flatten)]
    pub unknown: Unknown,
}

/// The bytes that retention can't free.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Pinned {
    pub readers: u64,
    pub removed_topics: u64,
    pub tombstones: u64,
    pub values: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Readers {
    pub readers: Vec<Reader>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Reader {
    pub behind: u64,
    pub name: String,
    pub topics: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Revisions {
    pub revisions: Vec<Revision>,
    /// The undone revisions that stay until a return has passed. Releases up to 0.7.0 leave them out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub undone: Vec<Revision>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Claimed {
    /// Whether the node is done with the agent's claim.
    pub complete: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Token {
    pub name: Option<String>,
    pub permissions: Vec<String>,
}
