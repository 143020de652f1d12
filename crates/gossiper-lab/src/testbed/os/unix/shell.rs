//! The user's surroundings: quotes in commands, interrupts, links, and the browser.

use std::ffi::{OsString, c_int};
use std::path::Path;
use std::{env, fs, io};

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

pub(crate) const INTERRUPTS: [c_int; 3] = [SIGINT, SIGTERM, SIGHUP];

/// The program that shows an address in the user's browser.
pub const BROWSER_OPENER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };

/// The words of this process's command line. The shell has expanded patterns such as `*.py`.
pub fn arguments() -> Vec<OsString> {
    env::args_os().collect()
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
    crate::testbed::os::command_line(words.iter().map(String::as_str))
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
