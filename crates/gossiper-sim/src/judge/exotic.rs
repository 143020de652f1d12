//! Which checks an [exotic fault](crate::Faults::Exotic) suspends for the rest of its run.
//!
//! A check is listed only if the manual doesn't give its guarantee under that fault. So the checks themselves need no
//! exception for the fault.

use super::{Guarantee, Judge};

/// An exotic fault under which the manual promises less.
#[derive(Clone, Copy)]
pub(crate) enum Exotic {
    /// Any clock is unset, jumps, or drifts.
    WrongClock,
    /// A clock is set forward while its node is down.
    ClockSetForward,
    /// A machine is restored with its memory.
    Snapshot,
    /// A restored publisher gives out an id below those that it has forgotten, because its clock was set back, too.
    LowerId,
}

impl Exotic {
    fn suspends(self) -> &'static [Guarantee] {
        use Guarantee::*;
        match self {
            // Clocks decide between concurrent writes.
            Self::WrongClock => &[Latest],
            // Values, tombstones, and idempotency keys end too early.
            Self::ClockSetForward => &[
                Current, Wins, Agreed, Follows, Informed, Idempotent, Remembered, Retried,
                Unchanged, Renewed,
            ],
            // The node can have two copies of a message.
            Self::Snapshot => &[Frugal],
            // Ids no longer say in which order the publisher's messages came.
            Self::LowerId => &[InOrder, Continues, Unrepeated],
        }
    }
}

impl Judge<'_> {
    pub(crate) fn suspend(&mut self, fault: Exotic) {
        assert!(self.scenario.is_exotic(), "an ordinary run has all checks");
        self.outcome.suspended.extend(fault.suspends());
    }

    /// Whether a guarantee must still hold in this run.
    pub(crate) fn is_in_force(&self, guarantee: Guarantee) -> bool {
        !self.outcome.suspended.contains(&guarantee)
    }
}
