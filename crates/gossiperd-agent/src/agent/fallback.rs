//! Fills the folder of a new machine with earlier values, while it can't have the newest values.
//!
//! A machine that has files keeps them instead. So only a folder that was never filled comes here.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossiperd_api::rollout::change::{Change, Changes};
use gossiperd_api::rollout::report::Differences;
use gossiperd_api::rollout::stage::SetId;

use super::batches::{CHECKS_MAX, Setback, are_together};
use super::service::{AWAITS_SURVIVOR, Service};
use crate::tree::check_name;

/// The methods that install files return whether they have changed the folder. After an error, a later attempt may work.
pub(super) struct Fallback<'a> {
    pub(super) service: &'a mut Service,
    pub(super) newest: &'a Changes,
    /// Gets the keys whose files it changes.
    pub(super) open: &'a mut BTreeSet<String>,
    /// Gets the error of the last check that has failed.
    pub(super) error: Option<String>,
}

impl Fallback<'_> {
    /// Takes these keys back in time, one batch of changes after the other, until the check passes. So the
    /// files of one import stay together.
    pub(super) async fn walk_back(
        &mut self,
        keys: &[&String],
        gather: Duration,
    ) -> Result<bool, String> {
        let mut histories = BTreeMap::new();
        for &key in keys {
            // A file that an earlier search has found only moves forward.
            let record = self.service.folder.records().get(key).filter(|it| it.content().is_some());
            let applied = record.and_then(|it| it.stamp.version);
            let mut changes = self.history(key).await?;
            changes.retain(|it| applied.is_none() || applied < it.stamp.version);
            histories.insert(key, changes);
        }
        let mut versions = Vec::from_iter(histories.values().flatten().map(|it| it.stamp.version));
        versions.sort_unstable_by_key(|it| Reverse(*it));
        let starts = versions.chunk_by(|a, b| are_together(*a, *b, gather)).filter_map(<[_]>::last);
        let contents = |changes: &Changes| {
            SetId::of(keys.iter().filter_map(|key| Some((key, changes.get(*key)?.hash()?))))
        };
        let mut tried = BTreeSet::from([contents(self.newest), SetId::default()]);
        for start in starts {
            let earlier = Changes::from_iter(histories.iter().filter_map(|(&key, changes)| {
                Some((key.clone(), changes.iter().find(|it| it.stamp.version < *start)?.clone()))
            }));
            if tried.len() < CHECKS_MAX
                && tried.insert(contents(&earlier))
                && self.install(&earlier).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The changes of a key, newest first. The earlier values of a key that can't be a file are of no use. A request for
    /// them could also fail for good, because URLs can't carry some such keys, for example `..`.
    async fn history(&self, key: &str) -> Result<Vec<Change>, String> {
        match check_name(key) {
            Ok(()) => self.service.port.history(key).await,
            Err(_) => Ok(Vec::from_iter(self.newest.get(key).cloned())),
        }
    }

    /// The values of a set that the earlier stage has run, if the histories still have all of them.
    pub(super) async fn rebuild(
        &self,
        differences: &Differences,
    ) -> Result<Option<Changes>, String> {
        let mut changes = self.newest.clone();
        for (key, start) in differences {
            let change = match start {
                Some(start) => {
                    let is_meant = |it: &Change| it.hash().is_some_and(|it| it.starts_with(start));
                    self.history(key).await?.into_iter().find(is_meant)
                }
                None => Some(Change::default()),
            };
            let Some(change) = change else { return Ok(None) };
            changes.insert(key.clone(), change);
        }
        Ok(Some(changes))
    }

    /// Installs a revision, if these values are really all of its files.
    pub(super) async fn install_revision(
        &mut self,
        revision: &SetId,
        mut changes: Changes,
    ) -> Result<bool, String> {
        let folder = &mut self.service.folder;
        for (key, _) in folder.records().iter().filter(|(_, it)| it.content().is_some()) {
            changes.entry(key.clone()).or_default();
        }
        let diff = folder.diff(changes.iter().map(|(key, it)| (key, it.hash())));
        Ok(folder.revision_with(&diff) == *revision && self.install(&changes).await?)
    }

    /// Applies all of the changes, or none.
    async fn install(&mut self, changes: &Changes) -> Result<bool, String> {
        let mut plan = self.service.plan(changes.keys(), changes);
        if !plan.refused.is_empty() {
            return Ok(false);
        }
        let is_earlier =
            |key: &str| self.newest.get(key).and_then(Change::hash) != changes[key].hash();
        plan.settled.iter_mut().for_each(|(key, record)| record.is_fallback = is_earlier(key));
        let mut steps = Vec::from_iter(plan.steps.keys().map(|key| plan.step(key, changes)));
        steps.iter_mut().for_each(|step| step.record.is_fallback = is_earlier(step.key));
        self.open.extend(changes.keys().cloned());
        match self.service.transact(&steps, &plan.settled).await {
            // The check works now, so its earlier failures may have been the machine's, and not those of the files.
            Ok(()) => {
                let saved = self
                    .service
                    .folder
                    .save(|meta| meta.rejections.retain(|it| !it.is_provisional()));
                saved.map(|()| true).map_err(|error| format!("can't write: {error}"))
            }
            Err(Setback::Rejected(error) | Setback::Hung(error)) => {
                self.error = Some(error);
                Ok(false)
            }
            Err(Setback::Unwritten(error)) => Err(format!("can't write: {error}")),
            Err(Setback::Postponed(_)) => Err(AWAITS_SURVIVOR.into()),
            Err(Setback::Interrupted) => Err("the agent is stopping".into()),
        }
    }
}
