//! The arguments of `gossiper compare`. The comments are the help texts.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use gossiper_lab::compare::{Design, LOAD, Setting};
use gossiper_lab::network::Latency;
use gossiper_lab::topology::Topology;

use super::contender::STRATEGIES;
use crate::exit;
use crate::flags::{ClockArgs, NodeNames, seconds, seconds_or_zero};

/// Most nodes in a cluster: each is a process.
const NODES_MAX: usize = 500;
const VALUES_MAX: u64 = 1000;
/// Most runs in a comparison. They would take about half an hour.
pub(super) const RUNS_MAX: u64 = 1000;
/// The partition that is shown if nothing varies.
const PARTITION: Duration = Duration::from_secs(3);
/// A run lasts this much longer than its partition, unless `--time-limit` says otherwise.
const RECOVERY: Duration = Duration::from_secs(7);

const VARY: &str = "What can vary (separate several values with commas)";
const SHARED: &str = "What all runs share";
const RESULTS: &str = "Results";

/// Compare node programs under the same load and faults
///
/// Runs each program as a cluster of real processes, broadcasts some values, and
/// measures how they spread: coverage over time, time and rounds until all nodes
/// have a value, and messages per value. Prints a table, and writes a page with
/// a chart. If nothing varies, it runs once without faults, and once with a
/// partition of 3 s.
///
///   gossiper compare
///   gossiper compare tree.py rounds.py hybrid.py
///   gossiper compare tree.py hybrid.py --loss 0,10%,30%
///   gossiper compare fanout.py rounds.py --nodes 5,10,25
///   gossiper compare rounds.py --arg 0.25,0.5,1
///   gossiper compare rounds.py --nodes 10,25,50,100,200 --virtual
#[derive(Args, Debug)]
#[command(verbatim_doc_comment, allow_negative_numbers = true, after_long_help = exit::CODES)]
pub(crate) struct CompareArgs {
    /// The node programs: files, or commands in quotes such as "python3 node.py 0.5"
    ///
    /// Without a program, gossiper's own node runs with each of the strategies tree, gossip, and
    /// hybrid. Such a word also stands for that node beside your programs.
    #[arg(value_name = "PROGRAM")]
    pub(super) programs: Vec<String>,

    /// Add gossiper's own node, once with each of these strategies
    #[arg(long, value_name = "STRATEGY", value_delimiter = ',', value_parser = STRATEGIES, help_heading = VARY)]
    pub(super) strategy: Vec<String>,

    /// The number of nodes, n1 to nN, from 2 to 500; or n0..n4 for Maelstrom's names
    #[arg(long, value_name = "N", default_value = "10", value_delimiter = ',', value_parser = nodes, help_heading = VARY)]
    nodes: Vec<NodeNames>,

    /// The share of messages between nodes that is lost, such as 0.1 or 10%
    #[arg(long, value_name = "SHARE", value_delimiter = ',', value_parser = share, help_heading = VARY)]
    loss: Vec<f64>,

    /// How long a random half of the nodes is partitioned from the rest, from the start; 0 for never
    #[arg(long, value_name = "SECONDS", value_delimiter = ',', value_parser = seconds_or_zero, help_heading = VARY)]
    partition: Vec<Duration>,

    /// An argument for the programs; each value gets a row of its own
    ///
    /// The value replaces {} in the programs that contain it, as in "node.py --fanout {}". If no
    /// program does, the value is appended to all of them.
    #[arg(long, value_name = "VALUE", value_delimiter = ',', help_heading = VARY)]
    pub(super) arg: Vec<String>,

    /// The number of values, up to 1000, which the nodes get in turn within about a second
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = whole::<1, VALUES_MAX>, help_heading = SHARED)]
    values: u64,

    /// The length of a run [default: 7 s longer than the longest partition, and at least 10 s]
    ///
    /// A run must last at least 2 s, and longer than every partition.
    #[arg(long, value_name = "SECONDS", value_parser = seconds, help_heading = SHARED)]
    time_limit: Option<Duration>,

    /// The latency between nodes, in whole ms or with a unit
    #[arg(long, value_name = "MS", default_value_t = 50, value_parser = Latency::parse_ms, help_heading = SHARED)]
    latency: u32,

    /// The neighbors that `topology` gives each node: line, grid, tree or tree2, tree3, tree4, total
    #[arg(long, default_value_t = Topology::Tree2, help_heading = SHARED)]
    topology: Topology,

    /// Send no `topology`, for a program that ends at a request that it doesn't know
    #[arg(long, conflicts_with = "topology", help_heading = SHARED)]
    no_topology: bool,

    /// Requests that every node gets at intervals, for programs without a timer: gossip_round,check_acks
    #[arg(long, value_name = "TYPES", value_delimiter = ',', value_parser = request, help_heading = SHARED)]
    drive: Vec<String>,

    /// The interval of the requests of --drive, at least 20ms
    #[arg(long, value_name = "SECONDS", default_value = "1", value_parser = interval, requires = "drive", help_heading = SHARED)]
    every: Duration,

    /// How many runs each row rests on
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = whole::<1, RUNS_MAX>, help_heading = SHARED)]
    pub(super) seeds: u64,

    /// The first seed. A seed fixes the load and the faults, and with --virtual a program's random choices
    ///
    /// Each further run of a row uses the next integer.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = whole::<0, { u64::MAX }>, help_heading = SHARED)]
    pub(super) seed: u64,

    /// The most runs at a time [default: 8, or fewer if they would have more than 100 nodes; with
    /// --virtual, one per core, up to 300 nodes]
    #[arg(long, value_name = "N", value_parser = whole::<1, 64>, help_heading = RESULTS)]
    pub(super) jobs: Option<u64>,

    /// The file for the page with the chart
    ///
    /// The page works offline. An existing file is overwritten.
    #[arg(long, value_name = "FILE", default_value = "store/compare.html", help_heading = RESULTS)]
    pub(super) report: PathBuf,

    /// Print JSON instead of the table
    #[arg(long, help_heading = RESULTS)]
    pub(super) json: bool,

    #[command(flatten)]
    pub(super) clock: ClockArgs,
}

impl CompareArgs {
    fn partitions(&self) -> Vec<Duration> {
        let varies = self.nodes.len() > 1 || !self.loss.is_empty() || !self.arg.is_empty();
        match (self.partition.is_empty(), varies) {
            (false, _) => self.partition.clone(),
            (true, true) => vec![Duration::ZERO],
            (true, false) => vec![Duration::ZERO, PARTITION],
        }
    }

    /// The number in the first name of a cluster with so many nodes.
    pub(super) fn first_name(&self, count: usize) -> usize {
        self.nodes.iter().find(|nodes| nodes.count == count).map_or(1, |nodes| nodes.first)
    }

    /// Each combination of the values that vary, once.
    pub(super) fn settings(&self) -> Result<Vec<Setting>, String> {
        let losses = if self.loss.is_empty() { &[0.0][..] } else { &self.loss };
        let partitions = self.partitions();
        let count = self.nodes.len().saturating_mul(losses.len()).saturating_mul(partitions.len());
        if count as u64 > RUNS_MAX {
            return Err(format!("{count} settings are more than {RUNS_MAX}: vary fewer values"));
        }
        let mut settings = Vec::new();
        for &NodeNames { first, count: nodes } in &self.nodes {
            if first != self.first_name(nodes) {
                return Err(format!(
                    "--nodes has {nodes} nodes twice, from n0 and from n1: leave out one of them"
                ));
            }
            for &loss in losses {
                for partition in &partitions {
                    let partition_ms = partition.as_millis() as u64;
                    let setting = Setting { nodes, loss, partition_ms };
                    if !settings.contains(&setting) {
                        settings.push(setting);
                    }
                }
            }
        }
        Ok(settings)
    }

    pub(super) fn design(&self) -> Result<Design, String> {
        let partition = self.partitions().into_iter().max().unwrap_or_default();
        let time_limit = self.time_limit.unwrap_or(partition.max(PARTITION) + RECOVERY);
        if time_limit < 2 * LOAD {
            return Err(
                "--time-limit must be at least 2 s, because the broadcasts can take that long"
                    .into(),
            );
        }
        if time_limit <= partition {
            return Err(format!(
                "a run would end before its partition of {} s does: raise --time-limit, or give a \
                 shorter --partition",
                partition.as_secs_f64()
            ));
        }
        Ok(Design {
            values: self.values as u32,
            time_limit,
            latency_ms: self.latency,
            topology: (!self.no_topology).then_some(self.topology),
            drive: self.drive.clone(),
            every: self.every,
        })
    }
}

fn whole<const MIN: u64, const MAX: u64>(text: &str) -> Result<u64, String> {
    let number = text.parse().ok().filter(|number| (MIN..=MAX).contains(number));
    number.ok_or_else(|| format!("write a whole number from {MIN} to {MAX}"))
}

fn nodes(text: &str) -> Result<NodeNames, String> {
    NodeNames::parse(text, 1, 2..=NODES_MAX)
}

fn share(text: &str) -> Result<f64, String> {
    let (number, whole) = text.strip_suffix('%').map_or((text, 1.0), |number| (number, 100.0));
    let share = number.trim().parse::<f64>().ok().map(|number| number / whole);
    let share = share.filter(|share| (0.0..=1.0).contains(share));
    share.ok_or_else(|| "write a share from 0 to 1, such as 0.1 or 10%".to_owned())
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = seconds(text).ok().filter(|&time| time >= Duration::from_millis(20));
    interval.ok_or_else(|| "write a time from 20ms to 24h, such as 0.5 or 500ms".to_owned())
}

fn request(text: &str) -> Result<String, String> {
    let is_name =
        !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || "_-".contains(it));
    match is_name && !["init", "topology", "broadcast"].contains(&text) {
        true => Ok(text.to_owned()),
        false => Err("write the type of a request without fields, such as gossip_round".to_owned()),
    }
}
