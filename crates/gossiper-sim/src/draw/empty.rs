//! Lets several empty nodes meet each other before they meet a node with data.

use gossiper_world::seed::Stream;

use super::Draw;
use crate::scenario::{Scenario, What};

impl Scenario {
    /// Adds that to some scenarios. It has its own random numbers, so the others stay the same.
    pub(super) fn with_empty_nodes(self) -> Self {
        let mut draw = Draw { random: Stream::new(self.seed, "empty nodes"), scenario: self };
        draw.scenario.joins_later = draw.random.chance(0.15);
        if draw.scenario.joins_later && draw.random.chance(0.5) {
            draw.outage();
        } else if draw.random.chance(0.05) {
            draw.walled_newcomers();
        }
        draw.scenario.publishes.sort_by_key(|publish| publish.at_ms);
        draw.scenario.incidents.sort_by_key(|incident| incident.at_ms);
        draw.scenario
    }
}

impl Draw {
    /// All nodes go down, and some come back first, without their data.
    fn outage(&mut self) {
        let (at_ms, for_ms) = self.time_apart();
        let (machines, keeper) = (self.scenario.machines.len(), self.machine());
        for machine in 0..machines {
            if machine == keeper || self.random.chance(0.2) {
                self.add(at_ms, for_ms, machine, What::Kill);
            } else {
                let down_ms = self.random.below(2_000);
                self.add(at_ms, down_ms, machine, What::DataLoss);
                self.unsettle(machine, at_ms + down_ms, for_ms - down_ms);
            }
        }
    }

    /// New nodes reach each other, but a firewall keeps them from the cluster.
    fn walled_newcomers(&mut self) {
        let (at_ms, for_ms) = self.time_apart();
        self.add(at_ms, for_ms, self.scenario.machines.len() - 1, What::Split);
        for _ in 0..2 + self.below(2) {
            let (machine, late_ms) = (self.scenario.machines.len(), self.random.below(2_000));
            self.newcomer(at_ms + late_ms, What::Join);
            self.unsettle(machine, at_ms + late_ms, for_ms - late_ms);
        }
    }

    /// When the empty nodes are among themselves, and for how long. That can outlast the wait of their reads.
    fn time_apart(&mut self) -> (u64, u64) {
        let (at_ms, for_ms) = (2_000 + self.time(), self.pick(&[9_000, 20_000, 45_000]));
        self.scenario.calm_at_ms = self.scenario.calm_at_ms.max(at_ms + for_ms);
        (at_ms, for_ms)
    }

    /// An empty node may take a write, or restart, within this time. Neither makes it a witness.
    fn unsettle(&mut self, machine: usize, from_ms: u64, within_ms: u64) {
        if self.random.chance(0.5) {
            let at_ms = from_ms + self.random.below(within_ms);
            self.publish(at_ms, machine, 100);
        }
        if self.random.chance(0.3) {
            let (at_ms, for_ms) =
                (from_ms + self.random.below(within_ms), self.pick(&[100, 7_000]));
            self.add(at_ms, for_ms, machine, What::Restart);
        }
    }
}
