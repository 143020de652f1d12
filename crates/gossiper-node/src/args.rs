//! The node's flags. The comments are the help texts.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::{Args, ValueEnum};
use gossiper_maelstrom::{Config, Settings, Strategy};
use log::{LevelFilter, info};

use crate::flags::{TIMES, duration, duration_or_zero, positive};

/// Shown below the long help.
const CODES: &str = "\
Exit codes:
  0    stdin has ended
  254  the arguments are invalid
  255  stdout couldn't be written, or the system has no random seed to give";

/// Run gossiper's own node on stdin and stdout
///
/// The node reads and writes one JSON message per line, and logs to stderr. It
/// ends when stdin ends.
///
/// To try it by hand, paste these lines. They start a cluster of one node, give
/// it a value, and ask for all values:
///
/// {"src":"c","dest":"n","body":{"type":"init","msg_id":1,"node_id":"n","node_ids":["n"]}}
/// {"src":"c","dest":"n","body":{"type":"broadcast","msg_id":2,"message":42}}
/// {"src":"c","dest":"n","body":{"type":"read","msg_id":3}}
///
/// With the default strategy, a value spreads along the `topology` if that is a
/// tree. If the topology has cycles, all nodes compute the same tree from
/// `node_ids`. Each hop is acknowledged, and a silent neighbor is bypassed.
/// Without a topology, a value goes to random peers.
///
/// In a gossip round, a node compares its values with a few random peers, and
/// both sides get what they lack. Another program gets a list of all values.
/// Without a tree, a round takes place in every interval. With a tree, the node
/// skips more rounds the longer no new value has arrived. It also skips rounds
/// while all its neighbors are gossiper nodes that answer: up to 19 of 20, and
/// more in a quiet cluster.
#[derive(Args, Debug)]
#[command(verbatim_doc_comment, after_help = TIMES, after_long_help = format!("{TIMES}\n\n{CODES}"))]
pub struct NodeArgs {
    // `gossiper play` sets this. The user's own arguments come later and take precedence.
    /// How values spread
    #[arg(long, value_enum, default_value_t = StrategyArg::Hybrid, overrides_with = "strategy")]
    strategy: StrategyArg,

    /// Peers per random push and per gossip round, at least 1
    ///
    /// With more peers, a value takes fewer rounds to reach every node, but more messages. A
    /// `configure` message changes it later.
    #[arg(long, value_name = "K", default_value_t = 2, value_parser = positive)]
    fanout: usize,

    /// Shortest time between two timed gossip rounds, at least 1ms
    ///
    /// A shorter interval repairs losses sooner, but an idle cluster sends more messages. A `configure`
    /// message changes it later. The strategies tree and flood have no timed rounds.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = duration)]
    gossip_interval: Duration,

    /// How long to wait for a neighbor's acknowledgement before bypassing it, at least 1ms
    ///
    /// Choose at least twice the round-trip time between two nodes. If it is shorter, nodes send
    /// needless messages; if it is longer, they repair losses later. Between gossiper nodes, and on a
    /// computed tree, the node waits longer if it has measured long round trips.
    #[arg(long, value_name = "TIME", default_value = "500ms", value_parser = duration)]
    ack_timeout: Duration,

    /// Time between two pushes to a neighbor under load; with 0s, no value waits
    ///
    /// This applies between gossiper nodes, on a given tree and on a computed tree. Values that arrive
    /// in between share one message, so a longer time saves messages and delays values. After a
    /// pause, the first four pushes leave at once.
    #[arg(long, value_name = "TIME", default_value = "100ms", value_parser = duration_or_zero)]
    pace: Duration,

    /// Fix every random choice [default: random, and logged]
    ///
    /// Nodes with the same seed still choose different peers.
    #[arg(long, value_name = "N", overrides_with = "seed")]
    seed: Option<u64>,

    /// The messages to log to stderr
    #[arg(long, value_enum, value_name = "LEVEL", default_value_t = LevelArg::Info)]
    log_level: LevelArg,
}

impl NodeArgs {
    pub(crate) fn log_level(&self) -> LevelFilter {
        self.log_level.into()
    }

    /// The settings of a node that starts now. This fails if the system has no random seed to give.
    pub fn settings(&self) -> Result<Settings, getrandom::Error> {
        let seed = match self.seed {
            Some(seed) => seed,
            None => getrandom::u64()?,
        };
        info!("seed {seed}");
        // Two starts of a node never have the same time in nanoseconds.
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let incarnation = u64::try_from(since_epoch.as_nanos()).unwrap_or(u64::MAX);
        let config = Config {
            strategy: self.strategy.into(),
            fanout: self.fanout,
            gossip_interval: self.gossip_interval,
            ack_timeout: self.ack_timeout,
            pace: self.pace,
            ..Config::default()
        };
        Ok(Settings { config, seed, incarnation })
    }
}

/// The values of `--strategy`.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq)]
pub enum StrategyArg {
    /// To all neighbors at once, without acknowledgements or repair
    Flood,
    /// Along a tree, with acknowledgements; silent neighbors are bypassed
    Tree,
    /// To random peers, then rounds of gossip
    Gossip,
    /// Along a tree, with acknowledgements, then rounds of gossip
    Hybrid,
}

impl From<StrategyArg> for Strategy {
    fn from(arg: StrategyArg) -> Self {
        match arg {
            StrategyArg::Flood => Self::Flood,
            StrategyArg::Tree => Self::Tree,
            StrategyArg::Gossip => Self::Gossip,
            StrategyArg::Hybrid => Self::Hybrid,
        }
    }
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum LevelArg {
    /// Nothing
    Off,
    /// Errors that end the node
    Error,
    /// Also invalid lines and failed deliveries
    Warn,
    /// Also the node's start and end
    Info,
    /// Also every refused request
    Debug,
}

impl From<LevelArg> for LevelFilter {
    fn from(arg: LevelArg) -> Self {
        match arg {
            LevelArg::Off => Self::Off,
            LevelArg::Error => Self::Error,
            LevelArg::Warn => Self::Warn,
            LevelArg::Info => Self::Info,
            LevelArg::Debug => Self::Debug,
        }
    }
}
