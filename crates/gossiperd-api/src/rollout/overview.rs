//! The state of a rollout, as `gossiperd rollout` and the dashboard show it. It has no I/O.

mod remedies;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Census, Head, RejectedValue, Revision, State, command, rejected_values};
use crate::answer::Revisions;
use crate::rollout::change::{Change, Changes};
use crate::rollout::report::{Report, agent_of_heartbeat, topic_of_reports};
use crate::rollout::stage::{Departure, Order, Roster, SetId};

/// A stage lists this many of the files that differ.
const FILES_MAX: usize = 100;

/// Keys, with the hashes of their files.
pub type Hashes = BTreeMap<String, String>;

#[derive(Default, Serialize, Deserialize)]
pub struct Overview {
    /// The topic's revision, and how many files it has.
    pub revision: SetId,
    pub files: usize,
    /// Where `gossiperd rollback` would go.
    pub rollback: Option<SetId>,
    pub rejected: Vec<RejectedValue>,
    /// Each stage comes after those that it waits for.
    pub stages: Vec<Stage>,
    pub warnings: Vec<String>,
    pub remedies: Vec<Remedy>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Stage {
    /// It is empty for the agents without `--stage`.
    pub name: String,
    pub after: Option<String>,
    /// The revision that most of its machines run.
    pub revision: Option<SetId>,
    /// Its last good revisions, newest first. After a failed return, the first is the one that it has gone back to.
    pub good: Vec<SetId>,
    pub held: Option<String>,
    /// The first files in which the topic differs from what its machines run, and how many there are.
    pub differences: Vec<Difference>,
    pub different_files: usize,
    pub machines: Vec<Machine>,
}

#[derive(Serialize, Deserialize)]
pub struct Difference {
    pub key: String,
    /// `added`, `changed`, or `removed`.
    pub change: String,
}

#[derive(Serialize, Deserialize)]
pub struct Machine {
    pub name: String,
    pub state: State,
    pub revision: Option<SetId>,
    pub reason: Option<String>,
}

impl Machine {
    pub fn is_live(&self) -> bool {
        !matches!(self.state, State::Dead | State::Gone | State::Left)
    }
}

#[derive(Serialize, Deserialize)]
pub struct Remedy {
    pub advice: String,
    /// The command for a shell, and its words after `gossiperd`.
    pub command: String,
    pub arguments: Vec<String>,
}

impl Remedy {
    fn new(advice: impl Into<String>, name: &str, arguments: &[&str]) -> Self {
        let words = [name].iter().chain(arguments).map(ToString::to_string).collect();
        Self { advice: advice.into(), command: command(name, arguments, &[]), arguments: words }
    }
}

/// A topic's rollout state, as one node has read it.
pub struct Observed {
    pub topic: String,
    /// The values, and the removals that agents have rejected.
    pub changes: Changes,
    pub head: Head,
    pub reports: Vec<(String, Report)>,
    /// It has the heartbeats and the departures.
    pub alive: Roster,
    pub kept: Revisions,
}

impl Observed {
    /// `files_of` looks up a revision that the cluster keeps.
    pub fn overview(&self, files_of: impl Fn(&SetId) -> Option<Hashes>) -> Overview {
        let values = || self.changes.iter().filter_map(|(key, it)| Some((key, it.hash()?)));
        let revision = self.head.revision.clone().unwrap_or_else(|| SetId::of(values()));
        let order = Order::of(self.reports.iter().map(|(agent, it)| (agent, &it.rollout)));
        let mut stages = self.stages();
        stages.sort_by_cached_key(|it| (it.name.is_empty(), order.before(&it.name).len()));
        for stage in &mut stages {
            self.compare(stage, &revision, &files_of);
        }
        let mut departures = Vec::from_iter(self.alive.departures.values().cloned());
        // The failures of an agent that is gone count as those of an agent that has deregistered.
        let gone = stages.iter().flat_map(|it| &it.machines).filter(|it| it.state == State::Gone);
        let gone = BTreeSet::from_iter(gone.map(|it| &it.name));
        let (gone, reports): (Vec<_>, Vec<_>) =
            self.reports.iter().partition(|it| gone.contains(&it.0));
        departures
            .extend(gone.iter().flat_map(|(agent, it)| Departure::all_of(agent, &it.rollout)));
        let is_cleared = |stage: &str, version| {
            self.kept.revisions.iter().any(|it| it.good.get(stage) > Some(&version))
        };
        let unkept = self.reports.iter().find_map(|(_, it)| it.rollout.unkept.as_ref());
        let unkept =
            unkept.map(|reason| format!("the cluster doesn't keep the agents' revision: {reason}"));
        let mut overview = Overview {
            files: values().count(),
            rollback: self.rollback(&stages, &revision),
            rejected: rejected_values(&self.changes, reports, &departures, is_cleared),
            warnings: order.mistakes().into_iter().chain(unkept).collect(),
            remedies: Vec::new(),
            revision,
            stages,
        };
        overview.remedies = self.remedies(&overview);
        overview
    }

    /// After a return that has failed on most machines, the target is the revision that the return has undone. Like any
    /// target, that revision needs the proofs of all stages.
    fn rollback(&self, stages: &[Stage], current: &SetId) -> Option<SetId> {
        let (Revisions { revisions, undone }, proving) = (&self.kept, self.proving_stages());
        let machines = |of: &Revision| {
            let all = stages.iter().flat_map(|it| &it.machines);
            all.filter(|it| it.is_live() && it.revision.as_ref() == Some(&of.revision)).count()
        };
        let most = revisions.iter().map(machines).max().unwrap_or(0);
        let working = undone.iter().find(|it| {
            it.revision != *current
                && machines(it) > most
                && self.has_failed_return(it.version())
                && proving.iter().all(|stage| it.good.contains_key(*stage))
        });
        let working = working.map(|it| it.revision.clone());
        working.or_else(|| Revision::to_return_to(revisions, current, &proving))
    }

    /// The stages that have agents, or that others wait for. If there are none, all that have ever proven anything.
    fn proving_stages(&self) -> BTreeSet<&str> {
        let named = self.reports.iter().flat_map(|(_, it)| [&it.rollout.stage, &it.rollout.after]);
        let named = BTreeSet::from_iter(named.filter_map(Option::as_deref));
        let recorded = self.kept.revisions.iter().flat_map(|it| it.good.keys().map(String::as_str));
        if self.reports.is_empty() { recorded.collect() } else { named }
    }

    fn stages(&self) -> Vec<Stage> {
        let heartbeats = self.alive.heartbeats.iter();
        let running = BTreeMap::from_iter(
            heartbeats.filter_map(|(key, it)| Some((agent_of_heartbeat(key)?, it))),
        );
        let mut stages =
            BTreeMap::from_iter(self.proving_stages().into_iter().map(|it| (it, Stage::default())));
        let (mut census, mut states) = (Census::default(), Vec::new());
        for (name, report) in &self.reports {
            let state = State::of(report, running.get(&**name).copied(), &self.head, &self.changes);
            census.add_agent(name, &report.rollout, &state.0);
            states.push(state);
        }
        self.alive.departures.values().for_each(|it| census.add_departure(it, &self.head));
        let vouches = |stage: &str| census.vouches(stage, &self.head, &self.kept);
        for ((name, report), state) in self.reports.iter().zip(states) {
            let (it, heartbeat) = (&report.rollout, running.get(&**name).copied());
            let is_excused = Census::may_excuse(it, &state.0, &self.head)
                && vouches(it.stage.as_deref().unwrap_or_default());
            let (state, reason) = if is_excused { (State::Gone, None) } else { state };
            let revision = report.runs(heartbeat).cloned();
            let stage = stages.entry(it.stage.as_deref().unwrap_or_default()).or_default();
            stage.after = stage.after.take().or(it.after.clone());
            stage.held = stage.held.take().or(reason.clone().filter(|_| state == State::Held));
            stage.machines.push(Machine { name: name.clone(), state, revision, reason });
        }
        for it in self.alive.departures.values() {
            if self.head.is_barred_by(&it.rejection, &self.changes)
                && !(it.had_proven && vouches(&it.stage))
            {
                let (name, reason) = (it.agent.clone(), Some(it.rejection.error.clone()));
                let machine = Machine { name, state: State::Left, revision: None, reason };
                stages.entry(&it.stage).or_default().machines.push(machine);
            }
        }
        let complete = |(name, it): (&str, Stage)| {
            let is_run = |set: &SetId| {
                it.machines.iter().any(|it| it.is_live() && it.revision.as_ref() == Some(set))
            };
            let working = self.kept.working_for(name);
            let working = working.filter(|it| is_run(&it.0) && self.has_failed_return(it.1));
            let good = working.into_iter().chain(Revision::good_for(&self.kept.revisions, name));
            Stage { name: name.into(), good: good.map(|it| it.0).collect(), ..it }
        };
        stages.into_iter().map(complete).collect()
    }

    /// Whether a good revision has failed after this version. Otherwise, machines are only late with a return.
    fn has_failed_return(&self, version: u64) -> bool {
        let reported = self.reports.iter().flat_map(|it| &it.1.rollout.rejections);
        let mut all = reported.chain(self.alive.departures.values().map(|it| &it.rejection));
        let is_good = |set: &SetId| self.kept.revisions.iter().any(|it| it.revision == *set);
        all.any(|it| it.version > version && is_good(&it.revision))
    }

    /// Finds the stage's revision, and how the topic differs from the most common other one.
    fn compare(
        &self,
        stage: &mut Stage,
        current: &SetId,
        files_of: &impl Fn(&SetId) -> Option<Hashes>,
    ) {
        // The last report of a dead agent can be older than its files.
        let has_live = stage.machines.iter().any(Machine::is_live);
        let mut counts = BTreeMap::<_, usize>::new();
        stage
            .machines
            .iter()
            .filter(|it| it.is_live() || !has_live && it.state == State::Dead)
            .flat_map(|it| &it.revision)
            .for_each(|it| *counts.entry(it).or_default() += 1);
        let most_common = |counts: &BTreeMap<&SetId, usize>| {
            counts.iter().max_by_key(|it| it.1).map(|it| (*it.0).clone())
        };
        stage.revision = most_common(&counts);
        counts.remove(current);
        let Some(other) = most_common(&counts) else { return };
        let wanted = |key: &str| self.changes.get(key).and_then(Change::hash);
        let had_file = match if other.is_empty() { Some(Hashes::new()) } else { files_of(&other) } {
            Some(files) => {
                let keys = files.keys().chain(self.changes.keys());
                let keys = keys.filter(|key| files.get(*key).map(String::as_str) != wanted(key));
                BTreeMap::from_iter(keys.map(|key| (key.clone(), files.contains_key(key))))
            }
            // Agents say it for the sake of new machines.
            None => {
                let said = self.reports.iter().find_map(|(_, it)| it.rollout.earlier.get(&other));
                said.into_iter()
                    .flatten()
                    .map(|(key, hash)| (key.clone(), hash.is_some()))
                    .collect()
            }
        };
        stage.different_files = had_file.len();
        for (key, had_file) in had_file.into_iter().take(FILES_MAX) {
            let change = match (had_file, wanted(&key)) {
                (false, _) => "added",
                (true, Some(_)) => "changed",
                (true, None) => "removed",
            };
            stage.differences.push(Difference { key, change: change.into() });
        }
    }
}

impl Overview {
    /// Leaves only what is about the topic's own values.
    pub fn hide_agents(&mut self, topic: &str) {
        self.rejected.iter_mut().for_each(|it| it.reason = None);
        (self.stages, self.remedies) = Default::default();
        self.warnings = vec![format!(
            "the agents are left out: this token lacks `read {}`",
            topic_of_reports(topic)
        )];
    }
}
