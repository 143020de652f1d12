//! One reliable link to a neighbor. It knows nothing about trees.
//!
//! Frames are numbered. Every frame acknowledges all frames that have arrived from the other end,
//! so there is rarely a need for separate acknowledgements. Values in a lost frame go out again.
//! [`Link::next`] says both when a link needs attention and why.

mod due;
mod flow;
mod invariants;
mod plain;
mod progress;
mod rtt;
mod silence;
mod window;

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

pub(crate) use self::due::{Due, Rates, Surroundings};
use self::flow::Flow;
use self::plain::Plain;
use self::progress::Progress;
pub(crate) use self::progress::{Oldest, Pace, STALL_MAX};
pub(crate) use self::rtt::Rtt;
use self::window::{BEYOND_MAX, Window};
use crate::store::ValueIx;
use crate::{Acked, Frame, Instant, NodeId, Summary};

/// How many values may wait for a link. Beyond that, the oldest is left to a digest.
const OWED_MAX: usize = 8_192;

/// How many rumors, and how many bytes of payload, fit into one frame.
pub(crate) const FRAME_RUMORS_MAX: usize = 8_192;
pub(crate) const FRAME_BYTES_MAX: usize = 256 << 10;

/// How many plain messages may be in flight to a neighbor that may understand frames. The course
/// expects the first four values at once.
pub(crate) const PLAIN_MAX: usize = 12;

/// The node probes a suspect again after this part of the time that it has been silent, but at most
/// after [`PROBE_MAX`]. If half of a large cluster dies, 8 instead of 4 costs every live node a fifth
/// more messages one minute later, and finds neighbors that are back no sooner.
const PROBE_PART: u32 = 4;
const PROBE_MAX: Duration = Duration::from_secs(60);

/// A frame in flight.
#[derive(Debug)]
struct Sent {
    number: u64,
    at: Instant,
    values: Vec<ValueIx>,
    /// The values that it carried until it timed out. They go out again, unless its acknowledgement
    /// comes first. Otherwise, a round trip that exceeds the time-out would repeat them forever.
    overdue: Vec<ValueIx>,
    /// How many bytes of payload the values have.
    bytes: usize,
    has_digest: bool,
    /// The neighbor acknowledges this frame at once.
    asks: bool,
}

/// Frames and values for the neighbor.
#[derive(Debug, Default)]
struct Outbound {
    /// Values that wait for the next frame.
    owed: BTreeSet<ValueIx>,
    /// Direct deliveries that have timed out. They go out again once the suspect answers.
    missed: BTreeSet<ValueIx>,
    in_flight: VecDeque<Sent>,
    /// How many values are in flight.
    awaited: usize,
    flow: Flow,
    last_number: u64,
    /// When a frame last asked for an acknowledgement.
    asked: Instant,
}

impl Outbound {
    /// Recounts the values and bytes in flight.
    fn count(&mut self) {
        self.awaited = self.in_flight.iter().map(|sent| sent.values.len()).sum();
        self.flow.bytes = self.in_flight.iter().map(|sent| sent.bytes).sum();
    }
}

/// Frames from the neighbor.
#[derive(Debug, Default)]
struct Inbound {
    /// The neighbor's incarnation; `None` until its first frame.
    incarnation: Option<u64>,
    window: Window,
    /// When the newest numbered frame arrived.
    arrived: Instant,
    /// When the oldest frame arrived that this node hasn't acknowledged.
    unacked_since: Option<Instant>,
    /// The neighbor wants an answer at once.
    is_asked: bool,
}

/// Whether the neighbor answers.
#[derive(Debug, Default)]
struct Health {
    heard: Instant,
    /// When the neighbor last acknowledged a frame.
    answered: Option<Instant>,
    /// When a first acknowledgement was overdue and everything was sent again.
    struck: Option<Instant>,
    suspect: Option<Suspect>,
    rtt: Option<Rtt>,
}

#[derive(Clone, Copy, Debug)]
struct Suspect {
    since: Instant,
    next_probe: Instant,
    /// Whether its probes carry a digest, and it gets another once it answers.
    is_compared: bool,
}

/// Whether both ends hold the same values.
#[derive(Debug, Default)]
struct Sync {
    /// The neighbor's latest summary.
    told: Option<Summary>,
    /// The neighbor's latest uplink.
    uplink: Option<NodeId>,
    /// The number of the frame that brought that uplink.
    told_in: u64,
    /// The uplink in the last frame to the neighbor.
    announced: Announced,
    /// The link is in doubt, so a digest must go out.
    owes_digest: bool,
    /// Some values were left to a digest, which the neighbor hasn't acknowledged yet.
    has_skipped: bool,
    /// When the last digest went out.
    showed: Instant,
}

/// The uplink that a neighbor has been told.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Announced {
    #[default]
    Nothing,
    Uplink(Option<NodeId>),
}

/// One end of a link.
#[derive(Debug, Default)]
pub(crate) struct Link {
    out: Outbound,
    inbound: Inbound,
    health: Health,
    sync: Sync,
    progress: Progress,
    pub(crate) plain: Plain,
    /// Whether this node compares what it holds with the neighbor: the neighbor is its uplink, or
    /// doesn't relay, or has bypassed a suspect.
    pub(crate) compares: bool,
    /// In the pure tree, the latest node that has delivered a value directly from behind this neighbor.
    pub(crate) bypassed_by: Option<NodeId>,
}

/// News about a link from a frame.
#[derive(Debug, Default)]
pub(crate) struct Heard {
    /// The values that the neighbor has acknowledged with this frame.
    pub(crate) held: Vec<ValueIx>,
    /// The neighbor was a suspect and has answered.
    pub(crate) is_back: bool,
    /// The neighbor has restarted or has another uplink.
    pub(crate) has_moved: bool,
    /// This is the first frame that says anything about its uplink.
    pub(crate) is_first: bool,
    /// A new measurement of the round trip.
    pub(crate) round_trip: Option<Duration>,
}

/// Whether an acknowledgement includes the frame with this number.
fn covers(acked: &Acked, number: u64) -> bool {
    // Only a hostile node sends more ranges.
    let mut beyond = acked.beyond.iter().take(BEYOND_MAX);
    number <= acked.upto || beyond.any(|&(first, last)| (first..=last).contains(&number))
}

impl Link {
    /// Creates a link whose first frame has the number `last` + 1. That must be higher than any
    /// number on an earlier link to the same neighbor, or this neighbor would ignore the frames.
    pub(crate) fn new(last: u64, rates: &Rates) -> Self {
        let flow = Flow::new(rates.frame_bytes);
        Self { out: Outbound { last_number: last, flow, ..Outbound::default() }, ..Self::default() }
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.health.suspect.is_some()
    }

    /// The neighbor's latest uplink.
    pub(crate) fn uplink(&self) -> Option<NodeId> {
        self.sync.uplink
    }

    /// Whether the neighbor has announced that it has no uplink.
    pub(crate) fn is_root(&self) -> bool {
        self.sync.told_in > 0 && self.sync.uplink.is_none()
    }

    pub(crate) fn announced(&self) -> Announced {
        self.sync.announced
    }

    pub(crate) fn on_announced(&mut self, uplink: Option<NodeId>) {
        self.sync.announced = Announced::Uplink(uplink);
    }

    pub(crate) fn suspect_since(&self) -> Option<Instant> {
        self.health.suspect.map(|suspect| suspect.since)
    }

    /// When the neighbor last acknowledged a frame.
    pub(crate) fn answered(&self) -> Option<Instant> {
        self.health.answered
    }

    /// The neighbor's latest summary.
    pub(crate) fn told(&self) -> Option<Summary> {
        self.sync.told
    }

    /// How many values await an acknowledgement.
    pub(crate) fn awaited(&self) -> usize {
        self.out.awaited + self.plain.len()
    }

    pub(crate) fn bytes_in_flight(&self) -> usize {
        self.out.flow.bytes
    }

    pub(crate) fn is_busy(&self) -> bool {
        !self.out.owed.is_empty() && !self.out.flow.has_room(0)
    }

    /// Lets all values go out, no matter how much is in flight.
    pub(crate) fn send_everything(&mut self) {
        self.out.flow.lift();
    }

    pub(crate) fn owes_values(&self) -> bool {
        !self.out.owed.is_empty()
    }

    /// The value that leaves next.
    pub(crate) fn first_owed(&self) -> Option<ValueIx> {
        self.out.owed.first().copied()
    }

    /// Adds a value to the next frame. A suspect gets a digest instead once it is back.
    pub(crate) fn owe(&mut self, value: ValueIx) {
        if !self.is_suspect() {
            self.enqueue(value);
        }
    }

    /// Adds a value to the next frame, even for a suspect.
    pub(crate) fn enqueue(&mut self, value: ValueIx) {
        if self.out.owed.insert(value) && self.out.owed.len() > OWED_MAX {
            self.out.owed.pop_first();
            self.skip_values();
        }
    }

    /// The values on their way to the neighbor, sorted.
    pub(crate) fn under_way(&self) -> Vec<ValueIx> {
        let in_flight = self.out.in_flight.iter().flat_map(|sent| &sent.values);
        let mut values: Vec<ValueIx> = in_flight.chain(&self.out.owed).copied().collect();
        values.extend(self.plain.values());
        values.sort_unstable();
        values
    }

    /// The values that wait for the next frames, in their order.
    pub(crate) fn owed(&self) -> impl Iterator<Item = ValueIx> {
        self.out.owed.iter().copied()
    }

    /// The first value of the oldest frame in flight that has any.
    pub(crate) fn first_in_flight(&self) -> Option<ValueIx> {
        self.out.in_flight.iter().find_map(|sent| sent.values.first().copied())
    }

    /// The values of each frame that has left at this time.
    pub(crate) fn sent_at(&self, now: Instant) -> impl Iterator<Item = &[ValueIx]> {
        let latest = self.out.in_flight.iter().rev().take_while(move |sent| sent.at == now);
        latest.map(|sent| &sent.values[..])
    }

    /// The neighbor holds this value, so it needn't get it.
    pub(crate) fn on_holder(&mut self, value: ValueIx) {
        self.out.owed.remove(&value);
        self.out.missed.remove(&value);
    }

    /// The neighbor has shown which values it holds. Those must not delay the ones that it lacks.
    pub(crate) fn on_digest(&mut self, holds: impl Fn(ValueIx) -> bool) {
        self.out.owed.retain(|&value| !holds(value));
    }

    /// The two ends may hold different values, so the neighbor must get a digest.
    pub(crate) fn schedule_digest(&mut self) {
        self.sync.owes_digest = true;
    }

    /// The neighbor has not been able to read a digest so far.
    pub(crate) fn show_at_once(&mut self) {
        (self.sync.owes_digest, self.sync.showed) = (true, Instant::START);
    }

    /// The neighbor must get a frame soon, even an empty one.
    pub(crate) fn answer_soon(&mut self) {
        self.inbound.is_asked = true;
    }

    /// A frame of any kind has brought the neighbor's summary.
    pub(crate) fn on_told(&mut self, incarnation: u64, summary: Summary) {
        if self.inbound.incarnation != Some(incarnation) {
            self.on_start(incarnation);
        }
        self.sync.told = Some(summary);
    }

    /// A message of any kind has arrived.
    pub(crate) fn on_heard(&mut self, now: Instant) {
        self.health.heard = now;
    }

    /// A frame has arrived on the link. The caller handles its rumors, its summary, and its digest.
    /// `own` is this node's incarnation.
    pub(crate) fn on_frame(
        &mut self,
        now: Instant,
        rates: &Rates,
        own: u64,
        frame: &Frame,
    ) -> Heard {
        let mut heard = Heard::default();
        if self.inbound.incarnation != Some(frame.incarnation) {
            heard.has_moved = true;
            self.on_start(frame.incarnation);
        }
        let is_numbered = frame.is_numbered();
        let report_at = now + rates.reorder;
        self.inbound.window.on_frame(frame.number, frame.floor, is_numbered, report_at);
        if is_numbered {
            self.inbound.arrived = now;
            self.inbound.unacked_since.get_or_insert(now);
            self.inbound.is_asked |= frame.asks;
        }
        if frame.number >= self.sync.told_in {
            heard.has_moved |= self.sync.uplink != frame.uplink;
            heard.is_first = self.sync.told_in == 0;
            self.sync.told_in = frame.number;
            self.sync.uplink = frame.uplink;
        }
        let acked = frame.acked.as_ref().filter(|acked| acked.incarnation == own);
        let pace = acked.and_then(|acked| self.measure(now, acked));
        if let Some(acked) = acked
            && let Some((newest, held)) = self.on_acked(acked, rates)
        {
            let sample = (now - newest).saturating_sub(acked.delay);
            self.progress.on_carried(pace);
            self.progress.on_round_trip(newest, sample);
            self.health.rtt = Some(Rtt::with(self.health.rtt, sample));
            self.out.flow.on_round_trip(now, newest, sample, rates.queueing);
            self.health.answered = Some(now);
            heard.round_trip = Some(sample);
            heard.is_back = self.on_answer();
            if heard.is_back {
                held.iter().for_each(|&value| self.on_holder(value));
            }
            heard.held = held;
        }
        debug_assert!(
            frame.acked.iter().filter(|acked| acked.incarnation == own).all(|acked| {
                self.out.in_flight.front().is_none_or(|oldest| oldest.number > acked.upto)
            }),
            "an acknowledged frame is still in flight"
        );
        heard
    }

    /// The neighbor has started or restarted. After a restart, it holds nothing. The values on their
    /// way to it go out again at once, because this node may be the only one that has them.
    fn on_start(&mut self, incarnation: u64) {
        if self.inbound.incarnation.is_some() {
            let again = self.take_undelivered();
            self.out.owed.extend(again);
            self.sync.owes_digest = true;
        }
        self.inbound = Inbound { incarnation: Some(incarnation), ..Inbound::default() };
        (self.sync.told, self.sync.told_in, self.sync.uplink) = (None, 0, None);
    }

    /// Removes acknowledged frames from those in flight. A frame is lost if one that was sent much
    /// later has arrived. Returns when the newest frame was sent that this acknowledges for the
    /// first time, and the values of all such frames.
    fn on_acked(&mut self, acked: &Acked, rates: &Rates) -> Option<(Instant, Vec<ValueIx>)> {
        let has_come = |number| covers(acked, number);
        let out = &mut self.out;
        let arrived = out.in_flight.iter().filter(|sent| has_come(sent.number));
        let newest = arrived.clone().map(|sent| sent.at).max()?;
        if !self.sync.owes_digest && arrived.clone().any(|sent| sent.has_digest) {
            self.sync.has_skipped = false;
        }
        let late = arrived.clone().flat_map(|sent| &sent.overdue);
        for value in late.clone() {
            out.owed.remove(value);
        }
        let mut held = Vec::from_iter(arrived.flat_map(|sent| &sent.values).chain(late).copied());
        held.sort_unstable();
        out.in_flight.retain_mut(|sent| {
            if has_come(sent.number) {
                return false;
            }
            sent.values.retain(|value| held.binary_search(value).is_err());
            !sent.values.is_empty() || sent.has_digest || sent.at > newest
        });
        let overtaken = out.in_flight.iter().take_while(|sent| sent.at + rates.reorder <= newest);
        for lost in out.in_flight.drain(..overtaken.count()) {
            out.owed.extend(&lost.values);
            self.sync.owes_digest |= lost.has_digest;
        }
        out.count();
        Some((newest, held))
    }

    /// The neighbor has answered, so it is alive and hears this node. Returns whether it was a
    /// suspect until now.
    pub(crate) fn on_answer(&mut self) -> bool {
        self.health.struck = None;
        let Some(suspect) = self.health.suspect.take() else { return false };
        // No frame in flight awaits values. On a computed tree, other nodes have got the values, and pass them on.
        self.out.in_flight.clear();
        self.sync.owes_digest |= suspect.is_compared;
        self.out.owed.extend(self.plain.take_unnumbered());
        self.repeat_missed();
        true
    }

    /// Decides what an overdue acknowledgement means. A neighbor that has been silent since the
    /// frame was sent, or last advanced, is lost. If it has sent something, perhaps only the frame or the
    /// acknowledgement got lost. It then gets everything again, once.
    pub(crate) fn is_lost(&mut self, now: Instant) -> bool {
        let framed = self.out.in_flight.front().map(|sent| sent.at);
        let first = framed.into_iter().chain(self.plain.oldest()).min().unwrap_or(now);
        if self.health.struck.is_some() || self.health.heard <= self.last_progress(first) {
            return true;
        }
        self.health.struck = Some(now);
        for sent in &mut self.out.in_flight {
            sent.overdue.extend(&sent.values);
        }
        let again = self.take_undelivered();
        self.out.owed.extend(again);
        false
    }

    /// Whether a value with a time-out of its own is overdue.
    pub(crate) fn is_plain_overdue(&self, now: Instant, around: &Surroundings) -> bool {
        self.plain_overdue_at(around).is_some_and(|at| at <= now)
    }

    /// Takes the next value whose own time-out has passed.
    pub(crate) fn take_overdue_plain(
        &mut self,
        now: Instant,
        around: &Surroundings,
    ) -> Option<ValueIx> {
        if !self.is_plain_overdue(now, around) {
            return None;
        }
        if around.given_timeout.is_some() {
            self.plain.remember_oldest();
        }
        self.plain.give_up()
    }

    /// The neighbor doesn't understand frames, so their values must go out in plain messages.
    pub(crate) fn on_refused(&mut self) {
        self.out.owed.extend(self.out.in_flight.drain(..).flat_map(|sent| sent.values));
        self.out.count();
    }

    /// Sets the time of a suspect's next probe.
    pub(crate) fn probe(&mut self, at: Instant) {
        if let Some(suspect) = &mut self.health.suspect {
            suspect.next_probe = at;
        }
    }

    /// Takes the waiting values, for plain messages. Plain messages acknowledge no frames, so this
    /// node no longer owes an acknowledgement either.
    pub(crate) fn take_owed(&mut self) -> Vec<ValueIx> {
        (self.inbound.is_asked, self.inbound.unacked_since) = (false, None);
        self.inbound.window.report_at = None;
        core::mem::take(&mut self.out.owed).into_iter().collect()
    }

    /// The neighbor doesn't answer, so it becomes a suspect. Returns the values that it hasn't
    /// acknowledged.
    pub(crate) fn suspect(&mut self, now: Instant, rates: &Rates) -> Vec<ValueIx> {
        let next_probe = now + rates.reorder;
        self.health.suspect = Some(Suspect { since: now, next_probe, is_compared: true });
        self.take_undelivered()
    }

    /// Takes all values that wait for the neighbor or that it hasn't acknowledged.
    pub(crate) fn take_undelivered(&mut self) -> Vec<ValueIx> {
        let out = &mut self.out;
        let mut values = core::mem::take(&mut out.owed);
        // The frames stay in flight without their values. A late acknowledgement still measures the
        // round trip.
        for sent in &mut out.in_flight {
            values.extend(sent.values.drain(..));
            sent.bytes = 0;
        }
        out.count();
        while let Some(value) = self.plain.give_up() {
            values.insert(value);
        }
        values.into_iter().collect()
    }

    /// Returns whether the next frame should carry a digest, and if so, delays the one after that.
    pub(crate) fn takes_digest(&mut self, now: Instant, around: &Surroundings) -> bool {
        let patience = self.patience(around);
        let is_due = match &mut self.health.suspect {
            Some(suspect) => {
                let wait = ((now - suspect.since) / PROBE_PART).min(PROBE_MAX).max(patience);
                suspect.next_probe = now + wait + around.jitter;
                suspect.is_compared
            }
            None => self.digest_at(around).is_some_and(|at| at <= now),
        };
        if is_due {
            (self.sync.owes_digest, self.sync.showed) = (false, now);
        }
        is_due
    }

    /// Builds the next frame, and takes the values for it. With `asks`, the neighbor acknowledges
    /// at once. With `has_digest`, the caller adds a digest.
    pub(crate) fn frame(
        &mut self,
        now: Instant,
        around: &Surroundings,
        asks: bool,
        has_digest: bool,
        size: impl Fn(ValueIx) -> usize,
    ) -> (Frame, Vec<ValueIx>) {
        let is_silent = self.awaits_answer_too_long(now, around);
        let Self { out, inbound, .. } = self;
        let (mut values, mut bytes) = (Vec::new(), 0);
        while let Some(&value) = out.owed.first().filter(|_| out.flow.has_room(bytes)) {
            let size = size(value);
            let is_full =
                values.len() == FRAME_RUMORS_MAX || bytes + size > around.rates.frame_bytes;
            if is_full && !values.is_empty() {
                break;
            }
            out.owed.pop_first();
            values.push(value);
            bytes += size;
        }
        out.flow.has_delayed |= !out.owed.is_empty() && !out.flow.has_room(bytes);
        let asks = asks || !values.is_empty() && (is_silent || out.flow.wants_answer(bytes));
        if asks {
            out.asked = now;
        }
        if asks || !values.is_empty() {
            out.last_number += 1;
            out.awaited += values.len();
            out.flow.bytes += bytes;
            out.in_flight.push_back(Sent {
                number: out.last_number,
                at: now,
                values: values.clone(),
                overdue: Vec::new(),
                bytes,
                has_digest,
                asks,
            });
        }
        let delay = now - inbound.arrived;
        let frame = Frame {
            number: out.last_number,
            floor: out.in_flight.front().map_or(out.last_number + 1, |sent| sent.number),
            acked: inbound.incarnation.map(|start| inbound.window.acked(start, delay)),
            summary: around.summary,
            asks,
            ..Frame::default()
        };
        (inbound.unacked_since, inbound.is_asked) = (None, false);
        // If this frame is lost, the neighbor's own time-out finds the gap.
        inbound.window.report_at = None;
        if self.is_suspect() && !values.is_empty() {
            self.await_singly(now);
        }
        (frame, values)
    }

    /// Whether the next frame with values must ask for an acknowledgement. The neighbor delays its acknowledgement while
    /// frames keep coming, so only a request shows soon that it has fallen silent.
    fn awaits_answer_too_long(&self, now: Instant, around: &Surroundings) -> bool {
        let rates = &around.rates;
        let Some((first, last)) = self.out.in_flight.front().zip(self.out.in_flight.back()) else {
            return false;
        };
        if around.given_timeout.is_some() && now - last.at > rates.ack_delay {
            // This pause starts the time-out. If latencies vary, the neighbor sees no pause, and would keep waiting.
            true
        } else if rates.asks_early {
            // A frame from the neighbor proves nothing, because it may have crossed the frames in flight.
            now >= first.at.max(self.out.asked) + rates.ack_delay
        } else {
            self.compares && self.health.heard <= first.at && now >= first.at + rates.ack_delay
        }
    }

    /// Stops waiting for the oldest acknowledgements, for about `count` values in total. Returns
    /// the exact number. A digest finds out whether they arrived.
    pub(crate) fn give_up(&mut self, count: usize) -> usize {
        let before = self.awaited();
        while before - self.awaited() < count && self.awaited() > 0 {
            if self.plain.give_up().is_none() {
                let oldest = self.out.in_flight.pop_front();
                debug_assert!(
                    oldest.is_some(),
                    "the link awaits values, but no frame is in flight"
                );
                self.out.count();
                self.skip_values();
            } else if self.is_suspect() {
                self.skip_values();
            }
        }
        before - self.awaited()
    }
}
