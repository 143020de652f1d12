//! How far a write must spread before the node answers.

use std::num::NonZeroUsize;

use crate::Failure;
use crate::request::Publishing;

/// How many nodes, and nodes in how many zones, must have a write.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reach {
    pub nodes: Option<usize>,
    pub zones: Option<NonZeroUsize>,
}

impl Reach {
    /// The parameters of a write's request.
    pub fn query(self) -> Result<Publishing, Failure> {
        let reach = self
            .nodes
            .map(|nodes| NonZeroUsize::new(nodes).ok_or("reach: expected 1 or more"))
            .transpose()?;
        Ok(Publishing { reach, zones: self.zones, timeout: None })
    }
}
