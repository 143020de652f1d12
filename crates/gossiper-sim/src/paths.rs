//! What the network of a scenario allows: the latency and the rate from one machine to another, and the worst of them.

use crate::scenario::Scenario;

/// How many bytes may be under way on a connection, at least and at most.
pub(crate) const WINDOW_MIN: usize = 16 << 10;
const WINDOW_MAX: usize = 2 << 20;

/// The way from one machine to another while nothing else uses it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Path {
    /// The range of its latency.
    pub(crate) shortest_ms: u64,
    pub(crate) longest_ms: u64,
    /// The rate of its slower end, if it has a limit.
    pub(crate) kbit: Option<u64>,
}

impl Path {
    pub(crate) fn round_trip_ms(self) -> u64 {
        2 * self.longest_ms
    }

    /// How many bytes may be under way. Like congestion control, this keeps the queue of a slow link short.
    pub(crate) fn window(self) -> usize {
        let filled = |kbit: u64| (kbit * (self.round_trip_ms() + 50) / 8).min(WINDOW_MAX as u64);
        self.kbit.map_or(WINDOW_MAX, |kbit| filled(kbit) as usize).max(WINDOW_MIN)
    }

    /// How long so many bytes take at the path's rate.
    pub(crate) fn transfer_ms(self, bytes: u64) -> u64 {
        self.kbit.map_or(0, |kbit| bytes * 8 / kbit)
    }
}

impl Scenario {
    pub(crate) fn path(&self, from: usize, to: usize) -> Path {
        let Some((from, to)) = self.links.get(from).zip(self.links.get(to)) else {
            return self.path_over(0, None);
        };
        self.path_over(from.delay_ms + to.delay_ms, Some(from.up_kbit.min(to.down_kbit)))
    }

    /// No path has a longer latency or a lower rate than this one.
    pub(crate) fn worst_path(&self) -> Path {
        let (mut longest, mut second) = (0, 0);
        for link in &self.links {
            second = second.max(link.delay_ms.min(longest));
            longest = longest.max(link.delay_ms);
        }
        let rates = self.links.iter().map(|link| link.up_kbit.min(link.down_kbit));
        self.path_over(longest + second, rates.min())
    }

    fn path_over(&self, delay_ms: u32, kbit: Option<u64>) -> Path {
        Path {
            shortest_ms: (self.latency_ms / 3 + delay_ms).into(),
            longest_ms: (self.latency_ms + delay_ms).into(),
            kbit: kbit.or(self.bandwidth_kbit),
        }
    }

    /// Whether some machine has a limited rate.
    pub(crate) fn limits_rates(&self) -> bool {
        self.bandwidth_kbit.is_some() || !self.links.is_empty()
    }
}
