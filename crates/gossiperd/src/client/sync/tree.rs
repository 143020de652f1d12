//! The file operations of `sync`. None of them can leave the folder.

use std::fs::{File, Permissions};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use rustix::fs::{
    AtFlags, Dir, FileType, FlockOperation, Mode, OFlags, RawMode, Stat, flock, fstat, fsync,
    linkat, mkdirat, open, openat, renameat, stat, statat, unlinkat,
};
use rustix::io::Errno;

/// The largest value that a member can publish with the library. That is more than the API takes.
const VALUE_MAX: u64 = 8 << 20;
/// The subfolder for the journal and for temporary files. Patterns such as `conf.d/*` skip its name,
/// and no file in it has an extension.
pub(super) const PRIVATE: &str = ".gossiper-sync";
/// `NAME_MAX` of common file systems.
const NAME_MAX: usize = 255;

const FOLDER: OFlags = OFlags::DIRECTORY.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
/// Opening a named pipe would wait for a writer.
const FILE: OFlags = OFlags::NOFOLLOW.union(OFlags::NONBLOCK).union(OFlags::CLOEXEC);

/// Identifies the contents of a file.
pub(super) fn hash(bytes: &[u8]) -> String {
    blake3::hash(bytes).to_string()
}

/// Refuses a key unless it is the only spelling of a path within the folder.
pub(super) fn check_name(key: &str) -> Result<(), String> {
    let fault = |part: &str| match part {
        "" => Some("it begins or ends with a slash, or has two in a row"),
        "." | ".." => Some("it has `.` or `..` as a part"),
        _ if part.eq_ignore_ascii_case(PRIVATE) => Some("the agent's journal has this name"),
        _ if part.len() > NAME_MAX => Some("a part has more than 255 bytes"),
        _ if part.contains(char::is_control) => Some("it has a control character"),
        _ => None,
    };
    match key.split('/').find_map(fault) {
        Some(fault) => Err(format!("the key {key:?} can't be a file: {fault}")),
        None => Ok(()),
    }
}

/// The folders that contain a key's file, outermost first.
pub(super) fn ancestors(key: &str) -> impl Iterator<Item = &str> {
    key.match_indices('/').map(|(at, _)| &key[..at])
}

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

/// A folder, which this process has locked.
///
/// Every path is resolved part by part from the folder's descriptor, without following links. So a link
/// that appears between two operations can't redirect the second. Each change of a key's path is atomic,
/// and is on disk when its method returns.
pub(super) struct Tree {
    root: OwnedFd,
    private: OwnedFd,
    /// `--mode`.
    mode: Option<u32>,
}

impl Tree {
    /// Only `path` itself may be a link, because the user has chosen it.
    pub(super) fn open(path: &Path, mode: Option<u32>) -> io::Result<Self> {
        let root = open(path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        match mkdirat(&root, PRIVATE, Mode::RWXU) {
            Ok(()) => fsync(&root)?,
            Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
        let private = openat(&root, PRIVATE, FOLDER, Mode::empty())
            .map_err(|error| io::Error::other(format!("{PRIVATE}: {error}")))?;
        match flock(&private, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self { root, private, mode }),
            Err(Errno::WOULDBLOCK) => Err(io::Error::other("another `gossiperd sync` uses it")),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the folder is still at this path, and still has its journal.
    pub(super) fn is_at(&self, path: &Path) -> bool {
        let identity = |it: Stat| (it.st_dev, it.st_ino);
        let found = stat(path.join(PRIVATE)).map(identity);
        found.is_ok() && found == fstat(&self.private).map(identity)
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
        let mode = self.mode.map(|mode| 0o700 | mode | ((mode & 0o444) >> 2));
        mkdirat(parent, name, Mode::from_raw_mode(mode.unwrap_or(0o755) as RawMode))?;
        let folder = File::from(openat(parent, name, FOLDER, Mode::empty())?);
        if let Some(mode) = mode {
            let inherited_setgid = folder.metadata()?.mode() & 0o2000;
            folder.set_permissions(Permissions::from_mode(mode | inherited_setgid))?;
        }
        fsync(parent)?;
        Ok(folder.into())
    }

    pub(super) fn look(&self, key: &str) -> io::Result<Found> {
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
                let mut bytes = Vec::new();
                self.open_file(key)?.take(VALUE_MAX + 1).read_to_end(&mut bytes)?;
                Found::File(hash(&bytes))
            }
            Some(_) => Found::Special,
        })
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
        let flags = FILE | OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL;
        Ok(openat(&self.private, name, flags, Mode::from_raw_mode(mode))?.into())
    }

    /// Writes a private file for [`Self::place`]. It gets the mode and the owner of the key that it
    /// `replaces`.
    pub(super) fn stage(&self, name: &str, bytes: &[u8], replaces: Option<&str>) -> io::Result<()> {
        let mut file = self.create_private(name, 0o644)?;
        let old = replaces.map(|key| self.open_file(key)?.metadata()).transpose()?;
        if let Some(old) = &old {
            // Only root can give a file away. Others may still be able to keep its group.
            _ = fchown(&file, Some(old.uid()), Some(old.gid()))
                .or_else(|_| fchown(&file, None, Some(old.gid())));
        }
        if let Some(mode) = self.mode.or(old.map(|old| old.mode() & 0o777)) {
            file.set_permissions(Permissions::from_mode(mode))?;
        }
        file.write_all(bytes)?;
        file.sync_all()
    }

    /// Keeps a key's file under a private name, too.
    pub(super) fn back_up(&self, key: &str, backup: &str) -> io::Result<()> {
        let (folder, name) = self.parent(key, false)?;
        if linkat(folder, name, &self.private, backup, AtFlags::empty()).is_ok() {
            return Ok(());
        }
        // Some file systems have no hard links, and Linux forbids those to files of other users.
        let mut old = self.open_file(key)?;
        let mut copy = self.create_private(backup, 0o600)?;
        io::copy(&mut old, &mut copy)?;
        copy.set_permissions(old.metadata()?.permissions())?;
        copy.sync_all()
    }

    /// Moves a private file to a key's path.
    pub(super) fn place(&self, private: &str, key: &str) -> io::Result<()> {
        let (folder, name) = self.parent(key, true)?;
        renameat(&self.private, private, &folder, name)?;
        Ok(fsync(folder)?)
    }

    pub(super) fn delete(&self, key: &str) -> io::Result<()> {
        let (folder, name) = self.parent(key, false)?;
        unlinkat(&folder, name, AtFlags::empty())?;
        Ok(fsync(folder)?)
    }

    /// Fails unless the folder is empty.
    pub(super) fn delete_folder(&self, path: &str) -> io::Result<()> {
        let (folder, name) = self.parent(path, false)?;
        unlinkat(&folder, name, AtFlags::REMOVEDIR)?;
        Ok(fsync(folder)?)
    }

    pub(super) fn has_private(&self, name: &str) -> io::Result<bool> {
        match statat(&self.private, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(_) => Ok(true),
            Err(Errno::NOENT) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn read_private(&self, name: &str) -> io::Result<Option<String>> {
        match openat(&self.private, name, FILE, Mode::empty()).map_err(io::Error::from) {
            Ok(file) => io::read_to_string(File::from(file)).map(Some),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Replaces a private file atomically. All other private files are on disk before it is.
    pub(super) fn write_private(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        const TEMPORARY: &str = "next";
        _ = unlinkat(&self.private, TEMPORARY, AtFlags::empty());
        let mut file = self.create_private(TEMPORARY, 0o600)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fsync(&self.private)?;
        renameat(&self.private, TEMPORARY, &self.private, name)?;
        Ok(fsync(&self.private)?)
    }

    /// Deletes the private files whose names begin like this.
    pub(super) fn clear_private(&self, prefixes: &[&str]) -> io::Result<()> {
        for entry in Dir::read_from(&self.private)?.collect::<Result<Vec<_>, _>>()? {
            let name = entry.file_name();
            if prefixes.iter().any(|prefix| name.to_bytes().starts_with(prefix.as_bytes())) {
                unlinkat(&self.private, name, AtFlags::empty())?;
            }
        }
        Ok(())
    }
}
