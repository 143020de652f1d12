//! Scenarios of the simulator.

use std::error::Error;
use std::fmt;
use std::time::Duration;

use gossiper_core::{Config, Instant, NodeId, Strategy};

use crate::fault::{AT_MS_MAX, Event, FaultPlan};
use crate::network::Latency;
use crate::seed::Stream;
use crate::topology::Topology;

/// Most nodes. They take several gigabytes.
pub const NODES_MAX: usize = 1_000_000;

/// Most values in a run.
pub const BROADCASTS_MAX: usize = 1_000_000;

/// Lowest rate of broadcasts per second.
pub const RATE_HZ_MIN: f64 = 0.001;

/// Highest rate of broadcasts per second.
pub const RATE_HZ_MAX: f64 = 1e6;

/// Most nodes in a topology that is a tree. Each node gets the whole tree, so the total size grows
/// with the square.
pub const WHOLE_TREE_NODES_MAX: usize = 2_000;

/// Most nodes that flood to all others. They send the square of their number of messages per value.
pub const FLOOD_ALL_NODES_MAX: usize = 2_000;

/// The longest time in a scenario: ten days, as in a plan of faults.
const TIME_MAX: Duration = Duration::from_millis(AT_MS_MAX);

/// Most pairs of nodes and values. They take a bit each, or a gigabyte.
const HELD_BITS_MAX: u64 = 1 << 33;

/// A value that a client gives to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Broadcast {
    /// The time since the start of the main phase.
    pub at: Instant,
    /// The node's index. If it is down or paused, the client takes the next one that isn't.
    pub node: usize,
}

/// A run: a cluster, its broadcasts, and its faults.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The number of nodes, at least 1.
    pub nodes: usize,
    /// The nodes' settings.
    pub config: Config,
    /// The neighbors of each node.
    pub topology: Topology,
    /// The latency between nodes.
    pub latency: Latency,
    /// How many bits per second each node can send. `None` means that bandwidth doesn't matter.
    pub bandwidth: Option<u64>,
    /// Values have at least this many bytes. They are padded with spaces.
    pub value_bytes: usize,
    /// The faults, for the same number of nodes. Times count from the start of the main phase.
    pub faults: FaultPlan,
    /// The broadcasts, by time.
    pub broadcasts: Vec<Broadcast>,
    /// How long the run goes on after the last broadcast and the last fault.
    pub settle: Duration,
    /// The nodes start at random times within this span, before the main phase.
    pub stagger: Duration,
    /// Fixes every random choice.
    pub seed: u64,
}

impl Scenario {
    /// Checks the scenario.
    ///
    /// # Errors
    ///
    /// If there is no node, a broadcast is out of order or for an unknown node, the plan of faults
    /// is for another number of nodes, or the cluster is too large for these settings.
    pub fn check(&self) -> Result<(), ScenarioError> {
        let nodes = self.nodes;
        let refuse = |reason: String| Err(ScenarioError::new(reason));
        if nodes == 0 {
            return refuse("a cluster has one node at least".into());
        }
        if self.faults.nodes() != nodes {
            let planned = self.faults.nodes();
            return refuse(format!("the plan of faults is for {planned} nodes, and not {nodes}"));
        }
        let Config { gossip_interval, ack_timeout, pace, .. } = self.config;
        for (what, time) in [
            ("gossip interval", gossip_interval),
            ("ack time-out", ack_timeout),
            ("pace", pace),
            ("time to settle", self.settle),
            ("stagger", self.stagger),
        ] {
            if time > TIME_MAX {
                return refuse(format!("the {what} is longer than ten days, which is the most"));
            }
        }
        if !self.broadcasts.is_sorted_by_key(|broadcast| broadcast.at) {
            return refuse("the broadcasts are not in the order of time".into());
        }
        if let Some(lost) = self.broadcasts.iter().find(|broadcast| broadcast.node >= nodes) {
            return refuse(format!("there is no node {} to broadcast at: {nodes}", lost.node));
        }
        if self.topology.is_tree(nodes) && nodes > WHOLE_TREE_NODES_MAX {
            return refuse(format!(
                "topology {} is a tree, of which every node is told the whole, and that is for \
                 {WHOLE_TREE_NODES_MAX} nodes at most: take grid, with which each computes its tree",
                self.topology
            ));
        }
        let floods_all =
            self.topology == Topology::Total && self.config.strategy == Strategy::Flood;
        if floods_all && nodes > FLOOD_ALL_NODES_MAX {
            return refuse(format!(
                "to flood from everyone to everyone is for {FLOOD_ALL_NODES_MAX} nodes at most: \
                 take grid"
            ));
        }
        let bits = (nodes as u64).saturating_mul(self.broadcasts.len() as u64);
        if bits > HELD_BITS_MAX {
            return refuse(format!(
                "{nodes} nodes and {} broadcasts are too many together: at most {HELD_BITS_MAX} \
                 deliveries are kept account of",
                self.broadcasts.len()
            ));
        }
        Ok(())
    }

    /// The time of the last broadcast or fault.
    pub(super) fn last_event(&self) -> Option<Instant> {
        let broadcast = self.broadcasts.last().map(|broadcast| broadcast.at);
        broadcast.max(self.faults.events().last().map(Event::at))
    }

    /// The age of the last broadcast when the run ends.
    pub(super) fn age_of_last(&self) -> Duration {
        let last = self.broadcasts.last().map(|broadcast| broadcast.at);
        let since = last.zip(self.last_event()).map_or(Duration::ZERO, |(last, end)| end - last);
        since.saturating_add(self.settle)
    }

    /// The part of the topology that the nodes get.
    pub(super) fn told(&self) -> Told {
        if self.topology == Topology::Total && !self.topology.is_tree(self.nodes) {
            // A node that floods assumes that all nodes are its neighbors.
            let is_flood = self.config.strategy == Strategy::Flood;
            return if is_flood { Told::Nothing } else { Told::HasCycle };
        }
        if self.topology.is_tree(self.nodes) {
            let links = (0..self.nodes).map(|node| (NodeId(node as u64), self.links_of(node)));
            return Told::Whole(links.collect());
        }
        Told::OwnLinks
    }

    /// The links of a node in the topology.
    pub(super) fn links_of(&self, node: usize) -> Vec<NodeId> {
        let near = self.topology.neighbors_of(node, self.nodes);
        near.into_iter().map(|other| NodeId(other as u64)).collect()
    }
}

/// The part of the topology that the nodes get.
#[derive(Debug)]
pub(super) enum Told {
    Nothing,
    /// Nothing but the fact that there are cycles.
    HasCycle,
    /// Each node gets its [own links](Scenario::links_of). There are cycles.
    OwnLinks,
    /// Each node gets the whole tree.
    Whole(Vec<(NodeId, Vec<NodeId>)>),
}

/// A random load.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LoadPlan {
    /// The number of values.
    pub broadcasts: usize,
    /// Broadcasts per second, on average. The first one comes at once, each other one after a
    /// random gap of up to twice the mean.
    pub rate_hz: f64,
    /// The number of nodes that broadcast. They are chosen at random.
    pub senders: usize,
}

impl LoadPlan {
    /// Draws the broadcasts for a cluster of this size.
    pub fn draw(&self, nodes: usize, seed: u64) -> Vec<Broadcast> {
        let mut times = Stream::new(seed, "load times");
        let mut places = Stream::new(seed, "load places");
        let mut senders: Vec<usize> = (0..nodes).collect();
        places.shuffle(&mut senders);
        senders.truncate(self.senders.max(1));
        let gap_bound = ((2e9 / self.rate_hz).round() as u64).saturating_add(1);
        let mut at = Instant::START;
        let mut next = || {
            let sender = places.below(senders.len() as u64) as usize;
            let broadcast = Broadcast { at, node: senders[sender] };
            at = Instant(at.0.saturating_add(times.below(gap_bound)));
            broadcast
        };
        (0..self.broadcasts).map(|_| next()).collect()
    }
}

/// Why a scenario is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScenarioError {
    /// The invalid setting, if there is a single one.
    pub(super) key: Option<Key>,
    pub(super) problem: String,
}

/// The key of a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Key {
    /// Its name in a plan and on the command line.
    pub(super) name: &'static str,
    /// Its value, unless a plan contains it.
    pub(super) value: Option<String>,
    /// The name of the faults in the plan to which the key belongs.
    pub(super) faults: Option<String>,
}

impl ScenarioError {
    pub(super) fn new(problem: String) -> Self {
        Self { key: None, problem }
    }

    /// An error about a key.
    pub(super) fn about(name: &'static str, problem: impl fmt::Display) -> Self {
        let key = Key { name, value: None, faults: None };
        Self { key: Some(key), problem: problem.to_string() }
    }

    pub(super) fn with_value(mut self, value: &dyn fmt::Display) -> Self {
        if let Some(key) = &mut self.key {
            key.value = Some(value.to_string());
        }
        self
    }

    /// Adds the name of the faults to which the key belongs.
    pub(super) fn of_faults(mut self, name: &str) -> Self {
        if let Some(key) = &mut self.key {
            key.faults = Some(name.to_owned());
        }
        self
    }
}

impl fmt::Display for ScenarioError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Key { name, value, faults }) = &self.key {
            if let Some(faults) = faults {
                write!(f, "faults {faults:?}: ")?;
            }
            f.write_str(name)?;
            if let Some(value) = value {
                write!(f, " {value}")?;
            }
            f.write_str(": ")?;
        }
        f.write_str(&self.problem)
    }
}

impl Error for ScenarioError {}
