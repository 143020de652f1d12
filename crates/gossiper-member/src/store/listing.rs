//! The entries of a segment that compaction has yet to look at.

use std::collections::VecDeque;
use std::io;

use bytes::Bytes;

use super::entry::{FileHeader, Shape};
use super::scan::Scan;
use super::segment::Sealed;
use super::{Location, Read, is_note};

/// Yields the location, the shape, and the head of each entry, except notes.
///
/// Invariant: `heads` has the heads of exactly these `entries`, in a row.
pub(super) struct Listing {
    pub(super) file: u32,
    entries: VecDeque<(Location, Shape)>,
    heads: Bytes,
}

impl Listing {
    /// Lists the entries from [`Sealed::moved_upto`] on.
    pub(super) fn read(disk: &dyn Read, file: u32, sealed: Sealed) -> io::Result<Self> {
        let header = FileHeader::read(disk, file)?.ok_or(io::ErrorKind::InvalidData)?;
        let (mut entries, mut heads) = (VecDeque::new(), Vec::new());
        let take = &mut |location: Location, shape: Shape, head: &[u8]| {
            if !is_note(shape.kind) && location.start >= sealed.moved_upto {
                entries.push_back((location, shape));
                heads.extend_from_slice(head);
            }
        };
        let extent =
            Scan { disk, header, len: sealed.len, promised: Some(sealed.end), take }.run()?;
        if !extent.damage.is_empty() {
            // Some entries behind the damage may still be whole.
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(Self { file, entries, heads: heads.into() })
    }

    /// Where the next entry begins.
    pub(super) fn next_start(&self) -> Option<u32> {
        self.entries.front().map(|(location, _)| location.start)
    }
}

impl Iterator for Listing {
    type Item = (Location, Shape, Bytes);

    fn next(&mut self) -> Option<Self::Item> {
        let (location, shape) = self.entries.pop_front()?;
        Some((location, shape, self.heads.split_to(shape.head.into())))
    }
}
