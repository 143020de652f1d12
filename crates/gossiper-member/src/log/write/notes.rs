//! The notes that the log keeps besides its entries.

use std::collections::BTreeSet;
use std::io;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use gossiper_core::{NodeId, RumorId};

use super::Writer;
use super::loss_notes::read_removals;
use crate::format::epochs::Epochs;
use crate::log::index::losses::gaps::Gaps;
use crate::log::{Expiry, Gap};
use crate::model::numbers::{Offset, Position};
use crate::model::random::Random;
use crate::model::ranges::Ranges;
use crate::model::time::LogTime;
use crate::store::Store;

/// The notes that say what this node holds or has held, the highest offset, and which messages are
/// hidden. They are written before a file is deleted, because they replace what it says.
const HELD: &str = "held";
pub(super) const NEWEST: &str = "newest";
const HIDDEN: &str = "hidden";
/// The note with the first position whose entry couldn't be written yet.
pub(super) const UNWRITTEN: &str = "unwritten";
/// The note with the time at which a full volume or full memory last forced messages out.
const EVICTED_AT: &str = "evicted at";
/// The note in which version 0.2 lists such messages.
const EVICTED_IN_0_2: &str = "evicted";
/// The note with the log's [gaps](crate::log::Gap).
const GAPS: &str = "gaps";
/// The note with the log's [`Epochs`].
pub(super) const EPOCHS: &str = "log";
/// The note with the damage that the last start has found in the store.
const DAMAGE: &str = "damage";
/// So many offsets are left out after damage, because lost messages may have had them. Otherwise,
/// subscribers could take new messages for those.
const OFFSETS_LOST: u64 = 1 << 32;
/// A billion messages per second would reach this position after a century.
const POSITION_MAX: u64 = 1 << 62;

impl Writer {
    /// The last value of a note.
    pub fn note(&self, name: &str) -> Option<&Bytes> {
        self.store.as_ref()?.note(name)
    }

    /// Keeps a small value under a name. It replaces the previous one. An empty value removes it.
    /// Without a folder, nothing is kept.
    pub fn set_note(&mut self, name: &str, value: Bytes) {
        if let Some(store) = &mut self.store {
            store.set_note(name, value);
        }
    }

    /// A note that is a number.
    pub fn number(&self, name: &str) -> io::Result<Option<u64>> {
        Ok(self.note(name).map(|note| note.clone().try_get_u64_le()).transpose()?)
    }

    /// Keeps a number under a name.
    pub fn set_number(&mut self, name: &str, number: u64) {
        self.set_note(name, Bytes::copy_from_slice(&number.to_le_bytes()));
    }

    pub(super) fn note_eviction(&mut self) {
        let now = self.log.sources().log_time();
        self.set_number(EVICTED_AT, now.0 as u64);
    }

    /// Whether a full volume or full memory has ever forced messages out.
    pub(super) fn has_evicted(&self) -> bool {
        self.note(EVICTED_AT).or(self.note(EVICTED_IN_0_2)).is_some()
    }

    /// When the node last removed messages for lack of room, by the log's clock.
    pub fn evicted_at(&mut self) -> io::Result<Option<LogTime>> {
        if self.note(EVICTED_IN_0_2).is_some() {
            self.note_eviction();
            self.set_note(EVICTED_IN_0_2, Bytes::new());
        }
        Ok(self.number(EVICTED_AT)?.map(|ms| LogTime(ms as i64)))
    }

    /// Tells the log which gaps have opened and closed.
    pub(super) fn note_gaps(&mut self) {
        let open = self.order.gaps(|stream| self.log.sources().previous(stream));
        let mut index = self.log.lock();
        index.losses.gaps.update(open, self.newest);
        let encode = |gap: &Gap| encode_id(gap.after, gap.closed_at.unwrap_or(Position::END));
        let note = index.losses.gaps.all().iter().flat_map(encode).collect();
        drop(index);
        self.set_note(GAPS, note);
    }

    /// Later positions belong to another epoch.
    pub(super) fn begin_epoch(&mut self, mut epochs: Epochs, number: u32) {
        epochs.begin(self.newest, number);
        let note = self.log.set_epochs(epochs).encode();
        let old = self.note(EPOCHS).cloned().unwrap_or_default();
        self.note_checked(&old, &note);
        self.note_retention(&old, &note);
        self.set_note(EPOCHS, note);
    }

    /// Returns when the notes are on disk.
    pub fn commit_notes(&mut self) -> io::Result<()> {
        if self.commit().is_err()
            && let Some(store) = &mut self.store
        {
            // Messages can wait until there is room, but the start can't.
            let synced = store.sync();
            synced.map_err(|error| self.explain(error))?;
        }
        Ok(())
    }

    /// After a restart: restores what only the notes say.
    pub(super) fn load_notes(&mut self, random: &mut Random) -> io::Result<()> {
        self.newest = self.log.end().1;
        let damage = self.damage().join("\n");
        let has_new_damage =
            !damage.is_empty() && self.note(DAMAGE).is_none_or(|known| *known != damage);
        if has_new_damage {
            // The previous note also has the lost messages, and peers would never send them again.
            self.set_note(HELD, self.order.encode(&BTreeSet::new()));
        } else if let Some(held) = self.note(HELD).cloned() {
            self.order.restore_held(held)?;
        }
        let gap = |(after, at)| Gap { after, closed_at: (at != Position::END).then_some(at) };
        let gaps = self.note(GAPS).map_or(Vec::new(), |gaps| decode_ids(gaps).map(gap).collect());
        for gap in gaps.iter().filter(|gap| gap.closed_at.is_none()) {
            self.order.restore_gap(gap.after);
        }
        self.log.lock().losses.gaps = Gaps::load(gaps);
        self.newest = self.newest.max(Position(self.number(NEWEST)?.unwrap_or(0)));
        self.load_losses()?;
        self.load_other_removals()?;
        if self.newest.0 > POSITION_MAX {
            return Err(impossible("its last position"));
        }
        if has_new_damage {
            self.newest.0 += OFFSETS_LOST;
        }
        let mut epochs = match self.note(EPOCHS) {
            Some(epochs) => {
                Epochs::decode(epochs.clone()).ok_or_else(|| impossible("its epochs"))?
            }
            None => Epochs::new(random.bits()),
        };
        if let Some(position) = self.number(UNWRITTEN)? {
            epochs.begin(self.newest.min(Position(position).previous()), random.bits());
        }
        self.begin_epoch(epochs, random.bits());
        self.set_note(UNWRITTEN, Bytes::new());
        if has_new_damage {
            self.miss();
        }
        self.set_note(DAMAGE, damage.into());
        self.log.set_newest(self.newest);
        self.log.add(&[], Position::END);
        Ok(())
    }

    /// Writes down what is otherwise only known from entries that are about to be deleted.
    pub(super) fn write_notes(&mut self) {
        self.note_held();
        self.set_number(NEWEST, self.newest.0);
        let hidden = self.order.hidden().chain(self.unstored().map(|(_, offset)| offset));
        self.set_note(HIDDEN, encode_hidden(self.newest.offset(), hidden.collect()));
        self.note_removals();
    }

    /// Writes down which messages peers needn't send again after a crash.
    pub(super) fn note_held(&mut self) {
        let unstored = self.unstored().map(|(id, _)| id).collect();
        self.set_note(HELD, self.order.encode(&unstored));
    }

    /// The messages whose entries wait for a write.
    fn unstored(&self) -> impl Iterator<Item = (RumorId, Offset)> {
        let dropped = self.unsynced.dropped.iter().map(|entry| (entry.id, entry.offset));
        dropped.chain(self.staged.iter().map(|entry| (entry.id, entry.offset)))
    }
}

/// The error for a note whose checksum is right, but that no node can have written.
fn impossible(what: &str) -> io::Error {
    let reason = format!(
        "the log has an impossible record of {what}: restore a backup, or start with an empty folder"
    );
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

pub(super) fn encode_id(id: RumorId, position: Position) -> impl Iterator<Item = u8> {
    [id.origin.0, id.incarnation, id.sequence, position.0].into_iter().flat_map(u64::to_le_bytes)
}

pub(super) fn decode_ids(bytes: &[u8]) -> impl Iterator<Item = (RumorId, Position)> {
    bytes.as_chunks::<32>().0.iter().map(|numbers| {
        let mut numbers = &numbers[..];
        let [origin, incarnation, sequence, position] = [(); 4].map(|()| numbers.get_u64_le());
        (RumorId { origin: NodeId(origin), incarnation, sequence }, Position(position))
    })
}

/// Encodes the offsets of the hidden messages as closed ranges. `newest` comes first, and says up to
/// where the list is complete.
fn encode_hidden(newest: Offset, offsets: BTreeSet<Offset>) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_u64_le(newest.0);
    for run in Vec::from_iter(offsets).chunk_by(|offset, next| offset.0 + 1 == next.0) {
        bytes.put_u64_le(run[0].0);
        bytes.put_u64_le(run[run.len() - 1].0);
    }
    bytes.freeze()
}

fn decode_hidden(mut bytes: Bytes) -> io::Result<(Offset, Ranges)> {
    let (newest, mut offsets) = (Offset(bytes.try_get_u64_le()?), Ranges::default());
    while !bytes.is_empty() {
        offsets.add((bytes.try_get_u64_le()?, bytes.try_get_u64_le()?));
    }
    Ok((newest, offsets))
}

/// Which entries the notes replace.
pub(super) fn expiry(store: &Store) -> io::Result<Expiry> {
    let hidden = store.note(HIDDEN).cloned().map(decode_hidden).transpose()?;
    let mut expiry = Expiry { hidden, ..Expiry::default() };
    read_removals(store, &mut expiry)?;
    Ok(expiry)
}
