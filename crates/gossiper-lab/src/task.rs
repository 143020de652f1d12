//! The names of the four tasks.

use serde::{Deserialize, Serialize};

/// A task of the course on gossip protocols.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Task {
    /// Push each new value to K random peers.
    Fanout,
    /// Send all values to K random peers in periodic rounds.
    Rounds,
    /// Forward along a tree, and bypass a neighbor that doesn't acknowledge.
    Failure,
    /// Combine tree and gossip, and record how each value arrived.
    Hybrid,
}

impl Task {
    /// All, in the order of the course.
    pub const ALL: [Self; 4] = [Self::Fanout, Self::Rounds, Self::Failure, Self::Hybrid];

    /// The name on the command line, and the `task` of its cases.
    pub fn name(self) -> &'static str {
        match self {
            Self::Fanout => "fanout",
            Self::Rounds => "rounds",
            Self::Failure => "failure",
            Self::Hybrid => "hybrid",
        }
    }

    /// Whether all gossip is lost. A program may solve several tasks, but its rounds must not do the
    /// work of these two.
    pub fn loses_gossip(self) -> bool {
        matches!(self, Self::Fanout | Self::Failure)
    }
}
