//! The disk's side of a group commit.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use std::{io, mem};

use gossiper_core::NodeId;

use super::confirmations::Confirmations;
use super::{Backlog, Batch, Committer, HANGS, Task};
use crate::log::write::{Gone, Writer};
use crate::model::time::Now;
use crate::store::Store;

/// How often the log syncs, removes what has expired, and gives up waiting for missing messages. An idle
/// node has work for it once a second, so this is a little less.
const TICK: Duration = Duration::from_millis(900);
/// On a full volume, so many segments are compacted at once.
const COMPACTED_MAX: usize = 16;

/// Carries out batches, in the order in which they were submitted.
///
/// It answers a batch's publishers and sends its packets only when that batch and all earlier ones are stored.
/// After a failure, publishers get the error and packets are dropped, but the messages stay with the writer,
/// which tries again with the next group.
pub struct Worker<P> {
    writer: Writer,
    send: Box<dyn FnMut(NodeId, P) + Send>,
    forget: Box<dyn FnMut(Gone) + Send>,
    backlog: Arc<Backlog>,
    confirmations: Confirmations<P>,
    /// How many bytes of the backlog are in the writer, and how much of its memory.
    unwritten: usize,
    unwritten_memory: usize,
    /// The memory of the messages since the last time that all were synced, including the hidden ones. They have left the
    /// backlog, but the log can drop neither a message that isn't synced, nor any later one.
    unsynced_memory: usize,
    ticked: Instant,
    /// Whether a segment may be worth compacting. Each tick says so, until a step finds none.
    may_compact: bool,
    /// Why expired messages couldn't be deleted. If the next write fails, too, that says enough.
    uncompacted: Option<io::Error>,
    /// Whether some were deleted since the last write.
    has_compacted: bool,
    /// Whether the log says that they can't be deleted.
    is_growing: bool,
}

impl<P> Worker<P> {
    /// `send` gets each packet, and `forget` the messages that were removed.
    pub fn new(
        writer: Writer,
        send: impl FnMut(NodeId, P) + Send + 'static,
        forget: impl FnMut(Gone) + Send + 'static,
        now: Instant,
    ) -> (Committer, Self) {
        let sync_count = writer.store.as_ref().map(Store::sync_count).unwrap_or_default();
        let backlog =
            Arc::new(Backlog::new(writer.log().memory_limit().backlog_bytes(), sync_count));
        let worker = Self {
            writer,
            send: Box::new(send),
            forget: Box::new(forget),
            backlog: backlog.clone(),
            confirmations: Confirmations::new(),
            unwritten: 0,
            unwritten_memory: 0,
            unsynced_memory: 0,
            ticked: now,
            may_compact: false,
            uncompacted: None,
            has_compacted: false,
            is_growing: false,
        };
        (Committer::new(backlog), worker)
    }

    /// Whether carrying out a batch can wait for a disk.
    pub fn can_wait(&self) -> bool {
        self.writer.is_on_disk()
    }

    fn is_due(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.ticked) >= TICK || self.writer.has_outgrown_room()
    }

    /// Carries out batches together. Between groups, the host calls [`compact`](Self::compact).
    pub fn carry_out(&mut self, group: Vec<Batch<P>>, now: Now) {
        let last = group.last().map_or(0, |batch| batch.number);
        self.backlog.state().writing_since = Some(now.at);
        self.writer.log().sources().now = now;
        let has_failed = self.backlog.state().failure.is_some();
        let is_due = self.is_due(now.at);
        let mut must_sync = has_failed || is_due || group.iter().any(|batch| batch.must_sync);
        let submitted = group.first().and_then(|batch| batch.since).unwrap_or(now.at);
        if has_failed || now.at - self.ticked.min(submitted) > HANGS {
            // Meanwhile, the node hasn't listened to its peers, or the missing messages wait in a later group.
            self.writer.carry_out(Task::Wait, now.at);
        }
        if is_due {
            self.tick(now);
        }
        let (mut packets, mut published) = (Vec::new(), Vec::new());
        for batch in group {
            self.unwritten += batch.bytes();
            self.unwritten_memory += batch.memory();
            self.unsynced_memory += batch.memory();
            for task in batch.tasks {
                self.writer.carry_out(task, now.at);
            }
            batch.notes.into_iter().for_each(|(name, value)| self.writer.set_note(name, value));
            packets.extend(batch.packets);
            self.confirmations.add(batch.confirmations, now.at);
            published.push(batch.published);
        }
        if self.unsynced_memory > self.backlog.memory_max {
            (must_sync, self.unsynced_memory) = (true, 0);
            self.writer.store_hidden();
        } else if published.iter().flatten().any(|&id| self.writer.is_hidden(id)) {
            self.writer.store_hidden();
        }
        // A confirmation says that the change is on disk.
        self.writer.set_urgent_renewals(!self.confirmations.is_empty());
        let result = self.write(must_sync, now).map_err(Arc::new);
        {
            let mut state = self.backlog.state();
            state.writing_since = None;
            state.set_failure(result.clone().err());
            state.answer(last, &result);
        }
        self.report_compaction(result.is_ok());
        if result.is_ok() {
            packets.extend(self.confirmations.take_due(&self.writer));
            packets.into_iter().for_each(|(to, packet)| (self.send)(to, packet));
            self.backlog.bytes.fetch_sub(mem::take(&mut self.unwritten), Ordering::Relaxed);
            self.backlog.memory.fetch_sub(mem::take(&mut self.unwritten_memory), Ordering::Relaxed);
        } else {
            self.backlog.packets_dropped.fetch_add(packets.len() as u64, Ordering::Relaxed);
        }
        self.backlog.progress.notify_waiters();
        self.collect_garbage();
    }

    /// Takes a step in freeing the contents of removed topics, and returns whether there were any. Each group
    /// ends with such a step. A host may take more while no batch waits.
    pub fn collect_garbage(&mut self) -> bool {
        self.writer.collect_garbage().map(|gone| self.forget(gone)).is_some()
    }

    /// Writes what the writer has. On a full volume, it first frees the space of expired messages, and then
    /// evicts others until the write succeeds, unless other files have taken the space.
    fn write(&mut self, must_sync: bool, now: Now) -> io::Result<()> {
        let mut result = self.writer.write_all(must_sync);
        let is_full = |result: &io::Result<()>| {
            result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
        };
        if is_full(&result) {
            // Messages that were removed or have expired since the last tick may make enough room.
            while self.collect_garbage() {}
            self.tick(now);
            self.compact_some();
            result = self.writer.commit();
        }
        while is_full(&result) {
            let bytes_before = self.writer.log().bytes();
            let gone = self.writer.make_room();
            // An expired value gives up its payload, but not its place.
            let has_freed = !gone.evicted.is_empty() || self.writer.log().bytes() < bytes_before;
            if !has_freed {
                break;
            }
            self.forget(gone);
            self.compact_some();
            result = self.writer.commit();
        }
        result
    }

    /// Logs once when compaction begins to fail, and once when it works again. A failed write says enough.
    fn report_compaction(&mut self, has_written: bool) {
        let has_compacted = mem::take(&mut self.has_compacted);
        if let Some(error) = self.uncompacted.take() {
            if has_written && !mem::replace(&mut self.is_growing, true) {
                tracing::error!("can't delete expired messages, so the log grows: {error}");
            }
        } else if has_compacted && mem::take(&mut self.is_growing) {
            tracing::info!("expired messages can be deleted again");
        }
    }

    fn tick(&mut self, now: Now) {
        self.ticked = now.at;
        self.may_compact = true;
        self.unsynced_memory = 0;
        let gone = self.writer.tick(now);
        self.forget(gone);
    }

    fn forget(&mut self, gone: Gone) {
        self.backlog.evicted.fetch_add(gone.evicted.len() as u64, Ordering::Relaxed);
        if gone.expired.len() + gone.beyond_total.len() + gone.evicted.len() > 0 {
            (self.forget)(gone);
        }
    }

    fn compact_some(&mut self) {
        for _ in 0..COMPACTED_MAX {
            if !self.compact_step() {
                break;
            }
        }
    }

    /// Takes a step in freeing the space of removed messages, and returns whether there may be another. New
    /// messages wait meanwhile. The host takes [some](Self::steps_after) after each group, and more while no
    /// batch waits.
    pub fn compact(&mut self, now: Instant) -> bool {
        if self.may_compact {
            // The disk can hang here, too.
            self.begin_writing(now);
            self.may_compact = self.compact_step();
            self.backlog.state().writing_since = None;
        }
        self.may_compact
    }

    /// How many steps of compaction must follow a group, so that it keeps pace with the writes.
    pub fn steps_after(&self, group: &[Batch<P>]) -> u64 {
        let tasks = group.iter().map(|batch| batch.tasks.len()).sum();
        1 + self.writer.compaction_steps(tasks, group.iter().map(Batch::bytes).sum())
    }

    /// Starts the time after which the disk counts as failed, unless that runs already.
    pub fn begin_writing(&self, now: Instant) {
        self.backlog.state().writing_since.get_or_insert(now);
    }

    fn compact_step(&mut self) -> bool {
        let compacted = self.writer.compact();
        self.has_compacted |= matches!(compacted, Ok(true));
        compacted.unwrap_or_else(|error| {
            self.uncompacted = Some(error);
            false
        })
    }
}

#[cfg(test)]
mod tests;
