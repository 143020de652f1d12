//! A cluster for `gossiper play`: real processes in a simulated network, without any load or faults
//! of its own.
//!
//! Its owner sends requests, kills nodes, and cuts links. A node that ends is an event, and the
//! others go on.

mod control;
mod event;
mod requests;
mod setup;
mod tape;
mod transport;

use std::collections::VecDeque;
use std::time::Duration;

use gossiper_core::Instant;

pub use self::control::Held;
pub use self::event::{ClusterConfig, Event};
use self::requests::{Asker, Open};
use self::setup::Stage;
use self::tape::Tape;
use self::transport::Message;
use crate::lines::misconduct::{Misconduct, Misconducts, What};
use crate::lines::{self, flaw};
use crate::recording::Seen;
use crate::recording::{Event as Recorded, Head, Recording, named};
use crate::testbed::{Error, Host, Output, Program, Wire};
use crate::traceback::Detector;

/// The longest time that [`Cluster::turn`] waits.
const TURN: Duration = Duration::from_millis(20);

/// A node that may be running.
#[derive(Debug, Default)]
struct Slot {
    stage: Stage,
    /// The unanswered requests, the oldest first.
    open: VecDeque<Open>,
    /// The tracebacks since the last start.
    tracebacks: Detector,
}

/// A running cluster. Dropping it kills all nodes.
#[derive(Debug)]
pub struct Cluster {
    config: ClusterConfig,
    host: Host,
    slots: Vec<Slot>,
    /// The neighbors that `topology` gives each node; `None` if the nodes get no such request.
    links: Option<Vec<Vec<usize>>>,
    wire: Wire<Message>,
    /// The name of the program in the recording; `None` if nothing is recorded.
    title: String,
    tape: Tape,
    requests: u64,
    misconducts: Misconducts,
    /// The mistakes that haven't been taken yet.
    mistakes: Vec<Misconduct>,
    happened: Vec<Event>,
}

impl Cluster {
    /// Starts all nodes on this host, with these links instead of those of the settings, and
    /// records what happens, with `title` as the program. The owner has to call
    /// [`Self::take_entries`] regularly.
    ///
    /// # Errors
    ///
    /// If a node can't be started, or the system refuses something else.
    pub fn start(
        config: ClusterConfig,
        mut host: Host,
        links: Option<Vec<Vec<usize>>>,
        title: String,
    ) -> Result<Self, Error> {
        let count = config.nodes.len();

        host.own_children();
        let head = head_of(&title, &config.nodes, links.as_deref());
        let mut cluster = Self {
            slots: (0..count).map(|_| Slot::default()).collect(),
            host,
            links,
            wire: transport::wire(&config),
            title,
            tape: Tape::new(&head, Instant::START, count),
            requests: 0,
            misconducts: Misconducts::default(),
            mistakes: Vec::new(),
            happened: Vec::new(),
            config,
        };
        cluster.set_latency(cluster.config.latency);
        (0..count).try_for_each(|place| cluster.start_node(place, true))?;
        Ok(cluster)
    }

    /// Kills all nodes, and starts these instead, with a sound, empty network and a new recording.
    ///
    /// # Errors
    ///
    /// As for [`Self::start`]. The remaining nodes are then down.
    pub fn start_again(
        &mut self,
        nodes: Vec<String>,
        links: Option<Vec<Vec<usize>>>,
        title: String,
    ) -> Result<(), Error> {
        let count = nodes.len();
        self.host.reset(count)?;
        self.slots = (0..count).map(|_| Slot::default()).collect();
        (self.config.nodes, self.links, self.title) = (nodes, links, title);
        self.wire = transport::wire(&self.config);
        self.misconducts = Misconducts::default();
        self.mistakes.clear();
        self.happened.clear();
        self.begin_tape(self.now());
        for place in 0..count {
            if let Err(error) = self.start_node(place, true) {
                (place..count).for_each(|place| self.kill(place));
                return Err(error);
            }
        }
        Ok(())
    }

    fn begin_tape(&mut self, start: Instant) {
        self.tape = Tape::new(&self.head(), start, self.slots.len());
        self.set_latency(self.config.latency);
    }

    /// The description of the cluster in its recording.
    pub fn head(&self) -> Head {
        head_of(&self.title, &self.config.nodes, self.links())
    }

    /// The neighbors that `topology` gives each node; `None` if the nodes get no such request.
    pub fn links(&self) -> Option<&[Vec<usize>]> {
        self.links.as_deref()
    }

    /// Adds an event to the recording.
    pub fn record(&mut self, event: Recorded) {
        self.tape.push(self.now(), event);
    }

    /// Records the values that a node has listed, as canonical texts.
    pub fn record_list(&mut self, place: usize, list: &[String]) {
        self.tape.listed(self.now(), place, list);
    }

    /// The entries of the recording since the last call, and the recording's current time.
    pub fn take_entries(&mut self) -> (Vec<Seen>, Duration) {
        let now = self.now();
        (self.tape.take(now), now - self.tape.start)
    }

    /// The tracebacks that a node has written since its last start, even if it is down.
    pub fn tracebacks(&self, place: usize) -> &Detector {
        &self.slots[place].tracebacks
    }

    /// The settings.
    pub fn config(&self) -> &ClusterConfig {
        &self.config
    }

    /// Sets the program for nodes that start from now on.
    pub fn set_command(&mut self, command: Vec<String>) {
        self.host.set_program(Program::new(command.clone()));
        self.config.command = command;
    }

    /// The time since the cluster started.
    pub fn now(&self) -> Instant {
        self.host.now()
    }

    /// Whether the node is running.
    pub fn is_up(&self, place: usize) -> bool {
        self.host.is_up(place)
    }

    /// Starts a node that isn't running, and sends it `topology` or not.
    ///
    /// # Errors
    ///
    /// If the program can't be started.
    pub fn start_node(&mut self, place: usize, topology: bool) -> Result<(), Error> {
        self.host.start(place, None)?;
        self.wire.start(place);
        self.slots[place] = Slot { stage: Stage::Init(topology), ..Slot::default() };
        self.take_events();
        let fields = lines::init_fields(&self.config.nodes, place);
        self.request(place, "init", &fields, Asker::SetUp);
        Ok(())
    }

    /// Kills a node without notice.
    pub fn kill(&mut self, place: usize) {
        self.host.kill(place);
        self.take_output();
        self.wire.kill(self.now(), place);
        self.on_down(place);
    }

    fn on_down(&mut self, place: usize) {
        let tracebacks = std::mem::take(&mut self.slots[place].tracebacks);
        self.slots[place] = Slot { tracebacks, ..Slot::default() };
        self.take_events();
    }

    /// The nodes' mistakes since the last call. They follow the rules of `gossiper test`. A mistake that was reported
    /// before isn't repeated.
    pub fn take_mistakes(&mut self) -> Vec<Misconduct> {
        std::mem::take(&mut self.mistakes)
    }

    /// The last lines that a node has written to stderr since its last start, even if it is down.
    pub fn last_lines(&mut self, place: usize) -> String {
        let last_lines = self.host.last_lines(place);
        self.take_output();
        last_lines
    }

    /// Why a node seems silent, after "it". `None` if it has printed nothing that would explain it.
    pub fn silence(&self, place: usize) -> Option<&'static str> {
        let name = &self.config.nodes[place];
        match flaw::lacks_line_break(self.host.unfinished_line(place)) {
            true => Some(flaw::NO_LINE_BREAK),
            false => (self.misconducts.list().iter().any(|case| case.node() == name))
                .then_some("printed something else, as reported above"),
        }
    }

    fn note(&mut self, node: usize, what: What) {
        let first = self.misconducts.note(&self.config.nodes[node], what);
        self.mistakes.extend(first.cloned());
    }

    /// Waits a moment for something to happen, and returns all events since the last call.
    ///
    /// # Errors
    ///
    /// If the system can't wait for pipes, or a node escapes from virtual time. After an escape, the cluster has to start again.
    pub fn turn(&mut self) -> Result<Vec<Event>, Error> {
        let end = self.now() + TURN;
        self.host.wait(self.wire.next_event().map_or(end, |next| next.min(end)))?;
        self.take_output();
        let now = self.now();
        (0..self.slots.len()).for_each(|place| self.tend_set_up(place, now));
        self.move_messages();
        Ok(std::mem::take(&mut self.happened))
    }

    fn take_output(&mut self) {
        while let Some((place, output)) = self.host.take() {
            match output {
                Output::Line(line) | Output::TooLong(line) => self.on_line(place, line),
                Output::Unfinished => {}
                Output::Stderr(line) => {
                    self.slots[place].tracebacks.push(&line);
                    self.tape.stderr(self.host.now(), place, &self.config.nodes[place], &line);
                }
                Output::Clogged(cause) => {
                    self.host.kill(place);
                    self.on_ended(place, format!("it {}", cause.trim_end_matches('.')));
                }
                Output::Ended(status) => self.on_ended(place, status),
            }
        }
    }

    /// Reports a node that has ended by itself.
    fn on_ended(&mut self, place: usize, status: String) {
        let last_lines = self.host.last_lines(place);
        let was_at_topology = self.set_up_request(place) == Some("topology");
        self.wire.on_ended(self.now(), place, status.clone());
        self.on_down(place);
        if was_at_topology {
            self.slots[place].stage = Stage::EndedAtTopology;
        }
        self.happened.push(Event::Ended { node: place, status, last_lines });
    }
}

fn head_of(title: &str, nodes: &[String], links: Option<&[Vec<usize>]>) -> Head {
    Recording::new(title, nodes.to_vec(), links.map(|links| named(nodes, links))).head
}
