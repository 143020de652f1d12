//! Creates a new file out of sight, with the access that it is to have at its key's path.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;

use gossiperd_api::private_keys::has_private_key;
use rustix::fs::{AtFlags, Mode, RawMode, mkdirat, openat, renameat, statat, unlinkat};
use rustix::io::Errno;

use super::{Access, FOLDER, NEW_FILE, SEED, Tree, ancestors};

/// Where a staged file gets its owner, its mode, and its ACL from.
pub(crate) enum Origin<'a> {
    /// It has this access.
    File(&'a Access),
    /// It inherits from a folder with this access, which doesn't exist at the moment.
    Folder(&'a Access),
    /// It inherits from the innermost existing folder of its key.
    Beside,
}

impl Tree {
    pub(super) fn write_staged(
        &self,
        name: &str,
        key: &str,
        bytes: &[u8],
        origin: Origin<'_>,
    ) -> io::Result<File> {
        // The file must have this mode from the start, because a reader can open it while it is still empty.
        let mode =
            || self.layout.mode.unwrap_or(if has_private_key(bytes) { 0o600 } else { 0o644 });
        let mut file = match origin {
            Origin::File(access) => {
                let file = self.create_private(name, 0o600)?;
                access.apply(&file).map(|()| file)?
            }
            Origin::Folder(access) => self.create_as_in(access, name, mode())?,
            Origin::Beside => self.create_beside(key, name, mode())?,
        };
        if let Some(mode) = self.layout.mode {
            file.set_permissions(Permissions::from_mode(mode))?;
        }
        file.write_all(bytes)?;
        Ok(file)
    }

    /// Creates a private file in the innermost existing folder of a key, so that it inherits the group,
    /// the default ACL, and the security label from there.
    fn create_beside(&self, key: &str, name: &str, mode: u32) -> io::Result<File> {
        let mut folder = self.root.try_clone()?;
        for part in ancestors(key).filter_map(|it| it.rsplit('/').next()) {
            let Ok(inner) = openat(&folder, part, FOLDER, Mode::empty()) else { break };
            folder = inner;
        }
        self.create_in(folder, name, mode)
    }

    /// The same in a private stand-in for a folder that has this access.
    fn create_as_in(&self, access: &Access, name: &str, mode: u32) -> io::Result<File> {
        match mkdirat(&self.private, SEED, Mode::RWXU) {
            // A crash has left it.
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
        let folder = File::from(openat(&self.private, SEED, FOLDER, Mode::empty())?);
        let file = access.apply(&folder).and_then(|()| self.create_in(folder.into(), name, mode));
        _ = unlinkat(&self.private, SEED, AtFlags::REMOVEDIR);
        file
    }

    fn create_in(&self, folder: OwnedFd, name: &str, mode: u32) -> io::Result<File> {
        if statat(&folder, SEED, AtFlags::SYMLINK_NOFOLLOW).is_ok_and(|it| it.st_size == 0) {
            // A crash has left it.
            unlinkat(&folder, SEED, AtFlags::empty())?;
        }
        let file = openat(&folder, SEED, NEW_FILE, Mode::from_raw_mode(mode as RawMode))?;
        renameat(&folder, SEED, &self.private, name)
            .inspect_err(|_| _ = unlinkat(&folder, SEED, AtFlags::empty()))?;
        Ok(file.into())
    }
}
