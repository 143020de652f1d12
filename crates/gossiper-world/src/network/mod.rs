//! Maelstrom's network between the nodes as a state machine, with further faults.
//!
//! A message between nodes gets its latency when it is sent; a client's has none. It waits in its
//! receiver's queue. Each node has **one** input thread, which this module simulates. The thread
//! takes the message that is due next as soon as there is one. At this moment, and not later, it
//! drops the message if the receiver is cut off from the sender. Otherwise, it sleeps until the
//! message is due, and delivers it.
//!
//! Meanwhile, all other messages for the node wait, even if they are due. So a client's read is
//! often answered just after a message that was in flight, and the times that such reads show are
//! up to one hop shorter than the true ones.
//!
//! Maelstrom rounds its sleep down to whole milliseconds, and delivers up to 1 ms early. Here, a
//! message arrives exactly when it is due.
//!
//! # How to use it
//!
//! [`Network::send`] takes a message, [`Network::next_event`] returns the time of the next event,
//! and [`Network::advance`] carries out everything that is due. Time may not go backwards. On each
//! call, the host passes the current [`Conditions`]. Before they change, it calls `advance` with
//! the time of the change, so that earlier events happen under the earlier conditions.
//!
//! # Randomness
//!
//! The fate of the k-th message of a link depends only on the seed, the link, and k, whatever else
//! is sent. So two node programs meet the same network.

mod chance;
mod count;
mod forecast;
mod inbox;
mod latency;
mod sites;
#[cfg(test)]
mod tests;
mod world;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use gossiper_core::Instant;

pub(crate) use self::chance::Chance;
use self::count::Counts;
pub use self::count::{Count, DropReason};
use self::inbox::Inbox;
pub use self::latency::WORLD_MS_MAX;
pub use self::latency::{Distribution, LATENCY_MS_MAX, Latency};
pub(crate) use self::sites::WITHIN_SITE_MS;
pub use self::sites::{Sites, Zoning};
use crate::seed::{Stream, at_ms};

/// Messages that may wait for one node. Without a limit, a flood would take all memory. At 100,000
/// messages per second, this is enough for ten seconds.
pub const QUEUE_MAX: usize = 1_000_000;

/// One end of a message.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum Address {
    /// A node, by its index.
    Node(usize),
    /// A client, by a number that the host chooses.
    Client(usize),
}

/// The current faults. By default, there are none.
pub trait Conditions {
    /// Whether `to` receives nothing from `from`. The other direction may differ.
    fn is_cut(&self, _from: usize, _to: usize) -> bool {
        false
    }

    /// The probability that a message between nodes is lost.
    fn loss(&self) -> f64 {
        0.0
    }

    /// The probability that a message between nodes arrives twice. The duplicate has its own
    /// latency.
    fn duplicate(&self) -> f64 {
        0.0
    }

    /// The probability that a message between nodes gets a latency from a wider range, so that
    /// messages overtake each other: from 0 to four means, or to 40 ms if that is more.
    fn reorder(&self) -> f64 {
        0.0
    }

    /// The factor for latencies between nodes, at least 0.
    fn latency_factor(&self) -> f64 {
        1.0
    }
}

/// A network without faults.
#[derive(Clone, Copy, Debug, Default)]
pub struct Calm;

impl Conditions for Calm {}

/// A message in flight.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Envelope<M> {
    /// The message's number: 0, 1, 2 … in the order of sending. A duplicate has the number of its
    /// original.
    pub id: u64,
    /// The sender.
    pub from: Address,
    /// The receiver.
    pub to: Address,
    /// When it was sent.
    pub sent: Instant,
    /// When it is due. It arrives later if the receiver's input thread is asleep.
    pub due: Instant,
    /// Whether it is a duplicate.
    pub is_copy: bool,
    /// Its content.
    pub payload: M,
}

/// The fate of a message.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Outcome<M> {
    /// The time.
    pub at: Instant,
    /// `None` if the receiver gets it now; otherwise, why it never will.
    pub dropped: Option<DropReason>,
    /// The message.
    pub envelope: Envelope<M>,
}

/// The immediate result of sending a message.
pub enum Launch<M, C> {
    /// It will have an [`Outcome`].
    Single,
    /// So will this duplicate.
    Duplicated(Envelope<M>),
    /// The caller has stopped it for this cause. It counts as lost, and has no outcome.
    Stopped(C, Envelope<M>),
}

/// The messages in flight in a cluster.
#[derive(Clone, Debug)]
pub struct Network<M> {
    latency: Latency,
    stream: Stream,
    inboxes: Vec<Inbox<M>>,
    /// When each sleeping input thread wakes, with the number of its message and the node. The
    /// number makes simultaneous events happen in the order of sending. An entry is void if the
    /// node has another message now, because it died.
    wakeups: BinaryHeap<Reverse<(Instant, u64, usize)>>,
    outcomes: Vec<Outcome<M>>,
    counts: Counts,
    now: Instant,
    next_id: u64,
    next_order: u64,
    /// Whether a message can make others wait, as in Maelstrom.
    has_input_threads: bool,
}

impl<M: Clone> Network<M> {
    /// An empty network of `nodes` nodes.
    pub fn new(nodes: usize, latency: Latency, seed: u64) -> Self {
        Self {
            latency,
            stream: Stream::new(seed, "network"),
            inboxes: (0..nodes).map(|_| Inbox::new()).collect(),
            wakeups: BinaryHeap::new(),
            outcomes: Vec::new(),
            counts: Counts::new(nodes),
            now: Instant::START,
            next_id: 0,
            next_order: 0,
            has_input_threads: true,
        }
    }

    /// The same network without Maelstrom's input threads. The fate of a message is then certain when
    /// it is sent: a dead receiver or a cut drops it first, and otherwise it arrives exactly when it is
    /// due, unless it is lost.
    pub fn without_input_threads(self) -> Self {
        Self { has_input_threads: false, ..self }
    }

    /// Sends a message and returns its number. Everything that is due until `now` happens before.
    ///
    /// # Panics
    ///
    /// If time goes backwards, or a node doesn't exist.
    pub fn send(
        &mut self,
        now: Instant,
        from: Address,
        to: Address,
        payload: M,
        conditions: &impl Conditions,
    ) -> u64 {
        let envelope = self.envelope(now, from, to, payload);
        let id = envelope.id;
        self.launch(envelope, conditions, |_, _| None::<()>);
        id
    }

    /// Numbers a message that is sent now.
    pub fn envelope(
        &mut self,
        now: Instant,
        from: Address,
        to: Address,
        payload: M,
    ) -> Envelope<M> {
        Envelope { id: self.number(), from, to, sent: now, due: now, is_copy: false, payload }
    }

    /// Sends a numbered message. Unless a message between nodes is dropped at once, `filter` may stop
    /// it. `filter` gets the link, and whether that link is whole and its receiver up. The message has
    /// had its random draw by then, so a filter changes the fate of no other message.
    pub fn launch<C>(
        &mut self,
        mut envelope: Envelope<M>,
        conditions: &impl Conditions,
        filter: impl FnOnce((usize, usize), bool) -> Option<C>,
    ) -> Launch<M, C> {
        let Envelope { from, to, sent: now, .. } = envelope;
        self.run(now, conditions);
        let (Address::Node(sender), Address::Node(receiver)) = (from, to) else {
            self.check(from);
            self.count(from, to).sent += 1;
            self.enqueue(envelope, conditions);
            return Launch::Single;
        };
        self.check(to);
        let chance = self.decide(sender, receiver, conditions);
        envelope.due = now + ms(chance.latency_ms);
        let fates = [
            (!self.has_input_threads && self.inboxes[receiver].is_down, DropReason::Down),
            (!self.has_input_threads && conditions.is_cut(sender, receiver), DropReason::Cut),
            (chance.is_lost, DropReason::Loss),
        ];
        if let Some((_, reason)) = fates.into_iter().find(|&(applies, _)| applies) {
            self.drop_for(reason, now, envelope);
            return Launch::Single;
        }
        let may_arrive = !self.is_down(receiver) && !conditions.is_cut(sender, receiver);
        if let Some(cause) = filter((sender, receiver), may_arrive) {
            self.count(from, to).dropped[DropReason::Loss as usize] += 1;
            return Launch::Stopped(cause, envelope);
        }
        let copy = chance.copy_latency_ms.map(|latency_ms| {
            let due = now + ms(latency_ms);
            Envelope { due, is_copy: true, ..envelope.clone() }
        });
        self.enqueue(envelope, conditions);
        let Some(copy) = copy else { return Launch::Single };
        self.count(from, to).duplicated += 1;
        self.enqueue(copy.clone(), conditions);
        Launch::Duplicated(copy)
    }

    /// The latency of messages that are sent now.
    pub fn latency(&self) -> Latency {
        self.latency
    }

    /// Whether a node has been killed, and not revived.
    pub fn is_down(&self, node: usize) -> bool {
        self.inboxes[node].is_down
    }

    /// Sets the latency of messages that are sent from now on.
    pub fn set_latency(&mut self, latency: Latency) {
        self.latency = latency;
    }

    /// Takes a number for a message that the host delivers itself.
    pub fn number(&mut self) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        id
    }

    /// When to call [`Self::advance`] next; `None` if nothing is in flight. A time in the past
    /// means at once.
    pub fn next_event(&self) -> Option<Instant> {
        if let Some(first) = self.outcomes.first() {
            return Some(first.at);
        }
        self.wakeups.peek().map(|Reverse((at, ..))| *at)
    }

    /// Lets everything happen that is due until `now`, and appends it to `outcomes`.
    ///
    /// # Panics
    ///
    /// If time goes backwards.
    pub fn advance(
        &mut self,
        now: Instant,
        conditions: &impl Conditions,
        outcomes: &mut Vec<Outcome<M>>,
    ) {
        self.run(now, conditions);
        outcomes.append(&mut self.outcomes);
    }

    /// A node has died. All messages to it are dropped until [`Self::revive`]. Messages from it
    /// stay in flight.
    ///
    /// # Panics
    ///
    /// If time goes backwards, or the node doesn't exist.
    pub fn kill(&mut self, now: Instant, node: usize, conditions: &impl Conditions) {
        self.run(now, conditions);
        let inbox = &mut self.inboxes[node];
        inbox.is_down = true;
        let mut dead: Vec<_> =
            inbox.taken.take().map(|(_, envelope)| envelope).into_iter().collect();
        while let Some((_, envelope)) = inbox.pop() {
            dead.push(envelope);
        }
        for envelope in dead {
            self.drop_for(DropReason::Down, now, envelope);
        }
        self.forget_void_wakeups();
    }

    /// A node is up again, with an empty queue.
    ///
    /// # Panics
    ///
    /// If the node doesn't exist.
    pub fn revive(&mut self, node: usize) {
        self.inboxes[node].is_down = false;
    }

    /// Removes and returns all messages in flight, in the order of sending. They don't count as
    /// dropped.
    pub fn drain(&mut self) -> Vec<Envelope<M>> {
        let mut all = Vec::new();
        for inbox in &mut self.inboxes {
            all.extend(inbox.taken.take());
            all.extend(std::iter::from_fn(|| inbox.pop()));
        }
        self.forget_void_wakeups();
        all.sort_unstable_by_key(|(order, _)| *order);
        all.into_iter().map(|(_, envelope)| envelope).collect()
    }

    /// The counts of the link from one node to another.
    ///
    /// # Panics
    ///
    /// If a node doesn't exist.
    pub fn link(&self, from: usize, to: usize) -> Count {
        self.counts.link(from, to)
    }

    /// The counts of all links between nodes.
    pub fn servers(&self) -> Count {
        self.counts.servers()
    }

    /// The counts of all messages from or to a client.
    pub fn clients(&self) -> Count {
        self.counts.clients
    }

    /// The node that has sent the most messages to nodes, or the first of several.
    pub fn hub(&self) -> usize {
        (0..self.inboxes.len())
            .min_by_key(|&node| Reverse(self.counts.from(node).sent))
            .unwrap_or_default()
    }

    /// The number of messages that wait for a node, including the one in its input thread.
    ///
    /// # Panics
    ///
    /// If the node doesn't exist.
    pub fn queued(&self, node: usize) -> usize {
        self.inboxes[node].len()
    }

    /// Draws the fate of a link's next message, and counts it as sent.
    fn decide(&mut self, from: usize, to: usize, conditions: &impl Conditions) -> Chance {
        let place = self.counts.link(from, to).sent;
        let link = (from as u64) << 32 | to as u64;
        let latency = self.latency.between(from, to);
        let chance = Chance::draw(latency, conditions, &mut self.stream, link, place);
        let count = self.counts.link_mut(from, to);
        count.sent += 1;
        count.reordered += u64::from(chance.is_reordered && !chance.is_lost);
        chance
    }

    fn enqueue(&mut self, envelope: Envelope<M>, conditions: &impl Conditions) {
        let now = self.now;
        let Address::Node(node) = envelope.to else {
            // Messages to clients have no latency, and no partition stops them.
            self.deliver(now, envelope);
            return;
        };
        self.check(envelope.to);
        let order = self.next_order;
        self.next_order += 1;
        let inbox = &mut self.inboxes[node];
        if inbox.is_down {
            self.drop_for(DropReason::Down, now, envelope);
        } else if inbox.len() >= QUEUE_MAX {
            self.drop_for(DropReason::Overflow, now, envelope);
        } else {
            let is_overtaken = |(_, taken): &mut (u64, Envelope<M>)| envelope.due < taken.due;
            if !self.has_input_threads
                && let Some((order, taken)) = inbox.taken.take_if(is_overtaken)
            {
                inbox.push(order, taken);
            }
            inbox.push(order, envelope);
            self.take_up(now, node, conditions);
        }
    }

    /// Simulates all input threads until `now`.
    fn run(&mut self, now: Instant, conditions: &impl Conditions) {
        assert!(now >= self.now, "time went back from {:?} to {now:?}", self.now);
        while let Some(&Reverse((at, order, node))) = self.wakeups.peek() {
            if at > now {
                break;
            }
            self.wakeups.pop();
            if let Some((_, envelope)) =
                self.inboxes[node].taken.take_if(|(taken, _)| *taken == order)
            {
                self.deliver(at, envelope);
                self.take_up(at, node, conditions);
            }
        }
        self.now = now;
    }

    /// A free input thread takes the message that is due next, and drops those from nodes that are
    /// cut off.
    fn take_up(&mut self, now: Instant, node: usize, conditions: &impl Conditions) {
        while self.inboxes[node].taken.is_none() {
            let Some((order, envelope)) = self.inboxes[node].pop() else {
                return;
            };
            let is_cut = match envelope.from {
                Address::Node(from) => self.has_input_threads && conditions.is_cut(from, node),
                Address::Client(_) => false,
            };
            if is_cut {
                self.drop_for(DropReason::Cut, now, envelope);
            } else if envelope.due <= now {
                self.deliver(now, envelope);
            } else {
                self.wakeups.push(Reverse((envelope.due, order, node)));
                self.inboxes[node].taken = Some((order, envelope));
            }
        }
    }

    fn deliver(&mut self, at: Instant, envelope: Envelope<M>) {
        self.count(envelope.from, envelope.to).delivered += 1;
        self.outcomes.push(Outcome { at, dropped: None, envelope });
    }

    fn drop_for(&mut self, reason: DropReason, at: Instant, envelope: Envelope<M>) {
        self.count(envelope.from, envelope.to).dropped[reason as usize] += 1;
        self.outcomes.push(Outcome { at, dropped: Some(reason), envelope });
    }

    fn count(&mut self, from: Address, to: Address) -> &mut Count {
        match (from, to) {
            (Address::Node(from), Address::Node(to)) => self.counts.link_mut(from, to),
            _ => &mut self.counts.clients,
        }
    }

    fn check(&self, address: Address) {
        if let Address::Node(node) = address {
            assert!(node < self.inboxes.len(), "node {node} is not one of {}", self.inboxes.len());
        }
    }

    /// Removes void entries, because [`Self::next_event`] would return their times.
    fn forget_void_wakeups(&mut self) {
        let inboxes = &self.inboxes;
        self.wakeups.retain(|Reverse((_, order, node))| {
            inboxes[*node].taken.as_ref().is_some_and(|(taken, _)| taken == order)
        });
    }
}

fn ms(count: u64) -> Duration {
    at_ms(count) - Instant::START
}
