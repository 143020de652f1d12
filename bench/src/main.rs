//! Measures gossiper beside iroh-gossip, NATS JetStream, and Redis.
//!
//! Every cluster runs in a network namespace, so that it counts only its own traffic, and each node's
//! bandwidth can be limited. The subjects take turns, because a machine's speed varies.

mod bare_iroh;
mod bare_trees;
mod gossiper;
mod iroh_gossip;
mod ledger;
mod libraries;
mod life;
mod meter;
mod network;
mod run;
mod servers;
mod sites;

use std::error::Error;
use std::fmt;
use std::num::NonZeroUsize;
use std::process::{Command, ExitCode};

use clap::{Parser, ValueEnum};
use serde::Serialize;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// How many nodes there are, unless sizes are compared.
const NODES: usize = 16;

/// Compare gossiper with other libraries that broadcast messages
#[derive(Parser)]
struct Args {
    /// Measure longer and in more rounds, as for the documentation
    #[arg(long)]
    full: bool,
    /// Make only these comparisons [default: rates,servers; with --full, all]
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
    /// Instead, measure what else a node does; without a value, all of it
    #[arg(long, value_enum, num_args = 0.., value_delimiter = ',')]
    life: Option<Vec<life::Task>>,

    /// Print one JSON object per library and case
    #[arg(long)]
    json: bool,

    /// How long each measurement takes [default: 1; with --full, 2]
    #[arg(long, value_name = "S")]
    seconds: Option<f64>,

    /// How many turns each subject gets [default: 3; with --full, 5]
    #[arg(long, value_name = "N")]
    rounds: Option<NonZeroUsize>,

    /// Measure only these
    #[arg(long, value_enum, value_delimiter = ',')]
    subject: Vec<Subject>,

    /// Measure only messages of this size
    #[arg(long, value_name = "N")]
    bytes: Option<usize>,

    /// Measure only with this number of publishers
    #[arg(long, value_name = "N")]
    publishers: Option<usize>,

    /// Measure only with this many messages in flight; with `--only backplane`, leave out the fan-out
    #[arg(long, value_name = "N")]
    window: Option<usize>,

    /// Measure only with this bandwidth per node; 0 is no limit
    #[arg(long, value_name = "N")]
    mbit: Option<u32>,

    /// With `--only sizes`: measure only this number of nodes
    #[arg(long, value_name = "N")]
    nodes: Option<usize>,
    /// Internal: make one measurement in this process
    #[arg(long, hide = true)]
    one: bool,
    /// Internal: give the nodes of `--only sites` zones
    #[arg(long, hide = true)]
    zones: bool,
    /// Internal: be the server of the floor that has this number
    #[arg(long, hide = true)]
    floor: Option<u16>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Subject {
    /// iroh-gossip, as its documentation shows it
    IrohGossip,
    /// gossiper, with every message on every node's disk
    GossiperDurable,
    /// gossiper, in memory
    GossiperMemory,
    /// Bare iroh streams along gossiper's trees for large messages; only if it is named
    BareTrees,
    /// The same, and each node appends the messages to a file; only if it is named
    BareTreesDurable,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Part {
    /// Deliveries per second of 16 nodes, beside iroh-gossip
    Rates,
    /// Three daemons, beside NATS JetStream
    Servers,
    /// Clusters of 16, 60, and 150 nodes, beside iroh-gossip
    Sizes,
    /// One daemon with up to 100,000 topics or keys, or 1,000 readers
    Scale,
    /// The Redis protocol and HTTP: publishing beside JetStream, and fan-out beside Redis
    Backplane,
    /// Three daemons on disks that take 2 and 10 ms longer to sync
    Disks,
    /// Two sites that are 80 ms apart, beside iroh-gossip
    Sites,
    /// Eight daemons, beside those of the release that `GOSSIPERD_EARLIER` names; not in --full
    Releases,
    /// Three daemons and three servers that do only the unavoidable, beside JetStream; not in --full
    Floor,
}

impl Args {
    fn seconds(&self) -> f64 {
        self.seconds.unwrap_or(if self.full { 2.0 } else { 1.0 })
    }

    fn rounds(&self) -> usize {
        self.rounds.map_or(if self.full { 5 } else { 3 }, usize::from)
    }

    fn subjects(&self) -> impl Iterator<Item = Subject> {
        let all = Subject::value_variants().iter().copied();
        all.filter(|subject| match self.subject.is_empty() {
            true => !matches!(subject, Subject::BareTrees | Subject::BareTreesDurable),
            false => self.subject.contains(subject),
        })
    }

    fn parts(&self) -> &[Part] {
        let picks_cases =
            self.bytes.or(self.publishers).or(self.window).is_some() || self.mbit.is_some();
        match &self.only[..] {
            [] if self.json || picks_cases || !self.subject.is_empty() => &[Part::Rates],
            [] if self.full => &[
                Part::Rates,
                Part::Servers,
                Part::Sizes,
                Part::Scale,
                Part::Backplane,
                Part::Disks,
                Part::Sites,
            ],
            [] => &[Part::Rates, Part::Servers],
            only => only,
        }
    }
}

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &Args) -> Result {
    if let Some(number) = args.floor {
        return servers::floor::serve(number);
    }
    match (&args.life, args.one) {
        (Some(tasks), true) => tasks.iter().try_for_each(|&task| life::one(task)),
        (Some(tasks), false) => life::all(tasks),
        (None, true) => one(args),
        (None, false) => args.parts().iter().try_for_each(|part| match part {
            Part::Rates => libraries::rates(args),
            Part::Servers => servers::run(args, "servers"),
            Part::Scale => servers::run(args, "scale"),
            Part::Backplane => servers::run(args, "backplane"),
            Part::Disks => servers::run(args, "disks"),
            Part::Sites => sites::compare(args),
            Part::Releases => servers::run(args, "releases"),
            Part::Floor => servers::run(args, "floor"),
            Part::Sizes => libraries::sizes(args),
        }),
    }
}

/// Measures inside the network namespace.
fn one(args: &Args) -> Result {
    network::set_up(args.mbit.unwrap_or(0))?;
    if args.only == [Part::Floor] {
        return servers::limits::measure(args);
    }
    if args.only == [Part::Scale] {
        return servers::scale::measure();
    }
    if args.only == [Part::Backplane] {
        return servers::backplane::measure(args);
    }
    if args.only == [Part::Disks] {
        return servers::disks::measure(args);
    }
    if args.only == [Part::Sites] {
        return sites::measure(args);
    }
    if args.only == [Part::Releases] {
        return servers::releases::measure(args);
    }
    let Some(subject) = args.subject.first() else { return servers::measure(args) };
    let runtime = tokio::runtime::Runtime::new()?;
    match subject {
        Subject::IrohGossip => runtime.block_on(one_library::<iroh_gossip::IrohGossip>(args)),
        Subject::GossiperDurable => runtime.block_on(one_library::<gossiper::Durable>(args)),
        Subject::GossiperMemory => runtime.block_on(one_library::<gossiper::InMemory>(args)),
        Subject::BareTrees => runtime.block_on(one_library::<bare_trees::BareTrees<false>>(args)),
        Subject::BareTreesDurable => {
            runtime.block_on(one_library::<bare_trees::BareTrees<true>>(args))
        }
    }?;
    // Shutting all nodes down in order would take seconds, and nothing depends on it.
    std::process::exit(0)
}

async fn one_library<L: run::Library>(args: &Args) -> Result {
    match (args.nodes, args.bytes, args.publishers) {
        (Some(nodes), ..) => run::at_size::<L>(nodes, args.seconds()).await,
        (_, Some(bytes), Some(publishers)) => run::on_request::<L>(bytes, publishers).await,
        _ => Err("incomplete".into()),
    }
}

/// Runs this program for one measurement, in a network namespace of its own.
fn isolated() -> std::io::Result<Command> {
    let mut command = Command::new("unshare");
    // Without root, a user namespace gives the right to make a network namespace.
    command.args(["--net", "--map-root-user"]).arg(std::env::current_exe()?).arg("--one");
    Ok(command)
}
