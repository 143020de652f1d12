//! The arguments of `gossiper test`. The comments are the help texts.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum};
use gossiper_lab::fault::{Kind, Target};
use gossiper_lab::load::{RATE_HZ_MAX, Workload};
use gossiper_lab::network::{Distribution, Latency};
use gossiper_lab::topology::Topology;

use super::challenge::ChallengeArg;
use crate::flags::{ClockArgs, NodeNames, seconds, seconds_or_zero};
use crate::{exit, program};

/// Most nodes: each is a process.
const NODES_MAX: usize = 10_000;
/// Most workers: as many nodes with ten each.
const CONCURRENCY_MAX: usize = 100_000;

const CLUSTER: &str = "Cluster and network";
const LOAD: &str = "Load";
const FAULTS: &str = "Faults";
const RESULTS: &str = "Results";

/// Put a broadcast node to the test, as Maelstrom does
///
/// Runs any node program as real processes over a simulated network, under load
/// and faults, and judges it. Flags, defaults, and verdict are Maelstrom's, but the
/// checker is stricter: for example, every node must end up with every value.
///
///   gossiper test                             tests gossiper's own node
///   gossiper test ./node.py --challenge 3     tests yours against 3a to 3e
///   gossiper test ./node.py --node-flag       gives the node flags of its own
///   gossiper test ./node.py --virtual         skips all waiting, and repeats exactly
///
/// The default is real time. --virtual also works with gossiper's own node.
#[derive(Args, Clone, Debug)]
#[command(verbatim_doc_comment, allow_negative_numbers = true, after_long_help = exit::CODES)]
pub(crate) struct TestArgs {
    /// The node program, and arguments for it; without one, gossiper's own node
    ///
    /// The program is a file, the folder of a Cargo or Go package, or a command in quotes such as
    /// "python3 node.py". Nodes run in the
    /// current folder, whereas Maelstrom runs them in the system's temporary folder.
    #[arg(value_name = "PROGRAM", value_parser = program::word)]
    pub(super) program: Vec<String>,

    /// Further arguments for the node program, including flags that `gossiper test` has too
    #[arg(last = true, value_name = "ARGS")]
    pub(super) args: Vec<String>,

    /// Run a Gossip Glomers challenge, and say whether it is passed: 2, 3, or one of 3a to 3e
    ///
    /// 3 judges all of 3a to 3e, with fixed partitions, in at most three minutes. To repeat one of its
    /// runs with partitions, add -early or -late to 3c, 3d, or 3e, as in 3c-late.
    ///
    /// If you change one of the challenge's parameters, the run decides nothing about it.
    #[arg(long, value_name = "NAME")]
    pub(super) challenge: Option<ChallengeArg>,

    /// Length of the main phase, such as 20, 20s, or 2m [default: 60]
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub(super) time_limit: Option<Duration>,

    /// Repeat a run: fix the load, the latencies, and the faults [default: random]
    #[arg(long, value_name = "N", value_parser = seed)]
    pub(super) seed: Option<u64>,

    /// The node program, as in Maelstrom; the same as PROGRAM
    #[arg(long, value_name = "FILE")]
    pub(super) bin: Option<String>,

    /// The number of nodes, n0 to n(N-1); or their names, such as n1,n2 or n1..n5 [default: n1..n5]
    #[arg(
        long = "nodes",
        visible_alias = "node-count",
        value_name = "N",
        value_parser = nodes,
        help_heading = CLUSTER
    )]
    pub(super) nodes: Option<NodeNames>,

    /// Mean latency between nodes, in whole ms or with a unit [default: 0]
    #[arg(long, value_name = "MS", value_parser = Latency::parse_ms, help_heading = CLUSTER)]
    pub(super) latency: Option<u32>,

    /// How latencies are distributed: constant, uniform over 0 to twice the mean, or exponential
    #[arg(
        long,
        value_name = "DIST",
        default_value_t = Distribution::Constant,
        help_heading = CLUSTER
    )]
    pub(super) latency_dist: Distribution,

    /// The neighbors that `topology` gives each node: line, grid, tree or tree2, tree3, tree4, total
    #[arg(long, default_value_t = Topology::Grid, help_heading = CLUSTER)]
    pub(super) topology: Topology,

    /// Client operations per second, over all clients [default: 5]
    #[arg(long, value_name = "HZ", value_parser = rate, help_heading = LOAD)]
    pub(super) rate: Option<f64>,

    /// The clients' requests: broadcast (and read), echo, or unique-ids [default: broadcast]
    #[arg(short, long, help_heading = LOAD)]
    pub(super) workload: Option<Workload>,

    /// Client workers: a number, or a multiple of the nodes such as 2n
    #[arg(long, value_name = "N", default_value = "1n", help_heading = LOAD)]
    pub(super) concurrency: Concurrency,

    /// Time for the nodes to recover before the final reads [default: 10]
    ///
    /// As in Maelstrom, the messages of this phase count toward the messages per operation.
    #[arg(long, value_name = "SECONDS", value_parser = seconds_or_zero, help_heading = LOAD)]
    pub(super) quiet: Option<Duration>,

    /// The share of operations that must succeed: 0 to 1, or total
    #[arg(long, value_name = "SHARE", value_parser = share, help_heading = LOAD)]
    pub(super) availability: Option<f64>,

    /// The faults: partition, one-way, kill, pause, loss, duplicate, reorder, slow; several with
    /// commas
    #[arg(long, value_name = "KINDS", value_delimiter = ',', help_heading = FAULTS)]
    pub(super) nemesis: Vec<Kind>,

    /// Mean time from a fault's start to its stop, and from there to the next start
    #[arg(
        long,
        value_name = "SECONDS",
        default_value = "10",
        value_parser = seconds,
        help_heading = FAULTS
    )]
    pub(super) nemesis_interval: Duration,

    /// Which nodes faults hit; the hub is the node that has sent most [default: random]
    #[arg(long, value_enum, value_name = "TARGET", help_heading = FAULTS)]
    pub(super) nemesis_target: Option<TargetArg>,

    /// Take the faults from a plan instead, such as the faults.jsonl of an earlier run
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with_all = ["nemesis", "nemesis_interval", "nemesis_target"],
        help_heading = FAULTS
    )]
    pub(super) fault_plan: Option<PathBuf>,

    /// The folder for the results [default: store/WORKLOAD/TIME, linked from store/latest]
    ///
    /// The results of an earlier run in this folder are replaced. --challenge 3 makes a subfolder for
    /// each of its runs.
    #[arg(long, value_name = "DIR", help_heading = RESULTS)]
    pub(super) out: Option<PathBuf>,

    /// How many runs to keep in store/; the oldest are deleted
    #[arg(
        long,
        value_name = "N",
        default_value_t = 20,
        value_parser = count::<{ usize::MAX }>,
        conflicts_with = "out",
        help_heading = RESULTS
    )]
    pub(super) keep: usize,

    /// Show what the nodes write to stderr
    #[arg(long, help_heading = RESULTS)]
    pub(super) log_stderr: bool,

    /// Show every message when it is sent
    #[arg(long, help_heading = RESULTS)]
    pub(super) log_net_send: bool,

    /// Show every message when it is delivered to a node
    #[arg(long, help_heading = RESULTS)]
    pub(super) log_net_recv: bool,

    /// Don't ask the nodes which values they have; propagation then shows only what clients read
    #[arg(long, help_heading = RESULTS)]
    pub(super) no_probes: bool,

    #[command(flatten)]
    pub(super) clock: ClockArgs,
}

/// Flags of `maelstrom test` that `gossiper test` doesn't have.
const ONLY_MAELSTROMS: [&str; 13] = [
    "--consistency-models",
    "--key-count",
    "--leave-db-running",
    "--logging-json",
    "--max-txn-length",
    "--max-writes-per-key",
    "--no-ssh",
    "--nodes-file",
    "--password",
    "--ssh-private-key",
    "--strict-host-key-checking",
    "--test-count",
    "--username",
];

impl TestArgs {
    /// The arguments for one run of challenge 3.
    pub(super) fn for_part(&self, part: ChallengeArg) -> Self {
        let out = self.out.as_ref().map(|out| out.join(part.to_string()));
        Self { challenge: Some(part), out, ..self.clone() }
    }

    /// A flag that changes a parameter of the broadcast challenges.
    pub(super) fn parameter_flag(&self) -> Option<&'static str> {
        let flags = [
            ("--nodes", self.nodes.is_some()),
            ("--time-limit", self.time_limit.is_some()),
            ("--rate", self.rate.is_some()),
            ("--latency", self.latency.is_some()),
            ("--latency-dist", self.latency_dist != Distribution::Constant),
            ("--workload", self.workload() != Workload::Broadcast),
            ("--quiet", self.quiet.is_some()),
            ("--nemesis", !self.nemesis.is_empty()),
            ("--nemesis-target", self.nemesis_target.is_some()),
            ("--fault-plan", self.fault_plan.is_some()),
        ];
        flags.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag))
    }

    /// The command that opens a run's folder in `gossiper play`, with the same node program.
    pub(super) fn watch_command(&self, folder: &Path) -> String {
        let folder = folder.to_string_lossy();
        let mut words = vec!["gossiper", "play", "--web", "--recording", &folder];
        let mut program = self.bin.iter().chain(&self.program).map(String::as_str);
        words.extend(program.next());
        let mut args = program.chain(self.args.iter().map(String::as_str)).peekable();
        words.extend(args.peek().map(|_| "--"));
        words.extend(args);
        gossiper_lab::testbed::os::command_line(words)
    }

    /// The flags for the node that Maelstrom would have taken for its own.
    pub(super) fn maelstroms_flags(&self) -> impl Iterator<Item = &str> {
        let names = self.program.iter().map(|word| word.split('=').next().unwrap_or(word));
        names.filter(|name| ONLY_MAELSTROMS.contains(name))
    }

    /// The clients' requests.
    pub(super) fn workload(&self) -> Workload {
        let of_challenge = self.challenge.map(ChallengeArg::workload);
        self.workload.or(of_challenge).unwrap_or(Workload::Broadcast)
    }
}

/// How many workers.
#[derive(Clone, Copy, Debug)]
pub(super) enum Concurrency {
    Workers(usize),
    PerNode(usize),
}

impl Concurrency {
    /// The workers of a cluster.
    pub(super) fn of(self, nodes: usize) -> usize {
        match self {
            Self::Workers(workers) => workers,
            Self::PerNode(workers) => workers * nodes,
        }
    }
}

impl std::str::FromStr for Concurrency {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_in_range = |number: &usize| (1..=CONCURRENCY_MAX).contains(number);
        let parse = |text: &str| text.parse().ok().filter(is_in_range);
        let concurrency = match text.strip_suffix('n') {
            Some("") => Some(Self::PerNode(1)),
            Some(number) => {
                parse(number).filter(|n| n * NODES_MAX <= CONCURRENCY_MAX).map(Self::PerNode)
            }
            None => parse(text).map(Self::Workers),
        };
        concurrency.ok_or_else(|| {
            format!("write a number from 1 to {CONCURRENCY_MAX}, or 1n to 10n for as many per node")
        })
    }
}

#[derive(ValueEnum, Clone, Copy, Debug)]
pub(super) enum TargetArg {
    /// Any node
    Random,
    /// The node that has sent most messages when the fault comes
    Hub,
}

impl TargetArg {
    pub(super) fn target(self) -> Target {
        match self {
            Self::Random => Target::Random,
            Self::Hub => Target::Hub,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Random => "random",
            Self::Hub => "hub",
        }
    }
}

fn count<const MAX: usize>(text: &str) -> Result<usize, String> {
    let number = text.parse().ok().filter(|number| (1..=MAX).contains(number));
    number.ok_or_else(|| format!("write a whole number from 1 to {MAX}"))
}

/// Also takes Maelstrom's list of names.
fn nodes(text: &str) -> Result<NodeNames, String> {
    if !text.starts_with('n') || text.contains("..") {
        return NodeNames::parse(text, 0, 1..=NODES_MAX);
    }
    let given: Vec<&str> = text.split(',').map(str::trim).collect();
    let mut lists = [0, 1].into_iter().map(|first| NodeNames { first, count: given.len() });
    lists.find(|list| list.count <= NODES_MAX && list.names() == given).ok_or_else(|| {
        format!("write up to {NODES_MAX} names that count up from n0 or from n1, such as n1,n2,n3")
    })
}

fn seed(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("write a whole number from 0 to {}", u64::MAX))
}

fn rate(text: &str) -> Result<f64, String> {
    let rate = text.parse().ok().filter(|rate| (0.0..=RATE_HZ_MAX).contains(rate));
    rate.ok_or_else(|| format!("write a number of operations a second from 0 to {RATE_HZ_MAX}"))
}

fn share(text: &str) -> Result<f64, String> {
    if text == "total" {
        return Ok(1.0);
    }
    let share = text.parse().ok().filter(|share| (0.0..=1.0).contains(share));
    share.ok_or_else(|| "write a share from 0 to 1, such as 0.95, or total".to_owned())
}
