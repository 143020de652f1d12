//! A starter for the four tasks. It stores values, and sends nothing to its peers.
//!
//! Edit this file or a copy of it, and follow `gossiper check src/bin/starter.rs --task fanout`.
//! The other tasks are rounds, failure, and hybrid. The check names each rule of a task.

use std::collections::HashMap;

use gossip::{Network, Node, Sender, Value, Values};
use serde::{Deserialize, Serialize};

/// The messages that this node handles, or sends to its peers. For example, `Broadcast` stands for
/// the body `{"type": "broadcast", "message": 42}`. If you add a variant, the compiler asks you to
/// handle it.
#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Message {
    Topology { topology: HashMap<String, Vec<String>> },
    Broadcast { message: Value },
    Read,
}

/// This node's answers.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Reply {
    TopologyOk,
    BroadcastOk,
    ReadOk { messages: Vec<Value> },
}

#[derive(Default)]
struct Starter {
    /// The neighbors of every node, for tasks 3 and 4.
    topology: HashMap<String, Vec<String>>,
    values: Values,
}

impl Node for Starter {
    type Message = Message;

    fn handle(&mut self, net: &Network, from: &Sender, message: Message) {
        match message {
            Message::Topology { topology } => {
                self.topology = topology;
                net.reply(from, Reply::TopologyOk);
            }
            Message::Broadcast { message: value } => {
                net.reply(from, Reply::BroadcastOk);
                if self.values.insert(&value) {
                    // The value is new. `net.send(peer, message)` reaches any of `net.peers`.
                }
            }
            Message::Read => net.reply(from, Reply::ReadOk { messages: self.values.to_vec() }),
        }
    }

    fn tick(&mut self, _net: &Network) {
        // This runs once per second. Log with `eprintln!`, because stdout is for messages.
    }
}

fn main() {
    gossip::run(Starter::default());
}
