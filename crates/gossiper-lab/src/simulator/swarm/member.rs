//! The machines of a swarm as players, whose every turn is checked.

use std::mem;
use std::time::Duration;

use gossiper_core::{Config, Input, Instant, Output};

use super::ledger::{Breach, Check, Found, Ledger};
use super::machine::Machine;
use super::trace::Spelled;
use super::zones::{Backbone, Passage};
use crate::simulator::packet::{Packet, input};
use crate::world::{Event, Player, Turn};

/// After this many turns, the acting node checks its own invariants. That check visits all values
/// and links, and takes as long as several turns. The number is prime, so that no cycle of turns hides a node.
const TURNS_PER_CHECK: u64 = 127;

/// Gets a line for each message and each fault.
pub type Trace<'a> = dyn FnMut(&str) + 'a;

/// A machine with its clock.
pub(super) struct Member<'a> {
    pub(super) machine: Box<dyn Machine>,
    pub(super) config: &'a Config,
    pub(super) is_hostile: bool,
    /// How far its clock is ahead.
    pub(super) ahead: Duration,
}

/// Sees what all members do.
pub(super) struct Watch<'a> {
    pub(super) trace: Option<&'a mut Trace<'a>>,
    pub(super) ledger: Ledger,
    /// The first broken promise. Nothing counts after it.
    pub(super) breach: Option<Breach>,
    /// The member that is handling an event.
    pub(super) acting: Option<usize>,
    /// The messages that members have sent, except for hostile ones.
    pub(super) messages: u64,
    backbone: Backbone<'a>,
    /// The messages that it has dropped.
    pub(super) dropped: u64,
    /// The turns of all members so far.
    turns: u64,
    /// Kept to reuse the memory.
    outputs: Vec<Output>,
}

impl<'a> Watch<'a> {
    pub(super) fn new(
        ledger: Ledger,
        backbone: Backbone<'a>,
        trace: Option<&'a mut Trace<'a>>,
    ) -> Self {
        Self {
            trace,
            ledger,
            breach: None,
            acting: None,
            messages: 0,
            backbone,
            dropped: 0,
            turns: 0,
            outputs: Vec::new(),
        }
    }

    /// Adds a line to the trace.
    pub(super) fn tell(&mut self, at: Instant, what: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace(&format!("{:>11.3} ms  {}", at.0 as f64 / 1e6, what()));
        }
    }

    pub(super) fn breach(&self, at: Instant, check: Check, what: String) -> Breach {
        Breach { check, at, node: self.acting, what }
    }

    pub(super) fn note(&mut self, at: Instant, found: Found) {
        if let Err((check, what)) = found {
            self.breach = Some(self.breach(at, check, what));
        }
    }
}

impl<'a> Member<'a> {
    /// Gives the machine an input.
    pub(super) fn give(&mut self, input: Input, turn: &mut Turn<'_, Self>) {
        let (now, node) = (turn.now, turn.node);
        if turn.shared.breach.is_some() {
            return;
        }
        turn.shared.acting = Some(node);
        let mut outputs = mem::take(&mut turn.shared.outputs);
        self.machine.handle(now + self.ahead, input, &mut outputs);
        turn.shared.turns += 1;
        if turn.shared.turns.is_multiple_of(TURNS_PER_CHECK) {
            self.check_invariants();
        }
        let found = turn.shared.ledger.on_turn(node, &*self.machine, &outputs, self.config);
        turn.shared.note(now, found);
        if turn.shared.breach.is_some() {
            return;
        }
        for output in outputs.drain(..) {
            if let Output::Send { to, id, dialect, message } = output {
                self.send(to.0 as usize, Packet { id, dialect, message }, turn);
            }
        }
        turn.shared.outputs = outputs;
        turn.shared.acting = None;
    }

    /// In a debug build, panics if the core's node in the machine contradicts itself.
    pub(super) fn check_invariants(&self) {
        if let Some(node) = self.machine.node() {
            node.check_invariants();
        }
    }

    fn send(&self, to: usize, packet: Packet, turn: &mut Turn<'_, Self>) {
        turn.shared.messages += u64::from(!self.is_hostile);
        let is_traced = turn.shared.trace.is_some();
        let spelled = is_traced.then(|| Spelled(&packet.message).to_string());
        let (now, node) = (turn.now, turn.node);
        let latency_ms = match turn.shared.backbone.pass(node, to, now) {
            // The swarm's nodes have all the bandwidth that they want.
            Passage::Free => turn.send(to, 0, packet),
            Passage::Queued(delay) => {
                turn.send_after(to, delay, packet);
                Some(delay.as_millis() as u64)
            }
            Passage::Lost => {
                turn.shared.dropped += 1;
                None
            }
        };
        turn.shared.tell(now, || {
            let fate = latency_ms.map_or("lost".into(), |ms| format!("{ms} ms"));
            format!("n{node} to n{to} ({fate}): {}", spelled.unwrap_or_default())
        });
    }
}

impl<'a> Player for Member<'a> {
    type Message = Packet;
    type Report = ();
    type Shared = Watch<'a>;

    fn handle(&mut self, event: Event<Packet>, turn: &mut Turn<'_, Self>) {
        self.give(input(event), turn);
    }

    fn next_wakeup(&self) -> Option<Instant> {
        let due = self.machine.next_wakeup()?;
        Some(Instant(due.0.saturating_sub(self.ahead.as_nanos() as u64)))
    }
}
