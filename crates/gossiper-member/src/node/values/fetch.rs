//! Fetches the changes that decide a peer's keys, batch after batch.

use std::mem;
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, RumorId, StreamDigest};

use super::{bounded, send};
use crate::format::packet::Packet;
use crate::format::values::{Body, Change, Exchange, Fetch, Part};
use crate::log::write::commit::{GROUP_BYTES, Task};
use crate::log::write::previews::Step;
use crate::model::id_set::IdSet;
use crate::node::admission::Admission;
use crate::node::context::Context;

/// The least and the most bytes in a part, and those of the first one.
const PART_MIN: u64 = 8 << 10;
pub(super) const PART_MAX: u64 = GROUP_BYTES as u64;
const PART_FIRST: u64 = 32 << 10;
/// New messages wait behind a part. So parts grow while they take less than the first time, and shrink when
/// they take more than the second.
const FAST: Duration = Duration::from_millis(400);
const SLOW: Duration = Duration::from_secs(1);
/// The pause between two batches. A new change takes up to this much longer while history arrives.
const PAUSE: Duration = Duration::from_millis(50);
/// After this time, the node asks whether a request or its answer was lost.
const REPEATS_AFTER: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
enum Turn {
    /// The next part is on its way.
    Asked {
        since: Instant,
        repeats_at: Instant,
    },
    Pausing {
        until: Instant,
    },
}

/// A fetch from one peer. It asks for one part at a time, and passes the changes to the log as previews.
///
/// There is at most one fetch, because the log has one open batch. Its owner must [`end`](Self::end) it.
pub(super) struct Fetcher {
    pub(super) peer: NodeId,
    query: u64,
    /// The number of the next part, and its size.
    number: u64,
    bytes: u64,
    turn: Turn,
    /// Whether the open batch has changes.
    has_changes: bool,
    /// The coverage that the peer has named for the open batch.
    coverage: Vec<StreamDigest>,
    /// The peer can't read these changes, so its word doesn't count for them.
    unreadable: Vec<RumorId>,
}

/// The result of a part.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fetched {
    /// The batch goes on.
    More,
    /// The batch is complete, and the log has got a [`Step::Commit`].
    Committed,
    /// The batch is complete, and had no news.
    Nothing,
}

impl Fetcher {
    pub(super) fn begin(cx: &mut Context, peer: NodeId) -> Self {
        let mut fetcher = Self {
            peer,
            query: cx.next_query(),
            number: 0,
            bytes: PART_FIRST,
            turn: Turn::Pausing { until: cx.now.at },
            has_changes: false,
            coverage: Vec::new(),
            unreadable: Vec::new(),
        };
        fetcher.resume(cx);
        fetcher
    }

    pub(super) fn end(self, cx: &mut Context) {
        if self.has_changes {
            cx.batch.tasks.push(Task::Preview(Step::Abort));
        }
    }

    /// Whether this is the part that it waits for.
    pub(super) fn awaits(&self, from: NodeId, query: u64, number: u64) -> bool {
        (from, query, number) == (self.peer, self.query, self.number)
    }

    pub(super) fn next_wakeup(&self) -> Instant {
        match self.turn {
            Turn::Asked { repeats_at: at, .. } | Turn::Pausing { until: at } => at,
        }
    }

    /// Sends the next request or repeats the last one, if that is due.
    pub(super) fn resume(&mut self, cx: &mut Context) {
        let now = cx.now.at;
        if now < self.next_wakeup() {
            return;
        }
        let since = match self.turn {
            Turn::Asked { since, .. } => since,
            Turn::Pausing { .. } => now,
        };
        self.turn = Turn::Asked { since, repeats_at: now + REPEATS_AFTER };
        let coverage = if self.number == 0 { bounded(cx.log.coverage()) } else { Vec::new() };
        let Self { query, number, bytes, .. } = *self;
        let request = Exchange::Fetch(Fetch { query, number, bytes, coverage });
        // The next part may arrive while the disk writes this one, but none piles up before it.
        if cx.backlog.bytes() > GROUP_BYTES {
            cx.batch.packets.push((self.peer, Packet::Values(request)));
        } else {
            send(cx, self.peer, request);
        }
    }

    pub(super) fn on_part(
        &mut self,
        cx: &mut Context,
        admission: &mut Admission,
        part: Part,
    ) -> Fetched {
        let (now, Part { changes, is_last, coverage, .. }) = (cx.now.at, part);
        if let Turn::Asked { since, .. } = self.turn {
            if now - since > SLOW {
                self.bytes = (self.bytes / 2).max(PART_MIN);
            } else if now - since < FAST && !is_last {
                self.bytes = (self.bytes * 2).min(PART_MAX);
            }
        }
        self.number += 1;
        self.turn = Turn::Pausing { until: if is_last { now + PAUSE } else { now } };
        self.take_changes(cx, admission, changes);
        if !coverage.is_empty() {
            self.coverage = coverage;
        }
        if !is_last {
            return Fetched::More;
        }
        if !mem::take(&mut self.has_changes) && self.coverage.is_empty() {
            return Fetched::Nothing;
        }
        let mut vouched = IdSet::from_iter(&mem::take(&mut self.coverage));
        for &id in &self.unreadable {
            vouched.remove(id);
        }
        cx.batch.tasks.push(Task::Preview(Step::Commit(vouched.digests())));
        Fetched::Committed
    }

    fn take_changes(&mut self, cx: &mut Context, admission: &mut Admission, changes: Vec<Change>) {
        let mut readable = Vec::with_capacity(changes.len());
        for Change { id, body } in changes {
            match body {
                Body::Record(record) => {
                    admission.on_delivered(cx, &record);
                    readable.push((id, record));
                }
                Body::Stored(_) | Body::Unreadable => self.unreadable.push(id),
            }
        }
        if !readable.is_empty() {
            self.has_changes = true;
            cx.batch.push_previews(readable);
        }
    }
}
