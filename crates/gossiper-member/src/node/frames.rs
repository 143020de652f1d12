//! The core's frames on their way to peers: which ones wait for the disk, and which are needless.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};
use std::{iter, mem};

use gossiper_core::{Frame, NodeId, Payload, Rumor, RumorId, Summary};

use super::context::Context;
use crate::format::codec::HUGE;
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::model::progress::Progress;
use crate::model::ranges::digests_of;

/// The same request for history goes to a peer at most this often.
const REPEATS_AFTER: Duration = Duration::from_millis(100);
/// A write that has failed is tried again with the next batch. While messages of this node wait, that comes sooner than a tick.
const RETRIES_AFTER: Duration = Duration::from_millis(200);

/// Turns the core's frames into packets.
///
/// Invariant: a message of this node leaves it only when it is stored. Other messages are forwarded at once. The links get a
/// message of this node only then, because a frame that waits for the disk would hold up the other messages on its link.
pub(super) struct Frames {
    /// The messages that the log doesn't have yet, in the order of their places in the core.
    fresh: VecDeque<Record>,
    /// The place of the first one.
    first_fresh: usize,
    /// The last request for history on each connection.
    requests: BTreeMap<NodeId, Request>,
    /// When the node last gave the disk a batch.
    submitted: Instant,
}

struct Request {
    sent: Instant,
    /// The messages that this node held then.
    summary: Summary,
}

impl Frames {
    pub(super) fn new(cx: &Context) -> Self {
        let first_fresh = cx.core.payload_count();
        Self {
            fresh: VecDeque::new(),
            first_fresh,
            requests: BTreeMap::new(),
            submitted: cx.now.at,
        }
    }

    /// The core has delivered its next message.
    pub(super) fn on_delivered(&mut self, place: usize, record: Record) {
        debug_assert_eq!(place, self.first_fresh + self.fresh.len());
        self.fresh.push_back(record);
    }

    /// Makes the batch tell this node when its own messages are stored. After a failed write, the next batch does so.
    pub(super) fn submit(&mut self, cx: &mut Context) {
        self.submitted = cx.now.at;
        if cx.core.has_staged() {
            cx.batch.packets.push((cx.me, Packet::Stored { end: cx.core.payload_count() }));
        }
    }

    /// When the next batch is due, because the node's own messages still wait for the disk.
    pub(super) fn next_retry(&self, cx: &Context) -> Option<Instant> {
        cx.core.has_staged().then_some(self.submitted + RETRIES_AFTER)
    }

    /// Drops the messages that the log has got.
    pub(super) fn trim(&mut self, cx: &Context) {
        let arrived = cx.log.arrived();
        self.fresh.drain(..arrived - self.first_fresh);
        self.first_fresh = arrived;
    }

    /// The connection to a peer has changed, so the last request may be lost.
    pub(super) fn forget_request(&mut self, peer: NodeId) {
        self.requests.remove(&peer);
    }

    pub(super) fn on_frame(&mut self, cx: &mut Context, from: NodeId, frame: &Frame) {
        if frame.asks && frame.summary.count <= cx.core.rumor_count() {
            // The peer needs the next digest for itself.
            self.forget_request(from);
        }
    }

    /// While the reorder buffer is full, this takes the pushed messages out of a frame that would have to wait there. The
    /// core never learns of them, so its digests go on asking for them.
    ///
    /// The answers to digests are never refused. They come in order, and a [search](super::ask::search) for a lost message
    /// ends only when the node has taken the others that it has asked about.
    pub(super) fn refuse_overflow(
        cx: &mut Context,
        from: NodeId,
        frame: &mut Frame,
        records: &mut Vec<Option<Record>>,
    ) {
        let is_arriving = |id| frame.rumors.iter().any(|rumor| rumor.id == Some(id));
        let must_wait = frame.is_numbered().then(|| Self::overflow(cx, is_arriving));
        let Some(must_wait) = must_wait.flatten() else { return };
        let is_refused = |rumor: &Rumor| rumor.id.is_some_and(&must_wait);
        if frame.rumors.iter().any(|rumor| is_refused(rumor) && rumor.payload.size() >= HUGE) {
            if !cx.peers.is_connected(from) {
                return;
            }
            // A connection carries a huge message only once, unless the node asks for a copy of any message. No stream
            // has the incarnation 0, so the peer sends no copy.
            let nothing = digests_of([RumorId { origin: from, incarnation: 0, sequence: 1 }]);
            cx.send(from, Packet::Repeat(nothing));
        }
        let all = iter::zip(mem::take(&mut frame.rumors), mem::take(records));
        (frame.rumors, *records) = all.filter(|(rumor, _)| !is_refused(rumor)).unzip();
        // The link must still acknowledge the frame, or the peer would repeat it.
        frame.asks |= frame.rumors.is_empty();
    }

    /// While the reorder buffer is full, this returns a test for the messages that would have to wait there. They
    /// needn't wait for one that `is_arriving` with them.
    pub(super) fn overflow(
        cx: &Context,
        is_arriving: impl Fn(RumorId) -> bool,
    ) -> Option<Box<dyn Fn(RumorId) -> bool>> {
        let awaited = cx.log.overflow()?;
        // The writer doesn't know yet which gaps the latest frames have closed.
        let is_missing = |&id: &RumorId| {
            !is_arriving(id) && digests_of([id]).iter().any(|it| cx.core.missing(it).is_some())
        };
        let awaited = Progress::from_iter(awaited.ids().iter().copied().filter(is_missing));
        Some(Box::new(move |id| awaited.last_of(id.origin).is_some_and(|last| id > last)))
    }

    /// The core passes on the last frame of a history like new messages. Its changes may be replaced already,
    /// and would reach a peer that is behind before the values do. So a frame counts as history for the core
    /// if the node has had the values that follow from it.
    pub(super) fn mark_history(cx: &Context, frame: &mut Frame, records: &[Option<Record>]) {
        if frame.number > 0 || frame.is_history() {
            return;
        }
        let changes = frame.rumors.iter().zip(records).filter_map(|(rumor, record)| {
            rumor.id.filter(|_| {
                record.as_ref().and_then(Record::meaning).is_some_and(|it| it.changes_keys())
            })
        });
        let mut new = changes.filter(|&id| !cx.core.holds(id));
        frame.asks |= new.any(|id| cx.log.covers(&digests_of([id])));
    }

    pub(super) fn send(&mut self, cx: &mut Context, to: NodeId, mut frame: Frame) {
        if frame.streams.is_some() && cx.backlog.failure(cx.now.at).is_some() {
            // Peers would answer each digest with the same messages, which this node doesn't read now.
            frame.streams = None;
        }
        let asks_for_history = frame.number == 0 && frame.streams.is_some();
        if asks_for_history && !self.may_request(cx, to, frame.summary) {
            return;
        }
        // The host takes the others from the log.
        let fresh = |place: usize| self.fresh.get(place.checked_sub(self.first_fresh)?).cloned();
        let records = frame.rumors.iter().map(|it| it.payload.place().and_then(fresh)).collect();
        let own = frame.rumors.iter().filter(|it| it.id.is_some_and(|id| id.origin == cx.me));
        let last_own = own.map(|rumor| &rumor.payload).filter_map(Payload::place).max();
        // The peer paces its history by these requests, so none of it piles up before the disk.
        let waits = last_own.is_some_and(|place| !cx.log.is_stored(place))
            || asks_for_history && cx.batch.bytes() > 0;
        let is_digest = frame.streams.is_some() && cx.peers.is_connected(to);
        let notice = is_digest.then(|| cx.core.notice_before_digest(cx.core_now(), to)).flatten();
        for packet in
            notice.map(Packet::Notice).into_iter().chain([Packet::Frame { frame, records }])
        {
            if waits {
                cx.batch.packets.push((to, packet));
            } else {
                cx.send(to, packet);
            }
        }
    }

    /// Notes a request for history, unless the peer has just got the same one. After a stall, the node
    /// finds many old offers at once, and the peer would answer each request with the same messages.
    fn may_request(&mut self, cx: &Context, to: NodeId, summary: Summary) -> bool {
        let is_same =
            |last: &Request| last.summary == summary && cx.now.at - last.sent < REPEATS_AFTER;
        if self.requests.get(&to).is_some_and(is_same) {
            return false;
        }
        if cx.peers.get(to).is_some() {
            self.requests.insert(to, Request { sent: cx.now.at, summary });
        }
        true
    }
}
