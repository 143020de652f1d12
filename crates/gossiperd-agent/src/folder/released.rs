//! Reads the trial and the rollback that version 0.5.0 has stored, so that a soak outlasts an upgrade.

use std::collections::BTreeMap;
use std::mem;

use gossiperd_api::rollout::stage::{RejectedFile, Rejection};
use serde::Deserialize;

use super::{Folder, Record};

/// Version 0.5.0 has stored a rollback's error with this ending.
const GONE_BACK: &str = " (it has gone back to the previous files)";

/// How version 0.5.0 stores one file of a [`Rejection`].
#[derive(Clone, PartialEq, Deserialize)]
pub(super) struct Bar {
    record: Record,
    error: String,
}

impl Folder {
    /// This must come before the first write of the state, which drops the old fields. Releases up to 0.13.0 have stored
    /// both forms, and then only the new one counts.
    pub(super) fn upgrade_released_state(&mut self) {
        let (trial, bars) = (mem::take(&mut self.state.trial), mem::take(&mut self.state.barred));
        if self.state.meta.revisions.is_some() {
            return;
        }
        let rejection = self.released_rejection(bars);
        let meta = &mut self.state.meta;
        let trial = trial.upgrade(meta.unloaded.is_empty());
        if !trial.runs.set.is_empty() {
            meta.revisions = Some(trial);
            meta.rejections.extend(rejection);
        }
    }

    fn released_rejection(&mut self, bars: BTreeMap<String, Bar>) -> Option<Rejection> {
        let error = bars.values().next()?.error.trim_end_matches(GONE_BACK).into();
        let diff = self.diff(bars.iter().map(|(key, bar)| (key, bar.record.content())));
        let revision = self.revision_with(&diff);
        let version = bars.values().filter_map(|bar| bar.record.stamp.version).max().unwrap_or(0);
        let files = bars.into_iter().map(|(key, Bar { record, .. })| {
            let hash = record.content().map(Into::into);
            let instead = self.content(&key).map(Into::into);
            (key, RejectedFile { stamp: record.stamp, hash, instead })
        });
        let files = files.collect();
        Some(Rejection { revision, error, version, has_run: true, was_empty: false, files })
    }
}
