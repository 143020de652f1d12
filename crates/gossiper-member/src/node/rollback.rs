//! The repair after a virtual machine was restored from a snapshot with its memory.
//!
//! Such a node doesn't know that it was rolled back. It would give new messages the ids of those that it
//! published after the snapshot, and peers would drop them as duplicates. Three rules prevent that:
//!
//! 1. **At each sign of a rollback, the node begins another stream,** whose ids are surely free. The signs:
//!    its clock jumps, it has no old connection left, it gets a first connection, or a peer disputes a stream.
//! 2. **A message is unconfirmed until a connection has outlasted it.** No connection survives a rollback,
//!    so none has come between. The node keeps unconfirmed messages, and compares samples of them with each
//!    new peer's copies.
//! 3. **If a peer disputes a stream, its unconfirmed messages are published again,** except for those of which
//!    that peer shows the same copy. A peer disputes a stream by having a message of it that this node
//!    lacks, or another message under the same id.

use std::collections::BTreeSet;
use std::iter;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use gossiper_core::{Frame, NodeId, RumorId, StreamDigest};

use super::TICK;
use super::context::Context;
use super::stream::OwnStream;
use crate::cluster::links::IDLE_TIMEOUT;
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::log::write::commit::Task;
use crate::model::time::TOLERANCE_MS;

/// A clock that is set back makes the stream's later messages seem older, and a node that has just started would keep them
/// from its tails. So such a step begins another stream much sooner than a step forward.
const SET_BACK_MAX_MS: i64 = 200;
/// The most bytes of unconfirmed messages to keep.
const UNCONFIRMED_BYTES_MAX: usize = 4 << 20;
/// Unconfirmed messages up to this size share blocks of memory. A node without peers keeps very many.
const PACKED_MAX: usize = 256;
const BLOCK_BYTES: usize = 4 << 10;
/// A new peer is asked for samples of about this many bytes together, within these bounds on their count.
const SAMPLED_BYTES: usize = 64 << 10;
const SAMPLES_MIN: usize = 16;
const SAMPLES_MAX: usize = 128;
/// How many copies a peer is asked for in a dispute. Each takes a place in that peer's queue.
const COPIES_MAX: usize = 512;
/// A machine that was rolled back loses its connections within this time.
const LOST_WITHIN: Duration = IDLE_TIMEOUT.saturating_add(TICK);
/// How long a peer may take to show the next copy in a dispute.
const PEER_CHECKS_IN: Duration = Duration::from_secs(2);
/// After a connection has lasted this long, all peers have had the time to dispute earlier messages.
const PEERS_CHECK_IN: Duration = Duration::from_secs(60);

/// A message of this node whose id may be taken.
struct Unconfirmed {
    published: Instant,
    id: RumorId,
    record: Record,
}

/// Watches for rollbacks, and decides which messages to publish again.
#[derive(Default)]
pub(super) struct Rollback {
    /// In the order of their ids.
    unconfirmed: Vec<Unconfirmed>,
    /// The sum of their sizes.
    unconfirmed_bytes: usize,
    /// The free part of the block for the next small ones.
    block: BytesMut,
    /// The incarnations that were disputed, each with the peer. A peer disputes a stream only once.
    disputed: BTreeSet<(u64, NodeId)>,
    dispute: Option<Dispute>,
}

/// The wait for the copies of the peers that have disputed streams.
struct Dispute {
    /// The unconfirmed messages of those streams, each with a peer that hasn't shown the same copy yet.
    doubts: BTreeSet<(RumorId, NodeId)>,
    deadline: Instant,
}

impl Rollback {
    /// Rule 1, for the clock. Call this before each input.
    pub(super) fn watch_clock(cx: &mut Context, stream: &mut OwnStream) {
        let jump_ms = stream.clock_jump_ms(cx);
        if !(-SET_BACK_MAX_MS..=TOLERANCE_MS).contains(&jump_ms) {
            let seconds = jump_ms as f64 / 1000.0;
            tracing::info!("the clock has jumped by {seconds:.1} s; messages keep their age");
            stream.begin(cx);
        }
    }

    /// Rule 1, for a connection that has ended.
    pub(super) fn on_disconnected(cx: &mut Context, stream: &mut OwnStream) {
        if !cx.peers.connected().any(|(_, peer)| cx.now.at - peer.since > LOST_WITHIN) {
            stream.begin(cx);
        }
    }

    /// Rules 1 and 2, for a new connection. The samples include the id that the node would use next.
    pub(super) fn on_connected(&self, cx: &mut Context, stream: &mut OwnStream, peer: NodeId) {
        if cx.peers.connected().count() == 1 {
            stream.begin(cx);
        }
        let len = self.unconfirmed.len();
        let samples = len * SAMPLED_BYTES / self.unconfirmed_bytes.max(1);
        let step = len.div_ceil(samples.clamp(SAMPLES_MIN, SAMPLES_MAX));
        let streams =
            self.unconfirmed.chunk_by(|it, next| it.id.incarnation == next.id.incarnation);
        let parts = streams.flat_map(|messages| messages.chunks(step));
        let ranges = parts.map(|part| range(part[0].id, part[part.len() - 1].id));
        let next = stream.next_id(cx);
        cx.send(peer, Packet::Repeat(ranges.chain([range(next, next)]).collect()));
        // The peer's messages must not get positions that are taken, either.
        stream.begin_epoch(cx);
    }

    /// Rule 2: keeps a message that this node has published.
    pub(super) fn on_published(&mut self, id: RumorId, mut record: Record, now: Instant) {
        if self.unconfirmed_bytes >= UNCONFIRMED_BYTES_MAX {
            return;
        }
        let len = record.as_bytes().len();
        if len <= PACKED_MAX {
            if self.block.capacity() < len {
                self.block = BytesMut::with_capacity(BLOCK_BYTES);
            }
            record.move_to(&mut self.block);
        } else if record.lifetime().is_some() {
            // It would keep the memory of its whole pipeline.
            Record::detach(&mut [&mut record]);
        }
        self.unconfirmed_bytes += len;
        self.unconfirmed.push(Unconfirmed { published: now, id, record });
    }

    /// Rules 2 and 3: a peer's frame confirms messages, or disputes them.
    pub(super) fn on_frame(
        &mut self,
        cx: &mut Context,
        stream: &mut OwnStream,
        from: NodeId,
        frame: &Frame,
        records: &[Option<Record>],
    ) {
        let digests = frame.streams.iter().flatten().chain(&frame.forgotten);
        let listed = digests.filter(|it| it.origin == cx.me).filter_map(|it| {
            let (_, sequence) = it.ranges().last()?;
            Some((RumorId { origin: it.origin, incarnation: it.incarnation, sequence }, &None))
        });
        let sent = iter::zip(&frame.rumors, records).filter_map(|(it, copy)| Some((it.id?, copy)));
        let mut own = listed.chain(sent.clone()).filter(|(id, _)| id.origin == cx.me);
        let taken = own.find(|&(id, copy)| {
            self.is_unknown(cx, stream, id) || self.is_same(id, copy) == Some(false)
        });
        if let Some((id, _)) = taken
            && self.disputed.insert((id.incarnation, from))
        {
            self.begin_dispute(cx, stream, from, id.incarnation);
        } else if let Some(peer) = cx.peers.get(from).filter(|peer| peer.is_up()) {
            self.confirm(peer.since, cx.now.at);
        }
        for (id, copy) in sent {
            if self.is_same(id, copy) == Some(true)
                && let Some(dispute) = &mut self.dispute
                && dispute.doubts.remove(&(id, from))
            {
                dispute.deadline = cx.now.at + PEER_CHECKS_IN;
            }
        }
    }

    /// Rule 3: ends a dispute whose time is up, and returns the messages to publish again.
    pub(super) fn tick(&mut self, cx: &mut Context, stream: &mut OwnStream) -> Vec<Record> {
        let Some(dispute) = self.dispute.take_if(|it| it.deadline <= cx.now.at) else {
            return Vec::new();
        };
        let ids = BTreeSet::from_iter(dispute.doubts.into_iter().map(|(id, _)| id));
        if !ids.is_empty() {
            tracing::warn!("publishing {} messages again under new ids", ids.len());
            // The machine may have been rolled back once more while it waited.
            stream.begin(cx);
            // The messages that had these ids first never get here.
            cx.batch.tasks.push(Task::Notice);
        }
        let mut again = Vec::new();
        for message in self.unconfirmed.extract_if(.., |it| ids.contains(&it.id)) {
            self.unconfirmed_bytes -= message.record.as_bytes().len();
            // The log's clock doesn't count the time since the snapshot.
            let age_ms = cx.now.wall().0 - message.record.published().0;
            let has_expired = message.record.lifetime().is_some_and(|it| age_ms >= it.ms());
            if cx.core.holds(message.id) && !has_expired {
                again.push(message.record);
            }
        }
        again
    }

    /// Whether this id is beyond what the node remembers of a stream that isn't confirmed.
    fn is_unknown(&self, cx: &Context, stream: &OwnStream, id: RumorId) -> bool {
        if id.incarnation == cx.incarnation {
            return id.sequence >= stream.next_id(cx).sequence;
        }
        let RumorId { origin, incarnation, sequence: upto } = id;
        let rumors = StreamDigest { origin, incarnation, upto, beyond: Vec::new() };
        self.unconfirmed.binary_search_by_key(&incarnation, |it| it.id.incarnation).is_ok()
            && cx.core.missing(&rumors).is_some()
    }

    /// Whether a peer's copy is the same as the unconfirmed message with this id, if there are both.
    fn is_same(&self, id: RumorId, copy: &Option<Record>) -> Option<bool> {
        let at = self.unconfirmed.binary_search_by_key(&id, |it| it.id).ok()?;
        let (own, copy) = (&self.unconfirmed[at].record, copy.as_ref()?);
        Some(if copy.is_bare() {
            own.bare().is_same_message(copy)
        } else {
            own.is_same_message(copy)
        })
    }

    /// A connection that began at `since` is alive, so there was no rollback after that. One from
    /// shortly before may only show when the older connections end. Nothing is confirmed in a dispute.
    fn confirm(&mut self, since: Instant, now: Instant) {
        if self.dispute.as_ref().is_some_and(|dispute| !dispute.doubts.is_empty()) {
            return;
        }
        let is_confirmed = |message: &mut Unconfirmed| {
            message.published >= since + LOST_WITHIN || now >= since + PEERS_CHECK_IN
        };
        while let Some(message) = self.unconfirmed.pop_if(is_confirmed) {
            self.unconfirmed_bytes -= message.record.as_bytes().len();
        }
        debug_assert!(!self.unconfirmed.is_empty() || self.unconfirmed_bytes == 0);
    }

    fn begin_dispute(
        &mut self,
        cx: &mut Context,
        stream: &mut OwnStream,
        peer: NodeId,
        incarnation: u64,
    ) {
        if incarnation == cx.incarnation {
            stream.begin(cx);
        }
        let deadline = cx.now.at + PEER_CHECKS_IN;
        let dispute = self.dispute.get_or_insert_with(|| {
            tracing::warn!("this machine was restored from a snapshot");
            Dispute { doubts: BTreeSet::new(), deadline }
        });
        dispute.deadline = deadline;
        let ids =
            self.unconfirmed.iter().map(|it| it.id).filter(|id| id.incarnation == incarnation);
        dispute.doubts.extend(ids.clone().map(|id| (id, peer)));
        cx.send(peer, Packet::Repeat(ids.take(COPIES_MAX).map(|id| range(id, id)).collect()));
    }
}

/// A range of one stream. A peer answers it with the last message that it has in it.
fn range(first: RumorId, last: RumorId) -> StreamDigest {
    let RumorId { origin, incarnation, sequence } = first;
    StreamDigest { origin, incarnation, upto: 0, beyond: vec![(sequence, last.sequence)] }
}
