//! A message that the checker has seen, and the moments at which it saw it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::dialect::Reading;
pub(super) use crate::dialect::Role;
use crate::network::DropReason;
use crate::text;

/// A value that the checker broadcasts: 0, or a number with nine digits. No counter or timestamp is
/// mistaken for such a number, and it fits in 32 bits.
pub(super) type Value = i64;

/// The position of a message in its trace.
pub(super) type Id = usize;

/// A node's number: `n1` is `Node(1)`.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(super) struct Node(pub(super) usize);

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// A node's index in the host and in the lab's network.
pub(super) fn place(node: Node) -> usize {
    node.0 - 1
}

/// Nodes in a sentence: "n1, n2, and n3".
pub(super) fn names(nodes: impl IntoIterator<Item = Node>) -> String {
    let names: Vec<String> = nodes.into_iter().map(|node| node.to_string()).collect();
    text::names(&names.iter().map(String::as_str).collect::<Vec<_>>())
}

/// The sender or the receiver of a message.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum End {
    /// One of the checker's clients: `c1` is `Client(1)`.
    Client(usize),
    Node(Node),
}

impl End {
    pub(super) fn node(self) -> Option<Node> {
        match self {
            Self::Client(_) => None,
            Self::Node(node) => Some(node),
        }
    }
}

impl PartialEq<Node> for End {
    fn eq(&self, node: &Node) -> bool {
        self.node() == Some(*node)
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Client(number) => write!(f, "c{number}"),
            Self::Node(node) => node.fmt(f),
        }
    }
}

/// A point in a run. Moments are ordered like the events that the checker saw.
///
/// A node handles a message after the moment of its delivery, and has printed a message before the
/// moment at which it counts as sent. Load on the machine widens both gaps, but never reverses them.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Moment {
    /// The number of earlier events.
    pub(super) order: usize,
    /// The ticks so far. Every node answers a request in each tick, so ticks slow down with the nodes.
    pub(super) tick: u32,
    /// The ticks so far, plus the pauses in which the nodes got no request at all.
    pub(super) beat: u32,
    /// The time since the cluster started.
    pub(super) at: Duration,
}

/// How an acknowledgement has found its push.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Paired {
    /// It has the push's `msg_id`, its value, or its ticket.
    ByName,
    /// It names no push, and this one has waited longest.
    ByOrder,
}

/// A message between two nodes, or between a node and a client.
#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) id: Id,
    pub(super) from: End,
    pub(super) to: End,
    pub(super) role: Role,
    /// Whether the checker wrote it, possibly in the name of a node.
    pub(super) is_injected: bool,
    pub(super) body: Arc<str>,
    pub(super) reading: Reading,
    /// The fields of the body that are neither lists nor objects, without ids that stand for an unused field.
    pub(super) fields: Json,
    /// The checker's values in the body, in ascending order.
    pub(super) values: Arc<[Value]>,
    pub(super) sent: Moment,
    pub(super) delivered: Option<Moment>,
    pub(super) lost: Option<DropReason>,
    /// The reply or the acknowledgement.
    pub(super) answer: Option<Id>,
    /// A further reply to a push, of another type. For example, a node may send both `broadcast_ok`
    /// and `broadcast_ack`, and the checker can't know which of them the sender awaits.
    pub(super) other_answer: Option<Id>,
    /// Set if it is the acknowledgement of some push.
    pub(super) paired: Option<Paired>,
    /// The values that the receiver wasn't known to have when the message arrived.
    pub(super) news: Vec<Value>,
    /// Of the values that the sender has listed, oldest first, the gossip has this many without a gap.
    pub(super) covers: usize,
    /// Whether the sender had had no input for a while, so that only its timer can be the cause.
    pub(super) is_timed: bool,
}

impl Message {
    /// A message that isn't part of a trace yet.
    pub(super) fn new(from: End, to: End, body: &str, fields: Json, values: Arc<[Value]>) -> Self {
        Self {
            id: 0,
            from,
            to,
            role: Role::Client,
            is_injected: false,
            body: body.into(),
            reading: Reading::default(),
            fields,
            values,
            sent: Moment::default(),
            delivered: None,
            lost: None,
            answer: None,
            other_answer: None,
            paired: None,
            news: Vec::new(),
            covers: 0,
            is_timed: false,
        }
    }

    /// The same message once more, before it is sent.
    pub(super) fn copy(&self) -> Self {
        let new = Self::new(
            self.from,
            self.to,
            &self.body,
            self.fields.clone(),
            Arc::clone(&self.values),
        );
        Self { role: self.role, reading: self.reading.clone(), ..new }
    }

    pub(super) fn kind(&self) -> &str {
        self.fields["type"].as_str().unwrap_or_default()
    }

    pub(super) fn has(&self, value: Value) -> bool {
        self.values.binary_search(&value).is_ok()
    }

    /// The sender and the receiver, if both are nodes.
    pub(super) fn link(&self) -> Option<(Node, Node)> {
        self.from.node().zip(self.to.node())
    }

    /// Whether a client broadcasts a value with it.
    pub(super) fn is_broadcast(&self) -> bool {
        self.from.node().is_none() && self.kind() == "broadcast"
    }

    /// The moment of its delivery. A message that wasn't delivered gives the moment it was sent.
    pub(super) fn arrived(&self) -> Moment {
        self.delivered.unwrap_or(self.sent)
    }
}
