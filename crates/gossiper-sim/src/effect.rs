//! Effects that the guarantees allow, but that users would mind if they were common.

use serde::Serialize;

/// Such an effect fails no seed. A hunt under ordinary faults fails if too many of its seeds have it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub enum Effect {
    /// A client gets `Truncated` without having missed anything, at a node that can't know the topic of a lost message.
    BlanketNotice,
    /// The same at any other node.
    SpareNotice,
    /// In a removed topic with keys, `Truncated` comes after the next message of a publisher whose message is missing.
    LateNotice,
    /// A watcher that reconnects hears again that a key has ended.
    RepeatedEnd,
    /// A node can't leave a healed cluster in which limits have removed messages.
    RefusedLeave,
    /// A restart would move the end of a TTL by more than three seconds, or change a notice about short-lived messages.
    Redated,
    /// A cost exceeds its budget, but by less than the factor that fails a seed.
    OverBudget,
}

impl Effect {
    /// In how many of 10,000 seeds it may occur. Of 4,000 seeds, 23 had a blanket notice, four a cost over its budget, two
    /// a redated value, one a refused leave, and none another effect.
    fn rate_max(self) -> u64 {
        match self {
            Self::BlanketNotice => 150,
            Self::OverBudget => 25,
            Self::RefusedLeave | Self::Redated => 15,
            Self::SpareNotice | Self::LateNotice | Self::RepeatedEnd => 5,
        }
    }

    /// How many of so many seeds may have it. Three standard deviations keep short hunts from failing by chance.
    #[must_use]
    pub fn seeds_max(self, seeds: u64) -> u64 {
        let expected = seeds.saturating_mul(self.rate_max());
        1 + expected.saturating_add(300 * expected.isqrt()) / 10_000
    }
}
