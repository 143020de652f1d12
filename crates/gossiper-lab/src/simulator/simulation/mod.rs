//! Whole clusters of the core's nodes in one process, in virtual time.
//!
//! A [`Cluster`] plays a [`Scenario`] event by event, and counts. It writes no JSON, starts no
//! process, and reads no clock. So a run costs what its events cost, however long it would have
//! taken, and the same scenario gives the same [`Results`] on every machine. The event loop is in
//! the module `world`.
//!
//! # How it differs from `gossiper test`
//!
//! Latencies, losses, duplicates, and faults follow the same rules as in
//! [`network`](crate::network). But each sender has a stream of random numbers, not each link,
//! because a table of all links would be too large. And a message arrives as soon as its latency is
//! over. In Maelstrom, each node has a single input thread, so its messages wait for each other. If
//! the latency is constant, that makes no difference.
//!
//! # The configuration of a node
//!
//! If the topology is a tree, each node gets all of it. Otherwise, it gets only its own links: the
//! core computes a tree of its own, and flooding needs no more. Nodes start at random times within
//! [`Scenario::stagger`], so that they don't all begin their rounds at once. Then the main phase
//! begins, and all times count from there.

mod census;
mod cluster;
mod coverage;
mod plan_file;
mod plan_text;
mod player;
pub mod report;
mod results;
mod scenario;
mod setting;
mod size;
mod sweep;
#[cfg(test)]
mod tests;
mod traffic;
mod trouble;
mod zones;

pub use self::cluster::Cluster;
pub use self::coverage::Coverage;
pub use self::results::{Results, json, strategy_name};
pub use self::scenario::{
    BROADCASTS_MAX, Broadcast, FLOOD_ALL_NODES_MAX, LoadPlan, NODES_MAX, RATE_HZ_MAX, RATE_HZ_MIN,
    Scenario, ScenarioError, WHOLE_TREE_NODES_MAX,
};
pub use self::setting::{Paths, Setting, Spell, faults_in_words, overlays_in_words};
pub use self::sweep::{Answer, Label, Point, RUNS_MAX, Sweep, answers_json};
pub use self::traffic::{Kinds, Traffic};
pub use self::trouble::{Crash, Partition, RING_NODES_MAX, Span, Split, Trouble, Victims};
pub use self::zones::{Crossed, ZONED_NODES_MAX, Zoning};
pub use crate::text::share;
pub use crate::world::Drops;

/// Plays a scenario to its end.
///
/// # Errors
///
/// If it cannot be played; see [`Scenario::check`].
pub fn play(scenario: Scenario) -> Result<Results, ScenarioError> {
    play_on(1, scenario)
}

/// Plays a scenario to its end, the busy windows of a large cluster on so many threads. Their
/// number changes nothing but how long it takes.
///
/// # Errors
///
/// As [`play`].
pub fn play_on(threads: usize, scenario: Scenario) -> Result<Results, ScenarioError> {
    let mut cluster = Cluster::on_threads(threads, scenario)?;
    while cluster.advance() {}
    Ok(cluster.results())
}
