//! The same plan with processes and in virtual time gives the same verdict and the same operations.
//!
//! The figures of real processes depend on the machine's speed, so benches/parity.rs compares them.

use serde_json::Value;

use crate::command::{Finished, Running};

const FLAGS: [&str; 16] = [
    "--out",
    "out",
    "--node-count",
    "9",
    "--latency",
    "100",
    "--rate",
    "40",
    "--time-limit",
    "6",
    "--quiet",
    "10",
    "--concurrency",
    "3n",
    "--seed",
    "11",
];

fn in_both_hosts(faults: &[&str]) -> [Running; 2] {
    let flags = [&FLAGS[..], faults].concat();
    let real = Running::start(&flags);
    let played = Running::start(&[&flags[..], &["--virtual"]].concat());
    [real, played]
}

/// The clients' operations in the main phase, in order.
fn operations(run: &Finished) -> Vec<(Value, Value)> {
    let events = run.lines("history.jsonl").into_iter().skip(1);
    let begun = events.filter(|event| event["type"] == "invoke");
    let mut begun: Vec<_> =
        begun.map(|event| (event["f"].clone(), event["value"].clone())).collect();
    // Remove the final reads.
    begun.truncate(begun.len() - 27);
    begun
}

#[test]
fn one_plan_has_the_same_verdict_and_operations_in_both_hosts() {
    let faults = [&[][..], &["--nemesis", "partition,loss", "--nemesis-interval", "2"]];
    for [real, played] in &faults.map(in_both_hosts).map(|runs| runs.map(Running::finish)) {
        assert_eq!((real.code, played.code), (Some(0), Some(0)), "{real}\n{played}");
        // Processes are late, and delays are never caught up.
        let (real, played) = (operations(real), operations(played));
        assert!(!real.is_empty() && played.starts_with(&real));
    }
}

#[test]
fn in_memory_the_same_seed_is_the_same_run_to_the_last_message() {
    let flags = [&FLAGS[..], &["--virtual", "--nemesis", "kill,partition,loss,reorder"]].concat();
    let [one, other] = [Running::start(&flags).finish(), Running::start(&flags).finish()];
    for file in ["net.jsonl", "history.jsonl", "values.jsonl", "faults.jsonl"] {
        assert_eq!(one.lines(file), other.lines(file), "{file}");
    }
    assert!(one.lines("net.jsonl").len() > 500, "{one}");
}
