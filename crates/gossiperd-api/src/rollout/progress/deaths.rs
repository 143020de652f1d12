//! Decides which dead agents fail a wait. An upload also waits for its unchanged files, so it meets the deaths of
//! earlier uploads.

use super::{Agent, Fate, Progress};
use crate::rollout::report::Report;
use crate::rollout::stage::Rule;
use crate::rollout::{Overview, State};

impl Progress {
    /// Whether [`Self::excuse`] could change a fate. For an overview, a node reads the whole topic.
    pub fn needs_overview(&self) -> bool {
        self.agents.values().any(Agent::may_be_excused)
    }

    /// Takes over the node's verdict on the dead agents that had proven their files before they failed. That verdict
    /// depends on the departures and the kept revisions, which the reports don't show.
    pub fn excuse(&mut self, overview: &Overview) {
        let machines = overview.stages.iter().flat_map(|it| &it.machines);
        self.gone =
            machines.filter(|it| it.state == State::Gone).map(|it| it.name.clone()).collect();
    }

    pub(super) fn is_excused(&self, name: &str, agent: &Agent) -> bool {
        agent.may_be_excused() && self.gone.contains(name)
    }

    pub(super) fn has_died(&self, agent: &Agent) -> bool {
        agent.is_dead && agent.is_unproven && !self.is_override && !self.is_return
    }

    /// Whether the agent's fate is [`Fate::Outlived`]. A second death suggests that the change kills machines.
    pub(super) fn is_outlived(&self, dead: &Agent) -> bool {
        let stage = || self.agents.iter().filter(|it| it.1.stage() == dead.stage());
        let has_proven_newer = |it: &Agent| {
            !it.is_dead
                && it.outcome == Some(Fate::Applied)
                && it.version > dead.version
                && it.rollout.revision != dead.rollout.revision
        };
        // The command doesn't wait for the soak of a newcomer, so that soak mustn't decide its result.
        let voters =
            stage().filter(|(name, it)| it.outcome.is_some() || !self.is_newcomer(name, it));
        self.has_died(dead)
            && !dead.has_reported
            && dead.rollout.after.is_some()
            && stage().filter(|it| self.has_died(it.1)).nth(1).is_none()
            && self.agents.values().all(|it| it.rollout.after.as_deref() != dead.stage())
            && 2 * stage().filter(|it| has_proven_newer(it.1)).count() > voters.count()
            && Rule::LastStageOutlivesDeath.holds()
    }
}

impl Agent {
    fn may_be_excused(&self) -> bool {
        self.is_dead && self.outcome.is_some() && self.rollout.failure_after_proof().is_some()
    }
}

/// The version of the newest change that an agent has handled, announced, or found on its arrival.
pub(super) fn newest_version(Report { keys, rollout, .. }: &Report) -> Option<u64> {
    let handled = keys.values().filter_map(|it| it.stamp.version);
    handled
        .chain(rollout.unproven.version())
        .chain(rollout.arrival.as_ref().map(|it| it.written))
        .max()
}
