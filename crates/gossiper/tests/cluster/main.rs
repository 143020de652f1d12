//! Clusters of gossiper's own nodes in virtual time: their promises, and their cost.
#![allow(clippy::print_stdout, reason = "a failed test shows its plan and seed")]

mod frontier;
mod kills;
mod mixed;
mod promise;
#[path = "../virtual_time/mod.rs"]
mod virtual_time;
