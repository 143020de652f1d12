//! `gossiper compare`: plays several programs under the same load and faults.
//!
//! A [`plan`] turns the arguments into runs, and their outcomes into a comparison. On a terminal,
//! the `runner` plays several runs at a time, and the result is a `table`. The static `page` plays
//! one run after the other, and draws the result itself.

mod args;
mod contender;
#[cfg(target_family = "wasm")]
pub(crate) mod page;
mod plan;
#[cfg(any(unix, windows))]
mod runner;
#[cfg(any(unix, windows))]
mod table;
#[cfg(any(unix, windows))]
mod terminal;

pub(crate) use self::args::CompareArgs;
#[cfg(any(unix, windows))]
pub(crate) use self::terminal::run;
