//! The work that the links leave to their host, and the limits that the host enforces.

use std::time::Duration;

use gossiper_core::NodeId;

#[cfg(doc)]
use super::Links;
use crate::cluster::members::{Identity, Key, Member};

/// The host ends a connection whose peer is silent for this long. That only happens to a healthy
/// peer if several packets in a row are lost.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often an idle connection sends a packet.
pub const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// How long a handshake and the greetings may take.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(10);
/// How many packets may wait for a peer. The host drops others, except member records.
pub const QUEUE_MAX: usize = 1_024;
/// The same in [bytes](crate::format::packet::Packet::held_bytes). With 100 Mbit/s, these take a second.
pub const QUEUE_BYTES_MAX: usize = 16 << 20;

/// An action that the host must take.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Connect to the node with this key at one of these hosts. Then call [`Links::connected`] or
    /// [`Links::failed`].
    Dial {
        /// The node's key.
        key: Key,
        /// `host:port`, or addresses of relays.
        hosts: Vec<String>,
    },
    /// Close a connection, and give this reason.
    Close {
        /// The host's number for the connection.
        connection: usize,
        /// Why.
        reason: Reason,
    },
    /// Send these records to a member.
    Tell {
        /// The receiver.
        to: NodeId,
        /// The records.
        members: Vec<Member>,
    },
    /// Send a member [`Packet::Need`](crate::format::packet::Packet::Need).
    Need {
        /// The receiver.
        to: NodeId,
        /// Whether this node needs the connection.
        is_needed: bool,
    },
    /// Send a member [`Packet::Identity`](crate::format::packet::Packet::Identity).
    Identity {
        /// The receiver.
        to: NodeId,
        /// This node's identity.
        identity: Identity,
    },
}

/// Why a connection is closed. The number is part of the protocol, and 5 is retired.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// It isn't needed anymore.
    Closed = 0,
    /// The other node doesn't belong to the cluster.
    Refused = 1,
    /// There is a better one.
    Replaced = 2,
    /// Another node has the same name.
    SameName = 3,
    /// The other node's release is too old.
    Outdated = 4,
    /// This node can't store messages, so it counts as down.
    NotStoring = 6,
    /// The two nodes have the data of different clusters.
    Foreign = 7,
}

impl Reason {
    /// Words for the other node's log.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Self::Outdated => concat!(
                "your version of gossiper is too old for this cluster: upgrade it to ",
                env!("CARGO_PKG_VERSION")
            ),
            Self::SameName => "two nodes have your name, and the other one is connected",
            Self::NotStoring => "the node can't store messages, and is down until it can",
            Self::Foreign => "the two nodes have the data of different clusters",
            _ => "",
        }
    }
}
