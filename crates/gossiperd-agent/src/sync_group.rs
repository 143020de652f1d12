//! Syncs many files at the same time.
//!
//! A sync takes about 10 ms on a cloud disk, so 2,000 files in turn would take 20 seconds. A file system commits
//! concurrent syncs together. One `syncfs` would be simpler, but it also waits for the writes of all other programs.

use std::fs::File;
use std::sync::{Mutex, PoisonError};
use std::{io, mem, thread};

/// A group syncs this many files at a time, each on a thread of its own. That stays far below the common limit of
/// 1,024 open files, and takes 2,000 files through a cloud disk in less than a second.
const FILES_MAX: usize = 32;

/// A file or a folder whose changes may not be on disk yet. The default has nothing to sync, like a hard link.
#[derive(Default)]
#[must_use = "a power failure can lose the changes until a `SyncGroup` has synced them"]
pub(super) struct Unsynced(Option<File>);

impl From<File> for Unsynced {
    fn from(file: File) -> Self {
        Self(Some(file))
    }
}

/// Files and folders that must all be on disk before the next step, in any order.
#[derive(Default)]
pub(super) struct SyncGroup {
    /// Each file has a name for its errors.
    files: Vec<(String, File)>,
}

impl SyncGroup {
    /// Adds a file. If that fills the group, it syncs the group's files, so an error can be about an earlier file.
    pub(super) fn add(&mut self, name: &str, Unsynced(file): Unsynced) -> io::Result<()> {
        self.files.extend(file.map(|file| (name.into(), file)));
        if self.files.len() < FILES_MAX { Ok(()) } else { mem::take(self).finish() }
    }

    /// Returns once all files that were added are on disk.
    pub(super) fn finish(self) -> io::Result<()> {
        concurrently(self.files, |(name, file)| sync_and_close(file).map_err(about(&name)))
    }
}

/// Some file systems, such as NFS and many that use FUSE, report a failed write only when the file is closed. Dropping
/// a [`File`] would discard that error.
pub(super) fn sync_and_close(file: File) -> io::Result<()> {
    file.sync_all()?;
    Ok(nix::unistd::close(file)?)
}

/// Puts the name of a file in front of an error.
pub(super) fn about(name: &str) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{name}: {error}"))
}

/// Works on all items at the same time, and fails if any item fails.
fn concurrently<T: Send>(
    items: Vec<T>,
    work: impl Fn(T) -> io::Result<()> + Sync,
) -> io::Result<()> {
    let helper_count = items.len().saturating_sub(1);
    let queue = Mutex::new(items);
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).pop();
    let work_through_queue = || {
        while let Some(item) = next() {
            work(item)?;
        }
        Ok(())
    };
    thread::scope(|scope| {
        // At a limit on threads, such as systemd's `TasksMax`, fewer threads share the items.
        let spawn = |_| thread::Builder::new().spawn_scoped(scope, work_through_queue).ok();
        let helpers = Vec::from_iter((0..helper_count).map_while(spawn));
        let mut outcome = work_through_queue();
        for helper in helpers {
            outcome = outcome.and(helper.join().expect("a sync doesn't panic"));
        }
        outcome
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Condvar;
    use std::time::Duration;

    use super::*;

    #[test]
    fn no_item_waits_for_another_and_each_failure_counts() {
        for failing in [None, Some(0), Some(7), Some(FILES_MAX - 1)] {
            let (started, has_started) = (Mutex::new(0), Condvar::new());
            let outcome = concurrently(Vec::from_iter(0..FILES_MAX), |item| {
                let mut count = started.lock().unwrap();
                *count += 1;
                has_started.notify_all();
                let patience = Duration::from_secs(120);
                let waited = has_started.wait_timeout_while(count, patience, |it| *it < FILES_MAX);
                assert!(!waited.unwrap().1.timed_out(), "the items take turns");
                if Some(item) == failing { Err(io::Error::other("failed")) } else { Ok(()) }
            });
            assert_eq!(outcome.is_err(), failing.is_some());
        }
    }
}
