//! The state that all parts of a node share.

use std::mem;
use std::sync::Arc;
use std::time::Instant;

use gossiper_core::{NodeId, Outbox};

use super::Output;
use super::departure::Departures;
use super::peers::Peers;
use crate::format::packet::Packet;
use crate::log::Log;
use crate::log::write::commit::{Backlog, Batch};
use crate::model::time::{Clock, Now};

/// A part's view of the world: the time, the messages, the peers, and the queues for its effects.
///
/// Each part of the [`Node`](super::Node) keeps its own state private, and gets this for the length of
/// one call. Parts act only through the three queues, and never call the node back.
pub(super) struct Context {
    /// This node's number.
    pub(super) me: NodeId,
    /// The incarnation of the stream that this node feeds. Only [`OwnStream`](super::stream::OwnStream)
    /// changes it.
    pub(super) incarnation: u64,
    pub(super) started: Instant,
    /// The time of the input that is being handled.
    pub(super) now: Now,
    /// A copy of the log's clock, to read it without the log's lock. Its pace never changes.
    pub(super) clock: Clock,
    /// Knows which messages have arrived. The log knows which are stored.
    pub(super) core: gossiper_core::Node,
    pub(super) log: Log,
    pub(super) backlog: Arc<Backlog>,
    pub(super) peers: Peers,
    pub(super) departures: Departures,
    /// The core's effects. The node carries them out before it handles anything else.
    pub(super) outbox: Outbox,
    /// Work for the disk, and the answers that wait for it.
    pub(super) batch: Batch<Packet>,
    /// Work for the host.
    pub(super) outputs: Vec<Output>,
    /// The number of this node's latest query. Answers repeat it, so it only rises.
    pub(super) last_query: u64,
    /// Whether the node has [settled](Self::settle) since its start.
    pub(super) is_settled: bool,
}

impl Context {
    /// Sends a packet without waiting for the disk.
    pub(super) fn send(&mut self, to: NodeId, packet: Packet) {
        self.outputs.push(Output::Send { to, packet });
    }

    /// A message has arrived, so the node belongs to its cluster for good. This tells the links once.
    pub(super) fn settle(&mut self) {
        if !mem::replace(&mut self.is_settled, true) {
            self.outputs.push(Output::Settle);
        }
    }

    /// The time of the input, on the core's clock.
    pub(super) fn core_now(&self) -> gossiper_core::Instant {
        gossiper_core::Instant::START + (self.now.at - self.started)
    }

    /// Returns a number that no open query has.
    pub(super) fn next_query(&mut self) -> u64 {
        self.last_query += 1;
        self.last_query
    }

    /// Sends a query to all connected members.
    pub(super) fn ask_peers(&mut self, query: &Packet) {
        for (to, _) in self.peers.connected() {
            self.outputs.push(Output::Send { to, packet: query.clone() });
        }
    }

    /// Sends a query to all members. The [relay](super::ask::relay) takes it to those that aren't peers.
    pub(super) fn ask_members(&mut self, query: Packet) {
        self.ask_peers(&query);
        if self.peers.is_sparse {
            let number = (self.incarnation, self.next_query());
            self.ask_peers(&Packet::Flood { origin: self.me, number, question: Box::new(query) });
        }
    }
}
