//! Tests broadcast nodes: clusters under load and faults, checkers, and reports.
//!
//! The lab has four parts, one for each kind of question:
//!
//! | part | question | command | start with |
//! | --- | --- | --- | --- |
//! | [the checker](#the-checker) | Does this program keep the rules of a task? | `gossiper check` | [`check::run_tasks`] |
//! | [the black box](#the-black-box) | Does every value arrive, how fast, and at what cost? | `gossiper test`, `compare` | [`run::Run`] |
//! | [the live cluster](#the-live-cluster) | What happens if I kill this node now? | `gossiper play` | [`live::Cluster`] |
//! | [the simulator](#the-simulator) | How does gossiper's protocol do on many nodes? | `gossiper sim` | [`simulation`] |
//!
//! A module imports only from the floors below it, and no part imports from another part:
//!
//! ```text
//!  checker     black box     live cluster     simulator
//!  ────────────────────────────────────────────────────
//!  diagnostic   a failure as a value, and its text
//!  recording    a saved run, and the meaning of its messages
//!  testbed      processes and their network, in real or virtual time
//!  dialect      what a message between nodes is, and which values it carries
//!  lines        what a node may print
//!  ────────────────────────────────────────────────────
//!  input, page, quantiles, task, traceback
//!  fault, network, seed, text, topology
//! ```
//!
//! # The checker
//!
//! [`check`] first plays written dialogues to one copy of a program. It then generates scenarios for
//! several copies, and searches for a run that breaks a rule of a [`check::Task`]. It shrinks that run,
//! and explains the failure with the messages and, for Python, with the lines of code.
//!
//! # The black box
//!
//! [`run`] is a cluster under load and faults, as a state machine without a clock. [`process`] hosts a
//! run with child processes, and [`in_memory`] with nodes in memory. [`load`] gives the clients their
//! requests, [`history`] records those operations, and [`verdict`] judges them as Maelstrom would.
//! [`propagation`] computes how fast values spread, and how fast they could have. [`figures`] are
//! the numbers in the results, [`challenge`] compares them with published limits, and [`report`]
//! shows a run as one page. [`run::RunConfig`] has a whole example.
//!
//! # The live cluster
//!
//! [`live::Cluster`] has the same network and the same child processes, but no load and no verdict.
//! Its owner sends the requests, kills nodes, and cuts links.
//!
//! # The simulator
//!
//! [`simulation`] plays whole clusters of the core's own nodes in virtual time, without JSON.
//! [`swarm`] exposes such clusters to random faults, and checks every step.
//!
//! # What the parts share
//!
//! [`topology`] gives the nodes neighbors, [`network`] carries messages with latency and losses, and
//! [`fault`] plans the faults. [`input`] reads the files that people type or save.
//!
//! `task` names the course's tasks, `traceback` finds errors in
//! a node's stderr, and `page` puts an HTML report together.
//!
//! The lab talks to nodes in messages, as their neighbors do. It never reaches into the core.
//!
//! This crate is internal to `gossiper`. Its interface can change in any version.

#![allow(missing_docs, reason = "only the workbench uses these items")]

mod blackbox;
pub mod check;
pub mod diagnostic;
pub mod dialect;
pub mod input;
#[cfg(test)]
mod layers;
mod lines;
pub mod live;
mod page;
mod quantiles;
pub mod recording;
mod simulator;
mod task;
pub mod testbed;
pub mod traceback;

#[doc(inline)]
pub use gossiper_world::{fault, network, seed, text, topology};
pub use gossiper_world::{threads, world};

use self::blackbox::bag;
pub use self::blackbox::compare;
pub use self::blackbox::{
    challenge, figures, history, in_memory, load, process, propagation, report, run, verdict,
};
pub use self::simulator::{simulation, swarm};
