//! Brings the folder up to date, in rounds: plan, write, check, reload, report.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use std::{io, mem};

use super::folder::{Folder, Step};
use super::hook::Hooks;
use super::plan::{Change, Plan};
use super::report::{CHANGES_MAX, Report, Stamp};
use crate::note;

/// A round splits no more batches after this many checks. That finds one bad batch among thousands.
const CHECKS_MAX: usize = 32;
/// The grace period after a reload is this many times as long as the slower hook has taken.
const GRACE_FACTOR: u32 = 2;

/// The changes since the last round. `None` says that the node knows nothing about a key anymore, which
/// is no reason to delete its file.
pub(super) type News = BTreeMap<String, Option<Change>>;

/// Changes that were made together. They are applied together, or not at all.
struct Batch {
    changes: BTreeMap<String, Stamp>,
    state: BatchState,
}

#[derive(Clone)]
enum BatchState {
    Untried,
    /// The check has failed. Each retry puts bad files into the folder for a moment, so it needs a reason:
    /// another change.
    Rejected(String),
    /// The files couldn't be written. Each round tries again.
    Unwritten(String),
}

/// The result of a round.
pub(super) struct Round {
    pub(super) report: Report,
    /// Something has failed that may work soon without any change.
    pub(super) wants_retry: bool,
    /// The next round must not begin earlier. A reload such as `nginx -s reload` only sends a signal, and
    /// the service reads the files afterwards. If it found unchecked ones, it would load those, or none.
    pub(super) grace_until: Instant,
}

/// Keeps a folder as close to a topic as the check allows.
///
/// A round first tries all outstanding batches at once, because one can repair another. If that fails,
/// it bisects them. So a bad value that stays in the topic holds back only its own batch, and an agent
/// that was down ends with the same files as the others.
pub(super) struct Agent {
    folder: Folder,
    hooks: Hooks,
    takes_over: bool,
    /// `--gather`. It also divides a backlog, whose versions count milliseconds.
    gather: Duration,
    /// The topic. No change here is older than the folder's record of its key.
    changes: BTreeMap<String, Change>,
    /// The changes that need a step, oldest first. A key is in at most one batch.
    batches: Vec<Batch>,
    /// The problems of the last round, which are on stderr already.
    noted: BTreeSet<String>,
    /// How long the last successful check has taken. The service needs about as long to read the files.
    check_time: Duration,
    /// See [`Round::grace_until`].
    grace_until: Instant,
}

impl Agent {
    pub(super) fn new(folder: Folder, hooks: Hooks, takes_over: bool, gather: Duration) -> Self {
        let (changes, batches, noted, check_time) = Default::default();
        let grace_until = Instant::now();
        Self { folder, hooks, takes_over, gather, changes, batches, noted, check_time, grace_until }
    }

    pub(super) fn round(&mut self, news: News) -> Round {
        self.take(news);
        let (errors, wants_retry) = self.apply().unwrap_or_else(|error| {
            let error = format!("can't use the folder: {error}");
            (self.changes.keys().map(|key| (key.clone(), error.clone())).collect(), true)
        });
        self.note_problems(&errors);
        let keys = self.changes.iter().map(|(key, change)| {
            (key.as_str(), &change.stamp, errors.get(key).map(String::as_str))
        });
        Round { report: Report::new(keys.collect()), wants_retry, grace_until: self.grace_until }
    }

    fn take(&mut self, news: News) {
        for (key, change) in news {
            let Some(change) = change else {
                self.changes.remove(&key);
                continue;
            };
            let known = self.changes.get(&key).map(|it| &it.stamp);
            let applied = self.folder.records().get(&key).map(|it| &it.stamp);
            if !known.into_iter().chain(applied).any(|it| change.loses_against(it)) {
                self.changes.insert(key, change);
            }
        }
    }

    /// Returns the error of each key that isn't applied, and whether to try again soon.
    fn apply(&mut self) -> io::Result<(BTreeMap<String, String>, bool)> {
        self.folder.prepare()?;
        let mut plan = Plan::new(&self.changes, &self.folder, self.takes_over);
        self.record_settled(&mut plan)?;
        self.update_batches(&plan);
        self.try_batches(&plan);

        let (mut errors, mut wants_retry) = (plan.refused, false);
        for batch in &self.batches {
            let error = match &batch.state {
                BatchState::Untried => "the agent is stopping".into(),
                BatchState::Rejected(error) => format!("{error} (it keeps the previous files)"),
                BatchState::Unwritten(error) => {
                    wants_retry = true;
                    format!("can't write: {error}")
                }
            };
            errors.extend(batch.changes.keys().map(|key| (key.clone(), error.clone())));
        }
        // The reload must never see files that haven't passed the check.
        self.folder.prepare()?;
        if let Err(error) = self.reload()? {
            wants_retry = true;
            let error = format!("{error} (it has the new files, and tries again)");
            for key in self.folder.unloaded() {
                errors.entry(key.clone()).or_insert_with(|| error.clone());
            }
        }
        Ok((errors, wants_retry))
    }

    /// Of the keys without a file, it remembers the newest.
    fn record_settled(&mut self, plan: &mut Plan) -> io::Result<()> {
        let changes = &mut self.changes;
        self.folder.edit_records(|records| {
            records.append(&mut plan.settled);
            let has_value = |key: &str| changes.get(key).is_some_and(|it| it.value.is_some());
            let removals = records.iter().filter(|(key, it)| it.hash.is_none() && !has_value(key));
            let mut removals =
                Vec::from_iter(removals.map(|(key, it)| (it.stamp.version, key.clone())));
            removals.sort_unstable();
            for (_, key) in removals.iter().rev().skip(CHANGES_MAX) {
                records.remove(key);
                changes.remove(key);
            }
        })
    }

    /// Takes replaced changes out of their batches, and puts the new ones into new batches.
    fn update_batches(&mut self, plan: &Plan) {
        let mut new =
            BTreeMap::from_iter(plan.steps.keys().map(|it| (it, &self.changes[it].stamp)));
        for batch in &mut self.batches {
            let count = batch.changes.len();
            batch.changes.retain(|key, stamp| new.get(key) == Some(&&*stamp));
            for key in batch.changes.keys() {
                new.remove(key);
            }
            if batch.changes.len() < count || matches!(batch.state, BatchState::Unwritten(_)) {
                batch.state = BatchState::Untried;
            }
        }
        self.batches.retain(|batch| !batch.changes.is_empty());

        let mut new = Vec::from_iter(new);
        new.sort_by_key(|(_, stamp)| stamp.version);
        let together = new.chunk_by(|(_, a), (_, b)| match (a.version, b.version) {
            (Some(earlier), Some(later)) => Duration::from_millis(later - earlier) <= self.gather,
            _ => true,
        });
        self.batches.extend(together.map(|changes| Batch {
            changes: changes.iter().map(|&(key, stamp)| (key.clone(), stamp.clone())).collect(),
            state: BatchState::Untried,
        }));
    }

    fn try_batches(&mut self, plan: &Plan) {
        let mut checks = 0;
        loop {
            let batches = mem::take(&mut self.batches);
            let count = batches.len();
            self.batches = self.bisect(batches, plan, &mut checks);
            // An applied batch may be what another one has lacked. A last one has failed with all others.
            if self.batches.len() == count || self.batches.len() <= 1 || checks >= CHECKS_MAX {
                return;
            }
            for batch in &mut self.batches {
                batch.state = BatchState::Untried;
            }
        }
    }

    /// Applies as many of the batches as it can, and returns the others.
    fn bisect(&mut self, mut batches: Vec<Batch>, plan: &Plan, checks: &mut usize) -> Vec<Batch> {
        let is_untried = |batch: &Batch| matches!(batch.state, BatchState::Untried);
        if !batches.iter().any(is_untried) || self.hooks.is_stopping() {
            return batches;
        }
        *checks += 1;
        let Err(failure) = self.transact(&batches, plan) else { return Vec::new() };
        if batches.len() == 1 || *checks >= CHECKS_MAX {
            for batch in batches.iter_mut().filter(|batch| is_untried(batch)) {
                batch.state = failure.clone();
            }
            return batches;
        }
        // The newer half comes first, because someone may be waiting for it.
        let newer = self.bisect(batches.split_off(batches.len() / 2), plan, checks);
        let mut rest = self.bisect(batches, plan, checks);
        rest.extend(newer);
        rest
    }

    fn transact(&mut self, batches: &[Batch], plan: &Plan) -> Result<(), BatchState> {
        let keys = batches.iter().flat_map(|batch| batch.changes.keys());
        let steps = Vec::from_iter(keys.map(|key| {
            let change = &self.changes[key];
            let bytes = change.value.as_ref().map(|value| &*value.bytes);
            Step { key, old: plan.steps[key].clone(), bytes, record: change.record() }
        }));
        let outcome = self.folder.transact(&steps, || {
            let start = Instant::now();
            self.hooks.check().inspect(|()| self.check_time = start.elapsed())
        });
        let verdict = outcome.map_err(|error| BatchState::Unwritten(error.to_string()))?;
        verdict.map_err(BatchState::Rejected)?;
        for step in steps {
            note(&format!(
                "{} {}",
                if step.bytes.is_some() { "wrote" } else { "deleted" },
                step.key
            ));
        }
        Ok(())
    }

    /// The inner error is that of the hook.
    fn reload(&mut self) -> io::Result<Result<(), String>> {
        if self.folder.unloaded().is_empty() {
            return Ok(Ok(()));
        }
        let start = Instant::now();
        let outcome = self.hooks.reload();
        if outcome.is_ok() {
            if self.hooks.reload.is_some() {
                let grace = start.elapsed().max(self.check_time) * GRACE_FACTOR;
                self.grace_until = Instant::now() + grace.min(self.hooks.timeout);
                note("reloaded");
            }
            self.folder.mark_reloaded()?;
        }
        Ok(outcome)
    }

    /// Says each problem once, for as long as it lasts.
    fn note_problems(&mut self, errors: &BTreeMap<String, String>) {
        let failed = errors.iter().map(|(key, error)| format!("{key:?} isn't applied: {error}"));
        let records = self.folder.records().iter();
        let unknown =
            records.filter(|(key, it)| it.hash.is_some() && !self.changes.contains_key(*key));
        let unknown = unknown.map(|(key, _)| {
            format!(
                "{key} stays: the node has neither its value nor a later change. To delete the \
                 file, remove the key"
            )
        });
        let problems = BTreeSet::from_iter(failed.chain(unknown));
        for problem in problems.difference(&self.noted) {
            note(problem);
        }
        self.noted = problems;
    }
}

#[cfg(test)]
mod tests;
