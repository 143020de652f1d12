//! Hosts a run with child processes: the loop between a [`Run`] and the testbed.
//!
//! [`play`] passes on the lines that nodes print, and carries out the run's [`Order`]s. It never blocks on a node: lines that
//! a node doesn't read wait in the host.
//!
//! No node outlives the host, even if the host is killed, because a shell in the background kills
//! the remaining nodes. Each node has its own process group. On Linux, the host also finds
//! processes that have left their group.

mod lateness;
mod watch;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, io};

use gossiper_core::Instant;

use self::lateness::Lateness;
use self::watch::Watch;
use crate::fault::Kind;
use crate::run::{Order, Phase, Run};
use crate::testbed::{Clock, Error, Host, Output, Program, system};

/// The longest wait. Afterwards, the host checks for interrupts, and reports progress.
const TICK: Duration = Duration::from_millis(100);
/// How long a node may run after the end of its stdin.
const EXIT_GRACE: Duration = Duration::from_millis(200);

/// The settings of the host.
#[derive(Clone, Debug)]
pub struct ProcessConfig {
    /// The folder for the nodes' stderr, one file per node; created if it doesn't exist.
    pub log_folder: PathBuf,
    /// Whether to report every line of the nodes' stderr, too.
    pub reports_stderr: bool,
    /// Whether this process has no other children during the run. Then, on Linux, [`play`] ends all
    /// its children, including processes that have left a node's process group. If there are
    /// children at the start, it only ends the process groups.
    pub owns_children: bool,
}

/// Events for an observer during a run.
#[derive(Debug)]
pub enum Report<'a> {
    /// Regular progress, with the time on the host's clock.
    Tick(&'a Run, Instant),
    /// A message for the user.
    Say(&'a str),
    /// A node has written a line to stderr.
    Stderr(&'a str, &'a str),
}

/// A finished run.
#[derive(Debug)]
pub struct Hosted {
    /// The run, ready for [`Run::finish`].
    pub run: Run,
    /// How late messages were delivered, in ms, ascending; a sample if there were very many.
    pub lateness_ms: Vec<f64>,
    /// The last lines that each node wrote to stderr before the run was over; empty if it was down.
    pub last_lines: Vec<String>,
    /// The error that ended the run. The run's reasons contain it.
    pub failure: Option<Error>,
}

/// Plays a run until it is over, or `is_interrupted` becomes true. All processes have ended when it
/// returns.
///
/// # Errors
///
/// If a node can't be started, or the system refuses something else, before the main phase. After
/// that, such an error ends the run and is part of its result. A node that escapes from virtual time is always an error.
pub fn play(
    run: Run,
    program: Program,
    config: &ProcessConfig,
    is_interrupted: &AtomicBool,
    observer: &mut dyn FnMut(Report<'_>),
) -> Result<Hosted, Error> {
    if run.config().faults.has(Kind::Pause) {
        program.allow_pauses().map_err(io::Error::other).map_err(system("play the faults"))?;
    }
    let mut host = Host::new(program, run.config().nodes.len(), run.config().seed)?;
    fs::create_dir_all(&config.log_folder).map_err(system("make the folder of the logs"))?;
    if config.owns_children {
        host.own_children();
    }
    let mut driver =
        Driver { config, observer, host, run, lateness: Lateness::default(), failure: None };
    driver.play(is_interrupted)?;
    let last_lines = driver.stop(is_interrupted);
    let Driver { run, lateness, failure, .. } = driver;
    Ok(Hosted { run, lateness_ms: lateness.into_sorted_ms(), last_lines, failure })
}

/// A run on a host.
struct Driver<'a> {
    config: &'a ProcessConfig,
    observer: &'a mut dyn FnMut(Report<'_>),
    host: Host,
    run: Run,
    lateness: Lateness,
    failure: Option<Error>,
}

impl Driver<'_> {
    fn play(&mut self, is_interrupted: &AtomicBool) -> Result<(), Error> {
        let (mut orders, mut next_tick) = (Vec::new(), Instant::START + TICK);
        let (mut watch, mut due) = (Watch::new(self.run.config().nodes.len()), Instant::START);
        while self.run.phase() != Phase::Over {
            let now = self.host.now();
            watch.on_round(due, now, &self.host, &mut self.run);
            due = now;
            if is_interrupted.load(Ordering::Relaxed) {
                self.run.interrupt(now);
            }
            self.run.advance(now);
            self.run.take_orders(&mut orders);
            self.carry_out(&mut orders)?;
            if self.run.phase() == Phase::Over {
                break;
            }
            if now >= next_tick {
                next_tick = now + TICK;
                (self.observer)(Report::Tick(&self.run, now));
            }
            let until = self.run.next_event().map_or(next_tick, |next| next.min(next_tick));
            due = due.max(until);
            self.host.wait_unless(is_interrupted, until, &mut |node, now, timer| {
                self.run.forecast(node, now, timer)
            })?;
            self.take_output();
        }
        watch.on_round(due, self.host.now(), &self.host, &mut self.run);
        self.run.take_orders(&mut orders);
        orders.retain(|order| matches!(order, Order::Say(_)));
        self.carry_out(&mut orders)
    }

    fn carry_out(&mut self, orders: &mut Vec<Order>) -> Result<(), Error> {
        // Starting nodes keeps the machine busy, and no figure depends on it.
        let is_measured =
            self.run.main_since().is_some() && self.host.program().clock() == Clock::Real;
        let mut dues = Vec::new();
        for order in orders.drain(..) {
            match order {
                Order::Start(place) => self.start(place)?,
                Order::Write { node, due, line } => {
                    self.host.write(node, &line);
                    dues.extend(due.filter(|_| is_measured));
                }
                Order::Kill(place) => self.host.kill(place),
                Order::Pause(place) => self.host.pause(place, true),
                Order::Resume(place) => self.host.pause(place, false),
                Order::Say(text) => (self.observer)(Report::Say(&text)),
            }
        }
        self.host.flush();
        let handed_over = self.host.now();
        dues.into_iter().for_each(|due| self.lateness.add(handed_over - due));
        Ok(())
    }

    fn start(&mut self, place: usize) -> Result<(), Error> {
        let name = &self.run.config().nodes[place];
        match self.host.start(place, Some(&self.config.log_folder.join(format!("{name}.log")))) {
            // The results so far are kept.
            Err(error) if self.run.main_since().is_some() => {
                let cause = format!("{name} could not be restarted: {error}.");
                self.run.on_failure(self.host.now(), place, cause);
                self.failure.get_or_insert(error);
                Ok(())
            }
            result => result,
        }
    }

    fn take_output(&mut self) {
        let now = self.host.now();
        while let Some((place, output)) = self.host.take() {
            match output {
                Output::Line(line) | Output::TooLong(line) => {
                    self.run.on_line(now, place, &line);
                    self.run.on_unfinished_line(place, &[]);
                    if let Some(until) = self.host.idle_until(place) {
                        self.run.on_idle(place, until);
                    }
                }
                Output::Unfinished => {
                    self.run.on_unfinished_line(place, self.host.unfinished_line(place))
                }
                Output::Stderr(line) => {
                    self.run.on_stderr(place, &line);
                    if self.config.reports_stderr {
                        (self.observer)(Report::Stderr(&self.run.config().nodes[place], &line));
                    }
                }
                Output::Clogged(cause) => {
                    let cause = format!("{} {cause}", self.run.config().nodes[place]);
                    self.run.on_failure(now, place, cause);
                }
                Output::Ended(status) => {
                    self.run.on_exit(now, place, &status, &self.host.last_lines(place))
                }
            }
        }
    }

    /// Ends all nodes: first by closing their stdin, then by killing them. Returns their last lines
    /// of stderr from before that, because only these can explain what happened in the run.
    fn stop(&mut self, is_interrupted: &AtomicBool) -> Vec<String> {
        let places = 0..self.run.config().nodes.len();
        let of = |place| {
            if self.host.is_up(place) { self.host.last_lines(place) } else { String::new() }
        };
        let last_lines: Vec<String> = places.clone().map(of).collect();
        self.take_output();
        if let Some(blamed) = self.run.blamed().filter(|&place| self.host.is_up(place)) {
            self.run.on_last_lines(&last_lines[blamed]);
        }
        places.clone().for_each(|place| self.host.pause(place, false));
        self.host.await_exit(places, EXIT_GRACE, is_interrupted, |place, line| {
            if self.config.reports_stderr {
                (self.observer)(Report::Stderr(&self.run.config().nodes[place], &line));
            }
        });
        last_lines
    }
}
