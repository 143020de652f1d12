//! The middle of a round: applies those of the topic's changes that the gate and the check accept.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{io, mem};

use gossiperd_api::rollout::report::Cause;

use super::batches::{Batch, Setback};
use super::{Fates, Phase, Rounds};
use crate::folder::{Folder, Records};
use crate::plan::Plan;

impl Rounds {
    pub(super) async fn apply_newest(&mut self) -> io::Result<Fates> {
        let is_first_check = self.phase == Phase::FirstCheck;
        if is_first_check {
            self.phase = Phase::Checked;
        }
        let (mut plan, mut fates) =
            (self.service.plan(&self.topic.open, &self.topic.changes), Fates::default());
        if let Some(rollout) = &mut self.rollout {
            let checks_again = is_first_check || mem::take(&mut self.searches.checks_again);
            fates = rollout
                .try_revision(
                    &mut self.service,
                    &mut self.topic,
                    &mut plan,
                    checks_again,
                    self.report.as_ref(),
                )
                .await?;
        } else if !plan.steps.is_empty() && self.service.find_unproven(None, &self.topic) {
            // No stage depends on this agent, so its files stay current even if no node takes the report.
            _ = self.service.announce(None, &self.topic, self.report.as_ref()).await;
        }
        self.topic.record_settled(mem::take(&mut plan.settled), &mut self.service.folder)?;
        self.apply_batches(&plan, is_first_check).await?;
        for Batch { changes, setback, retry_at, .. } in self.batches.iter() {
            let setback = setback.as_ref().unwrap_or(&Setback::Interrupted);
            fates.set_back(changes.keys(), setback, *retry_at, &self.service.folder);
        }
        fates.pending.retain(|key| !plan.refused.contains_key(key));
        fates.errors.append(&mut plan.refused);
        Ok(fates)
    }

    /// Takes each step that the check accepts. If the agent applies whole revisions, only repairs are left for this.
    async fn apply_batches(&mut self, plan: &Plan, is_first_check: bool) -> io::Result<()> {
        let Self { batches, service, topic, .. } = self;
        let (meta, changes) = (service.folder.meta(), &topic.changes);
        let needed = BTreeMap::from_iter(plan.steps.keys().map(|key| (key, &changes[key].stamp)));
        let remembers = !meta.is_unfilled && !service.settings.once;
        batches.update(
            needed,
            if remembers { &meta.rejected_batches } else { &[] },
            service.port.now(),
        );
        if is_first_check && !meta.rejected_batches.is_empty() {
            batches.retry_all();
        }
        let is_repair = batches
            .iter()
            .filter(|it| it.setback.is_none())
            .flat_map(|it| it.changes.keys())
            .all(|key| service.folder.content(key) == changes[key].hash());
        let mut attempt = async |keys: &[&str]| {
            let steps = Vec::from_iter(keys.iter().map(|key| plan.step(key, changes)));
            service.transact(&steps, &Records::new()).await
        };
        batches.apply(is_repair, &mut attempt).await;
        batches.schedule_retries(|count| service.next_retry(count));
        let rejected = batches.rejected();
        // A node that lags may not have sent the rejected values yet.
        if rejected != service.folder.meta().rejected_batches
            && (topic.source.is_caught_up || !rejected.is_empty())
            && !service.port.is_stopping()
        {
            service.folder.save(|meta| meta.rejected_batches = rejected)?;
        }
        Ok(())
    }
}

impl Fates {
    pub(super) fn fail<'a>(
        &mut self,
        keys: impl Iterator<Item = &'a String>,
        error: &str,
        cause: Cause,
    ) {
        self.causes.insert(error.into(), cause);
        self.errors.extend(keys.map(|key| (key.clone(), error.into())));
    }

    /// These keys have no verdict before this time.
    pub(super) fn retry<'a>(&mut self, keys: impl Iterator<Item = &'a String>, at: Duration) {
        self.pending.extend(keys.cloned());
        self.retry_at = Some(self.retry_at.map_or(at, |other| other.min(at)));
    }

    /// A transaction with these keys has left the folder as it was.
    pub(super) fn set_back<'a>(
        &mut self,
        keys: impl Iterator<Item = &'a String> + Clone,
        setback: &Setback,
        retry_at: Option<Duration>,
        folder: &Folder,
    ) {
        let error = match (setback, retry_at) {
            (Setback::Rejected(_) | Setback::Hung(_), Some(at)) => return self.retry(keys, at),
            (Setback::Rejected(error) | Setback::Hung(error), None) => {
                if keys
                    .clone()
                    .any(|key| folder.records().get(key).is_some_and(|it| it.is_fallback))
                {
                    format!("{error} (it has fallen back to earlier files)")
                } else {
                    format!("{error} (it keeps the previous files)")
                }
            }
            (Setback::Unwritten(error), _) => {
                self.wants_retry = true;
                format!("can't write: {error}")
            }
            (Setback::Postponed(at), _) => return self.retry(keys, *at),
            (Setback::Interrupted, _) => "the agent is stopping".into(),
        };
        let cause = match setback {
            Setback::Unwritten(_) | Setback::Interrupted => Cause::Other,
            _ if folder.awaits_first_files() => Cause::Searching,
            _ => Cause::Rejected,
        };
        self.fail(keys, &error, cause);
    }
}
