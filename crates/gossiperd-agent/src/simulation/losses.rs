//! A calm fleet loses machines or nodes. The verdicts of `rollout` and of a pipeline's later jobs must follow from
//! what has really happened to the machines, in both directions: no false blame, and no false success.

use gossiperd_api::rollout::progress::{Fate, Progress, Written};

use super::arrival::BOOT;
use super::machine::Machine;
use super::{DEAD_AFTER, Judged, SOAK, STAGES, World};

const LAST: usize = STAGES.len() - 1;
/// In a calm fleet, all stages prove a good change within this time.
const ROLLOUT: u64 = STAGES.len() as u64 * (SOAK + 8);

fn expect(what: &str, found: bool, expected: bool) -> Judged {
    if found == expected { Ok(()) } else { Err(format!("losses: \"{what}\" is {found}")) }
}

impl World {
    /// Begins without machines.
    pub(super) fn suffer_losses(&mut self) -> Judged {
        let (stage, size) = (self.pick(STAGES.len() + 1).min(LAST), 2 + self.pick(4));
        for _ in 0..size {
            self.add_machine(stage);
        }
        self.staff_stages();
        self.set("c", "fine");
        self.wait(BOOT + ROLLOUT)?;
        let lost = 1 + self.pick(2.min(size - 1));
        match self.pick(7) {
            0 => self.boot_at_isolated_node(stage),
            1..4 => self.depart_during_outage(stage, size, lost),
            _ => self.die_during_soak(stage, size, lost),
        }
    }

    fn set(&mut self, key: &str, value: &str) {
        let mut files = self.cluster.shared.files.clone();
        files.insert(key.into(), value.into());
        self.cluster.upload(files, false);
    }

    fn has_arrived(&self) -> bool {
        self.machines.iter().all(|it| it.runs() == Some(&self.cluster.shared.files))
    }

    /// Waits for all of the topic's files, as `upload --no-repeat --wait-applied` does.
    fn run_job(&mut self) -> Result<Progress, String> {
        let values = self.cluster.shared.changes.iter().filter(|it| it.1.value.is_some());
        let values = values.map(|(key, it)| Written {
            key: key.clone(),
            stamp: it.stamp.clone(),
            is_removal: false,
        });
        let mut progress = Progress::new(values.collect(), self.cluster.present_reports(), false);
        for _ in 0..DEAD_AFTER + ROLLOUT {
            self.cluster.inform(&mut progress);
            if !progress.fates().iter().any(|it| it.2.is_open()) {
                break;
            }
            self.wait(1)?;
        }
        self.cluster.trace(format_args!("a job ends with {:?}", progress.fates()));
        Ok(progress)
    }

    /// The machine gets its stage's files, but an isolated node opens no gate.
    fn boot_at_isolated_node(&mut self, stage: usize) -> Judged {
        let good = self.cluster.shared.files.clone();
        self.set("a", "sick");
        let machine = self.add_machine(stage);
        (machine.is_node_isolated, machine.lags_until) = (true, u64::MAX);
        self.wait(BOOT + SOAK)?;
        expect(
            "all machines run the good files",
            self.machines.iter().all(|it| it.runs() == Some(&good)),
            true,
        )
    }

    /// Returns whether the machine was killed. Otherwise, it has deregistered.
    fn depart(&mut self, is_meant: impl Fn(&Machine) -> bool) -> bool {
        let at = self.machines.iter().position(is_meant).expect("the stage has enough machines");
        let (mut machine, is_killed) = (self.machines.remove(at), self.random.chance(2));
        if is_killed {
            machine.kill(&mut self.cluster)
        } else {
            machine.shut_down(&mut self.cluster)
        }
        is_killed
    }

    fn depart_during_outage(&mut self, stage: usize, size: usize, lost: usize) -> Judged {
        // A straggler of the last stage misses the revision, and comes back after the outage.
        let has_straggler = stage < LAST && self.random.chance(3);
        if has_straggler {
            self.add_machine(LAST);
            self.wait(BOOT + SOAK)?;
            let stragglers = self.machines.iter_mut().filter(|it| it.stage == LAST).take(1);
            stragglers.for_each(|it| it.crash(&mut self.cluster, u64::MAX - 1, false));
        }
        self.set("a", "fine");
        self.wait(ROLLOUT)?;
        // A machine that boots during the outage never proves the revision.
        let unproven = self.random.chance(4).then(|| self.add_machine(stage).name.clone());
        self.machines.iter_mut().for_each(|it| it.outage_until = u64::MAX);
        self.wait(if unproven.is_some() { BOOT + SOAK } else { SOAK })?;
        let mut has_deaths =
            unproven.as_ref().is_some_and(|name| self.depart(|it| it.name == *name));
        let has_unproven_death = has_deaths;
        for _ in 0..lost {
            has_deaths |= self.depart(|it| it.stage == stage);
        }
        self.machines.iter_mut().for_each(Machine::heal);
        self.wait(DEAD_AFTER + SOAK)?;

        let vouches = 2 * (size - lost) > size + usize::from(unproven.is_some()) && !has_straggler;
        let has_advice = !self.cluster.overview().remedies.is_empty();
        expect("rollout has advice", has_advice, !vouches || unproven.is_some())?;
        let fails = has_straggler || has_unproven_death || has_deaths && !vouches;
        expect("a job without a change succeeds", self.run_job()?.is_success(), !fails)?;
        expect("a straggler is held", !self.has_arrived(), has_straggler)?;
        self.cluster.run_pipeline(false);
        expect("a repeat succeeds", self.run_job()?.is_success() && self.has_arrived(), true)
    }

    fn die_during_soak(&mut self, stage: usize, size: usize, lost: usize) -> Judged {
        self.doom(stage, lost);
        self.set("a", "deadly");
        expect("the job with the death succeeds", self.run_job()?.is_success(), false)?;
        expect("the same job succeeds later", self.run_job()?.is_success(), false)?;
        if self.random.chance(3) {
            // A later job doesn't wait for this removal, but the revision is a newer one all the same.
            let mut files = self.cluster.shared.files.clone();
            files.remove("c");
            self.cluster.upload(files, false);
            self.wait(ROLLOUT)?;
        } else {
            self.set("b", "fine");
        }
        let is_outlived = stage == LAST && lost == 1 && 2 * (size - lost) > size;
        for _ in 0..2 {
            let job = self.run_job()?;
            expect("a job with a newer revision succeeds", job.is_success(), is_outlived)?;
            let names_death =
                job.fates().iter().any(|it| matches!(it.2, Fate::Outlived | Fate::Died));
            expect("the job names the death", names_death, true)?;
        }
        if !is_outlived {
            return Ok(());
        }
        self.set("b", "fine again");
        let victims = self.machines.iter_mut().filter(|it| it.stage == stage).take(1);
        victims.for_each(|it| it.dies_with = Some(self.cluster.shared.files.clone()));
        expect("a job with another death succeeds", self.run_job()?.is_success(), false)
    }

    fn doom(&mut self, stage: usize, count: usize) {
        let delay = self.pick(SOAK as usize) as u64;
        let victims = self.machines.iter_mut().filter(|it| it.stage == stage).take(count);
        victims.for_each(|it| it.dies_after = Some(delay));
    }
}
