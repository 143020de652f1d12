//! The rules of staged rollouts, as state machines without I/O.
//!
//! A *revision* is a topic's whole set of files, which a `SetId` names by its contents. Each agent has a
//! [`Trial`], which counts how long its revision has been healthy, and knows which revision to go back to. An
//! agent with `--after` also has a [`Gate`], which judges what the `Roster` says about all earlier stages. A
//! revision that has failed leaves a `Rejection`.
//!
//! `docs/daemon/rollout-rules.md` numbers the rules, and `simulation.rs` tries to break them.
//!
//! There is no coordinator: each agent reads the reports of all agents, and the heartbeats of all earlier stages.
//! No agent compares its clock with another one. Heartbeats are keys with a TTL, so the word of a dead
//! agent expires by itself.

mod gate;
mod trial;

pub(super) use self::gate::{Gate, Wanted};
pub(super) use self::trial::{Membership, ReleasedTrial, Trial, TrialState};
