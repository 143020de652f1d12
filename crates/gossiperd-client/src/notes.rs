//! Tells the user on stderr about waits, retries, and stale answers.

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::escape;

static HAS_PROGRESS_BAR: AtomicBool = AtomicBool::new(false);

/// Prints a line to stderr. If that is closed, there is nothing left to do.
pub fn note(line: &str) {
    // Errors quote names and answers, which others have chosen.
    _ = writeln!(io::stderr(), "{}", escape::lines(line.as_bytes()));
}

/// A note for a person who watches. It stays out of logs and pipes.
pub fn status(line: &str) {
    if io::stderr().is_terminal() && !HAS_PROGRESS_BAR.load(Ordering::Relaxed) {
        note(line);
    }
}

/// A progress bar takes the place of [`status`], which would otherwise add a line for each slow batch.
pub fn set_progress_bar(is_shown: bool) {
    HAS_PROGRESS_BAR.store(is_shown, Ordering::Relaxed);
}
