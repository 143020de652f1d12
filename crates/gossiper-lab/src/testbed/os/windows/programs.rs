//! Which files the system can start.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, io};

use super::Strays;

/// Whether `Python` and `python` are the same program's name.
pub(crate) const IGNORES_CASE: bool = true;
/// Whether the system starts a script by its `#!` line.
pub(crate) const RUNS_SCRIPTS: bool = false;
pub(crate) const SPLITS_SCRIPT_ARGUMENTS: bool = false;
/// The names of Python 3, the best first. A virtual environment has only `python`, and the installer
/// from python.org puts only `py` into `PATH` by default.
pub const PYTHON_NAMES: &[&str] = &["python", "py", "python3"];
/// Flags that make Java read and write pipes in UTF-8, instead of a code page.
pub const JAVA_FLAGS: &[&str] = &["-Dfile.encoding=UTF-8", "-Dstdout.encoding=UTF-8"];

const EXTENSIONS: [&str; 4] = ["exe", "com", "bat", "cmd"];
const ERROR_BAD_EXE_FORMAT: i32 = 193;

/// Whether the system would try to start this file by itself.
pub fn is_executable(file: &Path) -> bool {
    let extension = file.extension().unwrap_or_default();
    EXTENSIONS.iter().any(|it| extension.eq_ignore_ascii_case(it)) && file.is_file()
}

/// Whether the system finds a program by this name, as a path or in `PATH`.
pub fn is_installed(name: &str) -> bool {
    let file = if name.ends_with(".exe") { name.to_owned() } else { format!("{name}.exe") };
    if name.contains(std::path::is_separator) {
        return is_executable(Path::new(name)) || is_executable(Path::new(&file));
    }
    let folders = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&folders).find(|it| it.join(&file).symlink_metadata().is_ok());
    // Without any Python, this folder has a `python.exe` that only advertises the Microsoft Store.
    found.is_some_and(|folder| !folder.ends_with("WindowsApps") || has_version(&folder.join(file)))
}

fn has_version(program: &Path) -> bool {
    let output = Command::new(program).arg("--version").stdin(Stdio::null()).output();
    output.is_ok_and(|it| it.status.success())
}

/// Advice for the user on a file that exists, but hasn't started.
pub(crate) fn start_advice(program: &str, error: &io::Error) -> Option<String> {
    let file = Path::new(program);
    let is_script = file.is_file() && !is_executable(file);
    let command = super::quote(&super::join_program(&["python".into(), program.into()]));
    let advice = format!("Windows ignores a #! line, so name the interpreter too: {command}");
    (is_script || error.raw_os_error() == Some(ERROR_BAD_EXE_FORMAT)).then_some(advice)
}

/// Creates a file for a script, unless a file has that name.
///
/// # Errors
///
/// If the file exists, or can't be created.
pub fn create_script(path: &Path) -> io::Result<File> {
    File::create_new(path)
}

/// Runs a command in the place of this process, which must then exit with the returned code.
///
/// # Errors
///
/// If the command can't be started.
pub fn replace_process(command: &mut Command) -> io::Result<u8> {
    let _strays = Strays::adopt();
    let code = command.status()?.code();
    Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX))
}
