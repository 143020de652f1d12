//! `gossiper compare`: several programs under the same load and faults.
//!
//! A [`Design`] is what all runs share, and a [`Setting`] is what varies. Together with a seed, they
//! give a [`Run`], which any host can play. [`measure`] turns the finished run into a
//! [`Measurement`], and a [`Row`] sums up the measurements of one program in one setting over all
//! seeds. [`Comparison`] holds all rows: it is the JSON output, and the data of the page.

mod page;
mod row;
#[cfg(test)]
mod tests;

use std::time::Duration;

use serde::Serialize;

pub use self::row::{Row, Spread};
use crate::fault::{Action, Event, Fault, FaultPlan, Group, Kind, Shape};
use crate::load::Workload;
use crate::network::{Distribution, Latency};
use crate::run::{Run, RunConfig};
use crate::seed::Stream;
use crate::testbed::Clock;
use crate::text::counted;
use crate::topology::Topology;

/// The number of the format of the JSON output.
const FORMAT: u32 = 1;
/// The clients broadcast their values within about this time.
pub const LOAD: Duration = Duration::from_secs(1);

/// The settings that all runs of a comparison share.
#[derive(Clone, Debug)]
pub struct Design {
    /// The number of values, at least 1. The nodes get them in turn, in a random order.
    pub values: u32,
    /// The length of a run. Messages are counted until its end.
    pub time_limit: Duration,
    /// The latency between nodes.
    pub latency_ms: u32,
    /// The links in the `topology` request; `None` for no such request.
    pub topology: Option<Topology>,
    /// The types of requests that every node gets at intervals, such as `gossip_round`.
    pub drive: Vec<String>,
    /// The interval of these requests; not zero.
    pub every: Duration,
}

/// The conditions that can vary within a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Setting {
    /// The number of nodes.
    pub nodes: usize,
    /// The probability that a message between nodes is lost, for the whole run.
    pub loss: f64,
    /// For this long from the start, a random half of the nodes is partitioned from the other half.
    pub partition_ms: u64,
}

impl Setting {
    /// A heading, such as "10 nodes, 20 % loss".
    pub fn title(&self) -> String {
        let mut parts = vec![counted(self.nodes, "node")];
        if self.loss > 0.0 {
            parts.push(format!("{} % loss", (self.loss * 1e6).round() / 1e4));
        }
        if self.partition_ms > 0 {
            parts.push(format!("partitioned for {} s", self.partition_ms as f64 / 1000.0));
        }
        if parts.len() == 1 {
            parts.push("no faults".to_owned());
        }
        parts.join(", ")
    }

    fn faults(&self, seed: u64) -> Vec<Event> {
        let mut events = Vec::new();
        if self.loss > 0.0 {
            events.push(Event { at_ms: 0, action: Action::Start(Fault::Loss(self.loss)) });
        }
        if self.partition_ms > 0 {
            let mut nodes: Vec<usize> = (0..self.nodes).collect();
            Stream::new(seed, "compare side").shuffle(&mut nodes);
            nodes.truncate(self.nodes / 2);
            let split =
                Fault::Split { shape: Shape::Majority, side: Group { nodes, with_hub: false } };
            events.push(Event { at_ms: 0, action: Action::Start(split) });
            events.push(Event { at_ms: self.partition_ms, action: Action::Stop(Kind::Partition) });
        }
        events
    }
}

impl Design {
    /// A run before its start. The seed fixes the times and the nodes of the broadcasts, the sides
    /// of the partition, and which messages of each link are lost.
    ///
    /// # Errors
    ///
    /// If a parameter is out of range.
    pub fn run(&self, setting: &Setting, seed: u64) -> Result<Run, String> {
        self.run_from(1, setting, seed)
    }

    /// Like [`Self::run`], but the nodes' names begin with this number instead of 1. This is internal.
    ///
    /// # Errors
    ///
    /// If a parameter is out of range.
    pub fn run_from(&self, first: usize, setting: &Setting, seed: u64) -> Result<Run, String> {
        let faults = FaultPlan::new(setting.nodes, setting.faults(seed));
        let config = RunConfig {
            nodes: (first..first + setting.nodes).map(|number| format!("n{number}")).collect(),
            workload: Workload::Broadcast,
            time_limit: self.time_limit,
            rate_hz: f64::from(self.values) / LOAD.as_secs_f64(),
            // With a client for each value, a node that answers late doesn't delay the load.
            concurrency: setting.nodes.max(self.values as usize),
            latency: Latency { mean_ms: self.latency_ms, distribution: Distribution::Constant },
            topology: self.topology.unwrap_or_default(),
            quiet: Some(Duration::ZERO),
            faults: faults.map_err(|error| error.to_string())?,
            availability_min: None,
            seed,
            probes: true,
            log_net_send: false,
            log_net_recv: false,
        };
        Run::for_experiment(config, self).map_err(|error| error.to_string())
    }
}

/// Ends a run from [`Design::run`]. `lateness_ms` is the host's, in ascending order.
///
/// # Errors
///
/// If the run ended before its time limit. The text says why.
pub fn measure(run: Run, lateness_ms: Vec<f64>) -> Result<Measurement, String> {
    run.measure(lateness_ms)
}

/// How one value has spread.
#[derive(Clone, Debug)]
pub(crate) struct ValueSpread {
    /// For each node, the time from the broadcast until the node had the value.
    pub(crate) ages_ms: Vec<Option<f64>>,
    /// The most hops that the value took to a node, if the messages show that.
    pub(crate) hops: Option<u32>,
}

/// The observations from one complete run.
#[derive(Clone, Debug)]
pub struct Measurement {
    pub(crate) values: Vec<ValueSpread>,
    /// Messages between nodes, and their bytes.
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
    /// The replies among these messages that brought no new value, if the messages show that.
    pub(crate) empty_replies: Option<u64>,
    /// Whether the nodes stopped sending long before the run ended.
    pub(crate) is_silent: bool,
    /// The time between two rounds, if the program has rounds.
    pub(crate) round_ms: Option<f64>,
    /// The messages of a node in one round.
    pub(crate) fanout: Option<u32>,
    /// When the last value was broadcast.
    pub(crate) load_ms: f64,
    /// The host delivered 1 % of all messages at least this late.
    pub(crate) lateness_ms: f64,
    /// Tracebacks and mistakes of the nodes, as sentences.
    pub(crate) problems: Vec<String>,
}

/// The rows of all programs in one setting.
#[derive(Clone, Debug, Serialize)]
pub struct Case {
    /// The setting in words.
    pub title: String,
    /// The setting.
    #[serde(flatten)]
    pub setting: Setting,
    /// A row for each program.
    pub rows: Vec<Row>,
}

/// The results of a comparison.
#[derive(Clone, Debug, Serialize)]
pub struct Comparison {
    /// The number of the format.
    pub format: u32,
    /// The command that repeats the comparison.
    pub command: String,
    /// The nodes' clock: `real` or `virtual`.
    pub clock: &'static str,
    /// The number of values in a run.
    pub values: u32,
    /// The length of a run.
    pub time_limit_ms: u64,
    /// The latency between nodes.
    pub latency_ms: u32,
    /// The name of the topology.
    pub topology: Option<&'static str>,
    /// The number of runs of each program in each setting.
    pub seeds: usize,
    /// The times since a value's broadcast at which each row's `coverage` is sampled.
    pub ages_ms: Vec<u64>,
    /// A case for each setting.
    pub cases: Vec<Case>,
}

impl Comparison {
    /// A comparison without cases.
    pub fn new(design: &Design, seeds: usize, command: String) -> Self {
        let time_limit_ms = design.time_limit.as_millis() as u64;
        // Pushes take milliseconds and rounds take seconds, so the steps grow with the age.
        let next =
            |&age: &u64| (age < time_limit_ms).then(|| (age + 5.max(age / 50)).min(time_limit_ms));
        Self {
            format: FORMAT,
            command,
            clock: Clock::Real.name(),
            values: design.values,
            time_limit_ms,
            latency_ms: design.latency_ms,
            topology: design.topology.map(Topology::name),
            seeds,
            ages_ms: std::iter::successors(Some(0), next).collect(),
            cases: Vec::new(),
        }
    }

    /// Adds the runs of a program in a setting. Rows of one setting must follow each other.
    pub fn add(&mut self, setting: Setting, program: &str, runs: &[Result<Measurement, String>]) {
        let row = Row::of(program, runs, &self.ages_ms);
        match self.cases.last_mut().filter(|case| case.setting == setting) {
            Some(case) => case.rows.push(row),
            None => self.cases.push(Case { title: setting.title(), setting, rows: vec![row] }),
        }
    }
}
