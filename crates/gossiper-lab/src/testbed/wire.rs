//! The one network under every command: it carries messages under the [`Faults`] in force, can stop them
//! in flight, and reports each step as an [`Event`].

mod changes;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossiper_core::Instant;

use super::event::{Event, Faults, Key, MessageEvent, Transition, key};
use crate::network::{Address, Conditions as _, DropReason, Envelope, Launch, Network, Outcome};
use crate::testbed::{Content, ContentFilter};

/// A limit for the memory of the messages in flight, including held messages.
#[derive(Debug)]
struct Memory<M> {
    size_of: fn(&M) -> usize,
    bytes: usize,
    bytes_max: usize,
}

/// All messages in flight. Each is in exactly one of `network`, `held`, and `resumed`.
///
/// A message begins with [`Self::begin`]. The owner records that event, and learns from it what the
/// message means. Then it lets the wire [carry](Self::carry) the message, or [bypasses](Self::bypass)
/// the network. All further events come from [`Self::advance`] or [`Self::take_events`]. The wire
/// has no clock, and the owner writes a delivered message to its node.
#[derive(Debug)]
pub(crate) struct Wire<M> {
    network: Network<M>,
    filter: ContentFilter,
    memory: Memory<M>,
    faults: Faults,
    held: BTreeMap<Key, Envelope<M>>,
    /// Messages that were held and travel on, in the order of their arrival.
    resumed: VecDeque<(Instant, Envelope<M>)>,
    /// The events that the owner hasn't taken yet.
    events: Vec<Event<M>>,
    /// Empty between calls; kept for its allocation.
    outcomes: Vec<Outcome<M>>,
}

impl<M: Clone> Wire<M> {
    pub(crate) fn new(network: Network<M>) -> Self {
        Self {
            faults: Faults { latency: network.latency(), ..Faults::default() },
            network,
            filter: ContentFilter::default(),
            memory: Memory { size_of: |_| 0, bytes: 0, bytes_max: usize::MAX },
            held: BTreeMap::new(),
            resumed: VecDeque::new(),
            events: Vec::new(),
            outcomes: Vec::new(),
        }
    }

    /// The same wire, which drops further messages while those in flight take more memory than this.
    pub(crate) fn with_memory(self, bytes_max: usize, size_of: fn(&M) -> usize) -> Self {
        Self { memory: Memory { size_of, bytes: 0, bytes_max }, ..self }
    }

    /// The queues and the counts.
    pub(crate) fn network(&self) -> &Network<M> {
        &self.network
    }

    /// Takes an `id` for a line that is no part of the stream, such as a probe.
    pub(crate) fn number(&mut self) -> u64 {
        self.network.number()
    }

    /// The first event of a message.
    pub(crate) fn begin(
        &mut self,
        at: Instant,
        from: Address,
        to: Address,
        payload: M,
    ) -> MessageEvent<M> {
        MessageEvent {
            at,
            transition: Transition::Sent,
            envelope: self.network.envelope(at, from, to, payload),
        }
    }

    /// Delivers a message at once, whatever the faults are. Returns its last event.
    pub(crate) fn bypass(&self, sent: MessageEvent<M>) -> MessageEvent<M> {
        MessageEvent { transition: Transition::Delivered, ..sent }
    }

    /// Puts a message on the network. Returns the first event of its duplicate, if it gets one.
    pub(crate) fn carry(
        &mut self,
        MessageEvent { at, envelope, .. }: MessageEvent<M>,
        content: &Content<'_>,
    ) -> Option<MessageEvent<M>> {
        let (size, is_full) =
            ((self.memory.size_of)(&envelope.payload), self.memory.bytes > self.memory.bytes_max);
        self.memory.bytes += size;
        let rules = &self.faults.rules;
        let filter = |link, may_arrive| {
            self.filter
                .stops(rules, link, may_arrive, content)
                .or(is_full.then_some(DropReason::Overflow))
        };
        match self.network.launch(envelope, rules, filter) {
            Launch::Single => None,
            Launch::Stopped(cause, envelope) => {
                self.finish(at, envelope, Some(cause));
                None
            }
            Launch::Duplicated(envelope) => {
                self.memory.bytes += size;
                Some(MessageEvent { at, transition: Transition::Sent, envelope })
            }
        }
    }

    /// When to call [`Self::advance`] next; `None` if nothing moves.
    pub(crate) fn next_event(&self) -> Option<Instant> {
        let resumed = self.resumed.front().map(|(due, _)| *due);
        let untaken = self.events.iter().find_map(|event| match event {
            Event::Message(it) => Some(it.at),
            Event::Change(_) => None,
        });
        [untaken, self.network.next_event(), resumed].into_iter().flatten().min()
    }

    /// Lets everything happen that is due, and appends what has happened since the last call.
    pub(crate) fn advance(&mut self, now: Instant, events: &mut Vec<Event<M>>) {
        let mut outcomes = std::mem::take(&mut self.outcomes);
        self.network.advance(now, &self.faults.rules, &mut outcomes);
        for Outcome { at, dropped, envelope } in outcomes.drain(..) {
            match dropped {
                None if self.faults.is_holding => self.put_on_hold(at, envelope),
                _ => self.finish(at, envelope, dropped),
            }
        }
        self.outcomes = outcomes;
        if self.faults.is_holding {
            self.network.drain().into_iter().for_each(|envelope| self.put_on_hold(now, envelope));
        }
        while let Some((due, envelope)) = self.resumed.pop_front_if(|(due, _)| *due <= now) {
            let cause = match (envelope.from, envelope.to) {
                (Address::Node(from), Address::Node(to)) if self.faults.rules.is_cut(from, to) => {
                    Some(DropReason::Cut)
                }
                (_, Address::Node(to)) if self.network.is_down(to) => Some(DropReason::Down),
                _ => None,
            };
            self.finish(due, envelope, cause);
        }
        events.append(&mut self.events);
    }

    /// The events since the last call, or since [`Self::advance`]. No message moves.
    pub(crate) fn take_events(&mut self) -> Vec<Event<M>> {
        std::mem::take(&mut self.events)
    }

    fn report(&mut self, at: Instant, transition: Transition, envelope: Envelope<M>) {
        self.events.push(Event::Message(MessageEvent { at, transition, envelope }));
    }

    /// Removes the messages that are on the network at the end of a run, the oldest first.
    pub(crate) fn abandon(&mut self) -> Vec<Envelope<M>> {
        self.network.drain()
    }

    fn put_on_hold(&mut self, at: Instant, envelope: Envelope<M>) {
        self.report(at, Transition::Held, envelope.clone());
        self.held.insert(key(&envelope), envelope);
    }

    fn finish(&mut self, at: Instant, envelope: Envelope<M>, cause: Option<DropReason>) {
        self.memory.bytes -= (self.memory.size_of)(&envelope.payload);
        self.report(at, cause.map_or(Transition::Delivered, Transition::Dropped), envelope);
    }

    /// From the next call of [`Self::advance`] on, messages are held. The host knows whether the nodes' clocks stand still.
    pub(crate) fn hold(&mut self, now: Instant, is_frozen: bool) {
        (self.faults.is_holding, self.faults.is_frozen) = (true, is_frozen);
        self.report_faults();
        for (_, envelope) in std::mem::take(&mut self.resumed) {
            self.put_on_hold(now, envelope);
        }
    }

    /// The held messages, the oldest first.
    pub(crate) fn held(&self) -> impl Iterator<Item = &Envelope<M>> {
        self.held.values()
    }

    /// Lets a held message travel the second half of its way.
    pub(crate) fn resume(&mut self, now: Instant, key: Key) {
        let Some(envelope) = self.held.remove(&key) else { return };
        let due = now + Duration::from_millis((self.network.latency().mean_ms / 2).into());
        let due = self.resumed.back().map_or(due, |(last, _)| due.max(*last));
        self.report(now, Transition::Resumed, envelope.clone());
        self.resumed.push_back((due, envelope));
    }

    /// Whether a message that was held is still on its way.
    pub(crate) fn has_resumed(&self) -> bool {
        !self.resumed.is_empty()
    }

    pub(crate) fn drop_held(&mut self, now: Instant, key: Key) {
        if let Some(envelope) = self.held.remove(&key) {
            self.finish(now, envelope, Some(DropReason::Choice));
        }
    }

    /// Stops holding, and lets all held messages travel on.
    pub(crate) fn release(&mut self, now: Instant) {
        (self.faults.is_holding, self.faults.is_frozen) = (false, false);
        self.report_faults();
        while let Some(&key) = self.held.keys().next() {
            self.resume(now, key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::fault::{Lose, Rule};
    use crate::network::Latency;

    proptest! {
        #[test]
        fn every_message_begins_and_ends_once_and_none_passes_a_hold(
            steps in prop::collection::vec((0..9_u8, 0..3_usize, 0..3_usize), 0..200),
            mean_ms in 0..30_u32,
        ) {
            let network = Network::new(3, Latency { mean_ms, ..Latency::default() }, 1);
            let mut wire = Wire::new(network).with_memory(20, |()| 1);
            wire.change_rules(|rules| rules.add(Rule::Duplicate(0.3)));
            let (mut now, mut events) = (Instant::START, Vec::new());
            let (mut flying, mut stepped) = (BTreeSet::new(), BTreeSet::new());
            let finish = [(4, 0, 0), (8, 0, 0), (8, 0, 0), (8, 0, 0), (8, 0, 0)];
            for (step, from, to) in steps.into_iter().chain(finish) {
                let held = wire.held().nth(from).map(key);
                match (step, held) {
                    (0 | 1, _) => {
                        let sent = wire.begin(now, Address::Node(from), Address::Node(to), ());
                        events.push(Event::Message(sent.clone()));
                        events.extend(wire.carry(sent, &Content::UNKNOWN).map(Event::Message));
                    }
                    (2, Some(key)) => wire.drop_held(now, key),
                    (3, Some(key)) => {
                        stepped.insert(key);
                        wire.resume(now, key);
                    }
                    (4, _) => wire.release(now),
                    (5, _) => {
                        stepped.clear();
                        wire.hold(now, false);
                    }
                    (6, _) => wire.change_rules(|rules| rules.add(Rule::Cut(from, to))),
                    (7, _) => {
                        let lose = Lose { from: Some(from), to: Some(to), ..Lose::default() };
                        wire.change_rules(|rules| rules.add(Rule::Lose(lose)));
                    }
                    _ => now = now + Duration::from_millis(10),
                }
                wire.advance(now, &mut events);
                for event in events.drain(..) {
                    let Event::Message(MessageEvent { transition, envelope, .. }) = event else { continue };
                    let key = key(&envelope);
                    prop_assert!(transition != Transition::Delivered || !wire.faults.is_holding || stepped.contains(&key));
                    let is_in_order = match transition {
                        Transition::Sent => flying.insert(key),
                        Transition::Held | Transition::Resumed => flying.contains(&key),
                        Transition::Delivered | Transition::Dropped(_) => flying.remove(&key),
                    };
                    prop_assert!(is_in_order, "{:?} of {:?}", transition, key);
                }
            }
            prop_assert_eq!((flying.len(), wire.memory.bytes), (0, 0));
        }
    }
}
