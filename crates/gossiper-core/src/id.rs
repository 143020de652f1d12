//! Identifiers of nodes, messages, and rumors.

use core::fmt;

/// The number of a node, which is the same everywhere in the cluster.
///
/// The host chooses the numbers. They can be places in the sorted member list, or the first bytes
/// of public keys.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct NodeId(pub u64);

impl NodeId {
    /// A sender outside the cluster. The node answers its messages, but sends it nothing else.
    pub const GUEST: Self = Self(u64::MAX);
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

/// The number of a message. A node counts all messages that it sends, from 0. Acknowledgements
/// refer to this number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct MessageId(pub u64);

/// The name of a rumor.
///
/// A node that restarts gets another incarnation, so it never uses a name twice.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RumorId {
    /// The node that named the rumor, usually the one that its client gave it to.
    pub origin: NodeId,
    /// Identifies the origin's start.
    pub incarnation: u64,
    /// Counts the rumors of this origin and incarnation, from 1.
    pub sequence: u64,
}
