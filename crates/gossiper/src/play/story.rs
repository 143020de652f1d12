//! Describes how values travel.
//!
//! A message shows that a value was sent to a node, and how. Only the node knows whether it took
//! the value. So a value has reached a node when it appears in the node's `read_ok`, and the
//! message explains how.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossiper_core::Instant;
use gossiper_lab::dialect::Role;
use gossiper_lab::live::Cluster;
use gossiper_lab::network::DropReason;
use gossiper_lab::recording::Meaning;
use gossiper_lab::text;

use super::shape::is_tree;
use crate::flags::StrategyArg;

/// How long a node is asked for a value that was sent to it.
const LOOK: Duration = Duration::from_secs(2);

/// The memory for values that no client has sent. A node that invents values can't take more.
const INVENTED_BYTES_MAX: usize = 1 << 20;

/// How a sentence names the message that has brought a value.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Way {
    /// Pushed to a neighbor, or directly to a node behind a silent one.
    Push,
    /// Pushed to a random peer.
    Gossip,
    /// Sent because the receiver lacks them, or may lack them.
    Repair,
    /// In a message of this type, from another program. Only its author knows the purpose.
    Other(String),
}

/// How a value arrived at a node.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Arrival {
    /// The sender; `None` if it was a client.
    from: Option<usize>,
    way: Way,
    hops: u32,
}

#[derive(Debug)]
pub(super) struct Story {
    names: Vec<String>,
    neighbors: Vec<Vec<usize>>,
    /// Whether the nodes are gossiper's own.
    is_own: bool,
    /// Whether they send values along the links of a tree, and bypass silent neighbors.
    has_tree: bool,
    round_trip: Duration,
    /// All values that any node has had.
    values: BTreeSet<String>,
    invented_bytes: usize,
    /// The values that each node has listed.
    held: BTreeSet<(usize, String)>,
    /// When a value first arrived at a node, and how.
    arrivals: BTreeMap<(usize, String), (Instant, Arrival)>,
    /// When a node first pushed a value to a neighbor.
    pushes: BTreeMap<(usize, usize, String), Instant>,
    /// Nodes to which such pushes were sent directly instead.
    detours: BTreeMap<(usize, usize, String), Vec<usize>>,
}

impl Story {
    /// `strategy` is that of gossiper's own nodes, and `None` for another program.
    pub(super) fn new(cluster: &Cluster, strategy: Option<StrategyArg>) -> Self {
        let mut story = Self {
            names: cluster.config().nodes.clone(),
            neighbors: cluster.links().unwrap_or_default().to_vec(),
            is_own: strategy.is_some(),
            has_tree: matches!(strategy, Some(StrategyArg::Tree | StrategyArg::Hybrid))
                && cluster.links().is_some_and(is_tree),
            round_trip: Duration::ZERO,
            values: BTreeSet::new(),
            invented_bytes: 0,
            held: BTreeSet::new(),
            arrivals: BTreeMap::new(),
            pushes: BTreeMap::new(),
            detours: BTreeMap::new(),
        };
        story.set_latency(cluster.config().latency.mean_ms);
        story
    }

    pub(super) fn set_latency(&mut self, mean_ms: u32) {
        self.round_trip = Duration::from_millis(2 * u64::from(mean_ms));
    }

    /// Follows a value from now on, if there is memory for it. Returns whether it is followed.
    fn follow(&mut self, value: &str, is_from_client: bool) -> bool {
        if self.values.contains(value) {
            return true;
        }
        if !is_from_client {
            if self.invented_bytes > INVENTED_BYTES_MAX {
                return false;
            }
            // Each entry of a set takes some memory besides its text.
            self.invented_bytes += value.len() + 100;
        }
        self.values.insert(value.to_owned())
    }

    fn way(&self, message: &Meaning) -> Way {
        match message.role {
            _ if !self.is_own => Way::Other(message.kind.clone()),
            _ if message.kind == "gossip" => Way::Gossip,
            Role::Gossip | Role::Reply => Way::Repair,
            _ => Way::Push,
        }
    }

    /// A message has been sent.
    pub(super) fn on_sent(&mut self, now: Instant, message: &Meaning) {
        let Some((from, to)) = message.from.zip(message.to) else { return };
        if !self.has_tree || from == to || self.way(message) != Way::Push {
            return;
        }
        for value in message.carried.iter().cloned() {
            if self.neighbors[from].contains(&to) {
                self.pushes.entry((from, to, value)).or_insert(now);
                continue;
            }
            let push = (from, self.toward(from, to), value);
            // A node that sends to all others at once bypasses none.
            if self.pushes.get(&push).is_some_and(|&pushed| now > pushed + self.round_trip) {
                self.detours.entry(push).or_default().push(to);
            }
        }
    }

    /// The nodes that were bypassed since the last call.
    pub(super) fn take_detours(&mut self) -> Vec<String> {
        let detours = std::mem::take(&mut self.detours).into_iter();
        let sentences = detours.map(|((from, around, value), to)| {
            let (from, around) = (&self.names[from], &self.names[around]);
            let to: Vec<&str> = to.iter().map(|&node| &*self.names[node]).collect();
            format!(
                "{around} didn't acknowledge {value}; {from} sent it directly to {}",
                text::names(&to)
            )
        });
        sentences.collect()
    }

    /// A message has been delivered.
    pub(super) fn on_arrived(&mut self, now: Instant, message: &Meaning) {
        let (from, Some(to), way) = (message.from, message.to, self.way(message)) else { return };
        for value in message.carried.iter().cloned() {
            if !self.follow(&value, from.is_none()) {
                continue;
            }
            let hops_of =
                |from| self.arrivals.get(&(from, value.clone())).map_or(0, |(_, a)| a.hops);
            let hops = from.map_or(0, |from| hops_of(from) + 1);
            let new = (now, Arrival { from, way: way.clone(), hops });
            let place = (to, value);
            let is_held = self.held.contains(&place);
            let known = self.arrivals.entry(place).or_insert_with(|| new.clone());
            // If the node still lacks the value after a while, the earlier message didn't bring it.
            if !is_held && now > known.0 + self.round_trip {
                *known = new;
            }
        }
    }

    /// A message will never arrive. Reports it if it was a push with a new value for a running
    /// node.
    pub(super) fn on_dropped(&self, message: &Meaning, cause: DropReason) -> Option<String> {
        let (from, to) = message.from.zip(message.to)?;
        let lacking = message.carried.iter().filter(|value| !self.has(to, value));
        let values: Vec<&str> = lacking.map(String::as_str).collect();
        if values.is_empty() || self.way(message) == Way::Repair {
            return None;
        }
        let (from, to) = (&self.names[from], &self.names[to]);
        let why = match cause {
            DropReason::Cut => format!("the link from {from} is cut"),
            DropReason::Loss | DropReason::Choice => format!("the message from {from} was lost"),
            DropReason::Down => return None,
            DropReason::Overflow => "too many messages wait for it".into(),
        };
        Some(format!("{} didn't reach {to}: {why}", values.join(", ")))
    }

    /// A node has listed its values.
    pub(super) fn on_read(&mut self, node: usize, list: &[String]) -> Vec<String> {
        let mut news: BTreeMap<Arrival, Vec<String>> = BTreeMap::new();
        let mut changed = Vec::new();
        for value in list.iter().cloned() {
            let place = (node, value.clone());
            if let Some(original) = self.original(&value).cloned() {
                if self.held.insert(place) {
                    let name = &self.names[node];
                    changed.push(format!("{name} lists {value}, but the value is {original}"));
                }
                continue;
            }
            if !self.follow(&value, false) {
                continue;
            }
            if let Some((_, arrival)) = self.arrivals.get(&place)
                && !self.held.contains(&place)
            {
                news.entry(arrival.clone()).or_default().push(value);
            }
            self.held.insert(place);
        }
        let news = news.into_iter();
        let news =
            news.filter_map(|(arrival, values)| self.tell(node, &arrival, &values.join(", ")));
        news.chain(changed).collect()
    }

    /// The number that a node has turned into a string or a fraction, such as 42 for "42".
    fn original(&self, value: &str) -> Option<&String> {
        let text = value.trim_matches('"');
        let number = text.strip_suffix(".0").unwrap_or(text);
        let is_changed = number != value && !self.values.contains(value);
        self.values.get(number).filter(|_| is_changed)
    }

    fn tell(&self, node: usize, arrival: &Arrival, values: &str) -> Option<String> {
        // A client knows about the values that it broadcast itself.
        let from = arrival.from?;
        let (to, sender) = (&self.names[node], &self.names[from]);
        let hops = text::counted(arrival.hops as usize, "hop");
        Some(match &arrival.way {
            Way::Push if !self.has_tree => format!("{values} reached {to} from {sender}, {hops}"),
            Way::Push if self.neighbors[from].contains(&node) => {
                format!("{values} reached {to} through the tree, {hops}")
            }
            Way::Push => format!("{values} reached {to} directly from {sender}, {hops}"),
            Way::Gossip => format!("{values} reached {to} through gossip from {sender}, {hops}"),
            Way::Repair => format!("{to} caught up through gossip with {sender}: {values}"),
            Way::Other(kind) if kind.is_empty() => {
                format!("{values} reached {to} in a message from {sender}, {hops}")
            }
            Way::Other(kind) => {
                format!("{values} reached {to} in a \"{kind}\" message from {sender}, {hops}")
            }
        })
    }

    /// Whether the node has listed the value.
    pub(super) fn has(&self, node: usize, value: &str) -> bool {
        self.held.contains(&(node, value.to_owned()))
    }

    /// Whether the node has listed all known values.
    pub(super) fn has_all(&self, node: usize) -> bool {
        self.values.iter().all(|value| self.has(node, value))
    }

    /// Whether the node was sent a value recently that it hasn't listed.
    pub(super) fn is_unsure_of(&self, now: Instant, node: usize) -> bool {
        let mut arrivals = self.arrivals.range((node, String::new())..(node + 1, String::new()));
        arrivals.any(|(place, (at, _))| now < *at + LOOK && !self.held.contains(place))
    }

    /// A node continues after a pause, and only now reads what has arrived.
    pub(super) fn on_resumed(&mut self, now: Instant, node: usize) {
        let arrivals = self.arrivals.range_mut((node, String::new())..(node + 1, String::new()));
        arrivals.for_each(|(_, (at, _))| *at = now);
    }

    /// A node has ended, and lost its values.
    pub(super) fn forget(&mut self, node: usize) {
        self.held.retain(|(holder, _)| *holder != node);
        self.arrivals.retain(|(receiver, _), _| *receiver != node);
        self.pushes.retain(|(from, to, _), _| ![from, to].contains(&&node));
    }

    /// The neighbor of `from` that is on the way to `to`.
    fn toward(&self, from: usize, to: usize) -> usize {
        let is_behind = |neighbor: usize| {
            let mut open = vec![(from, neighbor)];
            while let Some((before, node)) = open.pop() {
                if node == to {
                    return true;
                }
                let next = self.neighbors[node].iter().filter(|&&next| next != before);
                open.extend(next.map(|&next| (node, next)));
            }
            false
        };
        let mut neighbors = self.neighbors[from].iter().copied();
        neighbors.find(|&neighbor| is_behind(neighbor)).expect("a tree links all nodes")
    }
}
