//! Which members have a message. Each one answers when the message is on its disk, unless it is leaving.
//!
//! A stored message can still be hidden behind earlier ones of its publisher, and reads then return the key's old value. So
//! for a key's change, a member answers once it has applied that change or a newer one, also as a preview.
//!
//! A peer syncs a renewal at once only if it is asked about it. So that query first goes to a [few peers](probes).

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, RumorId};
use tokio::sync::mpsc;

use self::probes::{Choice, Probes};
use super::relay::Relay;
use crate::format::packet::{KeyState, Packet};
use crate::log::write::commit::{Confirmation, Task};
use crate::node::context::Context;

mod probes;

/// How many queries may wait for their messages, and for how long.
const AWAITED_MAX: usize = 10_000;
const AWAITED_FOR: Duration = Duration::from_secs(60);

/// A message, and the state of its key if the message is a change.
type Subject = (RumorId, Option<KeyState>);

/// The answers that an application waits for. The node that asks counts as a member, and so does its zone.
#[derive(Clone, Copy, Debug)]
pub struct Need {
    /// How many members must have the message.
    pub members: usize,
    /// In how many zones they must be.
    pub zones: usize,
    /// How long the application waits.
    pub within: Duration,
}

impl Need {
    /// So many members in any zones, without a deadline.
    #[must_use]
    pub fn members(members: usize) -> Self {
        Self { members, zones: 0, within: Duration::MAX }
    }
}

/// Both sides of the query. The asking node repeats it at each tick, so the other may forget it at any time.
#[derive(Default)]
pub(in crate::node) struct Reach {
    /// This node's own queries, by number.
    queries: BTreeMap<u64, Query>,
    /// Those up to this number have waited for a whole tick.
    overdue: u64,
    /// When the other peers get each query that only the chosen ones have got.
    deadlines: BTreeSet<(Instant, u64)>,
    probes: Probes,
    /// The queries about messages that haven't arrived yet. Each has the message, the member that asks, and its number.
    awaited: BTreeMap<(RumorId, NodeId, u64), Option<KeyState>>,
    /// When those were last forgotten.
    awaited_since: Option<Instant>,
}

struct Query {
    subject: Subject,
    holders: mpsc::UnboundedSender<NodeId>,
    asked: Asked,
}

/// The peers that have got a query. The maps say for each chosen peer whether it has answered.
enum Asked {
    /// Only the chosen ones, until the query's deadline.
    Chosen(BTreeMap<NodeId, bool>),
    /// All, because a chosen one is late. The next answers show whether that peer is to blame.
    Late(BTreeMap<NodeId, bool>),
    All,
}

impl Reach {
    /// The application needs members that have this message.
    pub(in crate::node) fn ask(
        &mut self,
        cx: &mut Context,
        relay: &Relay,
        subject: Subject,
        need: Need,
        holders: mpsc::UnboundedSender<NodeId>,
    ) {
        let (query, (id, key)) = (cx.next_query(), &subject);
        let has_spare_peers = need.members <= cx.peers.len();
        let is_renewal = |key: &KeyState| cx.log.is_renewal(*id, &key.topic, &key.key);
        let may_choose = has_spare_peers && key.as_ref().is_some_and(is_renewal);
        let is_probe = may_choose && self.probes.begin_if_due(query, cx.now.at);
        let choice = if may_choose && !is_probe {
            self.probes.choose(&cx.peers, cx.me, need, cx.now.at)
        } else {
            None
        };
        let asked = choice.as_ref().map_or(Asked::All, |choice| {
            Asked::Chosen(choice.peers.iter().map(|&peer| (peer, false)).collect())
        });
        self.queries.insert(query, Query { subject: subject.clone(), holders, asked });
        if let Some(Choice { peers, patience }) = choice {
            self.deadlines.insert((cx.now.at + patience, query));
            for peer in peers {
                cx.send(peer, Packet::Ask { query, id: *id, key: key.clone() });
            }
            self.on_query(cx, relay, cx.me, query, subject);
        } else {
            // If there are enough peers, the other members are only asked when those don't answer soon.
            let asks_all = need.members > cx.peers.len() + 1;
            self.send(cx, relay, query, subject, asks_all);
        }
    }

    pub(in crate::node) fn next_wakeup(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(deadline, _)| deadline)
    }

    /// Asks all peers about the renewals for which the chosen peers haven't been enough.
    pub(in crate::node) fn wake_up(&mut self, cx: &mut Context, relay: &Relay) {
        while let Some(&(deadline, number)) = self.deadlines.first()
            && deadline <= cx.now.at
        {
            self.deadlines.pop_first();
            let query = self.queries.get_mut(&number).filter(|query| !query.holders.is_closed());
            let Some(Query { subject, asked, .. }) = query else { continue };
            *asked = match mem::replace(asked, Asked::All) {
                Asked::Chosen(chosen) if !have_answered(&chosen) => Asked::Late(chosen),
                _ => Asked::All,
            };
            let subject = subject.clone();
            self.send(cx, relay, number, subject, false);
        }
    }

    /// Asks again. Some queries get lost, and members come back.
    pub(in crate::node) fn tick(&mut self, cx: &mut Context, relay: &Relay) {
        self.queries.retain(|_, query| !query.holders.is_closed());
        let mut open = Vec::new();
        for (&number, query) in &mut self.queries {
            if matches!(query.asked, Asked::Chosen(_)) {
                continue;
            }
            // A removal of the topic can take the change itself, so members must be able to answer for a newer state.
            if let (id, Some(key)) = &mut query.subject
                && key.is_unknown()
                && let Some(state) = cx.log.key_state_after(*id, &key.topic, &key.key)
            {
                *key = state;
            }
            open.push((number, query.subject.clone()));
        }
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
            Some(key) if holds || cx.log.has_applied(id, &key) => {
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
        self.awaited.insert((id, from, query), key);
    }

    /// Answers the members that have asked for a message before it arrived.
    pub(in crate::node) fn on_delivered(&mut self, cx: &mut Context, relay: &Relay, id: RumorId) {
        let all = (id, NodeId(0), 0)..=(id, NodeId(u64::MAX), u64::MAX);
        for (id, from, query) in Vec::from_iter(self.awaited.range(all).map(|(&it, _)| it)) {
            let key = self.awaited.remove(&(id, from, query)).flatten();
            self.on_query(cx, relay, from, query, (id, key));
        }
    }

    pub(in crate::node) fn on_answer(&mut self, cx: &Context, holder: NodeId, query: u64) {
        self.probes.on_answer(holder, query, cx.now.at);
        let Some(Query { holders, asked, .. }) = self.queries.get_mut(&query) else { return };
        // The application may have stopped waiting.
        _ = holders.send(holder);
        if let Asked::Chosen(chosen) | Asked::Late(chosen) = asked {
            chosen.entry(holder).and_modify(|has_answered| *has_answered = true);
        }
        let Asked::Late(chosen) = asked else { return };
        if have_answered(chosen) {
            self.probes.on_busy(cx.now.at);
            *asked = Asked::All;
        } else if holder != cx.me && !chosen.contains_key(&holder) {
            self.probes.on_overtaken(query);
            *asked = Asked::All;
        }
    }
}

fn have_answered(chosen: &BTreeMap<NodeId, bool>) -> bool {
    chosen.values().all(|&has_answered| has_answered)
}
