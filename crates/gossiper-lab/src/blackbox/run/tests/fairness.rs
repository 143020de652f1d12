//! A result depends on the node alone: not on probes, on luck, or on the machine.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::AtomicBool;

use super::super::phases::LAST_PHASE_MAX;
use super::*;
use crate::challenge::{Challenge, Partition};
use crate::in_memory::{self, Program};

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// When a node resends a value that a peer hasn't acknowledged.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Retry {
    /// After each timeout, up to this many tries.
    Times(u32),
    Doubling,
    /// When a client's request finds that the timeout has expired.
    OnRequests,
    /// When its input has paused for the timeout.
    WhenIdle,
}

/// Sends its clients' values to all peers.
struct Node {
    memory: Memory,
    retry: Retry,
    timeout: Duration,
    /// For each peer and value, the time of the next try, and the tries so far.
    owed: BTreeMap<(String, i64), (Instant, u32)>,
}

fn print(name: &str, dest: &str, body: &Value, out: &mut Vec<u8>) {
    out.extend(format!("{}\n", json!({"src": name, "dest": dest, "body": body})).bytes());
}

impl Program for Node {
    fn on_line(&mut self, now: Instant, line: &[u8], out: &mut Vec<u8>) {
        let message: Value = serde_json::from_slice(line).unwrap();
        let (src, body) = (message["src"].as_str().unwrap(), &message["body"]);
        let value = body["message"].as_i64().unwrap_or_default();
        self.memory.now = now;
        if body["type"] == "got" {
            self.owed.remove(&(src.to_owned(), value));
            return;
        }
        for (dest, body) in straight(&mut self.memory, src, body) {
            print(&self.memory.name, &dest, &body, out);
            if dest.starts_with('n') {
                self.owed.insert((dest, value), (now + self.timeout, 1));
            }
        }
        if src.starts_with('n') {
            let got = json!({"type": "got", "message": value, "in_reply_to": 0});
            print(&self.memory.name, src, &got, out);
        } else if self.retry == Retry::OnRequests {
            self.on_wakeup(now, out);
        }
    }

    fn on_wakeup(&mut self, now: Instant, out: &mut Vec<u8>) {
        self.memory.now = now;
        self.owed.retain(|_, (_, tries)| self.retry != Retry::Times(*tries));
        for ((dest, value), (due, tries)) in self.owed.iter_mut().filter(|(_, it)| it.0 <= now) {
            print(&self.memory.name, dest, &json!({"type": "broadcast", "message": value}), out);
            *due = now + self.timeout * if self.retry == Retry::Doubling { 1 << *tries } else { 1 };
            *tries += 1;
        }
    }

    fn next_wakeup(&self) -> Option<Instant> {
        match self.retry {
            Retry::OnRequests => None,
            Retry::WhenIdle => Some(self.memory.now + self.timeout),
            _ => self.owed.values().map(|&(due, _)| due).min(),
        }
    }
}

fn played(config: RunConfig, retry: Retry, timeout: Duration) -> Run {
    let run = Run::new(config, Box::new(io::sink())).unwrap();
    let start = |_, _| Node { memory: Memory::default(), retry, timeout, owed: BTreeMap::new() };
    in_memory::play(run, start, &AtomicBool::new(false), &mut |_| {}).run
}

fn under(partition: Partition, seed: u64) -> RunConfig {
    let latency = Latency { mean_ms: seed as u32 % 2 * 100, distribution: Distribution::Constant };
    RunConfig { faults: partition.plan(5).unwrap(), rate_hz: 10.0, seed, latency, ..config(5) }
}

/// The verdict if the host has stalled for these milliseconds.
fn verdict(mut run: Run, stall: Range<u64>, challenge: Option<Challenge>) -> Verdict {
    run.stalls_mut().on_host(Instant::START + ms(stall.start)..Instant::START + ms(stall.end));
    let challenge = challenge.map(|it| (it, Vec::new()));
    let (results, files) = run.finish(About { challenge, ..About::default() });
    let valid = results.figures.valid;
    assert_eq!(files.blames_machine(&results), valid == Verdict::Unknown);
    if valid == Verdict::Unknown {
        assert!(results.reasons[0].starts_with("This machine was too slow") && !results.is_crash);
    }
    results.challenge.and_then(|it| it.verdict(valid)).unwrap_or(valid)
}

fn ended(config: RunConfig, behavior: Behavior) -> Run {
    let mut cluster = Cluster::new(config, behavior);
    cluster.play_until(Instant(u64::MAX));
    cluster.run
}

#[test]
fn the_fixed_plans_catch_nodes_that_give_up_and_pass_nodes_that_back_off() {
    for (seed, timeout) in (0..).zip([50, 220, 500, 900, 1000, 2000]) {
        let run = played(under(Partition::Early, seed), Retry::Times(10), ms(timeout.min(1000)));
        assert_eq!(verdict(run, 0..0, None), Verdict::Invalid, "seed {seed}");
        for partition in Partition::ALL {
            let run = played(under(partition, seed), Retry::Doubling, ms(timeout));
            assert_eq!(verdict(run, 0..0, None), Verdict::Valid, "{partition:?}, seed {seed}");
        }
    }
}

#[test]
fn probes_neither_replace_a_timer_nor_starve_one() {
    for (retry, timeout, expected) in [
        (Retry::OnRequests, 0, Verdict::Invalid),
        (Retry::OnRequests, 500, Verdict::Invalid),
        (Retry::WhenIdle, 700, Verdict::Valid),
    ] {
        for (seed, probes) in (0..6).map(|seed| (seed, seed > 1)) {
            let run =
                played(RunConfig { probes, ..under(Partition::Late, seed) }, retry, ms(timeout));
            assert_eq!(verdict(run, 0..0, None), expected, "{retry:?}, {timeout} ms, seed {seed}");
        }
    }
}

#[test]
fn a_run_ends_although_its_nodes_always_owe_an_answer() {
    // A node answers each probe only when its next line arrives, and the nodes never fall silent.
    let mut cluster = Cluster::new(RunConfig { rate_hz: 1.0, ..config(2) }, |memory, src, body| {
        let mut sent: Vec<_> = memory.held.drain(..).map(|(_, answer)| answer).collect();
        if body["type"] == "ping" || body["type"] == "topology" {
            sent.push((memory.peers[0].clone(), json!({"type": "ping"})));
        }
        if src == "c3" {
            let answer = straight(memory, src, body).remove(0);
            memory.held.push((memory.now, answer));
        } else if body["type"] != "ping" {
            sent.extend(straight(memory, src, body));
        }
        sent
    });
    cluster.play_until(Instant::START + ms(30_000) + LAST_PHASE_MAX);
    assert!(cluster.finish().0.phases_ms.end.is_some_and(|end| end < 31_000.0));
}

#[test]
fn only_a_stall_during_the_wait_explains_a_missing_answer() {
    let mute = || ended(config(2), |_, _, _| Vec::new());
    assert_eq!(verdict(mute(), 0..9_000, None), Verdict::Unknown);
    assert_eq!(verdict(mute(), 0..2_000, None), Verdict::Invalid);
    let hanging = || {
        ended(config(2), |memory, src, body| match memory.now < Instant::START + ms(25_000) {
            true => straight(memory, src, body),
            false => Vec::new(),
        })
    };
    assert_eq!(verdict(hanging(), 20_000..41_000, None), Verdict::Unknown);
    assert_eq!(verdict(hanging(), 0..20_000, None), Verdict::Invalid);
}

#[test]
fn a_stall_explains_only_the_missing_values_that_are_still_being_sent() {
    let latency = Latency { mean_ms: 100, distribution: Distribution::Constant };
    let hasty = RunConfig { quiet: Some(ms(0)), latency, ..under(Partition::Late, 0) };
    let persistent = || played(hasty.clone(), Retry::Times(99), ms(400));
    assert_eq!(verdict(persistent(), 19_500..19_900, None), Verdict::Unknown);
    assert_eq!(verdict(persistent(), 5_000..9_000, None), Verdict::Invalid);
    let careless = played(under(Partition::Late, 0), Retry::Times(1), ms(400));
    assert_eq!(verdict(careless, 21_000..28_000, None), Verdict::Invalid);
    // These nodes had given up long before the machine froze for the whole recovery.
    let resigned = played(under(Partition::Early, 0), Retry::Times(10), ms(400));
    assert_eq!(verdict(resigned, 19_000..31_000, None), Verdict::Invalid);
}

#[test]
fn a_stall_explains_the_missing_values_of_nodes_that_back_off() {
    // The short recovery has the effect of a stall: the try after a pause of 12.8 s comes too late.
    let config = RunConfig { quiet: Some(ms(5_000)), ..under(Partition::Early, 0) };
    let patient = || played(config.clone(), Retry::Doubling, ms(100));
    assert_eq!(verdict(patient(), 22_000..25_000, None), Verdict::Unknown);
    assert_eq!(verdict(patient(), 0..0, None), Verdict::Invalid);
}

#[test]
fn a_stall_during_the_final_reads_explains_values_that_earlier_reads_lacked() {
    let unread = || {
        ended(RunConfig { probes: false, ..config(2) }, |memory, src, body| {
            let mut sent = straight(memory, src, body);
            match (memory.now - Instant::START).as_secs() {
                25.. => sent.clear(),
                15.. if body["type"] == "read" => sent[0].1["messages"] = json!([]),
                _ => {}
            }
            sent
        })
    };
    assert!(unread().finish(About::default()).0.figures.set.lost > 0);
    assert_eq!(verdict(unread(), 28_000..46_000, None), Verdict::Unknown);
    assert_eq!(verdict(unread(), 0..20_000, None), Verdict::Invalid);
}

#[test]
fn no_stall_explains_a_crash_or_a_malformed_message() {
    let prose = ended(config(2), |_, src, _| vec![(src.to_owned(), json!("Hello"))]);
    assert_eq!(verdict(prose, 0..60_000, None), Verdict::Invalid);
    let mut crashed = Cluster::new(config(2), straight).run;
    crashed.on_exit(Instant::START + ms(9_000), 0, "exit code 1", "");
    assert_eq!(verdict(crashed, 0..60_000, None), Verdict::Invalid);
}

#[test]
fn a_stall_explains_late_values_and_retries_but_no_other_waste() {
    let challenge = Some(Challenge::EfficientI);
    let short = |nodes| RunConfig { time_limit: ms(3_000), rate_hz: 50.0, ..config(nodes) };
    // These faults have the effects of a stall: nodes retry, and values are late.
    for (nodes, faults) in [
        (16, r#"[{"at_ms":0,"start":"slow","factor":4}]"#),
        (3, r#"[{"at_ms":0,"start":"loss","probability":1},{"at_ms":1500,"stop":"loss"}]"#),
    ] {
        let config = RunConfig { faults: plan(nodes, faults), ..short(nodes) };
        let delayed = || played(config.clone(), Retry::Times(99), ms(210));
        assert_eq!(verdict(delayed(), 0..4_000, challenge), Verdict::Unknown, "{faults}");
        assert_eq!(verdict(delayed(), 8_000..11_000, challenge), Verdict::Invalid, "{faults}");
    }
    // These nodes resend before any machine could have delivered a reply.
    let impatient = played(short(16), Retry::Times(99), ms(60));
    assert_eq!(verdict(impatient, 0..13_000, challenge), Verdict::Invalid);
}
