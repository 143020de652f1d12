//! Whole agents in three stages go through generated changes, slow failures, flapping probes, hanging reloads,
//! reboots, scaling, deaths, partitions, failed requests, and files that someone deletes or edits. The same seed gives the same run.
//!
//! | what | file |
//! | --- | --- |
//! | the replicated keys, and the writer | `cluster.rs` |
//! | a machine with its agent and its service | `machine.rs`, `disk.rs` |
//! | the rules, judged by the files that each service runs | `checker.rs`, `facts.rs` |
//! | the holds that failures and deaths must leave | `holds.rs` |
//! | deadly changes, replacements, failed returns, and pipelines | `mishaps.rs` |
//! | the bound within which a change arrives, and the answers of `--wait-applied` | `arrival.rs` |
//! | the verdicts after a calm fleet has lost machines or nodes | `losses.rs` |
//!
//! [`crate::seeds`] says how to run more seeds. A single seed prints its trace.

mod arrival;
mod checker;
mod cluster;
pub(super) mod disk;
mod facts;
mod holds;
mod losses;
mod machine;
mod mishaps;

use std::collections::BTreeMap;

use gossiper_member::model::random::{Random, hash};
use gossiperd_api::rollout::stage::{Rule, TAKEN_OUT};

use self::cluster::Cluster;
use self::facts::Evidence;
use self::machine::Machine;
use crate::seeds;

const STAGES: [&str; 3] = ["canary", "early", "fleet"];
const KEYS: [&str; 3] = ["a", "b", "c"];
/// The flags of all agents. All times are in seconds.
const SOAK: u64 = 4;
const START_GRACE: u64 = 8;
const DEAD_AFTER: u64 = 15;
const HOOK_TIMEOUT: u64 = 20;
const SEEDS_BEFORE_ACCIDENTS: [u64; 6] = [301_908, 302_174, 307_235, 308_533, 745_367, 745_731];
const SEEDS_BEFORE_MISHAPS: [u64; 5] = [910_293, 2_000_745, 2_002_493, 2_007_221, 3_000_521];
const SEEDS_WITH_ALL_EVENTS: [u64; 6] =
    [7_001_391, 7_001_506, 7_005_754, 7_006_134, 7_007_315, 14_402_419];

/// Keys with their values. The first word of a value says how a service takes it.
type Files = BTreeMap<String, String>;
/// The error names the broken rule.
type Judged = Result<(), String>;

struct World {
    random: Random,
    cluster: Cluster,
    machines: Vec<Machine>,
    /// The truth about each machine that has died.
    deaths: Vec<Evidence>,
    /// Numbers values and machines.
    count: u32,
    has_mishaps: bool,
}

impl World {
    fn new(seed: u64, is_traced: bool) -> Self {
        Self {
            random: Random(hash(seed, 1)),
            cluster: Cluster::new(is_traced),
            machines: Vec::new(),
            deaths: Vec::new(),
            count: 0,
            has_mishaps: false,
        }
    }

    fn pick(&mut self, count: usize) -> usize {
        self.random.below(count as u32) as usize
    }

    fn staff_stages(&mut self) {
        for stage in 0..STAGES.len() {
            if self.machines.iter().all(|it| it.stage != stage) {
                self.add_machine(stage);
            }
        }
    }

    fn add_machine(&mut self, stage: usize) -> &mut Machine {
        self.count += 1;
        let (name, random) =
            (format!("{}{}", STAGES[stage], self.count), Random(self.random.bits().into()));
        self.machines.push(Machine::new(name, stage, random));
        let machine = self.machines.last_mut().expect("it was just added");
        machine.down_until = self.cluster.now;
        machine
    }

    fn wait(&mut self, seconds: u64) -> Judged {
        for _ in 0..seconds {
            self.cluster.tick();
            let first = self.pick(self.machines.len());
            self.machines.rotate_left(first);
            self.machines.iter_mut().try_for_each(|it| it.tick(&mut self.cluster))?;
            let dead = self.machines.extract_if(.., |it| it.is_dead());
            self.deaths.extend(dead.map(|it| it.evidence().clone()));
            if self.machines.is_empty() {
                self.staff_stages();
            }
        }
        Ok(())
    }

    /// Changes one or two files, and usually corrects the bad ones.
    fn change(&mut self, kind: &str) {
        let mut files = self.cluster.shared.files.clone();
        if !self.random.chance(5) {
            files.retain(|_, it| it.starts_with("fine"));
        }
        for kind in ["fine", kind].into_iter().skip(self.pick(2)) {
            self.count += 1;
            files.insert(KEYS[self.pick(KEYS.len())].into(), format!("{kind} {}", self.count));
        }
        self.cluster.upload(files, false);
    }

    fn event(&mut self) -> Judged {
        let (at, until) =
            (self.pick(self.machines.len()), self.cluster.now + 1 + self.pick(25) as u64);
        let back = 1 + usize::from(self.random.chance(4));
        let earlier = self.cluster.shared.revisions.iter().rev().nth(back).cloned();
        match self.pick(31) {
            0..5 => self.change("fine"),
            5..9 => {
                let kind = self.pick(6);
                self.change(["rejected", "sick", "leaks", "drips", "hangs", "refused"][kind]);
            }
            choice @ 9..13 => {
                let Some(files) = earlier else { return Ok(()) };
                if choice == 9 {
                    // The backend that the old files name is gone.
                    self.machines.iter_mut().for_each(|it| it.fails_with.push(files.clone()));
                }
                self.cluster.upload(files, false);
            }
            13 => self.cluster.upload(self.cluster.shared.files.clone(), true),
            14 => self.cluster.override_gates(),
            15 | 16 => {
                self.machines[at].outage_until =
                    until.min(self.cluster.now + 1 + self.pick(8) as u64)
            }
            17 | 18 => self.machines[at].crash(&mut self.cluster, until, true),
            19 => self.machines[at].crash(&mut self.cluster, until, false),
            20 | 21 => self.machines[at].partition(&self.cluster, until + 10),
            22 | 23 => _ = self.add_machine(self.machines[at].stage),
            choice @ 26..29 => self.tamper_with_change(at, (choice == 26).then_some(until))?,
            29 => self.return_and_fail()?,
            30 => self.return_over_two_revisions()?,
            _ if self.machines.len() == 1 => {}
            choice => {
                let name = self.machines[at].name.clone();
                if choice == 24 {
                    // An autoscaler ends the one machine that fails with a change.
                    self.change("fine");
                    self.machines[at].fails_with.push(self.cluster.shared.files.clone());
                    self.wait(5)?;
                }
                let at =
                    self.machines.iter().position(|it| it.name == name).expect("it is still there");
                self.machines.remove(at).shut_down(&mut self.cluster);
            }
        }
        Ok(())
    }

    /// Between the other events, a machine may die, or boot without DNS.
    fn accident(&mut self) -> Judged {
        let (at, until) = (self.pick(self.machines.len()), self.cluster.now + self.pick(12) as u64);
        match self.pick(16) {
            0 | 1 => {
                self.machines[at].kill(&mut self.cluster);
                self.add_machine(self.machines[at].stage);
                self.wait(1)?;
            }
            2 => self.add_machine(self.machines[at].stage).no_dns_until = until,
            3 => {
                self.machines[at].dies_after = Some(0);
                self.change("deadly");
                self.wait(DEAD_AFTER)?;
                self.machines.iter_mut().for_each(|it| it.dies_after = None);
            }
            _ => {}
        }
        Ok(())
    }

    /// Someone deletes or edits a file, shortly before or after a change of its key.
    fn tamper_with_change(&mut self, at: usize, edited_until: Option<u64>) -> Judged {
        // The checker couldn't see an agent remove a file that is gone already.
        let revisions = &self.cluster.shared.revisions;
        let is_lasting = |key: &&str| revisions.iter().all(|it| it.contains_key(*key));
        let Some(key) = KEYS.into_iter().find(is_lasting) else { return Ok(()) };
        let (mut files, name) = (self.cluster.shared.files.clone(), self.machines[at].name.clone());
        for key in [key, KEYS[self.pick(KEYS.len())]] {
            self.count += 1;
            files.insert(key.into(), format!("{} {}", ["fine", "leaks"][self.pick(2)], self.count));
        }
        self.cluster.upload(files, false);
        let pause = [0, 0, 2, 3, 9][self.pick(5)];
        self.wait(pause)?;
        let machine = self.machines.iter_mut().find(|it| it.name == name);
        machine.expect("it is still there").tamper(&self.cluster, key, edited_until);
        Ok(())
    }

    /// A bad change comes during the soak of a return.
    fn return_and_fail(&mut self) -> Judged {
        let files = self.cluster.shared.files.clone();
        self.change("fine");
        self.wait(2 * SOAK)?;
        self.cluster.upload(files, false);
        self.wait(2)?;
        self.change("sick");
        Ok(())
    }

    /// The last stage misses two changes. The topic returns to its revision, and then gets the first change again.
    fn return_over_two_revisions(&mut self) -> Judged {
        let (files, pause) = (self.cluster.shared.files.clone(), 4 * SOAK);
        let until = self.cluster.now + 2 * pause + 1;
        let last = self.machines.iter_mut().filter(|it| it.stage == STAGES.len() - 1);
        last.for_each(|it| it.crash(&mut self.cluster, until, false));
        self.change("fine");
        let first = self.cluster.shared.files.clone();
        self.wait(pause)?;
        self.change("fine");
        self.wait(pause)?;
        self.cluster.upload(files, false);
        self.wait(SOAK)?;
        self.cluster.upload(first, false);
        Ok(())
    }

    /// No history leaves a rollout stuck: once all is well, repeating the upload reaches every machine. Nobody
    /// removes the reports of dead agents.
    fn recover(&mut self) -> Judged {
        self.staff_stages();
        self.machines.iter_mut().for_each(Machine::heal);
        self.wait(3)?;
        let mut files = self.cluster.shared.files.clone();
        files
            .values_mut()
            .filter(|it| !it.starts_with("fine"))
            .for_each(|it| it.insert_str(0, "fine "));
        self.cluster.upload(files.clone(), true);
        for _ in 0..150 {
            self.wait(1)?;
            if self.machines.iter().all(|it| it.runs() == Some(&files)) {
                return Ok(());
            }
        }
        Err("rule 5: a repeated upload hasn't reached all machines".into())
    }
}

fn simulate(seed: u64, is_traced: bool) -> Judged {
    // Accidents and mishaps would give these seeds other events than those with which they have found their faults.
    let has_accidents = seed % 2 == 1 && !SEEDS_BEFORE_ACCIDENTS.contains(&seed);
    let is_kept = SEEDS_BEFORE_ACCIDENTS.contains(&seed) || SEEDS_BEFORE_MISHAPS.contains(&seed);
    let mut world = World { has_mishaps: seed % 4 >= 2 && !is_kept, ..World::new(seed, is_traced) };
    for stage in [0, 1, 2, world.pick(2)] {
        world.add_machine(stage);
    }
    world.change("fine");
    let start = if world.random.chance(8) { 3 } else { 28 };
    world.wait(start)?;
    for _ in 0..12 {
        world.event()?;
        let pause = [0, 1, 2, 4, 7, 10, 16, 28][world.pick(8)];
        world.wait(pause)?;
        if has_accidents {
            world.accident()?;
        }
        if world.has_mishaps {
            world.mishap()?;
        }
    }
    world.recover()?;
    world.deploy_during_churn()
}

fn simulate_losses(seed: u64, is_traced: bool) -> Judged {
    World::new(seed, is_traced).suffer_losses()
}

#[test]
fn seeds_keep_the_rules() {
    run_seeds(simulate);
}

#[test]
fn seeds_keep_the_verdicts_true_after_losses() {
    run_seeds(simulate_losses);
}

fn run_seeds(simulate: fn(u64, bool) -> Judged) {
    let seeds = seeds::chosen_or(100..120);
    let is_traced = seeds.end - seeds.start == 1;
    seeds::for_each(seeds, |seed| assert_eq!(simulate(seed, is_traced), Ok(()), "seed {seed}"));
}

#[test]
fn seeds_that_have_found_faults_keep_the_rules() {
    let older = SEEDS_BEFORE_ACCIDENTS.into_iter().chain(SEEDS_BEFORE_MISHAPS);
    for seed in older.chain(SEEDS_WITH_ALL_EVENTS) {
        assert_eq!(simulate(seed, false), Ok(()), "seed {seed}");
    }
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_the_simulation_notices_each_rule_that_is_taken_out() {
    let mut unnoticed = Vec::new();
    // The search begins at a seed that is known to work, which only saves time.
    for (part, rule, first_seed) in [
        (Rule::AllEarlierStages, "rule 1", 17),
        (Rule::ReturnSkipsGate, "rule 2", 124),
        (Rule::FailureHoldsReturn, "rule 2", 599),
        (Rule::ReturnSoaks, "rule 2", 35),
        (Rule::UndoErasesProofs, "rule 2", 97),
        (Rule::ReturnUndoesAll, "rule 2", 15),
        (Rule::ReturnBecomesBase, "rule 3", 28),
        (Rule::MissingFileStaysGood, "rule 3", 4),
        (Rule::RollbackIsWhole, "rule 3", 4),
        (Rule::NewMachineAwaitsRecord, "rule 4", 8),
        (Rule::FailedProbeRollsBack, "rule 3", 1),
        (Rule::FailingReloadRollsBack, "rule 3", 88),
        (Rule::ServiceMayStart, "rule 3", 5),
        (Rule::NewMachineInherits, "rule 4", 8),
        (Rule::FailureOutlastsAgent, "rule 4", 51),
        (Rule::FailureBarsRevision, "rule 5", 0),
        (Rule::RepeatLiftsBar, "rule 5", 8),
        (Rule::PastBelongsToStage, "arrival: a rollback", 24),
        (Rule::NewcomerHoldsNothing, "arrival: Good", 1),
        (Rule::RestartMakesNoNewcomer, "rule 1", 23),
        (Rule::ProvenDeathHoldsNothing, "arrival: Good", 12),
        (Rule::UnprovenDeathHolds, "rule 7", 13),
        (Rule::TrialIsAnnounced, "rule 7", 235),
        (Rule::RepeatEndsDeath, "arrival: Repeat", 0),
        (Rule::ReloadAtStartIsPending, "waiting: it fails", 1),
        (Rule::SearchRepeats, "arrival: a new machine", 4),
        (Rule::OnlyPersonRepeats, "hold", 19),
        (Rule::InheritedIsUnproven, "hold", 10),
        (Rule::NameKeepsHold, "hold", 14),
        (Rule::OnlyAnnouncedCounts, "waiting: it fails Good", 25),
        (Rule::WorkingRevisionStays, "return", 3),
        (Rule::StageVouchesForDeparted, "losses", 12),
        (Rule::VouchingNeedsMajority, "losses", 2),
        (Rule::HoldStaysVisible, "losses", 53),
        (Rule::LastStageOutlivesDeath, "losses", 17),
    ] {
        let simulate = if rule == "losses" { simulate_losses } else { simulate };
        TAKEN_OUT.set(Some(part));
        let found = (first_seed..first_seed + 500).find_map(|seed| {
            Some((seed, simulate(seed, false).err().filter(|it| it.starts_with(rule))?))
        });
        TAKEN_OUT.set(None);
        println!("{part:?}: {found:?}");
        if found.is_none_or(|(seed, _)| simulate(seed, false).is_err()) {
            unnoticed.push(part);
        }
    }
    assert_eq!(unnoticed, []);
}
