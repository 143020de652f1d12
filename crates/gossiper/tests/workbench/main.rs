//! `gossiper test` as users run it, with real processes. Many are fixtures whose behavior
//! fixture/README.md describes.
//!
//! Most of a run is waiting, so each test starts all its runs at once, and then judges one after
//! the other. No test fails because the machine is slow.

#![cfg(unix)]

mod arguments;
mod broken;
mod challenge;
mod clocks;
mod command;
mod compare;
mod faults;
#[path = "../fixture_path/mod.rs"]
mod fixture_path;
mod folder;
mod parity;
mod results;
mod scripts;
mod seeds;
mod serve;
mod signals;
#[path = "../skip/mod.rs"]
mod skip;
mod sound;
mod unique_ids;
