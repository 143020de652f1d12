//! The messages between nodes.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use crate::{MessageId, NodeId, Payload, RumorId, StreamDigest, Summary};

/// A message between two nodes.
///
/// All but [`Frame`](Message::Frame) are plain messages, which any broadcast node understands.
/// Frames go only to peers that have announced that they understand them.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Message {
    /// An eager push along the tree, or a direct delivery that bypasses a silent neighbor. The
    /// receiver answers with an [`Ack`](Message::Ack).
    Broadcast {
        /// The payload.
        payload: Payload,
        /// How many hops the payload has traveled to the sender; `None` if it comes from its
        /// origin.
        hops: Option<u32>,
        /// The rumor's name, if the receiver may understand it.
        id: Option<RumorId>,
    },
    /// A broadcast has arrived.
    Ack {
        /// The number of that broadcast.
        of: MessageId,
    },
    /// An eager push to a random peer. It gets no answer.
    Gossip {
        /// The payload.
        payload: Payload,
        /// How many hops the payload has traveled to the sender.
        hops: u32,
        /// The rumor's name, if the receiver may understand it.
        id: Option<RumorId>,
    },
    /// Everything that the sender holds, or the next part of it.
    Sync {
        /// The payloads, in the order in which they reached the sender.
        payloads: Vec<Payload>,
    },
    /// A sync has arrived.
    SyncOk {
        /// The number of that sync.
        of: MessageId,
        /// How many of its payloads were new.
        new_count: u64,
    },
    /// Everything that two gossiper nodes have to say to each other.
    Frame(Box<Frame>),
    /// The sender doesn't know the type of a message that it received.
    NotSupported {
        /// The number of that message.
        of: MessageId,
    },
}

/// A message between two gossiper nodes.
///
/// Frames on a link are numbered, so the receiver notices when one is missing. Any two nodes can
/// also compare what they hold and repair it, with frames that belong to no link. These have the
/// number 0.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Frame {
    /// Identifies the sender's start. If it changes, the sender has restarted and holds nothing
    /// from before.
    pub incarnation: u64,
    /// The number of this frame on the link, or 0 if it belongs to no link. A frame that neither
    /// has rumors nor [asks](Self::asks) repeats the last number.
    pub number: u64,
    /// The lowest number that the receiver may still wait for.
    pub floor: u64,
    /// Which of the receiver's frames have arrived.
    pub acked: Option<Acked>,
    /// A short digest of everything that the sender holds.
    pub summary: Summary,
    /// The neighbor through which the sender reaches the rest of the cluster; `None` if it reaches
    /// the others itself. The sender's own name means that it doesn't relay on a computed tree.
    ///
    /// With [`Zones`](crate::Zones), the root of a zone's tree has no uplink, and uses this field to
    /// ask for relays, so it can differ between receivers. A node of another zone than the sender's
    /// asks the receiver to relay the sender's values to that zone. The receiver's own name makes
    /// the sender its child, even from another zone.
    pub uplink: Option<NodeId>,
    /// On a link, the receiver acknowledges at once. Without a link, it answers if it holds
    /// something else than the sender.
    pub asks: bool,
    /// Rumors that the receiver may lack.
    pub rumors: Vec<Rumor>,
    /// An exact digest of what the sender holds. The receiver sends what is missing from it.
    pub streams: Option<Vec<StreamDigest>>,
    /// Rumors that the receiver lacks and the sender has [forgotten](crate::Input::Forget).
    pub forgotten: Vec<StreamDigest>,
}

impl Frame {
    /// Whether the frame has a number of its own, so that its loss is noticed.
    #[must_use]
    pub fn is_numbered(&self) -> bool {
        self.number > 0 && (self.asks || !self.rumors.is_empty())
    }

    /// Whether the frame brings a part of what the receiver has missed, and more may follow.
    #[must_use]
    pub fn is_history(&self) -> bool {
        self.number == 0 && self.asks && !self.rumors.is_empty()
    }
}

/// Which frames have arrived on a link. Every acknowledgement covers all of them, so it doesn't
/// matter if one is lost.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Acked {
    /// The incarnation of the node that sent these frames.
    pub incarnation: u64,
    /// All frames up to this number have arrived.
    pub upto: u64,
    /// The frames after the first gap, as closed ranges in rising order.
    pub beyond: Vec<(u64, u64)>,
    /// How long the newest frame has waited for this acknowledgement. The other end subtracts this
    /// when it measures the round trip.
    pub delay: Duration,
}

/// A rumor in a frame.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Rumor {
    /// Its name. If the host can't tell the origin, this is `None`, and the receiver names the
    /// rumor.
    pub id: Option<RumorId>,
    /// How many hops the rumor has traveled to the sender.
    pub hops: u32,
    /// The payload.
    pub payload: Payload,
}
