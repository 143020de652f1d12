//! The settings, inputs, and outputs of a node.

use std::time::Instant;

use gossiper_core::{NodeId, RumorId};
use tokio::sync::{mpsc, oneshot};

use super::{Answer, Audited, Waiter};
use crate::cluster::links::Event;
use crate::format::meaning::Meaning;
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::format::survey::Question;
use crate::log::write::Gone;
use crate::log::write::commit::Publisher;

/// Limits that take years to reach. Simulations set others.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// See [`gossiper_core::Node::retire`].
    pub spent_streams: usize,
    pub retired_streams: usize,
    /// After this many messages, a node begins another stream. Sequence numbers have 32 bits.
    pub stream_messages: u64,
    /// The node counts as if it had seen this many messages since its start.
    pub earlier_messages: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            spent_streams: 256,
            retired_streams: 8_192,
            stream_messages: 1 << 31,
            earlier_messages: 0,
        }
    }
}

/// Everything that can happen to a node.
#[derive(Debug)]
pub enum Input {
    /// A member has come, gone, or changed.
    Member(Event),
    /// A packet has arrived from a member. One that has waited for the disk can be from this node.
    Received { from: NodeId, packet: Packet },
    /// The message at this place in the core can't be read from the disk.
    Unreadable(usize),
    /// Messages were removed.
    Gone(Gone),
    /// The application publishes a message.
    Publish { record: Record, publisher: Publisher },
    /// The application publishes a message with a meaning.
    Change { record: Record, meaning: Meaning, publisher: Publisher },
    /// The application wants to know how many messages each member lacks.
    Lags(oneshot::Sender<Vec<(NodeId, u64)>>),
    /// The application waits until the node has caught up.
    CatchUp(Waiter),
    /// The application wants to know which members have a message. Each answers as soon as it has it.
    /// It needs `count` answers.
    Ask { id: RumorId, count: usize, holders: mpsc::UnboundedSender<NodeId> },
    /// The application wants to know which of these messages a peer doesn't have on its disk.
    Audit { peer: NodeId, ids: Vec<RumorId>, topics: Vec<String>, answer: oneshot::Sender<Audited> },
    /// The application asks members how they are, or how they got a message. The node numbers the question.
    Survey { question: Question, answers: mpsc::UnboundedSender<Answer> },
    /// The application wants to know how many messages have arrived since each of these times.
    Arrivals { since: Vec<Instant>, counts: oneshot::Sender<Vec<u64>> },
    /// It is the time that [`next_wakeup`](super::Node::next_wakeup) returned.
    Wakeup,
}

/// An action that the host must take.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all outputs are packets")]
pub enum Output {
    /// Send a packet to a member.
    Send { to: NodeId, packet: Packet },
    /// The cluster has a message in this format. See [`Links::require`](crate::cluster::links::Links::require).
    Require(u64),
    /// See [`Links::visit`](crate::cluster::links::Links::visit).
    Visit(NodeId),
    /// See [`Links::settle`](crate::cluster::links::Links::settle).
    Settle,
    /// See [`Links::set_storing`](crate::cluster::links::Links::set_storing).
    Storing(bool),
}
