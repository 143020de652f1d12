//! The folder of a log: which process uses it, who may read it, and what earlier releases find there.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown, lchown,
};
use std::path::{Path, PathBuf};

use rustix::fs::{fsync, statvfs};
use rustix::io::{Errno, retry_on_intr};

pub(crate) const LOCK: &str = "lock";
/// The folder of the store.
pub(crate) const LOG: &str = "log";
/// Where earlier releases kept the messages. SQLite's other files begin with the same name.
pub(crate) const DATABASE: &str = "messages.sqlite";
#[cfg(any(test, feature = "sqlite"))]
const JOURNAL: &str = "messages.sqlite-wal";
#[cfg(feature = "sqlite")]
const SHARED_MEMORY: &str = "messages.sqlite-shm";
/// The database during an upgrade.
pub(crate) const OLD_DATABASE: &str = "old.sqlite";

/// Is in the place of the database, so that an earlier release refuses to start instead of starting
/// without messages.
const NOTICE: &str = "This folder belongs to gossiper 0.2 or a later version.
Its messages are in the folder \"log\". Earlier versions can't read them.
Don't delete this folder: it may have the only copy of a message.
";
/// Later versions may change the rest.
const NOTICE_START: &str = "This folder belongs to gossiper ";

/// The reason why a data folder can't be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// Another process uses the folder.
    #[error("another process uses the data folder {}", .0.display())]
    InUse(PathBuf),
    /// The system refuses to read or write, or the data is damaged.
    #[error("can't use the data folder {}: {error}{}", .folder.display(), advice(.error))]
    Io {
        /// The folder.
        folder: PathBuf,
        /// The system's error.
        #[source]
        error: io::Error,
    },
}

fn advice(error: &io::Error) -> &'static str {
    let is_damage = matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof | io::ErrorKind::Other
    );
    if is_damage || Errno::from_io_error(error) == Some(Errno::IO) {
        ". If the data is damaged, move the folder away: the node gets everything again that other \
         nodes still have"
    } else {
        ""
    }
}

/// A folder that belongs to this process until it is dropped.
#[derive(Debug)]
pub(crate) struct Folder {
    path: PathBuf,
    locks: Vec<File>,
}

impl Drop for Folder {
    fn drop(&mut self) {
        // Closing the file isn't enough: a child process that has just started can still have it.
        self.locks.iter().for_each(|lock| _ = lock.unlock());
    }
}

impl Folder {
    /// Opens a folder, or creates it. Only the node's user can read the messages in it.
    pub(crate) fn open(path: &Path) -> Result<Self, StoreError> {
        let failed = |error| StoreError::Io { folder: path.into(), error };
        create_folder(path).map_err(failed)?;
        let lock = create(&path.join(LOCK)).map_err(failed)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => StoreError::InUse(path.into()),
            TryLockError::Error(error) => failed(cannot_lock(&error)),
        })?;
        let folder = Self { path: path.into(), locks: vec![lock] };
        if let Err(error) = folder.restrict() {
            let path = path.display();
            tracing::warn!("other users may be able to read the messages in {path}: {error}");
        }
        Ok(folder)
    }

    /// Also locks the folder of the log, because people and programs delete files that are called
    /// `lock`. On network volumes, this only keeps out processes of the same machine.
    pub(crate) fn lock_log(&mut self) -> Result<(), StoreError> {
        let log = create_part(&self.log()).and_then(|()| File::open(self.log()));
        let log = log.map_err(|error| StoreError::Io { folder: self.path.clone(), error })?;
        if let Err(TryLockError::WouldBlock) = log.try_lock() {
            return Err(StoreError::InUse(self.path.clone()));
        }
        self.locks.push(log);
        Ok(())
    }

    /// Takes the rights of other users away if the folder is from an earlier release, or if someone
    /// has created it for the node. If it also holds other things, it keeps its own rights.
    fn restrict(&self) -> io::Result<()> {
        let mut is_shared = false;
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            let name = entry.file_name();
            let is_ours = |own: &str| name.as_encoded_bytes().starts_with(own.as_bytes());
            if name == LOCK || name == LOG || is_ours(DATABASE) || is_ours(OLD_DATABASE) {
                make_private(&entry.path())?;
            } else {
                is_shared = true;
            }
        }
        if is_shared { Ok(()) } else { make_private(&self.path) }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The folder of the store.
    pub(crate) fn log(&self) -> PathBuf {
        self.path.join(LOG)
    }

    /// The database of an earlier release, or a notice in its place.
    pub(crate) fn database(&self) -> PathBuf {
        self.path.join(DATABASE)
    }

    /// The database while its messages move to the store.
    pub(crate) fn old_database(&self) -> PathBuf {
        self.path.join(OLD_DATABASE)
    }

    /// SQLite's journal.
    #[cfg(feature = "sqlite")]
    pub(crate) fn journal(&self) -> PathBuf {
        self.path.join(JOURNAL)
    }

    /// The file that SQLite's connections share while there is a journal.
    #[cfg(feature = "sqlite")]
    pub(crate) fn shared_memory(&self) -> PathBuf {
        self.path.join(SHARED_MEMORY)
    }

    /// Whether earlier releases find the notice instead of a database.
    pub(crate) fn has_notice(&self) -> io::Result<bool> {
        let mut start = Vec::new();
        File::open(self.database())?.take(NOTICE_START.len() as u64).read_to_end(&mut start)?;
        Ok(start == NOTICE_START.as_bytes())
    }

    /// Makes created, renamed, and removed files last.
    #[cfg(feature = "sqlite")]
    pub(crate) fn sync(&self) -> io::Result<()> {
        sync(&self.path)
    }

    /// How many bytes the volume has left, not counting those that the journal already has.
    #[cfg(feature = "sqlite")]
    pub(crate) fn room(&self) -> u64 {
        free_bytes(&self.path).unwrap_or(u64::MAX)
    }
}

/// The error for a data folder whose volume has refused a lock.
pub(crate) fn cannot_lock(error: &io::Error) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, format!("its volume can't lock files: {error}"))
}

/// How many bytes a volume has left. Some network volumes don't say.
pub(crate) fn free_bytes(path: &Path) -> Option<u64> {
    let volume = statvfs(path).ok().filter(|volume| volume.f_blocks > 0)?;
    // Without an inode, no file can use the free blocks. Some file systems don't count inodes.
    let has_inodes = volume.f_files == 0 || volume.f_ffree > 0;
    Some(if has_inodes { volume.f_bavail.saturating_mul(volume.f_frsize) } else { 0 })
}

/// Puts the notice for earlier releases into a folder. At every moment, there is either the notice or
/// what was there before.
pub(crate) fn put_notice(folder: &Path) -> io::Result<()> {
    let new = folder.join("messages.new");
    let mut file = create(&new)?;
    file.set_len(0)?;
    file.write_all(NOTICE.as_bytes())?;
    sync_and_close(file)?;
    fs::rename(new, folder.join(DATABASE))?;
    sync(folder)
}

/// Creates a folder that only this user can look into, and the folders above it.
pub(crate) fn create_folder(path: &Path) -> io::Result<()> {
    let is_new = !path.exists();
    create_above(path)?;
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(explain)?;
    if is_new { sync(&path.join("..")) } else { Ok(()) }
}

/// Creates the folders above a path.
pub(crate) fn create_above(path: &Path) -> io::Result<()> {
    let is_missing = |folder: &&Path| !folder.as_os_str().is_empty() && !folder.exists();
    let missing = Vec::from_iter(path.ancestors().skip(1).take_while(is_missing));
    fs::create_dir_all(path.parent().unwrap_or(path)).map_err(explain)?;
    // Syncing a file doesn't make the folders last that it is in.
    missing.into_iter().try_for_each(|folder| sync(&folder.join("..")))
}

/// Says why a folder can't be created.
fn explain(error: io::Error) -> io::Error {
    if error.kind() != io::ErrorKind::AlreadyExists {
        return error;
    }
    let reason = "a file is in its place, or a link to something that is missing";
    io::Error::new(error.kind(), reason)
}

/// Like [`create_folder`], for a part of a data folder. It belongs to the owner of the data folder.
pub(crate) fn create_part(path: &Path) -> io::Result<()> {
    if !path.exists() {
        create_folder(path)?;
        if let Some((user, group)) = owner_above(path) {
            _ = lchown(path, user, group);
        }
    }
    Ok(())
}

/// The owner that a new part of a data folder should have. Only root can give files away. Without
/// that, the node's user couldn't read them after root has started the node or made a backup.
fn owner_above(path: &Path) -> Option<(Option<u32>, Option<u32>)> {
    let folder = fs::metadata(path.parent()?).ok()?;
    Some((Some(folder.uid()), Some(folder.gid())))
}

/// Makes created, renamed, and removed files of a folder last.
pub(crate) fn sync(folder: &Path) -> io::Result<()> {
    let folder = File::open(folder)?;
    match or_plain_sync(folder.sync_all(), &folder) {
        // Volumes that can't sync folders make such changes last at once, as SMB does.
        Err(error) if is_unsupported(&error) => Ok(()),
        result => result,
    }
}

/// Makes the content of a file last.
pub(crate) fn sync_file(file: &File) -> io::Result<()> {
    or_plain_sync(file.sync_data(), file)
}

/// Makes the content of a finished file last. Some network volumes, such as `rclone mount`, ignore the sync, and report a
/// failed write only from close(2). Dropping a [`File`] would discard that result.
pub fn sync_and_close(file: File) -> io::Result<()> {
    sync_file(&file)?;
    nix::unistd::close(file).map_err(|errno| {
        let error = io::Error::from(errno);
        let reason = format!("the volume has failed to store a file, and may be full: {error}");
        io::Error::new(error.kind(), reason)
    })
}

/// On macOS, the standard library also empties the cache of the device, which network volumes can't.
fn or_plain_sync(result: io::Result<()>, file: &File) -> io::Result<()> {
    match result {
        Err(error) if is_unsupported(&error) => Ok(retry_on_intr(|| fsync(file))?),
        result => result,
    }
}

fn is_unsupported(error: &io::Error) -> bool {
    let error = Errno::from_io_error(error);
    matches!(error, Some(Errno::INVAL | Errno::NOTSUP | Errno::NOTTY))
}

/// Opens a file of a data folder for writing, or creates it.
pub(crate) fn create(path: &Path) -> io::Result<File> {
    match create_new(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            OpenOptions::new().write(true).open(path)
        }
        result => result,
    }
}

/// Creates a file in a data folder. Only the folder's owner can read it.
pub(crate) fn create_new(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    let file = options.read(true).write(true).create_new(true).mode(0o600).open(path)?;
    if let Some((user, group)) = owner_above(path) {
        _ = fchown(&file, user, group);
    }
    Ok(file)
}

fn make_private(path: &Path) -> io::Result<()> {
    let mut permissions = fs::metadata(path)?.permissions();
    if permissions.mode() & 0o077 != 0 {
        permissions.set_mode(permissions.mode() & !0o077);
        fs::set_permissions(path, permissions)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set_mode(path: &Path, mode: u32) {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    /// A folder as a release has left it that didn't care about rights.
    fn open_to_all(folder: &Path) {
        fs::create_dir_all(folder).unwrap();
        set_mode(folder, 0o755);
        for name in [LOCK, DATABASE, JOURNAL] {
            fs::write(folder.join(name), "").unwrap();
            set_mode(&folder.join(name), 0o644);
        }
    }

    #[test]
    fn only_the_node_s_user_can_read_its_folder() {
        let parent = tempfile::tempdir().unwrap();
        set_mode(parent.path(), 0o755);
        let (old, new) = (parent.path().join("old"), parent.path().join("new"));
        open_to_all(&old);
        for path in [old, new] {
            let _folder = Folder::open(&path).unwrap();
            put_notice(&path).unwrap();
            assert_eq!(mode(&path), 0o700);
            for file in fs::read_dir(&path).unwrap() {
                assert_eq!(mode(&file.unwrap().path()), 0o600);
            }
        }
        assert_eq!(mode(parent.path()), 0o755);
    }

    #[test]
    fn nobody_is_told_to_move_a_folder_away_that_is_whole() {
        let advises = |kind: io::ErrorKind| {
            let error = StoreError::Io { folder: "data".into(), error: kind.into() };
            error.to_string().contains("move the folder away")
        };
        assert!(advises(io::ErrorKind::InvalidData));
        assert!(!advises(io::ErrorKind::StorageFull));
        assert!(!advises(io::ErrorKind::ReadOnlyFilesystem));
        assert!(!advises(io::ErrorKind::NotFound));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn volumes_that_cannot_sync_folders_can_be_used() {
        let folder = Path::new("/proc");
        assert!(File::open(folder).unwrap().sync_all().is_err());
        sync(folder).unwrap();
    }

    #[test]
    fn other_things_in_the_folder_keep_their_rights() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path();
        open_to_all(path);
        let other = path.join("website");
        fs::write(&other, "").unwrap();
        set_mode(&other, 0o644);
        Folder::open(path).unwrap();
        assert_eq!([mode(path), mode(&other)], [0o755, 0o644]);
        assert_eq!(mode(&path.join(DATABASE)), 0o600);
    }
}
