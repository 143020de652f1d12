//! A folder in memory, without subfolders and permissions. It counts the work that it is asked for.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use gossiperd_api::rollout::change::hash;

use crate::access::Access;
use crate::disk::{Chmod, Disk, Patch, Placement};
use crate::sync_group::Unsynced;
use crate::tree::{Found, Origin};

#[derive(Default)]
pub(crate) struct Contents {
    pub(crate) files: BTreeMap<String, String>,
    pub(crate) private: BTreeMap<String, Vec<u8>>,
    /// How many bytes the private files may have.
    pub(crate) capacity: Option<usize>,
    pub(crate) calls: usize,
    pub(crate) written_bytes: usize,
}

#[derive(Clone, Default)]
pub(crate) struct Memory(Arc<Mutex<Contents>>);

impl Memory {
    pub(crate) fn contents(&self) -> MutexGuard<'_, Contents> {
        let mut contents = self.0.lock().unwrap();
        contents.calls += 1;
        contents
    }
}

impl Disk for Memory {
    fn reopen(&self) -> io::Result<Box<dyn Disk>> {
        Ok(Box::new(self.clone()))
    }

    fn stage(&self, name: &str, _: &str, bytes: &[u8], _: Origin<'_>) -> io::Result<Unsynced> {
        self.draft_private(name, bytes)
    }

    fn folder(&self, _: Option<&str>) -> io::Result<Unsynced> {
        Ok(Unsynced::default())
    }

    fn lock(&self) -> io::Result<()> {
        Ok(())
    }

    fn is_in_place(&self) -> bool {
        true
    }

    fn restore_folder(&self, _: &str, _: &Access) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn look(&self, key: &str) -> io::Result<Found> {
        Ok(self
            .contents()
            .files
            .get(key)
            .map_or(Found::Nothing, |it| Found::File(hash(it.as_bytes()))))
    }

    fn access(&self, path: &str) -> Option<Access> {
        self.contents().files.contains_key(path).then(Access::default)
    }

    fn mode_flag(&self) -> Option<u32> {
        None
    }

    fn change_mode(&self, _: &str, _: &str, _: &dyn Fn(u32) -> u32) -> io::Result<Option<Chmod>> {
        unreachable!("no simulated agent has --mode")
    }

    fn fingerprint(&self, key: &str) -> u64 {
        self.contents()
            .files
            .get(key)
            .map_or(0, |it| gossiper_member::format::meaning::hash(it.as_bytes()))
    }

    fn back_up(&self, key: &str, backup: &str) -> io::Result<Unsynced> {
        self.draft_private(backup, &self.read(key)?)
    }

    fn read(&self, key: &str) -> io::Result<Vec<u8>> {
        Ok(self.contents().files[key].clone().into())
    }

    fn copy_backup(&self, backup: &str, copy: &str) -> io::Result<Option<Unsynced>> {
        let bytes = self.read_private(backup)?.ok_or(io::ErrorKind::NotFound)?;
        self.draft_private(copy, &bytes).map(Some)
    }

    fn place(&self, private: &str, key: &str, _: Placement) -> io::Result<()> {
        let bytes = self.contents().private.remove(private).ok_or(io::ErrorKind::NotFound)?;
        self.contents().files.insert(key.into(), String::from_utf8(bytes).unwrap());
        Ok(())
    }

    fn delete(&self, key: &str) -> io::Result<()> {
        self.contents().files.remove(key).map(drop).ok_or(io::ErrorKind::NotFound.into())
    }

    fn delete_folder(&self, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn has_private(&self, name: &str) -> io::Result<bool> {
        Ok(self.contents().private.contains_key(name))
    }

    fn read_private(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.contents().private.get(name).cloned())
    }

    fn draft_private(&self, name: &str, bytes: &[u8]) -> io::Result<Unsynced> {
        self.write_private(name, bytes).map(|()| Unsynced::default())
    }

    fn rename_private(&self, from: &str, to: &str) -> io::Result<()> {
        let private = &mut self.contents().private;
        let bytes = private.remove(from).ok_or(io::ErrorKind::NotFound)?;
        private.insert(to.into(), bytes);
        Ok(())
    }

    fn write_private(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut contents = self.contents();
        let used: usize = contents.private.values().map(Vec::len).sum();
        if contents.capacity.is_some_and(|it| used + bytes.len() > it) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        contents.written_bytes += bytes.len();
        contents.private.insert(name.into(), bytes.into());
        Ok(())
    }

    fn clear_private(&self, is_obsolete: &dyn Fn(&str) -> bool) -> io::Result<()> {
        self.contents().private.retain(|name, _| !is_obsolete(name));
        Ok(())
    }

    fn patch_private(&self, name: &str, patches: &[Patch]) -> io::Result<()> {
        let contents = &mut *self.contents();
        let file = contents.private.get_mut(name).ok_or(io::ErrorKind::NotFound)?;
        patches.last().iter().for_each(|(at, bytes)| file.resize(at + bytes.len(), 0));
        for (at, bytes) in patches {
            file[*at..][..bytes.len()].copy_from_slice(bytes);
            contents.written_bytes += bytes.len();
        }
        Ok(())
    }

    fn swap_private(&self, one: &str, other: &str) -> io::Result<()> {
        let private = &mut self.contents().private;
        let files = [(other, private.remove(one)), (one, private.remove(other))];
        private.extend(files.map(|(name, bytes)| (name.into(), bytes.unwrap())));
        Ok(())
    }
}
