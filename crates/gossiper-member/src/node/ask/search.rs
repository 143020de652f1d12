//! Decides when a node gives up on messages that a peer no longer has.
//!
//! That peer may have a shorter retention, a wrong clock, or a full volume. So the node asks the members
//! whether they still have any of these messages. One such question is a [`Round`], and this is its rule:
//!
//! | the answers say | [`Verdict`] | the node |
//! | --- | --- | --- |
//! | a member has some | | fetches them, and asks again for the rest |
//! | a reachable member stays silent | `Unanswered` | lets later messages go on, and asks again |
//! | an absent member may have them | `Unreachable` | the same, and doesn't wait for them to catch up |
//! | no member will ever offer them | `Gone` | gives them up |
//!
//! Absent members count only if a full volume may have forced the messages out. Messages that retention or
//! the total limit has removed have *expired*, and are taken to have expired everywhere. In each case,
//! subscribers get a notice. The answers [attribute](Attribution) it to the topics concerned.
//!
//! A round doesn't end before the node has [the values](crate::node::values) of the peers that have named its messages.
//!
//! In a large cluster, the node asks its peers first. It then floods the question, and other members answer
//! only if they have some. There, some member is always absent, so the wait for them has an end.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Instant;

use gossiper_core::{NodeId, RumorId, StreamDigest};

use super::hearsay::Hearsay;
use super::{ANSWERS_IN, CONNECTS_IN, LAST_CALL};
use crate::format::attribution::{Attribution, Extent};
use crate::format::packet::{Packet, Searched};
use crate::format::record::Previous;
use crate::log::write::commit::Task;
use crate::log::write::missed::Missed;
use crate::model::ranges::{Ranges, StreamId, stream_of};
use crate::model::time::LogTime;
use crate::node::context::Context;
use crate::node::values::status::STALL;
use crate::node::{Output, TICK};

/// How many predecessors of streams an answer names.
const PREDECESSORS_MAX: usize = 4_096;
/// How many gaps may stay open for a member that is absent. Every digest lists them.
const GAPS_MAX: usize = 16_384;
/// For this long after a full volume has forced messages out, a node tells others that they may not have
/// expired. This is the default retention.
const EVICTED_FOR_MS: i64 = 7 * 24 * 3_600_000;

/// Asks for messages that peers have forgotten, and answers such questions.
///
/// At most one round is open. Messages that peers name meanwhile wait in `wanted` for the next one. A
/// message that isn't given up stays missing, so the next comparison with a peer names it again.
#[derive(Default)]
pub(in crate::node) struct Search {
    wanted: BTreeMap<StreamId, Ranges>,
    /// The peers that have named the wanted messages or those of the round. Only their answers show
    /// whether these have expired.
    tellers: BTreeSet<NodeId>,
    round: Option<Round>,
    absentees: Absentees,
    /// When a full volume last forced messages out of this node.
    evicted_at: Option<LogTime>,
    /// The messages that no reachable member has, until the node [takes](Self::take_skipped) them.
    skipped: Vec<StreamDigest>,
    hearsay: Hearsay,
    /// The node still lacks the values of a peer that has named forgotten messages at this time.
    awaits_values_since: Option<Instant>,
}

/// The wait for absent members in a large cluster.
#[derive(Clone, Copy, Default)]
enum Absentees {
    #[default]
    NotAwaited,
    /// Until then, no round floods the cluster for messages that may not have expired.
    AwaitedUntil(Instant),
}

/// One question to all members, and their answers so far.
struct Round {
    query: u64,
    rumors: Vec<StreamDigest>,
    /// The question also names [these messages](missing_before), but the round doesn't give them up.
    earlier: Vec<StreamDigest>,
    began: Instant,
    /// Since when the node has been able to read answers, and hasn't waited for values.
    since: Instant,
    /// When the node last looked at it. That happens at each tick, unless the node is frozen.
    resumed: Instant,
    stage: Stage,
    /// When the connections began on which the question went out.
    asked: BTreeMap<NodeId, Instant>,
    answered: BTreeSet<NodeId>,
    /// Whether a full volume has recently forced messages out of a member that has answered.
    has_evicted: bool,
    /// Whether a member has one of the messages damaged, and may still get a copy.
    has_damaged: bool,
    attribution: Attribution,
}

/// The members that have got the question.
#[derive(Clone, Copy)]
enum Stage {
    Peers,
    FloodedAt(Instant),
}

/// How a round ends in which no member offers a message. See the table above.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    Unanswered,
    Unreachable,
    Gone,
}

impl Search {
    pub(in crate::node) fn new(evicted_at: Option<LogTime>) -> Self {
        Self { evicted_at, ..Self::default() }
    }

    /// A full volume has forced messages out of this node.
    pub(in crate::node) fn on_evicted(&mut self, cx: &Context) {
        self.evicted_at = Some(cx.clock.at(cx.now.at));
    }

    /// Whether this node may have forgotten messages that haven't expired.
    fn has_evicted(&self, cx: &Context) -> bool {
        self.evicted_at.is_some_and(|at| cx.clock.at(cx.now.at) - at < EVICTED_FOR_MS)
    }

    /// Whether the answers that are on their way may reveal a loss that no peer has named.
    pub(in crate::node) fn may_report(&self) -> bool {
        self.hearsay.is_waiting()
    }

    /// Whether the node waits for answers. Until then, the messages after the missing ones stay hidden.
    pub(in crate::node) fn has_open_round(&self) -> bool {
        self.round.is_some()
    }

    /// Returns the messages that were found at no reachable member since the last call.
    pub(in crate::node) fn take_skipped(&mut self) -> Vec<StreamDigest> {
        mem::take(&mut self.skipped)
    }

    /// A peer has connected. If it was restored meanwhile, it no longer knows why it had removed
    /// messages. So the search ends, and the next comparison begins another one.
    pub(in crate::node) fn on_connected(&mut self, peer: NodeId) {
        if self.tellers.contains(&peer) {
            self.wanted.clear();
            self.tellers.clear();
            self.round = None;
        }
    }

    /// A peer has forgotten these messages.
    pub(in crate::node) fn on_forgotten(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        forgotten: &[StreamDigest],
    ) {
        // If a peer is about to send some, asking again before the next tick would go in circles.
        let was_idle = self.wanted.is_empty();
        for rumors in forgotten.iter().filter_map(|rumors| cx.core.missing(rumors)) {
            self.want(&rumors);
            self.tellers.insert(from);
        }
        if was_idle {
            self.resume(cx);
        }
    }

    /// Says from which time on the node still lacks values of peers that have named forgotten messages.
    pub(in crate::node) fn on_values(&mut self, cx: &mut Context, awaited_since: Option<Instant>) {
        let earlier = mem::replace(&mut self.awaits_values_since, awaited_since);
        if earlier.is_some() && earlier != awaited_since && self.round.is_some() {
            self.resume(cx);
        }
    }

    /// A member has answered.
    pub(in crate::node) fn on_answer(&mut self, cx: &mut Context, from: NodeId, answer: &Searched) {
        for &(stream, previous) in &answer.predecessors {
            cx.log.sources().learn_predecessor(stream, previous);
        }
        self.hearsay.on_answer(cx, from, answer);
        let Some(mut round) = self.round.take_if(|round| round.query == answer.query) else {
            return;
        };
        if answer.has_any {
            for rumors in &round.rumors {
                self.want(rumors);
            }
            if cx.peers.is_sparse {
                cx.outputs.push(Output::Visit(from));
            }
            cx.core.catch_up_with(from, &mut cx.outbox);
            return;
        }
        // The answer can name a predecessor that the node didn't know when it asked.
        if missing_before(cx, &round.rumors).len() > round.earlier.len() {
            round.rumors.iter().for_each(|rumors| self.want(rumors));
            return self.resume(cx);
        }
        round.answered.insert(from);
        round.has_evicted |= answer.has_evicted;
        round.has_damaged |= answer.has_damaged;
        let mut attribution = answer.attribution.clone();
        attribution.include_retired(&round.rumors, || cx.core.held());
        round.attribution.complete_with(&attribution, &round.rumors);
        self.round = Some(round);
        self.resume(cx);
    }

    /// Asks the members that haven't got the question, and ends rounds until one has to wait.
    pub(in crate::node) fn resume(&mut self, cx: &mut Context) {
        self.hearsay.resume(cx);
        while let Some(mut round) = self.round.take().or_else(|| self.begin_round(cx)) {
            let was_frozen = cx.now.at - mem::replace(&mut round.resumed, cx.now.at) >= STALL;
            let awaits_values = self.awaits_values_since.is_some_and(|at| at <= round.began);
            if was_frozen || awaits_values || !cx.backlog.takes_packets(cx.now.at) {
                round.since = cx.now.at;
            }
            round.ask_peers(cx);
            let verdict = if awaits_values { None } else { self.judge(cx, &mut round) };
            let Some(verdict) = verdict else {
                self.round = Some(round);
                return;
            };
            self.end_round(cx, round, verdict);
        }
    }

    fn want(&mut self, rumors: &StreamDigest) {
        self.wanted.entry((rumors.origin, rumors.incarnation)).or_default().add_all(rumors);
    }

    /// `None` if no wanted message is still missing.
    fn begin_round(&mut self, cx: &mut Context) -> Option<Round> {
        let wanted = mem::take(&mut self.wanted).into_iter();
        let missing = wanted.filter_map(|(stream, it)| cx.core.missing(&it.to_digest(stream)));
        let rumors = Vec::from_iter(missing);
        if rumors.is_empty() {
            return None;
        }
        Some(Round {
            query: cx.next_query(),
            earlier: missing_before(cx, &rumors),
            rumors,
            began: cx.now.at,
            since: cx.now.at,
            resumed: cx.now.at,
            stage: Stage::Peers,
            asked: BTreeMap::new(),
            answered: BTreeSet::new(),
            has_evicted: false,
            has_damaged: false,
            attribution: Attribution::default(),
        })
    }

    /// `None` while the round waits.
    fn judge(&mut self, cx: &mut Context, round: &mut Round) -> Option<Verdict> {
        let verdict = if round.awaits_a_peer(cx) {
            None
        } else if cx.peers.is_sparse {
            self.judge_beyond_peers(cx, round)
        } else {
            Some(self.judge_in_full_mesh(cx, round))
        };
        let gaps: usize = round.rumors.iter().map(|rumors| rumors.beyond.len()).sum();
        match verdict {
            None if cx.now.at - round.since < ANSWERS_IN => None,
            None => Some(Verdict::Unanswered),
            Some(_) if gaps > GAPS_MAX => Some(Verdict::Gone),
            Some(_) if round.has_damaged => Some(Verdict::Unreachable),
            verdict => verdict,
        }
    }

    fn judge_in_full_mesh(&self, cx: &Context, round: &Round) -> Verdict {
        // A teller can leave before it says why it removed the messages.
        let have_expired = !round.has_evicted && self.tellers.is_subset(&round.answered);
        let may_have_them = cx.peers.iter().any(|(number, _)| !round.answered.contains(&number));
        if may_have_them && !have_expired { Verdict::Unreachable } else { Verdict::Gone }
    }

    /// All peers have answered or are absent. This floods the question, and waits for offers.
    fn judge_beyond_peers(&mut self, cx: &mut Context, round: &mut Round) -> Option<Verdict> {
        let now = cx.now.at;
        let have_expired = !round.has_evicted && self.tellers.is_subset(&round.answered);
        // A wait that ended long ago was for other messages.
        if matches!(self.absentees, Absentees::AwaitedUntil(end) if now > end + LAST_CALL) {
            self.absentees = Absentees::NotAwaited;
        }
        let is_awaiting = matches!(self.absentees, Absentees::AwaitedUntil(end) if now < end);
        if cx.peers.is_empty() || is_awaiting && !have_expired {
            return Some(Verdict::Unreachable);
        }
        // After a partition, all nodes search at once, and each new connection can begin a round.
        if now - round.since < TICK {
            return None;
        }
        match round.stage {
            Stage::Peers => {
                cx.ask_members(round.question());
                round.stage = Stage::FloodedAt(now);
                None
            }
            Stage::FloodedAt(at) if now - at < CONNECTS_IN => None,
            Stage::FloodedAt(_) if have_expired => Some(Verdict::Gone),
            Stage::FloodedAt(_) => Some(match mem::take(&mut self.absentees) {
                Absentees::AwaitedUntil(_) => Verdict::Gone,
                Absentees::NotAwaited => {
                    self.absentees = Absentees::AwaitedUntil(now + LAST_CALL);
                    Verdict::Unreachable
                }
            }),
        }
    }

    fn end_round(&mut self, cx: &mut Context, round: Round, verdict: Verdict) {
        let Round { rumors: asked, attribution, .. } = round;
        let is_gone = verdict == Verdict::Gone;
        let missing = |it| if is_gone { cx.core.give_up(it) } else { cx.core.missing(it) };
        let rumors = Vec::from_iter(asked.iter().filter_map(missing));
        if !rumors.is_empty() {
            let missed = Box::new(Missed { rumors, attribution });
            if is_gone {
                cx.log.announce_missed(&missed);
            }
            cx.batch.tasks.push(if is_gone { Task::Missed(missed) } else { Task::Skip(missed) });
        }
        if verdict != Verdict::Unanswered {
            self.skipped.extend(asked);
        }
        if self.wanted.is_empty() {
            self.tellers.clear();
        }
    }

    /// A member lacks these messages. Returns the answer, if it needs one.
    pub(in crate::node) fn on_query(
        &self,
        cx: &Context,
        to: NodeId,
        query: u64,
        rumors: &[StreamDigest],
    ) -> Option<Packet> {
        let has_any = rumors.iter().any(|rumors| cx.core.offers_any(rumors));
        if !has_any && !cx.peers.is_connected(to) {
            return None;
        }
        let damaged = cx.log.damaged_ids();
        let has_damaged = rumors.iter().any(|rumors| has_any_of(&damaged, rumors));
        let attribution = if has_any || has_damaged {
            Attribution::default()
        } else {
            cx.log.attribute(rumors.iter().filter(|rumors| has_had(cx, rumors)))
        };
        let has_evicted = self.has_evicted(cx);
        let (firsts, sources) = (Extent::by_publisher(rumors), cx.log.sources());
        let later = firsts.values().flat_map(|it| sources.lineage.from(stream_of(it.first)));
        let predecessors = later.take(PREDECESSORS_MAX).collect();
        Some(Packet::Searched(Searched {
            query,
            has_any,
            has_evicted,
            has_damaged,
            attribution,
            predecessors,
        }))
    }
}

impl Round {
    fn question(&self) -> Packet {
        Packet::Search { query: self.query, rumors: [&self.earlier[..], &self.rumors].concat() }
    }

    /// Sends the question once on each connection to a peer that still has to answer.
    fn ask_peers(&mut self, cx: &mut Context) {
        for (to, peer) in cx.peers.iter() {
            if peer.is_up()
                && !self.answered.contains(&to)
                && self.asked.insert(to, peer.since) != Some(peer.since)
            {
                cx.outputs.push(Output::Send { to, packet: self.question() });
            }
        }
    }

    /// Whether a peer hasn't answered that is connected, or may be about to connect.
    fn awaits_a_peer(&self, cx: &Context) -> bool {
        let mut silent = cx.peers.iter().filter(|(number, _)| !self.answered.contains(number));
        silent.any(|(_, peer)| peer.is_up() || cx.now.at - peer.since < CONNECTS_IN)
    }
}

/// If these messages include the first of a stream, returns the missing messages of the previous stream.
///
/// Only a stream's first message waits for the previous stream. If the node gave up that message while a member still
/// offers the previous stream, the publisher's later messages would overtake that stream.
fn missing_before(cx: &Context, rumors: &[StreamDigest]) -> Vec<StreamDigest> {
    let asked = BTreeMap::from_iter(rumors.iter().map(|it| ((it.origin, it.incarnation), it)));
    let sources = cx.log.sources();
    let missing = |first @ RumorId { origin, .. }| {
        let Previous { incarnation, sequence } = sources.lineage.predecessor(stream_of(first))?;
        let asked = asked.get(&(origin, incarnation)).copied();
        // An attribution names whole streams. So this digest must include the round's own messages of the stream, or a
        // member that knows only the earlier messages would seem to know the topics of both.
        let upto = asked.and_then(Extent::of).map_or(sequence, |it| it.last.sequence.max(sequence));
        let all = StreamDigest { origin, incarnation, upto, beyond: Vec::new() };
        cx.core.missing(&all).filter(|missing| Some(missing) != asked)
    };
    let firsts = rumors.iter().filter_map(Extent::of).map(|it| it.first);
    firsts.filter(|first| first.sequence == 1).filter_map(missing).collect()
}

/// Whether the node has held all these messages at some time.
///
/// The core misses nothing of its own stream. But a machine that was restored from a snapshot has published more of that
/// stream than it knows.
fn has_had(cx: &Context, rumors: &StreamDigest) -> bool {
    let is_own = |it: &StreamDigest| (it.origin, it.incarnation) == (cx.me, cx.incarnation);
    if !is_own(rumors) {
        return cx.core.missing(rumors).is_none();
    }
    let last = |it: &StreamDigest| it.ranges().last().map(|range| range.1);
    last(rumors) <= cx.core.held().iter().find(|it| is_own(it)).and_then(last)
}

fn has_any_of(ids: &BTreeSet<RumorId>, rumors: &StreamDigest) -> bool {
    let StreamDigest { origin, incarnation, .. } = *rumors;
    let id = |sequence| RumorId { origin, incarnation, sequence };
    let mut ranges = rumors.beyond.iter().filter(|(first, last)| first <= last);
    ranges.any(|&(first, last)| ids.range(id(first)..=id(last)).next().is_some())
}
