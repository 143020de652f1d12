//! Draws scenarios. Most are a random mix of faults. The others have a plot that chance would
//! hardly ever produce, such as a long history and then a new member.

mod empty;
mod links;
mod loads;
mod ordinary;
mod renewals;
mod shared;
mod workloads;
mod zones;

use super::acts::{Act, Does, KEYS};
use super::faults::Faults;
use super::scenario::{DAY_MS, Incident, Keep, Kind, Publish, Scenario, What};
use gossiper_world::seed::Stream;

const WEEK: Keep = Keep::Age(7 * DAY_MS);

impl Scenario {
    /// The ordinary scenario for a seed. Each kind of fault is only in some of them, because a run with
    /// everything in it hides bugs that show in simple ones. Multiples of 1,000 play a year,
    /// and every 1,000th other seed a cluster that is too large for a full mesh.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        Self::draw_with(seed, Faults::Ordinary)
    }

    /// The same with a choice of faults.
    #[must_use]
    pub fn draw_with(seed: u64, faults: Faults) -> Self {
        let sends_copies = Stream::new(seed, "direct copies").chance(0.5);
        let has_own_plot = seed.is_multiple_of(1_000) || seed % 1_000 == 125;
        if let Some(load) = Self::draw_load(seed, sends_copies).filter(|_| !has_own_plot) {
            return load;
        }
        let scenario = Self { seed, sends_copies, ..Self::default() };
        let mut draw = Draw { random: Stream::new(seed, "whole nodes"), scenario };
        draw.cluster();
        let mut is_workload = false;
        let plot = draw.random.below(100);
        match plot {
            _ if seed.is_multiple_of(1_000) => draw.days(365, DAY_MS),
            _ if seed % 1_000 == 125 => draw.large_cluster(),
            0 => draw.crowd(),
            1..=2 => draw.long_history(),
            3..=4 => draw.many_restarts(),
            5..=7 => draw.days(6, 20 * DAY_MS),
            8..=9 => draw.new_addresses(),
            10..=11 => draw.long_gap(),
            12 => draw.burst(),
            13..=22 => {
                draw.workload();
                is_workload = true;
            }
            _ => draw.mix(),
        }
        draw.scenario.publishes.sort_by_key(|publish| publish.at_ms);
        draw.scenario.incidents.sort_by_key(|incident| incident.at_ms);
        let has_rollback = draw.scenario.has_incident(|what| what == What::Rollback);
        let is_plain_mix = plot > 22 && !has_own_plot;
        if is_plain_mix && !has_rollback && draw.random.chance(0.6) {
            draw.share_topic();
        } else if !is_workload {
            draw.scenario.draw_acts();
            draw.scenario.draw_usage();
            draw.scenario.draw_chat();
        }
        draw.scenario.acts.sort_by_key(|act| act.at_ms);
        draw.scenario.draw_clock_rates();
        let is_mix = plot > 22 || draw.scenario.machines.len() > 8 && !is_workload;
        let scenario = if is_plain_mix { draw.scenario.with_empty_nodes() } else { draw.scenario };
        let scenario = scenario.with_zones(is_mix).with_sequels();
        let scenario = match faults {
            Faults::Ordinary => scenario.made_ordinary(is_plain_mix),
            Faults::Exotic => scenario,
        };
        if is_plain_mix { scenario.with_links().with_renewals() } else { scenario }
    }

    /// Lets the clocks drift in most scenarios that last for days. NTP slews by up to 500 ppm.
    fn draw_clock_rates(&mut self) {
        let mut random = Stream::new(self.seed, "clock rates");
        if self.has_incident(|what| matches!(what, What::Skip(_))) && random.chance(0.7) {
            let rates = self.machines.iter().map(|_| random.below(1_001) as i32 - 500);
            self.clock_ppm = rates.collect();
        }
    }

    /// Adds acts to some scenarios. They have their own random numbers, so the rest stays the same.
    fn draw_acts(&mut self) {
        let mut random = Stream::new(self.seed, "acts");
        if random.chance(0.4) || self.has_incident(|what| what == What::Rollback) {
            return;
        }
        let skips = self.has_incident(|what| matches!(what, What::Skip(_)));
        let mut below = |end: usize| random.below(end as u64) as usize;
        let (kinds, keys) = (1 + below(7), 1 + below(KEYS));
        for kind in (0..3).filter(|kind| kinds & (1 << kind) != 0) {
            let mut at_ms = 0;
            for _ in 0..4 + below(24) {
                at_ms = match below(3) {
                    // The cluster must be quiet when hours are skipped.
                    _ if skips => self.publishes[below(self.publishes.len())].at_ms,
                    0 => (at_ms + below(100) as u64).min(self.calm_at_ms),
                    _ => below(self.calm_at_ms as usize) as u64,
                };
                let does = match (kind, below(5)) {
                    (0, 0) => Does::Remove(below(keys)),
                    (0, 1) => Does::SetFor(below(keys), 1 + below(12_000) as u64),
                    (0, _) => Does::Set(below(keys)),
                    (1, _) => Does::Request(below(6) as u32),
                    (_, 0 | 1) => Does::Resume(below(self.topics.len()), 1 + below(4)),
                    _ => Does::Resume(below(self.topics.len()), 1_000),
                };
                self.acts.push(Act { at_ms, machine: below(self.machines.len()), does });
            }
        }
    }
}

struct Draw {
    random: Stream,
    scenario: Scenario,
}

impl Draw {
    fn below(&mut self, end: usize) -> usize {
        self.random.below(end as u64) as usize
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }

    fn machine(&mut self) -> usize {
        self.below(self.scenario.machines.len())
    }

    fn time(&mut self) -> u64 {
        self.random.below(self.scenario.calm_at_ms)
    }

    fn add(&mut self, at_ms: u64, for_ms: u64, machine: usize, what: What) {
        self.scenario.incidents.push(Incident { at_ms, for_ms, machine, what });
    }

    fn newcomer(&mut self, at_ms: u64, what: What) {
        self.add(at_ms, 0, self.scenario.machines.len(), what);
        self.scenario.machines.push(Kind::Plain);
    }

    fn publish(&mut self, at_ms: u64, machine: usize, bytes: usize) -> &mut Publish {
        let topics = vec![self.below(self.scenario.topics.len())];
        let publishes = &mut self.scenario.publishes;
        publishes.push(Publish { at_ms, machine, topics, count: 1, bytes, asks: false });
        publishes.last_mut().expect("it was just added")
    }

    fn cluster(&mut self) {
        self.scenario.machines = vec![Kind::Plain; self.pick(&[2, 2, 3, 3, 3, 4, 5])];
        self.scenario.joins_all = self.random.chance(0.3);
        self.scenario.near_limits = self.random.chance(0.3);
        self.scenario.latency_ms = self.pick(&[0, 1, 10, 50, 300]);
        self.scenario.disk_ms = self.pick(&[0, 0, 1, 5, 50]);
        self.scenario.topics = vec![WEEK];
    }

    fn mix(&mut self) {
        let longest = self.pick(&[10_000, 20_000, 30_000, 30_000, 100_000]);
        self.scenario.calm_at_ms = 2_000 + self.random.below(longest);
        if self.random.chance(0.2) {
            self.scenario.bandwidth_kbit = Some(1_000 << self.below(7));
        }
        let bytes = if self.random.chance(0.2) { self.pick(&[8_000, 8_000, 40_000]) } else { 300 };
        self.settings(bytes as u64);
        let must_fill =
            self.scenario.machines.contains(&Kind::SmallVolume) && self.random.chance(0.5);
        let bytes = if must_fill { 20_000 } else { bytes };
        self.faults();
        for _ in 0..=self.below(40) {
            let (at_ms, machine, bytes) = (self.time(), self.machine(), 8 + self.below(bytes));
            let (count, asks) = (self.pick(&[1, 1, 1, 4]), self.random.chance(0.02));
            let publish = self.publish(at_ms, machine, bytes);
            (publish.count, publish.asks) = (count, asks);
        }
        if self.random.chance(0.01) {
            let (at_ms, machine) = (self.time(), self.machine());
            self.publish(at_ms, machine, 1 << 20);
        }
    }

    /// Draws the retention of topics, and unusual machines.
    fn settings(&mut self, bytes: u64) {
        self.scenario.topics.clear();
        for _ in 0..=self.below(3) {
            let some = 1 + self.random.below(15);
            let (age, count) = (Keep::Age(some * 2_000), Keep::Count(some as usize));
            let keep =
                self.pick(&[WEEK, WEEK, Keep::Forever, age, count, Keep::Bytes(some * bytes)]);
            self.scenario.topics.push(keep);
        }
        let some = 1 + self.random.below(8);
        let (short, total) = (Kind::ShortRetention(some * 1_000), Kind::Total(some * bytes));
        for kind in [Kind::InMemory, Kind::SlowDisk, Kind::SmallVolume, short, total] {
            if self.random.chance(0.1) {
                let machine = self.machine();
                self.scenario.machines[machine] = kind;
            }
        }
        if self.random.chance(0.25) {
            self.scenario.machines.fill(total);
        }
    }

    fn faults(&mut self) {
        let share = self.pick(&[0.05, 0.1, 0.25]);
        for what in [What::CopyOf(self.machine()), What::Join, What::Join] {
            if self.random.chance(share) {
                let at_ms = self.time();
                self.newcomer(at_ms, what);
            }
        }
        let kinds = [
            What::Restart,
            What::Kill,
            What::PowerLoss,
            What::DataLoss,
            What::Restore,
            What::Rollback,
            What::Rename,
            What::Move,
            What::Leave,
            What::CutOff,
            What::Split,
            What::Loss(1 + self.below(30) as u8),
            What::Pause,
            What::SlowReader,
            What::FullDisk,
            What::FailingDisk,
            What::HangingDisk,
            What::Clock(0),
            What::NoBattery,
        ];
        for what in kinds {
            if self.random.chance(share) {
                let count = if what == What::Leave { 1 } else { 1 + self.below(3) };
                (0..count).for_each(|_| self.fault(what));
            }
        }
    }

    fn fault(&mut self, mut what: What) {
        let (at_ms, machine) = (self.time(), self.machine());
        let longest = self.pick(&[1_000, 10_000, 90_000]);
        let mut for_ms = self.random.below(longest);
        match what {
            What::Restore | What::Rollback => {
                let save = if what == What::Restore { What::Backup } else { What::Snapshot };
                let earlier = self.random.below(at_ms + 1);
                self.add(earlier, 0, machine, save);
                for_ms = self.pick(&[0, 0, 2_000, 8_000]);
                // A subscriber that comes back late finds other messages at its position.
                if self.random.chance(0.5) {
                    self.add(at_ms, longest, machine, What::SlowReader);
                }
            }
            // A publisher must get its answer long before the disk is back.
            What::HangingDisk if self.random.chance(0.3) => {
                for_ms = 20_000;
                self.scenario.calm_at_ms = self.scenario.calm_at_ms.max(at_ms + for_ms);
                self.publish(at_ms + 1, machine, 100);
            }
            What::Clock(_) => {
                let most = self.pick(&[2_000, 100_000, 365 * DAY_MS, 50 * 365 * DAY_MS]);
                what = What::Clock(self.random.below(2 * most) as i64 - most as i64);
            }
            _ => {}
        }
        self.add(at_ms, for_ms, machine, what);
    }

    /// Many machines start at once, and then some of them move.
    fn crowd(&mut self) {
        self.scenario.machines = vec![Kind::Plain; self.pick(&[9, 12, 16, 30])];
        self.scenario.calm_at_ms = 5_000;
        (0..8).for_each(|machine| self.add(3_000 + 200 * machine as u64, 0, machine, What::Move));
        for _ in 0..5 {
            let (at_ms, machine) = (self.time(), self.machine());
            self.publish(at_ms, machine, 100);
        }
        let what = self.pick(&[What::Kill, What::Split, What::Move, What::Leave]);
        self.fault(what);
    }

    /// A cluster without a full mesh, in which things happen to many machines at once.
    fn large_cluster(&mut self) {
        let machines = self.pick(&[81, 84, 90, 110]);
        self.scenario.machines = vec![Kind::Plain; machines];
        (self.scenario.joins_all, self.scenario.calm_at_ms) = (false, 30_000);
        self.scenario.topics.push(Keep::Count(3));
        self.faults();
        let (at_ms, for_ms, cut) =
            (5_000 + self.random.below(15_000), self.pick(&[100, 3_000, 25_000]), self.machine());
        let mut victims = Vec::from_iter(0..machines);
        let (share, is_by_age) = (self.pick(&[0.1, 0.3, 0.5]), self.random.chance(0.3));
        // The oldest machines are the inner nodes of the tree.
        victims.retain(|&it| {
            if is_by_age {
                (it as f64) < share * machines as f64
            } else {
                self.random.chance(share)
            }
        });
        match self.below(6) {
            0 => self.add(at_ms, 25_000, cut, What::Split),
            1 => {
                // Each side removes the other from its list.
                self.add(5_000, 25_000, cut, What::Split);
                self.add(27_000, 0, 0, What::Skip(2 * DAY_MS));
                self.scenario.incidents.retain(|it| {
                    matches!(it.what, What::Split | What::Skip(_) | What::Join | What::CopyOf(_))
                });
            }
            2 => (0..machines)
                .for_each(|it| self.add(at_ms, for_ms + 20 * it as u64, it, What::PowerLoss)),
            3 => {
                // A machine that leaves while it is down stays in the list.
                for what in [What::Kill, What::Leave] {
                    victims.iter().for_each(|&it| self.add(at_ms, for_ms, it, what));
                }
            }
            _ => {
                let what = self.pick(&[
                    What::Restart,
                    What::Kill,
                    What::Move,
                    What::DataLoss,
                    What::CutOff,
                    What::Leave,
                ]);
                victims.iter().for_each(|&it| self.add(at_ms, for_ms, it, what));
            }
        }
        for number in 0..12 {
            let (at_ms, machine, bytes) =
                (self.time(), self.machine(), self.pick(&[100, 100, 2_000]));
            self.publish(at_ms, machine, bytes).asks = number == 0;
        }
    }

    /// A publisher restarts a few times, and then a new member needs all of its messages.
    fn long_history(&mut self) {
        self.scenario.machines.truncate(1);
        let (count, bytes, topics) = match self.below(4) {
            0 => {
                self.scenario.latency_ms = 300;
                (100, 60_000, vec![WEEK])
            }
            1 => {
                self.scenario.bandwidth_kbit = Some(250);
                (60, 20_000, vec![WEEK])
            }
            // Kept and expired messages alternate.
            2 => (5_000, 200, vec![Keep::Forever, Keep::Count(5)]),
            _ => (200, 2_000, vec![Keep::Count(300)]),
        };
        self.scenario.topics.clone_from(&topics);
        for start in 0..3 {
            let publish = self.publish(start * 5_000 + 1_000, 0, bytes);
            (publish.count, publish.topics) = (count, (0..topics.len()).collect());
            self.add(start * 5_000 + 4_000, 0, 0, What::Restart);
        }
        self.scenario.calm_at_ms = 25_000;
        self.newcomer(25_000, What::Join);
    }

    /// One or two nodes suddenly publish as much as their narrow links carry in up to 100 seconds.
    fn burst(&mut self) {
        let (kbit, bytes) = (self.pick(&[250, 250, 1_000]), self.pick(&[2_000, 20_000, 50_000]));
        (self.scenario.bandwidth_kbit, self.scenario.calm_at_ms) = (Some(kbit), 30_000);
        for _ in 0..=self.below(2) {
            let (at_ms, machine, seconds) = (self.time(), self.machine(), 10 + self.below(90));
            let count = seconds * kbit as usize * 125 / bytes;
            self.publish(at_ms, machine, bytes).count = count.min(600);
        }
    }

    /// A node publishes in each of many starts.
    fn many_restarts(&mut self) {
        self.scenario.machines = vec![Kind::Plain, self.pick(&[Kind::Plain, Kind::InMemory])];
        self.scenario.topics = vec![self.pick(&[WEEK, Keep::Count(2), Keep::Age(4_000)])];
        self.scenario.near_limits = true;
        let starts = 20 + self.random.below(30);
        for start in 0..starts {
            self.publish(start * 1_500 + 300, 1, 50);
            let what = self.pick(&[What::Restart, What::Kill, What::PowerLoss]);
            self.add(start * 1_500 + 1_400, 0, 1, what);
        }
        self.scenario.calm_at_ms = starts * 1_500;
        self.newcomer(starts * 1_500, What::Join);
    }

    /// Each node restarts at another address. Then only the stored member lists connect them.
    fn new_addresses(&mut self) {
        let machines = self.scenario.machines.len();
        self.scenario.calm_at_ms = 8_000 * (machines as u64 + 1);
        for machine in 0..machines {
            let at_ms = 8_000 * (machine as u64 + 1);
            self.add(at_ms, 100, machine, What::Drift);
            self.publish(at_ms + 200, machine, 100);
            self.add(self.scenario.calm_at_ms, 0, machine, What::Kill);
        }
    }

    /// For more than a minute, a node can get only the later messages of a publisher.
    fn long_gap(&mut self) {
        self.scenario.machines = vec![Kind::Plain, Kind::Total(1_000), Kind::Plain];
        self.scenario.calm_at_ms = 70_000 + self.random.below(40_000);
        let what = self.pick(&[What::Kill, What::CutOff]);
        self.add(4_000, 8_000, 2, what);
        self.publish(5_000, 0, 200).count = 10;
        self.add(10_000, 100_000, 0, what);
    }

    /// Busy seconds alternate with long quiet times.
    fn days(&mut self, count: u64, quiet_ms: u64) {
        const BUSY_MS: u64 = 12_000;
        self.scenario.machines.truncate(3);
        self.scenario.topics = vec![WEEK, Keep::Count(5), Keep::Forever];
        self.scenario.calm_at_ms = count * BUSY_MS;
        for day in 0..count {
            let (at_ms, machine) = (day * BUSY_MS, self.machine());
            if self.below(count.min(30) as usize) == 0 {
                let what = self.pick(&[What::CutOff, What::Kill, What::Move, What::Rename]);
                self.add(at_ms, 3 * BUSY_MS, machine, what);
            } else {
                self.add(at_ms, 100, machine, What::Restart);
            }
            self.publish(at_ms + 2_000, machine, 500).topics =
                vec![self.below(if day < 5 { 3 } else { 2 })];
            self.add(at_ms + BUSY_MS - 2_000, 0, 0, What::Skip(quiet_ms));
        }
        let (leaves_ms, machine, joins_ms) = (self.time(), self.machine(), self.time());
        if self.random.chance(0.5) {
            self.add(leaves_ms, 0, machine, What::Leave);
        }
        self.newcomer(joins_ms, What::Join);
    }
}
