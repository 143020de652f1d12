//! Tells the host a node's next lines, so that the node can run ahead in virtual time.
//!
//! A message between nodes takes at least the network's shortest latency. Within that time, only the
//! run itself can send a node anything new: a client's request, a fault, or a probe. The first two
//! follow a plan, and end the forecast. A probe waits for its end.

use std::time::Duration;

use gossiper_core::Instant;

use super::{Phase, Run};
use crate::testbed::Forecast;

/// The longest forecast, and so the longest time for which a probe is postponed.
const SPAN_MAX: Duration = Duration::from_millis(100);
/// A probe may reach its node this much later, if nothing happens to the node meanwhile. The answer is
/// the same, and the node writes it on another core while the host goes on.
const PROBE_DELAY_MAX: Duration = Duration::from_millis(20);
/// Such a probe comes this long before the node's next line, so that it doesn't delay that line.
const PROBE_LEAD: Duration = Duration::from_micros(200);
/// A node with more messages in flight gets no forecast. Sorting them would cost more than it saves.
const QUEUED_MAX: usize = 128;

impl Run {
    /// The lines that a node will get after `now`, if they are certain, and worth running ahead for.
    /// `timer` is the time at which the node would next run by itself. The run must have no event
    /// before `now`.
    pub(crate) fn forecast(
        &mut self,
        node: usize,
        now: Instant,
        timer: Instant,
    ) -> Option<Forecast> {
        let end = self.certain_until(node, now)?;
        let deliveries =
            self.wire.network().deliveries(node, &self.faults).take_while(|&(at, _)| at < end);
        let lines: Vec<_> =
            deliveries.map(|(at, it)| (at, self.line(it.id, it.from, node, &it.payload))).collect();
        if lines.is_empty() && timer >= end {
            return None;
        }
        self.probes.postpone(node, end);
        let next = lines.first().map_or(end, |&(at, _)| at).min(timer);
        let start = match self.probes.is_only_input(node, now) {
            true => now + (next.max(now) - now).saturating_sub(PROBE_LEAD).min(PROBE_DELAY_MAX),
            false => now,
        };
        Some(Forecast { lines, start, end })
    }

    /// Before this time, the node gets nothing but the messages that are in flight.
    fn certain_until(&self, node: usize, now: Instant) -> Option<Instant> {
        let end = self.wire.network().certain_until(now, &self.faults).min(now + SPAN_MAX);
        // The other phases end when the nodes have done something, so at no known time.
        let is_planned = match self.phase {
            Phase::Main => true,
            Phase::Quiet => self.busy == 0 && !self.circling.is_trying(),
            _ => false,
        };
        let is_possible = end > now
            && is_planned
            && !self.backlogs.contains_key(&node)
            && self.probes.can_wait(node)
            && self.wire.network().queued(node) <= QUEUED_MAX;
        let start = self.phases.main.filter(|_| is_possible)?;
        let planned = [self.next_phase(), self.next_fault(), self.next_drive()];
        let mut end = planned.into_iter().flatten().fold(end, Instant::min);
        if self.phase == Phase::Main {
            let (is_meant, is_free) =
                (|it| self.node_of(it) == node, |it: usize| !self.is_busy[it]);
            let operation = self.load.earliest_for(self.since_start(end), is_meant, is_free);
            end = start + (operation - Instant::START);
        }
        (end > now).then_some(end)
    }
}
