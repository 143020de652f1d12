//! Fetches the changes that decide a peer's keys, batch after batch.
//!
//! In memory and on disk, an open batch takes at most twice the newest changes of the keys that it names, and one
//! part. Beyond that, the log drops the batch's replaced values, and compaction frees their space.

use std::mem;
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, RumorId, StreamDigest};

use super::{bounded, send};
use crate::format::packet::Packet;
use crate::format::values::{Body, Change, Exchange, Fetch, Part};
use crate::log::write::commit::{GROUP_BYTES, Task};
use crate::log::write::previews::Step;
use crate::model::id_set::IdSet;
use crate::node::context::Context;

/// The least and the most bytes in a part, and those of the first one.
const PART_MIN: u64 = 8 << 10;
pub(super) const PART_MAX: u64 = GROUP_BYTES as u64;
const PART_FIRST: u64 = 32 << 10;
/// New messages wait behind a part. So parts grow while they take less than the first time, and shrink when
/// they take more than the second. Both times include the round trip, so a distant peer has longer [`thresholds`].
const FAST: Duration = Duration::from_millis(400);
const SLOW: Duration = Duration::from_secs(1);
/// A longer round trip counts as this one, because it comes from a queue rather than from the distance. A link over a
/// geostationary satellite has about 600 ms.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);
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
    pub(super) fn new(cx: &mut Context, peer: NodeId) -> Self {
        Self {
            peer,
            query: cx.next_query(),
            number: 0,
            bytes: PART_FIRST,
            turn: Turn::Pausing { until: cx.now.at },
            has_changes: false,
            coverage: Vec::new(),
            unreadable: Vec::new(),
        }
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

    /// Sends the next request or repeats the last one, if that is due. With `yields`, the request names the
    /// [messages on their way](Fetch::awaited).
    pub(super) fn resume(&mut self, cx: &mut Context, yields: bool) {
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
        let awaited = if yields { cx.core.awaited_bulk(cx.core_now()) } else { Vec::new() };
        let request = Exchange::Fetch(Fetch { query, number, bytes, coverage, awaited });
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
        part: Part,
        round_trip: Duration,
    ) -> Fetched {
        let (now, Part { changes, is_last, coverage, .. }) = (cx.now.at, part);
        if let Turn::Asked { since, .. } = self.turn {
            self.bytes = next_size(self.bytes, now - since, round_trip, is_last);
        }
        self.number += 1;
        self.turn = Turn::Pausing { until: if is_last { now + PAUSE } else { now } };
        self.take_changes(cx, changes);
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

    fn take_changes(&mut self, cx: &mut Context, changes: Vec<Change>) {
        let mut readable = Vec::with_capacity(changes.len());
        for Change { id, body } in changes {
            match body {
                Body::Record(record) => {
                    cx.settle();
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

/// [`FAST`] and [`SLOW`] for a peer at this distance.
///
/// QUIC spreads a full congestion window over about one round trip, so a part takes two round trips even on a link with
/// room for more. Two and a half leave a margin. If the link is the limit after all, the doubled part takes less than four.
fn thresholds(round_trip: Duration) -> (Duration, Duration) {
    let round_trip = round_trip.min(ROUND_TRIP_MAX);
    (FAST.max(round_trip * 5 / 2), SLOW.max(round_trip * 4))
}

/// Whether this round trip is long enough to affect the size of parts.
pub(super) fn is_distant(round_trip: Duration) -> bool {
    thresholds(round_trip) != (FAST, SLOW)
}

/// The size of the next part, after one of up to `bytes` has arrived `time` after its request. The last part of a batch
/// may be nearly empty, so it doesn't show that the link can carry more.
fn next_size(bytes: u64, time: Duration, round_trip: Duration, is_last: bool) -> u64 {
    let (fast, slow) = thresholds(round_trip);
    if time > slow {
        (bytes / 2).max(PART_MIN)
    } else if time < fast && !is_last {
        (bytes * 2).min(PART_MAX)
    } else {
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_fast_or_slow_by_fixed_times_or_by_the_capped_round_trip() {
        let ms = Duration::from_millis;
        for (round_trip, fast, slow) in
            [(0, 400, 1_000), (160, 400, 1_000), (300, 750, 1_200), (9_000, 2_500, 4_000)]
        {
            let after = |time| next_size(PART_FIRST, ms(time), ms(round_trip), false);
            let expected = [2 * PART_FIRST, PART_FIRST, PART_FIRST, PART_FIRST / 2];
            assert_eq!([fast - 1, fast, slow, slow + 1].map(after), expected, "at {round_trip} ms");
            assert_eq!(is_distant(ms(round_trip)), round_trip > 160);
        }
    }

    #[test]
    fn parts_keep_their_bounds_and_do_not_grow_after_the_last_one() {
        let zero = Duration::ZERO;
        assert_eq!(next_size(PART_MAX, zero, zero, false), PART_MAX);
        assert_eq!(next_size(PART_MIN, 2 * SLOW, zero, false), PART_MIN);
        assert_eq!(next_size(PART_FIRST, zero, zero, true), PART_FIRST);
    }
}
