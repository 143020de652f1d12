//! The harsh part of the world: changes that kill their machine, replacements with the same name and a blank disk,
//! returns that fail, and pipelines that run without a change.

use super::arrival::BOOT;
use super::cluster::id;
use super::machine::Machine;
use super::{DEAD_AFTER, Files, Judged, KEYS, SOAK, STAGES, World};

/// After a mishap, an autoscaler shuts down the machines beyond this number.
const MACHINES_MAX: usize = 6;

impl World {
    pub(super) fn mishap(&mut self) -> Judged {
        let at = self.pick(self.machines.len());
        let (name, stage) = (self.machines[at].name.clone(), self.machines[at].stage);
        match self.pick(24) {
            0..4 => self.harm_one_machine()?,
            4 => self.kill_an_heir()?,
            5 => self.replace(&name, stage).map(drop)?,
            6 | 7 => self.cluster.run_pipeline(true),
            8 => {
                let Some(files) = self.cluster.rollback_target() else { return Ok(()) };
                self.fail_a_return(files)?;
            }
            _ => {}
        }
        self.machines.iter_mut().for_each(|it| it.dies_after = None);
        // The time of a run grows with the square of the number of machines.
        while self.machines.len() > MACHINES_MAX {
            let at = self.pick(self.machines.len());
            self.machines.remove(at).shut_down(&mut self.cluster);
        }
        Ok(())
    }

    fn pause(&mut self) -> Judged {
        let pause = [1, 2, 3, SOAK + 3, 3 * SOAK, DEAD_AFTER + SOAK][self.pick(6)];
        self.wait(pause)
    }

    /// Ends the machine of this name if it still runs, and later boots another one with a blank disk.
    fn replace(&mut self, name: &str, stage: usize) -> Result<&mut Machine, String> {
        let old = self.machines.iter_mut().filter(|it| it.name == name);
        old.for_each(|it| it.kill(&mut self.cluster));
        self.pause()?;
        self.cluster.trace(format_args!("{name} is replaced"));
        let (folder, lags_until) = (self.pick(2), self.cluster.now + [0, 0, 5][self.pick(3)]);
        let machine = self.add_machine(stage);
        (machine.name, machine.folder, machine.lags_until) = (name.into(), folder, lags_until);
        Ok(machine)
    }

    /// A change kills or fails one machine, while others of its stage prove the change.
    fn harm_one_machine(&mut self) -> Judged {
        let stage = self.pick(STAGES.len() - 1);
        self.staff_stages();
        let count = 2 + self.pick(2);
        while self.machines.iter().filter(|it| it.stage == stage).count() < count {
            self.add_machine(stage);
        }
        self.pause()?;
        let (is_deadly, delay) = (!self.random.chance(3), self.pick(SOAK as usize) as u64);
        self.change(if is_deadly { "deadly" } else { "fine" });
        let Some(victim) = self.machines.iter_mut().find(|it| it.stage == stage) else {
            return Ok(());
        };
        victim.dies_after = Some(delay);
        victim.fails_with.extend((!is_deadly).then(|| self.cluster.shared.files.clone()));
        let name = victim.name.clone();
        self.wait(2 * SOAK * (stage as u64 + 1))?;
        self.aftermath(&name, stage)
    }

    /// A new machine inherits a deadly change from its stage, while the later stages are down.
    fn kill_an_heir(&mut self) -> Judged {
        let until = self.cluster.now + 4 * SOAK + 2 * DEAD_AFTER;
        let later = self.machines.iter_mut().filter(|it| it.stage > 0);
        later.for_each(|it| it.crash(&mut self.cluster, until, false));
        self.change("deadly");
        self.wait(3 * SOAK)?;
        let delay = self.pick(SOAK as usize) as u64;
        let heir = self.add_machine(0);
        heir.dies_after = Some(delay);
        let name = heir.name.clone();
        self.wait(2 * DEAD_AFTER)?;
        self.aftermath(&name, 0)
    }

    /// An autoscaler, a pipeline, and a person react to the trouble of a machine.
    fn aftermath(&mut self, name: &str, stage: usize) -> Judged {
        for _ in 0..3 {
            let at = self.machines.iter().position(|it| it.name == name);
            match (self.pick(12), at) {
                (0..5, _) => {
                    let delay = self.random.chance(2).then(|| self.pick(SOAK as usize) as u64);
                    self.replace(name, stage)?.dies_after = delay;
                }
                (5..7, Some(at)) if self.machines.len() > 1 => {
                    self.machines.remove(at).shut_down(&mut self.cluster);
                }
                (7, None) if !self.cluster.shared.is_alive(name) => {
                    self.cluster.remove_report(name)
                }
                (8, _) => self.cluster.run_pipeline(false),
                (9, _) => self.change_another_file(),
                _ => self.cluster.run_pipeline(true),
            }
            self.pause()?;
        }
        self.pause()
    }

    fn change_another_file(&mut self) {
        let mut files = self.cluster.shared.files.clone();
        let is_innocent = |key: &&str| files.get(*key).is_none_or(|it| it.starts_with("fine"));
        let Some(key) = KEYS.into_iter().find(is_innocent) else { return };
        self.count += 1;
        files.insert(key.into(), format!("fine {}", self.count));
        self.cluster.upload(files, false);
    }

    /// The topic returns to files whose backend is gone, and a machine boots during or after that.
    fn fail_a_return(&mut self, files: Files) -> Judged {
        self.machines.iter_mut().for_each(|it| it.fails_with.push(files.clone()));
        self.cluster.upload(files.clone(), false);
        let (at, pause) = (self.pick(self.machines.len()), self.pick(2 * SOAK as usize) as u64);
        let (name, stage) = (self.machines[at].name.clone(), self.machines[at].stage);
        self.wait(pause)?;
        let machine = if self.random.chance(3) {
            self.replace(&name, stage)?
        } else {
            self.add_machine(stage)
        };
        machine.fails_with.push(files);
        Ok(())
    }

    /// One flaky machine is no reason to go back to the files that a writer has undone.
    fn fail_a_return_at_one_machine(&mut self, files: Files, undone: &Files) -> Judged {
        let last = self.machines.iter_mut().filter(|it| it.stage == STAGES.len() - 1);
        last.take(1).for_each(|it| it.fails_with.push(files.clone()));
        self.cluster.upload(files, false);
        self.wait(BOOT)?;
        match self.cluster.overview().rollback == Some(id(undone)) {
            true => Err("return: a rollback would bring back what most machines have left".into()),
            false => Ok(()),
        }
    }

    /// After a return has failed everywhere, all machines run the files that work, and `rollback` leads to those.
    pub(super) fn survive_a_failed_return(&mut self) -> Judged {
        self.wait(BOOT)?;
        let working = self.cluster.shared.files.clone();
        let is_working = |it: &Self| it.machines.iter().all(|it| it.runs() == Some(&working));
        let is_calm = is_working(self) && self.cluster.is_recorded();
        let is_fine = |files: &Files| files.values().all(|it| it.starts_with("fine"));
        let Some(files) = self.cluster.rollback_target().filter(|it| is_calm && is_fine(it)) else {
            return Ok(());
        };
        if self.random.chance(4) {
            return self.fail_a_return_at_one_machine(files, &working);
        }
        self.fail_a_return(files)?;
        self.wait(BOOT + SOAK)?;
        if self.random.chance(2) {
            // The next change doesn't get past the first stage.
            self.change("rejected");
            let stage = self.pick(STAGES.len());
            self.add_machine(stage);
            self.wait(BOOT)?;
        }
        if !is_working(self) {
            return Err(
                "return: a machine lacks the files that the others have gone back to".into()
            );
        }
        if self.cluster.overview().rollback != Some(id(&working)) {
            return Err("return: a rollback wouldn't lead to the files that work".into());
        }
        self.cluster.upload(working, false);
        self.await_record()
    }
}
