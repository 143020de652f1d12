//! The facts that an agent reports in advance, so that others can judge its arrival and its death.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::rejection::FILES_BYTES;
use super::{RejectedFile, Rule, SetId};
use crate::rollout::change::{Change, Changes};
use crate::rollout::report::{Stamp, json_len};

/// The topic as an agent has found it when it first joined its stage. The default stands for an agent that has
/// always been there.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Arrival {
    pub revision: SetId,
    /// The version of the topic's last write that can't be the renewal of a TTL.
    pub written: u64,
}

impl Arrival {
    /// Whether the agent has joined after this revision was last written.
    pub fn is_after(&self, revision: &SetId, written: u64) -> bool {
        self.revision == *revision && !revision.is_empty() && self.written >= written
    }
}

/// The changes that an agent has announced before writing them, and that haven't passed a soak on its machine. If the
/// agent dies, any of these changes may have killed it.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Unproven(BTreeMap<String, RejectedFile>);

impl Unproven {
    /// The newest changes of these keys, as many as a rejection would name.
    pub fn of<'a>(keys: impl Iterator<Item = &'a String>, changes: &Changes) -> Self {
        let mut newest = Vec::from_iter(keys.filter_map(|key| changes.get_key_value(key)));
        newest.sort_by_key(|(key, it)| (Reverse(it.stamp.version), *key));
        newest.dedup_by_key(|it| it.0);
        let mut bytes = 0;
        let files = newest.into_iter().map_while(|(key, it)| {
            let (stamp, hash) = (it.stamp.clone(), it.hash().map(Into::into));
            let file = (key.clone(), RejectedFile { stamp, hash, instead: None });
            bytes += json_len(&file);
            (bytes <= FILES_BYTES).then_some(file)
        });
        Self(files.collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// The version of the newest change.
    pub fn version(&self) -> Option<u64> {
        self.0.values().filter_map(|it| it.stamp.version).max()
    }

    /// Drops the changes that a predicate accepts by key and hash, and returns whether there were any.
    pub fn forget(&mut self, is_meant: impl Fn(&str, Option<&str>) -> bool) -> bool {
        self.0.extract_if(.., |key, it| is_meant(key, it.hash.as_deref())).count() > 0
    }

    pub fn has(&self, key: &str, change: &Stamp) -> bool {
        self.0.get(key).is_some_and(|it| it.stamp.is_same(change))
    }

    /// The keys whose changes the topic still has, and that no writer has repeated.
    pub fn unrepeated(&self, changes: &Changes) -> Vec<String> {
        let files = self.0.iter().filter(|(key, file)| {
            let change = changes.get(*key);
            change.and_then(Change::hash) == file.hash.as_deref()
                && !(change.is_some_and(|it| file.is_rewritten_by(it))
                    && Rule::RepeatEndsDeath.holds())
        });
        files.map(|it| it.0.clone()).collect()
    }
}
