//! The trial as version 0.5.0 stores it. A soak and its rollback outlast an upgrade, and a downgrade.

use serde::{Deserialize, Serialize};

use super::{Proof, SetId, TrialState, Tried};

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Health {
    #[default]
    Unknown,
    Passing,
    Failing(String),
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ReleasedTrial {
    set: SetId,
    health: Health,
    is_proven: bool,
    credit_ms: u64,
    is_disturbed: bool,
    /// During a soak, the set to go back to. Afterwards, the set that needs no gate.
    previous: Option<Proof>,
}

impl From<&TrialState> for ReleasedTrial {
    fn from(state: &TrialState) -> Self {
        let Tried { set, is_proven, credit_ms, .. } = state.runs.clone();
        let previous = match is_proven {
            true => state.previous.clone(),
            false => state.good.clone().filter(|it| Some(&it.set) == state.fallback.as_ref()),
        };
        let previous =
            previous.map(|it| Proof { set: it.set, healthy_ms: it.credit_ms, after_undo: None });
        let health = state.unhealthy.clone().map_or(Health::Unknown, Health::Failing);
        Self { set, health, is_proven, credit_ms, is_disturbed: false, previous }
    }
}

impl From<ReleasedTrial> for TrialState {
    fn from(
        ReleasedTrial { set, health, is_proven, credit_ms, previous, .. }: ReleasedTrial,
    ) -> Self {
        let runs = Tried { set, is_proven, credit_ms, ..Tried::default() };
        // That version takes the healthy time away from a set that was undone.
        let before = previous.filter(|it| !it.set.is_empty() && (!is_proven || it.healthy_ms > 0));
        let before = before.map(|it| Tried {
            set: it.set,
            is_proven: true,
            credit_ms: it.healthy_ms,
            ..Tried::default()
        });
        let unhealthy = if let Health::Failing(error) = health { Some(error) } else { None };
        let state = Self { runs: runs.clone(), unhealthy, ..Self::default() };
        match is_proven {
            true => {
                Self { good: Some(runs).filter(|it| !it.set.is_empty()), previous: before, ..state }
            }
            false => {
                Self { fallback: before.as_ref().map(|it| it.set.clone()), good: before, ..state }
            }
        }
    }
}
