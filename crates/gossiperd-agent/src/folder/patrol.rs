//! Notices files that someone has touched, and remembers who may use them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Bound::{Excluded, Unbounded};

use super::{Edit, Folder};
use crate::tree::{Found, ancestors};

/// One walk visits this many files, and the next one goes on from there.
const FILES_AT_ONCE: usize = 500;

#[derive(Default)]
pub(super) struct Patrol {
    /// The fingerprint of each file when a round last looked at it.
    seen: BTreeMap<String, u64>,
    /// Where the walks of [`Folder::touched`] and of [`Folder::due_for_reading`] have stopped.
    last_touched: String,
    last_read: String,
}

fn walk<'a>(seen: &'a BTreeMap<String, u64>, last: &mut String) -> Vec<(&'a String, &'a u64)> {
    let rest = seen.range::<str, _>((Excluded(&**last), Unbounded));
    let next = Vec::from_iter(rest.chain(seen).take(FILES_AT_ONCE.min(seen.len())));
    if let Some((key, _)) = next.last() {
        last.clone_from(key);
    }
    next
}

impl Folder {
    pub(crate) fn is_in_place(&self) -> bool {
        self.tree.is_in_place()
    }

    /// Those of the next files that someone has touched. It reads no contents.
    pub(crate) fn touched(&mut self) -> Vec<String> {
        let next = walk(&self.patrol.seen, &mut self.patrol.last_touched).into_iter();
        next.filter(|(key, seen)| self.tree.fingerprint(key) != **seen)
            .map(|it| it.0.clone())
            .collect()
    }

    /// The next files to read without a reason. A fingerprint misses an edit that happens during a round.
    pub(crate) fn due_for_reading(&mut self) -> Vec<String> {
        walk(&self.patrol.seen, &mut self.patrol.last_read)
            .into_iter()
            .map(|it| it.0.clone())
            .collect()
    }

    /// Whether these files are as recorded, and the service has been told to read all files.
    pub(crate) fn is_intact(&self, keys: &BTreeSet<String>) -> bool {
        let has = |key, hash: &str| self.look(key).is_ok_and(|it| it == Found::File(hash.into()));
        self.state.meta.unloaded.is_empty()
            && keys.iter().all(|key| self.content(key).is_none_or(|hash| has(key, hash)))
    }

    /// Takes the fingerprints of these files. It also notes who may use each file and subfolder, for the day when
    /// it has to be created again.
    pub(crate) fn inspect(&mut self, keys: &BTreeSet<String>) -> io::Result<()> {
        let mut paths = BTreeSet::new();
        for key in keys {
            if self.content(key).is_some() {
                self.patrol.seen.insert(key.clone(), self.tree.fingerprint(key));
                paths.extend(ancestors(key).chain([&**key]));
            } else {
                self.patrol.seen.remove(key);
            }
        }
        let access = paths.into_iter().filter_map(|it| Some((it.into(), self.tree.access(it)?)));
        self.edit(Edit { access: access.collect(), ..Edit::default() })
    }
}
