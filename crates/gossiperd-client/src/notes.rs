//! Tells the user on stderr about waits, retries, and stale answers.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::{escape, lock};

static HAS_PROGRESS_BAR: AtomicBool = AtomicBool::new(false);
/// The subjects of [`warn_once`]. A command has several connections, which meet the same problems.
static WARNED_OF: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Prints a line to stderr. If that is closed, there is nothing left to do.
pub fn note(line: &str) {
    // Both streams may go to one place. If stdout fails, its next write reports that.
    _ = gossiperd_process::output::flush();
    // Errors quote names and answers, which others have chosen.
    _ = writeln!(io::stderr(), "{}", escape::lines(line.as_bytes()));
}

/// Prints a line, unless the process has warned of this subject already. A subject is a flag or a node's origin.
pub(crate) fn warn_once(subject: &str, line: &str) {
    let is_new = lock(&WARNED_OF).insert(subject.into());
    if is_new {
        note(line);
    }
}

/// The subject's problem is over, so its next problem gets a warning again.
pub(crate) fn end_warning(subject: &str) {
    lock(&WARNED_OF).remove(subject);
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
