//! The meaning that the [`Observer`](super::Observer) gives a message.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use serde_json::value::RawValue;

use super::Entry;
use crate::dialect::{Reading, Role};

/// How `gossiper play` shows a message. This refines its [`Role`] by the link that it takes.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Route {
    /// A push along a link of the topology.
    Tree,
    /// Periodic gossip, a reply that passes values on, or a push to a random peer.
    Gossip,
    /// A push to a node that is no neighbor, after a neighbor didn't acknowledge its value.
    Bypass,
    /// A reply that passes no value on.
    Ack,
    /// It comes from a client, or goes to one.
    Client,
}

/// A message, as far as the observer understands it. The page gets the fields that are serialized.
#[derive(Clone, Debug, Serialize)]
pub struct Meaning {
    /// The purpose, as `gossiper check` and the faults see it.
    #[serde(skip)]
    pub role: Role,
    /// The purpose, as it is shown.
    #[serde(rename = "role")]
    pub route: Route,
    /// The body's `type`.
    pub kind: String,
    /// The values that the message passes on, as canonical texts.
    #[serde(skip)]
    pub carried: Arc<[String]>,
    /// Those of them that the page and the findings follow.
    pub values: Vec<String>,
    /// Whether the receiver has had all these values before. That is final when it is delivered.
    pub duplicate: bool,
    /// The sender's index; `None` for a client.
    #[serde(skip)]
    pub from: Option<usize>,
    /// The receiver's index; `None` for a client.
    #[serde(skip)]
    pub to: Option<usize>,
    /// The form of the body.
    #[serde(flatten)]
    pub form: Form,
    /// The sender, the receiver, and the beginning of the body.
    #[serde(skip)]
    pub summary: String,
    #[serde(skip)]
    pub(super) reading: Reading,
}

/// The form of a body.
#[derive(Clone, Debug, Serialize)]
pub struct Form {
    /// Its `msg_id`, as JSON, unless that field is unused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub msg_id: Option<String>,
    /// Its `in_reply_to`, as JSON, if that names a request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answers: Option<String>,
    /// Whether it is a request that a reply could name.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub wants_reply: bool,
    /// Whether its values stand in a list.
    #[serde(skip)]
    pub is_list: bool,
    /// Whether it calls itself gossip, as in `"type": "sync"` or `"via": "gossip"`.
    #[serde(skip)]
    pub says_gossip: bool,
    /// Whether the recording has only its beginning.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_cut: bool,
}

/// An entry of the stream, with the meaning of its message.
#[derive(Clone, Debug, Serialize)]
pub struct Seen {
    /// The entry.
    #[serde(flatten)]
    pub entry: Entry,
    /// The meaning, if the entry is about a message.
    #[serde(flatten)]
    pub meaning: Option<Meaning>,
    /// Whether the message is part of a flood, and is left out of the recording.
    #[serde(skip)]
    pub is_skipped: bool,
}

/// A body in the notation of requests: its type, then its fields, without the numbers of requests.
pub fn notation(body: &str) -> String {
    let Ok(fields) = serde_json::from_str::<BTreeMap<&str, &RawValue>>(body) else {
        return body.into();
    };
    let kind = fields.get("type").map_or("", |kind| kind.get().trim_matches('"'));
    let fields =
        fields.iter().filter(|(name, _)| !["type", "msg_id", "in_reply_to"].contains(name));
    fields.fold(kind.to_owned(), |text, (name, value)| format!("{text} {name}={}", value.get()))
}
