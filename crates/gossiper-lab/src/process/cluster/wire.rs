//! The network of a cluster: the lab's network, with faults that the owner chooses, and a way to
//! stop messages in flight.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use gossiper_core::Instant;

use super::tape::Ticket;
use crate::fault::Rules;
use crate::network::{Address, Conditions as _, Envelope, Latency, Network, Outcome};
use crate::recording::{Cause, Faults};

/// The memory for messages in flight, including held messages. Further messages are dropped.
const FLIGHT_BYTES_MAX: usize = 256 << 20;
/// The memory that a message takes besides its line, roughly.
const OVERHEAD_BYTES: usize = 256;

/// A message between nodes.
#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) ticket: Ticket,
    pub(super) from: usize,
    pub(super) to: usize,
    /// The line as it was printed.
    pub(super) line: Arc<[u8]>,
    /// The position of the body in the line.
    pub(super) body: Range<usize>,
}

/// The outcome of a message in the network.
#[derive(Debug)]
pub(super) enum Moved {
    /// It has arrived, with this `id` of the network.
    Delivered(u64, Message),
    Dropped(Cause, Message),
    Held(Message),
    Resumed(Message),
}

/// All messages in flight. Each is in exactly one of `network`, `held`, and `resumed`.
#[derive(Debug)]
pub(super) struct Wire {
    network: Network<Message>,
    pub(super) rules: Rules,
    /// For each message whose duplicate is in `network`: the duplicate's ticket.
    copies: BTreeMap<u64, Ticket>,
    latency: Latency,
    is_holding: bool,
    /// By number, so the oldest message is first.
    held: BTreeMap<u64, Envelope<Message>>,
    /// Messages that were held and travel on, in the order of their arrival.
    resumed: VecDeque<(Instant, Envelope<Message>)>,
    bytes: usize,
    moved: Vec<Moved>,
}

impl Wire {
    pub(super) fn new(nodes: usize, latency: Latency, seed: u64) -> Self {
        Self {
            network: Network::new(nodes, latency, seed),
            rules: Rules::default(),
            copies: BTreeMap::new(),
            latency,
            is_holding: false,
            held: BTreeMap::new(),
            resumed: VecDeque::new(),
            bytes: 0,
            moved: Vec::new(),
        }
    }

    /// Takes an `id` for a message that the cluster delivers itself.
    pub(super) fn id(&mut self) -> u64 {
        self.network.number()
    }

    pub(super) fn set_latency(&mut self, latency: Latency) {
        self.latency = latency;
        self.network.set_latency(latency);
    }

    pub(super) fn kill(&mut self, now: Instant, node: usize) {
        self.network.kill(now, node, &self.rules);
    }

    pub(super) fn revive(&mut self, node: usize) {
        self.network.revive(node);
    }

    /// If the network duplicates the message, `record_copy` gives the duplicate its number.
    pub(super) fn send(
        &mut self,
        now: Instant,
        message: Message,
        kind: &str,
        record_copy: impl FnOnce() -> Ticket,
    ) {
        let Message { ticket: Ticket { number, role, .. }, from, to, .. } = message;
        if self.rules.loses(from, to, kind, role) {
            self.moved.push(Moved::Dropped(Cause::Choice, message));
        } else if self.bytes > FLIGHT_BYTES_MAX {
            self.moved.push(Moved::Dropped(Cause::Overflow, message));
        } else {
            let (bytes, before) =
                (message.line.len() + OVERHEAD_BYTES, self.network.link(from, to));
            self.bytes += bytes;
            self.network.send(now, Address::Node(from), Address::Node(to), message, &self.rules);
            if self.network.link(from, to).duplicated > before.duplicated {
                self.bytes += bytes;
                self.copies.insert(number, record_copy());
            }
        }
    }

    /// Gives a duplicate that leaves the network its own number.
    fn renumber(&mut self, Envelope { is_copy, payload, .. }: &mut Envelope<Message>) {
        if *is_copy && let Some(own) = self.copies.remove(&payload.ticket.number) {
            payload.ticket = own;
        }
    }

    /// The time of the next event; `None` if nothing moves.
    pub(super) fn next_event(&self) -> Option<Instant> {
        let resumed = self.resumed.front().map(|(due, _)| *due);
        self.network.next_event().into_iter().chain(resumed).min()
    }

    /// Lets everything happen that is due, and returns what has happened since the last call.
    pub(super) fn advance(&mut self, now: Instant, is_up: impl Fn(usize) -> bool) -> Vec<Moved> {
        let mut outcomes = Vec::new();
        self.network.advance(now, &self.rules, &mut outcomes);
        for Outcome { dropped, mut envelope, .. } in outcomes {
            self.renumber(&mut envelope);
            match dropped {
                None if self.is_holding => self.stop(envelope),
                _ => self.end(envelope, dropped.map(Cause::from)),
            }
        }
        if self.is_holding {
            for mut envelope in self.network.drain() {
                self.renumber(&mut envelope);
                self.stop(envelope);
            }
        }
        while self.resumed.front().is_some_and(|(due, _)| *due <= now)
            && let Some((_, envelope)) = self.resumed.pop_front()
        {
            let Message { from, to, .. } = envelope.payload;
            let cut = self.rules.is_cut(from, to).then_some(Cause::Cut);
            self.end(envelope, cut.or((!is_up(to)).then_some(Cause::Down)));
        }
        std::mem::take(&mut self.moved)
    }

    fn stop(&mut self, envelope: Envelope<Message>) {
        self.moved.push(Moved::Held(envelope.payload.clone()));
        self.held.insert(envelope.payload.ticket.number, envelope);
    }

    fn end(&mut self, Envelope { id, payload, .. }: Envelope<Message>, cause: Option<Cause>) {
        self.bytes -= payload.line.len() + OVERHEAD_BYTES;
        self.moved.push(match cause {
            Some(cause) => Moved::Dropped(cause, payload),
            None => Moved::Delivered(id, payload),
        });
    }

    /// From the next call of [`Self::advance`] on, messages are held.
    pub(super) fn hold(&mut self) {
        self.is_holding = true;
        for (_, envelope) in std::mem::take(&mut self.resumed) {
            self.stop(envelope);
        }
    }

    pub(super) fn is_holding(&self) -> bool {
        self.is_holding
    }

    /// The held messages, the oldest first.
    pub(super) fn held(&self) -> impl Iterator<Item = &Message> {
        self.held.values().map(|envelope| &envelope.payload)
    }

    /// Lets a held message travel the second half of its way.
    pub(super) fn resume(&mut self, now: Instant, number: u64) {
        let Some(envelope) = self.held.remove(&number) else { return };
        let due = now + Duration::from_millis((self.latency.mean_ms / 2).into());
        let due = self.resumed.back().map_or(due, |(last, _)| due.max(*last));
        self.moved.push(Moved::Resumed(envelope.payload.clone()));
        self.resumed.push_back((due, envelope));
    }

    /// Whether a message that was held is still on its way.
    pub(super) fn has_resumed(&self) -> bool {
        !self.resumed.is_empty()
    }

    pub(super) fn drop_held(&mut self, number: u64) {
        if let Some(envelope) = self.held.remove(&number) {
            self.end(envelope, Some(Cause::Choice));
        }
    }

    /// Stops holding, and lets all held messages travel on.
    pub(super) fn release(&mut self, now: Instant) {
        self.is_holding = false;
        while let Some(&number) = self.held.keys().next() {
            self.resume(now, number);
        }
    }

    pub(super) fn faults(&self, names: &[String]) -> Faults {
        Faults {
            hold: self.is_holding,
            latency: self.latency.mean_ms,
            ..self.rules.recorded(names)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::dialect::Role;
    use crate::fault::Rule;

    proptest! {
        #[test]
        fn every_message_ends_once_and_none_passes_a_hold(
            steps in prop::collection::vec((0..8_u8, 0..3_usize, 0..3_usize), 0..200),
            mean_ms in 0..30_u32,
        ) {
            let mut wire = Wire::new(3, Latency { mean_ms, ..Latency::default() }, 1);
            wire.rules.add(Rule::Duplicate(0.3));
            let (mut now, mut sent) = (Instant::START, 0);
            let (mut ended, mut stepped) = (BTreeSet::new(), BTreeSet::new());
            let ticket = |number| Ticket { number, role: Role::Push, is_skipped: false };
            let finish = [(4, 0, 0), (7, 0, 0), (7, 0, 0), (7, 0, 0), (7, 0, 0)];
            for (step, from, to) in steps.into_iter().chain(finish) {
                let held = wire.held().nth(from).map(|message| message.ticket.number);
                match (step, held) {
                    (0 | 1, _) => {
                        sent += 1;
                        let (line, body) = (Arc::from(&b"{}"[..]), 0..2);
                        let message =
                            Message { ticket: ticket(sent), from, to, line, body };
                        wire.send(now, message, "", || {
                            sent += 1;
                            ticket(sent)
                        });
                    }
                    (2, Some(number)) => wire.drop_held(number),
                    (3, Some(number)) => {
                        stepped.insert(number);
                        wire.resume(now, number);
                    }
                    (4, _) => wire.release(now),
                    (5, _) => {
                        stepped.clear();
                        wire.hold();
                    }
                    (6, _) => wire.rules.add(Rule::Cut(from, to)),
                    _ => now = now + Duration::from_millis(10),
                }
                for moved in wire.advance(now, |_| true) {
                    if let Moved::Delivered(_, message) = &moved {
                        prop_assert!(!wire.is_holding() || stepped.contains(&message.ticket.number));
                    }
                    if let Moved::Delivered(_, message) | Moved::Dropped(_, message) = moved {
                        prop_assert!(ended.insert(message.ticket.number));
                    }
                }
            }
            prop_assert_eq!((ended.len() as u64, wire.bytes), (sent, 0));
        }
    }
}
