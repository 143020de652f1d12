//! Changes several files as one transaction, and remembers which files the agent has written.
//!
//! The transaction has an undo journal. A power failure can lose whatever isn't synced, so the agent takes these
//! steps in order:
//!
//! 1. It writes the new files and the backups into `.gossiper-sync`, and syncs them in groups. With `--stage` or
//!    `--health`, it also keeps copies of the replaced files. A copy gets its name only after its sync.
//! 2. It writes the journal, and syncs it.
//! 3. It renames the new files into place, deletes the removed ones, and runs the check. If the check fails, it
//!    puts copies of the backups back.
//! 4. It syncs each folder on the changed paths once.
//! 5. It empties the journal with one atomic write, which commits the change or ends the rollback.
//! 6. It runs the reload, and reports.
//!
//! A failed `fsync` or `close` fails the change, because file systems such as NFS can report a lost write only at
//! the `close`. The agent's simulation has no syncs, so `commands/sync/durability.rs` in the daemon's tests
//! checks this order with strace.

mod copies;
mod manifest;
mod modes;
mod patrol;
mod released;
mod rollback;
mod state;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use gossiperd_api::rollout::report::Stamp;
use gossiperd_api::rollout::stage::SetId;

pub(super) use self::manifest::Diff;
use self::manifest::Manifest;
pub(super) use self::modes::ModeOutcome;
use self::patrol::Patrol;
use self::state::{Edit, State, Undo};
pub(super) use self::state::{Meta, Record, Records, RejectedBatch};
use self::store::Store;
use super::access::Access;
use super::disk::{Disk, Placement};
use super::sync_group::{SyncGroup, Unsynced, about};
use super::tree::{Found, Origin, ancestors};

const START_OVER: &str =
    "To start over, delete .gossiper-sync in it or in --state-dir, and use --take-over";
/// The names of temporary private files begin with these, usually before the number of their step.
const NEW: &str = "new-";
const OLD: &str = "old-";

/// One file to write or delete.
pub(super) struct Step<'a> {
    pub(super) key: &'a str,
    /// A file, a link, or nothing. The transaction fails if it finds something else at the key's path.
    pub(super) old: Found,
    /// `None` deletes the file.
    pub(super) bytes: Option<&'a [u8]>,
    pub(super) record: Record,
}

/// A folder with an undo journal.
///
/// A transaction stages its new files and backups, writes the journal, changes the files, and runs the
/// check. One atomic write of the state then commits it: that empties the journal, and records the new
/// files and the reload that they need. Whatever ends a transaction earlier, [`Self::recover`] brings the
/// previous files back. It can itself be interrupted and repeated.
///
/// A power failure keeps any part of the changes that aren't synced. So there are two barriers:
///
/// 1. The staged files and the backups are on disk before the journal, and the journal before any key's path changes.
/// 2. The changed folders are on disk before the journal is emptied, by a commit or by a rollback.
///
/// Between the barriers, the order doesn't matter, because a rollback looks at each path of the journal by itself.
///
/// Except for opening it, each operation costs what it changes, however many files there are.
pub(super) struct Folder {
    tree: Box<dyn Disk>,
    /// Equal to what the store has on disk, unless `are_modes_unsaved`.
    state: State,
    store: Store,
    /// The files of the records.
    manifest: Manifest,
    patrol: Patrol,
    /// The store has yet to get a change of the state's modes.
    are_modes_unsaved: bool,
}

impl Folder {
    pub(super) fn open(tree: Box<dyn Disk>, topic: &str) -> io::Result<Self> {
        let (store, mut state) = (Store::default(), Store::load(&*tree)?);
        if state.meta.topic != topic {
            if state.records.values().any(|it| it.hash.is_some()) || !state.meta.journal.is_empty()
            {
                let other = state.meta.topic;
                return Err(io::Error::other(format!(
                    "it has the files of the topic {other:?}. {START_OVER}"
                )));
            }
            state = State::default();
            state.meta.topic = topic.into();
        }
        state.meta.is_unfilled |= state.records.is_empty();
        let manifest = Manifest::of(&state.records);
        let are_modes_unsaved = state.take_mode_flag(tree.mode_flag());
        let mut folder =
            Self { tree, state, store, manifest, patrol: Patrol::default(), are_modes_unsaved };
        folder.upgrade_released_state();
        folder.recover()?;
        let folders = folder.vanished(folder.state.folders.iter().map(String::as_str));
        folder.edit(Edit { folders, ..Edit::default() })?;
        Ok(folder)
    }

    /// Follows the path if someone has replaced the folder, and returns whether that has happened.
    pub(super) fn follow_path(&mut self) -> io::Result<bool> {
        let is_replaced = !self.tree.is_in_place();
        if is_replaced {
            *self = Self::open(self.tree.reopen()?, &self.state.meta.topic)?;
        }
        self.tree.lock().map(|()| is_replaced)
    }

    /// Finishes a rollback that has failed.
    pub(super) fn prepare(&mut self) -> io::Result<()> {
        if self.state.meta.journal.is_empty() { Ok(()) } else { self.recover() }
    }

    pub(super) fn look(&self, key: &str) -> io::Result<Found> {
        self.tree.look(key)
    }

    pub(super) fn records(&self) -> &Records {
        &self.state.records
    }

    /// The recorded hash of a key's file.
    pub(super) fn content(&self, key: &str) -> Option<&str> {
        self.state.records.get(key)?.content()
    }

    pub(super) fn has_created(&self, folder: &str) -> bool {
        self.state.folders.contains(folder)
    }

    pub(super) fn meta(&self) -> &Meta {
        &self.state.meta
    }

    pub(super) fn file_count(&self) -> usize {
        self.manifest.len()
    }

    /// The revision that the recorded files form.
    pub(super) fn revision(&mut self) -> SetId {
        self.manifest.id()
    }

    /// The revision that they would form after a change.
    pub(super) fn revision_with(&mut self, diff: &Diff) -> SetId {
        self.manifest.id_with(diff)
    }

    /// Changes the state without touching a file.
    pub(super) fn save(&mut self, change: impl FnOnce(&mut Meta)) -> io::Result<()> {
        self.edit(self.edit_of(change))
    }

    /// Replaces records without touching their files. `None` forgets a key.
    pub(super) fn record(
        &mut self,
        records: impl IntoIterator<Item = (String, Option<Record>)>,
    ) -> io::Result<()> {
        self.edit(Edit { records: records.into_iter().collect(), ..Edit::default() })
    }

    /// Forgets all that another cluster has said, but still owns the files.
    pub(super) fn disown_cluster(&mut self) -> io::Result<()> {
        let records = BTreeMap::from_iter(self.state.records.iter().map(|(key, it)| {
            (
                key.clone(),
                it.hash.is_some().then(|| Record { stamp: Stamp::default(), ..it.clone() }),
            )
        }));
        let edit = self.edit_of(|meta| {
            meta.strays =
                records.iter().filter(|it| it.1.is_some()).map(|it| it.0.clone()).collect();
            meta.is_unfilled = true;
            meta.forget_revisions();
        });
        self.edit(Edit { records, ..edit })
    }

    /// Whether the machine is new, and has no files yet.
    pub(super) fn awaits_first_files(&self) -> bool {
        self.meta().is_unfilled && self.file_count() == 0
    }

    fn edit_of(&self, change: impl FnOnce(&mut Meta)) -> Edit {
        let mut meta = self.state.meta.clone();
        change(&mut meta);
        Edit { meta: Some(meta), ..Edit::default() }
    }

    fn edit(&mut self, mut edit: Edit) -> io::Result<()> {
        self.state.update_waiting_modes(&mut edit);
        self.state.reduce(&mut edit);
        if edit == Edit::default() {
            return Ok(());
        }
        let contents =
            edit.records.iter().map(|(key, it)| (key, it.as_ref().and_then(Record::content)));
        let diff = self.diff(contents);
        self.store.save(&*self.tree, &mut self.state, edit)?;
        self.are_modes_unsaved = false;
        self.manifest.apply(&diff, &self.state.records);
        Ok(())
    }

    /// Those of these keys and hashes that differ from the records.
    pub(super) fn diff<'a>(
        &self,
        files: impl Iterator<Item = (&'a String, Option<&'a str>)>,
    ) -> Diff {
        let different = files.filter(|(key, hash)| self.content(key) != *hash);
        different.map(|(key, hash)| (key.clone(), hash.map(Into::into))).collect()
    }

    /// Takes all steps. Whatever the result, the caller must then call [`Self::end`].
    pub(super) fn begin(&mut self, steps: &[Step<'_>]) -> io::Result<()> {
        self.recover()?;
        let (mut journal, mut folders) = (Vec::new(), BTreeMap::new());
        let mut files = SyncGroup::default();
        for (number, step) in steps.iter().enumerate() {
            let has_backup = step.old != Found::Nothing;
            if has_backup {
                let backup = self.tree.back_up(step.key, &format!("{OLD}{number}"));
                files.add(step.key, backup.map_err(about(step.key))?)?;
            }
            if let Some(bytes) = step.bytes {
                let staged = self.stage(&format!("{NEW}{number}"), step, bytes);
                files.add(step.key, staged.map_err(about(step.key))?)?;
            }
            let new_hash = step.record.hash.clone();
            journal.push(Undo { key: step.key.into(), has_backup, new_hash });
            for folder in ancestors(step.key) {
                if self.tree.look(folder)? != Found::Folder {
                    folders.insert(folder.to_owned(), true);
                }
            }
        }
        files.finish()?;
        self.edit(Edit { folders, ..self.edit_of(|meta| meta.journal = journal) })?;
        // Deletions come first, so that `a` can replace `a/b`, and the other way round.
        for step in steps.iter().filter(|step| step.bytes.is_none()) {
            self.expect(step).and_then(|()| self.tree.delete(step.key)).map_err(about(step.key))?;
        }
        self.delete_empty_folders();
        for (number, step) in steps.iter().enumerate().filter(|(_, step)| step.bytes.is_some()) {
            let place = |()| self.place(&format!("{NEW}{number}"), step.key, Placement::Change);
            self.expect(step).and_then(place).map_err(about(step.key))?;
        }
        Ok(())
    }

    /// Writes the new file of a step under a private name.
    fn stage(&self, name: &str, step: &Step<'_>, bytes: &[u8]) -> io::Result<Unsynced> {
        let present = (step.old != Found::Nothing).then(|| self.tree.access(step.key)).flatten();
        if present.is_none() && matches!(step.old, Found::File(_)) {
            return Err(io::Error::other("can't read its permissions"));
        }
        let access = present.as_ref().or(self.state.access.get(step.key));
        let access = access.filter(|it| !it.is_of_folder());
        let origin = match access {
            Some(access) => Origin::File(access),
            None => self.deleted_folder(step.key)?.map_or(Origin::Beside, Origin::Folder),
        };
        self.tree.stage(name, step.key, bytes, origin)
    }

    /// The access of the innermost folder that [`Self::place`] will create again for a key.
    fn deleted_folder(&self, key: &str) -> io::Result<Option<&Access>> {
        let mut innermost = None;
        for folder in ancestors(key) {
            if let Some(access) = self.state.access.get(folder).filter(|it| it.is_of_folder())
                && self.tree.look(folder)? != Found::Folder
            {
                innermost = Some(access);
            }
        }
        Ok(innermost)
    }

    fn place(&self, private: &str, key: &str, placement: Placement) -> io::Result<()> {
        for folder in ancestors(key) {
            if let Some(access) = self.state.access.get(folder).filter(|it| it.is_of_folder()) {
                self.tree.restore_folder(folder, access)?;
            }
        }
        self.tree.place(private, key, placement)
    }

    fn expect(&self, step: &Step<'_>) -> io::Result<()> {
        if self.tree.look(step.key)? != step.old {
            return Err(io::Error::other("another file or folder is in the way"));
        }
        Ok(())
    }

    /// The keys whose changes someone has made by hand. No check has seen those changes, and the service may still run
    /// the recorded files.
    pub(super) fn changed_by_hand<'a>(
        &self,
        settled: &'a Records,
    ) -> impl Iterator<Item = &'a String> {
        let differs = |(key, it): &(&String, &Record)| {
            self.content(key).is_some_and(|old| Some(old) != it.content())
        };
        settled.iter().filter(differs).map(|it| it.0)
    }

    /// Keeps the steps. `settled` has further records of the same change, whose files needed no step.
    pub(super) fn commit(&mut self, steps: &[Step<'_>], settled: &Records) -> io::Result<()> {
        let records = steps.iter().map(|it| (it.key.to_owned(), it.record.clone()));
        let records = records.chain(settled.clone()).map(|(key, it)| (key, Some(it))).collect();
        let mut unloaded = Vec::from_iter(steps.iter().map(|it| it.key.into()));
        unloaded.extend(self.changed_by_hand(settled).cloned());
        self.sync_journal_folders()?;
        self.close_journal(records, unloaded)
    }

    /// Empties the journal, and with the same atomic write, stores these records and the keys that need a reload.
    /// The journal's folders must be on disk.
    fn close_journal(
        &mut self,
        records: BTreeMap<String, Option<Record>>,
        unloaded: Vec<String>,
    ) -> io::Result<()> {
        let edit = self.edit_of(|meta| {
            meta.journal.clear();
            meta.unloaded.extend(unloaded);
        });
        self.edit(Edit { records, folders: self.vanished(self.affected_folders()), ..edit })
    }

    /// Syncs each folder on the paths of the journal once. That includes the folders that this process hasn't changed,
    /// because an earlier process may have been killed between its rollback and its sync.
    fn sync_journal_folders(&self) -> io::Result<()> {
        let (journal, mut folders) = (&self.state.meta.journal, SyncGroup::default());
        if !journal.is_empty() {
            folders.add(".", self.tree.folder(None)?)?;
        }
        for path in BTreeSet::from_iter(journal.iter().flat_map(|undo| ancestors(&undo.key))) {
            if self.tree.look(path).map_err(about(path))? == Found::Folder {
                folders.add(path, self.tree.folder(Some(path)).map_err(about(path))?)?;
            }
        }
        folders.finish()
    }

    /// Ends a transaction, and rolls it back unless it is committed.
    pub(super) fn end(&mut self) -> io::Result<()> {
        match self.recover() {
            Err(error) if !self.state.meta.journal.is_empty() => {
                Err(io::Error::other(format!("the previous files can't be restored: {error}")))
            }
            // The next transaction deletes the temporary files.
            _ => Ok(()),
        }
    }

    /// The agent's own subfolders that contain a file of the journal.
    fn affected_folders(&self) -> BTreeSet<&str> {
        let all = self.state.meta.journal.iter().flat_map(|undo| ancestors(&undo.key));
        all.filter(|folder| self.has_created(folder)).collect()
    }

    /// The edit that forgets those of these subfolders that no longer exist.
    fn vanished<'a>(&self, folders: impl IntoIterator<Item = &'a str>) -> BTreeMap<String, bool> {
        let is_gone = |folder: &&str| !self.tree.look(folder).is_ok_and(|it| it == Found::Folder);
        folders.into_iter().filter(is_gone).map(|folder| (folder.into(), false)).collect()
    }

    fn delete_empty_folders(&self) {
        // A folder sorts before its subfolders. Those that aren't empty refuse.
        for folder in self.affected_folders().into_iter().rev() {
            _ = self.tree.delete_folder(folder);
        }
    }
}
