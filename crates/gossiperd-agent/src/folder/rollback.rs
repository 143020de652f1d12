//! Rolls back a transaction that isn't committed.
//!
//! A backup is a hard link to the previous file, and a program may still watch that file. Go's fsnotify, which flagd uses,
//! ends a watch for good if the file is renamed, but follows the path once the file is deleted. So a rollback puts a copy of
//! the backup in place, and then deletes the backup. It renames the backup only if there can be no copy, as on a full disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::{Folder, NEW, OLD, Undo};
use crate::disk::Placement;
use crate::sync_group::{SyncGroup, about};
use crate::tree::Found;

/// The name of a backup's copy, before the number of its step.
const COPY: &str = "copy-";

impl Folder {
    /// Rolls back what isn't committed, and deletes the temporary files. A file that someone has edited
    /// since the transaction stays.
    pub(super) fn recover(&mut self) -> io::Result<()> {
        if self.state.meta.journal.is_empty() {
            return self.delete_temporary_files();
        }
        for undo in self.state.meta.journal.iter().filter(|undo| !undo.has_backup) {
            if self.is_as_written(undo)? {
                self.tree.delete(&undo.key).map_err(about(&undo.key))?;
            }
        }
        self.delete_empty_folders();
        self.restore_files()?;
        self.sync_journal_folders()?;
        // The restored files are on disk now, and on a full disk, the state needs the space of their backups.
        let deleted = self.delete_temporary_files();
        self.close_journal(BTreeMap::new(), Vec::new()).and(deleted)
    }

    fn restore_files(&self) -> io::Result<()> {
        let copied = self.copy_backups().unwrap_or_else(|_| {
            // The rollback may need their space for a subfolder.
            _ = self.delete_copies();
            BTreeSet::new()
        });
        for (number, undo) in self.state.meta.journal.iter().enumerate() {
            if self.needs_backup(number, undo)? {
                let source = if copied.contains(&number) { COPY } else { OLD };
                self.place(&format!("{source}{number}"), &undo.key, Placement::Rollback)
                    .map_err(about(&undo.key))?;
            }
        }
        Ok(())
    }

    /// Returns the numbers of the steps whose backups have a copy on disk.
    fn copy_backups(&self) -> io::Result<BTreeSet<usize>> {
        // A crash can have left a part of a copy.
        self.delete_copies()?;
        let (mut copied, mut files) = (BTreeSet::new(), SyncGroup::default());
        for (number, undo) in self.state.meta.journal.iter().enumerate() {
            let (backup, copy) = (format!("{OLD}{number}"), format!("{COPY}{number}"));
            if self.needs_backup(number, undo)?
                && let Some(file) = self.tree.copy_backup(&backup, &copy)?
            {
                files.add(&undo.key, file)?;
                copied.insert(number);
            }
        }
        files.finish().map(|()| copied)
    }

    fn needs_backup(&self, number: usize, undo: &Undo) -> io::Result<bool> {
        Ok(self.tree.has_private(&format!("{OLD}{number}"))? && self.is_as_written(undo)?)
    }

    /// Whether a path has what its step has put there.
    fn is_as_written(&self, undo: &Undo) -> io::Result<bool> {
        let written = undo.new_hash.clone().map_or(Found::Nothing, Found::File);
        Ok(self.tree.look(&undo.key).map_err(about(&undo.key))? == written)
    }

    fn delete_copies(&self) -> io::Result<()> {
        self.tree.clear_private(&|name| name.starts_with(COPY))
    }

    fn delete_temporary_files(&self) -> io::Result<()> {
        self.tree.clear_private(&|name| [NEW, OLD, COPY].iter().any(|it| name.starts_with(it)))
    }
}
