//! The rounds of a folder that was never filled. Only here can other agents' words lead to files that aren't the
//! topic's.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use gossiperd_api::rollout::change::{Change, Changes, release_id};
use gossiperd_api::rollout::report::{Differences, Report};
use gossiperd_api::rollout::stage::{Rule, SetId};

use super::batches::{Batch, are_together};
use super::fallback::Fallback;
use super::revision::rejection_of;
use super::rollout::Rollout;
use super::service::Service;
use super::topic::Topic;
use super::{Fates, Phase, ROUND_EVERY, Rounds, StageRecord};
use crate::folder::Folder;

/// The pause before the second search. It doubles with each search, up to [`ROUND_EVERY`].
const SEARCH_PAUSE: Duration = Duration::from_secs(2);

/// The last attempts that have found nothing. A machine without files repeats them after a pause, because
/// its check may have failed for a passing reason, such as a name that didn't resolve yet.
#[derive(Default)]
pub(super) struct Searches {
    good: Option<SetId>,
    /// `--check-retries` for that revision: how many there were, and when the next one is.
    retries: u32,
    retry_at: Option<Duration>,
    histories: Option<(SetId, Vec<(SetId, Differences)>)>,
    /// When the whole search begins again, and the pause before that.
    pub(super) again_at: Option<Duration>,
    pause: Duration,
    /// The topic's revision gets another try although the check has rejected it.
    pub(super) checks_again: bool,
}

impl Rounds {
    pub(super) async fn fill(&mut self) -> io::Result<Fates> {
        let searches = &mut self.searches;
        if searches.again_at.take_if(|at| *at <= self.service.port.now()).is_some() {
            (searches.good, searches.histories, searches.checks_again) = (None, None, true);
            self.batches.retry_all();
        }
        let fates = self.search().await?;
        let Self { searches, service, topic, .. } = self;
        if !service.folder.meta().is_unfilled && !topic.source.is_caught_up {
            service.port.note("warning: the first files may be stale, because they are from a node that isn't current. `gossiperd members` shows the cause");
        }
        let has_failed =
            searches.good.is_some() || searches.histories.is_some() || !fates.errors.is_empty();
        if !service.folder.awaits_first_files() || service.settings.once || fates.retry_at.is_some()
        {
            searches.again_at = None;
        } else if has_failed && searches.again_at.is_none() && Rule::SearchRepeats.holds() {
            searches.pause = (searches.pause * 2).clamp(SEARCH_PAUSE, ROUND_EVERY);
            searches.again_at = Some(service.port.now() + searches.pause);
        }
        Ok(fates)
    }

    async fn search(&mut self) -> io::Result<Fates> {
        if self.rollout.is_some() && self.phase == Phase::AwaitsNode {
            return Ok(Fates { pending: self.topic.open.clone(), ..Fates::default() });
        }
        if self.searches.retry_at.take_if(|at| *at <= self.service.port.now()).is_some() {
            (self.searches.good, self.searches.retries) = (None, self.searches.retries + 1);
        }
        // The topic's revision may be a bad one, and this machine would have nothing to go back to.
        if let Err(reason) = self.inherit().await
            && let Some(rollout) = &mut self.rollout
            && !self.topic.is_overridden()
            && Rule::NewMachineAwaitsRecord.holds()
        {
            return Ok(rollout.hold(self.topic.open.iter(), reason));
        }
        let mut fates = self.apply_newest().await?;
        // A node that lags may lack the very values that would pass.
        if self.topic.source.is_caught_up && self.service.folder.meta().is_unfilled {
            fates.retry_at = fates.retry_at.or(self.searches.retry_at);
            match self.fall_back(&mut fates).await {
                Ok(true) => self.service.folder.save(|meta| meta.is_unfilled = false)?,
                Ok(false) => {}
                Err(error) => {
                    self.service
                        .port
                        .note(format!("can't fall back to earlier values yet: {error}"));
                    fates.wants_retry = true;
                }
            }
        } else if self.has_all_stale_values(&fates) {
            self.service.folder.save(|meta| meta.is_unfilled = false)?;
        }
        Ok(fates)
    }

    /// Whether the newest values of an isolated node are all in the folder, and have passed the check. The agent
    /// corrects stale files once a node is current, which `--once` can't do.
    fn has_all_stale_values(&self, fates: &Fates) -> bool {
        let Service { folder, settings, .. } = &self.service;
        self.topic.source.has_stale_values
            && !settings.once
            && fates.errors.is_empty()
            && fates.pending.is_empty()
            && folder.file_count() > 0
            && folder.meta().strays.is_empty()
    }

    /// Begins with the stage's last good revision. From there, the machine goes on like the others: it waits at the
    /// gate, stays away from what has failed, and has something to go back to.
    ///
    /// The folder counts as filled only at the end, so after an error or a crash, all of this is repeated.
    async fn inherit(&mut self) -> Result<(), String> {
        let Self { service, topic, rollout: Some(rollout), searches, report, .. } = self else {
            return Ok(());
        };
        if !rollout.peers.is_known {
            return Err("no node has listed the other agents".into());
        }
        let StageRecord { kept, departures } = service.port.record().await?;
        let wanted = service.folder.revision_with(&topic.diff(&service.folder));
        rollout.learn_past(kept, service.settings.stage(), topic, &wanted);
        let heritage = rollout.heritage(service, topic, &wanted, &departures);
        let is_recorded = !heritage.is_empty();
        if let Some((set, _)) = heritage.first().filter(|_| Rule::NewMachineInherits.holds())
            && !has_files(&service.folder)
            && searches.good.as_ref() != Some(set)
            && !install(rollout, service, topic, report.as_ref(), set, &wanted, searches.retries)
                .await?
        {
            service.port.note(format!(
                "can't take the stage's last good revision {}: the check rejects it, or a file is in the way",
                set.short()
            ));
            (searches.good, searches.retry_at) =
                (Some(set.clone()), service.next_retry(searches.retries));
        }

        let (revision, unwritten) =
            (service.folder.revision(), |error| format!("can't write: {error}"));
        let inherited = heritage.iter().find(|it| it.0 == revision);
        if let Some(&(_, version)) = inherited {
            rollout.notice(service).map_err(unwritten)?;
            // The topic's own revision gets the topic's version.
            let is_good = rollout.past.good.iter().any(|it| it.0 == revision)
                && version > rollout.trial.undone_at(&revision);
            rollout.trial.inherit(if revision == wanted { 0 } else { version }, !is_good);
            rollout.store(service).map_err(unwritten)?;
        }
        let failure =
            (departures.iter().map(|it| &it.rejection).chain(rollout.peers.rejections.values()))
                .find(|it| it.has_run && it.bars(&wanted, &topic.changes, topic.written));
        if let Some(failure) = failure.filter(|_| is_recorded && revision != wanted) {
            Rollout::share_failure(service, topic, &failure.error).map_err(unwritten)?;
        }
        let is_filled = inherited.is_some() || has_files(&service.folder);
        service.folder.save(|meta| meta.is_unfilled &= !is_filled).map_err(unwritten)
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
                    if self.take_soaked(set, differences).await? {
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

    /// Installs a set that the earlier stage has soaked, and returns whether that has worked.
    async fn take_soaked(
        &mut self,
        set: &SetId,
        differences: &Differences,
    ) -> Result<bool, String> {
        let Some(changes) = self.fallback().rebuild(differences).await? else { return Ok(false) };
        // Reading the histories can take seconds.
        if let Some(rollout) = &mut self.rollout {
            let (service, topic) = (&mut self.service, &mut self.topic);
            announce(rollout, service, topic, self.report.as_ref(), set, &changes).await?;
            rollout.listen(service).await;
            if rollout.fallbacks().iter().all(|it| it.0 != *set) {
                return Err(format!("the earlier stage no longer vouches for {}", set.short()));
            }
        }
        self.fallback().install_revision(set, changes).await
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
            error: None,
        }
    }
}

/// Whether the agent has written files of this cluster.
pub(super) fn has_files(folder: &Folder) -> bool {
    folder
        .records()
        .iter()
        .any(|(key, it)| it.hash.is_some() && !folder.meta().strays.contains(key))
}

/// An inherited revision is unproven on this machine, as far as a later stage still waits for it.
async fn announce(
    rollout: &mut Rollout,
    service: &mut Service,
    topic: &mut Topic,
    last: Option<&Report>,
    revision: &SetId,
    files: &Changes,
) -> Result<(), String> {
    let keys = rollout.awaited_keys(revision, files, topic);
    rollout.announce(&keys, service, topic, last).await?;
    rollout.begin_soak(service).map_err(|error| format!("can't write: {error}"))
}

/// Returns whether the folder has got this revision, which the cluster keeps. The topic has `wanted`.
async fn install(
    rollout: &mut Rollout,
    service: &mut Service,
    topic: &mut Topic,
    last: Option<&Report>,
    revision: &SetId,
    wanted: &SetId,
    retries: u32,
) -> Result<bool, String> {
    let files = if revision == wanted {
        topic.changes.clone()
    } else {
        service.port.files(revision).await?
    };
    // The machine would take the older values of such a node for the next revision.
    let lags = |(key, file): (&String, &Change)| {
        topic.changes.get(key).is_none_or(|it| it.loses_against(&file.stamp))
    };
    if !topic.source.is_caught_up && files.iter().any(lags) {
        return Err("the node hasn't caught up with the stage's last good revision".into());
    }
    announce(rollout, service, topic, last, revision, &files).await?;
    let mut fallback =
        Fallback { service, newest: &topic.changes, open: &mut topic.open, error: None };
    let is_installed = fallback.install_revision(revision, files).await?;
    // Later stages must learn that a newcomer fails with the topic's revision, even while its own gate is closed.
    if let Some(error) = fallback.error
        && revision == wanted
        && service.next_retry(retries).is_none()
    {
        let diff = topic.diff(&service.folder);
        let rejection = rejection_of(wanted.clone(), &diff, topic, &service.folder, error);
        Rollout::reject(service, rejection).map_err(|error| format!("can't write: {error}"))?;
    }
    Ok(is_installed)
}
