//! Chooses the clock of the search, and falls back on real time.

use std::cell::{Cell, RefCell};

use crate::testbed::{Clock, Error, Escape, Program};

/// The clock that the user wants for the search. Cases and samples always run in real time.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Timing {
    /// The nodes are plain processes.
    #[default]
    Real,
    /// Virtual time if the program can run in it, and otherwise real time.
    VirtualIfPossible,
    /// Virtual time, or an error.
    Virtual {
        /// Whether threads also switch at writes and flushes.
        has_races: bool,
    },
    /// Virtual time for Python, and under the supervisor for other languages. Only the program
    /// `gossiper` has a supervisor.
    AnyLanguage {
        /// Whether a program that can't run in virtual time runs in real time.
        may_fall_back: bool,
    },
}

impl Timing {
    /// The same choice, extended from Python to the languages of the supervisor.
    #[must_use]
    pub fn in_any_language(self) -> Self {
        match self {
            Self::VirtualIfPossible => Self::AnyLanguage { may_fall_back: true },
            Self::Virtual { has_races: false } => Self::AnyLanguage { may_fall_back: false },
            other => other,
        }
    }

    fn insists_on_virtual(self) -> bool {
        matches!(self, Self::Virtual { .. } | Self::AnyLanguage { may_fall_back: false })
    }
}

/// A program, and the clock that its copies run by from now on.
#[derive(Debug)]
pub struct Timekeeper {
    timing: Cell<Timing>,
    real: RefCell<Program>,
    /// The program in virtual time, once it has passed its rehearsal.
    rehearsed: RefCell<Option<Program>>,
}

impl Timekeeper {
    /// Starts no process.
    ///
    /// # Errors
    ///
    /// If the user insists on virtual time, and the command rules that out.
    pub fn new(command: &[String], mut timing: Timing) -> Result<Self, Error> {
        let has_races = timing == Timing::Virtual { has_races: true };
        let real = Program::new(command.to_vec())
            .with_races(has_races)
            .with_supervisor(matches!(timing, Timing::AnyLanguage { .. }));
        match real.with_clock(Clock::Virtual) {
            Err(_) if timing.insists_on_virtual() => drop(real.rehearsed()?),
            Err(why) if why == Escape::foreign() => timing = Timing::Real,
            _ => {}
        }
        Ok(Self { timing: timing.into(), real: real.into(), rehearsed: RefCell::default() })
    }

    /// The clock of the last call of [`Self::play`].
    pub fn clock(&self) -> Clock {
        if self.rehearsed.borrow().is_some() { Clock::Virtual } else { Clock::Real }
    }

    /// Whether the last call of [`Self::play`] has used the supervisor.
    pub(super) fn is_supervised(&self) -> bool {
        self.rehearsed.borrow().as_ref().is_some_and(Program::is_supervised)
    }

    /// Calls `play` with the program. If the program escapes from virtual time, `say` gets one line
    /// about that, and `play` and all later calls get the program in real time.
    ///
    /// # Errors
    ///
    /// If a node can't be started, or escapes although the user insists on virtual time.
    pub fn play<T>(
        &self,
        say: impl FnOnce(&str) -> Result<(), Error>,
        play: impl Fn(&Program) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut real = self.real.borrow().clone();
        if self.timing.get() == Timing::Real {
            return play(&real);
        }
        let played = self.rehearsed.take().map_or_else(|| real.rehearsed(), Ok).and_then(|it| {
            let result = play(&it)?;
            self.rehearsed.replace(Some(it));
            Ok(result)
        });
        let Err(Error::Escaped(mut why)) = played else { return played };
        if why.is_busy() && self.observed().is_none() {
            real.busy_loop = Some(why.clone());
        // The observed program gets into the same loop, and then names its line.
        } else if why.is_busy()
            && let Err(Error::Escaped(again)) = real.observed().rehearsed().and_then(|it| play(&it))
            && again.is_busy()
        {
            why = real.busy_loop.insert(again).clone();
        }
        if self.timing.get().insists_on_virtual() {
            return Err(why.into());
        }
        self.timing.set(Timing::Real);
        self.real.replace(real.clone());
        say(&format!("Your node runs in real time, because {why}."))?;
        play(&real)
    }

    /// The program in real time.
    pub(super) fn real(&self) -> Program {
        self.real.borrow().clone()
    }

    /// The program under the supervisor, if its clock is virtual and it isn't Python. No process is started.
    pub(super) fn supervised(&self) -> Option<Program> {
        let program = self.real.borrow().with_clock(Clock::Virtual).ok();
        program.filter(|it| self.timing.get() != Timing::Real && it.is_supervised())
    }

    /// The program in virtual time with an observer, if it is Python and its clock is virtual. No process is started.
    pub(super) fn observed(&self) -> Option<Program> {
        let program = self.real.borrow().observed().with_clock(Clock::Virtual).ok();
        program.filter(|it| self.timing.get() != Timing::Real && it.is_observable())
    }
}
