//! The two hidden commands through which a node in virtual time starts, unless it is a Python file.
//!
//! The testbed starts `gossiper supervise PROGRAM ARGS`, which starts `gossiper supervised PROGRAM ARGS`,
//! which becomes the node. A check does that hundreds of times, so both commands bypass `clap`.

use std::ffi::OsString;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::{env, io};

use gossiper_lab::testbed::SUPERVISE;

use crate::program::build;

const SUPERVISED: &str = "supervised";

/// Runs one of the two commands. Returns `None` for any other command line.
pub(crate) fn run(words: &[OsString]) -> Option<ExitCode> {
    let [_, name, program, args @ ..] = words else { return None };
    match name.to_str()? {
        SUPERVISE => Some(gossiper_supervisor::supervise(starter(program, args))),
        SUPERVISED => {
            let mut node = Command::new(program);
            node.args(args);
            Some(gossiper_supervisor::become_node(node))
        }
        _ => None,
    }
}

fn starter(program: &OsString, args: &[OsString]) -> io::Result<Command> {
    let own = env::current_exe()?;
    let mut starter = Command::new(&own);
    starter.arg(SUPERVISED);
    match args {
        // `gossiper run` may start a compiler, so its work is done before the tracing begins.
        [run, source, args @ ..] if run == "run" && own == Path::new(program) => {
            let built = build::built(Path::new(source)).map_err(io::Error::other)?;
            starter.arg(built.get_program()).args(built.get_args()).args(args)
        }
        _ => starter.arg(program).args(args),
    };
    Ok(starter)
}
