//! Applies the topic's revision as a whole, or says why not.
//!
//! Once the agent has the topic's values and can inspect its folder, a revision has to get through three steps:
//!
//! 1. [`decide`] looks at the revision's past, the gate, conflicts with other files, and pending retries.
//! 2. [`Rollout::prepare`] holds the revision if its hooks couldn't start, if the machine would have no way back, if no
//!    node takes the announcement, or if the gate has closed meanwhile.
//! 3. The transaction ends with a [`Setback`] if the files can't be written, if the check fails or hangs, or if the
//!    agent is stopping.

use std::io;
use std::time::Duration;

use gossiperd_api::rollout::report::{Cause, Report};
use gossiperd_api::rollout::stage::{RejectedFile, Rejection, Rule, SetId};

use super::Fates;
use super::batches::Setback;
use super::decision::{Decision, Situation, Standing, decide};
use super::port::Hook;
use super::rollout::Rollout;
use super::service::{AWAITS_SURVIVOR, Service};
use super::topic::Topic;
use crate::folder::{Diff, Folder, Records};
use crate::plan::Plan;
use crate::stage::Wanted;

const GONE_BACK: &str = " (it has gone back to the previous files)";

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
        self.forget_outdated_retry(topic, &wanted);
        let failure = barring_failure(&service.folder, topic, &wanted);
        let standing = Standing::of(diff.is_empty(), failure, checks_again);
        let closed_gate = self.wait_at_gate(&standing, topic);

        let decision = decide(&Situation {
            standing: &standing,
            closed_gate: closed_gate.as_deref(),
            conflict: plan.refused.values().next().map(String::as_str),
            retry_at: self.retry.as_ref().map(|retry| retry.at),
            now: service.port.now(),
        });

        // The stage's past could make the revision a return, which the gate lets pass.
        let awaits_past = closed_gate.is_some() && !knows_past;
        let mut fates = Fates { wants_retry: mended.is_err() || awaits_past, ..Fates::default() };
        let keys = diff.keys();
        self.held = None;
        match decision {
            Decision::UpToDate => {}
            Decision::RolledBack(error) => {
                fates.fail(keys, &format!("{error}{GONE_BACK}"), Cause::Rejected);
            }
            Decision::Rejected(error) => {
                fates.set_back(keys, &Setback::Rejected(error.into()), None, &service.folder);
            }
            Decision::Blocked(reason) => {
                self.held = Some(reason.into());
                fates.pending.extend(keys.cloned());
            }
            Decision::Conflict(reason) => {
                let error = format!("a revision is applied only as a whole, and {reason}");
                fates.fail(keys, &error, Cause::Other);
            }
            Decision::AwaitsRetry(at) => fates.retry(keys, at),
            Decision::Apply => {
                match self.prepare(service, topic, &diff, plan, mended, last_report).await {
                    Err(reason) => fates = self.hold(keys, reason),
                    Ok(()) => {
                        let outcome = self.install(service, topic, plan, &settled).await?;
                        if let Err(setback) = outcome {
                            self.on_setback(service, topic, wanted, &diff, &standing, &setback)?;
                            let retry_at = self.retry.as_ref().map(|retry| retry.at);
                            fates.set_back(keys, &setback, retry_at, &service.folder);
                        }
                    }
                }
            }
        }
        plan.steps.retain(|key, _| !diff.contains_key(key));
        Ok(fates)
    }

    /// Ends the retries of a revision that a writer has replaced or written again.
    fn forget_outdated_retry(&mut self, topic: &Topic, wanted: &SetId) {
        self.retry.take_if(|retry| !retry.rejection.bars(wanted, &topic.changes, topic.written));
    }

    /// Returns why the revision waits at the gate. The gate counts how often a new revision restarts a wait, so it
    /// must also learn when no revision waits.
    fn wait_at_gate(&mut self, standing: &Standing, topic: &mut Topic) -> Option<String> {
        let reason = if standing.may_be_tried() { self.closed_gate(topic) } else { None };
        if reason.is_none()
            && let Some(gate) = &mut self.gate
        {
            gate.clear();
        }
        reason
    }

    /// Does what must precede the transaction. After an error, the revision is held, and a later round tries again.
    /// `mended` says whether the folder's missing files could be written again.
    async fn prepare(
        &mut self,
        service: &mut Service,
        topic: &mut Topic,
        diff: &Diff,
        plan: &Plan,
        mended: Result<(), String>,
        last_report: Option<&Report>,
    ) -> Result<(), String> {
        if service.port.survivor_that_blocks(Hook::Reload).is_some() {
            return Err(AWAITS_SURVIVOR.into());
        }
        // The machine needs a way back. Not even an override ends this wait.
        let kept = service.keep_recorded(diff, plan).await;
        mended?;
        kept?;
        // With `--deregister`, the cluster must know which changes may be about to kill the machine.
        let new_keys = self.new_keys(service, topic);
        self.announce(&new_keys, service, topic, last_report).await?;
        // The gate must still be open.
        match self.ask_gate_again(service, topic).await {
            Some(reason) => Err(reason),
            None => Ok(()),
        }
    }

    /// Runs the transaction, with its check.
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
                meta.is_unfilled &= self.trial.set().is_empty();
            })?;
        }
        Ok(outcome)
    }

    /// The transaction has left the folder as it was. If the check is the reason, this schedules a retry, or else
    /// stores the rejection, which bars the revision.
    fn on_setback(
        &mut self,
        service: &mut Service,
        topic: &Topic,
        wanted: SetId,
        diff: &Diff,
        standing: &Standing,
        setback: &Setback,
    ) -> io::Result<()> {
        let error = match setback {
            Setback::Rejected(error) | Setback::Hung(error) => error,
            // These say nothing about the revision.
            Setback::Unwritten(_) | Setback::Postponed(_) | Setback::Interrupted => return Ok(()),
        };
        let rejection = rejection_of(wanted, diff, topic, &service.folder, error.clone());
        let count = self.retry.take().map_or(0, |retry| retry.count);
        // The service is about to start, so a revision that was rejected before gets no further tries.
        let may_retry = *standing == Standing::Candidate || service.settings.once;
        let retry_at = if may_retry { service.next_retry(count) } else { None };
        let Some(at) = retry_at else { return Self::reject(service, rejection) };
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
        self.closed_gate(topic)
    }

    /// Why the gate holds the topic's revision, unless an override lets the revision pass.
    fn closed_gate(&mut self, topic: &mut Topic) -> Option<String> {
        let reason = self.ask_gate(topic)?;
        if topic.is_overridden() { None } else { Some(reason) }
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

/// The stored failure of a revision, unless a writer has lifted it.
fn barring_failure<'a>(
    folder: &'a Folder,
    topic: &Topic,
    revision: &SetId,
) -> Option<&'a Rejection> {
    if !Rule::FailureBarsRevision.holds() {
        return None;
    }
    let mut failures = folder.meta().rejections.iter();
    failures.find(|failure| failure.bars(revision, &topic.changes, topic.written))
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
