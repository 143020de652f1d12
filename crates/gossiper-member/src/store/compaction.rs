//! Compaction: frees the space of entries that are no longer needed.
//!
//! Most files expire as a whole. If only a few entries of a file are still needed, they move to the
//! active segment. That happens in steps, so that new entries don't wait for all of it. Until the file is
//! deleted, a start finds each moved entry twice, and the later one counts.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;

use super::entry::{Shape, read_exact};
use super::listing::Listing;
use super::{Active, Count, FILES, Location, Sealed, Store, numbers};

/// So many files are kept for new entries instead of removed.
const SPARE_MAX: usize = 2;
/// Room for a file's header and trailer, and for notes that have grown.
const NOTES_GROW: u32 = 1 << 10;
/// A step moves about this part of a segment's bytes. With the usual size, that takes a few milliseconds.
const STEPS_PER_FILE: u32 = 32;
/// Looking at an entry takes about as long as moving this many bytes, and reading it as long as the second.
const LOOK_BYTES: u64 = 64;
const READ_BYTES: u64 = 512;

/// Says whether the entry with this location, kind, and head is still needed.
pub type IsNeeded<'a> = &'a mut dyn FnMut(Location, u8, &[u8]) -> Keep;
/// Learns the old and the new location of an entry. A damaged one has no new location.
pub type Moved<'a> = &'a mut dyn FnMut(Location, Option<Location>);

/// How much of an entry compaction keeps.
#[derive(Debug)]
pub enum Keep {
    /// It is garbage.
    Nothing,
    /// It moves as it is.
    All,
    /// An entry with this head and without a body takes its place. The old entry isn't read.
    Head(Bytes),
}

impl From<bool> for Keep {
    fn from(is_needed: bool) -> Self {
        if is_needed { Self::All } else { Self::Nothing }
    }
}

/// An entry with its head and its body.
type Whole = (Location, Shape, Bytes);

impl Sealed {
    /// Whether it can be deleted without moving any entry.
    fn is_vacant(&self) -> bool {
        self.live == 0 || self.moved_upto == self.end
    }

    /// The room of the needed entries with their share of the index, which is nearly half for tiny ones.
    pub(super) fn needed(&self) -> u64 {
        let index = u64::from(self.len.saturating_sub(self.end));
        let Count { all, forgotten, .. } = self.count;
        u64::from(self.live)
            + index * u64::from(all.saturating_sub(forgotten)) / u64::from(all.max(1))
    }
}

impl Store {
    /// Whether there is so much in sealed segments that giving back their room can help.
    pub fn can_shrink(&self) -> bool {
        let bytes: u64 = self.sealed.values().map(|sealed| u64::from(sealed.len)).sum();
        bytes > 2 * u64::from(self.file_bytes)
    }

    /// These files are never [surplus](Self::surplus), because they have damaged entries that are needed.
    pub fn keep_files(&mut self, files: BTreeSet<u32>) {
        self.kept = files;
    }

    /// Segments are also [surplus](Self::surplus) while they have more than so many forgotten entries together.
    pub fn limit_forgotten(&mut self, count: u64) {
        self.forgotten_max = Some(count);
    }

    /// This segment stays until the next start, unless all its entries are forgotten or it is [overdue](Self::overdue).
    pub fn set_stuck(&mut self, file: u32) {
        self.sealed.entry(file).and_modify(|sealed| sealed.is_stuck = true);
    }

    /// The file of which [`compact`](Self::compact) should give back the room, if any is worth it. On a full
    /// volume, files with less garbage are.
    pub fn surplus(&self, is_volume_full: bool) -> Option<u32> {
        let is_usable = |&(number, sealed): &(&u32, &Sealed)| {
            sealed.is_vacant() || !sealed.is_stuck && !self.kept.contains(number)
        };
        let usable = || self.sealed.iter().filter(is_usable);
        let free = if is_volume_full { self.room_for_moves() } else { u32::MAX };
        let fits = |it: &Sealed| it.live + it.len.saturating_sub(it.end) <= free;
        // The moved entries of a file have taken the space that it must give back.
        let is_begun = |it: &Sealed| it.moved_upto > 0 && fits(it);
        let vacant = usable().filter(|(_, it)| it.is_vacant()).max_by_key(|(_, it)| it.len);
        if let Some((&number, _)) = vacant.or_else(|| usable().find(|(_, it)| is_begun(it))) {
            return Some(number);
        }
        // A small file counts for more than it has, so that many restarts don't leave many files.
        let cost = |sealed: &Sealed| u64::from(sealed.len.max(self.file_bytes / 4));
        let (&number, sealed) = match is_volume_full {
            true => usable().min_by_key(|(_, sealed)| (sealed.live, Reverse(sealed.len)))?,
            false => usable().min_by_key(|(_, sealed)| (sealed.needed() << 32) / cost(sealed))?,
        };
        // Most files soon expire as a whole, so some waste costs less than moving entries.
        let live: u64 = usable().map(|(_, sealed)| sealed.needed()).sum();
        let room: u64 = usable().map(|(_, sealed)| cost(sealed)).sum();
        let waste = room.saturating_sub(live + live / 2);
        let is_wasteful = waste > 0 && waste > 2 * self.usual_len();
        // Its entries must fit into the spare file.
        let is_urgent =
            is_volume_full && sealed.needed() < u64::from(sealed.len.min(self.file_bytes) / 2);
        if is_wasteful || is_urgent {
            return Some(number);
        }
        if !is_volume_full {
            // Among large entries, millions of tiny ones are little waste on disk.
            let forgotten: u64 = usable().map(|(_, it)| u64::from(it.count.forgotten)).sum();
            let (&number, _) = usable().max_by_key(|(_, it)| it.count.forgotten)?;
            return (forgotten > self.forgotten_max?).then_some(number);
        }
        // Values and small topics can fill most of each file. Then the garbage is spread over many.
        let movable = || usable().filter(|(_, it)| fits(it));
        let garbage: u64 = movable().map(|(_, sealed)| u64::from(sealed.count.garbage)).sum();
        let (&number, _) = movable().max_by_key(|(_, sealed)| sealed.count.garbage)?;
        (garbage >= u64::from(self.file_bytes / 2)).then_some(number)
    }

    /// How many bytes of entries and their index certainly fit without a new file. All notes may be written
    /// before them, and a spare file also begins with those.
    fn room_for_moves(&self) -> u32 {
        let notes = self.room_for_notes();
        let rest = self.active.as_ref().map_or(0, Active::rest);
        let spare = self.spare.front().map_or(0, |spare| spare.1.saturating_sub(notes));
        rest.max(spare).saturating_sub(notes)
    }

    /// Deleting any file takes this much room, because all notes may have changed.
    fn room_for_notes(&self) -> u32 {
        self.notes_len().saturating_add(NOTES_GROW)
    }

    /// Whether the active segment takes these entries and a new list of files.
    fn takes_all(&self, entries: &[Whole]) -> bool {
        let sizes = entries.iter().map(|(_, it, _)| u64::from(it.size() + it.index_size()));
        let list = self.note(FILES).map_or(0, Bytes::len) as u64 + u64::from(NOTES_GROW);
        self.active.as_ref().is_some_and(|it| sizes.sum::<u64>() + list <= it.rest().into())
    }

    /// How many [steps](Self::move_some) keep pace with so many new entries and their bytes. A segment that is
    /// worth compacting is at least a third garbage, so each new entry can make two others move.
    pub fn steps_for(&self, entries: usize, bytes: usize) -> u64 {
        2 * (entries as u64 * (LOOK_BYTES + READ_BYTES) + bytes as u64) / self.step_bytes()
    }

    fn step_bytes(&self) -> u64 {
        self.file_bytes.div_ceil(STEPS_PER_FILE).into()
    }

    /// Takes a step toward [`compact`](Self::compact), which then has less to move. Returns false, and does
    /// nothing, if nothing is left to move. The arguments and the errors are the same.
    pub fn move_some(
        &mut self,
        file: u32,
        is_needed: IsNeeded<'_>,
        moved: Moved<'_>,
    ) -> io::Result<bool> {
        if self.sealed.get(&file).is_none_or(Sealed::is_vacant) {
            return Ok(false);
        }
        let bytes = self.step_bytes();
        let Some((entries, rest)) = self.read_needed(file, bytes, is_needed, moved)? else {
            return self.sync().map(|()| true);
        };
        let moves = self.copy(entries, self.room_for_notes(), Self::sync)?;
        for (old, new) in moves {
            self.forget(old);
            moved(old, Some(new));
        }
        let sealed = self.sealed.get_mut(&file).expect("only compaction removes segments");
        sealed.moved_upto = rest.next_start().unwrap_or(sealed.end);
        self.listing = Some(rest);
        Ok(true)
    }

    /// Whether a sealed segment with this number exists.
    pub(crate) fn has_file(&self, file: u32) -> bool {
        self.sealed.contains_key(&file)
    }

    /// Frees the space of a segment. Entries that are still needed move to the active segment:
    /// `is_needed` says so for each entry, and `moved` learns the old and the new location when the new
    /// one lasts. If any of them is damaged, `moved` only learns of those, without a new location, and the
    /// file stays. So it does after an error.
    ///
    /// This also makes everything else last, like [`sync`](Self::sync), and with the same errors.
    pub fn compact(
        &mut self,
        file: u32,
        is_needed: IsNeeded<'_>,
        moved: Moved<'_>,
    ) -> io::Result<()> {
        let Some(&sealed) = self.sealed.get(&file) else { return Ok(()) };
        let entries = if sealed.is_vacant() {
            Vec::new()
        } else if let Some((entries, _)) = self.read_needed(file, u64::MAX, is_needed, moved)? {
            entries
        } else {
            return self.sync();
        };
        self.listing = None;
        // The reserve exists so that a segment can be deleted. If all entries fit, that deletion follows at once, so they may use it.
        let kept = if self.takes_all(&entries) { 0 } else { self.room_for_notes() };
        for (old, new) in self.copy(entries, kept, |store| store.unlist(file, sealed))? {
            moved(old, Some(new));
        }
        let [first, end] = [0, u32::MAX].map(|start| Location { file, start, len: 0 });
        for location in Vec::from_iter(self.trimmed.range(first..end).map(|(&it, _)| it)) {
            self.trimmed.remove(&location);
        }
        if sealed.len == 0 {
            // It was missing at the start.
            return Ok(());
        }
        // Everything has moved, so after an error here, the next start only finds the file again.
        self.recycle(file, sealed.len)
    }

    /// Makes everything last, and that a file is no longer needed.
    fn unlist(&mut self, file: u32, sealed: Sealed) -> io::Result<()> {
        // If a new file begins now, its list must be without this one, too.
        self.sealed.remove(&file);
        // It may be the only one with the latest notes.
        self.owes_notes |= self.active.is_none();
        self.set_note(FILES, numbers(self.sealed.keys()));
        self.sync().inspect_err(|_| _ = self.sealed.insert(file, sealed))
    }

    /// Keeps a file for new entries, or removes it.
    fn recycle(&mut self, file: u32, old_len: u32) -> io::Result<()> {
        let len = self.new_len();
        if self.spare.len() >= SPARE_MAX || !(len / 2..=len).contains(&old_len) {
            self.disk.remove(file)?;
            return self.sync_folder();
        }
        let number = self.next;
        self.next += 1;
        self.purges.on_reused(file, number);
        let is_reused = self.disk.reuse(file, number, len)?;
        let synced = self.sync_folder();
        if is_reused {
            // Nothing may be written to a file that could get its old number back.
            match synced {
                Ok(()) => self.spare.push_back((number, len)),
                Err(_) => self.disk.remove(number)?,
            }
        }
        Ok(())
    }

    /// Copies entries to the active segment, where `sync` makes them last. Returns their old and their new
    /// locations. After an error, the copies don't count. Without a spare segment, the copies leave a reserve of `kept` bytes.
    fn copy(
        &mut self,
        entries: Vec<Whole>,
        kept: u32,
        sync: impl FnOnce(&mut Self) -> io::Result<()>,
    ) -> io::Result<Vec<(Location, Location)>> {
        let mut moves = Vec::new();
        let staged = entries.into_iter().try_for_each(|(location, shape, mut body)| {
            let head = body.split_to(shape.head.into());
            let rest = if self.spare.is_empty() { kept } else { 0 };
            let shape = self.make_room_leaving(rest, shape.kind, &head, &body)?;
            moves.push((location, self.stage(shape, &head, &body)));
            Ok(())
        });
        if let Err(error) = staged.and_then(|()| sync(self)) {
            for (_, new) in moves {
                self.forget(new);
            }
            return Err(error);
        }
        Ok(moves)
    }

    /// Reads the next needed entries of a sealed segment, about so many bytes of them. Also returns the rest
    /// of the segment. If any are damaged, it tells `moved`, keeps the segment, and returns `None`.
    fn read_needed(
        &mut self,
        file: u32,
        bytes: u64,
        is_needed: IsNeeded<'_>,
        moved: Moved<'_>,
    ) -> io::Result<Option<(Vec<Whole>, Listing)>> {
        let listing = self.listing.take().filter(|listing| listing.file == file);
        let (disk, sealed) = (&*self.disk, self.sealed.get_mut(&file).expect("it is sealed"));
        let (mut whole, mut damaged) = (Vec::new(), Vec::new());
        let read = || {
            let mut listing = listing.map_or_else(|| Listing::read(disk, file, *sealed), Ok)?;
            let mut spent = 0;
            while spent < bytes
                && let Some((location, shape, head)) = listing.next()
            {
                spent += LOOK_BYTES;
                match is_needed(location, shape.kind, &head) {
                    Keep::Nothing => continue,
                    Keep::All => {}
                    Keep::Head(head) => {
                        let shape = Shape::new(shape.kind, &head, &[]);
                        spent += head.len() as u64;
                        whole.push((location, shape.ok_or(io::ErrorKind::FileTooLarge)?, head));
                        continue;
                    }
                }
                spent += READ_BYTES + u64::from(location.len);
                match read_exact(disk, location) {
                    Ok(entry) => whole.push((location, shape, entry)),
                    Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                        damaged.push(location);
                    }
                    Err(error) => return Err(error),
                }
            }
            Ok(listing)
        };
        // Otherwise, it would be the next one again, and the others would never get their turn.
        let rest = read().inspect_err(|_| sealed.is_stuck = true)?;
        if damaged.is_empty() {
            return Ok(Some((whole, rest)));
        }
        for location in damaged {
            moved(location, None);
        }
        self.kept.insert(file);
        Ok(None)
    }
}
