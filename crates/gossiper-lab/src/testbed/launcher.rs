//! The two ways to start a node in virtual time. Both speak the protocol of `turns.rs`.

use std::io;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use super::python::Python;
use super::{Escape, os};

/// The hidden command of the program `gossiper` that runs the crate gossiper-supervisor. It is internal.
pub const SUPERVISE: &str = "supervise";

#[derive(Clone, Debug)]
pub(super) enum Launcher {
    /// A bootstrap inside the interpreter replaces Python's clocks and locks.
    Python(Arc<Python>),
    /// A parent process answers the system calls of a program in any language.
    Supervisor,
}

impl Launcher {
    pub(super) fn of(
        command: &[String],
        folder: &Path,
        may_supervise: bool,
    ) -> Result<Self, Escape> {
        match Python::of(command, folder) {
            Err(why) if why == Escape::foreign() && may_supervise && os::HAS_SUPERVISOR => {
                Ok(Self::Supervisor)
            }
            python => Ok(Self::Python(Arc::new(python?))),
        }
    }
}

/// The command that starts a program under the supervisor. The program's arguments may follow.
pub(super) fn supervised(program: &str) -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args([SUPERVISE, program]);
    Ok(command)
}
