//! The fault models: which scenarios are ordinary, and in which ones nothing may be lost.

use crate::acts::Does;
use crate::scenario::{DAY_MS, Keep, Kind, Scenario, What};

/// The faults that a seed draws.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Faults {
    /// All but the exotic ones. No seed may fail.
    #[default]
    Ordinary,
    /// Also clocks that are unset, jump, or drift for weeks, snapshots with memory, copied folders, and unequal limits.
    Exotic,
}

impl What {
    pub(crate) fn is_exotic(self) -> bool {
        matches!(
            self,
            Self::Clock(_) | Self::NoBattery | Self::Snapshot | Self::Rollback | Self::CopyOf(_)
        )
    }

    /// Whether it takes a disk away without a hand-over.
    pub(crate) fn destroys_data(self) -> bool {
        matches!(self, Self::Leave | Self::DataLoss | Self::Restore)
    }
}

impl Kind {
    /// The machine's own retention settings, if it has any.
    pub(crate) fn limit(self) -> Option<Self> {
        matches!(self, Self::ShortRetention(_) | Self::Total(_)).then_some(self)
    }

    pub(crate) fn is_roomy(self) -> bool {
        matches!(self, Self::Plain | Self::InMemory | Self::SlowDisk)
    }
}

impl Does {
    /// Whether it has a TTL, or removes a topic.
    pub(crate) fn ends_messages(self) -> bool {
        use Does::{Chat, Heartbeats, Hold, RemoveKeys, RemoveTopic, Sessions, SetFor};
        matches!(
            self,
            SetFor(..)
                | Sessions(_, 1..)
                | Heartbeats(_)
                | Hold(..)
                | Chat(..)
                | RemoveKeys
                | RemoveTopic(_)
        )
    }
}

impl Scenario {
    /// Whether it has an [exotic](Faults::Exotic) fault.
    #[must_use]
    pub fn is_exotic(&self) -> bool {
        self.has_incident(What::is_exotic)
            || self.has_wrong_clock()
            || self.machines.iter().any(|kind| kind.limit() != self.machines[0].limit())
    }

    /// Whether nothing in it excuses a delay: it has no incident, no node leaves, and no node lacks space.
    pub(crate) fn is_uneventful(&self) -> bool {
        self.incidents.is_empty()
            && !self.has_act(|does| does == Does::HandOver)
            && self.machines.iter().all(|kind| kind.is_roomy())
            && !self.limits_memory()
            && self.reorder_limit.is_none()
    }

    /// Whether nothing in it allows a node to drop a message. This depends on the scenario alone, never on the run.
    pub(crate) fn is_lossless(&self) -> bool {
        let skips = self.has_incident(|what| matches!(what, What::Skip(_)));
        let is_roomy = |keep: &Keep| match *keep {
            Keep::Forever => true,
            Keep::Age(ms) => ms > 2 * DAY_MS && !skips,
            Keep::Count(_) | Keep::Bytes(_) => false,
        };
        !self.is_exotic() && !self.limits_memory()
            && self.topics.iter().all(is_roomy)
            && self.machines.iter().all(|kind| kind.is_roomy())
            && !self.has_incident(What::destroys_data)
            && !self.has_act(Does::ends_messages)
            // Those topics keep only two messages.
            && (self.shares_topic || !self.has_act(Does::uses_own_topic))
    }
}
