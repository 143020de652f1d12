//! About how many messages each member lacks. Nodes only ask when an application wants to know.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use gossiper_core::NodeId;
use tokio::sync::oneshot;

use super::{Node, Output, TICK};
use crate::format::packet::Packet;

type Answer = oneshot::Sender<Vec<(NodeId, u64)>>;

#[derive(Default)]
pub(super) struct Lags {
    /// How many of this node's places each member had when it last answered.
    pub(super) had: BTreeMap<NodeId, u64>,
    waiting: Vec<(Instant, Answer)>,
    unanswered: BTreeSet<NodeId>,
}

impl Node {
    pub(super) fn ask_counts(&mut self, answer: Answer) {
        let count = self.core.rumor_count();
        for (&to, _) in self.peers.iter().filter(|(_, peer)| peer.is_up && !peer.is_outdated) {
            self.lags.unanswered.insert(to);
            self.outputs.push(Output::Send { to, packet: Packet::Count { count, asks: true } });
        }
        self.lags.waiting.push((self.now.at, answer));
        self.answer_lags();
    }

    pub(super) fn on_count(&mut self, from: NodeId, theirs: u64, asks: bool) {
        let (count, places) = (self.core.rumor_count(), self.core.payload_count() as u64);
        self.lags.had.insert(from, places.saturating_sub(count.saturating_sub(theirs)));
        self.lags.unanswered.remove(&from);
        let packet = Packet::Count { count, asks: false };
        self.outputs.extend(asks.then_some(Output::Send { to: from, packet }));
        self.answer_lags();
    }

    /// A member that doesn't answer lacks everything that has come since its last answer.
    pub(super) fn answer_lags(&mut self) {
        let Lags { had, waiting, unanswered } = &mut self.lags;
        if waiting.first().is_some_and(|it| unanswered.is_empty() || self.now.at - it.0 >= TICK) {
            let places = self.core.payload_count() as u64;
            let lags = had.iter().map(|(&member, had)| (member, places - had));
            let lags = lags.filter(|lag| self.peers.get(&lag.0).is_some_and(|it| !it.is_outdated));
            waiting.drain(..).for_each(|(_, answer)| _ = answer.send(lags.clone().collect()));
            unanswered.clear();
        }
    }
}
