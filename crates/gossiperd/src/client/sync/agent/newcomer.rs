//! The rounds of a folder that was never filled. Only here can other agents' words lead to files that aren't the
//! topic's.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use super::batches::{Batch, are_together};
use super::fallback::Fallback;
use super::{Fates, Phase, Rounds};
use crate::client::sync::plan::release_id;
use crate::client::sync::report::Differences;
use crate::client::sync::stage::{Rule, SetId};

/// The last attempts that have found nothing. They aren't repeated.
#[derive(Default)]
pub(super) struct Searches {
    good: Option<SetId>,
    /// `--check-retries` for that revision: how many there were, and when the next one is.
    retries: u32,
    retry_at: Option<Duration>,
    histories: Option<(SetId, Vec<(SetId, Differences)>)>,
}

impl Rounds {
    pub(super) async fn fill(&mut self) -> io::Result<Fates> {
        let folder = &mut self.service.folder;
        let has_files = folder
            .records()
            .iter()
            .any(|(key, it)| it.hash.is_some() && !folder.meta().strays.contains(key));
        if self.rollout.is_some() && has_files {
            // A crash has come between the first revision and this note.
            folder.save(|meta| meta.is_unfilled = false)?;
            return self.apply_newest().await;
        }
        if self.rollout.is_some() && self.phase == Phase::AwaitsNode {
            return Ok(Fates { pending: self.topic.open.clone(), ..Fates::default() });
        }
        // A node that lags may lack the very values that would pass.
        let is_current = self.topic.source.is_caught_up;
        if self.searches.retry_at.take_if(|at| *at <= self.service.port.now()).is_some() {
            (self.searches.good, self.searches.retries) = (None, self.searches.retries + 1);
        }
        let mut outcome = if is_current { self.inherit().await } else { Ok(()) };
        let mut fates = self.apply_newest().await?;
        if is_current && self.service.folder.meta().is_unfilled {
            fates.retry_at = fates.retry_at.or(self.searches.retry_at);
            match self.fall_back(&mut fates).await {
                Ok(true) => self.service.folder.save(|meta| meta.is_unfilled = false)?,
                other => outcome = outcome.and(other.map(drop)),
            }
        }
        if let Err(error) = outcome {
            self.service.port.note(format!("can't fall back to earlier values yet: {error}"));
            fates.wants_retry = true;
        }
        Ok(fates)
    }

    /// Begins with the stage's last good revision. From there, the machine goes on like the others: it waits at the
    /// gate, stays away from what has failed, and has something to go back to.
    async fn inherit(&mut self) -> Result<(), String> {
        let Self { service, topic, rollout: Some(rollout), searches, .. } = self else {
            return Ok(());
        };
        if !Rule::NewMachineInherits.holds() {
            return Ok(());
        }
        let record = service.port.record().await?;
        let wanted = service.folder.revision_with(&topic.diff(&service.folder));
        let good =
            record.good.iter().filter(|(set, version)| *version > rollout.trial.undone_at(set));
        // If the topic has returned to the older one, the newer one is undone.
        let good = good.map(|it| &it.0).min_by_key(|it| **it != wanted);
        let Some(good) = good.filter(|it| searches.good.as_ref() != Some(it)) else {
            return Ok(());
        };
        let files =
            if *good == wanted { topic.changes.clone() } else { service.port.files(good).await? };
        let mut fallback = Fallback { service, newest: &topic.changes, open: &mut topic.open };
        if !fallback.install_revision(good, files).await? {
            service.port.note(format!(
                "can't take the stage's last good revision {}: the check rejects it, or a file is in the way",
                good.short()
            ));
            (searches.good, searches.retry_at) =
                (Some(good.clone()), service.next_retry(searches.retries));
            return Ok(());
        }
        let failures = record
            .departures
            .iter()
            .map(|it| &it.rejection)
            .chain(rollout.peers.rejections.values());
        let failure = failures
            .filter(|it| it.has_run && *good != wanted)
            .find(|it| it.bars(&wanted, &topic.changes, topic.written));
        let error = failure.map(|it| format!("at another machine of this stage: {}", it.error));
        rollout.inherit(service, topic, error).map_err(|error| format!("can't write: {error}"))
    }

    /// Takes earlier values from the keys' histories where the machine can't have the newest ones. Returns whether
    /// the folder then has all the files that it can get.
    async fn fall_back(&mut self, fates: &mut Fates) -> Result<bool, String> {
        if fates.wants_retry || fates.retry_at.is_some() {
            return Ok(false);
        }
        let has_all = fates.pending.is_empty() && self.batches.iter().next().is_none();
        let mut is_complete = has_all && (self.rollout.is_none() || fates.errors.is_empty());
        let fallbacks = self.rollout.as_ref().map(|it| it.fallbacks()).unwrap_or_default();
        let search = (release_id(&self.topic.changes), fallbacks);
        if !is_complete && self.searches.histories.as_ref() != Some(&search) {
            if self.service.settings.after.is_some() {
                for (set, differences) in &search.1 {
                    if self.fallback().rebuild(set, differences).await? {
                        *fates = self.apply_newest().await.map_err(|error| error.to_string())?;
                        return Ok(true);
                    }
                }
            } else {
                self.walk_back(fates).await?;
                is_complete = true;
            }
            self.searches.histories = Some(search);
        }
        Ok(is_complete && self.service.folder.file_count() > 0)
    }

    /// It takes all rejected batches back together, because the check may need each of them. Then each
    /// one gets as far forward as it can. A revision goes back only as a whole.
    async fn walk_back(&mut self, fates: &mut Fates) -> Result<(), String> {
        let keys = |batch: &Batch| Vec::from_iter(batch.changes.keys().cloned());
        let mut groups = Vec::from_iter(self.batches.iter().map(keys));
        if self.rollout.is_some() {
            groups = vec![self.topic.changes.keys().cloned().collect()];
        } else if groups.len() > 1 {
            groups.insert(0, groups.concat());
        }
        for mut group in groups {
            if self.rollout.is_none() {
                group.retain(|key| fates.errors.contains_key(key));
                group.append(&mut self.removals_beside(&group));
            }
            let gather = self.service.settings.gather;
            if self.fallback().walk_back(&Vec::from_iter(&group), gather).await? {
                // Those removals now need steps, and join the batch that they were made with.
                self.batches.clear();
                *fates = self.apply_newest().await.map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }

    /// The removals that were made together with the changes of these keys. In an empty folder, they need
    /// no step, so no batch has them.
    fn removals_beside(&self, keys: &[String]) -> Vec<String> {
        let keys = BTreeSet::from_iter(keys);
        let changes = self.topic.changes.iter().filter(|(_, it)| it.stamp.version.is_some());
        let mut changes =
            Vec::from_iter(changes.filter(|(key, it)| it.value.is_none() || keys.contains(key)));
        changes.sort_by_key(|(_, it)| it.stamp.version);
        let gather = self.service.settings.gather;
        let runs = changes
            .chunk_by(|(_, a), (_, b)| are_together(a.stamp.version, b.stamp.version, gather));
        let runs = runs.filter(|run| run.iter().any(|(key, _)| keys.contains(key)));
        runs.flatten()
            .filter(|(key, _)| !keys.contains(key))
            .map(|(key, _)| (*key).clone())
            .collect()
    }

    fn fallback(&mut self) -> Fallback<'_> {
        Fallback {
            service: &mut self.service,
            open: &mut self.topic.open,
            newest: &self.topic.changes,
        }
    }
}
