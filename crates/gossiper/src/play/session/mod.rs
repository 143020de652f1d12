//! Carries out commands, and reports events.
//!
//! Commands come in three [lanes](Lane). A command may wait for a [`goal`], and then holds up
//! only its own lane, so a click in the page works while the prompt waits for a value.

mod actions;
mod clock;
mod events;
mod goal;
mod table;
mod transcript;
mod watch;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, TryRecvError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use clap::ValueEnum as _;
use gossiper_core::Instant;
use gossiper_lab::live::{Cluster, ClusterConfig};
use gossiper_lab::recording::{Event, Head, Recording};
use gossiper_lab::text;
use gossiper_lab::topology::Topology;
use serde::Serialize;

use self::events::Told;
use self::goal::Wait;
use self::transcript::Transcript;
use self::watch::Watch;
use super::command::{Command, Names};
use super::journal::Journal;
use super::shape::Shape;
use super::story::Story;
use super::{PlayArgs, node_command, replay};
use crate::exit::{self, Failure, bad, crash};
use crate::flags::StrategyArg;

/// The recording keeps this many characters of each printed line.
const SAID_CHARS_MAX: usize = 1000;

/// A line of the prompt or a script, or why it can't be read.
pub(super) type Line = Result<String, String>;

/// A command of the page, and the way back for its error.
pub(super) type Click = (String, Sender<Result<(), String>>);

/// Prints lines.
pub(super) type Print = Box<dyn FnMut(&str) + Send>;

/// Where commands come from.
pub(super) struct Inputs<'a> {
    pub(super) lines: Receiver<Line>,
    pub(super) clicks: Receiver<Click>,
    /// Cancels the current command and all later ones.
    pub(super) is_stopped: &'a AtomicBool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Lane {
    /// The prompt, or the script on stdin. Only these commands may name a file.
    Console,
    /// An experiment, or the script of a recording.
    Experiment,
    /// Clicks, which never wait for each other.
    Page,
}

/// The part of a session that the page can see.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) journal: Journal,
    pub(super) status: Status,
    transcript: Transcript,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Status {
    /// The strategy of gossiper's own nodes; `None` for another program.
    strategy: Option<String>,
    topology: String,
    /// The file of the program that has changed since the nodes started.
    changed: Option<String>,
    /// Whether the nodes are being set up.
    starting: bool,
    /// Why the nodes run in real time; `None` if their timers can be frozen.
    why_real: Option<String>,
    /// Why the opened recording can't be replayed.
    no_replay: Option<String>,
}

impl Shared {
    pub(super) fn lock(shared: &Mutex<Self>) -> MutexGuard<'_, Self> {
        shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The whole session as a script, with the trace since the last restart.
    pub(super) fn recording(&self) -> Recording {
        self.journal.recording(self.transcript.script())
    }
}

pub(super) struct Session<'a> {
    args: &'a PlayArgs,
    names: Names,
    shape: Shape,
    /// `None` for another program than gossiper's own.
    strategy: Option<StrategyArg>,
    cluster: Cluster,
    /// Why the nodes run in real time; `None` if their time is virtual.
    why_real: Option<String>,
    /// The lines that a script has had in virtual time. They run again if a node escapes.
    script: VecDeque<Line>,
    lines_taken: usize,
    story: Story,
    shared: Arc<Mutex<Shared>>,
    watch: Watch,
    /// The script of the opened recording, or why there is none to replay.
    replay: Result<Vec<String>, String>,
    /// The remaining lines of the experiment, and the lane that has started it.
    experiment: (VecDeque<String>, Lane),
    /// While nodes are being set up, all lanes wait, at most until this time.
    ready_by: Option<Instant>,
    /// Whether the set-up is that of a new cluster.
    is_new: bool,
    waits: Vec<Wait>,
    /// The user's unanswered requests. Their answers are printed.
    asked: BTreeSet<u64>,
    /// Nodes that are being asked for their values by the session.
    looks: BTreeMap<usize, u64>,
    /// When each node was last asked.
    looked: BTreeMap<usize, Instant>,
    /// When each node last got a line from a peer or from the user.
    heard: BTreeMap<usize, Instant>,
    /// The tracebacks that have been printed.
    told: Told,
    print: Print,
    is_tracing: bool,
    /// Messages whose fate is printed even without `trace`.
    followed: BTreeSet<u64>,
    /// Whether commands come from a script. Then they are printed, and the first failure ends the
    /// script.
    is_script: bool,
    /// The exit code of a script if the current command fails.
    failure_code: u8,
}

impl<'a> Session<'a> {
    pub(super) fn start(
        args: &'a PlayArgs,
        names: Names,
        opened: Option<&Recording>,
        is_script: bool,
        print: Print,
    ) -> Result<Self, Failure> {
        let config = ClusterConfig {
            nodes: names.nodes(),
            command: node_command(args, args.strategy).map_err(bad)?,
            // The links are given separately.
            topology: Topology::default(),
            latency: args.latency,
            seed: args.seed(),
        };
        let links = args.topology.links(&config.nodes).map_err(bad)?;
        let watch = Watch::new(if args.is_own() { &[] } else { &config.command });
        let (host, why_real) =
            clock::host(args, &config.command, opened.and_then(|it| it.head.clock))?;
        let strategy = args.is_own().then_some(args.strategy);
        let title = title(&config.command, strategy);
        let cluster = Cluster::start(config, host, links, title).map_err(crash)?;
        let journal = Journal::new(cluster.head());
        let shared =
            Shared { journal, status: Status::default(), transcript: Transcript::new(args) };
        let mut session = Self {
            args,
            names,
            shape: args.topology.clone(),
            strategy,
            story: Story::new(&cluster, strategy),
            cluster,
            why_real,
            script: VecDeque::new(),
            lines_taken: 0,
            shared: Arc::new(Mutex::new(shared)),
            watch,
            replay: replay(args, opened),
            experiment: (VecDeque::new(), Lane::Page),
            ready_by: None,
            is_new: true,
            waits: Vec::new(),
            asked: BTreeSet::new(),
            looks: BTreeMap::new(),
            looked: BTreeMap::new(),
            heard: BTreeMap::new(),
            told: Told::default(),
            print,
            is_tracing: false,
            followed: BTreeSet::new(),
            is_script,
            failure_code: exit::FAILED,
        };
        session.await_set_up();
        session.publish();
        Ok(session)
    }

    pub(super) fn shared(&self) -> &Arc<Mutex<Shared>> {
        &self.shared
    }

    /// Runs commands until there are none left, or one of a script fails. Returns the exit code.
    /// With the page, the session outlasts its script.
    pub(super) fn run(self, inputs: &Inputs<'_>) -> Result<u8, Failure> {
        self.run_with(inputs, || {})
    }

    /// Like [`Self::run`], and calls `serve` before each step.
    pub(super) fn run_with(
        mut self,
        inputs: &Inputs<'_>,
        mut serve: impl FnMut(),
    ) -> Result<u8, Failure> {
        let outlasts = self.is_script && self.args.web;
        let mut has_lines = true;
        loop {
            serve();
            if inputs.is_stopped.swap(false, Ordering::Relaxed) {
                self.ready_by = None;
                self.waits.clear();
                self.experiment.0.clear();
                while inputs.lines.try_recv().is_ok() {}
            }
            let next =
                (has_lines && self.is_free(Lane::Console)).then(|| self.next_line(&inputs.lines));
            let done = match next {
                Some(Ok(line)) => {
                    let number = self.lines_taken;
                    match line.and_then(|line| Ok((self.names.parse(&line)?, line))) {
                        Ok((Some(Command::Quit), _)) => break,
                        Ok((Some(command), line)) => self.begin(Lane::Console, &line, command),
                        Ok((None, _)) => Ok(()),
                        Err(why) if !self.is_script => Err(why),
                        Err(why) if outlasts => Err(format!("line {number}: {why}")),
                        Err(why) => return Err(bad(format!("line {number}: {why}"))),
                    }
                }
                Some(Err(TryRecvError::Disconnected)) if !outlasts => break,
                _ => match self.take_other_lanes(&inputs.clicks) {
                    Ok(()) => self.turn().or_else(|error| self.fall_back(error).map(Ok))?,
                    failed => failed,
                },
            };
            if let Err(why) = done {
                self.fail(&why);
                if self.is_script && !outlasts {
                    return Ok(self.failure_code);
                }
                if self.is_console(Lane::Experiment) {
                    self.experiment.0.clear();
                }
                has_lines &= !outlasts;
            }
        }
        self.tell_tracebacks(true);
        Ok(0)
    }

    fn next_line(&mut self, lines: &Receiver<Line>) -> Result<Line, TryRecvError> {
        let again = self.why_real.as_ref().and_then(|_| self.script.pop_front());
        let line = again.map_or_else(|| lines.try_recv(), Ok)?;
        if self.is_script && self.why_real.is_none() {
            self.script.push_back(line.clone());
        }
        self.lines_taken += 1;
        Ok(line)
    }

    /// Whether a lane can begin its next command.
    fn is_free(&self, lane: Lane) -> bool {
        let is_waiting = |lane| self.waits.iter().any(|wait| wait.lane == lane);
        let (lines, owner) = &self.experiment;
        let awaits_experiment =
            *owner == lane && (!lines.is_empty() || is_waiting(Lane::Experiment));
        self.ready_by.is_none() && (lane == Lane::Page || !is_waiting(lane) && !awaits_experiment)
    }

    /// Whether a failure in a lane is the console's. A script fails with its experiment.
    fn is_console(&self, lane: Lane) -> bool {
        lane == Lane::Console
            || lane == Lane::Experiment && self.is_script && self.experiment.1 == Lane::Console
    }

    /// Begins the commands of the page and the experiment. The error ends a script.
    fn take_other_lanes(&mut self, clicks: &Receiver<Click>) -> Result<(), String> {
        if self.is_free(Lane::Page)
            && let Ok((line, reply)) = clicks.try_recv()
        {
            let done = self.begin_line(Lane::Page, &line);
            if let Err(why) = &done {
                self.log(why);
            }
            // The page may have been closed.
            let _ = reply.send(done);
        }
        while self.is_free(Lane::Experiment)
            && let Some(line) = self.experiment.0.pop_front()
        {
            if let Some(caption) = line.strip_prefix("# ") {
                (self.print)(&line);
                self.cluster.record(Event::Note { text: caption.into() });
            } else if let Err(why) = self.begin_line(Lane::Experiment, &line) {
                if self.is_console(Lane::Experiment) {
                    return Err(why);
                }
                self.fail(&why);
            }
        }
        Ok(())
    }

    fn begin_line(&mut self, lane: Lane, line: &str) -> Result<(), String> {
        let command = self.names.parse(line).inspect_err(|_| self.log_command(line))?;
        command.map_or(Ok(()), |command| self.begin(lane, line, command))
    }

    fn nodes(&self) -> usize {
        self.cluster.config().nodes.len()
    }

    /// Prints a text, and shows it in the page.
    fn say(&mut self, text: &str) {
        (self.print)(text);
        self.log(text);
    }

    /// Shows a text in the page's log.
    fn log(&mut self, text: &str) {
        let lines = text.lines().take(100).map(|line| text::cut(line, SAID_CHARS_MAX));
        self.cluster.record(Event::Said { text: lines.collect::<Vec<_>>().join("\n") });
    }

    /// Reports a failure, after any traceback that may explain it.
    fn fail(&mut self, why: &str) {
        self.tell_tracebacks(true);
        self.say(why);
    }
}

/// The name of the program in its recording.
fn title(command: &[String], strategy: Option<StrategyArg>) -> String {
    match strategy.and_then(|strategy| strategy.to_possible_value()) {
        Some(strategy) => format!("{}{}", Head::OWN_PROGRAM, strategy.get_name()),
        None => crate::program::shown(command),
    }
}
