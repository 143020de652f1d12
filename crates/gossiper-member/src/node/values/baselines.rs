//! Rule 6 of [the parent module](super): before a node gives up on messages that a peer has forgotten, the node waits
//! for that peer's values.

use std::time::Instant;

use gossiper_core::{NodeId, StreamDigest};

use super::offers::Offers;
use crate::node::context::Context;

/// The values that a peer had when it named messages as forgotten.
struct Baseline {
    peer: NodeId,
    since: Instant,
    /// The peer's offer. It is `None` if the node was still waiting for an offer, and empty once a fetch has replaced it.
    coverage: Option<Vec<StreamDigest>>,
    /// How many batches the log must show. A fetched batch ends the peer's offers before it takes effect.
    batches: u64,
}

/// The baselines that the node hasn't reached, with the oldest one first.
///
/// An offer that stays uncovered makes the node fetch from its peer, and stop asking for history. A baseline ends with that
/// fetch, with the connection, or when the history stops waiting.
#[derive(Default)]
pub(super) struct Baselines(Vec<Baseline>);

impl Baselines {
    /// A peer has named forgotten messages, and the node has fetched so many `batches`. Returns whether it must wait.
    pub(super) fn add(
        &mut self,
        cx: &Context,
        offers: &Offers,
        peer: NodeId,
        batches: u64,
    ) -> bool {
        let coverage = offers.newest_lead(peer).map(<[_]>::to_vec);
        let baseline = Baseline { peer, since: cx.now.at, coverage, batches };
        let is_open = !baseline.is_reached(cx, offers);
        self.0.extend(is_open.then_some(baseline));
        is_open
    }

    /// A peer has sent a whole batch, which is the last of so many `batches`. That peer's baselines now wait only until the
    /// log shows this batch. Later batches don't extend the wait, or constant writes would keep a baseline open.
    pub(super) fn on_fetched(&mut self, peer: NodeId, batches: u64) {
        for baseline in self.0.iter_mut().filter(|it| it.peer == peer) {
            if baseline.coverage.replace(Vec::new()).is_none_or(|earlier| !earlier.is_empty()) {
                baseline.batches = batches;
            }
        }
    }

    /// Drops the baselines that the node has reached.
    pub(super) fn settle(&mut self, cx: &Context, offers: &Offers) {
        self.0.retain(|baseline| !baseline.is_reached(cx, offers));
    }

    pub(super) fn oldest(&self) -> Option<Instant> {
        self.0.first().map(|baseline| baseline.since)
    }
}

impl Baseline {
    fn is_reached(&self, cx: &Context, offers: &Offers) -> bool {
        // A later offer lacks the streams that have retired meanwhile, which the node may never cover.
        let mut offered = self.coverage.as_deref().into_iter().chain(offers.newest_lead(self.peer));
        cx.log.batches_shown() >= self.batches && offered.any(|coverage| cx.log.covers(coverage))
    }
}
