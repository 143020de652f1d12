//! The bytes of files and entries. All numbers are little-endian.

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes};
use crc32fast::Hasher;

use super::{Location, NOTE, Read, is_note};

/// The beginning of every file.
const MAGIC: &[u8; 8] = b"gossiper";
/// A reader refuses files with a higher one. New kinds of entries don't need a new format.
const FORMAT: u32 = 2;
pub(super) const FILE_HEADER: u32 = 32;
/// Checksum, length, length of the head, kind, and the [check of the head](Shape::encode_with_check).
pub(super) const ENTRY_HEADER: u32 = 12;
/// An entry in the index is as long as in the file, but without its checksum and its body.
pub(super) const INDEX_HEADER: u32 = 8;
/// Where the entries end, length and checksum of the index, and [`TRAILER_MAGIC`].
pub(super) const TRAILER: u32 = 16;
const TRAILER_MAGIC: u32 = u32::from_le_bytes(*b"idex");

/// The device fails. This number is the same on all systems.
pub(super) const EIO: i32 = 5;

/// The beginning of each file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FileHeader {
    pub(super) number: u32,
    /// Is part of all checksums of the file. So nothing from elsewhere passes for an entry, such as
    /// the old bytes of a reused file, or a message that contains a file.
    pub(super) salt: u32,
    /// The previous file, and where its entries end. Beyond that, nothing was ever promised.
    pub(super) previous: (u32, u32),
}

impl FileHeader {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.put_slice(MAGIC);
        for number in [FORMAT, self.number, self.salt, self.previous.0, self.previous.1] {
            out.put_u32_le(number);
        }
        let sum = crc32fast::hash(&out[start..]);
        out.put_u32_le(sum);
    }

    /// Returns `None` if these bytes aren't from a header.
    pub(super) fn decode(bytes: &[u8; FILE_HEADER as usize]) -> io::Result<Option<Self>> {
        let (content, mut sum) = bytes.split_at(28);
        let Some(mut rest) = content.strip_prefix(MAGIC) else { return Ok(None) };
        if sum.get_u32_le() != crc32fast::hash(content) {
            return Ok(None);
        }
        if rest.get_u32_le() > FORMAT {
            return Err(newer());
        }
        let (number, salt) = (rest.get_u32_le(), rest.get_u32_le());
        Ok(Some(Self { number, salt, previous: (rest.get_u32_le(), rest.get_u32_le()) }))
    }

    pub(super) fn read(disk: &dyn Read, file: u32) -> io::Result<Option<Self>> {
        let mut header = [0; FILE_HEADER as usize];
        disk.read(file, 0, &mut header)?;
        Self::decode(&header)
    }
}

/// The error for files that this version can't read.
pub(super) fn newer() -> io::Error {
    let reason = "a newer version of gossiper has written it: use that version or a later one";
    io::Error::new(io::ErrorKind::Unsupported, reason)
}

/// The header of an entry, except for the checksum. The index repeats it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Shape {
    /// Of head and body.
    pub(super) len: u32,
    pub(super) head: u16,
    pub(super) kind: u8,
}

impl Shape {
    /// Returns `None` if the entry is too large.
    pub(super) fn new(kind: u8, head: &[u8], body: &[u8]) -> Option<Self> {
        let len = u32::try_from(head.len() + body.len()).ok().filter(|len| *len < 1 << 31)?;
        Some(Self { len, head: head.len().try_into().ok()?, kind })
    }

    pub(super) fn encode(self) -> [u8; INDEX_HEADER as usize] {
        let mut bytes = [0; INDEX_HEADER as usize];
        let mut out = &mut bytes[..];
        out.put_u32_le(self.len);
        out.put_u16_le(self.head);
        out.put_u8(self.kind);
        bytes
    }

    /// The same with a sum of shape and head in the last byte, from 1 to 255. If an entry's checksum is wrong
    /// and this is right, only its body is damaged. Notes have 0, and so has everything of version 0.4 and
    /// earlier, which ignore the byte.
    pub(super) fn encode_with_check(self, head: &[u8]) -> [u8; INDEX_HEADER as usize] {
        let mut bytes = self.encode();
        if !is_note(self.kind) {
            let sum: u32 = bytes.iter().chain(head).copied().map(u32::from).sum();
            bytes[INDEX_HEADER as usize - 1] = (sum % 255) as u8 + 1;
        }
        bytes
    }

    /// Returns `None` if these bytes aren't from an entry.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let shape = Self {
            len: bytes.try_get_u32_le().ok()?,
            head: bytes.try_get_u16_le().ok()?,
            kind: bytes.try_get_u8().ok()?,
        };
        (shape.kind != 0 && u32::from(shape.head) <= shape.len).then_some(shape)
    }

    /// Notes a sync: everything in front of this entry was on disk before it was written. So what isn't
    /// whole there is damaged, and wasn't interrupted. It is a note without a name, which readers of
    /// data format 2 ignore.
    pub(super) const SYNCED: Self = Self { len: 0, head: 0, kind: NOTE };

    /// How many bytes the entry takes.
    pub(super) fn size(self) -> u32 {
        ENTRY_HEADER.saturating_add(self.len)
    }

    /// How many bytes the entry takes in the index.
    pub(super) fn index_size(self) -> u32 {
        INDEX_HEADER + u32::from(self.head)
    }
}

/// The checksum of an entry at this location in its file.
pub(super) fn checksum<'a>(
    salt: u32,
    start: u32,
    parts: impl IntoIterator<Item = &'a [u8]>,
) -> u32 {
    let mut hasher = Hasher::new_with_initial(salt);
    hasher.update(&start.to_le_bytes());
    parts.into_iter().for_each(|part| hasher.update(part));
    hasher.finalize()
}

/// Appends the trailer to an index.
pub(super) fn put_trailer(salt: u32, end: u32, index: &mut Vec<u8>) {
    let (len, sum) = (index.len() as u32, checksum(salt, end, [&index[..]]));
    for number in [end, len, sum, TRAILER_MAGIC] {
        index.put_u32_le(number);
    }
}

/// Returns where the entries end, and the length and the checksum of the index.
pub(super) fn trailer(mut bytes: &[u8]) -> Option<(u32, u32, u32)> {
    let found = (bytes.get_u32_le(), bytes.get_u32_le(), bytes.get_u32_le());
    (bytes.get_u32_le() == TRAILER_MAGIC).then_some(found)
}

/// Whether the device has lost what was to be read. After other errors, it is still there.
pub(super) fn is_lost(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof || error.raw_os_error() == Some(EIO)
}

/// Reads the head and the body of an entry. A reader only needs the disk, so it can be another
/// thread than the writer. If the entry is damaged or isn't there any more, this is an error of the
/// kind [`InvalidData`](io::ErrorKind::InvalidData). Other errors may be gone the next time.
pub fn read(disk: &dyn Read, location: Location) -> io::Result<Bytes> {
    read_exact(disk, location)
        .map_err(|error| if is_lost(&error) { damaged(location) } else { error })
}

fn damaged(Location { file, start, .. }: Location) -> io::Error {
    let reason = format!("file {file} is damaged at byte {start}");
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// Like [`read`], but returns errors of the device as they are. It may succeed later.
pub(super) fn read_exact(disk: &dyn Read, location: Location) -> io::Result<Bytes> {
    Span::read(disk, location, location)?.entry(location)
}

/// The bytes of a file from one entry to another.
pub struct Span {
    file: u32,
    salt: u32,
    start: u32,
    bytes: Bytes,
}

impl Span {
    /// Copying this many bytes is cheaper than sharing them, which also allocates.
    const COPIED_MAX: usize = 512;

    /// Reads two entries of one segment, and everything between them.
    pub fn read(disk: &dyn Read, first: Location, last: Location) -> io::Result<Self> {
        // The file could be reused at any moment. As the header is read first, an entry that is already
        // overwritten doesn't match it.
        let header = FileHeader::read(disk, first.file)?;
        let header = header.filter(|it| it.number == first.file).ok_or_else(|| damaged(first))?;
        Self::read_with(header.salt, disk, first, last)
    }

    /// Reads another span. If both are in the same segment, the segment's header isn't read again.
    pub fn read_next(&self, disk: &dyn Read, first: Location, last: Location) -> io::Result<Self> {
        if first.file == self.file {
            Self::read_with(self.salt, disk, first, last)
        } else {
            Self::read(disk, first, last)
        }
    }

    fn read_with(salt: u32, disk: &dyn Read, first: Location, last: Location) -> io::Result<Self> {
        let mut bytes = vec![0; (last.start - first.start + last.len) as usize];
        disk.read(first.file, first.start, &mut bytes)?;
        Ok(Self { file: first.file, salt, start: first.start, bytes: bytes.into() })
    }

    /// The head and the body of one of its entries. They don't keep the memory of the others.
    pub fn entry(&self, location: Location) -> io::Result<Bytes> {
        let bytes = &self.bytes[(location.start - self.start) as usize..][..location.len as usize];
        let (sum, content) = bytes.split_first_chunk().ok_or_else(|| damaged(location))?;
        if u32::from_le_bytes(*sum) != checksum(self.salt, location.start, [content]) {
            return Err(damaged(location));
        }
        let (entry, is_alone) = (&bytes[ENTRY_HEADER as usize..], bytes.len() == self.bytes.len());
        let is_shared = is_alone && entry.len() > Self::COPIED_MAX;
        Ok(if is_shared { self.bytes.slice_ref(entry) } else { Bytes::copy_from_slice(entry) })
    }
}
