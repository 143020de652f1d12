//! Changes the mode of a file that is in place.

use std::fs::Permissions;
use std::io::{self, Read as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use gossiperd_api::rollout::change::hash;
use rustix::fs::FileType;
use rustix::io::Errno;

use super::{Tree, VALUE_MAX, read};

impl Tree {
    /// Returns whether the file has the mode now. One descriptor serves for the hash and for the change, so the change can't
    /// hit a file that has taken the path in between.
    pub(super) fn set_mode_if_unedited(
        &self,
        key: &str,
        written: &str,
        mode: u32,
    ) -> io::Result<bool> {
        match self.kind(key) {
            Ok(Some(FileType::RegularFile)) => {}
            Err(error) if !has_no_folder(&error) => return Err(error),
            _ => return Ok(false),
        }
        let file = self.open_file(key)?;
        let has_mode = || file.metadata().map(|metadata| metadata.mode() & 0o7777 == mode);
        if has_mode()? {
            return Ok(true);
        }
        if !file.metadata()?.is_file() || hash(&read((&file).take(VALUE_MAX + 1))?) != written {
            return Ok(false);
        }
        // This needs no sync, because the next start repeats it.
        file.set_permissions(Permissions::from_mode(mode))?;
        if has_mode()? {
            Ok(true)
        } else {
            Err(io::Error::new(io::ErrorKind::Unsupported, "the file system ignores modes"))
        }
    }
}

/// Whether one of a path's folders is missing, or is a file or a link.
fn has_no_folder(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP))
}
