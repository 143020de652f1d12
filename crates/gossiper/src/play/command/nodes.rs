//! The names of a cluster's nodes.

use std::fmt;
use std::str::FromStr;

use gossiper_lab::recording::NODES_MAX;

/// Nodes with consecutive numbers: `5` is n1 to n5, and `n0..n4` has Maelstrom's names.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::play) struct Nodes {
    first: usize,
    count: usize,
}

impl Nodes {
    /// The name of the node with this index.
    pub(in crate::play) fn name(self, node: usize) -> String {
        format!("n{}", self.first + node)
    }

    pub(in crate::play) fn names(self) -> Vec<String> {
        (0..self.count).map(|node| self.name(node)).collect()
    }

    /// As many nodes, from n0.
    pub(in crate::play) fn with_n0(self) -> Self {
        Self { first: 0, ..self }
    }
}

impl FromStr for Nodes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (first, last) = match text.split_once("..n") {
            Some(("n0", last)) => (0, last),
            Some(("n1", last)) => (1, last),
            _ => (1, text),
        };
        let count = last.parse::<u16>().ok().map(|last| usize::from(last) + 1 - first);
        let count = count.filter(|count| (1..=NODES_MAX).contains(count));
        count.map(|count| Self { first, count }).ok_or_else(|| {
            format!("write a whole number from 1 to {NODES_MAX}, or names such as n0..n4")
        })
    }
}

impl fmt::Display for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.first {
            1 => self.count.fmt(f),
            _ => write!(f, "{}..{}", self.name(0), self.name(self.count - 1)),
        }
    }
}
