//! Changes several files as one transaction, and remembers which files the agent has written.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::report::Stamp;
use super::tree::{Found, PRIVATE, Tree, ancestors};

/// The names of the private files. The last two get the number of their step.
const STATE: &str = "state";
const NEW: &str = "new-";
const OLD: &str = "old-";

/// The last change of a key that the folder reflects.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) stamp: Stamp,
    /// The hash of the file that the agent owns. A removed key has none.
    pub(super) hash: Option<String>,
    /// The value was found in someone else's file, so there is no `hash`.
    pub(super) is_foreign: bool,
}

/// One file to write or delete.
pub(super) struct Step<'a> {
    pub(super) key: &'a str,
    /// A file, a link, or nothing. The transaction fails if it finds something else at the key's path.
    pub(super) old: Found,
    /// `None` deletes the file.
    pub(super) bytes: Option<&'a [u8]>,
    pub(super) record: Record,
}

/// The undo record of a [`Step`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Undo {
    key: String,
    has_backup: bool,
    new_hash: Option<String>,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    topic: String,
    records: BTreeMap<String, Record>,
    /// The subfolders that the agent has created. It deletes them when they are empty.
    folders: BTreeSet<String>,
    /// The keys whose files have changed since the last successful reload.
    unloaded: BTreeSet<String>,
    /// Not empty while the folder may have files that haven't passed the check.
    journal: Vec<Undo>,
}

/// A folder with an undo journal.
///
/// A transaction stages its new files and backups, writes the journal, changes the files, and runs the
/// check. One atomic write of the state then commits it: that empties the journal, and records the new
/// files and the reload that they need. Whatever ends a transaction earlier, [`Self::recover`] brings the
/// previous files back. It can itself be interrupted and repeated.
pub(super) struct Folder {
    path: PathBuf,
    mode: Option<u32>,
    tree: Tree,
    /// Equal to the file `STATE`.
    state: State,
}

impl Folder {
    pub(super) fn open(path: &Path, topic: &str, mode: Option<u32>) -> io::Result<Self> {
        if !path.try_exists()? {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                "it doesn't exist. Create it first",
            ));
        }
        let tree = Tree::open(path, mode)?;
        let start_over = format!("To start over, delete {PRIVATE} in it, and use --take-over");
        let mut state: State = match tree.read_private(STATE)? {
            Some(text) => serde_json::from_str(&text).map_err(|error| {
                io::Error::other(format!("{PRIVATE}/{STATE} is damaged: {error}. {start_over}"))
            })?,
            None => State::default(),
        };
        let has_files = state.records.values().any(|it| it.hash.is_some());
        if state.topic != topic {
            if has_files || !state.journal.is_empty() {
                let other = state.topic;
                return Err(io::Error::other(format!(
                    "it has the files of the topic {other:?}. {start_over}"
                )));
            }
            state = State { topic: topic.into(), ..State::default() };
        }
        let mut folder = Self { path: path.into(), mode, tree, state };
        folder.recover()?;
        Ok(folder)
    }

    /// Follows the path if someone has replaced the folder, and finishes a rollback that has failed.
    pub(super) fn prepare(&mut self) -> io::Result<()> {
        if !self.tree.is_at(&self.path) {
            *self = Self::open(&self.path, &self.state.topic, self.mode)?;
        }
        self.recover()
    }

    pub(super) fn look(&self, key: &str) -> io::Result<Found> {
        self.tree.look(key)
    }

    pub(super) fn records(&self) -> &BTreeMap<String, Record> {
        &self.state.records
    }

    pub(super) fn has_created(&self, folder: &str) -> bool {
        self.state.folders.contains(folder)
    }

    pub(super) fn unloaded(&self) -> &BTreeSet<String> {
        &self.state.unloaded
    }

    /// Records changes that need no step.
    pub(super) fn edit_records(
        &mut self,
        edit: impl FnOnce(&mut BTreeMap<String, Record>),
    ) -> io::Result<()> {
        self.save(|state| edit(&mut state.records))
    }

    pub(super) fn mark_reloaded(&mut self) -> io::Result<()> {
        self.save(|state| state.unloaded.clear())
    }

    fn save(&mut self, edit: impl FnOnce(&mut State)) -> io::Result<()> {
        let mut state = self.state.clone();
        edit(&mut state);
        if state != self.state {
            self.tree.write_private(STATE, &serde_json::to_vec(&state)?)?;
            self.state = state;
        }
        Ok(())
    }

    /// Takes all steps, and keeps them if `check` passes. The inner error is that of the check.
    pub(super) fn transact(
        &mut self,
        steps: &[Step<'_>],
        check: impl FnOnce() -> Result<(), String>,
    ) -> io::Result<Result<(), String>> {
        self.recover()?;
        let outcome = self.begin(steps).and_then(|()| {
            let verdict = check();
            if verdict.is_ok() {
                self.commit(steps)?;
            }
            Ok(verdict)
        });
        match self.recover() {
            Err(error) if !self.state.journal.is_empty() => {
                Err(io::Error::other(format!("the previous files can't be restored: {error}")))
            }
            // The next transaction deletes the temporary files.
            _ => outcome,
        }
    }

    fn begin(&mut self, steps: &[Step<'_>]) -> io::Result<()> {
        let (mut journal, mut folders) = (Vec::new(), BTreeSet::new());
        for (number, step) in steps.iter().enumerate() {
            journal.push(self.stage(number, step).map_err(about(step.key))?);
            for folder in ancestors(step.key) {
                if self.tree.look(folder)? != Found::Folder {
                    folders.insert(folder.to_owned());
                }
            }
        }
        self.save(|state| {
            state.journal = journal;
            state.folders.append(&mut folders);
        })?;
        // Deletions come first, so that `a` can replace `a/b`, and the other way round.
        for step in steps.iter().filter(|step| step.bytes.is_none()) {
            self.expect(step).and_then(|()| self.tree.delete(step.key)).map_err(about(step.key))?;
        }
        self.delete_empty_folders();
        for (number, step) in steps.iter().enumerate().filter(|(_, step)| step.bytes.is_some()) {
            let place = |()| self.tree.place(&format!("{NEW}{number}"), step.key);
            self.expect(step).and_then(place).map_err(about(step.key))?;
        }
        Ok(())
    }

    fn stage(&self, number: usize, step: &Step<'_>) -> io::Result<Undo> {
        let has_backup = step.old != Found::Nothing;
        if has_backup {
            self.tree.back_up(step.key, &format!("{OLD}{number}"))?;
        }
        if let Some(bytes) = step.bytes {
            let replaces = matches!(step.old, Found::File(_)).then_some(step.key);
            self.tree.stage(&format!("{NEW}{number}"), bytes, replaces)?;
        }
        Ok(Undo { key: step.key.into(), has_backup, new_hash: step.record.hash.clone() })
    }

    fn expect(&self, step: &Step<'_>) -> io::Result<()> {
        if self.tree.look(step.key)? != step.old {
            return Err(io::Error::other("another file or folder is in the way"));
        }
        Ok(())
    }

    fn commit(&mut self, steps: &[Step<'_>]) -> io::Result<()> {
        self.save(|state| {
            state.journal.clear();
            for step in steps {
                state.records.insert(step.key.into(), step.record.clone());
                state.unloaded.insert(step.key.into());
            }
        })
    }

    /// Rolls back what isn't committed, and deletes the temporary files. A file that someone has edited
    /// since the transaction stays.
    fn recover(&mut self) -> io::Result<()> {
        if !self.state.journal.is_empty() {
            for undo in self.state.journal.iter().filter(|undo| !undo.has_backup) {
                if self.is_as_written(undo)? {
                    self.tree.delete(&undo.key).map_err(about(&undo.key))?;
                }
            }
            self.delete_empty_folders();
            for (number, undo) in self.state.journal.iter().enumerate() {
                let backup = format!("{OLD}{number}");
                if self.tree.has_private(&backup)? && self.is_as_written(undo)? {
                    self.tree.place(&backup, &undo.key).map_err(about(&undo.key))?;
                }
            }
        }
        let mut folders = self.state.folders.clone();
        folders.retain(|folder| self.tree.look(folder).is_ok_and(|it| it == Found::Folder));
        self.save(|state| {
            state.journal.clear();
            state.folders = folders;
        })?;
        self.tree.clear_private(&[NEW, OLD])
    }

    /// Whether a path has what its step has put there.
    fn is_as_written(&self, undo: &Undo) -> io::Result<bool> {
        let written = undo.new_hash.clone().map_or(Found::Nothing, Found::File);
        Ok(self.tree.look(&undo.key).map_err(about(&undo.key))? == written)
    }

    fn delete_empty_folders(&self) {
        // A folder sorts before its subfolders. Those that aren't empty refuse.
        for folder in self.state.folders.iter().rev() {
            _ = self.tree.delete_folder(folder);
        }
    }
}

fn about(key: &str) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{key}: {error}"))
}
