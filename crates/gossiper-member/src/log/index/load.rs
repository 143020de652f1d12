//! Builds the index of the log at the start, from the heads of all entries.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::mem;
use std::sync::Arc;

use gossiper_core::RumorId;

use super::age::Times;
use super::attempts::Attempts;
use super::coverage::Coverage;
use super::entry::{Head, PREVIEW, record_bytes};
use super::footprint::{Footprint, MESSAGE_BYTES};
use super::messages::{Messages, Slot};
use super::names::Names;
use super::origins::Mark;
use super::outline::{Outline, OutlineLoader};
use super::packed::PackedSet;
use super::previews::Preview;
use super::queue::Queue;
use super::shortage::Shortage;
use super::sources::Sources;
use super::topic::{Discarded, Lists, Shown, Topic};
use super::{Index, Log};
use crate::format::meaning::{Meaning, Subject};
use crate::model::memory_limit::MemoryLimit;
use crate::model::numbers::{Offset, Position};
use crate::model::ranges::{Ranges, stream_of};
use crate::model::time::WallTime;
use crate::store::Location;

mod key_names;
mod parking;
mod spool;

use key_names::KeyNames;
use parking::Parking;
use spool::{Packer, Spool, Spooled};

/// Collects what is on disk.
#[derive(Debug, Default)]
pub struct Loader {
    shortage: Shortage,
    /// The stored idempotency keys. The messages add theirs.
    pub(crate) attempts: Attempts,
    /// In the order of writing.
    slots: Queue<Slot>,
    names: Names,
    topics: Vec<(Arc<str>, Spool)>,
    topic_numbers: HashMap<Arc<str>, usize>,
    last_topic: usize,
    keys: KeyNames,
    packer: Packer,
    /// See [`Messages`].
    delayed: PackedSet<(Position, Offset)>,
    /// The offsets of the hidden messages.
    hidden: BTreeSet<Offset>,
    /// The offsets in `delayed`.
    shown: PackedSet<(Offset, ())>,
    /// The entries that others replace.
    surplus: Vec<Location>,
    newest: Position,
    /// All previews on disk, and then the offsets of those that count.
    found_previews: Vec<(Preview, Location)>,
    previews: BTreeSet<Offset>,
    /// The least memory that the keys of all previews on disk take.
    preview_memory: u64,
    coverage: Coverage,
}

impl Log {
    /// After a restart: the name and the size of each message, in the order of their places in the core.
    pub fn restored(&self) -> impl Iterator<Item = (RumorId, usize)> {
        let index = self.lock();
        let messages = (0..).map_while(move |at| index.messages.restored(at)).flatten();
        messages.map(|(id, place)| (id, record_bytes(place) as usize))
    }
}

/// The notes that are about entries.
#[derive(Debug, Default)]
pub struct Expiry {
    /// Which messages of each topic have expired.
    pub topics: BTreeMap<String, Discarded>,
    /// The positions of other messages that retention has passed.
    pub passed: BTreeMap<String, Ranges>,
    /// The passed values that were the previous ones of their keys.
    pub previous: Lists,
    /// The position and the id of each publisher's last expired message.
    pub origins: BTreeMap<String, Vec<(Position, RumorId)>>,
    /// An offset, and the hidden messages up to there. The entries of other hidden messages are from
    /// before they became visible.
    pub hidden: Option<(Offset, Ranges)>,
}

impl Loader {
    pub(crate) fn new(memory_limit: MemoryLimit) -> Self {
        Self { shortage: Shortage::new(memory_limit), ..Self::default() }
    }

    /// Adds an entry.
    pub fn add(&mut self, place: Location, kind: u8, head: &[u8]) {
        let Some(head) = Head::decode(kind, head) else { return };
        let Head { offset, position, id, .. } = head;
        let messages = self.slots.len() as u64 * MESSAGE_BYTES;
        self.shortage.on_entries(messages + self.keys.least_memory + self.preview_memory);
        if kind == PREVIEW {
            self.newest = self.newest.max(offset.position());
            let last = self.found_previews.last().map(|(last, _)| last);
            let preview = Preview::new(head, record_bytes(place), last);
            self.preview_memory += preview.as_ref().map_or(0, Preview::least_memory);
            return self.found_previews.extend(preview.map(|preview| (preview, place)));
        }
        if position.is_none() && self.shown.get(&offset).is_some() {
            // A write has failed halfway, and so has its repetition.
            return self.surplus.push(place);
        }
        self.add_slot(offset, place, id);
        self.newest = self.newest.max(position.unwrap_or(offset.position()));
        let Some(position) = position else {
            self.hidden.insert(offset);
            return;
        };
        self.hidden.remove(&offset);
        if position != offset.position() {
            self.delayed.add((position, offset));
            self.shown.add((offset, ()));
        }
        let topic = self.number_of(head.topic);
        let (packed, subject) =
            self.packer.pack(position, &head, record_bytes(place), &mut self.keys);
        self.topics[topic].1.add(position, packed);
        if matches!(subject, Some(Subject::Key(_) | Subject::Topic)) {
            self.coverage.add_change(id);
        }
    }

    fn add_slot(&mut self, offset: Offset, place: Location, id: RumorId) {
        self.slots.push_back(Slot::loaded(offset, place, self.names.add(id)));
    }

    /// After all entries: keeps the previews with these offsets, and returns them in order.
    pub(crate) fn keep_previews(&mut self, committed: &Ranges) -> Vec<Preview> {
        let mut found = mem::take(&mut self.found_previews);
        // One that has moved is there more than once. The last entry counts.
        found.sort_unstable_by_key(|&(ref preview, place)| (preview.offset, Reverse(place)));
        found.shrink_to_fit();
        found.retain(|&(ref preview, place)| {
            let offset = preview.offset;
            let counts = committed.gap_from(offset.0) > offset.0 && self.previews.insert(offset);
            if counts {
                self.add_slot(offset, place, preview.id());
            } else {
                self.surplus.push(place);
            }
            counts
        });
        let mut kept = Vec::from_iter(found.into_iter().map(|(preview, _)| preview));
        kept.shrink_to_fit();
        kept
    }

    fn number_of(&mut self, name: &str) -> usize {
        if self.topics.get(self.last_topic).is_none_or(|topic| *topic.0 != *name) {
            self.last_topic = match self.topic_numbers.get(name) {
                Some(&number) => number,
                None => {
                    let name = Arc::<str>::from(name);
                    self.topics.push((name.clone(), Spool::default()));
                    self.topic_numbers.insert(name, self.topics.len() - 1);
                    self.topics.len() - 1
                }
            };
        }
        self.last_topic
    }

    /// Ends the loading. Also returns the offsets of the hidden messages.
    pub(crate) fn finish(
        mut self,
        mut expiry: Expiry,
        sources: &Sources,
        each_visible: impl FnMut(RumorId),
    ) -> (Index, Vec<Offset>) {
        drop((self.topic_numbers, self.shown));
        let mut parking = Parking::new(self.keys.close());
        let mut surplus = self.surplus;
        if !self.slots.iter_from(0).is_sorted_by(|slot, next| slot.offset < next.offset) {
            // Messages that have moved or were hidden are there more than once. The last entry counts.
            let mut slots = self.slots.into_vec();
            slots.sort_unstable_by_key(|slot| (slot.offset, slot.on_disk()));
            slots.dedup_by(|slot, last| {
                let is_same = slot.offset == last.offset;
                if is_same {
                    self.names.remove(last.name);
                    surplus.extend(mem::replace(last, *slot).on_disk());
                }
                is_same
            });
            self.slots = Queue::from_iter(slots);
        }
        let visible = self.slots.iter_from(0).filter(|slot| {
            !self.hidden.contains(&slot.offset) && !self.previews.contains(&slot.offset)
        });
        visible.map(|slot| self.names.id(slot.name)).for_each(each_visible);
        let messages = Messages::load(self.slots, self.delayed, self.names, self.previews);
        let mut index = Index {
            messages,
            attempts: self.attempts,
            coverage: self.coverage,
            newest: self.newest,
            ..Index::default()
        };
        let (messages, times) = (&mut index.messages, Times::new(sources));
        messages.removed.on_disk = surplus;
        let (newest, hidden) = expiry.hidden.unwrap_or_default();
        let (shown, hidden): (Vec<_>, _) = self
            .hidden
            .into_iter()
            .partition(|offset| *offset <= newest && !hidden.overlaps(offset.0, offset.0));
        shown.into_iter().for_each(|offset| messages.remove(offset.position()));
        index.topics.keep_notes();
        let listed = Vec::from_iter(expiry.previous.keys().cloned());
        index.topics.listed_previous = expiry.previous;
        for (name, spool) in self.topics {
            let note = expiry.topics.remove(&*name);
            if let Some(removed) = note {
                index.change_topic(&name, times.now, |topic, _| topic.removed = removed);
                index.topics.set_noted(&name, true);
            }
            let passed = expiry.passed.get(&*name);
            let earlier_keys = index.topics.budget.sum.keys;
            index.change_topic(&name, times.now, |topic, fx| {
                for head in spool.drain(&mut self.keys) {
                    let Spooled {
                        position,
                        published,
                        bytes,
                        bare_bytes,
                        meaning,
                        key,
                        attempt,
                        lifetime,
                    } = head;
                    let Some(id) = fx.messages.id(position) else { continue };
                    let published =
                        if meaning.is_some() { published } else { rounded_up(published) };
                    let ahead_ms = sources.ahead_ms(stream_of(id));
                    let shown = Shown {
                        position,
                        id,
                        bytes,
                        bare_bytes,
                        published,
                        ahead_ms,
                        meaning,
                        attempt,
                        lifetime,
                    };
                    let was_passed = passed.is_some_and(|it| it.overlaps(position.0, position.0));
                    let is_removal = matches!(shown.meaning, Some(Meaning::Clear { .. }));
                    if let Some((number, key)) = &key {
                        parking.unpark(*number, key, topic);
                    } else if is_removal {
                        parking.unpark_all(topic);
                    }
                    topic.replay(shown, was_passed, times, fx);
                    if let Some((number, key)) = key {
                        parking.park(number, &key, topic);
                        self.shortage.on_keys(earlier_keys + Footprint::of_keys(topic));
                    } else if is_removal {
                        parking.park_survivors(topic);
                        fx.garbage.drop_entries();
                    }
                    if note.is_none() && position <= newest.position() {
                        topic.restore_implied_loss(position);
                    }
                }
                parking.unpark_all(topic);
                restore_losses(topic, expiry.origins.remove(&*name));
            });
        }
        drop((self.keys, parking));
        index.shortage = self.shortage;
        while !index.topics.garbage.is_empty() {
            index.topics.garbage.step(&mut index.messages, &mut index.attempts);
        }
        // They were counted when they arrived.
        index.topics.conflicts = 0;
        for (name, removed) in expiry.topics {
            index.change_topic(&name, times.now, |topic, _| {
                topic.removed = removed;
                restore_losses(topic, expiry.origins.remove(&name));
            });
            index.topics.set_noted(&name, true);
        }
        expiry.passed.keys().for_each(|name| index.topics.review_note(name));
        listed.iter().for_each(|name| index.topics.review_note(name));
        index.outline = outline_of(&index);
        (index, hidden)
    }
}

/// The time that a plain message has after a start: the next whole second. One from after the year 2106 counts as new.
fn rounded_up(time: WallTime) -> WallTime {
    let seconds = (time.0 as u64).div_ceil(1000);
    WallTime(if seconds >= u32::MAX.into() { 1 << 60 } else { seconds as i64 * 1000 })
}

/// After a topic's messages: takes in each publisher's last removed one.
fn restore_losses(topic: &mut Topic, last_removed: Option<Vec<(Position, RumorId)>>) {
    for (position, id) in last_removed.unwrap_or_default() {
        topic.origins.restore(Mark { position, id });
    }
    topic.last = topic.last.max(topic.removed.last);
}

fn outline_of(index: &Index) -> Outline {
    let mut outline = OutlineLoader::default();
    for (name, topic) in index.topics.iter() {
        for item in topic.runs_after(Position::START).flatten() {
            outline.add(name, item.position, index.messages.id(item.position));
        }
        for mark in topic.origins.removed().flatten() {
            outline.add(name, mark.position, Some(mark.id));
        }
        for position in topic.notice_positions() {
            outline.add(name, position, None);
        }
    }
    outline.finish()
}
