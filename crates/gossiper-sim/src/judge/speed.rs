//! Compares delays and traffic with the physical minimum.
//!
//! A write needs at least the direct latency to a receiver. Before that, the slower of the two links must carry its payload, and
//! those of its publisher's earlier writes, because their order is guaranteed. Each downlink must carry each payload once.
//!
//! A scenario's [bounds](crate::Bounds) say how close a run must come. Without bounds, a run that has no incidents gets generous
//! budgets. Only the scenario's own writes are measured, and not those that follow when the cluster has settled.

use std::collections::BTreeMap;

use super::{Guarantee, Judge, Node};
use crate::acts::Does;
use crate::bounds::{Bound, Figure};
use crate::scenario::Kind;

/// What nodes write before they have met travels by anti-entropy, and their later writes wait for it. That is over by this time.
const FORMING_MS: u64 = 5_000;
/// A delay's budget has this time for the nodes' timers, and this many round trips with a write to the disk each.
const TIMERS_MS: u64 = 1_000;
const TRIPS: u64 = 4;
/// How often a downlink may carry each message.
const COPIES: u64 = 3;
/// How many bytes a node may receive from each member: to join, and then per second.
const JOIN_BYTES: u64 = 10_000;
const IDLE_BYTES: u64 = 500;

/// A message or an act, by its number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Written {
    Message(usize),
    Act(usize),
}

#[derive(Debug)]
struct Timed {
    at: u64,
    by: usize,
    /// The least delay to each machine.
    minimum_ms: Vec<u64>,
    /// How much of [`Load::relay_us`] was over before this write. The rest may share a link with it.
    relayed_us: u64,
}

/// The writes of a run, and the load that they put on the links.
#[derive(Debug, Default)]
pub(super) struct Load {
    /// Whether all nodes have been connected and caught up. Only later writes are timed.
    is_formed: bool,
    timed: BTreeMap<Written, Timed>,
    /// The [fills](Does::Fill) that each machine doesn't show yet.
    awaited: BTreeMap<usize, Vec<usize>>,
    /// Until when the path from one machine to another is busy with the first one's payloads, in µs.
    busy_until_us: BTreeMap<(usize, usize), u64>,
    /// How long the slowest link would need to relay all writes so far to all members, and when it would be done.
    relay_us: u64,
    congested_until_us: u64,
    /// The size of each machine's payloads, and of all messages with their headers.
    payload_bytes: BTreeMap<usize, u64>,
    message_bytes: u64,
}

impl Judge<'_> {
    /// A client has written messages of this size, of which `payload` bytes must reach every node.
    pub(super) fn on_write(&mut self, written: Written, by: usize, payload: u64, bytes: u64) {
        let Some(mut load) = self.load.take() else { return };
        let (members, now_us) = (self.running().count(), self.now * 1_000);
        let is_ready = |(machine, node): (usize, &Node)| {
            node.peers.len() + 1 == members && self.says_caught_up(machine)
        };
        load.is_formed = load.is_formed || self.running().all(is_ready);
        *load.payload_bytes.entry(by).or_default() += payload;
        load.message_bytes += bytes;

        let relayed = bytes * (members as u64).saturating_sub(1);
        let relay_us = self.scenario.worst_path().transfer_ms(1_000 * relayed);
        load.congested_until_us = load.congested_until_us.max(now_us) + relay_us;
        load.relay_us += relay_us;
        let relayed_us = load.relay_us - (load.congested_until_us - now_us);
        let minimum_ms = Vec::from_iter((0..self.nodes.len()).map(|to| {
            let path = self.scenario.path(by, to);
            let busy_until_us = load.busy_until_us.entry((by, to)).or_default();
            *busy_until_us = now_us.max(*busy_until_us) + path.transfer_ms(1_000 * payload);
            (*busy_until_us - now_us) / 1_000 + path.shortest_ms
        }));
        if load.is_formed && self.now >= FORMING_MS {
            load.timed.insert(written, Timed { at: self.now, by, minimum_ms, relayed_us });
            if let Written::Act(number) = written
                && let Does::Fill(..) = self.acts[number].does
            {
                for (machine, _) in self.running() {
                    load.awaited.entry(machine).or_default().push(number);
                }
            }
        }
        self.load = Some(load);
    }

    /// Times the fills that a machine has got. `shows` gets the number of an act, and the index of one of its keys.
    pub(crate) fn check_fills(&mut self, machine: usize, shows: impl Fn(usize, usize) -> bool) {
        let Some(awaited) = self.load.as_mut().and_then(|it| it.awaited.get_mut(&machine)) else {
            return;
        };
        let last_key = |number: usize| self.acts[number].does.messages() as usize - 1;
        let arrived = Vec::from_iter(awaited.extract_if(.., |&mut it| shows(it, last_key(it))));
        arrived.into_iter().for_each(|number| self.check_arrival(machine, Written::Act(number)));
    }

    /// A machine shows a write for the first time.
    pub(super) fn check_arrival(&mut self, machine: usize, written: Written) {
        let Some(load) = &self.load else { return };
        let Some(timed) = load.timed.get(&written).filter(|it| it.by != machine) else { return };
        let (bounds, by, minimum) = (&self.scenario.bounds, timed.by, timed.minimum_ms[machine]);
        let counts = |it| bounds.among.is_empty() || bounds.among.contains(&it);
        let limit = match bounds.delay {
            Some(bound) if counts(by) && counts(machine) => Limit::Bound(bound),
            // If retention has removed a message on its way, the later ones wait for a search among all members.
            None if self.scenario.is_uneventful() && !self.nodes[machine].has_missed => {
                let congestion_ms = (load.relay_us - timed.relayed_us) / 1_000;
                Limit::Budget(minimum + congestion_ms + self.slack_ms())
            }
            _ => return,
        };
        let used = self.now - timed.at;
        self.compare(Guarantee::Timely, "ms for a delivery", used, minimum, limit, || {
            let (kind, number) = match written {
                Written::Message(number) => ("message", number),
                Written::Act(number) => ("act", number),
            };
            format!("ms for {kind} {number} from machine {by} to {machine}")
        });
    }

    fn slack_ms(&self) -> u64 {
        let has_slow_disk = self.scenario.machines.contains(&Kind::SlowDisk);
        let disk_ms = self.scenario.disk_ms.max(if has_slow_disk { Kind::SLOW_DISK_MS } else { 0 });
        TIMERS_MS + TRIPS * (self.scenario.worst_path().round_trip_ms() + disk_ms)
    }

    /// A new node has got its first values after this time. It needs a round trip to ask for them.
    pub(super) fn check_first_values(&mut self, machine: usize, used: u64) {
        let Some(bound) = self.scenario.bounds.values else { return };
        let paths = self.running().filter(|it| it.0 != machine);
        let paths = paths.map(|(peer, _)| self.scenario.path(peer, machine));
        let fills = self.acts.iter().filter(|act| matches!(act.does, Does::Fill(..)));
        let bytes = fills.map(|act| act.does.payload_bytes()).sum();
        let times = paths.map(|path| 2 * path.shortest_ms + path.transfer_ms(bytes));
        let (minimum, limit) = (times.min().unwrap_or(0), Limit::Bound(bound));
        self.compare(Guarantee::Timely, "ms for the first values", used, minimum, limit, || {
            format!("ms until the new machine {machine} has the values")
        });
    }

    /// The cluster has settled, and each machine has received so many bytes. This ends the measurements.
    pub(crate) fn check_links(&mut self, received: &[u64]) {
        let Some(load) = self.load.take() else { return };
        let payloads: u64 = load.payload_bytes.values().sum();
        let minimum = |machine| payloads - load.payload_bytes.get(&machine).unwrap_or(&0);
        let members = Vec::from_iter(self.running().map(|(machine, _)| machine));
        if let Some(bound) = self.scenario.bounds.bytes {
            let (used, least) =
                (received.iter().sum(), members.iter().map(|&it| minimum(it)).sum());
            let limit = Limit::Bound(bound);
            self.compare(Guarantee::Lean, "bytes on all links", used, least, limit, || {
                "bytes on all links".to_owned()
            });
        }
        if !self.scenario.is_uneventful() {
            return;
        }
        let upkeep = members.len() as u64 * (JOIN_BYTES + IDLE_BYTES * self.now / 1_000);
        let limit = Limit::Budget(COPIES * load.message_bytes + upkeep);
        for machine in members {
            let (used, least) = (received[machine], minimum(machine));
            self.compare(Guarantee::Lean, "bytes on a link", used, least, limit, || {
                format!("bytes on the link to machine {machine}")
            });
        }
    }

    /// Checks a figure. Of those with the same name, the outcome keeps the one that comes closest to its limit.
    fn compare(
        &mut self,
        guarantee: Guarantee,
        name: &'static str,
        used: u64,
        minimum: u64,
        limit: Limit,
        what: impl Fn() -> String,
    ) {
        let allowed = match limit {
            Limit::Bound(bound) => bound.above(minimum),
            Limit::Budget(budget) => budget,
        };
        let figure = || Figure { what: what(), used, minimum, allowed };
        match limit {
            Limit::Bound(_) => self.check(guarantee, used <= allowed, || figure().to_string()),
            Limit::Budget(_) => {
                self.spend_on(guarantee, name, used, allowed, || figure().to_string());
            }
        }
        let product = |one: u64, other: u64| u128::from(one) * u128::from(other);
        let is_worse = |worst: &Figure| product(used, worst.allowed) > product(worst.used, allowed);
        if self.outcome.figures.get(name).is_none_or(is_worse) {
            self.outcome.figures.insert(name, figure());
        }
    }
}

#[derive(Clone, Copy)]
enum Limit {
    /// The run fails beyond it.
    Bound(Bound),
    /// See [`Judge::spend`].
    Budget(u64),
}
