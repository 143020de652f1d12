//! A sound node is valid, with the same figures, whether or not gossiper can read its values.
//!
//! Only readable values can be suspected of circling, so a run with hidden values shows what the node does undisturbed.
//! The twin of a sound node also forwards every copy, and fails.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::atomic::AtomicBool;

use super::*;
use crate::challenge::Challenge;
use crate::in_memory::{self, Program};
use crate::seed::Stream;

/// Values are hidden by adding this number.
const HIDDEN: i64 = 1_000_000;

/// The pairs of a peer and a value that one thread sends again and again.
#[derive(Clone, Copy, Debug)]
enum Threads {
    One,
    PerPeer,
    PerValue,
    PerPeerAndValue,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Waits {
    Never,
    ForEachAnswer,
    /// With three requests open at a time.
    InAWindow,
    /// For each answer, and twice as long after each timeout.
    WithBackoff,
    /// Only the thread that sends the whole state waits.
    OnlyForTheState,
}

/// How a node answers a peer.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Answers {
    Plainly,
    WithItsState,
    /// With the request itself and a flag, but without `in_reply_to`.
    InKind,
}

#[derive(Clone, Copy, Debug)]
struct Design {
    threads: Threads,
    waits: Waits,
    timeout_ms: u64,
    /// The sleep between two rounds of a thread.
    pause_ms: u64,
    /// Whether a node is among its own peers.
    includes_itself: bool,
    /// Whether a thread repeats only its first job, and sends the others once.
    repeats_one: bool,
    /// Whether threads send single values at all.
    repeats_values: bool,
    /// The pause of a further thread, which sends the whole state.
    state_pause_ms: Option<u64>,
    /// Whether a thread holds the handlers' lock for its whole round, even while it waits for answers.
    shares_lock: bool,
    answers: Answers,
    /// The mistake: a node also forwards each copy at once.
    forwards_copies: bool,
}

#[derive(Default)]
struct Thread {
    /// A job without a value sends the whole state.
    jobs: Vec<(String, Option<i64>)>,
    next_job: usize,
    /// The deadline of each open request.
    open: BTreeMap<u64, Instant>,
    timeouts: u32,
    asleep_until: Option<Instant>,
}

/// The peer and the value for which a thread is responsible.
type Owner = (Option<String>, Option<i64>);
const STATE_THREAD: Owner = (None, Some(-1));

struct Node {
    design: Design,
    offset: i64,
    memory: Memory,
    threads: BTreeMap<Owner, Thread>,
    lock_holder: Option<Owner>,
    /// The requests that wait for the lock.
    inbox: VecDeque<Value>,
    last_id: u64,
}

impl Node {
    fn learn(&mut self, value: i64) {
        if !self.memory.values.insert(value) || !self.design.repeats_values {
            return;
        }
        for peer in &self.memory.peers {
            let owner = match self.design.threads {
                Threads::One => (None, None),
                Threads::PerPeer => (Some(peer.clone()), None),
                Threads::PerValue => (None, Some(value)),
                Threads::PerPeerAndValue => (Some(peer.clone()), Some(value)),
            };
            self.threads.entry(owner).or_default().jobs.push((peer.clone(), Some(value)));
        }
    }

    fn state(&self) -> Value {
        self.memory.values.iter().map(|value| value + self.offset).collect()
    }

    fn handle(&mut self, message: &Value, out: &mut Vec<u8>) {
        let (src, body) = (message["src"].as_str().unwrap(), &message["body"]);
        let kind = body["type"].as_str().unwrap();
        let mut answer = reply(body, &format!("{kind}_ok"));
        match kind {
            "init" => self.memory.name = body["node_id"].as_str().unwrap().into(),
            "topology" => {
                let Memory { name, peers, .. } = &mut self.memory;
                *peers = serde_json::from_value(body["topology"][&*name].clone()).unwrap();
                peers.extend(self.design.includes_itself.then(|| name.clone()));
                if self.design.state_pause_ms.is_some() {
                    let jobs = peers.iter().map(|peer| (peer.clone(), None)).collect();
                    self.threads.insert(STATE_THREAD, Thread { jobs, ..Thread::default() });
                }
            }
            "read" => answer["messages"] = json!(self.memory.values),
            "sync" => {
                let values = body["all"].as_array().unwrap().iter();
                values.for_each(|value| self.learn(value.as_i64().unwrap() % HIDDEN));
            }
            _ => {
                let value = body["message"].as_i64().unwrap() % HIDDEN;
                self.learn(value);
                let is_target = |peer: &&String| {
                    self.design.forwards_copies && (*peer != src || **peer == self.memory.name)
                };
                for peer in self.memory.peers.iter().filter(is_target) {
                    self.last_id += 1;
                    let value = value + self.offset;
                    let tell = json!({"type": "tell", "message": value, "msg_id": self.last_id});
                    print(&self.memory.name, peer, &tell, out);
                }
            }
        }
        match self.design.answers {
            Answers::WithItsState if src.starts_with('n') => answer["all"] = self.state(),
            Answers::InKind if src.starts_with('n') => {
                answer = body.clone();
                answer["is_answer"] = json!(true);
            }
            _ => {}
        }
        print(&self.memory.name, src, &answer, out);
    }

    /// Lets a thread run until it waits or sleeps.
    fn resume(&mut self, owner: &Owner, now: Instant, out: &mut Vec<u8>) {
        let Design { waits, timeout_ms, pause_ms, repeats_one, shares_lock, .. } = self.design;
        let window = if waits == Waits::InAWindow { 3 } else { 1 };
        let state = (*owner == STATE_THREAD).then(|| self.state());
        let pause_ms = self.design.state_pause_ms.filter(|_| state.is_some()).unwrap_or(pause_ms);
        let thread = self.threads.get_mut(owner).unwrap();
        let expired = thread.open.extract_if(.., |_, deadline| *deadline <= now).count();
        thread.timeouts += expired as u32;
        thread.asleep_until.take_if(|until| *until <= now);
        if self.lock_holder.as_ref().is_some_and(|holder| holder != owner) {
            return;
        }
        while thread.asleep_until.is_none() && thread.open.len() < window {
            let Some((peer, value)) = thread.jobs.get(thread.next_job) else {
                // Without a little jitter, nodes with a lock would keep each other waiting forever.
                let jitter = if shares_lock { self.last_id * 7919 % 100 } else { 0 };
                let pause = Duration::from_micros(pause_ms * (1000 + 10 * jitter));
                (thread.next_job, thread.asleep_until) = (0, Some(now + pause));
                break;
            };
            thread.next_job += 1;
            self.last_id += 1;
            let request = match value {
                Some(it) => {
                    json!({"type": "tell", "message": it + self.offset, "msg_id": self.last_id})
                }
                None => json!({"type": "sync", "all": state, "msg_id": self.last_id}),
            };
            print(&self.memory.name, peer, &request, out);
            if repeats_one && thread.next_job > 1 && value.is_some() {
                thread.next_job -= 1;
                thread.jobs.remove(thread.next_job);
            }
            let timeout_ms = match waits {
                Waits::OnlyForTheState if state.is_some() => timeout_ms,
                Waits::Never | Waits::OnlyForTheState => continue,
                Waits::WithBackoff => (timeout_ms / 4) << thread.timeouts.min(2),
                Waits::ForEachAnswer | Waits::InAWindow => timeout_ms,
            };
            thread.open.insert(self.last_id, now + Duration::from_millis(timeout_ms));
        }
        self.lock_holder = (shares_lock && thread.asleep_until.is_none()).then(|| owner.clone());
    }
}

fn print(src: &str, dest: &str, body: &Value, out: &mut Vec<u8>) {
    out.extend(format!("{}\n", json!({"src": src, "dest": dest, "body": body})).bytes());
}

impl Program for Node {
    fn on_line(&mut self, now: Instant, line: &[u8], out: &mut Vec<u8>) {
        let message: Value = serde_json::from_slice(line).unwrap();
        let body = &message["body"];
        let answered = body["in_reply_to"].as_u64();
        assert!(answered <= Some(self.last_id), "an answer without a request: {message}");
        match answered.or(body["msg_id"].as_u64().filter(|_| body["is_answer"] == true)) {
            Some(id) => {
                for thread in self.threads.values_mut() {
                    if thread.open.remove(&id).is_some() {
                        thread.timeouts = 0;
                    }
                }
            }
            None => self.inbox.push_back(message),
        }
        self.on_wakeup(now, out);
    }

    fn on_wakeup(&mut self, now: Instant, out: &mut Vec<u8>) {
        if let Some(holder) = self.lock_holder.clone() {
            self.resume(&holder, now, out);
        }
        while self.lock_holder.is_none()
            && let Some(message) = self.inbox.pop_front()
        {
            self.handle(&message, out);
        }
        let may_run = |thread: &Thread| {
            !thread.open.is_empty() || thread.asleep_until.is_none_or(|until| until <= now)
        };
        let threads = self.threads.iter().filter(|(_, thread)| may_run(thread));
        for owner in Vec::from_iter(threads.map(|(owner, _)| owner.clone())) {
            self.resume(&owner, now, out);
        }
    }

    fn next_wakeup(&self) -> Option<Instant> {
        let times =
            |thread: &Thread| thread.open.values().copied().chain(thread.asleep_until).min();
        self.threads.values().filter_map(times).min()
    }
}

fn run(config: &RunConfig, design: Design, offset: i64) -> Results {
    run_with_files(config, design, offset).0
}

fn run_with_files(config: &RunConfig, design: Design, offset: i64) -> (Results, Files) {
    let start = |_, _| {
        let (memory, threads, lock_holder, inbox, last_id) = Default::default();
        Node { design, offset, memory, threads, lock_holder, inbox, last_id }
    };
    let run = Run::new(config.clone(), Box::new(io::sink())).unwrap();
    let hosted = in_memory::play(run, start, &AtomicBool::new(false), &mut |_| {});
    hosted.run.finish(About::default())
}

fn small(nodes: usize, mean_ms: u32) -> RunConfig {
    RunConfig {
        latency: Latency { mean_ms, distribution: Distribution::Constant },
        topology: Topology::Grid,
        rate_hz: 5.0,
        time_limit: Duration::from_secs(3),
        quiet: Some(Duration::from_secs(6)),
        ..config(nodes)
    }
}

/// A loop around a synchronous request.
const LOOP: Design = Design {
    threads: Threads::PerPeer,
    waits: Waits::ForEachAnswer,
    timeout_ms: 5000,
    pause_ms: 300,
    includes_itself: false,
    repeats_one: false,
    repeats_values: true,
    state_pause_ms: None,
    shares_lock: false,
    answers: Answers::Plainly,
    forwards_copies: false,
};

fn pick<T: Copy, const N: usize>(random: &mut Stream, mut choices: [T; N]) -> T {
    random.shuffle(&mut choices);
    choices[0]
}

#[test]
fn a_sound_node_has_the_same_results_whether_or_not_its_values_are_readable() {
    compare_with_hidden_values(0..16);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_a_sound_node_has_the_same_results_whether_or_not_its_values_are_readable() {
    compare_with_hidden_values(16..48);
}

fn compare_with_hidden_values(seeds: Range<u64>) {
    let threads = [Threads::One, Threads::PerPeer, Threads::PerValue, Threads::PerPeerAndValue];
    let waits = [Waits::Never, Waits::ForEachAnswer, Waits::InAWindow, Waits::WithBackoff];
    let cut = r#"[{"at_ms":500,"start":"partition","shape":"one","side":[0]},{"at_ms":1500,"stop":"all"}]"#;
    for seed in seeds {
        let random = &mut Stream::new(seed, "design");
        let design = Design {
            threads: threads[seed as usize % 4],
            waits: waits[seed as usize / 4 % 4],
            timeout_ms: pick(random, [1000, 2000, 4000]),
            pause_ms: pick(random, [200, 300, 600]),
            includes_itself: pick(random, [false, false, true]),
            ..LOOP
        };
        let nodes = pick(random, [2, 3, 4]);
        let faults = plan(nodes, pick(random, ["[]", "[]", cut]));
        let config = RunConfig { seed, faults, ..small(nodes, pick(random, [0, 2, 10])) };
        let [plain, hidden] = [0, HIDDEN].map(|it| run(&config, design, it));
        let case = format!("seed {seed}, {design:?}");
        assert_eq!(plain.figures.valid, Verdict::Valid, "{case}: {:#?}", plain.reasons);
        let measured = |Results { figures, reasons, phases_ms, .. }: Results| {
            let messages = figures.net.servers.messages;
            (figures.valid, figures.stable_latency_ms, messages, reasons.len(), phases_ms.end)
        };
        assert_eq!(measured(plain), measured(hidden), "{case}");
    }
}

/// A sound design, and a small cluster with a circle.
fn generate(seed: u64) -> (Design, RunConfig) {
    use {Threads::*, Waits::*};
    let random = &mut Stream::new(seed, "design");
    let state_pause_ms = pick(random, [None, Some(100), Some(1000)]);
    let pause_ms = pick(random, [4, 300, 300, 600, 600, 600]);
    let design = Design {
        threads: pick(random, [One, PerPeer, PerValue, PerPeerAndValue]),
        waits: pick(random, [Never, ForEachAnswer, InAWindow, WithBackoff, OnlyForTheState]),
        timeout_ms: pick(random, [300, 1000, 2000]),
        pause_ms,
        repeats_one: pause_ms == 4 && pick(random, [false, true]),
        repeats_values: state_pause_ms.is_none() || pick(random, [false, true]),
        state_pause_ms,
        shares_lock: pick(random, [false, true]),
        answers: pick(random, [Answers::Plainly, Answers::WithItsState, Answers::InKind]),
        ..LOOP
    };
    // Three nodes form a triangle, four a square, and the fifth is a leaf beside that square.
    let nodes = if pause_ms == 4 { 3 } else { pick(random, [3, 4, 5]) };
    let seconds = if pause_ms == 4 { 2 } else { 4 };
    let topology = if nodes == 3 { Topology::Total } else { Topology::Grid };
    let at_ms = seconds * 1000 - 300;
    let late_cut = json!([{"at_ms": at_ms, "start": "partition", "shape": "one", "side": [0]}]);
    let config = RunConfig {
        seed,
        topology,
        rate_hz: 4.0,
        time_limit: Duration::from_secs(seconds),
        quiet: Some(Duration::from_secs(seconds)),
        faults: plan(nodes, pick(random, ["[]", &late_cut.to_string()])),
        ..small(nodes, pick(random, [5, 20, 50]))
    };
    (design, config)
}

fn is_told_of_circling(results: &Results) -> bool {
    results.reasons.concat().contains("Values keep circling")
}

fn judge_sound_node(seed: u64) {
    let (design, config) = generate(seed);
    let results = run(&config, design, 0);
    let case = format!("seed {seed}, {design:?}: {:#?}", results.reasons);
    assert!(!is_told_of_circling(&results), "{case}");
    // Nodes with a lock may really keep their clients waiting for too long.
    if results.figures.valid != Verdict::Valid {
        assert_eq!(run(&config, design, HIDDEN).figures.valid, results.figures.valid, "{case}");
    }
}

fn judge_twin(seed: u64) {
    let (design, config) = generate(seed);
    // Timers that wait under a lock would slow the circle down.
    let shares_lock = design.shares_lock && design.waits == Waits::Never;
    // Each repeat stays in the circle, so a fast timer would only make the run expensive.
    let design = Design { forwards_copies: true, pause_ms: 2000, shares_lock, ..design };
    // Only a fast circle gets a trial, and a partition would end that trial.
    let (latency, faults) =
        (Latency { mean_ms: 1, ..config.latency }, plan(config.nodes.len(), "[]"));
    let config = RunConfig { latency, faults, ..config };
    let results = run(&config, design, 0);
    let case = format!(
        "seed {seed}, {design:?}: {:?} {:#?}",
        results.figures.net.servers, results.reasons
    );
    assert!(is_told_of_circling(&results), "{case}");
}

#[test]
fn generated_sound_nodes_pass_and_their_forwarding_twins_fail() {
    (0..4).for_each(judge_sound_node);
    (0..4).for_each(judge_twin);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_generated_sound_nodes_pass_and_their_forwarding_twins_fail() {
    (4..120).for_each(judge_sound_node);
    (4..40).for_each(judge_twin);
}

#[test]
fn a_sound_node_that_surges_gets_its_whole_recovery_and_a_word_about_its_figures() {
    for (threads, includes_itself) in [(Threads::PerPeerAndValue, false), (Threads::PerValue, true)]
    {
        let design = Design { threads, includes_itself, pause_ms: 4, ..LOOP };
        let second = Duration::from_secs(1);
        let config = RunConfig { time_limit: second, quiet: Some(second), ..small(2, 0) };
        let results = run(&config, design, 0);
        assert_eq!(results.figures.valid, Verdict::Valid, "{:#?}", results.reasons);
        let word = results.reasons.iter().find(|it| it.contains("has distorted the latencies"));
        let released_s: f64 = word.unwrap().split(' ').nth(4).unwrap().parse().unwrap();
        let recovery_ms = results.phases_ms.last_reads.unwrap() - 1000.0 * released_s;
        assert!(recovery_ms >= 950.0, "{word:?}: {:?}", results.phases_ms);
    }
}

/// A fast timer gets a trial. Its node waits under the lock for a peer that is cut off, so the timer falls silent,
/// and resumes during the bursts.
fn judge_fast_timer_with_a_lock(seed: u64) {
    let random = &mut Stream::new(seed, "design");
    let design = Design {
        waits: Waits::OnlyForTheState,
        timeout_ms: pick(random, [1200, 2000, 4000]),
        pause_ms: 2,
        repeats_one: true,
        state_pause_ms: Some(pick(random, [1000, 1500])),
        shares_lock: true,
        ..LOOP
    };
    let cut = r#"[{"at_ms":0,"start":"partition","shape":"one","side":[0]}]"#;
    let config = RunConfig {
        seed,
        topology: Topology::Total,
        time_limit: Duration::from_secs(10),
        quiet: Some(Duration::from_secs(1)),
        rate_hz: 2.0,
        faults: plan(3, cut),
        ..small(3, 0)
    };
    let results = run(&config, design, 0);
    let case = format!("seed {seed}, {design:?}: {:#?}", results.reasons);
    assert!(!is_told_of_circling(&results), "{case}");
    if results.figures.valid != Verdict::Valid {
        assert_eq!(run(&config, design, HIDDEN).figures.valid, results.figures.valid, "{case}");
    }
}

#[test]
fn a_fast_timer_with_a_lock_survives_a_trial() {
    // With this seed, only the control clears the nodes.
    judge_fast_timer_with_a_lock(5);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_a_fast_timer_with_a_lock_survives_a_trial() {
    (0..10).for_each(judge_fast_timer_with_a_lock);
}

#[test]
fn a_limit_fails_only_if_it_is_missed_without_the_trial() {
    use Verdict::{Invalid, Unknown, Valid};
    let design = Design { pause_ms: 4, repeats_one: true, ..LOOP };
    // With few operations, the repeats alone are too many messages.
    for (rate_hz, expected) in [(150.0, [Unknown, Valid]), (5.0, [Invalid, Invalid])] {
        let (time_limit, quiet) = (Duration::from_secs(4), Some(Duration::from_secs(1)));
        let config = RunConfig { rate_hz, time_limit, quiet, ..small(2, 0) };
        let verdicts = [0, HIDDEN].map(|offset| {
            let (mut results, files) = run_with_files(&config, design, offset);
            files.judge(&mut results, Challenge::EfficientII, Vec::new());
            let valid = results.figures.valid;
            assert_eq!(files.blames_trial(&results), valid == Unknown, "{:#?}", results.reasons);
            assert!(!files.blames_machine(&results));
            results.challenge.unwrap().verdict(valid).unwrap()
        });
        assert_eq!(verdicts, expected, "{rate_hz} operations per second");
    }
}

#[test]
fn a_loop_that_waits_for_its_own_answers_is_not_circling() {
    for waits in [Waits::ForEachAnswer, Waits::InAWindow, Waits::WithBackoff] {
        for (pause_ms, timeout_ms) in [(4, 1500), (4, 5000), (200, 1500)] {
            let threads = Threads::PerValue;
            let design =
                Design { threads, waits, timeout_ms, pause_ms, includes_itself: true, ..LOOP };
            let (time_limit, quiet) = (Duration::from_secs(2), Some(Duration::from_secs(1)));
            let results = run(&RunConfig { time_limit, quiet, ..small(1, 0) }, design, 0);
            assert_eq!(results.figures.valid, Verdict::Valid, "{design:?}: {:#?}", results.reasons);
        }
    }
}

#[test]
fn a_value_that_a_trial_has_kept_from_leaving_a_killed_node_is_not_lost() {
    let design = Design { pause_ms: 4, timeout_ms: 1000, ..LOOP };
    let mut orphaned = 0;
    for victim in [0, 1] {
        let kill = json!([{"at_ms": 2900, "start": "kill", "nodes": [victim]}]).to_string();
        let quiet = Some(Duration::from_millis(1500));
        let config = RunConfig { faults: plan(2, &kill), quiet, ..small(2, 0) };
        let results = run(&config, design, 0);
        assert_eq!(results.figures.valid, Verdict::Valid, "{:#?}", results.reasons);
        orphaned += results.figures.set.orphaned;
    }
    assert!(orphaned > 0);
}

/// How a node breaks.
#[derive(Clone, Copy, Debug)]
enum Break {
    Exits,
    Hangs,
    LosesItsSender,
    PrintsAnError,
}

/// Plays two nodes with a fast timer, of which one breaks at the first line that `is_fatal`.
fn play_fragile(how: Break, is_fatal: fn(&str) -> bool) -> (Results, Files) {
    let design = Design { threads: Threads::PerValue, includes_itself: true, pause_ms: 1, ..LOOP };
    let mut nodes = [0, 1].map(|_| {
        let (memory, threads, lock_holder, inbox, last_id) = Default::default();
        Node { design, offset: 0, memory, threads, lock_holder, inbox, last_id }
    });
    let config = RunConfig { time_limit: Duration::from_secs(8), ..small(2, 0) };
    let mut run = Run::new(config, Box::new(io::sink())).unwrap();
    let (mut now, mut broken) = (Instant::START, None);
    while run.phase() != Phase::Over {
        let (mut orders, mut printed) = (Vec::new(), [Vec::new(), Vec::new()]);
        run.take_orders(&mut orders);
        for order in orders {
            let Order::Write { node, line, .. } = order else { continue };
            if broken.is_none() && is_fatal(str::from_utf8(&line).unwrap()) {
                broken = Some(node);
                match how {
                    Break::Exits => run.on_exit(now, node, "exit code 1", "KeyError: 5001"),
                    Break::Hangs => {}
                    Break::LosesItsSender => {
                        DEAD_THREAD.lines().for_each(|it| run.on_stderr(node, it))
                    }
                    Break::PrintsAnError => run.on_line(now, node, b"KeyError: 5001"),
                }
            }
            if broken != Some(node) || !matches!(how, Break::Hangs) {
                nodes[node].on_line(now, &line, &mut printed[node]);
            }
        }
        for (place, (node, out)) in nodes.iter_mut().zip(&mut printed).enumerate() {
            node.on_wakeup(now, out);
            let is_mute = broken == Some(place) && matches!(how, Break::LosesItsSender);
            let lines = str::from_utf8(out).unwrap().lines();
            for line in lines.filter(|line| !(is_mute && line.contains(r#""tell""#))) {
                run.on_line(now, place, line.as_bytes());
            }
        }
        now = now + Duration::from_millis(1);
        run.advance(now);
    }
    assert!(broken.is_some(), "{how:?}");
    run.finish(About::default())
}

const DEAD_THREAD: &str = "Exception in thread Thread-1 (retry):\nTraceback (most recent call last):\n  \
                           File \"node.py\", line 9, in retry\nKeyError: 5001";

#[test]
fn a_node_that_breaks_on_extra_copies_is_undecided_and_one_that_breaks_earlier_fails() {
    for how in [Break::Exits, Break::Hangs, Break::LosesItsSender, Break::PrintsAnError] {
        let (results, files) = play_fragile(how, |line| line.contains("2147480113"));
        let case = format!("{how:?}: {:#?}", results.reasons);
        assert_eq!(results.figures.valid, Verdict::Unknown, "{case}");
        assert!(results.reasons[0].contains("gossiper held back or copied"), "{case}");
        assert!(files.blames_trial(&results) && !files.blames_machine(&results), "{case}");
        assert!(!results.is_crash && !case.contains("is invalid"), "{case}");
        assert!(case.contains("KeyError") || matches!(how, Break::Hangs), "{case}");

        let (results, _) = play_fragile(how, |line| line.contains(r#""message":0"#));
        assert_eq!(results.figures.valid, Verdict::Invalid, "{how:?}: {:#?}", results.reasons);
    }
}

#[test]
fn forwarded_copies_fail_the_run_unless_they_circle_slowly() {
    let cut = r#"[{"at_ms":0,"start":"partition","shape":"one","side":[0]}]"#;
    // Four nodes form a ring, on which copies don't multiply.
    for (nodes, latency_ms, includes_itself, faults, is_fast) in [
        (4, 50, false, "[]", false),
        (4, 200, false, "[]", false),
        (1, 1, true, "[]", true),
        (1, 100, true, "[]", false),
        (3, 20, true, "[]", true),
        (6, 20, false, "[]", true),
        (9, 20, false, cut, true),
    ] {
        let design =
            Design { forwards_copies: true, repeats_values: false, includes_itself, ..LOOP };
        let quiet = Some(Duration::from_secs(8));
        let config = RunConfig { faults: plan(nodes, faults), quiet, ..small(nodes, latency_ms) };
        let results = run(&config, design, 0);
        let case = format!("{nodes} nodes, {latency_ms} ms: {:#?}", results.reasons);
        assert_eq!(results.figures.valid == Verdict::Invalid, is_fast, "{case}");
        assert_eq!(is_told_of_circling(&results), is_fast, "{case}");
        assert_eq!(results.phases_ms.last_reads.is_none(), is_fast, "{case}");
    }
}

/// Like [`straight`], but the first node that gets a broadcast also starts a game: it sends a `ball` that every receiver returns.
fn with_ball(memory: &mut Memory, src: &str, body: &Value, ball: Value) -> Vec<(String, Value)> {
    let ball = json!({"type": "ball", "all": ball});
    if body["type"] == "ball" {
        return vec![(src.to_owned(), ball)];
    }
    let mut out = straight(memory, src, body);
    if body["type"] == "broadcast" && src.starts_with('c') {
        out.push((memory.peers[0].clone(), ball));
    }
    out
}

#[test]
fn a_single_value_or_the_whole_state_can_circle_too() {
    let only_five: Behavior =
        |memory, src, body| match body["type"] == "ball" && body["all"] != json!([5]) {
            true => Vec::new(),
            false if body["type"] == "ball" => with_ball(memory, src, body, json!([5])),
            false => with_ball(memory, src, body, json!([body["message"]])),
        };
    let state: Behavior = |memory, src, body| with_ball(memory, src, body, json!(memory.values));
    for behavior in [only_five, state] {
        let (results, ..) = play(small(2, 5), behavior);
        assert!(is_told_of_circling(&results), "{:#?}", results.reasons);
    }
}
