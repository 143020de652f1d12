//! Gives machines links of their own, sends large values over them, and frees some runs of incidents.

use gossiper_world::seed::Stream;

use super::Draw;
use crate::acts::Does;
use crate::scenario::{Kind, Link, Scenario};

/// A link that hardly delays anything.
pub(super) const FAST_KBIT: u64 = 1_000_000;

impl Scenario {
    /// Changes a mix of faults. It has its own random numbers, so the other scenarios stay the same.
    pub(super) fn with_links(self) -> Self {
        let mut draw = Draw { random: Stream::new(self.seed, "links"), scenario: self };
        let is_uneventful = draw.random.chance(0.22);
        if is_uneventful {
            draw.remove_incidents();
        }
        let has_bandwidth = draw.scenario.bandwidth_kbit.is_some();
        if draw.random.chance(if is_uneventful || has_bandwidth { 0.6 } else { 0.1 }) {
            draw.links();
            // Limits of space are drawn for small messages.
            let has_space = draw.scenario.machines.iter().all(|kind| kind.is_roomy());
            if has_space && !draw.scenario.limits_memory() && draw.random.chance(0.7) {
                draw.large_values();
            }
        }
        draw.scenario.publishes.sort_by_key(|publish| publish.at_ms);
        draw.scenario.acts.sort_by_key(|act| act.at_ms);
        draw.scenario
    }
}

impl Draw {
    /// Machines that would have joined later run from the beginning.
    fn remove_incidents(&mut self) {
        let Scenario { incidents, acts, machines, memory, reorder_limit, .. } = &mut self.scenario;
        incidents.clear();
        acts.retain(|act| act.does != Does::HandOver);
        machines.iter_mut().filter(|it| !it.is_roomy()).for_each(|it| *it = Kind::Plain);
        memory.clear();
        *reorder_limit = None;
    }

    /// All machines are alike, or some differ from the others: in one direction, in both, or in their distance.
    fn links(&mut self) {
        let slow_kbit = self.scenario.bandwidth_kbit.take().unwrap_or(1_000 << self.below(4));
        let slow = Link { up_kbit: slow_kbit, down_kbit: slow_kbit, delay_ms: 0 };
        let fast = Link { up_kbit: FAST_KBIT, down_kbit: FAST_KBIT, delay_ms: 0 };
        let (usual, odd_share) = self.pick(&[(slow, 0.0), (slow, 0.3), (fast, 0.3), (fast, 0.6)]);
        for _ in 0..self.scenario.machines.len() {
            let odd = self.pick(&[
                slow,
                Link { up_kbit: slow_kbit, ..fast },
                Link { down_kbit: slow_kbit, ..fast },
                Link { delay_ms: 100, ..usual },
            ]);
            let is_odd = self.random.chance(odd_share);
            self.scenario.links.push(if is_odd { odd } else { usual });
        }
    }

    /// Adds up to three messages or values. Each needs 0.3 to 3 s on the slowest link, unless it would exceed the largest size.
    fn large_values(&mut self) {
        let kbit = self.scenario.worst_path().kbit.unwrap_or(FAST_KBIT).min(4_000);
        let bytes = ((300 + self.random.below(2_700)) * kbit / 8).min(1_000_000) as usize;
        let (mut at_ms, mut machine) = (self.time(), self.machine());
        let takes_acts = !self.scenario.acts.is_empty() && !self.scenario.shares_topic;
        for _ in 0..=self.below(3).min(1_000_000 / bytes) {
            if takes_acts && self.random.chance(0.7) {
                self.act(at_ms, machine, Does::Fill(1, bytes));
            } else {
                self.publish(at_ms, machine, bytes);
            }
            if self.random.chance(0.5) {
                (at_ms, machine) = (self.time(), self.machine());
            }
        }
    }
}
