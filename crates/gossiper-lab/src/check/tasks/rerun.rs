//! Runs a saved failure again, on a program that may have been repaired since.
//!
//! The saved scenario comes first. In virtual time, it brings the failure back exactly. But an edit may
//! also hide the mistake from that one scenario, for example by changing the program's random
//! choices. So before the rule counts as kept, the other scenarios of the seed are played too.

use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::capacity::{Gauge, Terms};
use super::message::Node;
use super::rules::{self, CONDUCT};
use super::run::{Aim, Run};
use super::scenario::{Cluster, Faults, Scenario, Step};
use super::search::Evidence;
use super::subject::Subject;
use super::{player, shrink};
use crate::check::clock::Timing;
use crate::check::results::Phase;
use crate::recording::{NODES_MAX, Recording};
use crate::task::Task;
use crate::testbed::Clock;

/// No generated step counts more ticks, rounds, or values than this.
const COUNT_MAX: usize = 10_000;
/// No generated delay is longer, and no saved time limit may be.
const TIME_MAX: Duration = Duration::from_secs(24 * 3600);

/// All that is needed to play a failed run again, except for the program.
#[derive(Debug, Deserialize, Serialize)]
pub struct Rerun {
    pub(super) task: Task,
    /// The id of the broken rule.
    rule: String,
    /// The seed of the search.
    pub(super) seed: u64,
    /// The head of the recording has the clock.
    #[serde(skip)]
    clock: Clock,
    has_races: bool,
    time_limit: Duration,
    /// The ids of the rules that the run wasn't judged by, because earlier runs had broken them.
    broken: Vec<String>,
    pub(super) scenario: Scenario,
    /// Gets every line that the nodes write to stderr in the saved scenario.
    #[serde(skip)]
    pub log: Option<fn(&str)>,
}

impl Rerun {
    pub(super) fn new(subject: &Subject<'_>, run: &Run, rule: usize, seed: u64) -> Self {
        let Subject { task, program, time_limit, .. } = *subject;
        let ids = rules::of(task).iter().map(|rule| rule.id.to_owned());
        let broken = ids.zip(0..).filter(|(_, place)| run.terms.broken & (1_u32 << place) != 0);
        Self {
            task,
            rule: rules::of(task)[rule].id.to_owned(),
            seed,
            clock: program.clock(),
            has_races: program.has_races,
            time_limit,
            broken: broken.map(|(id, _)| id).collect(),
            scenario: run.scenario.clone(),
            log: None,
        }
    }

    /// Reads a file that `gossiper check` has saved.
    ///
    /// # Errors
    ///
    /// If it is no such file, or if its scenario can't be played.
    pub fn open(path: &Path) -> Result<Self, String> {
        let head = Recording::open(path)?.head;
        let refuse = |why: &str| {
            let file = path.display();
            format!("cannot rerun {file}: {why}. Run `gossiper check` again, to save a new file")
        };
        let no_scenario = "it has no scenario, because `gossiper play`, `gossiper test`, or \
                           gossiper 0.5 has saved it";
        let saved = Self::deserialize(head.rerun.ok_or_else(|| refuse(no_scenario))?)
            .map_err(|error| refuse(&format!("its scenario is damaged ({error})")))?;
        if saved.place(&saved.rule).is_none() {
            return Err(refuse("this version of gossiper doesn't have its rule"));
        }
        if saved.time_limit.is_zero()
            || saved.time_limit > TIME_MAX
            || !is_sound(saved.task, &saved.scenario)
        {
            return Err(refuse("its scenario is damaged"));
        }
        Ok(Self { clock: head.clock.unwrap_or_default(), ..saved })
    }

    /// The time limit of the saved run.
    pub fn time_limit(&self) -> Duration {
        self.time_limit
    }

    /// The clock of the saved run.
    pub fn timing(&self) -> Timing {
        match (self.clock, self.has_races) {
            (Clock::Real, _) => Timing::Real,
            (_, true) => Timing::Virtual { has_races: true },
            (_, false) => Timing::VirtualIfPossible,
        }
    }

    fn place(&self, id: &str) -> Option<usize> {
        rules::of(self.task).iter().position(|rule| rule.id == id)
    }

    pub(super) fn rule(&self) -> usize {
        self.place(&self.rule).expect("the rule was checked when the file was opened")
    }

    /// Plays the saved scenario, and the others of its seed unless that settles the question.
    pub(super) fn gather(
        &self,
        subject: &Subject<'_>,
        evidence: &mut Evidence,
        say: &dyn Fn(Phase, &str),
    ) {
        let (rule, seed) = (self.rule(), self.seed);
        let broken = self.broken.iter().filter_map(|id| self.place(id));
        let mut gauge =
            Gauge::new(Terms { broken: broken.fold(0, |all, it| all | (1 << it)), end: None });
        gauge.log = self.log;
        let progress =
            |what: &str| say(Phase::Confirming, &format!("the saved scenario; waiting for {what}"));
        let run =
            Rc::new(player::play(subject, &self.scenario, Aim::Rule(rule), &gauge, &progress));
        // The search has ruled out a coincidence, and in virtual time no load can fake a breach.
        if subject.is_virtual() && run.breaches.contains_key(&rule) {
            subject.set_broken(rule);
            evidence.broken.insert(rule, (seed, Rc::clone(&run)));
        }
        evidence.add(subject, seed, run, say);
        if !subject.is_broken(rule) && cause(self.task, rule, &|it| subject.is_broken(it)).is_none()
        {
            evidence.gather(subject, seed, Aim::Rule(rule), say);
        }
    }
}

/// The broken rule that keeps a rule from being judged.
pub(super) fn cause(task: Task, rule: usize, is_broken: &dyn Fn(usize) -> bool) -> Option<usize> {
    is_broken(CONDUCT).then_some(CONDUCT).or_else(|| rules::broken_premise(task, rule, is_broken))
}

/// Whether a scenario from a file is one that the generator or the shrinker could have made.
fn is_sound(task: Task, scenario: &Scenario) -> bool {
    let cluster @ Cluster { size, running, tree } = &scenario.cluster;
    let exists = |node: &Node| (1..=*size).contains(&node.0);
    let is_sound_network = |Faults { isolated, cuts, loss, delay, unpushed, .. }: &Faults| {
        let ends = cuts.iter().flat_map(|(from, to)| [from, to]);
        isolated.iter().chain(unpushed).chain(ends).all(exists)
            && (0.0..=1.0).contains(loss)
            && *delay <= TIME_MAX
    };
    let is_sound_step = |step: &Step| match step {
        Step::Network(faults) | Step::Ambush { faults, .. } => is_sound_network(faults),
        Step::Repeat { count } | Step::Rounds { count, .. } => *count <= COUNT_MAX,
        Step::Wait { ticks, rounds, .. } => (*ticks as usize).max(*rounds) <= COUNT_MAX,
        step => step.values().len() <= COUNT_MAX,
    };
    (1..=NODES_MAX).contains(size)
        && running.iter().all(exists)
        && running.is_sorted_by(|one, next| one < next)
        && tree.is_some() == matches!(task, Task::Failure | Task::Hybrid)
        && tree.as_ref().is_none_or(|links| links.len() + 1 == *size && is_connected(cluster))
        && scenario.steps.iter().all(is_sound_step)
        && shrink::is_playable(scenario)
}

fn is_connected(cluster: &Cluster) -> bool {
    let (mut reached, mut open) = (BTreeSet::from([Node(1)]), vec![Node(1)]);
    while let Some(node) = open.pop() {
        open.extend(cluster.neighbors(node).filter(|&near| reached.insert(near)));
    }
    reached.into_iter().eq(cluster.nodes())
}

#[cfg(test)]
mod tests {
    use super::super::generate;
    use super::*;

    #[test]
    fn every_scenario_that_can_be_saved_is_read_back_exactly() {
        for (task, seed) in Task::ALL.into_iter().flat_map(|task| [(task, 1), (task, 2)]) {
            for scenario in generate::scenarios(task, seed) {
                let text = serde_json::to_string(&scenario).unwrap();
                assert_eq!(serde_json::from_str::<Scenario>(&text).unwrap(), scenario);
                let candidates = shrink::candidates(&scenario, None);
                for scenario in candidates.iter().map(|(_, it)| it).chain([&scenario]) {
                    assert!(is_sound(task, scenario), "{scenario:?}");
                }
            }
        }
    }

    #[test]
    fn a_scenario_that_would_confuse_the_player_is_refused() {
        let damages: [fn(&mut Scenario); 6] = [
            |it| it.cluster.size = usize::MAX,
            |it| it.cluster.running.push(Node(1)),
            |it| it.cluster.tree = None,
            |it| it.cluster.tree = Some(vec![(Node(1), Node(2)), (Node(2), Node(1))]),
            |it| it.steps.push(Step::Repeat { count: usize::MAX }),
            |it| {
                it.steps
                    .push(Step::Network(Faults { unpushed: vec![Node(0)], ..Faults::default() }))
            },
        ];
        for damage in damages {
            let mut scenario = generate::probe(Task::Hybrid);
            assert!(is_sound(Task::Hybrid, &scenario));
            damage(&mut scenario);
            assert!(!is_sound(Task::Hybrid, &scenario), "{scenario:?}");
        }
    }
}
