//! Gets back the files of the folder's revision that someone has deleted or edited, when the topic has moved on.
//!
//! The agent copies a file only when it is about to replace it. If the file isn't as recorded by then, the machine
//! could never go back to its revision. But the key's history still has the value.

use gossiperd_api::rollout::change::{Change, Changes, Value};
use gossiperd_api::rollout::stage::Rule;

use super::batches::Setback;
use super::rollout::Rollout;
use super::service::{AWAITS_SURVIVOR, Service};
use super::topic::Topic;
use crate::folder::{Diff, Folder, Records};
use crate::plan::Plan;
use crate::tree::Found;

/// The recorded hashes of those keys of `diff` whose paths have something that `is_meant` with that hash.
fn recorded(
    diff: &Diff,
    plan: &Plan,
    folder: &Folder,
    is_meant: impl Fn(&Found, &str) -> bool,
) -> Diff {
    let files = diff.keys().filter(|_| Rule::MissingFileStaysGood.holds()).filter_map(|key| {
        let hash = folder.content(key)?;
        let found = plan.steps.get(key).cloned().or_else(|| folder.look(key).ok())?;
        is_meant(&found, hash).then(|| (key.clone(), Some(hash.into())))
    });
    files.collect()
}

impl Service {
    /// The values of these files, as far as the copies and the keys' histories have them.
    async fn recall(&self, files: &Diff) -> Result<Changes, String> {
        let mut changes = Changes::new();
        for (key, hash) in files.iter().filter_map(|(key, hash)| Some((key, hash.as_deref()?))) {
            let mut value = self.folder.kept(hash).ok().flatten().map(Value::new);
            if value.is_none() {
                let history = self.port.history(key).await?;
                value =
                    history.into_iter().find(|it| it.hash() == Some(hash)).and_then(|it| it.value);
            }
            if value.is_some() {
                let stamp = self.folder.records()[key].stamp.clone();
                changes.insert(key.clone(), Change { stamp, value });
            }
        }
        Ok(changes)
    }

    /// Makes sure that there is a copy of each recorded file that `diff` replaces, even if the folder lacks it.
    pub(super) async fn keep_recorded(&self, diff: &Diff, plan: &Plan) -> Result<(), String> {
        let differs = |found: &Found, hash: &str| !matches!(found, Found::File(it) if it == hash);
        let changes = self.recall(&recorded(diff, plan, &self.folder, differs)).await?;
        self.folder.keep_values(&changes).map_err(|error| format!("can't write: {error}"))
    }
}

impl Rollout {
    /// Writes the missing files again whose keys have other values by now. The topic's revision may be held or
    /// rejected for days, and the service needs all its files meanwhile. After an error, a later attempt may work.
    pub(super) async fn mend(
        &mut self,
        service: &mut Service,
        topic: &Topic,
        diff: &Diff,
        plan: &mut Plan,
    ) -> Result<(), String> {
        let is_missing = |found: &Found, _: &str| *found == Found::Nothing;
        let missing = recorded(diff, plan, &service.folder, is_missing);
        // The files of a folder that isn't filled are from another cluster.
        if missing.is_empty() || missing == self.unmended || service.folder.meta().is_unfilled {
            self.unmended = missing;
            return Ok(());
        }
        let mut changes = service.recall(&missing).await?;
        if changes.is_empty() {
            service
                .port
                .note("can't write the missing files again: the cluster no longer has them");
            self.unmended = missing;
            return Ok(());
        }
        // The check may need the other missing files, too.
        let others = plan.steps.keys().filter(|key| !diff.contains_key(*key));
        changes.extend(others.map(|key| (key.clone(), topic.changes[key].clone())));
        let repairs = service.plan(changes.keys(), &changes);
        let mut steps = Vec::from_iter(repairs.steps.keys().map(|key| repairs.step(key, &changes)));
        for step in &mut steps {
            step.record.is_fallback =
                service.folder.records().get(step.key).is_some_and(|it| it.is_fallback);
        }
        match service.transact(&steps, &Records::new()).await {
            Ok(()) => {
                *plan = service.plan(&topic.open, &topic.changes);
                self.unmended = recorded(diff, plan, &service.folder, is_missing);
            }
            Err(Setback::Rejected(error) | Setback::Hung(error)) => {
                service.port.note(format!("can't write the missing files again: {error}"));
                self.unmended = missing;
            }
            Err(Setback::Unwritten(error)) => return Err(format!("can't write: {error}")),
            Err(Setback::Postponed(_)) => return Err(AWAITS_SURVIVOR.into()),
            Err(Setback::Interrupted) => return Err("the agent is stopping".into()),
        }
        Ok(())
    }
}
