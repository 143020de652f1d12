//! Starts and ends nodes, and keeps what outlasts them.

use std::sync::Arc;

use gossiper_member::model::time::TOLERANCE_MS;

use super::clients::Reader;
use super::{Call, Run};
use crate::guarantee::Guarantee;
use crate::host::{EPOCH_MS, Faulty, Health, Input, Machine, Setup, Snapshot, Watcher};
use crate::judge::Folder;
use crate::scenario::{Kind, Scenario, What};

/// How long a node may take to notice that its disk works again.
const RECOVERY_MS: u64 = 3_000;

/// A machine, whether its node runs or not.
pub(super) struct Site {
    pub(super) setup: Setup,
    pub(super) disk: Faulty,
    /// Whether it has joined, and hasn't left.
    pub(super) is_member: bool,
    /// How far its clock is ahead, in ms.
    pub(super) ahead: i64,
    /// How much it has gained besides, because of its rate.
    pub(super) drift_ms: i64,
    pub(super) backup: Option<(Faulty, Folder)>,
    /// With the time at which it was taken, and the time of day that the machine had.
    pub(super) snapshot: Option<(Snapshot, Folder, u64, u64)>,
    /// By topic.
    pub(super) readers: Vec<Reader>,
    pub(super) watcher: Watcher,
    /// Its names that must vanish from all member lists.
    pub(super) old_names: Vec<String>,
    /// When it has joined, if it came late.
    pub(super) joined_at: Option<u64>,
    /// The address that other nodes use to join it.
    pub(super) known_address: String,
    /// How often its node has started.
    pub(super) starts: usize,
    /// The names and addresses that its running node was configured to join.
    pub(super) joins: Vec<(String, String)>,
}

impl Site {
    pub(super) fn new(scenario: Arc<Scenario>, place: usize, sabotage: Option<Guarantee>) -> Self {
        let setup = Setup { sabotage, ..Setup::new(scenario.clone(), place) };
        Self {
            known_address: setup.address.clone(),
            disk: Faulty::new(scenario.seed ^ place as u64, usize::MAX),
            readers: vec![Reader::default(); scenario.topics.len()],
            watcher: Watcher::default(),
            setup,
            is_member: false,
            ahead: 0,
            drift_ms: 0,
            backup: None,
            snapshot: None,
            old_names: Vec::new(),
            joined_at: None,
            starts: 0,
            joins: Vec::new(),
        }
    }
}

impl Run<'_> {
    pub(super) fn start(&mut self, place: usize) {
        if !self.sites[place].is_member || self.world.player(place).is_some() {
            return;
        }
        let (health, wall_ms) = (self.health(place), self.wall_ms(place));
        let site = &mut self.sites[place];
        (site.setup.seed, site.setup.wall_ms) = (self.seeds.next_u64(), wall_ms);
        site.setup.zone = self.scenario.zone_of(place, site.starts);
        let rooms = self.scenario.rooms_of(place);
        site.setup.memory_room = rooms.get(site.starts).or(rooms.last()).copied();
        site.setup.prepare(&site.disk, health);
        if site.setup.sabotage != Some(Guarantee::Starts) {
            site.disk.go_on();
        }
        match Machine::start(site.setup.clone(), &site.disk, self.world.now()) {
            Ok(machine) => {
                self.judge.outcome.totals.add("restarts", (site.starts > 0).into());
                site.starts += 1;
                self.judge.check(Guarantee::Starts, true, String::new);
                self.judge.on_start(place, site.ahead);
                self.judge.nodes[place].room = site.setup.memory_room;
                self.tell(place, format_args!("starts"));
                self.install(place, machine);
            }
            Err(error) => {
                let may_fail = health != Health::default();
                self.judge
                    .check(Guarantee::Starts, may_fail, || format!("machine {place}: {error}"));
                self.tell(place, format_args!("doesn't start: {error}"));
                // A service manager tries again.
                self.plan(self.now() + 1_000, Call::Start(place));
            }
        }
    }

    pub(super) fn install(&mut self, place: usize, machine: Machine) {
        let knows_members = machine.process.members().next().is_some();
        self.world.start(place, self.world.now(), machine);
        self.sites[place].joins.clear();
        self.sites[place].watcher = Watcher::default();
        self.judge.on_seeds(place, self.seeds_of(place).into_iter().collect(), knows_members);
        self.update_disk(place);
        self.introduce();
        self.read_history(place, Guarantee::Stored);
        self.read(place);
    }

    /// The machines whose nodes are up. Some may be paused.
    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.sites.len()).filter(|&place| self.world.player(place).is_some()).collect()
    }

    /// Ends a node as its user would. A node that doesn't react is killed.
    pub(super) fn stop(&mut self, place: usize, leaves: bool) {
        if !self.suffers(place, What::Pause) && !self.health(place).hangs {
            self.pass(place, Input::Stop { leaves });
            self.remove(place);
        }
        self.kill(place);
    }

    pub(super) fn kill(&mut self, place: usize) {
        self.sites[place].disk.stop();
        self.remove(place);
    }

    fn remove(&mut self, place: usize) {
        self.note_clock(place, false);
        if self.world.kill(place).is_some() {
            self.judge.on_end(place);
            if !self.has_disk(place) {
                self.judge.replace(place, Folder::default());
            } else if self.judge.now < self.judge.nodes[place].faulty_until {
                self.judge.lose_unsynced(place);
            }
        }
    }

    pub(super) fn replace(&mut self, place: usize, disk: Faulty, folder: Folder) {
        self.kill(place);
        self.sites[place].disk = disk;
        // Only the lost folder knew that these names were the same node.
        self.sites[place].old_names.clear();
        self.judge.replace(place, folder);
    }

    pub(super) fn has_disk(&self, place: usize) -> bool {
        self.scenario.machines[place] != Kind::InMemory
    }

    fn health(&self, place: usize) -> Health {
        Health {
            is_full: self.suffers(place, What::FullDisk),
            fails: self.suffers(place, What::FailingDisk),
            hangs: self.suffers(place, What::HangingDisk),
        }
    }

    /// Lets the present incidents affect a disk.
    pub(super) fn update_disk(&mut self, place: usize) {
        let (health, node) = (self.health(place), &mut self.judge.nodes[place]);
        let recovered = self.judge.now.max(node.paused_until) + RECOVERY_MS;
        let until = |lasts, until: u64| if lasts { u64::MAX } else { until.min(recovered) };
        let is_small = self.scenario.machines[place] == Kind::SmallVolume
            || !self.scenario.rooms_of(place).is_empty();
        node.faulty_until = until(health != Health::default(), node.faulty_until);
        node.full_until = until(is_small, node.full_until);
        self.pass(place, Input::Disk(health));
    }

    pub(super) fn wall_ms(&self, place: usize) -> u64 {
        self.true_ms().saturating_add_signed(self.sites[place].ahead + self.sites[place].drift_ms)
    }

    /// The time of day by a clock that is right.
    pub(super) fn true_ms(&self) -> u64 {
        EPOCH_MS + self.judge.now
    }

    pub(super) fn set_clock(&mut self, place: usize, wall_ms: u64) {
        self.note_clock(place, false);
        // The node only sees the sum of the jumps, and small ones can cancel part of this one.
        let small = self.scenario.incidents.iter().map(|it| match it.what {
            What::Clock(ms) if it.machine == place && ms.abs() <= TOLERANCE_MS => ms.unsigned_abs(),
            _ => 0,
        });
        if wall_ms.abs_diff(self.wall_ms(place)) > TOLERANCE_MS as u64 + small.sum::<u64>() {
            self.judge.nodes[place].unaware_until = 0;
        }
        self.sites[place].ahead =
            wall_ms as i64 - self.true_ms() as i64 - self.sites[place].drift_ms;
        self.note_clock(place, true);
        self.pass(place, Input::SetClock(wall_ms));
    }

    fn note_clock(&mut self, place: usize, is_set: bool) {
        if self.world.player(place).is_some() {
            self.judge.on_clock(place, self.sites[place].ahead, is_set);
        }
    }
}
