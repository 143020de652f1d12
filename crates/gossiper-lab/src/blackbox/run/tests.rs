//! Runs of nodes in memory, in virtual time: every figure counted by hand.

mod advice;
mod circling;
mod evidence;
mod fairness;
mod restarts;
mod screens;
mod tracebacks;
mod unique_ids;
mod verdicts;

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gossiper_core::Instant;
use serde_json::{Value, json};

use super::*;
use crate::fault::FaultPlan;
use crate::network::{Distribution, Latency};
use crate::topology::Topology;
use crate::verdict::Verdict;

/// A node's reaction to a message: the bodies that it sends, each with its receiver.
type Behavior = fn(&mut Memory, &str, &Value) -> Vec<(String, Value)>;

/// The memory of a node.
#[derive(Default)]
struct Memory {
    name: String,
    peers: Vec<String>,
    values: BTreeSet<i64>,
    /// The host's clock.
    now: Instant,
    /// Messages to be sent later.
    held: Vec<(Instant, (String, Value))>,
}

/// A journal that can be read afterwards.
#[derive(Clone, Default)]
struct Shared(Arc<Mutex<Vec<u8>>>);

impl io::Write for Shared {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Nodes that answer in no time.
struct Cluster {
    run: Run,
    nodes: Vec<Option<Memory>>,
    behavior: Behavior,
    net: Shared,
    said: Vec<String>,
    paused: BTreeSet<usize>,
    held: Vec<(usize, Arc<[u8]>)>,
    /// Every line that a node was given.
    given: Vec<String>,
}

fn config(nodes: usize) -> RunConfig {
    RunConfig {
        nodes: RunConfig::node_names(Some(nodes)),
        workload: Workload::Broadcast,
        time_limit: Duration::from_secs(20),
        rate_hz: 20.0,
        concurrency: nodes,
        latency: Latency { mean_ms: 100, distribution: Distribution::Constant },
        topology: Topology::Line,
        quiet: Some(QUIET),
        faults: FaultPlan::new(nodes, Vec::new()).unwrap(),
        availability_min: None,
        seed: 1,
        probes: true,
        log_net_send: false,
        log_net_recv: false,
    }
}

fn plan(nodes: usize, text: &str) -> FaultPlan {
    FaultPlan::from_json(text, nodes).unwrap()
}

impl Cluster {
    fn new(config: RunConfig, behavior: Behavior) -> Self {
        let net = Shared::default();
        let nodes = (0..config.nodes.len()).map(|_| None).collect();
        let run = Run::new(config, Box::new(net.clone())).unwrap();
        let (said, paused, held, given) = (Vec::new(), BTreeSet::new(), Vec::new(), Vec::new());
        Self { run, nodes, behavior, net, said, paused, held, given }
    }

    /// Plays to the end, or until a moment of the host's clock.
    fn play_until(&mut self, end: Instant) {
        let mut now = Instant::START;
        while self.run.phase() != Phase::Over {
            self.carry_out(now);
            let Some(next) = self.run.next_event().filter(|&next| next <= end) else { break };
            now = now.max(next);
            self.run.advance(now);
        }
        self.carry_out(now);
    }

    fn carry_out(&mut self, now: Instant) {
        let mut orders = Vec::new();
        self.run.take_orders(&mut orders);
        while !orders.is_empty() {
            for order in orders.drain(..) {
                match order {
                    Order::Start(node) => self.nodes[node] = Some(Memory::default()),
                    Order::Kill(node) => self.nodes[node] = None,
                    Order::Write { node, line, .. } if self.paused.contains(&node) => {
                        self.held.push((node, line));
                    }
                    Order::Write { node, line, .. } => self.on_line(now, node, &line),
                    Order::Pause(node) => drop(self.paused.insert(node)),
                    Order::Resume(node) => {
                        self.paused.remove(&node);
                        for (_, line) in
                            self.held.extract_if(.., |(held, _)| *held == node).collect::<Vec<_>>()
                        {
                            self.on_line(now, node, &line);
                        }
                    }
                    Order::Say(text) => self.said.push(text),
                }
            }
            self.run.take_orders(&mut orders);
        }
    }

    fn on_line(&mut self, now: Instant, node: usize, line: &[u8]) {
        self.given.push(String::from_utf8(line.to_vec()).unwrap());
        let Some(memory) = &mut self.nodes[node] else { return };
        memory.now = now;
        let message: Value = serde_json::from_slice(line).unwrap();
        let (src, body) = (message["src"].as_str().unwrap(), &message["body"]);
        for (dest, body) in (self.behavior)(memory, src, body) {
            let line = match body {
                Value::String(text) => text,
                body => json!({"src": memory.name, "dest": dest, "body": body}).to_string(),
            };
            self.run.on_line(now, node, line.as_bytes());
        }
    }

    fn finish(self) -> (Results, Files, Vec<Value>) {
        let (results, files) = self.run.finish(About::default());
        let net = self.net.0.lock().unwrap();
        let lines = net.split(|&byte| byte == b'\n').filter(|line| !line.is_empty());
        (results, files, lines.map(|line| serde_json::from_slice(line).unwrap()).collect())
    }
}

fn play(config: RunConfig, behavior: Behavior) -> (Results, Files, Vec<Value>) {
    let mut cluster = Cluster::new(config, behavior);
    cluster.play_until(Instant(u64::MAX));
    cluster.finish()
}

fn reply(body: &Value, kind: &str) -> Value {
    json!({"type": kind, "in_reply_to": body["msg_id"]})
}

/// Sends its clients' values to all nodes at once.
fn straight(memory: &mut Memory, src: &str, body: &Value) -> Vec<(String, Value)> {
    let kind = body["type"].as_str().unwrap();
    let mut out = Vec::new();
    let answer = |kind| vec![(src.to_owned(), reply(body, kind))];
    match kind {
        "init" => {
            memory.name = body["node_id"].as_str().unwrap().into();
            let all = body["node_ids"].as_array().unwrap().iter();
            memory.peers = all.map(|name| name.as_str().unwrap().to_owned()).collect();
            memory.peers.retain(|peer| *peer != memory.name);
            out = answer("init_ok");
        }
        "topology" => out = answer("topology_ok"),
        "broadcast" => {
            memory.values.insert(body["message"].as_i64().unwrap());
            if !body["msg_id"].is_null() {
                out = answer("broadcast_ok");
                let push = json!({"type": "broadcast", "message": body["message"]});
                out.extend(memory.peers.iter().map(|peer| (peer.clone(), push.clone())));
            }
        }
        "read" => {
            let mut body = reply(body, "read_ok");
            body["messages"] = json!(memory.values);
            out.push((src.to_owned(), body));
        }
        "echo" => {
            let mut answer = reply(body, "echo_ok");
            answer["echo"] = body["echo"].clone();
            out.push((src.to_owned(), answer));
        }
        other => panic!("{other}"),
    }
    out
}

fn broadcasts(results: &Results) -> u64 {
    results.figures.set.attempted
}

#[test]
fn straight_nodes_take_one_latency_and_n_minus_one_messages() {
    let (results, files, net) = play(config(4), straight);
    let figures = &results.figures;
    assert_eq!(figures.valid, Verdict::Valid, "{:?}", results.reasons);
    let values = broadcasts(&results);
    assert!(values > 100, "{values}");
    assert_eq!(figures.net.servers.messages, 3 * values);
    // Two a node in the set-up, and two an operation.
    assert_eq!(figures.net.clients.messages, 4 * 4 + 2 * figures.ops.invoked);
    assert_eq!(figures.ops.ok, figures.ops.invoked);
    let propagation = figures.propagation_ms.unwrap();
    assert_eq!((propagation.min, propagation.max), (100.0, 100.0));
    assert_eq!(figures.ideal_ms, figures.propagation_ms);
    let excess = figures.excess_ms.unwrap();
    assert_eq!((excess.min, excess.max), (0.0, 0.0));
    assert!(figures.stable_latency_ms.unwrap().max < 100);
    assert_eq!(figures.set.stable, values);
    assert_eq!(net.len() as u64, figures.net.servers.messages + figures.net.clients.messages);
    assert_eq!(files.values.len() as u64, values);
    assert!(results.nodes.iter().all(|node| u64::from(node.values) == values));
}

#[test]
fn every_message_that_a_node_gets_has_a_number_of_its_own() {
    /// Numbers its messages itself, and orders their fields in its own way.
    fn odd(memory: &mut Memory, src: &str, body: &Value) -> Vec<(String, Value)> {
        let mut sent = straight(memory, src, body);
        for (dest, body) in &mut sent {
            let name = &memory.name;
            *body =
                format!(r#"{{"body": {body}, "id": 7, "dest": "{dest}", "src": "{name}"}}"#).into();
        }
        sent
    }
    let mut cluster = Cluster::new(config(3), odd);
    cluster.play_until(Instant(u64::MAX));
    let first = r#"{"id":0,"src":"c0","dest":"n0","body":{"type":"init","#;
    assert!(cluster.given[0].starts_with(first), "{}", cluster.given[0]);
    let push = r#","src":"n1","dest":"n0","body":{"message":"#;
    assert!(cluster.given.iter().any(|line| line.contains(push)));
    let id = |line: &String| {
        let (id, _) = line.strip_prefix(r#"{"id":"#).unwrap().split_once(',').unwrap();
        id.parse::<u64>().unwrap()
    };
    let ids: BTreeSet<u64> = cluster.given.iter().map(id).collect();
    assert_eq!(ids.len(), cluster.given.len());
}

#[test]
fn clients_are_named_and_numbered_as_in_maelstrom() {
    let restart = r#"[{"at_ms":3000,"start":"kill","nodes":[1]},{"at_ms":4000,"stop":"all"}]"#;
    for concurrency in [1, 3, 6] {
        let config = RunConfig { concurrency, faults: plan(3, restart), ..config(3) };
        let mut cluster = Cluster::new(config, straight);
        cluster.play_until(Instant(u64::MAX));
        let mut last_ids = std::collections::BTreeMap::new();
        let mut set_up = Vec::new();
        for line in cluster.given.iter().map(|line| serde_json::from_str::<Value>(line).unwrap()) {
            let (src, body) = (line["src"].as_str().unwrap().to_owned(), &line["body"]);
            if body["type"] == "init" || body["type"] == "topology" {
                assert!(body["msg_id"] == 1 && !last_ids.contains_key(&src), "{line}");
                set_up.push(format!("{src} {}", line["dest"].as_str().unwrap()));
                last_ids.insert(src, u64::MAX);
            } else if src.starts_with('c') {
                let id = body["msg_id"].as_u64().unwrap();
                assert!(last_ids.insert(src, id).is_none_or(|last| last < id), "{line}");
            }
        }
        assert_eq!(set_up[..6], ["c0 n0", "c1 n1", "c2 n2", "c3 n0", "c4 n1", "c5 n2"]);
        assert_eq!(set_up.len(), 8, "{set_up:?}");
        assert!(last_ids.contains_key("c6"));
    }
}

#[test]
fn the_phases_are_those_of_maelstrom() {
    let (results, ..) = play(config(3), straight);
    let phases = results.phases_ms;
    assert_eq!((phases.main, phases.drain), (Some(0.0), Some(20_000.0)));
    // An operation waits for its node's input thread, one latency at most.
    let quiet = phases.quiet.unwrap();
    assert!((20_000.0..=20_100.0).contains(&quiet), "{quiet}");
    assert_eq!(phases.last_reads, Some(quiet + 10_000.0));
    assert!(phases.end.unwrap() <= quiet + 10_100.0);
}

#[test]
fn the_recovery_takes_ten_seconds_whatever_the_nodes_have() {
    /// The last node accepts no value from its peers, and so never holds what they were given.
    fn deaf(memory: &mut Memory, src: &str, body: &Value) -> Vec<(String, Value)> {
        match memory.name == "n2" && src.starts_with('n') {
            true => Vec::new(),
            false => straight(memory, src, body),
        }
    }
    let quiet_ms = |behavior| {
        let (results, ..) = play(RunConfig { quiet: None, ..config(3) }, behavior);
        results.phases_ms.last_reads.unwrap() - results.phases_ms.quiet.unwrap()
    };
    assert_eq!(quiet_ms(straight), 10_000.0);
    assert_eq!(quiet_ms(deaf), 10_000.0);
}

#[test]
fn the_same_seed_is_the_same_run_and_another_is_another() {
    let net = |seed| play(RunConfig { seed, ..config(3) }, straight).2;
    assert_eq!(net(1), net(1));
    assert_ne!(net(1), net(2));
}

#[test]
fn without_a_broadcast_nothing_is_known() {
    let (results, ..) = play(RunConfig { rate_hz: 0.0, ..config(2) }, straight);
    assert_eq!(results.figures.valid, Verdict::Unknown);
    assert_eq!(results.figures.net.servers.msgs_per_op, Some(0.0));
}

#[test]
fn values_that_are_sent_once_get_lost_in_a_partition_and_the_ideal_waits_for_the_heal() {
    let faults = plan(
        3,
        r#"[{"at_ms":0,"start":"partition","shape":"one","side":[1]},
            {"at_ms":5000,"stop":"partition"}]"#,
    );
    let (results, files, net) = play(RunConfig { faults, ..config(3) }, straight);
    assert_eq!(results.figures.valid, Verdict::Invalid);
    assert!(results.figures.set.lost > 0);
    let cut = net.iter().filter(|line| line["fate"] == "cut").count() as u64;
    assert!(cut > 0);
    assert_eq!(cut, results.nodes.iter().map(|node| node.dropped.cut).sum::<u64>());
    let early = &files.values[0];
    let ideal = early.ideal_ms.unwrap();
    assert!((early.arrived_ms + ideal - 5_100.0).abs() < 0.01, "{early:?}");
    assert_eq!(early.propagation_ms, None, "one node never has it");
    assert_eq!(files.faults.events().len(), 3, "the two, and the last heal");
}

#[test]
fn a_killed_node_restarts_and_values_that_only_it_had_are_orphaned() {
    // Alone, so that nothing that it acknowledges can leave.
    let faults = plan(
        2,
        r#"[{"at_ms":0,"start":"partition","shape":"one","side":[1]},
            {"at_ms":4000,"start":"kill","nodes":[1]}, {"at_ms":6000,"stop":"kill"}]"#,
    );
    let (results, files, net) = play(RunConfig { faults, ..config(2) }, straight);
    let set = results.figures.set;
    assert!(set.orphaned > 0);
    let orphaned: Vec<u32> = files
        .values
        .iter()
        .filter(|line| line.fate == crate::verdict::Fate::Orphaned)
        .map(|line| line.value)
        .collect();
    assert!(
        files
            .values
            .iter()
            .filter(|line| orphaned.contains(&line.value))
            .all(|line| { line.node == "n1" && line.arrived_ms < 4_000.0 && line.acknowledged })
    );
    let inits = net.iter().filter(|line| line["type"] == "init").count();
    assert_eq!(inits, 3, "two nodes, one of them twice");
    assert_eq!(results.nodes[1].kills, 1);
    assert!(results.figures.ops.unknown + results.figures.ops.failed > 0);
}

#[test]
fn orphaned_values_alone_do_not_make_a_run_invalid() {
    let faults =
        plan(1, r#"[{"at_ms":4000,"start":"kill","nodes":[0]}, {"at_ms":6000,"stop":"kill"}]"#);
    let (results, ..) = play(RunConfig { faults, ..config(1) }, straight);
    let set = results.figures.set;
    assert_eq!(results.figures.valid, Verdict::Valid, "{:?}", results.reasons);
    assert!(set.orphaned > 10 && set.stable > 10 && set.lost == 0, "{set:?}");
}

#[test]
fn a_paused_node_gets_everything_when_it_goes_on() {
    let faults =
        plan(2, r#"[{"at_ms":1000,"start":"pause","nodes":[1]}, {"at_ms":9000,"stop":"pause"}]"#);
    let (results, files, _) = play(RunConfig { faults, ..config(2) }, straight);
    assert_eq!(results.figures.valid, Verdict::Valid, "{:?}", results.reasons);
    let during = files
        .values
        .iter()
        .find(|line| line.node == "n0" && (1_000.0..8_800.0).contains(&line.arrived_ms))
        .unwrap();
    let ideal = during.ideal_ms.unwrap();
    assert!((during.arrived_ms + ideal - 9_000.0).abs() < 0.01, "{during:?}");
    // A message that is handed to a node that stands still comes to it when it goes on, and not
    // before what is possible; be it longer than the lab waits for an answer.
    let excess = |line: &results::ValueLine| line.excess_ms.unwrap();
    assert!(files.values.iter().all(|line| excess(line) > -0.01), "{:?}", files.values);
    assert!(excess(during) < 0.01, "{during:?}");
}

#[test]
fn a_node_that_answers_twice_passes_but_is_named() {
    let (results, ..) = play(config(2), |memory, src, body| {
        let mut out = straight(memory, src, body);
        if body["type"] == "broadcast" {
            out.extend(out.first().cloned());
        }
        out
    });
    assert_eq!(results.figures.valid, Verdict::Valid);
    let says = "n0 and n1 gave an invalid answer: broadcast_ok answers a request that was already";
    assert!(results.reasons[0].starts_with(says), "{:?}", results.reasons);
}

#[test]
fn invalid_lines_unknown_receivers_and_false_senders_are_reported_at_once() {
    for (line, told) in [
        ("Hello!", "Hello!"),
        (r#"{"src":"n1","dest":"n9","body":{"type":"x"}}"#, "n9"),
        (r#"{"src":"n0","dest":"n1","body":{"type":"x"}}"#, "n0"),
    ] {
        let mut cluster = Cluster::new(config(2), straight);
        cluster.play_until(Instant(1_000_000_000));
        for _ in 0..3 {
            cluster.run.on_line(cluster.run.now, 1, line.as_bytes());
        }
        cluster.carry_out(cluster.run.now);
        assert_eq!(cluster.said.len(), 1, "{:?}", cluster.said);
        assert!(cluster.said[0].contains(told), "{:?}", cluster.said);
        cluster.play_until(Instant(u64::MAX));
        let (results, ..) = cluster.finish();
        assert_eq!(results.figures.valid, Verdict::Invalid, "{line}");
    }
}

#[test]
fn a_node_that_ends_by_itself_ends_the_run_with_its_last_words() {
    let mut cluster = Cluster::new(config(2), straight);
    cluster.play_until(Instant(2_000_000_000));
    cluster.run.on_exit(Instant(2_000_000_000), 1, "exit code 3", "panic: so be it\n");
    assert_eq!(cluster.run.phase(), Phase::Over);
    let (results, ..) = cluster.finish();
    assert!(results.is_crash);
    assert_eq!(results.figures.valid, Verdict::Invalid);
    let first = &results.reasons[0];
    assert!(
        first.contains("n1 ended by itself (exit code 3)") && first.contains("so be it"),
        "{first}"
    );
    let told = results.reasons.iter().filter(|reason| reason.contains("ended by itself")).count();
    assert_eq!(told, 1, "{:?}", results.reasons);
}

#[test]
fn a_node_that_does_not_answer_init_ends_the_run() {
    let mut cluster = Cluster::new(config(2), |_, _, _| Vec::new());
    cluster.play_until(Instant(u64::MAX));
    assert_eq!(cluster.run.blamed(), Some(0));
    cluster.run.on_last_lines("waiting\n\u{1b}[2Jfor what?\n");
    let (results, ..) = cluster.finish();
    assert!(results.is_crash);
    let first = &results.reasons[0];
    assert!(first.contains("n0 did not answer `init` within 10 s"), "{first}");
    assert!(first.ends_with("stderr:\nwaiting\n\\u{1b}[2Jfor what?"), "{first}");
    assert_eq!(results.phases_ms.main, None);
}

#[test]
fn a_node_that_does_not_answer_topology_ends_the_run_after_the_time_of_a_request() {
    let (results, ..) = play(config(2), |memory, src, body| match body["type"].as_str() {
        Some("init") => straight(memory, src, body),
        _ => Vec::new(),
    });
    let first = &results.reasons[0];
    assert!(first.contains("n0 did not answer `topology` within 5 s"), "{first}");
}

#[test]
fn an_interrupted_run_is_unknown_and_keeps_its_figures() {
    let mut cluster = Cluster::new(config(2), straight);
    cluster.play_until(Instant(3_000_000_000));
    cluster.run.interrupt(Instant(3_000_000_000));
    let (results, ..) = cluster.finish();
    assert_eq!(results.figures.valid, Verdict::Unknown);
    assert!(results.reasons[0].contains("interrupted after 3.0 s"), "{:?}", results.reasons);
    assert!(results.figures.ops.ok > 0);
    assert_eq!(results.figures.set.lost, 0);
}

#[test]
fn echo_is_judged_by_its_text_and_has_no_quiet() {
    let echo = RunConfig { workload: Workload::Echo, ..config(2) };
    let (results, ..) = play(echo.clone(), straight);
    assert_eq!(results.figures.valid, Verdict::Valid, "{:?}", results.reasons);
    assert_eq!(results.phases_ms.quiet, None);
    let (results, ..) = play(echo, |memory, src, body| {
        let mut out = straight(memory, src, body);
        if body["type"] == "echo" {
            out[0].1["echo"] = json!("something else");
        }
        out
    });
    assert_eq!(results.figures.valid, Verdict::Invalid);
    assert!(results.reasons[0].contains("differs from the request"), "{:?}", results.reasons);
}

#[test]
fn unanswered_operations_time_out_after_five_seconds() {
    let (results, ..) = play(config(2), |memory, src, body| match body["type"].as_str() {
        Some("init" | "topology") => straight(memory, src, body),
        _ => Vec::new(),
    });
    let ops = results.figures.ops;
    assert_eq!((ops.ok, ops.failed + ops.unknown), (0, ops.invoked));
    // Two workers, each at most one operation in five seconds, and two last reads.
    assert!((8..=10).contains(&ops.invoked), "{ops:?}");
    let told = format!("n0 and n1 did not answer a total of {} operations within 5 s", ops.invoked);
    assert!(results.reasons.iter().any(|r| r.contains(&told)), "{:?}", results.reasons);
    assert_eq!(results.figures.valid, Verdict::Invalid, "{:?}", results.reasons);
}

/// Changes the answers of one type.
fn edit_answers(
    mut sent: Vec<(String, Value)>,
    kind: &str,
    edit: fn(&mut Value),
) -> Vec<(String, Value)> {
    let answers = sent.iter_mut().filter(|(_, body)| body["type"] == kind);
    answers.for_each(|(_, body)| edit(body));
    sent
}

#[test]
fn an_answer_with_a_leftover_field_leaves_the_outcome_open_and_the_client_goes() {
    let mut cluster = Cluster::new(config(2), |memory, src, body| {
        let sent = straight(memory, src, body);
        edit_answers(sent, "broadcast_ok", |body| body["message"] = json!(7))
    });
    cluster.play_until(Instant(u64::MAX));
    let clients = cluster.given.iter().filter_map(|line| {
        let line: Value = serde_json::from_str(line).unwrap();
        let is_first = line["body"]["msg_id"] == 1 && line["src"] != "c3";
        is_first.then(|| line["src"].as_str().unwrap().to_owned())
    });
    let clients = clients.filter(|src| src.starts_with('c')).collect::<BTreeSet<_>>().len();
    let (results, ..) = cluster.finish();
    let ops = results.figures.ops;
    assert_eq!((results.figures.valid, ops.unknown), (Verdict::Invalid, broadcasts(&results)));
    // A worker whose last operation was a broadcast is a new client for its last read.
    assert!(clients as u64 > ops.unknown, "{clients} clients, {ops:?}");
    let says = "remove `message` from broadcast_ok; it can't have extra fields";
    assert!(results.reasons.iter().any(|r| r.contains(says)), "{:?}", results.reasons);
    assert!(results.reasons.contains(&"No broadcast succeeded.".into()), "{:?}", results.reasons);
}

#[test]
fn a_malformed_answer_to_topology_ends_the_run() {
    let (results, ..) = play(config(2), |memory, src, body| {
        let sent = straight(memory, src, body);
        // Nobody looks at the fields of `init_ok`.
        let sent = edit_answers(sent, "init_ok", |body| body["node_ids"] = json!([]));
        edit_answers(sent, "topology_ok", |body| body["msg_id"] = json!(null))
    });
    assert!(results.is_crash);
    let says = "n0 gave an invalid answer to `topology`: `msg_id` in topology_ok is not";
    assert!(results.reasons[0].contains(says), "{:?}", results.reasons);
}

#[test]
fn nodes_can_send_each_other_any_object() {
    let (results, ..) = play(config(3), |memory, src, body| {
        if let Some(value) = body["v"].as_i64() {
            memory.values.insert(value);
            return Vec::new();
        }
        let mut sent = straight(memory, src, body);
        for (_, body) in sent.iter_mut().filter(|(dest, _)| dest.starts_with('n')) {
            *body = json!({"v": body["message"], "msg_id": "5e-f", "in_reply_to": [1]});
        }
        sent
    });
    assert_eq!(results.figures.valid, Verdict::Valid, "{:?}", results.reasons);
    assert_eq!(results.figures.net.servers.messages, 2 * broadcasts(&results));
    assert_eq!(results.types[0].r#type, "(no type)");
}

#[test]
fn nodes_that_contact_their_peers_on_each_read_are_not_driven_by_probes() {
    let (results, ..) = play(config(5), |memory, src, body| {
        if body["type"] == "hello" {
            return Vec::new();
        }
        let mut sent = straight(memory, src, body);
        if body["type"] == "read" {
            let peers = memory.peers.iter();
            sent.extend(peers.map(|peer| (peer.clone(), json!({"type": "hello"}))));
        }
        sent
    });
    let figures = &results.figures;
    assert_eq!(figures.valid, Verdict::Valid, "{:?}", results.reasons);
    // Four messages for each operation, and for each question of three trials. The run is over when
    // the last read is answered.
    let messages = 4 * (figures.ops.invoked + 6 - 1);
    assert_eq!((figures.net.servers.messages, results.host.probes), (messages, 6));
    assert!(!results.plan.probes && results.reasons[0].contains("asked to `read`"));
    assert!(figures.propagation_ms.unwrap().max == 100.0, "{:?}", figures.propagation_ms);
}

#[test]
fn output_of_a_killed_node_does_not_count() {
    let faults = plan(2, r#"[{"at_ms":1000,"start":"kill","nodes":[1]}]"#);
    let mut cluster = Cluster::new(RunConfig { faults, ..config(2) }, straight);
    cluster.play_until(Instant(999_000_000));
    let kill = cluster.run.main_since().unwrap() + Duration::from_secs(1);
    cluster.run.on_line(kill, 1, b"last words");
    cluster.carry_out(kill);
    cluster.run.on_line(kill, 1, b"and more");
    assert!(cluster.run.misconducts().list().is_empty());
}

#[test]
fn a_run_with_lost_and_orphaned_values_has_a_report() {
    let faults = plan(
        3,
        // The last worker's final read tells most, so it is its node that is hit.
        r#"[{"at_ms":0,"start":"partition","shape":"one","side":[2]},
            {"at_ms":4000,"start":"kill","nodes":[2]}, {"at_ms":6000,"stop":"all"}]"#,
    );
    let folder = std::env::temp_dir().join(format!("gossiper-run-test-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let net = std::fs::File::create(folder.join("net.jsonl")).unwrap();
    let mut cluster = Cluster::new(RunConfig { faults, ..config(3) }, straight);
    cluster.run.journal = Journal::new(RunConfig::node_names(Some(3)), Box::new(net));
    cluster.play_until(Instant(u64::MAX));
    let (results, files) = cluster.run.finish(About::default());
    let set = results.figures.set;
    assert!(set.orphaned > 0 && set.lost > 0 && set.stable > 0, "{set:?}");
    assert!(results.incomplete >= set.lost);
    results.write(&folder).unwrap();
    files.write(&folder).unwrap();
    let report = crate::report::write(&folder).unwrap();
    assert!(std::fs::read_to_string(report).unwrap().contains("orphaned"));
    std::fs::remove_dir_all(folder).unwrap();
}
