//! Task 1, fanout: push each new value to K random peers.
//!
//! Every node that learns a value tells K others, so the value spreads like an epidemic, and
//! reaches most of N nodes in about log N hops. No node is special, and none needs a topology.
//!
//! But each node pushes only once. A node that no peer happens to choose never gets the value, even
//! on a perfect network: with K = 2, that is a fifth of a large cluster. Task 2 closes that gap.

use gossip::{Network, Node, Sender, Value, Values};
use serde::{Deserialize, Serialize};

/// The number of peers that get each new value, unless an argument names another number. A larger
/// K misses fewer nodes, and costs up to K × N messages per value.
const K: usize = 2;

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Message {
    /// A client gives this node a value.
    Broadcast { message: Value },
    /// A peer pushes a value. The algorithm doesn't need `hops`, but in a trace, that count of the
    /// earlier links shows how short the paths are.
    Gossip {
        message: Value,
        #[serde(default)]
        hops: u32,
    },
    /// A client asks what the gossip has cost so far.
    GossipStats,
    /// A client asks for all values.
    Read,
    /// This task needs no topology, but `gossiper test` and `gossiper play` send one.
    Topology,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Reply {
    BroadcastOk,
    GossipStatsOk(Statistics),
    ReadOk { messages: Vec<Value> },
    TopologyOk,
}

/// These are the names that `gossiper node` uses. The task leaves them open.
#[derive(Serialize)]
struct Statistics {
    broadcasts_received: usize,
    gossip_messages_sent: usize,
    messages_per_op: f64,
    unique_messages: usize,
}

#[derive(Default)]
struct Fanout {
    k: usize,
    values: Values,
    /// The broadcasts of clients, including those that repeat a known value.
    broadcasts: usize,
    pushes: usize,
}

impl Node for Fanout {
    type Message = Message;

    fn handle(&mut self, net: &Network, from: &Sender, message: Message) {
        match message {
            Message::Broadcast { message: value } => {
                self.broadcasts += 1;
                net.reply(from, Reply::BroadcastOk);
                self.learn(net, &value, &from.name, 0);
            }
            Message::Gossip { message: value, hops } => {
                self.learn(net, &value, &from.name, hops.saturating_add(1));
            }
            Message::GossipStats => net.reply(from, Reply::GossipStatsOk(self.statistics())),
            Message::Read => net.reply(from, Reply::ReadOk { messages: self.values.to_vec() }),
            Message::Topology => net.reply(from, Reply::TopologyOk),
        }
    }
}

impl Fanout {
    fn learn(&mut self, net: &Network, value: &Value, source: &str, hops: u32) {
        // Only the first copy is pushed on. Otherwise, the value would circle forever.
        if !self.values.insert(value) {
            return;
        }
        // The source has the value already, so a push to the source would be wasted.
        let mut candidates: Vec<&String> =
            net.peers.iter().filter(|peer| *peer != source).collect();
        // Each value gets a new choice. With fixed peers, every value would miss the same nodes.
        fastrand::shuffle(&mut candidates);
        for peer in candidates.into_iter().take(self.k) {
            net.send(peer, Message::Gossip { message: value.clone(), hops });
            self.pushes += 1;
        }
    }

    fn statistics(&self) -> Statistics {
        Statistics {
            broadcasts_received: self.broadcasts,
            gossip_messages_sent: self.pushes,
            messages_per_op: match self.broadcasts {
                0 => 0.0,
                broadcasts => self.pushes as f64 / broadcasts as f64,
            },
            unique_messages: self.values.len(),
        }
    }
}

/// The argument is K. Try `gossiper compare src/bin/fanout.rs --arg 2,3,4`.
fn main() -> Result<(), Box<dyn std::error::Error>> {
    let k = std::env::args().nth(1).map_or(Ok(K), |text| text.parse())?;
    gossip::run(Fanout { k, ..Fanout::default() });
    Ok(())
}
