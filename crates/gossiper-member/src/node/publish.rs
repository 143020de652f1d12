//! Names this node's own messages, so that no name is used twice.
//!
//! Each start has a stream of its own. But a virtual machine can also be set back to a snapshot with
//! its memory. So a node begins another stream at each sign of that: its clock jumps, it loses its old
//! connections or gets a first one, or a peer knows more of its stream than it does. Messages from the
//! moments before the first sign may have names that are taken. The node finds that out, and publishes
//! them again, except for those of which the peer has the same copy.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{iter, mem};

use bytes::Bytes;
use gossiper_core::{self as core, Frame, NodeId, Payload, RumorId, StreamDigest};

use super::{Node, Output};
use crate::cluster::links::IDLE_TIMEOUT;
use crate::format::packet::Packet;
use crate::format::record::{Previous, Record};
use crate::format::source::Source;
use crate::log::write::commit::{Publisher, Task};
use crate::model::time::TOLERANCE_MS;
use crate::node::past::{INCARNATION, next_incarnation};

/// How many bytes of messages a node keeps at hand to publish them again.
const UNSURE_BYTES: usize = 4 << 20;
/// How many of them it compares with a peer's copies: on each new connection, and when it knows that
/// it was set back. Each copy takes a place in the peer's queue.
const COMPARED: (usize, usize) = (16, 512);

/// On a new connection, it compares more of them if they have about this many bytes together.
const COMPARED_BYTES: usize = 64 << 10;
/// A machine that was set back loses its connections within this time.
const LOST_WITHIN: Duration = IDLE_TIMEOUT.saturating_add(super::TICK);
/// How long a new peer may take to show that a name is taken, and how long all peers may.
const PEER_CHECKS_IN: Duration = Duration::from_secs(2);
const PEERS_CHECK_IN: Duration = Duration::from_secs(60);

/// The stream that this node feeds.
#[derive(Default)]
pub(super) struct Own {
    name: Arc<str>,
    pub(super) incarnation: u64,
    /// The number of its last message.
    sequence: u64,
    /// How far the time of day was ahead of the log's clock when it began.
    ahead_ms: i64,
    /// The messages whose names may be taken, in order. No connection has outlasted them yet.
    unsure: Vec<(Instant, RumorId, Record)>,
    unsure_bytes: usize,
    /// The streams of which a peer knows other messages than this node, each with that peer.
    disputed: BTreeSet<(u64, NodeId)>,
    /// Their unsure messages, until that peer shows the same copy, and how long it has for that.
    doubts: BTreeSet<(RumorId, NodeId)>,
    doubts_end: Option<Instant>,
}

impl Own {
    pub(super) fn new(name: &str, incarnation: u64, ahead_ms: i64) -> Self {
        Self { name: name.into(), incarnation, ahead_ms, ..Self::default() }
    }

    /// Whether a peer's copy is the same as the unsure message of this name, if there are both.
    fn compare(&self, id: RumorId, copy: &Option<Record>) -> Option<bool> {
        let at = self.unsure.binary_search_by_key(&id, |it| it.1).ok()?;
        Some(self.unsure[at].2.is_same_message(copy.as_ref()?))
    }

    /// A packet has arrived on a connection that began at `since`. Connections don't survive when a
    /// machine is set back, so that hasn't happened since. If it has happened before, the node may only
    /// notice when its older connections end.
    fn on_packet(&mut self, since: Instant, now: Instant) {
        let is_sure = |at| at >= since + LOST_WITHIN || now >= since + PEERS_CHECK_IN;
        while self.doubts.is_empty()
            && let Some((.., record)) = self.unsure.pop_if(|(at, ..)| is_sure(*at))
        {
            self.unsure_bytes -= record.as_bytes().len();
        }
    }
}

impl Node {
    pub(super) fn publish(&mut self, record: Record, publisher: Publisher) {
        match self.backlog().failure(self.now.at) {
            Some(error) => _ = publisher.send(Err(error)),
            None => {
                let id = self.broadcast(record);
                self.batch.publishers.extend(id.map(|id| (id, publisher)));
            }
        }
    }

    fn broadcast(&mut self, mut record: Record) -> Option<RumorId> {
        let time_ms = self.now.wall().0;
        if (record.time_ms() as i64 - time_ms).abs() > TOLERANCE_MS {
            record = record.at(time_ms as u64);
        }
        let mut sent = record.clone();
        if self.own.sequence == 0 || self.own.sequence >= self.limits.stream_messages {
            let previous = self.last_published();
            if previous.is_some_and(|previous| previous.incarnation >= self.own.incarnation) {
                self.begin_stream();
            }
            sent = previous.map_or(sent, |previous| record.after(previous));
            let (stream, name) = ((self.me, self.own.incarnation), self.own.name.clone());
            let (clock_ms, previous) = (Some(time_ms), Some(previous.unwrap_or_default()));
            self.log.sources().learn(Source { stream, name, clock_ms, previous }, self.now.at);
        }
        let (payload, place) = (Payload::kept(sent.as_bytes().len()), self.core.payload_count());
        self.pass(core::Input::Broadcast(payload), [(None, sent)]);
        let id = self.core.rumor_id(place)?;
        self.own.sequence = id.sequence;
        if self.own.unsure_bytes < UNSURE_BYTES {
            self.own.unsure_bytes += record.as_bytes().len();
            self.own.unsure.push((self.now.at, id, record));
        }
        Some(id)
    }

    /// The last message of this node. After a backup was restored, peers may have told it.
    fn last_published(&self) -> Option<Previous> {
        let stream = self.core.held().into_iter().rfind(|stream| stream.origin == self.me)?;
        Some(Previous { incarnation: stream.incarnation, sequence: stream.ranges().last()?.1 })
    }

    pub(super) fn begin_stream(&mut self) {
        let last = self.last_published().map_or(0, |it| it.incarnation).max(self.own.incarnation);
        let incarnation = next_incarnation(last, self.now.time, (self.random)());
        self.core.begin_incarnation(incarnation);
        (self.own.incarnation, self.own.sequence) = (incarnation, 0);
        self.own.ahead_ms = self.clock.ahead_ms(self.now);
        // Peers may still answer questions that this node has forgotten.
        self.last_query += incarnation % (1 << 20);
        self.batch.notes.push((INCARNATION, Bytes::copy_from_slice(&incarnation.to_le_bytes())));
        self.batch.tasks.push(Task::Epoch((self.random)() as u32));
    }

    pub(super) fn watch_clock(&mut self) {
        let jump_ms = self.clock.ahead_ms(self.now) - self.own.ahead_ms;
        if jump_ms.abs() > TOLERANCE_MS {
            tracing::info!("the clock has jumped by {} s; messages keep their age", jump_ms / 1000);
            self.begin_stream();
        }
    }

    /// A connection has ended.
    pub(super) fn watch_connections(&mut self) {
        if !self.peers.values().any(|it| it.is_up && self.now.at - it.since > LOST_WITHIN) {
            self.begin_stream();
        }
    }

    /// Asks a new peer for its copy of messages whose names may be taken, and of the next one.
    pub(super) fn check_names(&mut self, to: NodeId) {
        if self.peers.values().filter(|peer| peer.is_up).count() == 1 {
            self.begin_stream();
        }
        let Own { incarnation, sequence, ref unsure, .. } = self.own;
        let streams = unsure.chunk_by(|it, next| it.1.incarnation == next.1.incarnation);
        let count = unsure.len() * COMPARED_BYTES / self.own.unsure_bytes.max(1);
        let step = unsure.len().div_ceil(count.clamp(COMPARED.0, COMPARED.1 / 4));
        let parts = streams.flat_map(|it| it.chunks(step));
        let unsure = parts.map(|it| (it[0].1, it[it.len() - 1].1.sequence));
        let next = RumorId { origin: self.me, incarnation, sequence: sequence + 1 };
        self.ask_for_copies(to, unsure.chain([(next, next.sequence)]).collect());
        // The peer's messages must not get positions that are taken, either.
        self.batch.tasks.push(Task::Epoch((self.random)() as u32));
    }

    /// Asks a peer for the last message that it has in each of these ranges.
    fn ask_for_copies(&mut self, to: NodeId, ranges: Vec<(RumorId, u64)>) {
        let rumors = ranges.into_iter().map(|(RumorId { origin, incarnation, sequence }, last)| {
            StreamDigest { origin, incarnation, upto: 0, beyond: vec![(sequence, last)] }
        });
        self.outputs.push(Output::Send { to, packet: Packet::Repeat(rumors.collect()) });
    }

    /// Looks for signs in a peer's frame that this node was set back.
    pub(super) fn watch_names(&mut self, from: NodeId, frame: &Frame, records: &[Option<Record>]) {
        let own = &self.own;
        let is_unknown = |id: RumorId| match id.incarnation == own.incarnation {
            true => id.sequence > own.sequence,
            false => {
                let RumorId { origin, incarnation, sequence: upto } = id;
                let rumors = StreamDigest { origin, incarnation, upto, beyond: Vec::new() };
                own.unsure.binary_search_by_key(&incarnation, |it| it.1.incarnation).is_ok()
                    && self.core.missing(&rumors).is_some()
            }
        };
        let digests = frame.streams.iter().flatten().chain(&frame.forgotten);
        let listed = digests.filter(|it| it.origin == self.me).filter_map(|it| {
            let sequence = it.ranges().last()?.1;
            Some((RumorId { origin: it.origin, incarnation: it.incarnation, sequence }, &None))
        });
        let sent = iter::zip(&frame.rumors, records).filter_map(|(it, copy)| Some((it.id?, copy)));
        let mut ours = listed.chain(sent.clone()).filter(|(id, _)| id.origin == self.me);
        let taken = ours.find(|&(id, copy)| is_unknown(id) || own.compare(id, copy) == Some(false));
        if let Some((id, _)) = taken
            && self.own.disputed.insert((id.incarnation, from))
        {
            self.on_set_back(from, id.incarnation);
        } else if let Some(peer) = self.peers.get(&from).filter(|peer| peer.is_up) {
            self.own.on_packet(peer.since, self.now.at);
        }
        for (id, copy) in sent {
            if self.own.compare(id, copy) == Some(true) && self.own.doubts.remove(&(id, from)) {
                self.own.doubts_end = Some(self.now.at + PEER_CHECKS_IN);
            }
        }
    }

    /// A peer has messages of this stream that this node doesn't remember publishing.
    fn on_set_back(&mut self, peer: NodeId, incarnation: u64) {
        if incarnation == self.own.incarnation {
            self.begin_stream();
        }
        if self.own.doubts_end.replace(self.now.at + PEER_CHECKS_IN).is_none() {
            tracing::warn!("this machine was set back to a snapshot");
        }
        let ids = self.own.unsure.iter().map(|it| it.1).filter(|id| id.incarnation == incarnation);
        self.own.doubts.extend(ids.clone().map(|id| (id, peer)));
        self.ask_for_copies(peer, ids.take(COMPARED.1).map(|id| (id, id.sequence)).collect());
    }

    /// Publishes the messages again that are still in doubt when the time is up.
    pub(super) fn publish_again(&mut self) {
        if self.own.doubts_end.take_if(|end| *end <= self.now.at).is_none() {
            return;
        }
        let ids = BTreeSet::from_iter(mem::take(&mut self.own.doubts).into_iter().map(|it| it.0));
        if !ids.is_empty() {
            tracing::warn!("publishing {} messages again under new ids", ids.len());
            // The machine may have been set back once more while it waited.
            self.begin_stream();
            // The messages that had these names first never get here.
            self.batch.tasks.push(Task::Notice);
        }
        let again: Vec<_> = self.own.unsure.extract_if(.., |it| ids.contains(&it.1)).collect();
        for (_, id, record) in again {
            self.own.unsure_bytes -= record.as_bytes().len();
            if self.core.holds(id) {
                self.broadcast(record);
            }
        }
    }
}
