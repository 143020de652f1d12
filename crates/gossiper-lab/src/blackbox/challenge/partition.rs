//! The fixed fault plans of challenge 3, which leave less to luck than random partitions.
//!
//! Maelstrom's nemesis could draw each plan: a partition starts at time 0, and no gap exceeds 20 s. A
//! node that doubles its timeout waits about as long again as a partition has lasted. So each partition
//! is shorter than the time from its end to the next partition, or to the final reads.

use crate::fault::{Action, Event, Fault, FaultPlan, Group, Kind, Shape};

/// A plan for a main phase of 20 s. Internal.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Partition {
    /// A long partition, which catches nodes that give up.
    Early,
    /// A partition that outlasts the last request, which catches nodes that have no timer.
    Late,
}

impl Partition {
    /// All plans.
    pub const ALL: [Self; 2] = [Self::Early, Self::Late];

    /// The end of a challenge's name, as in `3c-early`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Early => "early",
            Self::Late => "late",
        }
    }

    /// The plan in a few words.
    pub fn description(self) -> &'static str {
        match self {
            Self::Early => "a partition over the first 14 s",
            Self::Late => "a partition that outlasts the last request",
        }
    }

    /// The plan for a cluster of this size.
    ///
    /// # Errors
    ///
    /// If the cluster is too small for a partition.
    pub fn plan(self, nodes: usize) -> Result<FaultPlan, String> {
        if nodes < 2 {
            return Err("a partition needs at least 2 nodes".into());
        }
        let start = |at_ms, shape, nodes| {
            let side = Group { nodes, with_hub: false };
            Event { at_ms, action: Action::Start(Fault::Split { shape, side }) }
        };
        let stop = |at_ms| Event { at_ms, action: Action::Stop(Kind::Partition) };
        let events = match self {
            Self::Early => vec![start(0, Shape::Majority, (0..nodes / 2).collect()), stop(14_000)],
            // The last partition lasts up to 9 s, because the run first waits for open operations.
            Self::Late => vec![
                start(0, Shape::One, vec![0]),
                stop(1_000),
                start(16_000, Shape::Majority, (1..nodes).step_by(2).collect()),
            ],
        };
        FaultPlan::new(nodes, events).map_err(|error| error.to_string())
    }
}
