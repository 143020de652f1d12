//! Asks whether a good change arrives. While machines boot and die, a good change and a rollback must reach every
//! live machine within a bound, unless a rule holds them and names the cure. `--wait-applied` must tell the truth
//! about them, and about a bad change.

use gossiperd_api::rollout::progress::{Fate, Outlook, Progress, Written};

use super::machine::Machine;
use super::{DEAD_AFTER, Files, HOOK_TIMEOUT, Judged, SOAK, STAGES, START_GRACE, World};

/// After its boot, a machine runs its stage's files within this time. That allows for two requests that fail, for
/// the start of the service, and for the pauses after reloads. A rollback has no other bound.
pub(super) const BOOT: u64 = START_GRACE + 10;
/// Machines die and reboot only this soon after a change, because each reboot begins a soak again. New machines
/// keep coming until the end.
const UNREST: u64 = 16;
/// A good change reaches all machines within this time: the last death is noticed, and then each stage soaks.
const BOUND: u64 = UNREST + DEAD_AFTER + BOOT + STAGES.len() as u64 * (SOAK + 4);

#[derive(Clone, Copy, PartialEq, Debug)]
enum Kind {
    Good,
    Rollback,
    /// The cure for a good change that was held.
    Repeat,
    Bad,
}

/// One change, and the command that waits for it.
struct Deploy {
    kind: Kind,
    files: Files,
    start: u64,
    /// The command, until it has ended.
    progress: Option<Progress>,
    /// How many machines had died before.
    deaths: usize,
    /// A stage has been without a machine that reports.
    had_empty_stage: bool,
}

impl World {
    /// Begins with healthy machines that all run the topic's files.
    pub(super) fn deploy_during_churn(&mut self) -> Judged {
        self.wait(START_GRACE + SOAK)?;
        self.await_record()?;
        if !self.deploy(Kind::Good)? {
            self.staff_stages();
            self.deploy(Kind::Repeat)?;
        }
        self.staff_stages();
        if self.has_mishaps && self.random.chance(3) {
            return self.survive_a_failed_return();
        }
        match self.pick(4) {
            0 => self.boot_without_dns(),
            1 => self.deploy(Kind::Bad).map(drop),
            _ => {
                let stage = self.pick(STAGES.len());
                self.add_machine(stage);
                let pause = self.pick(12) as u64;
                self.wait(pause)?;
                self.deploy(Kind::Rollback).map(drop)
            }
        }
    }

    /// A reload that hangs can delay the last soak.
    pub(super) fn await_record(&mut self) -> Judged {
        for _ in 0..HOOK_TIMEOUT + BOOT {
            if self.cluster.is_recorded() {
                return Ok(());
            }
            self.wait(1)?;
        }
        Err("arrival: no rollback could return to the revision that all live machines have proven"
            .into())
    }

    fn boot_without_dns(&mut self) -> Judged {
        let (stage, outage) = (self.pick(STAGES.len()), 1 + self.pick(12) as u64);
        let until = self.cluster.now + outage;
        self.add_machine(stage).no_dns_until = until;
        // The pause between two searches is about as long as the outage has been.
        for _ in 0..2 * outage + BOOT {
            self.wait(1)?;
            if self.machines.iter().all(|it| it.runs().is_some_and(|files| !files.is_empty())) {
                return Ok(());
            }
        }
        Err("arrival: a new machine has no files although its check works by now".into())
    }

    /// Returns `false` if a rule holds the change.
    fn deploy(&mut self, kind: Kind) -> Result<bool, String> {
        let Some(mut deploy) = self.begin(kind) else { return Ok(true) };
        let (growing, has_unrest) =
            (self.pick(2 * STAGES.len()), kind != Kind::Repeat && !self.random.chance(3));
        for second in 0..BOUND {
            if growing < STAGES.len() && second % (SOAK - 1) == 1 {
                self.grow(growing, deploy.start);
            }
            if has_unrest && second < UNREST {
                self.churn();
            }
            self.wait(1)?;
            self.follow(&mut deploy)?;
            let late = self.late(&deploy).next();
            if let Some(late) = late.filter(|_| kind == Kind::Rollback && second >= BOOT) {
                return Err(format!("arrival: a rollback hasn't reached {}", late.name));
            }
            let mut veterans = self.machines.iter().filter(|it| it.down_until <= deploy.start);
            let has_arrived = late.is_none() && veterans.all(|it| it.runs() == Some(&deploy.files));
            if deploy.progress.is_none() && (kind == Kind::Bad || has_arrived) {
                return Ok(!self.is_held(&deploy));
            }
        }
        if kind == Kind::Bad {
            return Ok(false);
        }
        for Machine { name, .. } in self.late(&deploy) {
            let reason = self.cluster.reports[name].rollout.held.as_deref().unwrap_or_default();
            let names_cure = self.has_unproven_death(&deploy)
                && reason.contains("upload with --repeat")
                || self.has_empty_stage() && reason.contains("start one with --stage");
            if !names_cure {
                return Err(format!(
                    "arrival: {kind:?} hasn't reached {name}, which says {reason:?}"
                ));
            }
        }
        if self.is_held(&deploy) {
            Ok(false)
        } else {
            Err(format!("waiting: it never ends for {kind:?}"))
        }
    }

    fn begin(&mut self, kind: Kind) -> Option<Deploy> {
        self.cluster.trace(format_args!("a deploy begins: {kind:?}"));
        match kind {
            Kind::Good => self.change("fine"),
            Kind::Repeat => self.cluster.upload(self.cluster.shared.files.clone(), true),
            Kind::Rollback => {
                let is_fine = |files: &Files| files.values().all(|it| it.starts_with("fine"));
                self.cluster.upload(self.cluster.rollback_target().filter(is_fine)?, false);
            }
            Kind::Bad => {
                let (at, kind) = (self.pick(self.machines.len()), self.pick(4));
                self.change(["rejected", "leaks", "refused", "fine"][kind]);
                self.machines[at].fails_with.push(self.cluster.shared.files.clone());
            }
        }
        let shared = &self.cluster.shared;
        let changes =
            shared.changes.iter().filter(|(key, _)| shared.upload_of(key) == shared.uploads);
        let changes = changes.map(|(key, it)| Written {
            key: key.clone(),
            stamp: it.stamp.clone(),
            is_removal: it.value.is_none(),
        });
        Some(Deploy {
            kind,
            files: shared.files.clone(),
            start: self.cluster.now,
            progress: Some(Progress::new(changes.collect(), self.cluster.present_reports(), false)),
            deaths: self.deaths.len(),
            had_empty_stage: false,
        })
    }

    /// A machine joins before the previous one can have soaked. Another new machine leaves, which saves time.
    fn grow(&mut self, stage: usize, since: u64) {
        let has_soaked = |it: &Machine| it.stage == stage && it.evidence().soaked_at.is_some();
        let is_spare = |it: &Machine| {
            has_soaked(it) && it.down_until > since && it.down_until + BOOT < self.cluster.now
        };
        if let Some(at) = self.machines.iter().position(is_spare)
            && self.machines.iter().filter(|it| has_soaked(it)).count() > 2
        {
            self.machines.remove(at).shut_down(&mut self.cluster);
        }
        self.add_machine(stage);
    }

    fn churn(&mut self) {
        let (at, back_at) = (self.pick(self.machines.len()), self.cluster.now + 2);
        match self.pick(20) {
            0 | 1 => _ = self.add_machine(self.machines[at].stage),
            2 => self.machines[at].crash(&mut self.cluster, back_at, true),
            3 | 4 => self.machines[at].kill(&mut self.cluster),
            _ => {}
        }
    }

    /// The machines that lack the change, although they have had the time to boot.
    fn late(&self, deploy: &Deploy) -> impl Iterator<Item = &Machine> {
        let has_booted = |it: &&Machine| it.down_until + BOOT <= self.cluster.now;
        self.machines.iter().filter(has_booted).filter(|it| it.runs() != Some(&deploy.files))
    }

    /// Whether a machine has died that had written the change, and hadn't soaked it. No death holds a rollback.
    fn has_unproven_death(&self, deploy: &Deploy) -> bool {
        deploy.kind == Kind::Good
            && self.deaths[deploy.deaths..]
                .iter()
                .flat_map(|it| &it.exposure)
                .any(|it| it.files == deploy.files)
    }

    fn has_empty_stage(&self) -> bool {
        let reports = |it: &Machine| self.cluster.shared.is_alive(&it.name);
        (0..STAGES.len())
            .any(|stage| !self.machines.iter().any(|it| it.stage == stage && reports(it)))
    }

    fn is_held(&self, deploy: &Deploy) -> bool {
        self.has_unproven_death(deploy) || deploy.had_empty_stage
    }

    /// Does what `--wait-applied` does, and judges its answer once it has one.
    fn follow(&mut self, deploy: &mut Deploy) -> Judged {
        deploy.had_empty_stage |= self.has_empty_stage();
        let (Some(mut progress), shared) = (deploy.progress.take(), &self.cluster.shared) else {
            return Ok(());
        };
        self.cluster.inform(&mut progress);
        let fates = progress.fates();
        if fates.iter().any(|it| it.2.is_open()) || progress.outlook() == Outlook::Unconfirmed {
            deploy.progress = Some(progress);
            return Ok(());
        }
        self.cluster.trace(format_args!("the wait ends with {:?}: {fates:?}", progress.outlook()));
        let is_veteran =
            |it: &Machine| it.evidence().joined_at.is_some_and(|at| at < shared.uploads);
        let lacking =
            self.machines.iter().filter(|it| is_veteran(it) && it.evidence().files != deploy.files);
        let lacking = Vec::from_iter(lacking.map(|it| it.name.clone()));
        if progress.is_success() {
            return lacking
                .first()
                .map_or(Ok(()), |name| Err(format!("waiting: it succeeds without {name}")));
        }
        let blames = fates.iter().any(|it| matches!(it.2, Fate::Failed(..)));
        if deploy.kind != Kind::Bad && (blames || !self.is_held(deploy)) {
            return Err(format!("waiting: it fails {:?} with {fates:?}", deploy.kind));
        }
        for _ in (0..3 * SOAK).filter(|_| progress.outlook() == Outlook::Stopped) {
            self.wait(1)?;
            if self
                .machines
                .iter()
                .any(|it| lacking.contains(&it.name) && it.evidence().files == deploy.files)
            {
                return Err(
                    "waiting: the change spreads although the command has said that it can't"
                        .into(),
                );
            }
        }
        Ok(())
    }
}
