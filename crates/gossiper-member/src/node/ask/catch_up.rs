//! Tells the application when the node has everything that the members had that it can reach.
//!
//! A digest doesn't say which request it answers, and one that was already on its way can lack messages that the member had
//! when the wait began. So the node also asks for a [report](super::survey), which repeats the number of its question, and
//! skips digests with fewer messages than the report counts.

use std::collections::BTreeMap;
use std::time::Instant;

use gossiper_core::{Frame, NodeId, RumorId, StreamDigest};
use tokio::sync::oneshot;

use super::{ANSWERS_IN, CONNECTS_IN, request_digest};
use crate::format::packet::Packet;
use crate::format::survey::{Question, Report};
use crate::log::write::commit::Publisher;
use crate::model::ranges::{Ranges, StreamId};
use crate::node::TICK;
use crate::node::context::Context;

/// An application that waits.
#[derive(Debug)]
pub struct Waiter {
    /// Gets the members that the node has compared with.
    pub members: oneshot::Sender<Result<Vec<NodeId>, Silent>>,
    /// Gets an answer when their messages are stored. The id means nothing.
    pub stored: Publisher,
}

/// These members haven't answered in time. They may have messages that it lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Silent(pub Vec<NodeId>);

/// One wait. It ends when nothing is missing, or when nothing that is missing has come for [`ANSWERS_IN`].
struct CatchUp {
    waiter: Waiter,
    /// The number of its question for reports.
    query: u64,
    /// The lowest count that each member has reported. A count falls when a member crashes or retires a stream.
    counts: BTreeMap<NodeId, u64>,
    /// The messages still missing from those that each member had when it first said so.
    digests: BTreeMap<NodeId, Vec<StreamDigest>>,
    /// Messages that no reachable member has any more.
    skipped: BTreeMap<StreamId, Ranges>,
    /// When each member was last asked.
    asked: BTreeMap<NodeId, Instant>,
    /// When a digest or one of its messages last arrived.
    progressed: Instant,
}

impl CatchUp {
    fn new(waiter: Waiter, query: u64, now: Instant) -> Self {
        let (counts, digests, skipped, asked) = Default::default();
        Self { waiter, query, counts, digests, skipped, asked, progressed: now }
    }

    fn on_frame(&mut self, cx: &Context, from: NodeId, frame: &Frame) {
        if let Some(streams) = &frame.streams
            && !self.digests.contains_key(&from)
            && self.counts.get(&from).is_some_and(|&it| frame.summary.count >= it)
        {
            self.digests.insert(from, streams.clone());
            self.progressed = cx.now.at;
        }
    }

    fn on_skipped(&mut self, rumors: &StreamDigest) {
        self.skipped.entry((rumors.origin, rumors.incarnation)).or_default().add_all(rumors);
    }

    fn was_skipped(&self, rumors: &StreamDigest) -> bool {
        let skipped = self.skipped.get(&(rumors.origin, rumors.incarnation));
        skipped.is_some_and(|it| rumors.ranges().all(|(first, last)| it.gap_from(first) > last))
    }
}

/// The waits of all applications.
#[derive(Default)]
pub(in crate::node) struct CatchUps(Vec<CatchUp>);

impl CatchUps {
    pub(in crate::node) fn begin(&mut self, cx: &mut Context, waiter: Waiter) {
        self.0.push(CatchUp::new(waiter, cx.next_query(), cx.now.at));
    }

    pub(in crate::node) fn on_report(&mut self, from: NodeId, report: &Report) {
        if let Some(catch_up) = self.0.iter_mut().find(|it| it.query == report.query) {
            let count = catch_up.counts.entry(from).or_insert(report.count);
            *count = report.count.min(*count);
        }
    }

    pub(in crate::node) fn on_frame(&mut self, cx: &Context, from: NodeId, frame: &Frame) {
        for catch_up in &mut self.0 {
            catch_up.on_frame(cx, from, frame);
        }
    }

    /// The node has other things to fetch first, so no member counts as silent.
    pub(in crate::node) fn on_progress(&mut self, now: Instant) {
        for catch_up in &mut self.0 {
            catch_up.progressed = now;
        }
    }

    /// No member that this node can reach has these messages.
    pub(in crate::node) fn on_skipped(&mut self, rumors: &StreamDigest) {
        for catch_up in &mut self.0 {
            catch_up.on_skipped(rumors);
        }
    }

    #[cfg(test)]
    pub(in crate::node) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Asks members what they have, and answers the applications whose wait is over.
    ///
    /// They wait a little longer while the node `follows_up` on messages that it has missed: it fetches their
    /// idempotency keys, or finds out whether to report them.
    pub(in crate::node) fn resume(&mut self, cx: &mut Context, follows_up: bool) {
        for mut catch_up in std::mem::take(&mut self.0) {
            let now = cx.now.at;
            // A new node doesn't know any member before it has connected to one.
            let is_joining = cx.peers.is_empty() && now - cx.started < CONNECTS_IN;
            let mut awaited = Vec::new();
            for (to, peer) in Vec::from_iter(cx.peers.iter()) {
                if let Some(digest) = catch_up.digests.get(&to) {
                    let missing = digest.iter().filter_map(|rumors| cx.core.missing(rumors));
                    let missing = Vec::from_iter(missing.filter(|it| !catch_up.was_skipped(it)));
                    if missing != *digest {
                        catch_up.progressed = now;
                    }
                    catch_up.digests.insert(to, missing);
                    if catch_up.digests[&to].is_empty() {
                        continue;
                    }
                }
                if peer.is_up() || now - peer.since < CONNECTS_IN {
                    awaited.push(to);
                }
                if peer.is_up() && catch_up.asked.get(&to).is_none_or(|&at| now - at >= TICK) {
                    catch_up.asked.insert(to, now);
                    if !catch_up.digests.contains_key(&to) {
                        let question = Question { query: catch_up.query, ..Question::default() };
                        cx.send(to, Packet::Survey(question));
                    }
                    request_digest(cx, to);
                }
            }
            let lingers = follows_up && now - catch_up.progressed < CONNECTS_IN;
            if awaited.is_empty() && !is_joining && !lingers {
                let done = catch_up.digests.into_iter().filter(|(_, missing)| missing.is_empty());
                _ = catch_up.waiter.members.send(Ok(done.map(|(member, _)| member).collect()));
                // The disk answers publishers after all earlier work. No message has the sequence number 0.
                let no_message = RumorId { origin: cx.me, incarnation: 0, sequence: 0 };
                cx.batch.publishers.push((no_message, catch_up.waiter.stored));
            } else if now - catch_up.progressed >= ANSWERS_IN {
                _ = catch_up.waiter.members.send(Err(Silent(awaited)));
            } else if !catch_up.waiter.members.is_closed() {
                self.0.push(catch_up);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ranges::digests_of;

    #[test]
    fn a_wait_passes_over_missing_messages_only_if_all_of_them_were_skipped() {
        let digest = |bits: u64| {
            let id = |sequence| RumorId { origin: NodeId(1), incarnation: 1, sequence };
            digests_of((1..=5).filter(|it| bits >> (it - 1) & 1 == 1).map(id)).remove(0)
        };
        for (missing, skipped) in (1..32).flat_map(|one| (1..32).map(move |other| (one, other))) {
            let waiter = Waiter { members: oneshot::channel().0, stored: oneshot::channel().0 };
            let mut catch_up = CatchUp::new(waiter, 1, Instant::now());
            catch_up.on_skipped(&digest(skipped));
            assert_eq!(catch_up.was_skipped(&digest(missing)), missing & !skipped == 0);
        }
    }
}
