//! The notes that say which messages are gone, and from which topics.
//!
//! Earlier releases can run on the same folder in between. They keep [`MISSED`] and [`REMOVED`] up to date,
//! and leave the other notes as they are. [`CHECKED`] shows whether that has happened.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::{io, mem};

use bytes::{Buf as _, Bytes};
use gossiper_core::StreamDigest;

use super::Writer;
use super::notes::{EPOCHS, NEWEST, decode_ids, encode_id};
use crate::format::attribution::{Extent, take_progress};
use crate::format::fields::{Field, Malformed, Reader, put, put_ids, put_number};
use crate::format::meaning::hash;
use crate::log::index::losses::broad::Broad;
use crate::log::index::losses::{Notices, TopicLoss};
use crate::log::index::topic::PreviousValues;
use crate::log::{Discarded, Expiry};
use crate::model::numbers::Position;
use crate::model::progress::Progress;
use crate::model::ranges::Ranges;
use crate::store::Store;

mod unnamed;

use unnamed::Unnamed;

/// The positions of the last notices, the last one first, whichever topics they are for.
const MISSED: &str = "missed";
/// Each topic's [`TopicLoss`] is in a note whose name begins with this.
const TOPIC_MISSED: &str = "topic missed ";
/// The notices for all topics, and the messages that are gone and whose topics are unknown. It sorts before
/// the notes that drop such knowledge, because a new segment repeats the notes in that order.
const ANY_MISSED: &str = "any topic missed";
/// The topics of the log's crowd. It sorts before [`ANY_MISSED`], which refers to it.
const CROWD: &str = "any topic among";
/// The hashes of the last two values that this release has given the note with the epochs. Every start
/// changes that note.
const CHECKED: &str = "any topic checked";
/// Each topic's [`Discarded`] are in a note whose name begins with this. Each publisher's last removed
/// message follows, which version 0.4.0 and earlier ignore.
const REMOVED: &str = "removed ";
/// Closed ranges of a topic's positions that retention has passed are in a note whose name begins with this. It adds to
/// the [`REMOVED`] note, and stays true while an earlier release runs.
const PASSED: &str = "passed ";
/// Each topic's [`PreviousValues`] are in a note whose name begins with this. It is written just before the [`PASSED`]
/// note, because a list that is older than that note would lack values.
const PREVIOUS: &str = "previous ";

/// A tick lists the previous values of a topic only if they are at most so many. Otherwise, it removes the list.
const PREVIOUS_PER_TICK_MAX: usize = 256;
/// How many ids the [`REMOVED`] notes have in all. Each segment repeats them. A topic stores all of its ids
/// or none.
const REMOVED_IDS_MAX: usize = 4_096;

/// The writer's account of these notes.
#[derive(Default)]
pub(super) struct LossNotes {
    /// How many ids the [`REMOVED`] notes have.
    id_count: usize,
    /// The topics whose ids didn't fit, until the log learns of them.
    unnoted: Vec<(Arc<str>, Progress)>,
}

impl Writer {
    /// After a restart, and before anything expires or another epoch begins.
    pub(super) fn load_losses(&mut self) -> io::Result<()> {
        let Some(store) = &self.store else { return Ok(()) };
        let decode = |note: Option<&Bytes>| {
            decode_loss(note.cloned().unwrap_or_default()).map_err(io::Error::other)
        };
        let mut topics = BTreeMap::new();
        for (name, note) in store.notes() {
            if let Some(topic) = name.strip_prefix(TOPIC_MISSED) {
                topics.insert(Arc::from(topic), decode(Some(note))?);
            } else if name.starts_with(REMOVED) {
                self.loss_notes.id_count += id_count(note);
            }
        }
        let [note, crowd] =
            [ANY_MISSED, CROWD].map(|name| store.note(name).cloned().unwrap_or_default());
        let Unnamed { mut broad, crowd, mut unattributed } =
            Unnamed::decode(note, crowd).map_err(io::Error::other)?;
        self.awaited =
            broad.all().iter().flat_map(|it| &it.lost).flat_map(Progress::ids).copied().collect();
        let missed = store.note(MISSED).map_or(&[][..], |note| note);
        let latest = Notices::from_iter(
            missed.as_chunks().0.iter().map(|&it| Position(u64::from_le_bytes(it))),
        );
        let held = self.order.held();
        let mut index = self.log.lock();
        let mut outdated = Vec::new();
        if has_earlier_release_run(store) {
            let lists = store.notes().map(|it| it.0).filter(|name| name.starts_with(PREVIOUS));
            outdated.extend(lists.map(str::to_owned));
            for &position in latest.positions() {
                broad.add(Broad::unknown(position), Position::END);
            }
            let lacks_any = |held: &&StreamDigest| {
                let lens = held.ranges().map(|(first, last)| u128::from(last - first) + 1);
                lens.sum::<u128>()
                    > index.messages.count_of((held.origin, held.incarnation)) as u128
            };
            let gone = held.iter().filter(lacks_any).filter_map(Extent::of);
            unattributed.merge(&gone.map(|extent| extent.last).collect());
        }
        index.losses.load(broad, crowd, topics, latest, unattributed);
        index.outline.extend_streams(held.iter().filter_map(Extent::of).map(|it| it.last));
        let ends = index.losses.topics().values().flat_map(|topic| topic.lost.ids());
        let ends = Vec::from_iter(ends.copied());
        index.outline.extend_streams(ends.into_iter().chain(self.awaited.ids().iter().copied()));
        self.newest = self.newest.max(index.losses.shown());
        drop(index);
        outdated.iter().for_each(|name| self.set_note(name, Bytes::new()));
        self.note_losses();
        Ok(())
    }

    /// Comes before each change of the note with the epochs. A crash in between leaves either value.
    pub(super) fn note_checked(&mut self, old: &[u8], new: &[u8]) {
        self.set_note(
            CHECKED,
            [old, new].into_iter().flat_map(|it| hash(it).to_le_bytes()).collect(),
        );
    }

    /// Writes down the notices that have changed.
    pub(super) fn note_losses(&mut self) {
        let notes = {
            let losses = &mut self.log.lock().losses;
            let changed = losses.take_unstored();
            let mut notes = Vec::new();
            if let Some(mut topics) = losses.take_unstored_crowd() {
                // Each segment repeats the note, and messages need that space more.
                if self.volume.is_full() {
                    topics.drop_hashes();
                }
                let mut note = Vec::new();
                topics.put(&mut note);
                notes.push((CROWD.to_owned(), note.into()));
            }
            let latest = losses.latest().positions().iter().rev();
            notes.push((ANY_MISSED.to_owned(), Unnamed::encode(losses)));
            notes.push((MISSED.to_owned(), latest.flat_map(|it| it.0.to_le_bytes()).collect()));
            for topic in changed {
                let note = losses.topics().get(&topic).map(|it| encode_loss(&it.notices, &it.lost));
                notes.push((format!("{TOPIC_MISSED}{topic}"), note.unwrap_or_default()));
            }
            notes
        };
        for (name, note) in notes {
            self.set_note(&name, note);
        }
    }

    /// Writes down what the topics have discarded since the last call.
    pub(super) fn note_removals(&mut self) {
        let names = self.log.lock().topics.take_unnoted();
        let notes = Vec::from_iter(names.iter().flat_map(|topic| self.notes_of(topic)));
        let unnoted = mem::take(&mut self.loss_notes.unnoted).into_iter().collect();
        self.log.lock().losses.leave_unnoted(&unnoted);
        let held = BTreeSet::from_iter(self.order.held().iter().map(|held| held.origin));
        self.log.lock().losses.keep_publishers(|publisher| held.contains(&publisher));
        // This has the ids that the other notes are about to drop.
        self.note_losses();
        for (name, note) in notes {
            self.set_note(&name, note);
        }
    }

    /// Writes down what limits have passed since the last call. The [`REMOVED`] notes can't be written so often, because
    /// they need all other notes about deleted entries.
    pub(super) fn note_limited(&mut self) {
        // A full volume gets the notes when it deletes a segment.
        if self.volume.is_full() {
            return;
        }
        let (mut index, mut notes) = (self.log.lock(), Vec::new());
        let (mut highest, upto) = (0, self.in_effect_upto(index.newest));
        for name in index.topics.take_limited() {
            let Some(topic) = index.topics.get(&name) else { continue };
            let ranges =
                Vec::from_iter([(0, topic.removed.all.0)].into_iter().chain(topic.passed_ranges()));
            highest = ranges.iter().fold(highest, |highest, range| highest.max(range.1));
            let previous = Some(topic).filter(|it| it.previous_count() <= PREVIOUS_PER_TICK_MAX);
            let previous = previous.and_then(|it| it.list_previous(upto, &index.messages));
            highest = highest.max(previous.as_ref().map_or(0, |list| list.upto.0));
            let previous = previous.as_ref().map(encode_previous).unwrap_or_default();
            notes.push((format!("{PREVIOUS}{name}"), previous));
            notes.push((format!("{PASSED}{name}"), encode_ranges(ranges)));
            index.topics.set_noted(&name, true);
        }
        drop(index);
        // After a failed write, a note can outlast the entries. No other message may then get their positions.
        if highest > self.number(NEWEST).ok().flatten().unwrap_or(0) {
            self.set_number(NEWEST, highest);
        }
        for (name, note) in notes {
            self.set_note(&name, note);
        }
    }

    /// The names and the next values of a topic's [`PREVIOUS`], [`REMOVED`], and [`PASSED`] notes.
    fn notes_of(&mut self, topic: &str) -> [(String, Bytes); 3] {
        let (name, passed_name) = (format!("{REMOVED}{topic}"), format!("{PASSED}{topic}"));
        let had_passed = self.note(&passed_name).is_some();
        self.loss_notes.id_count -= self.note(&name).map_or(0, |note| id_count(note));
        let mut index = self.log.lock();
        let mut note = Vec::new();
        if let Some((name, topic)) = index
            .topics
            .get_key_value(topic)
            .filter(|it| it.1.needs_note(it.0, &index.messages, &index.losses))
        {
            note.extend([topic.removed.all.0, topic.removed.last.0].map(u64::to_le_bytes).concat());
            let marks = Vec::from_iter(topic.origins.last_removed());
            if self.loss_notes.id_count + marks.len() <= REMOVED_IDS_MAX {
                self.loss_notes.id_count += marks.len();
                note.extend(marks.iter().flat_map(|mark| encode_id(mark.id, mark.position)));
            } else {
                self.loss_notes
                    .unnoted
                    .push((name.clone(), marks.iter().map(|mark| mark.id).collect()));
            }
        }
        // Values that are only too old need no note, and a node can have very many topics with such values.
        let noted = index.topics.get(topic).filter(|_| had_passed || !note.is_empty());
        let passed = encode_ranges(noted.into_iter().flat_map(|topic| topic.passed_ranges()));
        let upto = self.in_effect_upto(index.newest);
        let previous = noted.and_then(|topic| topic.list_previous(upto, &index.messages));
        let previous = previous.as_ref().map(encode_previous).unwrap_or_default();
        index
            .topics
            .set_noted(topic, !(note.is_empty() && passed.is_empty() && previous.is_empty()));
        [(format!("{PREVIOUS}{topic}"), previous), (name, note.into()), (passed_name, passed)]
    }
}

/// After the list's position, two numbers follow for each value: the distance from the value before it, and the position of
/// its replacer.
fn encode_previous(list: &PreviousValues) -> Bytes {
    let (mut note, mut last) = (Vec::new(), 0);
    put_number(&mut note, list.upto.0);
    for (value, replacer) in &list.replacers {
        put_number(&mut note, value.0 - mem::replace(&mut last, value.0));
        put_number(&mut note, replacer.0);
    }
    note.into()
}

fn decode_previous(mut note: Reader) -> Result<PreviousValues, Malformed> {
    let (upto, mut replacers, mut last) = (Position(note.number()?), BTreeMap::new(), 0_u64);
    while !note.is_empty() {
        last = last.saturating_add(note.number()?);
        replacers.insert(Position(last), Position(note.number()?));
    }
    Ok(PreviousValues { upto, replacers })
}

/// At a start: whether the last one was that of an earlier release.
fn has_earlier_release_run(store: &Store) -> bool {
    let [checked, epochs] = [CHECKED, EPOCHS].map(|name| store.note(name).map_or(&[][..], |it| it));
    !checked.as_chunks().0.contains(&hash(epochs).to_le_bytes())
}

fn encode_ranges(ranges: impl IntoIterator<Item = (u64, u64)>) -> Bytes {
    ranges.into_iter().flat_map(<[u64; 2]>::from).flat_map(u64::to_le_bytes).collect()
}

fn decode_ranges(note: &[u8]) -> Ranges {
    let mut ranges = Ranges::default();
    for range in note.as_chunks::<16>().0 {
        let mut range = &range[..];
        ranges.add((range.get_u64_le(), range.get_u64_le()));
    }
    ranges
}

fn id_count(removed_note: &[u8]) -> usize {
    decode_ids(removed_note.get(16..).unwrap_or_default()).count()
}

/// Adds the [`REMOVED`], [`PASSED`], and [`PREVIOUS`] notes to what a start knows.
pub(super) fn read_removals(store: &Store, expiry: &mut Expiry) -> io::Result<()> {
    let are_lists_current = !has_earlier_release_run(store);
    for (name, value) in store.notes() {
        if let Some(topic) = name.strip_prefix(PASSED) {
            expiry.passed.insert(topic.into(), decode_ranges(value));
        }
        if let Some(topic) = name.strip_prefix(PREVIOUS).filter(|_| are_lists_current) {
            let list = decode_previous(Reader(value.clone())).map_err(io::Error::other)?;
            expiry.previous.insert(topic.into(), list);
        }
        let (Some(topic), mut value) = (name.strip_prefix(REMOVED), &value[..]) else { continue };
        let all = Position(value.try_get_u64_le()?);
        let removals = Discarded { all, last: value.try_get_u64_le().map_or(all, Position) };
        expiry.topics.insert(topic.into(), removals);
        expiry.origins.insert(topic.into(), decode_ids(value).map(|(id, at)| (at, id)).collect());
    }
    Ok(())
}

/// Nothing is stored for a loss without notices and ids.
fn encode_loss(notices: &Notices, lost: &Progress) -> Bytes {
    let mut out = Vec::new();
    for notice in notices.positions() {
        put(&mut out, 1, notice.0);
    }
    if !lost.is_empty() {
        put_ids(&mut out, 2, lost.ids());
    }
    out.into()
}

fn decode_loss(note: Bytes) -> Result<TopicLoss, Malformed> {
    let (mut reader, mut notices, mut lost) = (Reader(note), Vec::new(), Progress::default());
    while !reader.is_empty() {
        match reader.field()? {
            Field::Number(1, position) => notices.push(Position(position)),
            Field::Bytes(2, ids) => lost = take_progress(ids)?,
            _ => {}
        }
    }
    Ok(TopicLoss { notices: notices.into_iter().collect(), lost })
}
