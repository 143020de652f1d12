//! The messages of a run, on the testbed's wire and under its rules of faults.

use std::time::Duration;

use gossiper_core::Instant;
use serde_json::json;

use super::{Network, place};
use crate::check::Task;
use crate::check::tasks::message::{End, Id, Node, Role};
use crate::check::tasks::scenario::{Faults, Scenario};
use crate::fault::{Rule, Rules};
use crate::network::{self, Address, Latency};
use crate::recording::Cause;
use crate::testbed::{Event, Transition, Wire};

/// The gossip that a node gets between two barriers. So a fast timer can't bury a slow peer.
const GOSSIP_BUDGET: usize = 2000;
/// A node gets a value in this many pushes at most. So a value that circles breaks its rule, instead of
/// burying the cluster.
const COPIES_MAX: usize = 64;
/// The limit once the nodes have failed for circling values, when further copies prove nothing new.
const COPIES_AFTER_FAILURE: usize = 4;
/// All gossip is lost while a barrier has taken longer than this.
const BACKLOG: Duration = Duration::from_secs(1);

/// The wire, and the rules that the scenario has put on it.
pub(super) struct Transit {
    wire: Wire<Id>,
    rules: Rules,
    /// The next state of the network, and the messages between nodes that come before it.
    ambush: Option<(usize, Faults)>,
}

impl Transit {
    pub(super) fn new(task: Task, Scenario { cluster, seed, .. }: &Scenario) -> Self {
        let rules = rules(task, &Faults::default(), cluster.size);
        // The rules of the tasks judge a message's fate as soon as it is sent.
        let network = network::Network::new(cluster.size, Latency::default(), *seed);
        let mut wire = Wire::new(network.without_input_threads());
        for node in cluster.nodes().filter(|node| !cluster.running.contains(node)) {
            wire.kill(Instant::START, place(node), &rules);
        }
        Self { wire, rules, ambush: None }
    }

    pub(super) fn next_arrival(&self) -> Option<Instant> {
        self.wire.next_event()
    }

    pub(super) fn on_barrier(&mut self) {
        self.wire.renew_budgets();
    }
}

/// The rules for a state of a scenario's network.
fn rules(task: Task, faults: &Faults, nodes: usize) -> Rules {
    let loses_gossip = faults.loses_gossip || task.loses_gossip();
    let mut rules = Rules::default();
    rules.add(Rule::Copies(COPIES_MAX));
    Faults { loses_gossip, ..faults.clone() }.add_rules(&mut rules, nodes);
    rules.add(Rule::GossipBudget(GOSSIP_BUDGET));
    rules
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
        self.transit.wire.set_latency(Latency::range(0, faults.delay.as_millis() as u32));
        let now = self.stamp();
        self.trace.faults.push((now, faults));
    }

    /// Records that a message of the trace has been sent.
    pub(super) fn begin(&mut self, id: Id) -> Event<Id> {
        let [from, to] = [self.trace[id].from, self.trace[id].to].map(|end| match end {
            End::Client(number) => Address::Client(number),
            End::Node(node) => Address::Node(place(node)),
        });
        let sent = self.transit.wire.begin(self.host.now(), from, to, id);
        self.trace.record(sent.transition, id);
        sent
    }

    /// Delivers a message at once, whatever the faults are.
    pub(super) fn bypass(&mut self, id: Id) {
        let sent = self.begin(id);
        self.on_event(&self.transit.wire.bypass(sent));
    }

    /// Delivers, delays, or loses a message between nodes.
    pub(super) fn carry(&mut self, id: Id, from: Node, to: Node) {
        let (sent, is_behind) = (self.begin(id), self.is_behind());
        let Transit { wire, rules, .. } = &mut self.transit;
        rules.add(Rule::Copies(if self.is_circling { COPIES_AFTER_FAILURE } else { COPIES_MAX }));
        rules.add(Rule::GossipBudget(if is_behind { 0 } else { GOSSIP_BUDGET }));
        let copy = wire.carry(sent, &self.trace.content(id), rules);
        debug_assert!(copy.is_none(), "a scenario injects its duplicates");
        self.move_messages();
        // The rounds task is about what a node sends, so the checker stands in for absent peers.
        let message = &self.trace[id];
        if matches!(message.lost, Some(Cause::Down | Cause::Cut))
            && self.subject.task == Task::Rounds
            && !is_behind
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
        let mut events = Vec::new();
        self.transit.wire.advance(self.host.now(), &self.transit.rules, &mut events);
        events.iter().for_each(|event| self.on_event(event));
    }

    fn on_event(&mut self, Event { transition, envelope, .. }: &Event<Id>) {
        let id = envelope.payload;
        let receiver = self.trace[id].to.node().filter(|_| *transition == Transition::Delivered);
        if let Some(to) = receiver {
            self.stamp();
            self.hand_over(id, to);
        }
        self.trace.record(*transition, id);
    }

    /// Whether the copies are so slow that further gossip would only add to their backlog.
    fn is_behind(&self) -> bool {
        self.asked.is_some_and(|asked| self.now() > asked + BACKLOG)
    }
}
