//! Upgrades the folders of earlier releases, which kept their messages in SQLite.

#[cfg(feature = "sqlite")]
mod sqlite;

use std::fs;
use std::io;
use std::path::Path;

#[cfg(feature = "sqlite")]
use self::sqlite::{move_to_store, take_over};
#[cfg(not(feature = "sqlite"))]
use self::{refuse as move_to_store, refuse as take_over};
use crate::folder::{Folder, StoreError, put_notice};

/// Upgrades a data folder if an earlier release has written it. An interrupted upgrade resumes at the next
/// call. A node upgrades its folder by itself when it starts, so call this function first only to show the
/// progress: `progress` gets the part that is done, from 0 to 1.
///
/// # Errors
///
/// If another process uses the folder, or the system refuses to read or write. If the volume has too little
/// space, the error says how much to free, and the earlier release can still use the folder. A build
/// without the feature `sqlite` refuses the folders of version 0.1, and leaves their messages as they are.
pub fn upgrade(folder: impl AsRef<Path>, mut progress: impl FnMut(f64)) -> Result<(), StoreError> {
    let folder = folder.as_ref();
    if !folder.exists() {
        return Ok(());
    }
    let opened = Folder::open(folder)?;
    upgrade_opened(&opened, &mut |part| {
        progress(part);
        Ok(())
    })
    .map_err(|error| StoreError::Io { folder: folder.into(), error })?;
    progress(1.0);
    Ok(())
}

/// Like [`upgrade`]. `step` is called after each step, and ends the upgrade with an error.
pub(crate) fn upgrade_opened(
    folder: &Folder,
    step: &mut dyn FnMut(f64) -> io::Result<()>,
) -> io::Result<()> {
    if len(&folder.database())?.unwrap_or(0) == 0 {
        put_notice(folder.path())?;
    } else if !folder.has_notice()? {
        take_over(folder, step)?;
    }
    match len(&folder.old_database())? {
        Some(_) => move_to_store(folder, step),
        None => Ok(()),
    }
}

#[cfg(not(feature = "sqlite"))]
fn refuse(_: &Folder, _: &mut dyn FnMut(f64) -> io::Result<()>) -> io::Result<()> {
    let reason = "it holds an SQLite database of gossiper 0.1, and this program was built without the \
                  feature `sqlite` of gossiper-net: open the folder once with gossiperd, or with a \
                  build that has the feature";
    Err(io::Error::new(io::ErrorKind::Unsupported, reason))
}

/// How long a file is, or `None` if there is none. A link to a volume that isn't mounted is an error,
/// because the messages are there.
fn len(path: &Path) -> io::Result<Option<u64>> {
    match fs::symlink_metadata(path).and_then(|_| fs::metadata(path)) {
        Ok(file) => Ok(Some(file.len())),
        Err(error) if error.kind() == io::ErrorKind::NotFound && !path.is_symlink() => Ok(None),
        Err(error) => {
            Err(io::Error::new(error.kind(), format!("can't read {}: {error}", path.display())))
        }
    }
}

#[cfg(all(test, not(feature = "sqlite")))]
mod tests {
    use super::*;
    use crate::storage::tests::copy_folder;

    #[test]
    fn a_build_without_sqlite_refuses_an_old_folder_and_leaves_its_messages() {
        let released = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/0.1.0/folder");
        let scratch = tempfile::tempdir().unwrap();
        let folder = scratch.path().join("data");
        copy_folder(Path::new(released), &folder);
        let database = || fs::read(folder.join(crate::folder::DATABASE)).unwrap();
        let before = database();
        let error = crate::storage::open(&folder, Default::default()).err().unwrap();
        assert!(error.to_string().contains("without the feature `sqlite`"), "{error}");
        assert_eq!(database(), before);
    }
}
