//! Sets the marks of [`OtherRemovals`], and keeps them in notes.

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;

use super::Writer;
use super::notes::EPOCHS;
use crate::format::attribution::{Extent, take_progress};
use crate::format::fields::{Malformed, Reader, put_bytes, put_number};
use crate::format::meaning::hash;
use crate::log::index::other_removals::OtherRemovals;
use crate::model::progress::Progress;

/// The note with all marks, if the latest is from an eviction for memory. It sorts before [`MARK`].
const MARKS: &str = "gone for memory";
/// The note with the latest mark, which is all that version 0.7 and earlier read. A new segment repeats the notes in the order of their names, so this one sorts before
/// [`RETENTION`], and that one before [`EPOCHS`].
const MARK: &str = "gone otherwise";
/// The note that covers the messages which the node has given up. It sorts before the note with the held messages.
const GIVEN_UP: &str = "given up";
/// The note with three hashes: of the retention settings, and of the last two values of the note with the epochs. Every
/// start changes the epochs, and earlier releases leave this note as it is.
const RETENTION: &str = "kept under";
/// Ends the note [`RETENTION`], with one byte for each note that the release keeps up to date. Version 0.6 writes no suffix,
/// and lets the history outgrow the noted allowance of memory. Version 0.7 writes one byte, and ignores [`MARKS`] and [`GIVEN_UP`].
const KEEPS_ALLOWANCE_AND_MARKS: &[u8] = &[1, 1];

impl Writer {
    /// At a start, before anything expires or another epoch begins.
    pub(super) fn load_other_removals(&mut self) -> io::Result<()> {
        let [noted, epochs, mark, marks] = [RETENTION, EPOCHS, MARK, MARKS]
            .map(|name| self.note(name).cloned().unwrap_or_default());
        let (hashes, rest) = noted.as_chunks::<8>();
        let mut hashes = hashes.iter();
        let has_same_settings = hashes.next() == Some(&self.settings_hash());
        let has_earlier_release_run = !hashes.any(|&it| it == hash(&epochs).to_le_bytes());
        if has_earlier_release_run {
            self.forget_share();
        }
        let keeps_marks = !has_earlier_release_run && rest == KEEPS_ALLOWANCE_AND_MARKS;
        self.load_given_up(keeps_marks)?;
        let is_unchanged = has_same_settings && !has_earlier_release_run;
        if !is_unchanged || rest.is_empty() {
            self.forget_allowance();
        }
        if !is_unchanged {
            self.mark_other_removals();
            return Ok(());
        }
        let latest = take_progress(Reader(mark)).map_err(io::Error::other)?;
        let mut marks = decode(Reader(marks)).map_err(io::Error::other)?;
        let explain_latest = marks.by_room.last().is_some_and(|(_, it)| it.covers_all(&latest));
        if !explain_latest || !keeps_marks {
            self.set_note(MARKS, Bytes::new());
            marks = OtherRemovals { unexplained: latest, by_room: Vec::new() };
        }
        self.log.lock().other_removals = marks;
        Ok(())
    }

    /// After an earlier release, any message with a notice or without a known topic may have been given up.
    fn load_given_up(&mut self, is_noted: bool) -> io::Result<()> {
        let note = Reader(self.note(GIVEN_UP).cloned().unwrap_or_default());
        let given_up = if is_noted {
            take_progress(note).map_err(io::Error::other)?
        } else {
            self.log.lock().missed()
        };
        self.log.lock().given_up = given_up;
        self.note_given_up();
        Ok(())
    }

    /// The note leaves out the publishers of which the node holds no stream, because an audit says nothing about those.
    pub(super) fn note_given_up(&mut self) {
        let held = BTreeSet::from_iter(self.order.held().iter().map(|it| it.origin));
        let all = self.log.lock().given_up.clone();
        let noted = all.ids().iter().copied().filter(|id| held.contains(&id.origin)).collect();
        self.set_note(GIVEN_UP, encode_mark(&noted).into());
    }

    /// At a start with a room. The notes follow at the next eviction.
    pub(super) fn narrow_other_removals(&mut self) {
        let mut index = self.log.lock();
        index.other_removals = index.narrowed_removals();
    }

    /// Comes before each change of the note with the epochs. A crash in between leaves either value.
    pub(super) fn note_retention(&mut self, old_epochs: &[u8], new_epochs: &[u8]) {
        let [old, new] = [old_epochs, new_epochs].map(|epochs| hash(epochs).to_le_bytes());
        self.set_note(
            RETENTION,
            [&self.settings_hash()[..], &old, &new, KEEPS_ALLOWANCE_AND_MARKS].concat().into(),
        );
    }

    /// Any message that the log has had may be gone for another reason than the present settings.
    pub(super) fn mark_other_removals(&mut self) {
        let mark = self.mark();
        self.set_note(MARKS, Bytes::new());
        self.set_note(MARK, encode_mark(&mark).into());
        self.log.lock().other_removals = OtherRemovals { unexplained: mark, by_room: Vec::new() };
    }

    /// Any message that the log has had may have been evicted from a room of this size.
    pub(super) fn mark_memory_eviction(&mut self, room: u64) {
        let mark = self.mark();
        let latest = encode_mark(&mark);
        let mut index = self.log.lock();
        index.other_removals.on_evicted(room, mark);
        let marks = encode(&index.other_removals);
        drop(index);
        self.set_note(MARKS, marks.into());
        self.set_note(MARK, latest.into());
    }

    fn mark(&self) -> Progress {
        self.order.held().iter().filter_map(Extent::of).map(|it| it.last).collect()
    }

    /// If a later version prints the settings differently, they only count as changed.
    fn settings_hash(&self) -> [u8; 8] {
        hash(format!("{:?}", self.retentions).as_bytes()).to_le_bytes()
    }
}

fn encode_mark(mark: &Progress) -> Vec<u8> {
    let mut note = Vec::new();
    for number in mark.ids().iter().flat_map(|id| [id.origin.0, id.incarnation, id.sequence]) {
        put_number(&mut note, number);
    }
    note
}

fn encode(marks: &OtherRemovals) -> Vec<u8> {
    let mut note = Vec::new();
    put_bytes(&mut note, &encode_mark(&marks.unexplained));
    for (room, mark) in &marks.by_room {
        put_number(&mut note, *room);
        put_bytes(&mut note, &encode_mark(mark));
    }
    note
}

fn decode(mut note: Reader) -> Result<OtherRemovals, Malformed> {
    let mut marks = OtherRemovals::default();
    if !note.is_empty() {
        marks.unexplained = take_progress(Reader(note.bytes()?))?;
    }
    while !note.is_empty() {
        marks.by_room.push((note.number()?, take_progress(Reader(note.bytes()?))?));
    }
    Ok(marks)
}

#[cfg(test)]
mod tests {
    use gossiper_core::{NodeId, RumorId};

    use super::*;
    use crate::format::record::Record;
    use crate::log::write::commit::Task;
    use crate::log::write::tests::{TIME_MS, disk, now, open_with};
    use crate::model::retention::{Retention, Retentions};

    fn id(sequence: u64) -> RumorId {
        RumorId { origin: NodeId(1), incarnation: 7, sequence }
    }

    #[test]
    fn the_mark_moves_with_other_settings_and_with_a_run_of_an_earlier_release() {
        let disk = disk();
        let run = |sequence, count, is_earlier_release| {
            let default = Retention { count, ..Retention::default() };
            let noted = open_with(&disk, Retentions::default()).0.note(RETENTION).cloned();
            let mut writer = open_with(&disk, Retentions { default, ..Retentions::default() }).0;
            writer.add(id(sequence), Record::new("t", TIME_MS, b"m"), now().at);
            if is_earlier_release {
                writer.carry_out(Task::Epoch(77), now().at);
                writer.set_note(RETENTION, noted.unwrap());
            }
        };
        let mark = || open_with(&disk, Retentions::default()).0.log().unaccounted();
        let usual = Retention::default().count;
        run(1, usual, false);
        assert!(mark().is_empty());
        run(2, 1, true);
        assert_eq!(mark().ids(), [id(2)]);
        run(3, usual, false);
        assert_eq!(mark().ids(), [id(2)]);
        run(4, 1, false);
        assert_eq!(mark().ids(), [id(4)]);
    }
}
