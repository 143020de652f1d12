//! Client operations on keys, requests, and bookmarks, and how a seed draws them.

use serde::{Deserialize, Serialize};

use super::scenario::{Scenario, What};
use crate::seed::Stream;

/// How many keys there are. They are few, so that changes meet.
pub(super) const KEYS: usize = 4;

/// Something that a client does.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Act {
    /// When.
    pub at_ms: u64,
    /// On which machine. If its node is down or paused, nothing happens.
    pub machine: usize,
    /// What.
    pub does: Does,
}

/// A client operation. Keys and requests have topics of their own.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Does {
    /// It sets this key.
    Set(usize),
    /// It sets this key for this many ms.
    SetFor(usize, u64),
    /// It removes this key.
    Remove(usize),
    /// It publishes the request with this number, perhaps again.
    Request(u32),
    /// The client of this topic comes with its bookmark, and reads at most this many items.
    Resume(usize, usize),
}

impl Does {
    /// The key that it changes, and the lifetime of the value in ms.
    pub(super) fn change(self) -> Option<(usize, Option<u64>)> {
        match self {
            Self::Set(key) => Some((key, None)),
            Self::SetFor(key, ms) => Some((key, Some(ms))),
            Self::Remove(key) => Some((key, Some(0))),
            Self::Request(_) | Self::Resume(..) => None,
        }
    }
}

impl Scenario {
    pub(super) fn has_incident(&self, is_it: fn(What) -> bool) -> bool {
        self.incidents.iter().any(|incident| is_it(incident.what))
    }

    /// Adds acts to some scenarios. They have their own random numbers, so the rest stays the same.
    pub(super) fn draw_acts(&mut self) {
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
        self.acts.sort_by_key(|act| act.at_ms);
    }
}
