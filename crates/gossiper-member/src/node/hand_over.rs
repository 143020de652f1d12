//! Decides whether a node may leave: other members must hold each message that it keeps.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, RumorId};

use super::{AUDITED_MAX, Audited, Departure};
use crate::format::packet::{Evicted, Headroom};
use crate::log::{Log, Removable};
use crate::model::bugs::Bug;
use crate::model::id_set::IdSet;
use crate::model::numbers::Offset;

/// How long the node pauses before it asks again.
const PAUSE: Duration = Duration::from_millis(200);
/// A node applies its limits once per second, and may then evict messages that it has just confirmed.
const SETTLES_IN: Duration = Duration::from_millis(2_500);
/// How many peers the first round of a pass asks. They usually suffice, and asking all members of a large cluster in turn
/// about a message at the edge of its topic can take longer than the host waits.
const FIRST_PEERS: usize = 3;
/// The longest wait for an answer. A peer's [full queue](crate::cluster::links::QUEUE_BYTES_MAX) takes about as long to
/// drain at 250 kbit/s.
const ANSWERS_IN_MAX: Duration = Duration::from_secs(640);
/// How many topics a question names.
const TOPICS_MAX: usize = 1_000;

/// The host's next step in a [`HandOver`].
#[derive(PartialEq, Eq, Debug)]
pub enum HandOverStep {
    /// Pass this to the node as [`Input::Audit`](super::Input::Audit), and the result to
    /// [`HandOver::on_answer`].
    Ask {
        /// The member to ask.
        peer: NodeId,
        /// The messages that it should have.
        ids: Vec<RumorId>,
        /// The topics whose limits it should tell.
        topics: Vec<String>,
    },
    /// The peers lack messages. [Begin](HandOver::begin) another round after this time.
    Retry(Duration),
    /// The peers have all messages, but may still evict some. [Begin](HandOver::begin) another round after
    /// this time.
    Recheck(Duration),
    /// The node may leave.
    Done,
    /// The remainder has stopped shrinking, so the node must stay.
    Stuck,
}

/// The check before a node leaves, as a state machine without I/O.
///
/// A message is handed over if a peer that stays keeps it as durably as this node, or has removed it under retention
/// settings that are no lower. A peer's preview is a copy only of a preview, because subscribers never get previews.
/// An eviction for memory counts like such a removal if the peer's room was about as large as this node's.
/// If the peer can't say why a message is gone, the message counts only if those settings would remove it now.
///
/// In each *round*, the node asks the peers in turn about the messages that none has confirmed yet. A *pass* repeats
/// rounds until all are confirmed. The node may leave after two passes, because a peer can evict a message just
/// after it has confirmed it. A peer that was frozen between the passes applies its limits only while it sends its next
/// answer, so the second pass repeats its first question to each peer.
///
/// Invariant: each message of the log up to `audited` was confirmed in this pass, or is in `open`, in
/// `earlier`, or in the current question.
#[derive(Debug)]
pub struct HandOver {
    log: Log,
    departure: Departure,
    patience: Duration,
    /// The time of the last call, of the round's beginning, and of the last progress.
    now: Instant,
    began: Instant,
    progressed: Instant,
    /// When the present question was asked.
    asked: Instant,
    /// How long the host waits for each peer whose link has been busy.
    waits: BTreeMap<NodeId, Duration>,
    pass: Pass,
    /// The peers that have answered in the second pass, and have therefore applied their limits since the first one.
    settled: Vec<NodeId>,
    /// The peers whose answers count, and that have answered every question of this round.
    peers: Vec<NodeId>,
    /// The peers that have been silent, or whose answers didn't count. Later rounds ask them last.
    unhelpful: Vec<NodeId>,
    /// Whether this pass has begun a round, and whether the present round leaves out any peers.
    has_begun: bool,
    is_partial: bool,
    /// Whether any peer has answered in this round.
    has_answer: bool,
    asking: Asking,
    /// The messages that no peer has confirmed in this round.
    open: Vec<(Offset, RumorId)>,
    /// The open messages of the last round that this round hasn't asked about yet.
    earlier: VecDeque<(Offset, RumorId)>,
    /// Each peer's report, in this round, on the messages that it lacks.
    lacks: BTreeMap<NodeId, Lacks>,
    audited: Offset,
    /// Whether this pass needn't look at later messages, because the node has confirmed none of those to anyone.
    is_complete: bool,
    /// Whether this round ends the check, unless it confirms all messages.
    is_last_round: bool,
    missing: Option<usize>,
    /// The lowest value of `missing` in this pass.
    least_missing: Option<usize>,
}

#[derive(Clone, Copy, Debug)]
enum Pass {
    First,
    Second,
}

/// The current question. `peer` is an index into the peers of the round.
#[derive(Debug)]
enum Asking {
    Nothing,
    /// Whether it has these messages. `is_last` says that they reach the end of the log.
    Messages {
        peer: usize,
        part: Vec<(Offset, RumorId)>,
        is_last: bool,
    },
    /// Under which limits it has removed messages of the topics in `part`. The `rest` comes later.
    Limits {
        peer: usize,
        part: Vec<OpenTopic>,
        rest: Vec<OpenTopic>,
    },
}

/// The open messages of one topic that retention can remove.
#[derive(Debug)]
struct OpenTopic {
    topic: Arc<str>,
    /// The newest comes first.
    messages: Vec<Removable>,
}

/// See the fields of [`Audited`].
#[derive(Debug, Default)]
struct Lacks {
    awaited: IdSet,
    unaccounted: IdSet,
    /// By the two other fields of [`Evicted`].
    evicted: BTreeMap<(u64, bool), IdSet>,
}

impl Lacks {
    fn add(&mut self, answer: Audited) {
        answer.awaited.into_iter().for_each(|id| self.awaited.add(id));
        answer.unaccounted.into_iter().for_each(|id| self.unaccounted.add(id));
        for Evicted { room, may_be_missed, rumors } in answer.evicted {
            let ids = self.evicted.entry((room, may_be_missed)).or_default();
            rumors.iter().for_each(|rumors| _ = ids.add_all(rumors));
        }
    }

    /// Whether the peer has evicted a message from a room of at least this size. If the peer may have missed the message
    /// instead, such a room must evict the message now.
    fn has_evicted(&self, message: &Removable, peer: &Headroom, least: u64) -> bool {
        let would_evict = peer.full_room >= Some(least) && message.would_be_next(peer);
        self.evicted.range((least, false)..).any(|(&(_, may_be_missed), ids)| {
            ids.contains(message.id) && (would_evict || !may_be_missed)
        })
    }
}

impl HandOver {
    /// How long the host [usually](Self::answers_in) waits for the answer to a question.
    pub const ANSWERS_IN: Duration = Duration::from_secs(5);
    /// The patience of `gossiperd leave`.
    pub const PATIENCE: Duration = Duration::from_secs(20);

    /// Prepares the check for the messages of this log. The host passes the departure to the node, too. The check is
    /// [stuck](HandOverStep::Stuck) when the remainder hasn't shrunk for the time of `patience`, and for a whole round.
    #[must_use]
    pub fn new(log: Log, departure: Departure, patience: Duration, now: Instant) -> Self {
        Self {
            log,
            departure,
            patience,
            now,
            began: now,
            progressed: now,
            asked: now,
            waits: BTreeMap::new(),
            pass: Pass::First,
            settled: Vec::new(),
            peers: Vec::new(),
            unhelpful: Vec::new(),
            has_begun: false,
            is_partial: false,
            has_answer: false,
            asking: Asking::Nothing,
            open: Vec::new(),
            earlier: VecDeque::new(),
            lacks: BTreeMap::new(),
            audited: Offset::default(),
            is_complete: false,
            is_last_round: false,
            missing: None,
            least_missing: None,
        }
    }

    /// Begins a round with the connected members, the nearest first.
    pub fn begin(&mut self, mut peers: Vec<NodeId>, now: Instant) -> HandOverStep {
        debug_assert!(matches!(self.asking, Asking::Nothing), "the last round has ended");
        (self.now, self.began) = (now, now);
        self.has_answer = false;
        if peers.is_empty() || !self.departure.is_covered_by(self.log.arrived()) {
            return self.retry();
        }
        peers.sort_by_key(|peer| self.unhelpful.iter().position(|it| it == peer));
        self.is_partial = !mem::replace(&mut self.has_begun, true) && peers.len() > FIRST_PEERS;
        if self.is_partial {
            peers.truncate(FIRST_PEERS);
        }
        self.peers = peers;
        self.lacks.clear();
        self.earlier = mem::take(&mut self.open).into();
        self.earlier.retain(|&(offset, _)| self.log.has(offset));
        self.next_part()
    }

    /// How long the host waits for the answer to the present question.
    ///
    /// On a narrow link, a question or its answer can queue behind messages for minutes. So if a peer sends frames, but
    /// no answer in time, the wait for that peer doubles, and the patience begins again. Later rounds ask that peer last.
    #[must_use]
    pub fn answers_in(&self) -> Duration {
        let wait = self.asked_peer().and_then(|peer| self.waits.get(&peer));
        wait.copied().unwrap_or(Self::ANSWERS_IN)
    }

    /// Takes the answer to [`HandOverStep::Ask`], or `None` if the peer hasn't answered in time.
    pub fn on_answer(&mut self, answer: Option<Audited>, now: Instant) -> HandOverStep {
        self.now = now;
        self.has_answer |= answer.is_some();
        if let Some(peer) = self.asked_peer().filter(|&it| answer.is_none() && self.is_busy(it)) {
            self.waits.insert(peer, 2 * self.answers_in());
            self.progressed = now;
        }
        let answer = answer.filter(|it| self.departure.trusts(it.custody));
        match (mem::replace(&mut self.asking, Asking::Nothing), answer) {
            (Asking::Messages { peer, part, is_last }, Some(_)) if !self.is_settled(peer) => {
                self.settled.push(self.peers[peer]);
                self.ask_messages(peer, part, is_last)
            }
            (Asking::Messages { peer, mut part, is_last }, Some(answer)) => {
                let asked = part.len();
                part.retain(|&(offset, id)| {
                    let has_preview = answer.previews.binary_search(&id).is_ok()
                        && !Bug::PreviewIsNoCopy.is_back();
                    answer.lacking.binary_search(&id).is_ok()
                        && !(has_preview && self.log.is_preview(offset))
                });
                if part.len() < asked {
                    self.progressed = now;
                }
                self.lacks.entry(self.peers[peer]).or_default().add(answer);
                self.ask_messages(peer + 1, part, is_last)
            }
            (Asking::Messages { peer, part, is_last }, None) => {
                self.pass_over(peer);
                self.ask_messages(peer, part, is_last)
            }
            (Asking::Limits { peer, mut part, rest }, Some(answer)) => {
                self.accept_removals(self.peers[peer], &answer, &mut part);
                self.ask_limits(peer + 1, part, rest)
            }
            (Asking::Limits { peer, part, rest }, None) => {
                self.pass_over(peer);
                self.ask_limits(peer, part, rest)
            }
            (Asking::Nothing, _) => unreachable!("the host answers only questions"),
        }
    }

    /// Ends a pass.
    fn confirm(&mut self) -> HandOverStep {
        let (pass, unhelpful) = (self.pass, mem::take(&mut self.unhelpful));
        let next = Self::new(self.log.clone(), self.departure.clone(), self.patience, self.now);
        *self = Self { pass: Pass::Second, unhelpful, waits: mem::take(&mut self.waits), ..next };
        match pass {
            Pass::First => HandOverStep::Recheck(SETTLES_IN),
            Pass::Second => HandOverStep::Done,
        }
    }

    /// How many messages the peers lacked when any last answered a whole round of this pass.
    #[must_use]
    pub fn missing(&self) -> Option<usize> {
        self.missing
    }

    fn asked_peer(&self) -> Option<NodeId> {
        match self.asking {
            Asking::Messages { peer, .. } | Asking::Limits { peer, .. } => Some(self.peers[peer]),
            Asking::Nothing => None,
        }
    }

    /// Whether the answers of the peer at this index count in this pass.
    fn is_settled(&self, peer: usize) -> bool {
        matches!(self.pass, Pass::First) || self.settled.contains(&self.peers[peer])
    }

    /// Whether the present question has timed out only because the link to its peer is busy.
    fn is_busy(&self, peer: NodeId) -> bool {
        let wait = self.answers_in();
        self.now - self.asked >= wait && wait < ANSWERS_IN_MAX && self.departure.take_heard(peer)
    }

    fn ask(&mut self, peer: NodeId, ids: Vec<RumorId>, topics: Vec<String>) -> HandOverStep {
        self.asked = self.now;
        self.departure.take_heard(peer);
        HandOverStep::Ask { peer, ids, topics }
    }

    fn pass_over(&mut self, peer: usize) {
        let peer = self.peers.remove(peer);
        self.unhelpful.retain(|&it| it != peer);
        self.unhelpful.push(peer);
    }

    fn next_part(&mut self) -> HandOverStep {
        if !self.earlier.is_empty() {
            let part = self.earlier.drain(..self.earlier.len().min(AUDITED_MAX)).collect();
            return self.ask_messages(0, part, false);
        }
        if self.is_complete {
            return self.ask_about_removals();
        }
        let part = self.log.ids_after(self.audited, AUDITED_MAX);
        if let Some(&(offset, _)) = part.last() {
            self.audited = offset;
        }
        let is_last = part.len() < AUDITED_MAX;
        self.is_complete = is_last && self.departure.refuses_writes();
        self.ask_messages(0, part, is_last)
    }

    fn ask_messages(
        &mut self,
        peer: usize,
        part: Vec<(Offset, RumorId)>,
        is_last: bool,
    ) -> HandOverStep {
        if peer < self.peers.len() && !part.is_empty() {
            let ids = part.iter().map(|&(_, id)| id).collect();
            self.asking = Asking::Messages { peer, part, is_last };
            return self.ask(self.peers[peer], ids, Vec::new());
        }
        self.open.extend(part);
        if is_last { self.ask_about_removals() } else { self.next_part() }
    }

    /// All messages were asked about. Each open one must be damaged, or retention must have removed it at a peer.
    fn ask_about_removals(&mut self) -> HandOverStep {
        // Staying wouldn't save a damaged message.
        let damaged = self.log.damaged_ids();
        self.open.retain(|&(offset, id)| !damaged.contains(&id) && self.log.has(offset));
        if self.open.is_empty() {
            return self.confirm();
        }
        let may_count = |&(_, id): &(Offset, RumorId)| {
            self.lacks.values().any(|lacks| !lacks.awaited.contains(id))
        };
        if !self.open.iter().all(may_count) {
            return self.retry();
        }
        let topics = self.log.removable(&Vec::from_iter(self.open.iter().map(|it| it.0)));
        if topics.values().map(Vec::len).sum::<usize>() < self.open.len() {
            return self.retry();
        }
        self.next_topics(
            topics.into_iter().map(|(topic, messages)| OpenTopic { topic, messages }).collect(),
        )
    }

    fn next_topics(&mut self, mut topics: Vec<OpenTopic>) -> HandOverStep {
        if topics.is_empty() {
            return self.confirm();
        }
        let part = topics.split_off(topics.len().saturating_sub(TOPICS_MAX));
        self.ask_limits(0, part, topics)
    }

    fn ask_limits(
        &mut self,
        peer: usize,
        part: Vec<OpenTopic>,
        rest: Vec<OpenTopic>,
    ) -> HandOverStep {
        if part.is_empty() {
            return self.next_topics(rest);
        }
        let Some(&number) = self.peers.get(peer) else { return self.retry() };
        let topics = part.iter().map(|it| it.topic.to_string()).collect();
        self.asking = Asking::Limits { peer, part, rest };
        self.ask(number, Vec::new(), topics)
    }

    /// Takes the messages out of `part` that a peer has removed under limits that are no lower, including its room.
    fn accept_removals(&self, peer: NodeId, answer: &Audited, part: &mut Vec<OpenTopic>) {
        let Some(lacks @ Lacks { awaited, unaccounted, .. }) = self.lacks.get(&peer) else {
            return;
        };
        for (at, OpenTopic { topic, messages }) in part.iter_mut().enumerate() {
            let own = self.log.capacity(topic);
            let headroom = answer.headrooms.get(at).filter(|peer| peer.limits.is_at_least(own));
            let (equal_room, mut is_beyond_limits) = (self.log.equal_room(topic), false);
            messages.retain(|it| {
                is_beyond_limits |= headroom.is_some_and(|peer| it.exceeds(peer));
                let has_expired = headroom.is_some() && !unaccounted.contains(it.id)
                    || is_beyond_limits && !it.is_short_lived;
                let is_evicted = (headroom.zip(equal_room))
                    .is_some_and(|(peer, least)| lacks.has_evicted(it, peer, least));
                awaited.contains(it.id) || !(has_expired || is_evicted || it.is_passed)
            });
        }
        part.retain(|topic| !topic.messages.is_empty());
    }

    fn retry(&mut self) -> HandOverStep {
        // If no peer has answered, any of them may have the messages.
        if self.has_answer && !self.is_partial {
            self.missing = Some(self.open.len());
            // The remainder also shrinks when its messages expire here.
            if self.missing < self.least_missing {
                self.progressed = self.now;
            }
            self.least_missing = self.least_missing.or(self.missing).min(self.missing);
        }
        // A round over millions of messages can take longer than the patience.
        let is_stuck = self.progressed < self.began && self.now - self.progressed >= self.patience;
        if self.is_last_round || is_stuck && !self.has_answer {
            return HandOverStep::Stuck;
        }
        if is_stuck {
            // Peers may have removed what they had confirmed, so the figure for the operator needs a new count.
            self.open.clear();
            (self.audited, self.is_complete, self.is_last_round) = (Offset::default(), false, true);
        }
        HandOverStep::Retry(PAUSE)
    }
}

#[cfg(test)]
mod tests;
