//! The operations that the store needs from a folder.

use std::io::{self, IoSlice};
use std::sync::Arc;

/// Reads numbered files, from any thread.
pub trait Read {
    /// Fills `bytes` from a file, beginning at a byte.
    fn read(&self, file: u32, at: u32, bytes: &mut [u8]) -> io::Result<()>;
    /// The same without waiting for the device. Returns `false` if the system's cache lacks the bytes, or can't tell.
    fn read_cached(&self, _file: u32, _at: u32, _bytes: &mut [u8]) -> bool {
        false
    }
    /// Makes the next read of these bytes go to the device, where the system allows that.
    fn drop_cache(&self, _file: u32, _at: u32, _len: u32) {}
}

/// Numbered files. Only [`sync`](Self::sync) and [`sync_folder`](Self::sync_folder) make changes
/// last.
pub trait Disk: Read {
    /// The numbers and lengths of all files, in rising order.
    fn list(&self) -> io::Result<Vec<(u32, u32)>>;
    /// Creates a file of `len` zeros, with all the room that it needs.
    fn create(&mut self, file: u32, len: u32) -> io::Result<()>;
    /// Writes all parts in a row, beginning at a byte.
    fn write(&mut self, file: u32, at: u32, parts: &mut [IoSlice<'_>]) -> io::Result<()>;
    /// For readers of the same files.
    fn reader(&self) -> Arc<dyn Read + Send + Sync>;
    /// Makes the contents of a file last.
    fn sync(&mut self, file: u32) -> io::Result<()>;
    /// Cuts off the end of a file.
    fn cut(&mut self, file: u32, len: u32) -> io::Result<()>;
    /// Deletes a file.
    fn remove(&mut self, file: u32) -> io::Result<()>;
    /// Gives a file another number and this length. Its old bytes stay: writing over them costs less
    /// than writing to a new file, for which the system has to note where it put them. Returns false
    /// if that isn't possible. Then the file is gone.
    fn reuse(&mut self, file: u32, number: u32, len: u32) -> io::Result<bool>;
    /// Makes created, renamed, and removed files last.
    fn sync_folder(&mut self) -> io::Result<()>;
    /// Nothing is written any more. Readers may go on.
    fn close(&mut self) {}
    /// How many more bytes the volume has room for, if it says so.
    fn free_bytes(&self) -> Option<u64> {
        None
    }
    /// Whether a backup has the same files. Then removing them gives back no room.
    fn has_backup(&self) -> bool {
        false
    }
}
