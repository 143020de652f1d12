//! Where each message is: in memory, on disk, or both.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::Included;

use gossiper_core::RumorId;

use super::damage::Repair;
use super::packed::PackedSet;
use crate::format::record::Record;
use crate::model::numbers::{Offset, Position};
use crate::model::ranges::{StreamId, stream_of};
use crate::store::Location;

/// How many bytes of messages stay in memory if they are also on disk. Peers and subscribers ask
/// for most messages soon after they were published.
const RECENT_BYTES: usize = if cfg!(test) { 16 << 10 } else { 8 << 20 };
/// See [`spare`].
const SPARE_MIN: usize = 256;
/// How much memory a message takes besides its own bytes.
pub(crate) const OVERHEAD_BYTES: usize = 100;

/// A message with its name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stored {
    pub id: RumorId,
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
    /// [`NOWHERE`] if it isn't on disk, and [`GONE`] if it is removed.
    pub(crate) on_disk: Location,
    /// The number of its stream in [`Names`], and its sequence. The core's sequences have 32 bits.
    pub(crate) name: (u32, u32),
}

/// The store's files count from 1.
const NOWHERE: Location = Location { file: 0, start: 0, len: 0 };
const GONE: Location = Location { start: 1, ..NOWHERE };

impl Slot {
    pub(crate) fn on_disk(&self) -> Option<Location> {
        (self.on_disk.file > 0).then_some(self.on_disk)
    }
}

/// Gives each stream a short number while it has messages.
#[derive(Debug, Default)]
pub(crate) struct Names {
    /// Each stream, and how many messages it has.
    streams: Vec<(StreamId, usize)>,
    numbers: BTreeMap<StreamId, u32>,
    free: Vec<u32>,
}

impl Names {
    pub(crate) fn add(&mut self, id: RumorId) -> (u32, u32) {
        let number = *self.numbers.entry(stream_of(id)).or_insert_with(|| {
            self.streams.extend(self.free.is_empty().then_some((stream_of(id), 0)));
            self.free.pop().unwrap_or(self.streams.len() as u32 - 1)
        });
        let stream = &mut self.streams[number as usize];
        *stream = (stream_of(id), stream.1 + 1);
        (number, id.sequence as u32)
    }

    pub(crate) fn id(&self, (number, sequence): (u32, u32)) -> RumorId {
        let (origin, incarnation) = self.streams[number as usize].0;
        RumorId { origin, incarnation, sequence: sequence.into() }
    }

    pub(crate) fn remove(&mut self, (number, _): (u32, u32)) {
        let (stream, count) = &mut self.streams[number as usize];
        *count -= 1;
        if *count == 0 {
            self.free.extend(self.numbers.remove(stream));
        }
    }
}

/// Where a message is.
#[derive(Clone, Debug)]
pub enum Found {
    Memory(Stored),
    Disk { offset: Offset, place: Location },
}

impl Found {
    /// Whether reading it can wait for the disk.
    pub fn is_on_disk(&self) -> bool {
        matches!(self, Self::Disk { .. })
    }
}

/// Messages that were removed.
#[derive(Debug, Default)]
pub struct Removed {
    /// Their places in the core.
    pub places: Vec<usize>,
    /// Where they are on disk.
    pub on_disk: Vec<Location>,
}

/// All messages, by offset.
#[derive(Debug, Default)]
pub(crate) struct Messages {
    /// Offsets and places rise. A preview isn't in the core, and has the place of the next message.
    slots: VecDeque<Slot>,
    /// The offsets of the [previews](super::previews) among them.
    previews: BTreeSet<Offset>,
    /// How many of them are [`GONE`].
    gone: usize,
    /// The offsets of messages that became visible later, by position. All others became visible at
    /// their offsets.
    delayed: PackedSet<(Position, Offset)>,
    /// The records of the last slots, unless they are [`GONE`].
    recent: VecDeque<Option<Record>>,
    recent_bytes: usize,
    /// The place of the next message.
    arrived: usize,
    /// The offsets at which the upper half of the places has grown.
    carries: Vec<Offset>,
    names: Names,
    /// The index of the slot that was last looked for. The next one is usually beside it.
    hint: Cell<usize>,
    /// The messages that can't be read from their places, by offset.
    pub(crate) damaged: BTreeMap<Offset, Repair>,
    /// The messages that were removed, until the writer takes them.
    pub(crate) removed: Removed,
}

impl Messages {
    /// After a restart: the messages on disk. They get their places later.
    pub(crate) fn load(
        slots: VecDeque<Slot>,
        delayed: BTreeMap<Position, Offset>,
        names: Names,
        previews: BTreeSet<Offset>,
    ) -> Self {
        let mut messages = Self { slots, names, previews, ..Self::default() };
        for entry in delayed {
            messages.delayed.add(entry);
        }
        messages
    }

    /// Gives all messages their places.
    pub(crate) fn number(&mut self) {
        self.slots.retain(|slot| slot.on_disk != GONE);
        self.slots.shrink_to_fit();
        self.gone = 0;
        self.arrived = 0;
        for slot in &mut self.slots {
            slot.place = self.arrived as u32;
            self.arrived += usize::from(!self.previews.contains(&slot.offset));
        }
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

    fn at(&self, offset: Offset) -> Option<usize> {
        let mut beside = self.hint.get()..self.hint.get() + 2;
        let at = beside.find(|&at| self.slots.get(at).is_some_and(|slot| slot.offset == offset));
        let at = at.unwrap_or_else(|| self.slots.partition_point(|slot| slot.offset < offset));
        self.hint.set(at);
        self.slots.get(at).filter(|slot| slot.offset == offset && slot.on_disk != GONE).map(|_| at)
    }

    pub(crate) fn slot(&self, offset: Offset) -> Option<&Slot> {
        self.at(offset).map(|at| &self.slots[at])
    }

    /// The offset of the message that the core has at this place, unless it is removed.
    pub(crate) fn offset(&self, place: usize) -> Option<Offset> {
        let end = self.slots.partition_point(|slot| self.place(slot) <= place);
        let slot =
            self.slots.get(end.checked_sub(1)?).filter(|slot| !self.is_preview(slot.offset))?;
        (self.place(slot) == place && slot.on_disk != GONE).then_some(slot.offset)
    }

    pub(crate) fn is_preview(&self, offset: Offset) -> bool {
        self.previews.contains(&offset)
    }

    pub(crate) fn preview_count(&self) -> usize {
        self.previews.len()
    }

    /// Whether a stream has any messages or previews here.
    pub(crate) fn has_stream(&self, stream: StreamId) -> bool {
        self.names.numbers.contains_key(&stream)
    }

    /// After a restart, before anything else: the message in this slot, and where it is on disk. The inner
    /// `None` is a preview.
    pub(crate) fn restored(&self, at: usize) -> Option<Option<(RumorId, Location)>> {
        let slot = self.slots.get(at)?;
        Some((!self.is_preview(slot.offset)).then(|| (self.names.id(slot.name), slot.on_disk)))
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
        let later = self.slots.range(self.slots.partition_point(|slot| slot.offset <= offset)..);
        later.filter(|slot| slot.on_disk != GONE)
    }

    /// How many messages of a stream there are.
    pub(crate) fn count_of(&self, stream: StreamId) -> usize {
        self.names.numbers.get(&stream).map_or(0, |&number| self.names.streams[number as usize].1)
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
            None => Found::Disk { offset, place: slot.on_disk()? },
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
        if self.slots.len() == self.slots.capacity() {
            self.slots.reserve_exact(spare(self.slots.len()));
        }
        self.slots.push_back(Slot {
            offset,
            place,
            on_disk: NOWHERE,
            name: self.names.add(stored.id),
        });
        self.recent_bytes += size(&stored.record);
        self.recent.push_back(Some(stored.record));
        // If a message isn't on disk, this is the only copy.
        while self.recent_bytes > RECENT_BYTES
            && self.slots[self.slots.len() - self.recent.len()].on_disk != NOWHERE
        {
            self.recent_bytes -= self.recent.pop_front().flatten().as_ref().map_or(0, size);
        }
    }

    /// A message is on disk now, or has moved. Returns the place that is no longer needed.
    pub(crate) fn locate(&mut self, offset: Offset, place: Location) -> Option<Location> {
        let Some(at) = self.at(offset) else { return Some(place) };
        let before = self.slots[at].on_disk();
        self.slots[at].on_disk = place;
        self.damaged.remove(&offset);
        before
    }

    /// A message became visible later than it has arrived.
    pub(crate) fn show(&mut self, offset: Offset, position: Position) {
        if position != offset.position() {
            self.delayed.add((position, offset));
        }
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
        self.damaged.remove(&offset);
        self.slots[at].on_disk = GONE;
        self.gone += 1;
        while self.slots.front().is_some_and(|slot| slot.on_disk == GONE) {
            self.slots.pop_front();
            self.gone -= 1;
        }
        self.recent.drain(..self.recent.len().saturating_sub(self.slots.len()));
        if self.gone > spare(self.slots.len()) {
            self.recent.retain(Option::is_some);
            self.slots.retain(|slot| slot.on_disk != GONE);
            self.gone = 0;
        }
        if self.slots.capacity() > self.slots.len() + 2 * spare(self.slots.len()) {
            self.slots.shrink_to(self.slots.len() + spare(self.slots.len()));
        }
        if self.recent.capacity() > 4 * self.recent.len() + SPARE_MIN {
            self.recent.shrink_to(2 * self.recent.len());
        }
    }
}

/// How many slots may be gone, or allocated in advance. Each time, all slots move.
fn spare(len: usize) -> usize {
    (len / 8).max(SPARE_MIN)
}
