//! Derives the state of a topic's stages from the reports and heartbeats of its agents.

use std::collections::{BTreeMap, BTreeSet};

use super::{Departure, Heartbeat, Rejection, Returns, Rule, SetId, Undone, Unproven};
use crate::rollout::report::{Differences, Rollout, agent_of_heartbeat};
use crate::some_of;

/// The order of the stages, as their agents declare it.
#[derive(Default)]
pub struct Order<'a>(BTreeMap<&'a str, BTreeMap<Option<&'a str>, Followers<'a>>>);

/// The agents of one stage that have the same `--after`, and their longest `--soak`.
#[derive(Default)]
struct Followers<'a> {
    agents: Vec<&'a str>,
    soak_ms: u64,
}

impl<'a> Order<'a> {
    pub fn of(reports: impl IntoIterator<Item = (&'a String, &'a Rollout)>) -> Self {
        let mut order = Self::default();
        for (agent, it) in reports {
            let Some(stage) = &it.stage else { continue };
            let followers =
                order.0.entry(stage).or_default().entry(it.after.as_deref()).or_default();
            followers.agents.push(agent);
            followers.soak_ms = followers.soak_ms.max(it.soak_ms);
        }
        order
    }

    /// All stages before this one, the nearest first, each with the time that its successor waits for it. In a
    /// cycle, the stage itself is among them.
    pub fn before(&self, stage: &str) -> Vec<(&'a str, u64)> {
        let (mut found, mut next, mut done) = (Vec::<(&str, u64)>::new(), Some(stage), 0);
        while let Some(stage) = next {
            for (after, followers) in self.0.get(stage).into_iter().flatten() {
                let after = after.filter(|after| found.iter().all(|it| it.0 != *after));
                found.extend(after.map(|after| (after, followers.soak_ms)));
            }
            (next, done) = (found.get(done).map(|it| it.0), done + 1);
        }
        found
    }

    /// Names the stages that disagree about `--after`, and those that form a cycle.
    pub fn mistakes(&self) -> Vec<String> {
        let mut mistakes = Vec::new();
        for (stage, afters) in self.0.iter().filter(|(_, afters)| afters.len() > 1) {
            let sides = afters.iter().map(|(after, it)| {
                let flag = after.map_or("none".into(), |after| format!("--after {after}"));
                format!("{flag} at {}", some_of(it.agents.iter().map(ToString::to_string)))
            });
            mistakes.push(format!(
                "the agents of the stage {stage} disagree about --after ({}): give them all the same",
                Vec::from_iter(sides).join("; ")
            ));
        }
        let in_cycle =
            self.0.keys().filter(|stage| self.before(stage).iter().any(|it| it.0 == **stage));
        let in_cycle = Vec::from_iter(in_cycle.map(ToString::to_string));
        if !in_cycle.is_empty() {
            mistakes.push(format!(
                "the stages {} form a cycle, so no change passes them: remove --after from the first one",
                some_of(in_cycle.into_iter())
            ));
        }
        mistakes
    }
}

/// An agent's knowledge of one earlier stage.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct Witnesses {
    pub stage: String,
    /// How long the stage must have been healthy. The gate has its own time for the nearest stage.
    pub soak_ms: Option<u64>,
    /// The list is from a node that has caught up. Otherwise, it may lack agents.
    pub is_complete: bool,
    /// A silent agent has no heartbeat, and namesakes have several.
    pub agents: BTreeMap<String, Vec<Heartbeat>>,
    /// The silent agents that have `--deregister`. They aren't among `agents`.
    pub dead: BTreeMap<String, Unproven>,
    /// The failures in the reports of all these agents.
    pub rejections: Vec<(String, Rejection)>,
    pub departures: Vec<Departure>,
}

/// One agent's view of the topic's other agents.
#[derive(Clone, Default, PartialEq)]
pub struct Peers {
    /// A node has sent all of this, although it may not have caught up.
    pub is_known: bool,
    /// The reports are from a node that has caught up.
    pub has_all_reports: bool,
    /// The earlier stages, the nearest first.
    pub before: Vec<Witnesses>,
    /// How the revisions of the nearest one differ from the topic.
    pub earlier: BTreeMap<SetId, Differences>,
    /// The milliseconds that later stages wait for this one, once a node has sent the reports.
    pub soaks: Option<BTreeSet<u64>>,
    pub undone: Undone,
    pub returns: Returns,
    /// How many other agents of the same stage have proven each revision, less those that fail with it.
    pub votes: BTreeMap<SetId, i64>,
    /// How many of those failures are from agents with `--deregister`, for each revision and version of the topic.
    pub mortal_failures: BTreeMap<(SetId, u64), i64>,
    /// The latest rejection of each revision by another agent of the same stage.
    pub rejections: BTreeMap<SetId, Rejection>,
    pub mistakes: Vec<String>,
    /// How many agents of the same stage run each revision, by the version of the last undo that they know of.
    pub running: BTreeMap<(SetId, u64), i64>,
    /// The revisions that the agents of each later stage run.
    pub later: BTreeMap<String, BTreeSet<SetId>>,
    /// The stage's report under the agent's own name.
    pub own: Option<Rollout>,
}

/// The reports of all agents, and the heartbeats of some stages.
#[derive(Clone, Default)]
pub struct Roster {
    /// `None` stands for a value that can't be read. It may be from any stage.
    pub reports: BTreeMap<String, Option<Rollout>>,
    /// These two have the keys of the topic of heartbeats.
    pub heartbeats: BTreeMap<String, Heartbeat>,
    pub departures: BTreeMap<String, Departure>,
    /// Once a node has sent the reports: whether it has caught up.
    pub has_reports: Option<bool>,
    /// The same for the heartbeats of each stage.
    pub has_heartbeats: BTreeMap<String, bool>,
}

impl Roster {
    /// Takes in a value of the topic of heartbeats. One that can't be read vouches for nothing.
    pub fn hear(&mut self, key: &str, value: &[u8]) {
        if agent_of_heartbeat(key).is_some() {
            self.heartbeats.insert(key.into(), serde_json::from_slice(value).unwrap_or_default());
        } else if let Ok(departure) = serde_json::from_slice(value) {
            self.departures.insert(key.into(), departure);
        }
    }

    fn readable(&self) -> impl Iterator<Item = (&String, &Rollout)> {
        self.reports.iter().filter_map(|(name, it)| Some((name, it.as_ref()?)))
    }

    /// The stages that an agent with this `--after` waits for. See [`Witnesses`].
    pub fn awaited(&self, after: Option<&str>) -> Vec<(String, Option<u64>)> {
        let Some(after) = after else { return Vec::new() };
        let others = Order::of(self.readable()).before(after).into_iter();
        let others = others.filter(|it| it.0 != after && Rule::AllEarlierStages.holds());
        let others = others.map(|(stage, soak_ms)| (stage.into(), Some(soak_ms)));
        [(after.into(), None)].into_iter().chain(others).collect()
    }

    pub fn peers(&self, name: &str, stage: Option<&str>, after: Option<&str>) -> Peers {
        let (mut peers, mut soaks) = (Peers::default(), BTreeSet::new());
        let order = Order::of(self.readable());
        let follows = |it: &&&str| order.before(it).iter().any(|it| Some(it.0) == stage);
        let later = BTreeSet::from_iter(order.0.keys().filter(follows).copied());
        for (agent, it) in self.readable() {
            if let Some((of, revision)) = it.stage.as_deref().zip(it.revision.clone()) {
                if Some(of) == stage {
                    let undo = it.undone.values().copied().max().unwrap_or(0);
                    *peers.running.entry((revision, undo)).or_default() += 1;
                } else if later.contains(of) {
                    peers.later.entry(of.into()).or_default().insert(revision);
                }
            }
            for (revision, &version) in &it.undone {
                if peers.undone.get(revision) < Some(&version) {
                    peers.undone.insert(revision.clone(), version);
                }
            }
            peers.returns.merge(&it.returns);
            if it.after.as_deref() == stage {
                soaks.insert(it.soak_ms);
            }
            if it.stage.as_deref() == after {
                for (set, differences) in &it.earlier {
                    peers.earlier.entry(set.clone()).or_insert_with(|| differences.clone());
                }
            }
            if it.stage.as_deref() == stage && agent != name {
                peers.count_colleague(it);
            } else if it.stage.as_deref() == stage {
                peers.own = Some(it.clone());
            }
        }
        let before = Vec::from_iter(
            self.awaited(after).into_iter().map(|(stage, ms)| self.witnesses(stage, ms)),
        );
        let has_heartbeats = before.iter().all(|it| self.has_heartbeats.contains_key(&it.stage));
        Peers {
            is_known: stage.is_none() || self.has_reports.is_some() && has_heartbeats,
            has_all_reports: self.has_reports == Some(true),
            soaks: self.has_reports.map(|_| soaks),
            mistakes: order.mistakes(),
            before,
            ..peers
        }
    }

    /// How many agents without a stage have proven a revision, less those that fail with it.
    pub fn votes_without_stage(&self, revision: &SetId) -> i64 {
        self.peers("", None, None).votes.get(revision).copied().unwrap_or(0)
    }

    fn witnesses(&self, stage: String, soak_ms: Option<u64>) -> Witnesses {
        let (mut agents, mut rejections) = (BTreeMap::<String, Vec<_>>::new(), Vec::new());
        for (name, report) in &self.reports {
            if report.as_ref().is_none_or(|it| it.stage.as_ref() == Some(&stage)) {
                agents.insert(name.clone(), Vec::new());
                rejections.extend(
                    report
                        .iter()
                        .flat_map(|it| &it.rejections)
                        .map(|it| (name.clone(), it.clone())),
                );
            }
        }
        for (key, heartbeat) in &self.heartbeats {
            if let Some(name) = agent_of_heartbeat(key)
                && key.split('/').next() == Some(&stage)
                && (heartbeat.deregisters || agents.contains_key(name))
            {
                agents.entry(name.into()).or_default().push(heartbeat.clone());
            }
        }
        let mut dead = BTreeMap::new();
        for (name, report) in self.readable().filter(|(_, it)| it.deregisters) {
            if agents.get(name).is_some_and(Vec::is_empty) && Rule::ProvenDeathHoldsNothing.holds()
            {
                agents.remove(name);
                dead.insert(name.clone(), report.unproven.clone());
            }
        }
        let departures = self.departures.values().filter(|it| it.stage == stage).cloned().collect();
        let is_complete =
            self.has_reports == Some(true) && self.has_heartbeats.get(&stage) == Some(&true);
        Witnesses { stage, soak_ms, is_complete, agents, dead, rejections, departures }
    }
}

impl Peers {
    fn count_colleague(&mut self, report: &Rollout) {
        if let Some(good) = &report.good {
            *self.votes.entry(good.clone()).or_default() += 1;
        }
        for it in &report.rejections {
            *self.votes.entry(it.revision.clone()).or_default() -= 1;
            if report.deregisters {
                *self.mortal_failures.entry((it.revision.clone(), it.version)).or_default() += 1;
            }
            if !it.files.is_empty()
                && self.rejections.get(&it.revision).is_none_or(|known| known.version < it.version)
            {
                self.rejections.insert(it.revision.clone(), it.clone());
            }
        }
    }

    /// The later stages in which some agent doesn't run this revision.
    pub fn waiting_for(&self, revision: &SetId) -> impl Iterator<Item = &String> {
        self.later.iter().filter(move |(_, all)| all.iter().any(|it| it != revision)).map(|it| it.0)
    }

    /// Whether the gate's verdict is about the earlier stages, and not about the agent's own start.
    pub fn is_complete(&self) -> bool {
        self.is_known && self.before.iter().all(|it| it.is_complete)
    }
}
