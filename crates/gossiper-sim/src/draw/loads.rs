//! Draws the loads of users: a burst of hundreds of values or a steady stream, beside a slow member, a link that stays cut, or
//! a disk that stalls.

use gossiper_world::seed::Stream;

use super::Draw;
use super::links::FAST_KBIT;
use crate::acts::Does;
use crate::bounds::Bound;
use crate::scenario::{Keep, Kind, Link, Scenario, What};

/// By then, the cluster has formed, and knows its round trips.
const BEGIN_MS: u64 = 10_000;
/// The payloads of a run have at most this many bytes, times the number of their receivers. That keeps a run short.
const BYTES_MAX: u64 = 30_000_000;

/// The writers of a load and their writes.
struct Writes {
    machines: Vec<usize>,
    bytes: u64,
    /// Whether each write sets a new key. Otherwise, it publishes a message.
    sets_keys: bool,
}

impl Scenario {
    /// The scenario of a seed, if that seed plays a load. It has its own random numbers, so the other seeds stay the same.
    pub(super) fn draw_load(seed: u64, sends_copies: bool) -> Option<Self> {
        let scenario = Self { seed, sends_copies, topics: vec![Keep::Forever], ..Self::default() };
        let mut draw = Draw { random: Stream::new(seed, "loads"), scenario };
        if !draw.random.chance(0.08) {
            return None;
        }
        draw.sites();
        match draw.below(5) {
            0 | 1 => draw.large_burst(),
            2 => draw.steady_stream(),
            3 => draw.stream_beside_a_cut(),
            _ => draw.flags_beside_a_stalled_disk(),
        }
        Some(draw.scenario)
    }
}

impl Draw {
    /// Draws fast machines, each at a site of its own.
    fn sites(&mut self) {
        let machines = self.pick(&[3, 3, 4, 4, 5, 5, 8, 12]);
        let delay_ms = self.pick(&[1, 20, 20, 50]);
        self.scenario.machines = vec![Kind::Plain; machines];
        self.scenario.sites = (0..machines as u8).collect();
        self.scenario.links =
            vec![Link { up_kbit: FAST_KBIT, down_kbit: FAST_KBIT, delay_ms }; machines];
        self.scenario.disk_ms = self.pick(&[0, 1, 5]);
    }

    /// Slows down all links, or the link of one machine. Returns that rate.
    fn slow_down(&mut self) -> u64 {
        let (kbit, odd, are_all) =
            (self.pick(&[250, 1_000, 2_000, 10_000]), self.machine(), self.random.chance(0.5));
        for (machine, link) in self.scenario.links.iter_mut().enumerate() {
            if are_all || machine == odd {
                (link.up_kbit, link.down_kbit) = (kbit, kbit);
            }
        }
        kbit
    }

    /// Draws one or two writers, whose values need at most 8 s each at this rate.
    fn writes(&mut self, kbit: u64) -> Writes {
        let machines = (0..self.pick(&[1, 1, 2])).map(|_| self.machine()).collect();
        let bytes = self.pick(&[10_000, 30_000, 50_000, 60_000, 250_000, 400_000]);
        Writes { machines, bytes: bytes.min(kbit * 1_000), sets_keys: self.random.chance(0.4) }
    }

    /// How many of these values a link with this rate carries in so many seconds.
    fn count_within(&self, writes: &Writes, kbit: u64, seconds: u64) -> u64 {
        let receivers = self.scenario.machines.len() as u64 - 1;
        ((seconds * kbit * 125).min(BYTES_MAX / receivers) / writes.bytes).clamp(4, 400)
    }

    /// The writers take turns.
    fn write(&mut self, writes: &Writes, count: u64, pause_ms: u64) {
        for (index, &machine) in (0..count).zip(writes.machines.iter().cycle()) {
            let at_ms = BEGIN_MS + index * pause_ms;
            if writes.sets_keys {
                self.act(at_ms, machine, Does::Fill(1, writes.bytes as usize));
            } else {
                self.publish(at_ms, machine, writes.bytes as usize);
            }
        }
        self.scenario.calm_at_ms = BEGIN_MS + count * pause_ms;
    }

    /// The slow links need up to 100 s for the burst.
    fn large_burst(&mut self) {
        let kbit = self.slow_down();
        let (writes, seconds) = (self.writes(kbit), 10 + self.random.below(90));
        let (count, pause_ms) =
            (self.count_within(&writes, kbit, seconds), self.pick(&[1, 10, 50]));
        self.write(&writes, count, pause_ms);
        self.scenario.calm_at_ms += count * writes.bytes * 8 / kbit;
    }

    /// For up to 90 s, the writes fill 10 to 40% of a slow link.
    fn steady_stream(&mut self) {
        let kbit = self.slow_down();
        let (writes, used_kbit) = (self.writes(kbit), kbit * (1 + self.random.below(4)) / 10);
        let seconds = 30 + self.random.below(60);
        let count = self.count_within(&writes, used_kbit, seconds);
        self.write(&writes, count, writes.bytes * 8 / used_kbit);
    }

    /// Two machines can't reach each other for the whole time.
    fn stream_beside_a_cut(&mut self) {
        self.steady_stream();
        let (machines, one) = (self.scenario.machines.len(), self.machine());
        let other = (one + 1 + self.below(machines - 1)) % machines;
        self.scenario.calm_at_ms += 40_000;
        self.add(BEGIN_MS - 1_000, self.scenario.calm_at_ms, one, What::CutLink(other as u8));
        // Each relay on a value's way shares its link among its children.
        self.scenario.bounds.delay = Some(Bound { percent: 200 * machines as u32, plus: 30_000 });
    }

    /// A machine has a write of its own while its disk stalls. The flags of the other machines don't wait for that disk.
    fn flags_beside_a_stalled_disk(&mut self) {
        let machines = self.scenario.machines.len();
        let stalled = if self.random.chance(0.7) { 0 } else { self.machine() };
        let healthy = Vec::from_iter((0..machines).filter(|&machine| machine != stalled));
        let writes = Writes { machines: vec![self.pick(&healthy)], bytes: 100, sets_keys: true };
        let pause_ms = self.pick(&[20, 50, 200]);
        self.write(&writes, 8_000 / pause_ms, pause_ms);
        let (at_ms, for_ms) =
            (BEGIN_MS + self.random.below(1_000), 3_000 + self.random.below(4_000));
        self.add(at_ms, for_ms, stalled, What::HangingDisk);
        let written_ms = at_ms + 1 + self.random.below(1_000);
        self.publish(written_ms, stalled, 100);
        self.scenario.bounds.delay = Some(Bound { percent: 200, plus: 50 });
        self.scenario.bounds.among = healthy;
    }
}
