//! Stores previews, and lets each batch take effect as a whole.
//!
//! Two syncs commit a batch: first its entries, and then a note that lists their offsets. A start ignores
//! previews that the note doesn't list, so a crash leaves all of a batch or nothing.

use std::collections::VecDeque;
use std::{io, mem};

use bytes::Bytes;
use gossiper_core::{RumorId, StreamDigest};

use super::Writer;
use super::notes::NEWEST;
use crate::format::codec::{put_digest, take_digest};
use crate::format::fields::{Field, Malformed, Reader, put_list, put_with};
use crate::format::record::Record;
use crate::log::Entry;
use crate::log::index::previews::Preview;
use crate::model::id_set::IdSet;
use crate::model::numbers::{Offset, Position};
use crate::model::ranges::Ranges;
use crate::store::Store;

/// The note with the [`Committed`] previews. It goes with the last preview.
const PREVIEWS: &str = "previews";
const OFFSETS_TAG: u64 = 1;
const COVERAGE_TAG: u64 = 2;

/// A step in storing previews.
#[derive(Debug)]
pub enum Step {
    /// These changes belong to the open batch.
    Add(Vec<(RumorId, Record)>),
    /// The open batch is complete. With it, the keys reflect these messages.
    Commit(Vec<StreamDigest>),
    /// The open batch will never be complete.
    Abort,
    /// No member has the originals of the previews. Subscribers learn that the history before them is missing.
    Orphaned,
}

/// The previews that count after a restart.
#[derive(Debug, Default)]
pub(super) struct Committed {
    /// Ranges of offsets. They can have messages, too, but no preview of an aborted batch.
    pub(super) offsets: Ranges,
    pub(super) coverage: Vec<StreamDigest>,
}

/// The previews on their way to the keys.
///
/// A preview is first `open`, and then `complete` until the disk has it. Invariant: `offsets` has those that
/// are complete or in effect.
#[derive(Default)]
pub(super) struct Previews {
    open: Vec<Preview>,
    /// The size of the open batch, and its size when it last had no replaced values.
    open_bytes: usize,
    thinned_bytes: usize,
    /// The least memory that the open batch will add to the keys.
    new_key_bytes: u64,
    complete: Vec<Preview>,
    /// How many batches are complete, and what peers have vouched for with them.
    batches: u64,
    vouched: Vec<StreamDigest>,
    unwritten: VecDeque<Entry>,
    offsets: Ranges,
    /// No preview after this offset was aborted, so the last range can grow from there.
    extends_from: Option<Offset>,
}

impl Committed {
    pub(super) fn load(store: &Store) -> io::Result<Self> {
        let note = store.note(PREVIEWS).cloned().unwrap_or_default();
        Self::decode(Reader(note))
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    fn decode(mut note: Reader) -> Result<Self, Malformed> {
        let mut committed = Self::default();
        while !note.is_empty() {
            match note.field()? {
                Field::Bytes(OFFSETS_TAG, mut list) => {
                    while !list.is_empty() {
                        committed.offsets.add((list.number()?, list.number()?));
                    }
                }
                Field::Bytes(COVERAGE_TAG, digest) => committed.coverage = take_digest(digest)?,
                _ => {}
            }
        }
        Ok(committed)
    }

    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        put_list(
            &mut out,
            OFFSETS_TAG,
            self.offsets.0.iter().flat_map(|&range| <[u64; 2]>::from(range)),
        );
        put_with(&mut out, COVERAGE_TAG, |out| put_digest(out, &self.coverage));
        out.into()
    }
}

impl Writer {
    pub(crate) fn carry_out_preview(&mut self, step: Step) {
        if matches!(step, Step::Commit(_) | Step::Abort) {
            (self.previews.open_bytes, self.previews.thinned_bytes) = (0, 0);
            self.previews.new_key_bytes = 0;
        }
        match step {
            Step::Add(changes) => self.add_previews(changes),
            Step::Orphaned => self.report_orphans(),
            Step::Commit(coverage) => {
                let previews = &mut self.previews;
                if let (Some(first), Some(last)) = (previews.open.first(), previews.open.last()) {
                    let from = previews.extends_from.replace(last.offset).unwrap_or(first.offset);
                    previews.offsets.add((from.0, last.offset.0));
                }
                let open = mem::take(&mut previews.open);
                // A copy of a new node's first batch would add to its peak of memory.
                if previews.complete.is_empty() {
                    previews.complete = open;
                } else {
                    previews.complete.extend(open);
                }
                previews.vouched.extend(coverage);
                previews.batches += 1;
            }
            Step::Abort => {
                let open = mem::take(&mut self.previews.open);
                if let Some(first) = open.first() {
                    self.previews.unwritten.retain(|entry| entry.offset < first.offset);
                    self.previews.extends_from = None;
                    self.log.drop_previews(&open);
                }
            }
        }
    }

    fn add_previews(&mut self, mut changes: Vec<(RumorId, Record)>) {
        self.log.retain_uncovered(&mut changes);
        let mut entries = Vec::with_capacity(changes.len());
        for (id, record) in changes {
            let entry = Entry { offset: self.next_position().offset(), position: None, id, record };
            if let Some(preview) = Preview::of(&entry, self.previews.open.last()) {
                self.previews.open_bytes += preview.size();
                self.previews.open.push(preview);
                entries.push(entry);
            }
        }
        self.log.add_previews(&entries);
        let added = &self.previews.open[self.previews.open.len() - entries.len()..];
        self.previews.new_key_bytes += self.log.memory_of_new_keys(added);
        if self.store.is_some() {
            self.previews.unwritten.extend(entries);
        }
        if self.previews.open_bytes > 2 * self.previews.thinned_bytes {
            self.thin_previews();
        }
        self.log.expect_keys(self.previews.new_key_bytes);
    }

    /// The position up to which all entries have taken effect, if the log shows those up to `shown`.
    pub(super) fn in_effect_upto(&self, shown: Position) -> Position {
        let waiting = self.previews.complete.first().or(self.previews.open.first());
        waiting.map_or(shown, |first| first.offset.position().previous().min(shown))
    }

    /// Drops the replaced values of the open batch. It stays open for as long as the peer's keys change
    /// faster than they arrive, and must not grow with that time.
    fn thin_previews(&mut self) {
        let previews = &mut self.previews;
        let replaced = Preview::take_replaced(&mut previews.open);
        previews.open_bytes -= replaced.iter().map(Preview::size).sum::<usize>();
        previews.thinned_bytes = previews.open_bytes;
        // A key can have ended since its preview was counted.
        previews.new_key_bytes =
            previews.new_key_bytes.saturating_sub(self.log.memory_of_new_keys(&replaced));
        previews
            .unwritten
            .retain(|entry| replaced.binary_search_by_key(&entry.offset, |it| it.offset).is_err());
        self.log.drop_previews(&replaced);
    }

    /// Stores the previews, and shows the complete batches. Everything else must be synced. After a
    /// failure, the next call tries again.
    pub(super) fn write_previews(&mut self) -> io::Result<()> {
        self.store_previews()?;
        if self.previews.batches == 0 {
            return Ok(());
        }
        let after = self.reserve_positions(self.previews.complete.len());
        if let Some(store) = self.store.as_mut().filter(|_| !self.previews.complete.is_empty()) {
            let coverage =
                IdSet::from_iter(self.log.coverage().iter().chain(&self.previews.vouched));
            let committed =
                Committed { offsets: self.previews.offsets.clone(), coverage: coverage.digests() };
            store.set_note(PREVIEWS, committed.encode());
            store.sync()?;
        }
        let Previews { complete, vouched, batches, .. } = &mut self.previews;
        let (complete, vouched) = (mem::take(complete), mem::take(vouched));
        let are_any = !complete.is_empty();
        self.log.show_previews(complete, after, &vouched, mem::take(batches));
        if are_any {
            self.set_quota();
        }
        Ok(())
    }

    fn store_previews(&mut self) -> io::Result<()> {
        let unwritten = &mut self.previews.unwritten;
        let Some(store) = self.store.as_mut().filter(|_| !unwritten.is_empty()) else {
            return Ok(());
        };
        let mut places = Vec::with_capacity(unwritten.len());
        let appended = unwritten.iter().try_for_each(|entry| {
            places.push(entry.append_preview_to(store)?);
            Ok(())
        });
        if let Err(error) = store.sync() {
            self.forget(places);
            return Err(error);
        }
        if !places.is_empty() {
            self.volume.on_stored();
        }
        let offsets = unwritten.drain(..places.len()).map(|entry| entry.offset);
        let needless = self.log.locate(offsets.zip(places));
        self.forget(needless);
        appended
    }

    /// Returns the position after which so many are free. No entry has them, and earlier releases don't know
    /// the offsets of previews either, so a note keeps all of them from being used again.
    fn reserve_positions(&mut self, count: usize) -> Position {
        let after = self.newest;
        if count > 0 {
            self.newest = Position(after.0 + count as u64);
            self.set_number(NEWEST, self.newest.0);
        }
        after
    }

    /// After a restart: lets the committed previews take effect again, at new positions.
    pub(super) fn load_previews(&mut self, previews: Vec<Preview>, committed: Committed) {
        // Previews can be among the entries that damage has taken.
        let vouched = if self.damage().is_empty() { &committed.coverage[..] } else { &[] };
        let after = self.reserve_positions(previews.len());
        self.log.show_previews(previews, after, vouched, 0);
        self.previews.offsets = committed.offsets;
    }

    /// After a restart: covers the messages that are or were visible.
    pub(super) fn load_coverage(&mut self) {
        let mut visible = IdSet::from_iter(&self.order.held());
        let waiting = self.order.hidden().chain(self.staged.iter().map(|entry| entry.offset));
        for id in waiting.filter_map(|offset| self.log.id(offset)) {
            visible.remove(id);
        }
        for digest in visible.digests() {
            self.log.cover(&digest);
        }
    }

    /// Removes the note when no preview is left. A start then ignores those that are still on disk.
    pub(super) fn retire_previews(&mut self) {
        if !self.previews.offsets.0.is_empty() && self.log.preview_count() == 0 {
            (self.previews.offsets, self.previews.extends_from) = Default::default();
            self.set_note(PREVIEWS, Bytes::new());
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::log::index::changes::fixture::Fixture;
    use crate::model::retention::Retention;

    #[test]
    fn an_open_batch_stays_within_twice_its_keys() {
        let mut log = Fixture::new(Retention::default());
        for round in 10..40 {
            for key in ["a", "b", "c"] {
                log.preview(key, None, &round.to_string());
                assert!(log.log().preview_count() <= 6, "in round {round}");
            }
        }
        assert_eq!(log.log().key_count("t"), 0);
        log.commit_previews();
        for _ in 0..2 {
            for key in ["a", "b", "c"] {
                let (_, found) = log.log().value("t", key, log.now().at).unwrap();
                let stored = log.log().load(found).unwrap().unwrap();
                assert_eq!(Vec::<u8>::from(stored.record.payload()), b"39");
            }
            log.restart();
        }
    }
}
