//! Which files the system can start.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::{env, io};

use rustix::io::Errno;

/// Whether the words after the interpreter in a `#!` line become several arguments. Linux passes them
/// as one, so `#!/usr/bin/env python3 -u` looks for a program named `python3 -u`.
pub(crate) const SPLITS_SCRIPT_ARGUMENTS: bool = !cfg!(target_os = "linux");

/// Whether the system would try to start this file by itself.
pub fn is_executable(file: &Path) -> bool {
    file.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

/// Whether the system finds a program by this name, as a path or in `PATH`.
pub fn is_installed(name: &str) -> bool {
    if name.contains('/') {
        return is_executable(Path::new(name));
    }
    let folders = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&folders).any(|folder| is_executable(&folder.join(name)))
}

/// Whether a start has failed because the file is neither a compiled program nor has a `#!` line.
pub(crate) fn is_unknown_format(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::NOEXEC)
}
