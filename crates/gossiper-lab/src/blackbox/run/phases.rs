//! The phases of a run, and when one follows another.

use std::time::Duration;

use gossiper_core::Instant;

use super::Run;
use super::message::Ask;
use crate::load::Workload;

/// The last phase of a run ends after this time at the latest. A request may take 5 s to reach its
/// node, and the node hangs after 10 s of silence.
pub(super) const LAST_PHASE_MAX: Duration = Duration::from_secs(15);

/// The phase of a run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Phase {
    /// Nodes start and get `init` and `topology`.
    SetUp,
    /// Operations and faults.
    Main,
    /// The last operations finish.
    Drain,
    /// All faults have ended, and the nodes can recover.
    Quiet,
    /// Each worker reads once more.
    Final,
    /// The run is over.
    Over,
}

/// When the phases started, on the host's clock.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Phases {
    pub(super) main: Option<Instant>,
    pub(super) drain: Option<Instant>,
    pub(super) quiet: Option<Instant>,
    pub(super) last_reads: Option<Instant>,
    pub(super) over: Option<Instant>,
    /// Whether the faults have ended for good.
    pub(super) is_healed: bool,
}

impl Run {
    pub(super) fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.probes.on_phase(phase);
        let phases = &mut self.phases;
        let since = match phase {
            Phase::SetUp => return,
            Phase::Main => &mut phases.main,
            Phase::Drain => &mut phases.drain,
            Phase::Quiet => &mut phases.quiet,
            Phase::Final => &mut phases.last_reads,
            Phase::Over => &mut phases.over,
        };
        *since = Some(self.now);
    }

    pub(super) fn next_phase(&self) -> Option<Instant> {
        match self.phase {
            Phase::Main => self.phases.main.map(|start| start + self.config.time_limit),
            Phase::Drain | Phase::Quiet | Phase::Final if self.busy > 0 => None,
            Phase::Drain if !self.phases.is_healed => Some(self.now),
            // These are the last phases of their runs.
            Phase::Drain | Phase::Final => {
                let start = self.phases.last_reads.or(self.phases.drain)?;
                Some(self.silences.certain_at(self.now).min(start + LAST_PHASE_MAX))
            }
            Phase::Quiet => {
                Some(self.circling.recovery_since(self.phases.quiet?)? + self.config.recovery())
            }
            Phase::SetUp | Phase::Over => None,
        }
    }

    pub(super) fn change_phase(&mut self) {
        match self.phase {
            Phase::Main => self.enter(Phase::Drain),
            Phase::Drain if self.phases.is_healed => self.enter(Phase::Over),
            Phase::Drain => {
                self.heal();
                if self.config.workload == Workload::Broadcast && self.phase != Phase::Over {
                    self.enter(Phase::Quiet);
                }
            }
            Phase::Quiet => {
                self.enter(Phase::Final);
                for worker in 0..self.config.concurrency {
                    self.invoke(worker, Ask::Read);
                }
                // A node without a client gets a probe in place of a final read.
                for node in self.config.concurrency..self.config.nodes.len() {
                    if self.probes.take_last(node, self.now) {
                        self.probe(node);
                    }
                }
            }
            Phase::Final => self.enter(Phase::Over),
            Phase::SetUp | Phase::Over => {}
        }
    }
}
