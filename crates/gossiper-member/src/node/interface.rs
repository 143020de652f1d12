//! The settings, inputs, and outputs of a node.

use std::sync::Arc;
use std::time::Instant;

use gossiper_core::{NodeId, RumorId, Unfinished};
use tokio::sync::{mpsc, oneshot};

use super::{Answer, Audited, Condition, Departure, Seed, Subscribers, Tallies, Waiter};
use crate::cluster::links::Event;
use crate::format::census::Census;
use crate::format::meaning::Draft;
use crate::format::packet::{KeyState, Packet};
use crate::format::record::Record;
use crate::format::survey::Question;
use crate::log::Found;
use crate::log::write::Gone;
use crate::log::write::commit::Publisher;

/// Limits that are hard to reach. Simulations set others.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How many streams without messages stay in digests. See [`gossiper_core::Node::retire`].
    /// For an hour, digests also name those that a peer offers again.
    pub spent_streams: usize,
    /// How many streams a node remembers after they have left the digests. It remembers all that have left
    /// in the last ten seconds. If a peer still has messages of a forgotten stream, they count as new.
    pub retired_streams: usize,
    /// After this many messages, a node begins another stream. Sequence numbers have 32 bits.
    pub stream_messages: u64,
    /// The node counts as if it had seen this many messages since its start.
    pub earlier_messages: usize,
    /// How many messages fill the [reorder buffer](crate::log::write::reorder). Retention doesn't apply to them, so
    /// the default is as many as a topic keeps by default.
    pub hidden_messages: usize,
    /// The same in bytes.
    pub hidden_bytes: usize,
    /// Whether the node sends direct copies of lone messages. They would hide a broken tree from a test.
    pub sends_copies: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            spent_streams: 256,
            retired_streams: 8_192,
            stream_messages: 1 << 31,
            earlier_messages: 0,
            hidden_messages: 1_000_000,
            hidden_bytes: 1 << 30,
            sends_copies: true,
        }
    }
}

/// Everything that can happen to a node.
#[derive(Debug)]
pub enum Input {
    /// A member has come, gone, or changed.
    Member(Event),
    /// These are all of the node's addresses to join. Until the node [is proven](super::Status::is_proven),
    /// the host repeats this whenever it finds other nodes there.
    Seeds(Vec<Seed>),
    /// A packet has arrived from a member. One that has waited for the disk can be from this node.
    Received {
        /// The member.
        from: NodeId,
        /// The packet.
        packet: Packet,
    },
    /// A packet from a member is still arriving. See [`gossiper_core::Node::on_arriving`].
    Arriving {
        /// The member.
        from: NodeId,
        /// How far the packet has come.
        packet: Unfinished,
    },
    /// The message at this place in the core can't be read from the disk.
    Unreadable(usize),
    /// Messages were removed.
    Gone(Gone),
    /// The application publishes a message.
    Publish {
        /// The message.
        record: Record,
        /// Gets the id when the message is stored.
        publisher: Publisher,
    },
    /// The application publishes several messages, in this order. They are stored together.
    PublishAll {
        /// The messages. There is at least one.
        records: Vec<Record>,
        /// When they reached the host. Their age counts from then.
        received: Instant,
        /// Gets the id of the last one when all are stored.
        publisher: Publisher,
    },
    /// The application publishes a message with a meaning.
    Change {
        /// The message.
        record: Record,
        /// Its operation.
        meaning: Draft,
        /// Gets the id when the message is stored.
        publisher: Publisher,
    },
    /// The application changes a key if a condition holds here.
    ChangeIf {
        /// The message.
        record: Record,
        /// A change of a key.
        meaning: Draft,
        /// The state that the key must have.
        condition: Condition,
        /// Gets the id when the message is stored, or an error with [`Unmet`](super::Unmet).
        publisher: Publisher,
    },
    /// The application wants to know how many messages each member lacks.
    Lags(oneshot::Sender<Vec<(NodeId, u64)>>),
    /// The application waits until the node has caught up.
    CatchUp(Waiter),
    /// The application wants to know which members have a message. Each answers as soon as it has it.
    Ask {
        /// The message.
        id: RumorId,
        /// If the message changes a key: a state of that key that is at least as new. A member then answers only when it
        /// shows the change or that state.
        key: Option<KeyState>,
        /// The answers that the application needs. For a renewal, further members may never be asked.
        need: super::Need,
        /// Gets each member that has stored it.
        holders: mpsc::UnboundedSender<NodeId>,
    },
    /// The application wants to read a message.
    Find {
        /// The message.
        id: RumorId,
        /// Gets its place in the log, if the log has it.
        found: oneshot::Sender<Option<Found>>,
    },
    /// The node begins to leave.
    Depart(Departure),
    /// The application wants to know which of these messages a peer doesn't have on its disk.
    Audit {
        /// The peer to ask, or this node itself.
        peer: NodeId,
        /// At most [`AUDITED_MAX`](super::AUDITED_MAX) messages.
        ids: Vec<RumorId>,
        /// The topics whose sizes the peer reports.
        topics: Vec<String>,
        /// Gets the answer.
        answer: oneshot::Sender<Audited>,
    },
    /// The application asks members how they are, or how they got a message. The node numbers the question.
    Survey {
        /// The query.
        question: Question,
        /// Gets each member's answer.
        answers: mpsc::UnboundedSender<Answer>,
    },
    /// From now on, the node reports these subscribers in each census.
    Subscribers(Arc<dyn Subscribers>),
    /// The application asks all members about their subscribers. See [`RollCall`](super::RollCall).
    Census {
        /// The question.
        census: Census,
        /// Gets each member's answer.
        tallies: Tallies,
    },
    /// The application wants to know how many messages have arrived since each of these times.
    Arrivals {
        /// The times.
        since: Vec<Instant>,
        /// Gets a count for each.
        counts: oneshot::Sender<Vec<u64>>,
    },
    /// It is the time that [`next_wakeup`](super::Node::next_wakeup) returned.
    Wakeup,
}

/// An action that the host must take.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all outputs are packets")]
pub enum Output {
    /// Send a packet to a member.
    Send {
        /// The member.
        to: NodeId,
        /// The packet.
        packet: Packet,
    },
    /// See [`Links::visit`](crate::cluster::links::Links::visit).
    Visit(NodeId),
    /// See [`Links::settle`](crate::cluster::links::Links::settle).
    Settle,
    /// See [`Links::set_storing`](crate::cluster::links::Links::set_storing).
    Storing(bool),
}
