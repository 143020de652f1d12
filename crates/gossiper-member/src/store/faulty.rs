//! A disk in memory that fails: reads, writes, and syncs return errors, and without power, everything since
//! the last sync is lost in part.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{Disk, Read};
use crate::model::random::Random;

#[derive(Clone, Debug)]
enum Change {
    Write(u32, Vec<u8>),
    Cut(u32),
}

#[derive(Clone, Debug, Default)]
struct Content {
    /// The bytes that readers see, and those that survive a power loss.
    seen: Vec<u8>,
    lasting: Vec<u8>,
    unsynced: Vec<Change>,
    /// Whether the file itself lasts, and under which number if it was renamed since.
    lasts: bool,
    number_before: Option<u32>,
}

impl Content {
    /// Everything that isn't synced gets to the disk, or only some sectors of it.
    fn settle(&mut self, random: &mut Random, is_whole: bool) {
        for change in self.unsynced.drain(..) {
            match change {
                Change::Cut(len) if is_whole || random.chance(2) => {
                    self.lasting.resize(len as usize, 0);
                }
                Change::Cut(_) => {}
                Change::Write(at, bytes) => {
                    let one_in = if is_whole { 0 } else { random.below(4) };
                    let (mut at, mut rest) = (at as usize, &bytes[..]);
                    while !rest.is_empty() {
                        let (sector, later) = rest.split_at(rest.len().min(512 - at % 512));
                        let is_lost = Random((at / 512) as u64 ^ random.0).chance(one_in);
                        if let Some(lasting) = self.lasting.get_mut(at..at + sector.len())
                            && !is_lost
                        {
                            lasting.copy_from_slice(sector);
                        }
                        (at, rest) = (at + sector.len(), later);
                    }
                }
            }
        }
    }
}

/// The contents of the disk, and the faults that it is set to have.
#[derive(Clone, Debug)]
pub struct State {
    files: BTreeMap<u32, Content>,
    /// These come back if the power is lost before the next sync of the folder.
    removed: BTreeMap<u32, Content>,
    random: Random,
    /// How many bytes the volume has.
    pub room: usize,
    /// One in so many writes and syncs fails. 0 means that none does.
    pub fails_one_in: u32,
    /// Reading these files fails with these errors.
    pub unreadable: BTreeMap<u32, i32>,
    /// After so many more changes, the power is gone.
    pub steps_left: u32,
    /// Whether syncs of files succeed without doing anything.
    pub ignores_syncs: bool,
    /// How often a file was synced.
    pub syncs: u64,
}

impl State {
    fn fails(&mut self) -> bool {
        self.random.chance(self.fails_one_in)
    }

    fn used(&self) -> usize {
        self.files.values().map(|content| content.seen.len()).sum()
    }
}

/// Clones share the disk.
#[derive(Clone, Debug)]
pub struct Faulty(Arc<Mutex<State>>);

impl Faulty {
    /// Creates an empty disk with so many bytes of space.
    pub fn new(seed: u64, room: usize) -> Self {
        Self(Arc::new(Mutex::new(State {
            files: BTreeMap::new(),
            removed: BTreeMap::new(),
            random: Random(seed),
            room,
            fails_one_in: 0,
            unreadable: BTreeMap::new(),
            steps_left: u32::MAX,
            ignores_syncs: false,
            syncs: 0,
        })))
    }

    /// Locks the state, to look at it or to change the faults.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Every change takes a step.
    fn step(&self) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.state();
        state.steps_left = state.steps_left.saturating_sub(1);
        if state.steps_left == 0 { Err(io::Error::other("no power")) } else { Ok(state) }
    }

    /// A copy of what readers see. All of it lasts.
    #[must_use]
    pub fn copy(&self) -> Self {
        let state = self.state();
        let copy = Self::new(state.random.0, state.room);
        let files = state.files.iter().map(|(&number, content)| {
            let (seen, lasting) = (content.seen.clone(), content.seen.clone());
            (number, Content { seen, lasting, lasts: true, ..Content::default() })
        });
        copy.state().files = files.collect();
        copy
    }

    /// Another disk in exactly the same state, including what isn't synced.
    #[must_use]
    pub fn fork(&self) -> Self {
        Self(Arc::new(Mutex::new(self.state().clone())))
    }

    /// Whether a file would have these bytes after a power failure.
    pub fn has_synced(&self, bytes: &[u8]) -> bool {
        self.is_any_synced(|file| file.windows(bytes.len()).any(|it| it == bytes))
    }

    /// Whether any file would pass a test after a power failure.
    pub fn is_any_synced(&self, passes: impl Fn(&[u8]) -> bool) -> bool {
        self.state().files.values().any(|content| passes(&content.lasting))
    }

    /// Other files take all the room that is left.
    pub fn fill(&self) {
        let mut state = self.state();
        state.room = state.used();
    }

    /// From now on, nothing changes any more, because the process has ended.
    pub fn stop(&self) {
        self.state().steps_left = 0;
    }

    /// Another process uses the disk.
    pub fn go_on(&self) {
        self.state().steps_left = u32::MAX;
    }

    /// Changes a byte of a file, as a bad sector does.
    pub fn damage(&self, file: u32, at: u32) {
        self.state().files.get_mut(&file).unwrap().seen[at as usize] ^= 0x10;
    }

    /// Loses the end of a file.
    pub fn truncate(&self, file: u32, len: u32) {
        self.state().files.get_mut(&file).unwrap().seen.truncate(len as usize);
    }

    /// How many bytes all files have.
    pub fn used(&self) -> usize {
        self.state().used()
    }

    /// Replaces the beginning of a file by zeros.
    pub fn clear(&self, file: u32, len: usize) {
        self.state().files.get_mut(&file).unwrap().seen[..len].fill(0);
    }

    /// The power is lost, and comes back.
    pub fn lose_power(&self) {
        let State { files, removed, random, fails_one_in, steps_left, .. } = &mut *self.state();
        (*fails_one_in, *steps_left) = (0, u32::MAX);
        let removed = mem::take(removed).into_iter();
        files.extend(removed.filter(|(_, content)| content.lasts && random.chance(2)));
        for (number, mut content) in mem::take(files) {
            let before = content.number_before.take().filter(|_| random.chance(2));
            if content.lasts || random.chance(2) {
                content.settle(random, false);
                content.seen.clone_from(&content.lasting);
                content.lasts = true;
                files.insert(before.unwrap_or(number), content);
            }
        }
    }
}

fn content(files: &mut BTreeMap<u32, Content>, file: u32) -> io::Result<&mut Content> {
    files.get_mut(&file).ok_or(io::ErrorKind::NotFound.into())
}

impl Read for Faulty {
    fn read(&self, file: u32, at: u32, bytes: &mut [u8]) -> io::Result<()> {
        let mut state = self.state();
        if let Some(&error) = state.unreadable.get(&file) {
            return Err(io::Error::from_raw_os_error(error));
        }
        let seen = &content(&mut state.files, file)?.seen;
        let found = seen.get(at as usize..at as usize + bytes.len());
        bytes.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }
}

impl Disk for Faulty {
    fn list(&self) -> io::Result<Vec<(u32, u32)>> {
        let state = self.state();
        Ok(state.files.iter().map(|(&file, content)| (file, content.seen.len() as u32)).collect())
    }

    fn create(&mut self, file: u32, len: u32) -> io::Result<()> {
        let mut state = self.step()?;
        if state.used() + len as usize > state.room {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let zeros = vec![0; len as usize];
        let content = Content { seen: zeros.clone(), lasting: zeros, ..Content::default() };
        assert!(state.files.insert(file, content).is_none(), "numbers are never used again");
        Ok(())
    }

    fn write(&mut self, file: u32, at: u32, parts: &mut [IoSlice<'_>]) -> io::Result<()> {
        let mut state = self.step()?;
        let mut bytes: Vec<u8> = Vec::new();
        parts.iter().for_each(|part| bytes.extend_from_slice(part));
        let fails = state.fails();
        if fails {
            // A sector is written as a whole or not at all.
            let end = (at + state.random.below(bytes.len() as u32)) / 512 * 512;
            bytes.truncate(end.saturating_sub(at) as usize);
        }
        let content = content(&mut state.files, file)?;
        content.seen[at as usize..][..bytes.len()].copy_from_slice(&bytes);
        content.unsynced.push(Change::Write(at, bytes));
        if fails { Err(io::Error::other("a write failed")) } else { Ok(()) }
    }

    fn reader(&self) -> Arc<dyn Read + Send + Sync> {
        Arc::new(self.clone())
    }

    fn sync(&mut self, file: u32) -> io::Result<()> {
        let mut state = self.step()?;
        state.syncs += 1;
        if state.ignores_syncs {
            return Ok(());
        }
        let fails = state.fails();
        let State { files, random, .. } = &mut *state;
        // After a failure, the system takes everything as written. The next sync would succeed.
        content(files, file)?.settle(random, !fails);
        if fails { Err(io::Error::other("a sync failed")) } else { Ok(()) }
    }

    fn cut(&mut self, file: u32, len: u32) -> io::Result<()> {
        let mut state = self.step()?;
        let content = content(&mut state.files, file)?;
        content.seen.truncate(len as usize);
        content.unsynced.push(Change::Cut(len));
        Ok(())
    }

    fn remove(&mut self, file: u32) -> io::Result<()> {
        let mut state = self.step()?;
        let content = state.files.remove(&file).ok_or(io::ErrorKind::NotFound)?;
        state.removed.insert(file, content);
        Ok(())
    }

    fn reuse(&mut self, file: u32, number: u32, len: u32) -> io::Result<bool> {
        let mut state = self.step()?;
        let used = state.used();
        let mut content = state.files.remove(&file).ok_or(io::ErrorKind::NotFound)?;
        if used + len as usize - content.seen.len() > state.room {
            state.removed.insert(file, content);
            return Ok(false);
        }
        content.settle(&mut Random(1), true);
        content.seen.resize(len as usize, 0);
        content.lasting.resize(len as usize, 0);
        content.number_before = Some(file);
        state.files.insert(number, content);
        Ok(true)
    }

    fn free_bytes(&self) -> Option<u64> {
        let state = self.state();
        Some(state.room.saturating_sub(state.used()) as u64)
    }

    fn sync_folder(&mut self) -> io::Result<()> {
        let mut state = self.step()?;
        if state.fails() {
            return Err(io::Error::other("a sync of the folder failed"));
        }
        state.removed.clear();
        for content in state.files.values_mut() {
            (content.lasts, content.number_before) = (true, None);
        }
        Ok(())
    }
}
