//! The agent's file system interface. `tree.rs` implements it on disk, and the simulation in memory.

use std::io;

use super::access::Access;
use super::sync_group::Unsynced;
use super::tree::{Found, Origin};

/// An offset in a file, and the bytes to write there.
pub(super) type Patch = (usize, Vec<u8>);

/// A file that has the mode that was asked for.
pub(super) struct Chmod {
    /// The file had another mode before.
    pub(super) has_changed: bool,
    pub(super) file: Unsynced,
}

/// Why a file takes the place of another one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    Change,
    Rollback,
}

/// The files of keys, and the agent's private files.
///
/// Syncs are slow, so only the methods that store the state wait for the disk: [`Self::write_private`],
/// [`Self::patch_private`], and [`Self::swap_private`]. For the others, the caller syncs many changes together:
///
/// - The contents of a new file, or a file's new mode, are on disk once its [`Unsynced`] is synced.
/// - A change of a key's path is atomic, and is on disk once each [folder](Self::folder) on that path is synced.
/// - The name of a private file is on disk before the next state is.
pub(super) trait Disk: Send {
    /// Opens whichever folder is at the path now.
    fn reopen(&self) -> io::Result<Box<dyn Disk>>;

    /// Writes a private file that [`Self::place`] can move to a key's path.
    fn stage(
        &self,
        name: &str,
        key: &str,
        bytes: &[u8],
        origin: Origin<'_>,
    ) -> io::Result<Unsynced>;

    /// Opens a subfolder, so that the changes of its entries can be synced. `None` is the agent's folder itself.
    fn folder(&self, path: Option<&str>) -> io::Result<Unsynced>;

    fn lock(&self) -> io::Result<()>;

    /// Whether the folder and its journal are still at their paths.
    fn is_in_place(&self) -> bool;

    /// Creates a subfolder again, with the access that it had when the agent deleted it.
    fn restore_folder(&self, path: &str, access: &Access) -> io::Result<()>;

    fn look(&self, key: &str) -> io::Result<Found>;

    /// The permissions of the file or the folder at a path. For a link, they are its target's.
    fn access(&self, path: &str) -> Option<Access>;

    /// `--mode`, which each staged file gets.
    fn mode_flag(&self) -> Option<u32>;

    /// Gives a key's file the mode that `new_mode` makes of its present one. Returns `None` if that has to wait, because the
    /// path has no regular file with this hash.
    fn change_mode(
        &self,
        key: &str,
        hash: &str,
        new_mode: &dyn Fn(u32) -> u32,
    ) -> io::Result<Option<Chmod>>;

    /// A number that changes whenever someone touches a key's file. It reads no contents.
    fn fingerprint(&self, key: &str) -> u64;

    /// Keeps a key's file under a private name, too.
    fn back_up(&self, key: &str, backup: &str) -> io::Result<Unsynced>;

    /// The contents of a key's file.
    fn read(&self, key: &str) -> io::Result<Vec<u8>>;

    /// Copies a backup to another private name, with its owner, mode, and attributes. Returns `None` if no copy can take
    /// its place, because it is a symbolic link, or has an owner that the agent can't give to a file.
    fn copy_backup(&self, backup: &str, copy: &str) -> io::Result<Option<Unsynced>>;

    /// Moves a private file to a key's path, where it looks newer than the file that it replaces.
    fn place(&self, private: &str, key: &str, placement: Placement) -> io::Result<()>;

    fn delete(&self, key: &str) -> io::Result<()>;

    /// Fails unless the folder is empty.
    fn delete_folder(&self, path: &str) -> io::Result<()>;

    fn has_private(&self, name: &str) -> io::Result<bool>;

    fn read_private(&self, name: &str) -> io::Result<Option<Vec<u8>>>;

    /// Writes a private file that doesn't exist yet. A crash can leave a part of it.
    fn draft_private(&self, name: &str, bytes: &[u8]) -> io::Result<Unsynced>;

    fn rename_private(&self, from: &str, to: &str) -> io::Result<()>;

    /// Replaces a private file atomically. The names of all other private files are on disk before it is.
    fn write_private(&self, name: &str, bytes: &[u8]) -> io::Result<()>;

    fn clear_private(&self, is_obsolete: &dyn Fn(&str) -> bool) -> io::Result<()>;

    /// Overwrites parts of a private file, which then ends with the last patch. Only this change isn't atomic.
    fn patch_private(&self, name: &str, patches: &[Patch]) -> io::Result<()>;

    /// Swaps the names of two private files, after all other names are on disk. Not every file system can do that.
    fn swap_private(&self, one: &str, other: &str) -> io::Result<()>;
}
