//! Decides when a [census](super::census) is complete.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use gossiper_core::NodeId;

use crate::cluster::links::IDLE_TIMEOUT;

/// A member that has died counts as down long before this time has passed.
const ENDS_AFTER: Duration = IDLE_TIMEOUT.saturating_mul(2);
/// After this time, the question is repeated. It may have been lost with a connection.
const REPEATS_AFTER: Duration = Duration::from_secs(1);
/// For this long after its start, a node also waits for the members to which it isn't connected yet.
const CONNECTS_IN: Duration = Duration::from_secs(2);

/// A member, as the node that asks sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// It is this node, or it counts as up.
    Up,
    /// It counts as down.
    Down,
}

/// The host's next step in a [`RollCall`].
#[derive(PartialEq, Eq, Debug)]
pub enum RollStep {
    /// Pass the node an [`Input::Census`](crate::node::Input::Census), and then take the next step.
    Ask,
    /// Take the next step at this time, or when an answer has come or the members have changed.
    Wait(Instant),
    /// The answers are complete.
    Done,
    /// These members are still up and silent, so there is no result.
    Silent(Vec<NodeId>),
}

/// The wait for the answers to one census, as a state machine without I/O.
///
/// A sum without a member that is up would be wrong. So the wait for a member ends only when it has answered, or
/// counts as down.
///
/// Invariant: each member's answer counts once.
#[derive(Debug)]
pub struct RollCall {
    node_started: Instant,
    deadline: Instant,
    /// When the question last went out.
    asked: Option<Instant>,
    answered: BTreeSet<NodeId>,
}

impl RollCall {
    /// Begins the wait at a node that has run since `node_started`.
    #[must_use]
    pub fn new(node_started: Instant, now: Instant) -> Self {
        Self { node_started, deadline: now + ENDS_AFTER, asked: None, answered: BTreeSet::new() }
    }

    /// A member has answered the census. Returns whether that answer counts.
    pub fn on_answer(&mut self, from: NodeId) -> bool {
        self.answered.insert(from)
    }

    /// Says what the host must do next.
    pub fn step(&mut self, members: &[(NodeId, Standing)], now: Instant) -> RollStep {
        let Some(asked) = self.asked else {
            self.asked = Some(now);
            return RollStep::Ask;
        };
        let awaited =
            members.iter().filter(|&&(member, standing)| self.awaits(member, standing, now));
        if awaited.clone().next().is_none() {
            return RollStep::Done;
        }
        if now >= self.deadline {
            return RollStep::Silent(awaited.map(|&(member, _)| member).collect());
        }
        if now < asked + REPEATS_AFTER {
            return RollStep::Wait(self.deadline.min(asked + REPEATS_AFTER));
        }
        self.asked = Some(now);
        RollStep::Ask
    }

    fn awaits(&self, member: NodeId, standing: Standing, now: Instant) -> bool {
        !self.answered.contains(&member)
            && match standing {
                Standing::Up => true,
                Standing::Down => now < self.node_started + CONNECTS_IN,
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);
    const OTHER: NodeId = NodeId(2);

    /// Only this node answers. `other` says how the other member stands after so many seconds.
    /// Returns the last step, and after how many seconds it came.
    fn call(uptime: u64, other: impl Fn(u64) -> Standing) -> (RollStep, u64) {
        let node_started = Instant::now();
        let start = node_started + Duration::from_secs(uptime);
        let (mut call, mut now) = (RollCall::new(node_started, start), start);
        loop {
            let seconds = (now - start).as_secs();
            match call.step(&[(ME, Standing::Up), (OTHER, other(seconds))], now) {
                RollStep::Ask => {
                    assert_eq!(call.on_answer(ME), seconds == 0, "an answer counts once")
                }
                RollStep::Wait(until) => now = until,
                last => return (last, seconds),
            }
        }
    }

    #[test]
    fn nothing_waits_for_a_member_that_is_down() {
        assert_eq!(call(60, |_| Standing::Down), (RollStep::Done, 0));
    }

    #[test]
    fn a_member_that_has_just_died_is_awaited_until_it_is_down() {
        let dies = |seconds| if seconds < 5 { Standing::Up } else { Standing::Down };
        assert_eq!(call(60, dies), (RollStep::Done, 5));
    }

    #[test]
    fn a_member_that_stays_up_and_silent_is_an_error() {
        assert_eq!(call(60, |_| Standing::Up), (RollStep::Silent(vec![OTHER]), 10));
    }

    #[test]
    fn a_node_that_has_just_started_waits_for_its_connections() {
        assert_eq!(call(0, |_| Standing::Down), (RollStep::Done, 2));
    }
}
