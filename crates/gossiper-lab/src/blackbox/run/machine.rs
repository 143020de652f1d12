//! Decides whether a slow machine can explain an invalid run. `limits.rs` does the same for limits.
//!
//! Only two kinds of failure can be the machine's: a missing answer, and a value that is still on its
//! way. Each needs stalls at the time when it happened. If a single failure remains unexplained, the
//! run stays invalid.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use gossiper_core::Instant;

use super::cause::Evidence;
use super::sends::Sends;
use super::stalls::Stalls;
use super::{INIT_TIMEOUT, Run};
use crate::propagation::Spread;
use crate::verdict::{Fate, Judgement, Terms, Verdict, judge};

/// Stalls explain a missing answer if they fill this share of the wait. A lower share would excuse
/// nodes that keep each other from running by endless loops.
const SILENCE_SHARE: f64 = 0.75;
/// Stalls explain missing values if they fill this share of the recovery.
const RECOVERY_SHARE: f64 = 0.25;
/// With a shorter recovery, the end of the main phase counts as a part of the recovery.
const RECOVERY_MIN: Duration = Duration::from_secs(1);

/// A node, and the time for which a client has waited for that node without an answer.
pub(super) type Wait = (usize, Range<Instant>);

/// The stalls of a run, and the events that they may have caused.
#[derive(Debug)]
pub(super) struct Machine {
    pub(super) stalls: Stalls,
    pub(super) sends: Sends,
    /// The operations that timed out although no fault affected their node.
    pub(super) timeouts: Vec<Wait>,
    /// The `init` or `topology` whose timeout has ended the run.
    pub(super) failed_start: Option<Wait>,
    /// When the latest node answered `init`, unless all nodes have answered.
    pub(super) latest_start: Option<Instant>,
}

impl Machine {
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            stalls: Stalls::new(nodes),
            sends: Sends::default(),
            timeouts: Vec::new(),
            failed_start: None,
            latest_start: None,
        }
    }

    fn explains(&self, (node, span): &Wait) -> bool {
        self.stalls.of_node(*node, span) >= (span.end - span.start).mul_f64(SILENCE_SHARE)
    }
}

impl Run {
    /// A host in real time reports its machine's stalls here.
    pub(crate) fn stalls_mut(&mut self) -> &mut Stalls {
        &mut self.machine.stalls
    }

    /// The wait for a request whose timeout has just expired.
    pub(super) fn wait_of(&self, node: usize, timeout: Duration) -> Wait {
        (node, Instant::START + (self.now - Instant::START).saturating_sub(timeout)..self.now)
    }

    /// The first reason of an undecided run. `effect` names what the stalls explain.
    pub(super) fn excuse_text(&self, effect: &str) -> String {
        let span = self.phases.main.unwrap_or_default()..self.now;
        format!(
            "This machine was too slow: it held up the nodes for {:.2} s in all, which can \
             explain {effect}. Repeat the run on an idle machine.",
            self.machine.stalls.of_any(&span).as_secs_f64(),
        )
    }

    /// Why the run is undecided, if it has failures and the machine can explain all of them.
    pub(super) fn excuse(&self, judgement: &Judgement, evidence: &Evidence<'_>) -> Option<String> {
        let machine = &self.machine;
        if machine.stalls.is_empty() || self.has_dead_thread() {
            return None;
        }
        let fails = |terms| {
            judge(&self.history, self.misconducts.list(), terms).verdict == Verdict::Invalid
        };
        let is_invalid = judgement.verdict == Verdict::Invalid;
        // A failure that counts even in a run that is cut short doesn't depend on time.
        if is_invalid && fails(Terms { is_cut_short: true, ..Terms::default() }) {
            return None;
        }
        let answers_well = self.misconducts.list().is_empty() && self.errors.0.is_empty();
        if self.cut.is_some() {
            let wait = machine.failed_start.as_ref().filter(|_| answers_well)?;
            // Not every system reports how long a node has waited for a CPU.
            let are_others_slow = machine.latest_start > Some(Instant::START + INIT_TIMEOUT / 2);
            let effect = format!("why {} didn't start in time", self.config.nodes[wait.0]);
            return (machine.explains(wait) || are_others_slow).then(|| self.excuse_text(&effect));
        }
        let lost = judgement.with_fate(Fate::Lost);
        let availability_min = self.config.availability_min;
        let all: Vec<u32> = (0..self.history.broadcasts()).collect();
        let mut waits: Vec<Wait> =
            evidence.hanging.iter().map(|it| (it.node, it.since..self.now)).collect();
        if is_invalid && fails(Terms { availability_min, orphaned: &all, ..Terms::default() }) {
            if !answers_well || machine.timeouts.is_empty() {
                return None;
            }
            waits.extend_from_slice(&machine.timeouts);
        }
        if !waits.iter().all(|wait| machine.explains(wait)) {
            return None;
        }
        if lost.is_empty() && !evidence.gaps.are_overdue() {
            return (!waits.is_empty()).then(|| self.excuse_text("the missing answers"));
        }
        let is_missing = |it: &&Spread| judgement.is_missing(it);
        let missing = evidence.spreads.iter().filter(is_missing).map(|it| it.value).chain(lost);
        let is_explained = evidence.dropped.is_empty()
            && evidence.gaps.gone.is_none()
            && (self.has_missed_final_reads(evidence) || self.are_on_their_way(missing));
        is_explained.then(|| self.excuse_text("the missing values"))
    }

    /// Whether stalls made final reads time out, and no other node lacks a value. The values that were on
    /// their way during the last successful read then only seem to be lost.
    fn has_missed_final_reads(&self, evidence: &Evidence<'_>) -> bool {
        let Some(start) = self.phases.last_reads else { return false };
        let waits = self.machine.timeouts.iter().filter(|it| it.1.start >= start);
        let unread: BTreeSet<usize> =
            waits.filter(|it| self.machine.explains(it)).map(|it| it.0).collect();
        !unread.is_empty() && evidence.gaps.nodes.iter().all(|it| unread.contains(&it.0))
    }

    /// Whether the recovery has stalled, and the nodes have given up on none of these values. Nodes have
    /// given up if they could run for half as long as the recovery without sending the value. Nodes that
    /// back off get twice their longest pause, if that is more.
    fn are_on_their_way(&self, mut values: impl Iterator<Item = u32>) -> bool {
        let (Some(main), Some(end)) = (self.phases.main, self.phases.last_reads) else {
            return false;
        };
        let Machine { stalls, sends, .. } = &self.machine;
        let length = self.config.recovery().max(RECOVERY_MIN);
        let start = Instant::START + (end - Instant::START).saturating_sub(length);
        let share = stalls.of_any(&(start..end)).div_duration_f64(length);
        let is_sent = |value| {
            let tries = if self.flow.knows(value) && !sends.is_partial {
                sends.of_value(value)
            } else {
                sends.all
            };
            let since = end.min(main + (tries.last.unwrap_or_default() - Instant::START));
            end - since < (length / 2).max(2 * tries.longest_pause) + stalls.of_any(&(since..end))
        };
        share >= RECOVERY_SHARE && values.all(is_sent)
    }
}
