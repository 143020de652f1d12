//! Counts how long a machine's revision has been healthy, and decides when the machine must go back.

mod released;
mod undo;

use std::collections::BTreeSet;
use std::mem;
use std::time::Duration;

use gossiperd_api::rollout::stage::{Arrival, Proof, Returns, Rule, SetId, Undone, millis};
use serde::{Deserialize, Serialize};

pub(crate) use self::released::ReleasedTrial;

/// A reload that has failed for this long counts like a failed probe. It is the default of `--hook-timeout`, so one
/// reload that hangs is enough.
const RELOAD_PATIENCE: Duration = Duration::from_secs(20);

/// A revision, and what the machine has found out about it.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Tried {
    pub(crate) set: SetId,
    /// Orders revisions: the topic's version when it had this one. It is 0 if the machine hasn't seen that.
    pub(crate) version: u64,
    /// It has passed its soak. From then on, a failure is no reason to roll it back.
    pub(crate) is_proven: bool,
    /// The healthy time that it keeps after a restart of the agent.
    credit_ms: u64,
    /// A writer has undone it. It proves nothing until it is written again.
    is_undone: bool,
}

/// Says when an agent has joined its stage. A machine image may have the state of an agent with another name.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Membership {
    pub(crate) agent: String,
    pub(crate) stage: String,
    pub(crate) arrival: Arrival,
}

/// The part of a [`Trial`] that outlasts the process. It changes a few times for each revision.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TrialState {
    /// The revision in the folder.
    pub(crate) runs: Tried,
    /// The error of `--health`, while it fails with that revision.
    pub(crate) unhealthy: Option<String>,
    /// The last good revision, which may be the one in the folder, and the good one before it. Neither is empty.
    pub(crate) good: Option<Tried>,
    pub(crate) previous: Option<Tried>,
    /// The revision that the machine has last proven, returned to, or gone back to. The next one falls back to it.
    pub(crate) base: Option<SetId>,
    /// Where the machine goes if its revision fails. Invariant: a proven revision has none.
    pub(crate) fallback: Option<SetId>,
    /// The revision has failed with this error, and the machine hasn't gone back yet.
    verdict: Option<String>,
    pub(crate) undone: Undone,
    /// The returns to its good revisions that the machine has seen.
    pub(crate) returns: Returns,
    /// A good revision of the stage that the topic has returned to, and that isn't one of the machine's own.
    /// Version 0.6.0 has neither this field nor the following ones.
    borrowed: Option<Tried>,
    /// It is the default until the folder has had an agent that reports to a stage.
    pub(crate) membership: Option<Membership>,
    /// The topic as the agent has first found it, while it can't read the report under its name yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) first_contact: Option<Membership>,
    /// With `--deregister`: the keys whose files have changed since the machine last completed a soak.
    pub(crate) unsoaked: BTreeSet<String>,
}

/// The life of the revisions on one machine.
///
/// The caller says which revision the topic has with [`Self::want`], and which is in the folder with
/// [`Self::observe`]. It passes on the results of reloads and probes, stores [`Self::state`] after each call, and goes
/// back whenever [`Self::rollback`] names a revision. Times count from the start of the process.
#[derive(Default)]
pub(crate) struct Trial {
    state: TrialState,
    /// Without `--health`, a revision is good as soon as the service has loaded it.
    has_health: bool,
    /// The topic's revision and version.
    wanted: Option<(SetId, u64)>,
    /// The service doesn't run exactly the revision: someone has edited a file, or a reload is due.
    is_disturbed: bool,
    /// The first and the last of the probes that have passed without a break.
    streak: Option<(Duration, Duration)>,
    /// The last probe of this revision has passed.
    runs_well: bool,
    /// This process has seen the service fail, and not recover. A failure that an earlier process
    /// saw may have been a shutdown.
    is_failing: bool,
    /// Until then, or until the service first works, failures only mean that it is starting.
    starts_until: Duration,
    /// Since when each reload has failed, and the error once it counts.
    reload_fails: Option<(Duration, Option<String>)>,
}

impl Trial {
    pub(crate) fn new(mut state: TrialState, has_health: bool) -> Self {
        state.unhealthy.take_if(|_| !has_health);
        Self { state, has_health, ..Self::default() }
    }

    pub(crate) fn state(&self) -> &TrialState {
        &self.state
    }

    pub(crate) fn set(&self) -> &SetId {
        &self.state.runs.set
    }

    pub(crate) fn wanted(&self) -> Option<&SetId> {
        self.wanted.as_ref().map(|it| &it.0)
    }

    /// Whether the last round has seen the topic at this version, or at a later one.
    pub(crate) fn has_seen(&self, version: Option<u64>) -> bool {
        self.wanted.as_ref().is_some_and(|it| version <= Some(it.1))
    }

    pub(crate) fn set_membership(&mut self, membership: Membership) {
        (self.state.membership, self.state.first_contact) = (Some(membership), None);
    }

    pub(crate) fn set_first_contact(&mut self, contact: Membership) {
        self.state.first_contact = Some(contact);
    }

    pub(crate) fn set_unsoaked(&mut self, keys: BTreeSet<String>) {
        self.state.unsoaked = keys;
    }

    /// Whether a failure at this time only means that the service hasn't started yet.
    pub(crate) fn is_starting(&self, now: Duration) -> bool {
        now < self.starts_until
    }

    /// The service may be starting now, and has until then.
    pub(crate) fn allow_start(&mut self, until: Duration) {
        if Rule::ServiceMayStart.holds() {
            self.starts_until = until;
        }
    }

    /// The folder has this revision. If it is another one than before, its trial begins.
    pub(crate) fn observe(&mut self, set: SetId) {
        if set == *self.set() {
            return;
        }
        // A crash has come between a rollback and the note about it.
        if self.state.verdict.take().is_some() && self.state.fallback.as_ref() == Some(&set) {
            return self.went_back(set);
        }
        // If the service was failing before, a failure doesn't speak against the new revision.
        let is_excused = self.is_failing && self.state.fallback.is_none();
        let is_return = self.is_return(&set);
        let ran = Some(self.set()).filter(|it| is_return && self.runs_well && !it.is_empty());
        let fallback = ran.or(self.state.base.as_ref());
        let fallback = fallback.filter(|it| **it != set && !is_excused).cloned();
        if is_return && Rule::ReturnBecomesBase.holds() {
            self.state.base = Some(set.clone());
        }
        self.begin(Tried { set, ..Tried::default() }, fallback);
        if is_return && !Rule::ReturnSoaks.holds() {
            self.prove(0);
        }
    }

    /// The rollback is over. If copies were missing, the folder still has the revision that has failed.
    pub(crate) fn went_back(&mut self, set: SetId) {
        let (_, fallback) = (self.state.verdict.take(), self.state.fallback.take());
        if set == *self.set() {
            return;
        }
        (self.is_failing, self.state.base) = (false, Some(set.clone()));
        let earlier =
            self.state.previous.iter().chain(&self.state.borrowed).find(|it| it.set == set);
        match (self.state.good.clone(), earlier) {
            (Some(good), _) if good.set == set => self.begin(good, None),
            // The revision that has failed had interrupted the soak of a return.
            (_, Some(earlier)) => {
                self.begin(Tried { set, version: earlier.version, ..Tried::default() }, None);
            }
            // A return has failed, and the machine runs again what the writer wanted to undo.
            (good, _) => {
                let good = good
                    .map(|it| it.set)
                    .filter(|it| it != self.set() && fallback.as_ref() == Some(&set));
                self.begin(Tried { set, is_undone: true, ..Tried::default() }, good);
            }
        }
    }

    fn begin(&mut self, runs: Tried, fallback: Option<SetId>) {
        (self.state.runs, self.state.fallback, self.state.unhealthy) = (runs, fallback, None);
        (self.streak, self.runs_well, self.reload_fails, self.is_disturbed) =
            (None, false, None, true);
        self.date();
    }

    /// The machine is new, and its stage has proven the revision in the folder at this version. An undone revision
    /// only serves as the way back from a return.
    pub(crate) fn inherit(&mut self, version: u64, is_undone: bool) {
        let TrialState { runs, good, base, fallback, .. } = &mut self.state;
        let version = if is_undone { 0 } else { version };
        (runs.version, runs.is_undone) = (runs.version.max(version), is_undone);
        *good = Some(Tried { set: runs.set.clone(), version, is_undone, ..Tried::default() });
        (*base, *fallback) = (Some(runs.set.clone()), None);
        // The machine may have waited for an older revision. Inheriting a newer one is no return, and undoes nothing.
        self.wanted = None;
    }

    /// Says whether the service runs exactly the folder's revision.
    pub(crate) fn set_intact(&mut self, is_intact: bool) {
        self.is_disturbed = !is_intact;
        if !is_intact {
            self.break_streak();
        } else if !self.has_health && !self.state.runs.is_undone {
            self.prove(0);
        }
    }

    fn break_streak(&mut self) {
        (self.streak, self.runs_well, self.state.runs.credit_ms) = (None, false, 0);
        if self.state.runs.is_proven {
            self.prove(0);
        }
    }

    fn prove(&mut self, healthy_ms: u64) {
        let TrialState { runs, good, previous, base, fallback, .. } = &mut self.state;
        (runs.is_proven, runs.credit_ms, *fallback) = (true, runs.credit_ms.max(healthy_ms), None);
        // Every machine begins without files. Going back to that would take the service down.
        let before = mem::replace(good, Some(runs.clone()).filter(|it| !it.set.is_empty()));
        *base = good.as_ref().map(|it| it.set.clone());
        let mut candidates = [before, previous.take()].into_iter().flatten();
        *previous = candidates.find(|it| it.set != runs.set && !it.is_undone);
    }

    /// A reload has run from `start` until `now`.
    pub(crate) fn reloaded(&mut self, start: Duration, now: Duration, outcome: Result<(), String>) {
        let Err(error) = outcome else {
            self.reload_fails = None;
            if !self.has_health {
                (self.is_failing, self.starts_until) = (false, Duration::ZERO);
            }
            return;
        };
        let (since, reported) = self.reload_fails.get_or_insert((start, None));
        if start >= self.starts_until {
            reported.get_or_insert_with(|| error.clone());
            self.is_failing |= !self.has_health;
            if now >= *since + RELOAD_PATIENCE && Rule::FailingReloadRollsBack.holds() {
                self.fail(error);
            }
        }
    }

    /// When one more failed reload would end the trial.
    pub(crate) fn reload_deadline(&self) -> Option<Duration> {
        let (since, _) = self.reload_fails.as_ref().filter(|_| self.state.fallback.is_some())?;
        Some(self.starts_until.max(*since + RELOAD_PATIENCE))
    }

    pub(crate) fn has_failed_reload(&self) -> bool {
        self.reload_fails.is_some()
    }

    /// `soak` is `None` until the agent knows how long the later stages want it to be.
    pub(crate) fn probe(
        &mut self,
        start: Duration,
        outcome: Result<(), String>,
        soak: Option<Duration>,
    ) {
        match outcome {
            Err(_) if start < self.starts_until => {}
            Err(error) => {
                self.break_streak();
                self.is_failing = true;
                // The output can differ each time, as with a timestamp, and each new one would be reported.
                self.state.unhealthy.get_or_insert_with(|| error.clone());
                if Rule::FailedProbeRollsBack.holds() {
                    self.fail(error);
                }
            }
            Ok(()) => self.pass(start, soak),
        }
    }

    /// A probe has timed out, and is still running. No other probe can show soon that the service works again, so this failure
    /// alone doesn't excuse the next revision. Otherwise, one hung probe would leave a bad change in place.
    pub(crate) fn probe_survived(&mut self, start: Duration, error: String) {
        let had_failed = self.is_failing || self.state.unhealthy.is_some();
        self.probe(start, Err(error), None);
        self.is_failing &= had_failed;
    }

    fn pass(&mut self, now: Duration, soak: Option<Duration>) {
        if self.has_health {
            (self.state.unhealthy, self.is_failing, self.starts_until) =
                (None, false, Duration::ZERO);
        }
        self.runs_well = !self.is_disturbed;
        if self.runs_well && !self.state.runs.is_undone && self.state.verdict.is_none() {
            let first = self.streak.map_or(now, |(first, _)| first);
            self.streak = Some((first, now));
            if let Some(soak) = soak.filter(|soak| now - first >= *soak) {
                self.prove(millis(soak).max(1));
            }
        }
    }

    fn fail(&mut self, error: String) {
        if self.state.fallback.is_some() {
            self.state.verdict.get_or_insert(error);
        }
    }

    /// The machine may leave its revision now, which then keeps all the time that it has been healthy.
    pub(crate) fn settle_credit(&mut self) {
        if self.state.runs.is_proven {
            self.prove(self.proof().healthy_ms);
        }
    }

    /// The agent vouches for its revision only once this process has seen it healthy.
    pub(crate) fn proof(&self) -> Proof {
        let proof = self.proof_of(&self.state.runs);
        let healthy_ms =
            self.streak.map_or(0, |(first, last)| millis(last - first).max(proof.healthy_ms));
        Proof { healthy_ms, ..proof }
    }

    /// The proof of the last good revision before the present trial.
    pub(crate) fn previous_proof(&self) -> Option<Proof> {
        let TrialState { runs, good, previous, .. } = &self.state;
        let mut earlier = good.iter().filter(|_| !runs.is_proven).chain(previous);
        earlier.find(|it| it.is_proven).map(|it| self.proof_of(it))
    }

    fn proof_of(&self, Tried { set, credit_ms, .. }: &Tried) -> Proof {
        Proof { set: set.clone(), healthy_ms: *credit_ms, after_undo: Some(self.undone_at(set)) }
    }

    /// Why the service doesn't work with the folder's revision.
    pub(crate) fn failure(&self) -> Option<&String> {
        let TrialState { unhealthy, verdict, .. } = &self.state;
        unhealthy.as_ref().or_else(|| self.reload_fails.as_ref()?.1.as_ref()).or(verdict.as_ref())
    }

    /// Whether the revision is still on trial.
    pub(crate) fn is_soaking(&self) -> bool {
        let TrialState { runs, unhealthy, .. } = &self.state;
        self.has_health && !runs.is_proven && !runs.is_undone && unhealthy.is_none()
    }

    /// The revision that the machine must go back to now, and why.
    pub(crate) fn rollback(&self) -> Option<(&SetId, &String)> {
        self.state.fallback.as_ref().zip(self.state.verdict.as_ref())
    }
}
