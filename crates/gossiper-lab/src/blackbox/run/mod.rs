//! A run: nodes in a network, under load and faults, from the first `init` to the last read.
//!
//! [`Run`] is a state machine without processes or a clock. Its host starts and ends nodes as the
//! [`Order`]s say, passes on each line that a node prints, and tells the time. All figures come
//! from here, so every host measures the same.
//!
//! # The phases of a run
//!
//! Each node gets `init`, and each worker sends its node `topology`. In the **main** phase,
//! operations and faults happen. In the **drain**, the last operations finish. Then all faults end,
//! and the nodes have a **quiet** time to recover. At last, each worker does a **final** read. An
//! echo run has neither a quiet time nor final reads.
//!
//! # What ends a run early
//!
//! A run ends early if a node ends by itself, doesn't answer `init` or `topology`, or floods the
//! network, if values keep circling, or if the host is interrupted. The results until then are
//! kept.

mod cause;
mod circling;
mod clients;
mod config;
mod experiment;
mod explain;
mod faults;
mod finish;
mod flow;
mod forecast;
mod gaps;
mod id;
mod journal;
mod kills;
mod limits;
mod losses;
mod machine;
mod message;
mod missing;
mod operations;
mod phases;
mod probes;
mod remarks;
mod results;
mod rhythm;
mod sends;
mod setup;
mod silence;
mod stalls;
#[cfg(test)]
mod tests;
mod tracebacks;
mod transport;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use gossiper_core::Instant;

use self::circling::Circling;
use self::clients::{Asked, Clients};
pub use self::config::RunConfig;
use self::experiment::Experiment;
pub(crate) use self::explain::EVIDENCE_FILE;
use self::explain::Transcript;
use self::flow::Flow;
use self::journal::Journal;
use self::losses::Losses;
use self::machine::Machine;
use self::message::{Kinds, Message};
pub use self::phases::Phase;
use self::phases::Phases;
use self::probes::Probes;
use self::remarks::ErrorReplies;
pub use self::results::{About, Files, Results, ValueLine};
use self::setup::Backlog;
use self::silence::Silences;
use crate::dialect::Dialect;
use crate::fault::{Event, FaultState};
use crate::history::History;
use crate::load::{Load, LoadError, Workload};
use crate::network::{Address, Network};
use crate::propagation::{Conditions, Propagation};
use crate::testbed::{self, Wire};
use crate::text;
use crate::traceback::Detector;
use crate::verdict::{Misconducts, Quote, Reason, What};

/// A client's time-out, as in Maelstrom.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time-out for `init`, as in Maelstrom.
const INIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The length of the quiet time, unless it is configured. Maelstrom always waits this long.
pub const QUIET: Duration = Duration::from_secs(10);
/// Bytes of nodes' messages in flight. With more, a node must be flooding the network.
const UNDER_WAY_BYTES_MAX: usize = 1 << 30;

/// A line of stderr is quoted up to this many characters.
const STDERR_LINE_CHARS_MAX: usize = 500;

/// An order for the host.
#[derive(Clone, Debug)]
pub enum Order {
    /// Start or restart the node.
    Start(usize),
    /// Write a line to the node's stdin.
    Write {
        /// The node.
        node: usize,
        /// When the line was due; `None` for probes, and for lines that have waited for a restart.
        due: Option<Instant>,
        /// The line, without a line end.
        line: Arc<[u8]>,
    },
    /// Kill the node, and drop lines that it has printed but the host hasn't passed on yet.
    Kill(usize),
    /// Stop the node's process, without notice.
    Pause(usize),
    /// Let it continue.
    Resume(usize),
    /// Tell the user what happened.
    Say(String),
}

/// Why a run ended early.
#[derive(Clone, Debug, PartialEq)]
enum Cut {
    /// The user interrupted it.
    Interrupted,
    /// A node ended by itself or can't go on. Says what happened.
    Crashed(Reason),
    /// The nodes made it impossible to go on. Says what happened.
    Stopped(Reason),
}

/// A run in progress.
pub struct Run {
    config: RunConfig,
    phase: Phase,
    phases: Phases,
    /// Unanswered requests of the set-up.
    awaited: usize,
    /// The input of each restarted node that isn't set up yet.
    backlogs: BTreeMap<usize, Backlog>,
    now: Instant,
    wire: Wire<Message>,
    faults: FaultState,
    /// The faults so far, with times since the start of the main phase.
    applied: Vec<Event>,
    load: Load,
    /// The state of a run for `gossiper compare`.
    experiment: Option<Experiment>,
    /// Which workers have an operation in flight, and how many.
    is_busy: Vec<bool>,
    /// Whether the node of each worker has been dead or paused during the worker's operation.
    is_interrupted: Vec<bool>,
    /// The interrupted operations that got no answer.
    excused: u64,
    busy: usize,
    /// Whether the load knows that the next operation has to wait for a free worker.
    is_load_told: bool,
    clients: Clients,
    probes: Probes,
    history: History,
    propagation: Propagation,
    losses: Losses,
    misconducts: Misconducts,
    journal: Journal,
    transcript: Transcript,
    kinds: Kinds,
    dialect: Dialect,
    kills: Vec<u32>,
    pauses: Vec<u32>,
    /// The number of operations that each node left unanswered without a fault.
    unanswered: Vec<u32>,
    silences: Silences,
    flow: Flow,
    circling: Circling,
    /// The bytes of the messages whose values were counted.
    counted_bytes: usize,
    errors: ErrorReplies,
    /// The bytes that each node has printed since its last line break.
    unfinished: Vec<Vec<u8>>,
    /// Watches the stderr of each node.
    stderr: Vec<Detector>,
    /// The node that wrote the run's first traceback.
    first_traceback: Option<usize>,
    under_way_bytes: usize,
    /// Nodes that the host still has to kill.
    voided: BTreeSet<usize>,
    cut: Option<Cut>,
    /// The node that ended the run early, unless its process has ended.
    blamed: Option<usize>,
    machine: Machine,
    orders: Vec<Order>,
    events: Vec<testbed::Event<Message>>,
}

impl Run {
    /// A run before its start. `journal` receives `net.jsonl`.
    ///
    /// # Errors
    ///
    /// If the load is invalid.
    ///
    /// # Panics
    ///
    /// If there are no nodes, or the plan of faults is for another number of nodes.
    pub fn new(config: RunConfig, journal: Box<dyn Write + Send>) -> Result<Self, LoadError> {
        let nodes = config.nodes.len();
        assert!(nodes > 0 && nodes == config.faults.nodes(), "{nodes} nodes");
        let mut run = Self {
            phase: Phase::SetUp,
            phases: Phases::default(),
            awaited: 0,
            backlogs: BTreeMap::new(),
            now: Instant::START,
            wire: Wire::new(Network::new(nodes, config.latency, config.seed)),
            faults: FaultState::new(config.faults.clone()),
            applied: Vec::new(),
            load: Load::new(config.load(), config.seed)?,
            experiment: None,
            is_busy: vec![false; config.concurrency],
            is_interrupted: vec![false; config.concurrency],
            excused: 0,
            busy: 0,
            is_load_told: false,
            clients: Clients::new(config.nodes.len(), config.concurrency),
            probes: Probes::new(nodes, config.probes && config.workload == Workload::Broadcast),
            history: History::new(config.nodes.clone()),
            propagation: Propagation::new(Conditions::new(
                nodes as u32,
                config.mean_latency(1.0, 0.0),
            )),
            losses: Losses::new(nodes),
            misconducts: Misconducts::default(),
            journal: Journal::new(config.nodes.clone(), journal),
            transcript: Transcript::new(nodes),
            kinds: Kinds::default(),
            dialect: Dialect::new(nodes),
            kills: vec![0; nodes],
            pauses: vec![0; nodes],
            unanswered: vec![0; nodes],
            silences: Silences::new(nodes),
            flow: Flow::new(nodes),
            circling: Circling::default(),
            counted_bytes: 0,
            errors: ErrorReplies::default(),
            unfinished: vec![Vec::new(); nodes],
            stderr: vec![Detector::default(); nodes],
            first_traceback: None,
            under_way_bytes: 0,
            voided: BTreeSet::new(),
            cut: None,
            blamed: None,
            machine: Machine::new(nodes),
            orders: Vec::new(),
            events: Vec::new(),
            config,
        };
        run.set_up();
        Ok(run)
    }

    /// The parameters of the run.
    pub fn config(&self) -> &RunConfig {
        &self.config
    }

    /// The current phase.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// When the main phase started; `None` before it.
    pub fn main_since(&self) -> Option<Instant> {
        self.phases.main
    }

    /// The operations so far.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Messages between nodes so far.
    pub fn messages(&self) -> u64 {
        self.journal.servers.messages
    }

    /// The nodes' mistakes so far.
    pub fn misconducts(&self) -> &Misconducts {
        &self.misconducts
    }

    /// The number of operations that each node left unanswered without a fault.
    pub fn unanswered(&self) -> &[u32] {
        &self.unanswered
    }

    /// Appends the host's next orders.
    pub fn take_orders(&mut self, orders: &mut Vec<Order>) {
        orders.append(&mut self.orders);
        self.voided.clear();
    }

    /// When to call [`Self::advance`] next; `None` when the run is over.
    pub fn next_event(&self) -> Option<Instant> {
        if self.phase == Phase::Over {
            return None;
        }
        self.next_operation().into_iter().chain(self.next_step()).min()
    }

    /// The next event that isn't the start of an operation.
    fn next_step(&self) -> Option<Instant> {
        let next = [
            self.wire.next_event(),
            self.next_fault(),
            self.clients.next_deadline(),
            self.probes.next_due(),
            self.circling.next_due(),
            self.next_drive(),
            self.next_release(),
            self.next_phase(),
        ];
        next.into_iter().flatten().min().filter(|_| self.phase != Phase::Over)
    }

    /// Lets everything happen that is due until `now`.
    ///
    /// # Panics
    ///
    /// This and the methods below panic if time goes backwards or a node doesn't exist.
    pub fn advance(&mut self, now: Instant) {
        assert!(now >= self.now, "time went back from {:?} to {now:?}", self.now);
        self.step_until(now);
        // An operation starts now, even if it was due earlier. Otherwise a late host would make
        // values seem older than they are.
        while self.next_operation().is_some_and(|at| at <= now) {
            self.begin_operation();
        }
        self.step_until(now);
    }

    /// A node has ended by itself with this `status`. The host must have passed on all lines that
    /// it printed. `stderr` has its last lines of stderr.
    pub fn on_exit(&mut self, now: Instant, node: usize, status: &str, stderr: &str) {
        self.advance(now);
        if self.phase == Phase::Over {
            return;
        }
        self.note(node, What::Exited { status: status.to_owned() });
        let name = &self.config.nodes[node];
        let mut cause = Reason::from(format!("{name} ended by itself ({status})."));
        quote_last_lines(&mut cause, stderr);
        self.end(Cut::Crashed(cause));
    }

    /// The host can't go on with a node. `cause` is a sentence.
    pub fn on_failure(&mut self, now: Instant, node: usize, cause: String) {
        self.advance(now);
        self.end_because_of(node, Cut::Stopped(cause.into()));
    }

    /// The node that ended the run early, unless its process has ended.
    pub fn blamed(&self) -> Option<usize> {
        self.blamed
    }

    /// The last lines of stderr of the [blamed](Self::blamed) node, once the run is over.
    pub fn on_last_lines(&mut self, stderr: &str) {
        if let Some(Cut::Crashed(cause) | Cut::Stopped(cause)) = &mut self.cut {
            quote_last_lines(cause, stderr);
        }
    }

    /// The user has interrupted the run.
    pub fn interrupt(&mut self, now: Instant) {
        self.advance(now);
        self.end(Cut::Interrupted);
    }

    fn end_because_of(&mut self, node: usize, cut: Cut) {
        if self.phase != Phase::Over {
            self.blamed = Some(node);
        }
        self.end(cut);
    }

    fn end(&mut self, cut: Cut) {
        if self.phase != Phase::Over {
            self.cut = Some(cut);
            self.enter(Phase::Over);
        }
    }

    /// Converts the host's time to the time since the start of the main phase.
    fn since_start(&self, at: Instant) -> Instant {
        let start = self.phases.main.unwrap_or(at);
        Instant(at.0.saturating_sub(start.0))
    }

    /// Plays the network, the faults, and everything else but the start of operations. Each event
    /// happens at its due time, even if the host is late.
    fn step_until(&mut self, now: Instant) {
        while let Some(at) = self.next_step().filter(|&at| at <= now) {
            self.now = self.now.max(at);
            self.step();
        }
        self.now = now;
    }

    fn step(&mut self) {
        if self.next_phase().is_some_and(|at| at <= self.now) {
            self.change_phase();
        }
        if self.next_fault().is_some_and(|at| at <= self.now) {
            self.apply_faults();
        }
        if self.circling.next_due().is_some_and(|at| at <= self.now) {
            self.on_trial_due();
        }
        if self.next_drive().is_some_and(|at| at <= self.now) {
            self.drive();
        }
        self.release_peers();
        self.move_messages();
        while let Some(request) = self.clients.expire(self.now) {
            self.on_expired(request);
        }
        while let Some((node, times)) = self.probes.take_due(self.now) {
            (0..times).for_each(|_| self.probe(node));
        }
    }

    fn probe(&mut self, node: usize) {
        if !self.faults.is_paused(node) {
            self.silences.on_request(node, false, self.now);
        }
        let prober = self.clients.prober();
        let request = self.request(prober, node, "read", "", Asked::Probe);
        // A probe doesn't pass through the network, where it would occupy the node's input thread.
        let id = self.wire.number();
        let line = self.line(id, Address::Client(prober), node, &request);
        self.write_or_hold(node, Address::Client(prober), None, line);
    }

    fn note(&mut self, node: usize, what: What) {
        if let Some(first) = self.misconducts.note(&self.config.nodes[node], what) {
            self.orders.push(Order::Say(first.to_string()));
        }
    }
}

/// Only the current state; the rest is in the results.
impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (phase, now, cut) = (self.phase, self.now, &self.cut);
        f.debug_struct("Run").field("phase", &phase).field("now", &now).field("cut", cut).finish()
    }
}

/// Adds a node's last lines of stderr to a reason about that node.
fn quote_last_lines(reason: &mut Reason, stderr: &str) {
    let lines = stderr.trim_end().lines().map(|line| text::cut(line, STDERR_LINE_CHARS_MAX));
    let quote =
        Quote { introduction: Some("Its last lines of stderr:".into()), lines: lines.collect() };
    if quote.lines.is_empty() {
        reason.text.push_str(" It wrote nothing to stderr.");
    } else {
        reason.quote = Some(quote);
    }
}
