//! Decides when a [census](super::census) is complete.

use std::collections::{BTreeMap, BTreeSet};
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
    /// It is this node, or a peer that knows the question.
    Direct,
    /// It is a peer whose version has no channels.
    Outdated,
    /// It is up, but only other members are connected to it. So its version is unknown.
    Relayed,
    /// It counts as down.
    Down,
}

/// The host's next step in a [`RollCall`].
#[derive(PartialEq, Eq, Debug)]
pub enum RollStep {
    /// Pass the node an [`Input::Census`](crate::node::Input::Census), and then take the next step.
    Ask {
        /// If there are any, also pass it an [`Input::Survey`](crate::node::Input::Survey) for these members.
        doubtful: Vec<NodeId>,
    },
    /// Take the next step at this time, or when an answer has come or the members have changed.
    Wait(Instant),
    /// The answers are complete.
    Done,
    /// These members are still up and silent, so there is no result.
    Silent(Vec<NodeId>),
}

/// The wait for the answers to one census, as a state machine without I/O.
///
/// A sum without a member that is up would be wrong. So the wait for a member ends only in one of three ways:
///
/// 1. It has answered.
/// 2. It counts as down.
/// 3. Its version has no channels. For a member that isn't a peer, this shows when it has answered a survey,
///    which earlier versions know, but still not the question that went out with it.
///
/// Invariant: each member's answer counts once.
#[derive(Debug)]
pub struct RollCall {
    node_started: Instant,
    deadline: Instant,
    /// When the question last went out.
    asked: Option<Instant>,
    answered: BTreeSet<NodeId>,
    /// When each member first answered a survey.
    surveyed: BTreeMap<NodeId, Instant>,
}

impl RollCall {
    /// Begins the wait at a node that has run since `node_started`.
    #[must_use]
    pub fn new(node_started: Instant, now: Instant) -> Self {
        Self {
            node_started,
            deadline: now + ENDS_AFTER,
            asked: None,
            answered: BTreeSet::new(),
            surveyed: BTreeMap::new(),
        }
    }

    /// A member has answered the census. Returns whether that answer counts.
    pub fn on_answer(&mut self, from: NodeId) -> bool {
        self.answered.insert(from)
    }

    /// A member has answered a survey.
    pub fn on_report(&mut self, from: NodeId, now: Instant) {
        self.surveyed.entry(from).or_insert(now);
    }

    /// Says what the host must do next.
    pub fn step(&mut self, members: &[(NodeId, Standing)], now: Instant) -> RollStep {
        let Some(asked) = self.asked else {
            self.asked = Some(now);
            return RollStep::Ask { doubtful: Vec::new() };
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
        let relayed = awaited.filter(|(_, standing)| *standing == Standing::Relayed);
        let doubtful = relayed.map(|&(member, _)| member).collect();
        self.asked = Some(now);
        RollStep::Ask { doubtful }
    }

    fn awaits(&self, member: NodeId, standing: Standing, now: Instant) -> bool {
        !self.answered.contains(&member)
            && match standing {
                Standing::Direct => true,
                Standing::Outdated => false,
                Standing::Relayed => {
                    self.surveyed.get(&member).is_none_or(|&at| now < at + REPEATS_AFTER)
                }
                Standing::Down => now < self.node_started + CONNECTS_IN,
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);
    const OTHER: NodeId = NodeId(2);

    /// Only this node answers. `other` says how the other member stands after so many seconds, and it answers
    /// surveys if it `is_old`. Returns the last step, and after how many seconds it came.
    fn call(uptime: u64, is_old: bool, other: impl Fn(u64) -> Standing) -> (RollStep, u64) {
        let node_started = Instant::now();
        let start = node_started + Duration::from_secs(uptime);
        let (mut call, mut now) = (RollCall::new(node_started, start), start);
        loop {
            let seconds = (now - start).as_secs();
            match call.step(&[(ME, Standing::Direct), (OTHER, other(seconds))], now) {
                RollStep::Ask { doubtful } => {
                    assert_eq!(call.on_answer(ME), seconds == 0, "an answer counts once");
                    if is_old && doubtful == [OTHER] {
                        call.on_report(OTHER, now);
                    }
                }
                RollStep::Wait(until) => now = until,
                last => return (last, seconds),
            }
        }
    }

    #[test]
    fn nothing_waits_for_a_member_that_is_down_or_outdated() {
        for standing in [Standing::Down, Standing::Outdated] {
            assert_eq!(call(60, false, |_| standing), (RollStep::Done, 0));
        }
    }

    #[test]
    fn a_member_that_has_just_died_is_awaited_until_it_is_down() {
        let dies = |seconds| if seconds < 5 { Standing::Direct } else { Standing::Down };
        assert_eq!(call(60, false, dies), (RollStep::Done, 5));
    }

    #[test]
    fn a_member_that_stays_up_and_silent_is_an_error() {
        for standing in [Standing::Direct, Standing::Relayed] {
            assert_eq!(call(60, false, |_| standing), (RollStep::Silent(vec![OTHER]), 10));
        }
    }

    #[test]
    fn a_distant_member_that_answers_only_surveys_has_no_subscribers() {
        assert_eq!(call(60, true, |_| Standing::Relayed), (RollStep::Done, 2));
    }

    #[test]
    fn a_node_that_has_just_started_waits_for_its_connections() {
        assert_eq!(call(0, false, |_| Standing::Down), (RollStep::Done, 2));
    }
}
