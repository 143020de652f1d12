//! When gossip rounds take place, and what the node remembers between them.

use core::time::Duration;

use crate::Instant;

/// After the tree has failed, no round is skipped for this many intervals. A guess.
const TROUBLED_ROUNDS: u32 = 5;

/// While all is well, one round in this many takes place, and in a quiet cluster even fewer. If a
/// neighbor is another program or dead, rounds become as rare as this, but no rarer. A guess.
const WELL_ROUNDS: u64 = 20;

/// For each period of this many intervals without a new value, a node skips one more round on
/// average. A guess: with 1, it took minutes to notice a relay that had stopped forwarding.
const CALM_ROUNDS: u32 = 4;

/// The timer of the gossip rounds, and the tree's last failure, after which rounds are frequent.
#[derive(Debug)]
pub(crate) struct Schedule {
    /// When the last timed round was due.
    last_round: Instant,
    /// How many values the node had at the last two timed rounds, the earlier one first.
    known_at_rounds: (usize, usize),
    tree_failed_at: Option<Instant>,
}

impl Schedule {
    pub(crate) fn new(now: Instant) -> Self {
        Self { last_round: now, known_at_rounds: (0, 0), tree_failed_at: None }
    }

    pub(crate) fn next_round(&self, interval: Duration) -> Instant {
        self.last_round + interval
    }

    /// A timed round is due, whether it takes place or not. The node has had `known` values so far.
    pub(crate) fn on_round(&mut self, now: Instant, known: usize) {
        self.last_round = now;
        self.known_at_rounds = (self.known_at_rounds.1, known);
    }

    /// How many of its values the node has had for at least one whole interval.
    pub(crate) fn settled(&self) -> usize {
        self.known_at_rounds.0
    }

    /// The tree may have missed a node. For example, a neighbor has fallen silent, or gossip has
    /// brought a value before the tree.
    pub(crate) fn on_tree_failure(&mut self, now: Instant) {
        self.tree_failed_at = Some(now);
    }

    /// Whether the tree has failed recently.
    pub(crate) fn is_troubled(&self, now: Instant, interval: Duration) -> bool {
        self.tree_failed_at.is_some_and(|at| now - at <= interval.saturating_mul(TROUBLED_ROUNDS))
    }
}

/// How far a node trusts its tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Trust {
    /// The tree has failed recently, or could have failed without a sign.
    Troubled,
    /// A neighbor is another program, or hasn't sent its summary.
    Unconfirmed,
    /// All neighbors answer, and would bypass a failed uplink of this node.
    Well,
    /// All neighbors answer, but no other node would notice if this node lost its uplink.
    WellOnItsOwn,
}

impl Trust {
    /// Returns n, if one timed round in n takes place. The node has `peers` peers, and has learned no
    /// value for `quiet`.
    pub(crate) fn one_round_in(self, quiet: Duration, interval: Duration, peers: usize) -> u64 {
        let calm = (quiet.as_nanos() / interval.saturating_mul(CALM_ROUNDS).as_nanos()) as u64;
        let one_in = match self {
            Self::Troubled => 1,
            Self::Unconfirmed => calm.min(WELL_ROUNDS),
            Self::Well => calm.max(WELL_ROUNDS.min(peers as u64)),
            Self::WellOnItsOwn => WELL_ROUNDS,
        };
        one_in.max(1)
    }
}
