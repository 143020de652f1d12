//! The deliveries that are certain already, because no new message is fast enough to change them.

use gossiper_core::Instant;

use super::{Address, Conditions, Envelope, Network, ms};

impl<M: Clone> Network<M> {
    /// A message between nodes that is sent at `now` or later isn't due before this time.
    pub fn certain_until(&self, now: Instant, conditions: &impl Conditions) -> Instant {
        let least_ms = f64::from(self.latency.least_ms()) * conditions.latency_factor();
        if conditions.reorder() > 0.0 { now } else { now + ms(least_ms as u64) }
    }

    /// The messages in flight to a node, each with the time of its delivery, if the conditions stay, and
    /// no new message is due earlier.
    pub fn deliveries(
        &self,
        node: usize,
        conditions: &impl Conditions,
    ) -> impl Iterator<Item = (Instant, &Envelope<M>)> {
        let inbox = &self.inboxes[node];
        let is_cut =
            move |from| matches!(from, Address::Node(from) if conditions.is_cut(from, node));
        let waiting = inbox.in_order().filter(move |it| !is_cut(it.from));
        let all = inbox.taken.iter().map(|(_, envelope)| envelope).chain(waiting);
        all.scan(self.now, |at, envelope| {
            *at = envelope.due.max(*at);
            Some((*at, envelope))
        })
    }
}
