//! The bounds that a scenario sets on delays and traffic, and the figures that a run compares with them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Tight bounds, for a scenario that guards the speed of one case. They replace the generous budgets of generated scenarios,
/// and also hold during incidents.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Bounds {
    /// The ms from a write until another node shows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay: Option<Bound>,
    /// The machines between which `delay` holds. If it is empty, all count.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub among: Vec<usize>,
    /// The bytes that all machines receive together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<Bound>,
    /// The ms from the start of a new node until it has the values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub values: Option<Bound>,
}

impl Bounds {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A bound that scales with the physical minimum.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bound {
    /// The percentage of the minimum. 100 allows nothing beyond it.
    pub percent: u32,
    /// How many ms or bytes are allowed on top.
    pub plus: u32,
}

impl Bound {
    pub(crate) fn above(self, minimum: u64) -> u64 {
        minimum * u64::from(self.percent) / 100 + u64::from(self.plus)
    }
}

/// A delay or an amount of traffic in a run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Figure {
    /// What was measured, with its unit, such as "ms for message 3 from machine 0 to 2".
    pub what: String,
    /// How much the run has used.
    pub used: u64,
    /// No protocol could use less.
    pub minimum: u64,
    /// How much the scenario's bound, or else the budget, allows.
    pub allowed: u64,
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { what, used, minimum, allowed } = self;
        write!(f, "{used} {what}; the physical minimum is {minimum}, and {allowed} are allowed")
    }
}
