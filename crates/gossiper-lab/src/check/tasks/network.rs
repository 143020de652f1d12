//! Copies of a program, and the network between them. It records all that happens in a [`Trace`].

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use super::capacity::Gauge;
use super::dialect::Dialect;
use super::message::{End, Id, Message, Node, Role, Value};
use super::rules::Violation;
use super::scenario::{Faults, Scenario};
use super::trace::{Barrier, Trace};
use super::{Subject, Task, flood};
use crate::check::process::{Printed, Process};
use crate::check::strict;
use crate::lines;
use crate::recording::Cause;
use crate::seed::Stream;
use crate::verdict::Misconducts;

/// The checker is the clients `c1` to `c3`. Each numbers its own requests, as in Maelstrom.
pub(super) const CLIENTS: usize = 3;
/// A further client, whose `read`s only fill the pauses of a stream. Its answers are ignored.
const FILLER: End = End::Client(CLIENTS + 1);
/// The `read`s that may fill pauses in one tick. A slow node needs a limit, or it never catches up.
const FILLS_MAX: u32 = 16;
/// A copy that doesn't even answer `init` or `read` hangs after this many time limits. It has
/// answered both in the samples, so a slow machine is the likelier cause.
const HANG_FACTOR: u32 = 6;
/// The same for a copy that has spent most of its start waiting for a CPU.
const STARVED_FACTOR: u32 = 30;
/// The network looks for a flood whenever the trace has grown by this many messages.
const FLOOD_EVERY: usize = 25_000;
/// A run ends without a verdict when its trace has more messages, or more bytes.
const MESSAGES_MAX: usize = 200_000;
const BYTES_MAX: usize = 256 << 20;
/// Between two barriers, a node gets gossip up to this weight, and the rest is lost. So a fast timer
/// can't bury a slow peer. A message weighs 1, and a list of 1,000 values 1,000 more.
const GOSSIP_WEIGHT_MAX: usize = 2000;
/// A node gets a value in this many pushes at most. So a value that circles breaks its rule, instead of
/// burying the cluster.
const COPIES_MAX: usize = 64;
/// The limit once the nodes have failed for circling values, when further copies prove nothing new.
const COPIES_AFTER_FAILURE: usize = 4;
/// All gossip is lost while a barrier has taken longer than this.
const BACKLOG: Duration = Duration::from_secs(1);

/// Why a run ends early.
pub(super) enum Stop {
    /// A node has broken the rule about its conduct, which the network itself checks.
    Misconduct(Violation),
    /// The run has broken the rule that it was played for.
    Found,
    /// The trace is too large, or the nodes too slow, to go on.
    Full,
    /// Nobody needs the result any more.
    Cancelled,
}

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Self {
        Self::Misconduct(violation)
    }
}

pub(super) type Played<T = ()> = Result<T, Stop>;

/// A cluster in which the checker is the network and the clients. Messages move only during calls.
pub(super) struct Network<'a> {
    subject: &'a Subject<'a>,
    gauge: &'a Gauge,
    /// Whether the nodes are known to pass on values without end.
    pub(super) is_circling: bool,
    pub(super) trace: Trace,
    pub(super) dialect: Dialect,
    pub(super) copies: BTreeMap<Node, Process>,
    started: Instant,
    chance: Stream,
    /// The last `msg_id` of each client.
    numbers: [u64; CLIENTS],
    /// The requests that await their answer. The `read`s of a barrier aren't in the trace.
    open: BTreeMap<(End, u64), Option<Id>>,
    /// The list in each node's last answer to `read`.
    lists: BTreeMap<Node, String>,
    /// Delayed messages, by the time of their arrival.
    in_flight: BTreeMap<(Duration, Id), ()>,
    /// The gossip that each node has received since the last barrier.
    weights: BTreeMap<Node, usize>,
    /// The node that each value has reached last.
    heads: BTreeMap<Value, Node>,
    /// When the copies got the requests that the network is waiting for.
    asked: Option<Instant>,
    bytes: usize,
    /// The size of the trace at the last search for a flood.
    searched: usize,
    /// The next state of the network, and the messages between nodes that come before it.
    ambush: Option<(usize, Faults)>,
}

impl<'a> Network<'a> {
    pub(super) fn new(subject: &'a Subject<'a>, scenario: &Scenario, gauge: &'a Gauge) -> Self {
        Self {
            subject,
            gauge,
            is_circling: false,
            trace: Trace::new(subject.task, scenario.cluster.clone(), subject.time_limit),
            dialect: Dialect::new(subject.task, subject.forwards.clone()),
            copies: BTreeMap::new(),
            started: Instant::now(),
            chance: Stream::new(scenario.seed, "network"),
            numbers: [0; CLIENTS],
            open: BTreeMap::new(),
            lists: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            weights: BTreeMap::new(),
            heads: BTreeMap::new(),
            asked: None,
            bytes: 0,
            searched: 0,
            ambush: None,
        }
    }

    /// Starts the copies, and waits for their `init_ok`.
    pub(super) fn start(&mut self) -> Played {
        let names: Vec<String> = self.trace.cluster.nodes().map(|it| it.to_string()).collect();
        for node in self.trace.cluster.running.clone() {
            let process = Process::start(&self.subject.program.command, &[])
                .map_err(|error| Violation::new(format!("cannot start {node}: {error}"), []))?;
            self.copies.insert(node, process);
            self.request(
                1,
                node,
                json!({"type": "init", "node_id": node.to_string(), "node_ids": names}),
            );
        }
        self.await_or_hang("init", |network| network.open.keys().next().copied())?;
        self.gauge.on_started(self.copies.values().map(Process::memory).max().unwrap_or(0));
        Ok(())
    }

    /// A barrier that puts every answer into the trace, even if its list hasn't changed.
    pub(super) fn read_again(&mut self) -> Played {
        self.lists.clear();
        self.barrier()
    }

    /// Changes the network after this many further messages between nodes.
    pub(super) fn set_faults(&mut self, after: usize, faults: Faults) {
        self.ambush = None;
        if after > 0 {
            self.ambush = Some((after, faults));
        } else {
            let now = self.trace.advance(self.started.elapsed());
            self.trace.faults.push((now, faults));
        }
    }

    /// Sends a request of a client, without waiting.
    pub(super) fn request(&mut self, client: usize, node: Node, mut body: Json) -> Id {
        self.numbers[client - 1] += 1;
        let (from, number) = (End::Client(client), self.numbers[client - 1]);
        body["msg_id"] = number.into();
        let id = self.inject(from, node, &body.to_string(), Role::Client);
        self.open.insert((from, number), Some(id));
        id
    }

    /// Delivers a message that the checker has written, whatever the faults are.
    pub(super) fn inject(&mut self, from: End, to: Node, body: &str, role: Role) -> Id {
        let message = self.dialect.read(from, End::Node(to), body);
        self.trace.advance(self.started.elapsed());
        let id = self.trace.add(Message { role, is_injected: true, ..message });
        self.deliver(id);
        id
    }

    /// Has `read`s sent to a node whenever its input pauses during this beat.
    pub(super) fn fill_pauses(&mut self, node: Node) {
        let first = self.trace.now.beat * FILLS_MAX;
        let read = |number| format!(r#"{{"type":"read","msg_id":{}}}"#, first + number);
        let reads: Vec<String> = (1..=FILLS_MAX).map(read).collect();
        let process = self.copies.get_mut(&node).expect("only copies that run get traffic");
        process.reserve(&FILLER.to_string(), &node.to_string(), &reads);
    }

    /// Sends a `read` to every copy, and waits for the answers.
    pub(super) fn barrier(&mut self) -> Played {
        let began = self.trace.advance(self.started.elapsed());
        let (client, first) = (End::Client(1), self.numbers[0] + 1);
        for (node, process) in &mut self.copies {
            self.numbers[0] += 1;
            let body = format!(r#"{{"type":"read","msg_id":{}}}"#, self.numbers[0]);
            process.send_message(&client.to_string(), &node.to_string(), &body);
            self.open.insert((client, self.numbers[0]), None);
        }
        let reads = (client, first)..(client, u64::MAX);
        self.await_or_hang("read", |it| it.open.range(reads.clone()).next().map(|(&key, _)| key))?;
        let ended = self.trace.advance(self.started.elapsed());
        let stderr_lines =
            self.copies.iter().map(|(&node, it)| (node, it.stderr_lines())).collect();
        self.trace.barriers.push(Barrier { began, ended, stderr_lines });
        if self.subject.task == Task::Failure {
            self.trace.wordings =
                self.copies.iter().map(|(&node, it)| (node, it.stderr_wordings())).collect();
        }
        self.weights.clear();
        Ok(())
    }

    /// Waits until no request is `missing` its answer. Every copy has one, with consecutive numbers.
    fn await_or_hang(
        &mut self,
        kind: &str,
        missing: impl Fn(&Self) -> Option<(End, u64)>,
    ) -> Played {
        let limit = self.subject.time_limit;
        self.asked = Some(Instant::now());
        self.gauge.on_asked();
        let (mut waits, mut starved) = (0, BTreeMap::new());
        loop {
            let since = self.trace.messages.len();
            self.run_until(Instant::now() + limit, |network| missing(network).is_none())?;
            let Some((_, number)) = missing(self) else { break };
            let copy = self.copies.iter().rev().nth((self.numbers[0] - number) as usize);
            let (&node, process) = copy.expect("each copy got one request");
            waits += 1;
            let earlier = starved.insert(node, process.starved()).unwrap_or_default();
            let is_starved = starved[&node] > earlier + limit / 2;
            // A node that works through a backlog doesn't hang. The scenario is too much for the machine.
            let mut sent =
                self.trace.messages[since..].iter().filter(|it| it.from == node && !it.is_injected);
            if kind != "init" && waits > 1 && sent.any(|it| is_starved || it.role == Role::Reply) {
                self.refuse_flood()?;
                return Err(Stop::Full);
            }
            if waits >= if kind == "init" && is_starved { STARVED_FACTOR } else { HANG_FACTOR } {
                let violation =
                    self.ended(node, format!("{node} hangs: it hasn't answered `{kind}`"));
                return Err(
                    Violation { ends_search: true, ..violation.waited(limit * waits) }.into()
                );
            }
        }
        self.gauge.on_answered();
        self.asked = None;
        Ok(())
    }

    fn refuse_flood(&self) -> Played {
        flood::find(&self.trace)
            .map_or(Ok(()), |it| Err(Violation { ends_search: true, ..it }.into()))
    }

    /// Carries messages until `is_done`, or until the deadline. Returns whether it is done.
    pub(super) fn run_until(
        &mut self,
        deadline: Instant,
        is_done: impl Fn(&Self) -> bool,
    ) -> Played<bool> {
        /// A copy that prints without end must not keep the others waiting.
        const LINES_MAX: usize = 256;
        loop {
            if self.gauge.is_cancelled() {
                return Err(Stop::Cancelled);
            }
            let mut is_idle = true;
            for index in 0..self.copies.len() {
                let node = self.trace.cluster.running[index];
                for _ in 0..LINES_MAX {
                    if !self.take_line(node)? {
                        break;
                    }
                    is_idle = false;
                }
            }
            let mut wake = deadline;
            while let Some(next) = self.in_flight.first_entry() {
                if next.key().0 > self.started.elapsed() {
                    wake = wake.min(self.started + next.key().0);
                    break;
                }
                let ((_, id), ()) = next.remove_entry();
                self.deliver(id);
            }
            if is_done(self) || Instant::now() >= deadline {
                return Ok(is_done(self));
            }
            if is_idle {
                // A copy's next line unparks this thread, but a cancellation doesn't.
                let wake = wake.min(Instant::now() + BACKLOG);
                thread::park_timeout(wake.saturating_duration_since(Instant::now()));
            }
        }
    }

    pub(super) fn has_delayed_pushes(&self) -> bool {
        self.in_flight.keys().any(|&(_, id)| self.trace[id].role == Role::Push)
    }

    fn take_line(&mut self, node: Node) -> Played<bool> {
        let process = self.copies.get_mut(&node).expect("only copies that run are polled");
        let text = match process.ready_line() {
            Printed::Nothing => return Ok(false),
            Printed::Line(line) => return self.on_line(node, &line).map(|()| true),
            Printed::TooLong => format!("{node} printed a line without end"),
            Printed::Closed => match process.ended() {
                Some(status) => format!("{node} has ended ({status})"),
                None => format!("{node} has closed its stdout"),
            },
        };
        Err(self.ended(node, text).into())
    }

    /// A violation with the last messages that a node was sent.
    fn ended(&self, node: Node, text: String) -> Violation {
        let received =
            self.trace.messages.iter().rev().filter(|it| it.to == node && it.lost.is_none());
        Violation::new(text, received.take(3))
    }

    fn on_line(&mut self, node: Node, line: &[u8]) -> Played {
        let find = |dest: &str| {
            let number = dest.get(1..)?.parse().ok()?;
            let (end, max) = match dest.starts_with('c') {
                true => (End::Client(number), CLIENTS + 1),
                false => (End::Node(Node(number)), self.trace.cluster.size),
            };
            ((1..=max).contains(&number) && end.to_string() == dest).then_some(end)
        };
        let name = node.to_string();
        let bare;
        let mut read = lines::read(line, &name, find);
        // Further fields are a warning in the samples, and no failure here.
        if read.is_err()
            && let Some(message) = strict::bare_envelope(line)
        {
            bare = message.to_string();
            read = lines::read(bare.as_bytes(), &name, find).or(read);
        }
        let (parsed, to) = read.map_err(|what| {
            let sentence = Misconducts::default().note(&name, what).map(ToString::to_string);
            Violation::new(sentence.unwrap_or_default(), [])
        })?;
        if to == FILLER {
            return Ok(());
        }
        self.trace.advance(self.started.elapsed());
        let request = parsed.answers().ok().and_then(|number| self.open.remove(&(to, number)));
        if request == Some(None) {
            return self.on_read(node, &parsed.kind, parsed.body);
        }
        let mut message = self.dialect.read(End::Node(node), to, parsed.body);
        if let Some(peer) = to.node() {
            let is_echo = |is_known| match is_known {
                true => self.trace.came_from(node, peer, &message.values),
                false => self.trace.may_acknowledge(node, peer, &message.values),
            };
            let may_bypass =
                message.values.first().is_some_and(|&it| self.trace.may_bypass(node, it));
            message.role = self.dialect.role(&message, may_bypass, is_echo);
        }
        let id = self.trace.add(message);
        self.bytes += line.len();
        if let Some(Some(request)) = request {
            self.trace.messages[request].answer = Some(id);
            let kind = self.trace[request].kind();
            if self.trace[id].kind() != format!("{kind}_ok") {
                let text = format!("{node} must answer `{kind}` with `{kind}_ok`");
                return Err(Violation::new(text, [&self.trace[request], &self.trace[id]]).into());
            }
        } else if to == node && self.subject.task != Task::Failure {
            // The other tasks ask for peers, but a direct message may go to every node.
            let violation =
                Violation::new(format!("{node} sends a message to itself"), [&self.trace[id]]);
            return Err(violation.advise("leave its own name out of its peers").into());
        } else if let Some(peer) = to.node() {
            self.carry(id, node, peer);
            if let Some((after, faults)) = self.ambush.take() {
                self.set_faults(after - 1, faults);
            }
        }
        let is_full = id > MESSAGES_MAX || self.bytes > BYTES_MAX;
        if is_full || id >= self.searched + FLOOD_EVERY {
            self.searched = id;
            self.refuse_flood()?;
        }
        if is_full { Err(Stop::Full) } else { Ok(()) }
    }

    /// Records the answer to the `read` of a barrier, if its list has changed.
    fn on_read(&mut self, node: Node, kind: &str, body: &str) -> Played {
        let list =
            body.find('[').zip(body.rfind(']')).and_then(|(start, end)| body.get(start..end));
        let list = list.unwrap_or_default();
        if kind == "read_ok" && self.lists.get(&node).is_some_and(|last| last == list) {
            return Ok(());
        }
        self.lists.insert(node, list.to_owned());
        let json: Json = serde_json::from_str(body).unwrap_or_default();
        let values: Option<Vec<Value>> = match json.get("messages") {
            Some(Json::Array(values)) => values.iter().map(Json::as_i64).collect(),
            Some(Json::Null) => Some(Vec::new()),
            _ => None,
        };
        let mut sorted = values.clone().unwrap_or_default();
        sorted.sort_unstable();
        let (from, to) = (End::Node(node), End::Client(1));
        let id = self.trace.add(Message::new(from, to, body, json!({"type": kind}), sorted.into()));
        if kind == "read_ok" && values.is_some() {
            return Ok(());
        }
        let text =
            format!("{node} must answer `read` with `read_ok`, and list its values in `messages`");
        Err(Violation::new(text, [&self.trace[id]]).into())
    }

    /// Delivers, delays, or loses a message between nodes.
    fn carry(&mut self, id: Id, from: Node, to: Node) {
        let lost = self.cause_of_loss(id, from, to);
        self.trace.messages[id].lost = lost;
        let delay = self.trace.network().1.delay;
        let message = &self.trace[id];
        match lost {
            None if delay.is_zero() => self.deliver(id),
            None => {
                let arrival = self.trace.now.at + delay.mul_f64(self.chance.unit());
                self.in_flight.insert((arrival, id), ());
            }
            // The rounds task is about what a node sends, so the checker stands in for absent peers.
            Some(Cause::Down | Cause::Cut)
                if self.subject.task == Task::Rounds && !self.is_behind() =>
            {
                if let (Role::Gossip, Some(number)) = (message.role, message.fields.get("msg_id")) {
                    let body =
                        json!({"type": "gossip_sync_ok", "new_count": 0, "in_reply_to": number});
                    self.inject(End::Node(to), from, &body.to_string(), Role::Reply);
                }
            }
            Some(_) => {}
        }
    }

    /// Whether the copies are so slow that further gossip would only add to their backlog.
    fn is_behind(&self) -> bool {
        self.asked.is_some_and(|asked| asked.elapsed() > BACKLOG)
    }

    fn cause_of_loss(&mut self, id: Id, from: Node, to: Node) -> Option<Cause> {
        let (message, faults) = (&self.trace[id], &self.trace.network().1);
        let is_push = message.role == Role::Push;
        if !self.copies.contains_key(&to) {
            return Some(Cause::Down);
        }
        if [from, to].iter().any(|it| faults.isolated.contains(it))
            || faults.cuts.contains(&(from, to))
        {
            return Some(Cause::Cut);
        }
        if self.chance.chance(faults.loss) {
            return Some(Cause::Loss);
        }
        let copies = |value| {
            self.trace.logs[&to]
                .values
                .get(value)
                .map_or(0, |it| it.arrivals.len() + it.repeats.len())
        };
        let copies_max = if self.is_circling { COPIES_AFTER_FAILURE } else { COPIES_MAX };
        if is_push && message.values.iter().all(|value| copies(value) >= copies_max) {
            return Some(Cause::Overflow);
        }
        if is_push && faults.is_single_file {
            let value = message.values[0];
            let is_head = self.heads.get(&value).is_none_or(|&head| head == from);
            if !is_head || self.trace.logs[&to].values.contains_key(&value) {
                return Some(Cause::Choice);
            }
            self.heads.insert(value, to);
        }
        let is_lost = match message.role {
            // A program may solve several tasks, but its rounds must not do the work of these two.
            Role::Gossip if matches!(self.subject.task, Task::Fanout | Task::Failure) => true,
            Role::Gossip if faults.loses_gossip => true,
            Role::Gossip | Role::Unclear => {
                let is_behind = self.is_behind();
                let weight = self.weights.entry(to).or_default();
                let is_full = *weight >= GOSSIP_WEIGHT_MAX;
                *weight += 1 + message.values.len().pow(2) / 1000;
                return (is_full || is_behind).then_some(Cause::Overflow);
            }
            _ => is_push && faults.unpushed.contains(&to),
        };
        is_lost.then_some(Cause::Choice)
    }

    fn deliver(&mut self, id: Id) {
        self.trace.advance(self.started.elapsed());
        self.trace.deliver(id);
        let message = &self.trace[id];
        let Some(process) = message.to.node().and_then(|to| self.copies.get_mut(&to)) else {
            return;
        };
        let (from, to) = (message.from.to_string(), message.to.to_string());
        if message.fields.get("gossiper").is_none() {
            return process.send_message(&from, &to, &message.body);
        }
        // With this field, two gossiper nodes would switch from the tasks' messages to frames.
        let mut body: Json = serde_json::from_str(&message.body).unwrap_or_default();
        body.as_object_mut().map(|fields| fields.remove("gossiper"));
        process.send_message(&from, &to, &body.to_string());
    }
}
