//! The index of the log, and the handle that the writer and all readers share.

use std::cell::Cell;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, MutexGuard};
use std::{fmt, mem};

use gossiper_core::RumorId;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use crate::format::epochs::Epochs;
use crate::format::meaning::Meaning;
use crate::format::record::Record;
use crate::model::memory_limit::MemoryLimit;
use crate::model::numbers::{Offset, Position};
use crate::model::progress::Progress;
use crate::model::ranges::stream_of;
use crate::model::retention::Retentions;
use crate::model::time::{LogTime, Now};
use crate::store::{Location, Read};

pub(super) mod age;
pub(super) mod attempts;
pub(super) mod budget;
pub(super) mod changes;
pub(super) mod coverage;
pub(super) mod damage;
pub(super) mod entry;
mod eviction;
mod fetch;
mod footprint;
pub(super) mod history;
pub(super) mod journal;
pub(super) mod keys;
pub(super) mod load;
mod lock;
pub(super) mod losses;
pub(super) mod messages;
mod names;
mod newest;
pub(super) mod origins;
pub(super) mod other_removals;
pub(super) mod outline;
mod overflow;
pub(super) mod packed;
pub(super) mod previews;
mod queue;
pub(super) mod removal;
pub(super) mod room;
mod shortage;
pub(super) mod sizes;
pub(super) mod sleepers;
pub(super) mod sources;
pub(super) mod space;
pub(super) mod tail;
pub(super) mod timeline;
pub(super) mod topic;
pub(super) mod topics;

use age::Times;
use attempts::Attempts;
use coverage::Coverage;
use entry::Entry;
use journal::Journal;
use keys::renewals::Held;
use load::{Expiry, Loader};
use lock::Lock;
use losses::Losses;
use messages::{Form, Found, Freed, Messages, Stored};
use other_removals::OtherRemovals;
use outline::{BlockNumber, Outline};
use overflow::Overflow;
use room::Room;
use shortage::Shortage;
use sources::Sources;
use space::Quota;
use tail::{Tails, Visible};
use topic::Shown;
use topics::Topics;

/// Reads the log. Clones share it.
///
/// Any thread may read. Only the [`Writer`](super::write::Writer) changes messages. The index is behind one lock,
/// which is never held while the disk is read. Readers release it between the steps of a long walk. A change
/// holds it until it is complete, but a removed topic is freed in steps.
#[derive(Clone, Debug)]
pub struct Log(Arc<Shared>);

struct Shared {
    index: Lock<Index>,
    /// A thread that needs both locks takes this one first.
    sources: Lock<Sources>,
    /// `None` if the log is only in memory.
    disk: Option<Arc<dyn Read + Send + Sync>>,
    /// Is held from the release of the index until its subscribers are woken.
    waking: Lock<()>,
    overflow: Overflow,
    /// Whether the [`Room`] was full at the last tick. Otherwise, a publish needn't lock the index.
    was_room_full: AtomicBool,
    memory_limit: MemoryLimit,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log").finish_non_exhaustive()
    }
}

/// The next part of a topic.
#[derive(Debug)]
pub enum Next {
    /// The next messages, each with its position.
    Messages(Vec<(Position, Stored)>),
    /// Messages up to this position have expired, here or before they arrived.
    Removed(Position),
    /// The next message is damaged. This ends when there may be a copy.
    Repairing(OwnedNotified),
    /// The message at this position is damaged, and no peer has sent a copy in time.
    Damaged(Position),
}

/// Everything that the log has in memory. Each field is a part that keeps its own invariants.
#[derive(Debug, Default)]
pub(crate) struct Index {
    /// They tell positions of this log from others.
    pub(crate) epochs: Arc<Epochs>,
    pub(crate) messages: Messages,
    pub(crate) coverage: Coverage,
    /// How many batches of [previews] have taken effect since the start.
    pub(crate) batches_shown: u64,
    pub(crate) attempts: Attempts,
    pub(crate) topics: Topics,
    pub(crate) journal: Journal,
    tails: Tails,
    pub(crate) quota: Quota,
    /// `None` if the log never evicts for memory.
    room: Option<Room>,
    shortage: Shortage,
    /// Whether the log is only in memory.
    has_payloads: bool,
    /// A copy of the writer's settings. A node compares them with those of its peers before it leaves.
    pub(crate) retentions: Retentions,
    pub(crate) other_removals: OtherRemovals,
    /// Covers the messages that the node has given up. [`Losses`] can't tell those from removed ones whose topics it has forgotten.
    pub(crate) given_up: Progress,
    /// When retention last ran.
    pub(crate) retained_at: LogTime,
    /// Wakes the subscribers that wait for a damaged message.
    pub(crate) repairs: Arc<Notify>,
    /// How many damaged messages have got a copy.
    pub(crate) repaired: u64,
    /// No message before this offset is hidden. `None` if none is.
    pub(crate) first_hidden: Option<Offset>,
    pub(crate) losses: Losses,
    pub(crate) outline: Outline,
    /// See [`Log::set_unconfirmed_start`].
    pub(crate) unconfirmed_start: Option<u64>,
    /// See [`Log::steps`].
    steps: Cell<u64>,
    /// The last position that readers may see. The writer has given out later ones, to entries that it hasn't
    /// written yet.
    pub(crate) newest: Position,
    pub(crate) is_closed: bool,
}

impl Index {
    pub(crate) fn count_steps(&self, count: usize) {
        self.steps.set(self.steps.get() + count as u64);
    }

    /// The keys have changed, or will grow by at least `coming` bytes.
    fn review_shortage(&mut self, coming: u64) {
        self.shortage.on_keys(self.topics.budget.sum.keys + coming);
    }

    fn wake_all(&self) {
        self.topics.all_news().for_each(|news| news.notify_waiters());
    }
}

impl Log {
    /// Creates a log that is only in memory.
    pub fn in_memory(memory_limit: MemoryLimit, now: Now) -> Self {
        let sources = Sources::load(None, now);
        let shortage = Shortage::new(memory_limit);
        let index = Index { has_payloads: true, shortage, ..Index::default() };
        Self::new(index, sources, None)
    }

    /// Opens the log in a folder. Also returns the offsets of the hidden messages.
    pub fn open(
        disk: Arc<dyn Read + Send + Sync>,
        loader: Loader,
        expiry: Expiry,
        sources: Sources,
        each_visible: impl FnMut(RumorId),
    ) -> (Self, Vec<Offset>) {
        let (index, hidden) = loader.finish(expiry, &sources, each_visible);
        (Self::new(index, sources, Some(disk)), hidden)
    }

    fn new(index: Index, sources: Sources, disk: Option<Arc<dyn Read + Send + Sync>>) -> Self {
        let memory_limit = index.shortage.limit;
        Self(Arc::new(Shared {
            index: Lock::new(index),
            sources: Lock::new(sources),
            disk,
            waking: Lock::default(),
            overflow: Overflow::default(),
            was_room_full: AtomicBool::default(),
            memory_limit,
        }))
    }

    /// The limit on the memory of the log's node.
    pub fn memory_limit(&self) -> MemoryLimit {
        self.0.memory_limit
    }

    /// After a restart, while no core has the messages: gives them consecutive places.
    pub fn number(&self) {
        self.lock().messages.number();
    }

    /// No message before this offset is hidden. `None` says that none is.
    pub fn set_first_hidden(&self, offset: Option<Offset>) {
        self.lock().first_hidden = offset;
    }

    /// Whether any message up to this offset may still wait for an earlier one.
    pub fn hides_any(&self, upto: Position) -> bool {
        let index = self.lock();
        !index.is_closed && index.first_hidden.is_some_and(|first| first.position() <= upto)
    }

    /// How many topics and messages subscribers, readers, and peers have made the log look at, and how many
    /// messages removals of topics have tested one by one.
    ///
    /// Tests bound the cost of a request with this, because time would depend on the machine.
    pub fn steps(&self) -> u64 {
        self.lock().steps.get()
    }

    /// Where the messages are that the core has at these places. Those that have expired are `None`.
    pub fn find(&self, places: &[usize]) -> Vec<Option<Found>> {
        let index = self.lock();
        let find = |&place| index.messages.find(index.messages.offset(place)?);
        places.iter().map(find).collect()
    }

    /// Whether a message from this node's application is stored.
    pub fn is_stored(&self, place: usize) -> bool {
        let index = self.lock();
        index.messages.offset(place).is_some_and(|offset| offset.position() <= index.newest)
    }

    /// The epochs of the log, and its last position.
    pub fn end(&self) -> (Arc<Epochs>, Position) {
        let index = self.lock();
        (index.epochs.clone(), index.newest)
    }

    /// Whether this log has given out a position.
    pub fn knows(&self, epoch: u32, position: Position) -> bool {
        let index = self.lock();
        position <= index.newest && epoch == index.epochs.number(position)
    }

    /// Replaces the epochs. Returns them without those that are no longer needed.
    pub fn set_epochs(&self, mut epochs: Epochs) -> Arc<Epochs> {
        let mut index = self.lock();
        epochs.prune(|first, last| index.messages.has_any(first, last));
        index.epochs = Arc::new(epochs);
        index.epochs.clone()
    }

    /// Locks the sources of the streams, and the clock.
    pub fn sources(&self) -> MutexGuard<'_, Sources> {
        self.0.sources.lock()
    }

    /// Adds a message that isn't stored yet. Peers can have it, but subscribers don't see it.
    pub fn arrive(&self, offset: Offset, id: RumorId, record: Record) {
        self.lock().messages.arrive(offset, Stored { id, record });
    }

    /// After a restart: the core uses the places before this one.
    pub fn skip_places(&self, first: usize) {
        self.lock().messages.skip_places(first);
    }

    /// How many messages have arrived since the start.
    pub fn arrived(&self) -> usize {
        self.lock().messages.arrived()
    }

    /// Shows entries to readers. They stay in memory until they are [located](Self::locate).
    ///
    /// Readers never go back, so they learn of the notices before `end` at the same time.
    ///
    /// Returns the entries that change keys, so that the caller needn't decode them again.
    pub fn add<'a>(&self, entries: &'a [Entry], end: Position) -> Vec<&'a Entry> {
        let (mut sources, mut index) = (self.sources(), self.lock());
        let times = Times::new(&sources);
        let concerned = index.losses.show(end);
        index.newest = index.newest.max(index.losses.shown());
        let newest = &mut index.newest;
        *newest = entries
            .iter()
            .map(|it| it.position.unwrap_or(it.offset.position()))
            .fold(*newest, Position::max);
        let is_alike = |it: &Entry, next: &Entry| {
            it.position.is_some() == next.position.is_some() && it.record.has_topic_of(&next.record)
        };
        let (mut live, mut changes) = (Vec::with_capacity(entries.len()), Vec::new());
        for run in entries.chunk_by(is_alike).filter(|run| run[0].position.is_some()) {
            let has_expired = index.change_topic(run[0].record.topic(), times.now, |topic, fx| {
                for entry @ &Entry { offset, position, id, ref record } in run {
                    let position = position.expect("a run is all visible, or all hidden");
                    fx.messages.show(offset, position);
                    fx.before = position.previous();
                    let (bytes, published) = (record.as_bytes().len() as u32, record.published());
                    let ahead_ms = sources.on_message(stream_of(id), published, times.now);
                    let meaning = record.meaning();
                    if meaning.as_ref().is_some_and(Meaning::changes_keys) {
                        changes.push(entry);
                    }
                    let held = meaning.as_ref().and_then(|it| Held::of(it, record));
                    let before = held.as_ref().and_then(|it| topic.keys()?.content(&it.key));
                    let shown = Shown {
                        position,
                        id,
                        bytes,
                        published,
                        ahead_ms,
                        bare_bytes: record.bare_len(meaning.as_ref()),
                        attempt: meaning.as_ref().and_then(|it| it.attempt(record.topic())),
                        meaning,
                        lifetime: record.lifetime(),
                    };
                    if let Some(published) = topic.push(shown, times, fx) {
                        live.push(Visible { id, record, published });
                    }
                    if let Some((held, keys)) = held.zip(topic.keys()) {
                        keys.note_content(&held, position, before);
                    }
                }
            });
            if has_expired {
                sources.clock.note_soon();
            }
            let Index { topics, outline, .. } = &mut *index;
            let (name, _) = topics.get_key_value(run[0].record.topic()).expect("it has changed");
            let position = |entry: &Entry| entry.position.expect("the run is visible");
            let is_covered_by = |it: &Entry, next: &Entry| {
                stream_of(it.id) == stream_of(next.id)
                    && it.id.sequence < next.id.sequence
                    && BlockNumber::of(position(it)) == BlockNumber::of(position(next))
            };
            for last in run.chunk_by(is_covered_by).filter_map(<[Entry]>::last) {
                outline.add(name, position(last), last.id);
            }
        }
        let visible = entries.iter().filter(|entry| entry.position.is_some());
        visible.for_each(|entry| index.coverage.add(entry.id));
        changes.iter().for_each(|entry| index.coverage.add_change(entry.id));
        changes.extend(entries.iter().filter(|it| it.position.is_none() && it.changes_keys()));
        index.review_shortage(0);
        index.sweep_outline();
        index.tails.push(concerned.as_ref(), entries, live, &mut sources);
        match concerned {
            Some(concerned) if concerned.is_everyone || concerned.crowd.is_some() => {
                index.wake_all()
            }
            Some(concerned) => index.topics.announce(&concerned.topics),
            None => {}
        }
        drop(sources);
        self.wake(index);
        changes
    }

    /// The id of the message with this offset.
    pub fn id(&self, offset: Offset) -> Option<RumorId> {
        self.lock().messages.id_of(offset)
    }

    /// Whether the log still has the message with this offset.
    pub fn has(&self, offset: Offset) -> bool {
        self.lock().messages.slot(offset).is_some()
    }

    /// The form of a message, if it is at this location on disk.
    pub fn form_at(&self, offset: Offset, place: Location) -> Option<Form> {
        let messages = &self.lock().messages;
        (messages.location(offset) == Some(place)).then(|| messages.form(offset))
    }

    /// Whether the message at this place in the core is [bare](Form::Bare).
    #[cfg(test)]
    pub(crate) fn is_bare(&self, place: usize) -> bool {
        let messages = &self.lock().messages;
        messages.offset(place).is_some_and(|offset| messages.form(offset) == Form::Bare)
    }

    /// The entries that have become [bare](Form::Bare) since the last call, and how many bytes each no longer needs.
    pub(crate) fn take_stripped(&self) -> Vec<(Location, u32)> {
        self.lock().messages.take_stripped(self.0.disk.is_some())
    }

    /// The messages with these offsets are on disk now, or have moved. Returns the locations that are no
    /// longer needed.
    pub fn locate(&self, places: impl IntoIterator<Item = (Offset, Location)>) -> Vec<Location> {
        let mut index = self.lock();
        places
            .into_iter()
            .filter_map(|(offset, place)| index.messages.locate(offset, place))
            .collect()
    }

    /// Removes what has expired.
    pub fn expire(&self, retentions: &Retentions) -> Freed {
        let (mut sources, mut index) = (self.sources(), self.lock());
        let now = sources.log_time();
        if index.expire(retentions, now) {
            // Otherwise, a key whose TTL has ended could come back after a start without the time of day.
            sources.clock.note_soon();
        }
        index.journal.checked = Some(now);
        self.review_budget(&mut index);
        let removed = mem::take(&mut index.messages.removed);
        drop(sources);
        self.wake(index);
        removed
    }

    /// After a restart: the highest offset in use, which may belong to no message.
    pub fn set_newest(&self, newest: Position) {
        self.lock().newest = newest;
    }

    /// Tells all readers that nothing new will come.
    pub fn close(&self) {
        let mut index = self.lock();
        index.is_closed = true;
        index.tails.close();
        index.repairs.notify_waiters();
        index.wake_all();
    }

    /// A long walk calls this between its steps, while it holds no lock.
    pub(super) fn let_others_in(&self) {
        self.0.sources.let_others_in();
        self.0.index.let_others_in();
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Index> {
        self.0.index.lock()
    }
}
