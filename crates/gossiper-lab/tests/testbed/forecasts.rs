//! Nodes that run ahead of the host make a run faster, and leave it as it is.

use std::sync::atomic::AtomicBool;

use gossiper_lab::fault::{Intensity, Kind, PlanConfig, Target};
use gossiper_lab::load::Workload;
use gossiper_lab::network::Latency;
use gossiper_lab::process::{ProcessConfig, play};
use gossiper_lab::run::{About, Results, Run, RunConfig};
use gossiper_lab::testbed::Forecast;
use gossiper_lab::topology::Topology;

use super::*;

/// It forwards values, and has a timer. Each of its messages shows the node's clock. `NAME` is how it
/// writes a value for its peers.
const NODE: &str = r#"
import json
name, peers, values = "", [], []
def send(dest, **body): say(json.dumps({"src": name, "dest": dest, "body": body}))
def timer():
    while not time.sleep(random.uniform(0.01, 0.2)):
        if peers: send(random.choice(peers), type="beat", at=str(time.time()))
threading.Thread(target=timer, daemon=True).start()
for line in sys.stdin:
    message = json.loads(line)
    body, fields = message["body"], {}
    if body["type"] == "init": name = body["node_id"]
    if body["type"] == "topology": peers = body["topology"][name]
    if body["type"] == "read": fields = {"messages": values}
    if "message" in body and (value := int(str(body["message"]).strip("v"))) not in values:
        values.append(value)
        for peer in peers: send(peer, type="push", message=NAME, at=str(time.time()))
    if "msg_id" in body:
        send(message["src"], type=body["type"] + "_ok", in_reply_to=body["msg_id"], **fields)
"#;

fn config(seed: u64, latency: Latency, kinds: &[Kind], probes: bool) -> RunConfig {
    let (nodes, time_limit) = (4, Duration::from_secs(4));
    let plan = PlanConfig {
        nodes,
        kinds: kinds.into(),
        time_limit,
        interval: Duration::from_millis(700),
        target: Target::Random,
        intensity: Intensity::default(),
    };
    RunConfig {
        nodes: RunConfig::node_names(Some(nodes)),
        workload: Workload::Broadcast,
        time_limit,
        rate_hz: 30.0,
        concurrency: nodes + seed as usize,
        latency,
        topology: Topology::Total,
        quiet: Some(Duration::from_millis(500)),
        faults: plan.draw(seed).unwrap(),
        availability_min: None,
        seed,
        probes,
        log_net_send: false,
        log_net_recv: false,
    }
}

/// The results and the `net.jsonl` of a run with forecasts, and of one without.
fn both(name: &str, config: &RunConfig) -> [(Results, String); 2] {
    let script = Script::new(&NODE.replace("NAME", name));
    let (program, journal) = (script.programs(Clock::Virtual).remove(0), script.0.join("net"));
    [program.clone(), program.without_forecasts()].map(|program| {
        let process = ProcessConfig {
            log_folder: script.0.join("logs"),
            reports_stderr: false,
            owns_children: false,
        };
        let run = Run::new(config.clone(), Box::new(fs::File::create(&journal).unwrap())).unwrap();
        let hosted = play(run, program, &process, &AtomicBool::new(false), &mut |_| {});
        let (results, _) = hosted.unwrap().run.finish(About::default());
        assert!(!results.is_crash, "{:?}", results.reasons);
        (results, fs::read_to_string(&journal).unwrap())
    })
}

#[test]
fn every_message_stays_the_same_under_any_latency_and_any_fault() {
    for (seed, latency) in (0..).zip([(100, 100), (30, 150), (5, 5)]) {
        let latency = Latency::range(latency.0, latency.1);
        let [(_, ahead), (_, plain)] = both("value", &config(seed, latency, &Kind::ALL, false));
        assert!(ahead.lines().count() > 500, "{ahead}");
        assert_eq!(ahead.lines().zip(plain.lines()).find(|(one, other)| one != other), None);
        assert_eq!(ahead.len(), plain.len());
    }
}

#[test]
fn probes_become_rarer_only_while_that_changes_no_time_of_arrival() {
    for (name, is_plain) in [("value", true), ("f'v{value}'", false)] {
        let [(ahead, _), (plain, _)] = both(name, &config(0, Latency::range(80, 80), &[], true));
        let probes = [&ahead, &plain].map(|it| it.host.probes);
        assert_eq!(probes[0] * 10 < probes[1] * 9, is_plain, "{probes:?}");
        let medians = [ahead, plain].map(|it| it.figures.propagation_ms.unwrap().median);
        assert!((medians[0] - medians[1]).abs() < 1.0, "{medians:?}");
    }
}

#[test]
fn a_node_that_runs_ahead_takes_one_turn_and_ends_at_its_time() {
    let script = Script::new(
        "threading.Timer(3, say, ['timer']).start()\nsay(input()); say(input()); sys.exit('bye')",
    );
    for program in script.programs(Clock::Virtual) {
        let mut host = host::started(program);
        let at = |seconds| Instant::START + Duration::from_secs(seconds);
        let lines = vec![(at(2), b"a"[..].into()), (at(4), b"b"[..].into())];
        let mut forecast = Some(Forecast { lines, start: Instant::START, end: at(9) });
        host.wait_with(at(1), &mut |_, _, _| forecast.take()).unwrap();
        let mut trace = Trace::new();
        for line in [b"a", b"b"] {
            trace.extend(pass(&mut host, Duration::from_secs(1)).unwrap());
            assert!(host.is_up(0));
            let left = at(if line == b"a" { 2 } else { 4 }) - host.now();
            trace.extend(pass(&mut host, left).unwrap());
            host.write(0, line);
        }
        trace.extend(pass(&mut host, Duration::from_secs(1)).unwrap());
        assert_eq!(summary(&trace), "2 a, 3 timer, 4 stderr: bye, 4 b, 4 exit code 1");
        assert_eq!(host.turns(), 1);
    }
}

#[test]
fn a_line_waits_for_a_later_start_unless_a_timer_comes_first() {
    let script = Script::new("threading.Timer(3, say, ['timer']).start()\nsay(input()); input()");
    let at = |seconds| Instant::START + Duration::from_secs(seconds);
    for (start, expected) in [(2, "2 a, 3 timer"), (4, "1 a, 3 timer")] {
        let mut host = host::started(script.programs(Clock::Virtual).remove(0));
        let left = at(1) - host.now();
        let mut trace = pass(&mut host, left).unwrap();
        host.write(0, b"a");
        let mut forecast = Some(Forecast { lines: Vec::new(), start: at(start), end: at(9) });
        host.wait_with(at(1), &mut |_, _, _| forecast.take()).unwrap();
        trace.extend(pass(&mut host, Duration::from_secs(5)).unwrap());
        assert_eq!(summary(&trace), expected);
    }
}
