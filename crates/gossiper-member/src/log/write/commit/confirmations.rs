//! Answers that wait until the keys show a change.

use std::time::{Duration, Instant};

use gossiper_core::{NodeId, RumorId};

use crate::format::packet::KeyState;
use crate::log::write::Writer;

/// A member repeats its question each second, so an answer needn't wait much longer.
const KEPT_FOR: Duration = Duration::from_secs(2);

/// A packet that leaves when a change is no longer hidden, or when its key has a state that is at least as new.
#[derive(Debug)]
pub struct Confirmation<P> {
    /// The change. By the end of the batch, the log must hold its message, or `Log::has_applied` must be true.
    pub id: RumorId,
    /// The key's state at the member that asks.
    pub key: KeyState,
    /// The peer that gets the packet.
    pub to: NodeId,
    /// The packet.
    pub packet: P,
}

/// The confirmations that wait, each with the time at which the worker has got it.
pub(super) struct Confirmations<P>(Vec<(Instant, Confirmation<P>)>);

impl<P> Confirmations<P> {
    pub(super) fn new() -> Self {
        Self(Vec::new())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds new confirmations, and drops those that have waited too long.
    pub(super) fn add(&mut self, new: Vec<Confirmation<P>>, now: Instant) {
        let expired = self.0.partition_point(|&(since, _)| since + KEPT_FOR < now);
        self.0.drain(..expired);
        self.0.extend(new.into_iter().map(|confirmation| (now, confirmation)));
    }

    /// Takes the packets that may leave. The writer must have written everything that it has staged, and synced all changes.
    pub(super) fn take_due(&mut self, writer: &Writer) -> Vec<(NodeId, P)> {
        let is_due = |(_, Confirmation { id, key, .. }): &mut (Instant, Confirmation<P>)| {
            !writer.is_hidden(*id) || writer.log().has_applied(*id, key)
        };
        self.0.extract_if(.., is_due).map(|(_, it)| (it.to, it.packet)).collect()
    }
}
