//! Takes entries to the disk, and then shows them to readers.
//!
//! A message from a peer is on its publisher's disk already. So readers here may see it as soon as the
//! system has it, and it would survive the end of the process. It stays in memory until the next
//! sync, because a failure means writing it again. A change of a key is synced first, unless it is a [renewal](super::renewals).

use std::collections::VecDeque;
use std::{io, mem};

use super::notes::UNWRITTEN;
use super::{Staged, Writer};
use crate::log::Entry;
use crate::log::write::commit::{GROUP_BYTES, is_removal};
use crate::model::numbers::Position;
use crate::store::{self, Location, Store};

/// The queues keep room for so many entries.
const QUEUED_USUALLY: usize = 1_024;

/// Entries that readers see, but that a power failure could take.
#[derive(Default)]
pub(super) struct Unsynced {
    written: Vec<(Entry, Location)>,
    bytes: usize,
    /// The store has dropped these after a failure, or had no room for them.
    pub(super) dropped: VecDeque<Entry>,
}

impl Unsynced {
    fn push(&mut self, entry: Entry, place: Location) {
        self.bytes += place.len as usize;
        self.written.push((entry, place));
    }

    fn append_dropped(&mut self, store: &mut Store) -> io::Result<()> {
        while let Some(entry) = self.dropped.front() {
            self.push(entry.clone(), entry.append_to(store)?);
            self.dropped.pop_front();
        }

        Ok(())
    }

    /// Entries that have lasted stay where they are. As garbage, compaction could delete some of them before they are
    /// written again, and a crash would leave a hole in front of the others.
    fn on_failure(&mut self, store: &mut Store) {
        let lasted = self.written.partition_point(|&(_, place)| store.has_lasted(place));
        for (entry, place) in self.written.drain(lasted..).rev() {
            store.forget(place);
            self.dropped.push_front(entry);
        }
    }

    /// Other notes can get to the disk before these entries and the `staged` ones. A start without them
    /// must not accept their positions.
    fn note_unwritten<'a>(&self, staged: impl Iterator<Item = &'a Staged>, store: &mut Store) {
        let dropped = self.dropped.iter().map(|it| it.position);
        let first = dropped.chain(staged.map(|it| it.position)).flatten().next();
        store.set_note(UNWRITTEN, first.into_iter().flat_map(|it| it.0.to_le_bytes()).collect());
    }
}

impl Writer {
    /// Frees the memory that a burst has taken. A gigabyte of messages can become visible at once.
    pub(super) fn shrink_queues(&mut self) {
        self.staged.shrink_to(QUEUED_USUALLY.max(2 * self.staged.len()));
        let written = &mut self.unsynced.written;
        written.shrink_to(QUEUED_USUALLY.max(2 * written.len()));
    }

    /// Writes what was added, and returns when it is on disk. Then readers see it. After a failure,
    /// the next call tries again with what is left.
    pub fn commit(&mut self) -> io::Result<()> {
        self.write_all(true)
    }

    /// Like [`commit`](Self::commit), but without `must_sync`, it usually doesn't wait for the disk.
    pub fn write_all(&mut self, must_sync: bool) -> io::Result<()> {
        // A peer's idempotency key can make one of these messages a duplicate. Until that key is stored, a start delivers the message.
        let must_sync = must_sync || self.log.lock().attempts.has_unstored;
        if mem::take(&mut self.has_new_gaps) {
            self.note_gaps();
        }
        self.settle_losses();
        let mut sources = self.log.sources();
        if !self.staged.is_empty() {
            let now = sources.now.at;
            sources.clock.before_messages(now);
        }
        let notes = sources.take_notes();
        drop(sources);
        notes.into_iter().for_each(|(name, value)| self.set_note(&name, value));
        let mut result = if self.has_given_up && self.is_on_disk() {
            self.store_given_up()
        } else {
            self.write_staged(must_sync)
        };
        if result.is_ok() && must_sync {
            self.store_copies();
            result = self.write_previews();
        }
        if result.is_ok() && must_sync {
            self.store_pending_attempts();
        }
        if result.is_ok() {
            let first_hidden = self.order.first_offset();
            self.log.set_first_hidden(first_hidden);
            if first_hidden.is_some() {
                self.log.overtake();
            }
            let (count_max, bytes_max) = self.log.hidden_limits();
            let is_full = self.order.is_full(count_max, bytes_max);
            self.log.set_overflow(is_full.then(|| self.order.awaited()));
        } else {
            // A message can now leave the log or the disk before its idempotency key is stored.
            self.log.lock().attempts.has_unstored = true;
        }
        self.on_commit(&result);
        result.map_err(|error| self.explain(error))
    }

    fn write_staged(&mut self, must_sync: bool) -> io::Result<()> {
        self.write(must_sync)?;
        while !self.staged.is_empty() {
            self.measure_growth();
            self.write(must_sync)?;
        }
        Ok(())
    }

    /// No entry stands for a message that is given up, so a start would find a gap in its place. The note that
    /// closes the gap also counts all other messages as held, so they and the notice are synced first.
    fn store_given_up(&mut self) -> io::Result<()> {
        self.store_hidden();
        self.write_staged(true)?;
        self.note_held();
        self.has_given_up = false;
        self.write_staged(true)
    }

    /// The first staged entries. A gigabyte of messages can become visible at once, so this reads only
    /// some of them.
    pub(super) fn next_entries(&mut self) -> io::Result<Vec<Entry>> {
        let (mut entries, mut read) = (Vec::with_capacity(self.staged.len().min(1_024)), 0);
        while read < GROUP_BYTES
            && let Some(&Staged { offset, position, id, ref record }) =
                self.staged.get(entries.len())
        {
            let record = match record.clone().ok_or_else(|| self.log.stored(offset)) {
                Ok(record) => record,
                Err(Ok(Some(stored))) => {
                    read += stored.record.as_bytes().len();
                    stored.record
                }
                Err(Err(error)) if !store::is_damage(&error) => return Err(error),
                Err(_) => {
                    self.staged.remove(entries.len());
                    // Later messages don't wait for the copy. After a restart, peers send it anyway.
                    self.repairs.await_copy(offset);
                    self.order.lose(id);
                    self.miss();
                    continue;
                }
            };
            entries.push(Entry { offset, position, id, record });
        }
        Ok(entries)
    }

    /// Shows readers the [next entries](Self::next_entries), and the notices before `end`. Returns the entries that change keys.
    pub(super) fn unstage<'a>(&mut self, entries: &'a [Entry], end: Position) -> Vec<&'a Entry> {
        self.staged.drain(..entries.len());
        self.log.add(entries, end)
    }

    fn on_synced(&mut self) {
        self.unsynced.bytes = 0;
        let synced = self.unsynced.written.drain(..).map(|(entry, place)| (entry.offset, place));
        let replaced = self.log.locate(synced);
        self.forget(replaced);
        if self.unsynced.dropped.is_empty() {
            let released = self.fallbacks.release();
            self.forget(released);
        }
    }

    fn write(&mut self, must_sync: bool) -> io::Result<()> {
        let dropped = self.unsynced.dropped.len();
        self.unsynced.dropped.retain(|entry| self.log.has(entry.offset));
        if self.unsynced.dropped.len() < dropped {
            // No entry will ever say that the node has held these.
            self.write_notes();
        }
        let mut entries = self.next_entries()?;
        let (mut places, mut result) = (Vec::new(), Ok(()));
        // A key must not go back to an earlier value after a power failure.
        let mut syncs = must_sync
            || self.unsynced.bytes >= GROUP_BYTES
            || self.is_on_disk() && !self.defer_sync(&entries);
        if let Some(store) = &mut self.store {
            // A removal frees space, but only once it is stored, and the entries before it.
            store.lend_reserve(
                self.volume.is_taken()
                    && self.staged.iter().flat_map(|it| &it.record).any(is_removal),
            );
            result = self.unsynced.append_dropped(store).and_then(|()| {
                entries.iter().try_for_each(|it| it.append_to(store).map(|at| places.push(at)))
            });
            store.lend_reserve(false);
            self.unsynced.note_unwritten(self.staged.range(places.len()..), store);
            syncs |= result.is_err();
            if let Err(error) = if syncs { store.sync() } else { store.flush() } {
                self.unsynced.on_failure(store);
                let lasted = places.partition_point(|&place| store.has_lasted(place));
                places.drain(lasted..).for_each(|place| store.forget(place));
                self.unsynced.note_unwritten(self.staged.range(lasted..), store);
                if lasted == 0 {
                    self.on_synced();
                    return Err(error);
                }
                (result, syncs) = (Err(error), true);
            }
            entries.truncate(places.len());
        }
        if !entries.is_empty() {
            self.volume.on_stored();
        }
        // Subscribers who get the notice never look at what comes before it.
        let next = self.staged.range(entries.len()..).find_map(|entry| entry.position);
        let changes = self.unstage(&entries, next.unwrap_or(Position::END));
        self.on_changes(&changes);
        entries.into_iter().zip(places).for_each(|(entry, place)| self.unsynced.push(entry, place));
        if syncs {
            self.on_synced();
        }
        result
    }
}
