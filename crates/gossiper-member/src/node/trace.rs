//! Delivery traces: how the latest messages have arrived.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use gossiper_core::{Frame, NodeId, RumorId};

use super::context::Context;
use crate::format::record::Record;
use crate::format::survey::{Step, Via};

/// The node remembers the arrival of this many messages. Each takes 56 bytes.
const TRACES_MAX: usize = 10_000;

/// The sender of messages, and the kind of frame that has brought them.
#[derive(Clone, Copy)]
pub(super) struct Carrier {
    from: NodeId,
    via: Via,
    is_copy: bool,
}

impl Carrier {
    pub(super) fn of(from: NodeId, frame: &Frame) -> Self {
        let via = match frame.number {
            1.. => Via::Tree,
            0 if frame.is_history() => Via::CatchUp,
            0 => Via::Gossip,
        };
        Self { from, via, is_copy: false }
    }

    /// A publisher's direct copy.
    pub(super) fn copy(from: NodeId) -> Self {
        Self { from, via: Via::Tree, is_copy: true }
    }

    /// The application of this node.
    pub(super) fn application(me: NodeId) -> Self {
        Self { from: me, via: Via::Published, is_copy: false }
    }
}

struct Trace {
    id: RumorId,
    at: Instant,
    from: NodeId,
    hops: u32,
    via: Via,
    is_copy: bool,
}

/// A ring of the latest arrivals, the oldest first. Queries are rare, so they search it.
#[derive(Default)]
pub(super) struct Traces(VecDeque<Trace>);

impl Traces {
    pub(super) fn on_delivered(
        &mut self,
        cx: &Context,
        Carrier { from, via, is_copy }: Carrier,
        id: RumorId,
        place: usize,
        record: &Record,
    ) {
        let via = match via {
            Via::Tree if !is_copy && cx.core.is_bypass(from, place) => Via::Direct,
            // A short history fits into one frame, which looks like gossip.
            Via::Gossip if predates_connection(cx, from, id, record) => Via::CatchUp,
            via => via,
        };
        let len = self.0.len();
        if len == TRACES_MAX {
            self.0.pop_front();
        } else if len == self.0.capacity() {
            self.0.reserve_exact((len + 1).min(TRACES_MAX - len));
        }
        let hops = cx.core.hops(place).unwrap_or(0);
        self.0.push_back(Trace { id, at: cx.now.at, from, hops, via, is_copy });
    }

    /// How many of the remembered messages have arrived since this time.
    pub(super) fn count_since(&self, since: Instant) -> u64 {
        (self.0.len() - self.0.partition_point(|trace| trace.at < since)) as u64
    }

    /// Whether more than `count` messages have arrived within this time. Its cost is constant.
    pub(super) fn exceed(&self, count: usize, within: Duration, now: Instant) -> bool {
        self.0.iter().nth_back(count).is_some_and(|trace| now - trace.at < within)
    }

    /// The last step of a message on its way to this node.
    pub(super) fn step(&self, id: RumorId, now: Instant) -> Option<Step> {
        let &Trace { at, from, hops, via, is_copy, .. } =
            self.0.iter().rfind(|trace| trace.id == id)?;
        Some(Step { via, from, hops, age_us: (now - at).as_micros() as u64, is_copy })
    }
}

fn predates_connection(cx: &Context, peer: NodeId, id: RumorId, record: &Record) -> bool {
    let ahead_ms = cx.log.sources().ahead_ms((id.origin, id.incarnation));
    let their_ms = ahead_ms.map_or(cx.now.wall().0, |ms| cx.clock.at(cx.now.at).0 + ms);
    let age_ms = their_ms - record.time_ms() as i64;
    cx.peers.get(peer).is_some_and(|it| age_ms >= (cx.now.at - it.since).as_millis() as i64)
}
