//! Compaction: frees the space of entries that are no longer needed.
//!
//! Most files expire as a whole. If only a few entries of a file are still needed, they move to the
//! active segment.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;

use super::entry::{FileHeader, Shape, read_exact};
use super::scan::Scan;
use super::{Active, Count, FILES, Location, Sealed, Store, is_note, numbers};

/// So many files are kept for new entries instead of removed.
const SPARE_MAX: usize = 2;
/// Room for a file's header and trailer, and for notes that have grown.
const NOTES_GROW: u32 = 1 << 10;

impl Sealed {
    /// The room of the needed entries with their share of the index, which is nearly half for tiny ones.
    fn needed(&self) -> u64 {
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

    /// The file of which [`compact`](Self::compact) should give back the room, if any is worth it. On a full
    /// volume, files with less garbage are.
    pub fn surplus(&self, is_volume_full: bool) -> Option<u32> {
        let is_usable = |&(number, sealed): &(&u32, &Sealed)| {
            sealed.live == 0 || !sealed.is_stuck && !self.kept.contains(number)
        };
        let usable = || self.sealed.iter().filter(is_usable);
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
        let is_wasteful = waste > 0 && waste > 2 * u64::from(self.new_len());
        // Its entries must fit into the spare file.
        let is_urgent =
            is_volume_full && sealed.needed() < u64::from(sealed.len.min(self.file_bytes) / 2);
        if sealed.live == 0 || is_wasteful || is_urgent {
            return Some(number);
        }
        if !is_volume_full {
            return None;
        }
        // Values and small topics can fill most of each file. Then the garbage is spread over many.
        let room = self.room_for_moves();
        let movable = || usable().filter(|(_, it)| it.live + it.len.saturating_sub(it.end) <= room);
        let garbage: u64 = movable().map(|(_, sealed)| u64::from(sealed.count.garbage)).sum();
        let (&number, _) = movable().max_by_key(|(_, sealed)| sealed.count.garbage)?;
        (garbage >= u64::from(self.file_bytes / 2)).then_some(number)
    }

    /// How many bytes of entries and their index certainly fit without a new file. All notes may be written
    /// before them, and a spare file also begins with those.
    fn room_for_moves(&self) -> u32 {
        let notes = self.notes_len() + NOTES_GROW;
        let rest = self.active.as_ref().map_or(0, Active::rest);
        let spare = self.spare.front().map_or(0, |spare| spare.1.saturating_sub(notes));
        rest.max(spare).saturating_sub(notes)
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
        is_needed: &mut dyn FnMut(Location, u8, &[u8]) -> bool,
        moved: &mut dyn FnMut(Location, Option<Location>),
    ) -> io::Result<()> {
        let Some(&sealed) = self.sealed.get(&file) else { return Ok(()) };
        let needed = if sealed.live == 0 {
            Ok(Vec::new())
        } else {
            self.read_needed(file, sealed, is_needed)
        };
        let needed = needed.inspect_err(|_| {
            // Otherwise, it would be the next one again, and the others would never get their turn.
            self.sealed.entry(file).and_modify(|sealed| sealed.is_stuck = true);
        })?;
        let (mut whole, mut is_damaged) = (Vec::new(), false);
        for (location, shape, entry) in needed {
            match entry {
                Some(entry) => whole.push((location, shape, entry)),
                None => {
                    is_damaged = true;
                    moved(location, None);
                }
            }
        }
        if is_damaged {
            self.kept.insert(file);
            return self.sync();
        }
        let mut moves = Vec::new();
        if let Err(error) = self.copy(whole, &mut moves).and_then(|()| self.unlist(file, sealed)) {
            moves.into_iter().for_each(|(_, new)| self.forget(new));
            return Err(error);
        }
        moves.into_iter().for_each(|(old, new)| moved(old, Some(new)));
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
            return self.disk.sync_folder();
        }
        let number = self.next;
        self.next += 1;
        let is_reused = self.disk.reuse(file, number, len)?;
        let synced = self.disk.sync_folder();
        if is_reused {
            // Nothing may be written to a file that could get its old number back.
            match synced {
                Ok(()) => self.spare.push_back((number, len)),
                Err(_) => self.disk.remove(number)?,
            }
        }
        Ok(())
    }

    /// Copies entries to the active segment, and notes their old and their new locations.
    fn copy(
        &mut self,
        entries: Vec<(Location, Shape, Bytes)>,
        moves: &mut Vec<(Location, Location)>,
    ) -> io::Result<()> {
        for (location, shape, mut body) in entries {
            let head = body.split_to(shape.head.into());
            let shape = self.make_room(shape.kind, &head, &body)?;
            moves.push((location, self.stage(shape, &head, &body)));
        }
        Ok(())
    }

    /// Reads what is needed of a file. Damaged entries are `None`.
    fn read_needed(
        &self,
        file: u32,
        sealed: Sealed,
        is_needed: &mut dyn FnMut(Location, u8, &[u8]) -> bool,
    ) -> io::Result<Vec<(Location, Shape, Option<Bytes>)>> {
        let header = FileHeader::read(&*self.disk, file)?.ok_or(io::ErrorKind::InvalidData)?;
        let mut needed = Vec::new();
        let take = &mut |location, shape: Shape, head: &[u8]| {
            if !is_note(shape.kind) && is_needed(location, shape.kind, head) {
                needed.push((location, shape));
            }
        };
        let extent =
            Scan { disk: &*self.disk, header, len: sealed.len, promised: Some(sealed.end), take }
                .run()?;
        if !extent.damage.is_empty() {
            // Some entries behind the damage may still be whole.
            return Err(io::ErrorKind::InvalidData.into());
        }
        let read = |(location, shape)| match read_exact(&*self.disk, location) {
            Ok(entry) => Ok((location, shape, Some(entry))),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok((location, shape, None)),
            Err(error) => Err(error),
        };
        needed.into_iter().map(read).collect()
    }
}
