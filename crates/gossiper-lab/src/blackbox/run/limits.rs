//! Holds a run against the limits of a challenge, and allows for a slow machine and for trials.
//!
//! For each limited figure, the run estimates the lowest value that it might have had without
//! such a disturbance. A missed limit fails the challenge only if that estimate misses the limit, too.

use std::time::Duration;

use gossiper_core::Instant;

use super::sends::Second;
use super::stalls::AFTERMATH;
use super::{Files, Results, Run};
use crate::challenge::Challenge;
use crate::figures::{Figures, Quantiles};
use crate::verdict::{Judgement, Verdict};

/// Retries are the machine's if it has stalled this long in their second and in the second before.
const RETRY_STALL: Duration = Duration::from_millis(100);
/// A wasteful node can overload any machine by itself. So the time before the first stall is judged
/// separately, if it has this many operations. Such a small sample counts only with this share.
const SAMPLE_OPERATIONS: usize = 90;
const SAMPLE_SHARE: f64 = 0.7;

const TRIAL: &str = "gossiper held back repeated messages to look for circling values, which can explain the missed \
                     limits. To avoid that, let your nodes repeat their values less often.";

/// An influence on a run that isn't the nodes' fault.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Disturbance {
    Machine,
    Trial,
}

/// The figures that a run without a disturbance might have had, and the sentence that says so.
#[derive(Debug)]
pub(super) struct Allowance {
    disturbance: Disturbance,
    figures: Figures,
    text: String,
}

impl Files {
    /// Adds a challenge's outcome to this run's results, which must have none yet. Internal.
    pub fn judge(&self, results: &mut Results, challenge: Challenge, deviations: Vec<String>) {
        let mut outcome = challenge.compare(&results.figures, deviations);
        if outcome.wants_advice(&results.figures) && outcome.limits.iter().any(|it| !it.passed) {
            let passes = |allowance: &&Allowance| {
                challenge.compare(&allowance.figures, Vec::new()).limits.iter().all(|it| it.passed)
            };
            if let Some(allowance) = self.allowances.iter().find(passes) {
                results.figures.valid = Verdict::Unknown;
                results.reasons.insert(0, allowance.text.clone());
            } else if let Some(limits) = &self.explanation.limits {
                results.reasons.extend(limits.advise(&mut outcome));
            }
        }
        results.challenge = Some(outcome);
    }

    /// The sentence that [`Self::judge`] has put before the reasons of these results, if any.
    pub(super) fn allowance_text(&self, results: &Results) -> Option<&str> {
        self.granted(results).map(|allowance| allowance.text.as_str())
    }

    fn granted(&self, results: &Results) -> Option<&Allowance> {
        self.allowances.iter().find(|it| results.reasons.first() == Some(&it.text))
    }

    /// Whether these results of the run are undecided because the machine was too slow. Internal.
    pub fn blames_machine(&self, results: &Results) -> bool {
        self.disturbance(results) == Some(Disturbance::Machine)
    }

    /// Whether these results of the run are undecided because of a trial for circling values. Internal.
    pub fn blames_trial(&self, results: &Results) -> bool {
        self.disturbance(results) == Some(Disturbance::Trial)
    }

    fn disturbance(&self, results: &Results) -> Option<Disturbance> {
        self.excused_by.or_else(|| Some(self.granted(results)?.disturbance))
    }
}

impl Run {
    /// One allowance for each disturbance of a valid run.
    pub(super) fn allowances(&self, figures: &Figures, judgement: &Judgement) -> Vec<Allowance> {
        let machine = self.machine_allowance(figures, judgement);
        machine.into_iter().chain(self.trial_allowance(figures, judgement)).collect()
    }

    /// `None` unless the run is valid, and a trial has held messages. Nodes may need long to catch up after that, so
    /// only the waits before the first trial count, and the messages of the seconds in which nothing was held.
    fn trial_allowance(&self, figures: &Figures, judgement: &Judgement) -> Option<Allowance> {
        let held = self.disturbed().filter(|_| figures.valid == Verdict::Valid)?;
        let latencies = judgement.values.iter().filter_map(|seen| {
            let before = held.start - seen.known?.at.min(held.start);
            Some(seen.stable_latency_ms()?.min(before.as_millis() as u64))
        });
        let mut latencies: Vec<u64> = latencies.collect();
        latencies.sort_unstable();

        let [first, last] = [held.start, held.end].map(|at| (at - Instant::START).as_secs());
        let seconds = self.machine.sends.seconds.iter().zip(0..);
        // A trial may also have made the run longer.
        let planned = self.config.time_limit + self.config.recovery();
        let counts = |second: u64| second < planned.as_secs() && !(first..=last).contains(&second);
        let messages: u64 = seconds.filter(|it| counts(it.1)).map(|it| it.0.messages).sum();
        let operations = self.config.rate_hz * self.config.time_limit.as_secs_f64();
        let per_op = messages as f64 / operations.max(self.history.operations().len() as f64);

        let mut figures = figures.clone();
        figures.stable_latency_ms = Quantiles::of_sorted(&latencies);
        let servers = &mut figures.net.servers;
        servers.msgs_per_op = servers.msgs_per_op.map(|it| it.min(per_op));
        Some(Allowance { disturbance: Disturbance::Trial, figures, text: TRIAL.to_owned() })
    }

    /// `None` unless the run is valid, and the machine has stalled.
    fn machine_allowance(&self, figures: &Figures, judgement: &Judgement) -> Option<Allowance> {
        let main = self.phases.main.filter(|_| figures.valid == Verdict::Valid)?;
        let stalls = &self.machine.stalls;
        if stalls.of_any(&(main..self.now)).is_zero() {
            return None;
        }
        // No machine shortens the time in the network. Stable latencies may leave out the last hop.
        let hop = self.config.mean_latency(1.0, 0.0);
        let transit = self.flow.median_transit().unwrap_or_default().saturating_sub(hop);
        let latencies = judgement.values.iter().filter_map(|seen| {
            let latency = Duration::from_millis(seen.stable_latency_ms()?);
            let known = main + (seen.known?.at - Instant::START);
            let delay =
                AFTERMATH * stalls.of_any(&(known..known + latency)).max(stalls.lingering(known));
            Some(latency.saturating_sub(delay).max(transit.min(latency)).as_millis() as u64)
        });
        let mut latencies: Vec<u64> = latencies.collect();
        latencies.sort_unstable();
        let mut figures = figures.clone();
        figures.stable_latency_ms = Quantiles::of_sorted(&latencies);
        let servers = &mut figures.net.servers;
        servers.msgs_per_op = servers.msgs_per_op.map(|it| it.min(self.idle_messages_per_op(main)));
        let text = self.excuse_text("the missed limits");
        Some(Allowance { disturbance: Disturbance::Machine, figures, text })
    }

    fn idle_messages_per_op(&self, main: Instant) -> f64 {
        let (stalls, seconds) = (&self.machine.stalls, &self.machine.sends.seconds);
        let at = |second: usize| main + Duration::from_secs(second as u64);
        let is_slow = |&second: &usize| {
            stalls.of_any(&(at(second.saturating_sub(1))..at(second + 1))) >= RETRY_STALL
        };
        let slow = || (0..seconds.len()).filter(is_slow);
        let sum = |field: fn(&Second) -> u64| seconds.iter().map(field).sum::<u64>() as f64;

        let operations = self.history.operations();
        let actual = operations.len() as f64;
        let time = self.config.time_limit;
        let lost = AFTERMATH * stalls.of_any(&(main..main + time));
        let rate = self.config.rate_hz;
        let idle = (actual + rate * lost.as_secs_f64()).min(rate * time.as_secs_f64()).max(actual);

        let messages = self.journal.servers.messages as f64;
        let (requests, singles) = (messages - sum(|it| it.replies), sum(|it| it.singles));
        let retries = slow().map(|second| seconds[second].retries).sum::<u64>() as f64;
        // Each kind of request has its share of the replies.
        let estimate = (singles / actual + (requests - singles - retries) / idle) * messages
            / requests.max(1.0);

        let calm = slow().next().unwrap_or(0);
        let sample = operations.partition_point(|it| it.invoked.at < self.since_start(at(calm)));
        if sample < SAMPLE_OPERATIONS {
            return estimate;
        }
        let sent: u64 = seconds[..calm].iter().map(|it| it.messages).sum();
        estimate.max(SAMPLE_SHARE * sent as f64 / sample as f64)
    }
}
