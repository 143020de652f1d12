//! How closely virtual time predicts the figures of real processes.
//!
//! ```text
//! cargo bench -p gossiper --bench parity
//! ```
//!
//! Each plan runs once in virtual time, and five times with processes. A row has the median of the
//! five runs, and its ratio to the figure in virtual time. Processes need time to answer, which
//! changes which messages share a frame, so expect differences of up to a quarter and 50 ms on an
//! idle machine. tests/workbench/parity.rs checks what must be equal in both hosts.

#![allow(clippy::print_stdout, reason = "the table on stdout is what a benchmark is for")]

use std::error::Error;
use std::fs;
use std::process::{Command, Stdio};

use serde_json::Value;

const ROUNDS: usize = 5;
const LOAD: &str =
    "--node-count 9 --latency 100 --rate 40 --time-limit 6 --quiet 10 --concurrency 3n --seed 11";
/// The name and the flags of each plan's faults.
const PLANS: [(&str, &str); 2] =
    [("no faults", ""), ("partitions and loss", "--nemesis partition,loss --nemesis-interval 2")];
/// The name of each figure, and its place in `results.json`.
const FIGURES: [(&str, &str); 5] = [
    ("messages per operation", "/net/servers/msgs_per_op"),
    ("bytes per operation", "/net/servers/bytes_per_op"),
    ("median stable latency, ms", "/stable_latency_ms/0.5"),
    ("median propagation, ms", "/propagation_ms/0.5"),
    ("median ideal propagation, ms", "/ideal_ms/0.5"),
];

/// Why the benchmark stops, as a sentence.
type Failure = Box<dyn Error>;

fn main() -> Result<(), Failure> {
    // Without `--bench`, Cargo only tests that the benchmark works.
    let rounds = if std::env::args().any(|arg| arg == "--bench") { ROUNDS } else { 1 };
    for (plan, faults) in PLANS {
        let played = run(faults, "--virtual")?;
        let real: Vec<_> =
            (0..rounds).map(|_| run(faults, "--real-time")).collect::<Result<_, _>>()?;
        println!("{plan:<30} {:>9} {:>9} {:>6}", "processes", "virtual", "ratio");
        for (name, pointer) in FIGURES {
            let mut all: Vec<_> =
                real.iter().map(|it| figure(it, pointer)).collect::<Result<_, _>>()?;
            all.sort_by(f64::total_cmp);
            let (real, played) = (all[all.len() / 2], figure(&played, pointer)?);
            println!("  {name:<28} {real:>9.1} {played:>9.1} {:>6.2}", real / played);
        }
    }
    Ok(())
}

/// Runs `gossiper test` with gossiper's own node, and returns the results.
fn run(faults: &str, clock: &str) -> Result<Value, Failure> {
    let folder = tempfile::tempdir()?;
    let output = Command::new(env!("CARGO_BIN_EXE_gossiper"))
        .args(["test", clock, "--out", "out"])
        .args(LOAD.split_whitespace().chain(faults.split_whitespace()))
        .current_dir(&folder)
        .stdin(Stdio::null())
        .output()?;
    if !output.status.success() {
        let said = [output.stdout, output.stderr].concat();
        return Err(format!("the run has failed: {}", String::from_utf8_lossy(&said)).into());
    }
    Ok(serde_json::from_slice(&fs::read(folder.path().join("out/results.json"))?)?)
}

fn figure(results: &Value, pointer: &str) -> Result<f64, Failure> {
    let figure = results.pointer(pointer).and_then(Value::as_f64);
    figure.ok_or_else(|| format!("the results have no figure {pointer}").into())
}
