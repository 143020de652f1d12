//! A scenario: a cluster, and what happens to it. The rules hold in every scenario.
//!
//! A saved failure has its scenario as JSON, so the names of these fields and variants are a file format.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::message::{Node, Value, place};
use crate::dialect::Purpose;
use crate::fault::{Lose, Rule, Rules};
use crate::recording::Links;
use crate::text::counted;

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(super) struct Scenario {
    /// The seed that it was generated from. It also decides which messages are lost or repeated.
    pub(super) seed: u64,
    pub(super) cluster: Cluster,
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(super) struct Cluster {
    /// The `node_ids` are `n1` to `n{size}`.
    pub(super) size: usize,
    /// The nodes that are started. The others are dead from the beginning.
    pub(super) running: Vec<Node>,
    /// The links of the tree, if the nodes get a `topology`.
    pub(super) tree: Option<Vec<(Node, Node)>>,
}

/// The state of the network.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub(super) struct Faults {
    /// These nodes neither reach a peer nor hear from one. To their peers, they are dead.
    pub(super) isolated: Vec<Node>,
    /// Messages from the first node to the second are lost.
    pub(super) cuts: Vec<(Node, Node)>,
    /// The share of messages that is lost at random.
    pub(super) loss: f64,
    /// Each message takes a random time up to this, so messages overtake each other.
    pub(super) delay: Duration,
    /// Pushes to these nodes are lost, but gossip reaches them.
    pub(super) unpushed: Vec<Node>,
    /// All gossip is lost, but pushes arrive.
    pub(super) loses_gossip: bool,
    /// A push arrives only if it extends the path of its value, so that paths get long.
    pub(super) is_single_file: bool,
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Step {
    /// Clients broadcast the values, to each of the origins in turn.
    Broadcast { origins: Vec<Node>, values: Vec<Value>, pace: Pace },
    /// Clients broadcast one value to two nodes at once.
    Twice { nodes: [Node; 2], value: Value },
    /// This many known values arrive again: from a client, and in copies of earlier messages.
    Repeat { count: usize },
    /// A node gets a `gossip_sync` with new values, and with up to this many that it knows.
    Sync { node: Node, new: Vec<Value>, known: usize },
    /// A node gets this many `gossip_round` at once.
    Rounds { node: Node, count: usize },
    /// A node gets each of the values, and a `gossip_round` after each. The value marks the round.
    MarkedRounds { node: Node, values: Vec<Value> },
    /// A node gets many syncs with up to this many values that it knows, and then its own reaction to
    /// them, as long as it has one. So the node also plays a peer with the same values.
    Echo { node: Node, known: usize },
    /// The ticks pass, and then the timers make this many rounds. In the fanout task, they push what
    /// they have held back.
    Wait { ticks: u32, rounds: usize, traffic: Traffic },
    /// Once the nodes have done all that they owe, the network changes.
    Network(Faults),
    /// The network changes after this many further messages between nodes, whatever the nodes owe.
    Ambush { after: usize, faults: Faults },
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Pace {
    AtOnce,
    /// Each value follows when the origin has passed on the one before.
    OneByOne,
    /// One value in each tick.
    Steady,
}

/// The traffic that the nodes get while the checker waits.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Traffic {
    /// Not even a `read`, so that only a real timer can wake them.
    Nothing,
    /// The requests of each tick.
    Reads,
    /// A new value in every other tick.
    Values,
    /// Ten new values in each tick, for the first node, and `read`s in any pause between them.
    Stream,
    /// A `gossip_sync` without news in each tick.
    Syncs,
}

impl Cluster {
    pub(super) fn nodes(&self) -> impl Iterator<Item = Node> + use<> {
        (1..=self.size).map(Node)
    }

    pub(super) fn neighbors(&self, node: Node) -> impl Iterator<Item = Node> {
        let ends =
            self.tree.iter().flatten().flat_map(|&(one, other)| [(one, other), (other, one)]);
        ends.filter(move |&(near, _)| near == node).map(|(_, far)| far)
    }

    pub(super) fn is_link(&self, one: Node, other: Node) -> bool {
        self.tree.iter().flatten().any(|&link| link == (one, other) || link == (other, one))
    }

    /// The tree as `topology` has it.
    pub(super) fn topology(&self) -> Option<Links> {
        let names = |node| self.neighbors(node).map(|it| it.to_string()).collect();
        self.tree.as_ref().map(|_| self.nodes().map(|it| (it.to_string(), names(it))).collect())
    }
}

impl Faults {
    /// The rules for this state. The delay is the network's latency.
    pub(super) fn rules(&self) -> Rules {
        let mut rules = Rules::default();
        let isolated = self.isolated.iter().flat_map(|&it| [(Some(it), None), (None, Some(it))]);
        for (from, to) in isolated.chain(self.cuts.iter().map(|it| (Some(it.0), Some(it.1)))) {
            rules.add(Rule::Block(from.map(place), to.map(place)));
        }
        let lose = |to, purpose| Rule::Lose(Lose { to, purpose: Some(purpose), ..Lose::default() });
        rules.add(Rule::Loss(self.loss));
        if self.is_single_file {
            rules.add(Rule::SingleFile);
        }
        self.unpushed.iter().for_each(|&node| rules.add(lose(Some(place(node)), Purpose::Push)));
        if self.loses_gossip {
            rules.add(lose(None, Purpose::Gossip));
        }
        rules
    }
}

impl Step {
    pub(super) fn values(&self) -> &[Value] {
        match self {
            Self::Broadcast { values, .. }
            | Self::Sync { new: values, .. }
            | Self::MarkedRounds { values, .. } => values,
            Self::Twice { value, .. } => std::slice::from_ref(value),
            _ => &[],
        }
    }

    /// The nodes that must run for this step.
    pub(super) fn nodes(&self) -> &[Node] {
        match self {
            Self::Broadcast { origins, .. } => origins,
            Self::Twice { nodes, .. } => nodes,
            Self::Sync { node, .. }
            | Self::Rounds { node, .. }
            | Self::MarkedRounds { node, .. }
            | Self::Echo { node, .. } => std::slice::from_ref(node),
            _ => &[],
        }
    }
}

impl Scenario {
    /// The scenario with only its first steps.
    pub(super) fn prefix(&self, steps: usize) -> Self {
        Self { steps: self.steps[..steps].to_vec(), ..self.clone() }
    }

    /// Its size in words: "3 nodes, 2 steps, 1 value".
    pub(super) fn summary(&self) -> String {
        let values = self.steps.iter().map(|step| step.values().len()).sum();
        let (size, running) = (self.cluster.size, self.cluster.running.len());
        let nodes = match running == size {
            true => counted(size, "node"),
            false => format!("{running} of {size} nodes running"),
        };
        format!("{nodes}, {}, {}", counted(self.steps.len(), "step"), counted(values, "value"))
    }
}
