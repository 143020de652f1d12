//! After a power failure, a held key's id and expiry may go back, but never its value.

use gossiper_member::model::numbers::Version;

use super::retention::TOLERANCE_MS;
use super::{Guarantee, Judge};
use crate::host::Held;

impl Judge<'_> {
    /// Compares a held key at a running node with the same key after a power failure.
    pub(crate) fn check_held(&mut self, machine: usize, key: usize, shown: Held, restarted: Held) {
        let went_back = restarted.rank.0 < shown.rank.0;
        self.outcome.limits.add("renewal lost", went_back.into());
        // While the node can't sync, the value on its disk can expire.
        let may_expire =
            self.now < self.nodes[machine].stalled_until().saturating_add(TOLERANCE_MS);
        // A start dates each value again, by the last reading of its publisher's clock.
        let held_up = (0..self.nodes.len()).map(|by| self.held_up_ms(by, self.now)).max();
        let is_redated = self.scenario.has_wrong_clock() || held_up > Some(0);
        let holds = !went_back
            || match (shown.value, restarted.value) {
                (Some((value, _)), Some((stored, _))) => value == stored,
                (Some(_), None) => restarted.rank.1.is_some() && (may_expire || is_redated),
                (None, Some(_)) => is_redated,
                (None, None) => true,
            };
        self.check(Guarantee::Renewed, holds, || {
            format!(
                "a power failure of machine {machine} turns the held key {key} from {shown:?} into {restarted:?}"
            )
        });
    }

    /// A machine has confirmed a write of a held key with this version, so a power failure must not take that write.
    pub(crate) fn check_confirmed(
        &mut self,
        holder: usize,
        key: usize,
        version: Version,
        restarted: Held,
    ) {
        self.check(Guarantee::Reached, restarted.rank.0 >= version, || {
            format!("`reach` lists machine {holder}, which hasn't synced the held key {key}")
        });
    }
}
