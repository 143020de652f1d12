//! Thousands of random clusters under random faults, whose promises are checked after every event.
//!
//! [`Scenario::draw`] turns a seed into a cluster with its settings, its load, and its faults. Each
//! kind of fault is switched on in only some of the seeds (swarm testing, Groce et al. 2012),
//! because a run with all of them hides bugs that show with few. [`play`] plays one scenario, and
//! [`hunt`] many on all cores. [`shrink`] removes everything from a failing scenario that it doesn't
//! need to fail. The event loop is in the module `world`.
//!
//! # What is checked
//!
//! | [`Check`] | when |
//! | --- | --- |
//! | `invented`, `twice`, `forgotten`, `unacknowledged`, `counters`, `sums`, `awaited`, `outputs`, `address`, `numbers` | after each event |
//! | `storm` | when too much happens at one moment, or in the whole run |
//! | `panic` | always; in a debug build, the nodes also assert their own invariants now and then |
//! | `agreement` | after the faults, within [`Scenario::agreement_ms_max`] |
//! | `idle`, `remainder` | after the agreement: [`Scenario::idle_messages_max`] |
//!
//! # A run
//!
//! Nodes start, clients broadcast values, and faults come and go. Then comes the calm: all faults
//! end, dead nodes restart, and nothing more is broadcast. From then on, the nodes must agree in
//! time, unless a fault has lost messages and their protocol doesn't repair losses.
//!
//! # Faults beyond those of a plan
//!
//! Only simulated nodes can suffer a [`Jolt`]:
//!
//! - A node *crashes with its memory*. It keeps its state, but time goes on, and all messages to it
//!   are lost until it is back. This is a process that saves its state at every step.
//! - The *clock* of a node steps forward for good. It never goes back, because the core may rely on
//!   that.
//!
//! # Zones and hosts
//!
//! A [`Case`] is a scenario with zones, which may be wrong or change, and with faults between them. Its
//! hosts may also [keep the payloads](gossiper_core::Payload::kept), or give their nodes no topology. It has
//! the same functions as methods.
//!
//! # Machines
//!
//! The swarm plays a [`Machine`]: the core's node, or a wrapper that breaks one of the promises.
//! The tests have such a wrapper for each check, to prove that the check works.

mod draw;
mod file;
mod hostile;
mod hosting;
mod hunt;
mod ledger;
mod machine;
mod member;
mod outcome;
mod play;
mod scenario;
mod shrink;
#[cfg(test)]
mod tests;
mod trace;
mod zones;

pub use self::hostile::Hostility;
pub use self::hunt::{Hunt, OnDone, Tally, hunt};
pub use self::ledger::{Breach, Check};
pub use self::machine::{Birth, Core, Machine, Maker, core_node};
pub use self::member::Trace;
pub use self::outcome::{Outcome, Seen};
pub use self::play::{play, play_traced};
pub use self::scenario::{Broadcast, Jolt, Jolted, NODES_MAX, Scenario, ScenarioError};
pub use self::shrink::{Shrunk, shrink};
pub use self::zones::Case;
