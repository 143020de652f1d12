//! The operations with which the owner of a cluster controls its network.

use super::Cluster;
use super::transport::link;
use crate::fault::Rule;
use crate::network::Latency;
use crate::recording::Faults;
use crate::testbed::{Key, key};

/// A message that has been stopped in flight.
#[derive(Clone, Copy, Debug)]
pub struct Held<'a> {
    /// Its number in the recording.
    pub number: u64,
    /// The sender.
    pub from: usize,
    /// The receiver.
    pub to: usize,
    /// The body.
    pub body: &'a [u8],
}

impl Cluster {
    /// Cuts the link between two nodes in both directions.
    pub fn cut(&mut self, one: usize, other: usize) {
        self.impose(Rule::Cut(one, other));
    }

    /// Sets the probability that a message between nodes is lost.
    pub fn set_loss(&mut self, loss: f64) {
        self.impose(Rule::Loss(loss));
    }

    /// Repairs all links, and ends all losses.
    pub fn heal(&mut self) {
        self.wire.heal();
        self.take_events();
    }

    /// Repairs one link.
    pub fn heal_link(&mut self, one: usize, other: usize) {
        self.wire.change_rules(|rules| rules.join(one, other));
        self.take_events();
    }

    /// Puts a rule in force, until [`Self::heal`].
    pub fn impose(&mut self, rule: Rule) {
        self.wire.change_rules(|rules| rules.add(rule));
        self.take_events();
    }

    /// Sets the latency of messages that are sent from now on.
    pub fn set_latency(&mut self, latency: Latency) {
        self.config.latency = latency;
        self.wire.set_network(self.wire.faults().rules.clone(), latency);
        self.take_events();
    }

    /// Stops all messages in flight, and all later ones, until [`Self::release`].
    pub fn hold(&mut self) {
        self.move_messages();
        self.wire.hold(self.now(), self.host.is_frozen());
        self.move_messages();
    }

    /// Like [`Self::hold`], and also stops the nodes' clocks if they are virtual.
    pub fn freeze(&mut self) {
        self.host.freeze(true);
        self.hold();
    }

    /// Whether this system can pause the nodes. The error says why it can't.
    pub fn allow_pauses(&self) -> Result<(), String> {
        self.host.program().allow_pauses()
    }

    /// Stops a running node without notice, or lets it continue.
    pub fn pause(&mut self, place: usize, is_paused: bool) {
        self.host.pause(place, is_paused);
        self.wire.pause(place, is_paused);
        self.take_events();
    }

    /// Whether a node is up, and not paused.
    pub fn is_running(&self, place: usize) -> bool {
        self.is_up(place) && !self.wire.faults().paused.contains(&place)
    }

    /// Whether messages are held.
    pub fn is_holding(&self) -> bool {
        self.wire.faults().is_holding
    }

    /// The held messages, the oldest first.
    pub fn held(&self) -> impl Iterator<Item = Held<'_>> {
        self.wire.held().map(|envelope| {
            let (from, to) = link(envelope);
            Held { number: self.tape.number(envelope), from, to, body: envelope.payload.body() }
        })
    }

    /// The held message with this number in the recording.
    fn find_held(&self, number: u64) -> Option<Key> {
        self.wire.held().find(|envelope| self.tape.number(envelope) == number).map(key)
    }

    /// Lets a held message travel on.
    pub fn step(&mut self, number: u64) {
        if let Some(key) = self.find_held(number) {
            self.wire.resume(self.now(), key);
        }
        self.move_messages();
    }

    /// Whether a message that was held is still on its way.
    pub fn is_stepping(&self) -> bool {
        self.wire.has_resumed()
    }

    /// Drops a held message.
    pub fn drop_held(&mut self, number: u64) {
        if let Some(key) = self.find_held(number) {
            self.wire.drop_held(self.now(), key);
        }
        self.move_messages();
    }

    /// Lets all held messages travel on, and holds no further messages.
    pub fn release(&mut self) {
        self.host.freeze(false);
        self.wire.release(self.now());
        self.move_messages();
    }

    /// The current faults.
    pub fn faults(&self) -> Faults {
        Faults::of(self.wire.faults(), &self.config.nodes)
    }
}
