//! The node's part in letting short-lived messages overtake the history on their way to a [tail](crate::log::Tail).
//!
//! A publisher names the [`Predecessor`] of each short-lived message. A node that catches up fetches the predecessors
//! that hold up its tail, newest first, until it reaches one from before its start.

use std::collections::BTreeMap;
use std::mem;
use std::time::{Duration, Instant};

use bytes::{Buf as _, Bytes};
use gossiper_core::{NodeId, RumorId, StreamDigest};

use super::TICK;
use super::context::Context;
use super::past::Past;
use super::stream::last_published;
use crate::format::packet::Packet;
use crate::format::record::{Predecessor, Previous, Record};
use crate::model::time::LogTime;

/// The note with the id of the node's last short-lived message, and its time on the log's clock.
pub(super) const LAST_SHORT_LIVED: &str = "last short-lived";
/// A message that has waited for the node for less than this counts as published when it arrived. Noting a delay takes
/// a copy.
const DELAY_MIN: Duration = Duration::from_millis(100);
/// A message doesn't name a predecessor that comes right before it, and is younger than this. Naming one takes a copy.
const UNNAMED_WITHIN_MS: i64 = 1_000;
/// How often the node looks for missing predecessors while history arrives, or while it fetches them.
const POLL: Duration = Duration::from_millis(10);
/// How many messages it asks for at first, and at most. Each takes a place in the peer's queue, in front of the history.
const FETCHED_FIRST: usize = 16;
const FETCHED_MAX: usize = 256;
/// The longest wait before it repeats a request.
const PATIENCE_MAX: Duration = Duration::from_secs(8);

/// The last request for the predecessors of one publisher.
///
/// A request is larger than the previous one only if the missing predecessor lies just below the previous range. On a narrow
/// link, an answer can take many seconds. So a repeated request names a single message, and the wait for the next repetition doubles.
#[derive(Clone, Copy)]
struct Request {
    /// The peer, and when its connection began.
    peer: NodeId,
    connected: Instant,
    count: usize,
    lowest: RumorId,
    /// The predecessor that is missing, and since when.
    awaited: RumorId,
    since: Instant,
    patience: Duration,
}

/// See the [module](self).
pub(super) struct Predecessors {
    /// This node's last short-lived message, and when it was published.
    own: (Previous, LogTime),
    /// Whether the open batch has a message of this node.
    has_published: bool,
    /// The peer that history last came from.
    source: Option<NodeId>,
    /// By publisher.
    asked: BTreeMap<NodeId, Request>,
    due: Option<Instant>,
}

/// Returns a message that the host has `received` at some time, and the time at which it counts as published.
///
/// After a freeze, `received` is only the earliest time at which the message may have arrived. Such a time would make
/// the message seem to precede a subscription, or the publisher's previous message. So the wait becomes its
/// [delay](Record::delay_ms).
pub(super) fn date(record: Record, received: Instant, now: Instant) -> (Record, Instant) {
    let delay = now.saturating_duration_since(received);
    if delay < DELAY_MIN || record.lifetime().is_none() {
        return (record, received);
    }
    (record.delayed(delay.as_millis().try_into().unwrap_or(u32::MAX)), now)
}

impl Predecessors {
    pub(super) fn new(cx: &Context, past: &Past) -> Self {
        let read = |mut note: Bytes| {
            let (incarnation, sequence) =
                (note.try_get_u64_le().ok()?, note.try_get_u64_le().ok()?);
            Some((Previous { incarnation, sequence }, LogTime(note.try_get_i64_le().ok()?)))
        };
        // Earlier releases write no note, so any of their messages may be short-lived. And a power failure can leave a
        // note without its message.
        let latest = (last_published(cx).unwrap_or_default(), cx.clock.at(cx.now.at));
        let (id, published) = past.last_short_lived.clone().and_then(read).unwrap_or(latest);
        let own = (id.min(latest.0), published.min(latest.1));
        Self { own, has_published: false, source: None, asked: BTreeMap::new(), due: None }
    }

    /// Completes a message of this node that is about to get this id.
    pub(super) fn name_in(&mut self, record: Record, id: RumorId, published: LogTime) -> Record {
        self.has_published = true;
        if record.lifetime().is_none() {
            return record;
        }
        let (RumorId { incarnation, sequence, .. }, (last, last_time)) = (id, self.own);
        self.own = (Previous { incarnation, sequence }, last_time.max(published));
        // Both times are rounded down, and the predecessor must not seem older than it is.
        let earlier_ms = (published - last_time - 1).max(0);
        let follows_it = last == Previous { incarnation, sequence: sequence - 1 };
        if follows_it && earlier_ms < UNNAMED_WITHIN_MS {
            return record;
        }
        let earlier_ms = earlier_ms.try_into().unwrap_or(u32::MAX);
        record.with_predecessor(Predecessor { id: last, earlier_ms })
    }

    /// Adds the note for the next start to a batch that is complete. A note is stored before the messages of its
    /// batch, with the same sync, and only if it has changed.
    pub(super) fn note(&mut self, cx: &mut Context) {
        if mem::take(&mut self.has_published) {
            let (Previous { incarnation, sequence }, published) = self.own;
            let note = [incarnation, sequence, published.0 as u64].map(u64::to_le_bytes);
            cx.batch.notes.push((LAST_SHORT_LIVED, note.concat().into()));
        }
    }

    pub(super) fn on_history(&mut self, cx: &Context, from: NodeId) {
        self.source = Some(from);
        self.due.get_or_insert(cx.now.at + POLL);
    }

    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        self.due
    }

    pub(super) fn wake_up(&mut self, cx: &mut Context) {
        if self.due.is_some_and(|due| due <= cx.now.at) {
            self.fetch(cx);
        }
    }

    /// Asks for each missing predecessor, and for the messages before it, which are likely to be its predecessors.
    pub(super) fn fetch(&mut self, cx: &mut Context) {
        let (now, mut awaited) = (cx.now.at, cx.log.awaited_predecessors());
        awaited.truncate(FETCHED_MAX);
        let count_max = FETCHED_MAX / awaited.len().max(1);
        self.asked.retain(|&origin, request| {
            cx.peers.get(request.peer).is_some_and(|peer| peer.since == request.connected)
                && awaited.iter().any(|&it| it.origin == origin && it <= request.awaited)
        });
        for last in awaited {
            let (count, patience) = match self.asked.get_mut(&last.origin) {
                None => (FETCHED_FIRST, TICK),
                Some(&mut Request { count, lowest, patience, .. }) if last < lowest => {
                    let is_near = last.sequence.abs_diff(lowest.sequence) <= count as u64;
                    (if is_near { 4 * count } else { FETCHED_FIRST }, patience)
                }
                Some(request) if last < request.awaited => {
                    (request.awaited, request.since) = (last, now);
                    continue;
                }
                Some(request) if now - request.since < request.patience => continue,
                Some(request) => (1, PATIENCE_MAX.min(2 * request.patience)),
            };
            let able = |peer| Some((peer, cx.peers.get(peer).filter(|it| it.is_up())?.since));
            let Some((peer, connected)) =
                self.source.into_iter().chain([last.origin]).find_map(able)
            else {
                continue;
            };
            let (RumorId { origin, incarnation, sequence }, count) = (last, count.min(count_max));
            let lowest = sequence.saturating_sub(count as u64) + 1;
            let only = |sequence| StreamDigest {
                origin,
                incarnation,
                upto: 0,
                beyond: vec![(sequence, sequence)],
            };
            let missing = Vec::from_iter(
                (lowest..=sequence).rev().filter_map(|it| cx.core.missing(&only(it))),
            );
            if !missing.is_empty() {
                let lowest = RumorId { sequence: lowest, ..last };
                let request =
                    Request { peer, connected, count, lowest, awaited: last, since: now, patience };
                self.asked.insert(origin, request);
                cx.send(peer, Packet::Repeat(missing));
            }
        }
        self.due = (!self.asked.is_empty()).then_some(now + POLL);
    }
}
