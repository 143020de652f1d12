//! Shows the judge what a power failure would do to the held keys.

use gossiper_member::model::numbers::Version;

use super::Run;
use crate::acts::{Does, HELD_KEYS};
use crate::guarantee::Guarantee;
use crate::host::Held;

/// An answer that an earlier folder of a machine has given arrives within this time.
const ANSWER_ARRIVES_MS: u64 = 10_000;

impl Run<'_> {
    /// Call this before a machine loses power, and at other moments.
    pub(super) fn compare_held(&mut self, place: usize) {
        let Some([shown, restarted]) = self.held_around_power_failure(place) else { return };
        for key in 0..HELD_KEYS {
            self.judge.check_held(place, key, shown[key], restarted[key]);
        }
    }

    /// A machine has answered for the reach of a held key's write.
    pub(super) fn on_confirmed(&mut self, holder: usize, key: usize, version: Version) {
        let replaced_at = self.judge.nodes[holder].replaced_at;
        if replaced_at.is_none_or(|at| at + ANSWER_ARRIVES_MS < self.judge.now)
            && let Some([_, restarted]) = self.held_around_power_failure(holder)
        {
            self.judge.check_confirmed(holder, key, version, restarted[key]);
        }
    }

    fn held_around_power_failure(&mut self, place: usize) -> Option<[[Held; HELD_KEYS]; 2]> {
        let has_holds = self.scenario.has_act(|does| matches!(does, Does::Hold(..)));
        let machine = self.world.player(place).filter(|_| has_holds && self.has_disk(place))?;
        let held = machine.process.held_around_power_failure();
        self.judge.check(Guarantee::Starts, held.is_ok(), || {
            format!("the folder of machine {place} doesn't open after a power failure: {held:?}")
        });
        held.ok()
    }
}
