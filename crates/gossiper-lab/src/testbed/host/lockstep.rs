//! Lets virtual time pass: gives the nodes their turns.
//!
//! All nodes that are due at one moment run at once, on any number of cores. Their output is passed
//! on when the last of them is idle, in the order of the nodes. So the machine's speed changes
//! nothing in a run. Only the watchdog looks at real time, and it can only report an escape.
//!
//! A node that runs ahead works on another core while the host goes on. Its output is held back until
//! the host's clock gets there. If its turn has a later start, the host doesn't even wait for the first line.

use std::mem::take;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant as WallClock, SystemTime};

use gossiper_core::Instant;

use super::{Clock, Error, Forecaster, Host, Node, Pipe, READ_BYTES_MAX, os, system};
use crate::seed::Stream;
use crate::testbed::Escape;
use crate::testbed::stacks::Stacks;
use crate::testbed::turns::{Printed, Turns};

/// A node needs up to this long to start, by the seed, so that the nodes' timers don't coincide, and
/// `random.seed(time.time())` gives each node choices of its own.
const START_US_MAX: u64 = 20_000;
/// The nodes' wall clock at the start of a virtual run: 2027-01-15, 08:00 UTC.
const EPOCH: Duration = Duration::from_secs(1_800_000_000);
/// How often stdout is emptied during a turn. A node blocks while that pipe is full.
const SWEEP_INTERVAL: Duration = Duration::from_millis(2);
/// The output of one turn. It is four times the longest line.
const TURN_BYTES_MAX: usize = 64 << 20;
/// How often the watchdog looks at a node whose turn goes on.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// The CPU time of one turn.
const TURN_CPU_MAX: Duration = Duration::from_secs(2);
/// A node is stuck if it is blocked at this many looks in a row. If the system doesn't report the
/// state of a process, a turn may last for the larger number of looks.
const BLOCKED_LOOKS_MAX: u32 = 6;
const BLIND_LOOKS_MAX: u32 = 40;

/// One node's turn in progress.
#[derive(Debug, Default)]
pub(super) struct Turn {
    place: usize,
    stdout: Vec<u8>,
    stderr: Vec<u8>,
    is_over: bool,
    /// Whether the host has all output of the present moment.
    is_enough: bool,
    /// The node's CPU time at the watchdog's first and last look.
    cpu: Option<(Duration, Duration)>,
    idle_looks: u32,
}

impl Host {
    /// Stops the nodes' time under a paced clock, or lets it go on. The nodes still handle lines.
    pub fn freeze(&mut self, is_frozen: bool) {
        self.follow_real_time();
        self.is_frozen = is_frozen && self.program.clock() == Clock::Paced;
    }

    /// Whether the nodes' time stands still.
    pub fn is_frozen(&self) -> bool {
        self.is_frozen
    }

    /// Until when a node does nothing, unless it gets a line. That is known only in virtual time, and
    /// only if the node has last handled a single line without looking at its clock. So its answer to
    /// that line stays current until then, and needn't be asked for again.
    pub fn idle_until(&self, place: usize) -> Option<Instant> {
        self.slots[place].node.as_ref()?.turns.as_ref()?.idle_until()
    }

    /// The turns that the nodes have had. Unlike CPU time, this measure of a run's cost repeats.
    pub fn turns(&self) -> u64 {
        self.turns
    }

    /// Where the threads of a supervised node wait. The question changes nothing in the run. A node that is down, or
    /// is running ahead, has no stacks.
    pub(crate) fn stacks(&mut self, place: usize) -> Option<Stacks> {
        let slot = &mut self.slots[place];
        let node =
            slot.node.as_mut().filter(|_| slot.turn.is_none() && self.program.is_supervised())?;
        node.stdin.push(&[b"stacks\n"]);
        let mut answer = Vec::new();
        // The node doesn't run, and the supervisor's work is bounded. So this wait needs no watchdog.
        while !answer.ends_with(b"\n") {
            node.stdin.flush();
            self.poller.wait(SWEEP_INTERVAL).ok()?.for_each(drop);
            collect(node, Pipe::Stderr, &mut self.buffer, &mut answer)
                .ok()
                .filter(|&is_open| is_open)?;
        }
        let stacks = serde_json::from_slice(answer.strip_prefix(b"\0gossiper:stacks ")?).ok()?;
        Some(Stacks { now: self.virtual_now - Instant::START, ..stacks })
    }

    /// Gives a new node its settings, and the time of its first turn.
    pub(super) fn enroll(&self, place: usize, node: &mut Node) {
        let mut chance = Stream::new(self.seed, "nodes");
        chance.seek(place as u64, self.slots[place].starts);
        let (epoch, start_us) = match self.program.clock() {
            Clock::Virtual => (EPOCH, 1 + chance.below(START_US_MAX)),
            _ => {
                let today = SystemTime::UNIX_EPOCH.elapsed().unwrap_or(EPOCH);
                (today.saturating_sub(self.started.elapsed()), 0)
            }
        };
        let [races, observed] = [self.program.has_races, self.program.is_observed].map(u8::from);
        let focus = self.program.focus.iter().map(|it| format!(" {} {}", it.start, it.end));
        let (seed, epoch, focus) = (chance.next_u64(), epoch.as_nanos(), String::from_iter(focus));
        let settings = format!("{seed} {epoch} {races} {observed}{focus}\n");
        node.stdin.push(&[settings.as_bytes()]);
        node.turns = Some(Turns::new(self.virtual_now + Duration::from_micros(start_us)));
    }

    /// Moves a virtual clock to the next turn, or to `until`.
    pub(super) fn jump(
        &mut self,
        until: Instant,
        forecast: Forecaster<'_>,
        stop: &AtomicBool,
    ) -> Result<(), Error> {
        // A turn at `until` waits for the next call, so that it gets the owner's lines of that moment.
        let due = self.next_turn().filter(|&due| due < until || due <= self.virtual_now);
        self.virtual_now = self.virtual_now.max(due.unwrap_or(until));
        due.map_or(Ok(()), |_| self.play_turns(forecast, stop))
    }

    /// Sleeps until the next turn under a paced clock, or until `until`.
    pub(super) fn keep_pace(&mut self, until: Instant, stop: &AtomicBool) -> Result<(), Error> {
        self.follow_real_time();
        let due = self.next_turn().filter(|&due| !self.is_frozen || due <= self.virtual_now);
        thread::sleep(due.map_or(until, |due| until.min(due + self.lag)) - self.now());
        self.follow_real_time();
        self.play_turns(&mut |_, _, _| None, stop)
    }

    fn follow_real_time(&mut self) {
        match self.program.clock() {
            Clock::Paced if self.is_frozen => self.lag = self.now() - self.virtual_now,
            Clock::Paced => self.virtual_now = Instant::START + (self.started.elapsed() - self.lag),
            Clock::Real | Clock::Virtual => {}
        }
    }

    fn next_turn(&self) -> Option<Instant> {
        self.slots.iter().filter_map(|slot| slot.node.as_ref()?.turns.as_ref()?.due()).min()
    }

    /// Plays the turns that are due, and passes on the output of this moment.
    fn play_turns(&mut self, forecast: Forecaster<'_>, stop: &AtomicBool) -> Result<(), Error> {
        let (now, mut due, mut turns) = (self.virtual_now, Vec::new(), Vec::new());
        for (place, slot) in self.slots.iter_mut().enumerate() {
            let Some(Node { turns: Some(state), stdin, .. }) = &mut slot.node else { continue };
            if state.due().is_none_or(|due| due > now) {
                continue;
            }
            if state.has_output() {
                due.push(place);
                continue;
            }
            if let Some(mut turn) = slot.turn.take() {
                // The poller has reported this node's pipes while the host was waiting for others.
                turn.serve(slot.node.as_mut().expect("it has a turn"), &mut self.buffer)?;
                turns.push(turn);
            } else {
                self.turns += 1;
                let may_run_ahead = self.program.may_run_ahead;
                let forecast = |timer| may_run_ahead.then(|| forecast(place, now, timer))?;
                stdin.push(&[&state.begin(now, forecast)]);
                stdin.flush();
                let turn = Turn { place, ..Turn::default() };
                if state.due().is_some_and(|start| start > now) {
                    slot.turn = Some(turn);
                    continue;
                }
                turns.push(turn);
            }
            due.push(place);
        }
        self.await_turns(&mut turns, stop)?;
        for turn in turns.into_iter().filter(|turn| !turn.is_over) {
            let place = turn.place;
            self.slots[place].turn = Some(turn);
        }
        due.into_iter().for_each(|place| self.pass_on(place));
        Ok(())
    }

    /// Passes on what a node has printed at the present moment.
    fn pass_on(&mut self, place: usize) {
        let (now, slot) = (self.virtual_now, &mut self.slots[place]);
        let Some(node) = &mut slot.node else { return };
        let Some(state) = &mut node.turns else { return };
        // The work has taken real time already, and a frozen node must still get its lines.
        if self.program.clock() == Clock::Paced {
            state.free = now;
        }
        let Printed { stdout, stderr, status } = state.release();
        let stderr = slot.observations.extract(now, &stderr);
        for (pipe, bytes) in [(Pipe::Stderr, stderr), (Pipe::Stdout, stdout)] {
            bytes.chunks(READ_BYTES_MAX).for_each(|it| node.split(pipe, it, &mut self.outputs));
        }
        if let Some(status) = status {
            node.on_closed(now, &mut self.outputs);
            self.slots[place].exit = node.child.status();
            self.on_ended(place, status);
        }
    }

    fn await_turns(&mut self, turns: &mut [Turn], stop: &AtomicBool) -> Result<(), Error> {
        let mut last_look = WallClock::now();
        while turns.iter().any(|turn| !turn.is_enough) && !stop.load(Ordering::Relaxed) {
            let ready = self.poller.wait(SWEEP_INTERVAL).map_err(system("wait for pipes"))?;
            let ready: Vec<usize> = ready.map(|(place, _)| place).collect();
            let is_look = last_look.elapsed() >= WATCH_INTERVAL;
            for turn in turns.iter_mut().filter(|turn| !turn.is_enough) {
                let node = self.slots[turn.place].node.as_mut().expect("it has a turn");
                if is_look || ready.is_empty() || ready.contains(&turn.place) {
                    turn.serve(node, &mut self.buffer)?;
                }
                if is_look && !turn.is_enough && !is_starting(node) {
                    turn.watch(os::usage(node.child.id()))?;
                }
            }
            if is_look {
                last_look = WallClock::now();
            }
        }
        Ok(())
    }
}

impl Turn {
    /// Moves bytes through the node's pipes, and notices the end of the turn.
    fn serve(&mut self, node: &mut Node, buffer: &mut [u8]) -> Result<(), Escape> {
        node.stdin.flush();
        // Stdout comes second, so that it is complete if stderr has the report.
        let has_stderr = collect(node, Pipe::Stderr, buffer, &mut self.stderr)?;
        let known = self.stdout.len();
        collect(node, Pipe::Stdout, buffer, &mut self.stdout)?;
        if self.stdout.len() > known {
            // A node that waits for the host to empty its pipe isn't stuck.
            self.idle_looks = 0;
        }
        let state = node.turns.as_mut().expect("its time is virtual");
        self.is_over = state.end(&mut self.stderr)?;
        let status = (!self.is_over && !has_stderr).then(|| node.child.ended()).flatten();
        self.is_over |= status.is_some();
        match self.is_over {
            true => state.hold_rest(Printed {
                stdout: take(&mut self.stdout),
                stderr: take(&mut self.stderr),
                status,
            }),
            // A mark begins with this byte. Searching all of a flood each time would take quadratic time.
            false if self.stdout[known..].contains(&0) => state.hold_finished(&mut self.stdout),
            false => {}
        }
        self.is_enough = state.has_output();
        node.starting_since.take_if(|_| self.is_enough);
        Ok(())
    }

    /// Judges a long turn by the node's CPU time, so that a busy machine causes no escape.
    fn watch(&mut self, usage: Option<os::Usage>) -> Result<(), Escape> {
        self.idle_looks += 1;
        let Some(usage) = usage else {
            let is_stuck = self.idle_looks > BLIND_LOOKS_MAX;
            return if is_stuck {
                Err(Escape::busy("computes or blocks without end"))
            } else {
                Ok(())
            };
        };
        let (first, last) = self.cpu.get_or_insert((usage.cpu, usage.cpu));
        if std::mem::replace(last, usage.cpu) != usage.cpu || !usage.is_blocked {
            self.idle_looks = 0;
        }
        if usage.cpu.saturating_sub(*first) > TURN_CPU_MAX {
            let seconds = TURN_CPU_MAX.as_secs();
            Err(Escape::busy(format!(
                "computes for {seconds} s without waiting, as in a busy loop"
            )))
        } else if self.idle_looks > BLOCKED_LOOKS_MAX {
            Err(Escape::new("blocks in the system, for example because two threads read stdin"))
        } else {
            Ok(())
        }
    }
}

/// Whether the node's interpreter may still be starting, which the watchdog doesn't hold against it.
fn is_starting(node: &Node) -> bool {
    node.starting_since.is_some_and(|it| it.elapsed() < os::START_TIME_MAX)
}

/// Appends all that is in a pipe. Returns whether the pipe is still open.
fn collect(
    node: &mut Node,
    pipe: Pipe,
    buffer: &mut [u8],
    all: &mut Vec<u8>,
) -> Result<bool, Escape> {
    while let Some(bytes) = node.read(pipe, buffer) {
        all.extend_from_slice(bytes);
        if all.len() > TURN_BYTES_MAX {
            return Err(Escape::busy(format!(
                "prints {} MiB without waiting",
                TURN_BYTES_MAX >> 20
            )));
        }
        if bytes.len() < READ_BYTES_MAX {
            return Ok(true);
        }
    }
    Ok(false)
}
