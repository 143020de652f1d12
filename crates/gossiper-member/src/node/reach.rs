//! Which members have a message. Each one answers when the message is on its disk.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, RumorId};
use tokio::sync::mpsc;

use super::Node;
use crate::format::packet::Packet;
use crate::log::write::commit::Task;

/// How many questions from peers may wait for their messages, and for how long.
const ASKED_MAX: usize = 10_000;
const ASKED_FOR: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Reach {
    /// This node's own questions, by number.
    queries: BTreeMap<u64, (RumorId, mpsc::UnboundedSender<NodeId>)>,
    /// Those up to this number have waited for a whole tick.
    overdue: u64,
    /// The peers that want to know when this node has a message.
    asked: BTreeMap<RumorId, BTreeMap<NodeId, u64>>,
    asked_since: Option<Instant>,
}

impl Node {
    pub(super) fn ask(
        &mut self,
        id: RumorId,
        count: usize,
        holders: mpsc::UnboundedSender<NodeId>,
    ) {
        let query = self.next_query();
        self.reach.queries.insert(query, (id, holders));
        // If there are enough peers, the other members are only asked when those don't answer soon.
        self.send_query(query, id, count > self.peers.len() + 1);
    }

    fn send_query(&mut self, query: u64, id: RumorId, asks_all: bool) {
        let question = Packet::Ask { query, id };
        if asks_all {
            self.ask_members(question);
        } else {
            self.ask_peers(&question);
        }
        self.on_ask(self.me, query, id);
    }

    /// Some questions get lost, and members come back.
    pub(super) fn ask_again(&mut self) {
        self.reach.queries.retain(|_, (_, holders)| !holders.is_closed());
        for (query, (id, _)) in self.reach.queries.clone() {
            self.send_query(query, id, query <= self.reach.overdue);
        }
        self.reach.overdue = self.last_query;
    }

    pub(super) fn on_ask(&mut self, from: NodeId, query: u64, id: RumorId) {
        if self.core.holds(id) {
            self.batch.tasks.push(Task::StoreHidden);
            self.batch.packets.push(self.address(from, Packet::Has { query }));
            return;
        }
        // The questions of a minute are forgotten together. Those that matter come again.
        let Reach { asked, asked_since, .. } = &mut self.reach;
        if asked.len() >= ASKED_MAX || asked_since.is_none_or(|at| self.now.at - at > ASKED_FOR) {
            asked.clear();
            *asked_since = Some(self.now.at);
        }
        asked.entry(id).or_default().insert(from, query);
    }

    /// Answers the peers that have asked for a message before it arrived.
    pub(super) fn answer_waiting(&mut self, id: RumorId) {
        for (from, query) in self.reach.asked.remove(&id).into_iter().flatten() {
            self.on_ask(from, query, id);
        }
    }

    pub(super) fn on_holder(&self, query: u64, holder: NodeId) {
        if let Some((_, holders)) = self.reach.queries.get(&query) {
            // The application may have stopped waiting.
            _ = holders.send(holder);
        }
    }
}
