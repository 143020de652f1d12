//! `gossiper test --virtual` with Python programs.

use crate::command::{Running, Scratch};
use crate::skip;

const HYBRID: &str = include_str!("../../../../examples/hybrid.py");

fn start(source: &str, flags: &str) -> Option<Running> {
    let scratch = Scratch::new();
    let python = skip::find_program(&["python3"])?;
    let program = format!("'{}' '{}'", python.display(), scratch.file("node.py", source));
    let args: Vec<&str> = [&*program, "--out", "out"].into_iter().chain(flags.split(' ')).collect();
    Some(Running::start_in(scratch, &args))
}

#[test]
fn a_seed_repeats_every_message_under_all_faults() {
    let flags = "--races --seed 3 --time-limit 20 --latency 20 --nemesis-interval 3 --nemesis \
                 partition,one-way,kill,pause,loss,duplicate,reorder,slow";
    let Some((one, other)) = start(HYBRID, flags).zip(start(HYBRID, flags)) else { return };
    let (one, other) = (one.finish(), other.finish());
    assert_eq!(one.results()["clock"], "virtual");
    assert!(one.messages("gossip_sync").len() > 50, "{}", one.stdout);
    assert!(one.lines("net.jsonl") == other.lines("net.jsonl"));
}

#[test]
fn a_pass_in_virtual_time_says_that_real_time_also_tries_races() {
    let Some(run) = start(HYBRID, "--virtual --challenge 3a") else { return };
    let run = run.finish();
    let last = run.stdout.lines().last().unwrap();
    assert!(run.code == Some(0) && last.contains("Real time also tries races"), "{run}");
}

#[test]
fn an_escape_in_the_middle_of_a_run_is_a_refusal_and_no_verdict() {
    let late = "import os, threading\nthreading.Timer(15, os.system, ['true']).start()\n";
    let Some(run) = start(&format!("{late}{HYBRID}"), "--virtual") else { return };
    let run = run.finish();
    assert_eq!(run.code, Some(254));
    assert!(run.stderr.contains("because it starts another process"), "{}", run.stderr);
    assert!(!run.out().join("results.json").exists());
}

#[test]
fn an_idle_node_gets_fewer_probes_and_the_same_figures() {
    let flags = "--virtual --seed 1 --time-limit 10 --rate 2 --latency 500";
    // Nodes are polled only if their messages hide the values.
    let opaque = include_str!("../../../../examples/node.py")
        .replace(r#""message": value"#, r#""message": ~value"#)
        .replace(r#"body["message"]"#, r#"max(body["message"], ~body["message"])"#)
        .replace("import sys", "import sys, time");
    let restless = opaque.replace("json.loads(line)", "time.time() and json.loads(line)");
    let Some((idle, polled)) = start(&opaque, flags).zip(start(&restless, flags)) else { return };
    let (idle, polled) = (idle.finish(), polled.finish());
    assert!(idle.count("host/probes") < polled.count("host/probes"));
    assert_eq!(idle.results()["set"], polled.results()["set"]);
    let slowest = [idle, polled].map(|run| run.results()["propagation_ms"]["1"].as_f64().unwrap());
    assert!((slowest[0] - slowest[1]).abs() < 1.0, "{slowest:?}");
}

#[test]
fn a_virtual_run_ends_although_its_node_keeps_polling() {
    // At this pace, the 0.2 s that a node has to exit would take hours.
    let polling = "import time\nwhile True:\n    time.sleep(1e-6)\n    sum(range(2_000_000))\n";
    let flags = "--virtual --nodes 1 --time-limit 2 --quiet 1";
    let Some(run) = start(&format!("{HYBRID}{polling}"), flags) else { return };
    run.finish().expect_valid();
}
