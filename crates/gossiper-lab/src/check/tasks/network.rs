//! Copies of a program on the testbed's host. It records all that they do in a [`Trace`].
//!
//! This file starts the copies, and reads their lines. `requests` sends them the clients' requests,
//! `reads` takes their lists, and `transit` puts the messages between them on the `wire`.

mod reads;
mod requests;
mod transit;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use gossiper_core::Instant;
use serde_json::{Value as Json, json};

use self::wire::Transit;
use super::capacity::{Gauge, Terms};
use super::flood;
use super::message::{End, Id, Message, Moment, Node, Role, place};
use super::progress::Progress;
use super::scenario::Scenario;
use super::subject::Subject;
use super::trace::Trace;
use super::violation::{Holdup, Lead, Untraced, Violation};
use crate::check::code::stuck;
use crate::check::language::Language;
use crate::check::stderr::Stderr;
use crate::check::strict;
use crate::lines;
use crate::lines::misconduct::Misconducts;
use crate::task::Task;
use crate::testbed::observations::Digest;
use crate::testbed::stacks::Stacks;
use crate::testbed::{Error, Host, Output};

/// The checker is the clients `c1` to `c3`. Each numbers its own requests, as in Maelstrom.
pub(super) const CLIENTS: usize = 3;
/// A further client, whose `read`s only fill the pauses of a stream. Its answers are ignored.
const FILLER: End = End::Client(CLIENTS + 1);
/// The network looks for a flood whenever the trace has grown by this many messages.
const FLOOD_EVERY: usize = 25_000;
/// A run ends without a verdict when its trace has more messages, or more bytes.
const MESSAGES_MAX: usize = 200_000;
const BYTES_MAX: usize = 256 << 20;
/// The start of a node takes about as long as this many messages.
const START_COST: usize = 100;
/// How often a run that waits looks whether it is cancelled.
const CANCEL_POLL: Duration = Duration::from_secs(1);
/// A run in real time ends when its long waits add up to this many time limits.
pub(super) const WAITS_FACTOR: u32 = 6;

/// Why a run ends early.
pub(super) enum Stop {
    /// A node has broken the rule about its conduct, which the network itself checks.
    Misconduct(Violation),
    /// The run has broken the rule that it was played for.
    Found,
    /// The trace is too large, or the nodes too slow, to go on.
    Full,
    /// In real time, the nodes have kept requests waiting for too long in all.
    Slow,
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
    host: Host,
    transit: Transit,
    /// The stderr of each node that runs.
    pub(super) stderr: BTreeMap<Node, Stderr<Moment>>,
    /// The lines that the copies have got. It numbers them.
    delivered: u64,
    /// The last `msg_id` of each client.
    numbers: [u64; CLIENTS],
    /// The requests that await their answer. The `read`s of a barrier aren't in the trace.
    open: BTreeMap<(End, u64), Option<Id>>,
    /// The list in each node's last answer to `read`.
    lists: BTreeMap<Node, String>,
    /// The nodes that have neither received nor printed anything since the `read` of a barrier,
    /// except for answers to the checker.
    undisturbed: BTreeSet<Node>,
    /// When the copies got the requests that the network is waiting for.
    asked: Option<Moment>,
    /// The sum of the long waits for answers, in real time, and the end of the last one.
    waited: Duration,
    counted_until: Duration,
    /// The first request that a sleeping thread has held up.
    pub(super) holdup: Option<Holdup>,
    bytes: usize,
    /// The size of the trace at the last search for a flood.
    searched: usize,
}

impl<'a> Network<'a> {
    pub(super) fn new(
        subject: &'a Subject<'a>,
        scenario: &Scenario,
        gauge: &'a Gauge,
    ) -> Result<Self, Error> {
        let cluster = &scenario.cluster;
        let mut network = Self {
            subject,
            gauge,
            is_circling: false,
            trace: Trace::new(
                subject.task,
                cluster.clone(),
                subject.time_limit,
                subject.forwards.clone(),
            ),
            host: Host::new(subject.program.clone(), cluster.size, scenario.seed)?,
            transit: Transit::new(subject.task, scenario),
            stderr: cluster.running.iter().map(|&node| (node, Stderr::default())).collect(),
            delivered: 0,
            numbers: [0; CLIENTS],
            open: BTreeMap::new(),
            lists: BTreeMap::new(),
            undisturbed: BTreeSet::new(),
            asked: None,
            waited: Duration::ZERO,
            counted_until: Duration::ZERO,
            holdup: None,
            bytes: 0,
            searched: 0,
        };
        network.trace.is_virtual = subject.is_virtual();
        network.take_events();
        Ok(network)
    }

    /// The time since the run began, on the nodes' clock.
    pub(super) fn now(&self) -> Duration {
        self.host.now() - Instant::START
    }

    pub(super) fn terms(&self) -> Terms {
        self.gauge.terms
    }

    /// See [`Run::cost`](super::run::Run::cost).
    pub(super) fn cost(&self) -> u64 {
        let (starts, kilobytes) = (self.stderr.len(), self.bytes / 1000);
        self.host.turns() + (START_COST * starts + self.trace.messages.len() + kilobytes) as u64
    }

    /// The moment of a new event.
    pub(super) fn stamp(&mut self) -> Moment {
        self.trace.advance(self.now())
    }

    /// The present moment, for something that is no event of the trace.
    fn moment(&self) -> Moment {
        Moment { at: self.now(), ..self.trace.now }
    }

    /// Ends the search, because the host can't go on.
    fn halt(&self, error: impl Into<Error>) -> Stop {
        self.subject.halt(error.into());
        Stop::Cancelled
    }

    /// Starts the copies, and waits for their `init_ok`.
    pub(super) fn start(&mut self) -> Played {
        let names: Vec<String> = self.trace.cluster.nodes().map(|it| it.to_string()).collect();
        for node in self.trace.cluster.running.clone() {
            self.host.start(place(node), None).map_err(|error| self.halt(error))?;
            self.request(
                1,
                node,
                json!({"type": "init", "node_id": node.to_string(), "node_ids": names}),
            );
        }
        self.await_or_hang("init", |network| network.open.keys().next().copied())?;
        let memory = self.stderr.keys().map(|&node| self.host.memory(place(node)));
        self.gauge.on_started(memory.max().unwrap_or(0));
        Ok(())
    }

    /// Delivers a message that the checker has written, whatever the faults are.
    pub(super) fn inject(&mut self, from: End, to: Node, body: &str, role: Role) -> Id {
        let message = self.trace.read_prescribed(from, End::Node(to), body);
        self.deliver(Message { role, ..message })
    }

    /// Delivers a message that no node has just printed, such as a copy of an old one, whatever the faults are.
    pub(super) fn deliver(&mut self, message: Message) -> Id {
        self.stamp();
        let id = self.trace.add(Message { is_injected: true, ..message });
        self.bypass(id);
        id
    }

    fn refuse_flood(&self) -> Played {
        flood::find(&self.trace)
            .map_or(Ok(()), |it| Err(Violation { ends_search: true, ..it }.into()))
    }

    /// Carries messages until `is_done`, or until the deadline. Returns whether it is done.
    pub(super) fn run_until(
        &mut self,
        deadline: Duration,
        is_done: impl Fn(&Self) -> bool,
    ) -> Played<bool> {
        let mut until = self.host.now();
        loop {
            let is_late =
                self.subject.is_virtual() && self.terms().end.is_some_and(|it| it < self.now());
            if is_late || self.gauge.is_cancelled() || self.subject.is_halted() {
                return Err(Stop::Cancelled);
            }
            // The pipes are read once more after the deadline, in case this thread has waited for a CPU.
            let is_over = self.now() >= deadline;
            self.host.wait(until).map_err(|error| self.halt(error))?;
            while let Some((place, output)) = self.host.take() {
                self.on_output(Node(place + 1), output)?;
            }
            self.move_messages();
            if is_over || is_done(self) {
                self.host.flush();
                return Ok(is_done(self));
            }
            until = Instant::START + deadline.min(self.now() + CANCEL_POLL);
            until = self.transit.next_arrival().map_or(until, |next| next.min(until));
        }
    }

    /// Takes what is left on stderr and the observations, and drops all other output. The run can't go on afterwards.
    pub(super) fn finish(&mut self) {
        for &node in self.stderr.keys().filter(|_| self.subject.program.is_observed) {
            self.trace.code.nodes.insert(node, std::mem::take(self.host.observations(place(node))));
        }
        self.stderr.keys().for_each(|&node| self.host.drain_stderr(place(node)));
        while let Some((place, output)) = self.host.take() {
            if let Output::Stderr(line) = output {
                self.on_stderr(Node(place + 1), line);
            }
        }
    }

    /// Where the threads of a Rust node wait, if a violation asks for that. If the run `is_over`, a node whose
    /// `main` has returned also gets to print its error.
    pub(super) fn stacks(&mut self, violation: &Violation, is_over: bool) -> Option<Stacks> {
        let lead = violation.leads.iter().find(|lead| matches!(lead, Lead::Threads(_)))?;
        let may_be_rust = Language::of(self.subject.program.command()).may_be_rust();
        let node = lead.node(&self.trace).filter(|_| may_be_rust)?;
        let stacks = self.host.stacks(place(node))?;
        if is_over {
            stuck::finish_shutdown(
                &stacks,
                &mut self.host,
                place(node),
                self.stderr.get_mut(&node)?,
            );
        }
        Some(stacks)
    }

    fn on_output(&mut self, node: Node, output: Output) -> Played {
        let text = match output {
            Output::Line(line) => return self.on_line(node, &line),
            Output::Stderr(line) => {
                self.on_stderr(node, line);
                return Ok(());
            }
            Output::Unfinished => return Ok(()),
            Output::Clogged(_) => return Err(Stop::Full),
            Output::TooLong(_) => format!("{node} printed a line without end"),
            Output::Ended(status) => {
                self.on_ended(node, status);
                self.stderr.entry(node).or_default().on_ended(&self.host, place(node));
                match self.host.exit_status(place(node)) {
                    Some(status) => format!("{node} has ended ({status})"),
                    None => format!("{node} has closed its stdout"),
                }
            }
        };
        let progress = Progress::of(&self.trace, node, self.trace.now, self.trace.now);
        Err(progress.stopped(text, self.open_read(node)).see([Lead::LastInput(node)]).into())
    }

    fn on_stderr(&mut self, node: Node, line: String) {
        if let Some(log) = self.gauge.log {
            log(&format!("{node}: {line}"));
        }
        let at = self.moment();
        self.stderr.entry(node).or_default().push_at(at, line);
    }

    fn on_line(&mut self, node: Node, line: &[u8]) -> Played {
        if self.subject.program.is_observed {
            self.trace.code.last_origin = self.host.observations(place(node)).origin(line).cloned();
        }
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
            let untraced = Some(Box::new((self.moment(), node, Untraced::Printed(line.to_vec()))));
            Violation { untraced, ..Violation::new(sentence.unwrap_or_default(), []) }
                .see([Lead::LastOutput(node)])
        })?;
        if to == FILLER {
            return Ok(());
        }
        self.stamp();
        let request = parsed.answers().ok().and_then(|number| self.open.remove(&(to, number)));
        if let Some(request) = request {
            self.on_answered(node, request);
        }
        if request == Some(None) {
            return self.on_read(node, &parsed.kind, parsed.body);
        }
        if request.is_none() {
            self.undisturbed.remove(&node);
        }
        let message = match to.node() {
            Some(peer) => self.trace.read_sent(node, peer, parsed.body),
            None => self.trace.read_prescribed(End::Node(node), to, parsed.body),
        };
        let id = self.add_printed(message);
        self.bytes += line.len();
        match to.node() {
            None => self.bypass(id),
            // The other tasks ask for peers, but a direct message may go to every node.
            Some(peer) if peer == node && self.subject.task != Task::Failure => {
                self.begin(id);
                let text = format!("{node} sends a message to itself");
                let init = self.trace.logs[&node].requests.first().map(|&it| Lead::Handled(it));
                return Err(Violation::new(text, [&self.trace[id]])
                    .see([Lead::Wrong(id)])
                    .see(init)
                    .into());
            }
            Some(peer) => self.carry(id, node, peer),
        }
        if let Some(Some(request)) = request {
            self.trace.messages[request].answer = Some(id);
            let kind = self.trace[request].kind();
            if self.trace[id].kind() != format!("{kind}_ok") {
                let text = format!("{node} must answer `{kind}` with `{kind}_ok`");
                return Err(Violation::new(text, [&self.trace[request], &self.trace[id]]).into());
            }
        }
        let is_full = id > MESSAGES_MAX || self.bytes > BYTES_MAX;
        if is_full || id >= self.searched + FLOOD_EVERY {
            self.searched = id;
            self.refuse_flood()?;
        }
        if is_full { Err(Stop::Full) } else { Ok(()) }
    }

    /// Adds the message that a node has just printed to the trace.
    fn add_printed(&mut self, message: Message) -> Id {
        let id = self.trace.add(message);
        let code = &mut self.trace.code;
        code.origins.extend(code.last_origin.clone().map(|origin| (id, origin)));
        id
    }

    /// Writes a delivered message to its receiver, if that node runs.
    fn hand_over(&mut self, id: Id, to: Node) {
        if !self.stderr.contains_key(&to) {
            return;
        }
        let message = &self.trace[id];
        let (from, mut body) = (message.from, message.body.clone());
        // With this field, two gossiper nodes would switch from the tasks' messages to frames.
        if message.fields.get("gossiper").is_some() {
            let mut json: Json = serde_json::from_str(&body).unwrap_or_default();
            json.as_object_mut().map(|fields| fields.remove("gossiper"));
            body = json.to_string().into();
        }
        self.undisturbed.remove(&to);
        let line = self.line(from, to, &body);
        if self.subject.program.is_observed {
            self.trace.code.inputs.insert(id, Digest::of(&line));
        }
        self.host.write(place(to), &line);
    }

    /// A message as its receiver gets it.
    fn line(&mut self, from: End, to: Node, body: &str) -> Arc<[u8]> {
        self.delivered += 1;
        lines::delivered(self.delivered - 1, from, &to.to_string(), body.as_bytes())
    }
}
