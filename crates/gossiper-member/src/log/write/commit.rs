//! Stores messages, and then notifies publishers and peers.
//!
//! The node never waits for the disk: it submits batches to a [`Committer`]. A [`Worker`] carries them
//! out, in a thread of its own if the host wants that. Batches that arrive during a write are written
//! together in the next one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, mem};

use bytes::Bytes;
use gossiper_core::{NodeId, RumorId};
use tokio::sync::{Notify, oneshot};

use crate::format::meaning::Meaning;
use crate::format::record::Record;
use crate::log::write::missed::Missed;
use crate::log::write::previews::Step;
use crate::model::ranges::StreamId;

mod confirmations;
mod worker;

pub use confirmations::Confirmation;
pub use worker::Worker;

/// The memory of a message on its way to the disk, besides its bytes: its task, its names in the core and in the index, and
/// its places in the writer's queues.
const OVERHEAD_BYTES: usize = 400;
/// About how many bytes are written together at most. Larger groups would only delay answers.
pub const GROUP_BYTES: usize = 4 << 20;
/// A full backlog has at least so many batches, so that the node can fill one while the worker writes another.
const BATCHES_MIN: usize = 4;
/// A disk that has work, and completes no sync for this long, counts as failed.
const HANGS: Duration = Duration::from_secs(10);

/// The reason why writes fail on a volume that another program has filled.
#[derive(Debug, thiserror::Error)]
#[error(
    "the volume is full, because other files have taken its space, so the node keeps its messages: \
     free some space or inodes on it, or remove a topic at this node; on btrfs, or on a volume that \
     the node shares, keep the log smaller with --retain-total"
)]
pub(super) struct SpaceTaken;

/// Whether a message removes a topic or a key.
pub(super) fn is_removal(record: &Record) -> bool {
    matches!(
        record.meaning(),
        Some(Meaning::Clear { .. } | Meaning::Value { lifetime_ms: Some(0), .. })
    )
}

/// Something that the log must do.
#[derive(Debug)]
pub enum Task {
    /// Add a message. They come in the order of their places in the core.
    Add(RumorId, Record),
    /// This node will never get these messages.
    Missed(Box<Missed>),
    /// No member that this node can reach has these messages.
    Skip(Box<Missed>),
    /// Tell subscribers that messages may be missing.
    Notice,
    /// The node is catching up, so hidden messages go on waiting.
    Wait,
    /// The node briefly asks for no history, so hidden messages may have to wait a little longer.
    Pause,
    /// These messages are visibly arriving, so their publishers' later messages go on waiting.
    Await(Vec<RumorId>),
    /// Sync all messages, including the hidden ones.
    StoreHidden,
    /// Later positions belong to the [epoch](crate::format::epochs) with this number.
    Epoch(u32),
    /// The node no longer remembers this stream.
    Drop(StreamId),
    /// Store changes of keys ahead of the history.
    Preview(Step),
}

/// Work for the disk, and the answers and packets that wait for it.
#[derive(Debug)]
pub struct Batch<P> {
    /// The work for the writer, in order.
    pub tasks: Vec<Task>,
    /// How many bytes their messages have.
    bytes: usize,
    /// How many messages they have.
    messages: usize,
    /// Values to keep under a name.
    pub notes: Vec<(&'static str, Bytes)>,
    /// The publishers that wait until these messages are stored.
    pub publishers: Vec<(RumorId, Publisher)>,
    /// The ids of those messages. They stay with the batch, because a publisher can get its error before the write.
    published: Vec<RumorId>,
    /// Packets for peers.
    pub packets: Vec<(NodeId, P)>,
    /// Packets that also wait until the keys show a change.
    pub confirmations: Vec<Confirmation<P>>,
    /// When it was submitted, and how many were before.
    since: Option<Instant>,
    number: u64,
    /// Whether it has more than messages from peers, which can wait for the next sync.
    must_sync: bool,
}

/// Learns whether a message is stored. After an error, it may still be stored and sent later.
pub type Publisher = oneshot::Sender<Result<RumorId, Arc<io::Error>>>;

impl<P> Default for Batch<P> {
    fn default() -> Self {
        Self {
            tasks: Vec::new(),
            bytes: 0,
            messages: 0,
            notes: Vec::new(),
            publishers: Vec::new(),
            published: Vec::new(),
            packets: Vec::new(),
            confirmations: Vec::new(),
            since: None,
            number: 0,
            must_sync: false,
        }
    }
}

impl<P> Batch<P> {
    /// Adds a message.
    pub fn push(&mut self, id: RumorId, record: Record) {
        self.bytes += record.as_bytes().len();
        self.messages += 1;
        self.tasks.push(Task::Add(id, record));
    }

    /// Adds changes to the open batch of previews.
    pub fn push_previews(&mut self, mut changes: Vec<(RumorId, Record)>) {
        Record::detach(&mut Vec::from_iter(changes.iter_mut().map(|(_, record)| record)));
        self.bytes += changes.iter().map(|(_, record)| record.as_bytes().len()).sum::<usize>();
        self.messages += changes.len();
        self.tasks.push(Task::Preview(Step::Add(changes)));
    }

    /// How many bytes its messages have.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// How much memory its messages take. Their bytes count twice: the batch gets [copies](Record::detach), and the node
    /// keeps the originals for its peers until the log has those.
    fn memory(&self) -> usize {
        2 * self.bytes + self.messages * OVERHEAD_BYTES
    }
}

/// Numbers the node's batches, and registers their publishers.
///
/// The node holds it, and never waits for the disk. Publishers wait in the shared [`Backlog`], not in their batch,
/// so that they can get an error while the [`Worker`] hangs.
#[derive(Debug)]
pub struct Committer {
    backlog: Arc<Backlog>,
    /// How many batches were submitted.
    submitted: u64,
    /// The last notes. The node repeats them, and while a disk hangs, these would add up.
    notes: BTreeMap<&'static str, Bytes>,
}

/// How far the disk is behind the node.
#[derive(Debug)]
pub struct Backlog {
    bytes: AtomicUsize,
    /// The [memory](Batch::memory) of the same messages. Beyond `memory_max`, the node takes in no more.
    memory: AtomicUsize,
    memory_max: usize,
    state: Mutex<State>,
    packets_dropped: AtomicU64,
    evicted: AtomicU64,
    /// See [`Store::sync_count`](crate::store::Store::sync_count).
    sync_count: Arc<AtomicU64>,
    /// Is notified when the worker has carried out something.
    pub progress: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// Why the last attempt to write has failed, or takes too long.
    failure: Option<Arc<io::Error>>,
    /// When the worker began the group or the step of compaction that it is writing now.
    writing_since: Option<Instant>,
    /// When the node last checked on the disk, and how many syncs the disk had completed by then.
    checked: Option<Instant>,
    sync_count: u64,
    /// The time before this doesn't count as a hang, because the disk made progress, or the node was frozen.
    excused_until: Option<Instant>,
    /// Those who wait for an answer, each with the number of the batch that has the message.
    publishers: VecDeque<(u64, RumorId, Publisher)>,
}

impl State {
    /// Replaces the failure, and logs whether messages can be stored.
    fn set_failure(&mut self, failure: Option<Arc<io::Error>>) {
        match (&self.failure, &failure) {
            (None, Some(error)) => tracing::error!("can't store messages: {error}"),
            (Some(_), None) => tracing::info!("messages can be stored again"),
            _ => {}
        }
        self.failure = failure;
    }

    /// Checks on the disk, which has completed so many syncs by now.
    fn hangs(&mut self, sync_count: u64, now: Instant) -> bool {
        if self.checked.is_some_and(|checked| now > checked + HANGS / 2) {
            // A running node checks at each tick. The time in which it was frozen says nothing about the disk.
            self.excused_until = Some(now);
        } else if sync_count != self.sync_count {
            // The sync has ended between the last check and this one. The earlier time never delays the report of a hang.
            self.excused_until = self.checked;
        }
        (self.checked, self.sync_count) = (self.checked.max(Some(now)), sync_count);
        let Some(since) = self.writing_since else { return false };
        now >= self.excused_until.map_or(since, |until| until.max(since)) + HANGS
    }

    /// Answers the publishers of all batches up to this number.
    fn answer(&mut self, upto: u64, result: &Result<(), Arc<io::Error>>) {
        let answered = self.publishers.partition_point(|(number, ..)| *number <= upto);
        for (_, id, publisher) in self.publishers.drain(..answered) {
            // The publisher may have stopped waiting.
            _ = publisher.send(result.clone().map(|()| id));
        }
    }
}

impl Committer {
    fn new(backlog: Arc<Backlog>) -> Self {
        Self { backlog, submitted: 0, notes: BTreeMap::new() }
    }

    /// Prepares a batch for the worker, which must get all of them in this order. The node must do this
    /// at least once a second, with an empty batch if there is nothing to do. Otherwise nothing
    /// expires, and after a failure nothing is tried again.
    pub fn submit<P>(&mut self, mut batch: Batch<P>, now: Instant) -> Batch<P> {
        self.submitted += 1;
        let records = batch.tasks.iter_mut().filter_map(|task| match task {
            Task::Add(_, record) => Some(record),
            _ => None,
        });
        Record::detach(&mut Vec::from_iter(records));
        (batch.since, batch.number) = (Some(now), self.submitted);
        batch.notes.retain(|(name, value)| {
            let is_news = self.notes.get(name) != Some(value);
            if is_news {
                self.notes.insert(name, value.clone());
            }
            is_news
        });
        batch.must_sync = batch.notes.len() + batch.publishers.len() > 0
            || batch.tasks.iter().any(|task| {
                !matches!(task, Task::Add(..) | Task::Wait | Task::Pause | Task::Await(_))
            });
        batch.published = batch.publishers.iter().map(|&(id, _)| id).collect();
        let publishers = mem::take(&mut batch.publishers).into_iter();
        let publishers = publishers.map(|(id, publisher)| (batch.number, id, publisher));
        self.backlog.state().publishers.extend(publishers);
        self.backlog.bytes.fetch_add(batch.bytes(), Ordering::Relaxed);
        self.backlog.memory.fetch_add(batch.memory(), Ordering::Relaxed);
        batch
    }

    /// How far the disk is behind.
    #[must_use]
    pub fn backlog(&self) -> &Arc<Backlog> {
        &self.backlog
    }
}

impl Backlog {
    fn new(memory_max: usize, sync_count: Arc<AtomicU64>) -> Self {
        Self {
            bytes: AtomicUsize::new(0),
            memory: AtomicUsize::new(0),
            memory_max,
            state: Mutex::default(),
            packets_dropped: AtomicU64::new(0),
            evicted: AtomicU64::new(0),
            sync_count,
            progress: Notify::new(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Why messages can't be stored at the moment. The node must not accept any.
    pub fn failure(&self, now: Instant) -> Option<Arc<io::Error>> {
        let mut state = self.state();
        if state.hangs(self.sync_count.load(Ordering::Relaxed), now) {
            let error = io::Error::new(io::ErrorKind::TimedOut, "the disk doesn't answer");
            let failure = state.failure.clone().unwrap_or_else(|| Arc::new(error));
            state.set_failure(Some(failure.clone()));
            // Their messages are stored when the disk answers again.
            state.answer(u64::MAX, &Err(failure));
        }
        state.failure.clone()
    }

    /// Like [`failure`](Self::failure), for one message. On a volume that other files have filled, nothing is evicted, so
    /// the writer tries to store removals.
    pub fn refusal(&self, record: &Record, now: Instant) -> Option<Arc<io::Error>> {
        let error = self.failure(now)?;
        let is_taken = error.get_ref().is_some_and(|it| it.is::<SpaceTaken>());
        (!is_taken || !is_removal(record) || self.is_full()).then_some(error)
    }

    /// Whether the host may give the node packets. While the disk is behind or fails, peers keep them.
    pub fn takes_packets(&self, now: Instant) -> bool {
        self.failure(now).is_none() && !self.is_full()
    }

    /// The same for the application's calls. If the disk fails, publishers must get their errors.
    pub fn takes_calls(&self, now: Instant) -> bool {
        !self.is_full() || self.failure(now).is_some()
    }

    fn is_full(&self) -> bool {
        self.memory.load(Ordering::Relaxed) > self.memory_max
    }

    /// Whether a batch has become so large that the node must submit it before it takes further inputs.
    pub(crate) fn is_batch_full<P>(&self, batch: &Batch<P>) -> bool {
        batch.bytes() >= GROUP_BYTES || batch.memory() >= self.memory_max / BATCHES_MIN
    }

    /// How many bytes of messages wait for the disk.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// How many messages a full volume or full memory has forced out since the start.
    pub fn evicted(&self) -> u64 {
        self.evicted.load(Ordering::Relaxed)
    }

    /// How many packets were dropped because earlier messages couldn't be stored.
    pub fn packets_dropped(&self) -> u64 {
        self.packets_dropped.load(Ordering::Relaxed)
    }
}
