//! Applies `--mode` to the files that are in place already.
//!
//! A reload may give a file another mode on purpose, such as 600 for a private key, and a restart runs no reload. So a start
//! changes a file's mode only for one of these reasons:
//!
//! | reason | the file gets |
//! | --- | --- |
//! | The flag has changed. | [`Change::Replace`] of the previous flag |
//! | The previous flag is unknown, because releases up to 0.12.0 drop [`Modes`]. | [`Change::NARROW`] |
//! | The previous start had no flag, or `--take-over` has adopted the file. | [`Change::Set`] |
//!
//! The state lists the waiting files before the first of them gets a new flag, and drops each file after its mode is synced. So
//! after a crash, the next start finishes the change, or undoes it if the flag is the old one again.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde::{Deserialize, Serialize};

use super::state::State;
use super::{Edit, Folder, Record};
use crate::sync_group::SyncGroup;

const READ_AND_WRITE: u32 = 0o666;

/// The last start's `--mode`, and the files that have yet to get it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Modes {
    flag: Option<u32>,
    /// Only the agent's own files, because each write of the state repeats this list. An edited file waits until the edit is
    /// undone.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    waiting: BTreeMap<String, Change>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Change {
    /// The file has never had a flag, so it gets exactly that mode.
    Set,
    /// The file gets the flag if its mode is one of these earlier flags. Someone has chosen any other mode, so the file then
    /// only loses the read and write permissions that the flag lacks.
    Replace(BTreeSet<u32>),
}

impl Change {
    const NARROW: Self = Self::Replace(BTreeSet::new());

    fn new_mode(&self, present: u32, flag: u32) -> u32 {
        match self {
            Self::Replace(earlier) if !earlier.contains(&present) => {
                present & (flag | !READ_AND_WRITE)
            }
            _ => flag,
        }
    }
}

impl Modes {
    /// The effect of another flag on a file. A file that is still waiting may have this flag or an earlier one.
    fn next_change(&self, key: &str) -> Change {
        match (self.flag, self.waiting.get(key).cloned().unwrap_or(Change::NARROW)) {
            (Some(flag), Change::Replace(mut earlier)) => {
                earlier.insert(flag);
                Change::Replace(earlier)
            }
            _ => Change::Set,
        }
    }
}

/// The result of [`Folder::apply_mode`].
#[derive(Default)]
pub(crate) struct ModeOutcome {
    /// The number of files whose mode has changed.
    pub(crate) changed: usize,
    /// The next call tries these keys again, unless the file system has no modes.
    pub(crate) failures: BTreeMap<String, io::Error>,
}

impl State {
    /// Takes the flag of a start, and returns whether the stored state is outdated by that.
    pub(super) fn take_mode_flag(&mut self, flag: Option<u32>) -> bool {
        let previous = self.meta.modes.as_ref();
        if previous.is_some_and(|modes| modes.flag == flag) {
            return false;
        }
        let change = |key| previous.map_or(Change::NARROW, |modes| modes.next_change(key));
        let files = self.records.iter().filter(|(_, record)| record.hash.is_some());
        let waiting = match flag {
            Some(_) => files.map(|(key, _)| (key.clone(), change(key))).collect(),
            None => BTreeMap::new(),
        };
        self.meta.modes = Some(Modes { flag, waiting });
        !self.records.is_empty()
    }

    /// Lets an edit of the records also update the waiting files. Both changes must be one atomic write, because a reload
    /// can follow, whose `chmod` no later start may undo.
    pub(super) fn update_waiting_modes(&self, edit: &mut Edit) {
        if edit.records.is_empty() || self.meta.modes.as_ref().is_none_or(|it| it.flag.is_none()) {
            return;
        }
        let Some(modes) = &mut edit.meta.get_or_insert_with(|| self.meta.clone()).modes else {
            return;
        };
        // A transaction's files have got the flag before they were put in place.
        let written = BTreeSet::from_iter(self.meta.journal.iter().map(|undo| &undo.key));
        let is_owned = |record: Option<&Record>| record.is_some_and(|it| it.hash.is_some());
        for (key, record) in &edit.records {
            if written.contains(key) || !is_owned(record.as_ref()) {
                modes.waiting.remove(key);
            } else if !is_owned(self.records.get(key)) {
                // `--take-over` has adopted the file without writing it.
                modes.waiting.insert(key.clone(), Change::Set);
            }
        }
    }
}

impl Folder {
    /// Changes the modes of the waiting files, as far as that is possible now.
    pub(crate) fn apply_mode(&mut self) -> ModeOutcome {
        let stored = self.store_modes();
        let mut outcome = ModeOutcome::default();
        let Some(Modes { flag: Some(flag), waiting }) = &self.state.meta.modes else {
            return outcome;
        };
        let (mut done, mut files, mut synced) = (Vec::new(), SyncGroup::default(), Ok(()));
        for (key, change) in waiting {
            let Some(hash) = self.state.records.get(key).and_then(|it| it.hash.as_ref()) else {
                continue;
            };
            let chmod = match &stored {
                // A start with the old flag wouldn't know that it has to undo this change.
                Err(error) if *change != Change::NARROW => Err(io::Error::other(error.to_string())),
                _ => self.tree.change_mode(key, hash, &|present| change.new_mode(present, *flag)),
            };
            match chmod {
                Ok(None) => {}
                Ok(Some(chmod)) => {
                    outcome.changed += usize::from(chmod.has_changed);
                    // Also if the mode is unchanged: an earlier process may have been killed between its `chmod` and its sync.
                    synced = synced.and(files.add(key, chmod.file));
                    done.push(key.clone());
                }
                Err(error) => {
                    done.extend((error.kind() == io::ErrorKind::Unsupported).then(|| key.clone()));
                    outcome.failures.insert(key.clone(), error);
                }
            }
        }
        match synced.and(files.finish()) {
            Ok(()) => self.stop_waiting(&done),
            Err(error) => {
                let failure = |key| (key, io::Error::other(error.to_string()));
                outcome.failures.extend(done.into_iter().map(failure));
            }
        }
        outcome
    }

    fn stop_waiting(&mut self, keys: &[String]) {
        for key in keys {
            self.state.meta.modes.iter_mut().for_each(|modes| _ = modes.waiting.remove(key));
            self.are_modes_unsaved = true;
        }
        // After an error, as on a full disk, the next change of the state stores this one, too.
        _ = self.store_modes();
    }

    fn store_modes(&mut self) -> io::Result<()> {
        if self.are_modes_unsaved {
            self.store.save(&*self.tree, &mut self.state, Edit::default())?;
            self.are_modes_unsaved = false;
        }
        Ok(())
    }
}
