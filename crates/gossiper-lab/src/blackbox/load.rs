//! The clients' requests and their times, like Maelstrom's, from a seed.
//!
//! The first operation starts with the run, each other one after a random gap of up to twice the
//! mean. Workers take turns. In a broadcast run, a fair coin decides whether an operation
//! broadcasts the next integer or reads.
//!
//! Gaps and kinds of operations have random streams of their own. At another rate, the same
//! operations come in the same order, and all gaps change by the same factor.
//!
//! A gap starts when the operation before it **was handed to a worker**. If that was late, all
//! later operations are late, too, and there are no bursts. Maelstrom does the same, so nodes that
//! send by a timer get the same number of messages per operation here.

use std::error::Error;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use gossiper_core::Instant;

use crate::history::VALUES_MAX;
use crate::seed::Stream;

/// Highest rate of operations, in Hz. No machine reaches it.
pub const RATE_HZ_MAX: f64 = 1e6;

/// Maelstrom's echoes contain a number below this.
const ECHO_BOUND: u64 = 128;

/// The kind of requests; Maelstrom's `--workload`.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum Workload {
    /// Clients broadcast values and read them.
    #[default]
    Broadcast,
    /// Nodes return the text that they get.
    Echo,
    /// Clients ask for ids, and all of them must differ.
    UniqueIds,
}

impl Workload {
    /// All workloads.
    pub const ALL: [Self; 3] = [Self::Broadcast, Self::Echo, Self::UniqueIds];

    /// The name on the command line and in the results.
    pub fn name(self) -> &'static str {
        match self {
            Self::Broadcast => "broadcast",
            Self::Echo => "echo",
            Self::UniqueIds => "unique-ids",
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Workload {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|workload| workload.name() == name).ok_or_else(|| {
            format!(
                "no workload is called {name:?}: broadcast, echo, or unique-ids (Maelstrom's others \
                 are not offered)"
            )
        })
    }
}

/// A request of a client.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Ask {
    /// Broadcast this value. Values count up from 0.
    Broadcast(u32),
    /// Return all values.
    Read,
    /// Return a text with this number.
    Echo(u32),
    /// Return an id that no other request gets.
    Generate,
}

/// The parameters of the load.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LoadConfig {
    /// The kind of requests.
    pub workload: Workload,
    /// Operations per second over all workers, on average; 0 to [`RATE_HZ_MAX`]. Maelstrom's
    /// `--rate`.
    pub rate_hz: f64,
    /// Time in which operations start. Maelstrom's `--time-limit`.
    pub time_limit: Duration,
    /// The number of clients, at least 1. Each has one operation in flight. Maelstrom's
    /// `--concurrency`.
    pub workers: usize,
}

/// Why a load is invalid.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum LoadError {
    /// The rate is not a number from 0 to [`RATE_HZ_MAX`].
    Rate(f64),
    /// There are no workers.
    NoWorkers,
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rate(rate) => {
                write!(
                    f,
                    "the rate is {rate} operations a second, and may be from 0 to {RATE_HZ_MAX}"
                )
            }
            Self::NoWorkers => f.write_str("the load needs one worker at least"),
        }
    }
}

impl Error for LoadError {}

/// The operations of a run, one by one.
#[derive(Clone, Debug)]
pub struct Load {
    config: LoadConfig,
    times: Stream,
    kinds: Stream,
    /// Gaps are below this, in ns.
    gap_bound: u64,
    /// When the next operation is due.
    due: Instant,
    /// The worker whose turn it is.
    turn: usize,
    broadcasts: u32,
    /// The load ends after this many broadcasts.
    broadcasts_max: u32,
    has_reads: bool,
}

impl Load {
    /// The load at the start of a run.
    ///
    /// # Errors
    ///
    /// If the rate is out of range, or there are no workers.
    pub fn new(config: LoadConfig, seed: u64) -> Result<Self, LoadError> {
        // NaN is in no range.
        if !(0.0..=RATE_HZ_MAX).contains(&config.rate_hz) {
            return Err(LoadError::Rate(config.rate_hz));
        }
        if config.workers == 0 {
            return Err(LoadError::NoWorkers);
        }
        Ok(Self {
            config,
            times: Stream::new(seed, "load times"),
            kinds: Stream::new(seed, "load kinds"),
            gap_bound: ((2e9 / config.rate_hz).round() as u64).saturating_add(1),
            due: Instant::START,
            turn: 0,
            broadcasts: 0,
            broadcasts_max: VALUES_MAX,
            has_reads: true,
        })
    }

    /// Lets the clients broadcast this many values, and never read.
    pub(crate) fn only_broadcast(&mut self, values: u32) {
        (self.broadcasts_max, self.has_reads) = (values.min(VALUES_MAX), false);
    }

    /// When the next operation is to be handed out. `None` when the load is over: the next operation
    /// would not come before the time limit, or all [`VALUES_MAX`] values have been broadcast.
    ///
    /// For an operation that waits for a worker, this is in the past. Ask for it again when an
    /// operation ends.
    pub fn next_due(&self) -> Option<Instant> {
        let is_over = self.config.rate_hz == 0.0
            || self.is_past_limit(self.due)
            || self.broadcasts == self.broadcasts_max;
        (!is_over).then_some(self.due)
    }

    /// Hands out the next operation, and says which worker carries it out: the next one that is free,
    /// in turn. `None` if no operation is due at `now`, all workers are busy, or the load is over. An
    /// operation that waits until the time limit never begins.
    pub fn next(&mut self, now: Instant, is_free: impl Fn(usize) -> bool) -> Option<(usize, Ask)> {
        self.next_due().filter(|&due| due <= now && !self.is_past_limit(now))?;
        let workers = self.config.workers;
        let worker = (self.turn..workers).chain(0..self.turn).find(|&worker| is_free(worker))?;
        self.turn = (worker + 1) % workers;
        self.due = Instant(now.0.saturating_add(self.times.below(self.gap_bound)));
        Some((worker, self.draw_ask()))
    }

    /// The earliest time at which a worker that `is_meant` may get an operation, or `end` if that is
    /// earlier. Once the turn comes to a worker that is busy now, any worker may be next.
    pub(crate) fn earliest_for(
        &self,
        end: Instant,
        is_meant: impl Fn(usize) -> bool,
        is_free: impl Fn(usize) -> bool,
    ) -> Instant {
        let (mut load, mut turns) = (self.clone(), 0..self.config.workers);
        while let Some(due) = load.next_due().filter(|&due| due < end) {
            if turns.next().is_none() || is_meant(load.turn) || !is_free(load.turn) {
                return due;
            }
            load.next(due, |_| true);
        }
        end
    }

    /// An operation beside the schedule that is not a read. It changes neither the times nor the
    /// kinds of the other operations. `None` if the rate is 0, or all values have been broadcast.
    pub(crate) fn extra(&mut self) -> Option<Ask> {
        if self.config.rate_hz == 0.0 || self.broadcasts == self.broadcasts_max {
            return None;
        }
        Some(match self.config.workload {
            Workload::Echo => Ask::Echo(0),
            Workload::UniqueIds => Ask::Generate,
            Workload::Broadcast => self.next_value(),
        })
    }

    fn next_value(&mut self) -> Ask {
        self.broadcasts += 1;
        Ask::Broadcast(self.broadcasts - 1)
    }

    fn is_past_limit(&self, at: Instant) -> bool {
        self.config.time_limit.as_nanos() <= u128::from(at.0)
    }

    fn draw_ask(&mut self) -> Ask {
        match self.config.workload {
            Workload::Echo => Ask::Echo(self.kinds.below(ECHO_BOUND) as u32),
            Workload::UniqueIds => Ask::Generate,
            Workload::Broadcast if !self.has_reads || self.kinds.coin() => self.next_value(),
            Workload::Broadcast => Ask::Read,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CONFIG: LoadConfig = LoadConfig {
        workload: Workload::Broadcast,
        rate_hz: 100.0,
        time_limit: Duration::from_secs(20),
        workers: 25,
    };

    fn load(config: LoadConfig, seed: u64) -> Load {
        Load::new(config, seed).expect("a load as it may be")
    }

    /// All of it, when every operation ends at once.
    fn all(config: LoadConfig, seed: u64) -> Vec<(Instant, usize, Ask)> {
        let mut load = load(config, seed);
        let mut all = Vec::new();
        while let Some(due) = load.next_due() {
            let (worker, ask) = load.next(due, |_| true).expect("it is due, and all are free");
            all.push((due, worker, ask));
        }
        assert_eq!(load.next(Instant(u64::MAX), |_| true), None);
        all
    }

    fn asks(all: &[(Instant, usize, Ask)]) -> Vec<Ask> {
        all.iter().map(|&(_, _, ask)| ask).collect()
    }

    #[test]
    fn the_same_seed_gives_the_same_load_and_another_seed_another() {
        assert_eq!(all(CONFIG, 1), all(CONFIG, 1));
        assert_ne!(asks(&all(CONFIG, 1)), asks(&all(CONFIG, 2)));
        let times = |seed| all(CONFIG, seed).into_iter().map(|(due, ..)| due).collect::<Vec<_>>();
        assert_ne!(times(1), times(2));
    }

    #[test]
    fn operations_come_from_the_start_to_the_limit_at_the_rate() {
        let all = all(CONFIG, 1);
        assert_eq!(all[0].0, Instant::START);
        assert!(all.is_sorted_by_key(|&(due, ..)| due));
        assert!(all.iter().all(|(due, ..)| due.0 < 20_000_000_000));
        // Two thousand on average, give or take a standard deviation of 26.
        assert!(all.len().abs_diff(2000) < 130, "{}", all.len());
        let gaps: Vec<u64> =
            all.windows(2).map(|pair| (pair[1].0 - pair[0].0).as_nanos() as u64).collect();
        assert!(gaps.iter().all(|&gap| gap <= 20_000_000));
        let mut tenths = [0_u32; 10];
        gaps.iter().for_each(|gap| tenths[(gap / 2_000_001) as usize] += 1);
        assert!(tenths.iter().all(|&count| count.abs_diff(200) < 70), "{tenths:?}");
    }

    #[test]
    fn workers_take_turns() {
        let all = all(CONFIG, 1);
        assert!(all.iter().enumerate().all(|(place, &(_, worker, _))| worker == place % 25));
    }

    #[test]
    fn half_of_the_operations_broadcast_the_next_integer() {
        let asks = asks(&all(CONFIG, 1));
        let values: Vec<u32> = asks
            .iter()
            .filter_map(|ask| match ask {
                Ask::Broadcast(value) => Some(*value),
                _ => None,
            })
            .collect();
        assert!(values.iter().copied().eq(0..values.len() as u32));
        assert!(asks.iter().all(|ask| matches!(ask, Ask::Broadcast(_) | Ask::Read)));
        assert!(
            (2 * values.len()).abs_diff(asks.len()) < 230,
            "{} of {}",
            values.len(),
            asks.len()
        );
    }

    #[test]
    fn echoes_carry_numbers_below_128() {
        let asks = asks(&all(LoadConfig { workload: Workload::Echo, ..CONFIG }, 1));
        let mut is_met = [false; 128];
        for ask in &asks {
            let Ask::Echo(number) = ask else { panic!("{ask:?} in an echo run") };
            is_met[*number as usize] = true;
        }
        assert!(120 < is_met.iter().filter(|&&met| met).count());
    }

    #[test]
    fn neither_rate_nor_workers_change_the_requests() {
        let usual = all(CONFIG, 1);
        let slower = all(LoadConfig { rate_hz: 50.0, workers: 3, ..CONFIG }, 1);
        assert!(asks(&usual).starts_with(&asks(&slower)));
        for (place, (usual, slower)) in (0..).zip(usual.iter().zip(&slower)) {
            // Gaps are cut to whole ns.
            assert!((2 * usual.0.0).abs_diff(slower.0.0) <= 3 * place);
        }
    }

    #[test]
    fn busy_workers_are_passed_over() {
        let mut load = load(LoadConfig { workers: 3, ..CONFIG }, 1);
        let mut turn = |busy: usize| {
            let due = load.next_due().unwrap();
            load.next(due, |worker| worker != busy).unwrap().0
        };
        assert_eq!([turn(9), turn(1), turn(0), turn(2), turn(1)], [0, 2, 1, 0, 2]);
    }

    #[test]
    fn a_late_operation_puts_off_all_that_follow() {
        let usual = all(CONFIG, 1);
        let mut load = load(CONFIG, 1);
        load.next(Instant::START, |_| true).unwrap();
        let late = Instant(usual[1].0.0 + 3_000_000_000);
        assert_eq!(load.next(usual[1].0, |_| false), None, "no worker is free");
        // Worker 7 is the first to be free again, and gets the operation that has waited.
        let (worker, ask) = load.next(late, |worker| worker == 7).unwrap();
        assert_eq!((worker, ask), (7, usual[1].2));
        assert_eq!(load.next(late, |_| true), None, "there is no burst");
        assert_eq!(load.next_due(), Some(Instant(usual[2].0.0 + 3_000_000_000)));
    }

    #[test]
    fn an_operation_that_waits_until_the_limit_is_never_begun() {
        let mut load = load(CONFIG, 1);
        assert_eq!(load.next(Instant::START, |_| false), None);
        assert_eq!(load.next(Instant(20_000_000_000), |_| true), None);
    }

    #[test]
    fn no_rate_and_no_time_are_no_load() {
        assert_eq!(all(LoadConfig { rate_hz: 0.0, ..CONFIG }, 1), []);
        assert_eq!(all(LoadConfig { time_limit: Duration::ZERO, ..CONFIG }, 1), []);
        // The next would come after ages.
        assert_eq!(all(LoadConfig { rate_hz: f64::MIN_POSITIVE, ..CONFIG }, 1).len(), 1);
    }

    #[test]
    fn a_load_that_cannot_be_is_refused() {
        for rate_hz in [-1.0, 1e6 + 1.0, f64::NAN, f64::INFINITY] {
            let refusal = Load::new(LoadConfig { rate_hz, ..CONFIG }, 1).unwrap_err();
            assert!(refusal.to_string().contains("may be from 0 to 1000000"), "{refusal}");
        }
        let refusal = Load::new(LoadConfig { workers: 0, ..CONFIG }, 1).unwrap_err();
        assert_eq!(refusal, LoadError::NoWorkers);
    }

    #[test]
    fn workloads_are_read_as_they_are_shown() {
        for workload in Workload::ALL {
            assert_eq!(workload.to_string().parse(), Ok(workload));
        }
        let refusal = "lin-kv".parse::<Workload>().unwrap_err();
        for part in ["\"lin-kv\"", "broadcast", "echo", "not offered"] {
            assert!(refusal.contains(part), "{refusal}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn busy_workers_change_neither_the_requests_nor_their_order(
            steps in prop::collection::vec((0..50_000_000_u64, any::<u8>()), 1..200),
        ) {
            let config = LoadConfig { workers: 8, ..CONFIG };
            let usual = all(config, 1);
            let mut load = load(config, 1);
            let mut now = 0;
            let mut place = 0;
            for (step, busy) in steps {
                now += step;
                while let Some((worker, ask)) = load.next(Instant(now), |w| busy >> w & 1 == 0) {
                    prop_assert_eq!(busy >> worker & 1, 0);
                    prop_assert_eq!(ask, usual[place].2);
                    prop_assert!(usual[place].0 <= Instant(now));
                    place += 1;
                }
                let next = load.next_due();
                let is_all_busy = busy == u8::MAX;
                prop_assert!(is_all_busy || next.is_none_or(|next| Instant(now) < next));
            }
        }
    }
}
