//! The messages of a run, on the testbed's wire and under its rules of faults.

use std::time::Duration;

use serde_json::json;

use super::Network;
use crate::check::tasks::message::{End, Id, Node, Role, place};
use crate::check::tasks::scenario::Faults;
use crate::network::{Address, DropReason};
use crate::task::Task;
use crate::testbed::{Event, MessageEvent, Transition};

/// The gossip that a node gets between two barriers. So a fast timer can't bury a slow peer.
const GOSSIP_BUDGET: usize = 2000;
/// A node gets a value in this many pushes at most. So a value that circles breaks its rule, instead of
/// burying the cluster.
const COPIES_MAX: usize = 64;
/// The limit once the nodes have failed for circling values, when further copies prove nothing new.
const COPIES_AFTER_FAILURE: usize = 4;
/// All gossip is lost while a barrier has taken longer than this.
const BACKLOG: Duration = Duration::from_secs(1);

impl Network<'_> {
    /// Changes the network after this many further messages between nodes.
    pub(in crate::check::tasks) fn set_faults(&mut self, after: usize, faults: Faults) {
        self.transit.ambush = None;
        if after > 0 {
            self.transit.ambush = Some((after, faults));
            return;
        }
        self.transit.impose(self.subject.task, &faults);
        let now = self.stamp();
        self.trace.faults.push((now, faults));
        self.take_events();
    }

    /// Records that a node has ended by itself.
    pub(super) fn on_ended(&mut self, node: Node, status: String) {
        self.transit.wire.on_ended(self.host.now(), place(node), status);
        self.stamp();
        self.take_events();
    }

    /// Records the changes of the wire at this moment.
    pub(super) fn take_events(&mut self) {
        self.transit.wire.take_events().into_iter().for_each(|event| self.on_event(event));
    }

    /// Records that a message of the trace has been sent.
    pub(super) fn begin(&mut self, id: Id) -> MessageEvent<Id> {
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
        self.on_message(&self.transit.wire.bypass(sent));
    }

    /// Delivers, delays, or loses a message between nodes.
    pub(super) fn carry(&mut self, id: Id, from: Node, to: Node) {
        let (sent, is_behind) = (self.begin(id), self.is_behind());
        let copies = if self.is_circling { COPIES_AFTER_FAILURE } else { COPIES_MAX };
        self.transit.wire.set_limits(copies, if is_behind { 0 } else { GOSSIP_BUDGET });
        let copy = self.transit.wire.carry(sent, &self.trace.content(id));
        debug_assert!(copy.is_none(), "a scenario injects its duplicates");
        self.move_messages();
        // The rounds task is about what a node sends, so the checker stands in for absent peers.
        let message = &self.trace[id];
        if matches!(message.lost, Some(DropReason::Down | DropReason::Cut))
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
        self.transit.wire.advance(self.host.now(), &mut events);
        events.into_iter().for_each(|event| self.on_event(event));
    }

    fn on_event(&mut self, event: Event<Id>) {
        match event {
            Event::Message(event) => self.on_message(&event),
            Event::Change(change) => self.trace.record_change(change),
        }
    }

    fn on_message(&mut self, MessageEvent { transition, envelope, .. }: &MessageEvent<Id>) {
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
        self.asked.is_some_and(|asked| self.now() > asked.at + BACKLOG)
    }
}
