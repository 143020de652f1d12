//! The inputs and outputs of a node.

use alloc::collections::BTreeSet;
use alloc::vec::{Drain, Vec};
use core::time::Duration;

use crate::{Message, MessageId, NodeId, Notice, Payload, StreamDigest, Topology};

/// Everything that can happen to a node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Input {
    /// The application broadcasts a payload.
    Broadcast(Payload),
    /// A message has arrived.
    Received {
        /// The sender, or [`NodeId::GUEST`] if the sender isn't a member of the cluster.
        from: NodeId,
        /// The number that the sender gave it. A message without one gets no answer.
        id: Option<MessageId>,
        /// The version of the gossiper messages that the sender announced with it.
        dialect: Option<u32>,
        /// The message.
        message: Message,
    },
    /// The host has received payloads in an exchange of its own. They count as gossip over one hop,
    /// and get no answer.
    Merge {
        /// The peer that sent them.
        from: NodeId,
        /// The payloads, known or new.
        payloads: Vec<Payload>,
    },
    /// A peer has joined, or the host can reach it again.
    PeerUp(NodeId),
    /// A peer has left. The node stops waiting for its acknowledgements.
    PeerDown(NodeId),
    /// The host has lost the connection to a peer. The node bypasses it at once, without waiting for
    /// a time-out. On a given tree, later values wait for their time-outs again.
    Unreachable(NodeId),
    /// The host has removed these payloads, which it [kept](Payload::kept). They are places in the
    /// order of arrival. The node no longer offers the rumors to its peers, but still counts them as
    /// held, and tells peers that lack them to stop asking.
    Forget(Vec<usize>),
    /// The host can't read a payload that it [kept](Payload::kept). This is the payload's place in
    /// the order of arrival. Peers get the rumor from other nodes.
    Unreadable(usize),
    /// The host gives a new topology. It replaces the previous one, unless it leaves this node out.
    Topology(Topology),
    /// Settings change while the node runs. `None` keeps a setting.
    Configure {
        /// See [`Config::fanout`](crate::Config::fanout).
        fanout: Option<usize>,
        /// See [`Config::gossip_interval`](crate::Config::gossip_interval).
        gossip_interval: Option<Duration>,
    },
    /// From now on, drop and count all messages from and to these peers. An empty set ends the
    /// partition.
    Partition(BTreeSet<NodeId>),
    /// Start a gossip round now, in addition to the timed ones.
    Round,
    /// Check now for overdue acknowledgements.
    CheckAcks,
    /// Send some of the values that the node holds back, and do nothing else.
    Flush,
    /// It is the time that [`Node::next_wakeup`](crate::Node::next_wakeup) returned. Early, late,
    /// and repeated wake-ups are harmless.
    Wakeup,
}

/// Everything that a node can want done.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Send a message.
    Send {
        /// The receiver. [`NodeId::GUEST`] stands for the sender of the input.
        to: NodeId,
        /// The message's number.
        id: MessageId,
        /// The version of the gossiper messages to announce with it.
        dialect: Option<u32>,
        /// The message.
        message: Message,
    },
    /// Deliver a new payload to the application.
    Deliver {
        /// Its place in the order of arrival, for [`Node::payload`](crate::Node::payload).
        place: usize,
    },
    /// A peer has forgotten these rumors, and this node never held them. It counts them as held from
    /// now on, so it won't get them.
    Missed {
        /// The rumors of one stream, as [ranges](StreamDigest::beyond).
        rumors: StreamDigest,
    },
    /// A neighbor hasn't acknowledged a payload in time. The host should log this.
    Undelivered {
        /// The silent neighbor.
        neighbor: NodeId,
        /// The payload.
        payload: Payload,
        /// How many other nodes get the payload directly instead. [`Outbox::take_receivers`] names them.
        direct: usize,
    },
}

/// The outputs of a node, in order. The host drains them after each input.
#[derive(Debug, Default)]
pub struct Outbox {
    outputs: Vec<Output>,
    notices: Vec<(NodeId, Notice)>,
    receivers: Vec<NodeId>,
}

impl Outbox {
    /// Removes and returns all outputs, in order.
    pub fn drain(&mut self) -> Drain<'_, Output> {
        self.receivers.clear();
        self.outputs.drain(..)
    }

    /// Returns the nodes that get payloads directly, for the host's log. The first `direct` of them belong to the first
    /// [`Output::Undelivered`], and so on. Call this before [`drain`](Self::drain), which discards them.
    pub fn take_receivers(&mut self) -> Vec<NodeId> {
        core::mem::take(&mut self.receivers)
    }

    /// Removes and returns all [notices](Notice), each with its receiver. Send them before the outputs.
    pub fn drain_notices(&mut self) -> Drain<'_, (NodeId, Notice)> {
        self.notices.drain(..)
    }

    /// Whether there are no outputs and no notices.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.outputs.is_empty() && self.notices.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.outputs.len()
    }

    pub(crate) fn push(&mut self, output: Output) {
        self.outputs.push(output);
    }

    pub(crate) fn name_receivers(&mut self, receivers: &[NodeId]) {
        self.receivers.extend(receivers);
    }

    pub(crate) fn notify(&mut self, to: NodeId, notice: Notice) {
        self.notices.push((to, notice));
    }
}
