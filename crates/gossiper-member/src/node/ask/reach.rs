//! Which members have a message. Each one answers when the message is on its disk, unless it is leaving.
//!
//! A stored message can still be hidden behind earlier ones of its publisher, and reads then return the key's old value. So
//! for a key's change, a member answers once it has applied that change or a newer one, also as a preview.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, RumorId};
use tokio::sync::mpsc;

use super::relay::Relay;
use crate::format::packet::{KeyState, Packet};
use crate::log::write::commit::{Confirmation, Task};
use crate::node::context::Context;

/// How many messages other members may wait for, and for how long.
const AWAITED_MAX: usize = 10_000;
const AWAITED_FOR: Duration = Duration::from_secs(60);

/// A message, and the state of its key if the message is a change.
type Subject = (RumorId, Option<KeyState>);

/// Both sides of the query. The asking node repeats it at each tick, so the other may forget it at any time.
#[derive(Default)]
pub(in crate::node) struct Reach {
    /// This node's own queries, by number.
    queries: BTreeMap<u64, Query>,
    /// Those up to this number have waited for a whole tick.
    overdue: u64,
    /// The messages that haven't arrived yet, each with the members that have asked, and their queries.
    awaited: BTreeMap<RumorId, BTreeMap<NodeId, (u64, Option<KeyState>)>>,
    /// When those were last forgotten.
    awaited_since: Option<Instant>,
}

struct Query {
    subject: Subject,
    holders: mpsc::UnboundedSender<NodeId>,
}

impl Reach {
    /// The application needs `count` members that have this message.
    pub(in crate::node) fn ask(
        &mut self,
        cx: &mut Context,
        relay: &Relay,
        subject: Subject,
        count: usize,
        holders: mpsc::UnboundedSender<NodeId>,
    ) {
        let query = cx.next_query();
        self.queries.insert(query, Query { subject: subject.clone(), holders });
        // If there are enough peers, the other members are only asked when those don't answer soon.
        let asks_all = count > cx.peers.len() + 1;
        self.send(cx, relay, query, subject, asks_all);
    }

    /// Asks again. Some queries get lost, and members come back.
    pub(in crate::node) fn tick(&mut self, cx: &mut Context, relay: &Relay) {
        self.queries.retain(|_, query| !query.holders.is_closed());
        let open = Vec::from_iter(
            self.queries.iter().map(|(&number, query)| (number, query.subject.clone())),
        );
        for (query, subject) in open {
            self.send(cx, relay, query, subject, query <= self.overdue);
        }
        self.overdue = cx.last_query;
    }

    fn send(
        &mut self,
        cx: &mut Context,
        relay: &Relay,
        query: u64,
        subject: Subject,
        asks_all: bool,
    ) {
        let question = Packet::Ask { query, id: subject.0, key: subject.1.clone() };
        if asks_all {
            Relay::ask_around(cx, &question);
            cx.ask_members(question);
        } else {
            cx.ask_peers(&question);
        }
        self.on_query(cx, relay, cx.me, query, subject);
    }

    pub(in crate::node) fn on_query(
        &mut self,
        cx: &mut Context,
        relay: &Relay,
        from: NodeId,
        query: u64,
        (id, key): Subject,
    ) {
        if from != cx.me && cx.departures.refuses_writes() {
            return;
        }
        let (to, packet) = relay.address(cx, from, Packet::Has { query });
        // A damaged copy counts once it is repaired and the question comes again.
        let holds = cx.core.holds(id) && !cx.log.damaged_ids().contains(&id);
        match key {
            None if holds => {
                cx.batch.tasks.push(Task::StoreHidden);
                cx.batch.packets.push((to, packet));
            }
            Some(key) if holds || cx.log.has_applied(&key) => {
                cx.batch.confirmations.push(Confirmation { id, key, to, packet });
            }
            key => self.await_message(cx, from, query, (id, key)),
        }
    }

    fn await_message(&mut self, cx: &Context, from: NodeId, query: u64, (id, key): Subject) {
        let is_stale = self.awaited_since.is_none_or(|at| cx.now.at - at > AWAITED_FOR);
        if is_stale || self.awaited.len() >= AWAITED_MAX {
            self.awaited.clear();
            self.awaited_since = Some(cx.now.at);
        }
        self.awaited.entry(id).or_default().insert(from, (query, key));
    }

    /// Answers the members that have asked for a message before it arrived.
    pub(in crate::node) fn on_delivered(&mut self, cx: &mut Context, relay: &Relay, id: RumorId) {
        for (from, (query, key)) in self.awaited.remove(&id).unwrap_or_default() {
            self.on_query(cx, relay, from, query, (id, key));
        }
    }

    pub(in crate::node) fn on_answer(&self, holder: NodeId, query: u64) {
        if let Some(query) = self.queries.get(&query) {
            // The application may have stopped waiting.
            _ = query.holders.send(holder);
        }
    }
}
