//! Decides how far a view believes its present node.

use std::time::Duration;

use tokio::time::Instant;

use super::ClusterIds;
use crate::remote::NodeState;

/// A node that catches up usually needs less time. After that, its values are better than none.
const CATCH_UP_WAIT: Duration = Duration::from_secs(2);
/// A node without `--join` that restarts empty takes itself for a whole cluster, with the empty nodes that
/// join it, until the others find it. If the view has seen more members, it doesn't trust such a node for
/// this long, even if the node learns of the others sooner. A node that knows of enough former members has merely
/// seen them leave. The cluster's ids prove nothing here, because an empty node derives the same ids from the secret.
const PROBATION: Duration = Duration::from_secs(10);

/// The state that a node reports about itself.
pub(super) struct Claim {
    pub(super) state: NodeState,
    pub(super) members: u64,
    pub(super) former_members: u64,
    pub(super) has_been_current: bool,
    pub(super) cluster: ClusterIds,
}

impl Default for Claim {
    /// Stands for a node that hasn't spoken yet.
    fn default() -> Self {
        Self {
            state: NodeState::Isolated,
            members: 0,
            former_members: 0,
            has_been_current: false,
            cluster: ClusterIds::default(),
        }
    }
}

#[derive(Default)]
pub(super) struct Trust {
    pub(super) claim: Claim,
    /// The node's values may be merged.
    pub(super) is_usable: bool,
    /// The node has caught up, and isn't on probation.
    pub(super) is_trusted: bool,
    /// The most members that a node has named since the last trusted one, including that node.
    members: u64,
    /// When the present pass began.
    began: Option<Instant>,
    lagging_since: Option<Instant>,
    /// It stays if the node finds more members, because their values come later.
    is_on_probation: bool,
}

impl Trust {
    /// The connection has ended.
    pub(super) fn forget_node(&mut self) {
        *self = Self { members: self.members, ..Self::default() };
    }

    /// The node sends all its values again.
    pub(super) fn begin_pass(&mut self) {
        (self.began, self.is_usable, self.is_trusted) = (None, false, false);
    }

    pub(super) fn claims_caught_up(&self) -> bool {
        self.claim.state == NodeState::CaughtUp
    }

    /// Returns whether the node is believed further than before.
    pub(super) fn judge(&mut self, now: Instant) -> bool {
        let (members, is_caught_up) = (self.claim.members, self.claims_caught_up());
        self.members = self.members.max(members);
        if members > 0 {
            self.began.get_or_insert(now);
        }
        let is_lagging = self.claim.state == NodeState::CatchingUp;
        self.lagging_since = is_lagging.then(|| self.lagging_since.unwrap_or(now));
        self.is_on_probation |=
            is_caught_up && members.saturating_add(self.claim.former_members) < self.members;
        let is_usable = self.usable_at().is_none_or(|at| now >= at);
        let is_trusted = is_caught_up && self.trusted_at().is_none_or(|at| now >= at);
        if is_trusted {
            self.members = members;
        }
        let has_grown = (is_usable && !self.is_usable) || (is_trusted && !self.is_trusted);
        (self.is_usable, self.is_trusted) = (is_usable, is_trusted);
        has_grown
    }

    /// When [`Self::judge`] will decide differently, without news from the node.
    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        let trusted_at = self.trusted_at().filter(|_| self.claims_caught_up() && !self.is_trusted);
        self.usable_at().filter(|_| !self.is_usable).or(trusted_at)
    }

    fn usable_at(&self) -> Option<Instant> {
        self.lagging_since.map(|since| since + CATCH_UP_WAIT)
    }

    fn trusted_at(&self) -> Option<Instant> {
        self.began.filter(|_| self.is_on_probation).map(|began| began + PROBATION)
    }
}
