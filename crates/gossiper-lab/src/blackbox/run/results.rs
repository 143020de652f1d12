//! The results of a run: its figures, and the files that contain them.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::time::Duration;

use serde::Serialize;

use super::explain::Explanation;
use super::limits::{Allowance, Disturbance};
use crate::challenge::{Challenge, Outcome};
use crate::fault::FaultPlan;
use crate::figures::{Figures, Ops, Quantiles};
use crate::history::History;
use crate::recording::Loss;
use crate::testbed::Clock;
use crate::verdict::Fate;

/// Information from the host about a run.
#[derive(Clone, Debug, Default)]
pub struct About {
    /// The command that repeats the run.
    pub command: String,
    /// The program that the nodes ran.
    pub program: String,
    /// The kinds of faults, or the file with their plan.
    pub nemesis: Vec<String>,
    /// Mean time between a fault's start and its stop.
    pub nemesis_interval: Duration,
    /// Which nodes faults aimed at.
    pub nemesis_target: String,
    /// The challenge, and in what the run differs from it.
    pub challenge: Option<(Challenge, Vec<String>)>,
    /// The clock of the nodes.
    pub clock: Clock,
    /// When the run started, in RFC 3339.
    pub started: String,
    /// How late messages were delivered, in ms, sorted.
    pub lateness_ms: Vec<f64>,
}

/// The results of a run, as `results.json` has them.
#[derive(Clone, Debug, Serialize)]
pub struct Results {
    /// The number of the format.
    pub format: u32,
    /// The figures.
    #[serde(flatten)]
    pub figures: Figures,
    /// A sentence for each problem and remark, the cause first.
    pub reasons: Vec<String>,
    /// Values that some live node lacks at the end, as far as known.
    pub incomplete: u64,
    /// The challenge's limits, with the figures.
    pub challenge: Option<Outcome>,
    /// The parameters of the run.
    pub plan: Plan,
    /// When each phase started.
    pub phases_ms: PhasesMs,
    /// The figures of each node.
    pub nodes: Vec<NodeFigures>,
    /// Messages between nodes by type, in descending order.
    pub types: Vec<TypeFigures>,
    /// How long clients waited for the answers of successful operations.
    pub answer_ms: Option<Quantiles<f64>>,
    /// The figures of the host.
    pub host: HostFigures,
    /// `real` or `virtual`.
    pub clock: &'static str,
    /// Whether a node ended the run by itself, so that the command exits with 255.
    #[serde(skip)]
    pub is_crash: bool,
}

/// The parameters of a run.
#[derive(Clone, Debug, Serialize)]
pub struct Plan {
    /// The command that repeats it.
    pub command: String,
    /// The workload's name.
    pub workload: String,
    /// The program that the nodes ran.
    pub program: String,
    /// The nodes' names.
    pub nodes: Vec<String>,
    /// Length of the main phase.
    pub time_limit_s: f64,
    /// Operations per second.
    pub rate_hz: f64,
    /// The number of workers.
    pub concurrency: usize,
    /// Mean latency between nodes.
    pub latency_ms: u32,
    /// Its distribution.
    pub latency_dist: String,
    /// The topology's name.
    pub topology: String,
    /// The kinds of faults.
    pub nemesis: Vec<String>,
    /// Mean time between a fault's start and its stop.
    pub nemesis_interval_s: f64,
    /// Which nodes faults aimed at.
    pub nemesis_target: String,
    /// The required share of successful operations.
    pub availability_min: Option<f64>,
    /// Whether the nodes were probed until the end.
    pub probes: bool,
}

/// When the phases started, in ms since the start of the main phase; null if a phase wasn't
/// reached.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct PhasesMs {
    /// The main phase; null if the set-up failed.
    pub main: Option<f64>,
    /// The wait for the last operations.
    pub drain: Option<f64>,
    /// The quiet phase after all faults.
    pub quiet: Option<f64>,
    /// The final reads.
    #[serde(rename = "final")]
    pub last_reads: Option<f64>,
    /// The end.
    pub end: Option<f64>,
}

/// One node's figures.
#[derive(Clone, Debug, Serialize)]
pub struct NodeFigures {
    /// Its name.
    pub node: String,
    /// Messages that it sent to nodes.
    pub sent: u64,
    /// Their bytes.
    pub sent_bytes: u64,
    /// Messages that it received from nodes.
    pub received: u64,
    /// Their bytes.
    pub received_bytes: u64,
    /// Messages to it that never arrived.
    pub dropped: Dropped,
    /// How often it was killed.
    pub kills: u32,
    /// How often it was paused.
    pub pauses: u32,
    /// Operations of its clients.
    pub ops: Ops,
    /// The number of broadcast values that it was last seen to have.
    pub values: u32,
}

/// Why messages never arrived.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Dropped {
    /// Cut off by a partition.
    pub cut: u64,
    /// Lost by chance.
    pub loss: u64,
    /// The node was down.
    pub down: u64,
    /// Too many messages were waiting for it.
    pub overflow: u64,
}

/// The messages of one type.
#[derive(Clone, Debug, Serialize)]
pub struct TypeFigures {
    /// The type.
    pub r#type: String,
    /// How many were sent between nodes.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// The figures of the host.
#[derive(Clone, Debug, Serialize)]
pub struct HostFigures {
    /// When the run started.
    pub started: String,
    /// From the start of the first node to the main phase.
    pub boot_ms: Option<f64>,
    /// How late messages were delivered.
    pub lateness_ms: Option<Quantiles<f64>>,
    /// The number of probes. No other figure counts them.
    pub probes: u64,
}

/// The contents of all files but `results.json`.
#[derive(Debug)]
pub struct Files {
    pub(super) history: History,
    pub(super) faults: FaultPlan,
    pub(super) values: Vec<ValueLine>,
    /// The value that shows best what went wrong.
    pub(super) example: Option<u32>,
    /// The disturbance that can explain why the run isn't valid.
    pub(super) excused_by: Option<Disturbance>,
    pub(super) allowances: Vec<Allowance>,
    pub(super) explanation: Explanation,
}

/// A line of `values.jsonl`: a value whose broadcast arrived at a node.
#[derive(Debug, Serialize)]
pub struct ValueLine {
    /// The value.
    pub value: u32,
    /// The node that got the broadcast.
    pub node: String,
    /// When the broadcast arrived, since the start of the main phase.
    pub arrived_ms: f64,
    /// Whether that node has acknowledged it.
    pub acknowledged: bool,
    /// Its fate.
    pub fate: Fate,
    /// How long reads missed the known value, as Maelstrom counts it.
    pub stable_latency_ms: Option<u64>,
    /// From the broadcast's arrival until the last live node had the value; null if one never did.
    pub propagation_ms: Option<f64>,
    /// The shortest possible time for that; null if the faults made it impossible.
    pub ideal_ms: Option<f64>,
    /// The difference of the two.
    pub excess_ms: Option<f64>,
    /// When each node was first seen to have it after that node's last start, since the start of the
    /// main phase. Null for a node that lacks it at the end.
    pub arrivals_ms: Vec<Option<f64>>,
    /// The times in which a node had the value before it lost the value; null if the run had too many.
    pub losses: Option<Vec<Loss>>,
}

/// A line as the file has it.
#[derive(Serialize)]
struct Written<'a> {
    #[serde(flatten)]
    line: &'a ValueLine,
    /// Whether the value shows best what went wrong. The report offers to follow it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_example: bool,
}

impl Files {
    /// All values in ascending order.
    pub fn values(&self) -> &[ValueLine] {
        &self.values
    }

    /// Writes `history.jsonl`, `faults.jsonl`, and `values.jsonl` if there are any values.
    pub fn write(&self, folder: &Path) -> io::Result<()> {
        let mut history = BufWriter::new(File::create(folder.join("history.jsonl"))?);
        self.history.write(&mut history)?;
        history.flush()?;
        std::fs::write(folder.join("faults.jsonl"), self.faults.to_json())?;
        if self.values.is_empty() {
            return Ok(());
        }
        let mut values = BufWriter::new(File::create(folder.join("values.jsonl"))?);
        for line in &self.values {
            let is_example = self.example == Some(line.value);
            serde_json::to_writer(&mut values, &Written { line, is_example })?;
            values.write_all(b"\n")?;
        }
        values.flush()
    }
}

impl Results {
    /// Writes `results.json`.
    pub fn write(&self, folder: &Path) -> io::Result<()> {
        let mut text = serde_json::to_vec_pretty(self)?;
        text.push(b'\n');
        std::fs::write(folder.join("results.json"), text)
    }
}
