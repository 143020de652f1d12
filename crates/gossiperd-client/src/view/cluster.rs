//! Tells one cluster from another.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The ids by which a node names its cluster: one for each secret that the cluster has used.
///
/// The list is empty if the cluster is unknown: the node has never had a message, or version 0.4.1 or
/// earlier has stored the list.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterIds(BTreeSet<String>);

impl ClusterIds {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether both clusters are known, and have no id in common.
    pub fn is_foreign_to(&self, other: &Self) -> bool {
        !self.is_empty() && !other.is_empty() && self.0.is_disjoint(&other.0)
    }
}

impl FromIterator<String> for ClusterIds {
    fn from_iter<I: IntoIterator<Item = String>>(ids: I) -> Self {
        Self(ids.into_iter().collect())
    }
}

impl fmt::Display for ClusterIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Vec::from_iter(self.0.iter().map(String::as_str)).join(", ").fmt(f)
    }
}
