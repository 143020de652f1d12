//! Opens the log of a node.

use std::io;
use std::path::Path;
use std::time::{Instant, SystemTime};

use gossiper_member::retention::Retentions;
use gossiper_member::store;
use gossiper_member::time::Now;
use gossiper_member::writer::Writer;

use crate::disk;
use crate::folder::{Folder, StoreError};
use crate::migrate::upgrade_opened;

/// The size of the log's files.
pub(crate) const FILE_BYTES: u32 = if cfg!(test) { 64 << 10 } else { store::FILE_BYTES };

/// Reads the system's clocks.
pub(crate) fn now() -> Now {
    Now { at: Instant::now(), time: SystemTime::now() }
}

/// A random number from the system.
pub(crate) fn random() -> u64 {
    getrandom::u64().expect("the system has random numbers, or QUIC wouldn't work")
}

/// Opens the log in a folder, or creates it.
pub(crate) fn open(path: &Path, retentions: Retentions) -> Result<Writer, StoreError> {
    let folder = Folder::open(path)?;
    let open = || -> io::Result<_> {
        upgrade_opened(&folder, &mut |_| Ok(()))?;
        let log = folder.log();
        let disk = Box::new(disk::Folder::of(folder)?);
        let opened = Writer::open(disk, FILE_BYTES, retentions, random(), now())?;
        for damage in opened.damage() {
            tracing::error!(
                "messages are lost, because in {}, {damage}; peers send those that they have",
                log.display()
            );
        }
        Ok(opened)
    };
    open().map_err(|error| StoreError::Io { folder: path.into(), error })
}

#[cfg(test)]
pub(crate) mod tests;
