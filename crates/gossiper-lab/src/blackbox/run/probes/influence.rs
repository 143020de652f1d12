//! Watches whether probes influence the nodes after their trials.
//!
//! A trial misses a node that contacts its peers on a `read` only when it has something to resend. So
//! each later message is classified by what came just before it: a probe, another line, or nothing.
//! A message after nothing comes from a timer.

use gossiper_core::Instant;

use super::{Probes, REACTION};

/// A node gets another trial if it has contacted a peer after each of this many probes in a row.
const STREAK_MAX: u32 = 8;

/// The messages of all nodes that aren't replies, by what came just before them.
#[derive(Debug, Default)]
pub(super) struct Influence {
    after_probes: u64,
    after_nothing: u64,
}

/// The latest probes of one node after which the node has contacted a peer.
#[derive(Clone, Debug, Default)]
pub(super) struct Streak {
    length: u32,
    includes_latest: bool,
}

impl Influence {
    /// Whether the nodes may be using probes in place of a timer.
    pub(super) fn is_likely(&self) -> bool {
        self.after_probes > self.after_nothing
    }
}

impl Streak {
    pub(super) fn on_probe(&mut self) {
        if !std::mem::take(&mut self.includes_latest) {
            self.length = 0;
        }
    }
}

impl Probes {
    /// The node has sent a peer a message that isn't a reply.
    pub(in super::super) fn on_initiative(&mut self, node: usize, at: Instant) {
        let probed = &mut self.nodes[node];
        let is_probed = probed.is_asked || at <= probed.answered_at + REACTION;
        if is_probed && Some(probed.given_at) < probed.asked_at {
            self.influence.after_probes += 1;
            let streak = &mut probed.streak;
            let is_first = !std::mem::replace(&mut streak.includes_latest, true);
            // A slow node may still be forwarding a value that came before the probe.
            let has_news = !probed.offered.is_empty() || !probed.own.is_empty();
            streak.length += u32::from(is_first && !has_news);
            probed.is_tried &= streak.length < STREAK_MAX;
        } else if !is_probed && probed.given_at + REACTION < at {
            self.influence.after_nothing += 1;
        }
    }
}
