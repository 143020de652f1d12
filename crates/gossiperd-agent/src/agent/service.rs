//! The folder, together with the commands that check it and make the service read it.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use gossiperd_api::rollout::change::Changes;
use gossiperd_api::rollout::stage::{SetId, Unproven};
use gossiperd_client::RETRY_PAUSE;

use super::Settings;
use super::batches::Setback;
use super::port::{Hook, Port, Reply, Request, Survivor};
use crate::folder::{Folder, ModeOutcome, Record, Records, Step};
use crate::plan::Plan;

/// The grace period after a reload is this many times as long as the slower hook has taken.
const GRACE_FACTOR: u32 = 2;

/// `--check-retries` delays the start of a service that has files by at most this time.
pub(super) const RETRIES_AT_START: Duration = Duration::from_secs(10);

/// Why a change waits while a [`Survivor`] blocks its hooks.
pub(super) const AWAITS_SURVIVOR: &str = "a hook that the agent can't kill is still running";

/// The outcome of a hook, and how long it has taken.
type Run = (Result<(), String>, Duration);

pub(super) struct Service {
    pub(super) folder: Folder,
    pub(super) settings: Settings,
    pub(super) port: Port,
    /// The revisions that the folder must be able to go back to.
    pub(super) kept: Vec<SetId>,
    /// How long the last successful check has taken. The service needs about as long to read the files.
    check_time: Duration,
    /// No file may change earlier. A reload such as `nginx -s reload` only sends a signal, and the service
    /// reads the files afterwards. If it found unchecked ones, it would load those, or none.
    pub(super) grace_until: Duration,
    /// While a service that has files waits for the agent: when the last retry of a check may be.
    pub(super) retries_until: Option<Duration>,
    /// Until then, or until a reload has worked, the service may be starting. An agent with a trial asks the trial.
    pub(super) starts_until: Duration,
    /// The last reload has failed, but only because the service may be starting.
    pub(super) is_starting: bool,
    /// With `--deregister`: the changes that may have killed the machine if it dies now.
    pub(super) unproven: Unproven,
    /// The unproven changes in the report that the agent has found under its name, until it has soaked them. The
    /// last holder of the name has died with them. It is `None` until a node has sent the reports.
    pub(super) taken_over: Option<Unproven>,
}

impl Service {
    pub(super) fn new(folder: Folder, settings: Settings, port: Port) -> Self {
        let (kept, check_time, grace_until, starts_until, is_starting, unproven) =
            Default::default();
        let retries_until =
            (!folder.meta().is_unfilled && !settings.once).then_some(RETRIES_AT_START);
        Self {
            folder,
            settings,
            port,
            kept,
            check_time,
            grace_until,
            retries_until,
            starts_until,
            is_starting,
            unproven,
            taken_over: None,
        }
    }

    /// When to check rejected files again that have had so many retries, if at all.
    pub(super) fn next_retry(&self, count: u32) -> Option<Duration> {
        let at = (count < self.settings.check_retries)
            .then(|| self.port.now() + RETRY_PAUSE * (1 << count));
        at.filter(|at| self.retries_until.is_none_or(|until| *at <= until))
    }

    pub(super) fn plan<'a>(
        &self,
        keys: impl IntoIterator<Item = &'a String>,
        changes: &Changes,
    ) -> Plan {
        Plan::new(keys, changes, &self.folder, self.settings.take_over)
    }

    /// Returns the keys whose files can't get `--mode`. A file system without modes only gets a warning, since no retry or
    /// repair could apply its keys.
    pub(super) fn apply_mode(&mut self) -> BTreeMap<String, io::Error> {
        let ModeOutcome { changed, mut failures } = self.folder.apply_mode();
        if changed > 0 {
            let noun = if changed == 1 { "file" } else { "files" };
            self.port.note(format!("--mode has changed the permissions of {changed} {noun}"));
        }
        let is_unsupported =
            |_: &String, error: &mut io::Error| error.kind() == io::ErrorKind::Unsupported;
        for (key, error) in failures.extract_if(.., is_unsupported) {
            self.port.note(format!("can't apply --mode to {key}: {error}"));
        }
        failures
    }

    /// The survivor that keeps this hook from starting. A hook that the agent doesn't have never waits.
    pub(super) fn blocker_of(&self, hook: Hook) -> Option<Survivor> {
        self.port.survivor_that_blocks(hook).filter(|_| self.settings.has(hook))
    }

    /// A hook that the agent doesn't have passes. Returns `None` if the agent is stopping.
    pub(super) async fn run(&self, hook: Hook) -> Option<Run> {
        if !self.settings.has(hook) {
            return Some((Ok(()), Duration::ZERO));
        }
        debug_assert!(self.blocker_of(hook).is_none(), "{hook:?} would run beside a survivor");
        match self.port.ask(Request::Run(hook)).await {
            Reply::Run(outcome, time) => Some((outcome, time)),
            _ => None,
        }
    }

    /// Takes the steps, and keeps them together with the `settled` records if the check passes.
    pub(super) async fn transact(
        &mut self,
        steps: &[Step<'_>],
        settled: &Records,
    ) -> Result<(), Setback> {
        if self.port.is_stopping() {
            return Err(Setback::Interrupted);
        }
        // This comes before the first write, because the survivor may still read the folder.
        if self.blocker_of(Hook::Check).is_some() {
            return Err(Setback::Postponed(self.port.now() + RETRY_PAUSE));
        }
        let outcome = self.attempt(steps, settled).await;
        self.folder.end().map_err(unwritten).and(outcome)?;
        for step in steps {
            let verb = if step.bytes.is_some() { "wrote" } else { "deleted" };
            let origin = if step.record.is_fallback { " as it was earlier" } else { "" };
            self.port.note(format!("{verb} {}{origin}", step.key));
        }
        Ok(())
    }

    async fn attempt(&mut self, steps: &[Step<'_>], settled: &Records) -> Result<(), Setback> {
        self.folder.keep_for(&self.kept, steps, settled).map_err(unwritten)?;
        self.folder.begin(steps).map_err(unwritten)?;
        if !steps.is_empty() || self.folder.changed_by_hand(settled).next().is_some() {
            match self.run(Hook::Check).await.ok_or(Setback::Interrupted)? {
                (Ok(()), time) => self.check_time = time,
                (Err(error), time) if time >= self.settings.hook_timeout => {
                    return Err(Setback::Hung(error));
                }
                (Err(error), _) => return Err(Setback::Rejected(error)),
            }
        }
        self.folder.commit(steps, settled).map_err(unwritten)
    }

    /// The plan for [`Self::restore`].
    pub(super) fn plan_way_back(&self, changes: &Changes) -> Plan {
        let mut plan = self.plan(changes.keys(), changes);
        // Someone else's file that has only counted as a key's value was also there with the earlier revision.
        let stays = |key: &String, _: &mut String| {
            changes[key].value.is_none()
                && self.folder.records().get(key).is_some_and(|it| it.is_foreign)
        };
        for (key, _) in plan.refused.extract_if(.., stays) {
            let record = Record::of(&changes[&key]);
            plan.settled.insert(key, record);
        }
        plan
    }

    /// Brings back earlier files. They have passed the check here, so no check stands in their way.
    pub(super) fn restore(&mut self, plan: &Plan, changes: &Changes) -> io::Result<()> {
        let steps = Vec::from_iter(plan.steps.keys().map(|key| plan.step(key, changes)));
        self.folder.keep_for(&self.kept, &steps, &plan.settled)?;
        let outcome =
            self.folder.begin(&steps).and_then(|()| self.folder.commit(&steps, &plan.settled));
        self.folder.end().and(outcome)?;
        steps.iter().for_each(|step| self.port.note(format!("rolled back {}", step.key)));
        Ok(())
    }

    /// Returns `None` if the agent is stopping.
    pub(super) async fn reload(&mut self) -> io::Result<Option<Run>> {
        // The reload must never see files that haven't passed the check.
        self.folder.prepare()?;
        let run = self.run(Hook::Reload).await;
        if let Some((Ok(()), time)) = run {
            (self.grace_until, self.starts_until) = (self.port.now(), Duration::ZERO);
            if self.settings.has(Hook::Reload) {
                let grace = time.max(self.check_time) * GRACE_FACTOR;
                self.grace_until += grace.min(self.settings.hook_timeout);
                self.port.note("reloaded");
            }
            self.folder.save(|meta| meta.unloaded.clear())?;
        }
        Ok(run)
    }
}

fn unwritten(error: io::Error) -> Setback {
    Setback::Unwritten(error.to_string())
}
