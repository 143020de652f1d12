//! Values that circle fail a run, timers don't, and advice fits what the nodes did.

use std::sync::atomic::AtomicBool;

use super::evidence::{says, screen};
use super::*;
use crate::challenge::Challenge;
use crate::in_memory::{self, Program};
use crate::seed::Stream;

/// How a node handles a value that it gets.
#[derive(Clone, Copy, PartialEq)]
enum Push {
    /// Nothing.
    Never,
    /// If it is new, sends it to all neighbors but the sender.
    Flood,
    /// The same, also if it isn't new.
    EveryCopy,
    /// The same, and also back to the sender.
    EveryCopyAndBack,
    /// If it is from a client, sends it to all neighbors.
    OwnOnly,
    /// If it is new, sends it to two random nodes; with `true`, possibly to itself.
    Fanout(bool),
    /// If it is new, sends it through n0, which waits for its timer.
    Star,
}

/// The action of a node's timer.
#[derive(Clone, Copy, PartialEq)]
enum Repeat {
    Nothing,
    /// Sends its neighbors one message with all values.
    State,
    /// Sends its neighbors one message for each value.
    EachValue,
}

#[derive(Clone, Copy)]
struct Design {
    push: Push,
    repeat: Repeat,
    interval_ms: u64,
    /// Whether values are sent in a form that hides them.
    is_opaque: bool,
}

fn design(push: Push) -> Design {
    Design { push, repeat: Repeat::Nothing, interval_ms: 400, is_opaque: false }
}

struct Node {
    design: Design,
    name: String,
    all: Vec<String>,
    neighbors: Vec<String>,
    values: BTreeSet<i64>,
    batch: Vec<i64>,
    next_tick: Instant,
    random: Stream,
}

impl Node {
    fn send(&self, dest: &str, body: &Value, out: &mut Vec<u8>) {
        out.extend(format!("{}\n", json!({"src": self.name, "dest": dest, "body": body})).bytes());
    }

    fn share(&self, dest: &str, values: &[i64], out: &mut Vec<u8>) {
        let shift = if self.design.is_opaque { 1_000_000 } else { 0 };
        let values: Vec<i64> = values.iter().map(|value| value + shift).collect();
        self.send(dest, &json!({"type": "share", "values": values}), out);
    }

    fn learn(&mut self, value: i64, src: &str, out: &mut Vec<u8>) {
        let is_new = self.values.insert(value);
        let mut targets = match self.design.push {
            Push::EveryCopy | Push::EveryCopyAndBack => self.neighbors.clone(),
            _ if !is_new => Vec::new(),
            Push::Flood => self.neighbors.clone(),
            Push::OwnOnly if src.starts_with('c') => self.neighbors.clone(),
            Push::Fanout(with_self) => {
                let mut peers = self.all.clone();
                peers.retain(|peer| peer != src && (with_self || *peer != self.name));
                self.random.shuffle(&mut peers);
                peers[..2].to_vec()
            }
            Push::Star if self.name == "n0" => return self.batch.push(value),
            Push::Star => vec!["n0".to_owned()],
            Push::Never | Push::OwnOnly => Vec::new(),
        };
        targets.retain(|target| target != src || self.design.push == Push::EveryCopyAndBack);
        targets.iter().for_each(|target| self.share(target, &[value], out));
    }
}

impl Program for Node {
    fn on_line(&mut self, _: Instant, line: &[u8], out: &mut Vec<u8>) {
        let message: Value = serde_json::from_slice(line).unwrap();
        let (src, body) = (message["src"].as_str().unwrap(), &message["body"]);
        let names = |list: &Value| serde_json::from_value(list.clone()).unwrap();
        let kind = body["type"].as_str().unwrap();
        let mut answer = reply(body, &format!("{kind}_ok"));
        match kind {
            "init" => {
                self.name = body["node_id"].as_str().unwrap().into();
                self.all = names(&body["node_ids"]);
            }
            "topology" => self.neighbors = names(&body["topology"][&self.name]),
            "read" => answer["messages"] = json!(self.values),
            "broadcast" => self.learn(body["message"].as_i64().unwrap(), src, out),
            _ => {
                for value in body["values"].as_array().unwrap() {
                    self.learn(value.as_i64().unwrap() % 1_000_000, src, out);
                }
                return;
            }
        }
        self.send(src, &answer, out);
    }

    fn on_wakeup(&mut self, now: Instant, out: &mut Vec<u8>) {
        self.next_tick = now + Duration::from_millis(self.design.interval_ms);
        let batch = std::mem::take(&mut self.batch);
        if !batch.is_empty() {
            self.all[1..].iter().for_each(|peer| self.share(peer, &batch, out));
        }
        let values: Vec<i64> = self.values.iter().copied().collect();
        let size = match self.design.repeat {
            Repeat::Nothing => return,
            Repeat::State => usize::MAX,
            Repeat::EachValue => 1,
        };
        for neighbor in &self.neighbors {
            values.chunks(size).for_each(|part| self.share(neighbor, part, out));
        }
    }

    fn next_wakeup(&self) -> Option<Instant> {
        Some(self.next_tick)
    }
}

/// A short run on a grid.
fn grid(nodes: usize, mean_ms: u32) -> RunConfig {
    let latency = Latency { mean_ms, distribution: Distribution::Constant };
    let time_limit = Duration::from_secs(6);
    RunConfig {
        topology: Topology::Grid,
        latency,
        rate_hz: 10.0,
        time_limit,
        quiet: None,
        ..config(nodes)
    }
}

/// The cluster and the load of challenge 3d. With fewer reads, stable latencies are lower.
fn busy_grid() -> RunConfig {
    RunConfig { rate_hz: 100.0, time_limit: Duration::from_secs(2), ..grid(25, 100) }
}

fn results(config: RunConfig, design: Design) -> Results {
    finish(config, design).0
}

/// Plays a run, and holds it against the limits of challenge 3d.
fn finish(config: RunConfig, design: Design) -> (Results, Files) {
    let run = Run::new(config, Box::new(io::sink())).unwrap();
    let start = |node: usize, _| Node {
        design,
        name: String::new(),
        all: Vec::new(),
        neighbors: Vec::new(),
        values: BTreeSet::new(),
        batch: Vec::new(),
        next_tick: Instant::START,
        random: Stream::new(node as u64, "peers"),
    };
    let hosted = in_memory::play(run, start, &AtomicBool::new(false), &mut |_| {});
    let challenge = Some((Challenge::EfficientI, Vec::new()));
    hosted.run.finish(About { challenge, ..About::default() })
}

fn advice(results: &Results) -> String {
    assert_eq!(results.figures.valid, Verdict::Valid, "{:#?}", results.reasons);
    results.challenge.as_ref().unwrap().advice.join("\n")
}

#[test]
fn values_that_circle_end_the_run_and_fail_it() {
    // A grid of five nodes has one circle, so copies don't multiply there.
    for (nodes, latency_ms, limit_s, within_ms) in [(5, 2, 60, 14_000.0), (25, 100, 60, 16_000.0)] {
        let time_limit = Duration::from_secs(limit_s);
        let config = RunConfig { time_limit, ..grid(nodes, latency_ms) };
        let results = results(config, design(Push::EveryCopy));
        let reasons = &results.reasons;
        assert_eq!(results.figures.valid, Verdict::Invalid, "{reasons:#?}");
        assert!(reasons[0].contains("Values keep circling"), "{reasons:#?}");
        assert!(reasons[1].starts_with("Maelstrom may accept"), "{reasons:#?}");
        assert!(results.phases_ms.end.unwrap() < within_ms, "{nodes}: {:?}", results.phases_ms);
    }
}

#[test]
fn copies_that_multiply_are_named_before_they_bury_the_nodes() {
    for latency_ms in [1, 100] {
        let results = results(grid(5, latency_ms), design(Push::EveryCopyAndBack));
        assert!(results.reasons[0].contains("Values keep circling"), "{:#?}", results.reasons);
        assert!(results.figures.net.servers.messages < 100_000, "{:?}", results.figures.net);
    }
}

#[test]
fn the_quiet_phase_waits_for_a_trial() {
    let (time_limit, quiet) = (Duration::from_secs(1), Some(Duration::from_secs(2)));
    let config = RunConfig { time_limit, quiet, ..grid(5, 2) };
    let results = results(config, design(Push::EveryCopy));
    let phases = results.phases_ms;
    assert!(phases.quiet.is_some() && phases.last_reads.is_none(), "{phases:?}");
    assert!(results.reasons[0].contains("Values keep circling"), "{:#?}", results.reasons);
}

#[test]
fn forwarding_every_copy_is_sound_on_a_tree() {
    let config = RunConfig { topology: Topology::Line, rate_hz: 2.0, ..grid(5, 5) };
    for repeat in [Repeat::Nothing, Repeat::EachValue] {
        let results = results(config.clone(), Design { repeat, ..design(Push::EveryCopy) });
        assert_eq!(results.figures.valid, Verdict::Valid, "{:#?}", results.reasons);
    }
}

#[test]
fn nodes_that_repeat_their_values_on_a_timer_pass() {
    for repeat in [Repeat::State, Repeat::EachValue] {
        // With an interval like the latency, each copy seems to cause the next one.
        for (push, interval_ms, latency_ms) in [
            (Push::Never, 100, 100),
            (Push::Flood, 200, 100),
            (Push::Flood, 50, 0),
            (Push::Never, 700, 5),
        ] {
            // This leaves time for a trial and for three hops.
            let config = RunConfig { quiet: Some(Duration::from_secs(3)), ..grid(5, latency_ms) };
            let results = results(config, Design { repeat, interval_ms, ..design(push) });
            assert_eq!(results.figures.valid, Verdict::Valid, "{:#?}", results.reasons);
            assert!(!results.reasons.concat().contains("when it is new"), "{:#?}", results.reasons);
        }
    }
}

#[test]
fn a_fanout_that_misses_nodes_is_told_to_add_rounds() {
    let first = |with_self| screen(&finish(grid(9, 5), design(Push::Fanout(with_self))));
    let sound = first(false);
    assert!(sound.contains("to 2 peers") && sound.contains("periodic rounds"), "{sound}");
    assert!(!sound.contains("tore") && !sound.contains("itself"), "{sound}");
    assert!(first(true).contains("messages to themselves"), "{}", first(true));
}

#[test]
fn nodes_that_do_not_relay_are_told_so() {
    let screen = screen(&finish(grid(9, 5), design(Push::OwnOnly)));
    assert!(says(&screen, "no node sends on what"), "{screen}");
}

#[test]
fn a_star_that_batches_is_told_to_wait_less() {
    let results = results(busy_grid(), Design { interval_ms: 800, ..design(Push::Star) });
    let advice = advice(&results);
    assert!(advice.contains("wait less") && !advice.contains("hops"), "{advice}");
    assert!(results.reasons.concat().contains("takes 2 hops"), "{:#?}", results.reasons);
}

#[test]
fn a_flood_is_told_to_take_fewer_hops() {
    let advice = advice(&results(busy_grid(), design(Push::Flood)));
    assert!(advice.contains("fewer hops") && !advice.contains("wait less"), "{advice}");
}

#[test]
fn too_many_messages_get_the_advice_that_fits_them() {
    let total = RunConfig { topology: Topology::Total, ..grid(12, 100) };
    let copies = advice(&results(total, design(Push::Flood)));
    assert!(copies.contains("only once") && !copies.contains("acknowledgement"), "{copies}");
    let timer = Design { repeat: Repeat::State, interval_ms: 20, ..design(Push::Never) };
    let finished = finish(grid(9, 5), timer);
    assert!(says(&screen(&finished), "its sender's whole set"), "{}", screen(&finished));
    let frequent = advice(&finished.0);
    assert!(
        frequent.contains("only the values") && !frequent.contains("several values"),
        "{frequent}"
    );
}

#[test]
fn without_evidence_there_is_no_advice() {
    let opaque = |push| Design { is_opaque: true, ..design(push) };
    let slow = results(busy_grid(), opaque(Push::Flood));
    assert!(slow.challenge.as_ref().unwrap().limits.iter().any(|limit| !limit.passed));
    assert_eq!(advice(&slow), "");
    let screen = screen(&finish(grid(9, 5), opaque(Push::Fanout(false))));
    assert!(says(&screen, "don't show all values") && !says(&screen, "rounds"), "{screen}");
}
