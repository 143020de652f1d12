//! Changes the mode of a file that is in place.

use std::fs::Permissions;
use std::io::{self, Read as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use gossiperd_api::rollout::change::hash;
use rustix::fs::FileType;
use rustix::io::Errno;

use super::{Chmod, Tree, VALUE_MAX, read};

impl Tree {
    /// One descriptor serves for the hash and for the change, so the change can't hit a file that has taken the path in between.
    pub(super) fn change_mode_if_unedited(
        &self,
        key: &str,
        written: &str,
        new_mode: &dyn Fn(u32) -> u32,
    ) -> io::Result<Option<Chmod>> {
        match self.kind(key) {
            Ok(Some(FileType::RegularFile)) => {}
            Err(error) if !has_no_folder(&error) => return Err(error),
            _ => return Ok(None),
        }
        let file = self.open_file(key)?;
        let present_mode = || file.metadata().map(|metadata| metadata.mode() & 0o7777);
        let old = present_mode()?;
        let new = new_mode(old);
        if new == old {
            return Ok(Some(Chmod { has_changed: false, file: file.into() }));
        }
        if !file.metadata()?.is_file() || hash(&read((&file).take(VALUE_MAX + 1))?) != written {
            return Ok(None);
        }
        file.set_permissions(Permissions::from_mode(new))?;
        if present_mode()? == new {
            Ok(Some(Chmod { has_changed: true, file: file.into() }))
        } else {
            Err(io::Error::new(io::ErrorKind::Unsupported, "the file system ignores modes"))
        }
    }
}

/// Whether one of a path's folders is missing, or is a file or a link.
fn has_no_folder(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP))
}
