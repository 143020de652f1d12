//! How commands end. Exit codes mean the same in every command, and are Maelstrom's.

use std::fmt::Display;
use std::io::{self, Write as _};
use std::process::ExitCode;

/// A node did something wrong, missed the limits of a challenge, or failed a case.
pub(crate) const FAILED: u8 = 1;
/// Nothing went wrong, but too little happened to tell.
pub(crate) const UNDECIDED: u8 = 2;
pub(crate) const BAD_ARGUMENTS: u8 = 254;
pub(crate) const CRASHED: u8 = 255;

/// Shown below the help texts.
pub(crate) const CODES: &str = "\
Exit codes, for every command:
  0    all went well: the run is valid, or every case passed
  1    a node failed a case or a challenge, or the run is invalid
  2    undecided: too little happened to tell, or you interrupted test, compare, or grade
  254  the arguments or an input file are invalid
  255  a node didn't start or ended by itself, or a file couldn't be written";

/// Why a command has no result.
#[derive(Debug)]
pub(crate) struct Failure {
    code: u8,
    text: String,
}

/// The user has to fix the arguments or a file.
pub(crate) fn bad(error: impl Display) -> Failure {
    Failure { code: BAD_ARGUMENTS, text: error.to_string() }
}

/// The command could not do its work.
pub(crate) fn crash(error: impl Display) -> Failure {
    Failure { code: CRASHED, text: error.to_string() }
}

/// Returns the exit code, and explains a failure on stderr.
pub(crate) fn with(result: Result<u8, Failure>) -> ExitCode {
    let code = result.unwrap_or_else(|Failure { code, text }| {
        // If stderr is closed, there is nothing left to do.
        let _ = writeln!(io::stderr(), "error: {text}");
        code
    });
    ExitCode::from(code)
}
