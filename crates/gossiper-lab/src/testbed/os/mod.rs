//! All of the workbench that depends on the operating system. It has a side for Unix, one for Windows,
//! and one for a browser. All export the same names, and a reader of the other modules needn't know which.
//!
//! | file on the native sides | what it provides |
//! | --- | --- |
//! | `child` | A process that is killed together with its descendants. |
//! | `poller` | Waits until a pipe may be ready. It may also name pipes that aren't. |
//! | `programs` | The rules that say whether the system can start a file. |
//! | `shell` | The user's surroundings: quotes in commands, interrupts, links, and the browser. |
//! | `strays` | Ends descendants that a node has left behind. |
//!
//! Pipes never block. A read gets all that the child has written before, up to the size of the buffer.
//! No child outlives the host: on Unix, a `Guard` ensures that, and on Windows a job object does.
//!
//! The rest is optional, and works only on Linux: `ForkServer::start` may fail, and `usage` may know
//! nothing.

#[cfg(any(unix, windows))]
mod native;
#[cfg_attr(unix, path = "unix/mod.rs")]
#[cfg_attr(windows, path = "windows/mod.rs")]
#[cfg_attr(target_family = "wasm", path = "browser/mod.rs")]
mod side;

use std::time::Duration;

#[cfg(any(unix, windows))]
pub(crate) use self::native::{ExitStatus, spawn};
pub(crate) use self::side::free_memory;
#[cfg(target_family = "wasm")]
pub use self::side::worker;
pub use self::side::{
    BROWSER_OPENER, JAVA_FLAGS, PYTHON_NAMES, Strays, allow_files_for, arguments, create_script,
    interrupts, is_executable, is_installed, join_program, link_folder, memory_below, quote,
    replace_process, split_program, stop_requests,
};
pub(super) use self::side::{
    Child, ForkServer, Guard, IGNORES_CASE, PAUSE_REFUSAL, Poller, RUNS_SCRIPTS, Reader,
    SPLITS_SCRIPT_ARGUMENTS, START_TIME_MAX, Writer, memory, start_advice, usage,
};
#[cfg(target_family = "wasm")]
pub(crate) use self::side::{ExitStatus, spawn};

/// Whether all processes with the same command line are copies of the first one's memory, whatever their
/// environment is.
pub(super) const KEEPS_IMAGES: bool = cfg!(target_family = "wasm");

/// Whether the crate gossiper-supervisor works on this system.
pub(super) const HAS_SUPERVISOR: bool = cfg!(all(target_os = "linux", target_arch = "x86_64"));

const PIPES: [Pipe; 3] = [Pipe::Stdin, Pipe::Stdout, Pipe::Stderr];

/// A new process, and its pipes.
#[derive(Debug)]
pub(crate) struct Started {
    pub(super) child: Child,
    pub(super) stdin: Writer,
    pub(super) stdout: Reader,
    pub(super) stderr: Reader,
}

/// A pipe of a child.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Pipe {
    Stdin,
    Stdout,
    Stderr,
}

/// The figures of a process since its start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// The CPU time of all its threads, and of its living descendants.
    pub(super) cpu: Duration,
    /// The CPU time of the descendants that have ended.
    pub(super) reaped_cpu: Duration,
    /// The wait for a CPU of the thread that has waited longest, here or in a living descendant.
    pub(super) starved: Duration,
    /// Whether no thread runs, or waits for a CPU or a disk, here or in a child.
    pub(super) is_blocked: bool,
}

/// A command as the user would type it into this system's shell.
pub fn command_line<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    words.into_iter().map(quote).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_joined_program_is_split_into_the_same_words(
            words in prop::collection::vec(r"[ab\\/:. ü-]{0,6}('s)?[ab\\]{0,2}", 1..4),
        ) {
            prop_assert_eq!(split_program(&join_program(&words)), Some(words));
        }
    }
}
