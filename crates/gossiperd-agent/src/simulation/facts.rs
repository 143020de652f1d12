//! The simulation's ground truth, for the checkers of all machines. No agent sees it.

use std::collections::{BTreeMap, BTreeSet};

use super::holds::Exposure;
use super::{Files, STAGES};

/// The outcomes of revisions, across all machines.
#[derive(Default)]
pub(super) struct Facts {
    /// The topic has had these before it returned to another revision.
    pub(super) maybe_undone: BTreeSet<Files>,
    pub(super) failed: BTreeSet<Files>,
    /// For each stage: the revisions that a machine has soaked, and the last one that was reported while the topic had it.
    pub(super) soaked: [BTreeSet<Files>; STAGES.len()],
    pub(super) recorded: [Option<Files>; STAGES.len()],
    /// For each stage: the end of the last soak of each revision.
    pub(super) proofs: [BTreeMap<Files, u64>; STAGES.len()],
    /// For each stage: the revisions that have been in one of its folders.
    pub(super) begun: [BTreeSet<Files>; STAGES.len()],
    /// The revisions that were uploaded more than once.
    pub(super) repeated: BTreeSet<Files>,
}

impl Facts {
    pub(super) fn is_spotless(&self, files: &Files) -> bool {
        !self.maybe_undone.contains(files) && !self.failed.contains(files)
    }
}

/// The truth about a machine.
#[derive(Clone, Default)]
pub(super) struct Evidence {
    pub(super) stage: usize,
    /// The checked files in its folder, and when its service was last seen to have run them healthy for a whole soak.
    pub(super) files: Files,
    pub(super) soaked_at: Option<u64>,
    pub(super) is_unhealthy: bool,
    /// The last revision that has failed here, and the number of the upload that has brought it.
    pub(super) failure: Option<(Files, usize)>,
    /// The revisions that the topic has had between one of the machine's good revisions and a return to that, with
    /// the time of the return.
    pub(super) passed_over: BTreeMap<Files, u64>,
    /// The numbers of the first and of the last upload that the machine has seen.
    pub(super) joined_at: Option<usize>,
    pub(super) seen: usize,
    /// The keys whose new files have been in the folder and surely lack a soak, with the number of the upload.
    pub(super) unsoaked: BTreeMap<String, usize>,
    /// The last revision that it has begun, unless that is a return, or has passed its soak.
    pub(super) exposure: Option<Exposure>,
}

impl Evidence {
    pub(super) fn fails_with(&self, files: &Files, upload: usize) -> bool {
        self.failure.as_ref().is_some_and(|it| it.0 == *files && it.1 == upload)
    }
}
