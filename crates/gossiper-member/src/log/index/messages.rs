//! Where each message is: in memory, on disk, or both.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::ops::Bound::Included;

use gossiper_core::RumorId;

use super::damage::Repair;
use super::entry::record_bytes;
use super::names::{Name, Names};
use super::packed::PackedSet;
use super::queue::Queue;
use crate::format::record::Record;
use crate::model::numbers::{Offset, Position};
use crate::model::ranges::StreamId;
use crate::store::Location;

/// How many bytes of messages stay in memory if they are also on disk. Peers and subscribers ask
/// for most messages soon after they were published.
const RECENT_BYTES: usize = if cfg!(test) { 16 << 10 } else { 8 << 20 };
/// See [`spare`].
const SPARE_MIN: usize = 64;
/// How much memory a message takes besides its own bytes.
pub(crate) const OVERHEAD_BYTES: usize = 100;

/// A message with its name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stored {
    /// Its id.
    pub id: RumorId,
    /// The message itself.
    pub record: Record,
}

fn size(record: &Record) -> usize {
    record.as_bytes().len() + OVERHEAD_BYTES
}

/// Memory holds one of these per message, so it is small.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slot {
    pub(crate) offset: Offset,
    /// The lower half of its place in the core, which counts the messages of each start from 0.
    pub(crate) place: u32,
    /// Its [`Presence`], in a third less memory than that takes.
    packed: Location,
    pub(crate) name: Name,
}

/// Where the bytes of a message are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Presence {
    /// It isn't on disk.
    InMemory,
    OnDisk(Location),
    /// It is removed, and its slot waits to be dropped.
    Gone,
}

impl Presence {
    /// The store's files count from 1, so file 0 is free for the other states.
    fn pack(self) -> Location {
        match self {
            Self::InMemory => Location { file: 0, start: 0, len: 0 },
            Self::Gone => Location { file: 0, start: 1, len: 0 },
            Self::OnDisk(location) => location,
        }
    }
}

impl Slot {
    /// A message that a start has found on disk. It gets its place later.
    pub(crate) fn loaded(offset: Offset, location: Location, name: Name) -> Self {
        Self { offset, place: 0, packed: Presence::OnDisk(location).pack(), name }
    }

    fn presence(&self) -> Presence {
        match self.packed {
            Location { file: 0, start: 0, .. } => Presence::InMemory,
            Location { file: 0, .. } => Presence::Gone,
            location => Presence::OnDisk(location),
        }
    }

    fn is_gone(&self) -> bool {
        self.presence() == Presence::Gone
    }

    pub(crate) fn on_disk(&self) -> Option<Location> {
        match self.presence() {
            Presence::OnDisk(location) => Some(location),
            Presence::InMemory | Presence::Gone => None,
        }
    }
}

/// Where a message is.
#[derive(Clone, Debug)]
pub enum Found {
    /// It is in memory.
    Memory(Stored),
    /// It must be read from the disk.
    Disk {
        /// Finds it again if compaction has moved it.
        offset: Offset,
        /// Where it was when the index was asked.
        location: Location,
        /// The form that it had then.
        form: Form,
    },
}

/// Whether the log still has the payload of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Form {
    /// It is as it was published.
    Whole,
    /// It is an expired value, of which only the [bare](Record::bare) form counts. Its entry on disk can still be whole.
    Bare,
}

impl Form {
    pub(crate) fn apply(self, record: Record) -> Record {
        if self == Self::Bare { record.bare() } else { record }
    }
}

impl Found {
    /// Whether reading it can wait for the disk.
    pub fn is_on_disk(&self) -> bool {
        matches!(self, Self::Disk { .. })
    }
}

/// The places and the entries that removed messages no longer need.
#[derive(Debug, Default)]
pub struct Freed {
    /// Their places in the core.
    pub places: Vec<usize>,
    /// Where they are on disk.
    pub on_disk: Vec<Location>,
}

/// All messages, by offset. It translates between offsets, positions, and the core's places.
///
/// # Invariants
///
/// - Offsets rise, and places never fall.
/// - A message that isn't on disk has its record in `recent`.
#[derive(Debug, Default)]
pub(crate) struct Messages {
    /// Offsets and places rise. A preview isn't in the core, and has the place of the next message.
    slots: Queue<Slot>,
    /// The offsets of the [previews](super::previews) among them.
    previews: BTreeSet<Offset>,
    /// The offsets of the [bare](Form::Bare) ones, each with the size of that form.
    bare: PackedSet<(Offset, u32)>,
    /// Those of them whose entries the store still counts in full.
    untrimmed: Vec<Offset>,
    /// How many slots are gone.
    gone: usize,
    /// The offsets of messages that became visible later, by position. All others became visible at
    /// their offsets.
    delayed: PackedSet<(Position, Offset)>,
    /// The records of the last slots, unless they are gone.
    recent: VecDeque<Option<Record>>,
    recent_bytes: usize,
    /// The place of the next message.
    arrived: usize,
    /// The offsets at which the upper half of the places has grown.
    carries: Vec<Offset>,
    names: Names,
    /// The offset that was last looked for, and its slot's index at that time. The next one usually comes soon after it.
    hint: Cell<(Offset, usize)>,
    /// The messages that can't be read from their places, by offset.
    pub(crate) damaged: BTreeMap<Offset, Repair>,
    /// The messages that were removed, until the writer takes them.
    pub(crate) removed: Freed,
}

impl Messages {
    /// After a restart: the messages on disk. They get their places later.
    pub(super) fn load(
        slots: Queue<Slot>,
        delayed: PackedSet<(Position, Offset)>,
        names: Names,
        previews: BTreeSet<Offset>,
    ) -> Self {
        Self { slots, delayed, names, previews, ..Self::default() }
    }

    /// Gives all messages consecutive places. Earlier places, also of removed messages, no longer count.
    pub(crate) fn number(&mut self) {
        self.removed.places.clear();
        self.recent.retain(Option::is_some);
        self.slots.retain(|slot| !slot.is_gone());
        self.gone = 0;
        self.arrived = 0;
        for slot in self.slots.iter_mut() {
            slot.place = self.arrived as u32;
            self.arrived += usize::from(!self.previews.contains(&slot.offset));
        }
    }

    /// The memory that the records take.
    pub(crate) fn bytes_in_memory(&self) -> u64 {
        self.recent_bytes as u64
    }

    pub(crate) fn arrived(&self) -> usize {
        self.arrived
    }

    pub(crate) fn skip_places(&mut self, first: usize) {
        self.arrived = first;
    }

    /// The place of a message in the core.
    fn place(&self, slot: &Slot) -> usize {
        let upper = self.carries.partition_point(|&offset| offset <= slot.offset) as u64;
        (upper << 32 | u64::from(slot.place)) as usize
    }

    /// Whether there may be messages with an offset or position in a closed range.
    pub(crate) fn has_any(&self, first: Position, last: Position) -> bool {
        let next = self.slots.get(self.slots.partition_point(|slot| slot.offset < first.offset()));
        next.is_some_and(|slot| slot.offset <= last.offset())
            || self
                .delayed
                .from(Included(&first))
                .next()
                .is_some_and(|(&position, _)| position <= last)
    }

    /// The index of the first slot from an offset on.
    fn search(&self, offset: Offset) -> usize {
        let (last, hint) = self.hint.get();
        // Offsets seldom have gaps. This guess depends on no other slot, so the processor can load several slots at once.
        let guess = hint.wrapping_add(offset.0.wrapping_sub(last.0) as usize);
        if self.slots.get(guess).is_some_and(|slot| slot.offset == offset) {
            return guess;
        }
        let Some(near) = self.slots.get(hint).filter(|slot| slot.offset <= offset) else {
            return self.slots.partition_point(|slot| slot.offset < offset);
        };
        // Offsets rise by at least one, so the slot is no further from the hint than its offset is.
        let furthest = hint.saturating_add((offset.0 - near.offset.0) as usize);
        let (mut low, mut high) = (hint, furthest.min(self.slots.len()));
        while low < high {
            let middle = low.midpoint(high);
            if self.slots[middle].offset < offset { low = middle + 1 } else { high = middle }
        }
        low
    }

    fn at(&self, offset: Offset) -> Option<usize> {
        let at = self.search(offset);
        self.hint.set((offset, at));
        self.slots.get(at).filter(|slot| slot.offset == offset && !slot.is_gone()).map(|_| at)
    }

    pub(crate) fn slot(&self, offset: Offset) -> Option<&Slot> {
        self.at(offset).map(|at| &self.slots[at])
    }

    /// Where on disk the message with this offset is.
    pub(crate) fn location(&self, offset: Offset) -> Option<Location> {
        self.slot(offset)?.on_disk()
    }

    /// The offset of the message that the core has at this place, unless it is removed.
    pub(crate) fn offset(&self, place: usize) -> Option<Offset> {
        let end = self.slots.partition_point(|slot| self.place(slot) <= place);
        let slot =
            self.slots.get(end.checked_sub(1)?).filter(|slot| !self.is_preview(slot.offset))?;
        (self.place(slot) == place && !slot.is_gone()).then_some(slot.offset)
    }

    pub(crate) fn is_preview(&self, offset: Offset) -> bool {
        self.previews.contains(&offset)
    }

    /// The offsets of the previews after this one, in rising order.
    pub(crate) fn previews_after(&self, offset: Offset) -> impl DoubleEndedIterator<Item = Offset> {
        self.previews.range(offset..).copied().filter(move |&it| it > offset)
    }

    pub(crate) fn preview_count(&self) -> usize {
        self.previews.len()
    }

    /// Whether a stream has any messages or previews here.
    pub(crate) fn has_stream(&self, stream: StreamId) -> bool {
        self.names.count(stream) > 0
    }

    /// After a restart, before anything else: the message in this slot, and where it is on disk. The inner
    /// `None` is a preview.
    pub(crate) fn restored(&self, at: usize) -> Option<Option<(RumorId, Location)>> {
        let slot = self.slots.get(at)?;
        Some((!self.is_preview(slot.offset)).then(|| (self.names.id(slot.name), slot.packed)))
    }

    /// The offset of the message that became visible at this position.
    pub(crate) fn offset_at(&self, position: Position) -> Offset {
        self.delayed.get(&position).map_or(position.offset(), |&(_, offset)| offset)
    }

    /// The reverse, for offsets in rising order. This looks at all messages that became visible late.
    pub(crate) fn positions(&self, offsets: &[Offset]) -> Vec<Position> {
        let mut positions = Vec::from_iter(offsets.iter().map(|offset| offset.position()));
        let later = offsets
            .first()
            .into_iter()
            .flat_map(|first| self.delayed.from(Included(&first.position())));
        for (&position, (_, offset)) in later {
            if let Ok(at) = offsets.binary_search(offset) {
                positions[at] = position;
            }
        }
        positions
    }

    /// The messages after an offset.
    pub(crate) fn slots_after(&self, offset: Offset) -> impl Iterator<Item = &Slot> {
        let later = self.slots.iter_from(self.slots.partition_point(|slot| slot.offset <= offset));
        later.filter(|slot| !slot.is_gone())
    }

    /// How many messages of a stream there are.
    pub(crate) fn count_of(&self, stream: StreamId) -> usize {
        self.names.count(stream)
    }

    /// The name of the message with this offset.
    pub(crate) fn id_of(&self, offset: Offset) -> Option<RumorId> {
        Some(self.names.id(self.slot(offset)?.name))
    }

    /// The name of the message that became visible at this position.
    pub(crate) fn id(&self, position: Position) -> Option<RumorId> {
        self.id_of(self.offset_at(position))
    }

    /// Where the message is that became visible at this position.
    pub(crate) fn find_visible(&self, position: Position) -> Option<Found> {
        self.find(self.offset_at(position))
    }

    /// Where the message with this offset is.
    pub(crate) fn find(&self, offset: Offset) -> Option<Found> {
        let at = self.at(offset)?;
        let slot = &self.slots[at];
        let copy = || match self.damaged.get(&offset)? {
            Repair::Found(copy) => Some(copy.clone()),
            Repair::Wanted | Repair::Overdue => None,
        };
        Some(match self.recent_at(at).and_then(|at| self.recent[at].clone()).or_else(copy) {
            Some(record) => Found::Memory(Stored { id: self.names.id(slot.name), record }),
            None => Found::Disk { offset, location: slot.on_disk()?, form: self.form(offset) },
        })
    }

    /// Where in `recent` the record of a slot is.
    fn recent_at(&self, slot: usize) -> Option<usize> {
        (slot + self.recent.len()).checked_sub(self.slots.len())
    }

    /// Adds a message that isn't on disk.
    pub(crate) fn arrive(&mut self, offset: Offset, stored: Stored) {
        self.push(offset, stored);
        self.arrived += 1;
    }

    /// The same for a preview.
    pub(crate) fn add_preview(&mut self, offset: Offset, stored: Stored) {
        self.previews.insert(offset);
        self.push(offset, stored);
    }

    fn push(&mut self, offset: Offset, stored: Stored) {
        let place = self.arrived as u32;
        self.carries.resize((self.arrived as u64 >> 32) as usize, offset);
        debug_assert!(self.slots.back().is_none_or(|last| last.offset < offset));
        self.slots.push_back(Slot {
            offset,
            place,
            packed: Presence::InMemory.pack(),
            name: self.names.add(stored.id),
        });
        self.recent_bytes += size(&stored.record);
        self.recent.push_back(Some(stored.record));
        // If a message isn't on disk, this is the only copy.
        while self.recent_bytes > RECENT_BYTES
            && self.slots[self.slots.len() - self.recent.len()].presence() != Presence::InMemory
        {
            self.recent_bytes -= self.recent.pop_front().flatten().as_ref().map_or(0, size);
        }
    }

    /// A message is on disk now, or has moved. Returns the place that is no longer needed.
    pub(crate) fn locate(&mut self, offset: Offset, place: Location) -> Option<Location> {
        let Some(at) = self.at(offset) else { return Some(place) };
        let before = self.slots[at].on_disk();
        self.slots[at].packed = Presence::OnDisk(place).pack();
        self.damaged.remove(&offset);
        before
    }

    /// A message became visible later than it has arrived.
    pub(crate) fn show(&mut self, offset: Offset, position: Position) {
        if position != offset.position() {
            self.delayed.add((position, offset));
        }
    }

    /// The size of a message that is [bare](Form::Bare).
    pub(crate) fn bare_bytes(&self, offset: Offset) -> Option<u32> {
        self.bare.get(&offset).map(|&(_, bytes)| bytes)
    }

    pub(crate) fn form(&self, offset: Offset) -> Form {
        self.bare_bytes(offset).map_or(Form::Whole, |_| Form::Bare)
    }

    /// The expired value at a position loses its payload, and then has so many bytes.
    pub(crate) fn strip(&mut self, position: Position, bytes: u32) {
        let offset = self.offset_at(position);
        let Some(at) = self.at(offset) else { return };
        self.bare.add((offset, bytes));
        self.untrimmed.push(offset);
        if let Some(record) = self.recent_at(at).and_then(|at| self.recent[at].as_mut()) {
            let whole = mem::replace(record, record.bare());
            self.recent_bytes = self.recent_bytes - size(&whole) + size(record);
        }
        if let Some(Repair::Found(copy)) = self.damaged.get_mut(&offset) {
            *copy = copy.bare();
        }
    }

    /// The entries that were [stripped](Self::strip) since the last call, and how many bytes each no longer needs. Those
    /// that aren't on disk yet come later, if the log `has_disk`.
    pub(crate) fn take_stripped(&mut self, has_disk: bool) -> Vec<(Location, u32)> {
        let mut trimmed = Vec::new();
        for offset in mem::take(&mut self.untrimmed) {
            match (self.bare_bytes(offset), self.location(offset)) {
                (Some(bytes), Some(location)) if record_bytes(location) > bytes => {
                    trimmed.push((location, record_bytes(location) - bytes));
                }
                (Some(_), None) if has_disk => self.untrimmed.push(offset),
                _ => {}
            }
        }
        trimmed
    }

    /// Removes a visible message.
    pub(crate) fn remove(&mut self, position: Position) {
        let offset = self.delayed.remove(&position).map_or(position.offset(), |(_, offset)| offset);
        let Some(at) = self.at(offset) else { return };
        let (slot, record) =
            (self.slots[at], self.recent_at(at).and_then(|at| self.recent[at].take()));
        self.recent_bytes -= record.as_ref().map_or(0, size);
        if !self.previews.remove(&offset) {
            self.removed.places.push(self.place(&slot));
        }
        self.removed.on_disk.extend(slot.on_disk());
        self.names.remove(slot.name);
        self.bare.remove(&offset);
        self.damaged.remove(&offset);
        self.slots[at].packed = Presence::Gone.pack();
        self.gone += 1;
        while self.slots.front().is_some_and(|slot| slot.is_gone()) {
            self.slots.pop_front();
            self.gone -= 1;
        }
        self.recent.drain(..self.recent.len().saturating_sub(self.slots.len()));
        if self.gone > spare(self.slots.len()) {
            self.recent.retain(Option::is_some);
            self.slots.retain(|slot| !slot.is_gone());
            self.gone = 0;
        }
    }

    /// Frees the memory of removed messages. That can copy many slots, so it waits for a tick.
    pub(crate) fn shrink(&mut self) {
        self.slots.shrink();
        if self.recent.capacity() > 4 * self.recent.len() + SPARE_MIN {
            self.recent.shrink_to(2 * self.recent.len());
        }
    }
}

/// How many slots may be gone before they are dropped. That moves all slots.
fn spare(len: usize) -> usize {
    (len / 16).max(SPARE_MIN)
}
