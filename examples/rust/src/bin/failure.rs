//! Task 3, failure: forward along a tree, and bypass a neighbor that doesn't acknowledge.
//!
//! A tree needs only N − 1 forwards per value, and no hop waits for a timer. But a tree has just one
//! path to each node. In the line n1–n2–n3–n4, a dead n2 cuts off n3 and n4. So n1 expects an
//! acknowledgement from n2, and without one, n1 sends the value directly to n3 and n4.
//!
//! Silence doesn't prove a crash, because n2 may only be slow. Then n3 and n4 get the value twice,
//! which does no harm. The gap that remains is n2: no node sends it the value again. Task 4 does.
//!
//! n3 forwards the value to n2, too, and gets no acknowledgement either. But n3 doesn't bypass n2:
//! the direct message has come from that side, so n1 has the value, and has served its own side.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::{Duration, Instant};

use gossip::{MessageId, Network, Node, Sender, Value, Values};
use serde::{Deserialize, Serialize};

/// How long a neighbor has to acknowledge a forward.
const TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Message {
    /// A client names the neighbors of every node.
    Topology { topology: HashMap<String, Vec<String>> },
    /// A value from a client or a peer. `hops` counts its earlier links, for the reader of a trace.
    Broadcast {
        message: Value,
        #[serde(default)]
        hops: u32,
    },
    /// A neighbor has received the forward with this number. A node that doesn't tell peers from
    /// clients says so with `broadcast_ok`.
    #[serde(alias = "broadcast_ok")]
    BroadcastAck { in_reply_to: MessageId },
    /// A client asks for the timeouts since its last question.
    CheckAcks,
    /// A client asks for the timeouts since the start.
    FailureStats,
    /// A client asks for all values.
    Read,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Reply {
    TopologyOk,
    BroadcastOk,
    BroadcastAck,
    CheckAcksOk { pending: usize, timed_out: usize, direct_sent: usize },
    FailureStatsOk { total_failures: usize, direct_deliveries: usize },
    ReadOk { messages: Vec<Value> },
}

/// A value that a neighbor has yet to acknowledge.
struct Forward {
    neighbor: String,
    value: Value,
    hops: u32,
    deadline: Instant,
}

#[derive(Clone, Copy, Default)]
struct Counts {
    timeouts: usize,
    direct_messages: usize,
}

#[derive(Default)]
struct Failure {
    topology: HashMap<String, Vec<String>>,
    values: Values,
    /// Each forward has its own entry. If there were one per neighbor, the acknowledgement of a
    /// later value would hide the loss of an earlier one.
    pending: BTreeMap<MessageId, Forward>,
    /// The value and the sender of each direct message that this node has received.
    bypassers: HashSet<(Value, String)>,
    total: Counts,
    /// The total at the last `check_acks`.
    reported: Counts,
}

impl Node for Failure {
    type Message = Message;

    fn handle(&mut self, net: &Network, from: &Sender, message: Message) {
        match message {
            Message::Topology { topology } => {
                self.topology = topology;
                net.reply(from, Reply::TopologyOk);
            }
            Message::Broadcast { message: value, hops } if net.is_peer(from) => {
                // Even a known value is acknowledged, or the peer would take this node for dead.
                net.reply(from, Reply::BroadcastAck);
                if !self.neighbors_of(&net.name).contains(&from.name) {
                    self.bypassers.insert((value.clone(), from.name.clone()));
                }
                self.learn(net, &value, &from.name, hops.saturating_add(1));
            }
            Message::Broadcast { message: value, .. } => {
                net.reply(from, Reply::BroadcastOk);
                self.learn(net, &value, &from.name, 0);
            }
            Message::BroadcastAck { in_reply_to } => {
                self.pending.remove(&in_reply_to);
            }
            Message::CheckAcks => {
                self.bypass_overdue(net);
                let timed_out = self.total.timeouts - self.reported.timeouts;
                let direct_sent = self.total.direct_messages - self.reported.direct_messages;
                // As in the course's example, `pending` includes the forwards that have timed out.
                let pending = self.pending.len() + timed_out;
                self.reported = self.total;
                net.reply(from, Reply::CheckAcksOk { pending, timed_out, direct_sent });
            }
            Message::FailureStats => {
                let total_failures = self.total.timeouts;
                let direct_deliveries = self.total.direct_messages;
                net.reply(from, Reply::FailureStatsOk { total_failures, direct_deliveries });
            }
            Message::Read => net.reply(from, Reply::ReadOk { messages: self.values.to_vec() }),
        }
    }

    fn tick(&mut self, net: &Network) {
        self.bypass_overdue(net);
    }

    fn interval(&self) -> Duration {
        TIMEOUT / 10
    }
}

impl Failure {
    /// Forwards a new value to all neighbors but its source, and starts to wait for each of them.
    fn learn(&mut self, net: &Network, value: &Value, source: &str, hops: u32) {
        if !self.values.insert(value) {
            return;
        }
        for neighbor in self.neighbors_of(&net.name) {
            if neighbor != source {
                let id =
                    net.request(&neighbor, Message::Broadcast { message: value.clone(), hops });
                let deadline = Instant::now() + TIMEOUT;
                self.pending.insert(id, Forward { neighbor, value: value.clone(), hops, deadline });
            }
        }
    }

    /// Sends the value of each overdue forward to the nodes that depend on the silent neighbor.
    fn bypass_overdue(&mut self, net: &Network) {
        // The map is sorted by number, so its first forward is the oldest.
        while let Some(oldest) = self.pending.first_entry() {
            if oldest.get().deadline > Instant::now() {
                break;
            }
            let Forward { neighbor, value, hops, .. } = oldest.remove();
            eprintln!("{neighbor} didn't acknowledge {value}");
            self.total.timeouts += 1;
            // The neighbor's children would not be enough, because they may be dead as well.
            let nodes = self.behind(&neighbor, &net.name);
            if nodes.iter().any(|node| self.bypassers.contains(&(value.clone(), node.clone()))) {
                // That node has served its own side. A second bypass would flood it.
                continue;
            }
            for node in nodes {
                net.send(&node, Message::Broadcast { message: value.clone(), hops });
                self.total.direct_messages += 1;
            }
        }
    }

    /// The nodes that the topology connects to `me` through `neighbor`.
    fn behind(&self, neighbor: &str, me: &str) -> Vec<String> {
        let mut found: Vec<String> = Vec::new();
        let mut to_visit = self.neighbors_of(neighbor);
        while let Some(node) = to_visit.pop() {
            // Links lead both ways, and may form cycles, so the search meets some nodes again.
            if node != me && node != neighbor && !found.contains(&node) {
                to_visit.extend(self.neighbors_of(&node));
                found.push(node);
            }
        }
        found
    }

    fn neighbors_of(&self, node: &str) -> Vec<String> {
        self.topology.get(node).cloned().unwrap_or_default()
    }
}

fn main() {
    gossip::run(Failure::default());
}
