//! Decides whether the last failure of a departed machine still counts against the topic's revision.
//!
//! Suppose that a backend is down, so all probes fail, and an autoscaler removes one machine. The other machines
//! report their recovery, but the departed machine never can. Its stage *vouches* for the revision in its place.
//!
//! No gate asks the census, so this rule never lets a change reach another machine.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use super::report::Rollout;
use super::stage::{Departure, Rule};
use super::{Head, State};
use crate::answer::Revisions;

/// The machines of each stage, including those that have departed.
#[derive(Default)]
pub struct Census(BTreeMap<String, Members>);

#[derive(Default)]
struct Members {
    /// A machine that has rebooted has a departure and a report, and counts once.
    names: BTreeSet<String>,
    healthy: usize,
    after: Option<String>,
    /// One of the machines waits at its gate.
    is_held: bool,
}

impl Census {
    pub fn add_agent(&mut self, name: &str, report: &Rollout, state: &State) {
        if let Some(after) = &report.after {
            self.0.entry(after.clone()).or_default();
        }
        let members = self.0.entry(report.stage.clone().unwrap_or_default()).or_default();
        members.names.insert(name.into());
        members.healthy += usize::from(*state == State::Applied && report.revision.is_some());
        members.after = members.after.take().or_else(|| report.after.clone());
        members.is_held |= report.held.is_some() && *state != State::Gone;
    }

    /// Only a machine that has left since the topic's last write counts.
    pub fn add_departure(&mut self, departure: &Departure, head: &Head) {
        let Departure { agent, stage, rejection, .. } = departure;
        if head.revision.as_ref() == Some(&rejection.revision) && rejection.version >= head.written
        {
            self.0.entry(stage.clone()).or_default().names.insert(agent.clone());
        }
    }

    /// Whether all stages have proven the topic's revision, and most machines of this stage run it healthily.
    ///
    /// While a machine of a later stage waits, the failure holds that machine, so a person must still see the failure.
    pub fn vouches(&self, stage: &str, head: &Head, kept: &Revisions) -> bool {
        let record = kept.revisions.iter().find(|it| Some(&it.revision) == head.revision.as_ref());
        let (Some(members), Some(record)) = (self.0.get(stage), record) else { return false };
        // Agents without a stage may have no health command, and then prove nothing.
        let mut stages = self.0.keys().filter(|it| !it.is_empty() || *it == stage);
        let is_awaited = self.0.values().any(|it| it.is_held && self.follows(it, stage));
        stages.all(|it| record.good.contains_key(it))
            && (2 * members.healthy > members.names.len() || !Rule::VouchingNeedsMajority.holds())
            && !(is_awaited && Rule::HoldStaysVisible.holds())
            && Rule::StageVouchesForDeparted.holds()
    }

    /// The stages can form a cycle by mistake.
    fn follows(&self, later: &Members, stage: &str) -> bool {
        let earlier = iter::successors(later.after.as_ref(), |it| self.0.get(*it)?.after.as_ref());
        earlier.take(self.0.len()).any(|it| it == stage)
    }

    /// Whether this agent is dead, and would be [gone](State::Gone) if its stage vouched for the revision.
    pub fn may_excuse(report: &Rollout, state: &State, head: &Head) -> bool {
        *state == State::Dead
            && report.failure_after_proof().is_some_and(|it| Some(it) == head.revision.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rollout::Revision;
    use crate::rollout::stage::SetId;

    #[test]
    fn a_stage_vouches_only_once_all_stages_have_proven_the_revision() {
        let revision = SetId::of([("site", "1")]);
        let head = Head { revision: Some(revision.clone()), ..Head::default() };
        let mut census = Census::default();
        for stage in ["canary", "fleet"] {
            let (stage, revision) = (Some(stage.into()), head.revision.clone());
            census.add_agent(
                "web",
                &Rollout { stage, revision, ..Rollout::default() },
                &State::Applied,
            );
        }
        let vouches = |stages: &[&str]| {
            let good = stages.iter().map(|it| ((*it).into(), 1)).collect();
            let record = Revision { good, revision: revision.clone(), ..Revision::default() };
            census.vouches(
                "canary",
                &head,
                &Revisions { revisions: vec![record], undone: Vec::new() },
            )
        };
        assert!(!vouches(&["canary"]));
        assert!(vouches(&["canary", "fleet"]));
    }
}
