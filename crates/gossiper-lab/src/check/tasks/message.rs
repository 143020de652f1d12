//! A message that the checker has seen, and what it is for.

use std::fmt;
use std::time::Duration;

use serde_json::Value as Json;

use super::{Checked, Violation};
use crate::lines::carried;
use crate::text;

/// A body is quoted up to this many characters.
const BODY_CHARS_MAX: usize = 140;

/// A value that the checker broadcasts.
pub(super) type Value = i64;

/// The values have nine digits: no counter or timestamp is mistaken for one, and they fit in 32 bits.
pub(super) const VALUES: std::ops::Range<Value> = 900_000_001..900_010_000;

/// A node's number: `n1` is `Node(1)`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Node(pub(super) usize);

/// The name of the checker as a client.
pub(super) const CLIENT: &str = "c1";

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// Nodes in a sentence: "n1, n2, and n3".
pub(super) fn names(nodes: impl IntoIterator<Item = Node>) -> String {
    let names: Vec<String> = nodes.into_iter().map(|node| node.to_string()).collect();
    text::names(&names.iter().map(String::as_str).collect::<Vec<_>>())
}

/// A message between two nodes, or between a node and the checker's client.
#[derive(Clone, Debug)]
pub(super) struct Message {
    /// The time since the network started. The checker sends a request after this time, and a node
    /// has printed its message before it.
    pub(super) at: Duration,
    /// The sender and the receiver; `None` is the client.
    pub(super) from: Option<Node>,
    pub(super) to: Option<Node>,
    pub(super) body: Json,
    /// The checker's values in the body, in ascending order.
    pub(super) values: Vec<Value>,
}

impl Message {
    pub(super) fn new(at: Duration, from: Option<Node>, to: Option<Node>, body: Json) -> Self {
        let mut values = carried(body.to_string().as_bytes());
        values.retain(|value| VALUES.contains(value));
        values.sort_unstable();
        Self { at, from, to, body, values }
    }

    pub(super) fn kind(&self) -> &str {
        self.body["type"].as_str().unwrap_or_default()
    }

    pub(super) fn has(&self, value: Value) -> bool {
        self.values.binary_search(&value).is_ok()
    }

    /// The sender and the receiver, if both are nodes.
    pub(super) fn link(&self) -> Option<(Node, Node)> {
        self.from.zip(self.to)
    }

    /// Whether it answers another message. Some acknowledgements name the value instead of a number.
    pub(super) fn is_reply(&self) -> bool {
        let kind = self.kind().to_ascii_lowercase();
        let is_reply_word = |word: &str| word == "ok" || word.starts_with("ack");
        !self.body["in_reply_to"].is_null() || kind.split(['_', '-']).any(is_reply_word)
    }

    /// Whether it belongs to a gossip round. A program may solve several tasks, so rounds may go on
    /// during the check of any task.
    pub(super) fn is_sync(&self) -> bool {
        self.kind().contains("sync")
    }

    /// Whether it is gossip of any kind, and so no part of a tree's traffic.
    pub(super) fn is_gossip(&self) -> bool {
        self.is_sync() || self.kind().contains("gossip")
    }

    /// Whether a node offers values to a node with it, outside of a round.
    pub(super) fn is_push(&self) -> bool {
        self.link().is_some() && !self.values.is_empty() && !self.is_reply() && !self.is_sync()
    }

    /// A field of an answer that must be a count.
    pub(super) fn count(&self, field: &str) -> Checked<usize> {
        let count = self.body[field].as_u64().map(|count| count as usize);
        count.ok_or_else(|| {
            Violation::new(
                format!("`{}` needs the field `{field}`, a whole number", self.kind()),
                [self],
            )
        })
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [from, to] =
            [self.from, self.to].map(|end| end.map_or(CLIENT.to_owned(), |node| node.to_string()));
        // The type comes first, so that it survives the cut.
        let fields = self.body.as_object().into_iter().flatten();
        let (kind, rest): (Vec<_>, Vec<_>) = fields.partition(|(name, _)| *name == "type");
        let fields = kind.into_iter().chain(rest);
        let fields: Vec<String> = fields.map(|(name, field)| format!("{name:?}:{field}")).collect();
        let body = text::cut(&format!("{{{}}}", fields.join(",")), BODY_CHARS_MAX);
        write!(f, "{:>5} ms  {from} -> {to}  {body}", self.at.as_millis())
    }
}
