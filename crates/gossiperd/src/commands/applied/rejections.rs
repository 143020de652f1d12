//! Finds the keys that a repeated import has to write again, so that the agents try them again.

use std::collections::{BTreeSet, HashMap, HashSet};

use gossiper_net::{Export, ImportPlan, ImportStep};
use gossiperd_api::rollout::report::{Report, Verdict};
use gossiperd_api::rollout::stage::Rejection;
use gossiperd_client::agents;
use gossiperd_client::remote::Remote;
use gossiperd_client::revisions::fetch_overview;

use super::Written;

/// The reports that name a failure, and the failures of the topic's revision at agents that have left.
pub(in crate::commands) struct Rejections(Vec<Report>, Vec<Rejection>);

impl Rejections {
    /// There are none unless the token may read the reports.
    pub(crate) async fn fetch(node: &Remote, topic: &str) -> Self {
        let reports = agents::reports(node, topic).await.unwrap_or_default().into_iter();
        let mut left = agents::departures(node, topic, None).await.unwrap_or_default();
        if !left.is_empty()
            && let Ok(overview) = fetch_overview(node, topic).await
        {
            let holds = |stage: &str| {
                overview.stages.iter().any(|it| it.name == stage && it.has_left_failure())
            };
            left.retain(|it| it.rejection.revision == overview.revision && holds(&it.stage));
        }
        let reports = reports.map(|(_, it)| it).filter(|it| !it.errors.is_empty());
        Self(reports.collect(), left.into_iter().map(|it| it.rejection).collect())
    }

    /// The steps that the plan lacks, because the topic has their results already. `present` has the
    /// topic's changes of the keys that the import is about.
    pub(in crate::commands) fn retries(
        &self,
        file: &Export,
        plan: &ImportPlan,
        present: &HashMap<String, Written>,
        may_remove: impl Fn(&str) -> bool,
    ) -> Vec<ImportStep> {
        let mut known = HashSet::<&str>::from_iter(plan.steps.iter().map(|step| match step {
            ImportStep::Add(entry) | ImportStep::Change(entry) => &*entry.key,
            ImportStep::Remove(key) => &**key,
        }));
        let mut steps = Vec::new();
        for entry in file.entries() {
            let has_failed = |change: &Written| {
                // If the machine has kept the revision, any write lifts the bar.
                let names = |it: &Rejection| match it.files.get(&change.key) {
                    Some(file) => file.stamp == change.stamp,
                    None => {
                        it.files.is_empty()
                            && steps.is_empty()
                            && change.stamp.version <= Some(it.version)
                    }
                };
                plan.steps.is_empty() && self.1.iter().any(names)
                    || self
                        .0
                        .iter()
                        .any(|report| matches!(change.verdict(report), Verdict::Failed(_)))
            };
            if known.insert(&entry.key) && present.get(&*entry.key).is_some_and(has_failed) {
                steps.push(ImportStep::Change(entry.clone()));
            }
        }
        // With `--prune`, a key that is in neither the file nor the plan has no value.
        let failed = self.0.iter().flat_map(|it| &it.keys).filter(|(_, it)| it.error.is_some());
        let left = self.1.iter().flat_map(|it| it.files.keys()).map(String::as_str);
        let removed = failed
            .map(|(key, _)| &**key)
            .chain(left)
            .filter(|it| !known.contains(it) && may_remove(it));
        steps.extend(
            BTreeSet::from_iter(removed).into_iter().map(|it| ImportStep::Remove(it.into())),
        );
        steps
    }
}
