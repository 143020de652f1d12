//! Copies a data folder while a node uses it.
//!
//! The node never changes a sealed segment of its log, and never reuses a segment while a backup links to it. So a backup
//! begins with hard links to all segments, in a [staging folder](Staging) inside the log's folder. The rest depends on the
//! target:
//!
//! - On the same volume, the link to the active segment is replaced by a copy, and the staging folder becomes the target.
//! - On another volume, all segments are copied into a [hidden folder](Partial) there, which becomes the target.
//!
//! Either way, the last step is a rename, so the target appears only when it is complete and synced. Before that rename, the
//! backup checks that the volume lists each copy with its full length.

mod partial;
mod staging;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use gossiper_member::node::past::{JOINING, lacks_expected_data};

use self::partial::Partial;
use self::staging::Staging;
pub(crate) use self::staging::remove_abandoned;
use crate::disk;
use crate::folder::{self, DATABASE, LOG, OLD_DATABASE, put_notice};

/// How often the linking begins again. Each time, the node has just removed a segment or sealed one,
/// which happens every few seconds at most.
const ATTEMPTS: usize = 100;

/// Copies a node's data folder to a new folder. The node can keep running. The copy has everything that the node had
/// stored at the time of the call, and the target appears only when the copy is complete.
///
/// - **On another volume,** the files are copied and synced. The call blocks for that time, so use
///   `tokio::task::spawn_blocking` in async code. Meanwhile, the node can't free the space of the files that are still to
///   be copied, so a node whose volume is full refuses writes.
/// - **On the same volume,** the copy consists of hard links, so it takes little time and disk space at first. But the links
///   keep the node from freeing the space of messages that it removes later, so move the copy to another volume soon.
///
/// The target's volume must report a failed write from `fsync` or `close`. A mount that uploads its files later, such as
/// `rclone mount --vfs-cache-mode writes`, can lose a backup after this call has succeeded.
///
/// If the process is killed, it leaves a hidden folder beside the target. The next backup into the same parent folder removes it.
///
/// A node can start on the copy. That node gets later messages from the other nodes. It refuses
/// [positions](crate::Position) that are newer than the copy, but earlier positions stay valid.
///
/// # Errors
///
/// If the target exists or its volume is full, if another backup of the folder is running, if the folder is from an
/// earlier release, or if this user may not read the folder. The backup also fails if the node has seeds, and has never had its
/// cluster's data, so that a job doesn't replace its good backups with an empty one.
pub fn backup(folder: impl AsRef<Path>, target: impl AsRef<Path>) -> io::Result<()> {
    link_or_copy(folder.as_ref(), target.as_ref()).map(drop)
}

/// How a backup has got the segments of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BackupMethod {
    /// The backup shares the sealed segments with the node.
    Linked,
    /// The backup has files of its own.
    Copied,
}

/// Like [`backup`], and tells which method the target's volume has allowed.
pub fn link_or_copy(folder: &Path, target: &Path) -> io::Result<BackupMethod> {
    check(folder)?;
    let log = folder.join(LOG);
    if target.exists() {
        return Err(target_exists());
    }
    if is_inside(target, &log)? {
        let reason = "the target is in the folder of the node's log: choose another one";
        return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
    }
    folder::create_above(target).map_err(explain_target)?;
    let staging = Staging::claim(&log).map_err(explain_source)?;
    let partial = Partial::beside(target, &log)?;
    let probe = staging.create_probe().map_err(explain_source)?;
    let method = match fs::rename(probe, partial.path()) {
        Ok(()) => BackupMethod::Linked,
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => BackupMethod::Copied,
        Err(error) => return Err(explain_target(error)),
    };
    let links = Links::create(&log, staging.links()).map_err(explain_source)?;
    let finish = || match method {
        BackupMethod::Linked => {
            let copies = links.detach_active()?;
            publish(staging.path(), &copies, target)
        }
        BackupMethod::Copied => {
            partial.create(&log)?;
            let copies = links.copy_to(&partial.path().join(LOG))?;
            publish(partial.path(), &copies, target)
        }
    };
    finish().map_err(explain_target)?;
    Ok(method)
}

/// Says why a folder can't be copied.
fn check(folder: &Path) -> io::Result<()> {
    let has = |name| folder.join(name).exists();
    let reason = match fs::read_dir(folder)
        .and_then(|_| fs::read_dir(folder.join(LOG)))
        .map(Iterator::count)
    {
        _ if has(OLD_DATABASE) => {
            "the folder's upgrade isn't complete: try again when the node is ready"
        }
        Ok(0) => "the files of the node's log were deleted",
        Ok(_) => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let reason = "only root and the user that runs the node can read the data folder";
            return Err(io::Error::new(error.kind(), reason));
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ if !folder.exists() => "there is no such data folder",
        _ if has(DATABASE) => {
            "version 0.1 has written the data folder: stop the node, and copy it with cp -a"
        }
        _ => "this isn't the data folder of a node",
    };
    Err(io::Error::new(io::ErrorKind::NotFound, reason))
}

/// Whether a new path would be somewhere in a folder.
fn is_inside(path: &Path, folder: &Path) -> io::Result<bool> {
    // The nearest folder above it that exists. The one above a lone name is the current one.
    let mut above = path.ancestors().skip(1).map(|path| Path::new(".").join(path));
    let above = above.find_map(|path| path.canonicalize().ok());
    let folder = folder.canonicalize()?;
    Ok(above.is_some_and(|above| above.starts_with(folder)))
}

/// The names of files, and their lengths.
type Lengths = BTreeMap<OsString, u64>;

/// Gives a folder that has all segments the name of the target. `copies` are the segments that the backup has written.
fn publish(complete: &Path, copies: &Lengths, target: &Path) -> io::Result<()> {
    // An earlier release must not start on the backup, either.
    put_notice(complete)?;
    verify(&complete.join(LOG), copies)?;
    fs::rename(complete, target).map_err(|error| match error.kind() {
        // Another node's backup has got the name during the copy. POSIX allows either error.
        io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::AlreadyExists => target_exists(),
        _ => error,
    })?;
    folder::sync(&target.join(".."))
}

/// Fails if a volume has dropped or shortened a copy without an error. Other files don't matter, because some volumes add
/// their own, such as `.nfs0001`.
fn verify(folder: &Path, copies: &Lengths) -> io::Result<()> {
    let mut found = Lengths::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if copies.contains_key(&entry.file_name()) {
            found.insert(entry.file_name(), entry.metadata()?.len());
        }
    }
    for (name, written) in copies {
        let flaw = match found.get(name) {
            Some(len) if len == written => continue,
            Some(len) => format!("has stored {len} of the {written} bytes of"),
            None => "has lost".into(),
        };
        return Err(io::Error::other(format!(
            "the target's volume {flaw} the file {}, so no backup was made: check that volume's free space, or \
             choose another volume",
            name.display()
        )));
    }
    Ok(())
}

fn target_exists() -> io::Error {
    io::Error::new(io::ErrorKind::AlreadyExists, "the target exists already")
}

fn is_lack_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Says why the links can't be made.
fn explain_source(error: io::Error) -> io::Error {
    if !is_lack_of_space(&error) {
        return error;
    }
    let reason = "the data folder's volume is full, and a backup needs a few kB for its links there: free some \
                  space or inodes, or back up another node";
    io::Error::new(error.kind(), reason)
}

/// Says why the target can't be created.
fn explain_target(error: io::Error) -> io::Error {
    let reason = match error.kind() {
        io::ErrorKind::PermissionDenied => "this user may not create the target",
        _ if is_lack_of_space(&error) => {
            "the target's volume is full, so no backup was made: free some space there, or choose another volume"
        }
        _ => return error,
    };
    io::Error::new(error.kind(), reason)
}

/// Hard links to all segments that have entries. The node can remove these segments, but can't reuse them.
struct Links {
    folder: PathBuf,
    /// The names of the sealed segments, oldest first.
    sealed: Vec<OsString>,
    /// The name of the active segment, and where its entries ended. The node writes behind these entries meanwhile, and a
    /// copy of the whole file could get some of those writes without the writes in front of them.
    active: Option<(OsString, u32)>,
}

impl Links {
    /// Creates `folder`, with links to the segments that `log` has at one moment.
    fn create(log: &Path, folder: PathBuf) -> io::Result<Self> {
        for _ in 0..ATTEMPTS {
            let error = match Self::attempt(log, folder.clone()) {
                Ok(links) => return Ok(links),
                Err(error) => error,
            };
            match error.kind() {
                // The node has sealed a segment, or has removed one and moved its messages to a newer one.
                io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => {
                    fs::remove_dir_all(&folder)?;
                }
                _ => return Err(error),
            }
        }
        Err(io::Error::other("the node removes messages faster than they can be copied"))
    }

    fn attempt(log: &Path, folder: PathBuf) -> io::Result<Self> {
        folder::create_part(&folder)?;
        let log = disk::Folder::new(log)?;
        if lacks_expected_data(&log.note(JOINING)?) {
            return Err(io::Error::other(
                "the node has never had its cluster's data, so no backup was made: back up another node, or check \
                 with `gossiperd members` that this node reaches its seeds",
            ));
        }
        let (segments, end) = log.files_in_use()?;
        let mut names = Vec::new();
        for segment in segments {
            let name = segment.file_name().unwrap_or_default();
            fs::hard_link(&segment, folder.join(name))?;
            names.push(name.to_owned());
        }
        let active = names.pop().map(|name| (name, end));
        Ok(Self { folder, sealed: names, active })
    }

    /// Replaces the link to the active segment with a copy, so that the node's later writes stay out of the backup.
    fn detach_active(self) -> io::Result<Lengths> {
        let mut written = Lengths::new();
        if let Some((name, end)) = self.active {
            let (link, copy) = (self.folder.join(&name), self.folder.join("newest"));
            written.insert(name, copy_start(&link, &copy, end.into())?);
            fs::rename(copy, link)?;
        }
        folder::sync(&self.folder)?;
        Ok(written)
    }

    /// Copies the segments into a folder on another volume. Each link is removed as soon as its segment is copied. That
    /// gives the node the space of the oldest segments back early, and those are the segments that it removes first.
    fn copy_to(self, copies: &Path) -> io::Result<Lengths> {
        let mut written = Lengths::new();
        let sealed = self.sealed.into_iter().map(|name| (name, u64::MAX));
        for (name, len) in sealed.chain(self.active.map(|(name, end)| (name, end.into()))) {
            let (link, copy) = (self.folder.join(&name), copies.join(&name));
            written.insert(name, copy_start(&link, &copy, len)?);
            fs::remove_file(link)?;
        }
        folder::sync(copies)?;
        Ok(written)
    }
}

/// Copies at most `len` bytes of a file into a new file, and syncs them. Returns their number.
fn copy_start(from: &Path, to: &Path, len: u64) -> io::Result<u64> {
    let mut copy = folder::create_new(to)?;
    let copied = io::copy(&mut File::open(from)?.take(len), &mut copy)?;
    folder::sync_and_close(copy)?;
    Ok(copied)
}
