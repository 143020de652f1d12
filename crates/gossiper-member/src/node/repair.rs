//! Fetches copies of the messages that the disk has damaged.
//!
//! The node asks one peer, and all others if that one sends nothing. Members of version 0.3 and later answer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use gossiper_core::{self as core, Frame, NodeId, RumorId, StreamDigest};

use super::search::CONNECTS_IN;
use super::{Node, Output};
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::model::numbers::Offset;

/// How long subscribers wait if no copy arrives, and after how long the node asks again.
const COPIES_COME_IN: Duration = Duration::from_secs(5);
const ASKS_AGAIN_AFTER: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Repair {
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

impl Node {
    /// The host couldn't read a message that a peer lacks.
    pub(super) fn on_unreadable(&mut self, place: usize) {
        self.repair.unreadable.insert(place, self.now.at);
        self.pass(core::Input::Unreadable(place), []);
    }

    /// Does what is due at a tick.
    pub(super) fn go_on_repairing(&mut self) {
        let now = self.now.at;
        self.repair.unreadable.retain(|&place, since| {
            let is_unreadable = now - *since < ASKS_AGAIN_AFTER || self.log.is_damaged(place);
            if !is_unreadable {
                self.core.offer_again(place);
            } else if self.log.is_overdue(place) {
                self.core.report_lost(place);
            }
            is_unreadable
        });
        if now - self.started >= CONNECTS_IN && !self.peers.values().any(|peer| peer.is_up) {
            self.repair.round = None;
            return self.log.stop_waiting(|_| true);
        }
        match &self.repair.round {
            None => self.begin_repair(),
            Some(round) if now - round.progressed < super::TICK => {}
            Some(round) if now - round.progressed < COPIES_COME_IN => {
                self.ask_for_repair(usize::MAX)
            }
            Some(_) => {
                let overdue = BTreeSet::from_iter(self.repair.wanted.values().copied());
                self.log.stop_waiting(|offset| overdue.contains(&offset));
                (self.repair.round, self.repair.retries_at) = (None, Some(now + ASKS_AGAIN_AFTER));
            }
        }
    }

    fn begin_repair(&mut self) {
        let now = self.now.at;
        let retries = self.repair.retries_at.is_none_or(|at| at <= now);
        let wanted =
            self.log.wanted_copies(if retries { self.repair.retried } else { Offset(u64::MAX) });
        if retries {
            self.repair.retried = wanted.values().copied().max().unwrap_or_default();
        }
        if !wanted.is_empty() {
            self.repair.wanted = wanted;
            self.repair.round = Some(Round { progressed: now, asked: BTreeSet::new() });
            self.ask_for_repair(1);
        }
    }

    /// Asks up to this many more peers.
    fn ask_for_repair(&mut self, count: usize) {
        let Some(round) = &mut self.repair.round else { return };
        let copies = Vec::from_iter(self.repair.wanted.keys().map(|id| StreamDigest {
            origin: id.origin,
            incarnation: id.incarnation,
            upto: 0,
            beyond: vec![(id.sequence, id.sequence)],
        }));
        let able = self.peers.iter().filter(|(_, peer)| peer.is_up && !peer.is_outdated);
        for (&to, _) in able.filter(|(to, _)| round.asked.insert(**to)).take(count) {
            self.outputs.push(Output::Send { to, packet: Packet::Repeat(copies.clone()) });
        }
    }

    /// Looks for wanted copies in a peer's frame.
    pub(super) fn take_copies(&mut self, frame: &Frame, records: &[Option<Record>]) {
        if self.repair.wanted.is_empty() {
            return;
        }
        for (rumor, record) in frame.rumors.iter().zip(records) {
            if let Some(record) = record
                && let Some(offset) = rumor.id.and_then(|id| self.repair.wanted.remove(&id))
            {
                self.log.repair(offset, record.clone());
                if let Some(round) = &mut self.repair.round {
                    round.progressed = self.now.at;
                }
            }
        }
        if self.repair.wanted.is_empty() {
            self.repair.round = None;
            self.begin_repair();
        }
    }

    /// A peer wants the last message of each of these ranges, although it may have it.
    pub(super) fn send_copies(&mut self, to: NodeId, ranges: &[StreamDigest]) {
        if ranges.iter().any(|range| range.origin != to) {
            self.outputs.push(Output::Send { to, packet: Packet::Repeat(Vec::new()) });
        }
        ranges.iter().for_each(|range| self.core.send_last(to, range, &mut self.outbox));
        self.carry_out([]);
    }
}
