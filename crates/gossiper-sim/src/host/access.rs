//! The links that connect machines to the network, each with its own rates.
//!
//! The datagrams from one machine to another form a *flow*, and leave in order. Flows share an uplink or a downlink as
//! congestion control would make them: equally, and what one flow can't use goes to the others (max-min fairness). So a long
//! packet to a slow peer takes only that peer's rate from the sender's uplink, and blocks no packet to another peer.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossiper_core::Instant;

use crate::scenario::Link;

/// A rate of 1 kbit/s carries one of these units per ns, so the arithmetic needs no fractions.
const UNITS_PER_BYTE: u64 = 8_000_000;

/// A sender and a receiver.
type Pair = (usize, usize);

struct Flow<T> {
    /// The datagrams, each with the units that it has yet to send. It is never empty.
    queue: VecDeque<(u64, T)>,
    /// The flow's present share, which is at least 1.
    kbit: u64,
}

/// Delays datagrams by the time that they need on the links. The latency comes on top.
pub(crate) struct Access<T> {
    /// By machine. If it is empty, machines have no links of their own.
    links: Vec<Link>,
    flows: BTreeMap<Pair, Flow<T>>,
    /// The time up to which the flows have advanced.
    now: Instant,
}

impl<T> Access<T> {
    pub(crate) fn new(links: Vec<Link>) -> Self {
        Self { links, flows: BTreeMap::new(), now: Instant::START }
    }

    pub(super) fn has_links(&self) -> bool {
        !self.links.is_empty()
    }

    /// The latency that the links of two machines add.
    pub(super) fn delay(&self, (from, to): Pair) -> Duration {
        let delay_ms = |machine: usize| self.links.get(machine).map_or(0, |link| link.delay_ms);
        Duration::from_millis((delay_ms(from) + delay_ms(to)).into())
    }

    pub(super) fn push(&mut self, pair: Pair, bytes: u64, datagram: T, now: Instant) {
        self.advance(now);
        let flow = self.flows.entry(pair).or_insert(Flow { queue: VecDeque::new(), kbit: 1 });
        flow.queue.push_back((bytes * UNITS_PER_BYTE, datagram));
        if flow.queue.len() == 1 {
            self.share();
        }
    }

    /// When the next datagram has passed both links.
    pub(crate) fn next_done(&self) -> Option<Instant> {
        let nanos = self.flows.values().map(|flow| flow.queue[0].0.div_ceil(flow.kbit)).min()?;
        Some(self.now + Duration::from_nanos(nanos))
    }

    /// Takes a datagram that has passed. The caller must not let the time go beyond [`next_done`](Self::next_done).
    pub(super) fn pop(&mut self, now: Instant) -> Option<(Pair, T)> {
        self.advance(now);
        let (&pair, flow) = self.flows.iter_mut().find(|(_, flow)| flow.queue[0].0 == 0)?;
        let (_, datagram) = flow.queue.pop_front()?;
        if flow.queue.is_empty() {
            self.flows.remove(&pair);
            self.share();
        }
        Some((pair, datagram))
    }

    fn advance(&mut self, now: Instant) {
        let nanos = (now - self.now).as_nanos() as u64;
        self.now = now;
        for flow in self.flows.values_mut() {
            let (units, _) = &mut flow.queue[0];
            *units = units.saturating_sub(nanos * flow.kbit);
        }
    }

    /// Gives each flow its rate. The link with the least rate per flow decides its flows first, and they leave the rest of their
    /// other links to the remaining flows.
    fn share(&mut self) {
        let ports = |&(from, to): &Pair| [2 * from, 2 * to + 1];
        let rates = self.links.iter().flat_map(|link| [link.up_kbit, link.down_kbit]);
        let mut spare_kbit = Vec::from_iter(rates);
        let mut users = vec![0; spare_kbit.len()];
        self.flows.keys().flat_map(ports).for_each(|port| users[port] += 1);
        let mut undecided = Vec::from_iter(&mut self.flows);
        loop {
            let used = (0..users.len()).filter(|&port| users[port] > 0);
            let shares = used.map(|port| (spare_kbit[port] / users[port], port));
            let Some((kbit, bottleneck)) = shares.min() else { return };
            for (pair, flow) in undecided.extract_if(.., |it| ports(it.0).contains(&bottleneck)) {
                flow.kbit = kbit.max(1);
                for port in ports(pair) {
                    spare_kbit[port] -= kbit;
                    users[port] -= 1;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends datagrams at once, each with its size in kB. Returns the ms after which each has passed.
    fn passed_ms(rates_mbit: &[(u64, u64)], datagrams: &[(Pair, u64)]) -> Vec<u64> {
        let link = |&(up, down)| Link { up_kbit: up * 1_000, down_kbit: down * 1_000, delay_ms: 0 };
        let mut access = Access::new(rates_mbit.iter().map(link).collect());
        for (index, &(pair, kilobytes)) in datagrams.iter().enumerate() {
            access.push(pair, kilobytes * 1_000, index, Instant::START);
        }
        let mut times = vec![u64::MAX; datagrams.len()];
        while let Some(now) = access.next_done() {
            let (_, index) = access.pop(now).unwrap();
            times[index] = now.0 / 1_000_000;
        }
        times
    }

    #[test]
    fn the_slower_end_decides_in_each_direction() {
        assert_eq!(passed_ms(&[(1, 8), (4, 2)], &[((0, 1), 10), ((1, 0), 10)]), [80, 20]);
    }

    #[test]
    fn flows_share_an_uplink_or_a_downlink_until_one_ends() {
        let links = [(8, 8); 3];
        assert_eq!(passed_ms(&links, &[((0, 1), 10), ((0, 2), 30)]), [20, 40]);
        assert_eq!(passed_ms(&links, &[((1, 0), 10), ((2, 0), 30)]), [20, 40]);
    }

    #[test]
    fn a_slow_peer_leaves_the_rest_of_the_uplink_to_the_others() {
        let links = [(9, 9), (1, 1), (100, 100)];
        assert_eq!(passed_ms(&links, &[((0, 1), 100), ((0, 2), 10)]), [800, 10]);
    }

    #[test]
    fn a_small_datagram_waits_behind_a_large_one_to_the_same_peer() {
        assert_eq!(passed_ms(&[(8, 8); 2], &[((0, 1), 50), ((0, 1), 1)]), [50, 51]);
    }
}
