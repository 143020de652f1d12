//! How far a write must spread before the node answers.

use std::num::NonZeroUsize;

/// How many nodes, and nodes in how many zones, must have a write.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reach {
    pub nodes: Option<usize>,
    pub zones: Option<NonZeroUsize>,
}

impl Reach {
    /// The parameters of a write's request.
    pub fn query(self) -> [(&'static str, Option<usize>); 2] {
        [("reach", self.nodes), ("zones", self.zones.map(NonZeroUsize::get))]
    }
}
