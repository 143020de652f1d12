//! The file `.gossiper-sync/state`.
//!
//! Version 0.4.1 has stored only `topic`, `records`, `folders`, `unloaded`, and `journal`. After a rollback, the previous
//! release ignores the fields that it doesn't know, and drops them when it writes the file. So each later field has a
//! default, with which the agent is still correct.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Not;

use gossiperd_api::rollout::report::Stamp;
use gossiperd_api::rollout::stage::{Rejection, SetId};
use gossiperd_client::view::ClusterIds;
use serde::{Deserialize, Serialize};

use super::modes::Modes;
use super::released::Bar;
use crate::access::Access;
use crate::stage::{ReleasedTrial, TrialState};
use crate::tree::ancestors;

pub(crate) type Records = BTreeMap<String, Record>;

/// The last change of a key that the folder reflects.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) stamp: Stamp,
    /// The hash of the file that the agent owns. A removed key has none.
    pub(crate) hash: Option<String>,
    /// The value was found in someone else's file, so there is no `hash`.
    pub(crate) is_foreign: bool,
    /// The hash of that file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) foreign_hash: Option<String>,
    /// The agent has taken this value from the key's history.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) is_fallback: bool,
}

impl Record {
    /// The hash of the key's file, whoever owns it.
    pub(crate) fn content(&self) -> Option<&str> {
        self.hash.as_deref().or(self.foreign_hash.as_deref())
    }
}

/// The undo record of a step.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Undo {
    pub(super) key: String,
    pub(super) has_backup: bool,
    pub(super) new_hash: Option<String>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) records: Records,
    /// The subfolders that the agent has created. It deletes them when they are empty.
    pub(super) folders: BTreeSet<String>,
    /// The last known access of the records' files and subfolders, also of those that are deleted.
    #[serde(default)]
    pub(super) access: BTreeMap<String, Access>,
    /// Only in a file that is updated in place: those of `folders` that no longer count.
    #[serde(default, skip_serializing)]
    pub(super) former_folders: BTreeSet<String>,
    /// Version 0.5.0 has stored these two in place of the `revisions` and the `rejections` of [`Meta`].
    #[serde(default, skip_serializing)]
    pub(super) trial: ReleasedTrial,
    #[serde(default, skip_serializing)]
    pub(super) barred: BTreeMap<String, Bar>,
    #[serde(flatten)]
    pub(super) meta: Meta,
}

/// The part of the state whose size follows the latest changes, and not the number of files.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Meta {
    pub(crate) topic: String,
    /// The keys whose files have changed since the last successful reload.
    pub(crate) unloaded: BTreeSet<String>,
    /// Not empty while the folder may have files that haven't passed the check.
    pub(super) journal: Vec<Undo>,

    /// The cluster that the records are from.
    #[serde(default)]
    pub(crate) cluster: ClusterIds,
    /// The keys of another cluster, whose files `--take-over` deletes unless this cluster has them, too.
    #[serde(default)]
    pub(crate) strays: BTreeSet<String>,
    /// The folder has never had a complete set of files.
    #[serde(default)]
    pub(crate) is_unfilled: bool,
    /// For each of the trial's revisions, its versions of the files that later transactions touch.
    #[serde(default)]
    pub(crate) earlier: BTreeMap<SetId, Records>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) revisions: Option<TrialState>,
    /// The revisions that have failed here, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) rejections: Vec<Rejection>,
    /// The batches that the check has rejected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) rejected_batches: Vec<RejectedBatch>,
    /// There are none if a release up to 0.12.0 has written the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) modes: Option<Modes>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct RejectedBatch {
    pub(crate) changes: BTreeMap<String, Stamp>,
    pub(crate) error: String,
    pub(crate) has_hung: bool,
}

impl Meta {
    pub(crate) fn forget_revisions(&mut self) {
        (self.revisions, self.rejections, self.earlier) = Default::default();
    }
}

/// One atomic change of the [`State`].
#[derive(Default, PartialEq)]
pub(super) struct Edit {
    /// `None` forgets a key.
    pub(super) records: BTreeMap<String, Option<Record>>,
    /// Whether each of these subfolders is the agent's.
    pub(super) folders: BTreeMap<String, bool>,
    pub(super) access: BTreeMap<String, Access>,
    pub(super) meta: Option<Meta>,
}

impl State {
    /// Takes out of an edit what wouldn't change anything.
    pub(super) fn reduce(&self, edit: &mut Edit) {
        edit.records.retain(|key, it| self.records.get(key) != it.as_ref());
        edit.folders.retain(|path, is_own| self.folders.contains(path) != *is_own);
        edit.access.retain(|path, it| self.access.get(path) != Some(it));
        edit.meta.take_if(|it| *it == self.meta);
    }

    pub(super) fn apply(&mut self, edit: Edit) {
        for (key, record) in edit.records {
            match record {
                Some(record) => _ = self.records.insert(key, record),
                None => self.forget(&key),
            }
        }
        for (path, is_own) in edit.folders {
            _ = if is_own { self.folders.insert(path) } else { self.folders.remove(&path) };
        }
        self.access.extend(edit.access);
        if let Some(meta) = edit.meta {
            self.meta = meta;
        }
    }

    fn forget(&mut self, key: &str) {
        self.records.remove(key);
        for path in ancestors(key).chain([key]) {
            let prefix = format!("{path}/");
            let next = self.records.range(prefix.clone()..).next();
            if !self.records.contains_key(path) && next.is_none_or(|it| !it.0.starts_with(&prefix))
            {
                self.access.remove(path);
            }
        }
    }
}
