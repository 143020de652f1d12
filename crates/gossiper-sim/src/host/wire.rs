//! A connection between two machines, as QUIC offers it: packets arrive once and in order, or the
//! connection ends.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use gossiper_core::{Instant, NodeId, PROGRESS_INTERVAL, Unfinished};
use gossiper_member::cluster::links::{IDLE_TIMEOUT, KEEP_ALIVE, QUEUE_BYTES_MAX, QUEUE_MAX};
use gossiper_member::format::codec::{Decoder, Encoder};
use gossiper_member::format::packet::Packet;
use gossiper_member::format::values::{Body, Exchange};

use super::Traffic;
use crate::paths::WINDOW_MIN;
use crate::scenario::{SMALL_WRITE_MAX, Scenario};

/// The shortest and the longest time until something is sent again.
const RESEND: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(2));
/// How many bytes may be under way at the start. No segment is larger.
const WINDOW_FIRST: usize = 64 << 10;
/// Between machines with links of their own, a segment takes at most this long, so that the bytes of a long packet arrive
/// steadily, as they do in real datagrams.
const SEGMENT_MS: u64 = 20;
/// The size of a real datagram.
const DATAGRAM_BYTES: usize = 1_200;

/// How many bytes a connection sends at once.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    window_max: usize,
    segment_max: usize,
}

impl Pace {
    pub(super) fn of(scenario: &Scenario, from: usize, to: usize) -> Self {
        let path = scenario.path(from, to);
        let steady = match path.kbit.filter(|_| !scenario.links.is_empty()) {
            Some(kbit) => DATAGRAM_BYTES.max((kbit * SEGMENT_MS / 8) as usize),
            None => usize::MAX,
        };
        let window_max = path.window();
        Self { window_max, segment_max: (window_max / 8).min(WINDOW_FIRST).min(steady) }
    }
}

/// A part of the stream. An empty one only acknowledges.
#[derive(Clone, Debug, Default)]
pub(crate) struct Segment {
    /// Its place in the stream, from 1.
    number: u64,
    size: usize,
    /// If a packet takes several parts, the last one has all its bytes, which saves copying.
    bytes: Bytes,
    /// The packet in whose middle it ends.
    unfinished: Option<Unfinished>,
    /// Everything before this has arrived.
    acked: u64,
}

impl Segment {
    pub(super) fn only_acknowledges(&self) -> bool {
        self.number == 0
    }

    pub(super) fn len(&self) -> u64 {
        // The headers of UDP and QUIC.
        self.size as u64 + 60
    }
}

pub(super) struct Wire {
    /// The machine at the other end, and its node.
    pub(super) to: usize,
    pub(super) peer: NodeId,
    /// The life of the machine that has accepted the connection.
    pub(super) life: u64,
    /// Whether the node knows that the peer is up. Until then, its packets wait.
    pub(super) is_announced: bool,
    /// Whether nothing gets through any more.
    pub(super) is_severed: bool,
    queue: VecDeque<Packet>,
    queue_bytes: usize,
    encoder: Encoder,
    decoder: Decoder,
    /// The segments that the other end hasn't acknowledged, and when each was first sent.
    sent: VecDeque<(Segment, Instant)>,
    unsent: VecDeque<Segment>,
    next: u64,
    /// The segments from this one on have no reading of a publisher's clock.
    readings_end: u64,
    window: usize,
    pace: Pace,
    expected: u64,
    early: BTreeMap<u64, Segment>,
    arrived: VecDeque<Bytes>,
    /// If an unfinished packet has grown since the last report: when the next one is due, and the packet.
    progress: Option<(Instant, Unfinished)>,
    owes_answer: bool,
    heard_at: Instant,
    said_at: Instant,
    pub(super) resend_at: Option<Instant>,
    resend_after: Duration,
}

impl Wire {
    pub(super) fn new(to: usize, life: u64, peer: NodeId, pace: Pace, now: Instant) -> Self {
        Self {
            to,
            peer,
            life,
            is_announced: false,
            is_severed: false,
            queue: VecDeque::new(),
            queue_bytes: 0,
            encoder: Encoder::new(peer),
            decoder: Decoder::default(),
            sent: VecDeque::new(),
            unsent: VecDeque::new(),
            next: 1,
            readings_end: 0,
            window: WINDOW_FIRST.min(pace.window_max),
            pace,
            expected: 1,
            early: BTreeMap::new(),
            arrived: VecDeque::new(),
            progress: None,
            owes_answer: false,
            heard_at: now,
            said_at: now,
            resend_at: None,
            resend_after: Duration::from_secs(1),
        }
    }

    /// Queues a packet, unless the peer reads too slowly.
    pub(super) fn send(&mut self, packet: Packet) -> bool {
        let bytes = packet.held_bytes();
        let fits = self.queue.len() < QUEUE_MAX && self.queue_bytes + bytes <= QUEUE_BYTES_MAX;
        // The host has a place of its own for member records.
        if fits || matches!(packet, Packet::Members(_)) {
            self.queue_bytes += bytes;
            self.queue.push_back(packet);
            return true;
        }
        false
    }

    /// Whether the other end has been silent for too long.
    pub(super) fn is_dead(&self, now: Instant) -> bool {
        now - self.heard_at >= IDLE_TIMEOUT
    }

    /// Whether a reading of a publisher's clock may be on its way.
    pub(super) fn may_carry_reading(&self) -> bool {
        let oldest = self.sent.front().map(|it| &it.0).or(self.unsent.front());
        oldest.is_some_and(|segment| segment.number < self.readings_end)
            || self.queue.iter().any(|packet| matches!(packet, Packet::Source(_)))
            || self.arrived.iter().any(|bytes| !bytes.is_empty())
    }

    pub(super) fn next_wakeup(&self) -> Instant {
        let own = (self.heard_at + IDLE_TIMEOUT).min(self.said_at + KEEP_ALIVE);
        let report_at = self.progress.map(|(at, _)| at);
        self.resend_at.into_iter().chain(report_at).fold(own, Instant::min)
    }

    /// A part has arrived.
    pub(super) fn receive(&mut self, segment: Segment, now: Instant) {
        if self.is_severed {
            return;
        }
        self.heard_at = now;
        while let Some((Segment { number, size, .. }, since)) = self.sent.front()
            && *number < segment.acked
        {
            let trip = now - *since;
            self.resend_after = (trip * 3).clamp(RESEND.0, RESEND.1);
            self.resend_at = None;
            self.window = (self.window + size).min(self.pace.window_max);
            self.sent.pop_front();
        }
        if segment.only_acknowledges() {
            return;
        }
        self.owes_answer = true;
        if segment.number >= self.expected {
            self.early.insert(segment.number, segment);
        }
        while let Some(Segment { bytes, unfinished, .. }) = self.early.remove(&self.expected) {
            self.expected += 1;
            let same_packet = self.progress.filter(|_| bytes.is_empty());
            let report_at = same_packet.map_or(now + PROGRESS_INTERVAL, |(at, _)| at);
            self.progress = unfinished.map(|packet| (report_at, packet));
            self.arrived.push_back(bytes);
        }
    }

    /// A packet that has grown [`PROGRESS_INTERVAL`] ago, and is still unfinished.
    pub(super) fn take_progress(&mut self, now: Instant) -> Option<Unfinished> {
        let (_, packet) = self.progress.take_if(|(at, _)| *at <= now)?;
        self.is_announced.then_some(packet)
    }

    /// The next packet, if the node may have it.
    pub(super) fn next_packet(&mut self) -> Option<Packet> {
        if !self.is_announced {
            return None;
        }
        while let Some(bytes) = self.arrived.front_mut() {
            if bytes.is_empty() {
                self.arrived.pop_front();
                continue;
            }
            let len = bytes.get_uint_le(3) as usize;
            let packet = bytes.split_to(len);
            if let Some(packet) = self.decoder.decode(packet).expect("nodes send valid packets") {
                return Some(packet);
            }
        }
        None
    }

    /// Returns what must be sent now. `complete` adds the messages that a packet lacks.
    pub(super) fn flush(
        &mut self,
        now: Instant,
        traffic: &mut Traffic,
        mut complete: impl FnMut(&mut Packet, &mut Encoder, &mut Vec<u8>),
    ) -> Vec<Segment> {
        let mut segments = Vec::new();
        if self.resend_at.is_some_and(|at| at <= now) {
            // Only the first part and small ones, as the others may have arrived.
            self.window = (self.window / 2).max(WINDOW_MIN);
            self.resend_after = (self.resend_after * 2).min(RESEND.1);
            self.resend_at = None;
            let parts = self.sent.iter().map(|(segment, _)| segment).take(32).enumerate();
            let again = parts.filter(|(at, segment)| *at == 0 || segment.size < DATAGRAM_BYTES);
            segments.extend(again.map(|(_, segment)| segment.clone()));
        }
        while !(self.queue.is_empty() && self.unsent.is_empty())
            && self.sent.iter().map(|(segment, _)| segment.size).sum::<usize>() < self.window
        {
            match self.unsent.pop_front() {
                Some(segment) => {
                    self.sent.push_back((segment.clone(), now));
                    segments.push(segment);
                }
                None => self.encode(traffic, &mut complete),
            }
        }
        if !self.sent.is_empty() && self.resend_at.is_none() {
            self.resend_at = Some(now + self.resend_after);
        }
        if segments.is_empty() && (self.owes_answer || now - self.said_at >= KEEP_ALIVE) {
            segments.push(Segment::default());
        }
        if !segments.is_empty() {
            (self.said_at, self.owes_answer) = (now, false);
        }
        segments.iter_mut().for_each(|segment| segment.acked = self.expected);
        if self.is_severed { Vec::new() } else { segments }
    }

    /// Turns the next packets into parts of the stream.
    fn encode(
        &mut self,
        traffic: &mut Traffic,
        complete: &mut impl FnMut(&mut Packet, &mut Encoder, &mut Vec<u8>),
    ) {
        let (mut out, mut ends, mut has_reading) = (Vec::new(), vec![0], false);
        while self.encoder.len(&out) < WINDOW_MIN
            && let Some(mut packet) = self.queue.pop_front()
        {
            self.queue_bytes -= packet.held_bytes();
            complete(&mut packet, &mut self.encoder, &mut out);
            let start = self.encoder.len(&out);
            // Before a packet, `complete` encodes nothing but readings of clocks.
            has_reading |= Some(&start) > ends.last() || matches!(packet, Packet::Source(_));
            if self.encoder.encode(&packet, &mut out) {
                // The encoder leaves out huge messages that the stream has carried before.
                traffic.message_bytes +=
                    message_bytes(&packet).min(self.encoder.len(&out) - start) as u64;
                count(&packet, traffic);
            }
            ends.extend([start, self.encoder.len(&out)]);
        }
        let all: Bytes = self.encoder.take(&mut out).concat().into();
        traffic.bytes += all.len() as u64;
        let whole = |upto| ends[ends.partition_point(|&end| end <= upto) - 1];
        let size_max = self.pace.segment_max;
        for start in (0..all.len()).step_by(size_max) {
            let size = size_max.min(all.len() - start);
            let (number, cut) = (self.next, whole(start + size));
            let bytes = all.slice(whole(start)..cut);
            let unfinished = (cut < start + size).then(|| Unfinished {
                arrived: (start + size - cut).saturating_sub(3),
                len: (&all[cut..]).get_uint_le(3) as usize,
            });
            self.unsent.push_back(Segment { number, size, bytes, unfinished, acked: 0 });
            self.next += 1;
        }
        if has_reading {
            self.readings_end = self.next;
        }
    }
}

/// The size of the messages in a packet. Among a node's values, only the large ones count, because the budget for other bytes
/// covers the rest.
fn message_bytes(packet: &Packet) -> usize {
    let Packet::Values(Exchange::Part(part)) = packet else { return packet.held_bytes() };
    let sizes = part.changes.iter().map(|change| match &change.body {
        Body::Record(record) => record.payload().len(),
        Body::Stored(_) | Body::Unreadable => 0,
    });
    sizes.filter(|&bytes| bytes > SMALL_WRITE_MAX).sum()
}

fn count(packet: &Packet, traffic: &mut Traffic) {
    match packet {
        Packet::Members(members) => {
            traffic.member_packets += 1;
            traffic.member_records += members.len() as u64;
        }
        Packet::Frame { frame, .. } => {
            let streams = frame.streams.as_ref().map_or(0, Vec::len);
            traffic.digest_streams = traffic.digest_streams.max(streams as u64);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use gossiper_member::cluster::members::{Key, Member};
    use gossiper_world::seed::at_ms;

    use super::*;

    #[test]
    fn a_long_packet_is_reported_only_while_it_grows_and_is_unfinished() {
        let pace = Pace { window_max: WINDOW_FIRST, segment_max: 1_000 };
        let [mut sender, mut receiver] =
            [0, 1].map(|to| Wire::new(to, 0, NodeId(to as u64), pace, Instant::START));
        receiver.is_announced = true;
        let member = Member::new("n0".into(), NodeId(1), Key([0; 32]), vec!["0:0".into()]);
        sender.send(Packet::Members(vec![member; 200]));
        let segments = sender.flush(Instant::START, &mut Traffic::default(), |_, _, _| ());
        let len = segments.iter().map(|segment| segment.size).sum::<usize>() - 3;
        // The packet stalls after four segments, and all others arrive before the next report.
        let arrivals = [0, 60, 120, 180].into_iter().chain(500..);
        let mut segments = arrivals.zip(segments).peekable();
        let mut reports = Vec::new();
        for ms in 0..1_000 {
            if let Some((_, segment)) = segments.next_if(|(at, _)| *at == ms) {
                receiver.receive(segment, at_ms(ms));
            }
            reports.extend(receiver.take_progress(at_ms(ms)).map(|packet| (ms, packet.len)));
        }
        assert_eq!(reports, [(100, len), (220, len)]);
        assert!(matches!(receiver.next_packet(), Some(Packet::Members(_))));
    }
}
