//! Keeps the files of earlier revisions, so that a rollback needs no node.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use gossiperd_api::rollout::change::{Change, Changes, Value, hash};
use gossiperd_api::rollout::stage::{Rule, SetId};

use super::{Folder, NEW, Record, Records, Step};
use crate::sync_group::SyncGroup;
use crate::tree::Found;

/// The name of a copy, before its hash.
const KEPT: &str = "kept-";

/// A file that only takes space, so that a rollback has some when a bad revision has filled the disk with logs.
const RESERVE: &str = "reserve";
const RESERVE_BYTES: usize = 1 << 20;

/// The files to copy, by their hashes.
type Originals<'a> = BTreeMap<String, Original<'a>>;

enum Original<'a> {
    /// The file at this key's path.
    File(&'a str),
    /// A value of this key.
    Value(&'a str, &'a [u8]),
}

impl Folder {
    /// Sets space aside, if the disk has some.
    pub(crate) fn reserve(&self) {
        if self.tree.has_private(RESERVE).is_ok_and(|has| !has) {
            // A file system that compresses would store zeros for free.
            let mut bytes = vec![0; RESERVE_BYTES];
            blake3::Hasher::new().finalize_xof().fill(&mut bytes);
            _ = self.tree.write_private(RESERVE, &bytes);
        }
    }

    pub(crate) fn release_reserve(&self) {
        _ = self.tree.clear_private(&|it| it == RESERVE);
    }

    /// Keeps what a transaction is about to replace, so that the folder can go back to any of these revisions. It
    /// forgets all other revisions.
    pub(crate) fn keep_for(
        &mut self,
        revisions: &[SetId],
        steps: &[Step<'_>],
        settled: &Records,
    ) -> io::Result<()> {
        let (mut earlier, mut originals) = (BTreeMap::new(), Originals::new());
        for revision in revisions {
            let mut files = match self.state.meta.earlier.get(revision).cloned() {
                _ if *revision == self.revision() => Records::new(),
                Some(files) => files,
                None => continue,
            };
            let changes = steps.iter().map(|it| (it.key, &it.record, Some(&it.old)));
            for (key, new, old) in changes.chain(settled.iter().map(|(key, it)| (&**key, it, None)))
            {
                let is_repair = self.content(key) == new.content();
                if !is_repair && !files.contains_key(key) {
                    files.insert(key.into(), self.keep(key, old, new, &mut originals)?);
                }
            }
            earlier.insert(revision.clone(), files);
        }
        self.write_copies(&originals)?;
        self.save(|meta| meta.earlier = earlier)?;
        let records = self.state.meta.earlier.values().flat_map(BTreeMap::values);
        let needed = BTreeSet::from_iter(records.filter_map(Record::content));
        self.tree.clear_private(&|it| it.strip_prefix(KEPT).is_some_and(|it| !needed.contains(it)))
    }

    /// A revision has the recorded file, whatever is at its path now. Only a file that `--take-over` takes from
    /// someone else has no record, and comes back as it is. Without a copy of each hash, there is no way back.
    fn keep<'a>(
        &self,
        key: &'a str,
        old: Option<&Found>,
        new: &Record,
        originals: &mut Originals<'a>,
    ) -> io::Result<Record> {
        let recorded = self.content(key).filter(|_| Rule::MissingFileStaysGood.holds());
        let hash = match (old.cloned().map_or_else(|| self.look(key), Ok)?, recorded) {
            (_, None) if new.is_foreign => None,
            (Found::File(hash), _) if recorded.is_none_or(|it| it == hash) => {
                if !self.tree.has_private(&format!("{KEPT}{hash}"))? {
                    originals.insert(hash.clone(), Original::File(key));
                }
                Some(hash)
            }
            (_, Some(hash)) => Some(hash.into()),
            (Found::Nothing, None) => None,
            (_, None) => Some("link".into()),
        };
        let Record { stamp, is_fallback, .. } =
            self.state.records.get(key).cloned().unwrap_or_default();
        Ok(Record { stamp, hash, is_fallback, ..Record::default() })
    }

    /// The changes that lead back to a revision, unless the copy of a file is missing.
    pub(crate) fn way_back(&self, revision: &SetId) -> io::Result<Option<Changes>> {
        let Some(files) = self.state.meta.earlier.get(revision) else { return Ok(None) };
        let mut changes = Changes::new();
        for (key, earlier) in files.iter().filter(|(key, it)| it.content() != self.content(key)) {
            let value = match earlier.content().map(|hash| self.kept(hash)).transpose()? {
                Some(None) => return Ok(None),
                bytes => bytes.flatten().map(Value::new),
            };
            changes.insert(key.clone(), Change { stamp: earlier.stamp.clone(), value });
        }
        Ok(Some(changes))
    }

    /// Keeps the values of files that the folder should have, but doesn't.
    pub(crate) fn keep_values(&self, changes: &Changes) -> io::Result<()> {
        let mut originals = Originals::new();
        for (key, change) in changes {
            if let Some(value) = &change.value {
                originals.insert(value.hash.clone(), Original::Value(key, value.bytes()));
            }
        }
        self.write_copies(&originals)
    }

    /// A copy gets its name only when its contents are on disk, because [`Self::keep`] trusts each name that it finds.
    /// A hard link wouldn't do, because it shares later edits.
    fn write_copies(&self, originals: &Originals<'_>) -> io::Result<()> {
        let draft = |hash: &str| format!("{NEW}{KEPT}{hash}");
        let write = || {
            let mut files = SyncGroup::default();
            for (hash, original) in originals {
                let (key, bytes) = match *original {
                    Original::File(key) => (key, &self.tree.read(key)?[..]),
                    Original::Value(key, bytes) => (key, bytes),
                };
                files.add(key, self.tree.draft_private(&draft(hash), bytes)?)?;
            }
            files.finish()?;
            let name =
                |hash: &String| self.tree.rename_private(&draft(hash), &format!("{KEPT}{hash}"));
            originals.keys().try_for_each(name)
        };
        // On a full disk, a rollback needs the space of the drafts.
        write().inspect_err(|_| _ = self.tree.clear_private(&|it| it.starts_with(&draft(""))))
    }

    pub(crate) fn kept(&self, wanted: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.tree.read_private(&format!("{KEPT}{wanted}"))?.filter(|it| hash(it) == wanted))
    }
}
