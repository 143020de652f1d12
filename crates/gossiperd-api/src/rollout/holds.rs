//! Finds the changes that stay held until a person writes them again. It has no I/O, so the agents' simulation can
//! run the pipelines that `upload` and `import` serve.

use std::collections::{BTreeMap, BTreeSet};

use super::progress::Written;
use super::report::{Report, Verdict};
use super::stage::{Departure, Rejection, Rule, Unproven};
use super::{Overview, State};

/// The failures and deaths that keep the topic's present values from its agents, each with the agent's name.
pub struct Holds {
    /// The reports that name a failure.
    reports: Vec<(String, Report)>,
    /// The failures of the topic's revision at agents that have left, or have died.
    left: Vec<(String, Rejection)>,
    /// The changes that dead agents have left unproven.
    unproven: Vec<(String, Unproven)>,
}

fn may_hold(report: &Report) -> bool {
    report.rollout.deregisters && !report.is_dispensable()
}

impl Holds {
    /// Whether [`Self::new`] has a use for an overview, for which a node reads the whole topic.
    pub fn need_overview(reports: &[(String, Report)], departures: &[Departure]) -> bool {
        !departures.is_empty() || reports.iter().any(|it| may_hold(&it.1))
    }

    pub fn new(
        mut reports: Vec<(String, Report)>,
        departures: Vec<Departure>,
        overview: Option<&Overview>,
    ) -> Self {
        let mut left = Vec::from_iter(departures.into_iter().map(|it| (it.agent, it.rejection)));
        let mut unproven = Vec::new();
        if let Some(overview) = overview {
            let machines = overview.stages.iter().flat_map(|it| &it.machines);
            let states = BTreeSet::from_iter(machines.map(|it| (&it.name, it.state.clone())));
            left.retain(|it| states.contains(&(&it.0, State::Left)));
            reports.retain(|it| !states.contains(&(&it.0, State::Gone)));
            for (agent, report) in &reports {
                if may_hold(report) && states.contains(&(agent, State::Dead)) {
                    left.extend(
                        report.rollout.rejections.iter().map(|it| (agent.clone(), it.clone())),
                    );
                    unproven.push((agent.clone(), report.rollout.unproven.clone()));
                }
            }
            left.retain(|it| it.1.revision == overview.revision);
        }
        reports.retain(|it| !it.1.errors.is_empty());
        Self { reports, left, unproven }
    }

    /// The keys that an upload writes again, although the topic has their results already. `is_asked_for` is `--repeat`.
    pub fn repeats(
        &self,
        is_asked_for: bool,
        values: &[&Written],
        is_removed: impl Fn(&str) -> bool,
    ) -> BTreeMap<String, String> {
        if !is_asked_for && Rule::OnlyPersonRepeats.holds() {
            return BTreeMap::new();
        }
        self.keys(values, is_removed)
    }

    /// The held keys, each with an agent that holds it. They are among these values, or are removed.
    pub fn keys(
        &self,
        values: &[&Written],
        is_removed: impl Fn(&str) -> bool,
    ) -> BTreeMap<String, String> {
        let mut held = BTreeMap::new();
        for change in values {
            // If the machine has kept the revision, any write lifts the bar.
            let names = |it: &Rejection| match it.files.get(&change.key) {
                Some(file) => file.stamp.is_same(&change.stamp),
                None => {
                    it.files.is_empty()
                        && held.is_empty()
                        && change.stamp.version <= Some(it.version)
                }
            };
            let left = self.left.iter().filter(|it| names(&it.1)).map(|it| &it.0);
            let died = self.unproven.iter().filter(|it| it.1.has(&change.key, &change.stamp));
            let failed = self
                .reports
                .iter()
                .filter(|it| matches!(change.verdict(&it.1), Verdict::Failed(_)));
            let agent = left.chain(died.map(|it| &it.0)).chain(failed.map(|it| &it.0)).next();
            held.extend(agent.map(|it| (change.key.clone(), it.clone())));
        }
        let failed = self.reports.iter().flat_map(|(agent, report)| {
            report.keys.iter().filter(|it| it.1.error.is_some()).map(move |it| (it.0, agent))
        });
        let left = self.left.iter().flat_map(|it| it.1.files.keys().map(move |key| (key, &it.0)));
        let died = self.unproven.iter().flat_map(|it| it.1.keys().map(move |key| (key, &it.0)));
        let removals = failed.chain(left).chain(died).filter(|it| is_removed(it.0));
        held.extend(removals.map(|(key, agent)| (key.clone(), agent.clone())));
        held
    }
}
