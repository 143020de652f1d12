//! The harm that a trial without a finding may have done to the nodes. A node is never blamed for that harm.

use std::ops::Range;

use gossiper_core::Instant;

use crate::propagation::Spread;
use crate::run::cause::Evidence;
use crate::run::silence::Hanging;
use crate::run::{Cut, Run};
use crate::verdict::Misconduct;

impl Run {
    /// The time since the start of the main phase in which trials have held or copied messages.
    pub(in crate::blackbox::run) fn disturbed(&self) -> Option<Range<Instant>> {
        let Range { start, end } = self.circling.disturbed.clone()?;
        Some(self.since_start(start)..self.since_start(end))
    }

    /// A trial delays or duplicates a message.
    pub(super) fn disturb(&mut self) {
        if self.circling.disturbed.is_none() {
            self.circling.was_broken = self.has_broken_node();
        }
        self.circling.disturbed.get_or_insert(self.now..self.now).end = self.now;
    }

    /// Whether a node has crashed, lost a thread, or printed a line that fails the run.
    fn has_broken_node(&self) -> bool {
        self.has_dead_thread() || self.misconducts.list().iter().any(Misconduct::is_fatal)
    }

    /// Why a failed run is undecided, if its nodes broke or fell silent only after a trial had started.
    pub(in crate::blackbox::run) fn trial_excuse(&self, evidence: &Evidence<'_>) -> Option<String> {
        let disturbed = self.circling.disturbed.as_ref()?;
        let has_failed_by_itself = self.circling.was_broken
            || matches!(self.cut, Some(Cut::Stopped(_)))
            || evidence.hanging.iter().any(|hanging| hanging.since < disturbed.start);
        // A flood may bury a node at any time, except after a burst, when the trial holds the flood back.
        let follows_burst = |Hanging { node, since, .. }: &Hanging| {
            self.circling.bursts.iter().any(|(to, window)| to == node && window.contains(since))
        };
        let is_storm = self.is_storm(evidence);
        let hangs = evidence.hanging.iter().any(|hanging| !is_storm || follows_burst(hanging));
        (!has_failed_by_itself && (hangs || self.has_broken_node())).then(|| {
            format!(
                "From {:.1} s on, gossiper held back or copied repeated messages to look for circling values, which can \
                 explain this failure. To avoid that search, let your nodes repeat their values less often.",
                (self.since_start(disturbed.start) - Instant::START).as_secs_f64()
            )
        })
    }

    /// Excuses the values that died with their first node, if a trial may have kept that node from sending them.
    pub(in crate::blackbox::run) fn excuse_stalled_values(&self, spreads: &mut [Spread]) {
        let Some(disturbed) = self.disturbed() else { return };
        for spread in spreads.iter_mut().filter(|it| it.arrived <= disturbed.end) {
            let killed = self.propagation.origin_killed_at(spread);
            let is_gone = self.propagation.arrivals(spread.value).all(|at| at.is_none());
            spread.is_orphaned |=
                spread.is_acknowledged && is_gone && killed >= Some(disturbed.start);
        }
    }

    /// Says that trials have held messages without finding circling values.
    pub(in crate::blackbox::run) fn disturbance_text(&self) -> Option<String> {
        let Range { start, end } = self.disturbed().filter(|_| self.cut.is_none())?;
        let [start, end] = [start, end].map(|at| (at - Instant::START).as_secs_f64());
        Some(format!(
            "Between {start:.1} s and {end:.1} s, gossiper held back or copied repeated messages to look for circling \
             values. If your nodes wait for answers, that has distorted the latencies and the number of messages."
        ))
    }
}
