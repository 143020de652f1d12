//! Simulates clusters of network nodes in virtual time, under the faults that machines have.
//!
//! The lab's `simulation` and `swarm` simulate the protocol core. This crate simulates
//! all that a member of a network cluster decides: [`gossiper_member`] on machines with disks, clocks,
//! and connections that fail. Subscribers read all topics on each machine, and a checker compares what
//! they see with the guarantees.
//!
//! The crate is internal to `gossiper sim --network`, and its interface changes in any version.
//!
//! | file | what |
//! | --- | --- |
//! | `scenario.rs`, `draw/`, `file.rs` | what happens in a run, how a seed draws it, and its file |
//! | `about.rs` | what a saved scenario guards |
//! | `acts.rs` | what clients do with keys, requests, and bookmarks |
//! | `paths.rs`, `bounds.rs` | what its network allows, and how close a run must come to that |
//! | `host/` | a machine: its node, disk, connections, and snapshots |
//! | `run/` | lets everything happen |
//! | `guarantee.rs`, `judge/` | the guarantees, and their exceptions |
//! | `faults.rs`, `effect.rs` | which faults are ordinary, and which effects are only counted |
//! | `hunt.rs`, `shrink.rs` | many runs, and the smallest one that fails |
//! | `size.rs` | what a cluster of a given size costs |

mod about;
mod acts;
mod bounds;
mod draw;
mod effect;
mod faults;
mod file;
mod guarantee;
mod host;
mod hunt;
mod judge;
mod paths;
mod run;
mod scenario;
mod shrink;
mod size;
#[cfg(test)]
mod tests;
mod trace;

pub use self::about::{About, Finding};
pub use self::acts::{Act, Does};
pub use self::bounds::{Bound, Bounds, Figure};
pub use self::effect::Effect;
pub use self::faults::Faults;
pub use self::guarantee::{Breach, Counts, Guarantee, Outcome};
pub use self::hunt::{Hunt, OnDone, Tally, hunt, hunt_with};
pub use self::run::{play, play_traced};
pub use self::scenario::{Incident, Keep, Kind, Link, Publish, Scenario, Sequel, What};
pub use self::shrink::shrink;
pub use self::size::{Figures, ZoneFigures, measure, measure_in};
pub use self::trace::Trace;
