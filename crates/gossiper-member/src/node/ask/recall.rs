//! Fetches the idempotency keys of messages that expired before this node got them.
//!
//! Retention can remove a message long before its key may be forgotten. So when a peer says that it no longer
//! has messages that this node lacks, the node asks it for their keys. If that peer has missed some itself, the
//! node asks the others, one at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, StreamDigest};

use crate::format::attempts::{Aged, Rest};
use crate::format::meaning::HOUR_MS;
use crate::format::packet::Packet;
use crate::log::write::{MISSED_KEYS, missed_keys_note};
use crate::model::ranges::{Ranges, StreamId};
use crate::model::time::LogTime;
use crate::node::context::Context;
use crate::node::peers::Peer;

/// After this time, a peer is asked for a part again. After so many times, the next peer is asked.
const REPEATS_AFTER: Duration = Duration::from_secs(5);
const TRIES_MAX: u32 = 4;
/// Beyond this many ranges in a stream, a query also covers the messages between them.
const RANGES_MAX: usize = 1_024;

type Messages = BTreeMap<StreamId, Ranges>;

/// Both sides of the query.
///
/// A search ends when one peer had all keys, when all peers have answered, or an hour after the last miss. A node
/// that restarts within that hour doesn't know how far it had got, and asks about all messages that it has had.
#[derive(Default)]
pub(in crate::node) struct Recall {
    /// The messages that were wanted, until the node gives up on them. Peers repeat their lists meanwhile.
    seen: Messages,
    /// When the last of them was new.
    missed_at: LogTime,
    /// The messages of the present search, and those of the next one.
    wanted: Messages,
    queued: Messages,
    /// The peer that has told of the last miss. It is asked first, unless it is in another zone.
    teller: Option<NodeId>,
    /// The peers that have sent what they know of the wanted messages.
    asked: BTreeSet<NodeId>,
    /// The peers that haven't answered in time. They get another turn after the others, in this order.
    silent: Vec<NodeId>,
    request: Option<Request>,
}

/// The part that a peer is about to send.
struct Request {
    peer: NodeId,
    /// When its connection began. A cursor is only valid on one.
    connected: Instant,
    query: u64,
    cursor: u64,
    sent: Instant,
    tries: u32,
}

impl Recall {
    /// `missed_at` is the time of the last miss before the start.
    pub(in crate::node) fn new(cx: &Context, missed_at: Option<LogTime>) -> Self {
        let mut recall = Self { missed_at: missed_at.unwrap_or_default(), ..Self::default() };
        if !recall.is_over(cx) {
            recall.queued = messages_of(&cx.core.held());
        }
        recall
    }

    /// Whether keys are on their way from a peer that answers in time.
    pub(in crate::node) fn is_fetching(&self) -> bool {
        self.request.as_ref().is_some_and(|request| !self.silent.contains(&request.peer))
    }

    /// A peer has forgotten these messages. Call this before the node gives up on them.
    pub(in crate::node) fn on_forgotten(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        forgotten: &[StreamDigest],
    ) {
        let mut is_new = false;
        for rumors in forgotten.iter().filter_map(|rumors| cx.core.missing(rumors)) {
            let stream = (rumors.origin, rumors.incarnation);
            for range in rumors.ranges() {
                if self.seen.entry(stream).or_default().add(range) {
                    self.queued.entry(stream).or_default().add(range);
                    is_new = true;
                }
            }
        }
        if is_new {
            (self.missed_at, self.teller) = (cx.clock.at(cx.now.at), Some(from));
            cx.batch.notes.push((MISSED_KEYS, missed_keys_note(self.missed_at)));
            self.resume(cx);
        }
    }

    pub(in crate::node) fn tick(&mut self, cx: &mut Context) {
        if self.is_over(cx) {
            *self = Self::default();
            return;
        }
        let open =
            self.seen.iter().filter_map(|(&stream, it)| cx.core.missing(&it.to_digest(stream)));
        self.seen = messages_of(&Vec::from_iter(open));
        self.resume(cx);
    }

    /// Repeats a request that is overdue, or asks the next peer.
    fn resume(&mut self, cx: &mut Context) {
        if let Some(request) = self.request.take()
            && cx.peers.get(request.peer).is_some_and(|peer| peer.since == request.connected)
        {
            if cx.now.at - request.sent < REPEATS_AFTER {
                self.request = Some(request);
                return;
            }
            if request.tries < TRIES_MAX {
                return self.send(cx, request);
            }
            self.silent.retain(|&peer| peer != request.peer);
            self.silent.push(request.peer);
        }
        self.ask_next_peer(cx);
    }

    fn is_over(&self, cx: &Context) -> bool {
        cx.clock.at(cx.now.at) - self.missed_at > HOUR_MS
    }

    fn ask_next_peer(&mut self, cx: &mut Context) {
        let may_know = |(number, _): &(NodeId, Peer)| !self.asked.contains(number);
        let unasked = Vec::from_iter(cx.peers.iter().filter(may_know));
        let connected = unasked.iter().filter(|(_, peer)| peer.is_up());
        let turn = |number: &NodeId| self.silent.iter().position(|peer| peer == number);
        let next = connected.min_by_key(|(number, _)| {
            (turn(number), cx.peers.is_far(cx.me, *number), Some(*number) != self.teller)
        });
        match next {
            Some(&(peer, Peer { since: connected, .. })) if !self.wanted.is_empty() => {
                let (query, sent) = (cx.next_query(), cx.now.at);
                self.send(cx, Request { peer, connected, query, cursor: 0, sent, tries: 0 });
            }
            _ => {
                if unasked.is_empty() && !cx.peers.is_empty() {
                    self.wanted.clear();
                }
                if !self.queued.is_empty() {
                    // Peers that are offline must not hold up the next search, so the two become one.
                    for (stream, ranges) in std::mem::take(&mut self.queued) {
                        let wanted = self.wanted.entry(stream).or_default();
                        wanted.add_all(&ranges.to_digest(stream));
                        if let [(first, _), .., (_, last)] = wanted.0[..]
                            && wanted.0.len() > RANGES_MAX
                        {
                            wanted.add((first, last));
                        }
                    }
                    self.asked.clear();
                    self.ask_next_peer(cx);
                }
            }
        }
    }

    fn send(&mut self, cx: &mut Context, request: Request) {
        let Request { peer, query, cursor, tries, .. } = request;
        let rumors = self.wanted.iter().map(|(&stream, ranges)| ranges.to_digest(stream)).collect();
        cx.send(peer, Packet::Recall { query, rumors, cursor });
        self.request = Some(Request { sent: cx.now.at, tries: tries + 1, ..request });
    }

    pub(in crate::node) fn on_answer(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        query: u64,
        keys: &[Aged],
        rest: Rest,
    ) {
        // On a congested link, an answer can come after the node has turned to another peer.
        cx.log.learn_attempts(keys);
        let Some(request) = self.request.take_if(|it| it.peer == from && it.query == query) else {
            return;
        };
        self.silent.retain(|&peer| peer != from);
        match rest {
            Rest::From(cursor) => {
                let query = cx.next_query();
                return self.send(cx, Request { query, cursor, tries: 0, ..request });
            }
            Rest::Complete => self.wanted.clear(),
            Rest::Unknown => _ = self.asked.insert(from),
        }
        self.ask_next_peer(cx);
    }

    pub(in crate::node) fn on_query(
        &self,
        cx: &mut Context,
        from: NodeId,
        query: u64,
        rumors: &[StreamDigest],
        cursor: u64,
    ) {
        let listed = cx.core.held().iter().map(|it| (it.origin, it.incarnation)).collect();
        let (keys, next) = cx.log.attempts_of(&messages_of(rumors), &listed, cursor);
        let lacks_keys = |rumors: &StreamDigest| {
            let stream = (rumors.origin, rumors.incarnation);
            let mut wanted = self.wanted.get(&stream).into_iter().chain(self.queued.get(&stream));
            cx.core.missing(rumors).is_some()
                || wanted.any(|it| rumors.ranges().any(|(first, last)| it.overlaps(first, last)))
        };
        let rest = match next {
            Some(cursor) => Rest::From(cursor),
            None if rumors.iter().any(lacks_keys) => Rest::Unknown,
            None => Rest::Complete,
        };
        cx.send(from, Packet::Recalled { query, keys, rest });
    }
}

fn messages_of(digests: &[StreamDigest]) -> Messages {
    let mut messages = Messages::new();
    for rumors in digests {
        messages.entry((rumors.origin, rumors.incarnation)).or_default().add_all(rumors);
    }
    messages
}
