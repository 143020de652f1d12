//! Task 4, hybrid: forward along a tree at once, and let gossip rounds repair what it misses.
//!
//! The tree is fast and cheap, but one lost message cuts off a whole subtree. Rounds are slow, but
//! reach every node in the end. Together, most values arrive at the speed of the tree, and the rest
//! within a few rounds. The node needs no acknowledgements, because rounds repair every loss,
//! whether or not the sender has noticed it.

use std::collections::HashMap;

use gossip::{Network, Node, Sender, Value, Values};
use serde::{Deserialize, Serialize};

/// The number of peers per round.
const K: usize = 2;
/// Maelstrom's error code for a question about something that the node doesn't have.
const NOT_FOUND: u32 = 20;

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Message {
    /// A client names the neighbors of every node.
    Topology { topology: HashMap<String, Vec<String>> },
    /// A value from a client, or from a neighbor after `hops` earlier links.
    Broadcast {
        message: Value,
        #[serde(default)]
        hops: u32,
    },
    /// A peer sends all the values that it knows.
    GossipSync { messages: Vec<Value> },
    /// A client asks how one value has arrived.
    DeliveryInfo { value: Value },
    /// A client asks how many values have arrived by each path.
    HybridStats,
    /// A client asks for all values.
    Read,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Reply {
    TopologyOk,
    BroadcastOk,
    GossipSyncOk { new_count: usize },
    DeliveryInfoOk { value: Value, delivered_via: Via, hops: u32 },
    HybridStatsOk { tree_deliveries: usize, gossip_deliveries: usize, total: usize },
    ReadOk { messages: Vec<Value> },
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Via {
    Tree,
    Gossip,
}

/// How the first copy of a value has reached this node.
#[derive(Clone, Copy)]
struct Arrival {
    via: Via,
    hops: u32,
}

#[derive(Default)]
struct Hybrid {
    neighbors: Vec<String>,
    values: Values,
    arrivals: HashMap<Value, Arrival>,
}

impl Node for Hybrid {
    type Message = Message;

    fn handle(&mut self, net: &Network, from: &Sender, message: Message) {
        match message {
            Message::Topology { mut topology } => {
                self.neighbors = topology.remove(&net.name).unwrap_or_default();
                net.reply(from, Reply::TopologyOk);
            }
            Message::Broadcast { message: value, hops } => {
                net.reply(from, Reply::BroadcastOk);
                let hops = if net.is_peer(from) { hops.saturating_add(1) } else { 0 };
                self.learn(net, &value, &from.name, Arrival { via: Via::Tree, hops });
            }
            Message::GossipSync { messages } => {
                let known = self.values.len();
                for value in &messages {
                    // A sync doesn't say how far its values have traveled, so count only this hop.
                    self.learn(net, value, &from.name, Arrival { via: Via::Gossip, hops: 1 });
                }
                net.reply(from, Reply::GossipSyncOk { new_count: self.values.len() - known });
            }
            Message::DeliveryInfo { value } => match self.arrivals.get(&value) {
                Some(&Arrival { via, hops }) => {
                    net.reply(from, Reply::DeliveryInfoOk { value, delivered_via: via, hops });
                }
                None => net.refuse(from, NOT_FOUND, "this node doesn't know the value"),
            },
            Message::HybridStats => {
                let count = |via| self.arrivals.values().filter(|first| first.via == via).count();
                let (tree_deliveries, gossip_deliveries) = (count(Via::Tree), count(Via::Gossip));
                let total = self.values.len();
                net.reply(from, Reply::HybridStatsOk { tree_deliveries, gossip_deliveries, total });
            }
            Message::Read => net.reply(from, Reply::ReadOk { messages: self.values.to_vec() }),
        }
    }

    /// Runs a gossip round, once per second.
    fn tick(&mut self, net: &Network) {
        if self.values.is_empty() {
            return;
        }
        // Any peer may be chosen. Gossip between neighbors alone couldn't get past a dead node.
        let mut candidates: Vec<&String> = net.peers.iter().collect();
        fastrand::shuffle(&mut candidates);
        for peer in candidates.into_iter().take(K) {
            net.send(peer, Message::GossipSync { messages: self.values.to_vec() });
        }
    }
}

impl Hybrid {
    fn learn(&mut self, net: &Network, value: &Value, source: &str, arrival: Arrival) {
        // Every round repeats known values, so a later copy must not replace the first arrival.
        if !self.values.insert(value) {
            return;
        }
        self.arrivals.insert(value.clone(), arrival);
        // A value from gossip goes along the tree too. If this node has missed the value, the nodes
        // behind it have as well, and they needn't wait for rounds of their own. Those nodes report
        // "tree", because an arrival describes only the last link.
        for neighbor in self.neighbors.iter().filter(|neighbor| *neighbor != source) {
            net.send(neighbor, Message::Broadcast { message: value.clone(), hops: arrival.hops });
        }
    }
}

fn main() {
    gossip::run(Hybrid::default());
}
