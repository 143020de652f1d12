//! Whether a node is leaving.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use gossiper_core::NodeId;

use crate::format::packet::Custody;

/// A write was refused because its node is leaving.
#[derive(Debug, thiserror::Error)]
#[error("this node is leaving its cluster: write at another node")]
pub struct Leaving;

/// One attempt to leave. From [`Input::Depart`](super::Input::Depart) on, the node is no safe place for a copy, and
/// confirms nothing. It stays a member, and is as before once the host has dropped all clones.
#[derive(Clone, Debug)]
pub struct Departure(Arc<Attempt>);

#[derive(Debug, Default)]
struct Attempt {
    refuses_writes: bool,
    /// How many messages had arrived when the node heard of the attempt, and how it keeps them. It may have confirmed
    /// any of them.
    holdings: OnceLock<(usize, Custody)>,
    /// The peers that have sent a frame since [`Departure::take_heard`] last asked about them.
    heard: Mutex<BTreeSet<NodeId>>,
}

impl Attempt {
    fn heard(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Departure {
    /// The node confirms nothing to its clients, to a peer's clients, or to a peer that is leaving, too.
    #[must_use]
    pub fn refusing_writes() -> Self {
        Self(Arc::new(Attempt { refuses_writes: true, ..Attempt::default() }))
    }

    /// The node only stops confirming messages to a peer that is leaving. The application must stop its publishers.
    #[must_use]
    pub fn accepting_writes() -> Self {
        Self(Arc::default())
    }

    pub(super) fn refuses_writes(&self) -> bool {
        self.0.refuses_writes
    }

    /// Whether a log at which so many messages have arrived has all that the node may have confirmed.
    pub(super) fn is_covered_by(&self, arrived: usize) -> bool {
        self.0.holdings.get().is_some_and(|&(needed, _)| needed <= arrived)
    }

    /// Whether a peer with this custody keeps messages as durably as the node.
    pub(super) fn trusts(&self, peer: Custody) -> bool {
        self.0.holdings.get().is_some_and(|&(_, own)| peer >= own)
    }

    /// Whether a peer has sent a frame since the last call for that peer.
    pub(super) fn take_heard(&self, peer: NodeId) -> bool {
        self.0.heard().remove(&peer)
    }
}

/// The node's side of the attempts. There can be several, for example if an operator repeats the command.
#[derive(Default)]
pub(super) struct Departures(Vec<Weak<Attempt>>);

impl Departures {
    pub(super) fn begin(&mut self, departure: &Departure, arrived: usize, custody: Custody) {
        self.0.retain(|attempt| attempt.strong_count() > 0);
        self.0.push(Arc::downgrade(&departure.0));
        departure.0.holdings.get_or_init(|| (arrived, custody));
    }

    pub(super) fn on_frame(&self, from: NodeId) {
        for attempt in self.0.iter().filter_map(Weak::upgrade) {
            attempt.heard().insert(from);
        }
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.0.iter().any(|attempt| attempt.strong_count() > 0)
    }

    pub(super) fn refuses_writes(&self) -> bool {
        self.0.iter().filter_map(Weak::upgrade).any(|attempt| attempt.refuses_writes)
    }
}
