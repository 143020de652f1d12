//! The effect of each incident.

use std::mem;

use gossiper_core::Instant;

use super::{Call, Run};
use crate::guarantee::Guarantee;
use crate::host::{Faulty, Filled, Input, Machine, Process, Setup, Traffic, flip_a_bit};
use crate::judge::Exotic;
use crate::judge::Folder;
use crate::scenario::{DAY_MS, Incident, What};

impl Run<'_> {
    pub(super) fn begin(&mut self, incident: Incident) {
        let Incident { machine: place, what, .. } = incident;
        if !self.is_possible(place, what) {
            return;
        }
        let until = (self.now() + incident.for_ms).min(self.scenario.calm_at_ms);
        let real_until = until + self.skipped_ms;
        self.tell(place, format_args!("{what:?} until {real_until} ms"));
        self.judge.outcome.faults.add(what.name(), 1);
        self.world.shared_mut().incidents.push(incident);
        self.plan(until, Call::End(incident));
        match what {
            What::Restart => self.stop(place, false),
            What::Kill => self.kill(place),
            What::PowerLoss => {
                self.compare_held(place);
                self.kill(place);
                self.sites[place].disk.lose_power();
                self.judge.lose_unsynced(place);
            }
            What::DataLoss => {
                let disk = Faulty::new(self.seeds.next_u64(), usize::MAX);
                self.replace(place, disk, Folder::default());
            }
            What::Backup => self.sites[place].backup = Some(self.copy(place)),
            What::Restore => {
                let (disk, folder) = self.sites[place].backup.clone().expect("it is possible");
                self.replace(place, disk.copy(), folder);
                self.judge.on_restored(place);
            }
            What::Snapshot => {
                let snapshot =
                    self.world.player(place).and_then(|it| it.snapshot(self.world.now()));
                let (folder, wall_ms) =
                    (self.judge.nodes[place].folder.clone(), self.wall_ms(place));
                self.sites[place].snapshot =
                    snapshot.map(|snapshot| (snapshot, folder, self.judge.now, wall_ms));
            }
            What::Rollback => {
                self.judge.suspend(Exotic::Snapshot);
                self.roll_back(place);
            }
            What::Rename => self.rename(place),
            What::Move | What::Drift => {
                self.stop(place, false);
                let site = &mut self.sites[place];
                site.setup.address = format!("{place}:{}", self.planned);
                if what == What::Move {
                    site.known_address.clone_from(&site.setup.address);
                }
            }
            What::Join => self.join(place),
            What::CopyOf(original) => {
                if self.has_disk(original) && self.has_disk(place) {
                    (self.sites[place].disk, self.judge.nodes[place].folder) = self.copy(original);
                }
                self.join(place);
            }
            What::Leave => self.leave(place),
            What::Pause => {
                self.world.pause(place);
                let node = &mut self.judge.nodes[place];
                node.paused_until = real_until;
                if node.faulty_until > self.judge.now {
                    node.faulty_until = node.faulty_until.saturating_add(incident.for_ms);
                }
            }
            What::FullDisk | What::FailingDisk | What::HangingDisk => self.update_disk(place),
            What::Clock(ms) => self.set_clock(place, self.wall_ms(place).saturating_add_signed(ms)),
            What::NoBattery => {
                self.stop(place, false);
                let boot_ms = 10_000 + self.seeds.below(10_000);
                self.set_clock(place, boot_ms);
                self.start(place);
            }
            What::Skip(ms) => self.skip(ms),
            // The network and the subscribers look these up.
            What::CutOff
            | What::Split
            | What::CutLink(_)
            | What::NarrowLink(..)
            | What::Loss(_) => {
                self.judge.delayed_until = self.judge.delayed_until.max(real_until);
            }
            What::BitFlip => self.flip_a_bit(place),
            What::Intrude => self.intrude(place),
            What::SlowReader => {}
        }
    }

    pub(super) fn end(&mut self, incident: Incident) {
        let place = incident.machine;
        self.world.shared_mut().incidents.retain(|other| *other != incident);
        match incident.what {
            What::Restart
            | What::Kill
            | What::PowerLoss
            | What::DataLoss
            | What::Restore
            | What::Rename
            | What::Move
            | What::Drift => self.start(place),
            What::Rollback | What::NoBattery => self.set_clock(place, self.true_ms()),
            What::FullDisk | What::FailingDisk | What::HangingDisk => self.update_disk(place),
            What::Pause => self.world.resume(place),
            What::CutOff => self.judge.check_cut_off(place, self.now() - incident.at_ms),
            What::Intrude => {
                self.world.kill(place);
                self.judge.check(Guarantee::Apart, true, String::new);
            }
            _ => {}
        }
        self.hear();
        self.read(place);
    }

    pub(super) fn skip(&mut self, ms: u64) {
        let mut most_ms = 0;
        for place in 0..self.sites.len() {
            let drift_ms = self.scenario.drift_ms(place, ms);
            most_ms = drift_ms.unsigned_abs().max(most_ms);
            self.sites[place].drift_ms += drift_ms;
            self.pass(place, Input::Skip(ms.saturating_add_signed(drift_ms)));
        }
        self.judge.drifts.push((self.judge.now, most_ms));
        self.skipped_ms += ms;
        self.judge.outcome.totals.add("skipped days", ms / DAY_MS);
    }

    fn is_possible(&self, place: usize, what: What) -> bool {
        let site = &self.sites[place];
        match what {
            What::Join | What::CopyOf(_) => !site.is_member && site.joined_at.is_none(),
            What::Intrude => {
                !site.is_member
                    && self.scenario.incidents.len() == 1
                    && self.has_disk(place)
                    && self.judge.are_all_settled()
            }
            What::BitFlip => {
                let is_over = |it: &Incident| it.what == what || it.at_ms + it.for_ms < self.now();
                self.running().len() > 1
                    && self.scenario.incidents.iter().all(is_over)
                    && self.worst_fill(place).is_some_and(|it| it.1 == Filled::Readable)
            }
            // No network delivers a packet after hours, and such a reading would make messages seem that much younger.
            What::Skip(_) => {
                let mut machines = (0..self.sites.len()).filter_map(|it| self.world.player(it));
                !self.judge.is_busy() && !machines.any(|it| it.process.may_carry_reading())
            }
            What::Split | What::CutLink(_) | What::NarrowLink(..) | What::Loss(_) => true,
            _ if !site.is_member => false,
            What::Leave => self.sites.iter().filter(|site| site.is_member).count() > 1,
            What::Drift => {
                self.disconnected().is_none() && self.now() + 8_000 <= self.scenario.calm_at_ms
            }
            What::Restore => site.backup.is_some(),
            What::Rollback => site.snapshot.as_ref().is_some_and(|(saved, ..)| {
                saved.setup.name == site.setup.name && saved.setup.address == site.setup.address
            }),
            What::Snapshot | What::Pause => {
                self.world.player(place).is_some() && !self.suffers(place, What::Pause)
            }
            What::Backup | What::FullDisk | What::FailingDisk | What::HangingDisk => {
                self.has_disk(place)
            }
            _ => true,
        }
    }

    fn copy(&self, place: usize) -> (Faulty, Folder) {
        let node = &self.judge.nodes[place];
        let is_faulty = self.judge.now < node.faulty_until;
        (
            self.sites[place].disk.copy(),
            if is_faulty { self.judge.synced(place) } else { node.folder.clone() },
        )
    }

    fn roll_back(&mut self, place: usize) {
        let (snapshot, folder, taken_at, wall_ms) =
            self.sites[place].snapshot.clone().expect("it is possible");
        let (machine, disk) = Machine::restore(snapshot, self.world.now());
        self.replace(place, disk, folder);
        self.set_clock(place, wall_ms);
        self.judge.on_clock(place, self.sites[place].ahead, true);
        self.judge.ageless_until = self.judge.now;
        let node = &mut self.judge.nodes[place];
        node.is_up = true;
        (node.unaware_until, node.snapshot_at) = (u64::MAX, taken_at);
        if node.faulty_until > 0 {
            // The restored node may remember a fault of its disk, and needs time to recover.
            node.faulty_until = u64::MAX;
        }
        self.judge.on_members(place, &machine.process.peers());
        self.install(place, machine);
        let seed = self.seeds.next_u64();
        self.pass(place, Input::Restored(seed));
    }

    fn rename(&mut self, place: usize) {
        // Otherwise, the folder may not know the old name.
        let stored_at = self.sites[place].joined_at.unwrap_or(0) + 1_500;
        let is_early = |it: &Incident| {
            it.machine == place
                && it.at_ms < stored_at
                && matches!(it.what, What::Kill | What::PowerLoss | What::Pause | What::HangingDisk)
        };
        let is_known = self.has_disk(place)
            && !self.scenario.incidents.iter().any(is_early)
            && self.judge.nodes[place].replaced_at.is_none()
            && !self.suffers(place, What::HangingDisk);
        self.stop(place, false);
        self.judge.nodes[place].era += 1;
        let site = &mut self.sites[place];
        let name = format!("n{place}-{}", self.judge.nodes[place].era);
        let old = mem::replace(&mut site.setup.name, name);
        site.old_names.extend(is_known.then_some(old));
    }

    pub(super) fn join(&mut self, place: usize) {
        let site = &mut self.sites[place];
        (site.is_member, site.joined_at) = (true, Some(self.judge.now));
        self.judge.outcome.totals.add("new members", 1);
        self.start(place);
    }

    fn flip_a_bit(&mut self, place: usize) {
        if flip_a_bit(&self.sites[place].disk) {
            let is_absent = self.worst_fill(place).is_some_and(|it| it.1 == Filled::Absent);
            self.judge.check(Guarantee::Intact, !is_absent, || {
                format!("a damaged key looks absent on machine {place}")
            });
        }
    }

    /// Gives a machine a folder with a message from under another secret, and lets it join all members.
    pub(super) fn intrude(&mut self, place: usize) {
        let (wall_ms, site) = (self.wall_ms(place), &self.sites[place]);
        let setup = Setup { wall_ms, ..site.setup.clone() };
        let mut earlier = Process::start(Setup { secret: 2, ..setup.clone() }, &site.disk)
            .expect("its disk works");
        let publish = Input::Publish { number: u32::MAX as usize, topic: 0, bytes: 8, asks: false };
        for input in [publish, Input::Wakeup, Input::Stop { leaves: false }] {
            earlier.handle(Instant::START, input, &mut Traffic::default());
        }
        drop(earlier);
        let machine = Machine::start(setup, &site.disk, self.world.now()).expect("its disk works");
        self.world.start(place, self.world.now(), machine);
        self.introduce();
    }

    pub(super) fn leave_if_possible(&mut self, place: usize) {
        if self.is_possible(place, What::Leave) {
            self.judge.outcome.faults.add(What::Leave.name(), 1);
            self.leave(place);
        } else {
            self.stay(place);
        }
    }

    pub(super) fn stay(&mut self, place: usize) {
        self.pass(place, Input::Stay);
        self.judge.on_staying(place);
    }

    fn leave(&mut self, place: usize) {
        // Faults can lose the news. Then the member stays in the list for a day.
        let is_harmless = |it: &Incident| {
            matches!(it.what, What::Leave | What::Join | What::SlowReader | What::Clock(_))
        };
        let is_heard = self.scenario.incidents.iter().all(is_harmless)
            && self.scenario.largest() < 1_000
            && self.disconnected().is_none();
        self.stop(place, true);
        self.replace(place, Faulty::new(0, 0), Folder::default());
        let site = &mut self.sites[place];
        site.is_member = false;
        site.old_names.extend(is_heard.then(|| site.setup.name.clone()));
        self.introduce();
    }
}
