//! Writes the log.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::time::Instant;

use gossiper_core::{RumorId, StreamDigest};

use crate::format::epochs::Epochs;
use crate::format::record::Record;
use crate::log::write::commit::Task;
use crate::log::write::reorder::{Pending, ReorderBuffer};
use crate::log::{Gap, Head, Loader, Log, Removed, Sources, Stored};
use crate::model::numbers::{Offset, Position};
use crate::model::random::Random;
use crate::model::retention::Retentions;
use crate::model::time::Now;
use crate::store::{Disk, Location, Store};

mod append;
mod attempts;
pub mod commit;
mod loss_notes;
pub mod missed;
mod notes;
pub mod previews;
pub mod reorder;
mod repair;
mod space;

use missed::Outlook;

/// The only one that writes to a log. It collects entries, until [`commit`](Self::commit) writes
/// them together.
pub struct Writer {
    log: Log,
    /// `None` if the log is only in memory.
    store: Option<Store>,
    order: ReorderBuffer,
    retentions: Retentions,
    /// Entries that aren't stored yet, in the order in which they must be.
    staged: VecDeque<Staged>,
    /// Whether the last write has found too little room.
    is_volume_full: bool,
    /// How many bytes were removed on a full volume since something was last stored.
    evicted_bytes: u64,
    /// How many more bytes of values may be written before the quota is set again.
    quota_lasts: u64,
    unsynced: append::Unsynced,
    scrub: repair::Scrub,
    loss_notes: loss_notes::LossNotes,
    previews: previews::Previews,
    /// The offsets of the hidden messages that were damaged when their turn came.
    unshown: BTreeSet<Offset>,
    /// The highest offset in use.
    newest: Position,
    gaps: Vec<Gap>,
    /// Whether they may have changed.
    has_new_gaps: bool,
    first_hidden: Option<Offset>,
}

/// An entry to write. If the message was hidden, its record is still in the log.
struct Staged {
    offset: Offset,
    position: Option<Position>,
    id: RumorId,
    record: Option<Record>,
}

/// The places in the core of messages that are removed.
#[derive(Debug, Default)]
pub struct Gone {
    /// Their topics' retention has ended.
    pub expired: Vec<usize>,
    /// The total limit has removed them. They count as expired, because all nodes have that limit.
    pub beyond_total: Vec<usize>,
    /// A full volume has forced them out. Other nodes may still have them.
    pub evicted: Vec<usize>,
}

impl Writer {
    /// Creates a log that is only in memory.
    pub fn in_memory(retentions: Retentions, seed: u64, now: Now) -> Self {
        let log = Log::in_memory(now);
        log.set_epochs(Epochs::new(Random(seed).bits()));
        Self::new(log, None, ReorderBuffer::default(), retentions)
    }

    fn new(log: Log, store: Option<Store>, order: ReorderBuffer, retentions: Retentions) -> Self {
        Self {
            log,
            store,
            order,
            retentions,
            staged: VecDeque::new(),
            is_volume_full: false,
            evicted_bytes: 0,
            quota_lasts: 0,
            unsynced: append::Unsynced::default(),
            scrub: repair::Scrub::default(),
            loss_notes: loss_notes::LossNotes::default(),
            previews: previews::Previews::default(),
            unshown: BTreeSet::new(),
            newest: Position::START,
            gaps: Vec::new(),
            has_new_gaps: false,
            first_hidden: None,
        }
    }

    /// Opens the log in a folder, or creates it.
    pub fn open(
        disk: Box<dyn Disk + Send>,
        file_bytes: u32,
        retentions: Retentions,
        seed: u64,
        now: Now,
    ) -> io::Result<Self> {
        let (mut loader, mut order, mut random) =
            (Loader::default(), ReorderBuffer::default(), Random(seed));
        let mut blocks = Vec::new();
        let load = &mut |place, kind, head: &[u8]| match kind {
            attempts::BLOCK => blocks.push(place),
            _ => loader.add(place, kind, head),
        };
        let mut store = Store::open(disk, random.bits(), file_bytes, load)?;
        let (expiry, sources) = (notes::expiry(&store)?, Sources::load(Some(&store), now));
        loader.attempts = attempts::load(&mut store, blocks, sources.log_time())?;
        let committed = previews::Committed::load(&store)?;
        let previews = loader.keep_previews(&committed.offsets);
        let (log, hidden) =
            Log::open(store.reader(), loader, expiry, sources, |id| order.restore(id));
        let mut writer = Self::new(log, Some(store), order, retentions);
        writer.load_notes(&mut random)?;
        writer.load_previews(previews, committed);
        writer.expire();
        writer.log.number();
        writer.load_hidden(hidden, now.at)?;
        writer.load_coverage();
        writer.note_gaps();
        writer.set_quota();
        Ok(writer)
    }

    /// Sentences about the damage that the start has found.
    pub fn damage(&self) -> &[String] {
        self.store.as_ref().map_or(&[], Store::damage)
    }

    fn load_hidden(&mut self, offsets: Vec<Offset>, since: Instant) -> io::Result<()> {
        let mut hidden = Vec::new();
        for offset in offsets {
            let stored = match self.log.stored(offset) {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    // Later messages wait for its copy.
                    self.unshown.insert(offset);
                    if let Some(id) = self.log.id(offset) {
                        self.order.lose(id);
                    }
                    continue;
                }
                stored => stored?,
            };
            let Some(Stored { id, record }) = stored else { continue };
            hidden.push(Pending::new(id, offset, &record, since));
        }
        // After a crash, some may have nothing left to wait for. They become visible in their order.
        hidden.sort_unstable_by_key(|early| early.id);
        for early in hidden {
            if self.order.arrive(&early) {
                self.show(early);
            }
            self.show_ready();
        }
        // They are on disk already.
        self.order.take_unstored();
        Ok(())
    }

    pub fn is_on_disk(&self) -> bool {
        self.store.is_some()
    }

    /// The log, for reading.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Everything that this node holds or has held.
    pub fn held(&self) -> Vec<StreamDigest> {
        self.order.held()
    }

    pub fn carry_out(&mut self, task: Task, now: Instant) {
        match task {
            Task::Add(id, record) => self.add(id, record, now),
            Task::Missed(missed) => self.missed(*missed, Outlook::Never),
            Task::Skip(missed) => self.missed(*missed, Outlook::MayCome),
            Task::Notice => self.miss(),
            Task::Wait => self.order.wait(now),
            Task::StoreHidden => self.store_hidden(),
            Task::Epoch(number) => self.begin_epoch(Epochs::clone(&self.log.end().0), number),
            Task::Drop(stream) => {
                self.order.drop_stream(stream);
                self.log.uncover(stream);
                self.log.lock().outline.drop_stream(stream);
            }
            Task::Preview(step) => self.carry_out_preview(step),
        }
    }

    /// Adds a message.
    pub fn add(&mut self, id: RumorId, record: Record, since: Instant) {
        let offset = self.next_position().offset();
        self.log.arrive(offset, id, record.clone());
        if self.order.arrive(&Pending::new(id, offset, &record, since)) {
            self.staged.push_back(Staged {
                offset,
                position: Some(offset.position()),
                id,
                record: Some(record),
            });
        }
        self.show_ready();
    }

    /// Does what is due from time to time, and removes messages that have expired or are too many.
    pub fn tick(&mut self, now: Now) -> Gone {
        self.log.sources().now = now;
        self.first_hidden = None;
        self.give_up(now.at);
        self.has_new_gaps |= self.gaps.iter().any(|gap| gap.closed_at.is_none());
        self.store_hidden();
        self.shrink_queues();
        self.scrub(now.at);
        let expired = self.expire();
        self.expire_attempts();
        self.retire_previews();
        let beyond_total = self.keep_total();
        Gone { expired, beyond_total, evicted: Vec::new() }
    }

    /// Shows the messages that have waited too long for earlier ones, after a notice.
    fn give_up(&mut self, now: Instant) {
        if self.order.give_up(now) {
            self.miss();
        }
        self.show_ready();
    }

    fn expire(&mut self) -> Vec<usize> {
        let Removed { places, on_disk } = self.log.expire(&self.retentions);
        self.forget(on_disk);
        places
    }

    /// Says what to do about a full volume.
    fn explain(&self, error: io::Error) -> io::Error {
        if !matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
            return error;
        }
        let reason = if self.has_backup() {
            "the volume is full, and removing messages would free nothing, because a backup on it \
             shares the log's files: move the backup to another volume"
        } else if self.log.usage().quota.topic_max.is_some() {
            "the volume is full, mostly with keys, which are never evicted: free some space on it, or \
             remove keys at another node and restart this one"
        } else {
            "the volume is full: free some space or inodes on it, or keep fewer messages"
        };
        io::Error::new(io::ErrorKind::StorageFull, reason)
    }

    /// These entries are no longer needed.
    fn forget(&mut self, places: Vec<Location>) {
        if let Some(store) = &mut self.store {
            places.into_iter().for_each(|place| store.forget(place));
        }
    }

    pub fn is_hidden(&self, id: RumorId) -> bool {
        self.order.is_hidden(id)
    }

    /// Adds the hidden messages to what is written next.
    pub fn store_hidden(&mut self) {
        for Pending { id, offset, .. } in self.order.take_unstored() {
            self.staged.push_back(Staged { offset, position: None, id, record: None });
        }
    }

    /// Gives back the room of a file, if expired messages have left one mostly empty. Returns whether
    /// there may be another one.
    pub fn compact(&mut self) -> io::Result<bool> {
        // Moving messages out of a file that stays would only take room.
        let is_full = self.is_volume_full && !self.has_backup();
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
        let is_needed = &mut |place, kind, head: &[u8]| {
            if kind == attempts::BLOCK {
                return blocks.contains_key(&place);
            }
            // Later versions may have other kinds. This one can't tell whether they are needed.
            let Some(head) = Head::decode(kind, head) else { return true };
            let is_needed = self.log.is_at(head.offset, place);
            if is_needed {
                needed.borrow_mut().insert(place, head.offset);
            }
            is_needed
        };
        // Readers must know the new places before the file is gone.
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
        let compacted = store.compact(file, is_needed, moved);
        self.forget(lost_blocks);
        // Reading them begins their repair.
        damaged.into_iter().for_each(|offset| _ = self.log.stored(offset));
        compacted.map(|()| true).map_err(|error| self.explain(error))
    }

    /// Makes the messages visible that no longer have to wait.
    fn show_ready(&mut self) {
        self.order.take_ready().into_iter().for_each(|early| self.show(early));
    }

    fn show(&mut self, early: Pending) {
        let Pending { id, offset, .. } = early;
        let position = Some(self.next_position());
        self.staged.push_back(Staged { offset, position, id, record: None });
    }

    fn next_position(&mut self) -> Position {
        self.newest = self.newest.next();
        self.newest
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.store_hidden();
        // Peers have these messages, too, so an error loses nothing.
        _ = self.commit();
        if self.store.is_some() {
            // Otherwise, expired messages come back if the retention is longer after the next start.
            self.write_notes();
            _ = self.commit();
        }
        self.log.close();
    }
}

#[cfg(test)]
pub(crate) mod tests;
