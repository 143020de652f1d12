//! Remembers how the latest messages have arrived, and answers surveys. Nodes only ask each other when
//! an application wants to know.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Instant, UNIX_EPOCH};

use gossiper_core::{Frame, NodeId, RumorId};
use tokio::sync::mpsc;

use super::Node;
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::format::survey::{Question, Report, Step, Via};
use crate::model::time::Now;

/// The node remembers the ways of this many messages. Each takes 56 bytes.
const WAYS_MAX: usize = 10_000;

/// A report, with the times at which this node asked for it and got it.
#[derive(Clone, Copy, Debug)]
pub struct Answer {
    pub from: NodeId,
    pub report: Report,
    pub asked: Now,
    pub received: Instant,
}

struct Way {
    id: RumorId,
    at: Instant,
    from: NodeId,
    hops: u32,
    via: Via,
}

#[derive(Default)]
pub(super) struct Ways {
    /// The oldest comes first. Questions are rare, so they search it.
    ring: VecDeque<Way>,
    /// The sender and the kind of the frame that the core is handling.
    frame: Option<(NodeId, Via)>,
    /// This node's own surveys, by number.
    queries: BTreeMap<u64, (Now, mpsc::UnboundedSender<Answer>)>,
}

impl Ways {
    pub(super) fn begin_frame(&mut self, from: NodeId, frame: &Frame) {
        let via = match frame.number {
            1.. => Via::Tree,
            0 if frame.is_history() => Via::CatchUp,
            0 => Via::Gossip,
        };
        self.frame = Some((from, via));
    }

    pub(super) fn end_frame(&mut self) {
        self.frame = None;
    }

    pub(super) fn count_since(&self, since: Instant) -> u64 {
        (self.ring.len() - self.ring.partition_point(|way| way.at < since)) as u64
    }

    fn push(&mut self, way: Way) {
        let len = self.ring.len();
        if len == WAYS_MAX {
            self.ring.pop_front();
        } else if len == self.ring.capacity() {
            self.ring.reserve_exact((len + 1).min(WAYS_MAX - len));
        }
        self.ring.push_back(way);
    }
}

impl Node {
    /// The core has delivered a message.
    pub(super) fn note_way(&mut self, id: RumorId, place: usize, record: &Record) {
        let (from, via) = self.ways.frame.unwrap_or((self.me, Via::Published));
        let via = match via {
            Via::Tree if self.core.is_bypass(from, place) => Via::Direct,
            // A short history fits into one frame, which looks like gossip.
            Via::Gossip if self.predates_connection(from, id, record) => Via::CatchUp,
            via => via,
        };
        let hops = self.core.hops(place).unwrap_or(0);
        self.ways.push(Way { id, at: self.now.at, from, hops, via });
    }

    fn predates_connection(&self, peer: NodeId, id: RumorId, record: &Record) -> bool {
        let ahead_ms = self.log.sources().ahead_ms((id.origin, id.incarnation));
        let their_ms = ahead_ms.map_or(self.now.wall().0, |ms| self.clock.at(self.now.at).0 + ms);
        let age_ms = their_ms - record.time_ms() as i64;
        self.peers
            .get(&peer)
            .is_some_and(|it| age_ms >= (self.now.at - it.since).as_millis() as i64)
    }

    pub(super) fn survey(
        &mut self,
        mut question: Question,
        answers: mpsc::UnboundedSender<Answer>,
    ) {
        question.query = self.next_query();
        self.ways.queries.retain(|_, (_, answers)| !answers.is_closed());
        self.ways.queries.insert(question.query, (self.now, answers));
        self.on_survey(self.me, &question);
        self.ask_members(Packet::Survey(question));
    }

    pub(super) fn on_survey(&mut self, from: NodeId, question: &Question) {
        if !question.members.is_empty() && !question.members.contains(&self.me) {
            return;
        }
        let way = question.message.and_then(|id| self.ways.ring.iter().rfind(|way| way.id == id));
        let (count, stats) = (self.core.rumor_count(), self.core.stats());
        let report = Report {
            query: question.query,
            time_us: self.now.time.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros()
                as u64,
            count,
            delivered: stats.tree_deliveries + stats.gossip_deliveries,
            published: stats.broadcasts_received,
            uplink: self.core.uplink(),
            holds: question.message.is_some_and(|id| self.core.holds(id)),
            step: way.map(|&Way { at, from, hops, via, .. }| Step {
                via,
                from,
                hops,
                age_us: (self.now.at - at).as_micros() as u64,
            }),
        };
        self.answer(from, Packet::Report(report));
    }

    pub(super) fn on_report(&self, from: NodeId, report: Report) {
        if let Some((asked, answers)) = self.ways.queries.get(&report.query) {
            // The application may have stopped waiting.
            _ = answers.send(Answer { from, report, asked: *asked, received: self.now.at });
        }
    }
}
