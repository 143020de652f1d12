//! Decides whether an agent with `--after` may apply a revision.

use std::time::Duration;

use gossiperd_api::rollout::command;
use gossiperd_api::rollout::report::topic_of_reports;
use gossiperd_api::rollout::stage::{
    Departure, Heartbeat, Peers, Proof, Rejection, Rule, SetId, Witnesses, millis,
};
use gossiperd_api::some_of;
use humantime::format_duration;

use super::Trial;

/// Says whether a failure still [bars](Rejection::bars) the topic's revision.
type Bars<'a> = &'a dyn Fn(&Rejection) -> bool;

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

    /// Decides about the topic's revision, which the machine doesn't run.
    pub(crate) fn admit(
        &mut self,
        wanted: &SetId,
        bars: Bars<'_>,
        trial: &Trial,
        peers: &Peers,
    ) -> Result<(), String> {
        let mut stages = peers.before.iter().rev();
        let verdict = if !peers.is_known {
            Err(unknown(&self.after))
        } else if trial.is_return(wanted) && Rule::ReturnSkipsGate.holds() {
            stages
                .filter(|_| Rule::FailureHoldsReturn.holds())
                .try_for_each(|it| check_failures(it, wanted, bars))
        } else {
            stages.try_for_each(|it| self.check_proofs(it, wanted, bars, trial))
        };
        let Err(mut reason) = verdict else { return Ok(()) };
        if self.waiting.replace(wanted.clone()).is_some_and(|it| it != *wanted) {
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
        wanted: &SetId,
        bars: Bars<'_>,
        trial: &Trial,
    ) -> Result<(), String> {
        let stage = &witnesses.stage;
        check_departures(witnesses, bars)?;
        self.check_attendance(witnesses)?;
        if let Some((agent, error)) =
            heartbeats(witnesses).find_map(|(agent, it)| Some((agent, it.failure.as_ref()?)))
        {
            return Err(failed(stage, agent, error));
        }
        let behind = names(witnesses, |all| !all.iter().all(|it| runs(it, wanted)));
        if !behind.is_empty() {
            let agents = some_of(behind.into_iter());
            return Err(format!("the stage {stage} doesn't run these files yet at {agents}"));
        }
        let soak = witnesses.soak_ms.map_or(self.soak, Duration::from_millis);
        if !heartbeats(witnesses).all(|(_, it)| it.runs.iter().any(|it| suffices(it, soak, trial)))
        {
            return Err(format!(
                "the stage {stage} hasn't been healthy for {} yet",
                format_duration(soak)
            ));
        }
        Ok(())
    }

    fn check_attendance(&self, witnesses: &Witnesses) -> Result<(), String> {
        let (stage, silent) = (&witnesses.stage, names(witnesses, <[Heartbeat]>::is_empty));
        if !witnesses.is_complete {
            Err(unknown(stage))
        } else if witnesses.agents.is_empty() {
            Err(format!("the stage {stage} has no agent"))
        } else if let Some(first) = silent.first() {
            let command = command("remove", &[&topic_of_reports(&self.topic), first], &[]);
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
        let Some(nearest) = peers.before.first().filter(|it| self.check_attendance(it).is_ok())
        else {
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
        heartbeats(nearest).map(|(_, it)| soaked(it)).reduce(common).unwrap_or_default()
    }
}

/// Fails if the stage reports a failure with this very revision. The report of a dead agent counts, too.
fn check_failures(witnesses: &Witnesses, wanted: &SetId, bars: Bars<'_>) -> Result<(), String> {
    check_departures(witnesses, bars)?;
    // No write ends the failure of a service that keeps the revision.
    let counts = |it: &Rejection| bars(it) || it.files.is_empty() && it.revision == *wanted;
    let reported = witnesses
        .rejections
        .iter()
        .filter(|it| counts(&it.1))
        .map(|(agent, it)| (agent, &it.error));
    // Version 0.5.0 doesn't say which revision an error is about.
    let is_old = |it: &Heartbeat| it.runs.as_ref().is_some_and(|it| it.after_undo.is_none());
    let old = heartbeats(witnesses).filter(|(_, it)| is_old(it) && runs(it, wanted));
    let mut all = reported.chain(old.filter_map(|(agent, it)| Some((agent, it.failure.as_ref()?))));
    all.next().map_or(Ok(()), |(agent, error)| Err(failed(&witnesses.stage, agent, error)))
}

fn check_departures(witnesses: &Witnesses, bars: Bars<'_>) -> Result<(), String> {
    match witnesses
        .departures
        .iter()
        .find(|it| bars(&it.rejection) && Rule::FailureOutlastsAgent.holds())
    {
        Some(Departure { agent, stage, rejection }) => Err(format!(
            "{} (that agent has left; to try these files again, repeat the set or upload)",
            failed(stage, agent, &rejection.error)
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
