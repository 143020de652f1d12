//! The agent's knowledge of its topic, and where the topic contradicts the agent's folder.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use gossiperd_api::rollout::change::{Change, Changes, overrides};
use gossiperd_api::rollout::report::{CHANGES_MAX, Stamp, Tally};
use gossiperd_client::view::ClusterIds;

use crate::folder::{Diff, Folder, Records};

/// A change is lost if a node that has caught up still lacks it after this time, as for a view.
const LOST_AFTER: Duration = Duration::from_secs(3);

/// The folder forgets old removals once there are this many too many, because that looks at all records.
const REMOVALS_SLACK: usize = 1_000;

/// The changes since the last round. `None` says that the node knows nothing about a key anymore, which
/// is no reason to delete its file.
pub(crate) type News = BTreeMap<String, Option<Change>>;

/// Where the [`News`] are from, and how far they can be trusted.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Source {
    /// Counts the moves to another view, as for another cluster. The changes from before a move are void.
    pub(crate) moves: u64,
    /// A node has sent all its values since then.
    pub(crate) has_values: bool,
    pub(crate) is_caught_up: bool,
    /// The node is isolated, but has once been current, and has sent all its values.
    pub(crate) has_stale_values: bool,
    /// The cluster that the folder belongs to. Only `--take-over` makes that another one.
    pub(crate) cluster: ClusterIds,
    /// The node belongs to another cluster, so the folder must not change.
    pub(crate) is_foreign: bool,
    /// The keys for which the view has a later change than the cluster.
    pub(crate) lost: BTreeSet<String>,
    /// Those among them for which the cluster has no value at all.
    pub(crate) lacking: BTreeSet<String>,
    /// The value of the key that overrides the gate.
    pub(crate) release: Option<Vec<u8>>,
    /// The version of that value.
    pub(crate) released_at: Option<u64>,
}

#[derive(Default)]
pub(super) struct Topic {
    pub(super) source: Source,
    /// No change here is older than the folder's record of its key.
    pub(super) changes: Changes,
    /// The changes that the node has sent, and that are older.
    outdated: BTreeMap<String, Stamp>,
    /// Since when a node that has caught up has lacked changes of the folder.
    lacks_since: Option<Duration>,
    /// The keys that a round looks at. Invariant: the folder reflects the change of every other key.
    pub(super) open: BTreeSet<String>,
    /// The stamps of `changes`.
    pub(super) tally: Tally,
    /// The highest version of any change, and of one that can't be the renewal of a TTL.
    pub(super) version: u64,
    pub(super) written: u64,
    /// Whether the override lets the changes pass, once that is known. Finding out looks at all changes.
    is_overridden: Option<bool>,
}

impl Topic {
    pub(super) fn take(&mut self, source: Source, news: News, folder: &Folder) {
        if source.moves != self.source.moves {
            *self = Self::default();
            self.open_all(folder);
        }
        if !news.is_empty() || source != self.source {
            self.is_overridden = None;
        }
        // The versions of two clusters say nothing about each other.
        let is_home = !source.is_foreign && !source.cluster.is_foreign_to(&folder.meta().cluster);
        self.source = source;
        for (key, change) in news {
            self.outdated.remove(&key);
            self.open.insert(key.clone());
            let Some(change) = change else {
                self.set(key, None);
                continue;
            };
            let record = folder.records().get(&key).filter(|_| is_home);
            let known = self.changes.get(&key).map(|it| (&it.stamp, it.hash()));
            let mut known = record.map(|it| (&it.stamp, it.content())).into_iter().chain(known);
            match known.find(|(stamp, _)| change.loses_against(stamp)) {
                None => self.set(key, Some(change)),
                Some((_, None)) if change.value.is_none() => {}
                Some(_) => _ = self.outdated.insert(key, change.stamp),
            }
        }
    }

    fn set(&mut self, key: String, change: Option<Change>) {
        if let Some(old) = self.changes.remove(&key) {
            self.tally.remove(&key, &old.stamp);
        }
        let Some(change) = change else { return };
        let version = change.stamp.version.unwrap_or(0);
        self.version = self.version.max(version);
        if !change.has_ttl() {
            self.written = self.written.max(version);
        }
        self.tally.add(&key, &change.stamp);
        self.changes.insert(key, change);
    }

    pub(super) fn open_all(&mut self, folder: &Folder) {
        self.open.extend(self.changes.keys().chain(folder.records().keys()).cloned());
    }

    /// How the topic's revision differs from the folder's.
    pub(super) fn diff(&self, folder: &Folder) -> Diff {
        folder.diff(self.open.iter().filter_map(|key| Some((key, self.changes.get(key)?.hash()))))
    }

    /// Records the cluster in the folder. After `--take-over`, it removes the keys that only the other
    /// cluster had.
    pub(super) fn claim(&mut self, folder: &mut Folder) -> io::Result<()> {
        let Source { cluster, is_caught_up, .. } = &self.source;
        let mut strays = folder.meta().strays.clone();
        strays
            .retain(|key| folder.records().get(key).is_some_and(|it| it.stamp == Stamp::default()));
        folder.save(|meta| {
            if !cluster.is_empty() {
                meta.cluster = cluster.clone();
            }
            meta.strays.clone_from(&strays);
        })?;
        strays.retain(|key| *is_caught_up && !self.changes.contains_key(key));
        for key in strays {
            self.open.insert(key.clone());
            self.set(key, Some(Change::default()));
        }
        Ok(())
    }

    /// Of the keys without a file, the folder remembers the newest.
    pub(super) fn record_settled(
        &mut self,
        settled: Records,
        folder: &mut Folder,
    ) -> io::Result<()> {
        folder.record(settled.into_iter().map(|(key, it)| (key, Some(it))))?;
        if folder.records().len() - folder.file_count() <= CHANGES_MAX + REMOVALS_SLACK {
            return Ok(());
        }
        let has_value = |key: &str| self.changes.get(key).is_some_and(|it| it.value.is_some());
        let removals =
            folder.records().iter().filter(|(key, it)| it.content().is_none() && !has_value(key));
        let mut removals =
            Vec::from_iter(removals.map(|(key, it)| (it.stamp.version, key.clone())));
        removals.sort_unstable();
        removals.truncate(removals.len().saturating_sub(CHANGES_MAX));
        folder.record(removals.iter().map(|(_, key)| (key.clone(), None)))?;
        removals.into_iter().for_each(|(_, key)| self.set(key, None));
        Ok(())
    }

    pub(super) fn is_overridden(&mut self) -> bool {
        let Source { release, released_at, .. } = &self.source;
        let passes = |value: &Vec<u8>| overrides(value, *released_at, &self.changes);
        *self.is_overridden.get_or_insert_with(|| release.as_ref().is_some_and(passes))
    }

    /// When [`Self::lost`] will name keys that it doesn't name yet.
    pub(super) fn lost_at(&self, now: Duration) -> Option<Duration> {
        self.lacks_since.map(|since| since + LOST_AFTER).filter(|at| *at > now)
    }

    /// The keys for which the folder has a change that the cluster lacks, each with the stamp under which
    /// to report that, and the error.
    pub(super) fn lost(
        &mut self,
        folder: &Folder,
        now: Duration,
    ) -> BTreeMap<String, (Stamp, String)> {
        let topic = shlex::try_quote(&folder.meta().topic).unwrap_or_default();
        let undone = format!(
            "the agent has a later change than the cluster, and doesn't go back. To keep \
             that change, first copy the agent's folder, and make the change again, as \"Restore the \
             whole cluster\" in the manual describes. Without that step, `gossiperd republish {topic}` \
             discards the change, because it replaces the files with the cluster's older values"
        );
        let stays = |key: &str| {
            format!(
                "{key} stays: the node has neither its value nor a later change. To keep the value, set \
                 the key from this file. Removing the key deletes the file, which may be the last copy"
            )
        };
        let mut lost = BTreeMap::new();
        for (key, record) in self.open.iter().filter_map(|key| folder.records().get_key_value(key))
        {
            if record.content().is_some() && !self.changes.contains_key(key) {
                lost.insert(key.clone(), (record.stamp.clone(), stays(key)));
            }
        }
        for (key, stamp) in &self.outdated {
            lost.insert(key.clone(), (stamp.clone(), undone.clone()));
        }
        let is_lacking = self.source.is_caught_up && !lost.is_empty();
        self.lacks_since = is_lacking.then(|| self.lacks_since.unwrap_or(now));
        if !is_lacking || self.lost_at(now).is_some() {
            lost.clear();
        }
        // The view has waited for these itself.
        for key in &self.source.lost {
            if let Some(change) = self.changes.get(key) {
                let is_lacking = self.source.lacking.contains(key);
                let error = if is_lacking { stays(key) } else { undone.clone() };
                lost.insert(key.clone(), (change.stamp.clone(), error));
            }
        }
        lost
    }
}
