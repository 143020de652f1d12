//! Lists the entries of one file.

use std::io;
use std::ops::Range;

use bytes::Bytes;

use super::entry::{
    ENTRY_HEADER, FILE_HEADER, FileHeader, INDEX_HEADER, Shape, TRAILER, checksum, read, trailer,
};
use super::{Location, NOTE, Read, is_note};

/// Whether a file has entries. Others are spare.
pub fn is_in_use(disk: &dyn Read, file: u32, len: u32) -> io::Result<bool> {
    let header = if len < FILE_HEADER { None } else { FileHeader::read(disk, file)? };
    Ok(header.is_some_and(|header| header.number == file))
}

/// Where the entries of a file end that is in use.
pub fn end_of(disk: &dyn Read, file: u32, len: u32) -> io::Result<u32> {
    let header = FileHeader::read(disk, file)?.ok_or(io::ErrorKind::InvalidData)?;
    Ok(Scan { disk, header, len, promised: None, take: &mut |_, _, _| () }.run()?.end)
}

/// The value that a note has at the end of a file that is in use. It is empty if the note isn't set. Each file begins with all notes.
pub fn note_in(disk: &dyn Read, file: u32, len: u32, name: &str) -> io::Result<Bytes> {
    let header = FileHeader::read(disk, file)?.ok_or(io::ErrorKind::InvalidData)?;
    let mut last = None;
    let take = &mut |location: Location, shape: Shape, head: &[u8]| {
        if shape.kind == NOTE && head == name.as_bytes() {
            last = Some(location);
        }
    };
    Scan { disk, header, len, promised: None, take }.run()?;
    last.map_or(Ok(Bytes::new()), |location| Ok(read(disk, location)?.slice(name.len()..)))
}

/// The entries of a file, as far as they are whole.
pub(super) struct Extent {
    /// Where they end.
    pub(super) end: u32,
    /// Whether they came from the file's index.
    pub(super) is_complete: bool,
    /// Where synced entries aren't whole any more.
    pub(super) damage: Vec<Range<u32>>,
}

pub(super) struct Scan<'a> {
    pub(super) disk: &'a dyn Read,
    pub(super) header: FileHeader,
    pub(super) len: u32,
    /// Where the entries end according to the next file.
    pub(super) promised: Option<u32>,
    /// Gets the location, the shape, and the head of each entry.
    pub(super) take: &'a mut dyn FnMut(Location, Shape, &[u8]),
}

/// Whether each entry of an index is whole, and lies before the `end` of the file's entries.
fn fits(mut index: &[u8], end: u32) -> bool {
    let mut start = FILE_HEADER;
    while let Some(shape) = Shape::decode(index) {
        let Some(later) = index.get(shape.index_size() as usize..) else { return false };
        (index, start) = (later, start.saturating_add(shape.size()));
    }
    start <= end
}

impl Scan<'_> {
    /// Hands over the entries, from the file's index if it has one.
    pub(super) fn run(&mut self) -> io::Result<Extent> {
        let Some((end, index)) = self.read_index()? else { return self.read_entries() };
        let (mut rest, mut start) = (&index[..], FILE_HEADER);
        while let Some(shape) = Shape::decode(rest) {
            let (entry, later) = rest.split_at(shape.index_size() as usize);
            let location = Location { file: self.header.number, start, len: shape.size() };
            (self.take)(location, shape, &entry[INDEX_HEADER as usize..]);
            (rest, start) = (later, start + shape.size());
        }
        Ok(Extent { end, is_complete: true, damage: Vec::new() })
    }

    /// Returns where the entries end and their index, or `None` if the file has no index.
    pub(super) fn read_index(&self) -> io::Result<Option<(u32, Vec<u8>)>> {
        let Self { disk, header, len, promised, .. } = *self;
        let mut bytes = [0; TRAILER as usize];
        if len < FILE_HEADER + TRAILER {
            return Ok(None);
        }
        disk.read(header.number, len - TRAILER, &mut bytes)?;
        let Some((end, size, sum)) = trailer(&bytes) else { return Ok(None) };
        if end.checked_add(size) != Some(len - TRAILER) || promised.is_some_and(|at| at != end) {
            return Ok(None);
        }
        let mut index = vec![0; size as usize];
        disk.read(header.number, end, &mut index)?;
        if checksum(header.salt, end, [&index[..]]) != sum || !fits(&index, end) {
            return Ok(None);
        }
        Ok(Some((end, index)))
    }

    /// Reads the entries themselves. They end at the first one that isn't whole, unless a later one says
    /// that it was synced.
    pub(super) fn read_entries(&mut self) -> io::Result<Extent> {
        let Self { disk, header, len, promised, .. } = *self;
        let mut bytes = vec![0; promised.unwrap_or(len).min(len) as usize];
        disk.read(header.number, 0, &mut bytes)?;
        let (mut end, mut damage) = (self.read_from(FILE_HEADER, &bytes), Vec::new());
        let (promised, written) = (promised.unwrap_or(0), without_unused_end(&bytes));
        while let Some(synced) =
            Self::find_synced(end, written, header).or((end < promised).then_some(promised))
        {
            let next = self.take_damaged(end, &bytes[..bytes.len().min(synced as usize)]);
            if next.is_none() {
                damage.push(end..synced);
            }
            if next.is_none() && synced == promised {
                break;
            }
            end = self.read_from(next.unwrap_or(synced), &bytes);
        }
        Ok(Extent { end, is_complete: false, damage })
    }

    /// Hands over an entry that was synced and isn't whole, if its head is. A read of its body then finds
    /// the damage. Returns where it ends.
    fn take_damaged(&mut self, start: u32, synced: &[u8]) -> Option<u32> {
        let content = synced.get((start + ENTRY_HEADER - INDEX_HEADER) as usize..)?;
        let shape = Shape::decode(content).filter(|shape| !is_note(shape.kind))?;
        let content = content.get(..INDEX_HEADER.checked_add(shape.len)? as usize)?;
        let (check, head) = content[..shape.index_size() as usize].split_at(INDEX_HEADER as usize);
        if check != shape.encode_with_check(head) {
            return None;
        }
        (self.take)(Location { file: self.header.number, start, len: shape.size() }, shape, head);
        Some(start + shape.size())
    }

    /// Finds the next [`Shape::SYNCED`] behind an entry that isn't whole.
    fn find_synced(start: u32, bytes: &[u8], header: FileHeader) -> Option<u32> {
        let content = Shape::SYNCED.encode();
        let mut locations =
            (start..).zip(bytes.get(start as usize..)?.windows(ENTRY_HEADER as usize));
        let found = locations.find(|(location, entry)| {
            entry.ends_with(&content)
                && entry
                    .starts_with(&checksum(header.salt, *location, [&content[..]]).to_le_bytes())
        });
        found.map(|(location, _)| location)
    }

    /// Hands over the entries from a location up to the first one that isn't whole. Returns where they end.
    fn read_from(&mut self, mut start: u32, bytes: &[u8]) -> u32 {
        let header = self.header;
        while let Some(rest) = bytes.get(start as usize..)
            && let Some((sum, content)) = rest.split_first_chunk()
            && let Some(shape) = Shape::decode(content)
            && let Some(len) = INDEX_HEADER.checked_add(shape.len)
            && let Some(content) = content.get(..len as usize)
            && u32::from_le_bytes(*sum) == checksum(header.salt, start, [content])
        {
            let location = Location { file: header.number, start, len: shape.size() };
            (self.take)(
                location,
                shape,
                &content[INDEX_HEADER as usize..shape.index_size() as usize],
            );
            start += shape.size();
        }
        start
    }
}

/// Cuts off most of the zeros at the end of an unfinished segment, which can be megabytes. The header of an entry that ends with
/// zeros stays whole.
fn without_unused_end(bytes: &[u8]) -> &[u8] {
    const ZEROS: [u8; 512] = [0; 512];
    let zeros = bytes.rchunks(ZEROS.len()).take_while(|it| **it == ZEROS).count() * ZEROS.len();
    &bytes[..bytes.len() - zeros.saturating_sub(ENTRY_HEADER as usize)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_before_any_number_of_zeros_stays_whole() {
        let sync = Shape::SYNCED.encode();
        for zeros in 0..2_000 {
            let bytes = [&sync[..], &vec![0; zeros]].concat();
            let written = without_unused_end(&bytes);
            assert!(written.starts_with(&sync) && written.len() < 1_000, "{zeros}");
        }
    }
}
