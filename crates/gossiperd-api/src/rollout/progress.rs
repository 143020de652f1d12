//! Follows the changes of one command through the agents' reports. It has no I/O, so the agents' simulation can
//! hold its answers against the files that the machines really run.

mod deaths;

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use super::report::{Cause, Report, Rollout, Stamp, Verdict};
use crate::Message;
use crate::answer::Sent;

/// A change that the command has made.
#[derive(Clone)]
pub struct Written {
    pub key: String,
    pub stamp: Stamp,
    pub is_removal: bool,
}

impl Written {
    pub fn new(key: &str, answer: &Sent) -> Self {
        let stamp = Stamp { id: Some(answer.id.clone()), version: None };
        Self { key: key.into(), stamp, is_removal: false }
    }

    /// A value that the key has already.
    pub fn present(value: &Message) -> Self {
        let stamp = Stamp { id: Some(value.id.clone()), version: value.version };
        Self { key: value.key().into(), stamp, is_removal: false }
    }

    pub fn verdict<'a>(&self, report: &'a Report) -> Verdict<'a> {
        match report.verdict(&self.key, &self.stamp) {
            // An agent at a node of version 0.4 doesn't learn which removal it has applied.
            Verdict::Pending if self.is_removal => report.verdict(&self.key, &Stamp::default()),
            verdict => verdict,
        }
    }

    pub fn removal(key: &str, answer: &Sent) -> Self {
        Self { is_removal: true, ..Self::new(key, answer) }
    }
}

/// The result of the changes at one agent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fate {
    Applied,
    /// The agent has `--deregister`, and its death has nothing to do with the changes.
    Gone,
    /// The agent has joined after the changes, and another agent of its stage has applied them.
    Newcomer,
    /// The agent has died before the command, with changes that it hadn't proven. That is the only such death in a
    /// last stage with `--after`, and most of that stage has proven a newer revision.
    Outlived,

    Failed(String, Cause),
    Replaced(String),
    /// The agent has `--deregister`, and has died before it had proven the changes.
    Died,
    /// The agent has `--deregister`, and its death holds the changes because of other files, as the text says.
    Holding(String),
    /// The agent would be gone, but neither its stage nor a later stage has a live agent.
    Unreplaced,
    /// An earlier stage has failed.
    Stopped(String),

    Held(String),
    Starting,
    Soaking,
    Silent,
}

impl Fate {
    /// Whether the command's success depends on the agent.
    pub fn counts(&self) -> bool {
        !matches!(self, Self::Gone | Self::Newcomer | Self::Outlived)
    }

    /// Whether the command still waits for the agent.
    pub fn is_open(&self) -> bool {
        matches!(self, Self::Held(_) | Self::Starting | Self::Soaking | Self::Silent)
    }
}

/// Whether changes that some agents haven't applied can reach more machines without another write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outlook {
    /// Each agent that lacks the changes has rejected them, or knows that an earlier stage has.
    Stopped,
    /// A stage has rejected the changes, but some later agents haven't said yet that they know.
    Unconfirmed,
    Replaced,
    MaySpread,
}

struct Agent {
    rollout: Rollout,
    failure: Option<String>,
    /// The last verdict that the agent has had on all changes.
    outcome: Option<Fate>,
    /// The agent has the changes, so no earlier stage can hold it.
    has_files: bool,
    /// Some of the changes are among its unproven files.
    is_unproven: bool,
    /// See [`deaths::newest_version`].
    version: Option<u64>,
    /// The agent's report has appeared or changed since the command began.
    has_reported: bool,
    sends_heartbeats: bool,
    is_dead: bool,
    /// See [`Progress::blame`].
    hold: Option<String>,
}

/// The caller passes on each report, and now and then says which agents have a heartbeat.
pub struct Progress {
    pub changes: Vec<Written>,
    /// No stage holds another.
    is_override: bool,
    /// An agent has taken the changes as a return. Another agent may have died before it could recognize that.
    is_return: bool,
    /// The agents that had a report before the changes were written.
    veterans: BTreeSet<String>,
    /// See [`Self::excuse`].
    gone: BTreeSet<String>,
    agents: BTreeMap<String, Agent>,
}

impl Progress {
    pub fn new(changes: Vec<Written>, reports: Vec<(String, Report)>, is_override: bool) -> Self {
        let veterans = reports.iter().map(|it| it.0.clone()).collect();
        let mut progress = Self {
            changes,
            is_override,
            is_return: false,
            veterans,
            gone: BTreeSet::new(),
            agents: BTreeMap::new(),
        };
        reports.into_iter().for_each(|(agent, report)| progress.hear(agent, report));
        progress.agents.values_mut().for_each(|it| it.has_reported = false);
        progress
    }

    pub fn hear(&mut self, name: String, report: Report) {
        // The answer to a write has no version.
        for Written { key, stamp, .. } in &mut self.changes {
            let same = report.keys.get(key).filter(|it| it.stamp.is_same(stamp));
            stamp.version = stamp.version.or(same.and_then(|it| it.stamp.version));
        }
        let changes = &self.changes;
        self.is_return |= has_returned(&report, changes);
        let last = self.agents.remove(&name);
        let has_reported =
            last.as_ref().is_none_or(|it| it.has_reported || it.rollout != report.rollout);
        let outcome = match last.and_then(|it| it.outcome) {
            // A later change takes nothing away from an agent that has applied these changes.
            Some(Fate::Applied) => {
                failure(&report, changes).or(unhealthy(&report)).or(Some(Fate::Applied))
            }
            earlier => {
                outcome(&report, changes).or(earlier.filter(|_| !has_files(&report, changes)))
            }
        };
        let agent = Agent {
            outcome,
            failure: report.failure().map(Into::into),
            has_files: has_files(&report, changes),
            is_unproven: changes.iter().any(|it| report.rollout.unproven.has(&it.key, &it.stamp)),
            version: deaths::newest_version(&report),
            has_reported,
            sends_heartbeats: report.heartbeats,
            is_dead: false,
            hold: None,
            rollout: report.rollout,
        };
        self.agents.insert(name, agent);
    }

    /// The agent's report was removed. A verdict that the agent has given stays.
    pub fn remove(&mut self, name: &str) {
        if let Some(agent) = self.agents.remove(name).filter(|it| it.outcome.is_some()) {
            self.agents
                .insert(name.into(), Agent { sends_heartbeats: false, is_dead: false, ..agent });
        }
    }

    pub fn take_attendance(&mut self, has_heartbeat: impl Fn(&str) -> bool) {
        for (name, agent) in &mut self.agents {
            agent.is_dead = agent.sends_heartbeats && !has_heartbeat(name);
        }
    }

    /// The death of this agent holds the topic's revision. The reports show that only for the command's own keys.
    pub fn blame(&mut self, name: &str, reason: String) {
        if let Some(agent) = self.agents.get_mut(name) {
            agent.hold = Some(reason);
        }
    }

    /// Whether a death can end the wait for some agent.
    pub fn needs_attendance(&self) -> bool {
        self.agents.values().any(|it| it.rollout.deregisters)
    }

    /// The name, the stage, and the fate of each agent.
    pub fn fates(&self) -> Vec<(&str, Option<&str>, Fate)> {
        let stages = Stages::of(self);
        let agents = self.agents.iter();
        agents.map(|(name, it)| (&**name, it.stage(), self.fate(name, it, &stages))).collect()
    }

    /// Whether there is an agent, and each one that counts has applied the changes.
    pub fn is_success(&self) -> bool {
        !self.agents.is_empty()
            && self.fates().iter().all(|it| it.2 == Fate::Applied || !it.2.counts())
    }

    fn is_newcomer(&self, name: &str, agent: &Agent) -> bool {
        agent.rollout.newcomer && !self.veterans.contains(name)
    }

    fn fate(&self, name: &str, agent: &Agent, stages: &Stages<'_>) -> Fate {
        let Agent { rollout, outcome, .. } = agent;
        let is_lost = agent.is_dead && rollout.deregisters;
        let obstacle = stages.before(agent).find_map(|it| stages.failed.get(it));
        let is_newcomer = self.is_newcomer(name, agent);
        match (outcome, obstacle, &rollout.held) {
            _ if self.is_outlived(agent) => Fate::Outlived,
            (Some(failed @ Fate::Failed(..)), ..) if !self.is_excused(name, agent) => {
                failed.clone()
            }
            _ if self.has_died(agent) => Fate::Died,
            _ if is_lost && stages.attended.contains(&agent.stage()) => {
                agent.hold.clone().map_or(Fate::Gone, Fate::Holding)
            }
            _ if is_lost => Fate::Unreplaced,
            (Some(outcome), ..) => outcome.clone(),
            _ if is_newcomer && stages.applied.contains(&agent.stage()) => Fate::Newcomer,
            (_, Some(reason), _) if !agent.has_files => Fate::Stopped(reason.clone()),
            // The last words of a dead agent may be about another change.
            _ if agent.is_dead => Fate::Silent,
            (.., Some(reason)) => Fate::Held(reason.clone()),
            _ if rollout.starting => Fate::Starting,
            _ if rollout.soaking => Fate::Soaking,
            _ => Fate::Silent,
        }
    }

    pub fn outlook(&self) -> Outlook {
        let (stages, mut outlook) = (Stages::of(self), None);
        let version = self.changes.iter().filter_map(|it| it.stamp.version).max();
        if self.agents.values().any(|it| matches!(it.outcome, Some(Fate::Replaced(_)))) {
            return Outlook::Replaced;
        }
        for (name, agent) in &self.agents {
            let is_barred =
                version.is_some() && agent.rollout.barred >= version && !self.is_override;
            let follows_rejection = stages.before(agent).any(|it| stages.rejecting.contains(it));
            match self.fate(name, agent, &stages) {
                Fate::Applied | Fate::Gone | Fate::Outlived => {}
                Fate::Failed(_, Cause::Rejected) => _ = outlook.get_or_insert(Outlook::Stopped),
                _ if is_barred || follows_rejection && agent.is_dead => {
                    _ = outlook.get_or_insert(Outlook::Stopped)
                }
                // Releases up to 0.6.0 have no arrival, and never confirm.
                Fate::Stopped(_) if follows_rejection && agent.rollout.arrival.is_some() => {
                    outlook = Some(Outlook::Unconfirmed)
                }
                _ => return Outlook::MaySpread,
            }
        }
        outlook.unwrap_or(Outlook::MaySpread)
    }
}

impl Agent {
    fn stage(&self) -> Option<&str> {
        self.rollout.stage.as_deref()
    }
}

/// The agents' verdicts, summed up for each stage.
#[derive(Default)]
struct Stages<'a> {
    after: BTreeMap<&'a str, &'a str>,
    /// The stages that hold the later ones, with the reasons.
    failed: BTreeMap<&'a str, String>,
    /// The failed stages that won't try the changes again.
    rejecting: BTreeSet<&'a str>,
    /// The stages in which a live agent has applied the changes.
    applied: BTreeSet<Option<&'a str>>,
    /// The stages that have a live agent, or are followed by one.
    attended: BTreeSet<Option<&'a str>>,
}

impl<'a> Stages<'a> {
    fn of(progress: &'a Progress) -> Self {
        let after =
            progress.agents.values().filter_map(|it| it.stage().zip(it.rollout.after.as_deref()));
        let mut stages = Self { after: after.collect(), ..Self::default() };
        for (name, agent) in &progress.agents {
            if !agent.is_dead && stages.attended.insert(agent.stage()) {
                stages.attended.extend(Vec::from_iter(stages.before(agent).map(Some)));
            }
            if !agent.is_dead && agent.outcome == Some(Fate::Applied) {
                stages.applied.insert(agent.stage());
            }
            let Some(stage) = agent.stage().filter(|_| !progress.is_override) else { continue };
            let reason = match (&agent.outcome, &agent.failure) {
                _ if progress.is_excused(name, agent) => continue,
                (Some(Fate::Failed(..) | Fate::Replaced(_)), Some(_)) => {
                    format!("has failed at {name}")
                }
                _ if progress.has_died(agent) => format!("has lost {name}"),
                _ if agent.is_dead && agent.rollout.deregisters => continue,
                // The error is about another key, so the agent's own line lacks it.
                (Some(_), Some(error)) => format!("has failed at {name}: {error}"),
                _ => continue,
            };
            stages.failed.entry(stage).or_insert_with(|| format!("the stage {stage} {reason}"));
            if matches!(agent.outcome, Some(Fate::Failed(_, Cause::Rejected))) {
                stages.rejecting.insert(stage);
            }
        }
        stages
    }

    /// The stages that an agent waits for, the nearest first. They can form a cycle by mistake.
    fn before(&self, agent: &'a Agent) -> impl Iterator<Item = &'a str> {
        iter::successors(agent.rollout.after.as_deref(), |it| self.after.get(it).copied())
            .take(self.after.len())
    }
}

fn has_files(report: &Report, changes: &[Written]) -> bool {
    report.rollout.held.is_none() && changes.iter().all(|it| it.verdict(report) == Verdict::Applied)
}

fn has_returned(report: &Report, changes: &[Written]) -> bool {
    let Rollout { revision, returns, .. } = &report.rollout;
    let version = changes.iter().filter_map(|it| it.stamp.version).max();
    revision.as_ref().zip(version).is_some_and(|(set, version)| returns.has(set, version))
        && has_files(report, changes)
}

fn failure(report: &Report, changes: &[Written]) -> Option<Fate> {
    changes.iter().find_map(|change| match change.verdict(report) {
        Verdict::Failed(error) => Some(Fate::Failed(error.into(), report.cause_of(error))),
        _ => None,
    })
}

fn unhealthy(report: &Report) -> Option<Fate> {
    let error = report.rollout.unhealthy.as_ref()?;
    Some(Fate::Failed(format!("{error} (it keeps the new files)"), Cause::Other))
}

/// The outcome of the changes at an agent, once it is certain. During a soak, it isn't.
fn outcome(report: &Report, changes: &[Written]) -> Option<Fate> {
    if changes.iter().any(|it| it.verdict(report) == Verdict::Pending) {
        return None;
    }
    let replaced = || {
        let key = &changes.iter().find(|it| it.verdict(report) == Verdict::Replaced)?.key;
        let error = report.error_of(key).map(|it| format!(": {it}")).unwrap_or_default();
        Some(Fate::Replaced(format!("it has a later change of {key}{error}")))
    };
    let Rollout { held, soaking, starting, .. } = &report.rollout;
    let is_settled = held.is_none() && !soaking && !starting;
    let settled = || is_settled.then(|| unhealthy(report).unwrap_or(Fate::Applied));
    failure(report, changes).or_else(replaced).or_else(settled)
}
