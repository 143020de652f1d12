//! Decides whether a node may leave: other members must hold each message that it keeps.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::time::Duration;

use gossiper_core::{NodeId, RumorId};

use super::{AUDITED_MAX, Audited};
use crate::format::packet::Size;
use crate::log::Log;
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
        /// The topics whose sizes it should tell.
        topics: Vec<String>,
    },
    /// The peers lack messages. [Begin](HandOver::begin) another round after this time.
    Retry(Duration),
    /// The peers have all messages, but may still evict some. [Begin](HandOver::begin) another round after
    /// this time.
    Recheck(Duration),
    /// The node may leave.
    Done,
}

/// The check before a node leaves, as a state machine without I/O.
///
/// In each *round*, it asks the peers in turn about the messages that none has confirmed yet. A *pass* repeats
/// rounds until all are confirmed. The node may leave after two passes, because a peer can evict a message just
/// after it has confirmed it. The host decides when to give up.
///
/// A peer's preview is a copy only of a preview, because subscribers never get previews.
///
/// Nodes cut a full topic at slightly different messages. So a message that a limit of this node is
/// [about to remove](Log::edge) needs no copy if a peer has had that message, and keeps as much of the topic.
///
/// Invariant: each message of the log up to `audited` was confirmed in this pass, or is in `open`, in
/// `earlier`, or in the current question.
#[derive(Debug)]
pub struct HandOver {
    log: Log,
    pass: Pass,
    /// The peers that have answered every question of this round.
    peers: Vec<NodeId>,
    /// The peers that have let a question about messages time out. Later rounds ask them last.
    slow: Vec<NodeId>,
    /// Whether this pass has begun a round, and whether the present round leaves out any peers.
    has_begun: bool,
    is_partial: bool,
    asking: Asking,
    /// The messages that no peer has confirmed in this round.
    open: Vec<(Offset, RumorId)>,
    /// The open messages of the last round that this round hasn't asked about yet.
    earlier: VecDeque<(Offset, RumorId)>,
    /// For each peer of this round, the messages that have yet to reach it.
    awaited: BTreeMap<NodeId, IdSet>,
    audited: Offset,
    missing: Option<usize>,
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
    /// Whether it keeps as much of the topics in `part`. The `rest` comes later.
    Sizes {
        peer: usize,
        part: Vec<Edge>,
        rest: Vec<Edge>,
    },
}

/// The open messages at the edge of one topic.
#[derive(Debug)]
struct Edge {
    topic: String,
    ids: Vec<RumorId>,
}

impl HandOver {
    /// How long the host waits for the answer to a question.
    pub const ANSWERS_IN: Duration = Duration::from_secs(5);

    /// Prepares the check for the messages of this log.
    #[must_use]
    pub fn new(log: Log) -> Self {
        Self {
            log,
            pass: Pass::First,
            peers: Vec::new(),
            slow: Vec::new(),
            has_begun: false,
            is_partial: false,
            asking: Asking::Nothing,
            open: Vec::new(),
            earlier: VecDeque::new(),
            awaited: BTreeMap::new(),
            audited: Offset::default(),
            missing: None,
        }
    }

    /// Begins a round with the connected members that answer audits.
    pub fn begin(&mut self, mut peers: Vec<NodeId>) -> HandOverStep {
        debug_assert!(matches!(self.asking, Asking::Nothing), "the last round has ended");
        if peers.is_empty() {
            return HandOverStep::Retry(PAUSE);
        }
        peers.sort_by_key(|peer| self.slow.iter().rposition(|slow| slow == peer));
        self.is_partial = !mem::replace(&mut self.has_begun, true) && peers.len() > FIRST_PEERS;
        if self.is_partial {
            peers.truncate(FIRST_PEERS);
        }
        self.peers = peers;
        self.awaited.clear();
        self.earlier = mem::take(&mut self.open).into();
        self.earlier.retain(|&(offset, _)| self.log.has(offset));
        self.next_part()
    }

    /// Takes the answer to [`HandOverStep::Ask`], or `None` if the peer hasn't answered in time.
    pub fn on_answer(&mut self, answer: Option<Audited>) -> HandOverStep {
        match (mem::replace(&mut self.asking, Asking::Nothing), answer) {
            (Asking::Messages { peer, mut part, is_last }, Some(answer)) => {
                part.retain(|&(offset, id)| {
                    let has_preview = answer.previews.binary_search(&id).is_ok()
                        && !Bug::PreviewIsNoCopy.is_back();
                    answer.lacking.binary_search(&id).is_ok()
                        && !(has_preview && self.log.is_preview(offset))
                });
                let awaited = self.awaited.entry(self.peers[peer]).or_default();
                answer.awaited.into_iter().for_each(|id| awaited.add(id));
                self.ask_messages(peer + 1, part, is_last)
            }
            (Asking::Messages { peer, part, is_last }, None) => {
                self.slow.push(self.peers.remove(peer));
                self.ask_messages(peer, part, is_last)
            }
            (Asking::Sizes { peer, mut part, rest }, answer) => {
                let mut sizes = answer.into_iter().flat_map(|answer| answer.sizes);
                let awaited = self.awaited.entry(self.peers[peer]).or_default();
                part.retain_mut(|Edge { topic, ids }| {
                    if sizes.next().is_some_and(|size| has_cut_alike(&self.log, topic, size)) {
                        ids.retain(|&id| awaited.contains(id));
                    }
                    !ids.is_empty()
                });
                self.ask_sizes(peer + 1, part, rest)
            }
            (Asking::Nothing, _) => unreachable!("the host answers only questions"),
        }
    }

    /// Ends a pass. The host calls this itself if members that answer no audits have confirmed everything.
    pub fn confirm(&mut self) -> HandOverStep {
        let (pass, slow) = (self.pass, mem::take(&mut self.slow));
        *self = Self { pass: Pass::Second, slow, ..Self::new(self.log.clone()) };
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

    fn next_part(&mut self) -> HandOverStep {
        if !self.earlier.is_empty() {
            let part = self.earlier.drain(..self.earlier.len().min(AUDITED_MAX)).collect();
            return self.ask_messages(0, part, false);
        }
        let part = self.log.ids_after(self.audited, AUDITED_MAX);
        if let Some(&(offset, _)) = part.last() {
            self.audited = offset;
        }
        let is_last = part.len() < AUDITED_MAX;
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
            return HandOverStep::Ask { peer: self.peers[peer], ids, topics: Vec::new() };
        }
        self.open.extend(part);
        if is_last { self.excuse_open() } else { self.next_part() }
    }

    /// All messages were asked about. The open ones must be damaged, or at the edge of their topics.
    fn excuse_open(&mut self) -> HandOverStep {
        // Staying wouldn't save a damaged message.
        let damaged = self.log.damaged_ids();
        self.open.retain(|(_, id)| !damaged.contains(id));
        if self.open.is_empty() {
            return self.confirm();
        }
        let edge = self.log.edge();
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for &(_, id) in &self.open {
            let Some(topic) = edge.get(&id) else { return self.retry() };
            topics.entry(topic).or_default().push(id);
        }
        let edges = topics.into_iter().map(|(topic, ids)| Edge { topic: topic.to_string(), ids });
        self.next_topics(edges.collect())
    }

    fn next_topics(&mut self, mut topics: Vec<Edge>) -> HandOverStep {
        if topics.is_empty() {
            return self.confirm();
        }
        let part = topics.split_off(topics.len().saturating_sub(TOPICS_MAX));
        self.ask_sizes(0, part, topics)
    }

    fn ask_sizes(&mut self, peer: usize, part: Vec<Edge>, rest: Vec<Edge>) -> HandOverStep {
        if part.is_empty() {
            return self.next_topics(rest);
        }
        let Some(&number) = self.peers.get(peer) else { return self.retry() };
        let topics = part.iter().map(|edge| edge.topic.clone()).collect();
        self.asking = Asking::Sizes { peer, part, rest };
        HandOverStep::Ask { peer: number, ids: Vec::new(), topics }
    }

    fn retry(&mut self) -> HandOverStep {
        // If no peer has answered, any of them may have the messages.
        if !self.peers.is_empty() && !self.is_partial {
            self.missing = Some(self.open.len());
        }
        HandOverStep::Retry(PAUSE)
    }
}

/// Whether a peer with this size has dropped the edge of a topic only for limits that this node has, too.
fn has_cut_alike(log: &Log, topic: &str, peer: Size) -> bool {
    let mut own = log.size(topic);
    if peer.allows_as_much_as(own) == Some(false) && !log.is_close_to_limit(topic) {
        return false;
    }
    // Equal limits explain a missing message only in a topic that has reached them.
    let is_at_limit = log.is_at_limit(topic) && !Bug::LeaveComparesOnlySizes.is_back();
    own.capacity = own.capacity.filter(|_| is_at_limit);
    peer.matches(own)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::record::{Lifetime, Record, ShortLived};
    use crate::log::write::Writer;
    use crate::log::write::tests::{TIME_MS, now};
    use crate::model::retention::{Retention, Retentions};

    fn id(sequence: u64) -> RumorId {
        RumorId { origin: NodeId(1), incarnation: 7, sequence }
    }

    fn three_messages() -> Writer {
        let mut writer = Writer::in_memory(Retentions::default(), 1, now());
        for sequence in 1..=3 {
            writer.add(id(sequence), Record::new("t", TIME_MS, b"m"), now().at);
        }
        writer.commit().unwrap();
        writer
    }

    fn ask(peer: u64, sequences: &[u64]) -> HandOverStep {
        let ids = sequences.iter().copied().map(id).collect();
        HandOverStep::Ask { peer: NodeId(peer), ids, topics: Vec::new() }
    }

    fn lacks(sequences: &[u64]) -> Audited {
        Audited { lacking: sequences.iter().copied().map(id).collect(), ..Audited::default() }
    }

    #[test]
    fn peers_may_share_the_messages_but_must_confirm_them_twice() {
        let writer = three_messages();
        let mut hand_over = HandOver::new(writer.log().clone());
        for end in [HandOverStep::Recheck(SETTLES_IN), HandOverStep::Done] {
            assert_eq!(hand_over.begin(vec![NodeId(2), NodeId(3)]), ask(2, &[1, 2, 3]));
            assert_eq!(hand_over.on_answer(Some(lacks(&[2]))), ask(3, &[2]));
            assert_eq!(hand_over.on_answer(Some(lacks(&[]))), end);
        }
    }

    #[test]
    fn only_a_second_round_asks_all_members_of_a_large_cluster() {
        let writer = three_messages();
        let mut hand_over = HandOver::new(writer.log().clone());
        for (last, missing) in [(4, None), (30, Some(1))] {
            let mut step = hand_over.begin((2..=30).map(NodeId).collect());
            for peer in 2..=last {
                assert!(matches!(step, HandOverStep::Ask { peer: it, .. } if it == NodeId(peer)));
                step = hand_over.on_answer(Some(lacks(&[2])));
            }
            assert_eq!((step, hand_over.missing()), (HandOverStep::Retry(PAUSE), missing));
        }
    }

    #[test]
    fn equal_limits_excuse_only_a_topic_that_has_reached_them() {
        for (count, is_full) in [(3, true), (100, false)] {
            let default = Retention { count, age: Duration::from_secs(60), ..Retention::default() };
            let retentions = Retentions { default, ..Retentions::default() };
            let mut writer = Writer::in_memory(retentions, 1, now());
            // The first message has expired, so the others are at the topic's edge.
            for (sequence, age_ms) in [(1, 100_000), (2, 0), (3, 0), (4, 0)] {
                writer.add(id(sequence), Record::new("t", TIME_MS - age_ms, b"m"), now().at);
            }
            writer.commit().unwrap();
            writer.tick(now());
            let mut hand_over = HandOver::new(writer.log().clone());
            hand_over.begin(vec![NodeId(2)]);
            let mut step = hand_over.on_answer(Some(lacks(&[2, 3, 4])));
            if matches!(step, HandOverStep::Ask { .. }) {
                let empty = Size { count: 0, bytes: 0, ..writer.log().size("t") };
                step =
                    hand_over.on_answer(Some(Audited { sizes: vec![empty], ..Audited::default() }));
            }
            assert_eq!(step == HandOverStep::Recheck(SETTLES_IN), is_full);
        }
    }

    fn add(writer: &mut Writer, records: impl IntoIterator<Item = Record>) {
        for (sequence, record) in (1..).zip(records) {
            writer.add(id(sequence), record, now().at);
        }
        writer.commit().unwrap();
        writer.tick(now());
        writer.tick(now());
    }

    #[test]
    fn a_total_limit_is_only_about_to_take_from_the_largest_topics() {
        let default = Retention { age: Duration::from_secs(60), ..Retention::default() };
        let retentions = Retentions { default, total: Some(4 << 20), ..Retentions::default() };
        let mut writer = Writer::in_memory(retentions, 1, now());
        let audit = [100_000, 0].map(|age_ms| Record::new("audit", TIME_MS - age_ms, b"m"));
        let bulk = (0..50).map(|_| Record::new("bulk", TIME_MS, &[0; 100_000]));
        add(&mut writer, audit.into_iter().chain(bulk));
        let log = writer.log();
        assert!(log.is_at_limit("bulk") && log.edge().contains_key(&id(20)));
        assert!(!log.is_at_limit("audit") && !log.edge().contains_key(&id(2)));
    }

    #[test]
    fn a_peer_with_lower_limits_excuses_nothing_in_a_half_empty_topic() {
        for (bytes, total, is_excused) in
            [(1_000_000, None, false), (1_000_000, Some(1_000_000), false), (150_000, None, true)]
        {
            let default = Retention { bytes, ..Retention::default() };
            let retentions = Retentions { default, total, ..Retentions::default() };
            let mut writer = Writer::in_memory(retentions, 1, now());
            add(&mut writer, (0..200).map(|_| Record::new("t", TIME_MS, &[0; 1_000])));
            let mut peer = writer.log().size("t");
            (peer.count, peer.bytes) = (peer.count - 1, peer.bytes - 1_000);
            peer.capacity.as_mut().unwrap().total = 500_000;
            assert_eq!(has_cut_alike(writer.log(), "t", peer), is_excused);
        }
    }

    #[test]
    fn equal_total_limits_excuse_what_any_order_of_arrival_has_evicted() {
        let writers = [1, 7, 99].map(|stride| {
            let retentions = Retentions { total: Some(80_000), ..Retentions::default() };
            let mut writer = Writer::in_memory(retentions, 1, now());
            for number in (0..100).map(|it| it * stride % 100) {
                let record = Record::new(&format!("t{number:02}"), TIME_MS, &[0; 1_000]);
                writer.add(RumorId { origin: NodeId(number), ..id(1) }, record, now().at);
            }
            add(&mut writer, []);
            writer
        });
        let held = |log: &Log| log.ids_after(Offset(0), 100).into_iter().map(|(_, id)| id);
        for (leaver, peer) in [(0, 1), (1, 2), (2, 0)] {
            let (log, peer) = (writers[leaver].log(), writers[peer].log());
            let lacking = Vec::from_iter(held(log).filter(|&id| held(peer).all(|it| it != id)));
            assert!(!lacking.is_empty());
            for id in lacking {
                let topic = &log.edge()[&id];
                assert!(has_cut_alike(log, topic, peer.size(topic)));
            }
        }
    }

    #[test]
    fn among_equal_topics_a_total_limit_is_only_about_to_take_the_oldest() {
        let retentions = Retentions { total: Some(80_000), ..Retentions::default() };
        let mut writer = Writer::in_memory(retentions, 1, now());
        let record =
            |age: u64| Record::new(&format!("t{age:02}"), TIME_MS - age * 1_000, &[0; 1_000]);
        add(&mut writer, (0..100).rev().map(record));
        let edge = writer.log().edge();
        assert!((1..20).contains(&edge.len()) && !edge.contains_key(&id(100)), "{edge:?}");
    }

    #[test]
    fn a_node_full_of_history_is_not_about_to_evict_a_few_short_lived_messages() {
        let retentions = Retentions { total: Some(4 << 20), ..Retentions::default() };
        let mut writer = Writer::in_memory(retentions, 1, now());
        let lifetime = Lifetime::new(Duration::from_secs(60));
        let fields = ShortLived { lifetime, channel: None, is_sharded: false, author: None };
        let bulk = (0..50).map(|_| Record::new("bulk", TIME_MS, &[0; 100_000]));
        add(&mut writer, bulk.chain([Record::short_lived("chat", TIME_MS, b"m", fields)]));
        assert!(writer.log().is_at_limit("bulk") && !writer.log().is_at_limit("chat"));
    }

    #[test]
    fn short_lived_messages_have_an_edge_in_a_full_topic() {
        let lifetime = Lifetime::new(Duration::from_secs(60));
        let fields = ShortLived { lifetime, channel: None, is_sharded: false, author: None };
        for (count, at_edge) in [(3, 3), (100, 0)] {
            let default = Retention { count, ..Retention::default() };
            let mut writer =
                Writer::in_memory(Retentions { default, ..Retentions::default() }, 1, now());
            add(&mut writer, (0..5).map(|_| Record::short_lived("t", TIME_MS, b"m", fields)));
            assert_eq!(writer.log().edge().len(), at_edge);
        }
    }

    #[test]
    fn silence_confirms_nothing_and_does_not_mean_that_messages_are_missing() {
        let writer = three_messages();
        let mut hand_over = HandOver::new(writer.log().clone());
        assert_eq!(hand_over.begin(vec![NodeId(2)]), ask(2, &[1, 2, 3]));
        assert_eq!(hand_over.on_answer(None), HandOverStep::Retry(PAUSE));
        assert_eq!(hand_over.missing(), None);
        assert_eq!(hand_over.begin(vec![NodeId(2)]), ask(2, &[1, 2, 3]));
        assert_eq!(hand_over.on_answer(Some(lacks(&[1]))), HandOverStep::Retry(PAUSE));
        assert_eq!(hand_over.missing(), Some(1));
        assert_eq!(hand_over.begin(vec![NodeId(2)]), ask(2, &[1]));
    }
}
