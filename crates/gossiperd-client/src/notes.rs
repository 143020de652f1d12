//! Tells the user on stderr about waits, retries, and stale answers.

use std::io::{self, IsTerminal as _, Write as _};

use crate::escape;

/// Prints a line to stderr. If that is closed, there is nothing left to do.
pub fn note(line: &str) {
    // Errors quote names and answers, which others have chosen.
    _ = writeln!(io::stderr(), "{}", escape::lines(line.as_bytes()));
}

/// A note for a person who watches. It stays out of logs and pipes.
pub fn status(line: &str) {
    if io::stderr().is_terminal() {
        note(line);
    }
}
