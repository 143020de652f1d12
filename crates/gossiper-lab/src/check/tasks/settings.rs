//! The settings of a search.

use std::path::Path;

use super::rerun::Rerun;
use crate::check::case::Case;
use crate::check::clock::Timing;
use crate::check::files::Layout;
use crate::check::results::News;

/// How to search for a run that breaks a rule.
#[derive(Clone, Copy)]
pub struct Search<'a> {
    /// The first seed, and the number of seeds.
    pub seed: u64,
    pub seeds: u64,
    /// Whether to make a scenario that fails smaller.
    pub shrinks: bool,
    /// Whether warnings and advice fail a node.
    pub is_strict: bool,
    /// Whether the first failure ends the check of its task.
    pub fails_fast: bool,
    /// How the report is arranged.
    pub layout: Layout,
    /// The clock of the scenarios.
    pub timing: Timing,
    /// The samples as the course has published them, if the cases are the built-in ones. Those of a
    /// task have the same order as its cases.
    pub published: Option<&'a [Case]>,
    /// A saved failure, whose rule is the only one that the search is for.
    pub rerun: Option<&'a Rerun>,
    /// Where to save a run that fails.
    pub folder: Option<&'a Path>,
    /// A callback that reports what the check is waiting for. It gets an empty text before each
    /// line of results.
    pub progress: &'a dyn Fn(&str),
    /// A callback that gets the report as data.
    pub listener: &'a dyn Fn(News<'_>),
}

impl Default for Search<'_> {
    fn default() -> Self {
        Self {
            seed: 1,
            seeds: 1,
            shrinks: true,
            is_strict: false,
            fails_fast: false,
            layout: Layout::default(),
            timing: Timing::Real,
            published: None,
            rerun: None,
            folder: None,
            progress: &|_| {},
            listener: &|_| {},
        }
    }
}
