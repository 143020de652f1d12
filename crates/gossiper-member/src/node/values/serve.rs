//! Answers the fetches of peers.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gossiper_core::NodeId;

use super::fetch::PART_MAX;
use super::{bounded, send};
use crate::format::values::{Exchange, Fetch, Part};
use crate::log::{Checkpoint, Export};
use crate::node::context::Context;

/// A peer that is behind by less than this is served without a look at all keys.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(30);
/// How many of the [awaited](Fetch::awaited) messages the node looks up.
const AWAITED_MAX: usize = 16;

struct Session {
    query: u64,
    /// The number of the next part.
    number: u64,
    export: Export,
}

/// The last fetch of each connected peer. Each part goes out once: a fetch that loses one begins again.
pub(super) struct Server {
    sessions: BTreeMap<NodeId, Session>,
    /// The older one comes first.
    checkpoints: [Checkpoint; 2],
    checkpointed: Instant,
}

impl Server {
    pub(super) fn new(cx: &Context) -> Self {
        let checkpoints = [Checkpoint::default(), cx.log.checkpoint()];
        Self { sessions: BTreeMap::new(), checkpoints, checkpointed: cx.now.at }
    }

    pub(super) fn tick(&mut self, cx: &Context) {
        if cx.now.at - self.checkpointed >= CHECKPOINT_EVERY {
            self.checkpoints.swap(0, 1);
            (self.checkpoints[1], self.checkpointed) = (cx.log.checkpoint(), cx.now.at);
        }
    }

    pub(super) fn on_disconnected(&mut self, peer: NodeId) {
        self.sessions.remove(&peer);
    }

    pub(super) fn on_fetch(&mut self, cx: &mut Context, from: NodeId, fetch: Fetch) {
        let Fetch { query, number, bytes, coverage, awaited } = fetch;
        let mut places = awaited.iter().take(AWAITED_MAX).filter_map(|&id| cx.core.place_of(id));
        if places.any(|place| cx.log.decides(place)) {
            // The peer repeats its request.
            return;
        }
        let is_new = number == 0 && self.sessions.get(&from).is_none_or(|it| it.query != query);
        if is_new && cx.peers.is_connected(from) {
            let export = Export::new(&coverage, &self.checkpoints);
            self.sessions.insert(from, Session { query, number, export });
        }
        let answer = match self.sessions.get_mut(&from) {
            Some(session) if (session.query, session.number) == (query, number) => {
                session.number += 1;
                let part = session.export.next_part(&cx.log, bytes.min(PART_MAX));
                Exchange::Part(Part { query, number, coverage: bounded(part.coverage), ..part })
            }
            _ => Exchange::Lost { query, number },
        };
        send(cx, from, answer);
    }
}
