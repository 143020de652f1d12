//! The names of a cluster's nodes.

use std::fmt;
use std::str::FromStr;

use gossiper_lab::recording::NODES_MAX;

use crate::flags::NodeNames;

/// Nodes with consecutive numbers: `5` is n1 to n5, and `n0..n4` has Maelstrom's names.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::play) struct Nodes(NodeNames);

impl Nodes {
    /// The name of the node with this index.
    pub(in crate::play) fn name(self, node: usize) -> String {
        self.0.name(node)
    }

    pub(in crate::play) fn names(self) -> Vec<String> {
        self.0.names()
    }

    /// As many nodes, from n0.
    pub(in crate::play) fn with_n0(self) -> Self {
        Self(NodeNames { first: 0, ..self.0 })
    }
}

impl FromStr for Nodes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        NodeNames::parse(text, 1, 1..=NODES_MAX).map(Self)
    }
}

impl fmt::Display for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            NodeNames { first: 1, count } => count.fmt(f),
            NodeNames { count, .. } => write!(f, "{}..{}", self.name(0), self.name(count - 1)),
        }
    }
}
