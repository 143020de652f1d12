//! A cluster for `gossiper play`: real processes in a simulated network, without any load or faults
//! of its own.
//!
//! Its owner sends requests, kills nodes, and cuts links. A node that ends is an event, and the
//! others go on.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant as Clock};

use gossiper_core::Instant;
use mio::{Events, Poll, Token};
use serde_json::json;

use super::error::system;
use super::event::{ClusterConfig, Event};
use super::node::{self, Node, Pipe, Printed};
use super::{EVENTS_MAX, Guard, HostError, Strays, drain, limits, now_of};
use crate::lines::{self, answer, flaw};
use crate::network::{Address, Conditions, Network, Outcome};
use crate::verdict::{Misconducts, What};

/// The only client. It talks to the nodes directly.
const CLIENT: &str = "c1";
/// The longest time that [`Cluster::turn`] waits.
const TURN: Duration = Duration::from_millis(20);

/// The current faults of the network.
#[derive(Debug, Default)]
struct Trouble {
    /// The cut links, with the lower index first.
    cuts: BTreeSet<(usize, usize)>,
    loss: f64,
}

impl Conditions for Trouble {
    fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cuts.contains(&(from.min(to), from.max(to)))
    }

    fn loss(&self) -> f64 {
        self.loss
    }
}

/// A node that may be running, and the requests of its set-up.
#[derive(Debug, Default)]
struct Slot {
    node: Option<Node>,
    init: Option<u64>,
    topology: Option<u64>,
    /// The last lines of stderr of the node that ran here before.
    last_lines: String,
}

/// A message in flight.
#[derive(Clone, Debug)]
struct Message {
    /// The line as it was printed.
    line: Arc<[u8]>,
    /// The position of the body in the line.
    body: Range<usize>,
}

/// A running cluster. Dropping it kills all nodes.
#[derive(Debug)]
pub struct Cluster {
    config: ClusterConfig,
    // The order matters: the guard must be dropped after the nodes.
    slots: Vec<Slot>,
    strays: Strays,
    guard: Guard,
    network: Network<Message>,
    trouble: Trouble,
    requests: u64,
    /// The types of unanswered requests, by node and number.
    open: BTreeMap<(usize, u64), String>,
    misconducts: Misconducts,
    /// Sentences about mistakes that haven't been taken yet.
    mistakes: Vec<String>,
    happened: Vec<Event>,
    poll: Poll,
    polled: Events,
    clock: Clock,
    /// Pipes that may have more to read.
    readable: BTreeSet<Token>,
    buffer: Vec<u8>,
}

impl Cluster {
    /// Starts all nodes.
    ///
    /// # Errors
    ///
    /// If a node can't be started, or the system refuses something else.
    pub fn start(config: ClusterConfig) -> Result<Self, HostError> {
        let count = config.nodes.len();
        limits::allow_files_for(count)?;
        let guard = Guard::start().map_err(system("start /bin/sh, which guards the nodes"))?;
        let mut cluster = Self {
            slots: (0..count).map(|_| Slot::default()).collect(),
            strays: Strays::new(guard.id(), true),
            guard,
            network: Network::new(count, config.latency, config.seed),
            trouble: Trouble::default(),
            requests: 0,
            open: BTreeMap::new(),
            misconducts: Misconducts::default(),
            mistakes: Vec::new(),
            happened: Vec::new(),
            poll: Poll::new().map_err(system("wait for pipes"))?,
            polled: Events::with_capacity(EVENTS_MAX),
            clock: Clock::now(),
            readable: BTreeSet::new(),
            buffer: vec![0; node::READ_BYTES_MAX],
            config,
        };
        (0..count).try_for_each(|place| cluster.start_node(place))?;
        Ok(cluster)
    }

    /// The settings.
    pub fn config(&self) -> &ClusterConfig {
        &self.config
    }

    /// Sets the program for nodes that start from now on.
    pub fn set_command(&mut self, command: Vec<String>) {
        self.config.command = command;
    }

    /// The time since the cluster started.
    pub fn now(&self) -> Instant {
        now_of(self.clock)
    }

    /// Whether the node is running.
    pub fn is_up(&self, place: usize) -> bool {
        self.slots[place].node.is_some()
    }

    /// The first request of the node's set-up that is still unanswered.
    pub fn set_up_request(&self, place: usize) -> Option<&'static str> {
        let slot = &self.slots[place];
        slot.init.map(|_| "init").or(slot.topology.map(|_| "topology"))
    }

    /// Starts a node that isn't running.
    ///
    /// # Errors
    ///
    /// If the program can't be started.
    pub fn start_node(&mut self, place: usize) -> Result<(), HostError> {
        // The last lines are kept in memory, and the cluster needs no others.
        let log = Path::new("/dev/null");
        let node = Node::start(&self.config.command, place, log, self.poll.registry());
        let node = node
            .map_err(|error| HostError::Start { program: self.config.command[0].clone(), error })?;
        self.guard.watch(node.id());
        self.network.revive(place);
        self.slots[place].node = Some(node);
        let fields = lines::init_fields(&self.config.nodes, place);
        self.slots[place].init = Some(self.ask(place, "init", &format!("{{{fields}}}")));
        Ok(())
    }

    /// Kills a node without notice.
    pub fn kill(&mut self, place: usize) {
        let last_lines = self.last_lines(place);
        if let Some(mut node) = self.slots[place].node.take() {
            let started = self.strays.of(node.id());
            node.close(self.poll.registry());
            node.kill();
            self.strays.end(&started);
            self.guard.forget(node.id());
            self.network.kill(self.now(), place, &self.trouble);
        }
        self.slots[place] = Slot { last_lines, ..Slot::default() };
        self.open.retain(|(node, _), _| *node != place);
    }

    /// Cuts the link between two nodes in both directions.
    pub fn cut(&mut self, one: usize, other: usize) {
        self.trouble.cuts.insert((one.min(other), one.max(other)));
    }

    /// Sets the probability that a message between nodes is lost.
    pub fn set_loss(&mut self, loss: f64) {
        self.trouble.loss = loss;
    }

    /// Repairs all links, and ends all losses.
    pub fn heal(&mut self) {
        self.trouble = Trouble::default();
    }

    /// Sends a node a request, and returns its number. `fields` is a JSON object with the fields of
    /// the request. A node that is down never answers.
    ///
    /// # Panics
    ///
    /// If `fields` has no braces.
    pub fn ask(&mut self, place: usize, kind: &str, fields: &str) -> u64 {
        self.requests += 1;
        let (msg_id, name) = (self.requests, &self.config.nodes[place]);
        let fields = fields.strip_prefix('{').and_then(|fields| fields.strip_suffix('}'));
        let fields = fields.expect("it is a JSON object");
        let quoted = json!(kind).to_string();
        let escaped = &quoted[1..quoted.len() - 1];
        let (line, body) = lines::request(CLIENT, name, escaped, fields, msg_id);
        let line = lines::delivered(self.network.number(), CLIENT, name, &line[body]);
        self.open.insert((place, msg_id), kind.to_owned());
        self.hand_over(None, place, line);
        msg_id
    }

    /// The nodes' mistakes since the last call, as sentences. They follow the rules of `gossiper
    /// test`. A mistake that was reported before isn't repeated.
    pub fn take_mistakes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.mistakes)
    }

    /// The last lines that a node has written to stderr since its last start, even if it is down.
    pub fn last_lines(&mut self, place: usize) -> String {
        drain(|| self.read_stderr(place));
        let slot = &self.slots[place];
        slot.node.as_ref().map_or_else(|| slot.last_lines.clone(), Node::last_lines)
    }

    /// Why a node seems silent, after "it". `None` if it has printed nothing that would explain it.
    pub fn silence(&self, place: usize) -> Option<&'static str> {
        let name = &self.config.nodes[place];
        let node = self.slots[place].node.as_ref();
        match node.is_some_and(|node| flaw::lacks_line_break(node.unfinished_line())) {
            true => Some(flaw::NO_LINE_BREAK),
            false => (self.misconducts.list().iter().any(|case| case.node() == name))
                .then_some("printed something else, as reported above"),
        }
    }

    fn note(&mut self, node: usize, what: What) {
        let first = self.misconducts.note(&self.config.nodes[node], what);
        self.mistakes.extend(first.map(ToString::to_string));
    }

    /// Waits a moment for something to happen, and returns all events since the last call.
    ///
    /// # Errors
    ///
    /// If the system can't wait for pipes.
    pub fn turn(&mut self) -> Result<Vec<Event>, HostError> {
        self.wait()?;
        let now = self.now();
        for token in std::mem::take(&mut self.readable) {
            let (place, pipe) = Pipe::of(token);
            let printed = match pipe {
                Pipe::Stdin => {
                    self.flush(place);
                    continue;
                }
                Pipe::Stdout => self.read_stdout(place),
                Pipe::Stderr => self.read_stderr(place),
            };
            if printed == Printed::Some {
                self.readable.insert(token);
            } else if printed == Printed::End
                && pipe == Pipe::Stdout
                && let Some(node) = &mut self.slots[place].node
            {
                node.closed.get_or_insert(now);
            }
        }
        (0..self.slots.len()).for_each(|place| self.reap(place, now));
        if self.polled.is_empty() {
            self.strays.bury(self.slots.iter().filter_map(|slot| slot.node.as_ref()).map(Node::id));
        }
        self.move_messages();
        Ok(std::mem::take(&mut self.happened))
    }

    fn wait(&mut self) -> Result<(), HostError> {
        let next = self.network.next_event().map_or(TURN, |next| next - self.now());
        // The system waits for whole milliseconds, but a message must not be early.
        let timeout = match self.readable.is_empty() {
            true => Duration::from_millis(next.min(TURN).as_micros().div_ceil(1000) as u64),
            false => Duration::ZERO,
        };
        match self.poll.poll(&mut self.polled, Some(timeout)) {
            Err(error) if error.kind() != std::io::ErrorKind::Interrupted => {
                return Err(system("wait for pipes")(error));
            }
            _ => {}
        }
        self.readable.extend(self.polled.iter().map(mio::event::Event::token));
        Ok(())
    }

    /// Writes a line to a node's stdin.
    fn hand_over(&mut self, from: Option<usize>, to: usize, line: Arc<[u8]>) {
        if let Some(node) = &mut self.slots[to].node {
            node.write(&line);
            self.flush(to);
            self.happened.push(Event::Arrived { from, to, line });
        }
    }

    /// Writes as much as the node reads.
    fn flush(&mut self, place: usize) {
        if let Some(node) = &mut self.slots[place].node
            && node.flush().is_err()
        {
            // The node doesn't read, and too many lines wait for it.
            node.kill();
        }
    }

    fn move_messages(&mut self) {
        let mut outcomes = Vec::new();
        self.network.advance(self.now(), &self.trouble, &mut outcomes);
        for Outcome { dropped, envelope, .. } in outcomes {
            let (Address::Node(from), Address::Node(to)) = (envelope.from, envelope.to) else {
                continue;
            };
            let Message { line, body } = envelope.payload;
            match dropped {
                None => {
                    let [src, dest] = [from, to].map(|place| &self.config.nodes[place]);
                    let line = lines::delivered(envelope.id, src, dest, &line[body]);
                    self.hand_over(Some(from), to, line);
                }
                Some(reason) => self.happened.push(Event::Dropped { from, to, line, reason }),
            }
        }
    }

    fn read_stdout(&mut self, place: usize) -> Printed {
        let Some(node) = &mut self.slots[place].node else { return Printed::End };
        let mut lines: Vec<Arc<[u8]>> = Vec::new();
        let printed = node.read_stdout(&mut self.buffer, |line| lines.push(line.into()));
        lines.into_iter().for_each(|line| self.on_line(place, line));
        printed
    }

    fn read_stderr(&mut self, place: usize) -> Printed {
        let Some(node) = &mut self.slots[place].node else { return Printed::End };
        node.read_stderr(&mut self.buffer, |_| {})
    }

    fn on_line(&mut self, from: usize, line: Arc<[u8]>) {
        let names = &self.config.nodes;
        let find = |dest: &str| match names.iter().position(|name| name == dest) {
            Some(place) => Some(Address::Node(place)),
            None => (dest == CLIENT).then_some(Address::Client(0)),
        };
        let taken = match lines::read(&line, &names[from], find) {
            Ok((parsed, Address::Node(to))) => {
                let body = parsed.body_start..parsed.body_start + parsed.body.len();
                let message = Message { line: Arc::clone(&line), body };
                let (sender, receiver) = (Address::Node(from), Address::Node(to));
                self.network.send(self.now(), sender, receiver, message, &self.trouble);
                self.happened.push(Event::Sent { from, to, line });
                return;
            }
            Ok((parsed, Address::Client(_))) => {
                let request = parsed.answers().and_then(|request| {
                    let kind = self.open.remove(&(from, request));
                    let kind = kind.ok_or("it answers no request, or one that it has answered")?;
                    Ok((request, answer::check(&kind, &parsed)))
                });
                request.map_err(|cause| What::NotAnAnswer { cause })
            }
            Err(what) => Err(what),
        };
        match taken {
            Ok((request, checked)) => {
                if let Err(cause) = checked {
                    self.note(from, What::NotAnAnswer { cause });
                }
                self.on_answer(from, request, line);
            }
            Err(what) => {
                self.note(from, what);
                self.happened.push(Event::Stray { node: from, line });
            }
        }
    }

    fn on_answer(&mut self, node: usize, request: u64, line: Arc<[u8]>) {
        let slot = &mut self.slots[node];
        if slot.init == Some(request) {
            slot.init = None;
            let fields = lines::topology_fields(&self.config.nodes, self.config.topology);
            let request = self.ask(node, "topology", &format!("{{{fields}}}"));
            self.slots[node].topology = Some(request);
        } else if slot.topology == Some(request) {
            slot.topology = None;
        } else {
            self.happened.push(Event::Answered { node, request, line });
        }
    }

    /// Reports a node that has ended by itself.
    fn reap(&mut self, place: usize, now: Instant) {
        let Some(node) = &mut self.slots[place].node else { return };
        let Some(status) = node.gone(now) else { return };
        node.kill();
        drain(|| self.read_stdout(place));
        let last_lines = self.last_lines(place);
        self.kill(place);
        self.happened.push(Event::Ended { node: place, status, last_lines });
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        (0..self.slots.len()).for_each(|place| self.kill(place));
    }
}
