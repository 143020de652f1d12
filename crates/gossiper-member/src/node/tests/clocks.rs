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
/// The publisher's clock is slow, exact, or fast.
const DRIFTS_MS: [i64; 3] = [-2, 0, 2];

/// A node that hears of the clock of [`PEER`].
struct Run {
    host: Host,
    stream: StreamId,
    /// The time on the publisher's clock.
    clock_ms: i64,
    /// The time that this clock gains in each step.
    drift_ms: i64,
}

impl Run {
    fn new(drift_ms: i64, random: &mut Random) -> Self {
        let mut host = Host::new();
        for peer in [RELAY, LISTENER] {
            host.pass(Input::Member(Event::Known(peer)));
            host.pass(Input::Member(Event::Up(peer)));
        }
        let clock_ms = host.now.wall().0 + random.pick(&[-3_600_000, 0, 90_000]);
        let stream = (PEER, clock_ms as u64 * 1_000_000);
        let mut run = Self { host, stream, clock_ms, drift_ms };
        run.tell(PEER, Packet::Source, 0);
        run
    }

    fn advance(&mut self, steps: i64) {
        let (time, now) = (Duration::from_millis((steps * STEP_MS) as u64), self.host.now);
        self.host.now = Now { at: now.at + time, time: now.time + time };
        self.clock_ms += steps * (STEP_MS + self.drift_ms);
        self.host.pass(Input::Wakeup);
    }

    /// Gives the node a reading that is ahead by so much. Returns whether the node passes its own reading on.
    fn tell(&mut self, from: NodeId, kind: fn(Source) -> Packet, lead_ms: i64) -> bool {
        let clock_ms = Some(self.clock_ms + lead_ms);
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
fn the_age_of_messages_stays_right_after_one_late_reading_or_one_that_a_relay_has_made_too_old() {
    for_cases(2, |random| {
        for drift_ms in DRIFTS_MS {
            let (mut run, mut is_late) = (Run::new(drift_ms, random), false);
            for _ in 0..2_000 {
                run.advance(1);
                let long_ms = 3_000 + i64::from(random.below(60_000));
                // Two late readings in a row can't be told from a clock that has fallen behind.
                is_late = !is_late && random.chance(8);
                let delay_ms = if is_late { long_ms } else { random.below(100).into() };
                run.tell(PEER, Packet::Clock, -delay_ms);
                if random.chance(4) {
                    run.tell(RELAY, random.pick(&[Packet::Clock, Packet::Source]), long_ms);
                }
                assert!(run.error_ms().abs() <= TOLERANCE_MS + 100, "{} ms", run.error_ms());
            }
        }
    });
}

#[test]
fn peers_get_a_correction_if_messages_have_seemed_too_old_after_a_silence() {
    for_cases(40, |random| {
        let mut run = Run::new(random.pick(&DRIFTS_MS), random);
        run.advance(random.pick(&[10, 10_000, 100_000]));
        let was_too_old = run.error_ms() > TOLERANCE_MS;
        let is_passed_on = run.tell(PEER, random.pick(&[Packet::Clock, Packet::Source]), 0);
        assert!(run.error_ms().abs() <= TOLERANCE_MS, "{} ms", run.error_ms());
        assert_eq!(is_passed_on, was_too_old);
    });
}
