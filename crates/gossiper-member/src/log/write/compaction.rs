//! Tells the store which entries of a segment are still needed, and follows their moves.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;

use super::{Writer, attempts};
use crate::log::Head;

impl Writer {
    /// Takes a step in freeing the space of a segment, if expired messages have left one mostly empty. On a
    /// full volume, the step frees all of it. Returns whether there may be more to do.
    pub fn compact(&mut self) -> io::Result<bool> {
        // Moving messages out of a file that stays would only take room.
        let is_full = self.volume.is_full() && !self.has_backup();
        let Some(store) = &mut self.store else { return Ok(false) };
        store.keep_files(self.log.damaged_files());
        let Some(file) = store.surplus(is_full) else { return Ok(false) };
        // The notes also count the hidden messages. If the volume is full, the file must go anyway.
        self.store_hidden();
        match self.commit().and_then(|()| self.store_attempts()) {
            Err(error) if error.kind() != io::ErrorKind::StorageFull => return Err(error),
            _ => self.write_notes(),
        }
        let Some(store) = &mut self.store else { return Ok(false) };
        let (needed, mut damaged) = (RefCell::new(BTreeMap::new()), Vec::new());
        let mut lost_blocks = Vec::new();
        let blocks = self.log.lock().attempts.stored_in(file);
        let is_needed = &mut |location, kind, head: &[u8]| {
            if kind == attempts::BLOCK {
                return blocks.contains_key(&location);
            }
            // Later versions may have other kinds. This one can't tell whether they are needed.
            let Some(head) = Head::decode(kind, head) else { return true };
            let is_needed = self.log.is_at(head.offset, location);
            if is_needed {
                needed.borrow_mut().insert(location, head.offset);
            }
            is_needed
        };
        // Readers must know the new locations before the file is gone.
        let moved = &mut |old, new| match (needed.borrow().get(&old), new) {
            (Some(&offset), Some(new)) => _ = self.log.locate([(offset, new)]),
            (Some(&offset), None) => damaged.push(offset),
            // A damaged block is written again from memory.
            (None, new) => {
                if let Some(&block) = blocks.get(&old) {
                    self.log.lock().attempts.locate(block, new);
                    if new.is_none() {
                        lost_blocks.push(old);
                    }
                }
            }
        };
        let stepped = if is_full { Ok(false) } else { store.move_some(file, is_needed, moved) };
        let compacted = match stepped {
            Ok(false) => store.compact(file, is_needed, moved),
            other => other.map(drop),
        };
        self.forget(lost_blocks);
        // Reading them begins their repair.
        damaged.into_iter().for_each(|offset| _ = self.log.stored(offset));
        compacted.map(|()| true).map_err(|error| self.explain(error))
    }
}
