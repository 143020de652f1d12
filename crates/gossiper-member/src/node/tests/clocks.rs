//! How old a node takes a publisher's messages to be, when that publisher's clock drifts and packets are held up.

use std::time::Duration;

use super::cluster::for_cases;
use super::*;
use crate::format::source::Source;
use crate::model::random::Random;
use crate::model::ranges::StreamId;
use crate::model::time::TOLERANCE_MS;

const RELAY: NodeId = NodeId(5);
const LISTENER: NodeId = NodeId(6);
const STEP_MS: i64 = 5_000;

/// A node that hears of the clock of [`PEER`].
struct Run {
    host: Host,
    stream: StreamId,
    /// What the publisher's clock shows.
    clock_ms: i64,
    /// How much that clock gains in each step.
    drift_ms: i64,
}

impl Run {
    fn new(random: &mut Random) -> Self {
        let mut host = Host::new();
        for peer in [RELAY, LISTENER] {
            host.pass(Input::Member(Event::Known(peer)));
            host.pass(Input::Member(Event::Up(peer)));
        }
        let clock_ms = host.now.wall().0 + random.pick(&[-3_600_000, 0, 90_000]);
        let stream = (PEER, clock_ms as u64 * 1_000_000);
        let mut run = Self { host, stream, clock_ms, drift_ms: random.pick(&[-2, 0, 2]) };
        run.tell(PEER, Packet::Source, 0);
        run
    }

    fn advance(&mut self, steps: i64) {
        let (time, now) = (Duration::from_millis((steps * STEP_MS) as u64), self.host.now);
        self.host.now = Now { at: now.at + time, time: now.time + time };
        self.clock_ms += steps * (STEP_MS + self.drift_ms);
        self.host.pass(Input::Wakeup);
    }

    /// Gives the node a reading that is wrong by so much. Returns whether the node passes its own reading on.
    fn tell(&mut self, from: NodeId, kind: fn(Source) -> Packet, error_ms: i64) -> bool {
        let clock_ms = Some(self.clock_ms + error_ms);
        let source = Source { stream: self.stream, name: "p".into(), clock_ms, previous: None };
        self.host.node.handle(Input::Received { from, packet: kind(source) }, self.host.now);
        let is_correction =
            |it: &Output| matches!(it, Output::Send { to: LISTENER, packet: Packet::Source(_) });
        self.host.node.outputs().filter(is_correction).count() > 0
    }

    /// By how much the node takes the publisher's messages to be older than they are.
    fn error_ms(&self) -> i64 {
        let told = self.host.node.cx.log.sources().tell(self.stream, self.host.now.at);
        told.unwrap().clock_ms.unwrap() - self.clock_ms
    }
}

#[test]
fn no_late_packet_and_no_wrong_reading_of_a_relay_changes_the_age_of_messages() {
    for_cases(6, |random| {
        let mut run = Run::new(random);
        for _ in 0..2_000 {
            run.advance(1);
            run.tell(PEER, Packet::Clock, -i64::from(random.below(100)));
            let error_ms = 3_000 + i64::from(random.below(60_000));
            match random.below(8) {
                0 => _ = run.tell(PEER, Packet::Clock, -error_ms),
                1 => _ = run.tell(RELAY, Packet::Clock, error_ms),
                2 => _ = run.tell(RELAY, Packet::Source, error_ms),
                _ => {}
            }
            assert!(run.error_ms().abs() <= TOLERANCE_MS + 100, "{} ms", run.error_ms());
        }
    });
}

#[test]
fn peers_get_a_correction_if_messages_have_seemed_too_old_after_a_silence() {
    for_cases(40, |random| {
        let mut run = Run::new(random);
        run.advance(random.pick(&[10, 10_000, 100_000]));
        let was_too_old = run.error_ms() > TOLERANCE_MS;
        let is_passed_on = run.tell(PEER, random.pick(&[Packet::Clock, Packet::Source]), 0);
        assert!(run.error_ms().abs() <= TOLERANCE_MS, "{} ms", run.error_ms());
        assert_eq!(is_passed_on, was_too_old);
    });
}
