//! The time after the final reads, in which nodes keep running only for trials.
//!
//! The run's own clock stands still, and its records are closed. Messages between nodes still travel, but nothing counts
//! them. Whatever else a node does is ignored, even a crash, because the trial may have caused it. So an epilogue changes
//! the results only if it proves that values circle, or if the user interrupts it.

use gossiper_core::Instant;

use crate::network::{Address, Envelope};
use crate::run::message::Message;
use crate::run::phases::LAST_PHASE_MAX;
use crate::run::{Order, Phase, Run};
use crate::testbed::{Cause, Content, Event, MessageEvent, Transition};

/// A running epilogue. For the host, it is a part of [`Phase::Final`].
#[derive(Debug)]
pub(in crate::blackbox::run) struct Epilogue {
    pub(super) now: Instant,
    deadline: Instant,
}

impl Run {
    /// Lets a run that has just ended go on, if there is a suspect.
    pub(in crate::blackbox::run) fn begin_epilogue(&mut self) {
        let Some(last_reads) = self.phases.last_reads.filter(|_| self.cut.is_none()) else {
            return;
        };
        let remembered = self.circling.suspects.remembered.values();
        let suspects: Vec<_> = remembered.map(|(_, suspect)| suspect.clone()).collect();
        let epilogue = Epilogue { now: self.now, deadline: last_reads + LAST_PHASE_MAX };
        if suspects.is_empty() || epilogue.deadline <= self.now {
            return;
        }
        for Envelope { from, to, payload, .. } in self.close_journal() {
            self.send_unrecorded(from, to, payload);
        }
        (self.epilogue, self.phase) = (Some(epilogue), Phase::Final);
        self.begin_trials(suspects);
    }

    /// When the epilogue ends, unless a node forwards a burst before.
    fn end_of(&self, epilogue: &Epilogue) -> Instant {
        self.circling.next_due().map_or(epilogue.now, |due| due.min(epilogue.deadline))
    }

    /// The next event of the epilogue; `None` outside of it.
    pub(in crate::blackbox::run) fn next_in_epilogue(&self) -> Option<Instant> {
        let epilogue = self.epilogue.as_ref().filter(|_| self.phase != Phase::Over)?;
        let end = self.end_of(epilogue);
        Some(self.wire.next_event().map_or(end, |next| next.min(end)).max(epilogue.now))
    }

    /// Lets everything happen that is due in the epilogue until `now`.
    pub(in crate::blackbox::run) fn advance_epilogue(&mut self, now: Instant) {
        while let Some(at) = self.next_in_epilogue().filter(|&at| at <= now) {
            self.set_epilogue_time(at);
            let mut events = Vec::new();
            self.wire.advance(at, &mut events);
            for event in events {
                self.deliver_unrecorded(event);
            }
            if self.epilogue.as_ref().is_some_and(|epilogue| self.end_of(epilogue) <= at) {
                self.end_epilogue();
            }
        }
        self.set_epilogue_time(now);
    }

    fn set_epilogue_time(&mut self, now: Instant) {
        if let Some(epilogue) = &mut self.epilogue {
            epilogue.now = now;
        }
    }

    /// Ends the epilogue, if there is one, and leaves the results as they are.
    pub(in crate::blackbox::run) fn end_epilogue(&mut self) {
        if self.epilogue.is_some() {
            self.phase = Phase::Over;
        }
    }

    /// A node has printed a line in the epilogue.
    pub(in crate::blackbox::run) fn route_unrecorded(
        &mut self,
        now: Instant,
        node: usize,
        line: &[u8],
    ) {
        if let Ok((message, _, Address::Node(dest))) = self.read_line(now, node, line) {
            self.send_or_hold((node, dest), message);
        }
    }

    pub(super) fn send_unrecorded(&mut self, from: Address, to: Address, message: Message) {
        let sent = self.wire.begin(self.trial_time(), from, to, message);
        self.wire.carry(sent, &Content::UNKNOWN);
    }

    fn deliver_unrecorded(&mut self, event: Event<Message>) {
        let Event::Message(MessageEvent { at, transition, envelope }) = event else { return };
        if transition == Transition::Dropped(Cause::Overflow) {
            return self.end_epilogue();
        }
        let Envelope { id, from: sender, to, payload: message, .. } = envelope;
        let (Address::Node(from), Address::Node(to), Transition::Delivered) =
            (sender, to, transition)
        else {
            return;
        };
        let line = self.line(id, sender, to, &message);
        self.orders.push(Order::Write { node: to, due: None, line });
        let reading = &message.reading;
        self.dialect.on_delivered(at - Instant::START, (from, to), reading, !reading.is_reply);
    }
}
