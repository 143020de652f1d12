//! Groups the changes that need a step, and finds out which groups the check accepts. It has no I/O.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use gossiperd_api::rollout::report::Stamp;

use crate::folder::RejectedBatch;

/// A round splits no more batches after this many checks. That finds one bad batch among thousands.
pub(super) const CHECKS_MAX: usize = 32;
/// The retries of a batch that gets no more.
const EXHAUSTED: u32 = u32::MAX;

/// Why a transaction has left the folder as it was.
#[derive(Clone)]
pub(super) enum Setback {
    /// The check has failed. Each retry puts bad files into the folder for a moment, so it needs a reason:
    /// another change, or `--check-retries`.
    Rejected(String),
    /// The check has timed out. Other changes don't take these along, because they would be late by as long.
    Hung(String),
    /// The files couldn't be written. Each round tries again.
    Unwritten(String),
    /// The check can't start beside a hook that the agent couldn't kill. A round at this time tries again.
    Postponed(Duration),
    /// The agent is stopping.
    Interrupted,
}

/// Changes that were made together. They are applied together, or not at all.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) changes: BTreeMap<String, Stamp>,
    /// `None` until the batch has been tried.
    pub(super) setback: Option<Setback>,
    retries: u32,
    /// When `--check-retries` tries it again.
    pub(super) retry_at: Option<Duration>,
    /// An unfinished bisection has divided the list before this batch. If a check survives its timeout each time, a bisection
    /// takes several rounds, and would never end if each began anew.
    is_after_split: bool,
}

/// The changes that need a step, oldest first. A key is in at most one batch.
///
/// It first tries all batches at once, because one can repair another. If that fails, it bisects them. So
/// a bad value that stays in the topic holds back only its own batch, and an agent that was down ends with
/// the same files as the others.
pub(super) struct Batches {
    list: Vec<Batch>,
    /// `--gather`. It also divides a backlog, whose versions count milliseconds.
    gather: Duration,
}

impl Batches {
    pub(super) fn new(gather: Duration) -> Self {
        Self { list: Vec::new(), gather }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Batch> {
        self.list.iter()
    }

    /// The next update regroups all changes, and tries them again.
    pub(super) fn clear(&mut self) {
        self.list.clear();
    }

    /// Takes replaced changes out of their batches, and puts the new ones into new batches. A batch that was
    /// `rejected` before a restart stays so.
    pub(super) fn update(
        &mut self,
        mut needed: BTreeMap<&String, &Stamp>,
        rejected: &[RejectedBatch],
        now: Duration,
    ) {
        for batch in &mut self.list {
            let count = batch.changes.len();
            batch.changes.retain(|key, stamp| needed.get(key) == Some(&&*stamp));
            for key in batch.changes.keys() {
                needed.remove(key);
            }
            if batch.changes.len() < count {
                *batch = Batch { changes: mem::take(&mut batch.changes), ..Batch::default() };
            } else if batch.retry_at.take_if(|at| *at <= now).is_some() {
                (batch.setback, batch.retries) = (None, batch.retries + 1);
            } else if matches!(batch.setback, Some(Setback::Unwritten(_) | Setback::Postponed(_))) {
                batch.setback = None;
            }
        }
        self.list.retain(|batch| !batch.changes.is_empty());
        for RejectedBatch { changes, error, has_hung } in rejected {
            if changes.iter().all(|(key, stamp)| needed.get(key) == Some(&stamp)) {
                needed.retain(|key, _| !changes.contains_key(*key));
                let setback = if *has_hung { Setback::Hung } else { Setback::Rejected };
                let (changes, setback) = (changes.clone(), Some(setback(error.clone())));
                self.list.push(Batch { changes, setback, retries: EXHAUSTED, ..Batch::default() });
            }
        }

        let mut new = Vec::from_iter(needed);
        new.sort_by_key(|(_, stamp)| stamp.version);
        let together =
            new.chunk_by(|(_, a), (_, b)| are_together(a.version, b.version, self.gather));
        self.list.extend(together.map(|changes| Batch {
            changes: changes.iter().map(|&(key, stamp)| (key.clone(), stamp.clone())).collect(),
            ..Batch::default()
        }));
    }

    /// The batches that a restart must not forget.
    pub(super) fn rejected(&self) -> Vec<RejectedBatch> {
        let rejected = self.list.iter().filter(|it| it.retry_at.is_none()).filter_map(|batch| {
            let (error, has_hung) = match batch.setback.clone()? {
                Setback::Rejected(error) => (error, false),
                Setback::Hung(error) => (error, true),
                _ => return None,
            };
            Some(RejectedBatch { changes: batch.changes.clone(), error, has_hung })
        });
        rejected.collect()
    }

    /// Gives each batch one more try.
    pub(super) fn retry_all(&mut self) {
        self.list.iter_mut().for_each(|batch| batch.setback = None);
    }

    /// The folder has changed, and may now have what a rejected batch has lacked.
    fn reconsider(&mut self) {
        for batch in &mut self.list {
            batch.setback.take_if(|it| !matches!(it, Setback::Hung(_)));
        }
    }

    /// Applies as many batches as it can, and keeps the others. `attempt` runs a transaction with the changes of
    /// some keys. Rejected batches only come along with a writer's change, and not with the repair of a file.
    pub(super) async fn apply(
        &mut self,
        is_repair: bool,
        attempt: &mut impl AsyncFnMut(&[&str]) -> Result<(), Setback>,
    ) {
        let stays_out = |it: &mut Batch| {
            it.setback.as_ref().is_some_and(|it| is_repair || matches!(it, Setback::Hung(_)))
        };
        let (mut checks, mut left_out) = (0, Vec::new());
        loop {
            left_out.extend(self.list.extract_if(.., stays_out));
            let count = self.list.len();
            self.list = bisect(mem::take(&mut self.list), attempt, &mut checks).await;
            if self.list.iter().any(|it| matches!(it.setback, Some(Setback::Postponed(_)))) {
                break;
            }
            self.list.iter_mut().for_each(|it| it.is_after_split = false);
            // An applied batch may be what another one has lacked. A last one has failed with all others.
            if self.list.len() == count || self.list.len() <= 1 || checks >= CHECKS_MAX {
                break;
            }
            self.reconsider();
        }
        self.list.splice(..0, left_out);
    }

    /// `--check-retries`.
    pub(super) fn schedule_retries(&mut self, next_retry: impl Fn(u32) -> Option<Duration>) {
        for batch in &mut self.list {
            let is_rejected =
                matches!(batch.setback, Some(Setback::Rejected(_) | Setback::Hung(_)));
            if is_rejected && batch.retry_at.is_none() {
                batch.retry_at = next_retry(batch.retries);
                if batch.retry_at.is_none() {
                    batch.retries = EXHAUSTED;
                }
            }
        }
    }
}

/// Whether two successive versions belong to one batch.
pub(super) fn are_together(a: Option<u64>, b: Option<u64>, gather: Duration) -> bool {
    a.zip(b).is_none_or(|(a, b)| Duration::from_millis(a.abs_diff(b)) <= gather)
}

/// Returns the batches that it couldn't apply.
async fn bisect(
    mut batches: Vec<Batch>,
    attempt: &mut impl AsyncFnMut(&[&str]) -> Result<(), Setback>,
    checks: &mut usize,
) -> Vec<Batch> {
    if batches.iter().all(|it| it.setback.is_some()) {
        return batches;
    }
    let earlier_split = batches.iter().rposition(|it| it.is_after_split).filter(|at| *at > 0);
    if earlier_split.is_none() {
        *checks += 1;
        let keys =
            Vec::from_iter(batches.iter().flat_map(|it| it.changes.keys().map(String::as_str)));
        let Err(setback) = attempt(&keys).await else { return Vec::new() };
        let has_no_verdict = matches!(setback, Setback::Postponed(_) | Setback::Interrupted);
        if batches.len() == 1 || *checks >= CHECKS_MAX || has_no_verdict {
            for batch in &mut batches {
                batch.setback.get_or_insert_with(|| setback.clone());
            }
            return batches;
        }
    }
    let split = earlier_split.unwrap_or(batches.len() / 2);
    batches[split].is_after_split = true;
    // The newer half comes first, because someone may be waiting for it.
    let newer = Box::pin(bisect(batches.split_off(split), attempt, checks)).await;
    let mut rest = Box::pin(bisect(batches, attempt, checks)).await;
    rest.extend(newer);
    rest
}
