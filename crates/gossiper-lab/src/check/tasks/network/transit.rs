//! The messages between nodes, on the lab's network and under its rules of faults.
//!
//! The checker also drops messages by what it knows of the run: those that would bury a node, and those
//! that would shorten a value's path.

use std::collections::BTreeMap;
use std::time::Duration;

use gossiper_core::Instant;
use serde_json::json;

use super::{Network, place};
use crate::check::Task;
use crate::check::tasks::message::{End, Id, Node, Role, Value};
use crate::check::tasks::scenario::{Faults, Scenario};
use crate::fault::Rules;
use crate::network::{self, Address, Latency};
use crate::recording::Cause;

/// Between two barriers, a node gets gossip up to this weight, and the rest is lost. So a fast timer
/// can't bury a slow peer. A message weighs 1, and a list of 1,000 values 1,000 more.
const GOSSIP_WEIGHT_MAX: usize = 2000;
/// A node gets a value in this many pushes at most. So a value that circles breaks its rule, instead of
/// burying the cluster.
const COPIES_MAX: usize = 64;
/// The limit once the nodes have failed for circling values, when further copies prove nothing new.
const COPIES_AFTER_FAILURE: usize = 4;
/// All gossip is lost while a barrier has taken longer than this.
const BACKLOG: Duration = Duration::from_secs(1);

/// The network, and what the checker remembers about the messages on it.
pub(super) struct Transit {
    network: network::Network<Id>,
    rules: Rules,
    /// The pushes in flight.
    pushes: usize,
    /// The gossip that each node has received since the last barrier.
    weights: BTreeMap<Node, usize>,
    /// The node that each value has reached last.
    heads: BTreeMap<Value, Node>,
    /// The next state of the network, and the messages between nodes that come before it.
    ambush: Option<(usize, Faults)>,
}

impl Transit {
    pub(super) fn new(task: Task, Scenario { cluster, seed, .. }: &Scenario) -> Self {
        let rules = rules(task, &Faults::default(), cluster.size);
        // The rules of the tasks judge a message's fate as soon as it is sent.
        let mut network =
            network::Network::new(cluster.size, Latency::default(), *seed).without_input_threads();
        for node in cluster.nodes().filter(|node| !cluster.running.contains(node)) {
            network.kill(Instant::START, place(node), &rules);
        }
        let (weights, heads) = Default::default();
        Self { network, rules, pushes: 0, weights, heads, ambush: None }
    }

    pub(super) fn next_arrival(&self) -> Option<Instant> {
        self.network.next_event()
    }

    pub(super) fn on_barrier(&mut self) {
        self.weights.clear();
    }
}

/// The rules for a state of a scenario's network.
fn rules(task: Task, faults: &Faults, nodes: usize) -> Rules {
    let loses_gossip = faults.loses_gossip || task.loses_gossip();
    Faults { loses_gossip, ..faults.clone() }.rules(nodes)
}

impl Network<'_> {
    /// Changes the network after this many further messages between nodes.
    pub(in crate::check::tasks) fn set_faults(&mut self, after: usize, faults: Faults) {
        self.transit.ambush = None;
        if after > 0 {
            self.transit.ambush = Some((after, faults));
            return;
        }
        self.transit.rules = rules(self.subject.task, &faults, self.trace.cluster.size);
        self.transit.network.set_latency(Latency::range(0, faults.delay.as_millis() as u32));
        let now = self.stamp();
        self.trace.faults.push((now, faults));
    }

    pub(in crate::check::tasks) fn has_delayed_pushes(&self) -> bool {
        self.transit.pushes > 0
    }

    /// Delivers, delays, or loses a message between nodes.
    pub(super) fn carry(&mut self, id: Id, from: Node, to: Node) {
        let (now, Transit { network, rules, .. }) = (self.host.now(), &mut self.transit);
        let mut outcomes = Vec::new();
        network.send(now, Address::Node(place(from)), Address::Node(place(to)), id, rules);
        network.advance(now, rules, &mut outcomes);
        let own = outcomes.iter().find(|it| it.envelope.payload == id);
        let lost =
            own.and_then(|it| it.dropped).map(Cause::from).or_else(|| self.screen(id, from, to));
        self.trace.messages[id].lost = lost;
        self.transit.pushes += usize::from(lost.is_none() && self.trace[id].role == Role::Push);
        self.on_outcomes(outcomes);
        // The rounds task is about what a node sends, so the checker stands in for absent peers.
        let message = &self.trace[id];
        if matches!(lost, Some(Cause::Down | Cause::Cut))
            && self.subject.task == Task::Rounds
            && !self.is_behind()
            && let (Role::Gossip, Some(number)) = (message.role, message.fields.get("msg_id"))
        {
            let body = json!({"type": "gossip_sync_ok", "new_count": 0, "in_reply_to": number});
            self.inject(End::Node(to), from, &body.to_string(), Role::Reply);
        }
        if let Some((after, faults)) = self.transit.ambush.take() {
            self.set_faults(after - 1, faults);
        }
    }

    /// Delivers the messages that are due.
    pub(super) fn move_messages(&mut self) {
        let mut outcomes = Vec::new();
        self.transit.network.advance(self.host.now(), &self.transit.rules, &mut outcomes);
        self.on_outcomes(outcomes);
    }

    fn on_outcomes(&mut self, outcomes: Vec<network::Outcome<Id>>) {
        for id in outcomes.into_iter().map(|it| it.envelope.payload) {
            if self.trace[id].lost.is_none() {
                self.transit.pushes -= usize::from(self.trace[id].role == Role::Push);
                self.deliver(id);
            }
        }
    }

    /// Whether the copies are so slow that further gossip would only add to their backlog.
    fn is_behind(&self) -> bool {
        self.asked.is_some_and(|asked| self.now() > asked + BACKLOG)
    }

    /// Why a message that its link would carry is lost for its content.
    fn screen(&mut self, id: Id, from: Node, to: Node) -> Option<Cause> {
        let (message, is_behind) = (&self.trace[id], self.is_behind());
        let (known, is_push) = (&self.trace.logs[&to].values, message.role == Role::Push);
        let copies = |value| known.get(value).map_or(0, |it| it.arrivals.len() + it.repeats.len());
        let copies_max = if self.is_circling { COPIES_AFTER_FAILURE } else { COPIES_MAX };
        if is_push && message.values.iter().all(|value| copies(value) >= copies_max) {
            return Some(Cause::Overflow);
        }
        if is_push && self.trace.network().1.is_single_file {
            let value = message.values[0];
            let is_head = self.transit.heads.get(&value).is_none_or(|&head| head == from);
            if !is_head || known.contains_key(&value) {
                return Some(Cause::Choice);
            }
            self.transit.heads.insert(value, to);
        }
        if self.transit.rules.loses(place(from), place(to), message.kind(), message.role) {
            return Some(Cause::Choice);
        }
        if !matches!(message.role, Role::Gossip | Role::Unclear) {
            return None;
        }
        let weight = self.transit.weights.entry(to).or_default();
        let is_full = *weight >= GOSSIP_WEIGHT_MAX;
        *weight += 1 + message.values.len().pow(2) / 1000;
        (is_full || is_behind).then_some(Cause::Overflow)
    }
}
