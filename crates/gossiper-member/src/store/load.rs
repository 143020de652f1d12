//! Reads what is in the folder at the start: of a sealed segment only its index, and the entries of the
//! active segment as far as they are whole.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use bytes::Buf as _;

use super::entry::{FILE_HEADER, FileHeader, Shape, is_lost, newer, read};
use super::scan::{Extent, Scan};
use super::{ALL_NOTES, Count, FILES, Location, MUST_KNOW, NOTE, Sealed, Store};

/// A node that began a file each second would reach this number after 68 years. Far beyond it, new files would have no numbers left.
const NUMBER_MAX: u32 = 1 << 31;

/// Where a note is, and where its previous value is.
type Notes = BTreeMap<Box<[u8]>, [Option<Location>; 2]>;

impl Store {
    pub(super) fn load(&mut self, entry: &mut dyn FnMut(Location, u8, &[u8])) -> io::Result<()> {
        let files = self.find_files()?;
        let mut notes = Notes::new();
        for (at, &(header, len)) in files.iter().enumerate() {
            let number = header.number;
            let next = files.get(at + 1).map(|next| next.0.previous);
            let promised = next.filter(|next| next.0 == number).map(|next| next.1);
            let (mut live, mut count, mut is_known) = (0, Count::default(), true);
            let mut take = |location: Location, shape: Shape, head: &[u8]| match shape.kind {
                _ if shape == Shape::SYNCED => {}
                NOTE => {
                    let locations = notes.entry(head.into()).or_default();
                    *locations = [Some(location), locations[0]];
                }
                ALL_NOTES => {
                    notes.retain(|_, locations| locations[0].is_some_and(|at| at.file == number))
                }
                kind => {
                    is_known &= kind < MUST_KNOW;
                    live += location.len;
                    count.all += 1;
                    entry(location, kind, head);
                }
            };
            let mut scan = Scan { disk: &*self.disk, header, len, promised, take: &mut take };
            let extent = match scan.run() {
                Ok(extent) => extent,
                Err(error) => {
                    // It stays as it is. The next start may be able to read it.
                    self.damage.push(unreadable(number, error)?);
                    continue;
                }
            };
            if !is_known {
                return Err(newer());
            }
            let Extent { end, is_complete, damage } = extent;
            let is_newest = at + 1 == files.len();
            // An older file has a tail if a power failure has undone its cut.
            let has_tail = !is_complete && end < len && (is_newest || damage.is_empty());
            self.damage.extend(damage.into_iter().map(|Range { start, end }| {
                format!("file {number} is damaged from byte {start} to {end}")
            }));
            let mut len = len;
            if has_tail {
                // Nothing is appended to it again, so nothing half written can ever look whole.
                self.disk.cut(number, end)?;
                len = end;
            }
            if is_newest {
                // After `kill -9`, some of it may be in memory only.
                self.sync_file(number)?;
            }
            self.sealed.insert(number, Sealed { end, len, live, count, ..Sealed::default() });
            self.previous = (number, end);
        }
        self.load_notes(notes)?;
        self.find_missing()
    }

    /// Returns the headers and lengths of the files that have entries, and removes spare ones.
    fn find_files(&mut self) -> io::Result<Vec<(FileHeader, u32)>> {
        let (mut files, mut blank) = (Vec::new(), Vec::new());
        for (number, len) in self.disk.list()? {
            if number > NUMBER_MAX {
                let reason = format!(
                    "file {number} has a number that no node reaches: move it out of the folder"
                );
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
            self.next = self.next.max(number + 1);
            let mut bytes = [0; FILE_HEADER as usize];
            let read =
                if len < FILE_HEADER { Ok(()) } else { self.disk.read(number, 0, &mut bytes) };
            match read.map(|()| FileHeader::decode(&bytes)) {
                Ok(Ok(Some(header))) if header.number == number => files.push((header, len)),
                // A reused file.
                Ok(Ok(Some(_))) => self.disk.remove(number)?,
                Ok(Ok(None)) if bytes == [0; FILE_HEADER as usize] => blank.push(number),
                Ok(Ok(None)) => self.damage.push(format!("file {number} has a damaged header")),
                Ok(Err(error)) => return Err(error),
                Err(error) => self.damage.push(unreadable(number, error)?),
            }
        }
        for number in blank {
            if files.iter().any(|(header, _)| header.previous.0 == number) {
                self.damage.push(format!("file {number} has a damaged header"));
            } else {
                // Nothing of it was ever synced.
                self.disk.remove(number)?;
            }
        }
        Ok(files)
    }

    /// Finds out which files are gone although the store hasn't removed them. An interrupted copy of
    /// the folder can lack some.
    fn find_missing(&mut self) -> io::Result<()> {
        let Some(mut files) = self.note(FILES).cloned() else { return Ok(()) };
        let present = self.disk.list()?;
        while let Ok(number) = files.try_get_u32_le() {
            if present.binary_search_by_key(&number, |file| file.0).is_err() {
                self.damage.push(format!("file {number} is missing"));
                // It stays in the list until it is compacted like a file without entries. By then, what
                // this start has noted about the damage is on disk.
                self.sealed.insert(number, Sealed::default());
            }
        }
        Ok(())
    }

    fn load_notes(&mut self, notes: Notes) -> io::Result<()> {
        for (name, locations) in notes {
            let (name_bytes, name) = (name.len(), String::from_utf8_lossy(&name).into_owned());
            let mut value = None;
            for location in locations.into_iter().flatten() {
                match read(&*self.disk, location) {
                    Ok(note) => {
                        value = Some(note.slice(name_bytes..));
                        break;
                    }
                    Err(error) if error.kind() == io::ErrorKind::InvalidData => {}
                    Err(error) => return Err(cannot_read(location.file, &error)),
                }
            }
            match value {
                Some(value) => _ = self.notes.insert(name, value),
                None => self.damage.push(format!("the metadata record {name:?} is damaged")),
            }
        }
        Ok(())
    }
}

/// Describes a file that the device has lost. Any other error, such as a missing permission, must
/// end the start: without the file, the node would use its offsets again.
fn unreadable(file: u32, error: io::Error) -> io::Result<String> {
    let explained = cannot_read(file, &error);
    if is_lost(&error) { Ok(explained.to_string()) } else { Err(explained) }
}

fn cannot_read(file: u32, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("file {file} can't be read: {error}"))
}
