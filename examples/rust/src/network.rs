//! Writes messages to stdout.

use std::cell::Cell;
use std::io::{self, Write};

use serde::Serialize;
use serde_json::ser::{Formatter, Serializer};

/// The number that a sender gives to a request. The reply repeats that number in `in_reply_to`.
pub type MessageId = i64;

/// The client or the peer from which a message has come.
pub struct Sender {
    /// A name such as `c1` for a client, or `n2` for a peer.
    pub name: String,
    /// The name by which the sender has called this node.
    pub(crate) dest: String,
    /// The number of the message, if the sender awaits a reply.
    pub(crate) request: Option<MessageId>,
}

/// The cluster, as one node sees it. Any message can be lost, delayed, or duplicated.
#[derive(Default)]
pub struct Network {
    /// The name of this node.
    pub name: String,
    /// The names of all other nodes.
    pub peers: Vec<String>,
    // The cell lets a node send while it iterates over `peers`.
    next_id: Cell<MessageId>,
}

impl Network {
    /// Sends a message that gets no reply.
    pub fn send(&self, dest: &str, message: impl Serialize) {
        print(&self.name, dest, Body { message, in_reply_to: None, msg_id: None });
    }

    /// Sends a message that asks for a reply. Returns the number that the reply will repeat.
    pub fn request(&self, dest: &str, message: impl Serialize) -> MessageId {
        let id = self.new_id();
        print(&self.name, dest, Body { message, in_reply_to: None, msg_id: Some(id) });
        id
    }

    /// Answers a message, if its sender awaits a reply.
    pub fn reply(&self, to: &Sender, message: impl Serialize) {
        if to.request.is_some() {
            let body = Body { message, in_reply_to: to.request, msg_id: Some(self.new_id()) };
            print(&to.dest, &to.name, body);
        }
    }

    /// Answers a message with an error, which has one of Maelstrom's codes.
    pub fn refuse(&self, to: &Sender, code: u32, text: &str) {
        #[derive(Serialize)]
        #[serde(tag = "type", rename = "error")]
        struct Error<'a> {
            code: u32,
            text: &'a str,
        }
        self.reply(to, Error { code, text });
    }

    /// Whether a message has come from another node, and not from a client.
    pub fn is_peer(&self, sender: &Sender) -> bool {
        self.peers.contains(&sender.name)
    }

    fn new_id(&self) -> MessageId {
        self.next_id.replace(self.next_id.get() + 1)
    }
}

#[derive(Serialize)]
struct Envelope<'a, M> {
    src: &'a str,
    dest: &'a str,
    body: Body<M>,
}

#[derive(Serialize)]
struct Body<M> {
    #[serde(flatten)]
    message: M,
    #[serde(skip_serializing_if = "Option::is_none")]
    in_reply_to: Option<MessageId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    msg_id: Option<MessageId>,
}

fn print(src: &str, dest: &str, body: Body<impl Serialize>) {
    let mut line = Vec::new();
    Envelope { src, dest, body }
        .serialize(&mut Serializer::with_formatter(&mut line, Spaced))
        .expect("a message must be a JSON object");
    line.push(b'\n');
    io::stdout().write_all(&line).expect("stdout must stay open");
}

/// Puts a space after each comma and each colon, as the course's samples do.
struct Spaced;

impl Formatter for Spaced {
    fn begin_array_value<W: Write + ?Sized>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        out.write_all(if first { b"" } else { b", " })
    }

    fn begin_object_key<W: Write + ?Sized>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        out.write_all(if first { b"" } else { b", " })
    }

    fn begin_object_value<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b": ")
    }
}
