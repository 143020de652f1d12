//! Copies of a program, and the network between them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use super::message::{CLIENT, Message, Node, VALUES, Value};
use super::stderr::{self, Excerpt};
use super::{Checked, Subject, Violation};
use crate::check::process::{Printed, Process};
use crate::lines;
use crate::verdict::Misconducts;

/// The shortest time that a tick takes.
pub(super) const TICK: Duration = Duration::from_millis(50);
/// The ticks that a node gets for something that it should do at once.
pub(super) const PATIENCE: u32 = 40;
/// A copy that doesn't even answer `init` or `read` hangs after this many time limits. It has
/// answered both in the samples, so a slow machine is the likelier cause.
const HANG_FACTOR: u32 = 6;
/// How long to wait for one copy's output before looking at the others again.
const POLL: Duration = Duration::from_millis(2);
/// With more messages in the log, or more bytes, the copies flood the network.
const MESSAGES_MAX: usize = 200_000;
const BYTES_MAX: usize = 128 << 20;

/// Decides whether a message between nodes is delivered.
type Filter = Box<dyn FnMut(&Message) -> bool>;

/// A cluster in which the checker is the network and the only client.
///
/// Only the nodes that were [started](Self::start) run. The others are dead from the beginning.
/// Messages move only during calls, and only those that the [filter](Self::deliver_if) accepts.
pub(super) struct Network<'a> {
    subject: Subject<'a>,
    nodes: Vec<Node>,
    copies: BTreeMap<Node, Process>,
    filter: Filter,
    /// Whether the checker answers a `gossip_sync` that isn't delivered, for a node that waits for that.
    pub(super) answers_syncs: bool,
    started: Instant,
    /// Every message in the order of its time, except the `read`s of ticks and their answers.
    pub(super) log: Vec<Message>,
    log_bytes: usize,
    /// The requests that await their answer, by `msg_id`.
    open: BTreeMap<u64, Open>,
    answers: BTreeMap<u64, Message>,
    /// Each copy's answer to the last `read`.
    reads: BTreeMap<Node, Message>,
    last_msg_id: u64,
    next_value: Value,
}

/// A request that was sent.
pub(super) struct Request {
    pub(super) message: Message,
    msg_id: u64,
    node: Node,
}

/// A request that awaits its answer.
#[derive(Clone, Copy)]
struct Open {
    /// The peer in whose name it was sent; `None` is the client.
    asker: Option<Node>,
    is_logged: bool,
}

impl<'a> Network<'a> {
    /// A cluster of `n1` to `n{size}`, in which nothing runs and nothing is delivered.
    pub(super) fn new(subject: Subject<'a>, size: usize) -> Self {
        Self {
            subject,
            nodes: (1..=size).map(Node).collect(),
            copies: BTreeMap::new(),
            filter: Box::new(|_| false),
            answers_syncs: false,
            started: Instant::now(),
            log: Vec::new(),
            log_bytes: 0,
            open: BTreeMap::new(),
            answers: BTreeMap::new(),
            reads: BTreeMap::new(),
            last_msg_id: 0,
            next_value: VALUES.start,
        }
    }

    pub(super) fn nodes(&self) -> Vec<Node> {
        self.nodes.clone()
    }

    pub(super) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// The ticks that a node gets for something that its timer should do: the time limit.
    pub(super) fn timer_patience(&self) -> u32 {
        let ticks = self.subject.options.time_limit.div_duration_f64(TICK) as u32;
        ticks.max(PATIENCE)
    }

    /// Starts a copy, and waits for its `init_ok`.
    pub(super) fn start(&mut self, node: Node) -> Checked {
        let process = Process::start(&self.subject.program.command, &[])
            .map_err(|error| Violation::new(format!("cannot start {node}: {error}"), []))?;
        self.copies.insert(node, process);
        let names: Vec<String> = self.nodes.iter().map(Node::to_string).collect();
        let init = json!({"type": "init", "node_id": node.to_string(), "node_ids": names});
        let request = self.request(node, init);
        self.await_answer(&request).map(drop)
    }

    /// From now on, the network delivers these messages, and drops the others.
    pub(super) fn deliver_if(&mut self, filter: impl FnMut(&Message) -> bool + 'static) {
        self.filter = Box::new(filter);
    }

    /// Hands a message to its receiver, if that runs.
    pub(super) fn deliver(&mut self, message: &Message) {
        let Some(to) = message.to else { return };
        let Some(process) = self.copies.get_mut(&to) else { return };
        let src = message.from.map_or(CLIENT.to_owned(), |node| node.to_string());
        let mut body = message.body.clone();
        if let Some(fields) = body.as_object_mut() {
            // With this field, two gossiper nodes would switch from the tasks' messages to frames.
            fields.remove("gossiper");
        }
        process.send(format!(r#"{{"src":"{src}","dest":"{to}","body":{body}}}"#).into_bytes());
    }

    /// A value that no node has seen.
    pub(super) fn new_value(&mut self) -> Value {
        self.next_value += 1;
        self.next_value - 1
    }

    /// Broadcasts a new value, and waits for the answer.
    pub(super) fn broadcast(&mut self, node: Node) -> Checked<Value> {
        let value = self.new_value();
        self.ask(node, json!({"type": "broadcast", "message": value}))?;
        Ok(value)
    }

    /// The client's first `broadcast` of a value.
    pub(super) fn broadcast_of(&self, value: Value) -> Option<&Message> {
        self.log.iter().find(|message| message.from.is_none() && message.has(value))
    }

    /// Sends a request of the client, without waiting.
    pub(super) fn request(&mut self, node: Node, body: Json) -> Request {
        self.send(None, node, body, true)
    }

    /// Sends a request of the client, and returns the answer.
    pub(super) fn ask(&mut self, node: Node, body: Json) -> Checked<Message> {
        let request = self.request(node, body);
        self.answer(&request)
    }

    /// Sends a request in the name of a peer that doesn't run, without waiting.
    pub(super) fn request_as(&mut self, peer: Node, node: Node, body: Json) -> Request {
        self.send(Some(peer), node, body, true)
    }

    /// Sends a request in the name of a peer that doesn't run, and returns it with the answer.
    pub(super) fn ask_as(&mut self, peer: Node, node: Node, body: Json) -> Checked<[Message; 2]> {
        let request = self.request_as(peer, node, body);
        let answer = self.answer(&request)?;
        Ok([request.message, answer])
    }

    /// Waits for the answer to a request, which must be its `_ok`.
    pub(super) fn answer(&mut self, request: &Request) -> Checked<Message> {
        let (node, kind) = (request.node, request.message.kind());
        if !self.wait(PATIENCE, |network| network.answers.contains_key(&request.msg_id))? {
            let text = format!("{node} doesn't answer `{kind}`; reply with `{kind}_ok`");
            return Err(Violation::new(text, [&request.message]));
        }
        self.await_answer(request)
    }

    /// Waits until `is_done`, for at most this many ticks. Returns whether it is done.
    pub(super) fn wait(
        &mut self,
        ticks: u32,
        mut is_done: impl FnMut(&Self) -> bool,
    ) -> Checked<bool> {
        if is_done(self) {
            return Ok(true);
        }
        for _ in 0..ticks {
            let end = Instant::now() + TICK;
            while Instant::now() < end {
                if self.turn()? && is_done(self) {
                    return Ok(true);
                }
            }
            self.read_all()?;
            if is_done(self) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Lets this many ticks pass.
    pub(super) fn pause(&mut self, ticks: u32) -> Checked {
        self.wait(ticks, |_| false).map(drop)
    }

    /// Reads from every copy. A copy that handles its input in order has then handled all of it.
    pub(super) fn read_all(&mut self) -> Checked {
        let nodes: Vec<Node> = self.copies.keys().copied().collect();
        let read = |node| self.send(None, node, json!({"type": "read"}), false);
        for request in nodes.into_iter().map(read).collect::<Vec<_>>() {
            let answer = self.await_answer(&request)?;
            self.reads.insert(request.node, answer);
        }
        Ok(())
    }

    /// A copy's answer to the last `read`.
    pub(super) fn last_read(&self, node: Node) -> Option<&Message> {
        self.reads.get(&node)
    }

    /// Whether a copy's last `read` had the value.
    pub(super) fn lists(&self, node: Node, value: Value) -> bool {
        self.last_read(node).is_some_and(|read| read.has(value))
    }

    /// Waits until a node lists a value that it was sent in this message.
    pub(super) fn expect_stored(&mut self, message: &Message, value: Value) -> Checked {
        let Some(node) = message.to else { return Ok(()) };
        if self.wait(PATIENCE, |network| network.lists(node, value))? {
            return Ok(());
        }
        let text = format!(
            "{node} was sent {value} in a `{}`, but `read` doesn't list it; store the values of peers too",
            message.kind()
        );
        Err(Violation::new(text, [message].into_iter().chain(self.last_read(node))))
    }

    /// How many lines a copy has written to stderr.
    pub(super) fn stderr_lines(&self, node: Node) -> u64 {
        self.copies.get(&node).map_or(0, Process::stderr_lines)
    }

    fn send(&mut self, from: Option<Node>, node: Node, mut body: Json, is_logged: bool) -> Request {
        self.last_msg_id += 1;
        let msg_id = self.last_msg_id;
        body["msg_id"] = msg_id.into();
        let message = Message::new(self.now(), from, Some(node), body);
        self.deliver(&message);
        self.open.insert(msg_id, Open { asker: from, is_logged });
        if is_logged {
            self.log.push(message.clone());
        }
        Request { message, msg_id, node }
    }

    /// Waits for an answer without ticks, until the node counts as hanging.
    fn await_answer(&mut self, request: &Request) -> Checked<Message> {
        let (node, kind) = (request.node, request.message.kind());
        let limit = self.subject.options.time_limit.saturating_mul(HANG_FACTOR);
        let started = Instant::now();
        let answer = loop {
            if let Some(answer) = self.answers.remove(&request.msg_id) {
                break answer;
            }
            self.turn()?;
            if started.elapsed() > limit {
                let text = format!("{node} hangs: it hasn't answered `{kind}` within {limit:?}");
                return Err(self.with_stderr(node, text));
            }
        };
        if answer.kind() != format!("{kind}_ok") {
            let text = format!("{node} must answer `{kind}` with `{kind}_ok`");
            return Err(Violation::new(text, [&request.message, &answer]));
        }
        Ok(answer)
    }

    /// Takes what the copies have printed, or waits a moment. Returns whether there was anything.
    fn turn(&mut self) -> Checked<bool> {
        /// A copy that prints without end must not keep the others waiting.
        const LINES_MAX: usize = 256;
        let nodes: Vec<Node> = self.copies.keys().copied().collect();
        let mut has_taken = false;
        for &node in &nodes {
            for _ in 0..LINES_MAX {
                if !self.take_line(node, Instant::now())? {
                    break;
                }
                has_taken = true;
            }
        }
        match nodes.first() {
            Some(&first) if !has_taken => self.take_line(first, Instant::now() + POLL),
            _ => Ok(has_taken),
        }
    }

    fn take_line(&mut self, node: Node, deadline: Instant) -> Checked<bool> {
        let process = self.copies.get_mut(&node).expect("only copies that run are polled");
        let text = match process.next_line(deadline) {
            Printed::Nothing => return Ok(false),
            Printed::Line(line) => return self.on_line(node, &line).map(|()| true),
            Printed::TooLong => format!("{node} printed a line without end"),
            Printed::Closed => match process.ended() {
                Some(status) => format!("{node} has ended ({status})"),
                None => format!("{node} has closed its stdout"),
            },
        };
        Err(self.with_stderr(node, text))
    }

    fn on_line(&mut self, node: Node, line: &[u8]) -> Checked {
        let find = |dest: &str| match dest {
            CLIENT => Some(None),
            _ => self.nodes.iter().copied().find(|node| node.to_string() == dest).map(Some),
        };
        let name = node.to_string();
        let (parsed, to) = lines::read(line, &name, find).map_err(|what| {
            let sentence = Misconducts::default().note(&name, what).map(ToString::to_string);
            Violation::new(sentence.unwrap_or_default(), [])
        })?;
        let body = serde_json::from_str(parsed.body).unwrap_or_default();
        let message = Message::new(self.now(), Some(node), to, body);
        if to == Some(node) {
            let text =
                format!("{node} sends a message to itself; leave its own name out of its peers");
            return Err(Violation::new(text, [&message]));
        }
        // Copies number their requests too, so an answer to one of them isn't for the checker.
        if let Some(msg_id) = message.body["in_reply_to"].as_u64()
            && let Some(&Open { asker, is_logged }) = self.open.get(&msg_id)
            && asker == to
        {
            self.open.remove(&msg_id);
            self.answers.insert(msg_id, message.clone());
            if !is_logged {
                return Ok(());
            }
        } else if to.is_some() && (self.filter)(&message) {
            self.deliver(&message);
        } else if self.answers_syncs && message.kind() == "gossip_sync" {
            self.answer_sync(&message);
        }
        self.log.push(message);
        self.log_bytes += line.len();
        if self.log.len() > MESSAGES_MAX || self.log_bytes > BYTES_MAX {
            let text = format!("the nodes flood the network: {} messages so far", self.log.len());
            return Err(Violation::new(text, self.log.iter().rev()));
        }
        Ok(())
    }

    fn answer_sync(&mut self, sync: &Message) {
        if let Some(msg_id) = sync.body.get("msg_id") {
            let body = json!({"type": "gossip_sync_ok", "new_count": 0, "in_reply_to": msg_id});
            self.deliver(&Message::new(self.now(), sync.to, sync.from, body));
        }
    }

    /// A violation with the last messages that a node was sent, and its last lines of stderr.
    fn with_stderr(&mut self, node: Node, text: String) -> Violation {
        let process = self.copies.get_mut(&node);
        let stderr = process.map(|it| Excerpt { node, lines: it.stderr_tail(stderr::LINES_SHOWN) });
        let received = self.log.iter().rev().filter(|message| message.to == Some(node));
        Violation { stderr, ..Violation::new(text, received.take(3)) }
    }
}

impl Drop for Network<'_> {
    fn drop(&mut self) {
        let used_at = self.started + self.log.last().map_or(Duration::ZERO, |it| it.at);
        let lines = self.copies.iter_mut().map(|(&node, it)| (node, it.stderr_tail(usize::MAX)));
        self.subject.logs.borrow_mut().keep(used_at, lines.collect());
    }
}
