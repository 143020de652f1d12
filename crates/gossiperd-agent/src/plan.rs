//! Compares the topic with the folder, and decides for each key what to do.

use std::collections::BTreeMap;

use gossiperd_api::rollout::change::{Change, Changes, Value};

use super::folder::{Folder, Record, Step};
use super::tree::{Found, ancestors, check_name};

impl Record {
    /// The record of this change, once the agent has written or deleted its file.
    pub(super) fn of(change: &Change) -> Self {
        Self { stamp: change.stamp.clone(), hash: change.hash().map(Into::into), ..Self::default() }
    }
}

/// Each of the planned keys is in exactly one of these maps.
#[derive(Default)]
pub(super) struct Plan {
    /// The keys that the folder reflects already.
    pub(super) settled: BTreeMap<String, Record>,
    /// The keys whose files have to change, with what is at their paths.
    pub(super) steps: BTreeMap<String, Found>,
    /// The keys that the agent must not apply, with the reasons.
    pub(super) refused: BTreeMap<String, String>,
}

enum Decision {
    Settled(Record),
    Step(Found),
}

impl Plan {
    /// The step of a key that is in [`Self::steps`].
    pub(super) fn step<'a>(&self, key: &'a str, changes: &'a Changes) -> Step<'a> {
        let change = &changes[key];
        let bytes = change.value.as_ref().map(Value::bytes);
        Step { key, old: self.steps[key].clone(), bytes, record: Record::of(change) }
    }

    /// Plans those of the sorted `keys` that have a change.
    pub(super) fn new<'a>(
        keys: impl IntoIterator<Item = &'a String>,
        changes: &Changes,
        folder: &Folder,
        takes_over: bool,
    ) -> Self {
        let mut planner = Planner { plan: Self::default(), changes, folder, takes_over };
        // A removal can make way for a value. Among the values, `a` comes before `a/b`.
        let (removals, values): (Vec<_>, Vec<_>) = keys
            .into_iter()
            .filter_map(|key| changes.get_key_value(key))
            .partition(|(_, change)| change.value.is_none());
        for (key, change) in removals.into_iter().chain(values) {
            let decision = match &change.value {
                Some(value) => planner.value(key, change, value),
                None => planner.removal(key, change),
            };
            let (plan, key) = (&mut planner.plan, key.clone());
            match decision {
                Ok(Decision::Settled(record)) => _ = plan.settled.insert(key, record),
                Ok(Decision::Step(found)) => _ = plan.steps.insert(key, found),
                Err(reason) => _ = plan.refused.insert(key, reason),
            }
        }
        planner.plan
    }
}

struct Planner<'a> {
    plan: Plan,
    changes: &'a Changes,
    folder: &'a Folder,
    takes_over: bool,
}

impl Planner<'_> {
    /// The hash of the file that the agent has written for a key.
    fn written(&self, key: &str) -> Option<&String> {
        self.folder.records().get(key)?.hash.as_ref()
    }

    fn look(&self, key: &str) -> Result<Found, String> {
        self.folder.look(key).map_err(|error| format!("can't read {key}: {error}"))
    }

    fn will_delete(&self, key: &str) -> bool {
        self.plan.steps.contains_key(key) && self.changes[key].value.is_none()
    }

    fn will_write(&self, key: &str) -> bool {
        self.plan.steps.contains_key(key) && self.changes[key].value.is_some()
    }

    /// Even `--take-over` deletes nothing at a path that the agent has never owned.
    fn removal(&self, key: &str, change: &Change) -> Result<Decision, String> {
        let is_foreign = self.folder.records().get(key).is_some_and(|it| it.is_foreign);
        if self.written(key).is_none() && !is_foreign {
            return Ok(Decision::Settled(Record::of(change)));
        }
        match self.look(key)? {
            // It has counted as the key's value, so the removal only counts once it is gone.
            Found::File(_) | Found::Link if is_foreign => {
                Err(format!("{key} wasn't written by this agent, so it stays: delete it"))
            }
            found @ (Found::File(_) | Found::Link) => self.replace(key, found),
            _ => Ok(Decision::Settled(Record::of(change))),
        }
    }

    fn value(&self, key: &str, change: &Change, value: &Value) -> Result<Decision, String> {
        check_name(key)?;
        if let Some(file) = ancestors(key).find(|it| self.will_write(it)) {
            return Err(format!("{key} needs the folder {file}, but that is a key, too"));
        }
        match self.look(key)? {
            Found::File(hash) if hash == value.hash => Ok(match self.written(key) {
                // Someone has made the same edit by hand. It still needs the check and the reload.
                Some(written) if *written != hash => Decision::Step(Found::File(hash)),
                None if !self.takes_over => Decision::Settled(Record {
                    hash: None,
                    is_foreign: true,
                    foreign_hash: Some(hash),
                    ..Record::of(change)
                }),
                _ => Decision::Settled(Record::of(change)),
            }),
            found @ (Found::File(_) | Found::Link) => self.replace(key, found),
            Found::Nothing => Ok(Decision::Step(Found::Nothing)),
            Found::Behind(file) if self.will_delete(&file) => Ok(Decision::Step(Found::Nothing)),
            Found::Behind(file) => {
                Err(format!("{key} needs the folder {file}, but that is a file or a link"))
            }
            Found::Folder if self.will_be_empty(key) => Ok(Decision::Step(Found::Nothing)),
            Found::Folder => Err(format!("{key} is a folder")),
            Found::Special => Err(format!("{key} is a device, a socket, or a pipe")),
        }
    }

    fn replace(&self, key: &str, found: Found) -> Result<Decision, String> {
        let what = match (self.written(key), &found) {
            _ if self.takes_over => return Ok(Decision::Step(found)),
            (Some(written), Found::File(hash)) if written == hash => {
                return Ok(Decision::Step(found));
            }
            (Some(_), _) => "was edited on this machine",
            (None, _) => "wasn't written by this agent",
        };
        Err(format!("{key} {what}, so it stays: delete it, or run sync with --take-over"))
    }

    /// Whether a subfolder is the agent's, and loses all of the agent's files.
    fn will_be_empty(&self, folder: &str) -> bool {
        let prefix = format!("{folder}/");
        let records = self.folder.records().range(prefix.clone()..);
        let mut within = records.take_while(|(key, _)| key.starts_with(&prefix));
        self.folder.has_created(folder)
            && within.all(|(key, record)| record.hash.is_none() || self.will_delete(key))
    }
}
