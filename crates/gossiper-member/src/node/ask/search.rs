//! When a node gives up on messages that a peer no longer has.
//!
//! That peer may have a shorter retention, a wrong clock, or a full disk. So the node first asks all
//! members whether they still have any of these messages. In a large cluster, it begins with its peers,
//! and other members answer only if they have some.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, RumorId, StreamDigest};

use super::{ANSWERS_IN, CONNECTS_IN};
use crate::format::packet::Packet;
use crate::log::write::commit::Task;
use crate::model::ranges::{Ranges, StreamId};
use crate::model::time::LogTime;
use crate::node::context::Context;
use crate::node::{Output, TICK};

/// In a large cluster, some member is always away. If it may have the messages, a node asks all members
/// once more after this time, and then gives up.
const LAST_CALL: Duration = Duration::from_secs(3_600);
/// How many gaps may stay open for a member that is away. Every digest lists them.
const GAPS_MAX: usize = 16_384;
/// For this long after a node has removed messages for lack of room, it tells others that they may not
/// have expired. This is the default retention.
const EVICTED_FOR_MS: i64 = 7 * 24 * 3_600_000;

#[derive(Default)]
pub(in crate::node) struct Search {
    /// The messages that peers have forgotten, and this node lacks.
    wanted: BTreeMap<StreamId, Ranges>,
    /// The peers that have said so. Only their answers show whether it was for lack of room.
    tellers: BTreeSet<NodeId>,
    round: Option<Round>,
    /// See [`LAST_CALL`].
    last_call: Option<Instant>,
    /// When this node last removed messages for lack of room, by the log's clock.
    evicted_at: Option<LogTime>,
    /// The messages that no reachable member has, until the node [takes](Self::take_skipped) them.
    skipped: Vec<StreamDigest>,
}

impl Search {
    pub(in crate::node) fn new(evicted_at: Option<LogTime>) -> Self {
        Self { evicted_at, ..Self::default() }
    }

    /// This node has removed messages for lack of room.
    pub(in crate::node) fn on_evicted(&mut self, cx: &Context) {
        self.evicted_at = Some(cx.clock.at(cx.now.at));
    }

    /// Returns the messages that were found at no reachable member since the last call.
    pub(in crate::node) fn take_skipped(&mut self) -> Vec<StreamDigest> {
        std::mem::take(&mut self.skipped)
    }

    /// A peer has connected. If it was restored meanwhile, it no longer knows why it had removed
    /// messages. So the search ends, and the next comparison begins another one.
    pub(in crate::node) fn on_connected(&mut self, peer: NodeId) {
        if self.tellers.contains(&peer) {
            (self.wanted, self.tellers, self.round) = Default::default();
        }
    }
}

/// One question to all members.
struct Round {
    query: u64,
    since: Instant,
    rumors: Vec<StreamDigest>,
    /// When the connections began on which the question went out.
    asked: BTreeMap<NodeId, Instant>,
    answered: BTreeSet<NodeId>,
    has_evicted: bool,
    /// Whether a member has one of them damaged, and may still get a copy.
    has_damaged: bool,
    /// When it went to the members that aren't peers.
    flooded: Option<Instant>,
}

impl Search {
    /// A peer has forgotten these messages.
    pub(in crate::node) fn on_forgotten(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        forgotten: &[StreamDigest],
    ) {
        // If a peer is about to send some, asking again before the next tick would go in circles.
        let is_new = self.wanted.is_empty();
        for rumors in forgotten.iter().filter_map(|rumors| cx.core.missing(rumors)) {
            let stream = (rumors.origin, rumors.incarnation);
            self.wanted.entry(stream).or_default().add_all(&rumors);
            self.tellers.insert(from);
        }
        if is_new {
            self.resume(cx);
        }
    }

    /// Begins a round, asks members that have connected since, or ends it.
    pub(in crate::node) fn resume(&mut self, cx: &mut Context) {
        let Some(mut round) = self.round.take().or_else(|| self.begin_round(cx)) else {
            return;
        };
        if !cx.backlog.takes_packets(cx.now.at) {
            // Answers may have arrived that the node can't read yet.
            round.since = cx.now.at;
        }
        // A peer can leave before it says why it removed the messages. Earlier versions never say why.
        let mut unanswered = self.tellers.difference(&round.answered);
        let have_expired =
            !round.has_evicted && unanswered.all(|&teller| cx.peers.is_outdated(teller));
        let (mut waits, mut is_complete) = (false, true);
        for (to, peer) in cx.peers.iter() {
            if round.answered.contains(&to) || peer.is_outdated() {
                is_complete &= !(peer.is_outdated() && round.has_evicted);
                continue;
            }
            if peer.is_up() && round.asked.insert(to, peer.since) != Some(peer.since) {
                let packet = Packet::Search { query: round.query, rumors: round.rumors.clone() };
                cx.outputs.push(Output::Send { to, packet });
            }
            waits |= peer.is_up() || cx.now.at - peer.since < CONNECTS_IN;
            is_complete &= have_expired;
        }
        if cx.peers.is_sparse && !waits {
            (waits, is_complete) = self.search_beyond_peers(cx, &mut round);
        }
        if waits && cx.now.at - round.since < ANSWERS_IN {
            self.round = Some(round);
            return;
        }
        is_complete &= !round.has_damaged;
        // If a member that hasn't answered may have them, only later messages stop waiting.
        let gaps: usize = round.rumors.iter().map(|rumors| rumors.beyond.len()).sum();
        for rumors in &round.rumors {
            if !waits {
                self.skipped.push(rumors.clone());
            }
            cx.batch.tasks.extend(match !waits && (is_complete || gaps > GAPS_MAX) {
                true => cx.core.give_up(rumors).map(Task::Missed),
                false => cx.core.missing(rumors).map(Task::Skip),
            });
        }
        if self.wanted.is_empty() {
            self.tellers.clear();
        }
        self.resume(cx);
    }

    /// Returns whether the round still waits, and whether its result is final.
    fn search_beyond_peers(&mut self, cx: &mut Context, round: &mut Round) -> (bool, bool) {
        let now = cx.now.at;
        let have_expired = !round.has_evicted && self.tellers.is_subset(&round.answered);
        self.last_call.take_if(|at| now > *at + LAST_CALL);
        if cx.peers.is_empty() || !have_expired && self.last_call.is_some_and(|at| now < at) {
            return (false, false);
        }
        if now - round.since < TICK {
            // After a partition, all nodes search at once, and each new connection can begin a round.
            return (true, false);
        }
        if round.flooded.is_none() {
            cx.ask_members(Packet::Search { query: round.query, rumors: round.rumors.clone() });
        }
        let waits = now - *round.flooded.get_or_insert(now) < CONNECTS_IN;
        if !waits && !have_expired {
            self.last_call = self.last_call.xor(Some(now + LAST_CALL));
        }
        (waits, have_expired || self.last_call.is_none())
    }

    fn begin_round(&mut self, cx: &mut Context) -> Option<Round> {
        let wanted = std::mem::take(&mut self.wanted).into_iter();
        let rumors = wanted.filter_map(|(stream, it)| cx.core.missing(&it.to_digest(stream)));
        let rumors = Some(Vec::from_iter(rumors)).filter(|rumors| !rumors.is_empty())?;
        let (query, since, (asked, answered)) = (cx.next_query(), cx.now.at, Default::default());
        Some(Round {
            query,
            since,
            rumors,
            asked,
            answered,
            has_evicted: false,
            has_damaged: false,
            flooded: None,
        })
    }

    /// Returns the answer, if the member needs one.
    pub(in crate::node) fn on_query(
        &self,
        cx: &Context,
        to: NodeId,
        query: u64,
        rumors: &[StreamDigest],
    ) -> Option<Packet> {
        let has_any = rumors.iter().any(|rumors| cx.core.offers_any(rumors));
        let damaged = cx.log.damaged_ids();
        let has_damaged = rumors.iter().any(|rumors| {
            let id = |sequence| RumorId {
                origin: rumors.origin,
                incarnation: rumors.incarnation,
                sequence,
            };
            let mut ranges = rumors.beyond.iter().filter(|(first, last)| first <= last);
            ranges.any(|&(first, last)| damaged.range(id(first)..=id(last)).next().is_some())
        });
        let packet =
            Packet::Searched { query, has_any, has_evicted: self.has_evicted(cx), has_damaged };
        (has_any || cx.peers.is_connected(to)).then_some(packet)
    }

    pub(in crate::node) fn on_answer(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        query: u64,
        has_any: bool,
        has_evicted: bool,
        has_damaged: bool,
    ) {
        let Some(mut round) = self.round.take_if(|round| round.query == query) else {
            return;
        };
        if has_any {
            // The next round asks for what is still missing then.
            for rumors in &round.rumors {
                let stream = (rumors.origin, rumors.incarnation);
                self.wanted.entry(stream).or_default().add_all(rumors);
            }
            if cx.peers.is_sparse {
                cx.outputs.push(Output::Visit(from));
            }
            cx.core.catch_up_with(from, &mut cx.outbox);
            return;
        }
        round.answered.insert(from);
        round.has_evicted |= has_evicted;
        round.has_damaged |= has_damaged;
        self.round = Some(round);
        self.resume(cx);
    }

    /// Whether this node may have forgotten messages that haven't expired.
    pub(in crate::node) fn has_evicted(&self, cx: &Context) -> bool {
        self.evicted_at.is_some_and(|at| cx.clock.at(cx.now.at) - at < EVICTED_FOR_MS)
    }
}
