//! The file operations of `sync`. None of them can leave the folder.

mod mode;
mod names;
mod staging;

use std::fs::{self, File, Permissions};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use gossiperd_api::rollout::change::hash;
use rustix::fs::{
    AtFlags, Dir, FileType, FlockOperation, Mode, OFlags, RawMode, RenameFlags, Stat, Timespec,
    Timestamps, UTIME_NOW, flock, fstat, fsync, linkat, mkdirat, open, openat, renameat,
    renameat_with, stat, statat, unlinkat, utimensat,
};
use rustix::io::Errno;

pub(super) use self::names::ancestors;
pub use self::names::check_name;
pub(super) use self::staging::Origin;
use super::access::Access;
use super::disk::{Chmod, Disk, Patch, Placement};
use super::sync_group::{Unsynced, sync_and_close};

/// The largest value that a member can publish with the library. That is more than the API takes.
const VALUE_MAX: u64 = 8 << 20;
/// The subfolder for the journal and for temporary files. Patterns such as `conf.d/*` skip its name,
/// and no file in it has an extension.
pub(super) const PRIVATE: &str = ".gossiper-sync";
/// A new file has this name for a moment, while it is still empty.
const SEED: &str = ".gossiper-sync-new";

const FOLDER: OFlags = OFlags::DIRECTORY.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
/// Opening a named pipe would wait for a writer.
const FILE: OFlags = OFlags::NOFOLLOW.union(OFlags::NONBLOCK).union(OFlags::CLOEXEC);
const NEW_FILE: OFlags = FILE.union(OFlags::WRONLY).union(OFlags::CREATE).union(OFlags::EXCL);
/// How many seconds a burst of changes may put a file ahead of the clock.
const LEAD_MAX_S: i64 = 10;
const NOW: Timespec = Timespec { tv_sec: 0, tv_nsec: UTIME_NOW };

/// The thing at a key's path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Found {
    Nothing,
    /// A regular file with this hash.
    File(String),
    Link,
    Folder,
    /// A device, a socket, or a named pipe.
    Special,
    /// This ancestor is a file or a link.
    Behind(String),
}

/// Where an agent keeps its files.
#[derive(Clone)]
pub(super) struct Layout {
    pub(super) folder: PathBuf,
    /// `--state-dir`, which then has the subfolder [`PRIVATE`] in place of `folder`.
    pub(super) state_dir: Option<PathBuf>,
    /// `--mode`.
    pub(super) mode: Option<u32>,
}

/// A folder, which this process has locked.
///
/// Every path is resolved part by part from the folder's descriptor, without following links. So a link
/// that appears between two operations can't redirect the second.
pub(super) struct Tree {
    root: OwnedFd,
    private: OwnedFd,
    layout: Layout,
}

impl Tree {
    /// Only the layout's own paths may be links, because the user has chosen them.
    pub(super) fn open(layout: Layout) -> io::Result<Self> {
        if !layout.folder.try_exists()? {
            return Err(io::Error::new(ErrorKind::NotFound, "it doesn't exist. Create it first"));
        }
        let root = open_chosen(&layout.folder)?;
        let home = match &layout.state_dir {
            Some(path) => move_state(&root, path).map_err(|error| {
                io::Error::other(format!("--state-dir {}: {error}", path.display()))
            })?,
            // The state may be elsewhere, with an agent that runs.
            None if statat(&root, PRIVATE, AtFlags::SYMLINK_NOFOLLOW).is_err() => {
                lock(&root)?;
                flock(&root, FlockOperation::Unlock)?;
                root.try_clone()?
            }
            None => root.try_clone()?,
        };
        match mkdirat(&home, PRIVATE, Mode::RWXU) {
            Ok(()) => fsync(&home)?,
            Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
        let private = openat(&home, PRIVATE, FOLDER, Mode::empty())
            .map_err(|error| io::Error::other(format!("{PRIVATE}: {error}")))?;
        let tree = Self { root, private, layout };
        tree.lock()?;
        Ok(tree)
    }

    /// Agents with different state folders only have the folder itself in common.
    fn locks(&self) -> impl Iterator<Item = &OwnedFd> {
        self.layout.state_dir.iter().map(|_| &self.root).chain([&self.private])
    }

    fn unlock(&self) -> io::Result<()> {
        Ok(self.locks().try_for_each(|it| flock(it, FlockOperation::Unlock))?)
    }

    /// Opens the folder that contains a key's file, and returns the file's name.
    fn parent<'a>(&self, key: &'a str, creates: bool) -> io::Result<(OwnedFd, &'a str)> {
        check_name(key).map_err(io::Error::other)?;
        let (mut folder, mut name) = (self.root.try_clone()?, key);
        while let Some((part, rest)) = name.split_once('/') {
            folder = match openat(&folder, part, FOLDER, Mode::empty()) {
                Err(Errno::NOENT) if creates => self.create_folder(&folder, part)?,
                opened => opened?,
            };
            name = rest;
        }
        Ok((folder, name))
    }

    /// Those who may read the files may enter their folders.
    fn create_folder(&self, parent: &OwnedFd, name: &str) -> io::Result<OwnedFd> {
        let mode = self.layout.mode.map(|mode| 0o700 | mode | ((mode & 0o444) >> 2));
        mkdirat(parent, name, Mode::from_raw_mode(mode.unwrap_or(0o755) as RawMode))?;
        let folder = File::from(openat(parent, name, FOLDER, Mode::empty())?);
        if let Some(mode) = mode {
            let inherited_setgid = folder.metadata()?.mode() & 0o2000;
            folder.set_permissions(Permissions::from_mode(mode | inherited_setgid))?;
        }
        Ok(folder.into())
    }

    fn kind(&self, key: &str) -> io::Result<Option<FileType>> {
        let (folder, name) = self.parent(key, false)?;
        match statat(folder, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(found) => Ok(Some(FileType::from_raw_mode(found.st_mode))),
            Err(Errno::NOENT) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn open_file(&self, key: &str) -> io::Result<File> {
        let (folder, name) = self.parent(key, false)?;
        Ok(openat(folder, name, FILE, Mode::empty())?.into())
    }

    fn create_private(&self, name: &str, mode: RawMode) -> io::Result<File> {
        Ok(openat(&self.private, name, NEW_FILE, Mode::from_raw_mode(mode))?.into())
    }

    /// Gives a private file the present time, but at least a later whole second than the file that it will replace. Many
    /// programs take a file with the same size and second for unchanged: Python then runs the bytecode of the replaced file,
    /// and nginx sends the same `ETag`.
    ///
    /// A key that changes several times per second would run ever further ahead of the clock. So beyond [`LEAD_MAX_S`], a
    /// change only adds a millisecond.
    fn make_newer(
        &self,
        name: &str,
        replaced: Option<Stat>,
        placement: Placement,
    ) -> io::Result<()> {
        let set_time = |last_modification| {
            let times = Timestamps { last_access: NOW, last_modification };
            utimensat(&self.private, name, &times, AtFlags::SYMLINK_NOFOLLOW)
        };
        // The file system's clock counts, and on NFS, that is the server's.
        set_time(NOW)?;
        let now_s = statat(&self.private, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mtime;
        let Some(replaced) = replaced.filter(|it| it.st_mtime >= now_s) else { return Ok(()) };
        let (seconds, nanoseconds) = (replaced.st_mtime, replaced.st_mtime_nsec as i64 + 1_000_000);
        let is_too_far = placement == Placement::Change && seconds - now_s >= LEAD_MAX_S;
        Ok(set_time(if is_too_far && nanoseconds < 1_000_000_000 {
            Timespec { tv_sec: seconds, tv_nsec: nanoseconds as _ }
        } else {
            Timespec { tv_sec: seconds.saturating_add(1), tv_nsec: 0 }
        })?)
    }
}

impl Disk for Tree {
    fn reopen(&self) -> io::Result<Box<dyn Disk>> {
        // The new folder can share its state folder with the old one.
        self.unlock()?;
        Ok(Box::new(Self::open(self.layout.clone())?))
    }

    fn stage(
        &self,
        name: &str,
        key: &str,
        bytes: &[u8],
        origin: Origin<'_>,
    ) -> io::Result<Unsynced> {
        self.write_staged(name, key, bytes, origin).map(Unsynced::from)
    }

    fn folder(&self, path: Option<&str>) -> io::Result<Unsynced> {
        let (parent, name) = match path {
            Some(path) => self.parent(path, false)?,
            None => (self.root.try_clone()?, "."),
        };
        Ok(File::from(openat(parent, name, FOLDER, Mode::empty())?).into())
    }

    fn lock(&self) -> io::Result<()> {
        self.locks().try_for_each(lock)
    }

    fn is_in_place(&self) -> bool {
        let Layout { folder, state_dir, .. } = &self.layout;
        let private = state_dir.as_ref().unwrap_or(folder).join(PRIVATE);
        [(folder, &self.root), (&private, &self.private)].into_iter().all(|(path, opened)| {
            let found = stat(path).map(identity);
            found.is_ok() && found == fstat(opened).map(identity)
        })
    }

    fn restore_folder(&self, path: &str, access: &Access) -> io::Result<()> {
        let (parent, name) = self.parent(path, true)?;
        match mkdirat(&parent, name, Mode::RWXU) {
            Err(Errno::EXIST) => return Ok(()),
            created => created?,
        }
        access.apply(&openat(&parent, name, FOLDER, Mode::empty())?.into())
    }

    fn look(&self, key: &str) -> io::Result<Found> {
        for ancestor in ancestors(key) {
            match self.kind(ancestor)? {
                Some(FileType::Directory) => {}
                Some(_) => return Ok(Found::Behind(ancestor.into())),
                None => return Ok(Found::Nothing),
            }
        }
        Ok(match self.kind(key)? {
            None => Found::Nothing,
            Some(FileType::Directory) => Found::Folder,
            Some(FileType::Symlink) => Found::Link,
            Some(FileType::RegularFile) => {
                // One more byte is enough to differ from every value.
                Found::File(hash(&read(self.open_file(key)?.take(VALUE_MAX + 1))?))
            }
            Some(_) => Found::Special,
        })
    }

    fn access(&self, path: &str) -> Option<Access> {
        let (folder, name) = self.parent(path, false).ok()?;
        let kind = FileType::from_raw_mode(statat(&folder, name, AtFlags::empty()).ok()?.st_mode);
        if !matches!(kind, FileType::RegularFile | FileType::Directory) {
            return None;
        }
        let file = openat(folder, name, FILE.difference(OFlags::NOFOLLOW), Mode::empty()).ok()?;
        Access::of(&file.into()).ok()
    }

    fn mode_flag(&self) -> Option<u32> {
        self.layout.mode
    }

    fn change_mode(
        &self,
        key: &str,
        hash: &str,
        new_mode: &dyn Fn(u32) -> u32,
    ) -> io::Result<Option<Chmod>> {
        self.change_mode_if_unedited(key, hash, new_mode)
    }

    fn fingerprint(&self, key: &str) -> u64 {
        let look = |(folder, name)| statat(folder, name, AtFlags::SYMLINK_NOFOLLOW).ok();
        let found = self.parent(key, false).ok().and_then(look);
        let facts = found.map(|it| (it.st_ino, it.st_size, it.st_ctime, it.st_ctime_nsec));
        BuildHasherDefault::<DefaultHasher>::new().hash_one(facts)
    }

    fn back_up(&self, key: &str, backup: &str) -> io::Result<Unsynced> {
        let (folder, name) = self.parent(key, false)?;
        if linkat(folder, name, &self.private, backup, AtFlags::empty()).is_ok() {
            return Ok(Unsynced::default());
        }
        // Some file systems have no hard links, and Linux forbids those to files of other users.
        let mut old = self.open_file(key)?;
        let mut copy = self.create_private(backup, 0o600)?;
        io::copy(&mut old, &mut copy)?;
        Access::of(&old)?.apply(&copy)?;
        Ok(copy.into())
    }

    fn read(&self, key: &str) -> io::Result<Vec<u8>> {
        read(self.open_file(key)?.take(VALUE_MAX))
    }

    fn copy_backup(&self, backup: &str, copy: &str) -> io::Result<Option<Unsynced>> {
        let mut original = match openat(&self.private, backup, FILE, Mode::empty()) {
            Err(Errno::LOOP) => return Ok(None),
            opened => File::from(opened?),
        };
        let mut file = self.create_private(copy, 0o600)?;
        io::copy(&mut original, &mut file)?;
        Ok(Access::duplicate(&original, &file)?.then(|| file.into()))
    }

    fn place(&self, private: &str, key: &str, placement: Placement) -> io::Result<()> {
        let (folder, name) = self.parent(key, true)?;
        let replaced = statat(&folder, name, AtFlags::SYMLINK_NOFOLLOW).ok();
        // The agent may lack the right to change the time of another user's file.
        _ = self.make_newer(private, replaced, placement);
        Ok(renameat(&self.private, private, folder, name)?)
    }

    fn delete(&self, key: &str) -> io::Result<()> {
        let (folder, name) = self.parent(key, false)?;
        Ok(unlinkat(folder, name, AtFlags::empty())?)
    }

    fn delete_folder(&self, path: &str) -> io::Result<()> {
        let (folder, name) = self.parent(path, false)?;
        Ok(unlinkat(folder, name, AtFlags::REMOVEDIR)?)
    }

    fn has_private(&self, name: &str) -> io::Result<bool> {
        match statat(&self.private, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(_) => Ok(true),
            Err(Errno::NOENT) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    fn read_private(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        match openat(&self.private, name, FILE, Mode::empty()).map_err(io::Error::from) {
            Ok(file) => read(File::from(file)).map(Some),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn draft_private(&self, name: &str, bytes: &[u8]) -> io::Result<Unsynced> {
        let mut file = self.create_private(name, 0o600)?;
        file.write_all(bytes)?;
        Ok(file.into())
    }

    fn rename_private(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(renameat(&self.private, from, &self.private, to)?)
    }

    fn write_private(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        const TEMPORARY: &str = "next";
        _ = unlinkat(&self.private, TEMPORARY, AtFlags::empty());
        let mut file = self.create_private(TEMPORARY, 0o600)?;
        let discard = |_: &io::Error| _ = unlinkat(&self.private, TEMPORARY, AtFlags::empty());
        file.write_all(bytes).and_then(|()| sync_and_close(file)).inspect_err(discard)?;
        fsync(&self.private)?;
        self.rename_private(TEMPORARY, name)?;
        Ok(fsync(&self.private)?)
    }

    fn clear_private(&self, is_obsolete: &dyn Fn(&str) -> bool) -> io::Result<()> {
        for entry in Dir::read_from(&self.private)?.collect::<Result<Vec<_>, _>>()? {
            if entry.file_name().to_str().is_ok_and(is_obsolete) {
                unlinkat(&self.private, entry.file_name(), AtFlags::empty())?;
            }
        }
        Ok(())
    }

    fn patch_private(&self, name: &str, patches: &[Patch]) -> io::Result<()> {
        let file = File::from(openat(&self.private, name, FILE | OFlags::WRONLY, Mode::empty())?);
        patches.iter().try_for_each(|(at, bytes)| file.write_all_at(bytes, *at as u64))?;
        patches.last().map_or(Ok(()), |(at, bytes)| file.set_len((at + bytes.len()) as u64))?;
        sync_and_close(file)
    }

    fn swap_private(&self, one: &str, other: &str) -> io::Result<()> {
        fsync(&self.private)?;
        renameat_with(&self.private, one, &self.private, other, RenameFlags::EXCHANGE)?;
        Ok(fsync(&self.private)?)
    }
}

fn read(mut file: impl io::Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).map(|_| bytes)
}

fn identity(file: Stat) -> (i128, i128) {
    (file.st_dev.into(), file.st_ino.into())
}

fn open_chosen(path: &Path) -> io::Result<OwnedFd> {
    Ok(open(path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?)
}

fn lock(folder: &OwnedFd) -> io::Result<()> {
    match flock(folder, FlockOperation::NonBlockingLockExclusive) {
        Err(Errno::WOULDBLOCK) => Err(io::Error::other("another `gossiperd sync` uses it")),
        locked => Ok(locked?),
    }
}

/// Opens `--state-dir`, and moves the state there if it is still in the folder.
fn move_state(root: &OwnedFd, state_dir: &Path) -> io::Result<OwnedFd> {
    fs::create_dir_all(state_dir)?;
    let home = open_chosen(state_dir)?;
    if identity(fstat(&home)?) == identity(fstat(root)?) {
        return Ok(home);
    }
    // Only an attempt shows that: two mounts of one file system have the same device.
    if renameat(root, SEED, &home, SEED) == Err(Errno::XDEV)
        || fstat(&home)?.st_dev != fstat(root)?.st_dev
    {
        return Err(io::Error::other(
            "it must be on the folder's file system and mount, because files move between the two",
        ));
    }
    if let Ok(old) = openat(root, PRIVATE, FOLDER, Mode::empty()) {
        lock(&old)?;
        renameat(root, PRIVATE, &home, PRIVATE).map_err(|error| match error {
            Errno::NOTEMPTY | Errno::EXIST => io::Error::other(format!(
                "both it and the folder have a {PRIVATE}: delete the one that is out of date"
            )),
            error => error.into(),
        })?;
        fsync(&home).and_then(|()| fsync(root))?;
    }
    Ok(home)
}
