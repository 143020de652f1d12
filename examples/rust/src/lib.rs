//! The library that all five programs share: the loop for stdin, stdout, and a timer.
//!
//! A node reads one JSON message per line from stdin, and writes its own messages to stdout:
//!
//! ```json
//! {"src": "c1", "dest": "n1", "body": {"type": "broadcast", "message": 42, "msg_id": 2}}
//! {"src": "n1", "dest": "c1", "body": {"type": "broadcast_ok", "in_reply_to": 2, "msg_id": 1}}
//! ```
//!
//! A program implements [`Node`], and passes that node to [`run`]. Stdout is only for messages, so
//! log with `eprintln!`.

mod network;
mod values;

use std::io::{self, BufRead};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

pub use network::{MessageId, Network, Sender};
pub use serde_json::Value;
pub use values::Values;

// Maelstrom's error codes.
const NOT_SUPPORTED: u32 = 10;
const NOT_READY: u32 = 11;
const MALFORMED: u32 = 12;

/// The state and the behavior of one node. Its methods never run at the same time, so the node
/// needs no lock.
pub trait Node {
    /// The messages that the node handles, as an enum with `#[serde(tag = "type")]`. The loop
    /// answers `init` itself. It refuses any other request, and ignores any other reply.
    type Message: DeserializeOwned;

    /// Handles a message from a client or a peer.
    fn handle(&mut self, net: &Network, from: &Sender, message: Self::Message);

    /// Does the node's periodic work, once per [`interval`](Node::interval).
    fn tick(&mut self, _net: &Network) {}

    /// The time between two ticks.
    fn interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}

/// Runs a node until stdin ends.
pub fn run(mut node: impl Node) {
    let lines = read_lines();
    let mut net = Network::default();
    let mut next_tick = Instant::now() + node.interval();
    loop {
        match lines.recv_timeout(next_tick.saturating_duration_since(Instant::now())) {
            Ok(line) => {
                if let Err(error) = receive(&mut node, &mut net, &line) {
                    eprintln!("skipped a line that isn't a message: {error}");
                }
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        // A busy node never waits long enough for a timeout, so look at the clock after each line.
        if Instant::now() >= next_tick {
            node.tick(&net);
            next_tick = Instant::now() + node.interval();
        }
    }
}

/// Reading from stdin has no timeout, but receiving from a channel has one. So a thread moves the
/// lines into a channel.
fn read_lines() -> Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let mut lines = io::stdin().lock().split(b'\n').map_while(Result::ok);
        lines.try_for_each(|line| sender.send(line))
    });
    receiver
}

/// The outer part of a message.
#[derive(Deserialize)]
struct Envelope {
    src: String,
    dest: String,
    body: Value,
}

/// The fields of a body that pair a request with its reply.
#[derive(Deserialize)]
struct Ids {
    msg_id: Option<MessageId>,
    in_reply_to: Option<MessageId>,
}

/// The body of the first message, which tells the node its name and the names of all nodes.
#[derive(Deserialize)]
struct Init {
    node_id: String,
    node_ids: Vec<String>,
}

/// Hands one line to the node. Fails if the line isn't a message.
fn receive<N: Node>(node: &mut N, net: &mut Network, line: &[u8]) -> serde_json::Result<()> {
    let Envelope { src, dest, body } = serde_json::from_slice(line)?;
    let Ids { msg_id, in_reply_to } = Ids::deserialize(&body)?;
    // A reply is never answered. Otherwise, two nodes could send each other errors forever.
    let request = msg_id.filter(|_| in_reply_to.is_none());
    let from = Sender { name: src, dest, request };

    let kind = body["type"].as_str().unwrap_or_default();
    if kind != "init" && net.name.is_empty() {
        net.refuse(&from, NOT_READY, "the first message must be init");
        return Ok(());
    }
    let parsed = match kind {
        "init" => Init::deserialize(&body).map(|init| start(net, &from, init)),
        _ => N::Message::deserialize(&body).map(|message| node.handle(net, &from, message)),
    };
    let Err(error) = parsed else { return Ok(()) };

    // Serde's error says whether the type is unknown, or one of the other fields is wrong.
    let text = error.to_string();
    let is_unknown = text.starts_with(&format!("unknown variant `{kind}`"));
    let is_unwanted_reply = is_unknown && in_reply_to.is_some();
    if request.is_some() {
        net.refuse(&from, if is_unknown { NOT_SUPPORTED } else { MALFORMED }, &text);
    } else if !is_unwanted_reply {
        // The sender awaits no answer, so only this note can reveal a misspelled field.
        eprintln!("skipped a message from {}: {text}", from.name);
    }
    Ok(())
}

fn start(net: &mut Network, from: &Sender, Init { node_id, node_ids }: Init) {
    net.peers = node_ids.into_iter().filter(|name| *name != node_id).collect();
    net.name = node_id;
    net.reply(from, json!({"type": "init_ok"}));
}
