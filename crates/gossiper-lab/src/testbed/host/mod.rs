//! Starts and ends nodes, and carries their lines. `real` and `lockstep` let time pass.

mod lockstep;
mod real;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant as WallClock};

use gossiper_core::Instant;

use super::log::Log;
use super::node::{Node, Outputs, READ_BYTES_MAX};
use super::observations::Observations;
use super::os::{self, ExitStatus, Guard, Pipe, Strays};
use super::{Clock, Error, Forecast, Program, system};

/// Bytes that may wait for a node that doesn't read its stdin.
const WAITING_BYTES_MAX: usize = 256 << 20;
/// This many reads empty any pipe, because Linux limits pipes to 1 MiB.
const DRAIN_READS_MAX: usize = (1 << 20) / READ_BYTES_MAX + 1;
/// The real time that nodes get to exit. A node that keeps polling its closed stdin hardly moves a virtual clock.
const EXIT_TIME_MAX: Duration = Duration::from_secs(2);

/// See [`Host::wait_with`].
type Forecaster<'a> = &'a mut dyn FnMut(usize, Instant, Instant) -> Option<Forecast>;

/// An event of a node's process, such as a printed line or its exit.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Output {
    /// It has printed this line, which has no line end.
    Line(Arc<[u8]>),
    /// It has printed a part of a line, which [`Host::unfinished_line`] has.
    Unfinished,
    /// It is printing a line that is longer than the protocol allows. This is the beginning, and
    /// the rest is skipped.
    TooLong(Arc<[u8]>),
    /// It has written this line to stderr.
    Stderr(String),
    /// It doesn't read its stdin, and too much waits for it. The sentence follows the node's name.
    Clogged(String),
    /// It has ended by itself, with a status such as `exit code 1`. This is its last output.
    Ended(String),
}

/// The place of one node, through all its starts.
#[derive(Debug, Default)]
struct Slot {
    node: Option<Node>,
    /// The turn in which the node is running ahead.
    turn: Option<lockstep::Turn>,
    starts: u64,
    /// The last lines of stderr of the node that ran here before.
    last_lines: String,
    /// How that node has ended, if it has exited by itself.
    exit: Option<ExitStatus>,
    /// The reports of the node that has started last.
    observations: Observations,
}

/// Copies of a program, by index, and their clock.
///
/// One thread does everything, and never blocks on a node. Nodes move only during [`Self::wait`] if
/// their time is virtual. Operations on a node that is down do nothing. No node outlives the host,
/// even if the host's process is killed.
#[derive(Debug)]
pub struct Host {
    program: Program,
    seed: u64,
    is_raw: bool,
    slots: Vec<Slot>,
    strays: Strays,
    guard: Guard,
    poller: os::Poller,
    /// Pipes that may have more to read.
    readable: BTreeSet<(usize, Pipe)>,
    /// Nodes for which bytes wait.
    writable: BTreeSet<usize>,
    outputs: Outputs,
    buffer: Vec<u8>,
    started: WallClock,
    /// When to look next for processes that have ended.
    next_reap: Instant,
    /// The time of the nodes, unless their clock is real.
    virtual_now: Instant,
    /// How far a paced clock is behind real time, because it was frozen.
    lag: Duration,
    is_frozen: bool,
    turns: u64,
}

impl Host {
    /// A host for this many nodes, which are all down. The seed fixes their random choices, unless
    /// their clock is real.
    ///
    /// # Errors
    ///
    /// If the system refuses the files or the helper process that the host needs.
    pub fn new(program: Program, nodes: usize, seed: u64) -> Result<Self, Error> {
        let mut host = Self {
            program,
            seed,
            is_raw: false,
            slots: Vec::new(),
            strays: Strays::default(),
            guard: Guard::start().map_err(system("start /bin/sh, which guards the nodes"))?,
            poller: os::Poller::new().map_err(system("wait for pipes"))?,
            readable: BTreeSet::new(),
            writable: BTreeSet::new(),
            outputs: Outputs::new(),
            buffer: vec![0; READ_BYTES_MAX],
            started: WallClock::now(),
            next_reap: Instant::START,
            virtual_now: Instant::START,
            lag: Duration::ZERO,
            is_frozen: false,
            turns: 0,
        };
        host.reset(nodes)?;
        Ok(host)
    }

    /// Declares that this process starts no other children while the host lives. The host then also
    /// ends processes that have left a node's process group.
    pub fn own_children(&mut self) {
        self.strays = Strays::adopt();
    }

    /// Leaves to the owner what the protocol would decide, for nodes that start from now on: a line
    /// keeps its carriage return and may be four times as long, and a node is up until its process
    /// has exited and both of its output pipes are closed.
    pub(crate) fn keep_raw(&mut self) {
        self.is_raw = true;
    }

    /// Kills all nodes, drops their output, and makes room for this many. Time goes on.
    ///
    /// # Errors
    ///
    /// If the system doesn't allow enough open files.
    pub fn reset(&mut self, nodes: usize) -> Result<(), Error> {
        os::allow_files_for(nodes)?;
        (0..self.slots.len()).for_each(|place| self.kill(place));
        self.slots.resize_with(nodes, Slot::default);
        self.outputs.clear();
        self.readable.clear();
        self.writable.clear();
        self.freeze(false);
        Ok(())
    }

    /// The program.
    pub fn program(&self) -> &Program {
        &self.program
    }

    /// Sets the program for nodes that start from now on. Its clock may differ only between real
    /// and paced, and only right before [`Self::reset`].
    pub fn set_program(&mut self, program: Program) {
        self.program = program;
    }

    /// The time since the host was made. It goes on while a paced clock is frozen.
    pub fn now(&self) -> Instant {
        match self.program.clock() {
            Clock::Virtual => self.virtual_now,
            Clock::Real | Clock::Paced => Instant::START + self.started.elapsed(),
        }
    }

    /// Starts a node, in place of any that runs there. Its stderr is appended to the file `log`.
    ///
    /// # Errors
    ///
    /// If the program can't be started.
    pub fn start(&mut self, place: usize, log: Option<&Path>) -> Result<(), Error> {
        self.kill(place);
        let is_real = self.program.clock() == Clock::Real;
        let node = Log::open(log).and_then(|log| {
            let mut started = self.program.start()?;
            // Waking up for each line of a turn would double the cost of the turn.
            self.poller.watch(place, &mut started, is_real)?;
            Ok(Node::new(place, started, log, self.is_raw))
        });
        let program = self.program.command().first().cloned().unwrap_or_default();
        let mut node = node.map_err(|error| Error::Start { program, error })?;
        self.guard.watch(node.child.id());
        self.slots[place].starts += 1;
        self.slots[place].exit = None;
        self.slots[place].observations = Observations::default();
        if !is_real {
            self.enroll(place, &mut node);
        }
        self.slots[place].node = Some(node);
        Ok(())
    }

    /// Kills a node without notice. Of its output that hasn't been taken, only stderr is kept.
    pub fn kill(&mut self, place: usize) {
        self.drain(place, Pipe::Stderr);
        self.remove(place);
        self.outputs.retain(|(of, output)| *of != place || matches!(output, Output::Stderr(_)));
    }

    /// Stops a node without notice, or lets it continue. Its clock goes on.
    pub fn pause(&mut self, place: usize, is_paused: bool) {
        match &mut self.slots[place].node {
            Some(Node { turns: Some(turns), .. }) => turns.is_paused = is_paused,
            Some(node) => node.child.pause(is_paused),
            None => {}
        }
    }

    /// Whether the node is running, or paused.
    pub fn is_up(&self, place: usize) -> bool {
        self.slots[place].node.is_some()
    }

    /// Whether the node can still print.
    pub(crate) fn has_stdout(&self, place: usize) -> bool {
        self.slots[place].node.as_ref().is_some_and(|node| node.closed.is_none())
    }

    /// The status of a node that has exited by itself.
    pub(crate) fn exit_status(&self, place: usize) -> Option<ExitStatus> {
        let slot = &self.slots[place];
        slot.node.as_ref().map_or(slot.exit, |node| node.child.status())
    }

    /// The reports of a node in virtual time about its program, even if the node is down.
    pub(crate) fn observations(&mut self, place: usize) -> &mut Observations {
        &mut self.slots[place].observations
    }

    /// Queues a line, without its line end, until the next [`Self::flush`] or [`Self::wait`].
    pub fn write(&mut self, place: usize, line: &[u8]) {
        match &mut self.slots[place].node {
            Some(Node { turns: Some(turns), .. }) => turns.push(line),
            Some(node) => node.stdin.push(&[line, b"\n"]),
            None => return,
        }
        self.writable.insert(place);
    }

    /// Keeps lines in reserve, in place of the earlier reserve. The node gets one whenever its input
    /// pauses for 7 ms, even if the calling thread is waiting for a CPU. Virtual time has no such
    /// pauses, and ignores the reserve.
    pub fn reserve(&mut self, place: usize, lines: Vec<Arc<[u8]>>) {
        if let Some(Node { turns: None, stdin, .. }) = &self.slots[place].node {
            stdin.reserve(lines);
        }
    }

    /// Closes a node's stdin after the queued lines.
    pub fn close_stdin(&mut self, place: usize) {
        match &mut self.slots[place].node {
            Some(Node { turns: Some(turns), .. }) => turns.close(),
            Some(node) => node.stdin.close(),
            None => return,
        }
        self.writable.insert(place);
    }

    /// Writes as much as the nodes read.
    pub fn flush(&mut self) {
        while let Some(place) = self.writable.pop_first() {
            let Some(Node { turns, stdin, .. }) = &self.slots[place].node else { continue };
            if turns.as_ref().map_or_else(|| stdin.flush(), |it| it.waiting_bytes)
                > WAITING_BYTES_MAX
            {
                let mib = WAITING_BYTES_MAX >> 20;
                let cause = format!("does not read its stdin: more than {mib} MiB wait for it.");
                self.outputs.push_back((place, Output::Clogged(cause)));
            }
        }
    }

    /// Lets the nodes run until one has output, or at most until this time. It may return earlier,
    /// so call it in a loop, and [take](Self::take) the output after each call.
    ///
    /// # Errors
    ///
    /// If a node escapes from virtual time, or the system can't wait for pipes. The nodes are of no
    /// use afterwards.
    pub fn wait(&mut self, until: Instant) -> Result<(), Error> {
        self.wait_with(until, &mut |_, _, _| None)
    }

    /// Like [`Self::wait`]. At the beginning of each turn in virtual time, the host asks for a forecast,
    /// with the node's index, the time, and the time of the node's next timer.
    ///
    /// # Errors
    ///
    /// As for [`Self::wait`].
    pub fn wait_with(&mut self, until: Instant, forecast: Forecaster<'_>) -> Result<(), Error> {
        self.wait_unless(&AtomicBool::new(false), until, forecast)
    }

    /// Like [`Self::wait_with`], but an interrupt also ends a long turn in virtual time. The nodes are of no use afterwards.
    pub(crate) fn wait_unless(
        &mut self,
        is_interrupted: &AtomicBool,
        until: Instant,
        forecast: Forecaster<'_>,
    ) -> Result<(), Error> {
        self.flush();
        let until = if self.outputs.is_empty() { until } else { self.now() };
        match self.program.clock() {
            Clock::Real => Ok(self.wait_for_pipes(until)?),
            Clock::Virtual => self.jump(until, forecast, is_interrupted),
            Clock::Paced => self.keep_pace(until, is_interrupted),
        }
    }

    /// Lets the nodes run for some time, and passes on their output.
    pub(crate) fn run_for(
        &mut self,
        time: Duration,
        mut on_output: impl FnMut(usize, Output),
    ) -> Result<(), Error> {
        let end = self.now() + time;
        while self.now() < end {
            self.wait(end)?;
            self.outputs.drain(..).for_each(|(place, output)| on_output(place, output));
        }
        Ok(())
    }

    /// Closes the stdin of these nodes, and kills those that are still up after `grace` on their clock. In virtual time, an
    /// interrupt kills them at once. Passes on their stderr. The run must be over, because not even an escape matters here.
    pub(crate) fn await_exit(
        &mut self,
        places: Range<usize>,
        grace: Duration,
        is_interrupted: &AtomicBool,
        mut on_stderr: impl FnMut(usize, String),
    ) {
        places.clone().for_each(|place| self.close_stdin(place));
        let (deadline, started) = (self.now() + grace, WallClock::now());
        while places.clone().any(|place| self.is_up(place)) {
            let is_real = self.program.clock() == Clock::Real;
            if self.now() >= deadline
                || started.elapsed() >= EXIT_TIME_MAX
                || !is_real && is_interrupted.load(Ordering::Relaxed)
                || self.wait_unless(is_interrupted, deadline, &mut |_, _, _| None).is_err()
            {
                places.clone().for_each(|place| self.kill(place));
            }
            for (place, output) in self.outputs.drain(..) {
                if let (Output::Stderr(line), true) = (output, places.contains(&place)) {
                    on_stderr(place, line);
                }
            }
        }
    }

    /// The oldest output that hasn't been taken, with the index of its node.
    pub fn take(&mut self) -> Option<(usize, Output)> {
        self.outputs.pop_front()
    }

    /// The bytes that a node has printed since its last line break.
    pub fn unfinished_line(&self, place: usize) -> &[u8] {
        self.slots[place].node.as_ref().map_or(&[], |node| &node.unfinished)
    }

    /// Turns all that a node has written to stderr into output, without waiting.
    pub(crate) fn drain_stderr(&mut self, place: usize) {
        self.drain(place, Pipe::Stderr);
    }

    /// The last lines of stderr since a node's last start, even if it is down. Lines that were
    /// still in the pipe also become output.
    pub fn last_lines(&mut self, place: usize) -> String {
        self.drain(place, Pipe::Stderr);
        let slot = &self.slots[place];
        slot.node.as_ref().map_or_else(|| slot.last_lines.clone(), |node| node.log.last_lines())
    }

    /// How much of its time a node has spent waiting for a CPU, as far as the system tells.
    pub fn starved(&self, place: usize) -> Duration {
        let node = self.slots[place].node.as_ref().filter(|node| node.turns.is_none());
        node.and_then(|node| os::usage(node.child.id())).map_or(Duration::ZERO, |it| it.starved)
    }

    /// The CPU time of a node and of all its children so far, and whether any of them wants to run now.
    pub(crate) fn activity(&self, place: usize) -> Option<(Duration, bool)> {
        let usage = os::usage(self.slots[place].node.as_ref()?.child.id())?;
        Some((usage.cpu + usage.reaped_cpu, !usage.is_blocked))
    }

    /// The bytes of memory that a node occupies, as far as the system tells.
    pub fn memory(&self, place: usize) -> u64 {
        let Some(node) = &self.slots[place].node else { return 0 };
        match self.program.is_supervised() {
            true => os::memory_below(node.child.id()).iter().sum(),
            false => os::memory(node.child.id()).unwrap_or(0),
        }
    }

    /// Reads once from a pipe in real time. Returns whether it may have more.
    fn read(&mut self, place: usize, pipe: Pipe) -> bool {
        let now = self.now();
        let Some(node @ Node { turns: None, .. }) = &mut self.slots[place].node else {
            return false;
        };
        let bytes = node.read(pipe, &mut self.buffer);
        match bytes {
            Some(bytes) => node.split(pipe, bytes, &mut self.outputs),
            None if pipe == Pipe::Stdout => {
                node.on_closed(now, &mut self.outputs);
                self.next_reap = now;
            }
            None => node.is_stderr_closed = true,
        }
        bytes.is_some_and(|bytes| !bytes.is_empty())
    }

    /// Empties a pipe. The number of reads is limited, because a process may go on writing.
    fn drain(&mut self, place: usize, pipe: Pipe) {
        let _ = (0..DRAIN_READS_MAX).all(|_| self.read(place, pipe));
    }

    /// Reports a node that has ended by itself, after all that it has written.
    fn on_ended(&mut self, place: usize, status: String) {
        if let Some(node) = &mut self.slots[place].node {
            node.log.finish(|line| self.outputs.push_back((place, Output::Stderr(line.into()))));
        }
        self.remove(place);
        self.outputs.push_back((place, Output::Ended(status)));
    }

    /// Ends a node's process, and all processes that it has started.
    fn remove(&mut self, place: usize) {
        let Some(mut node) = self.slots[place].node.take() else { return };
        self.slots[place].turn = None;
        let descendants = self.strays.of(node.child.id());
        node.child.kill();
        self.strays.end(&descendants);
        self.guard.forget(node.child.id());
        self.slots[place].last_lines = node.log.last_lines();
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        (0..self.slots.len()).for_each(|place| self.remove(place));
    }
}
