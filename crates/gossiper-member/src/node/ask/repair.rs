//! Fetches copies of the messages that the disk has damaged.
//!
//! The node asks one peer, and all others if that one sends nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use gossiper_core::{Frame, Message, NodeId, Outbox, RumorId, StreamDigest};

use super::CONNECTS_IN;
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::model::numbers::Offset;
use crate::node::context::Context;
use crate::node::{Output, TICK};

/// How long subscribers wait if no copy arrives, and after how long the node asks again.
const COPIES_COME_IN: Duration = Duration::from_secs(5);
const ASKS_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// Asks for copies in rounds, one at a time. A round ends when all its copies have come, or none for a while.
#[derive(Default)]
pub(in crate::node) struct Repair {
    /// The copies that it has last asked for, and their offsets in the log. Late ones still count.
    wanted: BTreeMap<RumorId, Offset>,
    round: Option<Round>,
    /// The overdue copies take turns: when it asks for the next ones, and the offset of the last one.
    retries_at: Option<Instant>,
    retried: Offset,
    /// The places of the messages that the core doesn't offer to peers, and since when.
    unreadable: BTreeMap<usize, Instant>,
}

struct Round {
    /// When it began, or a copy last arrived.
    progressed: Instant,
    asked: BTreeSet<NodeId>,
}

impl Repair {
    /// The host couldn't read a message that a peer lacks.
    pub(in crate::node) fn on_unreadable(&mut self, cx: &Context, place: usize) {
        self.unreadable.insert(place, cx.now.at);
    }

    pub(in crate::node) fn tick(&mut self, cx: &mut Context) {
        let now = cx.now.at;
        self.unreadable.retain(|&place, since| {
            let is_unreadable = now - *since < ASKS_AGAIN_AFTER || cx.log.is_damaged(place);
            if !is_unreadable {
                cx.core.offer_again(place);
            } else if cx.log.is_overdue(place) {
                cx.core.report_lost(place);
            }
            is_unreadable
        });
        if now - cx.started >= CONNECTS_IN && cx.peers.connected().next().is_none() {
            self.round = None;
            return cx.log.stop_waiting(|_| true);
        }
        match &self.round {
            None => self.begin_round(cx),
            Some(round) if now - round.progressed < TICK => {}
            Some(round) if now - round.progressed < COPIES_COME_IN => self.ask(cx, usize::MAX),
            Some(_) => {
                let overdue = BTreeSet::from_iter(self.wanted.values().copied());
                cx.log.stop_waiting(|offset| overdue.contains(&offset));
                (self.round, self.retries_at) = (None, Some(now + ASKS_AGAIN_AFTER));
            }
        }
    }

    fn begin_round(&mut self, cx: &mut Context) {
        let now = cx.now.at;
        let retries = self.retries_at.is_none_or(|at| at <= now);
        let wanted = cx.log.wanted_copies(if retries { self.retried } else { Offset(u64::MAX) });
        if retries {
            self.retried = wanted.values().copied().max().unwrap_or_default();
        }
        if !wanted.is_empty() {
            self.wanted = wanted;
            self.round = Some(Round { progressed: now, asked: BTreeSet::new() });
            self.ask(cx, 1);
        }
    }

    /// Asks up to this many more peers, those of its own zone first.
    fn ask(&mut self, cx: &mut Context, count: usize) {
        let Some(round) = &mut self.round else { return };
        let copies = Vec::from_iter(self.wanted.keys().map(|id| StreamDigest {
            origin: id.origin,
            incarnation: id.incarnation,
            upto: 0,
            beyond: vec![(id.sequence, id.sequence)],
        }));
        let able = cx.peers.connected();
        let mut able = Vec::from_iter(able.map(|(number, _)| number));
        able.sort_by_key(|&peer| cx.peers.is_far(cx.me, peer));
        for to in able.into_iter().filter(|&to| round.asked.insert(to)).take(count) {
            cx.outputs.push(Output::Send { to, packet: Packet::Repeat(copies.clone()) });
        }
    }

    /// Looks for wanted copies in a peer's frame.
    pub(in crate::node) fn on_frame(
        &mut self,
        cx: &mut Context,
        frame: &Frame,
        records: &[Option<Record>],
    ) {
        if self.wanted.is_empty() {
            return;
        }
        for (rumor, record) in frame.rumors.iter().zip(records) {
            if let Some(record) = record
                && let Some(offset) = rumor.id.and_then(|id| self.wanted.remove(&id))
            {
                cx.log.repair(offset, record.clone());
                if let Some(round) = &mut self.round {
                    round.progressed = cx.now.at;
                }
            }
        }
        if self.wanted.is_empty() {
            self.round = None;
            self.begin_round(cx);
        }
    }

    /// A peer wants the last message of each of these ranges, although it may have it.
    ///
    /// Returns the frames for the peer.
    pub(in crate::node) fn on_query(
        cx: &mut Context,
        to: NodeId,
        ranges: &[StreamDigest],
    ) -> Vec<Frame> {
        if ranges.iter().any(|range| range.origin != to) {
            cx.send(to, Packet::Repeat(Vec::new()));
        }
        let mut outbox = Outbox::default();
        for range in ranges {
            cx.core.send_last(to, range, &mut outbox);
        }
        let frames = outbox.drain().filter_map(|output| match output {
            gossiper_core::Output::Send { message: Message::Frame(frame), .. } => Some(*frame),
            _ => None,
        });
        frames.collect()
    }
}
