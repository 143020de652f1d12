//! The user's surroundings: quotes in commands, interrupts, links, and the browser.

use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::{env, fs, io};

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::testbed::os::command_line;
use crate::testbed::os::native::INTERRUPTED;

/// The program that shows an address in the user's browser.
pub const BROWSER_OPENER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };

/// The words of this process's command line. The shell has expanded patterns such as `*.py`.
pub fn arguments() -> Vec<OsString> {
    env::args_os().collect()
}

/// A flag that is set by Ctrl-C, by a request to terminate, or by the loss of the terminal. A second
/// interrupt ends the process.
///
/// # Errors
///
/// If the system refuses a handler.
pub fn interrupts() -> io::Result<Arc<AtomicBool>> {
    let is_interrupted = Arc::<AtomicBool>::default();
    for signal in [SIGINT, SIGTERM, SIGHUP] {
        let flag = Arc::clone(&is_interrupted);
        signal_hook::flag::register_conditional_shutdown(signal, INTERRUPTED, flag)?;
        signal_hook::flag::register(signal, Arc::clone(&is_interrupted))?;
    }
    Ok(is_interrupted)
}

/// A flag that is set by Ctrl-C, or by a request to terminate, however often they come.
///
/// # Errors
///
/// If the system refuses a handler.
pub fn stop_requests() -> io::Result<Arc<AtomicBool>> {
    let is_requested = Arc::<AtomicBool>::default();
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&is_requested))?;
    }
    Ok(is_requested)
}

/// A text as one word for the shell.
pub fn quote(word: &str) -> String {
    shlex::try_quote(word).map_or_else(|_| word.to_owned(), Into::into)
}

/// The words of a program such as `python3 'my node.py'`, or `None` if a quote is left open.
pub fn split_program(text: &str) -> Option<Vec<String>> {
    shlex::split(text)
}

/// The reverse of [`split_program`].
pub fn join_program(words: &[String]) -> String {
    command_line(words.iter().map(String::as_str))
}

/// Points a link at a folder, in place of an earlier link. `to` is relative to the link's folder.
///
/// # Errors
///
/// If the file system has no links, or a folder has the link's name.
pub fn link_folder(link: &Path, to: &Path) -> io::Result<()> {
    let _ = fs::remove_file(link);
    std::os::unix::fs::symlink(to, link)
}
