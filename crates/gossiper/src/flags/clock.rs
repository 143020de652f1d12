//! The flags that choose the nodes' clock. The comments of the fields are the help texts.

use clap::Args;
use gossiper_lab::check::Timing;
use gossiper_lab::testbed::{Clock, Error, Program};

use crate::exit::{Failure, crash, escaped};

const CLOCK: &str = "Clock";

#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct ClockArgs {
    /// Run the nodes in virtual time, and refuse a program for which that is impossible
    ///
    /// gossiper then controls the program's clock, its random choices, and the order of its
    /// threads. A handler takes no virtual time, so only a run in real time shows a slow one.
    ///
    /// Python files run in virtual time on every system. Rust, Go, and JavaScript do so on Linux for
    /// x86-64, in `check`, `test`, and `compare`.
    #[arg(long = "virtual", help_heading = CLOCK)]
    is_virtual: bool,

    /// Run the nodes as plain processes, in real time
    #[arg(long, conflicts_with_all = ["is_virtual", "races"], help_heading = CLOCK)]
    pub(crate) real_time: bool,

    /// Also switch between a Python node's threads at writes and flushes, by the seed; implies --virtual
    #[arg(long, help_heading = CLOCK)]
    pub(crate) races: bool,
}

impl ClockArgs {
    /// Whether the user insists on virtual time.
    pub(crate) fn is_virtual(self) -> bool {
        self.is_virtual || self.races
    }

    /// The clock of a command whose default is real time.
    pub(crate) fn clock(self) -> Clock {
        if self.is_virtual() { Clock::Virtual } else { Clock::Real }
    }

    /// The clock of a command whose default is virtual time.
    pub(crate) fn timing(self) -> Timing {
        match (self.real_time, self.is_virtual()) {
            (true, _) => Timing::Real,
            (_, true) => Timing::Virtual { has_races: self.races },
            _ => Timing::VirtualIfPossible,
        }
    }

    /// The same flags for a command line.
    pub(crate) fn words(self) -> impl Iterator<Item = &'static str> {
        let flags = [
            ("--virtual", self.is_virtual),
            ("--real-time", self.real_time),
            ("--races", self.races),
        ];
        flags.into_iter().filter_map(|(flag, is_on)| is_on.then_some(flag))
    }

    /// A program under [the clock](Self::clock) of a command whose default is real time. Errors call it `name`.
    pub(crate) fn program(self, command: Vec<String>, name: &str) -> Result<Program, Failure> {
        let program = Program::new(command).with_races(self.races).with_supervisor(true);
        match self.is_virtual() {
            true => program.rehearsed().map_err(|error| self.failure(name, error)),
            false => Ok(program),
        }
    }

    /// Explains why the program `name` can't run under the clock that the user has chosen.
    pub(crate) fn failure(self, name: &str, error: Error) -> Failure {
        let flags = match (self.is_virtual, self.races) {
            (true, true) => "--virtual and --races",
            (false, true) => "--races",
            _ => "--virtual",
        };
        match error {
            Error::Escaped(why) => {
                let text = format!(
                    "{name} cannot run in virtual time, because {why}. Leave out {flags} to run it \
                     in real time"
                );
                escaped(why, text)
            }
            error => crash(error),
        }
    }
}
