//! The course's four tasks, checked by a search for a run that breaks one of their rules.
//!
//! `generate` makes scenarios from a seed. The `player` plays one to copies of the program, with the
//! checker as their `network`, and records a `trace`. The `rules` judge that trace, and know nothing
//! else. `search` plays many scenarios, and makes one that fails smaller with `shrink`. `save` turns the
//! run into a file for `gossiper play` and for `rerun`, and `verdicts` gives each rule its outcome.
//! `judge` has the entry points.
//!
//! A sound node must pass on any machine, which takes four precautions:
//!
//! - **Waiting is counted in ticks,** and each tick includes a request to every copy. If the
//!   machine or the program is slow, ticks are slow too.
//! - **Clocks only give bounds.** A message is too early only if it was seen too soon after the
//!   request that caused it was sent. A delay can hide a mistake, but can't make one up.
//! - **Order only gives candidates.** A node with threads may handle two messages in either order, so
//!   a rule holds if it holds for one of them. A violation that a starved thread could fake must show
//!   in a second run.
//! - **Chance is bounded** beside each constant that it depends on. All bounds of a task add up to
//!   less than one in a million.
//!
//! In virtual time, the same precautions apply, and a run also repeats exactly. `schedule` then makes the
//! whole search independent of the machine, and `replay` confirms that each failure in the report comes back.
//! If possible, that replay observes the program, so that `explain` can show the lines behind the failure. Time passes
//! without questions whose answers are known, as `player/polls.rs` describes.
//!
//! The files form layers, which the crate's test `layers` lists: nothing below the rules imports them.

#![allow(
    clippy::result_large_err,
    reason = "a run has few violations, and each ends the judging of a rule"
)]

#[cfg(test)]
mod agreement;
pub(super) mod basic;
mod capacity;
mod dialect;
mod explain;
mod flood;
mod generate;
pub(super) mod judge;
mod message;
mod network;
mod observed;
mod pairing;
mod player;
mod progress;
mod replay;
pub(super) mod rerun;
mod rules;
mod run;
mod save;
mod scenario;
mod schedule;
mod search;
pub(super) mod settings;
mod shrink;
mod subject;
mod tickets;
mod trace;
mod verdicts;
mod violation;
