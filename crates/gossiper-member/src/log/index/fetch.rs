//! Reads the messages that the index has found, from memory or from the disk.

use std::io;

use super::entry::Entry;
use super::messages::{Form, Found, Stored};
use super::{Log, Next};
use crate::model::numbers::{Offset, Position};
use crate::store::{self, Read, Span};

/// The largest entry that is read without another thread. Its copy and its checksum take about as long as that hop.
const AT_ONCE_MAX: u32 = 64 << 10;

/// The part of a disk that is in the system's cache.
struct Cached<'a>(&'a dyn Read);

impl Read for Cached<'_> {
    fn read(&self, file: u32, at: u32, bytes: &mut [u8]) -> io::Result<()> {
        self.0.read_cached(file, at, bytes).then_some(()).ok_or(io::ErrorKind::WouldBlock.into())
    }
}

impl Log {
    /// Reads the message with this offset, like [`load`](Self::load).
    pub fn stored(&self, offset: Offset) -> io::Result<Option<Stored>> {
        let found = self.lock().messages.find(offset);
        found.map_or(Ok(None), |found| self.load(found))
    }

    /// Reads a message. This can wait for the disk. Returns `None` if it has expired.
    pub fn load(&self, found: Found) -> io::Result<Option<Stored>> {
        let (offset, mut location, form) = match found {
            Found::Memory(stored) => return Ok(Some(stored)),
            Found::Disk { offset, location, form } => (offset, location, form),
        };
        loop {
            let disk = self.0.disk.as_ref().expect("the message is on disk");
            match store::read(&**disk, location).and_then(Entry::decode) {
                Ok(Entry { id, record, .. }) => {
                    return Ok(Some(Stored { id, record: form.apply(record) }));
                }
                // It may have moved or expired in the meantime.
                Err(error) => {
                    let mut index = self.lock();
                    match index.messages.slot(offset).and_then(|slot| slot.on_disk()) {
                        Some(now) if now == location => {
                            if store::is_damage(&error) {
                                index.note_damage(offset, &error);
                            }
                            if let Some(Found::Memory(copy)) = index.messages.find(offset)
                                && index.messages.form(offset) == form
                            {
                                return Ok(Some(copy));
                            }
                            return Err(error);
                        }
                        Some(_) if form == Form::Whole && index.messages.form(offset) != form => {
                            return Ok(None);
                        }
                        Some(now) => location = now,
                        None => return Ok(None),
                    }
                }
            }
        }
    }

    /// Reads a message if that needs no wait. Errors are left to [`load`](Self::load).
    pub fn load_at_once(&self, found: Found) -> Option<Stored> {
        let (location, form) = match found {
            Found::Memory(stored) => return Some(stored),
            Found::Disk { location, form, .. } => (location, form),
        };
        let disk = self.0.disk.as_deref().filter(|_| location.len <= AT_ONCE_MAX)?;
        let Entry { id, record, .. } =
            store::read(&Cached(disk), location).and_then(Entry::decode).ok()?;
        Some(Stored { id, record: form.apply(record) })
    }

    /// Reads messages together that lie side by side on the disk, so that [`load`](Self::load) finds them in
    /// memory. Errors are left to that.
    pub fn read_ahead<'a>(&self, found: impl Iterator<Item = &'a mut Found>) {
        let Some(disk) = &self.0.disk else { return };
        let on_disk = Vec::from_iter(found.filter_map(|found| match *found {
            Found::Disk { location, form, .. } => Some((location, form, found)),
            Found::Memory(_) => None,
        }));
        // A watcher with a prefix gets its values by name, which is any order on the disk.
        let mut sorted = Vec::from_iter(on_disk.iter().map(|it| it.0).zip(0..on_disk.len()));
        sorted.sort_unstable_by_key(|it| it.0);
        let (mut spans, mut span_of) = (Vec::<Span>::new(), vec![None; on_disk.len()]);
        for run in sorted.chunk_by(|it, next| it.0.is_just_before(next.0)) {
            let (first, last) = (run[0].0, run[run.len() - 1].0);
            let span = match spans.last() {
                Some(previous) => previous.read_next(&**disk, first, last),
                None => Span::read(&**disk, first, last),
            };
            let Ok(span) = span else { continue };
            run.iter().for_each(|it| span_of[it.1] = Some(spans.len()));
            spans.push(span);
        }
        // The copies are made in the reader's order, so that the reader finds them side by side in memory.
        for ((location, form, found), span) in on_disk.into_iter().zip(span_of) {
            let entry = span.map(|it| spans[it].entry(location).and_then(Entry::decode));
            if let Some(Ok(Entry { id, record, .. })) = entry {
                *found = Found::Memory(Stored { id, record: form.apply(record) });
            }
        }
    }

    /// Reads what [`look`](Self::look) has found. This can wait for the disk.
    pub fn load_all(&self, mut found: Vec<(Position, Found)>) -> io::Result<Next> {
        self.read_ahead(found.iter_mut().map(|(_, found)| found));
        let mut messages = Vec::with_capacity(found.len());
        let mut found = found.into_iter();
        while let Some((position, next)) = found.next() {
            match self.load(next) {
                Ok(Some(stored)) => messages.push((position, stored)),
                // These are returned first.
                _ if !messages.is_empty() => break,
                Ok(None) => return Ok(Next::Removed(position)),
                Err(error) if store::is_damage(&error) => {
                    let next = self.next_after_damage(position);
                    if matches!(next, Next::Repairing(_)) {
                        // Its neighbors may be damaged, too. Then peers are asked for all at once.
                        found.for_each(|(_, later)| _ = self.load(later));
                    }
                    return Ok(next);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Next::Messages(messages))
    }
}
