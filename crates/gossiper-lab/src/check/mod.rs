//! Checks a node program against written dialogues, and searches for runs that break the rules of a task.
//!
//! A [`CaseFile`] contains cases. [`run()`] plays each of them to a fresh process of a [`Program`],
//! which may be any node in any language, and returns an [`Outcome`]. [`run_files`] plays whole
//! files, prints the outcomes, and returns a [`Summary`]. It compares lines by JSON value, or byte
//! for byte with [`Options::bytes`]. [`run_tasks`] does the same for a program that grows task by
//! task. It then also plays generated scenarios to copies of the program, and checks the
//! rules of each [`Task`].
//!
//! `cases/README.md` describes the format of cases.
//!
//! The cases contain everything that a node must say. Only strict ones are also subject to the rules
//! of `gossiper test`.

mod case;
mod clock;
mod code;
mod compare;
mod concurrency;
mod course;
mod dialogue;
mod difference;
mod files;
mod json;
mod language;
mod pattern;
mod pipe;
mod record;
mod report;
mod request;
pub mod results;
mod run;
mod sample;
mod standing;
mod stderr;
mod strict;
mod tasks;
mod twin;
mod unknown;

use std::time::Duration;

pub use case::{Case, CaseFile, LoadError};
pub use clock::{Timekeeper, Timing};
pub use course::{Scope, run_tasks};
pub use files::Layout;
pub use files::run_files;
pub use report::{Failure, Outcome, Summary, Verdict};
pub use run::run;
pub use tasks::rerun::Rerun;
pub use tasks::settings::Search;

pub use crate::task::Task;

/// The node program.
#[derive(Clone, Debug)]
pub struct Program {
    /// The program and its arguments. A case may add more.
    pub command: Vec<String>,
    /// Whether it has the flags of `gossiper node`. If not, cases that need them are skipped.
    pub takes_flags: bool,
}

impl Program {
    /// gossiper's own node.
    pub fn own(command: Vec<String>) -> Program {
        Program { command, takes_flags: true }
    }

    /// Another program.
    pub fn foreign(command: Vec<String>) -> Program {
        Program { command, takes_flags: false }
    }
}

/// The options of a check.
#[derive(Clone, Debug)]
pub struct Options {
    /// Compare byte for byte instead of by JSON value.
    pub bytes: bool,
    /// How long a case may take, unless it has its own limit. A longer time costs nothing with
    /// nodes that answer. With less than a second, a correct node may fail on a busy machine.
    pub time_limit: Duration,
    /// Play only cases whose task or name contains this text, ignoring upper and lower case.
    pub filter: Option<String>,
    /// For cases in which every reply comes at once. If a reply is missing, don't wait for the time
    /// limit once a second process shows that the node isn't just slow. If `init` isn't answered
    /// correctly, end the run. A node that replies after a timer would fail.
    pub quick: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options { bytes: false, time_limit: Duration::from_secs(10), filter: None, quick: false }
    }
}
