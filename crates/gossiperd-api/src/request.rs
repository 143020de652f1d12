//! The parameters of requests. A node refuses those that it doesn't know, so a client leaves out each default.

use std::num::NonZeroUsize;

use serde::{Deserialize, Serialize};

use crate::is_default;

/// Publishes a message or a batch, and waits for this many nodes and zones.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Publishing {
    pub reach: Option<NonZeroUsize>,
    pub zones: Option<NonZeroUsize>,
    pub timeout: Option<String>,
}

/// Changes several keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Changing {
    pub reach: Option<NonZeroUsize>,
    pub zones: Option<NonZeroUsize>,
    pub timeout: Option<String>,
    /// The lines name [earlier changes](crate::changes::StoredChange), and the node only waits for their replication.
    #[serde(default, skip_serializing_if = "is_default")]
    pub verify: bool,
}

/// Sets or removes a key.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Editing {
    /// The TTL of the new value, or of the held value that a removal ends.
    pub lifetime: Option<String>,
    pub reach: Option<NonZeroUsize>,
    pub zones: Option<NonZeroUsize>,
    pub timeout: Option<String>,
    /// Older nodes ignore conditions, but refuse this parameter.
    #[serde(default, skip_serializing_if = "is_default")]
    pub conditional: bool,
}

/// Removes the keys that begin with a prefix.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Prefix {
    #[serde(default, skip_serializing_if = "is_default")]
    pub prefix: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyListing {
    #[serde(default, skip_serializing_if = "is_default")]
    pub after: String,
    pub limit: Option<usize>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub contains: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub prefix: String,
    /// Also lists the removals. Releases up to 0.11.0 refuse this parameter.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tombstones: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TopicListing {
    #[serde(default, skip_serializing_if = "is_default")]
    pub after: String,
    pub limit: Option<usize>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub contains: String,
}

/// Asks for a page of a key's history, or of a revision's files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Paging {
    #[serde(default, skip_serializing_if = "is_default")]
    pub after: String,
    pub limit: Option<usize>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HistoryPaging {
    pub after: Option<String>,
    pub limit: Option<usize>,
    pub reader: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewestPaging {
    pub after: Option<String>,
    pub limit: Option<usize>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub contains: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WayPaging {
    #[serde(default, skip_serializing_if = "is_default")]
    pub after: String,
}

/// Opens a stream. `/v1/events` also takes `topic`, once for each pattern.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Beginning {
    pub from: Option<String>,
    pub reader: Option<String>,
    pub heartbeat: Option<String>,
    pub status: Option<bool>,
    pub prefix: Option<String>,
    pub resume: Option<String>,
    pub renewals: Option<bool>,
}

impl Beginning {
    pub fn at(from: &str) -> Self {
        Self { from: Some(from.into()), ..Self::default() }
    }

    pub fn is_latest(&self) -> bool {
        self.from.as_deref() == Some("latest")
    }

    pub fn skips_renewals(&self) -> bool {
        self.renewals == Some(false)
    }

    pub fn prefix(&self) -> Option<&str> {
        self.prefix.as_deref().filter(|prefix| !prefix.is_empty())
    }
}

/// Opens the stream of members.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pulse {
    pub heartbeat: Option<String>,
}

/// Waits until the node has caught up.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Waiting {
    pub timeout: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Leaving {
    #[serde(default, skip_serializing_if = "is_default")]
    pub force: bool,
}

/// Asks for the permissions of the request's token.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Permissions {
    /// Without a topic, the answer has the permissions that hold for all topics.
    pub topic: Option<String>,
}

/// The body of a reader's acknowledgement.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Confirmation {
    pub position: String,
}
