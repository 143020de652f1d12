//! The value of `--nodes`, which `test`, `compare`, and `play` share.

use std::ops::RangeInclusive;

/// Nodes with consecutive numbers, from n0 or from n1.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct NodeNames {
    /// The number in the first name.
    pub(crate) first: usize,
    pub(crate) count: usize,
}

impl NodeNames {
    /// Parses a range such as `n0..n4`, or a number of nodes, whose names then begin with the number `first`.
    pub(crate) fn parse(
        text: &str,
        first: usize,
        counts: RangeInclusive<usize>,
    ) -> Result<Self, String> {
        let up_to = |last: &str, first: usize| last.parse::<usize>().ok()?.checked_add(1 - first);
        let (first, count) = match text.split_once("..n") {
            Some(("n0", last)) => (0, up_to(last, 0)),
            Some(("n1", last)) => (1, up_to(last, 1)),
            _ => (first, text.parse().ok()),
        };
        let names = count.filter(|count| counts.contains(count)).map(|count| Self { first, count });
        let (min, max) = counts.into_inner();
        names.ok_or_else(|| {
            format!("write a whole number from {min} to {max}, or names such as n0..n4")
        })
    }

    /// The name of the node with this index.
    pub(crate) fn name(self, node: usize) -> String {
        format!("n{}", self.first + node)
    }

    pub(crate) fn names(self) -> Vec<String> {
        (0..self.count).map(|node| self.name(node)).collect()
    }
}
