//! The arguments of `gossiper sim`. The comments are the help texts.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use gossiper_lab::network::{Distribution, Latency, Sites};
use gossiper_lab::simulation::{
    BROADCASTS_MAX, Crash, NODES_MAX, Partition, RATE_HZ_MAX, RATE_HZ_MIN, share,
};
use gossiper_lab::topology::Topology;
use gossiper_maelstrom::Strategy;

use crate::cli::{TIMES, times_and_codes};
use crate::flags::{duration, duration_or_zero, positive};

const CLUSTER: &str = "Cluster and network";
const LOAD: &str = "Load";
const FAULTS: &str = "Faults";
const PROTOCOL: &str = "Protocol";
const DAEMON: &str = "Clusters of the daemon, gossiperd";
const SWARM: &str = "Search for bugs in gossiper itself";

/// Simulate gossiper's own protocols on clusters of up to a million nodes
///
/// Runs the protocol of gossiper's own node on a simulated network, without
/// processes and without waiting. It shows how many nodes each value reached, how
/// soon, and in how many messages. The same arguments and the same seed give the
/// same output on any machine.
///
///   gossiper sim --nodes 1000 --broadcasts 100 --latency 10..50
///   gossiper sim --nodes 100 --report report.html
///   gossiper sim --strategy hybrid --nodes 60 --crash hub@1s --loss 0.02 --json
///   gossiper sim --nodes 25 --broadcasts 100 --partition majority@1s..5s
///
/// Times count from the first broadcast. In the output, coverage is the share of
/// the live nodes that have a value at the end, and redundancy is the number of
/// extra copies of a value that are sent per node.
///
/// To measure your own node instead, use `gossiper test` or `gossiper compare`.
#[derive(Args, Debug)]
#[command(
    verbatim_doc_comment,
    allow_negative_numbers = true,
    after_help = TIMES,
    after_long_help = times_and_codes(),
    override_usage = "gossiper sim [OPTIONS]\n       gossiper sim PLAN.toml [--threads N] [--report FILE] \
                      [--json]\n       gossiper sim --swarm [--network] [--seeds N] [--seed N] [--out FILE] \
                      [--threads N] [--json]\n       gossiper sim --swarm [--network] --replay FILE \
                      [--trace | --json]"
)]
pub(crate) struct SimArgs {
    /// A plan of many runs, instead of the options for one run
    ///
    /// Keys are named like the options, and a list runs every combination:
    ///
    ///   question = "What does a crashed hub cost?"
    ///   nodes = [25, 100]
    ///   strategy = ["tree", "hybrid"]
    ///   seeds = 5
    ///
    ///   [[faults]]
    ///   name = "hub"
    ///   crash = "hub@1s"
    #[allow(rustdoc::broken_intra_doc_links, reason = "the help shows this TOML as it is")]
    #[arg(
        verbatim_doc_comment,
        value_name = "PLAN.toml",
        conflicts_with_all = [
            "strategy", "nodes", "broadcasts", "rate", "senders", "latency", "latency_dist",
            "topology", "loss", "crash", "partition", "fault_plan", "settle", "fanout",
            "bandwidth", "bytes", "gossip_interval", "ack_timeout", "pace", "seed",
        ]
    )]
    pub(super) plan: Option<PathBuf>,

    /// How values spread
    #[arg(
        long,
        value_enum,
        default_value_t = Strategies::All
    )]
    pub(super) strategy: Strategies,

    /// Write a report with charts: one HTML file, which needs no network
    ///
    /// It compares how fast values spread, and how many messages that takes. Unless you ask for faults, it
    /// also repeats the run with 5 % loss, with a crash of the busiest node, and with a partition.
    #[arg(long, value_name = "FILE")]
    pub(super) report: Option<PathBuf>,

    /// Print JSON: an object for one strategy, an object by strategy for all, a list for a plan
    #[arg(long)]
    pub(super) json: bool,

    /// Repeat a run: fix every random choice [default: random]
    #[arg(
        long,
        value_name = "N",
        value_parser = seed
    )]
    pub(super) seed: Option<u64>,

    /// Threads to run on; the output doesn't depend on it [default: one per core]
    #[arg(
        long,
        value_name = "N",
        value_parser = count::<THREADS_MAX>
    )]
    pub(super) threads: Option<usize>,

    /// The number of nodes, n0 to n(N-1), at most 1000000
    #[arg(
        long,
        visible_alias = "node-count",
        value_name = "N",
        default_value_t = 100,
        value_parser = count::<NODES_MAX>,
        help_heading = CLUSTER
    )]
    pub(super) nodes: usize,

    /// Latency between nodes in whole ms: a mean such as 100 or 2s, a range such as 10..50, or `world`
    /// [default: 10..50]
    #[arg(
        long,
        value_name = "MS",
        help_heading = CLUSTER
    )]
    pub(super) latency: Option<Latency>,

    /// How latencies are distributed around the mean: constant, uniform over 0 to twice the mean, or
    /// exponential [default: constant]
    #[arg(
        long,
        value_name = "DIST",
        help_heading = CLUSTER
    )]
    pub(super) latency_dist: Option<Distribution>,

    /// How much each node can send per second, such as 100mbit [default: no limit]
    #[arg(
        long,
        value_name = "RATE",
        value_parser = bandwidth,
        help_heading = CLUSTER
    )]
    pub(super) bandwidth: Option<u64>,

    /// The neighbors that `topology` gives each node: line, grid, tree or tree2, tree3, tree4, total
    /// [default: grid]
    ///
    /// Tree and hybrid use a topology that is a tree. If it has cycles, the nodes compute a tree of
    /// their own. Flood uses any topology as it is, gossip none.
    #[arg(
        long,
        help_heading = CLUSTER
    )]
    pub(super) topology: Option<Topology>,

    /// The number of values that clients broadcast
    #[arg(
        long,
        value_name = "B",
        default_value_t = 20,
        value_parser = count::<BROADCASTS_MAX>,
        help_heading = LOAD
    )]
    pub(super) broadcasts: usize,

    /// Broadcasts per second, over the whole cluster
    #[arg(
        long,
        value_name = "HZ",
        default_value = "10",
        value_parser = rate,
        help_heading = LOAD
    )]
    pub(super) rate: f64,

    /// The size of each value in bytes [default: a few]
    #[arg(
        long,
        value_name = "N",
        value_parser = count::<VALUE_BYTES_MAX>,
        help_heading = LOAD
    )]
    pub(super) bytes: Option<usize>,

    /// How many of the nodes broadcast, chosen at random [default: all]
    #[arg(
        long,
        value_name = "K",
        value_parser = positive,
        help_heading = LOAD
    )]
    pub(super) senders: Option<usize>,

    /// How long the run continues after the last broadcast and the last fault [default: 10s]
    #[arg(
        long,
        value_name = "TIME",
        value_parser = duration_or_zero,
        allow_hyphen_values = true,
        help_heading = LOAD
    )]
    pub(super) settle: Option<Duration>,

    /// The probability that a message between nodes is lost, such as 0.02 or 2%
    #[arg(
        long,
        value_name = "P",
        default_value = "0",
        value_parser = probability,
        help_heading = FAULTS
    )]
    pub(super) loss: f64,

    /// Nodes that crash, and when: 10%@1s, hub@1s, n3@1s; with 10%@1s..5s they restart, empty
    ///
    /// The nodes of a share are chosen at random. The hub is the node that has sent the most messages.
    #[arg(
        long,
        value_name = "NODES@WHEN",
        help_heading = FAULTS
    )]
    pub(super) crash: Option<Crash>,

    /// A partition, and when: one, minority-third, majority, or majorities-ring, as in
    /// majority@1s..5s
    #[arg(
        long,
        value_name = "SHAPE@WHEN",
        help_heading = FAULTS
    )]
    pub(super) partition: Option<Partition>,

    /// Take the faults from a plan instead, such as the faults.jsonl of `gossiper test`
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with_all = ["loss", "crash", "partition"],
        help_heading = FAULTS
    )]
    pub(super) fault_plan: Option<PathBuf>,

    /// Peers per random push and per gossip round, for gossip and hybrid [default: 2]
    #[arg(
        long,
        value_name = "K",
        value_parser = positive,
        help_heading = PROTOCOL
    )]
    pub(super) fanout: Option<usize>,

    /// Time between two gossip rounds, for gossip and hybrid [default: 1s]
    #[arg(
        long,
        value_name = "TIME",
        value_parser = duration,
        allow_hyphen_values = true,
        help_heading = PROTOCOL
    )]
    pub(super) gossip_interval: Option<Duration>,

    /// How long to wait for an acknowledgement, or for a missing value, before trying another way; for
    /// all but flood [default: 500ms]
    #[arg(
        long,
        value_name = "TIME",
        value_parser = duration,
        allow_hyphen_values = true,
        help_heading = PROTOCOL
    )]
    pub(super) ack_timeout: Option<Duration>,

    /// Time between two pushes to a neighbor under load, for tree and hybrid [default: 100ms]
    ///
    /// Values that arrive in between share one message. With 0s, no value waits. The pace doesn't
    /// change the tree.
    #[arg(
        long,
        value_name = "TIME",
        value_parser = duration_or_zero,
        allow_hyphen_values = true,
        help_heading = PROTOCOL
    )]
    pub(super) pace: Option<Duration>,

    /// Spread the nodes evenly over this many zones (data centers), and show the traffic between zones
    ///
    /// Within a zone, a message takes 1 ms, and --latency applies between zones. `--zones world` uses
    /// nineteen regions of the world. Tree and hybrid build one tree per zone, unless --topology is
    /// itself a tree. Flood and gossip ignore zones.
    #[arg(
        long,
        value_name = "N",
        conflicts_with_all = ["plan", "report", "swarm"],
        help_heading = DAEMON
    )]
    pub(super) zones: Option<Sites>,

    /// Keep the latencies of --zones, but don't tell the nodes their zones, for comparison
    #[arg(long, requires = "zones", help_heading = DAEMON)]
    pub(super) hide_zones: bool,

    /// Simulate up to 4000 nodes of gossiperd, with their connections and member lists
    ///
    /// Shows how many connections a node has, and how fast the cluster forms, delivers, and heals.
    /// With --swarm, the nodes' disks, clocks, and connections fail.
    #[arg(
        long,
        conflicts_with_all = [
            "strategy", "broadcasts", "rate", "senders", "topology", "loss", "crash", "partition",
            "fault_plan", "settle", "fanout", "bandwidth", "bytes", "gossip_interval",
            "ack_timeout", "pace", "report", "plan",
        ],
        help_heading = DAEMON
    )]
    pub(super) network: bool,

    /// Look for bugs: run a random cluster, load, and faults for each seed, and check every step
    ///
    /// Without --seeds, --seed N runs that seed alone.
    #[arg(
        long,
        conflicts_with_all = [
            "strategy", "nodes", "broadcasts", "rate", "senders", "latency", "latency_dist",
            "topology", "loss", "crash", "partition", "fault_plan", "settle", "fanout",
            "bandwidth", "bytes", "gossip_interval", "ack_timeout", "pace", "report", "plan",
        ],
        help_heading = SWARM
    )]
    pub(super) swarm: bool,

    /// With --network, also generate wrong clocks, snapshots, copied folders, and unequal limits
    #[arg(long, requires_all = ["swarm", "network"], conflicts_with = "replay", help_heading = SWARM)]
    pub(super) exotic: bool,

    /// How many seeds to run, from --seed or 1 on [default: 1000]
    #[arg(
        long,
        value_name = "N",
        value_parser = seeds,
        requires = "swarm",
        help_heading = SWARM
    )]
    pub(super) seeds: Option<u64>,

    /// Where to write the smallest scenario that fails [default: swarm-SEED.json or network-SEED.json]
    #[arg(
        long,
        value_name = "FILE",
        requires = "swarm",
        conflicts_with = "replay",
        help_heading = SWARM
    )]
    pub(super) out: Option<PathBuf>,

    /// Run a scenario from --out again
    #[arg(
        long,
        value_name = "FILE",
        requires = "swarm",
        conflicts_with_all = ["seeds", "seed", "threads"],
        help_heading = SWARM
    )]
    pub(super) replay: Option<PathBuf>,

    /// Print each message of a --replay or a --seed, one per line, and each start and crash of a node
    #[arg(
        long,
        requires = "swarm",
        conflicts_with_all = ["seeds", "json"],
        help_heading = SWARM
    )]
    pub(super) trace: bool,
}

/// How long a run goes on by default.
pub(super) const SETTLE: Duration = Duration::from_secs(10);

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Strategies {
    /// To all neighbors at once, without acknowledgements or repair
    Flood,
    /// Along a tree, with acknowledgements; silent neighbors are bypassed
    Tree,
    /// To random peers, then rounds of gossip
    Gossip,
    /// Along a tree, with acknowledgements, then rounds of gossip
    Hybrid,
    /// Each of them on the same cluster, side by side
    All,
}

impl Strategies {
    pub(super) fn list(self) -> &'static [Strategy] {
        match self {
            Self::Flood => &[Strategy::Flood],
            Self::Tree => &[Strategy::Tree],
            Self::Gossip => &[Strategy::Gossip],
            Self::Hybrid => &[Strategy::Hybrid],
            Self::All => &[Strategy::Flood, Strategy::Tree, Strategy::Gossip, Strategy::Hybrid],
        }
    }
}

/// More threads than any machine has cores, and fewer than a system refuses.
const THREADS_MAX: usize = 1_024;

/// Larger values don't fit on a line of Maelstrom.
const VALUE_BYTES_MAX: usize = 1 << 20;

/// Reads a rate such as `100mbit`, in bits per second.
fn bandwidth(text: &str) -> Result<u64, String> {
    let digits = text.len() - text.trim_start_matches(|c: char| c.is_ascii_digit()).len();
    let (number, unit) = text.split_at(digits);
    let factor = match unit {
        "kbit" => 1_000,
        "mbit" => 1_000_000,
        "gbit" => 1_000_000_000,
        _ => 0,
    };
    let rate = number.parse().ok().and_then(|number: u64| number.checked_mul(factor));
    rate.filter(|&rate| rate > 0)
        .ok_or_else(|| "write a whole number with kbit, mbit, or gbit, such as 100mbit".to_owned())
}

fn count<const MAX: usize>(text: &str) -> Result<usize, String> {
    let number = text.parse().ok().filter(|number| (1..=MAX).contains(number));
    number.ok_or_else(|| format!("write a whole number from 1 to {MAX}"))
}

fn rate(text: &str) -> Result<f64, String> {
    let rate = text.parse().ok().filter(|rate| (RATE_HZ_MIN..=RATE_HZ_MAX).contains(rate));
    rate.ok_or_else(|| {
        format!("write a number of broadcasts a second from {RATE_HZ_MIN} to {RATE_HZ_MAX}")
    })
}

fn probability(text: &str) -> Result<f64, String> {
    share(text).ok_or_else(|| "write a probability from 0 to 1, such as 0.02 or 2%".to_owned())
}

fn seeds(text: &str) -> Result<u64, String> {
    let number = text.parse().ok().filter(|&number| number > 0);
    number.ok_or_else(|| format!("write a whole number from 1 to {}", u64::MAX))
}

fn seed(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("write a whole number from 0 to {}", u64::MAX))
}
