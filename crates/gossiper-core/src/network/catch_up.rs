//! Sends a peer a long history.
//!
//! If the host keeps the payloads, a peer can lack gigabytes. They go out in their origins' order, with
//! several frames in flight. The peer answers each frame with a digest. The delay of these answers
//! sets the window, as in FAST TCP (Jin et al., 2004): it fills the link, but not the buffers in
//! which new values would have to wait.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use crate::link::FRAME_BYTES_MAX;
use crate::node::Node;
use crate::overlay::LARGE;
use crate::streams::{StreamId, by_id};
use crate::{Frame, Instant, NodeId, RumorId, StreamDigest};

/// Bounds for the bytes in flight. A frame has a quarter of them, or half of the least.
const WINDOW_MIN: usize = 16 << 10;
const WINDOW_MAX: usize = 8 << 20;
const WINDOW_START: usize = 128 << 10;
/// The window settles where round trips take this much longer than the fastest one. A new value
/// travels half of a round trip, so it is delayed by less than its usual time.
const DELAY: f64 = 1.4;
/// A round trip below this consists mostly of the work for its own window, so an average would justify
/// any window. A single such trip can be the fastest one.
const SHORT_TRIP: Duration = Duration::from_millis(5);

/// Round trips also vary for other reasons. A window of up to this many bytes per millisecond, and
/// at most a full frame, doesn't count as the cause of a delay.
const BYTES_PER_MS_MIN: usize = 4 << 10;
/// A peer that waits for its disk delays all frames in flight. More show that the path is slower.
const SLOW_ANSWERS_MAX: usize = 8;
/// After this many windows, the window shrinks for a moment, as in BBR. Otherwise, a slow first answer
/// would remain the fastest one, because the window keeps all later ones waiting.
const PROBE_AFTER: usize = 16;
/// A frame has at least this many bytes per stream in the digest that answers it.
const BYTES_PER_STREAM: usize = 256;

/// The first frame takes about this long at 100 kbit/s.
const FIRST_ANSWER: Duration = Duration::from_secs(3);

/// The data that is on its way to a peer that catches up.
#[derive(Debug)]
pub(crate) struct Transfer {
    /// The time, the last rumor, and the size of each frame.
    in_flight: VecDeque<(Instant, RumorId, usize)>,
    /// How far these frames have come in each stream.
    sent: BTreeMap<StreamId, u64>,
    window: usize,
    /// The smoothed round trip, and its lowest value.
    trip: Option<Duration>,
    fastest: Duration,
    /// How many answers in a row were slow although the window was small.
    slow_answers: usize,
    /// The bytes that have arrived since the last [probe](PROBE_AFTER).
    arrived: usize,
}

impl Transfer {
    fn new() -> Self {
        let (in_flight, sent) = Default::default();
        Self {
            in_flight,
            sent,
            window: WINDOW_START,
            trip: None,
            fastest: Duration::MAX,
            slow_answers: SLOW_ANSWERS_MAX,
            arrived: 0,
        }
    }

    /// The peer's digest shows which frames have arrived. Those that take too long are lost.
    fn on_digest(&mut self, has: impl Fn(RumorId) -> bool, now: Instant, timeout: Duration) {
        let last = self.in_flight.iter().rposition(|&(_, id, _)| has(id));
        if let (Some(last @ 1..), None) = (last, self.trip) {
            // The peer hasn't answered the first frame, because it was catching up with another node. This
            // may be seconds later, and must not pass for the fastest round trip.
            self.in_flight.drain(..=last);
        } else if let Some(last) = last {
            let sample = (now - self.in_flight[last].0).max(Duration::from_millis(1));
            let trip = *self.trip.insert(self.trip.map_or(sample, |trip| (3 * trip + sample) / 4));
            let harmless = BYTES_PER_MS_MIN.saturating_mul(sample.as_millis() as usize);
            self.slow_answers =
                if self.window < harmless.min(FRAME_BYTES_MAX) { self.slow_answers + 1 } else { 0 };
            if trip < self.fastest || self.slow_answers > SLOW_ANSWERS_MAX {
                self.fastest = trip;
            }
            if sample < SHORT_TRIP && trip < 4 * SHORT_TRIP {
                self.fastest = self.fastest.min(sample);
            }
            let bytes: usize = self.in_flight.drain(..=last).map(|frame| frame.2).sum();
            let change = bytes as f64 * (DELAY * self.fastest.div_duration_f64(sample) - 1.0);
            // An answer can seem far too fast, if another peer has sent the same rumors.
            let change = change.max(2.0 * change).min(bytes as f64);
            let mut window = self.window.saturating_add_signed(change as isize);
            self.arrived += bytes;
            if self.arrived > PROBE_AFTER * self.window {
                (window, self.arrived) = (window / 4, 0);
            }
            self.window = window.clamp(WINDOW_MIN, WINDOW_MAX);
        } else if let Some(&(sent, ..)) = self.in_flight.front()
            && now - sent > self.trip.map_or(FIRST_ANSWER, |it| it.max(timeout).saturating_mul(4))
        {
            // The frames may still be queued on a narrow link, so few of them are sent again.
            *self = Self { window: WINDOW_MIN, ..Self::new() };
        }
        if self.in_flight.is_empty() {
            self.sent.clear();
        }
    }

    fn has_room(&self) -> bool {
        self.in_flight.iter().map(|frame| frame.2).sum::<usize>() < self.window
    }

    fn on_sent(&mut self, frame: &Frame, now: Instant) {
        let ids = frame.rumors.iter().filter_map(|rumor| rumor.id);
        let bytes = frame.rumors.iter().map(|rumor| rumor.payload.size()).sum();
        self.in_flight.extend(ids.clone().next_back().map(|last| (now, last, bytes)));
        self.sent.extend(ids.map(|id| ((id.origin, id.incarnation), id.sequence)));
        for gone in &frame.forgotten {
            let sent = self.sent.entry((gone.origin, gone.incarnation)).or_default();
            *sent = gone.ranges().fold(*sent, |sent, (_, last)| sent.max(last));
        }
    }

    pub(crate) fn check_invariants(&self, peer: NodeId) {
        assert!(!self.in_flight.is_empty(), "the node keeps a finished transfer to {peer}");
        let window = self.window;
        assert!((WINDOW_MIN..=WINDOW_MAX).contains(&window), "{peer} has a window of {window}");
    }
}

/// Whether a digest has this sequence number.
fn lists(digest: &StreamDigest, sequence: u64) -> bool {
    let next = digest.beyond.partition_point(|&(_, last)| last < sequence);
    sequence <= digest.upto || digest.beyond.get(next).is_some_and(|&(first, _)| first <= sequence)
}

impl Node {
    /// Answers a digest, if the host keeps the payloads. For `own`, see
    /// [`send_missing`](Self::send_missing).
    pub(crate) fn transfer(&mut self, own: StreamId, theirs: &[StreamDigest]) {
        let (to, theirs) = (own.0, by_id(theirs));
        let has = |id: RumorId| {
            let their = theirs.get(&(id.origin, id.incarnation));
            their.is_some_and(|their| lists(their, id.sequence))
        };
        if let Some(link) = self.links.get_mut(&to) {
            let id_of = |value| self.store.name(value).map(|name| self.streams.id_of(name));
            link.on_digest(|value| id_of(value).is_some_and(has));
        }
        let awaited = self.take_awaited(to, has);
        // Without rounds, no later digest would ask for a value that fails to arrive.
        let awaited = self.next_round().is_some().then_some(awaited);
        let mut transfer = self.transfers.remove(&to).unwrap_or_else(Transfer::new);
        transfer.on_digest(has, self.now, self.config.ack_timeout);
        transfer.sent.insert(own, u64::MAX);
        let size = (transfer.window / 4).clamp(WINDOW_MIN / 2, FRAME_BYTES_MAX);
        let size = size.max(theirs.len() * BYTES_PER_STREAM).min(WINDOW_MAX / 2);
        let mut lacking = self.streams.lacking_in_order(&theirs, &transfer.sent).peekable();
        // A busy link still carries older values, because the peer holds newer ones back for them.
        let busy = self.links.get(&to).filter(|link| link.is_busy());
        let end = busy.and_then(|link| link.under_way().first().copied());
        let may_go = |value, id| {
            let is_awaited =
                self.is_large(value) && awaited.as_ref().is_some_and(|names| names.cover(id));
            end.is_none_or(|end| value < end) && !is_awaited
        };
        let mut frames = Vec::new();
        while transfer.has_room()
            && let Some(mut frame) = self.next_part(to, &mut lacking, size, may_go)
        {
            // The answer to the last one of several frames shows whether anything was left out.
            frame.asks |= !transfer.in_flight.is_empty() && !frame.rumors.is_empty();
            if frame.asks {
                transfer.on_sent(&frame, self.now);
            }
            frames.push(frame);
        }
        drop(lacking);
        debug_assert!(
            frames.len() <= 1 || !transfer.in_flight.is_empty(),
            "the window of {to} counts none of its frames"
        );
        let rumors = frames.iter().flat_map(|frame| &frame.rumors);
        let large = Vec::from_iter(rumors.filter(|rumor| rumor.payload.size() >= LARGE));
        if !large.is_empty() {
            let bytes = large.iter().map(|rumor| rumor.payload.size()).sum();
            self.announce(to, bytes, large.iter().filter_map(|rumor| rumor.id).collect());
        }
        frames.iter().for_each(|frame| self.note_trouble(frame));
        frames.into_iter().for_each(|frame| self.send_unnumbered(to, frame));
        if !transfer.in_flight.is_empty() {
            self.transfers.insert(to, transfer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends one frame after another, which take these round trips. Returns the window after each.
    fn windows(trips_ms: &[u64]) -> Vec<usize> {
        let (mut transfer, mut now) = (Transfer::new(), Instant::START);
        let id = RumorId { origin: NodeId(0), incarnation: 1, sequence: 1 };
        let window_after = |&trip_ms: &u64| {
            transfer.in_flight.push_back((now, id, WINDOW_MIN));
            now = now + Duration::from_millis(trip_ms);
            transfer.on_digest(|_| true, now, Duration::from_millis(500));
            transfer.window
        };
        trips_ms.iter().map(window_after).collect()
    }

    /// Otherwise, the window would grow until new values wait behind megabytes of history.
    #[test]
    fn on_a_local_network_one_quick_answer_shows_that_the_others_have_waited_in_a_queue() {
        assert!(windows(&[10, 4, 4, 4, 4])[1..].is_sorted_by(|a, b| a < b));
        assert!(windows(&[10, 1, 4, 4, 4])[1..].is_sorted_by(|a, b| a > b));
    }

    /// Another peer may have sent the same rumors earlier.
    #[test]
    fn on_a_long_path_one_quick_answer_does_not_shrink_the_window() {
        assert!(windows(&[100, 1, 80, 80, 80]).is_sorted_by(|a, b| a < b));
    }

    /// Enough steady answers to bring the window to a size at which it counts as the cause of a delay.
    const WARM_UP: [u64; 12] = [100; 12];

    /// Returns the window before and after each of the round trips that follow the `earlier` ones.
    fn steps(earlier: &[u64], trips_ms: &[u64]) -> Vec<(usize, usize)> {
        let windows = windows(&[earlier, trips_ms].concat());
        windows[earlier.len() - 1..].windows(2).map(|pair| (pair[0], pair[1])).collect()
    }

    #[test]
    fn the_window_settles_where_answers_take_a_little_longer_than_the_fastest() {
        let change_in_frames = |trip_ms| {
            let (before, after) = steps(&WARM_UP, &[trip_ms])[0];
            (after as f64 - before as f64) / WINDOW_MIN as f64
        };
        let changes @ [too_fast, fastest, busy, queued, slow] =
            [1, 100, 130, 150, 300].map(change_in_frames);
        assert!(busy > 0.0 && queued < 0.0 && slow < queued, "{changes:?}");
        // So the window at most doubles in one round trip, and it nearly does on an idle path.
        assert!(too_fast <= 1.0 && fastest > 0.7, "{changes:?}");
        assert_eq!(windows(&[100; 1_000]).last(), Some(&(8 << 20)));
    }

    #[test]
    fn when_the_path_has_become_faster_the_earlier_round_trips_count_as_a_queue() {
        let (before, after) = steps(&[[400; 20], [100; 20]].concat(), &[400])[0];
        assert!(after < before);
    }

    #[test]
    fn a_few_late_answers_are_a_queue_and_many_at_a_small_window_are_a_slower_path() {
        let steps = steps(&[100; 40], &[400; 80]);
        let shrinking = steps.iter().take_while(|(before, after)| after < before);
        let at_small_window = shrinking.filter(|&&(before, _)| before < FRAME_BYTES_MAX);
        assert_eq!(at_small_window.count(), SLOW_ANSWERS_MAX, "{steps:?}");
        assert!(steps.last().is_some_and(|(before, after)| before < after), "{steps:?}");
    }

    #[test]
    fn a_settled_window_shrinks_for_a_moment_after_many_round_trips() {
        let steps = steps(&WARM_UP, &[139; 400]);
        let drops = steps.iter().zip(0..).filter(|((before, after), _)| after < before);
        let [(&(before, after), frames)] = Vec::from_iter(drops)[..] else { panic!("{steps:?}") };
        assert!((before / 5..before / 2).contains(&after), "from {before} to {after}");
        assert!(frames * WINDOW_MIN > 10 * before, "after {frames} frames");
    }

    #[test]
    fn a_first_answer_that_covers_several_frames_does_not_measure_the_path() {
        let mut transfer = Transfer::new();
        let id = RumorId { origin: NodeId(0), incarnation: 1, sequence: 1 };
        transfer.in_flight.extend([(Instant::START, id, WINDOW_START); 2]);
        transfer.on_digest(|_| true, Instant::START + FIRST_ANSWER, Duration::ZERO);
        assert_eq!((transfer.trip, transfer.has_room()), (None, true));
    }
}
