//! Decides whether an agent with `--after` may apply a revision.

use std::time::Duration;

use gossiperd_api::rollout::change::Changes;
use gossiperd_api::rollout::command;
use gossiperd_api::rollout::report::topic_of_reports;
use gossiperd_api::rollout::stage::{
    Heartbeat, Peers, Proof, Rejection, Rule, SetId, Witnesses, millis,
};
use gossiperd_api::some_of;
use humantime::format_duration;

use super::Trial;

/// The topic's revision, which the machine doesn't run.
#[derive(Clone, Copy)]
pub(crate) struct Wanted<'a> {
    pub(crate) revision: &'a SetId,
    pub(crate) changes: &'a Changes,
    /// The version of the topic's last write that can't be the renewal of a TTL.
    pub(crate) written: u64,
}

impl Wanted<'_> {
    fn is_barred_by(self, rejection: &Rejection) -> bool {
        rejection.bars(self.revision, self.changes, self.written)
    }

    /// Whether an earlier stage has rejected the revision, and won't try it again by itself.
    pub(crate) fn is_barred(self, peers: &Peers) -> bool {
        peers.before.iter().any(|stage| {
            let reported = stage.rejections.iter().map(|it| &it.1);
            let lasting = reported.filter(|it| !it.files.is_empty() && !it.is_provisional());
            lasting
                .chain(stage.departures.iter().map(|it| &it.rejection))
                .any(|it| self.is_barred_by(it))
        })
    }

    fn is_older_than(self, agent: &Heartbeat) -> bool {
        agent.newcomer.as_ref().is_some_and(|it| it.is_after(self.revision, self.written))
            && Rule::NewcomerHoldsNothing.holds()
    }
}

/// The way into a stage. Whatever it doesn't know keeps it closed. Its errors say why, and what to do about it.
pub(crate) struct Gate {
    topic: String,
    after: String,
    soak: Duration,
    /// The revision that waits.
    waiting: Option<SetId>,
    /// How often another revision has taken the place of the one that waited, since the gate was last open.
    restarts: u32,
}

impl Gate {
    pub(crate) fn new(topic: String, after: String, soak: Duration) -> Self {
        Self { topic, after, soak, waiting: None, restarts: 0 }
    }

    pub(crate) fn restarts(&self) -> u32 {
        self.restarts
    }

    /// No revision waits.
    pub(crate) fn clear(&mut self) {
        (self.waiting, self.restarts) = (None, 0);
    }

    pub(crate) fn admit(
        &mut self,
        wanted: Wanted<'_>,
        trial: &Trial,
        peers: &Peers,
    ) -> Result<(), String> {
        let mut stages = peers.before.iter().rev();
        let verdict = if !peers.is_known {
            Err(unknown(&self.after))
        } else if trial.is_return(wanted.revision) && Rule::ReturnSkipsGate.holds() {
            stages
                .filter(|_| Rule::FailureHoldsReturn.holds())
                .try_for_each(|it| check_return(it, wanted))
        } else {
            stages.try_for_each(|it| self.check_proofs(it, wanted, trial))
        };
        let Err(mut reason) = verdict else { return Ok(()) };
        if self.waiting.replace(wanted.revision.clone()).is_some_and(|it| it != *wanted.revision) {
            self.restarts = self.restarts.saturating_add(1);
        }
        if self.restarts >= 3 {
            reason += &format!(". New changes have restarted the rollout {} times", self.restarts);
        }
        Err(reason)
    }

    fn check_proofs(
        &self,
        witnesses: &Witnesses,
        wanted: Wanted<'_>,
        trial: &Trial,
    ) -> Result<(), String> {
        let stage = &witnesses.stage;
        check_departures(witnesses, wanted)?;
        self.check_attendance(witnesses)?;
        self.check_deaths(witnesses, wanted)?;
        let soak = witnesses.soak_ms.map_or(self.soak, Duration::from_millis);
        let has_soaked = |it: &Heartbeat| {
            runs(it, wanted.revision) && it.runs.iter().any(|it| suffices(it, soak, trial))
        };
        // A stage that grows faster than it soaks would otherwise hold the revision forever.
        let has_proof = heartbeats(witnesses).any(|(_, it)| has_soaked(it));
        let counts = |it: &Heartbeat| !has_proof || !wanted.is_older_than(it);
        check_errors(witnesses, counts)?;
        let behind =
            names(witnesses, |all| all.iter().any(|it| counts(it) && !runs(it, wanted.revision)));
        if !behind.is_empty() {
            let agents = some_of(behind.into_iter());
            return Err(format!("the stage {stage} doesn't run these files yet at {agents}"));
        }
        if heartbeats(witnesses).any(|(_, it)| counts(it) && !has_soaked(it)) {
            return Err(format!(
                "the stage {stage} hasn't been healthy for {} yet",
                format_duration(soak)
            ));
        }
        Ok(())
    }

    fn check_deaths(&self, witnesses: &Witnesses, wanted: Wanted<'_>) -> Result<(), String> {
        for (agent, unproven) in &witnesses.dead {
            let keys = unproven.unrepeated(wanted.changes);
            if !keys.is_empty() && Rule::UnprovenDeathHolds.holds() {
                return Err(format!(
                    "the stage {} has lost {agent}, which died before it had proven {}. If that change has killed \
                     it, undo it, as with `{}`. Otherwise, repeat the set, upload with --repeat, or run: {}",
                    witnesses.stage,
                    some_of(keys.into_iter()),
                    command("rollback", &[&self.topic], &[]),
                    self.removal_of(agent)
                ));
            }
        }
        Ok(())
    }

    fn removal_of(&self, agent: &str) -> String {
        command("remove", &[&topic_of_reports(&self.topic), agent], &[])
    }

    fn check_attendance(&self, witnesses: &Witnesses) -> Result<(), String> {
        let (stage, silent) = (&witnesses.stage, names(witnesses, <[Heartbeat]>::is_empty));
        if !witnesses.is_complete {
            Err(unknown(stage))
        } else if witnesses.agents.is_empty() {
            Err(format!(
                "the stage {stage} has no agent that is running: start one with --stage {stage}"
            ))
        } else if let Some(first) = silent.first() {
            let command = self.removal_of(first);
            let agents = some_of(silent.into_iter());
            Err(format!(
                "the stage {stage} has no heartbeat of {agents}. If an agent is gone for good: {command}"
            ))
        } else {
            Ok(())
        }
    }

    /// The revisions that a machine without files may take if its stage has no recorded one, newest first.
    pub(crate) fn fallbacks(&self, trial: &Trial, peers: &Peers) -> Vec<SetId> {
        // The histories don't show which of the earlier revisions a dead agent has left unproven.
        let is_whole = |it: &&Witnesses| {
            self.check_attendance(it).is_ok() && it.dead.values().all(|files| files.is_empty())
        };
        let Some(nearest) = peers.before.first().filter(is_whole) else {
            return Vec::new();
        };
        let soaked = |heartbeat: &Heartbeat| {
            // The previous revision stands in during a soak. After a rollback, the agent runs the good one.
            let previous = heartbeat.previous.iter().filter(|_| heartbeat.failure.is_none());
            let proofs = heartbeat.runs.iter().chain(previous);
            let proofs = proofs.filter(|it| suffices(it, self.soak, trial) && !it.set.is_empty());
            Vec::from_iter(proofs.map(|it| it.set.clone()))
        };
        let common = |mut sets: Vec<SetId>, others: Vec<SetId>| {
            sets.retain(|it| others.contains(it));
            sets
        };
        // A newcomer that hasn't soaked anything yet has no say.
        let says = heartbeats(nearest).map(|(_, it)| (soaked(it), it.newcomer.is_some()));
        let says = says.filter(|(sets, is_newcomer)| !sets.is_empty() || !is_newcomer);
        says.map(|it| it.0).reduce(common).unwrap_or_default()
    }
}

/// Fails if the stage reports a failure with this very revision. The report of a silent agent counts, too. A dead
/// agent with `--deregister` counts as if it had stopped, so that its death holds no return.
fn check_return(witnesses: &Witnesses, wanted: Wanted<'_>) -> Result<(), String> {
    check_departures(witnesses, wanted)?;
    let present = witnesses.rejections.iter().filter(|it| !witnesses.dead.contains_key(&it.0));
    for (agent, rejection) in present {
        // No write ends the failure of a service that keeps the revision.
        let is_kept = rejection.files.is_empty() && rejection.revision == *wanted.revision;
        if is_kept || wanted.is_barred_by(rejection) {
            return Err(failed(&witnesses.stage, agent, &rejection.error));
        }
    }
    Ok(())
}

fn check_errors(witnesses: &Witnesses, counts: impl Fn(&Heartbeat) -> bool) -> Result<(), String> {
    let mut agents = heartbeats(witnesses).filter(|(_, it)| counts(it));
    let failure = agents.find_map(|(agent, it)| Some((agent, it.failure.as_ref()?)));
    failure.map_or(Ok(()), |(agent, error)| Err(failed(&witnesses.stage, agent, error)))
}

/// The failures of an agent with `--deregister` outlast it, whether it has stopped or died.
fn check_departures(witnesses: &Witnesses, wanted: Wanted<'_>) -> Result<(), String> {
    let stopped = witnesses.departures.iter().map(|it| (&it.agent, &it.rejection));
    let died = witnesses.rejections.iter().filter(|it| witnesses.dead.contains_key(&it.0));
    let mut all = stopped.chain(died.map(|(agent, rejection)| (agent, rejection)));
    match all.find(|it| wanted.is_barred_by(it.1) && Rule::FailureOutlastsAgent.holds()) {
        Some((agent, rejection)) => Err(format!(
            "{} (that agent has left; undo the change, or to try these files again, repeat the set, or upload with --repeat)",
            failed(&witnesses.stage, agent, &rejection.error)
        )),
        None => Ok(()),
    }
}

/// An agent that has missed an undo still has a proof from before it.
fn suffices(proof: &Proof, soak: Duration, trial: &Trial) -> bool {
    proof.healthy_ms >= millis(soak).max(1)
        && proof.after_undo.is_none_or(|it| it >= trial.undone_at(&proof.set))
}

fn runs(heartbeat: &Heartbeat, revision: &SetId) -> bool {
    heartbeat.runs.as_ref().is_some_and(|it| it.set == *revision)
}

fn heartbeats(witnesses: &Witnesses) -> impl Iterator<Item = (&String, &Heartbeat)> {
    witnesses.agents.iter().flat_map(|(name, all)| all.iter().map(move |it| (name, it)))
}

fn names(witnesses: &Witnesses, is_meant: impl Fn(&[Heartbeat]) -> bool) -> Vec<String> {
    witnesses.agents.iter().filter(|(_, it)| is_meant(it)).map(|(name, _)| name.clone()).collect()
}

fn unknown(stage: &str) -> String {
    format!("no node that has caught up has listed the stage {stage}")
}

fn failed(stage: &str, agent: &str, error: &str) -> String {
    format!("the stage {stage} has failed at {agent}: {error}")
}
