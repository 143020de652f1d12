//! The one host for node programs and the one network, under every command of the workbench.
//!
//! A [`Host`] starts copies of a [`Program`], carries lines to and from them, and owns their
//! [`Clock`]. Its owner only decides what happens next: it writes lines, [waits](Host::wait) until
//! the time of its next decision, and takes the nodes' [`Output`]. That loop is the same under
//! every clock.
//!
//! In virtual time, each node runs under a `launcher`, and does nothing between its
//! `turns`. A program that does what the launcher can't control ends the run with an [`Escape`].
//! The bootstrap in `python` can also report which lines of the program run, as `observations`.
//! The supervisor can report the `stacks` of a Rust program's threads.
//!
//! Messages travel on the `wire`, which also has the faults. It reports each step of a message, and each change of a
//! node or of the faults, as an `event`.
//!
//! Everything that depends on the operating system is in `os`.

mod error;
mod event;
mod filter;
mod host;
mod launcher;
mod log;
mod node;
pub(crate) mod observations;
pub mod os;
mod program;
mod python;
mod remedy;
mod script;
pub(crate) mod stacks;
mod stdin;
mod turns;
mod wire;

pub(crate) use self::error::system;
pub use self::error::{Error, Escape};
pub(crate) use self::event::{Change, Event, Faults, Key, MessageEvent, Transition, key};
pub(crate) use self::filter::{Content, ContentFilter};
pub use self::host::{Host, Output};
pub use self::launcher::SUPERVISE;
pub use self::observations::SourceLine;
pub(crate) use self::os::free_memory;
pub use self::os::{Strays, allow_files_for, is_executable, is_installed};
pub use self::program::{Clock, Program, as_typed};
pub use self::remedy::remedy;
pub use self::script::{BYTE_ORDER_MARK, Script};
pub use self::turns::Forecast;
pub(crate) use self::wire::Wire;
