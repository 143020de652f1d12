//! Applies the topic's revision as a whole, or says why not.

use std::time::Duration;
use std::{io, mem};

use gossiperd_api::rollout::report::{Cause, Report};
use gossiperd_api::rollout::stage::{RejectedFile, Rejection, Rule, SetId};

use super::Fates;
use super::batches::Setback;
use super::rollout::{GONE_BACK, Rollout};
use super::service::Service;
use super::topic::Topic;
use crate::folder::{Diff, Folder, Records};
use crate::plan::Plan;
use crate::stage::Wanted;

/// `--check-retries` will try a revision again.
pub(super) struct Retry {
    rejection: Rejection,
    count: u32,
    at: Duration,
}

impl Rollout {
    /// Takes everything out of the plan that would change the folder's revision. Steps that only write a missing
    /// file again stay, unless they are done. `checks_again` gives a revision that the check has rejected one more try.
    pub(super) async fn try_revision(
        &mut self,
        service: &mut Service,
        topic: &mut Topic,
        plan: &mut Plan,
        checks_again: bool,
        last_report: Option<&Report>,
    ) -> io::Result<Fates> {
        // The round may have waited for a check.
        self.listen(service).await;
        self.notice(service)?;
        let diff = topic.diff(&service.folder);
        let wanted = service.folder.revision_with(&diff);
        let knows_past = self.consult_past(service, topic, &wanted).await;
        self.trial.want(wanted.clone(), topic.version);
        self.store(service)?;
        let mended = self.mend(service, topic, &diff, plan).await;
        let settled =
            Records::from_iter(plan.settled.extract_if(.., |key, _| diff.contains_key(key)));
        let bars = |it: &Rejection| it.bars(&wanted, &topic.changes, topic.written);
        let bar = service
            .folder
            .meta()
            .rejections
            .iter()
            .find(|it| bars(it) && Rule::FailureBarsRevision.holds());
        let bar = bar.map(|it| (it.error.clone(), it.has_run));
        self.retry.take_if(|it| !bars(&it.rejection));

        let may_try =
            !diff.is_empty() && bar.as_ref().is_none_or(|(_, has_run)| checks_again && !has_run);
        self.held =
            if may_try { self.ask_gate(topic).filter(|_| !topic.is_overridden()) } else { None };
        let is_held = self.held.is_some();
        self.held.take_if(|_| bar.is_some());
        self.gate.iter_mut().filter(|_| !is_held).for_each(|gate| gate.clear());

        let wants_retry = mended.is_err() || is_held && !knows_past;
        let mut fates = Fates { wants_retry, ..Fates::default() };
        if !may_try || is_held {
            match bar {
                Some((error, true)) => {
                    fates.fail(diff.keys(), &format!("{error}{GONE_BACK}"), Cause::Rejected)
                }
                Some((error, false)) => {
                    fates.set_back(diff.keys(), &Setback::Rejected(error), None, &service.folder)
                }
                None => fates.pending.extend(diff.keys().cloned()),
            }
        } else if let Some(reason) = plan.refused.values().next() {
            fates.fail(
                diff.keys(),
                &format!("a revision is applied only as a whole, and {reason}"),
                Cause::Other,
            );
        } else if let Some(retry) = self.retry.as_ref().filter(|it| service.port.now() < it.at) {
            fates.retry(diff.keys(), retry.at);
        } else if let Err(reason) = mended.and(service.keep_recorded(&diff, plan).await) {
            // Not even an override ends this wait, because the machine would have no way back.
            fates = self.hold(diff.keys(), reason);
        } else if let Err(reason) =
            self.announce(&self.new_keys(service, topic), service, topic, last_report).await
        {
            fates = self.hold(diff.keys(), reason);
        } else if let Some(reason) = self.ask_gate_again(service, topic).await {
            fates = self.hold(diff.keys(), reason);
        } else if let Err(setback) = self.install(service, topic, plan, &settled).await? {
            if let Setback::Rejected(error) | Setback::Hung(error) = &setback {
                let rejection = rejection_of(wanted, &diff, topic, &service.folder, error.clone());
                // The service is about to start, so a revision that was rejected before gets no further tries.
                let may_retry = bar.is_none() || service.settings.once;
                self.on_rejected(service, rejection, may_retry)?;
            }
            fates.set_back(
                diff.keys(),
                &setback,
                self.retry.as_ref().map(|it| it.at),
                &service.folder,
            );
        }
        plan.steps.retain(|key, _| !diff.contains_key(key));
        Ok(fates)
    }

    async fn install(
        &mut self,
        service: &mut Service,
        topic: &Topic,
        plan: &mut Plan,
        settled: &Records,
    ) -> io::Result<Result<(), Setback>> {
        self.trial.settle_credit();
        self.begin_soak(service)?;
        service.folder.reserve();
        let steps = Vec::from_iter(plan.steps.keys().map(|key| plan.step(key, &topic.changes)));
        let outcome = service.transact(&steps, settled).await;
        if outcome.is_ok() {
            plan.steps.clear();
            self.retry = None;
            self.notice(service)?;
            service.folder.save(|meta| {
                meta.rejections.retain(|it| it.revision != *self.trial.set());
                meta.barred.clear();
                meta.is_unfilled &= self.trial.set().is_empty();
            })?;
        }
        Ok(outcome)
    }

    fn on_rejected(
        &mut self,
        service: &mut Service,
        rejection: Rejection,
        may_retry: bool,
    ) -> io::Result<()> {
        let count = mem::take(&mut self.retry).map_or(0, |it| it.count);
        let Some(at) = service.next_retry(count).filter(|_| may_retry) else {
            return Self::reject(service, rejection);
        };
        service
            .folder
            .save(|meta| meta.rejections.retain(|it| it.revision != rejection.revision))?;
        self.retry = Some(Retry { rejection, count: count + 1, at });
        Ok(())
    }

    /// Why the topic's revision has to wait, if it has to.
    fn ask_gate(&mut self, topic: &Topic) -> Option<String> {
        let wanted = wanted(self.trial.wanted()?, topic);
        self.gate.as_mut()?.admit(wanted, &self.trial, &self.peers).err()
    }

    /// Whether the topic's revision waits until a writer acts, because an earlier stage has rejected it.
    pub(super) fn is_barred(&self, topic: &Topic) -> bool {
        self.held.is_some()
            && self.trial.wanted().is_some_and(|it| wanted(it, topic).is_barred(&self.peers))
    }

    /// The check of a repair, or a question to a node, can take seconds, and an earlier stage may have failed or
    /// moved on meanwhile. So nothing may wait between this and the transaction.
    async fn ask_gate_again(&mut self, service: &mut Service, topic: &mut Topic) -> Option<String> {
        self.listen(service).await;
        self.ask_gate(topic).filter(|_| !topic.is_overridden())
    }

    /// Whether the gate has opened for the revision that waits, or holds it for another reason.
    pub(super) fn has_gate_moved(&mut self, topic: &Topic) -> bool {
        self.held.is_some() && self.ask_gate(topic) != self.held
    }

    /// These keys wait for something other than the gate, which a later round tries again.
    pub(super) fn hold<'a>(
        &mut self,
        keys: impl Iterator<Item = &'a String>,
        reason: String,
    ) -> Fates {
        self.held = Some(reason);
        let pending = keys.cloned().collect();
        Fates { pending, wants_retry: true, is_held: true, ..Fates::default() }
    }

    /// The topic's revision has failed at another machine, and this one is new.
    pub(super) fn share_failure(
        service: &mut Service,
        topic: &Topic,
        error: &str,
    ) -> io::Result<()> {
        let (diff, error) = (topic.diff(&service.folder), format!("{}{error}", Rejection::SHARED));
        let (wanted, was_empty) =
            (service.folder.revision_with(&diff), service.folder.file_count() == 0);
        let rejection = rejection_of(wanted, &diff, topic, &service.folder, error);
        Self::reject(service, Rejection { has_run: true, was_empty, ..rejection })
    }
}

fn wanted<'a>(revision: &'a SetId, topic: &'a Topic) -> Wanted<'a> {
    Wanted { revision, changes: &topic.changes, written: topic.written }
}

pub(super) fn rejection_of(
    revision: SetId,
    diff: &Diff,
    topic: &Topic,
    folder: &Folder,
    error: String,
) -> Rejection {
    let files = diff.iter().map(|(key, hash)| {
        let (stamp, instead) =
            (topic.changes[key].stamp.clone(), folder.content(key).map(Into::into));
        (key.clone(), RejectedFile { stamp, hash: hash.clone(), instead })
    });
    Rejection {
        revision,
        error,
        version: topic.written,
        has_run: false,
        was_empty: folder.meta().is_unfilled,
        files: files.collect(),
    }
}
