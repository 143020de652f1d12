//! Opens the log of a node.

use std::path::Path;
use std::time::{Instant, SystemTime};

use gossiper_member::log::write::Writer;
use gossiper_member::model::memory_limit::MemoryLimit;
use gossiper_member::model::retention::Retentions;
use gossiper_member::model::time::Now;
use gossiper_member::store;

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

#[cfg(test)]
pub(crate) fn open(path: &Path, retentions: Retentions) -> Result<Writer, StoreError> {
    open_within(MemoryLimit::default(), path, retentions)
}

/// Opens the log in a folder, or creates it.
pub(crate) fn open_within(
    limit: MemoryLimit,
    path: &Path,
    retentions: Retentions,
) -> Result<Writer, StoreError> {
    let failed = |error| StoreError::Io { folder: path.into(), error };
    let mut folder = Folder::open(path)?;
    upgrade_opened(&folder, &mut |_| Ok(())).map_err(failed)?;
    folder.lock_log()?;
    let log = folder.log();
    let disk = Box::new(disk::Folder::of(folder).map_err(failed)?);
    let opened = Writer::open_within(limit, disk, FILE_BYTES, retentions, random(), now())
        .map_err(failed)?;
    for damage in opened.damage() {
        tracing::error!(
            "messages are lost, because in {}, {damage}; peers send those that they have",
            log.display()
        );
    }
    Ok(opened)
}

#[cfg(test)]
pub(crate) mod tests;
