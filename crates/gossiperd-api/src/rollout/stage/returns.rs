//! The returns of a topic to earlier revisions, which undo the revisions in between.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{SetId, UNDONE_MAX};

/// The revisions that the topic has returned to, each with the topic's version before and after that.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Returns(BTreeMap<SetId, (u64, u64)>);

impl Returns {
    pub fn add(&mut self, set: SetId, (since, until): (u64, u64)) {
        let span = self.0.entry(set).or_insert((since, until));
        *span = (span.0.min(since), span.1.max(until));
        if self.0.len() > UNDONE_MAX {
            let oldest = self.0.iter().min_by_key(|(_, span)| span.1).map(|it| it.0.clone());
            self.0.retain(|set, _| Some(set) != oldest.as_ref());
        }
    }

    pub fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(set, span)| self.add(set.clone(), *span));
    }

    /// Whether the topic has returned to this revision at this version, or later.
    pub fn has(&self, set: &SetId, version: u64) -> bool {
        self.0.get(set).is_some_and(|(_, until)| *until >= version)
    }

    /// The version of the last return that has undone a revision of this version.
    pub fn undo_of(&self, set: &SetId, version: u64) -> Option<u64> {
        let spans = self.0.iter().filter(|it| it.0 != set).map(|it| *it.1);
        spans.filter(|(since, until)| *since < version && version <= *until).map(|it| it.1).max()
    }
}
