//! Traces with exact times, and their findings.

use std::time::Duration;

use gossiper_lab::network::DropReason;
use gossiper_lab::recording::{Event, Fate, Faults, Recording, named};

use crate::play::journal::Journal;

const PUSH: &str = r#"{"type":"broadcast","message":42}"#;
const ASKING: &str = r#"{"type":"broadcast","message":42,"msg_id":1}"#;
const ACK: &str = r#"{"type":"broadcast_ack","in_reply_to":1}"#;
const ROUND: &str = r#"{"type":"gossip_sync","messages":[42]}"#;
const NOT_YET: &str = "42 is not at n2 and n3 yet.";

/// A line of three nodes, in which n1 gets the value 42 at time 0. Times are in ms.
#[derive(Clone)]
struct Trace(Recording);

impl Trace {
    fn new() -> Self {
        let names = ["n1", "n2", "n3"].map(String::from);
        let line = named(&names, &[vec![1], vec![0, 2], vec![1]]);
        Self(Recording::new("", names.into(), Some(line))).send(0, 0, "c1 n1", PUSH).gain(0, "n1")
    }

    fn with_n2_down() -> Self {
        Self::new().add(0, Event::Killed { node: "n2".into() }).lose(0, "n1 n2")
    }

    fn add(mut self, at: u64, event: Event) -> Self {
        self.0.push(Duration::from_millis(at), event);
        self
    }

    fn gain(self, at: u64, node: &str) -> Self {
        self.add(at, Event::Values { node: node.into(), gained: vec!["42".into()], lost: vec![] })
    }

    fn message(mut self, at: u64, link: &str, body: &str, fate: Fate) -> Self {
        let (id, (from, to)) = (self.0.entries.len() as u64, link.split_once(' ').unwrap());
        self.0.message(id, Duration::from_millis(at), from, to, body, fate);
        self
    }

    fn send(self, at: u64, end: u64, link: &str, body: &str) -> Self {
        self.message(at, link, body, Fate::Delivered(Duration::from_millis(end)))
    }

    fn lose(self, at: u64, link: &str) -> Self {
        self.message(at, link, PUSH, Fate::Dropped(Duration::ZERO, DropReason::Loss))
    }

    fn findings(&self, at: u64) -> Vec<String> {
        let journal = Journal::of(Recording::parse(&self.0.to_text()).unwrap()).unwrap();
        journal.findings(at * 1000, None).into_iter().map(|it| it.text).collect()
    }
}

#[test]
fn only_a_bypass_after_the_acknowledgement_is_needless() {
    let bypass = |latency| {
        let trace = Trace::new().send(0, latency, "n1 n2", ASKING);
        trace.send(latency, 2 * latency, "n2 n1", ACK).send(500, 500 + latency, "n1 n3", PUSH)
    };
    assert_eq!(bypass(300).findings(2000), [NOT_YET]);
    let text = "n1 sent 42 directly to n3, although its neighbors have acknowledged that value.";
    assert_eq!(bypass(100).findings(2000), [text, NOT_YET]);
}

#[test]
fn a_reply_acknowledges_every_copy_of_a_retry() {
    let trace = [0, 500].into_iter().fold(Trace::new(), |trace, at| {
        trace.send(at, at + 600, "n1 n2", ASKING).send(at + 600, at + 1200, "n2 n1", ACK)
    });
    assert_eq!(trace.findings(2900), [NOT_YET]);
}

#[test]
fn a_value_ends_at_a_dead_node() {
    let text = "42 is missing at n3 after 6 s. It was lost between n1 and n2, and no bypass or \
                gossip has carried it there. No node has sent anything for 6 s.";
    assert_eq!(Trace::with_n2_down().findings(6000), [text]);
}

#[test]
fn a_restart_loses_what_a_bypass_has_brought() {
    let trace = Trace::with_n2_down()
        .lose(400, "n1 n3")
        .send(1000, 1100, "n1 n3", PUSH)
        .gain(1100, "n3")
        .add(1500, Event::Killed { node: "n3".into() })
        .add(2000, Event::Started { node: "n3".into() });
    let text = "42 is missing at n3 after 6 s. n3 had it until it was killed. No message has \
                carried it there since the restart. No node has sent anything for 5 s.";
    assert_eq!(trace.findings(6000), [text]);
}

#[test]
fn a_value_is_on_its_way_after_a_loss() {
    let trace =
        Trace::with_n2_down().lose(500, "n1 n3").message(5900, "n1 n3", PUSH, Fate::InFlight);
    assert_eq!(trace.findings(6000), ["42 is missing at n3 after 6 s. It is on its way."]);
}

#[test]
fn copies_after_the_last_arrival_count() {
    let trace = Trace::new()
        .send(0, 100, "n1 n2", PUSH)
        .send(0, 100, "n1 n3", PUSH)
        .gain(100, "n2")
        .gain(100, "n3")
        .send(110, 210, "n2 n3", PUSH)
        .send(110, 210, "n3 n2", PUSH);
    let text = "42 reached every running node in 0.10 s. It has been sent in 4 messages so far, \
                including 2 duplicates.";
    assert_eq!(trace.findings(1000), [text]);
}

#[test]
fn a_restarted_node_lacks_the_value_at_once_and_does_not_add_to_the_time() {
    let trace = Trace::with_n2_down()
        .send(500, 600, "n1 n3", PUSH)
        .gain(600, "n3")
        .add(5000, Event::Started { node: "n2".into() });
    assert_eq!(trace.findings(6000), ["42 is not at n2 yet."]);
    let text = "42 reached every running node in 0.60 s. It has been sent in 3 messages so far. \
                n2 restarted later, and caught up.";
    assert_eq!(trace.send(5500, 5600, "n1 n2", ROUND).gain(5600, "n2").findings(6000), [text]);
}

#[test]
fn silence_stands_out_unless_a_freeze_a_pause_or_a_gap_explains_it() {
    let trace = Trace::new().send(0, 10, "n1 n2", ROUND).send(0, 10, "n1 n2", ASKING);
    let blames = |trace: &Trace| {
        let text = trace.findings(60_000).concat();
        ["have stopped", "didn’t acknowledge"].map(|words| text.contains(words))
    };
    assert_eq!(blames(&trace), [true; 2]);
    for event in [
        Event::Network(Faults { frozen: true, ..Faults::default() }),
        Event::Network(Faults { paused: vec!["n1".into(), "n2".into()], ..Faults::default() }),
        Event::Skipped { messages: 1, lines: 0 },
    ] {
        assert_eq!(blames(&trace.clone().add(5, event.clone())), [false; 2], "{event:?}");
    }
}

#[test]
fn a_value_keeps_being_sent_only_while_its_copies_travel() {
    for (interval, soon, later) in [(50, 400, 1000), (2000, 2100, 5000)] {
        let copy = |trace: Trace, turn: u64| {
            trace.send(200 + turn * interval, 300 + turn * interval, "n1 n2", PUSH)
        };
        let trace = (0..5).fold(Trace::new().send(0, 100, "n1 n2", PUSH).gain(100, "n2"), copy);
        let says =
            |ms: u64| trace.findings(300 + 4 * interval + ms).concat().contains("keeps being");
        assert_eq!([0, soon, later].map(says), [true, true, false], "{interval}");
    }
}

#[test]
fn lists_that_trigger_each_other_circle_and_timed_rounds_do_not() {
    // n1 sends from time 0 on, and n2 from `offset` on.
    let circles = |latency: u64, interval: u64, offset: u64| {
        let trace = (0..20).fold(Trace::new().gain(latency, "n2"), |trace, round| {
            let [one, other] = [0, offset].map(|it| 1 + round * interval + it);
            trace.send(one, one + latency, "n1 n2", ROUND).send(
                other,
                other + latency,
                "n2 n1",
                ROUND,
            )
        });
        trace.findings(20 * interval).concat().contains("42 keeps being sent")
    };
    for latency in [0, 10, 100] {
        assert!(circles(latency, 2 * latency + 2, latency + 1), "{latency}");
        for interval in [5, 10, 50, 100, 1000] {
            for offset in [latency + 1, latency + interval / 2] {
                assert!(!circles(latency, interval, offset), "{latency}, {interval}, {offset}");
            }
        }
    }
}
