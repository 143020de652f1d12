//! The real folder under the store.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use gossiper_member::store::{Disk, Read, end_of, is_in_use, note_in};
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::{pwritev, retry_on_intr};

use crate::folder::{self, create_new, create_part, sync, sync_file};
use crate::{allocator, backup};

/// At most this many files are open.
const OPEN_MAX: usize = 64;
/// With this much free space, the store doesn't depend on the room of a file that it has just removed.
const AMPLE_BYTES: u64 = 1 << 30;

/// A real folder. Clones share its open files.
#[derive(Clone, Debug)]
pub(crate) struct Folder {
    path: PathBuf,
    /// The folder that had this path at the start.
    original: Arc<File>,
    open: Arc<Mutex<BTreeMap<u32, Arc<File>>>>,
    /// The files that this process writes or will write, as it has allocated them.
    allocated: BTreeMap<u32, Identity>,
    /// Whether the volume has ever refused a new file. Its free space shows neither a user's quota nor inodes.
    has_refused: bool,
    /// Keeps other processes out.
    _lock: Option<Arc<folder::Folder>>,
}

impl Folder {
    /// Creates the folder if necessary. Only this user may look inside.
    pub(crate) fn new(path: &Path) -> io::Result<Self> {
        create_part(path)?;
        Ok(Self {
            path: path.into(),
            original: Arc::new(File::open(path)?),
            open: Arc::default(),
            allocated: BTreeMap::new(),
            has_refused: false,
            _lock: None,
        })
    }

    /// Opens the log in a data folder, which stays locked as long as something is written.
    pub(crate) fn of(folder: folder::Folder) -> io::Result<Self> {
        let log = Self::new(&folder.log())?;
        Ok(Self { _lock: Some(Arc::new(folder)), ..log })
    }

    /// The files that have entries, in order, and where the entries of the last one end. A node can use
    /// the folder meanwhile.
    pub(crate) fn files_in_use(&self) -> io::Result<(Vec<PathBuf>, u32)> {
        let (mut files, mut newest) = (Vec::new(), None);
        for (number, len) in self.list()? {
            if is_in_use(self, number, len)? {
                files.push(self.path(number));
                newest = Some((number, len));
            }
        }
        let end = newest.map_or(Ok(0), |(number, len)| end_of(self, number, len))?;
        Ok((files, end))
    }

    /// The value of a note, which is empty if the note isn't set. A node can use the folder meanwhile.
    pub(crate) fn note(&self, name: &str) -> io::Result<bytes::Bytes> {
        for (number, len) in self.list()?.into_iter().rev() {
            if is_in_use(self, number, len)? {
                return note_in(self, number, len, name);
            }
        }
        Ok(bytes::Bytes::new())
    }

    /// Says where the node can't write, and what to do.
    fn explain(&self, error: io::Error) -> io::Error {
        let advice = match error.kind() {
            io::ErrorKind::NotFound => "is gone: put it back, or restart the node",
            io::ErrorKind::PermissionDenied => "can't be used: give it to the node's user",
            io::ErrorKind::ReadOnlyFilesystem => {
                "is on a read-only volume: check the disk, and mount it for writing"
            }
            io::ErrorKind::FileTooLarge => {
                "needs larger files than this process may write: raise `ulimit -f` or LimitFSIZE"
            }
            _ => return error,
        };
        io::Error::new(error.kind(), format!("{} {advice}", self.path.display()))
    }

    /// Whether the next start would find a file as this process has written it. A file that was
    /// deleted, replaced, or cut short still takes writes.
    fn is_in_place(&self, file: u32, opened: &File) -> io::Result<bool> {
        let Ok((id, len)) = identity(&self.path(file)) else {
            // The folder may only have moved. Some file systems don't count links.
            return match self.list() {
                Ok(files) => Ok(files.iter().any(|it| it.0 == file)),
                Err(_) => Ok(opened.metadata()?.nlink() > 0),
            };
        };
        // Some file systems report the allocated length only as it is written.
        Ok(self.allocated.get(&file).is_none_or(|own| id == own.0 && len >= own.1))
    }

    fn path(&self, file: u32) -> PathBuf {
        self.path.join(format!("{file:010}.log"))
    }

    /// Whether another folder has taken this one's place. This process has no lock on that one.
    fn is_replaced(&self) -> bool {
        let (Ok(found), Ok(own)) = (fs::metadata(&self.path), self.original.metadata()) else {
            return false;
        };
        (found.dev(), found.ino()) != (own.dev(), own.ino())
    }

    /// The path of a file, or an error if the folder was replaced.
    fn own_path(&self, file: u32) -> io::Result<PathBuf> {
        if self.is_replaced() { Err(replaced(&self.path)) } else { Ok(self.path(file)) }
    }

    /// The links of a killed backup would keep the room of the files that the node removes.
    fn remove_abandoned_links(&self) {
        if !self.is_replaced() {
            backup::remove_abandoned(&self.path);
        }
    }

    /// Whether the room of a removed file may come back a moment later.
    fn has_ample_room(&self) -> bool {
        !self.has_refused && self.free_bytes().is_some_and(|free| free >= AMPLE_BYTES)
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<u32, Arc<File>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn file(&self, file: u32) -> io::Result<Arc<File>> {
        // The lock keeps a file from being removed between these steps. Then it would stay open, and
        // keep its room.
        let mut files = self.open();
        if let Some(file) = files.get(&file) {
            return Ok(file.clone());
        }
        let path = self.own_path(file)?;
        let open = |writes| OpenOptions::new().read(true).write(writes).open(&path);
        let opened = Arc::new(open(true).or_else(|error| match error.kind() {
            // After an error of the device, Linux may let a volume only be read.
            io::ErrorKind::ReadOnlyFilesystem => open(false),
            _ => Err(error),
        })?);
        remember(&mut files, file, &opened);
        Ok(opened)
    }
}

fn remember(files: &mut BTreeMap<u32, Arc<File>>, file: u32, opened: &Arc<File>) {
    if files.len() >= OPEN_MAX {
        files.pop_first();
    }
    files.insert(file, opened.clone());
}

fn replaced(path: &Path) -> io::Error {
    io::Error::other(format!(
        "another program has deleted or replaced {}, so messages may be lost: restart the node to \
         get them from its peers",
        path.display()
    ))
}

/// The device and the inode of a file, and its length.
type Identity = ((u64, u64), u64);

fn identity(path: &Path) -> io::Result<Identity> {
    // `metadata` also asks for the file's times. Recent Linux then stores the exact time of the next
    // write, which slows its sync.
    #[cfg(target_os = "linux")]
    {
        use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};
        if let Ok(it) = statx(CWD, path, AtFlags::empty(), StatxFlags::INO | StatxFlags::SIZE) {
            return Ok(((makedev(it.stx_dev_major, it.stx_dev_minor), it.stx_ino), it.stx_size));
        }
    }
    fs::metadata(path).map(|it| ((it.dev(), it.ino()), it.len()))
}

/// Makes sure that a file has all the room that it needs.
fn allocate(mut file: &File, len: u32) -> io::Result<()> {
    let len = u64::from(len);
    let result = retry_on_intr(|| fallocate(file, FallocateFlags::empty(), 0, len));
    let Err(error) = result.map_err(io::Error::from) else { return Ok(()) };
    if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
        return Err(error);
    }
    // Some volumes can't do that, such as NFS before version 4.2. There, zeros take the room, and only
    // a sync tells whether they fit.
    let end = file.seek(SeekFrom::End(0))?;
    io::copy(&mut io::repeat(0).take(len.saturating_sub(end)), &mut file)?;
    sync_file(file)
}

impl Read for Folder {
    fn read(&self, file: u32, at: u32, bytes: &mut [u8]) -> io::Result<()> {
        allocator::on_handed_over(bytes.len());
        self.file(file)?.read_exact_at(bytes, at.into())
    }

    #[cfg(target_os = "linux")]
    fn read_cached(&self, file: u32, at: u32, bytes: &mut [u8]) -> bool {
        use rustix::io::{ReadWriteFlags, preadv2};
        // Another thread may hold the lock while it waits for the disk.
        let file = self.open.try_lock().ok().and_then(|files| files.get(&file).cloned());
        let (len, parts) = (bytes.len(), &mut [io::IoSliceMut::new(bytes)]);
        file.is_some_and(|it| preadv2(&*it, parts, at.into(), ReadWriteFlags::NOWAIT) == Ok(len))
    }

    #[cfg(target_os = "linux")]
    fn drop_cache(&self, file: u32, at: u32, len: u32) {
        use rustix::fs::{Advice, fadvise};
        // Only whole pages are dropped.
        const PAGE: u64 = 4_096;
        let (start, end) =
            (u64::from(at) / PAGE * PAGE, u64::from(at + len).next_multiple_of(PAGE));
        if let Ok(file) = self.file(file) {
            _ = fadvise(&*file, start, (end - start).try_into().ok(), Advice::DontNeed);
        }
    }
}

impl Disk for Folder {
    fn list(&self) -> io::Result<Vec<(u32, u32)>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(|error| self.explain(error))? {
            let entry = entry?;
            let name = entry.file_name();
            let number = name.to_str().and_then(|name| name.strip_suffix(".log"));
            // Other programs may have left files such as `17.log`.
            let number = number.and_then(|number| number.parse().ok());
            if let Some(number) = number.filter(|&number| self.path(number) == entry.path()) {
                let len = u32::try_from(entry.metadata()?.len()).map_err(io::Error::other)?;
                files.push((number, len));
            }
        }
        files.sort_unstable();
        Ok(files)
    }

    fn create(&mut self, file: u32, len: u32) -> io::Result<()> {
        let path = self.own_path(file)?;
        let created = create_new(&path).and_then(|created| {
            let allocated = allocate(&created, len).and_then(|()| identity(&path));
            // The volume is full, so what the system has already reserved must go.
            Ok((created, allocated.inspect_err(|_| _ = fs::remove_file(&path))?))
        });
        self.has_refused |= created.is_err();
        let (created, allocated) = created.map_err(|error| self.explain(error))?;
        self.allocated.insert(file, allocated);
        remember(&mut self.open(), file, &Arc::new(created));
        Ok(())
    }

    fn write(&mut self, file: u32, at: u32, parts: &mut [IoSlice<'_>]) -> io::Result<()> {
        let (opened, mut at, mut parts) = (self.file(file)?, u64::from(at), parts);
        IoSlice::advance_slices(&mut parts, 0);
        while !parts.is_empty() {
            match pwritev(&opened, parts, at).map_err(io::Error::from) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    IoSlice::advance_slices(&mut parts, written);
                    at += written as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.explain(error)),
            }
        }
        Ok(())
    }

    fn reader(&self) -> Arc<dyn Read + Send + Sync> {
        Arc::new(Self { _lock: None, ..self.clone() })
    }

    fn free_bytes(&self) -> Option<u64> {
        folder::free_bytes(&self.path)
    }

    fn has_backup(&self) -> bool {
        self.remove_abandoned_links();
        let files = fs::read_dir(&self.path).into_iter().flatten().flatten();
        files.filter_map(|file| file.metadata().ok()).any(|file| file.is_file() && file.nlink() > 1)
    }

    fn sync(&mut self, file: u32) -> io::Result<()> {
        let opened = self.file(file)?;
        sync_file(&opened).map_err(|error| self.explain(error))?;
        if self.is_in_place(file, &opened)? { Ok(()) } else { Err(replaced(&self.path(file))) }
    }

    fn cut(&mut self, file: u32, len: u32) -> io::Result<()> {
        let opened = self.file(file)?;
        // If this folder is a copy with hard links, its original may still write to the file.
        if self.allocated.remove(&file).is_none() && opened.metadata()?.nlink() > 1 {
            return Ok(());
        }
        opened.set_len(len.into()).map_err(|error| self.explain(error))
    }

    fn remove(&mut self, file: u32) -> io::Result<()> {
        self.remove_abandoned_links();
        self.allocated.remove(&file);
        let opened = self.has_ample_room().then(|| self.file(file).ok()).flatten();
        fs::remove_file(self.own_path(file)?)?;
        // A reader could have opened it until now.
        self.open().remove(&file);
        if let Some(opened) = opened {
            // The system frees a file when it is closed, which takes 20 ms on a volume that discards its
            // blocks. If no thread starts, it is closed here.
            _ = thread::Builder::new().name("gossiper-free".into()).spawn(move || drop(opened));
        }
        Ok(())
    }

    fn reuse(&mut self, file: u32, number: u32, len: u32) -> io::Result<bool> {
        self.remove_abandoned_links();
        let opened = self.file(file)?;
        // From now on, no backup can link to it, and no reader can open it any more.
        if fs::rename(self.own_path(file)?, self.path(number)).is_err() {
            // Some network volumes can't rename a file that is open.
            self.remove(file)?;
            return Ok(false);
        }
        self.open().remove(&file);
        let is_ours = opened.metadata()?.nlink() == 1;
        if is_ours && allocate(&opened, len).is_ok() {
            self.allocated.insert(number, identity(&self.path(number))?);
            remember(&mut self.open(), number, &opened);
            return Ok(true);
        }
        fs::remove_file(self.path(number))?;
        Ok(false)
    }

    fn sync_folder(&mut self) -> io::Result<()> {
        sync(&self.path).map_err(|error| self.explain(error))
    }

    fn close(&mut self) {
        // The next node in this process may remove them, and an open file keeps its room.
        self.open().clear();
    }
}

#[cfg(test)]
mod tests {
    use std::env;
    use std::process::Command;
    use std::time::{Duration, Instant};

    use gossiper_member::store::{Keep, Store};

    use super::*;
    use crate::storage::tests::volume::{VOLUME, with_volume};

    fn mount(options: &[&str], volume: &str) {
        assert!(Command::new("mount").args(options).arg(volume).status().unwrap().success());
    }

    #[test]
    fn a_closed_store_keeps_no_room_of_removed_files() {
        let path = tempfile::tempdir().unwrap();
        let folder = Folder::new(path.path()).unwrap();
        let mut store = Store::open(Box::new(folder.clone()), 1, 1_000, &mut |_, _, _| ()).unwrap();
        store.set_note("name", "value".into());
        store.sync().unwrap();
        assert!(!folder.open().is_empty());
        drop(store);
        assert!(folder.open().is_empty());
    }

    #[test]
    fn a_removed_file_is_gone_at_once_and_does_not_stay_open() {
        let path = tempfile::tempdir().unwrap();
        let mut folder = Folder::new(path.path()).unwrap();
        folder.create(1, 100).unwrap();
        let opened = Arc::downgrade(&folder.file(1).unwrap());
        folder.remove(1).unwrap();
        assert_eq!(folder.list().unwrap(), []);
        folder.read(1, 0, &mut [0; 100]).unwrap_err();
        let began = Instant::now();
        while opened.strong_count() > 0 {
            assert!(began.elapsed() < crate::testing::PATIENCE, "the file stays open");
            thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn after_a_refusal_a_removed_file_is_closed_at_once() {
        let path = tempfile::tempdir().unwrap();
        let mut folder = Folder::new(path.path()).unwrap();
        folder.create(1, 100).unwrap();
        folder.create(1, 100).unwrap_err();
        assert!(!folder.has_ample_room());
        let opened = Arc::downgrade(&folder.file(1).unwrap());
        folder.remove(1).unwrap();
        assert_eq!(opened.strong_count(), 0);
    }

    #[test]
    fn a_small_volume_has_the_room_of_a_removed_file_at_once() {
        with_volume("1m", "disk::tests::on_a_small_volume");
    }

    #[test]
    #[ignore = "a part of a_small_volume_has_the_room_of_a_removed_file_at_once"]
    fn on_a_small_volume() {
        let Ok(volume) = env::var(VOLUME) else { return };
        let mut folder = Folder::new(Path::new(&volume)).unwrap();
        for file in 1..=100 {
            folder.create(file, 700_000).unwrap();
            folder.remove(file).unwrap();
        }
    }

    #[test]
    fn a_file_that_cannot_be_removed_is_an_error() {
        let path = tempfile::tempdir().unwrap();
        let folder = Folder::new(path.path()).unwrap();
        let mut store = Store::open(Box::new(folder.clone()), 1, 1_000, &mut |_, _, _| ()).unwrap();
        let [old, _] = [0; 2].map(|_| store.append(20, b"", &vec![7; 700].into()).unwrap());
        store.forget(old);
        fs::remove_file(folder.path(old.file)).unwrap();
        store.compact(old.file, &mut |_, _, _| Keep::Nothing, &mut |_, _| ()).unwrap_err();
    }

    #[test]
    fn errors_about_deleted_files_say_what_to_do() {
        let path = tempfile::tempdir().unwrap();
        let mut folder = Folder::new(path.path()).unwrap();
        folder.create(1, 100).unwrap();
        folder.sync(1).unwrap();
        fs::remove_file(folder.path(1)).unwrap();
        assert!(folder.sync(1).unwrap_err().to_string().contains("restart the node"));
        fs::remove_dir(path.path()).unwrap();
        let error = folder.create(2, 100).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{} is gone", path.path().display())), "{error}");
    }

    #[test]
    fn a_volume_need_not_support_everything() {
        with_volume("1m", "disk::tests::on_a_simple_volume");
    }

    #[test]
    #[ignore = "a part of a_volume_need_not_support_everything"]
    fn on_a_simple_volume() {
        let Ok(volume) = env::var(VOLUME) else { return };
        // It can't allocate files.
        mount(&["-t", "ramfs", "ramfs"], &volume);
        let mut folder = Folder::new(Path::new(&volume)).unwrap();
        folder.create(1, 100_000).unwrap();
        let file = fs::metadata(folder.path(1)).unwrap();
        assert_eq!(file.len(), 100_000);
        assert!(file.blocks() * 512 >= 100_000, "it has its room");
        // The system takes away the right to write, and a file must be opened again.
        drop(folder);
        mount(&["-o", "remount,ro"], &volume);
        let folder = Folder::new(Path::new(&volume)).unwrap();
        folder.read(1, 0, &mut [0; 100]).unwrap();
    }
}
