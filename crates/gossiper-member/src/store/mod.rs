//! An append-only store of entries, in numbered files called segments.
//!
//! Each entry has a head, which comes back at startup, and a body, which is read on demand. The store
//! doesn't interpret either. Beside the entries, it keeps *notes*: small metadata records under a name.
//! There are no threads and no clock.

use std::collections::{BTreeMap, BTreeSet, VecDeque, btree_map};
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{mem, thread};

use bytes::Bytes;

mod compaction;
mod disk;
mod entry;
pub mod faulty;
mod listing;
mod load;
mod purge;
mod scan;
mod segment;

pub use compaction::{IsNeeded, Keep, Moved};
pub use disk::{Disk, Read};
use entry::{
    ENTRY_HEADER, FILE_HEADER, FileHeader, INDEX_HEADER, Shape, TRAILER, checksum, put_trailer,
};
pub use entry::{Span, read};
use listing::Listing;
pub use purge::{IsTransient, PURGED_AFTER};
pub use scan::{end_of, is_in_use, note_in};
use segment::{Active, Count, Sealed};

/// The kind of notes. The store's users have the kinds from 16. A reader skips unknown kinds below
/// [`MUST_KNOW`], and refuses the others.
const NOTE: u8 = 1;
/// Follows the notes at the beginning of a file. Earlier notes that aren't among them are removed.
const ALL_NOTES: u8 = 2;
/// Version 0.2 also refuses 128, which is known now.
const MUST_KNOW: u8 = 129;
/// The note with the numbers of all sealed segments, so that the next start notices if one is gone.
/// Each file begins with it, and before a file is removed, it is written again.
const FILES: &str = "files";
/// The usual size of the entries in a file, in bytes.
pub const FILE_BYTES: u32 = 16 << 20;
/// Shorter bodies are copied, because every part that is written separately costs time, too.
const COPIED_MAX: usize = 2 << 10;

/// Where an entry is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Location {
    /// The number of its segment.
    pub file: u32,
    /// Its first byte in that file.
    pub start: u32,
    /// Its size, including the header.
    pub len: u32,
}

impl Location {
    /// Whether it is cheaper to read both entries and the bytes between them than to read twice.
    pub fn is_just_before(self, next: Self) -> bool {
        self.file == next.file
            && next.start.checked_sub(self.start + self.len).is_some_and(|gap| gap <= 512)
    }

    /// How many bytes the head and the body have.
    pub fn content_len(self) -> u32 {
        self.len.saturating_sub(ENTRY_HEADER)
    }
}

/// Bytes that aren't written yet.
#[derive(Debug, Default)]
struct Pending {
    bytes: Vec<u8>,
    /// Long bodies aren't copied. Each comes after so many of the other bytes.
    long: Vec<(usize, Bytes)>,
}

/// The segments of a folder.
///
/// The store appends to one active segment, and seals it when it is full. Its user
/// [forgets](Self::forget) entries that it no longer needs, and [compaction](Self::compact) frees their space.
///
/// # Invariants
///
/// - After a power failure, the folder has every entry up to the last successful [`sync`](Self::sync), and
///   perhaps some of the following ones, in order.
/// - A segment is never written after one of its writes or syncs has failed.
/// - Each segment begins with all notes, so no note keeps an old segment alive.
/// - Entries are refused unless there is a spare segment, or they may [borrow](Self::lend_reserve) a part of the last
///   one. So compaction works on a full volume.
pub struct Store {
    disk: Box<dyn Disk + Send>,
    /// A random number, so that each start has other checksums.
    seed: u32,
    file_bytes: u32,
    sealed: BTreeMap<u32, Sealed>,
    active: Option<Active>,
    /// The next files and their lengths. While there is none, only housekeeping may write.
    spare: VecDeque<(u32, u32)>,
    /// See [`lend_reserve`](Self::lend_reserve).
    lends_reserve: bool,
    /// The number of the next new file.
    next: u32,
    /// The last sealed segment, and where its entries end.
    previous: (u32, u32),
    pending: Pending,
    purges: purge::Purges,
    notes: BTreeMap<String, Bytes>,
    /// Whether some notes aren't written. The next file has them, because it begins with all notes.
    owes_notes: bool,
    /// Why entries since the last sync are lost.
    failure: Option<io::Error>,
    /// Descriptions of files that have lost something.
    damage: Vec<String>,
    /// See [`keep_files`](Self::keep_files).
    kept: BTreeSet<u32>,
    /// See [`limit_forgotten`](Self::limit_forgotten).
    forgotten_max: Option<u64>,
    /// The rest of the segment whose entries are moving. Without it, the next step reads it again.
    listing: Option<Listing>,
    /// How many bytes each [trimmed](Self::trim) entry no longer needs.
    trimmed: BTreeMap<Location, u32>,
    /// See [`sync_count`](Self::sync_count).
    sync_count: Arc<AtomicU64>,
}

impl Store {
    /// Opens a folder. Hands over the location, the kind, and the head of all entries except notes, in
    /// the order in which they were written. `seed` is a random number. New files have `file_bytes`
    /// for entries, and no entry can be larger.
    pub fn open(
        disk: Box<dyn Disk + Send>,
        seed: u32,
        file_bytes: u32,
        entry: &mut dyn FnMut(Location, u8, &[u8]),
    ) -> io::Result<Self> {
        let mut store = Self {
            disk,
            seed,
            file_bytes,
            sealed: BTreeMap::new(),
            active: None,
            spare: VecDeque::new(),
            lends_reserve: false,
            next: 1,
            previous: (0, 0),
            pending: Pending::default(),
            purges: purge::Purges::default(),
            notes: BTreeMap::new(),
            owes_notes: false,
            failure: None,
            damage: Vec::new(),
            kept: BTreeSet::new(),
            forgotten_max: None,
            listing: None,
            trimmed: BTreeMap::new(),
            sync_count: Arc::default(),
        };
        store.load(entry)?;
        Ok(store)
    }

    /// For readers of the entries.
    pub fn reader(&self) -> Arc<dyn Read + Send + Sync> {
        self.disk.reader()
    }

    /// Counts the syncs that the disk has completed. One call of the store can take many, and the count tells another
    /// thread whether that call is slow or hangs.
    pub fn sync_count(&self) -> Arc<AtomicU64> {
        self.sync_count.clone()
    }

    fn sync_file(&mut self, file: u32) -> io::Result<()> {
        self.disk.sync(file).inspect(|()| _ = self.sync_count.fetch_add(1, Ordering::Relaxed))
    }

    fn sync_folder(&mut self) -> io::Result<()> {
        self.disk.sync_folder().inspect(|()| _ = self.sync_count.fetch_add(1, Ordering::Relaxed))
    }

    /// Whether a backup has the same files. Then removing entries gives back no room.
    pub fn has_backup(&self) -> bool {
        self.disk.has_backup()
    }

    /// How many more bytes the volume has room for, if it says so.
    pub fn free_bytes(&self) -> Option<u64> {
        self.disk.free_bytes()
    }

    /// How many bytes all files take, including the spare ones.
    pub fn used_bytes(&self) -> u64 {
        let complete = self.sealed.values().map(|sealed| sealed.len);
        let others = self.active.iter().map(|it| it.len).chain(self.spare.iter().map(|it| it.1));
        complete.chain(others).map(u64::from).sum()
    }

    /// The number of the next file. It rises whenever the store allocates space.
    pub fn next_file(&self) -> u32 {
        self.next
    }

    /// The usual size of the entries in a file.
    pub fn file_bytes(&self) -> u32 {
        self.file_bytes
    }

    /// Sentences about the damage that the start has found.
    pub fn damage(&self) -> &[String] {
        &self.damage
    }

    /// Adds an entry. It lasts after the next [`sync`](Self::sync). After an error, it isn't there,
    /// and the next sync says whether the others are.
    pub fn append(&mut self, kind: u8, head: &[u8], body: &Bytes) -> io::Result<Location> {
        // Earlier entries are lost, and the caller has yet to hear of that. This one must not last without them.
        if let Some(error) = &self.failure {
            return Err(io::Error::new(error.kind(), error.to_string()));
        }
        // If there is no spare file, the rest of this one belongs to housekeeping. So it must not end
        // for an entry that is refused.
        let borrows = self.lends_reserve && self.can_lend(2 * head.len() + body.len());
        let reserve = |store: &mut Self| if borrows { Ok(()) } else { store.reserve(0) };
        reserve(self)?;
        let shape = self.make_room(kind, head, body)?;
        reserve(self)?;
        Ok(self.stage(shape, head, body))
    }

    /// While this is set, entries need no spare segment, if they leave a quarter of the active one to housekeeping.
    pub fn lend_reserve(&mut self, lends: bool) {
        self.lends_reserve = lends;
    }

    fn can_lend(&self, bytes: usize) -> bool {
        let kept = (self.file_bytes / 4) as usize + self.notes_len() as usize;
        self.active.as_ref().is_some_and(|active| active.rest() as usize >= kept + bytes)
    }

    /// Keeps a value under a name. An empty one removes it. Like an entry, it lasts after the next
    /// successful sync, but it needn't be set again after a failed one. It also gets the room that is
    /// reserved for housekeeping.
    pub fn set_note(&mut self, name: &str, value: Bytes) {
        if self.is_note_set_to(name, &value) {
            return;
        }
        self.notes.insert(name.into(), value.clone());
        if self.owes_notes && self.active.is_none() {
            // The next sync tries to begin a file. Trying for each note would take quadratic time.
            return;
        }
        match self.make_room(NOTE, name.as_bytes(), &value) {
            // A new segment begins with a newer list of files, which also has the segment that has just ended.
            Ok(_) if !self.is_note_set_to(name, &value) => {}
            Ok(shape) => _ = self.stage(shape, name.as_bytes(), &value),
            Err(_) => self.owes_notes = true,
        }
    }

    fn is_note_set_to(&self, name: &str, value: &[u8]) -> bool {
        self.note(name).map_or(&[][..], |current| current) == value
    }

    /// The value of a note.
    pub fn note(&self, name: &str) -> Option<&Bytes> {
        self.notes.get(name).filter(|value| !value.is_empty())
    }

    /// All notes that were set, by name.
    pub fn notes(&self) -> impl Iterator<Item = (&str, &Bytes)> {
        let notes = self.notes.iter().filter(|(name, value)| !value.is_empty() && *name != FILES);
        notes.map(|(name, value)| (name.as_str(), value))
    }

    /// Makes everything last that was added. After an error, all entries since the last successful
    /// sync must be added again, and their earlier locations forgotten, unless they [have lasted](Self::has_lasted).
    pub fn sync(&mut self) -> io::Result<()> {
        if let Some(error) = self.failure.take() {
            return Err(error);
        }
        self.persist().inspect_err(|_| self.give_up())
    }

    /// After a failed sync: whether an entry has lasted anyway, because its segment was sealed before the failure.
    pub fn has_lasted(&self, location: Location) -> bool {
        self.sealed.get(&location.file).is_some_and(|sealed| location.start < sealed.end)
    }

    /// Like [`sync`](Self::sync), but the entries only outlast the process, not a power failure.
    pub fn flush(&mut self) -> io::Result<()> {
        if self.failure.is_some() || self.owes_notes {
            return self.sync();
        }
        self.write().inspect_err(|_| self.give_up())
    }

    /// Notes that the last entries are synced, if they are. Otherwise, only the next entry would say so, and
    /// after a crash, damage to them would look like an interrupted write.
    pub fn mark_synced(&mut self) {
        let needed = Shape::SYNCED.size() + Shape::SYNCED.index_size() + TRAILER;
        if let Some(active) = &self.active
            && active.has_unmarked
            && active.synced == active.end
            && active.rest() >= needed
        {
            self.stage(Shape::SYNCED, &[], &Bytes::new());
        }
    }

    /// This entry is no longer needed.
    pub fn forget(&mut self, location: Location) {
        let trimmed = self.trimmed.remove(&location).unwrap_or(0);
        self.count_garbage(location, location.len - trimmed, 1);
    }

    /// So many bytes of this entry are no longer needed, because compaction will [keep only a head](Keep::Head).
    pub fn trim(&mut self, location: Location, bytes: u32) {
        debug_assert!(bytes < location.len);
        if let btree_map::Entry::Vacant(entry) = self.trimmed.entry(location) {
            entry.insert(bytes);
            self.count_garbage(location, bytes, 0);
        }
    }

    fn count_garbage(&mut self, location: Location, bytes: u32, entries: u32) {
        if let Some(active) = self.active.as_mut().filter(|active| active.number == location.file) {
            active.live -= bytes;
            active.count.forget(bytes, entries);
            if location.start < active.synced {
                active.live_synced -= bytes;
            }
        } else if let Some(sealed) = self.sealed.get_mut(&location.file)
            // Otherwise, it was lost.
            && location.start < sealed.end
        {
            sealed.live -= bytes;
            sealed.count.forget(bytes, entries);
        }
    }

    /// Makes sure that there is a spare file of at least this length.
    fn reserve(&mut self, len: u32) -> io::Result<()> {
        if self.spare.front().is_some_and(|spare| spare.1 >= len) {
            return Ok(());
        }
        let (number, mut created) = (self.next, self.new_len().max(len));
        // Complete files are a little shorter than new ones. Deleting one must make room for a spare.
        let least = if len == 0 { created - created / 8 } else { len };
        while let Err(error) = self.disk.create(number, created) {
            if created <= least {
                return Err(error);
            }
            // A shorter one may fit. If it only had room for one note, deleting a file would take a new one.
            created = least.max(created / 2);
        }
        self.next += 1;
        // Nothing may be written to a file that could vanish.
        self.sync_folder().inspect_err(|_| _ = self.disk.remove(number))?;
        // Until now, housekeeping could have needed the others. They must all go, because files are
        // used in the order of their numbers.
        let too_short = mem::replace(&mut self.spare, VecDeque::from([(number, created)]));
        too_short.into_iter().try_for_each(|(number, _)| self.disk.remove(number))
    }

    /// The length of a new file, which begins with all notes.
    ///
    /// Large notes make it longer. Otherwise, it would count as wasteful at once, and entries would move
    /// forever. Either of two lengths prevents that, and the shorter one counts: the notes take only a fifth,
    /// or all needed entries fit, even if each note is written once more.
    fn new_len(&self) -> u32 {
        let notes = u64::from(self.notes_len());
        let in_active = self.active.as_ref().map_or(0, |it| it.live as usize + it.index.len());
        let needed = self.sealed.values().map(Sealed::needed).sum::<u64>() + in_active as u64;
        let for_notes = (5 * notes).min(2 * notes + needed);
        u32::try_from(self.usual_len().max(for_notes)).unwrap_or(u32::MAX)
    }

    /// The length of a file with all notes and the usual size of entries.
    fn usual_len(&self) -> u64 {
        u64::from(self.file_bytes) + u64::from(self.notes_len())
    }

    fn notes_len(&self) -> u32 {
        let shapes = self.notes.iter().filter_map(|(name, value)| note_shape(name, value));
        shapes.fold(0, |sum, shape| sum.saturating_add(shape.size() + shape.index_size()))
    }

    /// Makes sure that the active segment has room for an entry and its part of the index.
    fn make_room(&mut self, kind: u8, head: &[u8], body: &[u8]) -> io::Result<Shape> {
        self.make_room_leaving(0, kind, head, body)
    }

    /// The same, so that at least `rest` bytes of the segment are left after the entry.
    fn make_room_leaving(
        &mut self,
        rest: u32,
        kind: u8,
        head: &[u8],
        body: &[u8],
    ) -> io::Result<Shape> {
        let shape = Shape::new(kind, head, body).ok_or(io::ErrorKind::FileTooLarge)?;
        let needed = [shape, Shape::SYNCED].map(|shape| shape.size() + shape.index_size());
        let needed = (needed.iter().sum::<u32>() + TRAILER).saturating_add(rest);
        if self.active.as_ref().is_some_and(|active| active.rest() < needed) {
            if rest > 0 {
                // Sealing gives the rest back to the volume, where another program can take it.
                self.reserve(self.len_for(needed))?;
            }
            self.end_active()?;
        }
        if self.active.is_none() {
            self.begin(needed)?;
        }
        if self.active.as_ref().is_some_and(|active| active.synced == active.end) {
            self.stage(Shape::SYNCED, &[], &Bytes::new());
        }
        Ok(shape)
    }

    /// Seals the active segment. After an error, the next sync fails, too.
    fn end_active(&mut self) -> io::Result<()> {
        self.seal().inspect_err(|error| {
            self.failure = Some(io::Error::new(error.kind(), error.to_string()));
            self.give_up();
        })
    }

    fn stage(&mut self, shape: Shape, head: &[u8], body: &Bytes) -> Location {
        let active = self.active.as_mut().expect("there is a active file");
        let (start, content) = (active.end, shape.encode_with_check(head));

        let Pending { bytes, long } = &mut self.pending;
        let at = bytes.len();
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&content);
        bytes.extend_from_slice(head);
        let (copied, rest) = body.split_at(if body.len() > COPIED_MAX { 0 } else { body.len() });
        bytes.extend_from_slice(copied);
        if !rest.is_empty() {
            long.push((bytes.len(), body.clone()));
        }
        let sum = checksum(active.salt, start, [&bytes[at + 4..], rest]);
        bytes[at..at + 4].copy_from_slice(&sum.to_le_bytes());
        active.reserve_index();
        active.index.extend_from_slice(&content);
        active.index.extend_from_slice(head);
        active.end += shape.size();
        if !is_note(shape.kind) {
            active.live += shape.size();
            active.count.all += 1;
            self.purges.on_staged(active.number, shape.kind, head);
            active.has_unmarked = true;
        } else if shape == Shape::SYNCED {
            active.has_unmarked = false;
        }
        active.check();
        Location { file: active.number, start, len: shape.size() }
    }

    /// The length of the shortest file that takes all notes and so many more bytes.
    fn len_for(&self, needed: u32) -> u32 {
        (FILE_HEADER + ENTRY_HEADER + INDEX_HEADER + needed).saturating_add(self.notes_len())
    }

    /// Begins the next file with all notes, so notes never keep an old file alive.
    fn begin(&mut self, needed: u32) -> io::Result<()> {
        self.notes.insert(FILES.into(), numbers(self.sealed.keys()));
        self.notes.retain(|_, value| !value.is_empty());
        self.reserve(self.len_for(needed))?;
        let (number, len) = self.spare.pop_front().expect("it was reserved");
        let salt = crc32fast::hash(&[self.seed.to_le_bytes(), number.to_le_bytes()].concat());
        FileHeader { number, salt, previous: self.previous }.encode(&mut self.pending.bytes);
        self.active = Some(Active {
            number,
            salt,
            len,
            written: 0,
            synced: 0,
            end: FILE_HEADER,
            live: 0,
            live_synced: 0,
            count: Count::default(),
            index: Vec::new(),
            has_unmarked: false,
        });
        for (name, value) in self.notes.clone() {
            if let Some(shape) = note_shape(&name, &value) {
                self.stage(shape, name.as_bytes(), &value);
            }
        }
        self.stage(Shape { len: 0, head: 0, kind: ALL_NOTES }, &[], &Bytes::new());
        self.owes_notes = false;
        Ok(())
    }

    /// Writes the index of the active segment, which is full.
    fn seal(&mut self) -> io::Result<()> {
        // The index must not last without its entries.
        self.persist()?;
        let active = self.active.as_mut().expect("there is a active file");
        let mut index = mem::take(&mut active.index);
        put_trailer(active.salt, active.end, &mut index);
        let &mut Active { number, end, live, count, .. } = active;
        self.disk.write(number, end, &mut [IoSlice::new(&index)])?;
        let len = end + index.len() as u32;
        self.disk.cut(number, len)?;
        self.sync_file(number)?;
        self.add_sealed(number, Sealed { end, len, live, count, ..Sealed::default() });
        Ok(())
    }

    fn add_sealed(&mut self, number: u32, file: Sealed) {
        self.sealed.insert(number, file);
        self.previous = (number, file.end);
        self.active = None;
    }

    fn persist(&mut self) -> io::Result<()> {
        if self.owes_notes && self.active.is_none() {
            self.begin(TRAILER)?;
        }
        self.write()?;
        if let Some(active) = self.active.as_ref().filter(|active| active.synced < active.end) {
            self.sync_file(active.number)?;
            let active = self.active.as_mut().expect("a sync ends no segment");
            (active.synced, active.live_synced) = (active.end, active.live);
        }
        Ok(())
    }

    fn write(&mut self) -> io::Result<()> {
        let Pending { bytes, long } = mem::take(&mut self.pending);
        self.pending.bytes.reserve(bytes.len());
        let Some(active) = self.active.as_mut().filter(|_| !bytes.is_empty()) else {
            return Ok(());
        };
        let (mut parts, mut done) = (Vec::with_capacity(2 * long.len() + 1), 0);
        for (at, body) in &long {
            parts.extend([IoSlice::new(&bytes[done..*at]), IoSlice::new(body)]);
            done = *at;
        }
        parts.push(IoSlice::new(&bytes[done..]));
        self.disk.write(active.number, active.written, &mut parts)?;
        active.written = active.end;
        Ok(())
    }

    /// After a failure, the file may have anything behind its last sync, and another attempt
    /// could succeed without reason. So nothing is written to it any more. Whatever waits for a sync is discarded.
    pub(crate) fn give_up(&mut self) {
        self.pending = Pending::default();
        self.owes_notes = true;
        let Some(&Active { number, synced, live_synced, .. }) = self.active.as_ref() else {
            return;
        };
        if synced == 0 {
            self.active = None;
            _ = self.disk.remove(number);
        } else {
            _ = self.disk.cut(number, synced);
            self.add_sealed(
                number,
                Sealed { end: synced, len: synced, live: live_synced, ..Sealed::default() },
            );
        }
    }
}

impl Drop for Store {
    /// Seals the active segment, so that later damage to one entry doesn't hide those behind it.
    fn drop(&mut self) {
        if self.active.is_some() && !thread::panicking() && self.seal().is_err() {
            // The next start would take everything for synced that is still in memory.
            self.give_up();
        }
        self.disk.close();
    }
}

/// Whether an entry that couldn't be read is lost. When damage was found, its file may have been
/// deleted.
pub fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::NotFound)
}

/// Whether the store itself looks after entries of this kind.
fn is_note(kind: u8) -> bool {
    matches!(kind, NOTE | ALL_NOTES)
}

fn numbers<'a>(files: impl Iterator<Item = &'a u32>) -> Bytes {
    files.flat_map(|file| file.to_le_bytes()).collect()
}

fn note_shape(name: &str, value: &[u8]) -> Option<Shape> {
    Shape::new(NOTE, name.as_bytes(), value)
}

#[cfg(test)]
mod tests;
