//! The roles of messages, by which a fault can choose them.

use serde::{Deserialize, Serialize};

/// The purpose of a message.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// A request of a client, or the answer to one.
    Client,
    /// It passes a new value on: a push to a random peer, a forward, or a direct delivery.
    Push,
    /// It belongs to the periodic gossip.
    Gossip,
    /// It resembles a forward, but has other fields or another type. It may be a push or gossip.
    Unclear,
    /// It answers a peer's message.
    Reply,
    /// It carries no value, and the task has no use for it.
    Other,
}

/// The roles that a fault can single out.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Purpose {
    /// [`Role::Reply`].
    Ack,
    /// [`Role::Gossip`].
    Gossip,
    /// [`Role::Push`].
    Push,
}

impl Purpose {
    /// All purposes.
    pub const ALL: [Self; 3] = [Self::Push, Self::Gossip, Self::Ack];

    /// The purpose of a role, unless no fault can single that role out.
    pub fn of(role: Role) -> Option<Self> {
        match role {
            Role::Push => Some(Self::Push),
            Role::Gossip => Some(Self::Gossip),
            Role::Reply => Some(Self::Ack),
            Role::Unclear | Role::Other | Role::Client => None,
        }
    }

    /// The word after `role=` in a rule.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ack => "ack",
            Self::Gossip => "gossip",
            Self::Push => "push",
        }
    }
}
