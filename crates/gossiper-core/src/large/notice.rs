//! The messages with which nodes tell each other how large values advance.

use alloc::vec::Vec;
use core::time::Duration;

use crate::{NodeId, RumorId};

/// A hint from one node to another about large values on slow links.
///
/// A node sends notices only if its host calls [`Node::enable_notices`](crate::Node::enable_notices),
/// [`Node::on_arriving`](crate::Node::on_arriving), or
/// [`Node::on_notice`](crate::Node::on_notice). The host takes them from
/// [`Outbox::drain_notices`](crate::Outbox::drain_notices), and sends them in order with the messages.
/// A lost notice costs time or bytes, but never a value.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Notice {
    /// A long packet from the receiver is advancing here.
    Arriving {
        /// How many of its bytes have arrived.
        arrived: usize,
    },
    /// The rumors of the sender's last [`UnderWay`](Self::UnderWay) are still advancing.
    Coming,
    /// The sender relays these rumors of the receiver to a peer, and that is slow.
    Slow {
        /// The peer that waits for the rumors.
        to: NodeId,
        /// The rumors.
        rumors: Vec<RumorId>,
        /// How long a megabyte takes on that link, judging by the bytes that have arrived.
        pace: Duration,
    },
    /// The sender delivers these rumors to a peer itself, so the receiver needn't relay them there.
    Served {
        /// The peer that gets the rumors.
        to: NodeId,
        /// The rumors.
        rumors: Vec<RumorId>,
    },
    /// These large rumors are on their way to the receiver: in the sender's next frames, in its queue, or through a relay.
    /// This replaces the sender's last such notice.
    UnderWay {
        /// The next rumors that travel along their trees. Later rumors of the same streams may be queued behind them.
        pushed: Vec<RumorId>,
        /// The rumors that answer a digest.
        repaired: Vec<RumorId>,
    },
    /// The sender [awaits large rumors](crate::Node::awaited_bulk), so the answer to its next digest should leave them out.
    Awaiting {
        /// Each of these stands for itself, and for the later large rumors of its stream.
        pushed: Vec<RumorId>,
        /// Each of these stands only for itself.
        repaired: Vec<RumorId>,
    },
}
