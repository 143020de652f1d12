//! Writes the log.

use std::collections::VecDeque;
use std::time::Instant;

use gossiper_core::{RumorId, StreamDigest};

use crate::format::epochs::Epochs;
use crate::format::record::Record;
use crate::log::write::commit::Task;
use crate::log::write::reorder::{Pending, ReorderBuffer};
use crate::log::{Freed, Log};
use crate::model::bugs::Bug;
use crate::model::memory_limit::MemoryLimit;
use crate::model::numbers::{Offset, Position};
use crate::model::progress::Progress;
use crate::model::random::Random;
use crate::model::retention::Retentions;
use crate::model::time::Now;
use crate::store::{Location, Store};

mod append;
mod attempts;
pub mod commit;
mod compaction;
mod loss_notes;
mod memory;
pub mod missed;
mod notes;
mod other_removals;
pub mod previews;
mod recovery;
mod renewals;
pub mod reorder;
mod repair;
mod space;

pub(crate) use attempts::{MISSED_KEYS, missed_keys_note};
use missed::Outlook;

/// The only one that writes to a log. It stages entries, until [`commit`](Self::commit) writes them together.
///
/// | file | job |
/// | --- | --- |
/// | `recovery.rs`, `notes.rs` | open a folder, and keep what its entries don't say |
/// | `other_removals.rs` | remember which messages may be gone for another reason than retention |
/// | `reorder.rs`, `missed.rs` | decide when a message becomes visible |
/// | `append.rs`, `renewals.rs` | write entries, decide when to sync them, and show them to readers |
/// | `space.rs`, `memory.rs`, `compaction.rs` | evict messages, and free the space of removed ones |
/// | `repair.rs` | find damage, and store copies |
///
/// # Invariants
///
/// - Offsets and positions only rise, also across restarts. The staged positions are in rising order.
/// - Readers see an entry only after it is written, and a change of a key's value only after it is synced. The one
///   exception is in `space/full_volume.rs`, for a volume that hidden messages have filled.
/// - While a renewal is unsynced, the disk keeps the entry that it has replaced.
/// - A write that fails loses nothing: its entries stay, and the next commit tries again.
/// - Before a segment is deleted, the notes have everything that only its entries said.
/// - A message that is given up stays so after a restart. The notes say that only after they have its notice.
pub struct Writer {
    log: Log,
    /// `None` if the log is only in memory.
    store: Option<Store>,
    order: ReorderBuffer,
    retentions: Retentions,
    /// Entries that aren't stored yet, in the order in which they must be.
    staged: VecDeque<Staged>,
    volume: space::Volume,
    /// When it last logged an eviction for memory.
    warned_of_memory: Option<Instant>,
    unsynced: append::Unsynced,
    fallbacks: renewals::Fallbacks,
    /// See [`set_urgent_renewals`](Self::set_urgent_renewals).
    are_renewals_urgent: bool,
    repairs: repair::Repairs,
    loss_notes: loss_notes::LossNotes,
    previews: previews::Previews,
    /// The last number that was given out, as an offset or a position.
    newest: Position,
    /// Whether gaps may have opened or closed since the log last heard of them.
    has_new_gaps: bool,
    /// Covers the messages for which notices wait, and maybe more. Other messages need no look at the notices.
    awaited: Progress,
    /// The ids in the notices that aren't [settled](crate::log::index::losses::Losses::settled) yet.
    unsettled: Progress,
    /// Whether the node has given up messages that its notes still count as missing.
    has_given_up: bool,
    /// Whether a start has yet to read some of the notes. The writer's state must then not replace them.
    is_restoring: bool,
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
    /// A full volume or full memory has forced them out. Other nodes may still have them.
    pub evicted: Vec<usize>,
}

impl Writer {
    /// Creates a log that is only in memory.
    pub fn in_memory(retentions: Retentions, seed: u64, now: Now) -> Self {
        Self::in_memory_within(MemoryLimit::default(), retentions, seed, now)
    }

    /// The same for a node whose memory is limited.
    pub fn in_memory_within(
        limit: MemoryLimit,
        retentions: Retentions,
        seed: u64,
        now: Now,
    ) -> Self {
        let log = Log::in_memory(limit, now);
        log.set_epochs(Epochs::new(Random(seed).bits()));
        Self::new(log, None, ReorderBuffer::default(), retentions)
    }

    fn new(log: Log, store: Option<Store>, order: ReorderBuffer, retentions: Retentions) -> Self {
        log.lock().retentions = retentions.clone();
        log.lock().weigh_topics();
        Self {
            log,
            store,
            order,
            retentions,
            staged: VecDeque::new(),
            volume: space::Volume::default(),
            warned_of_memory: None,
            unsynced: append::Unsynced::default(),
            fallbacks: renewals::Fallbacks::default(),
            are_renewals_urgent: false,
            repairs: repair::Repairs::default(),
            loss_notes: loss_notes::LossNotes::default(),
            previews: previews::Previews::default(),
            newest: Position::START,
            has_new_gaps: false,
            has_given_up: false,
            is_restoring: false,
            awaited: Progress::default(),
            unsettled: Progress::default(),
        }
    }

    /// Whether the log has a folder.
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

    /// Carries out a task. Its entries wait for the next commit.
    pub fn carry_out(&mut self, task: Task, now: Instant) {
        match task {
            Task::Add(id, record) => self.add(id, record, now),
            Task::Missed(missed) => self.missed(*missed, Outlook::Never),
            Task::Skip(missed) => self.missed(*missed, Outlook::MayCome),
            Task::Notice => self.miss(),
            Task::Wait => self.order.wait(now),
            Task::Pause => self.order.pause(now),
            Task::Await(ids) => ids.into_iter().for_each(|id| self.order.on_arriving(id, now)),
            Task::StoreHidden => self.store_hidden(),
            Task::Epoch(number) => self.begin_epoch(Epochs::clone(&self.log.end().0), number),
            Task::Drop(stream) => {
                // Without the stream that another one follows, the order would have a gap that never closes.
                if !self.log.sources().is_followed(stream) {
                    self.order.drop_stream(stream);
                }
                self.log.uncover(stream);
                self.log.lock().outline.drop_stream(stream);
            }
            Task::Preview(step) => self.carry_out_preview(step),
        }
    }

    /// Adds a message that has reached the node at this time.
    pub fn add(&mut self, id: RumorId, record: Record, since: Instant) {
        let offset = self.next_position().offset();
        self.log.arrive(offset, id, record.clone());
        let is_awaited = self.on_arrival(id, &record);
        if self.order.arrive(&Pending::new(id, offset, &record, since)) {
            self.stage(Staged {
                offset,
                position: Some(offset.position()),
                id,
                record: Some(record),
            });
        } else {
            self.log.on_hidden(id, &record);
        }
        if is_awaited {
            self.end_notices();
        }
        self.show_ready();
    }

    /// Does what is due from time to time, and removes messages that have expired or are too many.
    pub fn tick(&mut self, now: Now) -> Gone {
        self.log.sources().now = now;
        self.order.refresh_first_offset();
        self.give_up(now.at);
        self.has_new_gaps |= self.log.lock().losses.gaps.has_open();
        self.store_hidden();
        self.shrink_queues();
        self.scrub(now.at);
        let expired = self.expire();
        self.expire_attempts();
        self.retire_previews();
        let beyond_total = self.keep_total();
        let evicted = self.keep_room(now.at);
        self.note_limited();
        Gone { expired, beyond_total, evicted }
    }

    /// Shows the messages that have waited too long for earlier ones, after a notice.
    fn give_up(&mut self, now: Instant) {
        let is_impatient = Bug::FullBufferGivesUp.is_back() && self.log.overflow().is_some();
        let skipped = self.order.give_up(if is_impatient { now + reorder::PATIENCE } else { now });
        self.report_awaited(skipped);
        self.show_ready();
    }

    fn expire(&mut self) -> Vec<usize> {
        let Freed { places, on_disk } = self.log.expire(&self.retentions);
        self.forget(on_disk);
        self.trim_entries();
        places
    }

    /// These entries are no longer needed.
    fn forget(&mut self, locations: Vec<Location>) {
        if let Some(store) = &mut self.store {
            for location in locations {
                if !self.fallbacks.withhold(location) {
                    store.forget(location);
                }
            }
        }
    }

    /// Whether a message waits for earlier ones of its publisher.
    pub fn is_hidden(&self, id: RumorId) -> bool {
        self.order.is_hidden(id)
    }

    /// Adds the hidden messages to what is written next.
    pub fn store_hidden(&mut self) {
        for Pending { id, offset, .. } in self.order.take_unstored() {
            self.staged.push_back(Staged { offset, position: None, id, record: None });
        }
    }

    /// Makes the messages visible that no longer have to wait.
    fn show_ready(&mut self) {
        self.order.take_ready().into_iter().for_each(|pending| self.show(pending));
    }

    fn show(&mut self, pending: Pending) {
        let Pending { id, offset, .. } = pending;
        let position = Some(self.next_position());
        self.stage(Staged { offset, position, id, record: None });
    }

    /// Stages an entry that makes its message visible.
    fn stage(&mut self, entry: Staged) {
        debug_assert!(entry.position >= Some(entry.offset.position()));
        debug_assert!(self.staged.back().is_none_or(|last| last.position < entry.position));
        self.staged.push_back(entry);
    }

    fn next_position(&mut self) -> Position {
        self.newest = self.newest.next();
        self.newest
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if self.is_restoring {
            // The start has failed, so the notes that it has changed halfway must not last.
            if let Some(store) = &mut self.store {
                store.give_up();
            }
            return;
        }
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
