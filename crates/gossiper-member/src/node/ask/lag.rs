//! About how many messages each member lacks. Nodes only ask when an application wants to know.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use gossiper_core::NodeId;
use tokio::sync::oneshot;

use crate::format::packet::Packet;
use crate::node::context::Context;
use crate::node::{Output, TICK};

type Answer = oneshot::Sender<Vec<(NodeId, u64)>>;

/// Estimates lags from counts of messages. A member that doesn't answer within a tick lacks everything
/// that has come since its last answer.
#[derive(Default)]
pub(in crate::node) struct Lags {
    /// How many of this node's places each member had when it last answered.
    had: BTreeMap<NodeId, u64>,
    /// The applications that wait, the oldest first. They are answered together.
    waiting: Vec<Waiting>,
    unanswered: BTreeSet<NodeId>,
}

struct Waiting {
    since: Instant,
    answer: Answer,
}

impl Lags {
    pub(in crate::node) fn ask(&mut self, cx: &mut Context, answer: Answer) {
        let count = cx.core.rumor_count();
        for (to, _) in cx.peers.connected() {
            self.unanswered.insert(to);
            cx.outputs.push(Output::Send { to, packet: Packet::Count { count, asks: true } });
        }
        self.waiting.push(Waiting { since: cx.now.at, answer });
        self.answer_if_due(cx);
    }

    /// A new peer lacks nothing until it says otherwise.
    pub(in crate::node) fn on_known(&mut self, cx: &Context, peer: NodeId) {
        self.note_lag(cx, peer, 0);
    }

    pub(in crate::node) fn on_left(&mut self, peer: NodeId) {
        self.had.remove(&peer);
    }

    /// A peer has had `theirs` messages. With `asks`, it wants this node's count.
    pub(in crate::node) fn on_count(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        theirs: u64,
        asks: bool,
    ) {
        let count = cx.core.rumor_count();
        if asks {
            cx.send(from, Packet::Count { count, asks: false });
        }
        self.note_lag(cx, from, count.saturating_sub(theirs));
    }

    fn note_lag(&mut self, cx: &Context, peer: NodeId, lag: u64) {
        self.had.insert(peer, (cx.core.payload_count() as u64).saturating_sub(lag));
        self.unanswered.remove(&peer);
        self.answer_if_due(cx);
    }

    pub(in crate::node) fn answer_if_due(&mut self, cx: &Context) {
        let Some(oldest) = self.waiting.first() else { return };
        if !self.unanswered.is_empty() && cx.now.at - oldest.since < TICK {
            return;
        }
        let places = cx.core.payload_count() as u64;
        let known = self.had.iter().filter(|&(&member, _)| cx.peers.get(member).is_some());
        let lags = Vec::from_iter(known.map(|(&member, had)| (member, places - had)));
        for waiting in self.waiting.drain(..) {
            // The application may have stopped waiting.
            _ = waiting.answer.send(lags.clone());
        }
        self.unanswered.clear();
    }
}
