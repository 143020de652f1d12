//! The trial as version 0.5.0 has stored it. A soak and its rollback outlast an upgrade.

use serde::Deserialize;

use super::{Proof, SetId, TrialState, Tried};

#[derive(Clone, Default, PartialEq, Eq, Debug, Deserialize)]
enum Health {
    #[default]
    Unknown,
    Passing,
    Failing(String),
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Deserialize)]
pub(crate) struct ReleasedTrial {
    set: SetId,
    health: Health,
    is_proven: bool,
    credit_ms: u64,
    is_disturbed: bool,
    /// During a soak, the set to go back to. Afterwards, the set that needs no gate.
    previous: Option<Proof>,
}

impl ReleasedTrial {
    /// `is_loaded` says that no reload is due.
    pub(crate) fn upgrade(self, is_loaded: bool) -> TrialState {
        let Self { set, health, is_proven: was_trusted, credit_ms, previous, .. } = self;
        // That version trusts a return, and without `--health` any set, before the service has loaded it. It probes
        // only loaded sets.
        let is_proven = was_trusted && (is_loaded || health != Health::Unknown);
        let runs = Tried { set, is_proven, credit_ms, ..Tried::default() };
        let before = previous.filter(|it| !it.set.is_empty()).map(|it| {
            // It takes the healthy time away from a set that was undone.
            let is_undone = was_trusted && it.healthy_ms == 0;
            Tried {
                set: it.set,
                version: 0,
                is_proven: !is_undone,
                credit_ms: it.healthy_ms,
                is_undone,
            }
        });
        let (good, previous) = match is_proven {
            true => (
                Some(runs.clone()).filter(|it| !it.set.is_empty()),
                before.filter(|it| !it.is_undone),
            ),
            false => (before, None),
        };
        let base = good.as_ref().map(|it| it.set.clone());
        let fallback = base.clone().filter(|_| !is_proven);
        let unhealthy = if let Health::Failing(error) = health { Some(error) } else { None };
        TrialState { runs, unhealthy, good, previous, base, fallback, ..TrialState::default() }
    }
}
