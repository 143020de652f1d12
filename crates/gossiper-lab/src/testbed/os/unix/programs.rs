//! Which files the system can start.

use std::fs::File;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::{env, io};

use rustix::io::Errno;

/// Whether `Python` and `python` are the same program's name.
pub(crate) const IGNORES_CASE: bool = false;
/// Whether the system starts a script by its `#!` line.
pub(crate) const RUNS_SCRIPTS: bool = true;
/// Whether the words after the interpreter in a `#!` line become several arguments. Linux passes them
/// as one, so `#!/usr/bin/env python3 -u` looks for a program named `python3 -u`.
pub(crate) const SPLITS_SCRIPT_ARGUMENTS: bool = !cfg!(target_os = "linux");
/// The names of Python 3, the best first.
pub const PYTHON_NAMES: &[&str] = &["python3", "python"];
/// Flags that Java needs on this system.
pub const JAVA_FLAGS: &[&str] = &[];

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

/// Advice for the user on a file that exists, but hasn't started.
pub(crate) fn start_advice(program: &str, error: &io::Error) -> Option<String> {
    Some(match error.kind() {
        io::ErrorKind::NotFound => {
            "The file exists, but the interpreter that its first line names does not".into()
        }
        io::ErrorKind::PermissionDenied => {
            format!("Is it executable? Try: chmod +x {}", super::quote(program))
        }
        _ if Errno::from_io_error(error) == Some(Errno::NOEXEC) => {
            "A script needs a first line such as #!/usr/bin/env python3".into()
        }
        _ => return None,
    })
}

/// Creates an executable file for a script, unless a file has that name.
///
/// # Errors
///
/// If the file exists, or can't be created.
pub fn create_script(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(0o777).open(path)
}

/// Runs a command in the place of this process. On Unix, it returns only with an error.
///
/// # Errors
///
/// If the command can't be started.
pub fn replace_process(command: &mut Command) -> io::Result<u8> {
    Err(command.exec())
}
