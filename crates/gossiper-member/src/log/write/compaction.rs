//! Tells the store which entries of a segment are still needed, and follows their moves.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::io::ErrorKind::{QuotaExceeded, StorageFull};

use super::Writer;
use super::attempts::{self, Stored};
use crate::log::index::entry::bare_head;
use crate::log::{Form, Found, Head};
use crate::store::{IsNeeded, Keep, Moved, Store};

/// How many blocks of idempotency keys one step stores. That takes a few milliseconds.
const BLOCKS_PER_STEP: usize = if cfg!(test) { 4 } else { 32 };

impl Writer {
    /// Takes a step in freeing the space of a segment, if expired messages have left one mostly empty, or if it
    /// has had short-lived ones for too long. Returns whether there may be more to do.
    ///
    /// The first steps move the entries that are still needed, the next ones store the idempotency keys, and
    /// the last one deletes the segment. On a full volume, one step does all that.
    pub fn compact(&mut self) -> io::Result<bool> {
        // Moving messages out of a file that stays would only take room.
        let was_full = self.volume.is_full() && !self.has_backup();
        let Some(store) = &mut self.store else { return Ok(false) };
        store.keep_files(self.log.damaged_files());
        let now = self.log.sources().now.at;
        let overdue =
            if self.volume.is_full() { None } else { unless_full(store.overdue(now))?.flatten() };
        let Some(file) = overdue.or_else(|| store.surplus(was_full)) else { return Ok(false) };
        let move_some = if overdue.is_some() { Store::move_apart } else { Store::move_some };
        // The notes also count the hidden messages. If the volume is full, the file must go anyway.
        self.store_hidden();
        let is_synced = unless_full(self.commit())?.is_some();
        let is_step = is_synced && !was_full;
        if is_step && self.follow_moves(file, move_some)? {
            return Ok(true);
        }
        let blocks_max = if is_step { BLOCKS_PER_STEP } else { usize::MAX };
        let stored = if is_synced { unless_full(self.store_attempts(blocks_max))? } else { None };
        match stored {
            Some(Stored::Some) => return Ok(true),
            Some(Stored::All) => {}
            None => self.note_unstored_attempts(),
        }
        self.write_notes();
        self.follow_moves(file, |store, file, is_needed, moved| {
            store.compact(file, is_needed, moved).map(|()| true)
        })
    }

    /// Tells the store which payloads of expired values are garbage. They leave the disk with their segment.
    pub(super) fn trim_entries(&mut self) {
        let trimmed = self.log.take_stripped();
        if let Some(store) = &mut self.store {
            trimmed.into_iter().for_each(|(location, bytes)| store.trim(location, bytes));
        }
    }

    /// How many steps keep pace with so many new entries and their bytes.
    pub fn compaction_steps(&self, entries: usize, bytes: usize) -> u64 {
        self.store.as_ref().map_or(0, |store| store.steps_for(entries, bytes))
    }

    /// Lets the store move entries out of a segment, and tells the index where they are now.
    fn follow_moves(
        &mut self,
        file: u32,
        work: impl FnOnce(&mut Store, u32, IsNeeded<'_>, Moved<'_>) -> io::Result<bool>,
    ) -> io::Result<bool> {
        let Some(store) = &mut self.store else { return Ok(false) };
        let (needed, mut damaged) = (RefCell::new(BTreeMap::new()), Vec::new());
        let (mut lost_blocks, mut moved_fallbacks, mut is_stuck) = (Vec::new(), Vec::new(), false);
        let blocks = self.log.lock().attempts.stored_in(file);
        let is_needed = &mut |location, kind, head: &[u8]| {
            if kind == attempts::BLOCK {
                return blocks.contains_key(&location).into();
            }
            // Later versions may have other kinds. This one can't tell whether they are needed.
            let Some(Head { offset, .. }) = Head::decode(kind, head) else { return Keep::All };
            let Some(form) = self.log.form_at(offset, location) else {
                return self.fallbacks.contains(location).into();
            };
            needed.borrow_mut().insert(location, offset);
            let bare = if form == Form::Bare { bare_head(head) } else { None };
            bare.filter(|it| it.len() < location.content_len() as usize)
                .map_or(Keep::All, Keep::Head)
        };
        // Readers must know the new locations before the file is gone.
        let moved = &mut |old, new| match (needed.borrow().get(&old), new) {
            (Some(&offset), Some(new)) => _ = self.log.locate([(offset, new)]),
            (Some(&offset), None) => {
                damaged.push(Found::Disk { offset, location: old, form: Form::Whole })
            }
            (None, new) => match blocks.get(&old) {
                // A damaged block is written again from memory.
                Some(&block) => {
                    self.log.lock().attempts.locate(block, new);
                    if new.is_none() {
                        lost_blocks.push(old);
                    }
                }
                // Nothing repairs an entry of an unknown kind, or of a removed message.
                None => is_stuck |= new.is_none(),
            },
        };
        let result = work(store, file, is_needed, &mut |old, new| {
            moved_fallbacks
                .extend(new.filter(|_| self.fallbacks.contains(old)).map(|new| (old, new)));
            moved(old, new);
        });
        moved_fallbacks.into_iter().for_each(|(old, new)| self.fallbacks.on_moved(old, new));
        debug_assert!(
            store.has_file(file) || self.log.lock().attempts.stored_in(file).is_empty(),
            "a block of idempotency keys is in a segment that is gone"
        );
        if is_stuck {
            store.set_stuck(file);
        }
        self.forget(lost_blocks);
        for found in damaged {
            // Reading it from the disk begins its repair, also if it is still in memory.
            _ = self.log.load(found);
        }
        result.map_err(|error| self.explain(error))
    }
}

/// Turns the error of a full volume into `None`.
fn unless_full<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded) => Ok(None),
        other => other.map(Some),
    }
}
