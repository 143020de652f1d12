//! Adds held keys, and power failures that come right after their renewals.

use gossiper_world::seed::Stream;

use super::Draw;
use crate::acts::{Does, HELD_KEYS};
use crate::scenario::{Scenario, What};

/// A run has at most this many writes of each held key.
const WRITES_MAX: usize = 25;

impl Scenario {
    /// Changes some mixes of faults. It has its own random numbers, so the other scenarios stay the same.
    pub(super) fn with_renewals(self) -> Self {
        // TTLs and power failures would turn off the checks that only the first two kinds have. The third has no acts.
        let is_spared = self.is_uneventful()
            || self.is_lossless()
            || self.has_incident(|what| what == What::Rollback);
        let mut draw = Draw { random: Stream::new(self.seed, "renewals"), scenario: self };
        if !is_spared && draw.random.chance(0.55) {
            let keys = 1 + draw.below(HELD_KEYS);
            let times = Vec::from_iter((0..keys).flat_map(|key| draw.hold(key)));
            for _ in 0..=draw.below(4) {
                draw.power_failure_after(&times);
            }
            draw.scenario.incidents.sort_by_key(|incident| incident.at_ms);
            draw.scenario.acts.sort_by_key(|act| act.at_ms);
        }
        draw.scenario
    }
}

impl Draw {
    /// A client renews a key. Now and then, it fails over to another machine, or changes the value. Returns the times of
    /// its writes.
    fn hold(&mut self, key: usize) -> Vec<u64> {
        // With the longest period, each renewal arrives when its key is about to expire.
        let period_ms = self.pick(&[300, 900, 1_500, 4_500]);
        let first_ms = self.time() / 2;
        let times = (first_ms..self.scenario.calm_at_ms).step_by(period_ms).take(WRITES_MAX);
        let (times, mut machine, mut value) = (Vec::from_iter(times), self.machine(), 0);
        for &at_ms in &times {
            match self.below(10) {
                0 => machine = self.machine(),
                1 | 2 => value += 1,
                _ => {}
            }
            self.act(at_ms, machine, Does::Hold(key, value));
        }
        times
    }

    /// One machine or all of them lose power before the tick that follows one of these times.
    fn power_failure_after(&mut self, times: &[u64]) {
        let delay_ms = u64::from(self.scenario.latency_ms) + self.random.below(1_000);
        let at_ms = (self.pick(times) + delay_ms).min(self.scenario.calm_at_ms - 1);
        let (victim, are_all, for_ms) =
            (self.machine(), self.random.chance(0.15), self.pick(&[0, 100, 2_000]));
        for machine in (0..self.scenario.machines.len()).filter(|&it| are_all || it == victim) {
            self.add(at_ms, for_ms, machine, What::PowerLoss);
        }
    }
}
