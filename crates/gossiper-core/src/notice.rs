//! The messages with which nodes tell each other how large values advance.

use alloc::vec::Vec;
use core::time::Duration;

use crate::{NodeId, RumorId};

/// A hint from one node to another about large values on slow links.
///
/// A node sends notices only if its host calls [`Node::on_arriving`](crate::Node::on_arriving) or
/// [`Node::on_notice`](crate::Node::on_notice). The host takes them from
/// [`Outbox::drain_notices`](crate::Outbox::drain_notices), and sends them in order with the messages.
/// A lost notice costs time or bytes, but never a value.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Notice {
    /// A long packet from the receiver is advancing here.
    Arriving {
        /// How many of its bytes have arrived.
        arrived: usize,
    },
    /// A large value is advancing toward a node that will pass it on to the receiver, or waits there.
    Coming,
    /// The sender [awaits large values](crate::Node::awaits_bulk), so the answer to its next digest
    /// should leave out the recent ones.
    Waiting,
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
}
