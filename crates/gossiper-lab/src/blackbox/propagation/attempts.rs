//! When nodes tried to pass each value on. This tells an orphaned value from a lost one.
//!
//! The ideal protocol knows all faults in advance, and a real node doesn't. So a node isn't to blame
//! for a value that dies with it if it sent the value in time, and was still repeating it at the kill.

use std::time::Duration;

use gossiper_core::Instant;

use super::timeline::NEVER;
use super::{Conditions, HOLD_BACK_MAX};

/// How much longer than a round trip a node may wait for an acknowledgement before it first repeats a
/// value. This is TCP's first time-out (RFC 6298), and the usual interval of gossip rounds.
const RETRY_MAX: Duration = Duration::from_secs(1);

/// The messages that have carried each value. Takes a byte per value and node.
#[derive(Clone, Debug)]
pub(super) struct Attempts {
    /// For value v at index v: when a node first sent it, and when one last did.
    sent: Vec<Option<(Instant, Instant)>>,
    /// For each node, and value v at index v: whether the node was given it since its last start.
    given: Vec<Vec<bool>>,
}

impl Attempts {
    pub(super) fn new(nodes: u32) -> Self {
        Self { sent: Vec::new(), given: vec![Vec::new(); nodes as usize] }
    }

    /// A client or a peer has given the node a value.
    pub(super) fn on_given(&mut self, node: u32, value: u32) {
        *slot(&mut self.given[node as usize], value) = true;
    }

    /// A node has sent a peer a number. Unless the node has that value, the number means something else.
    pub(super) fn on_sent(&mut self, node: u32, value: u32, at: Instant) {
        if has(&self.given[node as usize], value) {
            slot(&mut self.sent, value).get_or_insert((at, at)).1 = at;
        }
    }

    pub(super) fn on_kill(&mut self, node: u32) {
        self.given[node as usize].clear();
    }

    /// The spans of time in which a message with the value was overdue, each with its start and its end.
    /// `origin` has had the value from `since` on.
    pub(super) fn overdue(
        &self,
        conditions: &Conditions,
        value: u32,
        (origin, since): (u32, Instant),
    ) -> Vec<(Instant, Instant)> {
        // A paused node can't send, so its deadlines wait for it.
        let after = |at, time| conditions.paused().after_time_outside(origin, at, time);
        let first_due = after(since, HOLD_BACK_MAX);
        // If a node that was never killed has had a copy, no fault explains that the value is gone.
        let has_got_through = self.given.iter().any(|given| has(given, value));
        let sent = self.sent.get(value as usize).copied().flatten();
        let Some((first, last)) = sent.filter(|_| !has_got_through) else {
            return vec![(first_due, NEVER)];
        };
        let latency = conditions.latencies(last).next().map_or(Duration::ZERO, |(.., mean)| mean);
        // The time that the node has been trying is added, so that it may double its time-outs.
        let patience = RETRY_MAX + latency * 2 + (last - first);
        vec![(first_due, first), (after(last, patience), NEVER)]
    }
}

fn has(given: &[bool], value: u32) -> bool {
    given.get(value as usize) == Some(&true)
}

fn slot<T: Default>(list: &mut Vec<T>, value: u32) -> &mut T {
    let place = value as usize;
    if list.len() <= place {
        list.resize_with(place + 1, T::default);
    }
    &mut list[place]
}
