//! Task 2, rounds: in every interval, send all known values to K random peers.
//!
//! A node repeats everything that it knows, forever. So whatever one round loses, a later round
//! repairs, and no node has to notice the loss. This method is called anti-entropy.
//!
//! The price is time and traffic. Each hop waits for a round, so a value takes about log N
//! intervals to reach N nodes. A shorter interval is faster, but even an idle cluster pays for it.

use std::time::Duration;

use gossip::{Network, Node, Sender, Value, Values};
use serde::{Deserialize, Serialize};

/// The number of peers per round.
const K: usize = 2;

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Message {
    /// A client gives this node a value.
    Broadcast { message: Value },
    /// A peer sends all the values that it knows.
    GossipSync { messages: Vec<Value> },
    /// A client asks for a round now, in addition to the timer's rounds.
    GossipRound,
    /// A client asks for all values.
    Read,
    /// This task needs no topology, but `gossiper test` and `gossiper play` send one.
    Topology,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Reply {
    BroadcastOk,
    GossipSyncOk { new_count: usize },
    GossipRoundOk { peers_contacted: usize, messages_sent: usize },
    ReadOk { messages: Vec<Value> },
    TopologyOk,
}

struct Rounds {
    interval: Duration,
    values: Values,
}

impl Node for Rounds {
    type Message = Message;

    fn handle(&mut self, net: &Network, from: &Sender, message: Message) {
        match message {
            Message::Broadcast { message: value } => {
                // The value leaves with the next round.
                self.values.insert(&value);
                net.reply(from, Reply::BroadcastOk);
            }
            Message::GossipSync { messages } => {
                // A union of sets is the same in any order, and after any number of repeats. That
                // makes late and duplicated messages harmless. A sync starts no round: if it did,
                // each sync would cause K more, without end.
                let known = self.values.len();
                for value in &messages {
                    self.values.insert(value);
                }
                net.reply(from, Reply::GossipSyncOk { new_count: self.values.len() - known });
            }
            Message::GossipRound => {
                let peers_contacted = K.min(net.peers.len());
                let messages_sent = self.values.len();
                net.reply(from, Reply::GossipRoundOk { peers_contacted, messages_sent });
                self.gossip_round(net);
            }
            Message::Read => net.reply(from, Reply::ReadOk { messages: self.values.to_vec() }),
            Message::Topology => net.reply(from, Reply::TopologyOk),
        }
    }

    fn tick(&mut self, net: &Network) {
        self.gossip_round(net);
    }

    fn interval(&self) -> Duration {
        self.interval
    }
}

impl Rounds {
    fn gossip_round(&self, net: &Network) {
        if self.values.is_empty() {
            return;
        }
        // Each round has new peers, so sooner or later every node hears from every other node.
        let mut candidates: Vec<&String> = net.peers.iter().collect();
        fastrand::shuffle(&mut candidates);
        for peer in candidates.into_iter().take(K) {
            net.send(peer, Message::GossipSync { messages: self.values.to_vec() });
        }
    }
}

/// The argument is the interval in seconds. Try `gossiper compare src/bin/rounds.rs --arg 0.25,1`.
fn main() -> Result<(), Box<dyn std::error::Error>> {
    let seconds = std::env::args().nth(1).map_or(Ok(1.0), |text| text.parse())?;
    let interval = Duration::try_from_secs_f64(seconds)?;
    gossip::run(Rounds { interval, values: Values::default() });
    Ok(())
}
