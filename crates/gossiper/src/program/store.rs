//! Where the programs that gossiper has built are kept.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{self, Path, PathBuf};
use std::{fs, io};

pub(super) const BUILDS: &str = "store/build";

/// Creates the folder for the builds of one source, and returns its absolute path.
pub(super) fn folder(source: &Path) -> io::Result<PathBuf> {
    let mut hasher = DefaultHasher::new();
    path::absolute(source)?.hash(&mut hasher);
    let folder = path::absolute(BUILDS)?.join(format!("{:016x}", hasher.finish()));
    fs::create_dir_all(&folder)?;
    Ok(folder)
}
